//! The snapshot that hosts get for a restore: without free pages, without the leases that end, and
//! with a higher revision if their tool can't raise it.
//!
//! Before such a copy is uploaded, all of its keys, history, leases, users and roles are compared
//! with the original, byte for byte. A defragmented copy records the original's SHA-256, so a
//! control node that takes over the run can use it instead of the backup. A copy that lacks leases
//! can't stand for the backup, so that takeover needs the store.
//!
//! The copies are temporary files on the control node, which last until the command ends.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use runbook_backups::{BackupKeys, TemporaryFile};
use runbook_model::guard::WITHOUT_BUMP;
use runbook_model::leases::LeaseRemoval;
use runbook_model::snapshot_name::SnapshotName;
use runbook_snapshot::{CutError, HistoryError, KeyHistory, Revocation, VerifiedSnapshot};

use super::snapshot::{UnpackedSnapshots, with_help};

/// By the original's SHA-256, what is left out, and the bump. None: the copy couldn't be written.
pub(crate) type SentSnapshots =
    Mutex<BTreeMap<(String, LeaseRemoval, Option<i64>), Option<(TemporaryFile, VerifiedSnapshot)>>>;

impl UnpackedSnapshots {
    /// `sha256` is the planned one of `source`. Blocks while it writes the copy.
    pub(crate) fn to_restore(
        &self,
        source: &SnapshotName,
        sha256: Option<&str>,
        removal: &LeaseRemoval,
        keys: &BackupKeys,
        warn: impl FnOnce(String),
    ) -> Result<VerifiedSnapshot, String> {
        let original = self.original(source, sha256, keys)?;
        let is_defragmented = self.stands_for(source.as_ref()).is_some();
        if removal.is_empty() && (is_defragmented || !original.is_fragmented()) {
            return Ok(original);
        }
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (original.sha256().to_owned(), removal.clone(), None);
        if !sent.contains_key(&key) {
            let copy = write_copy(&original, removal);
            // The copy has a hash of its own, which would hide a change to the original.
            self.original(source, sha256.or(Some(original.sha256())), keys)?;
            match (&copy, removal.is_empty()) {
                (Ok(_), _) => {}
                (Err(why), false) => return Err(format!("`{source}`: {why}")),
                (Err(why), true) => warn(format!("`{source}` is sent with its free pages: {why}")),
            }
            sent.insert(key.clone(), copy.ok());
        }
        Ok(sent[&key].as_ref().map_or(original, |(_, copy)| copy.clone()))
    }

    /// Like [`Self::to_restore`], but `amount` revisions further.
    pub(crate) fn bumped(
        &self,
        source: &SnapshotName,
        sha256: Option<&str>,
        removal: &LeaseRemoval,
        amount: i64,
        keys: &BackupKeys,
    ) -> Result<VerifiedSnapshot, String> {
        let original = self.original(source, sha256, keys)?;
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (original.sha256().to_owned(), removal.clone(), Some(amount));
        if let Some(Some((_, copy))) = sent.get(&key) {
            return Ok(copy.clone());
        }

        let (file, copy) = write_bumped(&original, removal, amount).map_err(|why| {
            format!("the revision of `{source}` can't be bumped: {why}; or start a new run with `--override {WITHOUT_BUMP}`")
        })?;
        // The copy has a hash of its own, which would hide a change to the original.
        self.original(source, sha256.or(Some(original.sha256())), keys)?;
        sent.insert(key, Some((file, copy.clone())));
        Ok(copy)
    }

    fn original(
        &self,
        source: &SnapshotName,
        sha256: Option<&str>,
        keys: &BackupKeys,
    ) -> Result<VerifiedSnapshot, String> {
        let verified = match source.earlier() {
            Some(earlier) => self.cut(earlier, keys)?.verified.clone(),
            None => {
                let plain = self.open(source.as_ref(), keys).map_err(|error| with_help(&error))?;
                let verified = self.verified.verify(&plain, None);
                verified.map_err(|error| format!("`{source}`: {error}; {}", error.help()))?
            }
        };
        let stands_for = self.stands_for(source.as_ref());
        match sha256.is_none_or(|planned| {
            planned == verified.sha256() || Some(planned) == stands_for.as_deref()
        }) {
            true => Ok(verified),
            false => Err(format!("`{source}` has changed since the plan was made")),
        }
    }
}

fn write_copy(
    original: &VerifiedSnapshot,
    removal: &LeaseRemoval,
) -> Result<(TemporaryFile, VerifiedSnapshot), String> {
    let file = file_for_copy(original)?;
    match revocation(original, removal)
        .and_then(|revoked| original.defragment(&revoked, &file.path()))
    {
        Ok(copy) => Ok((file, copy)),
        Err(error) => Err(format!("{error}; {}", error.help())),
    }
}

fn write_bumped(
    original: &VerifiedSnapshot,
    removal: &LeaseRemoval,
    amount: i64,
) -> Result<(TemporaryFile, VerifiedSnapshot), String> {
    let without_leases =
        if removal.is_empty() { None } else { Some(write_copy(original, removal)?) };
    let base = without_leases.as_ref().map_or(original, |(_, copy)| copy);
    let file = file_for_copy(base)?;
    match base.bump(amount, &file.path()) {
        Ok(copy) => Ok((file, copy)),
        Err(error) => Err(format!("{error}; {}", error.help())),
    }
}

fn file_for_copy(original: &VerifiedSnapshot) -> Result<TemporaryFile, String> {
    let file = TemporaryFile::create().map_err(|error| with_help(&error))?;
    let database = original.database();
    file.check_room((database.pages - database.free_pages) * database.page_size)
        .map_err(|error| with_help(&error))?;
    Ok(file)
}

fn revocation(original: &VerifiedSnapshot, removal: &LeaseRemoval) -> Result<Revocation, CutError> {
    let mut revoked = Revocation::default();
    if !removal.is_empty() {
        for (id, lease) in
            KeyHistory::open(original.path())?.leases().map_err(HistoryError::Read)?
        {
            let ends = removal.ends(id, lease.seconds);
            revoked.leases.extend(ends.then_some(id));
            revoked.keys.extend(lease.keys.into_iter().filter(|key| ends || removal.releases(key)));
        }
    }
    Ok(revoked)
}
