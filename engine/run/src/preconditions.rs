//! Which of a run's later actions can be checked now. An earlier step may change a host's answer, so
//! only what no such step touches counts.
//!
//! A shell command, a package, a reboot or another service's start ends the checks on its host. A
//! `confirm` or a step `on here` ends them on all hosts. Steps with `retry` or `on failure warn`
//! aren't checked, because they may fail without harm.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{Action, Resource, ServiceState, SystemChange};
use runbook_model::data::DataEffect;
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, HostWork, Plan, PlanItem, PlanStep, PlannedAction};
use runbook_model::precondition::{Precondition, preconditions, start_preconditions};
use runbook_model::view::View;

use crate::state::RunState;

/// An action that the run has yet to do, and that nothing unknown precedes.
pub(crate) struct LaterAction<'p> {
    pub step: &'p PlanStep,
    pub host: &'p HostName,
    action: &'p Action,
    /// The changes and stops on its host until then.
    earlier: Vec<&'p Action>,
    /// The cluster is down now, and is back before this action. Its failure is no reason to stay down.
    pub follows_recovery: bool,
}

pub(crate) fn later_actions<'p>(plan: &'p Plan, state: &RunState) -> Vec<LaterAction<'p>> {
    let mut found = Vec::new();
    let mut changes: BTreeMap<&HostName, Vec<&Action>> = BTreeMap::new();
    let mut unpredictable = BTreeSet::new();
    let mut follows_recovery = false;

    for step in foreseeable_steps(plan, state) {
        for work in &step.work {
            let progress = state.steps.get(&step.number).map(|s| s.host(&work.host));
            let progress = progress.unwrap_or_default();
            if progress.is_done() || progress.skipped.is_some() {
                continue;
            }
            // Half of its work may be done, so the plan no longer says what is left.
            if progress.forward.may_have_changed() {
                unpredictable.insert(&work.host);
            }

            let member = plan.members.get(&work.host);
            let earlier = changes.entry(&work.host).or_default();
            for planned in &work.actions {
                if is_certain(step, planned) && !unpredictable.contains(&work.host) {
                    found.push(LaterAction {
                        step,
                        host: &work.host,
                        action: &planned.action,
                        earlier: earlier.clone(),
                        follows_recovery,
                    });
                }
                if may_change_anything(plan, work, planned) {
                    unpredictable.insert(&work.host);
                }
                // A member may have started since the plan, and the stop's own guards decide about that.
                let stops = planned.action.data_effect(member) == Some(DataEffect::Stops);
                if planned.may_change() || stops {
                    earlier.push(&planned.action);
                }
            }
        }
        follows_recovery |= !plan.quorum_before.holds() && step.quorum_after.holds();
    }
    found
}

/// The steps up to the first place where a person, or a command on the control node, may change any host.
fn foreseeable_steps<'p>(plan: &'p Plan, state: &RunState) -> impl Iterator<Item = &'p PlanStep> {
    let items = plan.items.iter().skip(state.cursor);
    let items = items.take_while(|item| match item {
        PlanItem::Confirm { .. } => false,
        PlanItem::Ensure(guard) => !guard.guard.runs_programs() || guard.is_pending_check(),
        PlanItem::Step(step) => !step.work.iter().any(|work| work.host.is_here()),
        PlanItem::OutageBegins { .. } | PlanItem::OutageEnds | PlanItem::Irreversible { .. } => {
            true
        }
    });
    items.filter_map(|item| match item {
        PlanItem::Step(step) if step.skipped.is_none() => Some(&**step),
        _ => None,
    })
}

/// Whether the run will try this change, and fail if it doesn't work at once.
fn is_certain(step: &PlanStep, planned: &PlannedAction) -> bool {
    matches!(planned.change, Change::Changes { .. })
        && step.retries == 0
        && !step.role.may_fail
        && !step.role.is_beside_work()
}

/// A command that only reads may still wait for a change, and another service may mount a disk.
fn may_change_anything(plan: &Plan, work: &HostWork, planned: &PlannedAction) -> bool {
    if matches!(planned.change, Change::None { .. }) {
        return false;
    }
    let own_unit = plan.members.get(&work.host).map(|spec| spec.unit.as_str());
    plan.is_authors_program(planned)
        || planned.action.resources().any(|resource| match resource {
            Resource::Service { name, state, .. } => {
                state != ServiceState::Stopped && Some(name) != own_unit
            }
            Resource::System(SystemChange::Etcd { packages }) => !packages.is_empty(),
            Resource::System(SystemChange::Package { .. } | SystemChange::Reboot)
            | Resource::Unknown => true,
            Resource::File { .. }
            | Resource::Scratch { .. }
            | Resource::LocalFile { .. }
            | Resource::DataDir { .. }
            | Resource::System(SystemChange::User(_) | SystemChange::Sysctl { .. })
            | Resource::Cluster(_)
            | Resource::Auth(_)
            | Resource::Keys { .. } => false,
        })
}

impl LaterAction<'_> {
    /// Whether it starts a member that gets new data in this run.
    pub fn is_first_start(&self, plan: &Plan) -> bool {
        let starts = self.action.data_effect(plan.members.get(self.host));
        starts == Some(DataEffect::Starts) && new_data(plan, self.host).is_some()
    }

    /// `view` has the hosts of the first starts.
    pub fn preconditions(&self, plan: &Plan, view: &View) -> Vec<Precondition> {
        let mut all = preconditions(self.action, &self.earlier);
        if let Some(installation) = view.installation(self.host)
            && self.is_first_start(plan)
        {
            let is_restored = new_data(plan, self.host) == Some(NewData::Restored);
            all.extend(start_preconditions(&installation, is_restored, &self.earlier));
        }

        // Something may have started etcd there since the run moved the old data away.
        if self.action.added_member().is_some()
            && let Some(spec) = plan.members.get(self.host)
            && self.requires_empty_data_dir()
        {
            let data_dir = spec.data_dir.clone();
            let no_data = Precondition::NoData { data_dir };
            if !no_data.is_touched_by(&self.earlier) {
                all.push(no_data);
            }
        }
        all
    }

    fn requires_empty_data_dir(&self) -> bool {
        let mut binding = self.step.requires.iter().filter(|guard| guard.is_binding());
        binding.any(|planned| {
            planned.demands(
                |guard| matches!(guard, Guard::DataDirEmpty { members } if members.contains(self.host)),
            )
        })
    }
}

/// Where a member gets its data from, if it doesn't keep its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewData {
    Restored,
    FromPeers,
}

pub(crate) fn new_data(plan: &Plan, host: &HostName) -> Option<NewData> {
    let work = plan.steps().flat_map(|step| &step.work);
    let actions = work.filter(|work| work.host == *host).flat_map(|work| &work.actions);
    let mut changes = actions.filter(|planned| planned.may_change());
    changes.find_map(|planned| {
        if matches!(planned.action, Action::RestoreDataDir { .. }) {
            return Some(NewData::Restored);
        }
        planned.action.added_member().map(|_| NewData::FromPeers)
    })
}

/// Whether the step needs the service manager on the host of a new or restored member.
pub(crate) fn sets_up_service(plan: &Plan, step: &PlanStep) -> bool {
    step.work.iter().any(|work| {
        let mut changes = work.actions.iter().filter(|planned| planned.may_change());
        changes.any(|planned| {
            planned.action == Action::DaemonReload || planned.action.service_state().is_some()
        }) && new_data(plan, &work.host).is_some()
    })
}

/// Whether the step moves a member's data away while the cluster still lists that member. Until a
/// later step removes it, etcd must not start there without data: it would have forgotten its votes.
pub(crate) fn empties_listed_member(plan: &Plan, step: &PlanStep, work: &HostWork) -> bool {
    let Some(spec) = plan.members.get(&work.host) else {
        return false;
    };
    let later = plan.steps().filter(|later| later.number > step.number);
    let mut later = later.flat_map(|step| &step.work).flat_map(|w| &w.actions);
    let mut own = work.actions.iter();
    own.any(|planned| matches!(planned.action, Action::ArchiveDataDir { .. }))
        && later.any(|planned| {
            planned.may_change() && planned.action.removed_member() == Some(&spec.name)
        })
}
