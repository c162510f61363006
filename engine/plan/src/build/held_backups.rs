//! Adds the step that stores the backup of a run that cures an outage. After a rebuild, it comes as soon
//! as the new cluster serves, because that has only one member for a while. Otherwise, it comes last.
//!
//! Until then, the backup waits in a private file on the control node, because the store may depend
//! on the cluster that is down. This applies to any runbook that saves a backup with `save-snapshot
//! to NAME from disk`, uploads the same `NAME`, and restores a data directory.

use std::path::Path;

use runbook_model::action::Action;
use runbook_model::backup_name::PendingBackup;
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, OnUnreachable, PlanItem, PlanStep, PlannedAction, Strategy};
use runbook_model::step_role::StepRole;

use super::PlanBuilder;
use crate::verbs::changes;

/// A held backup that no step stores yet.
struct Unstored<'p> {
    /// The step that saves it.
    save: &'p PlanStep,
    path: &'p str,
    /// The host that was last restored from it, or else the one that it comes from.
    host: &'p HostName,
    is_restored: bool,
}

impl PlanBuilder<'_> {
    pub(super) fn store_backups_once_serving(&mut self) {
        if !self.is_beside_work && self.prediction.view.quorum().holds() {
            self.store_backups(|backup| backup.is_restored);
        }
    }

    /// For a run that leaves the cluster stopped, or skips its restore.
    pub(super) fn store_remaining_backups(&mut self) {
        self.store_backups(|_| true);
    }

    fn store_backups(&mut self, is_due: impl Fn(&Unstored<'_>) -> bool) {
        if !self.tally.has_held_backup {
            return;
        }
        let due = unstored(self.earlier_steps()).into_iter().filter(is_due);
        let steps: Vec<_> = due.map(|backup| self.storing_step(&backup)).collect();
        for step in steps {
            self.step_count += 1;
            let number = self.step_count;
            let step = PlanStep { number, ..step };
            self.tally.add(&step);
            self.items.push(PlanItem::Step(Box::new(step)));
        }
    }

    fn storing_step(&self, backup: &Unstored<'_>) -> PlanStep {
        let path = Path::new(backup.path);
        let store = PendingBackup::parse(path).map_or(path, |pending| pending.store);
        let action = PlannedAction {
            action: Action::StoreBackup { dest: backup.path.to_owned() },
            summary: format!("store the snapshot as a new backup in {}", store.display()),
            change: changes("absent -> compressed; only warns if that fails"),
            undo: Vec::new(),
            place: backup.save.place,
        };
        PlanStep {
            title: "Store the backup".to_owned(),
            strategy: Strategy::Parallel,
            leader_last: false,
            on_unreachable: OnUnreachable::Fail,
            undo_on_failure: false,
            role: StepRole::default(),
            requires: Vec::new(),
            ensures: Vec::new(),
            work: vec![HostWork { host: backup.host.clone(), actions: vec![action] }],
            quorum_after: self.prediction.view.quorum(),
            ..backup.save.clone()
        }
    }
}

fn unstored<'p>(steps: impl Iterator<Item = &'p PlanStep>) -> Vec<Unstored<'p>> {
    let mut backups: Vec<Unstored<'p>> = Vec::new();
    for step in steps {
        for HostWork { host, actions } in &step.work {
            for planned in actions {
                if let Action::SaveSnapshot { dest, is_held: true, .. } = &planned.action {
                    backups.push(Unstored { save: step, path: dest, host, is_restored: false });
                } else if let Action::StoreBackup { dest } = &planned.action {
                    backups.retain(|backup| backup.path != dest);
                } else if let Action::RestoreDataDir { .. } = &planned.action {
                    for backup in &mut backups {
                        backup.host = host;
                        backup.is_restored = true;
                    }
                }
            }
        }
    }
    backups
}
