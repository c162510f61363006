//! What takes up space in a database: live keys and history, by key prefix.
//!
//! Memory is limited: for the newest record of each key, only a fingerprint and its sizes are held.
//! If there are too many keys, they are split into partitions, with one walk for each.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use serde::Serialize;

use crate::damage::{DamageSeverity, Findings, printable};
use crate::fingerprint::{Fingerprint, KeyPartition, Seed};
use crate::image::{self, DatabaseImage, MAX_FILE_SIZE};
use crate::inspect::{ReadError, open};
use crate::records::{parse_revision_key, read_record};
use crate::source::{ByteRange, ReadAt};
use crate::tree::{EntryPosition, TreeVisitor, TreeWalk};

/// Maximum number of keys to hold at once: about 35 MB. The hash table grows at seven eighths of
/// its capacity, so this leaves a margin.
const MAX_KEYS: u64 = (1 << 20) / 4 * 3;
/// Maximum number of prefixes; the others are counted together. Kubernetes has about a hundred
/// kinds of objects.
const MAX_PREFIXES: usize = 256;
/// Maximum length of a prefix in bytes.
const MAX_PREFIX_LENGTH: usize = 128;
/// Bytes to read of a long record to find its key's prefix.
const HEAD_SIZE: u64 = 256;

/// Number of records and the size of their keys and values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SpaceUsage {
    pub records: u64,
    /// Bytes of the keys, as clients see them.
    pub key_bytes: u64,
    /// Bytes of the values.
    pub value_bytes: u64,
}

impl SpaceUsage {
    fn add(&mut self, other: &SpaceUsage) {
        self.records += other.records;
        self.key_bytes += other.key_bytes;
        self.value_bytes += other.value_bytes;
    }

    fn without(&self, other: &SpaceUsage) -> SpaceUsage {
        SpaceUsage {
            records: self.records.saturating_sub(other.records),
            key_bytes: self.key_bytes.saturating_sub(other.key_bytes),
            value_bytes: self.value_bytes.saturating_sub(other.value_bytes),
        }
    }

    pub fn bytes(&self) -> u64 {
        self.key_bytes + self.value_bytes
    }
}

/// Records whose keys have the same prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PrefixUsage {
    /// The key up to the second `/` after the first byte, such as `/registry/pods/`, with unusual
    /// bytes escaped. `(others)` for all prefixes beyond the limit.
    pub prefix: String,
    /// The newest record of each live key.
    pub live: SpaceUsage,
    /// Older records and tombstones, until they are compacted.
    pub history: SpaceUsage,
}

/// What takes up space in a database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Census {
    /// The newest record of each live key.
    pub live: SpaceUsage,
    /// Older records and tombstones.
    pub history: SpaceUsage,
    /// Main revision of the first record; 0 if there is none.
    pub first_revision: i64,
    /// Main revision of the last record; 0 if there is none.
    pub revision: i64,
    /// Bytes per page.
    pub page_size: u64,
    /// Bytes of the database, as `snapshot status` prints them.
    pub total_size: u64,
    /// Of these, bytes in used pages.
    pub used_size: u64,
    /// The largest first.
    pub prefixes: Vec<PrefixUsage>,
}

#[derive(Debug, thiserror::Error)]
pub enum CensusError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// Also if the file isn't a database.
    #[error("the snapshot is corrupt: {0}")]
    Damaged(String),
}

impl CensusError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            CensusError::Read(error) => error.help(),
            CensusError::Damaged(_) => "run `runbook snapshot verify` for the details",
        }
    }
}

/// Counts the content of the file at `path`. The trailing hash isn't checked.
///
/// # Errors
/// If the file can't be read or its tree is damaged.
pub fn census(path: &Path) -> Result<Census, CensusError> {
    census_source(&open(path)?)
}

/// Like [`census`], for any source of bytes.
///
/// # Errors
/// Same as [`census`].
pub fn census_source(source: &dyn ReadAt) -> Result<Census, CensusError> {
    census_with_limit(source, MAX_KEYS)
}

fn census_with_limit(source: &dyn ReadAt, max_keys: u64) -> Result<Census, CensusError> {
    let read_error = |source| CensusError::Read(ReadError::Read { source });
    let size = source.size().map_err(read_error)?;
    if size > MAX_FILE_SIZE {
        let limit = MAX_FILE_SIZE;
        return Err(ReadError::TooLarge { size, limit }.into());
    }
    let mut findings = Findings::new(1);
    let image = image::open(source, size, &mut findings).map_err(read_error)?;
    let Some(image) = image else {
        return Err(damaged(&findings));
    };
    let mut totals = Totals::default();
    let used = TreeWalk::new(&image, &mut totals, &mut findings).run().map_err(read_error)?;
    if findings.worst() == Some(DamageSeverity::Invalid) {
        return Err(damaged(&findings));
    }
    let partitions = totals.all.records.div_ceil(max_keys).next_power_of_two();
    let live =
        live_usage(&image, partitions.trailing_zeros(), &totals.prefixes).map_err(read_error)?;
    Ok(totals.into_census(&live, &image, used.count()))
}

fn damaged(findings: &Findings) -> CensusError {
    let first = findings.reasons.first();
    CensusError::Damaged(
        first.map_or_else(|| "it has no meta page".to_owned(), ToString::to_string),
    )
}

/// Numbers prefixes in the order in which they first appear. [`MAX_PREFIXES`] stands for all
/// others.
#[derive(Default)]
struct PrefixNumbers(BTreeMap<Vec<u8>, usize>);

impl PrefixNumbers {
    /// Also numbers new prefixes, up to the limit.
    fn get_or_insert(&mut self, key: &[u8]) -> usize {
        let prefix = prefix(key);
        let next = self.0.len();
        match self.0.get(prefix) {
            Some(number) => *number,
            None if next < MAX_PREFIXES => {
                self.0.insert(prefix.to_vec(), next);
                next
            }
            None => MAX_PREFIXES,
        }
    }

    fn get(&self, key: &[u8]) -> usize {
        self.0.get(prefix(key)).copied().unwrap_or(MAX_PREFIXES)
    }
}

/// `/registry/pods/` for `/registry/pods/default/web`, `a/` for `a/b`, and nothing for a key
/// without `/`.
fn prefix(key: &[u8]) -> &[u8] {
    let start = usize::from(key.first() == Some(&b'/'));
    let after_slash = |start: usize| {
        let rest = key.get(start..).unwrap_or_default();
        Some(start + rest.iter().position(|b| *b == b'/')? + 1)
    };
    let first = after_slash(start).unwrap_or(start);
    // Without a leading `/`, one part is enough.
    let end = if start == 1 { after_slash(first).unwrap_or(first) } else { first };
    &key[..end.min(MAX_PREFIX_LENGTH)]
}

/// The start of a record's key. etcd writes the key as the record's first field.
fn key_start(value: &ByteRange<'_>) -> io::Result<Vec<u8>> {
    let head = ByteRange {
        loaded: value.loaded.map(|bytes| &bytes[..bytes.len().min(HEAD_SIZE as usize)]),
        length: value.length.min(HEAD_SIZE),
        ..*value
    };
    let bytes = head.read_all(HEAD_SIZE)?.unwrap_or(Cow::Borrowed(&[]));
    let mut start = 1;
    let mut length = 0_usize;
    if bytes.first() == Some(&0x0a) {
        for shift in [0, 7, 14, 21] {
            let Some(byte) = bytes.get(start) else { break };
            start += 1;
            length |= usize::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                break;
            }
        }
    }
    let end = start.saturating_add(length).min(bytes.len());
    Ok(bytes.get(start..end).unwrap_or_default().to_vec())
}

/// The first walk: counts all records, live or not.
#[derive(Default)]
struct Totals {
    seed: Seed,
    all: SpaceUsage,
    /// By prefix number.
    by_prefix: Vec<SpaceUsage>,
    prefixes: PrefixNumbers,
    first_revision: i64,
    revision: i64,
}

impl Totals {
    /// `live` is by prefix number, and `used` is the number of used pages.
    fn into_census(self, live: &[SpaceUsage], image: &DatabaseImage<'_>, used: u64) -> Census {
        let mut names: Vec<(String, usize)> =
            self.prefixes.0.iter().map(|(prefix, number)| (printable(prefix), *number)).collect();
        names.push(("(others)".to_owned(), MAX_PREFIXES));
        let usage = |by_prefix: &[SpaceUsage], number: usize| {
            by_prefix.get(number).copied().unwrap_or_default()
        };
        let mut prefixes: Vec<PrefixUsage> = names
            .into_iter()
            .map(|(prefix, number)| {
                let live = usage(live, number);
                let history = usage(&self.by_prefix, number).without(&live);
                PrefixUsage { prefix, live, history }
            })
            .filter(|p| p.live.records + p.history.records > 0)
            .collect();
        let bytes = |p: &PrefixUsage| p.live.bytes() + p.history.bytes();
        prefixes.sort_by(|a, b| bytes(b).cmp(&bytes(a)).then_with(|| a.prefix.cmp(&b.prefix)));
        let mut all_live = SpaceUsage::default();
        for usage in live {
            all_live.add(usage);
        }
        Census {
            live: all_live,
            history: self.all.without(&all_live),
            first_revision: self.first_revision,
            revision: self.revision,
            page_size: image.meta.page_size,
            total_size: image.high_water().unwrap_or(u64::MAX),
            used_size: used.saturating_mul(image.meta.page_size),
            prefixes,
        }
    }
}

impl TreeVisitor for Totals {
    fn visit_bucket(&mut self, _: &[u8], _: &mut Findings) -> bool {
        // Visit all buckets, so that all used pages are counted.
        true
    }

    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        _: &mut Findings,
    ) -> io::Result<()> {
        if position.bucket != Some(b"key") {
            return Ok(());
        }
        if let Ok(record) = read_record(value, &self.seed)?
            && let Some(key) = parse_revision_key(key)
        {
            let usage = SpaceUsage {
                records: 1,
                key_bytes: record.key_bytes,
                value_bytes: record.value_bytes,
            };
            self.all.add(&usage);
            let number = self.prefixes.get_or_insert(&key_start(value)?);
            if self.by_prefix.len() <= number {
                self.by_prefix.resize(number + 1, SpaceUsage::default());
            }
            if let Some(total) = self.by_prefix.get_mut(number) {
                total.add(&usage);
            }
            if self.first_revision == 0 {
                self.first_revision = key.revision.main;
            }
            self.revision = key.revision.main;
        }
        Ok(())
    }
}

/// The newest records of live keys, by prefix number. Takes `2^bits` walks.
fn live_usage(
    image: &DatabaseImage<'_>,
    bits: u32,
    prefixes: &PrefixNumbers,
) -> io::Result<Vec<SpaceUsage>> {
    let seed = Seed::default();
    let mut by_prefix = vec![SpaceUsage::default(); MAX_PREFIXES + 1];
    for index in 0..1 << bits {
        let mut newest = NewestSizes {
            partition: KeyPartition { bits, index },
            seed,
            prefixes,
            live: HashMap::new(),
        };
        TreeWalk::new(image, &mut newest, &mut Findings::new(0)).run()?;
        for size in newest.live.into_values() {
            if let Some(total) = by_prefix.get_mut(size.prefix) {
                total.add(&SpaceUsage {
                    records: 1,
                    key_bytes: size.key_bytes,
                    value_bytes: size.value_bytes,
                });
            }
        }
    }
    Ok(by_prefix)
}

/// A later walk: finds the newest record of each live key in a partition.
struct NewestSizes<'p> {
    partition: KeyPartition,
    seed: Seed,
    prefixes: &'p PrefixNumbers,
    live: HashMap<Fingerprint, RecordSize>,
}

struct RecordSize {
    /// Number of the key's prefix.
    prefix: usize,
    key_bytes: u64,
    value_bytes: u64,
}

impl TreeVisitor for NewestSizes<'_> {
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
        let (Ok(record), Some(key)) = (read_record(value, &self.seed)?, parse_revision_key(key))
        else {
            return Ok(());
        };
        // A revision bump leaves an empty record, which no client can read.
        if value.length == 0 || !self.partition.contains(record.key) {
            return Ok(());
        }
        if key.is_tombstone {
            self.live.remove(&record.key);
            return Ok(());
        }
        let size = RecordSize {
            prefix: self.prefixes.get(&key_start(value)?),
            key_bytes: record.key_bytes,
            value_bytes: record.value_bytes,
        };
        self.live.insert(record.key, size);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{census_source, census_with_limit, prefix};
    use crate::fixtures::all;
    use crate::inspect::{InspectOptions, inspect_source};

    #[test]
    fn prefix_has_two_parts() {
        for (key, expected) in [
            ("/registry/pods/default/web", "/registry/pods/"),
            ("/registry/ranges", "/registry/"),
            ("/registry/", "/registry/"),
            ("/", "/"),
            ("a/b/c", "a/"),
            ("plain", ""),
            ("", ""),
        ] {
            assert_eq!(prefix(key.as_bytes()), expected.as_bytes(), "{key}");
        }
    }

    #[test]
    fn agrees_with_inspect_for_any_limit() {
        for fixture in all() {
            let report = inspect_source(&fixture.bytes, &InspectOptions::default()).unwrap();
            let database = report.database.unwrap();
            let counted = census_source(&fixture.bytes).unwrap();
            assert_eq!(counted.live.records, database.readable_keys(), "{}", fixture.name);
            let all = counted.live.records + counted.history.records;
            assert_eq!(all, database.keys.records, "{}", fixture.name);
            let values = counted.live.value_bytes + counted.history.value_bytes;
            assert_eq!(values, database.keys.value_bytes, "{}", fixture.name);
            assert_eq!(counted.revision, database.revision);
            let used_size = (database.pages - database.free_pages) * database.page_size;
            assert_eq!(counted.used_size, used_size, "{}", fixture.name);
            let live: u64 = counted.prefixes.iter().map(|p| p.live.records).sum();
            assert_eq!(live, counted.live.records);
            assert_eq!(census_with_limit(&fixture.bytes, 3).unwrap(), counted, "{}", fixture.name);
        }
    }

    #[test]
    fn refuses_invalid_databases() {
        assert!(census_source(&&b"nothing"[..]).is_err());
        let mut bytes = all().remove(0).bytes;
        bytes[4096 * 2..].fill(0xff);
        assert!(census_source(&bytes).is_err());
    }
}
