//! Observes the cluster: for guards, and once more at the end of the run.

use std::sync::Arc;
use std::time::Duration;

use runbook_model::event::Event;
use runbook_model::guard::{Guard, all_queried, needs};
use runbook_model::plan::PlannedGuard;
use runbook_model::quorum::Quorum;
use runbook_model::silence::quorum_if_all_down;
use runbook_model::stored::DiskReading;
use runbook_model::view::{Needs, View};
use runbook_model::votes::VoteReading;
use tokio::time::Instant;

use super::last_view::LastView;
use super::{Executor, RunError};
use crate::observe::{observe, observe_guards};
use crate::stop::Stop;

/// How long members that just started or lost their leader may take to elect one, before the final
/// quorum is recorded.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
/// After an undo has opened a blocked path, the members' connections still wait for TCP to try again.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const ELECTION_POLL_MS: u64 = 200;

impl Executor {
    /// A fresh view for guards; none: the operator wants to stop.
    pub(super) async fn fresh_view(
        &mut self,
        guards: &[&PlannedGuard],
        mut asked: Needs,
    ) -> Result<Option<Arc<View>>, RunError> {
        self.last_view = None;
        let mut stop = self.options.stop.clone();
        let specs = &self.plan.members;
        let more = asked.clone();
        let view = tokio::select! {
            view = observe_guards(&self.world, guards, more, specs, self.options.forks) => view,
            () = stop.at_least(Stop::Finish) => {
                self.stop_requested()?;
                return Ok(None);
            }
        };
        let quorum = match !specs.is_empty() && all_queried(&view) {
            true => Some(view.quorum()),
            false => quorum_if_all_down(&view),
        };
        if let Some(quorum) = quorum {
            self.record_quorum(quorum)?;
        }
        self.note_alarms(&view);
        let view = Arc::new(view);
        let passive = guards.iter().map(|guard| self.passive_needs(guard));
        // A program or a write test may have taken long since the view was made.
        if let Some(all) = passive.collect::<Option<Vec<_>>>() {
            all.into_iter().for_each(|needs| asked.merge(needs));
            let needs = asked;
            let view = view.clone();
            self.last_view = Some(LastView { needs, view });
        }
        Ok(Some(view))
    }

    pub(super) fn record_quorum(&mut self, quorum: Quorum) -> Result<(), RunError> {
        if self.quorum.replace(quorum) != Some(quorum) {
            self.record(vec![Event::QuorumSeen { quorum }])?;
        }
        Ok(())
    }

    /// Records the cluster's quorum after the last change, however the run ended.
    pub(super) async fn record_final_quorum(&mut self) -> Result<(), RunError> {
        let specs = self.plan.members.clone();
        if specs.is_empty() {
            return Ok(());
        }
        if let Some(quorum) = self.checks.at_end {
            return self.record_quorum(quorum);
        }
        let members = specs.keys().cloned().collect();
        let guard = Guard::QuorumLost { members, ignores_unlisted: false };
        let mut needs = needs(&guard, &specs);
        // Only the hosts of members that don't answer are asked.
        needs.hosts.clear();
        needs.disks = DiskReading::None;
        needs.votes = VoteReading::Cached;
        // If the cluster had no quorum and no step brings it back, no election can succeed.
        let may_elect = self.plan.quorum_before.holds()
            || self.plan.steps().any(|step| step.quorum_after.holds());
        let is_electing =
            |view: &View| may_elect && view.cluster.serving().any(|(_, s)| s.leader == 0);
        let is_expected_back =
            self.state.rollback.is_some() && self.plan.quorum_before.healthy == specs.len();
        let since = Instant::now();
        let mut stop = self.options.stop.clone();
        let mut last = self.last_view(&needs);
        let observe_until_settled = async {
            loop {
                let view = match last.take() {
                    Some(view) => view,
                    None => {
                        Arc::new(observe(&self.world, &needs, &specs, self.options.forks).await)
                    }
                };
                let all_run = view.cluster.serving().count() == specs.len();
                let limit =
                    if is_expected_back && all_run { RECONNECT_TIMEOUT } else { ELECTION_TIMEOUT };
                if !is_electing(&view) || since.elapsed() >= limit {
                    return self.proven_quorum(&view).await.0;
                }
                self.world.sleep(ELECTION_POLL_MS).await;
            }
        };
        let quorum = tokio::select! {
            quorum = observe_until_settled => quorum,
            () = stop.at_least(Stop::Now) => View { specs: specs.clone(), ..View::default() }.quorum(),
        };
        self.record_quorum(quorum)
    }
}
