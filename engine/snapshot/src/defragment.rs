//! Writes the copy of a snapshot that hosts restore: without free pages, and perhaps without some
//! leases.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::bolt_writer::append_hash;
use crate::comparison::check_copy;
use crate::cut::{CutError, write};
use crate::history::KeyHistory;
use crate::layout::ELEMENT_SIZE;
use crate::leases::Revocation;
use crate::parallel::both;
use crate::report::SnapshotVerdict;
use crate::verify::{Allow, VerifiedSnapshot, verify_with_progress};

/// A copy with the same content names its original in the unused part of the first meta page. etcd
/// overwrites that page with its first transactions.
const NOTE: &str = "runbook: defragmented from ";
const NOTE_OFFSET: u64 = 512;

impl VerifiedSnapshot {
    /// Whether at least a fifth of the file, and a megabyte, holds no data. A file with anything
    /// unusual stays as it is.
    pub fn is_fragmented(&self) -> bool {
        let buckets = self.database().buckets.iter();
        let used: u64 = buckets.map(|bucket| bucket.bytes + bucket.entries * ELEMENT_SIZE).sum();
        let size = self.report().size;
        matches!(self.report().verdict, SnapshotVerdict::Valid)
            && size.saturating_sub(used) >= (size / 5).max(1 << 20)
    }

    /// Writes a copy to the empty file `to`, verifies it, and compares it with this snapshot. The same
    /// arguments always give the same bytes.
    ///
    /// The keys of `ended` are deleted in one more revision, as if etcd had revoked the leases.
    ///
    /// # Errors
    /// If a file can't be read or written, or the copy differs in anything else.
    pub fn defragment(&self, ended: &Revocation, to: &Path) -> Result<Self, CutError> {
        let out = &File::options().read(true).write(true).open(to).map_err(CutError::Write)?;
        let history = KeyHistory::open(self.path())?;
        let (size, _) = write(&history, history.revision(), Some(ended), out)?;
        if *ended == Revocation::default() {
            let note = format!("{NOTE}{}", self.sha256());
            out.write_all_at(note.as_bytes(), NOTE_OFFSET).map_err(CutError::Write)?;
        }
        let verify = || {
            let hashed = append_hash(out, size).map_err(CutError::Write)?;
            Ok(verify_with_progress(to, None, Allow::default(), Some(&hashed), &|_| {})?)
        };
        let (copy, compared) =
            both(verify, || check_copy(&history, out, history.revision(), Some(ended)));
        compared.and(copy)
    }
}

/// The SHA-256 of the snapshot whose content this file claims to have. Only believe it of a file that
/// a run has uploaded itself.
pub fn defragmented_from(path: &Path) -> Option<String> {
    let mut note = [0; NOTE.len() + 64];
    File::open(path).ok()?.read_exact_at(&mut note, NOTE_OFFSET).ok()?;
    Some(str::from_utf8(&note).ok()?.strip_prefix(NOTE)?.to_owned())
}
