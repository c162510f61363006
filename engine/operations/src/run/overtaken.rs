//! What this machine's journals add to the hosts' answer on whether a run is overtaken.

use std::sync::Arc;

use runbook_model::history::Overtaken;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_run::{History, RunState, RunsDir, summarize};

use super::last_run::{has_member_of, stored_after};
use crate::cluster::RealWorld;

/// The hosts have no record of a run that was killed before it got the lock. If the cluster's last
/// change was made from this machine, too, the journals here show which of the two was first.
pub async fn overtaken_on(
    hosts: &[HostName],
    world: &Arc<RealWorld>,
    plan: &Plan,
    runs: &RunsDir,
) -> Option<Overtaken> {
    let history = History::of_cluster(world, hosts, &plan.cluster).await;
    match history.overtaken(world, &plan.run).await? {
        Overtaken::Unrecorded { run }
            if ended_before(&run, &plan.run, &history, runs) == Some(true) =>
        {
            None
        }
        why => Some(why),
    }
}

/// None unless both journals are stored here.
fn ended_before(other: &str, run: &str, history: &History, runs: &RunsDir) -> Option<bool> {
    let records = runs.read(other).ok()?;
    let own = runs.read(run).ok()?;
    let summary = summarize(&records)?;
    let mut lines = history.lines().filter(|line| line.run == other);
    let is_complete = lines.all(|line| line.continued_by.len() <= summary.continued_by.len());
    let operator = summary.continued_by.last().unwrap_or(&summary.operator);
    let is_same_clock = *operator == summarize(&own)?.operator;
    Some(is_complete && is_same_clock && records.last()?.at_ms <= own.first()?.at_ms)
}

/// Whether a run is overtaken, as far as this machine's journals show it.
pub fn overtaken_here(state: &RunState, runs: &RunsDir) -> Option<Overtaken> {
    let plan = state.plan.as_deref()?;
    let written = |run: &str| runs.path(run).ok()?.metadata().ok()?.modified().ok();
    // The run may have been resumed since a later one ended.
    let later = stored_after(&plan.run, runs).into_iter();
    let mut later = later.filter(|id| written(id) > written(&plan.run));
    later.find_map(|id| {
        let records = runs.read(&id).ok()?;
        let state = RunState::fold(&records);
        let other = state.plan.as_deref()?;
        let counts = has_member_of(other, &plan.members) && state.has_changed_cluster();
        counts.then_some(Overtaken::by(&summarize(&records)?))
    })
}
