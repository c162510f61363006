//! What a pod's Lease remembers of runs. It follows the same rules as `sh/locking.sh` on a host.

use runbook_model::facts::{DataDirOrigin, LockFacts};
use runbook_model::history::{RunSummary, TOUCH_INTERVAL_S};
use runbook_run::world::{JournalUpdate, journal_id};
use serde::{Deserialize, Serialize};

/// Kubernetes allows 256 KiB for all annotations of an object.
const MAX_BYTES: usize = 128 << 10;
const MAX_RUNS: usize = 50;

/// This process doesn't hold the lock. It has the holder, if there is one.
pub(super) type Fenced = Option<LockFacts>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Records {
    pub lock: Option<LockFacts>,
    /// One for each run, the latest last.
    pub claims: Vec<Claim>,
    pub history: Vec<RunSummary>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreReceipt>,
}

/// A copy of the receipt on the claim, which only a run can read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreReceipt {
    pub data_dir: String,
    pub origin: DataDirOrigin,
    pub restored_s: Option<i64>,
}

/// The latest process of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub process: LockFacts,
    pub turn: u32,
    /// Seconds since the epoch, by the operator's clock.
    pub touched_s: i64,
    /// See [`journal_id`].
    pub journal: Option<String>,
}

impl Records {
    pub fn claim(&self, run: &str) -> Option<&Claim> {
        self.claims.iter().find(|claim| claim.process.run == run)
    }

    pub fn is_held_by(&self, run: &str) -> bool {
        self.lock.as_ref().is_some_and(|lock| lock.run == run)
    }

    pub fn check_turn(&self, run: &str, turn: u32) -> Result<(), Fenced> {
        let later = self.claim(run).filter(|claim| claim.turn > turn);
        later.map_or(Ok(()), |claim| Err(Some(claim.process.clone())))
    }

    pub fn take(
        &mut self,
        lock: &LockFacts,
        journal: &JournalUpdate,
        now_s: i64,
    ) -> Result<(), Fenced> {
        let run = &lock.run;
        let turn = journal.turn;
        self.check_turn(run, turn)?;
        if self.lock.is_some() && !self.is_held_by(run) {
            return Err(self.lock.clone());
        }
        let earlier = self.claim(run);
        if let Some(rival) = earlier.filter(|claim| claim.turn == turn && claim.process != *lock) {
            return Err(Some(rival.process.clone()));
        }
        let id =
            earlier.and_then(|claim| claim.journal.clone()).or_else(|| journal_id(&journal.text));
        self.claims.retain(|claim| claim.process.run != *run);
        self.claims.push(Claim { process: lock.clone(), turn, touched_s: now_s, journal: id });
        self.lock = Some(lock.clone());
        self.add_line(serde_json::from_str(&journal.summary).ok());
        Ok(())
    }

    /// A run records its end after it has released the lock, so only a later turn prevents that.
    pub fn touch(&mut self, run: &str, journal: &JournalUpdate, now_s: i64) -> Result<(), Fenced> {
        self.check_turn(run, journal.turn)?;
        if let Some(claim) = self.claims.iter_mut().find(|claim| claim.process.run == run) {
            // Most calls only check the lock, and then nothing has to be written.
            if now_s.abs_diff(claim.touched_s) >= TOUCH_INTERVAL_S / 2
                || !journal.summary.is_empty()
            {
                claim.touched_s = now_s;
            }
            self.add_line(serde_json::from_str(&journal.summary).ok());
        }
        self.is_held_by(run).then_some(()).ok_or_else(|| self.lock.clone())
    }

    pub fn release(&mut self, run: &str, turn: u32) -> Result<(), Fenced> {
        self.check_turn(run, turn)?;
        self.lock.take_if(|lock| lock.run == run);
        Ok(())
    }

    /// Releases a run's lock whatever its turn. Returns whether the run held it.
    pub fn give_up(&mut self, summary: &RunSummary) -> bool {
        let was_held = self.lock.take_if(|lock| lock.run == summary.run).is_some();
        // Another machine has no journal, so the last line says more about the run.
        let last = self.history.iter().rfind(|line| line.run == summary.run);
        let mut line = last.filter(|_| summary.runbook.is_empty()).unwrap_or(summary).clone();
        line.unlocked_by.clone_from(&summary.unlocked_by);
        line.overrides.extend(summary.overrides.clone());
        self.add_line(self.claim(&summary.run).map(|_| line));
        was_held
    }

    fn add_line(&mut self, line: Option<RunSummary>) {
        let line = line.filter(|line| self.history.last() != Some(line));
        self.history.extend(line);
        while self.claims.len() > MAX_RUNS
            || self.claims.len() > 1 && self.to_json().len() > MAX_BYTES
        {
            let oldest = self.claims.remove(0).process.run;
            self.history.retain(|line| line.run != oldest);
        }
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(run: &str, holder: &str) -> LockFacts {
        LockFacts { run: run.to_owned(), holder: holder.to_owned(), since: String::new() }
    }

    fn turn(turn: u32) -> JournalUpdate {
        JournalUpdate { turn, ..JournalUpdate::default() }
    }

    #[test]
    fn only_the_latest_process_of_one_run_has_the_lock() {
        let first = process("a", "ann");
        let second = process("a", "bob");
        let mut records = Records::default();
        records.take(&first, &turn(0), 0).unwrap();
        assert_eq!(records.take(&process("b", "bob"), &turn(0), 0), Err(Some(first.clone())));
        assert_eq!(records.take(&second, &turn(0), 0), Err(Some(first)));
        records.take(&second, &turn(1), 0).unwrap();
        assert_eq!(records.touch("a", &turn(0), 0), Err(Some(second.clone())));
        assert_eq!(records.release("a", 0), Err(Some(second)));
        records.release("a", 1).unwrap();
        assert_eq!(records.touch("a", &turn(1), 0), Err(None));
    }

    #[test]
    fn old_runs_make_room() {
        let mut records = Records::default();
        for run in (0..8).map(|number| number.to_string()) {
            let line = RunSummary {
                run: run.clone(),
                position: "x".repeat(40_000),
                ..RunSummary::default()
            };
            let summary = serde_json::to_string(&line).unwrap();
            records.take(&process(&run, "ann"), &JournalUpdate { summary, ..turn(0) }, 0).unwrap();
            records.release(&run, 0).unwrap();
        }
        assert_eq!(Vec::from_iter(records.history.iter().map(|line| &line.run)), ["5", "6", "7"]);
    }
}
