//! Lets a member in a pod join its cluster, by each [`JoinMethod`].

use std::time::Duration;

use runbook_host::PartKey;
use runbook_model::action::{Action, Outcome};
use runbook_model::advice::command::STATUS;
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::facts::HostError;
use runbook_model::pod::{JoinMethod, START_TIME_S};
use runbook_run::world::Observe as _;
use runbook_run::{ChangeTarget, promote_unreachable};
use tokio::time::{Instant, sleep};

use crate::pod::Pod;
use crate::real::apply::control_host::failed;
use crate::real::apply::orders::OrderExecutor;

const POLL: Duration = Duration::from_millis(500);
/// With the kubelet's pauses, this many attempts take over two minutes.
const MOST_EXITS: u64 = 6;
/// A member that already has its data has nothing to wait for.
const MOST_EXITS_WITH_DATA: u64 = 3;
const DONE: Outcome = Outcome::Done { changed: true };

impl OrderExecutor<'_> {
    /// The part of the join while the member's pod is held.
    pub(crate) async fn join_before_start(
        &self,
        pod: &Pod,
        method: JoinMethod,
        key: &PartKey,
        at: usize,
    ) -> Result<Outcome, HostError> {
        if method == JoinMethod::InOwnPod {
            return Ok(DONE);
        }
        pod.lend_labels(true).await?;
        let mut joining = Box::pin(async {
            let mut outcomes = self.run_detached(key, at..at + 1, &[]).await?;
            Ok::<_, HostError>(outcomes.pop().unwrap_or(DONE))
        });
        if method == JoinMethod::StartFirst {
            return joining.await;
        }
        let mut promoting = Box::pin(self.promote_now(at));
        tokio::select! {
            // etcd has failed, or an earlier attempt has already fetched the data.
            joined = &mut joining => match joined? {
                Outcome::Done { .. } => Ok(promoting.await),
                failure => Ok(failure),
            },
            promoted = &mut promoting => {
                pod.end_join().await?;
                match joining.await? {
                    Outcome::Done { .. } => Ok(promoted),
                    failure => Ok(failure),
                }
            }
        }
    }

    /// The part of the join once the member's own container runs.
    pub(crate) async fn join_after_start(
        &self,
        pod: &Pod,
        method: JoinMethod,
        at: usize,
        deadline: Instant,
    ) -> Result<Outcome, HostError> {
        let most_exits = match method {
            JoinMethod::StartFirst | JoinMethod::PromoteFirst => MOST_EXITS_WITH_DATA,
            JoinMethod::InOwnPod => {
                let limit = Instant::now() + Duration::from_secs(START_TIME_S.unsigned_abs());
                self.await_member(pod, 1, limit).await?;
                let mut changes = self.later_changes(at);
                if let Some((target, add)) =
                    changes.find(|(_, change)| matches!(change, ClusterChange::AddMember { .. }))
                    && let Err(error) = self.world.change_cluster(target, add).await
                {
                    return Ok(error.into());
                }
                MOST_EXITS
            }
        };
        if self.await_member(pod, most_exits, deadline).await? {
            return Ok(DONE);
        }
        Ok(failed(format!("its pod doesn't serve after the join; {STATUS} shows its log")))
    }

    /// The order's changes of the cluster after this action. Each of them can be repeated.
    fn later_changes(&self, at: usize) -> impl Iterator<Item = (ChangeTarget<'_>, &ClusterChange)> {
        self.order.actions[at..].iter().filter_map(|action| {
            let Action::ChangeCluster { change, cluster_id, through } = action else {
                return None;
            };
            Some((
                ChangeTarget { id: cluster_id.as_deref(), through, deadline: self.deadline.at() },
                change,
            ))
        })
    }

    async fn promote_now(&self, at: usize) -> Outcome {
        let changes: Vec<_> = self.later_changes(at).collect();
        for (target, change) in changes {
            let ClusterChange::PromoteMember { member, peer_urls, .. } = change else {
                continue;
            };
            if self.is_listed_as_voter(target, peer_urls).await {
                return DONE;
            }
            let promoted =
                promote_unreachable(&self.world.cluster_api(), target, member, peer_urls).await;
            return promoted.map_or_else(Outcome::from, |()| DONE);
        }
        DONE
    }

    /// After an interrupted attempt, the cluster may have no leader until this member starts. The
    /// step's own promotion checks the vote afterward.
    async fn is_listed_as_voter(&self, target: ChangeTarget<'_>, peer_urls: &[String]) -> bool {
        let Some(spec) = target.through.first().and_then(|host| self.world.specs.get(host)) else {
            return false;
        };
        let MemberProbe::Serving(status) =
            Box::pin(self.world.member(spec, MemberQuery::default())).await
        else {
            return false;
        };
        status
            .members
            .iter()
            .flatten()
            .any(|member| member.peer_urls == peer_urls && !member.is_learner)
    }

    /// Returns whether the member has a leader before its container has ended `most_exits` times.
    async fn await_member(
        &self,
        pod: &Pod,
        most_exits: u64,
        deadline: Instant,
    ) -> Result<bool, HostError> {
        let Some(spec) = self.world.specs.get(self.host) else {
            return Ok(false);
        };
        while Instant::now() < deadline {
            let probe = Box::pin(self.world.member(spec, MemberQuery::default())).await;
            if matches!(probe, MemberProbe::Serving(status) if status.leader != 0) {
                return Ok(true);
            }
            if pod.exits().await? >= most_exits {
                break;
            }
            sleep(POLL).await;
        }
        Ok(false)
    }
}
