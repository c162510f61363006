//! A start of a minor version of etcd that is newer than runbook knows.
//!
//! Such a version may only start with data that already has it. So a cluster that runs it can still
//! be restored and repaired, but no restore, join or restart moves data to it.

use runbook_etcd::releases;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::stored::DiskReading;
use runbook_model::version::Version;
use runbook_model::view::{Needs, View};

use super::starting_version::{Fault, checks_upgrade, installed, is_joining, keeps_data};
use super::{RunContext, VerbContext, joining_version};

/// While no member serves, only the databases show the version of the data.
pub(super) fn needs_after(run: RunContext<'_>, view: &View) -> Needs {
    let mut needs = Needs::default();
    let has_unknown = |spec| installed(spec, view).is_some_and(releases::is_unknown);
    if view.cluster.serving().next().is_none() && run.members.iter().any(has_unknown) {
        needs.disks = DiskReading::Headers;
    }
    needs
}

/// Adds a note if the version is unknown, and the member may start with it.
pub(super) fn fault(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    version: Version,
    notes: &mut Vec<String>,
) -> Option<Fault> {
    // `upgradable` has the same rule.
    if !releases::is_unknown(version) || checks_upgrade(context.call.run.checked) {
        return None;
    }
    let unknown = releases::describe_unknown(version);
    let host = &spec.host;
    let other_release =
        format!("use a release of runbook that knows etcd {}.{}", version.major, version.minor);
    let is_new = !is_joining(context, spec)
        && !keeps_data(context, spec)
        && !context.call.run.checked.restores_data();
    let data = if is_new { Some(version) } else { version_of_data(context, spec) };
    let Some(data) = data else {
        return Some(Fault {
            why: format!("`{host}` can't start with data of an unknown version: its {unknown}"),
            help: format!("install the etcd that wrote the data on `{host}`, or {other_release}"),
        });
    };
    if releases::unknown_move(data, version).is_none() {
        notes.push(format!("{unknown}, so its faults and settings aren't checked"));
        return None;
    }

    let (major, minor) = data.series();
    Some(Fault {
        why: format!("`{host}` can't start with data of etcd {major}.{minor}: its {unknown}"),
        help: format!("install etcd {major}.{minor} on `{host}`, or {other_release}"),
    })
}

/// The version of the data that the member starts with. None if it can't be read.
fn version_of_data(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<Version> {
    let on_disk = |host: &HostName| {
        let database = context.observed.stored_data(host)?.sound_database()?;
        minor_version(database.needs_version.as_ref()?)
    };
    if is_joining(context, spec) {
        return joining_version::of_cluster(context);
    }
    if keeps_data(context, spec) {
        let status = context.at_start.cluster.status(&spec.host);
        let ran = status.and_then(|status| Version::parse(&status.version));
        return ran
            .or_else(|| joining_version::of_cluster(context))
            .or_else(|| on_disk(&spec.host));
    }

    // A recovery only saves its snapshot during the run.
    let snapshots = context.observed.snapshots.values();
    // Every snapshot since etcd 3.5 shows its version.
    let versions = snapshots.map(|found| found.needs_version.as_deref().unwrap_or("3.4"));
    let of_snapshot = versions.filter_map(minor_version).min();
    of_snapshot
        .or_else(|| context.observed.specs.keys().filter_map(on_disk).max())
        .or_else(|| joining_version::oldest_serving(context.at_start))
}

fn minor_version(text: &str) -> Option<Version> {
    Version::parse(&format!("{text}.0"))
}
