//! A pod's lock and history, in the Lease `runbook-POD`. Kubernetes only replaces the version of an
//! object that was read, so one of two runs wins.
//!
//! A Lease only identifies the journal. Many controllers may write Leases, and a journal from there
//! could make another machine run any program.
//!
//! To decide whether a run is still active, `unlock` has only the clocks of two control nodes: its
//! own, and that of the run. It also waits until the kubelet has ended the maintenance pod, because
//! a command may still be running there.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http::Method;
use jiff::Timestamp;
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::format::Format;
use runbook_model::history::RunSummary;
use runbook_model::pod::KubectlFault;
use runbook_run::world::{JournalUpdate, KeptHistory, KeptJournal, KeptRun, journal_id};
use serde_json::{Value, json};

use super::kubectl::{Kind, KubectlError};
use super::records::{Claim, Fenced, Records, RestoreReceipt};
use super::{Pod, text};
use crate::BrokenLock;

const RECORDS: &str = "runbook/records";
const FORMAT: &str = "runbook/format";
/// How often a change starts over because another process was faster.
const ATTEMPTS: usize = 8;

fn now_s() -> i64 {
    Timestamp::now().as_second()
}

impl Pod {
    pub async fn take_lock(
        &self,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        match self.change(|records| records.take(lock, journal, now_s())).await? {
            Err(Some(holder)) => Ok(Err(holder)),
            answer => self.unless_fenced(answer).map(Ok),
        }
    }

    /// Takes the Lease ahead of the rest of the lock. Returns whether it did.
    pub async fn reserve_lock(&self, lock: &LockFacts, journal: &JournalUpdate) -> bool {
        let Ok(was_held) = self.holds_lock(&lock.run, journal.turn).await else {
            return false;
        };
        // Even a write that fails may have arrived.
        self.is_only_reserved.store(!was_held, Ordering::Relaxed);
        matches!(self.take_lock(lock, journal).await, Ok(Ok(())))
    }

    /// Whether the run held the Lease before it began to take the lock.
    pub async fn held_lock_before(&self, run: &str, turn: u32) -> Result<bool, HostError> {
        if self.is_only_reserved.swap(false, Ordering::Relaxed) {
            return Ok(false);
        }
        self.holds_lock(run, turn).await
    }

    pub async fn touch_lock(&self, run: &str, journal: &JournalUpdate) -> Result<(), HostError> {
        self.unless_fenced(self.change(|records| records.touch(run, journal, now_s())).await?)
    }

    /// Whether this process holds the lock.
    pub async fn holds_lock(&self, run: &str, turn: u32) -> Result<bool, HostError> {
        let records = self.records(Duration::ZERO).await?;
        Ok(records.is_held_by(run) && records.check_turn(run, turn).is_ok())
    }

    pub async fn keep_receipt(&self, receipt: Option<RestoreReceipt>) -> Result<(), HostError> {
        self.change(|records| records.restore.clone_from(&receipt)).await
    }

    pub async fn release_lock(&self, run: &str, turn: u32) -> Result<(), HostError> {
        self.unless_fenced(self.change(|records| records.release(run, turn)).await?)
    }

    /// Releases the lock unless it is that of another process, which may have started the same saved plan.
    pub async fn release_own_lock(&self, lock: &LockFacts, turn: u32) -> Result<(), HostError> {
        let release = |records: &mut Records| {
            if records.lock.as_ref() == Some(lock) {
                records.release(&lock.run, turn)
            } else {
                Ok(())
            }
        };
        self.unless_fenced(self.change(release).await?)
    }

    /// The lock, if this run holds it.
    pub async fn lock_of(&self, run: &str) -> Result<Option<LockFacts>, HostError> {
        let records = self.records(Duration::ZERO).await?;
        Ok(records.lock.filter(|lock| lock.run == run))
    }

    pub async fn break_lock(&self, summary: &RunSummary) -> Result<BrokenLock, HostError> {
        self.change(|records| BrokenLock {
            was_held: records.give_up(summary),
            other: records.lock.clone(),
            ..BrokenLock::default()
        })
        .await
    }

    /// `journals` are those on the pod's claim. They only count if the Lease identifies them.
    pub async fn kept_run(
        &self,
        run: &str,
        mut journals: Vec<KeptJournal>,
    ) -> Result<KeptRun, HostError> {
        let records = self.records(Duration::ZERO).await?;
        let claim = records.claim(run);
        journals.extend(claim.and_then(|claim| self.local_journal(claim)));
        journals.retain(|journal| {
            let id = journal_id(&String::from_utf8_lossy(&journal.text));
            claim.is_some_and(|claim| claim.journal == id)
        });
        Ok(KeptRun {
            lock: records.lock.clone().filter(|lock| lock.run == run),
            touched_s: claim.map_or(0, |claim| claim.touched_s),
            now_s: now_s(),
            turn: claim.map(|claim| claim.turn),
            journals,
            journal_id: claim.and_then(|claim| claim.journal.clone()),
        })
    }

    pub async fn kept_history(&self) -> Result<KeptHistory, HostError> {
        let files = vec![self.records(Duration::ZERO).await?.history];
        Ok(KeptHistory { files, unreadable: 0 })
    }

    /// The journal of a claim's run on this machine.
    fn local_journal(&self, claim: &Claim) -> Option<KeptJournal> {
        let path = self.kubectl.settings.runs.as_ref()?.path(&claim.process.run).ok()?;
        let mut text = std::fs::read(&path).ok()?;
        // The run may be writing a record right now.
        text.truncate(text.iter().rposition(|byte| *byte == b'\n')? + 1);
        let path = path.display().to_string();
        Some(KeptJournal { path, text })
    }

    fn unless_fenced(&self, answer: Result<(), Fenced>) -> Result<(), HostError> {
        answer.map_err(|lock| HostError::Fenced { host: self.host.clone(), lock })
    }

    fn lease_name(&self) -> String {
        format!("runbook-{}", self.name)
    }

    pub(super) async fn records(&self, max_age: Duration) -> Result<Records, HostError> {
        Ok(self.read_lease(max_age).await?.1)
    }

    async fn read_lease(&self, max_age: Duration) -> Result<(Option<Value>, Records), HostError> {
        let name = self.lease_name();
        let lease = match Box::pin(self.kubectl.get(&self.host, Kind::Lease, &name, max_age)).await
        {
            Ok(lease) => Value::clone(&lease),
            // In a wrong namespace, no Lease doesn't mean no lock.
            Err(error) if error.fault == KubectlFault::NotFound => {
                return self.check().await.map(|()| Default::default());
            }
            Err(error) => return Err(self.error(error)),
        };
        let annotations = &lease["metadata"]["annotations"];
        let edited = || {
            self.error(KubectlError::failed(format!(
                "the Lease `{name}` was edited, or isn't runbook's: delete it if no run is at work"
            )))
        };
        let format = text(&annotations[FORMAT]).parse().map_err(|_| edited())?;
        let format = Format::POD_RECORDS.check(format);
        format.map_err(|newer| HostError::NewerRecords {
            host: self.host.clone(),
            detail: newer.to_string(),
        })?;
        let records = serde_json::from_str(text(&annotations[RECORDS])).map_err(|_| edited())?;
        Ok((Some(lease), records))
    }

    async fn change<T>(&self, change: impl Fn(&mut Records) -> T) -> Result<T, HostError> {
        let _turn = self.changing_lease.lock().await;
        for _ in 0..ATTEMPTS {
            let (lease, before) = self.read_lease(Duration::ZERO).await?;
            let mut records = before.clone();
            let answer = change(&mut records);
            let written = match lease {
                _ if records == before => return Ok(answer),
                Some(lease) => self
                    .write_lease(Method::PUT, &self.lease_name(), lease, &records)
                    .await
                    .map(|()| Some(answer)),
                // A new Lease is empty, so that a user who may not update it can't leave it locked.
                None => self
                    .write_lease(Method::POST, "", self.new_lease(), &before)
                    .await
                    .map(|()| None),
            };
            match written {
                Ok(Some(answer)) => return Ok(answer),
                Err(error) if error.fault != KubectlFault::Conflict => {
                    return Err(self.error(error));
                }
                _ => {}
            }
        }
        let why = format!("others keep changing the Lease `{}`", self.lease_name());
        Err(self.error(KubectlError::new(KubectlFault::Conflict, why)))
    }

    fn new_lease(&self) -> Value {
        json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": self.lease_name(), "labels": {"app.kubernetes.io/managed-by": "runbook"}},
        })
    }

    async fn write_lease(
        &self,
        method: Method,
        name: &str,
        mut lease: Value,
        records: &Records,
    ) -> Result<(), KubectlError> {
        let annotations = &mut lease["metadata"]["annotations"];
        annotations[FORMAT] = Format::POD_RECORDS.newest.to_string().into();
        annotations[RECORDS] = records.to_json().into();
        // For `kubectl get leases`. It has no duration, because a half-done run must keep its lock.
        lease["spec"] = json!({"holderIdentity": records.lock.as_ref().map(|lock| &lock.run)});
        let object = (Kind::Lease, name);
        let written = Box::pin(self.kubectl.write(&self.host, method, object, &lease)).await;
        written.map(drop)
    }
}
