//! Locks on a host, and the turns and journals that are kept with them.

use std::collections::BTreeMap;

use runbook_model::facts::LockFacts;
use runbook_model::history::RunSummary;
use runbook_run::world::{JournalUpdate, KeptJournal, KeptRun};

use crate::model::SimHost;

/// What a host keeps of a run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoredRun {
    /// The lock of each process, by turn.
    pub turns: BTreeMap<u32, LockFacts>,
    /// By turn.
    pub journals: BTreeMap<u32, Vec<u8>>,
    pub touched_ms: i64,
}

/// The lock that is in the way, if there is one.
type Refusal = Option<LockFacts>;

impl SimHost {
    fn check_turn(&self, run: &str, turn: u32) -> Result<(), LockFacts> {
        let last = self.runs.get(run).and_then(|r| r.turns.last_key_value());
        match last {
            Some((last, lock)) if *last > turn => Err(lock.clone()),
            _ => Ok(()),
        }
    }

    fn keep_records(&mut self, run: &str, update: &JournalUpdate) {
        let Some(stored) = self.runs.get_mut(run) else {
            return;
        };
        self.history.extend(serde_json::from_str::<RunSummary>(&update.summary));
        if update.text.is_empty() {
            return;
        }
        let journal = stored.journals.entry(update.turn).or_default();
        let end = update.offset + update.text.len();
        journal.resize(journal.len().max(end), 0);
        journal[update.offset..end].copy_from_slice(update.text.as_bytes());
    }

    /// Stores the records, and checks that their process holds the lock.
    pub(crate) fn fence(
        &mut self,
        cluster: &str,
        run: &str,
        update: &JournalUpdate,
    ) -> Result<(), Refusal> {
        self.check_turn(run, update.turn)?;
        self.keep_records(run, update);
        match self.locks.get(cluster) {
            Some(lock) if lock.run == run => Ok(()),
            other => Err(other.cloned()),
        }
    }

    pub(crate) fn take_lock(
        &mut self,
        cluster: &str,
        lock: &LockFacts,
        update: &JournalUpdate,
    ) -> Result<(), LockFacts> {
        self.check_turn(&lock.run, update.turn)?;
        let held = self.locks.get(cluster);
        let held = held.filter(|held| held.run != lock.run || update.turn == 0);
        let claim = self.runs.get(&lock.run);
        let claim = claim.and_then(|stored| stored.turns.get(&update.turn));
        if let Some(other) = held.into_iter().chain(claim).find(|other| *other != lock) {
            return Err(other.clone());
        }
        self.locks.insert(cluster.to_owned(), lock.clone());
        let stored = self.runs.entry(lock.run.clone()).or_default();
        stored.turns.insert(update.turn, lock.clone());
        self.keep_records(&lock.run, update);
        Ok(())
    }

    pub(crate) fn touch_lock(&mut self, run: &str, now_ms: i64) {
        if let Some(stored) = self.runs.get_mut(run) {
            stored.touched_ms = now_ms;
        }
    }

    pub(crate) fn release_lock(
        &mut self,
        cluster: &str,
        run: &str,
        turn: u32,
    ) -> Result<(), Refusal> {
        self.check_turn(run, turn)?;
        self.locks.retain(|c, lock| c != cluster || lock.run != run);
        Ok(())
    }

    /// Returns whether the run held a lock, and the lock of another run.
    pub(crate) fn break_lock(&mut self, summary: &RunSummary) -> (bool, Option<LockFacts>) {
        let count = self.locks.len();
        self.locks.retain(|_, lock| lock.run != summary.run);
        let was_held = self.locks.len() < count;
        if was_held || self.history.iter().any(|line| line.run == summary.run) {
            self.history.push(summary.clone());
        }
        (was_held, self.locks.values().next().cloned())
    }

    pub(crate) fn kept_run(&self, run: &str, now_ms: i64) -> KeptRun {
        let stored = self.runs.get(run).cloned().unwrap_or_default();
        let journals = stored
            .journals
            .into_iter()
            .map(|(turn, text)| KeptJournal { path: format!("journal.{turn}"), text });
        KeptRun {
            journal_id: None,
            lock: self.locks.values().find(|lock| lock.run == run).cloned(),
            touched_s: stored.touched_ms / 1_000,
            now_s: now_ms / 1_000,
            turn: stored.turns.keys().next_back().copied(),
            journals: journals.collect(),
        }
    }
}
