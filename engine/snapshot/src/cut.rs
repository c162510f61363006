//! Writes the snapshot that a member would have sent at an earlier revision, or after some of its
//! leases had ended.
//!
//! Bucket `key` is sorted by revision, so its later records are left out. The other buckets have no
//! history: users, roles and alarms stay those of the snapshot.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io;
use std::path::Path;

use crate::bolt_writer::{Pages, Tree, append_hash};
use crate::comparison::check_copy;
use crate::damage::Findings;
use crate::fingerprint::{Fingerprint, IdentityHasher, Seed};
use crate::history::{HistoryError, KeyHistory, MAX_RECORD_SIZE, is_after};
use crate::key_value::KeyValue;
use crate::layout::TRAILER_SIZE;
use crate::leases::Revocation;
use crate::parallel::both;
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};
use crate::verify::{Allow, VerifyError, verify};

/// Seconds to live for a lease that had ended by the time of the snapshot. Its own aren't stored.
pub const LEASE_TTL_S: u8 = 60;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    /// Bytes of the new file.
    pub size: u64,
    /// Leases that keys had at the revision, but that the snapshot no longer has. They were added,
    /// with [`LEASE_TTL_S`]: otherwise these keys would never expire.
    pub added_leases: usize,
    /// SHA-256 of the original file, in hex.
    pub source_sha256: String,
    /// Whether the original ends with its hash. The new file always does.
    pub source_has_hash: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum CutError {
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Invalid(#[from] VerifyError),
    #[error("cannot write the changed snapshot: {0}")]
    Write(io::Error),
    #[error("its copy doesn't have the same content")]
    Differs,
}

impl CutError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            Self::History(error) => error.help(),
            Self::Invalid(error) => error.help(),
            Self::Differs => {
                "check that nothing writes to the snapshot, and the control node's disk and memory"
            }
            Self::Write(_) => "make room for another copy of the snapshot",
        }
    }
}

/// Writes to the empty file `out`, which must also be readable. The same snapshot and revision always
/// give the same bytes.
///
/// # Errors
/// If the snapshot isn't valid or lacks the revision, or `out` can't be written. The new file would
/// hide damage behind a valid hash, so the snapshot is verified meanwhile.
pub fn cut(path: &Path, revision: i64, allow: Allow, out: &File) -> Result<Cut, CutError> {
    let history = KeyHistory::open(path)?;
    history.find_revision(Some(revision))?;
    let (verified, written) =
        both(|| verify(path, None, allow), || write(&history, revision, None, out));
    let source_sha256 = verified?.sha256().to_owned();
    let (size, added_leases) = written?;
    let (hashed, compared) =
        both(|| append_hash(out, size), || check_copy(&history, out, revision, None));
    hashed.map_err(CutError::Write)?;
    compared?;
    Ok(Cut {
        size: size + TRAILER_SIZE,
        added_leases,
        source_sha256,
        source_has_hash: history.has_hash(),
    })
}

/// The leases to end, by their ids. None if the snapshot is cut instead.
pub(crate) type Ended<'a> = Option<&'a Revocation>;

/// Writes a database without its hash. Returns the size, and the number of added leases.
pub(crate) fn write(
    history: &KeyHistory,
    revision: i64,
    ended: Ended<'_>,
    out: &File,
) -> Result<(u64, usize), CutError> {
    let mut copier = Copier {
        revision,
        ended,
        pages: Pages::new(out).map_err(CutError::Write)?,
        bucket: None,
        roots: Vec::new(),
        seed: Seed::default(),
        leased: HashMap::default(),
        leases: BTreeMap::new(),
        added_leases: 0,
        written: Ok(()),
    };
    history.walk(&mut copier).map_err(HistoryError::Read)?;
    let finish = || {
        copier.end_bucket();
        copier.written?;
        Ok((copier.pages.finish(&copier.roots)?, copier.added_leases))
    };
    finish().map_err(CutError::Write)
}

struct Copier<'a> {
    revision: i64,
    ended: Ended<'a>,
    pages: Pages<'a>,
    /// The current bucket, by name.
    bucket: Option<(Vec<u8>, Tree)>,
    /// The root pages of the earlier buckets.
    roots: Vec<(Vec<u8>, u64)>,
    seed: Seed,
    /// The lease of each live key that has one. Bucket `key` comes before bucket `lease`.
    leased: HashMap<Fingerprint, i64, IdentityHasher>,
    /// The entries of bucket `lease`.
    leases: BTreeMap<Vec<u8>, Vec<u8>>,
    added_leases: usize,
    /// Kept apart from the walk's errors, which are about reading.
    written: io::Result<()>,
}

impl Copier<'_> {
    fn is_in(&self, bucket: &[u8]) -> bool {
        self.bucket.as_ref().is_some_and(|(name, _)| name == bucket)
    }

    fn add(&mut self, key: &[u8], value: &[u8]) {
        if let (Ok(()), Some((_, tree))) = (&self.written, &mut self.bucket) {
            self.written = tree.add(&mut self.pages, key, value);
        }
    }

    fn track_lease(&mut self, record: &[u8]) {
        match KeyValue::read_any(record) {
            Some(record) if record.lease != 0 => {
                self.leased.insert(self.seed.fingerprint(record.key), record.lease);
            }
            Some(record) if !self.leased.is_empty() => {
                self.leased.remove(&self.seed.fingerprint(record.key));
            }
            _ => {}
        }
    }

    fn end_bucket(&mut self) {
        let ended = self.ended.into_iter();
        if self.is_in(b"key") {
            let main = (self.revision + 1).to_be_bytes();
            for (sub, key) in (0_u64..).zip(ended.clone().flat_map(|ended| &ended.keys)) {
                let record = [&[0x0a][..], &varint(key.len() as u64), key].concat();
                self.add(&[&main[..], b"_", &sub.to_be_bytes(), b"t"].concat(), &record);
            }
        }
        if self.is_in(b"lease") {
            let mut leases = std::mem::take(&mut self.leases);
            for id in ended.flat_map(|ended| &ended.leases) {
                leases.remove(&id.to_be_bytes()[..]);
            }
            let known = leases.len();
            for id in self.leased.values() {
                let entry = leases.entry(id.to_be_bytes().to_vec());
                entry.or_insert_with(|| lease_record(*id));
            }
            self.added_leases = leases.len() - known;
            leases.iter().for_each(|(id, lease)| self.add(id, lease));
        }
        if let (Ok(()), Some((name, tree))) = (&self.written, self.bucket.take()) {
            let root = tree.finish(&mut self.pages);
            self.written = root.map(|root| self.roots.push((name, root)));
        }
    }
}

/// A `leasepb.Lease`: its id and its time to live.
fn lease_record(id: i64) -> Vec<u8> {
    [&[0x08][..], &varint(id.cast_unsigned()), &[0x10, LEASE_TTL_S]].concat()
}

fn varint(mut rest: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while rest > 0x7f {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}

impl TreeVisitor for Copier<'_> {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        self.end_bucket();
        self.bucket = Some((name.to_vec(), Tree::default()));
        true
    }

    fn enters(&self, low: &[u8], _: bool) -> bool {
        self.written.is_ok() && !(self.is_in(b"key") && is_after(low, self.revision))
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let too_large = || io::Error::other("a value is larger than 256 MiB");
        let value = value.read_all(MAX_RECORD_SIZE)?.ok_or_else(too_large)?;
        if self.is_in(b"lease") {
            self.leases.insert(key.to_vec(), value.into_owned());
        } else if !self.is_in(b"key") {
            self.add(key, &value);
        } else if !is_after(key, self.revision) {
            if self.ended.is_none() {
                self.track_lease(&value);
            }
            self.add(key, &value);
        }
        Ok(())
    }
}
