//! Checks the rules that every run must follow, whatever faults happen. Each rule is one function
//! that only looks at the result of a schedule, and returns what breaks the rule.

mod conditions;
mod final_state;
mod leftovers;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{Action, ServiceState};
use runbook_model::event::RunEnd;
use runbook_model::plan::{Plan, PlanItem};
use runbook_run::undo_actions;

use super::Start;
use super::client::existing_data;
use super::operator::{ScheduleEnd, ScheduleRun, describe_end};
use super::schedule::Schedule;
use super::scheduled_fault::{HostFault, ScheduledFault, describe_step};
use crate::model::AppliedAction;

pub(super) use conditions::failed_conditions;
pub(crate) use leftovers::{changed_paths, changed_services};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SafetyRule {
    /// The run itself doesn't cause a loss of quorum outside a declared outage.
    Quorum,
    /// No acknowledged write is lost, except if the operator confirmed that the data is replaced.
    Writes,
    /// The reported outcome is correct.
    Outcome,
    /// Nothing is done twice.
    Twice,
    /// Locks are released, or reported as held.
    Locks,
    /// The run finishes: it is done, or rolled back.
    End,
    /// No second cluster is bootstrapped.
    SecondCluster,
    /// Members can reach each other.
    Peers,
}

impl SafetyRule {
    /// What happened if the rule was broken.
    pub const fn describe(self) -> &'static str {
        match self {
            SafetyRule::Quorum => {
                "the run itself caused a loss of quorum outside a declared outage"
            }
            SafetyRule::Writes => "an acknowledged write was lost",
            SafetyRule::Outcome => "the reported outcome is wrong",
            SafetyRule::Twice => "something was done twice",
            SafetyRule::Locks => "a lock was left behind",
            SafetyRule::End => "the run never finishes",
            SafetyRule::SecondCluster => "a second cluster was bootstrapped",
            SafetyRule::Peers => "a member couldn't reach another one at its listed address",
        }
    }

    /// Its name in JSON reports.
    pub const fn name(self) -> &'static str {
        match self {
            SafetyRule::Quorum => "quorum",
            SafetyRule::Writes => "writes",
            SafetyRule::Outcome => "outcome",
            SafetyRule::Twice => "twice",
            SafetyRule::Locks => "locks",
            SafetyRule::End => "end",
            SafetyRule::SecondCluster => "second-cluster",
            SafetyRule::Peers => "peers",
        }
    }
}

/// A rule that was broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Breach {
    pub rule: SafetyRule,
    pub observed: String,
}

/// The rules that a run broke, the most severe first.
pub(super) fn judge(start: &Start, schedule: &Schedule, result: &ScheduleRun) -> Vec<Breach> {
    let mut found: Vec<(SafetyRule, Vec<String>)> = vec![
        (SafetyRule::SecondCluster, result.model.second_clusters.clone()),
        (SafetyRule::Writes, writes::lost(start, result)),
        (SafetyRule::Quorum, quorum_losses(start, result)),
        (SafetyRule::Peers, result.model.unreachable_peers.clone()),
        (SafetyRule::Twice, repeated_actions(start, schedule, result)),
        (SafetyRule::End, unfinished(result)),
        (SafetyRule::Outcome, wrong_outcome(start, schedule, result)),
        (SafetyRule::Locks, leftover_locks(start, result)),
    ];
    found.retain(|(_, problems)| !problems.is_empty());
    let breaches =
        found.into_iter().map(|(rule, problems)| Breach { rule, observed: summarize(&problems) });
    breaches.collect()
}

/// The first few problems, and how many more there are.
fn summarize(problems: &[String]) -> String {
    const SHOWN: usize = 3;
    let mut text = problems[..problems.len().min(SHOWN)].join("; ");
    if problems.len() > SHOWN {
        text.push_str(&format!("; and {} more", problems.len() - SHOWN));
    }
    text
}

/// The steps within a declared outage.
fn outage_steps(plan: &Plan) -> BTreeSet<usize> {
    let mut steps = BTreeSet::new();
    let mut open = false;
    for item in &plan.items {
        match item {
            PlanItem::OutageBegins { .. } => open = true,
            PlanItem::OutageEnds => open = false,
            PlanItem::Step(step) if open => {
                steps.insert(step.number);
            }
            _ => {}
        }
    }
    steps
}

/// Ids of the clusters that the plan's restores create.
fn restored_clusters(plan: &Plan) -> BTreeSet<u64> {
    let actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    let ids = actions.filter_map(|a| match &a.action {
        Action::RestoreDataDir { origin, .. } => u64::from_str_radix(&origin.cluster_id, 16).ok(),
        _ => None,
    });
    ids.collect()
}

/// Losses of quorum that the run caused outside a declared outage. A loss doesn't count if a fault
/// took a member down after the run had last checked the members. An undo may take back what the
/// run itself created: a cluster that it bootstrapped, or a member that wasn't running before.
fn quorum_losses(start: &Start, result: &ScheduleRun) -> Vec<String> {
    let outage = outage_steps(&start.plan);
    let mut clusters: BTreeSet<u64> =
        existing_data(&start.model).into_keys().map(|(id, _)| id).collect();
    clusters.extend(restored_clusters(&start.plan));
    let losses = result.model.quorum_losses.iter();
    let own = losses.filter(|l| clusters.contains(&l.cluster) && !l.unforeseen);
    own.filter_map(|loss| {
        let by = loss.by.as_ref().filter(|by| !outage.contains(&by.step))?;
        if by.undo && start.model.running_member(&by.host).is_none() {
            return None;
        }
        let undo = if by.undo { "undo of " } else { "" };
        Some(format!("{undo}{} took it away on {}", describe_step(by.step, &start.plan), by.host))
    })
    .collect()
}

/// Orders that were carried out twice, and changes that a later attempt made again. Changes may be
/// made again if the host restarted or its disk was corrupted in between, or if the action is
/// repeatable.
fn repeated_actions(start: &Start, schedule: &Schedule, result: &ScheduleRun) -> Vec<String> {
    let corrupted: BTreeSet<_> = schedule
        .faults
        .iter()
        .filter_map(|s| match s {
            ScheduledFault::Host { host, fault: HostFault::CorruptFile { .. }, .. } => Some(host),
            _ => None,
        })
        .collect();
    let mut orders = BTreeSet::new();
    let mut changes = BTreeMap::new();
    let mut repeated = Vec::new();
    for applied in &result.model.log {
        let place = || format!("{} on {}", describe_step(applied.step, &start.plan), applied.host);
        let action = (&applied.host, applied.step, applied.undo, applied.action);
        if !orders.insert((action, applied.attempt)) {
            repeated.push(format!("{}, attempt {}", place(), applied.attempt));
        }
        if !applied.changed {
            continue;
        }
        // What was undone may be done again, and the other way around.
        changes.retain(|(host, step, undo, _), _| {
            (*host, *step) != (&applied.host, applied.step) || *undo == applied.undo
        });
        if changes.insert(action, applied.boot) == Some(applied.boot)
            && !corrupted.contains(&applied.host)
            && !is_repeatable(start, result, applied)
        {
            repeated.push(format!("action {} of {}", applied.action + 1, place()));
        }
    }
    repeated
}

/// Whether an action reports a change each time, such as a restart or a command without `creates`.
fn is_repeatable(start: &Start, result: &ScheduleRun, applied: &AppliedAction) -> bool {
    let Some(step) = start.plan.all_steps().find(|s| s.number == applied.step) else {
        return false;
    };
    // A run that is resumed after its cleanup sets up and cleans up again.
    if step.role.is_beside_work() && !applied.undo {
        let host = result.state.steps.get(&step.number).map(|s| s.host(&applied.host));
        if host.is_some_and(|host| host.outdated > 0) {
            return true;
        }
    }
    let actions = if applied.undo {
        // As before the undo: afterwards, nothing is left to undo.
        let mut state = result.state.clone();
        let hosts = state.steps.get_mut(&applied.step).map(|s| &mut s.hosts);
        if let Some(host) = hosts.and_then(|hosts| hosts.get_mut(&applied.host)) {
            host.undone = 0;
        }
        undo_actions(&start.plan, step, &applied.host, &state)
    } else {
        let work = step.work.iter().find(|w| w.host == applied.host);
        let actions = work.map_or_else(Default::default, |w| w.actions.clone());
        actions.into_iter().map(|planned| planned.action).collect()
    };
    match actions.get(applied.action) {
        Some(Action::Shell { creates, .. }) => creates.is_none(),
        // It keeps the file that it has saved, but reports a change so that the run stores it.
        Some(Action::SaveSnapshot { is_held, .. }) => *is_held,
        Some(action) => matches!(action.service_state(), Some((_, ServiceState::Restarted))),
        None => false,
    }
}

fn unfinished(result: &ScheduleRun) -> Vec<String> {
    match &result.end {
        ScheduleEnd::NeverFinished(last) => vec![format!(
            "resumed {} times, but neither done nor rolled back: {}",
            result.resumes,
            last.as_ref().map_or_else(|| "killed".to_owned(), describe_end)
        )],
        ScheduleEnd::Error(why) => vec![why.clone()],
        ScheduleEnd::Run(
            RunEnd::Done { .. }
            | RunEnd::RolledBack { .. }
            | RunEnd::Refused { .. }
            | RunEnd::Failed { .. }
            | RunEnd::Unreachable { .. },
        ) => Vec::new(),
        ScheduleEnd::Run(other) => vec![format!("the run didn't finish: {}", describe_end(other))],
    }
}

/// Contradictions between the reported outcome and the final state: after "done", everything must
/// be as planned; after "rolled back", or if the run reports no changes, everything must be as
/// before.
fn wrong_outcome(start: &Start, schedule: &Schedule, result: &ScheduleRun) -> Vec<String> {
    let leftovers = || leftovers::differences(start, schedule, result);
    match &result.end {
        ScheduleEnd::Run(RunEnd::Done { .. }) => {
            let mut problems = final_state::differences(start, schedule, result);
            problems.extend(result.failed_conditions.iter().cloned());
            with_prefix("it reports done, but", problems)
        }
        ScheduleEnd::Run(RunEnd::RolledBack { .. }) => {
            with_prefix("it reports rolled back, but", leftovers())
        }
        ScheduleEnd::Run(_) if !result.state.touched_anything() => {
            with_prefix("it reports that nothing was changed, but", leftovers())
        }
        _ => Vec::new(),
    }
}

fn with_prefix(prefix: &str, problems: Vec<String>) -> Vec<String> {
    let problems = problems.into_iter();
    problems.map(|text| format!("{prefix} {text}")).collect()
}

fn leftover_locks(start: &Start, result: &ScheduleRun) -> Vec<String> {
    let unreported = result.unreported_locks.iter();
    let mut problems: Vec<_> =
        unreported.map(|host| format!("{host} is locked, but the run doesn't report it")).collect();
    for (name, host) in &result.model.hosts {
        if host.locks.get(&start.plan.cluster).is_some_and(|l| l.run == start.plan.run) {
            problems.push(format!("{name} is still locked"));
        }
    }
    problems
}
