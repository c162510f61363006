//! The finished steps that a resumed run repeats, because their results may be gone.

use runbook_model::action::Action;
use runbook_model::plan::{Plan, PlanStep};

use crate::state::RunState;
use crate::trials::{actions, is_repeatable_trial, trials_to_repeat};

pub fn steps_to_repeat<'p>(plan: &'p Plan, state: &RunState) -> Vec<&'p PlanStep> {
    let mut steps = held_steps_to_repeat(plan, state);
    steps.extend(trials_to_repeat(plan, state));
    steps.sort_by_key(|step| step.number);
    steps.dedup_by_key(|step| step.number);
    steps
}

pub(crate) fn is_repeatable(plan: &Plan, step: &PlanStep) -> bool {
    is_repeatable_trial(plan, step) || is_on_way_of_held_backup(plan, step)
}

/// A held backup is only on the control node that saved it, and the run may be resumed on another
/// one. So it's saved and uploaded again, until the run has gone on with the upload, or has moved the
/// data that it comes from. Both steps keep a file that is still intact.
fn held_steps_to_repeat<'p>(plan: &'p Plan, state: &RunState) -> Vec<&'p PlanStep> {
    if state.rollback.is_some() {
        return Vec::new();
    }
    let started = || plan.steps().filter(|step| state.steps.contains_key(&step.number));
    let is_final = |step: &PlanStep, backup: &str| {
        let later = started().filter(|other| other.number > step.number);
        let mut done = later.flat_map(actions);
        done.any(|action| matches!(action, Action::ArchiveDataDir { .. }))
            || started()
                .skip_while(|other| !uploads(other, backup))
                .any(|other| !uploads(other, backup))
    };
    let mut steps = Vec::new();
    for save in started() {
        if let Some(backup) = held_backup(save)
            && !is_final(save, backup)
        {
            steps.push(save);
            steps.extend(started().filter(|step| uploads(step, backup)));
        }
    }
    steps
}

fn is_on_way_of_held_backup(plan: &Plan, step: &PlanStep) -> bool {
    let mut backups = plan.steps().filter_map(held_backup);
    held_backup(step).is_some() || backups.any(|backup| uploads(step, backup))
}

/// The backup, if the step does nothing but hold it.
fn held_backup(step: &PlanStep) -> Option<&str> {
    match actions(step).collect::<Vec<_>>()[..] {
        [Action::SaveSnapshot { dest, is_held: true, .. }] => Some(dest),
        _ => None,
    }
}

/// Whether the step does nothing but upload this backup.
fn uploads(step: &PlanStep, backup: &str) -> bool {
    let is_upload = |action: &Action| matches!(action, Action::Upload { source, .. } if source.as_str() == backup);
    actions(step).any(is_upload)
        && actions(step)
            .all(|action| is_upload(action) || matches!(action, Action::Directory { .. }))
}
