//! What only the manifests of earlier releases need. Those of 0.3 have no notes, those before it no
//! timeline, and those of the first release no machines.

use runbook_snapshot::KeyHistory;

use super::lines::{Line, shares};
use super::witnesses::{Continuity, Witnesses};
use crate::backup::Backup;
use crate::backups::Backups;
use crate::manifest::Manifest;
use crate::plain_snapshot::PlainSnapshot;
use crate::store::Store;

/// `prune` compares larger snapshots by their manifests alone.
const UNPACKED_BYTES: u64 = 64 << 20;

/// Releases without notes put this into the ID of every run that restored keys.
const KEY_RESTORE_MARK: &str = "-restore-keys";

/// Adds backups without machines by their cluster id, or else by their addresses.
pub(super) fn add_by_address<'a>(lines: &mut Vec<Line<'a>>, old: Vec<&'a Backup>) {
    for backup in old.into_iter().rev() {
        let old = &backup.manifest;
        let by_id = lines.iter().position(|line| line.has(|m| m.cluster_id == old.cluster_id));
        let by_address = || {
            lines
                .iter()
                .position(|line| line.has(|m| old.hosts.is_empty() || shares(&m.hosts, &old.hosts)))
        };
        match by_id.or_else(by_address) {
            Some(at) => lines[at].backups.push(backup),
            None => lines.push(Line::without_machines(backup)),
        }
    }
}

/// Without a timeline, a manifest doesn't say which snapshot was restored.
pub(super) fn may_be_restored_from(later: &Manifest, earlier: &Manifest) -> bool {
    later.was_restored && earlier.is_of_inventory(later.inventory.as_deref())
}

/// Without notes, a manifest doesn't say why its timeline began.
pub(super) fn contradicts(later: &Manifest, earlier: &Manifest) -> bool {
    let both = later.timeline.as_ref().zip(earlier.timeline.as_ref());
    later.notes.is_none()
        && both.is_some_and(|(later, earlier)| later.witnesses.lack_key_of(&earlier.witnesses))
}

/// Without notes, only the run's id shows what a backup is for.
pub(crate) fn is_of_key_restore(manifest: &Manifest) -> bool {
    manifest.run.rsplit_once('-').is_some_and(|(start, _random)| start.ends_with(KEY_RESTORE_MARK))
}

impl Backups {
    /// Whether the keys fail to show that the next undamaged backup continues `earlier`. `later` starts
    /// with the newest.
    pub(crate) fn lacks_content(&self, later: &[&Backup], earlier: &Backup) -> bool {
        let is_useless =
            |b: &Backup| self.is_cheap_to_read(b.manifest.size) && b.is_damaged(self.keys());
        let next = later.iter().rfind(|b| !is_useless(b));
        next.and_then(|next| self.continues(next, earlier)) == Some(false)
    }

    const fn is_cheap_to_read(&self, size: u64) -> bool {
        matches!(self.store(), Store::Directory(_)) && size <= UNPACKED_BYTES
    }

    /// An emptied cluster keeps its id, and a small one soon passes its old revision. Only the keys
    /// show that. None if they aren't cheap to read.
    fn continues(&self, later: &Backup, earlier: &Backup) -> Option<bool> {
        if !self.is_cheap_to_read(later.manifest.size.max(earlier.manifest.size)) {
            return None;
        }
        let keys = self.keys().without_asking();
        let read = |backup: &Backup, before: Option<&Witnesses>| {
            let plain = PlainSnapshot::open(&backup.path, &keys).ok()?;
            Witnesses::read(&KeyHistory::open(plain.path()).ok()?, before, false).ok()
        };
        let (before, _) = read(earlier, None)?;
        read(later, Some(&before)).map(|(_, found)| found == Continuity::Shown)
    }
}
