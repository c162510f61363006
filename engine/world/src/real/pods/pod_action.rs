//! Carries out the action that stops or starts a member's pod.

use std::time::Duration;

use runbook_host::PartKey;
use runbook_model::action::{Action, Outcome, ServiceState};
use runbook_model::facts::HostError;
use runbook_model::host::MemberSpec;
use runbook_model::pod::KubectlFault;
use runbook_model::stored::DiskQuery;
use runbook_run::world::{JournalUpdate, Order, Progress};
use tokio::time::Instant;

use crate::pod::Pod;
use crate::real::apply::control_host::failed;
use crate::real::apply::orders::OrderExecutor;
use crate::real::host_access::HostAccess;

impl OrderExecutor<'_> {
    /// Starts the maintenance pod again if it was lost, or if the member has moved to another node.
    pub(crate) async fn follow_pod(&self) -> Result<(), HostError> {
        match (self.world.state.access(self.host), self.world.maintained(self.host)) {
            (Ok(HostAccess::Pod(pod)), Some(spec)) => {
                // Its preparation would remove the lock of a later run from the claim.
                let Order { run, journal, .. } = self.order;
                pod.touch_lock(run, journal).await?;
                if pod.open_shell(spec, run).await? {
                    self.lock_new_shell(pod).await?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Without a PVC, the lock in a maintenance pod is lost with that pod. The Lease still has it.
    async fn lock_new_shell(&self, pod: &Pod) -> Result<(), HostError> {
        let Some(lock) = pod.lock_of(&self.order.run).await? else {
            return Ok(());
        };
        let only_turn = JournalUpdate { turn: self.order.journal.turn, ..JournalUpdate::default() };
        let cluster = &self.order.cluster;
        let answer = self.world.take_lock(self.host, cluster, &lock, &only_turn);
        answer
            .await?
            .map_err(|holder| HostError::Fenced { host: self.host.clone(), lock: Some(holder) })
    }

    /// `Err` means that nothing was started.
    pub(crate) async fn change_pod(&self, key: &PartKey, at: usize) -> Result<Outcome, HostError> {
        let HostAccess::Pod(pod) = self.world.state.access(self.host)? else {
            return Ok(failed("the host isn't a pod".to_owned()));
        };
        self.check_lock().await?;
        let _ = self.progress.send(Progress::Started(at));
        let changed = self.reach_state(pod, key, at).await;
        Ok(changed.unwrap_or_else(|error| failed(error.to_string())))
    }

    /// None if the claim has no write-ahead log that says so.
    async fn member_id_on_claim(&self, spec: &MemberSpec) -> Result<Option<u64>, HostError> {
        let stored = Box::pin(self.world.read_disk(spec, DiskQuery::Entries(0, 1))).await;
        let stored = stored.map_err(|error| HostError::Kubectl {
            host: self.host.clone(),
            fault: KubectlFault::MaintenancePod,
            detail: format!("its PVC can't be read: {error}"),
        })?;
        Ok(stored.log.map(|log| log.member_id).filter(|id| *id != 0))
    }

    async fn reach_state(&self, pod: &Pod, key: &PartKey, at: usize) -> Result<Outcome, HostError> {
        // INVARIANT: `parts` only makes such a part of this action.
        let Action::Pod { state, join, wait_s, .. } = &self.order.actions[at] else {
            unreachable!("not a pod")
        };
        let deadline = match wait_s {
            0 => self.deadline.at(),
            _ => self.deadline.at().min(Instant::now() + Duration::from_secs(*wait_s)),
        };
        let spec = self.world.maintained(self.host);
        let is_restart = *state == ServiceState::Restarted;
        if let Some(spec) = spec.filter(|_| is_restart || *state == ServiceState::Stopped) {
            let is_blocked = pod.block_hook(spec).await?;
            // The next pod must wait until the block is gone, because its scripts don't expect one.
            if is_blocked && is_restart {
                pod.hold(&self.order.run, deadline).await?;
            }
        }
        if *state == ServiceState::Stopped {
            let changed = pod.hold(&self.order.run, deadline).await?;
            return Ok(Outcome::Done { changed });
        }
        // A pod that isn't held has been released by an earlier attempt, after its join.
        if let Some(join) = join
            && pod.is_held().await?
        {
            let outcome = self.join_before_start(pod, join.method, key, at).await?;
            if !matches!(outcome, Outcome::Done { .. }) {
                pod.lend_labels(false).await?;
                return Ok(outcome);
            }
        }
        // With these labels, the member's anti-affinity would keep it off its node.
        pod.lend_labels(false).await?;
        let is_held = pod.is_held().await?;
        if let Some(spec) = spec.filter(|_| is_held) {
            pod.renew_notes(spec, self.member_id_on_claim(spec).await?).await?;
        }
        // An undo releases the pods in reverse order, so the next pod may not be created yet.
        let is_deferred = self.order.undo && pod.waits_for_earlier_pod().await?;
        let changed = pod.release(is_restart, deadline).await?;
        if is_deferred {
            return Ok(Outcome::Done { changed });
        }
        pod.await_node(deadline).await?;
        self.follow_pod().await?;
        // An interrupted stop may have blocked the hook of a pod that still runs.
        if let Some(spec) = spec.filter(|_| !is_held) {
            pod.renew_notes(spec, None).await?;
        }
        if *wait_s > 0 {
            // A join counts the exits itself. A pod without data even has to exit, until the join
            // has added its member.
            if join.is_some() {
                pod.await_first_attempt(deadline).await?;
            } else {
                pod.await_start(deadline).await?;
            }
        }
        match join {
            Some(join) => self.join_after_start(pod, join.method, at, deadline).await,
            None => Ok(Outcome::Done { changed }),
        }
    }
}
