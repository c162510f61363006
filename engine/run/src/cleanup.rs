//! Which steps of `finally` have to run, and what a run repeats if it goes on after them.

use runbook_model::plan::{Plan, PlanItem, PlanStep};

use crate::blocks::Block;
use crate::repeated_steps::{is_repeatable, steps_to_repeat};
use crate::state::{RunState, StepState, WorkPhase};

/// The cleanups whose work has begun and that haven't succeeded since, the innermost first.
pub fn due_cleanups<'p>(plan: &'p Plan, state: &RunState) -> Vec<&'p PlanStep> {
    let has_begun = |step: &StepState| {
        let mut attempts = step.hosts.values().map(|host| &host.forward);
        attempts.any(|work| work.may_have_changed() || work.phase() != WorkPhase::NotStarted)
    };
    let is_due = |step: &&PlanStep| {
        let from = step.role.cleans_up_from.unwrap_or(usize::MAX).min(step.number);
        step.skipped.is_none()
            && !state.steps.get(&step.number).is_some_and(StepState::has_succeeded)
            && state.steps.range(from..step.number).any(|(_, step)| has_begun(step))
    };
    plan.steps().filter(is_due).collect()
}

/// The cleanups that have run although work before them is left, and the steps that they took back.
pub(crate) fn steps_to_reopen(plan: &Plan, state: &RunState) -> Vec<usize> {
    let left = plan.items.iter().skip(state.cursor).filter_map(as_step);
    let early = left
        .skip_while(|step| step.role.is_cleanup() || step.skipped.is_some())
        .filter(|step| step.role.is_cleanup())
        .map(|step| step.number)
        .filter(|number| state.steps.get(number).is_some_and(|step| !step.is_reopened));
    let early: Vec<_> = early.collect();
    let has_run = |cleanup| early.contains(&cleanup) && state.is_passed(cleanup);
    let taken_back = plan.steps().filter(|step| step.role.taken_back_by.is_some_and(has_run));
    taken_back.map(|step| step.number).chain(early.clone()).collect()
}

/// The numbers of the steps whose own work `resume`, or else `rollback`, may still start.
pub fn steps_that_may_run(plan: &Plan, state: &RunState, is_rollback: bool) -> Vec<usize> {
    let number = |step: &PlanStep| step.number;
    let after_failure = plan.failure_steps.iter().filter(|_| !is_rollback).map(number);
    if is_rollback || state.rollback.is_some() {
        let blocks = Block::around_rollback(plan, state);
        let is_repeated = |block: &Block<'_>, step: &PlanStep| {
            block.is_closed(state) || !state.is_passed(step.number)
        };
        let repeated = blocks
            .iter()
            .flat_map(|block| block.steps().filter(move |step| is_repeated(block, step)));
        return repeated
            .chain(due_cleanups(plan, state))
            .map(number)
            .chain(after_failure)
            .collect();
    }
    let left: Vec<_> =
        plan.items.iter().skip(state.cursor).filter_map(as_step).map(number).collect();
    let set_ups = plan
        .steps()
        .filter(|step| step.role.taken_back_by.is_some_and(|cleanup| left.contains(&cleanup)));
    set_ups
        .chain(steps_to_repeat(plan, state))
        .chain(due_cleanups(plan, state))
        .map(number)
        .chain(left.clone())
        .chain(after_failure)
        .collect()
}

/// An earlier step that has to be repeated before the run goes on.
pub(crate) fn next_set_up<'p>(plan: &'p Plan, state: &RunState) -> Option<&'p PlanStep> {
    let mut earlier = plan.items.iter().take(state.cursor).filter_map(as_step);
    earlier.find(|step| {
        !state.is_passed(step.number)
            && (step.role.taken_back_by.is_some() || is_repeatable(plan, step))
    })
}

fn as_step(item: &PlanItem) -> Option<&PlanStep> {
    match item {
        PlanItem::Step(step) => Some(step),
        _ => None,
    }
}
