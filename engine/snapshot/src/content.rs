//! Collects the content of all buckets in one walk.

use std::io;

use serde::Serialize;

use crate::damage::{Damage, DamagePlace, Findings, printable};
use crate::records::{KeyBucket, parse_revision_key};
use crate::small_buckets::{EntryCheck, SmallBuckets};
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor};

/// The buckets that etcd 3.4 to 3.7 create on their first start.
pub(crate) const KNOWN_BUCKETS: [&str; 10] = [
    "alarm",
    "auth",
    "authRoles",
    "authUsers",
    "cluster",
    "key",
    "lease",
    "members",
    "members_removed",
    "meta",
];
/// Maximum number of buckets to list. etcd creates ten.
const MAX_BUCKETS: usize = 32;
/// Maximum size of a value outside bucket `key`. Roles with many permissions are the largest.
const MAX_SMALL_VALUE: u64 = 4 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BucketStatistics {
    /// Its name, with unusual bytes escaped.
    pub name: String,
    pub entries: u64,
    /// Bytes of its keys and values.
    pub bytes: u64,
}

/// Index in [`KNOWN_BUCKETS`].
fn known_index(name: &[u8]) -> Option<usize> {
    KNOWN_BUCKETS.iter().position(|known| known.as_bytes() == name)
}

pub(crate) struct Content {
    /// CRC-32C of bucket names, keys and values: the hash of `etcdctl snapshot status`.
    pub(crate) crc: u32,
    pub(crate) total_key: u64,
    pub(crate) buckets: Vec<BucketStatistics>,
    /// Which of the [`KNOWN_BUCKETS`] exist.
    found: [bool; KNOWN_BUCKETS.len()],
    /// Whether the current bucket is `key`.
    in_key_bucket: bool,
    pub(crate) key_bucket: KeyBucket,
    pub(crate) small_buckets: SmallBuckets,
}

impl Content {
    pub(crate) fn new(key_bucket: KeyBucket) -> Content {
        Content {
            crc: 0,
            total_key: 0,
            buckets: Vec::new(),
            found: [false; KNOWN_BUCKETS.len()],
            in_key_bucket: false,
            key_bucket,
            small_buckets: SmallBuckets::default(),
        }
    }

    pub(crate) fn report_missing_buckets(&self, findings: &mut Findings) {
        for (name, found) in KNOWN_BUCKETS.into_iter().zip(self.found) {
            if !found {
                findings.add(Damage::MissingBucket { name }, DamagePlace::default());
            }
        }
    }

    fn add_small_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        let check = match value.read_all(MAX_SMALL_VALUE)? {
            Some(value) => {
                let bucket = position.bucket.unwrap_or_default();
                self.small_buckets.add(bucket, key, &value)
            }
            None => EntryCheck::Invalid("it is too long"),
        };
        match check {
            EntryCheck::Known => {}
            EntryCheck::Unknown => {
                let name = printable(key);
                findings.add(Damage::UnknownEntry { name }, position.place());
            }
            EntryCheck::Invalid(what) => findings.add(Damage::Entry { what }, position.place()),
        }
        Ok(())
    }
}

impl TreeVisitor for Content {
    fn visit_bucket(&mut self, name: &[u8], findings: &mut Findings) -> bool {
        self.crc = crc32c::crc32c_append(self.crc, name);
        self.in_key_bucket = name == b"key";
        match known_index(name) {
            Some(index) => self.found[index] = true,
            None => {
                let name = printable(name);
                let bucket = Some(name.clone());
                let place = DamagePlace { bucket, ..DamagePlace::default() };
                findings.add(Damage::UnknownBucket { name }, place);
            }
        }
        if self.buckets.len() < MAX_BUCKETS {
            self.buckets.push(BucketStatistics { name: printable(name), entries: 0, bytes: 0 });
        }
        true
    }

    fn visit_separator(
        &mut self,
        key: &[u8],
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) {
        match position.bucket {
            Some(b"key") if parse_revision_key(key).is_none() => {
                findings.add(Damage::RevisionKey, position.place());
            }
            None if known_index(key).is_none() => {
                let name = printable(key);
                findings.add(Damage::UnknownBucket { name }, position.place());
            }
            _ => {}
        }
    }

    fn visit_data(&mut self, bytes: &ByteRange<'_>) -> io::Result<()> {
        let crc = &mut self.crc;
        bytes.for_each_chunk(|chunk| *crc = crc32c::crc32c_append(*crc, chunk))
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()> {
        self.total_key += 1;
        if let Some(bucket) = self.buckets.last_mut() {
            bucket.entries += 1;
            bucket.bytes += key.len() as u64 + value.length;
        }
        if self.in_key_bucket {
            self.key_bucket.add(key, value, position, findings)
        } else {
            self.add_small_entry(key, value, position, findings)
        }
    }
}
