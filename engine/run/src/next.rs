//! What a run does next: a function of its state alone.

use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem, PlanStep, PlannedGuard};

use crate::blocks::Block;
use crate::state::RunState;
use crate::undo::{awaiting_restart, hosts_to_undo, undo_order};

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
            Next::End(RunEnd::Done { changed: state.changed() })
        }
    }
}

/// The last step that has something left to undo. A setup stays while another undo needs its block.
fn next_undo<'p>(plan: &'p Plan, state: &RunState) -> Option<Next<'p>> {
    undo_order(plan).into_iter().find_map(|step| {
        if let Some((earlier, hosts)) = awaiting_restart(plan, step, state) {
            return Some(Next::Undo(earlier, hosts));
        }
        let hosts = hosts_to_undo(plan, step, state);
        let is_needed = || {
            let mut blocks = Block::around_rollback(plan, state).into_iter();
            blocks.any(|block| block.has_step(step.number))
        };
        let stays = hosts.is_empty() || step.role.taken_back_by.is_some() && is_needed();
        (!stays).then_some(Next::Undo(step, hosts))
    })
}
