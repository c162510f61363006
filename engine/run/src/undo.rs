//! How to undo a host's part of a step.
//!
//! A service must not start while its host still has a change that the rollback will revert, because
//! that change may be why the run failed. So a restart waits for the undo of earlier steps
//! ([`restarting_step`]), and the start of a stopped service comes after it ([`undone_before_start`]).

use std::cmp::Reverse;
use std::collections::BTreeSet;

use runbook_model::action::{Action, FileContent, Resource, ServiceState, SystemChange};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep, PlannedAction};
use runbook_model::tree::is_within;

use crate::state::{Impact, RunState, WorkPhase};

/// The steps in the order of a rollback.
pub(crate) fn undo_order(plan: &Plan) -> Vec<&PlanStep> {
    let mut steps: Vec<_> = plan.steps().collect();
    steps.sort_by_cached_key(|step| undo_position(plan, step));
    steps.reverse();
    steps
}

/// Steps are undone from the highest position down. One that reacts to another is right below it.
fn undo_position(plan: &Plan, step: &PlanStep) -> (usize, Reverse<usize>) {
    let cause =
        step.role.reacts_to.and_then(|number| plan.steps().find(|cause| cause.number == number));
    cause.filter(|cause| cause.number < step.number).map_or((step.number, Reverse(0)), |cause| {
        let (number, Reverse(depth)) = undo_position(plan, cause);
        (number, Reverse(depth + 1))
    })
}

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
    let mut undo = HostUndo::remaining(plan, step, host, state);
    if restarting_step(plan, step, host, state, &undo).is_some() {
        undo.restarts.clear();
    }
    undo.into_actions(plan)
}

/// [`undo_actions`], and the restarts that follow with the undo of an earlier step.
pub(crate) fn undo_with_restarts(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> Vec<Action> {
    HostUndo::remaining(plan, step, host, state).into_actions(plan)
}

/// Whether the undo repeats a restart that has failed.
pub(crate) fn repeats_failed_restart(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> bool {
    let undo = HostUndo::remaining(plan, step, host, state);
    undo.restarts.iter().any(|restart| restart.has_failed)
}

/// The numbers of the steps whose work the undo takes back or repeats: this one, and later ones
/// that restarted something with its changes.
pub(crate) fn steps_behind_undo(
    plan: &Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> BTreeSet<usize> {
    let undo = HostUndo::remaining(plan, step, host, state);
    let own = undo.reverts.iter().map(|_| step.number);
    own.chain(undo.restarts.iter().map(|restart| restart.step)).collect()
}

/// A restart, reload or reboot that an undo repeats.
#[derive(PartialEq)]
struct Restart<'p> {
    action: &'p Action,
    /// The number of the step that first did it.
    step: usize,
    /// Also if its outcome is unknown.
    has_failed: bool,
}

/// The undo of one step on one host.
struct HostUndo<'p> {
    reverts: Vec<Action>,
    restarts: Vec<Restart<'p>>,
    /// There is no changed configuration to load, so a service that runs is left alone.
    only_starts: bool,
}

impl<'p> HostUndo<'p> {
    fn remaining(plan: &'p Plan, step: &'p PlanStep, host: &HostName, state: &RunState) -> Self {
        let progress = state.steps.get(&step.number).and_then(|s| s.hosts.get(host));
        Self::after_attempt(plan, step, host, state, progress.map_or(0, |p| p.undone))
    }

    fn after_attempt(
        plan: &'p Plan,
        step: &'p PlanStep,
        host: &HostName,
        state: &RunState,
        attempt: u32,
    ) -> Self {
        let progress = state.steps.get(&step.number).map(|s| s.host(host));
        let progress = progress.unwrap_or_default();
        let own = effective_actions(step, host, state, attempt);
        let mut reverts = Vec::new();
        for (action, _, index) in own.iter().rev() {
            let undo = action.undo.iter().filter(|a| !is_restart(a));
            reverts.extend(undo.map(|undo| progress.with_written_keys(*index, undo)));
        }
        // A file that was written before a service stopped is back before the service starts.
        for at in 1..reverts.len() {
            if is_start(&reverts[at - 1]) && may_precede(&reverts[at], &reverts[at - 1]) {
                reverts.swap(at - 1, at);
            }
        }

        let first_change = own.iter().position(|(action, ..)| {
            action.action.is_on_host() && action.undo.iter().any(|a| !is_restart(a))
        });
        // What a reacting step has loaded is undone by now.
        let reacts = step.role.reacts_to.is_some() && state.rollback.is_some();
        let mut restarts = service_undos(step, &own[first_change.unwrap_or(0)..]);
        if first_change.is_some() {
            // Undone or not: they restarted services with this step's changes.
            for later in plan.steps().filter(|later| later.number > step.number) {
                restarts.extend(service_undos(later, &effective_actions(later, host, state, 0)));
            }
            keep_first_of_each_service(&mut restarts);
        } else if !reacts {
            restarts.retain(|restart| restart.has_failed);
        }
        restarts.retain(|restart| is_restart(restart.action));

        Self { reverts, restarts, only_starts: first_change.is_none() && !reacts }
    }

    fn into_actions(self, plan: &Plan) -> Vec<Action> {
        let repeat = if self.only_starts { as_start } else { Action::clone };
        let mut actions = self.reverts;
        actions.extend(self.restarts.iter().map(|restart| repeat(restart.action)));
        actions.sort_by_key(|action| follows_restart(plan, action));
        actions
    }
}

/// The undo actions that concern a service, or reboot the host.
fn service_undos<'p>(
    step: &PlanStep,
    done: &[(&'p PlannedAction, Impact, usize)],
) -> Vec<Restart<'p>> {
    let all = done.iter().flat_map(|&(planned, impact, _)| {
        planned.undo.iter().map(move |action| Restart {
            action,
            step: step.number,
            has_failed: impact == Impact::Possible,
        })
    });
    all.filter(|undo| undo.action.service_state().is_some() || undo.action.is_reboot()).collect()
}

/// The first action for a service after a change shows whether it ran with the change at all.
fn keep_first_of_each_service(restarts: &mut Vec<Restart<'_>>) {
    let mut seen = BTreeSet::new();
    restarts.retain(|restart| {
        let unit = restart.action.service_state().map(|(unit, _)| unit);
        // A reload may not have read everything, so a restart after it counts as well.
        if is_reload(restart.action) { !seen.contains(&unit) } else { seen.insert(unit) }
    });
}

/// The only member has to run again before it can change its own entry.
fn follows_restart(plan: &Plan, action: &Action) -> bool {
    plan.members.len() == 1
        && plan.members.values().all(|member| !member.switches_to_tls)
        && matches!(
            action,
            Action::ChangeCluster { change: ClusterChange::UpdateMember { .. }, .. }
        )
}

/// The next step after this one whose undo changes the host. Setups keep their place in a rollback.
fn next_on_host<'p>(
    plan: &'p Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
) -> Option<(&'p PlanStep, HostUndo<'p>)> {
    let rest = undo_order(plan).into_iter().skip_while(|other| other.number != step.number);
    rest.skip(1)
        .map(|other| (other, HostUndo::remaining(plan, other, host, state)))
        .find(|(_, undo)| undo.reverts.iter().any(Action::is_on_host))
        .filter(|(other, _)| !other.role.is_beside_work())
}

/// The step to which a rollback leaves the restarts of this undo, because they loaded its changes, too.
fn restarting_step<'p>(
    plan: &'p Plan,
    step: &PlanStep,
    host: &HostName,
    state: &RunState,
    undo: &HostUndo<'_>,
) -> Option<&'p PlanStep> {
    let needs_member = undo.reverts.iter().any(|action| follows_restart(plan, action));
    if state.rollback.is_none() || undo.restarts.is_empty() || needs_member {
        return None;
    }
    let (next, next_undo) = next_on_host(plan, step, host, state)?;
    let repeats_all = undo.restarts.iter().all(|restart| next_undo.restarts.contains(restart));

    // The undo of a shell command may count on a running service, as one that ends a drain does. It
    // only goes first if a restart has failed, and nothing in the restart's own step explains that.
    let is_suspect = undo
        .restarts
        .iter()
        .any(|restart| restart.has_failed && (undo.only_starts || restart.step != step.number));
    let may_go_first = |action: &Action| is_passive(action) || (is_suspect && action.is_on_host());
    (repeats_all && next_undo.reverts.iter().all(may_go_first)).then_some(next)
}

/// Hosts where only a restart is left of a step's undo, and the step whose undo leads to it. They go
/// before other hosts: their members may be down, and no other member can restart until they are back.
pub(crate) fn awaiting_restart<'p>(
    plan: &'p Plan,
    step: &PlanStep,
    state: &RunState,
) -> Option<(&'p PlanStep, Vec<HostName>)> {
    let progress = state.steps.get(&step.number)?;
    let mut waiting = Vec::new();
    let hosts = step.work.iter().rev().map(|work| &work.host);
    for host in hosts.filter(|host| !state.left_behind.contains(host)) {
        if undo_actions(plan, step, host, state).is_empty() {
            let whole = HostUndo::after_attempt(plan, step, host, state, 0);
            waiting
                .extend(restarting_step(plan, step, host, state, &whole).map(|next| (next, host)));
        } else if !matches!(
            progress.host(host).undo.phase(),
            WorkPhase::NotStarted | WorkPhase::Done { .. }
        ) {
            // An undo that has begun may have stopped its member, so it ends first.
            return None;
        }
    }
    latest_step(waiting)
}

/// An earlier step to undo on some of these hosts before this step's undo starts a service there. The
/// start itself keeps its place, because members that were stopped together have to start together.
pub(crate) fn undone_before_start<'p>(
    plan: &'p Plan,
    step: &PlanStep,
    hosts: &[HostName],
    state: &RunState,
) -> Option<(&'p PlanStep, Vec<HostName>)> {
    let earlier = hosts.iter().filter_map(|host| {
        let own = HostUndo::remaining(plan, step, host, state).reverts;
        if !own.iter().any(is_start) {
            return None;
        }
        let (next, undo) = next_on_host(plan, step, host, state)?;
        let may_go_first = |action: &Action| {
            !action.is_scratch_work(&plan.run) && own.iter().all(|own| may_precede(action, own))
        };
        (undo.restarts.is_empty() && undo.reverts.iter().all(may_go_first)).then_some((next, host))
    });
    latest_step(earlier.collect())
}

/// The latest of these steps, with all of its hosts.
fn latest_step<'p>(work: Vec<(&'p PlanStep, &HostName)>) -> Option<(&'p PlanStep, Vec<HostName>)> {
    let latest = work.iter().map(|(step, _)| *step).max_by_key(|step| step.number)?;
    let own = work.into_iter().filter(|(step, _)| step.number == latest.number);
    Some((latest, own.map(|(_, host)| host.clone()).collect()))
}

/// Whether an action only changes files or kernel settings, and so needs no service to run.
fn is_passive(action: &Action) -> bool {
    action.is_on_host() && action.resources().all(|resource| passive_item(resource).is_some())
}

/// Whether an undo action may overtake another. Changes of the same path are undone in reverse order.
fn may_precede(action: &Action, other: &Action) -> bool {
    let collides =
        |path| changed_items(other).any(|own| is_within(own, path) || is_within(path, own));
    is_passive(action) && !changed_items(action).any(collides)
}

fn changed_items(action: &Action) -> impl Iterator<Item = &str> {
    action.resources().filter_map(|resource| match resource {
        Resource::DataDir { path, .. } | Resource::Service { manifest: Some((path, _)), .. } => {
            Some(path)
        }
        other => passive_item(other),
    })
}

/// The path of a file, or the name of a kernel setting.
fn passive_item(resource: Resource<'_>) -> Option<&str> {
    match resource {
        Resource::File { path: name, .. }
        | Resource::Scratch { path: name, .. }
        | Resource::System(SystemChange::Sysctl { name, .. }) => Some(name),
        Resource::Service { .. }
        | Resource::DataDir { .. }
        | Resource::System(_)
        | Resource::LocalFile { .. }
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => None,
    }
}

fn is_start(action: &Action) -> bool {
    matches!(action.service_state(), Some((_, ServiceState::Running)))
}

/// The hosts of a step that have something left to undo, in reverse order.
pub fn hosts_to_undo(plan: &Plan, step: &PlanStep, state: &RunState) -> Vec<HostName> {
    let hosts = step.work.iter().rev().map(|work| &work.host);
    hosts
        .filter(|host| !state.left_behind.contains(host))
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
        let Action::WriteFile { content: FileContent::Secret(file), .. } = action else {
            return false;
        };
        let sets_it = |resource: Resource<'_>| {
            matches!(resource, Resource::Auth(AuthChange::SetPassword { password, .. })
                if file.secrets.values().any(|secret| secret.parameter == password.secret.parameter))
        };
        self.plan.iter().flat_map(|plan| plan.steps()).any(|step| {
            step.work.iter().any(|work| {
                let progress =
                    self.steps.get(&step.number).and_then(|state| state.hosts.get(&work.host));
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
