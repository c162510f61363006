//! Whether a later backup has everything that an earlier one has. After a loss of data, it doesn't.

use runbook_model::data::{DataCopy, Gap};
use runbook_model::snapshot::KnownBackup;
use runbook_snapshot::KeyHistory;

use crate::backup::Backup;
use crate::backups::Backups;
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::plain_snapshot::PlainSnapshot;
use crate::store::Store;
use crate::timeline::Timeline;
use crate::witnesses::Witnesses;

/// `prune` compares larger snapshots by their manifests alone.
const UNPACKED_BYTES: u64 = 64 << 20;
/// A plan reads one backup of each, perhaps during an outage.
const NAMED_TIMELINES: usize = 4;

impl Manifest {
    pub fn known(&self) -> KnownBackup {
        KnownBackup {
            id: self.id(),
            cas: self.cas.clone(),
            revision: self.revision,
            cluster_id: u64::from_str_radix(&self.cluster_id, 16).unwrap_or(0),
            size: self.size,
            taken_s: self.taken_at().map(jiff::Timestamp::as_second),
            position: self.position(),
            was_restored: self.was_restored,
            ..KnownBackup::default()
        }
    }
}

impl Backup {
    /// False if it may be sound.
    fn is_damaged(&self, keys: &BackupKeys) -> bool {
        matches!(self.verify(keys), Err(BackupError::Unusable(found)) if found.doubt.is_none())
    }

    pub fn known(&self) -> KnownBackup {
        KnownBackup {
            id: self.id.clone(),
            path: self.path.display().to_string(),
            ..self.manifest.known()
        }
    }
}

/// None if `later` has everything, or if a restore in between has given up the rest.
fn gap(later: &KnownBackup, earlier: &KnownBackup) -> Option<Gap> {
    let gap = Gap::between(&DataCopy::of_backup(later), &DataCopy::of_backup(earlier));
    gap.filter(|gap| gap.needs_consent)
}

fn highest_lost<'a>(
    backups: impl Iterator<Item = &'a Backup>,
    manifest: &Manifest,
) -> Option<&'a Backup> {
    let later = manifest.known();
    let earlier = backups.filter(|other| {
        other.manifest.position() < later.position
            && gap(&later, &other.manifest.known()).is_some_and(|gap| !gap.is_unknown())
    });
    earlier.max_by_key(|other| other.manifest.revision)
}

impl Listing {
    /// The backups that a restore may leave behind, by their manifests alone: the ones that a recovery
    /// considers, and the last one of each recent timeline.
    pub fn into_named(self, keys: &BackupKeys) -> Vec<KnownBackup> {
        let own: Vec<_> = self.backups.iter().collect();
        let end = |timeline: &Timeline<'_>| KnownBackup {
            ends_timeline: true,
            ..timeline.last().known()
        };
        let mut ends: Vec<_> = Timeline::split(&own, |_, _| false)
            .iter()
            .take(NAMED_TIMELINES)
            .map(end)
            .collect();
        let compared = self.into_compared(keys, |_| false);
        ends.retain(|end| compared.iter().all(|known| known.id != end.id));
        [compared, ends].concat()
    }

    /// The earlier backup with the highest revision, if the manifests show that this one lacks some
    /// of its writes.
    pub fn fell_from(&self, manifest: &Manifest) -> Option<&Backup> {
        highest_lost(self.backups.iter().rev(), manifest)
    }

    /// Like [`Self::fell_from`], but also considers machines that may have had this cluster before.
    pub(crate) fn may_have_fallen_from(&self, manifest: &Manifest) -> Option<&Backup> {
        let earlier = self
            .others
            .iter()
            .filter(|other| self.ownership.maybe_earlier.contains(&other.id));
        self.fell_from(manifest)
            .or_else(|| highest_lost(earlier, manifest))
    }

    /// The backups that a recovery has to consider: the latest one, and the one that it fell from.
    /// Those that are `worth_verifying` are passed over if they are damaged.
    pub fn into_compared(
        mut self,
        keys: &BackupKeys,
        worth_verifying: impl Fn(&Manifest) -> bool,
    ) -> Vec<KnownBackup> {
        let mut is_suspect = false;
        while let Some(latest) = self.backups.first() {
            let both: Vec<_> = [latest]
                .into_iter()
                .chain(self.fell_from(&latest.manifest))
                .collect();
            is_suspect |= both.len() > 1;
            let Some(damaged) = both
                .iter()
                .find(|b| worth_verifying(&b.manifest) && b.is_damaged(keys))
            else {
                let known = |backup: &&Backup| KnownBackup {
                    is_latest: !is_suspect,
                    ..backup.known()
                };
                return both.iter().map(known).collect();
            };
            let id = damaged.id.clone();
            self.backups.retain(|backup| backup.id != id);
        }
        Vec::new()
    }
}

impl Backups {
    /// Whether the keys fail to show that the next undamaged backup continues `earlier`. `later` starts
    /// with the newest. Only backups of earlier releases need this: they have no timeline.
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
        read(later, Some(&before)).map(|(_, continues)| continues)
    }
}
