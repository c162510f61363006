//! The cluster's lock on its hosts: taken before anything else, on every host that can be reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::{Event, RunEnd};
use runbook_model::facts::{HostError, LockFacts, ProbeRequest};
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use tokio::task::JoinSet;

use super::{Executor, RunError};
use crate::local_lock::describe_holder;
use crate::world::World;

/// A host's answer to a lock request.
type LockAnswer = Result<Result<(), LockFacts>, HostError>;

/// Why a host wasn't locked.
pub(super) enum LockFailure {
    Held(LockFacts),
    Unreachable(HostError),
}

impl<W: World> Executor<W> {
    pub(super) fn lock_facts(&self) -> LockFacts {
        let since = jiff::Timestamp::from_millisecond(self.since_ms).unwrap_or_default();
        LockFacts {
            run: self.plan.run.clone(),
            holder: self.options.operator.clone(),
            // The milliseconds distinguish the lock of a saved plan from that of another process
            // with the same plan.
            since: match self.state.plan_digest {
                Some(_) => format!("{since:.3}"),
                None => format!("{since:.0}"),
            },
        }
    }

    /// Takes the lock on all hosts of the plan or on none; in that case, returns how the run ends.
    /// Unreachable hosts are skipped: they are locked before anything is sent to them.
    pub(super) async fn take_locks(&mut self) -> Result<Option<RunEnd>, RunError> {
        let mut hosts = lock_hosts(&self.plan);
        // One host decides between two runs that start at the same time; the others follow at once.
        let mut answers = BTreeMap::new();
        while let Some(first) = hosts.pop_first() {
            let answer = self.lock_all([first.clone()]).await;
            let decided = answer.values().all(Result::is_ok);
            let acquired = answer.values().all(|a| matches!(a, Ok(Ok(()))));
            answers.extend(answer);
            if acquired && let Some(holder) = self.same_plan_elsewhere(&first).await {
                // Don't release anything: the lock has the same run id, so it is the other
                // process's.
                return Ok(Some(RunEnd::Locked { holder }));
            }
            if decided {
                break;
            }
        }
        if answers.values().all(|a| !matches!(a, Ok(Err(_)))) {
            answers.extend(self.lock_all(hosts).await);
        }
        let (taken, refusal) = partition_answers(&answers);
        if refusal.is_some() {
            // Keep the locks from an earlier session of this run: its work is half done.
            let held_before = &self.state.locked;
            let mine: Vec<_> = taken
                .into_iter()
                .filter(|h| !held_before.contains(h))
                .collect();
            release_locks(&self.world, &self.plan, mine).await;
            return Ok(refusal);
        }
        self.record(vec![Event::Locked { hosts: taken }])?;
        Ok(None)
    }

    /// Who is running the same saved plan from another machine. That run has the same id, so this
    /// process got the lock, too; only who created the lock tells them apart.
    async fn same_plan_elsewhere(&self, host: &HostName) -> Option<String> {
        if self.state.plan_digest.is_none() || !self.state.locked.is_empty() {
            return None;
        }
        let request = ProbeRequest {
            cluster: lock_names(&self.plan, host).into_iter().next(),
            ..ProbeRequest::default()
        };
        match self.world.probe(host, &request).await {
            Ok(facts) => facts
                .lock
                .filter(|lock| *lock != self.lock_facts())
                .map(|lock| describe_holder(&lock)),
            Err(error) => Some(format!("possibly someone else: {error}")),
        }
    }

    /// Locks the next hosts if they aren't locked yet. Returns those that couldn't be locked.
    pub(super) async fn lock_missing(
        &mut self,
        hosts: &[HostName],
    ) -> Result<BTreeMap<HostName, LockFailure>, RunError> {
        let locked = &self.state.locked;
        let missing: BTreeSet<_> = hosts
            .iter()
            .filter(|h| !locked.contains(h))
            .cloned()
            .collect();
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

    /// Releases the locks, unless the outcome of something is unknown: no other run may start on
    /// top of that.
    pub(super) async fn release_after(&mut self, end: &RunEnd) -> Result<(), RunError> {
        let keep = match end {
            RunEnd::Unknown { .. }
            | RunEnd::Stuck { .. }
            | RunEnd::Locked { .. }
            | RunEnd::LockLost { .. } => true,
            RunEnd::Done { .. } | RunEnd::RolledBack { .. } => false,
            _ => !self.state.unresolved().is_empty(),
        };
        if keep || self.state.locked.is_empty() {
            return Ok(());
        }
        let hosts = release_locks(&self.world, &self.plan, self.state.locked.clone()).await;
        self.record(vec![Event::Unlocked { hosts }])
    }

    async fn lock_all(
        &self,
        hosts: impl IntoIterator<Item = HostName>,
    ) -> BTreeMap<HostName, LockAnswer> {
        let facts = self.lock_facts();
        let mut tasks = JoinSet::new();
        for host in hosts {
            let (world, names) = (self.world.clone(), lock_names(&self.plan, &host));
            let (facts, held_before) = (facts.clone(), self.state.locked.contains(&host));
            tasks.spawn(async move {
                let answer = lock_host(&world, &host, &names, &facts, held_before).await;
                (host, answer)
            });
        }
        tasks.join_all().await.into_iter().collect()
    }
}

/// Takes all of a host's locks, or none. `held_before`: the run kept them from an earlier session.
async fn lock_host<W: World>(
    world: &Arc<W>,
    host: &HostName,
    names: &[String],
    facts: &LockFacts,
    held_before: bool,
) -> LockAnswer {
    for (at, name) in names.iter().enumerate() {
        let answer = world.lock(host, name, facts).await;
        if !matches!(answer, Ok(Ok(()))) {
            for taken in names[..at].iter().filter(|_| !held_before) {
                let _ = world.unlock(host, taken, &facts.run).await;
            }
            return answer;
        }
    }
    Ok(Ok(()))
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

/// Releases the locks and returns the hosts that did.
pub(super) async fn release_locks<W: World>(
    world: &Arc<W>,
    plan: &Plan,
    hosts: impl IntoIterator<Item = HostName>,
) -> Vec<HostName> {
    let mut tasks = JoinSet::new();
    for host in hosts {
        let (world, names, run) = (world.clone(), lock_names(plan, &host), plan.run.clone());
        tasks.spawn(async move {
            let mut released = true;
            for name in names {
                released &= world.unlock(&host, &name, &run).await.is_ok();
            }
            released.then_some(host)
        });
    }
    let mut hosts: Vec<_> = tasks.join_all().await.into_iter().flatten().collect();
    hosts.sort();
    hosts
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
                let reason = format!("{error}; upgrade runbook on this machine");
                refusal.get_or_insert(RunEnd::Refused { reason });
            }
            Err(_) => {}
        }
    }
    (taken, refusal)
}
