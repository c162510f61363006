//! Where a database ends: its position in the log, and its last writes. That takes only a few
//! pages, however large the database is.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;

use crate::compatibility::MinorVersion;
use crate::damage::Findings;
use crate::history::{Events, KeyEvent, KeyHistory};
use crate::inspect::ReadError;
use crate::records::parse_revision_key;
use crate::small_buckets::{RaftMeta, StoredMember};
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};
use crate::wal::RaftConfig;

/// So many puts are enough to tell two histories apart.
const PUTS: usize = 8;
const MOST_PAGES: usize = 32;
const MEMBER_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    pub consistent_index: u64,
    pub term: Option<u64>,
    /// The version of the cluster or of the storage, whichever is later.
    pub version: Option<MinorVersion>,
    /// Including former members.
    pub member_ids: Vec<u64>,
    pub members: Vec<StoredMember>,
    /// The voters that bucket `members` still has as learners. `members` has them as voters.
    pub stale_learners: Vec<u64>,
    /// Empty before etcd 3.5.
    pub raft: RaftConfig,
    /// The last puts and the last deletions, the oldest first.
    pub writes: Vec<TailWrite>,
    /// Whether all pages with keys were read.
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TailWrite {
    pub revision: i64,
    pub key: Vec<u8>,
    /// See [`put_digest`]. None for a deletion.
    pub digest: Option<u32>,
}

/// Identifies a put, in a database or in a log.
pub fn put_digest(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

impl KeyHistory {
    /// Leaves out the keys that start with `ignored`.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn tail(&self, ignored: &[u8]) -> Result<Tail, ReadError> {
        let mut earlier = BTreeSet::new();
        loop {
            let mut reader = TailReader {
                ignored,
                earlier: &earlier,
                skipped: RefCell::default(),
                bucket: Vec::new(),
                tail: Tail::default(),
            };
            self.walk(&mut reader)?;
            let mut tail = reader.tail;
            let skipped = reader.skipped.into_inner();
            let gap = skipped.as_deref().and_then(parse_revision_key);
            let since = gap.map_or(0, |key| key.revision.main);
            tail.writes = last_writes(tail.writes, since);
            let puts = tail.writes.iter().filter(|w| w.digest.is_some()).count();
            tail.is_complete = skipped.is_none() && self.damage().is_none();
            match skipped {
                Some(low) if puts < PUTS && earlier.len() < MOST_PAGES => earlier.insert(low),
                _ => return Ok(tail),
            };
        }
    }
}

fn last_writes(all: Vec<TailWrite>, since: i64) -> Vec<TailWrite> {
    let mut counts = [0; 2];
    let is_wanted = |write: &TailWrite| {
        let count = &mut counts[usize::from(write.digest.is_some())];
        *count += 1;
        *count <= PUTS && write.revision >= since
    };
    let mut last: Vec<_> = all.into_iter().rev().filter(is_wanted).collect();
    last.reverse();
    last
}

struct TailReader<'a> {
    ignored: &'a [u8],
    /// The pages to read besides the last ones, by their lowest key.
    earlier: &'a BTreeSet<Vec<u8>>,
    /// The lowest key of the last page that wasn't read.
    skipped: RefCell<Option<Vec<u8>>>,
    bucket: Vec<u8>,
    tail: Tail,
}

impl TreeVisitor for TailReader<'_> {
    fn visit_bucket(&mut self, name: &[u8], _: &mut Findings) -> bool {
        self.bucket = name.to_vec();
        matches!(name, b"key" | b"meta" | b"cluster" | b"members" | b"members_removed")
    }

    fn enters(&self, low: &[u8], is_last: bool) -> bool {
        let enters = self.bucket != b"key" || is_last || self.earlier.contains(low);
        if !enters {
            self.skipped.replace(Some(low.to_vec()));
        }
        enters
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        let number = || -> io::Result<Option<u64>> {
            let bytes = value.read_all(8)?;
            Ok(bytes.and_then(|bytes| Some(u64::from_be_bytes(*bytes.first_chunk()?))))
        };
        let tail = &mut self.tail;
        let ignored = self.ignored;
        if self.bucket == b"members" {
            let text = value.read_all(MEMBER_BYTES)?.unwrap_or_default();
            tail.members.extend(StoredMember::from_json(&text));
        }
        if self.bucket == b"members_removed" {
            tail.members.retain(|member| format!("{:x}", member.id).as_bytes() != key);
        }
        match (self.bucket.as_slice(), key) {
            (b"key", _) => {
                let visit = |event: KeyEvent<'_>| {
                    tail.writes.extend((!event.key.starts_with(ignored)).then(|| TailWrite {
                        revision: event.revision,
                        key: event.key.to_vec(),
                        digest: event.put.map(|_| put_digest(event.key, event.value)),
                    }));
                };
                let until = i64::MAX;
                Events { until, visit }.visit_entry(key, value, position, findings)?;
            }
            (b"meta", b"consistent_index") => tail.consistent_index = number()?.unwrap_or(0),
            (b"meta", b"term") => tail.term = number()?,
            // etcd 3.5.1 to 3.5.19 don't store a promotion in bucket `members`, which comes before this one.
            (b"meta", b"confState") => {
                let mut raft = RaftMeta::default();
                raft.set_conf_state(&value.read_all(MEMBER_BYTES)?.unwrap_or_default());
                for member in &mut tail.members {
                    if member.is_learner && raft.voters.contains(&member.id) {
                        tail.stale_learners.push(member.id);
                        member.is_learner = false;
                    }
                    member.is_learner |= raft.learners.contains(&member.id);
                }
                tail.raft.voters.extend(raft.voters);
                tail.raft.learners.extend(raft.learners);
            }
            (b"meta", b"storageVersion") | (b"cluster", b"clusterVersion") => {
                let text = value.read_all(MEMBER_BYTES)?.unwrap_or_default();
                tail.version =
                    tail.version.max(MinorVersion::parse(&String::from_utf8_lossy(&text)));
            }
            (b"meta" | b"cluster", _) => {}
            _ => tail.member_ids.extend(u64::from_str_radix(&String::from_utf8_lossy(key), 16)),
        }
        Ok(())
    }
}
