//! Whether a run can still be resumed or rolled back, by its journal.

use runbook_model::event::RunEnd;
use runbook_model::plan::Plan;

use crate::cleanup::due_cleanups;
use crate::execute::RunError;
use crate::state::RunState;

/// # Errors
/// If the run has nothing left to do.
pub fn check_resume(plan: &Plan, state: &RunState) -> Result<(), RunError> {
    let is_final = |end: &&RunEnd| match end {
        RunEnd::Done { .. } | RunEnd::RolledBack { .. } => due_cleanups(plan, state).is_empty(),
        // A saved plan that was blocked by a lock never started, and is no longer what was
        // reviewed: whoever held the lock changed things.
        RunEnd::Locked { .. } => state.plan_digest.is_some() && state.locked.is_empty(),
        _ => false,
    };
    if let Some(end) = state.ended.as_ref().filter(is_final) {
        return Err(RunError::AlreadyEnded {
            run: plan.run.clone(),
            verb: "resume",
            end: end.clone(),
        });
    }
    Ok(())
}

/// # Errors
/// If there is nothing to undo, or the run has passed its point of no return.
pub fn check_rollback(plan: &Plan, state: &RunState) -> Result<(), RunError> {
    let already_ended =
        |end: RunEnd| RunError::AlreadyEnded { run: plan.run.clone(), verb: "roll back", end };
    let is_clean = due_cleanups(plan, state).is_empty();
    if is_clean && let Some(end @ RunEnd::RolledBack { .. }) = &state.ended {
        return Err(already_ended(end.clone()));
    }
    // A run that died before its first change still has to give back its locks.
    let has_died = state.ended.is_none() && !plan.is_backup();
    if !state.touched_anything() && state.unresolved().is_empty() && !has_died && is_clean {
        return Err(RunError::Unchanged { run: plan.run.clone() });
    }
    // Whatever `on failure` says: clients may have written data since then that an undo would lose.
    if let Some(reason) = plan.point_of_no_return(state.points_of_no_return) {
        return Err(RunError::Irreversible {
            reason: reason.to_owned(),
            has_succeeded: matches!(state.ended, Some(RunEnd::Done { .. })),
            run: plan.run.clone(),
        });
    }
    Ok(())
}
