//! Which backup a run restores.

use jiff::Timestamp;
use runbook_model::backup_name::{Wanted, is_id};

use crate::backup::{Backup, Unusable};
use crate::backups::Backups;
use crate::error::BackupError;
use crate::listing::{Listing, Purpose, WIDENING};
use crate::manifest::Manifest;
use crate::names::fits;

/// An error gives the reasons of this many backups.
const REASONS: usize = 10;

/// The backup that a run restores.
#[derive(Clone, Debug)]
pub struct Chosen {
    pub backup: Backup,
    /// Newer ones that can't be used.
    pub skipped: Vec<Unusable>,
    /// The newest backup of another cluster, if it would have been chosen instead.
    pub newer_of_other: Option<Manifest>,
    /// See [`Listing::fell_from`].
    pub fell_from: Option<Manifest>,
}

impl Chosen {
    /// Why it shouldn't be restored unless the operator names it.
    pub fn suspicion(&self) -> Option<String> {
        let earlier = self.fell_from.as_ref()?;
        let own = &self.backup.manifest;
        if own.has_keys() == Some(false) && earlier.has_keys() == Some(true) {
            return Some(format!(
                "`{}` has no keys, but the earlier `{}` does: the cluster may have lost its data in between",
                self.backup.id,
                earlier.id()
            ));
        }
        if own.revision >= earlier.revision {
            return Some(format!(
                "`{}` has another history than the earlier `{}`: the cluster has lost its data in between",
                self.backup.id,
                earlier.id()
            ));
        }
        Some(format!(
            "`{}` is at revision {}, but the earlier `{}` is at {}: the cluster may have lost its data in between",
            self.backup.id,
            own.revision,
            earlier.id(),
            earlier.revision
        ))
    }

    /// For every command that restores or hands out the backup.
    ///
    /// # Errors
    /// If it is suspect, and the operator has left the choice to `latest`.
    pub fn check(&self, wanted: &Wanted) -> Result<(), BackupError> {
        match (self.suspicion(), &self.fell_from) {
            (Some(why), Some(earlier)) if wanted.is_latest() => {
                Err(BackupError::Suspect { why, choices: [earlier.id(), self.backup.id.clone()] })
            }
            _ => Ok(()),
        }
    }
}

impl Manifest {
    /// None for a backup of an early release.
    fn has_keys(&self) -> Option<bool> {
        Some(self.timeline.as_ref()?.witnesses.has_keys())
    }
}

impl Listing {
    /// The last backup with keys before one without any. Even if a deployment has given its data up, that
    /// may have been a mistake, as long as no client has written since.
    fn emptied_from(&self, backup: &Backup) -> Option<&Backup> {
        let own = &backup.manifest;
        if own.has_keys() != Some(false) {
            return None;
        }
        let mut earlier = self.backups.iter().filter(|b| b.manifest.position() < own.position());
        earlier.find(|b| b.manifest.has_keys() == Some(true) && b.manifest.revision > own.revision)
    }
}

impl Backups {
    /// The newest undamaged backup that fits. One from the future is chosen only by name: it was
    /// saved while the clock was wrong, and may be older than the others.
    ///
    /// # Errors
    /// If there is none, or the store can't be used.
    pub fn choose(&self, wanted: &Wanted, now: Timestamp) -> Result<Chosen, BackupError> {
        let names = self.names()?;
        let mut width = self.store().width();
        let fitting = names.fitting(wanted).count();
        loop {
            let listing = self.list_part(&names, Purpose::Choosing(wanted), width)?;
            match self.choose_from(listing, wanted, now) {
                Err(BackupError::NotFound { .. } | BackupError::AllUnusable { .. })
                    if width < fitting =>
                {
                    width *= WIDENING
                }
                chosen => return chosen,
            }
        }
    }

    fn choose_from(
        &self,
        mut listing: Listing,
        wanted: &Wanted,
        now: Timestamp,
    ) -> Result<Chosen, BackupError> {
        if matches!(wanted, Wanted::Id(_)) {
            listing.backups.append(&mut listing.others);
        } else {
            listing.check_decided(self.store())?;
        }
        if matches!(wanted, Wanted::Until(_)) {
            listing.backups.sort_by(|a, b| b.id.cmp(&a.id));
        }
        let fits = fits(wanted);
        let unusable = listing.unusable.iter().cloned();
        let unusable = unusable.filter(|backup| is_id(&backup.id) && fits(&backup.id));
        let mut skipped: Vec<Unusable> = unusable.collect();
        for backup in listing.backups.iter().filter(|b| fits(&b.id)) {
            if *wanted == Wanted::KeySource && backup.manifest.is_safety_backup() {
                continue;
            }
            let by_name = matches!(wanted, Wanted::Id(_));
            let is_from_future = backup.manifest.taken_at().is_none_or(|time| time > now);
            let usable = if is_from_future && !by_name {
                let why = format!("it is from the future; the control node's time is {now:.0}");
                Err(BackupError::unusable(&backup.id, why))
            } else {
                backup.verify(self.keys())
            };
            match usable {
                Ok(()) => {
                    skipped.retain(|other| other.id > backup.id);
                    refuse_doubtful(&skipped).map_err(BackupError::Unusable)?;
                    let mut others = listing.others.iter();
                    let newer = others.find(|other| fits(&other.id) && other.id > backup.id);
                    let newer_of_other = newer.map(|other| other.manifest.clone());
                    let fell_from = [&listing.backups, &listing.others]
                        .into_iter()
                        .find_map(|all| listing.history.fell_from(&backup.manifest, all))
                        .or_else(|| listing.emptied_from(backup));
                    return Ok(Chosen {
                        fell_from: fell_from.map(|earlier| earlier.manifest.clone()),
                        backup: backup.clone(),
                        skipped,
                        newer_of_other,
                    });
                }
                Err(BackupError::Unusable(unusable)) => skipped.push(unusable),
                Err(error) => return Err(error),
            }
        }
        refuse_doubtful(&skipped).map_err(BackupError::Unusable)?;
        let which = wanted.to_string();
        let store = self.store().place().to_owned();
        if skipped.is_empty() {
            return Err(BackupError::NotFound { which, store });
        }
        let reasons = skipped.iter().map(|b| format!("{}: {}", b.id, b.why));
        Err(BackupError::AllUnusable { which, store, reasons: reasons.take(REASONS).collect() })
    }
}

/// A backup that may be sound isn't passed over like a damaged one: restoring an older one instead
/// would lose data for no reason.
fn refuse_doubtful(unusable: &[Unusable]) -> Result<(), Unusable> {
    let doubtful = unusable.iter().find(|backup| backup.doubt.is_some());
    doubtful.cloned().map_or(Ok(()), Err)
}
