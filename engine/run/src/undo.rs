//! How to undo a host's part of a step.

use std::collections::BTreeSet;

use runbook_model::action::{Action, FileContent, Resource, ServiceState};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep, PlannedAction};

use crate::state::{Impact, RunState};

/// The undo actions of all actions that changed something or may have, last action first.
///
/// A service that was restarted because of the step's changes is restarted again at the end, when
/// all of them are undone. The same goes for a reload, and for a reboot.
pub fn undo_actions(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> Vec<Action> {
    let actions = undo_with_steps(plan, step, host, state).into_iter();
    actions.map(|(action, _)| action).collect()
}

/// The numbers of the steps whose work the undo takes back or repeats: this one, and later ones
/// that restarted something with its changes.
pub(crate) fn steps_behind_undo(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> BTreeSet<usize> {
    let actions = undo_with_steps(plan, step, host, state).into_iter();
    actions.map(|(_, number)| number).collect()
}

/// [`undo_actions`], each with the number of the step that it comes from.
fn undo_with_steps(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> Vec<(Action, usize)> {
    let progress = state.steps.get(&step.number).map(|s| s.host(host));
    let progress = progress.unwrap_or_default();
    let own = effective_actions(step, host, state, progress.undone);
    let mut actions = Vec::new();
    for (action, _, index) in own.iter().rev() {
        let undo = action.undo.iter().filter(|a| !is_restart(a));
        actions.extend(undo.map(|undo| (progress.with_written_keys(*index, undo), step.number)));
    }
    let changes_host = |(action, ..): &(&PlannedAction, Impact, usize)| {
        action.action.is_on_host() && action.undo.iter().any(|a| !is_restart(a))
    };
    if own.iter().any(changes_host) {
        let later = plan.steps().filter(|later| later.number > step.number);
        // Undone or not: they restarted services with this step's changes.
        let later = later.flat_map(|later| {
            let actions = effective_actions(later, host, state, 0).into_iter();
            actions.map(|(action, ..)| (action, later.number))
        });
        let after = own
            .iter()
            .skip_while(|a| !changes_host(a))
            .map(|(action, ..)| (*action, step.number))
            .chain(later)
            .flat_map(|(action, number)| action.undo.iter().map(move |undo| (undo, number)));
        // The first later action for the service shows whether it ran with the change at all.
        let mut seen = BTreeSet::new();
        for (action, number) in after {
            let unit = action.service_state().map(|(unit, _)| unit);
            if unit.is_none() && !action.is_reboot() {
                continue;
            }
            // A reload may not have read everything, so a restart after it counts as well.
            let is_first = match is_reload(action) {
                true => !seen.contains(&unit),
                false => seen.insert(unit),
            };
            if is_first && is_restart(action) {
                actions.push((action.clone(), number));
            }
        }
    } else if step.role.reacts_to.is_some() && state.rollback.is_some() {
        // What they have loaded is undone by now.
        let restarts = own
            .iter()
            .flat_map(|(action, ..)| &action.undo)
            .filter(|a| is_restart(a));
        actions.extend(restarts.map(|restart| (restart.clone(), step.number)));
    } else {
        // No changed configuration to load, but a service that didn't come up again is started,
        // and a host that didn't is rebooted.
        let failed = own
            .iter()
            .filter(|(_, impact, _)| *impact == Impact::Possible);
        let restarts = failed.flat_map(|(action, ..)| &action.undo);
        let starts = restarts.filter(|a| is_restart(a)).map(as_start);
        actions.extend(starts.map(|start| (start, step.number)));
    }
    // The only member has to run again before it can change its own entry.
    if plan.members.len() == 1 && plan.members.values().all(|member| !member.switches_to_tls) {
        actions.sort_by_key(|(action, _)| {
            matches!(
                action,
                Action::ChangeCluster {
                    change: ClusterChange::UpdateMember { .. },
                    ..
                }
            )
        });
    }
    actions
}

/// The hosts of a step that have something left to undo, in reverse order.
pub fn hosts_to_undo(plan: &Plan, step: &PlanStep, state: &RunState) -> Vec<HostName> {
    let hosts = step.work.iter().rev().map(|work| &work.host);
    hosts
        .filter(|host| !undo_actions(plan, step, host, state).is_empty())
        .cloned()
        .collect()
}

/// Whether an undo restarts or reloads a service, or reboots its host.
pub fn is_restart(action: &Action) -> bool {
    action.is_reboot()
        || is_reload(action)
        || matches!(action.service_state(), Some((_, ServiceState::Restarted)))
}

fn is_reload(action: &Action) -> bool {
    matches!(action.service_state(), Some((_, ServiceState::Reloaded)))
}

/// The same action, but it leaves a running service alone.
fn as_start(restart: &Action) -> Action {
    let mut action = restart.clone();
    if let Some((state, _)) = action.service_state_mut() {
        *state = ServiceState::Running;
    }
    action
}

impl RunState {
    /// Whether an action writes a file with a password that the run has given to a user of etcd.
    /// etcd can't get the old password back, so the file has to keep the new one, too.
    pub fn holds_new_password(&self, action: &Action) -> bool {
        let Action::WriteFile {
            content: FileContent::Secret(file),
            ..
        } = action
        else {
            return false;
        };
        let sets_it = |resource: Resource<'_>| {
            matches!(resource, Resource::Auth(AuthChange::SetPassword { password, .. })
                if file.secrets.values().any(|secret| secret.parameter == password.secret.parameter))
        };
        self.plan.iter().flat_map(|plan| plan.steps()).any(|step| {
            step.work.iter().any(|work| {
                let progress = self
                    .steps
                    .get(&step.number)
                    .and_then(|state| state.hosts.get(&work.host));
                work.actions.iter().enumerate().any(|(index, planned)| {
                    planned.action.resources().any(sets_it)
                        && progress.is_some_and(|host| host.forward.impact(index) != Impact::None)
                })
            })
        })
    }
}

/// A host's actions of a step that changed something or may have after this attempt, in order,
/// each with its index.
fn effective_actions<'p>(
    step: &'p PlanStep,
    host: &HostName,
    state: &RunState,
    attempt: u32,
) -> Vec<(&'p PlannedAction, Impact, usize)> {
    let work = step.work.iter().find(|work| work.host == *host);
    let step_state = state.steps.get(&step.number);
    let (Some(work), Some(progress)) = (work, step_state.and_then(|s| s.hosts.get(host))) else {
        return Vec::new();
    };
    let actions = work.actions.iter().enumerate();
    actions
        .map(|(index, action)| (action, progress.forward.impact_after(attempt, index), index))
        .filter(|(planned, impact, _)| {
            *impact != Impact::None && !state.holds_new_password(&planned.action)
        })
        .collect()
}
