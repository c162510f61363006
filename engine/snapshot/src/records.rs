//! Bucket `key`: revisions and their `mvccpb.KeyValue` records.

use std::io;

use serde::Serialize;

use crate::damage::{Damage, Findings};
use crate::encrypted_values::{EncryptionMark, EncryptionMarks};
use crate::fingerprint::{Fingerprint, KeyHasher, Seed};
use crate::key_value::KeyValue;
use crate::live_keys::{LiveKeys, Liveness};
use crate::protobuf::{Field, MessageScanner, NotProtobuf};
use crate::source::ByteRange;
use crate::tree::EntryPosition;

/// `main` is the transaction's revision, `sub` the number of the change within it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    pub(crate) sub: i64,
}

/// Reads `main` and `sub`, both big endian, with `_` between them.
pub(crate) fn parse_revision(bytes: &[u8]) -> Option<Revision> {
    let (main, rest) = bytes.split_first_chunk()?;
    let sub = rest.strip_prefix(b"_")?;
    let main = i64::from_be_bytes(*main);
    let sub = i64::from_be_bytes(sub.try_into().ok()?);
    (main >= 0 && sub >= 0).then_some(Revision { main, sub })
}

/// A key of bucket `key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RevisionKey {
    pub(crate) revision: Revision,
    /// Whether it ends in `t`: the record deletes its key.
    pub(crate) is_tombstone: bool,
}

pub(crate) fn parse_revision_key(key: &[u8]) -> Option<RevisionKey> {
    let (bytes, is_tombstone) = match key.split_at_checked(17)? {
        (bytes, b"") => (bytes, false),
        (bytes, b"t") => (bytes, true),
        _ => return None,
    };
    Some(RevisionKey { revision: parse_revision(bytes)?, is_tombstone })
}

/// A record of bucket `key`, without its key and value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRecord {
    pub(crate) key: Fingerprint,
    pub(crate) key_bytes: u64,
    pub(crate) value_bytes: u64,
    create: i64,
    modified: i64,
    version: i64,
    lease: i64,
    /// None for a record that is read in chunks. A cluster that encrypts also has small values.
    encryption: Option<EncryptionMark>,
}

/// Reads a record, in chunks if it is long.
pub(crate) fn read_record(
    value: &ByteRange<'_>,
    seed: &Seed,
) -> io::Result<Result<KeyRecord, NotProtobuf>> {
    // Most records are in memory and in the form that etcd writes. For small records, this saves a
    // third of the time.
    if let Some(bytes) = value.loaded {
        return Ok(match KeyValue::read(bytes) {
            Some(key_value) => Ok(KeyRecord::from_key_value(&key_value, seed)),
            None => scan_record(bytes, seed),
        });
    }
    let mut scanner = RecordScanner::new(seed);
    let mut result = Ok(());
    value.for_each_chunk(|chunk| {
        if result.is_ok() {
            result = scanner.feed(chunk);
        }
    })?;
    Ok(result.and_then(|()| scanner.finish()))
}

/// Reads a record in any valid form.
fn scan_record(bytes: &[u8], seed: &Seed) -> Result<KeyRecord, NotProtobuf> {
    let mut scanner = RecordScanner::new(seed);
    scanner.feed(bytes)?;
    scanner.finish()
}

struct RecordScanner<'s> {
    seed: &'s Seed,
    message: MessageScanner,
    key: KeyHasher,
    record: KeyRecord,
}

impl<'s> RecordScanner<'s> {
    fn new(seed: &'s Seed) -> RecordScanner<'s> {
        let key = seed.hasher();
        let record = KeyRecord {
            key: key.finish(),
            key_bytes: 0,
            value_bytes: 0,
            create: 0,
            modified: 0,
            version: 0,
            lease: 0,
            encryption: None,
        };
        RecordScanner { seed, message: MessageScanner::new(), key, record }
    }

    #[inline]
    fn feed(&mut self, chunk: &[u8]) -> Result<(), NotProtobuf> {
        let key = &mut self.key;
        let record = &mut self.record;
        self.message.feed(chunk, &mut |field| match field {
            Field::Begin { number: 1 } => {
                *key = self.seed.hasher();
                record.key_bytes = 0;
            }
            Field::Chunk { number: 1, bytes } => {
                key.write(bytes);
                record.key_bytes += bytes.len() as u64;
            }
            Field::Begin { number: 5 } => record.value_bytes = 0,
            Field::Chunk { number: 5, bytes } => record.value_bytes += bytes.len() as u64,
            Field::Varint { number, value } => {
                if let Some(field) = record.integer_field(number) {
                    *field = value.cast_signed();
                }
            }
            _ => {}
        })
    }

    fn finish(mut self) -> Result<KeyRecord, NotProtobuf> {
        self.message.finish()?;
        self.record.key = self.key.finish();
        Ok(self.record)
    }
}

impl KeyRecord {
    #[inline]
    fn from_key_value(key_value: &KeyValue<'_>, seed: &Seed) -> KeyRecord {
        Self::with_key(key_value, seed.fingerprint(key_value.key))
    }

    #[inline]
    fn with_key(key_value: &KeyValue<'_>, key: Fingerprint) -> KeyRecord {
        KeyRecord {
            key,
            key_bytes: key_value.key.len() as u64,
            value_bytes: key_value.value.len() as u64,
            create: key_value.create,
            modified: key_value.modified,
            version: key_value.version,
            lease: key_value.lease,
            encryption: EncryptionMark::from_record(key_value),
        }
    }

    fn integer_field(&mut self, number: u32) -> Option<&mut i64> {
        match number {
            2 => Some(&mut self.create),
            3 => Some(&mut self.modified),
            4 => Some(&mut self.version),
            6 => Some(&mut self.lease),
            _ => None,
        }
    }

    /// Why etcd can't have written this record with that key.
    fn contradiction(&self, key: RevisionKey) -> Option<&'static str> {
        if self.key_bytes == 0 {
            return Some("it has no key");
        }
        if key.is_tombstone {
            let has_only_key = self.create == 0
                && self.modified == 0
                && self.version == 0
                && self.lease == 0
                && self.value_bytes == 0;
            return (!has_only_key).then_some("a tombstone contains more than its key");
        }
        if self.modified != key.revision.main {
            return Some("its mod revision does not match its key");
        }
        if self.create < 1 || self.create > self.modified {
            return Some("its create revision is impossible");
        }
        if self.version < 1 || (self.version == 1 && self.create != self.modified) {
            return Some("its version is impossible");
        }
        None
    }
}

pub(crate) fn is_possible_record(record: &KeyValue<'_>, key: RevisionKey) -> bool {
    KeyRecord::with_key(record, Fingerprint::default()).contradiction(key).is_none()
}

/// Statistics of bucket `key`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyStatistics {
    /// Puts, tombstones and placeholders.
    pub records: u64,
    /// Deletions.
    pub tombstones: u64,
    /// Empty records that `--bump-revision` leaves.
    pub placeholders: u64,
    /// Main revision of the first record.
    pub first_revision: Option<i64>,
    /// Bytes of all keys, counted once per put.
    pub key_bytes: u64,
    /// Bytes of all values.
    pub value_bytes: u64,
    /// Bytes of the largest value.
    pub largest_value: u64,
    /// Records attached to a lease.
    pub leased: u64,
}

/// Collects the content of bucket `key` during a walk.
pub(crate) struct KeyBucket {
    pub(crate) statistics: KeyStatistics,
    pub(crate) live: LiveKeys,
    pub(crate) encryption: EncryptionMarks,
    /// Main revision of the last entry; 0 if there is none.
    pub(crate) revision: i64,
    /// The revision up to which history was compacted.
    compacted: i64,
    seed: Seed,
}

impl KeyBucket {
    pub(crate) fn new(live: LiveKeys, compacted: i64, seed: Seed) -> KeyBucket {
        KeyBucket {
            statistics: KeyStatistics::default(),
            live,
            encryption: EncryptionMarks::default(),
            revision: 0,
            compacted,
            seed,
        }
    }

    pub(crate) fn add(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        let result = read_record(value, &self.seed)?;
        let Some(key) = parse_revision_key(key) else {
            findings.add(Damage::RevisionKey, position.place());
            return Ok(());
        };
        self.revision = key.revision.main;
        self.statistics.records += 1;
        self.statistics.first_revision.get_or_insert(key.revision.main);
        let Ok(record) = result else {
            let what = "it is not a valid mvccpb.KeyValue";
            findings.add(Damage::Record { what }, position.place());
            return Ok(());
        };
        let is_empty = value.length == 0;
        let liveness = self.liveness(&record, key, is_empty);
        self.live.add(record.key, liveness);
        self.encryption.add(record.key, record.encryption);
        if is_empty && !key.is_tombstone {
            self.statistics.placeholders += 1;
            return Ok(());
        }
        if let Some(what) = record.contradiction(key) {
            findings.add(Damage::Record { what }, position.place());
        }
        self.count(&record, key.is_tombstone);
        Ok(())
    }

    /// Whether the record's key was alive before it, and is after it, if etcd wrote the record.
    ///
    /// A compaction leaves one put of each live key, and the tombstone at the compacted revision,
    /// if there is one. After that revision, a key's first put has version 1, and only live keys
    /// are deleted.
    fn liveness(&self, record: &KeyRecord, key: RevisionKey, is_empty: bool) -> Liveness {
        let before = if is_empty {
            self.statistics.placeholders > 0
        } else {
            key.revision.main > self.compacted && (key.is_tombstone || record.version != 1)
        };
        Liveness { before, after: !key.is_tombstone }
    }

    fn count(&mut self, record: &KeyRecord, is_tombstone: bool) {
        let statistics = &mut self.statistics;
        if is_tombstone {
            statistics.tombstones += 1;
            return;
        }
        statistics.key_bytes += record.key_bytes;
        statistics.value_bytes += record.value_bytes;
        statistics.largest_value = statistics.largest_value.max(record.value_bytes);
        statistics.leased += u64::from(record.lease != 0);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Fields in any order and form, and invalid bytes between them.
    fn message() -> impl Strategy<Value = Vec<u8>> {
        let integer =
            (prop_oneof![Just(0x10), Just(0x18), Just(0x20), Just(0x30)], any::<u64>(), 0..64_u32)
                .prop_map(|(tag, value, shift)| {
                    let mut bytes = vec![tag];
                    let mut value = value >> shift;
                    while value > 0x7f {
                        bytes.push(value as u8 | 0x80);
                        value >>= 7;
                    }
                    bytes.push(value as u8);
                    bytes
                });
        let string = (prop_oneof![Just(0x0a), Just(0x2a), Just(0x3a)], 0..20_u8)
            .prop_map(|(tag, length)| [vec![tag, length], vec![b'x'; length.into()]].concat());
        let other = proptest::collection::vec(any::<u8>(), 0..3);
        let field = prop_oneof![4 => integer, 4 => string, 1 => other];
        (proptest::collection::vec(field, 0..8), any::<bool>()).prop_map(|(mut fields, sorted)| {
            if sorted {
                fields.sort();
                fields.dedup_by_key(|field| field.first().copied());
            }
            fields.concat()
        })
    }

    proptest! {
        #[test]
        fn fast_path_agrees_with_scanner(bytes in message()) {
            let seed = Seed::default();
            if let Some(key_value) = KeyValue::read(&bytes) {
                let record = KeyRecord::from_key_value(&key_value, &seed);
                prop_assert_eq!(Ok(record), scan_record(&bytes, &seed));
            }
        }
    }
}
