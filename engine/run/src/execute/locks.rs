//! The cluster's lock on its hosts: taken before anything else, on every host that can be reached.
//!
//! With the lock, a process claims its turn. Hosts then refuse every earlier process of the run.
//!
//! A lock is tied to the member's data directory, so it works even if two inventories have
//! different names for the cluster or the host. A run that involves no member locks the whole host,
//! and a run on the hosts of two clusters takes both locks. A host counts as a member if it is in
//! the runbook's member group, or in any group with `etcd` in its name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::{Event, RunEnd};
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::history::Overtaken;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::pod::KubectlFault;
use runbook_model::reasons::StopReason;
use tokio::task::JoinSet;

use super::{Executor, RunError};
use crate::history::History;
use crate::local_lock::describe_holder;
use crate::survey::{JournalCopy, Survey, keepers};
use crate::world::{JournalUpdate, World};

/// A host's answer to a lock request.
type LockAnswer = Result<Result<(), LockFacts>, HostError>;

/// Why a host wasn't locked.
pub(super) enum LockFailure {
    Held(LockFacts),
    Unreachable(HostError),
}

impl Executor {
    pub(super) fn lock_facts(&self) -> LockFacts {
        let since = jiff::Timestamp::from_millisecond(self.since_ms).unwrap_or_default();
        LockFacts {
            run: self.plan.run.clone(),
            holder: self.options.operator.clone(),
            // The milliseconds tell two processes apart that start the same saved plan.
            since: match self.state.plan_digest {
                Some(_) => format!("{since:.3}"),
                None => format!("{since:.0}"),
            },
        }
    }

    /// Takes the locks if the run needs them, and records that this process has the run. Otherwise,
    /// returns how it ends.
    pub(super) async fn begin_turn(
        &mut self,
        needs_locks: bool,
        is_rollback: bool,
    ) -> Result<Option<RunEnd>, RunError> {
        let is_continued = self.started_ms.is_some();
        let mut events = Vec::new();
        let mut was_locked = false;
        if is_continued {
            let hosts = keepers(&self.plan).into_iter().filter(|_| needs_locks);
            let survey = self.survey(hosts).await;
            was_locked = survey.answers().any(|(_, kept)| kept.lock.is_some());
            let claimed = survey.turn().unwrap_or(0);
            let turn = claimed.max(self.state.turn).saturating_add(1);
            self.copies.set_turn(turn);
            events.push(Event::Continued {
                turn,
                operator: self.options.operator.clone(),
                overrides: self.options.overrides.clone(),
            });
        }
        if needs_locks {
            let hosts = match self.take_locks().await {
                Ok(hosts) => hosts,
                Err(end) => return Ok(Some(end)),
            };
            if is_continued && let Some(end) = self.refusal_if_overtaken(&hosts, is_rollback).await
            {
                if !was_locked {
                    release_locks(&self.world, &self.plan, hosts, self.copies.turn()).await;
                }
                return Ok(Some(end));
            }
            events.push(Event::Locked { hosts });
        }
        self.record(events)?;
        if is_continued {
            self.copies.flush(&self.summary_line()).await;
        }
        Ok(None)
    }

    /// Decided while the hosts are `locked`, so that no other run can come in between.
    async fn refusal_if_overtaken(&self, locked: &[HostName], is_rollback: bool) -> Option<RunEnd> {
        let is_accepted = self.options.overrides.contains_key(Overtaken::OVERRIDE);
        if is_accepted || !self.state.can_be_overtaken(is_rollback) {
            return None;
        }
        let mut hosts = keepers(&self.plan);
        if hosts.iter().any(|host| locked.contains(host)) {
            hosts.retain(|host| locked.contains(host));
        }
        let history = History::of_cluster(&self.world, &hosts, &self.plan.cluster).await;
        if let Some(error) = history.errors().next() {
            let reason =
                format!("it's unknown whether a later run has changed the cluster: {error}");
            return Some(RunEnd::Unreachable { reason });
        }
        let why = Box::pin(history.overtaken(&self.world, &self.plan.run)).await?;
        let reason = format!("the run is overtaken: {why}");
        Some(RunEnd::Refused { reason: StopReason::Failure(reason) })
    }

    async fn survey(&self, hosts: impl IntoIterator<Item = HostName>) -> Survey {
        Survey::take(&self.world, hosts, &self.plan.cluster, &self.plan.run).await
    }

    /// Takes the lock on all hosts of the plan or on none; in that case, returns how the run ends.
    /// Unreachable hosts are skipped: they are locked before anything is sent to them.
    async fn take_locks(&mut self) -> Result<Vec<HostName>, RunEnd> {
        let mut hosts = lock_hosts(&self.plan);
        // One host decides between two runs that start at the same time; the others follow at once.
        let mut answers = BTreeMap::new();
        while let Some(first) = hosts.first().cloned() {
            let LockRequest { facts, journal, .. } = self.lock_request(&first);
            if self.world.reserve_lock(&first, &facts, &journal).await {
                break;
            }
            hosts.remove(&first);
            let answer = self.lock_all([first]).await;
            let decided = answer.values().all(Result::is_ok);
            answers.extend(answer);
            if decided {
                break;
            }
        }
        if answers.values().all(|a| !matches!(a, Ok(Err(_)))) {
            answers.extend(self.lock_all(hosts).await);
        }
        let (mut taken, refusal) = partition_answers(&answers);
        let Some(end) = refusal else {
            return self.check_journal_is_newest(&taken).await.map(|()| taken);
        };
        // Keep the locks from an earlier process of this run: its work is half done.
        taken.retain(|host| !self.state.locked.contains(host));
        release_locks(&self.world, &self.plan, taken, self.copies.turn()).await;
        Err(end)
    }

    /// The process before this one may have gone on until its hosts refused it.
    async fn check_journal_is_newest(&self, locked: &[HostName]) -> Result<(), RunEnd> {
        if self.started_ms.is_none() {
            return Ok(());
        }
        let own = JournalCopy {
            text: self.ledger.text().to_owned(),
            records: Vec::new(),
            state: self.state.clone(),
            origin: None,
        };
        let keepers = locked.iter().filter(|host| self.copies.is_keeper(host));
        let survey = self.survey(keepers.cloned()).await;
        let newest = survey.newest_sound(Some(&own));
        if newest.is_none_or(|newest| newest.origin.is_none()) {
            return Ok(());
        }
        Err(RunEnd::LockLost {
            reason: "another process went on with this run until just now; it can't act anymore"
                .to_owned(),
        })
    }

    /// Locks the next hosts if they aren't locked yet. Returns those that couldn't be locked.
    pub(super) async fn lock_missing(
        &mut self,
        hosts: &[HostName],
    ) -> Result<BTreeMap<HostName, LockFailure>, RunError> {
        let missing: BTreeSet<_> =
            hosts.iter().filter(|h| !self.claimed.contains(h) && !h.is_here()).cloned().collect();
        if missing.is_empty() || self.plan.is_backup() {
            return Ok(BTreeMap::new());
        }
        let answers = self.lock_all(missing).await;
        let (taken, _) = partition_answers(&answers);
        if !taken.is_empty() {
            self.record(vec![Event::Locked { hosts: taken }])?;
        }
        Ok(answers
            .into_iter()
            .filter_map(|(host, answer)| match answer {
                Ok(Ok(())) => None,
                Ok(Err(holder)) => Some((host, LockFailure::Held(holder))),
                Err(error) => Some((host, LockFailure::Unreachable(error))),
            })
            .collect())
    }

    /// Locks the hosts again that have lost their locks because they were reinstalled.
    /// Returns false if there is no such host, or if the run has lost a lock in another way.
    ///
    /// A reinstalled host has no record of the run, while `runbook unlock` only removes the lock.
    pub(super) async fn lock_reinstalled_hosts(&mut self) -> Result<bool, RunError> {
        let survey = self.survey(self.claimed.clone()).await;
        let mut reinstalled = Vec::new();
        for (host, kept) in survey.answers().filter(|(_, kept)| kept.lock.is_none()) {
            if kept.turn.is_some() {
                return Ok(false);
            }
            reinstalled.push(host.clone());
        }
        if reinstalled.is_empty() || survey.turn() > Some(self.copies.turn()) {
            return Ok(false);
        }

        for host in &reinstalled {
            self.claimed.remove(host);
            self.copies.start_again(host);
        }
        self.has_urgent_records = true;
        Ok(self.lock_missing(&reinstalled).await?.is_empty())
    }

    /// Releases the locks, unless the outcome of something is unknown: no other run may start on
    /// top of that. Returns how the run ends, which isn't `end` if it was taken over.
    pub(super) async fn release_after(&mut self, end: RunEnd) -> Result<RunEnd, RunError> {
        let keep = match end {
            RunEnd::Unknown { .. }
            | RunEnd::Stuck { .. }
            | RunEnd::Locked { .. }
            | RunEnd::LockLost { .. } => true,
            RunEnd::Done { .. } | RunEnd::RolledBack { .. } => false,
            _ => !self.state.unresolved().is_empty(),
        };
        let mut errors = Vec::new();
        if keep {
            errors.extend(self.copies.flush("").await);
        } else if !self.state.locked.is_empty() {
            let locked = self.state.locked.clone();
            let turn = self.copies.turn();
            let mut hosts = Vec::new();
            for (host, answer) in release_locks(&self.world, &self.plan, locked, turn).await {
                match answer {
                    Ok(()) => hosts.push(host),
                    Err(error) => {
                        self.copies.note_silence(&host);
                        errors.push(error);
                    }
                }
            }
            self.record(vec![Event::Unlocked { hosts }])?;
        }
        let successor = errors.into_iter().find_map(|error| match error {
            HostError::Fenced { lock, .. } => lock.filter(|lock| lock.run == self.plan.run),
            _ => None,
        });
        Ok(successor.map_or(end, |lock| RunEnd::LockLost {
            reason: format!("{} took this run over at {}", lock.holder, lock.since),
        }))
    }

    fn lock_request(&self, host: &HostName) -> LockRequest {
        let mut journal = self.copies.update_for(host);
        if self.copies.is_keeper(host) && self.started_ms.is_none() {
            journal.summary = self.summary_line();
        }
        LockRequest {
            plan: self.plan.clone(),
            facts: self.lock_facts(),
            journal,
            held_before: self.state.locked.contains(host),
        }
    }

    async fn lock_all(
        &mut self,
        hosts: impl IntoIterator<Item = HostName>,
    ) -> BTreeMap<HostName, LockAnswer> {
        let mut tasks = JoinSet::new();
        for host in hosts {
            let request = self.lock_request(&host);
            let world = self.world.clone();
            tasks.spawn(async move {
                let answer = request.send(&*world, &host).await;
                (host, request.journal, answer)
            });
        }
        let mut answers = BTreeMap::new();
        for (host, journal, answer) in tasks.join_all().await {
            if matches!(answer, Ok(Ok(()))) {
                self.copies.confirm(&host, &journal);
                self.claimed.insert(host.clone());
            }
            answers.insert(host, answer);
        }
        answers
    }
}

struct LockRequest {
    plan: Arc<Plan>,
    facts: LockFacts,
    journal: JournalUpdate,
    /// An earlier process of the run has left its locks on the host.
    held_before: bool,
}

impl LockRequest {
    /// Takes all of a host's locks, or none.
    async fn send(&self, world: &dyn World, host: &HostName) -> LockAnswer {
        let names = lock_names(&self.plan, host);
        let turn = self.journal.turn;
        let only_turn = JournalUpdate { turn, ..JournalUpdate::default() };
        for (at, name) in names.iter().enumerate() {
            let journal = match *name == self.plan.cluster {
                true => &self.journal,
                false => &only_turn,
            };
            let answer = world.lock(host, name, &self.facts, journal).await;
            if !matches!(answer, Ok(Ok(()))) {
                for taken in names[..at].iter().filter(|_| !self.held_before) {
                    let _ = world.unlock(host, taken, &self.facts.run, turn).await;
                }
                return answer;
            }
        }
        Ok(Ok(()))
    }
}

/// All hosts that the plan may change, and those of all members.
pub fn lock_hosts(plan: &Plan) -> BTreeSet<HostName> {
    plan.locks_by_host().into_keys().cloned().collect()
}

/// The clusters whose locks are needed on a host. Orders only check the lock of the plan's cluster.
fn lock_names(plan: &Plan, host: &HostName) -> Vec<String> {
    let names = plan.locks_by_host().remove(host).unwrap_or_default();
    names.into_iter().map(str::to_owned).collect()
}

pub(super) async fn release_locks(
    world: &Arc<dyn World>,
    plan: &Plan,
    hosts: impl IntoIterator<Item = HostName>,
    turn: u32,
) -> BTreeMap<HostName, Result<(), HostError>> {
    let mut tasks = JoinSet::new();
    for host in hosts {
        let world = world.clone();
        let names = lock_names(plan, &host);
        let run = plan.run.clone();
        tasks.spawn(async move {
            let mut answer = Ok(());
            for name in names {
                answer = answer.and(world.unlock(&host, &name, &run, turn).await);
            }
            (host, answer)
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// The hosts that were locked, and how the run ends if another one refused.
fn partition_answers(answers: &BTreeMap<HostName, LockAnswer>) -> (Vec<HostName>, Option<RunEnd>) {
    let mut taken = Vec::new();
    let mut refusal = None;
    for (host, answer) in answers {
        match answer {
            Ok(Ok(())) => taken.push(host.clone()),
            Ok(Err(other)) => {
                let holder = describe_holder(other);
                refusal.get_or_insert(RunEnd::Locked { holder });
            }
            Err(error @ HostError::NewerRecords { .. }) => {
                let reason = format!("{error}; upgrade runbook on the control node");
                refusal.get_or_insert(RunEnd::Refused { reason: StopReason::Failure(reason) });
            }
            // A Lease can be taken while its pod is down, so any other error concerns all pods.
            Err(error @ HostError::Kubectl { fault, .. }) if *fault != KubectlFault::NotFound => {
                let verb = match fault {
                    KubectlFault::MaintenancePod | KubectlFault::ToolsImage => "work on",
                    _ => "lock",
                };
                let reason = format!("cannot {verb} {error}; {}", error.help());
                refusal.get_or_insert(match fault {
                    KubectlFault::Forbidden
                    | KubectlFault::MaintenancePod
                    | KubectlFault::ToolsImage => {
                        RunEnd::Refused { reason: StopReason::Failure(reason) }
                    }
                    _ => RunEnd::Unreachable { reason },
                });
            }
            Err(_) => {}
        }
    }
    (taken, refusal)
}
