//! Why a run can't continue, and what happens then.

use runbook_model::event::{RunEnd, StepEnd};
use runbook_model::plan::{OnFailure, Plan, PlanItem};

use crate::state::RunState;

/// Why a run can't continue. The text says where and why, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunFailure {
    /// A guard refused, or the operator did.
    Refused(String),
    /// The run would give up more data than was accepted.
    WouldLoseData(String),
    /// Its undo would give up data.
    UndoWouldLoseData(String),
    /// Another run holds the lock of a host that is needed now.
    Locked(String),
    /// A step failed.
    Failed(String),
    /// A condition didn't become true in time.
    NotEnsured(String),
    /// A host couldn't be reached.
    Unreachable(String),
    /// The outcome of something that was started is unknown.
    Unknown(String),
    /// A secret output is needed, and can't be had again. A rollback would keep the operator from
    /// resuming the run.
    SecretLost(String),
    /// An undo failed.
    Stuck(String),
    /// The operator stopped it.
    Interrupted,
}

impl RunFailure {
    /// How the step ends in which it happens.
    pub const fn step_end(&self) -> StepEnd {
        match self {
            RunFailure::Refused(_)
            | RunFailure::WouldLoseData(_)
            | RunFailure::UndoWouldLoseData(_)
            | RunFailure::Locked(_) => StepEnd::Refused,
            RunFailure::Failed(_) | RunFailure::SecretLost(_) | RunFailure::Stuck(_) => {
                StepEnd::Failed
            }
            RunFailure::NotEnsured(_) => StepEnd::NotEnsured,
            RunFailure::Unreachable(_) => StepEnd::Unreachable,
            RunFailure::Unknown(_) => StepEnd::Unknown,
            RunFailure::Interrupted => StepEnd::Interrupted,
        }
    }
}

/// What to do after a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Undo, for this reason.
    Rollback(String),
    /// Stop here.
    End(RunEnd),
}

/// Decides by the plan's `on failure`. Work with an unknown outcome, and a run that the operator
/// stopped, is never undone automatically.
pub fn after_failure(plan: &Plan, state: &RunState, failure: RunFailure) -> Policy {
    let end = match failure {
        RunFailure::Interrupted => return Policy::End(RunEnd::Interrupted),
        RunFailure::Unknown(reason) => return Policy::End(RunEnd::Unknown { reason }),
        RunFailure::Stuck(reason) => return Policy::End(RunEnd::Stuck { reason }),
        // Whoever holds the lock now would block the undo as well.
        RunFailure::Locked(reason) => return Policy::End(RunEnd::LockLost { reason }),
        RunFailure::Refused(reason) | RunFailure::WouldLoseData(reason)
            if !state.touched_anything() =>
        {
            return Policy::End(RunEnd::Refused { reason });
        }
        // Whatever `on failure` says, the members that the run has stopped start again.
        RunFailure::WouldLoseData(reason) if state.points_of_no_return == 0 => {
            return Policy::Rollback(reason);
        }
        RunFailure::WouldLoseData(reason)
        | RunFailure::UndoWouldLoseData(reason)
        | RunFailure::SecretLost(reason) => {
            return Policy::End(RunEnd::Failed { reason });
        }
        RunFailure::Unreachable(reason) => RunEnd::Unreachable { reason },
        RunFailure::Refused(reason)
        | RunFailure::Failed(reason)
        | RunFailure::NotEnsured(reason) => RunEnd::Failed { reason },
    };
    let is_cleanup =
        matches!(state.current_item(), Some(PlanItem::Step(step)) if step.role.is_cleanup());
    let undo = match plan.on_failure {
        // The work before a cleanup has succeeded.
        _ if is_cleanup => false,
        OnFailure::Pause => false,
        OnFailure::Rollback | OnFailure::RollbackBeforeIrreversible => {
            state.points_of_no_return == 0
        }
    };
    match end {
        RunEnd::Unreachable { reason } | RunEnd::Failed { reason }
            if undo && state.touched_anything() =>
        {
            Policy::Rollback(reason)
        }
        end => Policy::End(end),
    }
}
