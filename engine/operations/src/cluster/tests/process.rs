//! One command on simulated hosts. It can be killed, and its disk can fill up.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use runbook_model::event::Event;
use runbook_run::{Journal, JournalError, Ledger};
use runbook_sim::SimWorld;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::context::threads::Work;
use crate::context::{Context, SharedRuntime};

pub struct Process {
    /// It has the simulated clock, and the hosts' work continues on it between two commands.
    runtime: Arc<Runtime>,
    pub world: SimWorld,
    is_killed: watch::Sender<bool>,
    pub is_disk_full: Arc<AtomicBool>,
}

impl Process {
    pub fn new(runtime: Arc<Runtime>, world: SimWorld, is_disk_full: Arc<AtomicBool>) -> Arc<Self> {
        Arc::new(Self { runtime, world, is_killed: watch::Sender::new(false), is_disk_full })
    }

    /// Makes all operations with this context part of the process.
    pub fn attach(self: &Arc<Self>, context: &Context) {
        context.shared::<OnceLock<Arc<Self>>>().get_or_init(|| self.clone());
        let process = self.clone();
        let block_on = move |work: Work<'_>| process.block_on(work);
        context.shared::<SharedRuntime>().get_or_init(|| Box::new(block_on));
    }

    pub(super) fn from_context(context: &Context) -> Option<Arc<Self>> {
        context.shared::<OnceLock<Arc<Self>>>().get().cloned()
    }

    pub fn kill(&self) {
        self.is_killed.send_replace(true);
    }

    pub fn is_killed(&self) -> bool {
        *self.is_killed.borrow()
    }

    fn block_on(&self, work: impl Future<Output = ()>) {
        let mut changes = self.is_killed.subscribe();
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                _ = changes.wait_for(|is_killed| *is_killed) => {}
                () = work => {}
            }
        });
    }
}

/// A journal on the process's disk.
pub struct JournalOnDisk {
    journal: Journal,
    is_full: Arc<AtomicBool>,
}

impl JournalOnDisk {
    pub fn new(journal: Journal, context: &Context) -> Self {
        let is_full = Process::from_context(context).unwrap().is_disk_full.clone();
        Self { journal, is_full }
    }
}

impl Ledger for JournalOnDisk {
    fn append(&mut self, events: &[Event], at_ms: i64) -> Result<(), JournalError> {
        if self.is_full.load(Ordering::Relaxed) {
            let path = self.journal.path().to_owned();
            return Err(JournalError::Write { path, source: ErrorKind::StorageFull.into() });
        }
        self.journal.append(events, at_ms)
    }

    fn continue_in_memory(&mut self) -> bool {
        self.is_full = Arc::default();
        self.journal.continue_in_memory()
    }

    fn text(&self) -> &str {
        self.journal.text()
    }
}
