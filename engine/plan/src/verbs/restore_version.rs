//! Which etcd a blank host gets in a restore.

use std::cmp::Reverse;

use runbook_etcd::releases;
use runbook_model::host::{Install, MemberSpec};
use runbook_model::installation::binary_source::how_to_install;
use runbook_model::version::Version;
use runbook_snapshot::MinorVersion;

use super::{VerbContext, copied_binaries, refuse};
use crate::error::PlanResult;
use crate::{archives, etcd_packages, member};

const ARCHIVE: &str = "set `etcd_install=archive`, and `etcd_archive` to a release archive of etcd";

/// The newest release of the other members' minor version, or else of the oldest minor version that can
/// read the snapshot. A restore is no time for an upgrade. If the data's version is unknown, the newest release is
/// the most likely to read it.
pub(super) fn choose(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<String> {
    let series = |version: Version| MinorVersion(version.major.into(), version.minor.into());
    let installed = |m: &MemberSpec| {
        Version::parse(&member::installed_version(m, context.view.facts(&m.host)?)?)
    };
    let is_set_up = |m: &&MemberSpec| {
        let is_earlier =
            context.step_hosts.iter().take_while(|h| **h != spec.host).any(|h| *h == m.host);
        is_earlier || !context.step_hosts.contains(&m.host)
    };
    let of_others =
        context.call.run.members.iter().filter(is_set_up).filter_map(installed).min().map(series);
    let snapshots = context.observed.snapshots.values();
    let least =
        snapshots.filter_map(|found| MinorVersion::parse(found.needs_version.as_ref()?)).max();
    let offered = offered(context, spec, installed(spec));
    let fitting = offered
        .iter()
        .filter(|v| Some(series(**v)) >= least && of_others.is_none_or(|s| s == series(**v)));
    let rank = |v: &&Version| (!releases::is_unknown(**v), least.map(|_| Reverse(v.series())), **v);
    if let Some(version) = fitting.max_by_key(rank) {
        return Ok(version.to_string());
    }
    // After an upgrade, `etcd_version` may still name a release that can't read the backup.
    let others = available(context, spec).into_iter().filter(|v| {
        least.is_some_and(|least| series(*v) >= least) && of_others.is_none_or(|s| s == series(*v))
    });
    if let Some(version) = others.max_by_key(|v| rank(&v)) {
        return Ok(version.to_string());
    }
    if let (Install::Present, Some(version)) = (&spec.install, installed(spec)) {
        // There is nothing to choose. `snapshot-verified` refuses an etcd that is too old.
        return Ok(version.to_string());
    }
    if let Some(trace) = &context.facts.container_trace {
        return refuse(format!("`{}`: {}", spec.host, trace.what), &trace.help);
    }
    // A cluster calls itself 3.0 for its first seconds.
    let needed =
        of_others.max(least).filter(|v| v.1 > 0).map(|v| format!(" {v}")).unwrap_or_default();
    let versions = Vec::from_iter(offered.iter().map(Version::to_string)).join(", ");
    let (found, help) = match (&spec.install, offered.is_empty()) {
        (Install::Present, true) => ("it has none, and the inventory doesn't say how to install it".to_owned(), how_to_install(context.observed, &spec.host)),
        (Install::Package { .. }, true) => ("its package lists offer none".to_owned(), format!("set `etcd_version` to the version of its package; or {ARCHIVE}{needed}")),
        (Install::Archive { path, .. }, true) => (format!("there is no release archive for it at `{path}`"), "set `etcd_archive` to a file with a release's own name, such as etcd-v3.6.17-linux-amd64.tar.gz".to_owned()),
        (Install::Archive { version: Some(named), .. }, false) => (format!("`etcd_version` is {named}"), format!("set it to a release of etcd{needed} in `etcd_archive`, or remove it")),
        (_, false) => (format!("only {versions} is at hand"), format!("{ARCHIVE}{needed}")),
    };
    refuse(format!("`{}` needs etcd{needed}, but {found}", spec.host), help)
}

/// The versions that the inventory's way of installing can give the host.
fn offered(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    installed: Option<Version>,
) -> Vec<Version> {
    let mut all = match (&spec.install, spec.install.version()) {
        // The archive is looked for later, with a better error.
        (Install::Archive { version: Some(_), .. } | Install::Package { .. }, Some(version)) => {
            vec![version]
        }
        _ => available(context, spec),
    };
    all.extend(installed.filter(|version| !all.contains(version)));
    all
}

/// The same, whichever version the inventory names.
fn available(context: &VerbContext<'_>, spec: &MemberSpec) -> Vec<Version> {
    match &spec.install {
        Install::Present => copied_binaries::versions(context),
        Install::Archive { path, .. } => {
            archives::versions(context.call.run.files, path, &context.facts.arch)
        }
        Install::Package { .. } => {
            let listed = etcd_packages::offered(context.facts);
            listed.into_iter().flatten().filter_map(|text| Version::parse(text)).collect()
        }
    }
}
