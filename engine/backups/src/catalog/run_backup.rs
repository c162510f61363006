//! Backups that don't have a name yet.

use std::path::{Path, PathBuf};

use runbook_model::backup_name::PendingBackup;

use crate::backup::Backup;
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::names::Names;
use crate::signature::Signers;
use crate::store::Store;

/// A [`PendingBackup`] with its store.
#[derive(Clone, Debug)]
pub struct RunBackup {
    pub store: Store,
    pub run: String,
}

impl RunBackup {
    /// None if this is any other path.
    pub fn parse(path: &Path) -> Option<Self> {
        let PendingBackup { store, run } = PendingBackup::parse(path)?;
        Some(Self { store: Store::new(store), run: run.to_owned() })
    }

    pub fn path(&self) -> PathBuf {
        let store = self.store.place();
        let run = self.run.as_str();
        PendingBackup { store, run }.path()
    }

    /// The backup, once the run has saved it.
    ///
    /// # Errors
    /// If the run hasn't saved one, or the store can't be read.
    pub fn find(&self, keys: &BackupKeys) -> Result<Backup, BackupError> {
        self.find_among(keys, usize::MAX)
    }

    /// Like [`Self::find`], but only among the newest backups: enough to see whether a run has just
    /// saved one.
    ///
    /// # Errors
    /// As for [`Self::find`].
    pub fn find_recent(&self, keys: &BackupKeys) -> Result<Backup, BackupError> {
        self.find_among(keys, 0)
    }

    /// Saving a backup needs no private key. Runs that read theirs have unlocked it.
    ///
    /// # Errors
    /// As for [`Self::find`], or if the backup can't be decrypted without a question.
    pub fn find_readable(&self, keys: &BackupKeys) -> Result<Backup, BackupError> {
        let backup = self.find(keys)?;
        if !backup.is_readable_without_asking(keys) {
            return Err(BackupError::Encrypted(backup.path));
        }
        Ok(backup)
    }

    fn find_among(&self, keys: &BackupKeys, older: usize) -> Result<Backup, BackupError> {
        let signers = Signers::load(keys)?;
        let names = Names::new(&keys.memory.prefixes(&self.store)?);
        let newest = names.newest(self.store.width());
        let others = names.all().iter().map(String::as_str).filter(|id| !newest.contains(id));
        // A run that was interrupted while it saved one may have saved another.
        for id in newest.iter().rev().copied().chain(others.take(older)) {
            match Backup::read(&self.store, id, keys, signers.as_ref()) {
                Ok(Some(backup)) if backup.manifest.run == self.run => return Ok(backup),
                Ok(_) | Err(BackupError::Unusable(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Err(BackupError::NotFound {
            which: format!("backup of the run {}", self.run),
            store: self.store.place().to_owned(),
        })
    }
}
