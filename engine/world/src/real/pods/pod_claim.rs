//! A pod as a host: Kubernetes' API, together with the shell of its maintenance pod.
//!
//! The Lease decides who holds the lock. While a run has a maintenance pod, the claim also has a lock
//! and a copy of the journal, as a host does. So orders are fenced, and another machine can take over.

use std::time::Duration;

use runbook_host::LockCommand;
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::pod::PROGRAM_DIR;
use runbook_run::world::{JournalUpdate, KeptRun};
use serde_json::Value;

use crate::pod::{BackupJob, MAX_AGE, Pod, RestoreReceipt, ShellState};
use crate::real::apply::lock::{BrokenLock, LockTarget};
use crate::real::host_access::HostAccess;
use crate::real::world::RealWorld;

impl RealWorld {
    /// The member, if the run works on its claim.
    pub(crate) fn maintained(&self, host: &HostName) -> Option<&MemberSpec> {
        self.specs.get(host).filter(|spec| spec.has_maintenance_pod)
    }

    /// A CronJob's name and pod for the namespace of this host's pod. None if the host isn't a pod.
    ///
    /// # Errors
    /// If its pod can't be read.
    pub async fn backup_job(
        &self,
        host: &HostName,
        name: &str,
        make_spec: impl Fn(&str) -> Value,
    ) -> Result<Option<BackupJob>, HostError> {
        match self.state.access(host)? {
            HostAccess::Pod(pod) => Box::pin(pod.backup_job(name, make_spec)).await.map(Some),
            HostAccess::Shell(_) => Ok(None),
        }
    }

    /// The CronJobs that back up the cluster of this host's pod. Empty if the host isn't a pod.
    pub async fn backup_jobs(&self, host: &HostName) -> Vec<crate::BackupJobStatus> {
        match self.state.access(host) {
            Ok(HostAccess::Pod(pod)) => Box::pin(pod.backup_jobs()).await,
            Ok(HostAccess::Shell(_)) | Err(_) => Vec::new(),
        }
    }

    pub(crate) async fn probe_pod(
        &self,
        pod: &Pod,
        request: &ProbeRequest,
    ) -> Result<HostFacts, HostError> {
        let spec = self.specs.get(pod.host());
        let (facts, link) = tokio::join!(pod.probe(request, spec), pod.find_shell(MAX_AGE));
        let mut facts = facts?;
        if request.copies.is_some() {
            // The search replaces this.
            facts.copies.stops.push("its volumes can't be read".to_owned());
        }
        let Some(link) = link else { return Ok(facts) };
        let on_claim = ProbeRequest {
            files: request.files.clone(),
            unread_files: request.unread_files.clone(),
            dirs: request.dirs.clone(),
            disks: request.disks.clone(),
            tools: request.tools,
            bin_dirs: vec![PROGRAM_DIR.to_owned()],
            data_dirs: request.data_dirs.clone(),
            v2_store: request.v2_store.clone(),
            copies: request.copies.clone(),
            ..ProbeRequest::default()
        };
        let found = self.probe_by_shell(link, &on_claim).await;
        if let Some(own) = &mut facts.pod {
            own.has_shell = found.is_ok();
            let why = found.as_ref().err().map(ToString::to_string);
            own.unread.extend(why.map(|why| ("the claim", why)));
        }
        let Ok(found) = found else { return Ok(facts) };
        Ok(HostFacts {
            clock_offset_ms: found.clock_offset_ms,
            user: found.user,
            tools: found.tools,
            binaries: found.binaries,
            files: found.files,
            dirs: found.dirs,
            disks: found.disks,
            data_dirs: found.data_dirs,
            has_v2_keys: found.has_v2_keys,
            copies: found.copies,
            unreadable: found.unreadable,
            ..facts
        })
    }

    pub(crate) async fn lock_pod(
        &self,
        pod: &Pod,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        let was_held = pod.held_lock_before(&lock.run, journal.turn).await?;
        let answer = pod.take_lock(lock, journal).await;
        if answer.is_err() && !was_held {
            // The Lease may have been reserved, or the write may have arrived. The first error says more.
            let _ = pod.release_own_lock(lock, journal.turn).await;
        }
        let answer = answer?;
        let Some(spec) = self.maintained(pod.host()).filter(|_| answer.is_ok()) else {
            return Ok(answer);
        };
        let opened = async {
            pod.open_shell(spec, &lock.run).await?;
            self.take_lock(pod.host(), cluster, lock, journal).await
        };
        let answer = Box::pin(opened).await;
        if !matches!(answer, Ok(Ok(()))) && !was_held {
            // The first error says more.
            let _ = self.leave_claim(pod, ShellState::Unknown).await;
            let _ = pod.release_lock(&lock.run, journal.turn).await;
        }
        answer
    }

    pub(crate) async fn touch_pod(
        &self,
        pod: &Pod,
        target: LockTarget<'_>,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        let answer = pod.touch_lock(target.run, journal).await;
        if self.maintained(target.host).is_none() {
            return answer;
        }
        answer.and(self.change_lock(target, LockCommand::Touch, journal).await)
    }

    pub(crate) async fn unlock_pod(
        &self,
        pod: &Pod,
        target: LockTarget<'_>,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        if self.maintained(target.host).is_some()
            && pod.holds_lock(target.run, journal.turn).await?
        {
            // The next run removes a lock that stays on the claim. A run keeps its locks while the
            // outcome of any work is unknown.
            let released = self.change_lock(target, LockCommand::Release, journal);
            let state = match released.await {
                Ok(()) => ShellState::Idle,
                Err(_) => ShellState::Unknown,
            };
            self.leave_claim(pod, state).await?;
        }
        pod.release_lock(target.run, journal.turn).await
    }

    pub(crate) async fn break_pod_lock(
        &self,
        pod: &Pod,
        target: LockTarget<'_>,
        summary: &RunSummary,
        paths: &[String],
    ) -> Result<BrokenLock, HostError> {
        let mut broken = pod.break_lock(summary).await?;
        if broken.other.is_some() {
            return Ok(broken);
        }
        if pod.find_shell(Duration::ZERO).await.is_some() {
            broken.left = self.break_lock_by_shell(target, summary, paths).await?.left;
        }
        self.leave_claim(pod, ShellState::Unknown).await?;
        let facts = pod.probe(&ProbeRequest::default(), None).await.ok();
        let held = facts.and_then(|facts| facts.pod).filter(|pod| pod.held_by.is_some());
        broken.release_command = held.map(|pod| pod.release_command());
        Ok(broken)
    }

    /// Copies the receipt of a restore to the Lease, and deletes the maintenance pod. That pod stays
    /// with a held member, so that `status` can read the disk and the journal.
    async fn leave_claim(&self, pod: &Pod, state: ShellState) -> Result<(), HostError> {
        if let Some((spec, link)) = self.maintained(pod.host()).zip(pod.link()) {
            let request =
                ProbeRequest { data_dirs: vec![spec.data_dir.clone()], ..ProbeRequest::default() };
            let found = self.probe_by_shell(link, &request).await.ok();
            if let Some(dir) = found.and_then(|mut facts| facts.data_dirs.remove(&spec.data_dir)) {
                let receipt = dir.origin.map(|origin| RestoreReceipt {
                    data_dir: spec.data_dir.clone(),
                    origin,
                    restored_s: dir.restored_s,
                });
                pod.keep_receipt(receipt).await?;
            }
        }
        if pod.is_held().await? {
            return Ok(());
        }
        pod.close_shell(state).await
    }

    pub(crate) async fn kept_run_of_pod(
        &self,
        pod: &Pod,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        let mut journals = Vec::new();
        // A user who may not run programs in pods still sees the Lease.
        if pod.find_shell(MAX_AGE).await.is_some()
            && let Ok(on_claim) = self.read_run(pod.host(), cluster, run).await
        {
            journals = on_claim.journals;
        }
        pod.kept_run(run, journals).await
    }
}
