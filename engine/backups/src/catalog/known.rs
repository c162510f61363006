//! The backups that a plan or a diagnosis compares with the cluster.

use jiff::Timestamp;
use runbook_model::snapshot::KnownBackup;

use crate::backup::Backup;
use crate::error::BackupError;
use crate::history::timeline::Timeline;
use crate::keys::BackupKeys;
use crate::listing::Listing;
use crate::manifest::Manifest;

/// A plan reads one backup of each, perhaps during an outage.
const NAMED_TIMELINES: usize = 4;

impl Manifest {
    pub fn known(&self) -> KnownBackup {
        KnownBackup {
            id: self.id(),
            cas: self.cas.clone(),
            has_node_keys: self.has_node_keys(),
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
    pub(crate) fn is_damaged(&self, keys: &BackupKeys) -> bool {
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

impl Listing {
    /// The backups that a restore may leave behind, by their manifests alone: the ones that a recovery
    /// considers, and the last one of each recent timeline.
    pub fn into_named(self, keys: &BackupKeys) -> Vec<KnownBackup> {
        let own: Vec<_> = self.backups.iter().collect();
        let timelines = Timeline::split(&own, |_, _| false);
        let end = |(at, timeline): (usize, &Timeline<'_>)| KnownBackup {
            ends_timeline: true,
            is_in_doubt: at > 0
                && !timelines[at - 1].first().manifest.is_restored_since(&timeline.last().manifest),
            ..timeline.last().known()
        };
        let mut ends: Vec<_> =
            timelines.iter().take(NAMED_TIMELINES).enumerate().map(end).collect();
        let compared = self.into_compared(keys, |_| false);
        ends.retain(|end| compared.iter().all(|known| known.id != end.id));
        [compared, ends].concat()
    }

    /// The earlier backup with the highest revision, if the manifests show that this one lacks some
    /// of its writes.
    pub fn fell_from(&self, manifest: &Manifest) -> Option<&Backup> {
        self.history.fell_from(manifest, &self.backups)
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
            let both: Vec<_> =
                [latest].into_iter().chain(self.fell_from(&latest.manifest)).collect();
            is_suspect |= both.len() > 1;
            let Some(damaged) =
                both.iter().find(|b| worth_verifying(&b.manifest) && b.is_damaged(keys))
            else {
                let known = |backup: &&Backup| KnownBackup {
                    is_latest: !is_suspect,
                    is_last_good: self.history.losses(&latest.id).any(|id| *id == backup.id),
                    ..backup.known()
                };
                return both.iter().map(known).collect();
            };
            let id = damaged.id.clone();
            self.backups.retain(|backup| backup.id != id);
        }
        Vec::new()
    }

    /// The same, among the backups that were certainly taken before `time`.
    pub fn into_compared_before(
        mut self,
        time: Timestamp,
        keys: &BackupKeys,
        worth_verifying: impl Fn(&Manifest) -> bool,
    ) -> Vec<KnownBackup> {
        // Manifests have whole seconds.
        let is_earlier = |at: Timestamp| at.as_second() < time.as_second();
        let listed = self.backups.len();
        // A loss is a loss, however recently a backup has shown it.
        self.backups.retain(|backup| {
            backup.manifest.taken_at().is_some_and(is_earlier)
                || self.history.losses(&backup.id).next().is_some()
        });
        let is_whole_store = self.backups.len() == listed;
        let mut known = self.into_compared(keys, worth_verifying);
        // A restore of `latest` also sees the later backups.
        for backup in &mut known {
            backup.is_latest &= is_whole_store;
        }
        known
    }
}
