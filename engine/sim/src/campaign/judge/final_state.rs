//! Checks that a finished run left the hosts as planned: as they were before it, with the effects
//! of all of its actions.

use runbook_model::action::Action;
use runbook_model::effects;
use runbook_model::facts::{DataDirOrigin, FileFacts, FileKind, HostFacts};
use runbook_model::host::HostName;

use super::super::Start;
use super::super::operator::ScheduleRun;
use super::super::schedule::Schedule;
use super::leftovers::corrupted_files;
use crate::model::Model;

/// Differences between the final state and the plan. Files that a fault corrupted don't count.
pub(super) fn differences(start: &Start, schedule: &Schedule, result: &ScheduleRun) -> Vec<String> {
    let corrupted = corrupted_files(schedule);
    let mut differences = Vec::new();
    for name in start.model.hosts.keys() {
        let (Some(mut planned), Some(found)) =
            (start.model.all_facts(name), result.model.all_facts(name))
        else {
            continue;
        };
        let actions = completed_actions(start, result, name);
        for action in &actions {
            effects::apply(&mut planned, action);
        }
        planned.files.retain(|path, _| !corrupted.contains(&(name.clone(), path.clone())));
        let mut on_host = changed_files(&planned, &found);
        on_host.extend(missing_directories(&planned, &found));
        on_host.extend(missing_users(&planned, &found));
        on_host.extend(changed_data(&planned, &found, &result.model));
        let restarted = result.model.hosts.get(name).is_some_and(|h| h.boot > 1);
        on_host.extend(changed_services(&planned, &found, restarted));
        on_host.extend(missing_snapshots(&actions, &result.model));
        differences.extend(on_host.into_iter().map(|what| format!("{name}: {what}")));
    }
    differences
}

/// What the run did on a host.
fn completed_actions<'a>(
    start: &'a Start,
    result: &ScheduleRun,
    host: &HostName,
) -> Vec<&'a Action> {
    let mut actions = Vec::new();
    for step in start.plan.steps().filter(|s| s.skipped.is_none()) {
        let state = result.state.steps.get(&step.number);
        let state = state.and_then(|s| s.hosts.get(host));
        if step.role.may_fail && !state.is_some_and(|h| h.is_done()) {
            continue;
        }
        if state.is_none_or(|h| h.skipped.is_none()) {
            let work = step.work.iter().filter(|w| w.host == *host);
            actions.extend(work.flat_map(|w| &w.actions).map(|a| &a.action));
        }
    }
    actions
}

fn changed_files(planned: &HostFacts, found: &HostFacts) -> Vec<String> {
    let files = planned.files.iter();
    files
        .filter_map(|(path, planned)| {
            let absent = FileFacts::default();
            let found = found.files.get(path).unwrap_or(&absent);
            if planned.kind == FileKind::Absent {
                return (found.kind != FileKind::Absent).then(|| format!("{path} still exists"));
            }
            // The content of some uploads is unknown before the run.
            let same = found.target == planned.target
                && (planned.sha256.is_none() || found.sha256 == planned.sha256);
            (found.kind != planned.kind || !same)
                .then(|| format!("{path} doesn't have the planned content"))
        })
        .collect()
}

fn missing_directories(planned: &HostFacts, found: &HostFacts) -> Vec<String> {
    let dirs = planned.dirs.iter().filter(|(_, dir)| dir.exists);
    dirs.filter(|(path, _)| !found.dirs.contains_key(*path))
        .map(|(path, _)| format!("there is no directory {path}"))
        .collect()
}

fn missing_users(planned: &HostFacts, found: &HostFacts) -> Vec<String> {
    let users = planned.users.keys().filter(|u| !found.users.contains_key(*u));
    users.map(|user| format!("there is no user {user}")).collect()
}

fn changed_data(planned: &HostFacts, found: &HostFacts, model: &Model) -> Vec<String> {
    let restored = planned.data_dirs.iter();
    let restored = restored.filter_map(|(dir, data)| Some((dir, data.origin.as_ref()?)));
    restored
        .filter(|(dir, planned)| {
            let data = found.data_dirs.get(*dir).filter(|d| d.has_member);
            let origin = data.and_then(|d| d.origin.as_ref());
            !origin.is_some_and(|found| matches_origin(found, planned, model))
        })
        .map(|(dir, _)| format!("{dir} doesn't have the restored data"))
        .collect()
}

/// Whether restored data has the planned origin. If the run itself took the snapshot, the plan
/// doesn't know its digest and revision.
fn matches_origin(found: &DataDirOrigin, planned: &DataDirOrigin, model: &Model) -> bool {
    if !planned.snapshot_sha256.is_empty() {
        return found == planned;
    }
    let mut saved = model.control.values();
    let known = saved.any(|f| f.sha256 == found.snapshot_sha256 && f.snapshot.is_some());
    let rest = DataDirOrigin {
        snapshot_sha256: String::new(),
        revision: planned.revision,
        ..found.clone()
    };
    known && found.revision > 0 && rest == *planned
}

fn changed_services(planned: &HostFacts, found: &HostFacts, restarted: bool) -> Vec<String> {
    let mut differences = Vec::new();
    for (unit, planned) in &planned.services {
        let found = found.services.get(unit).cloned().unwrap_or_default();
        // After its host restarts, a service is in its boot state.
        let reset = restarted && found.enabled != planned.is_running();
        let what = if found.enabled != planned.enabled {
            match found.enabled {
                true => "starts at boot",
                false => "does not start at boot",
            }
        } else if found.is_running() != planned.is_running() && !reset {
            match found.is_running() {
                true => "runs",
                false => "does not run",
            }
        } else {
            continue;
        };
        differences.push(format!("{unit} {what}"));
    }
    differences
}

/// Snapshots that the run saved on the control host.
fn missing_snapshots(actions: &[&Action], model: &Model) -> Vec<String> {
    let saved = actions.iter().filter_map(|action| match action {
        Action::SaveSnapshot { dest, .. } => Some(dest),
        _ => None,
    });
    let is_valid = |path: &&String| model.control.get(*path).is_some_and(|f| f.snapshot.is_some());
    saved
        .filter(|path| !is_valid(path))
        .map(|path| format!("{path} on the control node isn't a valid snapshot"))
        .collect()
}
