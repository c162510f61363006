//! Why a run can't continue, and what happens then.

use runbook_model::event::{RunEnd, StepEnd};
use runbook_model::plan::{OnFailure, Plan, PlanItem};
use runbook_model::reasons::StopReason;

use crate::state::RunState;

/// Why a run can't continue. The text says where and why, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunFailure {
    /// A guard refused.
    Refused(String),
    /// The operator said no at this prompt.
    Declined { prompt: String },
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
    /// A loop's member didn't return, and no one was there to ask. A rollback could stop more members.
    MemberMissing(String),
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
            | RunFailure::Declined { .. }
            | RunFailure::WouldLoseData(_)
            | RunFailure::UndoWouldLoseData(_)
            | RunFailure::Locked(_) => StepEnd::Refused,
            RunFailure::Failed(_) | RunFailure::SecretLost(_) | RunFailure::Stuck(_) => {
                StepEnd::Failed
            }
            RunFailure::NotEnsured(_) | RunFailure::MemberMissing(_) => StepEnd::NotEnsured,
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
    Rollback(StopReason),
    /// Stop here.
    End(RunEnd),
}

/// Decides by the plan's `on failure`. Work with an unknown outcome, and a run that the operator
/// stopped, is never undone automatically.
pub fn after_failure(plan: &Plan, state: &RunState, failure: RunFailure) -> Policy {
    let has_touched = state.touched_anything();
    let reason = match failure {
        RunFailure::Interrupted => return Policy::End(RunEnd::Interrupted),
        RunFailure::Unknown(reason) => return Policy::End(RunEnd::Unknown { reason }),
        RunFailure::Stuck(reason) => return Policy::End(RunEnd::Stuck { reason }),
        // Whoever holds the lock now would block the undo as well.
        RunFailure::Locked(reason) => return Policy::End(RunEnd::LockLost { reason }),

        RunFailure::Declined { prompt } if !has_touched => {
            let reason = StopReason::Declined { prompt };
            return Policy::End(RunEnd::Refused { reason });
        }
        RunFailure::Refused(why) | RunFailure::WouldLoseData(why) if !has_touched => {
            let reason = StopReason::Failure(why);
            return Policy::End(RunEnd::Refused { reason });
        }

        // Whatever `on failure` says, the members that the run has stopped start again.
        RunFailure::WouldLoseData(why) if state.points_of_no_return == 0 => {
            return Policy::Rollback(StopReason::Failure(why));
        }
        RunFailure::WouldLoseData(why)
        | RunFailure::UndoWouldLoseData(why)
        | RunFailure::MemberMissing(why)
        | RunFailure::SecretLost(why) => {
            let reason = StopReason::Failure(why);
            return Policy::End(RunEnd::Failed { reason });
        }

        RunFailure::Unreachable(reason) if !rolls_back(plan, state) => {
            return Policy::End(RunEnd::Unreachable { reason });
        }
        RunFailure::Declined { prompt } => StopReason::Declined { prompt },
        RunFailure::Unreachable(why)
        | RunFailure::Refused(why)
        | RunFailure::Failed(why)
        | RunFailure::NotEnsured(why) => StopReason::Failure(why),
    };

    if rolls_back(plan, state) {
        Policy::Rollback(reason)
    } else {
        Policy::End(RunEnd::Failed { reason })
    }
}

/// Whether an ordinary failure is undone at this point of the run.
fn rolls_back(plan: &Plan, state: &RunState) -> bool {
    // The work before a cleanup has succeeded.
    let is_cleanup =
        matches!(state.current_item(), Some(PlanItem::Step(step)) if step.role.is_cleanup());
    if is_cleanup || !state.touched_anything() {
        return false;
    }

    match plan.on_failure {
        OnFailure::Pause => false,
        OnFailure::Rollback | OnFailure::RollbackBeforeIrreversible => {
            state.points_of_no_return == 0
        }
    }
}
