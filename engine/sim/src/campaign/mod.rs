//! Runs a plan under thousands of fault schedules, and checks each result.
//!
//! The caller provides plans and models. Each schedule is generated from one number, runs in its
//! own world and time, and gives the same result on any number of threads.
//!
//! [`Campaign`] runs the schedules. `schedule` draws one, `operator` runs it, `judge` checks the
//! result, and `shrink` reduces a schedule that breaks a rule.

mod client;
mod judge;
mod operator;
mod random;
mod runner;
mod schedule;
mod scheduled_fault;
mod shrink;

use std::sync::{Arc, Mutex, PoisonError};

use runbook_model::plan::Plan;

use crate::model::Model;

pub use judge::{Breach, SafetyRule};
pub use operator::ScheduleEnd;
pub use random::Rng;
pub use runner::{Campaign, Counterexample, ExcludedStart, FaultTally, Report, StartTally};
pub use schedule::Schedule;
pub use scheduled_fault::{HostFault, ScheduledFault};

pub(crate) use judge::{changed_paths, changed_services};

/// A starting state, and the plan that was made for it.
#[derive(Clone, Debug)]
pub struct Start {
    pub name: String,
    pub model: Model,
    pub plan: Arc<Plan>,
}

/// A log of what happened, for the report.
#[derive(Clone, Debug, Default)]
struct Transcript(Arc<Mutex<Vec<String>>>);

impl Transcript {
    fn add(&self, line: impl Into<String>) {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        lines.push(line.into());
    }

    fn lines(&self) -> Vec<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
