//! What a run can conclude from its trial restores.
//!
//! A trial restore compares a snapshot with the hash in its last 32 bytes. So after an upload, the
//! host only checks that those bytes are the expected ones, instead of hashing the file twice. From
//! 16 MiB on, `openssl` makes the trial's comparison while etcd's tool restores the file.
//!
//! The host does hash the upload at once if the snapshot has no hash, if no trial with a rollback
//! follows, or if it made the upload from a file of its own that may have changed since it was
//! fetched.

use runbook_model::action::{Action, ServiceState};
use runbook_model::host::HostName;
use runbook_model::plan::{OnFailure, OnUnreachable, Plan, PlanItem, PlanStep};

use crate::state::RunState;

/// The trials that a resumed run repeats. Anything may have happened to their results, and to the
/// uploaded snapshot, while the run stood still.
///
/// None once something has been stopped after the trial. Then time counts, and the restore itself
/// notices a result that has changed.
pub(crate) fn trials_to_repeat<'p>(plan: &'p Plan, state: &RunState) -> Vec<&'p PlanStep> {
    let has_begun_outage = |step: &PlanStep| {
        let mut hosts =
            state.steps.get(&step.number).into_iter().flat_map(|step| step.hosts.values());
        hosts.any(|host| host.forward.may_have_changed()) && actions(step).any(is_outage)
    };
    let outage = plan.steps().filter(|step| has_begun_outage(step)).last();
    let is_due = |step: &&PlanStep| {
        state.rollback.is_none()
            && state.steps.contains_key(&step.number)
            && outage.is_none_or(|outage| outage.number < step.number)
            && is_repeatable_trial(plan, step)
    };
    plan.steps().filter(is_due).collect()
}

/// Whether the step keeps a trial's result, and only touches the run's own files.
pub(crate) fn is_repeatable_trial(plan: &Plan, step: &PlanStep) -> bool {
    actions(step).any(Action::is_kept_trial)
        && actions(step).all(|action| action.is_scratch_work(&plan.run))
}

fn is_outage(action: &Action) -> bool {
    matches!(action.service_state(), Some((_, ServiceState::Stopped)))
        || matches!(action, Action::ArchiveDataDir { .. } | Action::RestoreDataDir { .. })
}

pub(crate) fn actions(step: &PlanStep) -> impl Iterator<Item = &Action> {
    step.work.iter().flat_map(|work| &work.actions).map(|planned| &planned.action)
}

/// The snapshot that this step uploads, if the next step begins with a trial that verifies it.
///
/// Nothing may use the file or stop a member in between. The trial's failure also has to roll the
/// run back, because `resume` wouldn't upload the file again.
pub fn verified_next<'p>(plan: &'p Plan, step: &PlanStep, host: &HostName) -> Option<&'p str> {
    let mut later =
        plan.steps().filter(|other| other.number > step.number && other.skipped.is_none());
    let trial_step = later.next()?;
    let upload = step.work.iter().find(|work| work.host == *host)?.actions.last()?;
    let trial = trial_step.work.iter().find(|work| work.host == *host)?.actions.first()?;
    let Action::TrialRestore { snapshot, skip_hash_check: false, .. } = &trial.action else {
        return None;
    };
    let is_uploaded = matches!(&upload.action, Action::Upload { dest, .. } if dest == snapshot);
    let must_pass =
        trial_step.role.is_ordinary() && trial_step.on_unreachable != OnUnreachable::Skip;
    let mut reversible =
        plan.items.iter().take_while(|item| !matches!(item, PlanItem::Irreversible { .. }));
    let rolls_back = plan.on_failure != OnFailure::Pause
        && reversible
            .any(|item| matches!(item, PlanItem::Step(one) if one.number == trial_step.number));
    let stops_member =
        trial_step.work.iter().any(|work| plan.planned_member_change(work).is_some());
    (is_uploaded && must_pass && rolls_back && !stops_member).then_some(snapshot)
}
