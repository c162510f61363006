//! What a new backup shows that the cluster has lost: writes, or the true content of old records.
//!
//! Only one routine backup fails for each loss, so that the next failure is news again. `status` goes
//! on reporting the loss. A safety backup never fails for one, because its run may be the cure. The
//! next routine backup fails in its place.

use std::collections::BTreeSet;

use runbook_text::command::KEYS;

use crate::backups::Backups;
use crate::listing::Purpose;
use crate::manifest::Manifest;

impl Manifest {
    /// The backup before this one, if the revisions that both have differ.
    pub(super) fn differs_from(&self) -> Option<&String> {
        self.content.as_ref()?.differs_from.as_ref()
    }

    fn lost_backups(&self) -> BTreeSet<&String> {
        let lost = self.notes.iter().flat_map(|notes| &notes.lost);
        lost.chain(self.differs_from()).collect()
    }

    /// One sentence for each earlier backup whose data this one lacks, except for those that
    /// `reported` lacks as well.
    pub fn describe_losses(&self, reported: Option<&Self>) -> Vec<String> {
        let known = reported.map(Self::lost_backups).unwrap_or_default();
        let diff = KEYS.with("diff");
        let describe = |earlier: &&String| {
            let what = if self.differs_from() == Some(earlier) {
                format!(
                    "old revisions differ from those in the backup {earlier}, so a database is corrupt, or was reset or restored by hand"
                )
            } else {
                format!("the cluster has lost data that is in the backup {earlier}")
            };
            format!(
                "{what}; `prune` keeps that backup until a restore, and {diff} compares the two"
            )
        };
        let lost = self.lost_backups();
        lost.difference(&known).map(describe).collect()
    }
}

impl Backups {
    /// The losses that a new backup shows, and that the routine backup before it didn't. If the store
    /// can't be read, that is all of them.
    pub fn new_losses(&self, new: &Manifest) -> Vec<String> {
        if new.lost_backups().is_empty() {
            return Vec::new();
        }
        let listing =
            self.names().and_then(|names| self.recent(&names, Purpose::Adding)).unwrap_or_default();
        let mut manifests = listing.backups.iter().map(|backup| &backup.manifest);
        let reported = manifests.find(|old| {
            let is_routine = old.notes.as_ref().is_none_or(|it| it.purpose.is_routine());
            is_routine && old.position() < new.position()
        });
        new.describe_losses(reported)
    }
}
