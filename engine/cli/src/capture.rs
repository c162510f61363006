//! Collects what the work on one cluster of a fleet prints, so that clusters don't talk at once.
//!
//! A capture belongs to the thread that does the work, and to the threads of its runtime.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use runbook_model::event::Event;
use runbook_report::fleet::describe_end;

thread_local! {
    static CURRENT: RefCell<Option<Capture>> = const { RefCell::new(None) };
}

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Capture(Arc<Mutex<Captured>>);

#[derive(Debug, Default)]
pub struct Captured {
    pub stdout: String,
    pub stderr: String,
    /// Such as `step 2/5 Install etcd`.
    pub position: String,
    /// Whether a run has taken its locks, so that no other process has that run.
    pub has_locked: bool,
    /// How that run has ended, in words.
    pub why_it_ended: String,
    /// The titles of the run's steps.
    titles: Vec<String>,
}

impl Capture {
    pub fn state(&self) -> MutexGuard<'_, Captured> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes how far a run is.
    pub fn follow(&self, event: &Event) {
        let mut state = self.state();
        match event {
            Event::RunStarted { plan, .. } => {
                state.titles = plan.steps().map(|step| step.title.clone()).collect();
            }
            Event::Locked { .. } => state.has_locked = true,
            Event::StepStarted { step } => {
                if let Some(title) = state.titles.get(step.wrapping_sub(1)) {
                    state.position = format!("step {step}/{} {title}", state.titles.len());
                }
            }
            Event::RollbackStarted { .. } => "rolling back".clone_into(&mut state.position),
            Event::RunEnded { end } => state.why_it_ended = describe_end(end),
            _ => {}
        }
    }
}

/// None unless this thread works on a cluster of a fleet.
pub fn current() -> Option<Capture> {
    CURRENT.with_borrow(Clone::clone)
}

/// Returns the capture that this thread had before.
pub fn set(capture: Option<Capture>) -> Option<Capture> {
    CURRENT.replace(capture)
}

/// For questions, which the operator has to see at once.
pub fn bypass<T>(work: impl FnOnce() -> T) -> T {
    let before = set(None);
    let result = work();
    set(before);
    result
}

/// Prints to standard error, or to this thread's capture.
pub fn write_stderr(text: std::fmt::Arguments<'_>) {
    let text = text.to_string();
    match current() {
        Some(capture) => capture.state().stderr += &text,
        None => {
            crate::ticker::erase_line();
            let _ = std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes());
        }
    }
}
