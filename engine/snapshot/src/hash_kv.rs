//! Computes HashKV from a file: the hash that members report for their keys.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::Path;

use serde::Serialize;

use crate::damage::{Damage, DamageSeverity, Findings, LocatedDamage};
use crate::fingerprint::{Fingerprint, IdentityHasher, KeyPartition, Seed};
use crate::image::{self, DatabaseImage, MAX_FILE_SIZE};
use crate::inspect::{ReadError, open};
use crate::records::{RevisionKey, parse_revision, parse_revision_key, read_record};
use crate::source::{ByteRange, ReadAt};
use crate::tree::{EntryPosition, TreeVisitor, TreeWalk};

/// Maximum number of keys to hold at once: about 30 MB.
const MAX_KEYS: usize = (1 << 20) / 4 * 3;
/// Maximum number of keys to watch that were put after the compaction. If one of them is never
/// deleted, some key is alive.
const MAX_WATCHED: usize = 1 << 10;

/// The same as a member's answer to `HashKV`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotHashKv {
    /// CRC-32C.
    pub hash: u32,
    /// The revision that was hashed.
    pub revision: i64,
    /// The compact revision used for the hash; -1 if there is none.
    pub compact_revision: i64,
}

#[derive(Debug, thiserror::Error)]
pub enum HashKvError {
    /// The file could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the snapshot is corrupt: {0}")]
    Damaged(LocatedDamage),
    /// No meta page can be read.
    #[error("no meta page of the snapshot can be read")]
    NoMeta,
    /// The revision is not in the file.
    #[error("revision {revision} is not in the snapshot, which ends at {last}")]
    Future {
        revision: i64,
        /// The last revision in the file.
        last: i64,
    },
    /// The history at that revision was compacted.
    #[error(
        "revision {revision} was compacted: the snapshot's history begins at {compact_revision}"
    )]
    Compacted {
        revision: i64,
        /// The file's compact revision.
        compact_revision: i64,
    },
    /// The file was compacted later than the member.
    #[error(
        "the snapshot was compacted at {file}, after {asked}: its hash can't be compared with that member's"
    )]
    CompactedLater {
        /// The member's compact revision.
        asked: i64,
        /// The file's compact revision.
        file: i64,
    },
}

impl From<io::Error> for HashKvError {
    fn from(source: io::Error) -> HashKvError {
        HashKvError::Read(source.into())
    }
}

/// The hash that a member with this content reports at `revision` if it was compacted at
/// `compact_revision` (-1: never).
///
/// # Errors
/// If the file can't be read, is damaged, or doesn't contain the revision.
pub fn hash_kv(path: &Path, revision: i64, compact_revision: i64) -> Result<u32, HashKvError> {
    hash_kv_source(&open(path)?, revision, compact_revision)
}

/// Like [`hash_kv`], for any source of bytes.
///
/// # Errors
/// Same as [`hash_kv`].
pub fn hash_kv_source(
    source: &dyn ReadAt,
    revision: i64,
    compact_revision: i64,
) -> Result<u32, HashKvError> {
    let size = source.size()?;
    if size > MAX_FILE_SIZE {
        let limit = MAX_FILE_SIZE;
        return Err(ReadError::TooLarge { size, limit }.into());
    }
    let mut findings = Findings::new(1);
    match image::open(source, size, &mut findings)? {
        Some(image) => hash_image(&image, revision, compact_revision),
        None => Err(HashKvError::NoMeta),
    }
}

pub(crate) fn hash_image(
    image: &DatabaseImage<'_>,
    revision: i64,
    compact_revision: i64,
) -> Result<u32, HashKvError> {
    hash_with_limit(image, revision, compact_revision, MAX_KEYS)
}

/// Finds the newest record of every key, then hashes the records that members hash. Holds at most
/// `limit` keys at once.
fn hash_with_limit(
    image: &DatabaseImage<'_>,
    revision: i64,
    compact_revision: i64,
    limit: usize,
) -> Result<u32, HashKvError> {
    let (mut kept, bounds) = find_newest(image, revision, compact_revision, limit)?;
    bounds.check(revision, compact_revision)?;
    if !kept.any_alive {
        // If no key is alive, members hash the old records that their compaction left.
        (kept, _) = find_newest(image, compact_revision, compact_revision, limit)?;
    }
    let mut hasher =
        RecordHasher { revision, compact_revision, kept, ordinal: 0, crc: crc32c::crc32c(b"key") };
    walk(image, &mut hasher)?;
    Ok(hasher.crc)
}

/// Finds the old records that are the newest ones of keys alive at `revision`. Old records are
/// those up to `compact_revision`.
fn find_newest(
    image: &DatabaseImage<'_>,
    revision: i64,
    compact_revision: i64,
    limit: usize,
) -> Result<(KeptRecords, Bounds), HashKvError> {
    let finder = NewestFinder::new(revision, compact_revision);
    let (kept, bounds) = find_newest_with(image, &finder, limit)?;
    if kept.any_alive {
        return Ok((kept, bounds));
    }
    // All watched keys were deleted. Hold all keys, to find out whether any is alive.
    let finder = NewestFinder { holds_all: true, ..finder };
    find_newest_with(image, &finder, limit)
}

/// Starts with copies of `finder`, and walks as often as the limit requires.
fn find_newest_with(
    image: &DatabaseImage<'_>,
    finder: &NewestFinder,
    limit: usize,
) -> Result<(KeptRecords, Bounds), HashKvError> {
    let find = |partition, limit| -> Result<NewestFinder, HashKvError> {
        let mut finder = NewestFinder { partition, limit, ..finder.clone() };
        walk(image, &mut finder)?;
        Ok(finder)
    };
    let mut kept = KeptRecords::default();
    let first = find(KeyPartition::ALL, limit)?;
    let bits = first.partition.bits;
    let bounds = first.bounds;
    kept.add(first);
    for index in 1..1 << bits {
        // All partitions have about the same size, so these need no limit.
        kept.add(find(KeyPartition { bits, index }, usize::MAX)?);
    }
    Ok((kept, bounds))
}

fn walk(image: &DatabaseImage<'_>, visitor: &mut impl TreeVisitor) -> Result<(), HashKvError> {
    let mut findings = Findings::new(1);
    TreeWalk::new(image, visitor, &mut findings).run()?;
    match findings.worst() {
        Some(DamageSeverity::Invalid) => findings
            .reasons
            .into_iter()
            .rfind(|reason| reason.damage.severity() == DamageSeverity::Invalid)
            .map_or(Ok(()), |reason| Err(HashKvError::Damaged(reason))),
        _ => Ok(()),
    }
}

/// The revisions that the file covers.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    last: i64,
    compact_revision: i64,
}

impl Bounds {
    fn check(self, revision: i64, compact_revision: i64) -> Result<(), HashKvError> {
        // If all newest records were deleted and compacted, the history ends at the compaction.
        let last = self.last.max(self.compact_revision);
        if revision > last {
            return Err(HashKvError::Future { revision, last });
        }
        if revision < self.compact_revision {
            return Err(HashKvError::Compacted {
                revision,
                compact_revision: self.compact_revision,
            });
        }
        if compact_revision < self.compact_revision {
            return Err(HashKvError::CompactedLater {
                asked: compact_revision,
                file: self.compact_revision,
            });
        }
        Ok(())
    }
}

/// For each key of a partition, finds the newest record up to a revision, if it's an old record.
#[derive(Clone)]
struct NewestFinder {
    revision: i64,
    compact_revision: i64,
    partition: KeyPartition,
    limit: usize,
    seed: Seed,
    /// Whether the current bucket is `key`, not `meta`.
    in_key_bucket: bool,
    /// Number of the next record in bucket `key`.
    ordinal: u64,
    /// Whether to also hold keys whose newest record isn't an old one.
    holds_all: bool,
    /// Live keys with their newest records.
    live: HashMap<Fingerprint, LiveRecord, IdentityHasher>,
    /// Some live keys that are not in `live`.
    watched: HashSet<Fingerprint, IdentityHasher>,
    bounds: Bounds,
}

#[derive(Debug, Clone, Copy)]
struct LiveRecord {
    ordinal: u64,
    is_old: bool,
}

impl NewestFinder {
    fn new(revision: i64, compact_revision: i64) -> NewestFinder {
        NewestFinder {
            revision,
            compact_revision,
            partition: KeyPartition::ALL,
            limit: MAX_KEYS,
            seed: Seed::default(),
            in_key_bucket: false,
            ordinal: 0,
            holds_all: false,
            live: HashMap::default(),
            watched: HashSet::default(),
            bounds: Bounds { last: 0, compact_revision: -1 },
        }
    }

    fn read_meta_entry(&mut self, key: &[u8], value: &ByteRange<'_>) -> io::Result<()> {
        if !matches!(key, b"scheduledCompactRev" | b"finishedCompactRev") {
            return Ok(());
        }
        let main = value
            .read_all(32)?
            .and_then(|bytes| parse_revision(&bytes))
            .map_or(-1, |revision| revision.main);
        self.bounds.compact_revision = self.bounds.compact_revision.max(main);
        Ok(())
    }

    fn halve_partition(&mut self) {
        self.partition.bits += 1;
        let partition = self.partition;
        self.live.retain(|key, _| partition.contains(*key));
    }
}

impl TreeVisitor for NewestFinder {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        self.in_key_bucket = name == b"key";
        matches!(name, b"key" | b"meta")
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        if !self.in_key_bucket {
            return self.read_meta_entry(key, value);
        }
        let ordinal = self.ordinal;
        self.ordinal += 1;
        let Some(key) = parse_revision_key(key) else {
            findings.add(Damage::RevisionKey, position.place());
            return Ok(());
        };
        let main = key.revision.main;
        self.bounds.last = main;
        if main > self.revision {
            return Ok(());
        }
        let Ok(record) = read_record(value, &self.seed)? else {
            let what = "it is not a valid mvccpb.KeyValue";
            findings.add(Damage::Record { what }, position.place());
            return Ok(());
        };
        if !self.partition.contains(record.key) {
            return Ok(());
        }
        let is_old = main <= self.compact_revision;
        if key.is_tombstone {
            self.live.remove(&record.key);
            self.watched.remove(&record.key);
        } else if is_old || self.holds_all {
            self.live.insert(record.key, LiveRecord { ordinal, is_old });
            if self.live.len() > self.limit && self.partition.bits < 32 {
                self.halve_partition();
            }
        } else {
            self.live.remove(&record.key);
            if self.watched.len() < self.limit.min(MAX_WATCHED) {
                self.watched.insert(record.key);
            }
        }
        Ok(())
    }
}

/// The old records that a compaction leaves.
#[derive(Debug, Default)]
struct KeptRecords {
    /// One bit per record in bucket `key`: at most 0.5% of the file's size.
    words: Vec<u64>,
    /// Whether any key is alive, even one without an old record.
    any_alive: bool,
}

impl KeptRecords {
    /// Frees the finder's keys, so that only one partition is in memory.
    fn add(&mut self, finder: NewestFinder) {
        self.any_alive |= !finder.live.is_empty() || !finder.watched.is_empty();
        let words = usize::try_from(finder.ordinal.div_ceil(64)).unwrap_or(0);
        self.words.resize(words, 0);
        for record in finder.live.into_values().filter(|record| record.is_old) {
            if let Some(word) = self.words.get_mut((record.ordinal / 64) as usize) {
                *word |= 1 << (record.ordinal % 64);
            }
        }
    }

    fn contains(&self, ordinal: u64) -> bool {
        self.words
            .get((ordinal / 64) as usize)
            .is_some_and(|word| word & (1 << (ordinal % 64)) != 0)
    }
}

struct RecordHasher {
    revision: i64,
    compact_revision: i64,
    kept: KeptRecords,
    ordinal: u64,
    crc: u32,
}

impl TreeVisitor for RecordHasher {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        name == b"key"
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        _: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        let ordinal = self.ordinal;
        self.ordinal += 1;
        let Some(RevisionKey { revision, is_tombstone }) = parse_revision_key(key) else {
            return Ok(());
        };
        if revision.main > self.revision {
            return Ok(());
        }
        let is_old = revision.main <= self.compact_revision;
        if is_old && !self.kept.contains(ordinal) {
            return Ok(());
        }
        // Newer servers keep this tombstone on disk, older ones don't. Neither hashes it.
        if revision.main == self.compact_revision && is_tombstone {
            return Ok(());
        }
        let mut crc = crc32c::crc32c_append(self.crc, key);
        value.for_each_chunk(|chunk| crc = crc32c::crc32c_append(crc, chunk))?;
        self.crc = crc;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
