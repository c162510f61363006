//! Counts live keys by holding them, if the records' own data is missing or wrong.

use std::io;

use crate::damage::Findings;
use crate::fingerprint::{KeyPartition, Seed};
use crate::image::DatabaseImage;
use crate::live_keys::LiveKeys;
use crate::records::{parse_revision_key, read_record};
use crate::source::ByteRange;
use crate::tree::{EntryPosition, TreeVisitor, TreeWalk};

/// Walks bucket `key` with `first`, then once for each partition that it left.
pub(crate) fn count_live_keys(
    image: &DatabaseImage<'_>,
    seed: Seed,
    first: LiveKeys,
) -> io::Result<u64> {
    let walk = |live| {
        let mut counter = LiveKeyCounter { live, seed };
        TreeWalk::new(image, &mut counter, &mut Findings::new(0)).run()?;
        Ok::<_, io::Error>(counter.live.finish())
    };
    let (mut total, KeyPartition { bits, .. }) = walk(first)?;
    for index in 1..1 << bits {
        total += walk(LiveKeys::of_partition(KeyPartition { bits, index }))?.0;
    }
    Ok(total)
}

struct LiveKeyCounter {
    live: LiveKeys,
    seed: Seed,
}

impl TreeVisitor for LiveKeyCounter {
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
        if let Ok(record) = read_record(value, &self.seed)?
            && let Some(key) = parse_revision_key(key)
        {
            self.live.set_alive(record.key, !key.is_tombstone);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::compaction::Compaction;
    use crate::content::Content;
    use crate::fixtures::all;
    use crate::image;
    use crate::records::KeyBucket;
    use crate::writer::{Writer, etcd, record, revision};

    /// The count from the records' own data while holding at most `limit` keys, and the exact
    /// count.
    fn counts(file: &[u8], limit: usize) -> (Option<u64>, u64) {
        let size = file.len() as u64;
        let image = image::open(&file, size, &mut Findings::new(1)).unwrap().unwrap();
        let seed = Seed::default();
        let live_keys = |limit| LiveKeys::with_limit(KeyPartition::ALL, limit);
        let compaction = Compaction::read(&image).unwrap();
        let key_bucket = KeyBucket::new(live_keys(limit), compaction.revision(), seed);
        let mut content = Content::new(key_bucket);
        TreeWalk::new(&image, &mut content, &mut Findings::new(1)).run().unwrap();
        let exact = count_live_keys(&image, seed, live_keys(usize::MAX)).unwrap();
        let in_parts = count_live_keys(&image, seed, live_keys(20)).unwrap();
        assert_eq!(in_parts, exact);
        let from_records = content.key_bucket.live.total(compaction.is_finished());
        (from_records, exact)
    }

    #[test]
    fn records_of_real_snapshots_give_the_exact_count() {
        for fixture in all() {
            for limit in [0, 3, usize::MAX] {
                let (from_records, exact) = counts(&fixture.bytes, limit);
                assert_eq!(from_records, Some(exact), "{} {limit}", fixture.name);
            }
        }
    }

    /// A change of a numbered key.
    #[derive(Clone, Copy)]
    struct KeyChange {
        key: i64,
        /// The key's new version; 0 deletes it.
        version: i64,
    }

    fn change(key: i64, version: i64) -> KeyChange {
        KeyChange { key, version }
    }

    /// A file with these changes, from revision 2 on, and the revisions of its last scheduled and
    /// finished compactions.
    fn file(changes: &[KeyChange], scheduled: i64, finished: i64) -> Vec<u8> {
        let mut created = BTreeMap::new();
        let entry = |(change, main): (&KeyChange, i64)| {
            let KeyChange { key, version } = *change;
            let name = format!("key-{key}").into_bytes();
            if version == 0 {
                let key = [&revision(main, 0)[..], b"t"].concat();
                return (key, record(&name, 0, 0, 0, b""));
            }
            if version == 1 {
                created.insert(key, main);
            }
            let create = created.get(&key).copied().unwrap_or(1);
            let value = record(&name, create, main, version, b"value");
            (revision(main, 0), value)
        };
        let mut buckets = etcd(changes.iter().zip(2..).map(entry).collect());
        let meta = buckets.get_mut(&b"meta"[..]).unwrap();
        for (name, main) in
            [(&b"scheduledCompactRev"[..], scheduled), (b"finishedCompactRev", finished)]
        {
            let entry = meta.iter_mut().find(|entry| entry.0 == name).unwrap();
            entry.1 = revision(main, 0);
        }
        Writer::new(buckets).build().snapshot()
    }

    /// Changes of 500 keys that start at a given version. Some are updated, deleted or created
    /// again. 450 are alive at the end.
    fn changes_from_version(first: i64) -> Vec<KeyChange> {
        let mut changes: Vec<_> = (0..500).map(|key| change(key, first)).collect();
        for key in 0..500 {
            changes.extend((key % 3 == 0).then_some(change(key, first + 1)));
            changes.extend((key % 5 == 0).then_some(change(key, 0)));
            changes.extend((key % 10 == 0).then_some(change(key, 1)));
        }
        changes
    }

    #[test]
    fn considers_compactions() {
        // The first record of each key is at or before the compaction. The last of these is its own
        // tombstone.
        let mut compacted = changes_from_version(3);
        compacted.insert(500, change(1000, 0));
        for limit in [0, 20, 100, usize::MAX] {
            let counted = counts(&file(&changes_from_version(1), 1, 1), limit);
            assert_eq!(counted, (Some(450), 450), "{limit}");
            let counted = counts(&file(&compacted, 502, 502), limit);
            assert_eq!(counted, (Some(450), 450), "{limit}");
        }
        // While a compaction is running, it's unknown which old records are left.
        assert_eq!(counts(&file(&compacted, 502, 400), 20), (None, 450));
    }

    #[test]
    fn rejects_contradictory_records() {
        let mut created_twice = changes_from_version(1);
        created_twice.extend((0..500).map(|key| change(key, 1)));
        assert_eq!(counts(&file(&created_twice, 1, 1), 50), (None, 500));
        let mut never_created = changes_from_version(1);
        never_created.extend((1000..1500).map(|key| change(key, 0)));
        assert_eq!(counts(&file(&never_created, 1, 1), 50), (None, 450));
        let first_version_missing = changes_from_version(2);
        assert_eq!(counts(&file(&first_version_missing, 1, 1), 50), (None, 450));
    }
}
