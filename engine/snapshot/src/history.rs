//! Reads the keys of a snapshot: every put and deletion since its last compaction.
//!
//! Damage doesn't stop it. It skips what it can't read, and remembers the first problem.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use crate::compaction::Compaction;
use crate::damage::{Damage, DamagePlace, DamageSeverity, Findings, LocatedDamage};
use crate::digest::{Sha256Sum, digest};
use crate::image::{self, DatabaseImage, MAX_FILE_SIZE, check_length, has_trailer};
use crate::inspect::{ReadError, open};
use crate::key_value::KeyValue;
use crate::layout::{Meta, TRAILER_SIZE};
use crate::mark::is_rewritten;
use crate::records::parse_revision_key;
use crate::source::{ByteRange, ReadAt};
use crate::tree::{EntryPosition, TreeVisitor, TreeWalk};

/// Bytes of the largest record that is read. etcd's default limit is 1.5 MiB.
pub(crate) const MAX_RECORD_SIZE: u64 = 256 << 20;

#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("no key of it can be read: {0}")]
    Unreadable(LocatedDamage),
    #[error("revision {revision} was compacted: the oldest one in the snapshot is {oldest}")]
    Compacted { revision: i64, oldest: i64 },
    #[error("there is no revision {revision}: the snapshot has the revisions {oldest} to {last}")]
    NoSuchRevision { revision: i64, oldest: i64, last: i64 },
}

impl HistoryError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            Self::Read(error) => error.help(),
            Self::Unreadable(_) => "check that it's a snapshot of etcd, or use another one",
            Self::Compacted { .. } => {
                "use an earlier backup: a backup's name ends with its revision"
            }
            Self::NoSuchRevision { .. } => "choose one of these revisions, or use a later snapshot",
        }
    }
}

impl From<io::Error> for HistoryError {
    fn from(source: io::Error) -> Self {
        Self::Read(source.into())
    }
}

/// One version of a key. [`KeyHistory::value`] reads its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyVersion {
    pub create_revision: i64,
    pub mod_revision: i64,
    /// Puts since the key was created, from 1.
    pub version: i64,
    /// 0 for none.
    pub lease: i64,
    /// Bytes of the value.
    pub size: u32,
    /// Where the record is in the file.
    offset: u64,
    length: u32,
}

/// A put or a deletion.
#[derive(Clone, Copy, Debug)]
pub struct KeyEvent<'a> {
    pub key: &'a [u8],
    pub revision: i64,
    /// None for a deletion.
    pub put: Option<KeyVersion>,
    pub value: &'a [u8],
}

pub struct KeyHistory {
    source: Box<dyn ReadAt + Send>,
    size: u64,
    meta: Meta,
    pages: u64,
    oldest_revision: i64,
    is_compacting: bool,
    revision: i64,
    damage: OnceLock<LocatedDamage>,
}

impl KeyHistory {
    /// Reads only a few pages.
    ///
    /// # Errors
    /// If the file can't be read, or is so damaged that it shows no keys.
    pub fn open(path: &Path) -> Result<Self, HistoryError> {
        Self::of_source(open(path)?)
    }

    /// Like [`KeyHistory::open`], for any source of bytes.
    ///
    /// # Errors
    /// Same as [`KeyHistory::open`].
    pub fn of_source(source: impl ReadAt + Send + 'static) -> Result<Self, HistoryError> {
        let size = source.size()?;
        if size > MAX_FILE_SIZE {
            let limit = MAX_FILE_SIZE;
            return Err(ReadError::TooLarge { size, limit }.into());
        }
        let mut findings = Findings::new(1);
        let Some(image) = image::open(&source, size, &mut findings)? else {
            let damage = findings.reasons.first().map(|first| match first.damage {
                Damage::Empty | Damage::TooSmall { .. } => first.damage.clone(),
                _ => Damage::NoMeta,
            });
            return Err(HistoryError::Unreadable(unlocated(damage.unwrap_or(Damage::NoMeta))));
        };
        check_length(&image, size, &mut findings);
        let compaction = Compaction::read(&image)?;
        let oldest_revision = compaction.revision().max(1);
        let last = last_revision(&image, &mut findings)?;
        let damage = serious(findings);
        if let (None, Some(damage)) = (last, &damage) {
            return Err(HistoryError::Unreadable(damage.clone()));
        }
        Ok(Self {
            size,
            meta: image.meta,
            pages: image.pages,
            oldest_revision,
            is_compacting: !compaction.is_finished(),
            // A compaction may have removed the last records, if they were deletions.
            revision: last.unwrap_or(0).max(oldest_revision),
            damage: damage.map_or_else(OnceLock::new, OnceLock::from),
            source: Box::new(source),
        })
    }

    /// The revision that the cluster was at.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The oldest revision whose keys are all there.
    pub fn oldest_revision(&self) -> i64 {
        self.oldest_revision
    }

    /// Whether etcd was still removing the records before [`Self::oldest_revision`].
    pub fn is_compacting(&self) -> bool {
        self.is_compacting
    }

    /// The wanted revision, or else the last one.
    ///
    /// # Errors
    /// If the file doesn't have it.
    pub fn find_revision(&self, wanted: Option<i64>) -> Result<i64, HistoryError> {
        let oldest = self.oldest_revision;
        let last = self.revision;
        match wanted.unwrap_or(last) {
            revision if revision < 1 || revision > last => {
                Err(HistoryError::NoSuchRevision { revision, oldest, last })
            }
            revision if revision < oldest => Err(HistoryError::Compacted { revision, oldest }),
            revision => Ok(revision),
        }
    }

    /// Passes the events up to a revision to `visit`, the oldest first.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn for_each(&self, until: i64, visit: impl FnMut(KeyEvent<'_>)) -> Result<(), ReadError> {
        self.walk(&mut Events { until, visit })
    }

    /// # Errors
    /// If the file can't be read, or has changed.
    pub fn value(&self, version: &KeyVersion) -> Result<Vec<u8>, ReadError> {
        let mut record = vec![0; version.length as usize];
        self.source.read_exact_at(&mut record, version.offset)?;
        let read = KeyValue::read_any(&record).filter(|r| r.modified == version.mod_revision);
        let read = read.ok_or_else(|| io::Error::other("it has changed since it was opened"))?;
        Ok(read.value.to_vec())
    }

    /// Compares the whole file with its trailing hash, if it has one. Nothing else shows a changed
    /// byte in a value. [`KeyHistory::damage`] has the result.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn check_hash(&self) -> Result<(), ReadError> {
        if has_trailer(self.size) {
            let end = self.size - TRAILER_SIZE;
            let mut stored = Sha256Sum::default();
            self.source.read_exact_at(&mut stored, end)?;
            if digest(&*self.source, end, &[])?.1 != stored {
                let _ = self.damage.set(unlocated(Damage::Trailer));
            }
        }
        Ok(())
    }

    /// The first problem in what was read so far. Keys may then be missing, outdated or wrong.
    pub fn damage(&self) -> Option<&LocatedDamage> {
        self.damage.get()
    }

    /// Whether it ends with a hash, which a copied database file doesn't.
    pub fn has_hash(&self) -> bool {
        has_trailer(self.size)
    }

    /// See [`is_rewritten`].
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn is_rewritten(&self) -> Result<bool, ReadError> {
        Ok(is_rewritten(&*self.source)?)
    }

    pub(crate) fn walk(&self, visitor: &mut impl TreeVisitor) -> Result<(), ReadError> {
        let image = DatabaseImage {
            source: &*self.source,
            meta: self.meta,
            streamed: false,
            pages: self.pages,
        };
        let mut findings = Findings::new(1);
        TreeWalk::new(&image, visitor, &mut findings).run()?;
        if let Some(damage) = serious(findings) {
            let _ = self.damage.set(damage);
        }
        Ok(())
    }
}

fn unlocated(damage: Damage) -> LocatedDamage {
    let place = DamagePlace::default();
    LocatedDamage { damage, place }
}

fn serious(findings: Findings) -> Option<LocatedDamage> {
    let mut reasons = findings.reasons.into_iter();
    reasons.find(|reason| reason.damage.severity() == DamageSeverity::Invalid)
}

/// The revision of the last record that can be read.
fn last_revision(image: &DatabaseImage<'_>, findings: &mut Findings) -> io::Result<Option<i64>> {
    let mut last = LastRevision::default();
    TreeWalk::new(image, &mut last, findings).run()?;
    if last.found.is_none() {
        last.reads_all = true;
        TreeWalk::new(image, &mut last, findings).run()?;
    }
    if !last.has_bucket {
        findings.add(Damage::MissingBucket { name: "key" }, DamagePlace::default());
    }
    Ok(last.found)
}

#[derive(Default)]
struct LastRevision {
    /// Otherwise only the last page is read.
    reads_all: bool,
    has_bucket: bool,
    found: Option<i64>,
}

impl TreeVisitor for LastRevision {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        self.has_bucket |= name == b"key";
        name == b"key"
    }

    fn enters(&self, _: &[u8], is_last: bool) -> bool {
        is_last || self.reads_all
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        _: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        self.found = self.found.max(parse_revision_key(key).map(|key| key.revision.main));
        Ok(())
    }
}

/// Whether a key of bucket `key` belongs to a later revision.
pub(crate) fn is_after(key: &[u8], revision: i64) -> bool {
    parse_revision_key(key).is_some_and(|key| key.revision.main > revision)
}

pub(crate) struct Events<F> {
    pub(crate) until: i64,
    pub(crate) visit: F,
}

impl<F: FnMut(KeyEvent<'_>)> TreeVisitor for Events<F> {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        name == b"key"
    }

    fn enters(&self, low: &[u8], _: bool) -> bool {
        !is_after(low, self.until)
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        let Some(key) = parse_revision_key(key) else {
            findings.add(Damage::RevisionKey, position.place());
            return Ok(());
        };
        // A revision bump leaves an empty record.
        if key.revision.main > self.until || value.length == 0 {
            return Ok(());
        }
        let bytes = value.read_all(MAX_RECORD_SIZE)?;
        let record = bytes.as_deref().and_then(KeyValue::read_any);
        let fits = |r: &KeyValue<'_>| key.is_tombstone || r.modified == key.revision.main;
        let Some(record) = record.filter(|r| !r.key.is_empty() && fits(r)) else {
            let what = "it is not the mvccpb.KeyValue of its revision";
            findings.add(Damage::Record { what }, position.place());
            return Ok(());
        };
        // Both sizes are below MAX_RECORD_SIZE.
        let put = KeyVersion {
            create_revision: record.create,
            mod_revision: record.modified,
            version: record.version,
            lease: record.lease,
            size: record.value.len() as u32,
            offset: value.offset,
            length: value.length as u32,
        };
        (self.visit)(KeyEvent {
            key: record.key,
            revision: key.revision.main,
            put: (!key.is_tombstone).then_some(put),
            value: record.value,
        });
        Ok(())
    }
}
