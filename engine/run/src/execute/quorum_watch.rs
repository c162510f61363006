//! Notices the end of an outage while the orders that start the members are still running. Such an
//! order can take seconds longer than its member, and the report would add them to the outage.
//! It also notices the one outage that begins and ends within an order that stops no member.

use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::plan::PlanItem;
use runbook_model::pod::JoinMethod;
use runbook_model::quorum::Quorum;
use tokio::task::JoinSet;

use super::Executor;
use super::orders::Task;

const LEADER_POLL_MS: u64 = 500;

/// Stops asking the members when it is dropped.
#[derive(Default)]
pub(super) struct QuorumWatch {
    /// Each task ends when its member has a leader.
    members: JoinSet<()>,
    seen: Quorum,
    /// A task ends when the only voter loses its leadership, after a second one was promoted.
    lost_leader: JoinSet<()>,
}

impl QuorumWatch {
    /// None if there is nothing left to wait for. It may be canceled and called again.
    pub(super) async fn changed(&mut self) -> Option<Quorum> {
        if self.lost_leader.join_next().await.is_some() {
            self.lost_leader = JoinSet::new();
            return Some(Quorum { voters: 2, ..Quorum::default() });
        }
        loop {
            self.members.join_next().await?.ok()?;
            self.seen.healthy += 1;
            self.seen.unknown = self.seen.voters.saturating_sub(self.seen.healthy);
            if self.seen.holds() {
                return Some(std::mem::take(self).seen);
            }
        }
    }
}

impl Executor {
    fn watch_single_voter(&self, tasks: &[Task]) -> JoinSet<()> {
        let mut watchers = JoinSet::new();
        let promotes_first = |task: &&Task| {
            task.order
                .actions
                .iter()
                .any(|action| action.join_method() == Some(JoinMethod::PromoteFirst))
        };
        let is_single = self.quorum.is_some_and(|quorum| quorum.voters == 1);
        let (true, Some(joining)) = (is_single, tasks.iter().find(promotes_first)) else {
            return watchers;
        };
        for spec in self.plan.members.values().filter(|spec| spec.host != joining.host) {
            let spec = spec.clone();
            let world = self.world.clone();
            watchers.spawn(async move {
                while !Box::pin(world.member(&spec, MemberQuery::default())).await.has_no_leader() {
                    world.sleep(LEADER_POLL_MS).await;
                }
            });
        }
        watchers
    }

    pub(super) fn watch_quorum(&self, tasks: &[Task]) -> QuorumWatch {
        let mut watch =
            QuorumWatch { lost_leader: self.watch_single_voter(tasks), ..QuorumWatch::default() };
        let has_outage = self.plan.items.contains(&PlanItem::OutageEnds);
        let lost = self.quorum.filter(|quorum| has_outage && quorum.is_lost());
        let Some((lost, pause_ms)) = lost.zip(self.world.quorum_poll_ms()) else {
            return watch;
        };
        watch.seen.voters = lost.voters;
        let starting = tasks.iter().filter(|task| {
            let change = self.plan.member_change(&task.host, task.order.actions.iter());
            change.is_some_and(|change| change.runs_afterwards && change.stops_at.is_none())
        });
        for spec in starting.filter_map(|task| self.plan.members.get(&task.host).cloned()) {
            let world = self.world.clone();
            let query = MemberQuery { timeout_ms: MEMBER_TIMEOUT_MS, ..MemberQuery::default() };
            watch.members.spawn(async move {
                loop {
                    world.sleep(pause_ms).await;
                    let probe = Box::pin(world.member(&spec, query)).await;
                    if matches!(probe, MemberProbe::Serving(status) if status.leader != 0 && !status.is_learner) {
                        return;
                    }
                }
            });
        }
        watch
    }
}
