//! Temporary snapshots of earlier revisions, or without some leases.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use runbook_backups::{BackupKeys, Manifest, TemporaryFile};
use runbook_model::backup_name::EarlierRevision;
use runbook_model::snapshot::{CutFacts, SnapshotFacts};
use runbook_snapshot::{Allow, Cut, CutError, cut, without_leases};

use super::snapshot::{UnpackedSnapshots, source, verified_facts, with_help};
use crate::etcd::EtcdUser;
use crate::settings::WorldSettings;

/// By the name in plans. No one else can change the files, so each is written and verified once.
pub(super) type CutSnapshots = Mutex<BTreeMap<String, Arc<CutSnapshot>>>;

pub(super) struct CutSnapshot {
    pub file: TemporaryFile,
    cut: Cut,
    facts: OnceLock<SnapshotFacts>,
}

impl UnpackedSnapshots {
    /// Blocks while it writes the file.
    pub(super) fn cut(
        &self,
        earlier: EarlierRevision<'_>,
        keys: &BackupKeys,
    ) -> Result<Arc<CutSnapshot>, String> {
        let original = self
            .open(Path::new(earlier.snapshot), keys)
            .map_err(|error| with_help(&error))?;
        self.rewritten(earlier.to_string(), earlier.snapshot, |allow, out| {
            cut(original.path(), earlier.revision, allow, out)
        })
    }

    /// The file to send for a snapshot without its leases of up to `limit_s` seconds, and its SHA-256.
    /// `plain` has the content of `source`.
    pub(super) fn without_leases(
        &self,
        source: &str,
        plain: &Path,
        sha256: Option<&str>,
        limit_s: u64,
    ) -> Result<(PathBuf, String), String> {
        let write = |allow, out: &File| without_leases(plain, limit_s, allow, out);
        let snapshot = self.rewritten(format!("{source}/leases={limit_s}"), source, write)?;
        if sha256.is_some_and(|planned| planned != snapshot.cut.source_sha256) {
            return Err(format!("`{source}` has changed since the plan was made"));
        }
        let path = snapshot.file.path();
        let facts = snapshot
            .facts
            .get_or_init(|| verified_facts(&path, None, None));
        match facts.refused.first() {
            Some(why) => Err(format!("`{source}` is invalid without its leases: {why}")),
            None => Ok((path, facts.sha256.clone())),
        }
    }

    fn rewritten(
        &self,
        name: String,
        source: &str,
        write: impl FnOnce(Allow, &File) -> Result<Cut, CutError>,
    ) -> Result<Arc<CutSnapshot>, String> {
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cuts.get(&name) {
            return Ok(Arc::clone(known));
        }
        let failed = |error| with_help(&error);
        let file = TemporaryFile::create().map_err(failed)?;
        let out = file.reopen().map_err(|error| failed(file.failed(error)))?;
        // A missing hash is checked by a separate guard.
        let cut = write(Allow { missing_hash: true }, &out)
            .map_err(|error| format!("`{source}`: {error}; {}", error.help()))?;
        let facts = OnceLock::new();
        let snapshot = Arc::new(CutSnapshot { file, cut, facts });
        cuts.insert(name, Arc::clone(&snapshot));
        Ok(snapshot)
    }

    /// `sha256` may be that of the original.
    pub(super) fn facts_of_cut(
        &self,
        earlier: EarlierRevision<'_>,
        sha256: Option<&str>,
        settings: &WorldSettings,
        user: Option<&EtcdUser>,
    ) -> SnapshotFacts {
        let refused = |why| SnapshotFacts {
            refused: vec![why],
            ..SnapshotFacts::default()
        };
        let snapshot = match self.cut(earlier, &settings.backup_keys) {
            Ok(snapshot) => snapshot,
            Err(why) => return refused(why),
        };
        let original = &snapshot.cut.source_sha256;
        let facts = snapshot.facts.get_or_init(|| {
            let manifest = Manifest::of(Path::new(earlier.snapshot), &settings.backup_keys);
            let manifest = manifest.filter(|manifest| manifest.sha256 == *original);
            SnapshotFacts {
                has_hash: snapshot.cut.source_has_hash,
                taken_s: manifest
                    .as_ref()
                    .and_then(|m| Some(m.taken_at()?.as_second())),
                source: manifest.map(|manifest| source(manifest, settings)),
                cut: Some(CutFacts {
                    original_sha256: original.clone(),
                    added_leases: snapshot.cut.added_leases,
                }),
                ..verified_facts(&snapshot.file.path(), None, user)
            }
        });
        match sha256.filter(|expected| !facts.has_sha256(expected)) {
            Some(expected) => refused(format!(
                "the SHA-256 of `{}` is {original}, not {expected}",
                earlier.snapshot
            )),
            None => facts.clone(),
        }
    }
}
