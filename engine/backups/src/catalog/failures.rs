//! Notes a failed attempt in the store, where other users and machines see it.
//!
//! The note's name has its time, so reading it costs no request beyond the listing.
//!
//! The note is the directory `.failed-MILLISECONDS`. Only that name is read, so the note has no
//! format version.

use jiff::Timestamp;

use crate::backups::Backups;
use crate::error::BackupError;
use crate::listing::Purpose;
use crate::manifest::Manifest;

const PREFIX: &str = ".failed-";

fn note_name(at: Timestamp) -> String {
    format!("{PREFIX}{}/attempt", at.as_millisecond())
}

impl Backups {
    /// When attempts have failed. There may be newer backups.
    ///
    /// # Errors
    /// If the store can't be listed.
    pub fn failures(&self) -> Result<Vec<Timestamp>, BackupError> {
        let time = |name: &String| {
            Timestamp::from_millisecond(name.strip_prefix(PREFIX)?.parse().ok()?).ok()
        };
        let names = self.keys().memory.prefixes(self.store())?;
        Ok(names.iter().filter_map(time).collect())
    }

    /// Replaces the earlier notes. A store without backups gets no note: it may be the empty directory
    /// of a file system that isn't mounted.
    ///
    /// # Errors
    /// If the store can't be written, or belongs to another cluster.
    pub fn note_failure(&self, at: Timestamp) -> Result<(), BackupError> {
        if self.recent(&self.names()?, Purpose::Adding)?.backups.is_empty() {
            return Ok(());
        }
        self.store().create(&note_name(at), self.keys(), |note| writeln!(note, "{at}"))?;
        self.forget_failures_before(at)
    }

    /// Notes that a backup which was just saved counts as a failure.
    ///
    /// # Errors
    /// As for [`Self::note_failure`].
    pub fn note_bad_backup(&self, saved: &Manifest) -> Result<(), BackupError> {
        self.keys().memory.set_bad_backup();
        // A backup's time is moved ahead if its name was taken, and only later failures count.
        let now = Timestamp::now();
        self.note_failure(saved.taken_at().map_or(now, |taken| taken.max(now)))
    }

    /// # Errors
    /// If the store doesn't allow deletions.
    pub fn forget_failures_before(&self, time: Timestamp) -> Result<(), BackupError> {
        let mut earlier = self.failures()?;
        earlier.retain(|at| at.as_millisecond() < time.as_millisecond());
        earlier.into_iter().try_for_each(|at| self.store().remove(&note_name(at)))
    }
}
