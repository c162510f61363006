//! Versions in `runbook status`: known faults, and upgrades or downgrades that aren't finished.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::releases::{self, Severity};
use runbook_model::host::HostName;
use runbook_model::version::Version;
use runbook_model::view::View;

use crate::plan::host_list;
use crate::review::Tone;
use crate::screen::Entry;
use crate::text::escape;

pub(super) fn faults(view: &View) -> Vec<Entry> {
    let versions: BTreeSet<Version> =
        view.cluster.serving().filter_map(|(_, status)| Version::parse(&status.version)).collect();
    versions.into_iter().flat_map(known_faults).collect()
}

fn known_faults(version: Version) -> Vec<Entry> {
    let line = |(fault, fix): (&releases::Fault, Version)| {
        let text = format!("etcd {version}: {}; fixed in {fix}", fault.what);
        match fault.severity {
            Severity::Unsafe => Entry::new(Tone::Bad, text),
            Severity::Security | Severity::Avoidable => Entry::new(Tone::Plain, text),
        }
    };
    let mut lines: Vec<_> = releases::faults(version).map(line).collect();
    if let Some((since, next)) = releases::end_of_support(version) {
        let (major, minor) = version.series();
        lines.push(Entry::new(
            Tone::Plain,
            format!("etcd {major}.{minor} has had no support since {since}; upgrade to {next}"),
        ));
    }
    lines
}

/// An enabled downgrade, and members whose data has another minor version than they run.
pub(super) fn unfinished_changes(view: &View) -> Vec<Entry> {
    let mut lines = Vec::new();
    let mut storage: BTreeMap<(Version, &str), Vec<&HostName>> = BTreeMap::new();
    let mut targets = BTreeSet::new();
    for (host, status) in view.cluster.serving() {
        targets.extend(status.downgrade_to.as_deref());
        if let (Some(runs), Some(data)) = (Version::parse(&status.version), &status.storage_version)
            && Version::parse(data).is_some_and(|data| data.series() != runs.series())
        {
            storage.entry((runs, data)).or_default().push(host);
        }
    }
    for target in targets {
        lines.push(Entry::new(Tone::Bad, format!(
            "a downgrade to {} is enabled: finish it, or cancel it with `etcdctl downgrade cancel`",
            escape(target)
        )));
    }
    for ((runs, data), hosts) in storage {
        lines.push(Entry::new(Tone::Plain, format!(
            "{}: storage version {}, etcd {runs}; that is normal for seconds after a join, but otherwise an upgrade or downgrade isn't finished",
            host_list(&hosts),
            escape(data)
        )));
    }
    lines
}
