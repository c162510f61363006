//! Decides whether this machine may continue a run, and from which copy of its journal.
//!
//! `execute/copies.rs` sends the journal to the hosts, both with each batch of actions and in the
//! background. They receive the plan when the run locks them. The run waits until they have every
//! record before it passes a point of no return, rolls back, or changes the cluster through etcd's
//! API.
//!
//! A host has one journal file for each *turn*, the fencing token that `resume` and `rollback`
//! increment. It writes records at their byte offset, so they may safely arrive twice or out of
//! order. `Survey` reads the journals of all hosts, and `Takeover` decides from them.
//!
//! A run can't continue once a later run has changed the cluster (`overtaken.rs`). The files that
//! its plan names are found by `run/files/` in `engine/operations`.

use std::sync::Arc;

use runbook_model::facts::{HostError, LockFacts};
use runbook_model::history::SILENCE_LIMIT_S;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;

use crate::survey::{CopyError, JournalCopy, Survey, keepers};
use crate::world::{Observe, journal_id};

/// Milliseconds between two looks at a lock that may still be touched.
const POLL_MS: u64 = 2_000;

#[derive(Debug, thiserror::Error)]
pub enum TakeoverError {
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("a host that may know more of the run doesn't respond: {0}")]
    Unanswered(HostError),
    /// A single host must not be able to make up a plan for the others.
    #[error("too few hosts have the run's journal to trust its plan: it is missing on {}", names(.0))]
    Unconfirmed(Vec<HostName>),
    #[error("the run's journal on this control node has lost records, and no host has a copy")]
    NoCopy,
    #[error("run `{}` of {} is still at work: it has just touched its lock", .0.run, .0.holder)]
    AtWork(LockFacts),
}

fn names(hosts: &[HostName]) -> String {
    let names: Vec<_> = hosts.iter().map(HostName::as_str).collect();
    names.join(", ")
}

/// What this machine knows about a run that it wants to continue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Takeover<'a> {
    pub local: Option<&'a JournalCopy>,
    /// Whether the last process in `local` ran on this machine. Then it has ended: otherwise it
    /// would hold the journal's file.
    pub is_own: bool,
    /// Whether `local` is only the intact part of a journal. Then the hosts' copies count, as they do
    /// for the run of another machine.
    pub is_partial: bool,
    /// The operator attests that hosts which don't answer are dead.
    pub skips_dead_hosts: bool,
    /// The operator doesn't wait for the other process to fall silent.
    pub skips_waiting: bool,
}

impl Takeover<'_> {
    /// Whether a process on another machine may have had the last turn.
    pub fn is_foreign(&self, survey: &Survey) -> bool {
        let Some(local) = self.local else {
            return true;
        };
        let is_later = |turn| !self.is_own || turn > local.state.turn;
        survey.turn().is_some_and(is_later)
    }

    /// The copy of the journal to continue from. Changes nothing. `on_wait` is called with the lock
    /// and the seconds to wait, if the run's process may still be alive.
    ///
    /// # Errors
    /// If it isn't safe to continue.
    pub async fn newest_journal<W: Observe + ?Sized>(
        &self,
        world: &Arc<W>,
        plan: &Plan,
        on_wait: impl FnOnce(&LockFacts, u64),
    ) -> Result<JournalCopy, TakeoverError> {
        let survey = Survey::take(world, keepers(plan), &plan.cluster, &plan.run).await;
        let is_foreign = self.is_foreign(&survey);
        let needs_hosts = is_foreign || self.is_partial;
        let newest =
            if needs_hosts { survey.newest(self.local)? } else { survey.newest_sound(self.local) };
        let id = newest.as_ref().and_then(|newest| journal_id(&newest.text));
        let (with, without): (Vec<_>, Vec<_>) = survey.answers().partition(|(_, kept)| {
            !kept.journals.is_empty() || id.is_some() && kept.journal_id == id
        });
        let unconfirmed = || {
            let hosts = without.iter().map(|(host, _)| (*host).clone());
            TakeoverError::Unconfirmed(hosts.collect())
        };
        let newest = match newest {
            Some(newest) if !needs_hosts || newest.state.is_over() => return Ok(newest),
            newest => newest,
        };
        let is_attested = |error: &&HostError| self.skips_dead_hosts && error.is_unreachable();
        if let Some(error) = survey.errors().find(|error| !is_attested(error)) {
            return Err(TakeoverError::Unanswered(error.clone()));
        }
        if self.is_partial && with.is_empty() {
            return Err(TakeoverError::NoCopy);
        }
        let is_trusted = self.local.is_some() || with.len() > without.len();
        let newest = newest.filter(|_| is_trusted).ok_or_else(unconfirmed)?;
        if is_foreign && !self.skips_waiting {
            await_silence(world, &survey, Some(&newest), on_wait).await?;
        }
        Ok(newest)
    }
}

/// Waits until the run's lock hasn't been touched for [`SILENCE_LIMIT_S`], unless the journal shows
/// that its last process has ended.
///
/// # Errors
/// If the lock is touched in the meantime.
pub async fn await_silence<W: Observe + ?Sized>(
    world: &Arc<W>,
    survey: &Survey,
    journal: Option<&JournalCopy>,
    on_wait: impl FnOnce(&LockFacts, u64),
) -> Result<(), TakeoverError> {
    let has_ended = |journal: &JournalCopy| {
        journal.state.ended.is_some() && Some(journal.state.turn) >= survey.turn()
    };
    let Some((lock, silent_s)) = survey.silence() else {
        return Ok(());
    };
    if silent_s >= SILENCE_LIMIT_S || journal.is_some_and(has_ended) {
        return Ok(());
    }
    let left_s = SILENCE_LIMIT_S - silent_s;
    on_wait(lock, left_s);
    for _ in 0..(left_s * 1_000).div_ceil(POLL_MS) {
        world.sleep(POLL_MS).await;
        let hosts = survey.answers().map(|(host, _)| host.clone());
        let now = Survey::take(world, hosts, &survey.cluster, &survey.run).await;
        let has_changed = |host: &HostName| match (&survey.hosts[host], &now.hosts[host]) {
            (Ok(before), Ok(now)) => {
                (before.touched_s, &before.journals) != (now.touched_s, &now.journals)
            }
            _ => false,
        };
        if now.hosts.keys().any(has_changed) {
            return Err(TakeoverError::AtWork(lock.clone()));
        }
    }
    Ok(())
}
