//! Chooses what to recommend. Nothing is recommended before it has been planned, but this crate has
//! no planner: the caller plans, on real hosts or in the simulator.
//!
//! - [`select`] chooses among the remedies for a cluster's findings.
//! - [`after_refusal`] finds the way forward for a request that was refused.

mod obstacle;
mod refusal;
mod refusing_guard;
mod selection;
mod stopped_run;

pub use obstacle::Obstacle;
pub use refusal::{Diagnosis, Outcome, Trials, WayForward, after_refusal};
pub use refusing_guard::{GuardRole, Observation, RefusingGuard, guard_name, own_line};
pub use selection::{NotChosen, PlannedRemedy, Selection, select};
pub use stopped_run::{stopped_run, why_run_is_futile, with_stopped_run};
