//! Observes the cluster: for guards, and once more at the end of the run.

use std::time::Duration;

use runbook_model::event::Event;
use runbook_model::guard::{Guard, all_queried, needs};
use runbook_model::plan::PlannedGuard;
use runbook_model::quorum::Quorum;
use runbook_model::view::{Needs, View};
use tokio::time::Instant;

use super::{Executor, RunError};
use crate::observe::{observe, observe_guards};
use crate::stop::Stop;
use crate::world::World;

/// How long members that just started or lost their leader may take to elect one, before the final
/// quorum is recorded.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);
const ELECTION_POLL_MS: u64 = 200;

impl<W: World> Executor<W> {
    /// A fresh view for guards; none: the operator wants to stop.
    pub(super) async fn fresh_view(
        &mut self,
        guards: &[&PlannedGuard],
        more: Needs,
    ) -> Result<Option<View>, RunError> {
        let mut stop = self.options.stop.clone();
        let specs = &self.plan.members;
        let view = tokio::select! {
            view = observe_guards(&self.world, guards, more, specs, self.options.forks) => view,
            () = stop.at_least(Stop::Finish) => {
                self.stop_requested()?;
                return Ok(None);
            }
        };
        if !specs.is_empty() && all_queried(&view) {
            self.record_quorum(view.quorum())?;
        }
        Ok(Some(view))
    }

    fn record_quorum(&mut self, quorum: Quorum) -> Result<(), RunError> {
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
        let members = specs.keys().cloned().collect();
        let mut needs = needs(&Guard::QuorumLost { members }, &specs);
        // Only the hosts of members that don't answer are asked.
        needs.hosts.clear();
        let since = Instant::now();
        let mut stop = self.options.stop.clone();
        let observe_until_settled = async {
            loop {
                let view = observe(&self.world, &needs, &specs, self.options.forks).await;
                let electing = view.cluster.serving().any(|(_, status)| status.leader == 0);
                if !electing || since.elapsed() >= ELECTION_TIMEOUT {
                    return view;
                }
                self.world.sleep(ELECTION_POLL_MS).await;
            }
        };
        let view = tokio::select! {
            view = observe_until_settled => view,
            () = stop.at_least(Stop::Now) => View {
                specs: specs.clone(),
                ..View::default()
            },
        };
        self.record_quorum(view.quorum())
    }
}
