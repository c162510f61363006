//! Temporary snapshots of earlier revisions.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use runbook_backups::{BackupKeys, Manifest, TemporaryFile, verify_snapshot};
use runbook_model::snapshot::{CutFacts, SnapshotFacts};
use runbook_model::snapshot_name::EarlierRevision;
use runbook_snapshot::{Cut, VerifiedSnapshot, cut};

use super::snapshot::{UnpackedSnapshots, facts, source, with_help};
use super::verified_files::ALLOW;
use crate::etcd::EtcdUser;
use crate::settings::WorldSettings;

/// By the name in plans. No one else can change the files, so each is written and verified once.
pub(crate) type CutSnapshots = Mutex<BTreeMap<String, Arc<CutSnapshot>>>;

pub(crate) struct CutSnapshot {
    pub file: TemporaryFile,
    pub verified: VerifiedSnapshot,
    cut: Cut,
    facts: OnceLock<SnapshotFacts>,
}

impl UnpackedSnapshots {
    /// Blocks while it writes the file.
    pub(crate) fn cut(
        &self,
        earlier: EarlierRevision<'_>,
        keys: &BackupKeys,
    ) -> Result<Arc<CutSnapshot>, String> {
        let original =
            self.open(Path::new(earlier.snapshot), keys).map_err(|error| with_help(&error))?;
        let name = earlier.to_string();
        let source = earlier.snapshot;
        let mut cuts = self.cuts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cuts.get(&name) {
            return Ok(Arc::clone(known));
        }
        let failed = |error| with_help(&error);
        let file = TemporaryFile::create().map_err(failed)?;
        let out = file.reopen().map_err(|error| failed(file.failed(error)))?;
        let cut = cut(original.path(), earlier.revision, ALLOW, &out)
            .map_err(|error| format!("`{source}`: {error}; {}", error.help()))?;
        let verified = verify_snapshot(&file.path(), None, ALLOW)
            .map_err(|error| format!("`{name}`: {error}; {}", error.help()))?;
        let facts = OnceLock::new();
        let snapshot = Arc::new(CutSnapshot { file, verified, cut, facts });
        cuts.insert(name, Arc::clone(&snapshot));
        Ok(snapshot)
    }

    /// `sha256` may be that of the original.
    pub(crate) fn facts_of_cut(
        &self,
        earlier: EarlierRevision<'_>,
        sha256: Option<&str>,
        settings: &WorldSettings,
        user: Option<&EtcdUser>,
    ) -> SnapshotFacts {
        let refused = |why| SnapshotFacts { refused: vec![why], ..SnapshotFacts::default() };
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
                taken_s: manifest.as_ref().and_then(|m| Some(m.taken_at()?.as_second())),
                source: manifest.map(|manifest| source(manifest, settings)),
                cut: Some(CutFacts {
                    original_sha256: original.clone(),
                    added_leases: snapshot.cut.added_leases,
                }),
                ..facts(snapshot.verified.report(), Vec::new(), user)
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
