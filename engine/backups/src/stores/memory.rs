//! What one command has read from buckets. Planning, saving and verifying all look at the same few
//! backups, and a manifest never changes.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::backup::Backup;
use crate::download::LastDownload;
use crate::error::BackupError;
use crate::plain_snapshot::PlainSnapshot;
use crate::search::SearchError;
use crate::silence::Silence;
use crate::store::Store;

/// Each cluster has its own. The default only remembers searches and the last download.
/// Clones share what they remember.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    known: Option<Arc<Mutex<Known>>>,
    pub(crate) download: LastDownload,
    machines: Arc<Mutex<Option<Vec<String>>>>,
    has_bad_backup: Arc<AtomicBool>,
    searches: Arc<Mutex<HashMap<PathBuf, Result<PlainSnapshot, SearchError>>>>,
    silent_stores: Arc<Mutex<HashMap<PathBuf, Silence>>>,
}

#[derive(Debug, Default)]
struct Known {
    prefixes: HashMap<PathBuf, Vec<String>>,
    /// By directory, and whether the signature was checked.
    backups: HashMap<(PathBuf, bool), Backup>,
}

impl Memory {
    /// For a command that doesn't need to see what others store while it runs.
    pub fn for_one_command() -> Self {
        Self { known: Some(Arc::default()), ..Self::default() }
    }

    /// Records the digests of the cluster's hosts that have answered.
    pub fn set_machines(&self, machines: Vec<String>) {
        *self.machines.lock().unwrap_or_else(PoisonError::into_inner) = Some(machines);
    }

    /// Whether this command has saved a backup that then failed for a fault.
    pub fn has_bad_backup(&self) -> bool {
        self.has_bad_backup.load(Ordering::Relaxed)
    }

    pub(crate) fn set_bad_backup(&self) {
        self.has_bad_backup.store(true, Ordering::Relaxed);
    }

    /// None until the hosts were asked.
    pub(crate) fn machines(&self) -> Option<Vec<String>> {
        self.machines.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What was found at this path, if it is a directory, an archive or a path on a host. One command
    /// always gets the same snapshot, even if another one is added meanwhile.
    pub fn searched(&self, path: &Path) -> Option<Result<PlainSnapshot, SearchError>> {
        let searches = self.searches.lock().unwrap_or_else(PoisonError::into_inner);
        searches.get(path).cloned()
    }

    pub(crate) fn search(
        &self,
        path: &Path,
        search: impl FnOnce() -> Result<PlainSnapshot, BackupError>,
    ) -> Result<PlainSnapshot, BackupError> {
        if let Some(known) = self.searched(path) {
            return Ok(known?);
        }
        let found = match search() {
            Err(BackupError::Search(error)) => Err(error),
            other => Ok(other?),
        };
        let mut searches = self.searches.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(searches.entry(path.to_owned()).or_insert(found).clone()?)
    }

    /// Whether this command has given up on a store that didn't respond.
    pub fn has_silent_store(&self) -> bool {
        let all = self.silent_stores.lock().unwrap_or_else(PoisonError::into_inner);
        !all.is_empty()
    }

    pub(crate) fn silence(&self, store: &Store) -> Option<Silence> {
        let all = self.silent_stores.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(store.place()).cloned()
    }

    pub(crate) fn set_silence(&self, store: &Store, silence: Option<Silence>) {
        let mut all = self.silent_stores.lock().unwrap_or_else(PoisonError::into_inner);
        match silence {
            Some(silence) => all.insert(store.place().to_owned(), silence),
            None => all.remove(store.place()),
        };
    }

    fn known(&self, store: &Store) -> Option<MutexGuard<'_, Known>> {
        let known = self.known.as_ref().filter(|_| matches!(store, Store::Bucket(_)))?;
        Some(known.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn prefixes(&self, store: &Store) -> Result<Vec<String>, BackupError> {
        if let Some(known) = self.known(store).and_then(|k| k.prefixes.get(store.place()).cloned())
        {
            return Ok(known);
        }
        let prefixes = store.prefixes()?;
        if let Some(mut known) = self.known(store) {
            known.prefixes.insert(store.place().to_owned(), prefixes.clone());
        }
        Ok(prefixes)
    }

    pub(crate) fn add_prefix(&self, store: &Store, prefix: &str) {
        if let Some(mut known) = self.known(store)
            && let Some(prefixes) = known.prefixes.get_mut(store.place())
        {
            prefixes.push(prefix.to_owned());
        }
    }

    pub(crate) fn backup(
        &self,
        store: &Store,
        id: &str,
        is_signed: bool,
        read: impl FnOnce() -> Result<Option<Backup>, BackupError>,
    ) -> Result<Option<Backup>, BackupError> {
        let key = (store.path(id), is_signed);
        if let Some(backup) = self.known(store).and_then(|known| known.backups.get(&key).cloned()) {
            return Ok(Some(backup));
        }
        let backup = read()?;
        if let (Some(backup), Some(mut known)) = (&backup, self.known(store)) {
            known.backups.insert(key, backup.clone());
        }
        Ok(backup)
    }
}
