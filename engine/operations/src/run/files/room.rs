//! Checks that the old values in a run's safety backup still fit into the cluster.

use std::time::Duration;

use runbook_model::action::Action;
use runbook_model::advice::command::UNLOCK;
use runbook_model::plan::Plan;
use runbook_run::undo_actions;
use tokio::time::Instant;

use super::RunFiles;
use crate::context::{Failure, exit};

impl RunFiles<'_> {
    /// The undo checks this, too. But an undo that fails keeps the cluster's lock, which blocks the
    /// runs that make room.
    pub(super) async fn check_room_for_undo(&self, plan: &Plan) -> Result<(), Failure> {
        for step in plan.steps().filter(|_| self.is_undone) {
            let deadline = Instant::now() + Duration::from_millis(step.timeout_ms);
            let work = step.work.iter();
            let actions: Vec<_> =
                work.flat_map(|work| undo_actions(plan, step, &work.host, self.state)).collect();
            for action in actions {
                if let Action::RestoreKeys { restore, .. } = action
                    && restore.needs_backup()
                    && let Err(no_room) =
                        Box::pin(self.hosts.world.check_room_for_undo(&restore, deadline)).await
                {
                    let why = format!("the old values can't be put back: {}", no_room.why);
                    let help =
                        format!("{}{}. Nothing was changed", self.unlock_first(plan), no_room.help);
                    return Err(Failure::with_message(exit::REFUSED, why, help));
                }
            }
        }
        Ok(())
    }

    fn unlock_first(&self, plan: &Plan) -> String {
        match self.state.locked.is_empty() {
            true => String::new(),
            false => format!("release the run's lock with {}, then ", UNLOCK.with(&plan.run)),
        }
    }
}
