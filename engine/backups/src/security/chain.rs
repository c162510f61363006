//! Links between signed manifests, which show that a backup is missing.
//!
//! A new manifest names all backups that no other one names. So every backup can be reached from
//! the newest, and two that were saved at once are joined by the next. `prune` breaks links, so it
//! first signs a [`PruneRecord`]. Whoever removes the record exposes the broken links.
//!
//! Nothing names the newest backups: if they are removed, the store looks as it did before them.

use std::collections::BTreeSet;

use jiff::Timestamp;
use runbook_model::format::Format;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::backup::{Backup, MANIFEST, SIGNATURE, Unusable};
use crate::error::BackupError;
use crate::manifest::Manifest;
use crate::memory::Memory;
use crate::signature::Signers;
use crate::store::Store;

const RECORD_PREFIX: &str = "pruned-";

/// A backup, as later manifests name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ManifestLink {
    pub id: String,
    /// Of its `manifest.json`, in lower-case hex.
    pub sha256: String,
}

impl ManifestLink {
    pub(crate) fn new(id: &str, manifest: &[u8]) -> Self {
        Self { id: id.to_owned(), sha256: hex::encode(Sha256::digest(manifest)) }
    }
}

/// Which backups were removed on purpose, and which ones must still exist. It's stored and signed
/// like a manifest.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PruneRecord {
    /// The second release didn't write it.
    #[serde(default)]
    format: u32,
    at: Timestamp,
    kept: BTreeSet<ManifestLink>,
    removed: BTreeSet<ManifestLink>,
}

impl PruneRecord {
    /// The name of its directory.
    pub(crate) fn id(&self) -> String {
        format!("{RECORD_PREFIX}{}", self.at).replace(':', "-")
    }

    /// None if it's incomplete, damaged or forged. Then what it lists as removed is missing.
    fn read(
        store: &Store,
        id: &str,
        signers: Option<&Signers>,
    ) -> Result<Option<Self>, BackupError> {
        let read = |file| match store.read(&format!("{id}/{file}")) {
            // A damaged record must not prevent a restore.
            Err(error) if error.about_backup(id, file).is_some() => Ok(None),
            found => found,
        };
        let (Some(text), signature) = (read(MANIFEST)?, read(SIGNATURE)?) else {
            return Ok(None);
        };
        Manifest::check_format(&text)
            .map_err(|newer| BackupError::Unusable(Unusable::newer(id, &newer)))?;
        let is_trusted = |record: &Self| {
            signers.is_none_or(|s| s.verify(&text, signature.as_deref(), Some(record.at)).is_ok())
        };
        Ok(serde_json::from_slice(&text).ok().filter(is_trusted))
    }
}

/// What the manifests and records of a store say about each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chain {
    present: BTreeSet<ManifestLink>,
    named_by_manifests: BTreeSet<ManifestLink>,
    kept: BTreeSet<ManifestLink>,
    removed: BTreeSet<ManifestLink>,
    /// Directories of the records. There are several after machines have pruned at once.
    pub(crate) records: Vec<String>,
    /// Records of a later release.
    pub(crate) newer: Vec<Unusable>,
}

impl Chain {
    pub(crate) fn of(backups: &[Backup]) -> Self {
        let named = backups.iter().flat_map(|backup| &backup.manifest.previous);
        Self {
            present: backups.iter().map(|backup| backup.link.clone()).collect(),
            named_by_manifests: named.cloned().collect(),
            ..Self::default()
        }
    }

    /// Lists the store again: another machine may have pruned while the backups were read.
    pub(crate) fn read_records(
        &mut self,
        store: &Store,
        memory: &Memory,
        signers: Option<&Signers>,
    ) -> Result<(), BackupError> {
        let ids = memory.prefixes(store)?.into_iter();
        for id in ids.filter(|id| id.starts_with(RECORD_PREFIX)) {
            match PruneRecord::read(store, &id, signers) {
                Ok(Some(record)) => {
                    self.kept.extend(record.kept);
                    self.removed.extend(record.removed);
                    self.records.push(id);
                }
                Ok(None) => {}
                Err(BackupError::Unusable(newer)) => self.newer.push(newer),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The backups that a new manifest has to name.
    pub(crate) fn ends(&self) -> Vec<ManifestLink> {
        self.present.difference(&self.named_by_manifests).cloned().collect()
    }

    /// The backups that should be in the store, but are gone or unusable.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &ManifestLink> {
        let named = self.named_by_manifests.union(&self.kept);
        named.filter(|link| !self.present.contains(link) && !self.removed.contains(link))
    }

    /// The record that replaces all others when these backups go. Missing ones stay missing, and
    /// those that nothing names anymore are left out.
    pub(crate) fn record_without(&self, going: &BTreeSet<ManifestLink>) -> PruneRecord {
        let known = self.named_by_manifests.union(&self.kept).chain(&self.present);
        let is_removed = |link: &ManifestLink| going.contains(link) || self.removed.contains(link);
        let (removed, kept) = known.cloned().partition(is_removed);
        PruneRecord { format: Format::MANIFEST.newest, at: Timestamp::now(), kept, removed }
    }
}
