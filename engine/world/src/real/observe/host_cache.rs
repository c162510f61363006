//! What a command has found out about each host, kept in a file for the next command.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use runbook_model::host::HostName;
use runbook_text::file::replace;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An entry is checked before it is used, so a file that can't be read or written only costs time.
pub(crate) struct HostCache<T: PartialEq + Serialize> {
    file: Option<PathBuf>,
    loaded: BTreeMap<HostName, T>,
    entries: Mutex<BTreeMap<HostName, T>>,
}

impl<T: Clone + DeserializeOwned + PartialEq + Serialize> HostCache<T> {
    pub fn load(file: Option<PathBuf>) -> Self {
        let text = file.as_ref().and_then(|file| std::fs::read(file).ok());
        let loaded: BTreeMap<_, _> =
            text.and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
        Self { file, entries: Mutex::new(loaded.clone()), loaded }
    }

    pub fn get(&self, host: &HostName) -> Option<T> {
        self.entries().get(host).cloned()
    }

    pub fn set(&self, host: &HostName, entry: T) {
        self.entries().insert(host.clone(), entry);
    }
}

impl<T: PartialEq + Serialize> HostCache<T> {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<HostName, T>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: PartialEq + Serialize> Drop for HostCache<T> {
    fn drop(&mut self) {
        let entries = self.entries();
        if let Some(file) = &self.file
            && *entries != self.loaded
            && let Ok(text) = serde_json::to_vec(&*entries)
        {
            let _ = replace(file, &text, 0o600);
        }
    }
}
