//! Checks that the hosts are as they were before the run.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlannedAction};
use runbook_run::Impact;

use super::super::Start;
use super::super::operator::ScheduleRun;
use super::super::schedule::Schedule;
use super::super::scheduled_fault::{HostFault, ScheduledFault};
use crate::cluster::MemberData;
use crate::model::{DataDir, HostImage, ServiceFlags};
use crate::programs::checked_effect;

/// Paths and services, by host.
pub(super) type HostItems = BTreeSet<(HostName, String)>;

/// Differences from the state before the run. Ignores changes that the run reports as permanent,
/// files that a fault corrupted, writes by clients, and backup copies of data.
pub(super) fn differences(start: &Start, schedule: &Schedule, result: &ScheduleRun) -> Vec<String> {
    let mut ignored = permanent_changes(start, result);
    ignored.extend(corrupted_files(schedule));
    let before = start.model.image();
    let after = result.model.image();
    let mut differences = Vec::new();
    for (name, before) in &before {
        let Some(after) = after.get(name) else {
            continue;
        };
        let ignored = |path: &str| ignored.contains(&(name.clone(), path.to_owned()));
        let mut found = changed_paths(&before.files, &after.files, &ignored);
        found.extend(changed_paths(&before.dirs, &after.dirs, &ignored));
        found.extend(changed_paths(&before.system, &after.system, &ignored));
        let restarted = result.model.hosts.get(name).is_some_and(|h| h.boot > 1);
        found.extend(changed_services(before, after, restarted, &ignored));
        found.extend(changed_data(start, name, before, after));
        differences.extend(found.into_iter().map(|what| format!("{name}: {what}")));
    }
    let is_final = |planned: &PlannedAction| {
        planned.is_permanent() && matches!(planned.action, Action::ChangeCluster { .. })
    };
    if start.model.auth != result.model.auth && !start.plan.actions().any(is_final) {
        differences.push("etcd's users or roles have changed".to_owned());
    }
    differences
}

/// Files that the schedule corrupts.
pub(super) fn corrupted_files(schedule: &Schedule) -> HostItems {
    let faults = schedule.faults.iter();
    let paths = faults.filter_map(|fault| match fault {
        ScheduledFault::Host { host, fault: HostFault::CorruptFile { path }, .. } => {
            Some((host.clone(), path.clone()))
        }
        _ => None,
    });
    paths.collect()
}

/// Changes that the run can't undo.
fn permanent_changes(start: &Start, result: &ScheduleRun) -> HostItems {
    let mut items = HostItems::new();
    for step in start.plan.all_steps() {
        let Some(state) = result.state.steps.get(&step.number) else {
            continue;
        };
        for work in &step.work {
            let host = state.host(&work.host);
            for (index, action) in work.actions.iter().enumerate() {
                if (action.undo.is_empty() || result.state.holds_new_password(&action.action))
                    && action.change != Change::Reads
                    && host.forward.impact(index) != Impact::None
                {
                    let item = changed_item(&action.action).map(str::to_owned);
                    let changed = item.into_iter().chain(checked_effect(&action.action));
                    items.extend(changed.map(|item| (work.host.clone(), item)));
                }
            }
        }
    }
    items
}

/// The path or the service that an action changes, if [`Model::image`] has it.
fn changed_item(action: &Action) -> Option<&str> {
    match action {
        Action::WriteFile { path, .. }
        | Action::Directory { path, .. }
        | Action::Line { path, .. }
        | Action::RemoveFile { path, .. }
        | Action::SetAccess { path, .. }
        | Action::Tree { path, .. }
        | Action::RemoveUpload { path }
        | Action::RemoveCreated { path, .. }
        | Action::PutBack { path } => Some(path),
        Action::Upload { dest, .. }
        | Action::CopyOver { dest, .. }
        | Action::CopyBinary { dest, .. } => Some(dest),
        Action::Sysctl { name, .. } => Some(name),
        Action::CopyFile { copy, .. } => Some(copy),
        Action::Service { unit, .. }
        | Action::Container { service: unit, .. }
        | Action::Pod { service: unit, .. } => Some(unit),
        Action::StaticPod { manifest, .. } => Some(manifest),
        Action::Shell { creates, .. } => creates.as_deref(),
        Action::User { .. }
        | Action::InstallPackages { .. }
        | Action::Package { .. }
        | Action::Reboot { .. }
        | Action::InstallArchive { .. }
        | Action::IssueCertificates { .. }
        | Action::RotateCa { .. }
        | Action::RestoreSecrets { .. }
        | Action::ReinstateCertificates { .. }
        | Action::DaemonReload
        | Action::MeasureDisk { .. }
        | Action::TrialRestore { .. }
        | Action::RemoveTrial { .. }
        | Action::ArchiveDataDir { .. }
        | Action::ReinstateDataDir { .. }
        | Action::RestoreDataDir { .. }
        | Action::RehearseMember { .. }
        | Action::SaveSnapshot { .. }
        | Action::StoreBackup { .. }
        | Action::RestoreKeys { .. }
        | Action::Download { .. }
        | Action::MoveDataDir { .. }
        | Action::ChangeCluster { .. } => None,
    }
}

pub(crate) fn changed_paths<T: PartialEq>(
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
    ignored: &impl Fn(&str) -> bool,
) -> Vec<String> {
    let paths: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    let paths = paths.into_iter().filter(|path| !ignored(path));
    paths
        .filter_map(|path| match (before.get(path), after.get(path)) {
            (Some(_), None) => Some(format!("{path} is gone")),
            (None, Some(_)) => Some(format!("{path} is left over")),
            (old, new) if old != new => Some(format!("{path} has changed")),
            _ => None,
        })
        .collect()
}

pub(crate) fn changed_services(
    before: &HostImage,
    after: &HostImage,
    restarted: bool,
    ignored: &impl Fn(&str) -> bool,
) -> Vec<String> {
    let describe = |flags: ServiceFlags| {
        format!(
            "{}, {} at boot",
            if flags.running { "running" } else { "stopped" },
            if flags.enabled { "started" } else { "not started" }
        )
    };
    let units: BTreeSet<_> = before.services.keys().chain(after.services.keys()).collect();
    let mut differences = Vec::new();
    for unit in units.into_iter().filter(|unit| !ignored(unit)) {
        let old = before.services.get(unit).copied().unwrap_or_default();
        let new = after.services.get(unit).copied().unwrap_or_default();
        let mut expected = old;
        // After its host restarts, a service is in its boot state.
        if restarted && old.running != old.enabled {
            expected.running = new.running;
        }
        if new != expected {
            let new = describe(new);
            let old = describe(old);
            differences.push(format!("{unit} is {new}, and was {old}"));
        }
    }
    differences
}

/// The original members must be in their place; data that the run created may only exist as a
/// backup copy.
fn changed_data(
    start: &Start,
    name: &HostName,
    before: &HostImage,
    after: &HostImage,
) -> Vec<String> {
    let member_key = |dir: Option<&DataDir>| dir?.member.as_ref().map(MemberData::key);
    let planned = start.plan.members.get(name).map(|s| &s.data_dir);
    let paths: BTreeSet<_> = before.data.keys().chain(planned).collect();
    paths
        .into_iter()
        .filter(|path| member_key(before.data.get(*path)) != member_key(after.data.get(*path)))
        .map(|path| format!("the data in {path} has changed"))
        .collect()
}
