//! A journal in memory, whose process can be killed after any record.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use runbook_model::event::{Event, Record};
use runbook_run::{JournalError, Ledger};

/// Records in memory; clones share them.
#[derive(Clone, Debug, Default)]
pub struct MemoryJournal {
    records: Arc<Mutex<Vec<Record>>>,
    /// The process is killed when it writes the record with this number, from 0.
    kill_at: Option<usize>,
    /// That record is still written: the process is killed right after it.
    written: bool,
}

impl MemoryJournal {
    pub fn new() -> Self {
        Self::default()
    }

    /// The same records, for a process that is killed when it writes record `kill_at` (from 0):
    /// right after writing it if `written` is set, otherwise right before.
    pub fn killed_at(&self, kill_at: usize, written: bool) -> Self {
        Self { records: self.records.clone(), kill_at: Some(kill_at), written }
    }

    /// The same records, for a new process.
    pub fn reopen(&self) -> Self {
        Self { records: self.records.clone(), ..Self::default() }
    }

    pub fn records(&self) -> Vec<Record> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The error of a killed process's last append.
    pub(crate) fn killed_error() -> JournalError {
        JournalError::Write {
            path: PathBuf::from("memory"),
            source: io::Error::new(io::ErrorKind::BrokenPipe, "the process was killed"),
        }
    }
}

impl Ledger for MemoryJournal {
    fn append(&mut self, events: &[Event], at_ms: i64) -> Result<(), JournalError> {
        let mut records = self.lock();
        for event in events.iter().filter(|e| e.is_durable()) {
            let seq = records.len();
            let full = self.kill_at.is_some_and(|kill_at| seq >= kill_at);
            if full && !(self.written && self.kill_at == Some(seq)) {
                return Err(Self::killed_error());
            }
            records.push(Record { seq: seq as u64, at_ms, event: event.clone() });
            if full {
                return Err(Self::killed_error());
            }
        }
        Ok(())
    }
}
