//! Reads files in every layout that bbolt can produce.

use runbook_snapshot::{InspectOptions, SnapshotReport, SnapshotVerdict, inspect_source};

use crate::writer::{PageUse, Writer, etcd, puts, record, revision};

fn read(file: &[u8]) -> SnapshotReport {
    inspect_source(&file, &InspectOptions::default()).unwrap()
}

fn layouts() -> Vec<Writer> {
    let mut layouts = Vec::new();
    for power in 10..=16 {
        for inline in [true, false] {
            for max_entries in [2, 3, usize::MAX] {
                let mut writer = Writer::new(etcd(puts(40, b"value")));
                writer.page_size = 1 << power;
                writer.inline = inline;
                writer.max_entries = max_entries;
                writer.freelist = max_entries == 3;
                writer.newer = u64::from(!inline && max_entries == 2);
                layouts.push(writer);
            }
        }
    }
    layouts
}

#[test]
fn hash_does_not_depend_on_layout() {
    let mut hashes = Vec::new();
    for writer in layouts() {
        let image = writer.build();
        let report = read(&image.snapshot());
        if writer.newer == 0 {
            assert_eq!(
                report.verdict,
                SnapshotVerdict::Valid,
                "{} {}",
                writer.page_size,
                writer.max_entries
            );
        } else {
            // Readable, but not what a streamed snapshot looks like.
            assert_eq!(report.verdict.reasons()[0].damage.code(), "meta-pair");
            assert_eq!(report.verdict.name(), "suspect");
        }
        let database = report.database.unwrap();
        assert_eq!(database.page_size, writer.page_size as u64);
        assert_eq!(database.total_size, image.bytes.len() as u64);
        assert_eq!((database.total_key, database.total_key_36), (41 + 11, 39));
        assert_eq!(database.revision, 42);
        hashes.push(database.hash);
    }
    hashes.dedup();
    assert_eq!(hashes.len(), 1);
}

#[test]
fn reads_trees_with_several_levels() {
    let mut writer = Writer::new(etcd(puts(40, b"value")));
    writer.max_entries = 2;
    let image = writer.build();
    let branches = image.pages.iter().filter(|page| page.1 == PageUse::Branch).count();
    assert!(branches > 20, "{branches}");
    assert_eq!(read(&image.snapshot()).verdict, SnapshotVerdict::Valid);
}

#[test]
fn reads_values_longer_than_a_page() {
    let mut hashes = Vec::new();
    for length in [5_000, 70_000, 3_000_000] {
        for page_size in [1024, 4096, 65536] {
            let mut writer = Writer::new(etcd(puts(3, &vec![b'x'; length])));
            writer.page_size = page_size;
            let image = writer.build();
            let report = read(&image.snapshot());
            assert_eq!(report.verdict, SnapshotVerdict::Valid, "{length} {page_size}");
            let database = report.database.unwrap();
            assert_eq!(database.keys.largest_value, length as u64);
            hashes.push((length, database.hash));
        }
    }
    hashes.dedup();
    assert_eq!(hashes.len(), 3, "{hashes:?}");
}

#[test]
fn counts_free_pages_with_and_without_freelist() {
    for freelist in [true, false] {
        let mut writer = Writer::new(etcd(puts(40, b"value")));
        writer.freelist = freelist;
        writer.free = 5;
        let report = read(&writer.build().snapshot());
        assert_eq!(report.verdict, SnapshotVerdict::Valid);
        assert_eq!(report.database.unwrap().free_pages, 5);
    }
}

#[test]
fn reads_storage_version_of_3_6() {
    let mut writer = Writer::new(etcd(puts(1, b"v")));
    let meta = writer.buckets.get_mut(&b"meta"[..]).unwrap();
    meta.insert(4, (b"storageVersion".to_vec(), b"3.6.0".to_vec()));
    let report = read(&writer.build().snapshot());
    assert_eq!(report.verdict, SnapshotVerdict::Valid);
    let database = report.database.unwrap();
    assert_eq!(database.version, "3.6.0");
    assert_eq!(database.server_fit.least.unwrap().to_string(), "3.6");
    assert_eq!(database.server_fit.evidence, Some("storageVersion"));
}

#[test]
fn reads_empty_database() {
    let mut writer = Writer::new(etcd(Vec::new()));
    for inline in [true, false] {
        writer.inline = inline;
        let report = read(&writer.build().snapshot());
        assert_eq!(report.verdict, SnapshotVerdict::Valid);
        assert_eq!(report.database.unwrap().revision, 0);
    }
}

#[test]
fn counts_more_live_keys_than_the_sample_holds() {
    let count = 120_000;
    let mut keys = puts(count, b"v");
    for created_twice in [false, true] {
        if created_twice {
            // No etcd creates a live key again, but if a file says so, the key still counts once.
            for main in count + 3..2 * count + 3 {
                let key = format!("key-{:06}", main - count);
                keys.push((revision(main, 0), record(key.as_bytes(), main, main, 1, b"v")));
            }
        }
        // One key is deleted. The last one that is created again is new.
        let alive = count - 1 + i64::from(created_twice);
        let report = read(&Writer::new(etcd(keys.clone())).build().snapshot());
        assert_eq!(report.verdict, SnapshotVerdict::Valid);
        let database = report.database.unwrap();
        assert_eq!(database.total_key_36, alive as u64, "{created_twice}");
        assert_eq!(database.total_key, keys.len() as u64 + 11);
    }
}
