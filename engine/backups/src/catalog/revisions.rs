//! Which revisions a backup can restore, and which backup has a revision.

use std::fmt;
use std::fs::File;

use jiff::Timestamp;
use runbook_model::backup_name::Wanted;
use runbook_model::format::Format;
use runbook_snapshot::KeyHistory;
use serde::{Deserialize, Serialize};

use crate::backup::{Backup, Unusable};
use crate::backups::Backups;
use crate::choice::Chosen;
use crate::error::BackupError;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::names::revision_of;
use crate::plain_snapshot::PlainSnapshot;

/// Where the range of revisions in a backup begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionRecord {
    pub format: u32,
    /// The oldest revision that compaction has left, also while it's still running.
    pub oldest: i64,
}

impl RevisionRecord {
    /// None if the snapshot's keys can't be read.
    pub(crate) fn read(snapshot: &File) -> Option<Self> {
        let history = KeyHistory::of_source(snapshot.try_clone().ok()?).ok()?;
        Some(Self { format: Format::BACKUP_REVISIONS.newest, oldest: history.oldest_revision() })
    }
}

impl Manifest {
    /// The oldest revision that can be restored. None if only the snapshot itself says so, as for
    /// backups by 0.4.
    pub fn oldest_revision(&self) -> Option<i64> {
        let recorded = self.revisions.as_ref().map(|record| record.oldest);
        recorded.or(self.content.as_ref().map(|content| content.oldest_revision))
    }

    /// A database that was never written to is at revision 1, but has no record of it.
    pub fn last_revision(&self) -> i64 {
        self.revision.max(1)
    }
}

/// A revision that no intact backup of the current timeline has.
#[derive(Debug, thiserror::Error)]
pub struct MissingRevision {
    revision: i64,
    before: Option<Nearest>,
    after: Option<Nearest>,
    /// The backups that may have it, but can't be restored.
    unusable: Vec<Unusable>,
    /// The newest backup of another timeline in which a revision has this number.
    elsewhere: Option<String>,
}

/// etcd doesn't record when a revision was written, so the time is that of the backup.
#[derive(Debug)]
struct Nearest {
    revision: i64,
    taken_at: String,
}

impl Nearest {
    fn new(revision: i64, backup: &Backup) -> Self {
        let taken_at = backup.manifest.taken_at.clone();
        Self { revision, taken_at }
    }
}

impl MissingRevision {
    pub(crate) const fn help(&self) -> &'static str {
        match (&self.after, &self.elsewhere) {
            (_, Some(_)) => {
                "choose a revision that a backup has; a restore or a reset begins a new timeline, so name the other timeline's backup only if you mean its data"
            }
            (Some(_), None) => "choose a revision that a backup has",
            (None, None) => {
                "choose a revision that a backup has; if the cluster has reached this one, take a new backup with `backup.etcdrb` first"
            }
        }
    }
}

impl fmt::Display for MissingRevision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let revision = self.revision;
        write!(f, "no backup of the current timeline has revision {revision}")?;
        for (side, nearest) in [("before", &self.before), ("after", &self.after)] {
            if let Some(Nearest { revision, taken_at }) = nearest {
                write!(f, "; the nearest one {side} it is {revision}, backed up at {taken_at}")?;
            }
        }
        for Unusable { id, why, .. } in &self.unusable {
            write!(f, "; `{id}` may have it, but can't be restored: {why}")?;
        }
        match &self.elsewhere {
            Some(id) => write!(f, "; `{id}` of another timeline has a revision {revision}"),
            None => Ok(()),
        }
    }
}

impl Backups {
    /// Like [`Self::choose`]. But if `wanted` names no backup, and the latest one lacks the revision,
    /// this is the first backup that has it.
    ///
    /// # Errors
    /// As for [`Self::choose`] and [`Self::with_revision`].
    pub fn choose_for_revision(
        &self,
        wanted: &Wanted,
        revision: Option<i64>,
        now: Timestamp,
    ) -> Result<Chosen, BackupError> {
        let mut chosen = self.choose(wanted, now)?;
        if let Some(revision) = revision
            && wanted.is_latest()
            && let Some(other) = self.with_revision(&chosen.backup, revision)?
        {
            chosen.backup = other;
            // That is about the latest backup, which isn't read.
            chosen.fell_from = None;
        }
        Ok(chosen)
    }

    /// The backup to use instead of `latest`. None if `latest` has the revision, or if that is no
    /// revision at all. Revisions can repeat after a restore, so only the current timeline counts.
    ///
    /// # Errors
    /// If no intact backup has the revision, or the store can't be read.
    pub fn with_revision(
        &self,
        latest: &Backup,
        revision: i64,
    ) -> Result<Option<Backup>, BackupError> {
        let reaches = |backup: &Backup| backup.manifest.last_revision() >= revision;
        if revision < 1 || (reaches(latest) && self.oldest_revision(latest)? <= revision) {
            return Ok(None);
        }
        let listing = self.list()?;
        let timeline = current_timeline(&listing);
        let mut missing = MissingRevision {
            revision,
            before: timeline
                .iter()
                .find(|backup| !reaches(backup))
                .map(|backup| Nearest::new(backup.manifest.last_revision(), backup)),
            after: None,
            unusable: Vec::new(),
            elsewhere: None,
        };

        // A later backup has been compacted at least as far, so the first intact one decides.
        for backup in timeline.iter().rev().filter(|backup| reaches(backup)) {
            match self.oldest_if_intact(backup, revision) {
                Ok(oldest) if oldest <= revision => return Ok(Some((*backup).clone())),
                Ok(oldest) => {
                    missing.after = Some(Nearest::new(oldest, backup));
                    break;
                }
                Err(BackupError::Unusable(unusable)) => missing.unusable.push(unusable),
                Err(error) => return Err(error),
            }
        }

        // A backup whose manifest can't be read is in no timeline, but its name says where it ends.
        let since = timeline.last().map_or(&latest.id, |backup| &backup.id);
        let unread = listing.unusable.iter().rev().find(|other| {
            other.id > *since && revision_of(&other.id) >= Some(revision.unsigned_abs())
        });
        missing.unusable.extend(unread.cloned());
        let has_it = |backup: &&Backup| {
            reaches(backup)
                && backup.manifest.oldest_revision().is_some_and(|oldest| oldest <= revision)
                && timeline.iter().all(|own| own.id != backup.id)
        };
        missing.elsewhere = listing.backups.iter().find(has_it).map(|backup| backup.id.clone());
        Err(BackupError::MissingRevision(Box::new(missing)))
    }

    /// A backup is only read if it may have the revision.
    fn oldest_if_intact(&self, backup: &Backup, revision: i64) -> Result<i64, BackupError> {
        if backup.manifest.oldest_revision().is_none_or(|oldest| oldest <= revision) {
            backup.verify(self.keys())?;
        }
        self.oldest_revision(backup)
    }

    fn oldest_revision(&self, backup: &Backup) -> Result<i64, BackupError> {
        if let Some(oldest) = backup.manifest.oldest_revision() {
            return Ok(oldest);
        }
        let plain = PlainSnapshot::open(&backup.path, self.keys())?;
        let history = KeyHistory::open(plain.path())
            .map_err(|error| BackupError::unusable(&backup.id, error.to_string()))?;
        Ok(history.oldest_revision())
    }
}

/// The newest backup comes first.
fn current_timeline(listing: &Listing) -> Vec<&Backup> {
    let Some(newest) = listing.backups.first() else {
        return Vec::new();
    };
    let mut timelines = listing.timelines().into_iter().map(|timeline| timeline.backups);
    let current = timelines.find(|backups| backups.iter().any(|backup| backup.id == newest.id));
    current.unwrap_or_default()
}
