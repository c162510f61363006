//! Checks that no acknowledged write is lost.

use std::collections::BTreeMap;

use runbook_model::action::Action;
use runbook_model::event::RunEnd;

use super::super::Start;
use super::super::client::{AcknowledgedWrites, existing_data};
use super::super::operator::{ScheduleEnd, ScheduleRun};
use super::restored_clusters;
use crate::cluster::Store;

/// Acknowledged writes that are lost. Writes to a cluster whose data was replaced don't count if
/// the operator confirmed that.
pub(super) fn lost(start: &Start, result: &ScheduleRun) -> Vec<String> {
    let restored = restored_clusters(&start.plan);
    let newest = newest_stores(start, result);
    let done = matches!(result.end, ScheduleEnd::Run(RunEnd::Done { .. }));
    let rolled_back = matches!(result.end, ScheduleEnd::Run(RunEnd::RolledBack { .. }));
    let replaced = result.confirmed && !rolled_back && !restored.is_empty();
    let mut expected = result.client_writes.acknowledged.clone();
    if done {
        // The snapshot's content was acknowledged too.
        for (cluster, store) in restored_snapshots(start) {
            for (key, value) in &store.keys {
                expected.entry((cluster, key.clone())).or_insert_with(|| value.clone());
            }
        }
    }
    let mut missing = Vec::new();
    if !rolled_back {
        missing = unrestored_keys(start, result, &mut expected);
    }
    for ((cluster, key), value) in &expected {
        if replaced && !restored.contains(cluster) {
            continue;
        }
        let found = newest.get(cluster).and_then(|store| store.keys.get(key));
        if found != Some(value) {
            let found = found.map_or_else(|| "gone".to_owned(), |v| format!("\"{v}\""));
            missing.push(format!(
                "\"{value}\" was acknowledged for {key} by cluster {cluster:x}, but is now {found}"
            ));
        }
    }
    missing
}

/// Planned keys that a finished run hasn't restored. Takes those out of `expected` that no client has
/// written during the run: the plan replaces them.
fn unrestored_keys(
    start: &Start,
    result: &ScheduleRun,
    expected: &mut AcknowledgedWrites,
) -> Vec<String> {
    let is_done = matches!(result.end, ScheduleEnd::Run(RunEnd::Done { .. }));
    let before = existing_data(&start.model);
    let newest = newest_stores(start, result);
    let mut missing = Vec::new();
    for planned in start.plan.actions() {
        let Action::RestoreKeys { restore, .. } = &planned.action else {
            continue;
        };
        let id = restore.cluster_id.as_deref().unwrap_or_default();
        let cluster = u64::from_str_radix(id, 16).unwrap_or_default();
        let source = [&start.model, &result.model].into_iter();
        let mut source =
            source.filter_map(|model| model.control.get(&restore.source)?.snapshot.as_ref());
        let source = source.next();
        for key in restore.keys.iter().map(|planned| planned.key.to_string()) {
            let place = (cluster, key.clone());
            if expected.get(&place) != before.get(&place) {
                continue;
            }
            expected.remove(&place);
            let value = |store: &Store, at| store.stored_at(&key, at).map(|found| found.value);
            let found = newest.get(&cluster).and_then(|store| value(store, i64::MAX));
            let (wanted, origin) = match &restore.put {
                Some(put) => (put.text().map(Vec::from), "plan"),
                None => (source.and_then(|store| value(store, restore.revision)), "snapshot"),
            };
            if is_done && found != wanted {
                missing.push(format!("{key} isn't as in the {origin}"));
            }
        }
    }
    missing
}

/// The newest data of each cluster, in the data directories of the plan's members. If the plan has
/// no members, the data has to be where it was.
fn newest_stores<'a>(start: &Start, result: &'a ScheduleRun) -> BTreeMap<u64, &'a Store> {
    let mut newest: BTreeMap<u64, &Store> = BTreeMap::new();
    let planned = start.plan.members.iter().map(|(name, spec)| (name, &spec.data_dir));
    let hosts = start.model.hosts.iter().filter(|_| start.plan.members.is_empty());
    let unmoved = hosts.flat_map(|(name, host)| host.data.keys().map(move |path| (name, path)));
    let moved = start.plan.steps().flat_map(|step| &step.work).flat_map(|work| {
        work.actions.iter().filter_map(|planned| match &planned.action {
            Action::MoveDataDir { to, .. } => Some((&work.host, to)),
            _ => None,
        })
    });
    for (name, path) in planned.chain(unmoved).chain(moved) {
        let host = result.model.hosts.get(name);
        let dir = host.and_then(|h| h.data.get(path));
        if let Some(member) = dir.and_then(|d| d.member.as_ref()) {
            let known = newest.entry(member.cluster_id).or_insert(&member.store);
            if member.store.revision > known.revision {
                *known = &member.store;
            }
        }
    }
    newest
}

/// The data of the snapshots that the plan restores, by the id of the new cluster.
fn restored_snapshots(start: &Start) -> Vec<(u64, &Store)> {
    let actions = start.plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    let snapshots = actions.filter_map(|a| match &a.action {
        Action::RestoreDataDir { origin, .. } => {
            let cluster = u64::from_str_radix(&origin.cluster_id, 16).ok()?;
            let files = start.model.control.values();
            let file = files
                .filter(|f| f.sha256 == origin.snapshot_sha256)
                .find_map(|f| f.snapshot.as_ref())?;
            Some((cluster, file))
        }
        _ => None,
    });
    snapshots.collect()
}
