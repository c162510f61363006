//! Checks the places on the control node where a run saves backups and downloads.

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::snapshot_name::{Location, SnapshotName};

use super::PlanBuilder;
use crate::request::BackupProblem;

impl PlanBuilder<'_> {
    /// Says which directory an action creates. Returns why it can't write its file, if it can't.
    pub(super) fn check_destination(
        &mut self,
        host: &HostName,
        action: &Action,
    ) -> Option<BackupProblem> {
        let (Action::Download { dest, .. } | Action::SaveSnapshot { dest, .. }) = action else {
            return None;
        };
        let name = SnapshotName::from(dest.as_str());
        if !matches!(name.location(), Location::Local | Location::Pending) {
            return None;
        }
        let files = self.prepared.request.files;
        let is_held = matches!(action, Action::SaveSnapshot { is_held: true, .. });
        if is_held && let Some(BackupProblem { why, help }) = files.obstacle_to_storing() {
            self.warn(format!(
                "if the store can't take the backup after the recovery, it waits on the control node until the next backup: {why}; {help}"
            ));
            return None;
        }
        match files.check_creatable(dest) {
            Ok(Some(dir)) => {
                let text = format!("the run creates the directory {dir} on the control node");
                // A backup may be meant for a share that isn't mounted. A new store is the usual case.
                let is_backup = matches!(action, Action::SaveSnapshot { .. });
                if is_backup && matches!(name.location(), Location::Local) {
                    self.warn(text);
                } else {
                    self.explain(text);
                }
            }
            Ok(None) => {}
            Err(problem) => return Some(problem),
        }

        // Any other backup finds out about a full disk by itself, and does no harm if it fails.
        if !matches!(action, Action::SaveSnapshot { .. }) || !self.has_stopped_cluster() {
            return None;
        }
        let size = self.observed.usable_data(host)?.database.size;
        files.check_room_for_snapshot(dest, size).err()
    }

    /// Whether earlier steps take down a cluster that serves now.
    pub(super) fn has_stopped_cluster(&self) -> bool {
        self.observed.quorum().holds() && !self.prediction.view.quorum().holds()
    }
}
