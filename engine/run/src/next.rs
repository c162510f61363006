//! What a run does next: a function of its state alone.

use std::cmp::Reverse;

use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem, PlanStep, PlannedGuard};

use crate::blocks::Block;
use crate::state::RunState;
use crate::undo::hosts_to_undo;

/// The next thing to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Next<'p> {
    /// Check the plan's guards on a fresh view.
    Requires,
    /// Ask the operator.
    Confirm(&'p str),
    /// Do what can't be undone after this.
    Irreversible,
    /// Start or continue a step.
    Step(&'p PlanStep),
    /// Wait for a condition.
    Ensure(&'p PlannedGuard),
    /// Undo a step on these hosts, in reverse order.
    Undo(&'p PlanStep, Vec<HostName>),
    /// Nothing is left to do.
    End(RunEnd),
}

/// Decides what comes next.
pub fn next<'p>(plan: &'p Plan, state: &RunState) -> Next<'p> {
    if let Some(reason) = &state.rollback {
        return next_undo(plan, state).unwrap_or_else(|| {
            Next::End(RunEnd::RolledBack {
                reason: reason.clone(),
                except: state.permanent_changes(),
            })
        });
    }
    if state.steps.is_empty() && state.required < plan.requires.len() {
        return Next::Requires;
    }
    if let Some(step) = crate::cleanup::next_set_up(plan, state) {
        return Next::Step(step);
    }
    match plan.items.get(state.cursor) {
        Some(PlanItem::Confirm { prompt }) => Next::Confirm(prompt),
        Some(PlanItem::Irreversible { .. }) => Next::Irreversible,
        Some(PlanItem::Step(step)) => Next::Step(step),
        Some(PlanItem::Ensure(guard)) => Next::Ensure(guard),
        // INVARIANT: the state's cursor never stops at an outage mark.
        Some(PlanItem::OutageBegins { .. } | PlanItem::OutageEnds) | None => {
            Next::End(RunEnd::Done {
                changed: state.changed(),
            })
        }
    }
}

/// Steps are undone from the highest position down. One that reacts to another is right below it.
fn undo_position(plan: &Plan, step: &PlanStep) -> (usize, Reverse<usize>) {
    let cause = step
        .role
        .reacts_to
        .and_then(|number| plan.steps().find(|cause| cause.number == number));
    cause
        .filter(|cause| cause.number < step.number)
        .map_or((step.number, Reverse(0)), |cause| {
            let (number, Reverse(depth)) = undo_position(plan, cause);
            (number, Reverse(depth + 1))
        })
}

/// The last step that has something left to undo. A setup stays while another undo needs its block.
fn next_undo<'p>(plan: &'p Plan, state: &RunState) -> Option<Next<'p>> {
    let mut steps: Vec<_> = plan.steps().collect();
    steps.sort_by_cached_key(|step| undo_position(plan, step));
    steps.into_iter().rev().find_map(|step| {
        let hosts = hosts_to_undo(plan, step, state);
        let is_needed = || {
            let mut blocks = Block::around_rollback(plan, state).into_iter();
            blocks.any(|block| block.has_step(step.number))
        };
        let stays = hosts.is_empty() || step.role.taken_back_by.is_some() && is_needed();
        (!stays).then_some(Next::Undo(step, hosts))
    })
}
