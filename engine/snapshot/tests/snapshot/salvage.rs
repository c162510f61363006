//! What a salvage saves, and what it admits. `tests/lab/scenarios/salvage` uses real databases.

use proptest::prelude::*;
use runbook_snapshot::{
    Allow, Revocation, Salvage, SalvageError, SalvageSource, Unused, Wal, cut, first_contradiction,
    is_rewritten, salvage, verify, without_auth, without_prefix,
};

use crate::writer::{Entries, PageUse, TestImage, Writer, etcd, puts, record, revision};

const PAGE: usize = 4096;

/// It has one key less than `count`.
fn image(count: i64, value: u8) -> TestImage {
    Writer::new(etcd(puts(count, &[value; 100]))).build()
}

fn without_page_of(image: &TestImage, text: &str) -> Vec<u8> {
    let mut bytes = image.bytes.clone();
    let start = image.find(text.as_bytes()) / PAGE * PAGE;
    bytes[start..start + PAGE].fill(0);
    bytes
}

fn saved(damaged: &[u8], others: &[&[u8]]) -> Result<Salvage, SalvageError> {
    let out = tempfile::NamedTempFile::new().unwrap();
    let others: Vec<_> =
        others.iter().map(|bytes| SalvageSource { file: bytes, is_of_cluster: false }).collect();
    let report = salvage(&damaged, &others, None, out.as_file())?;
    let verified = verify(out.path(), None, Allow::default()).unwrap();
    assert_eq!(verified.database().total_key_36, report.keys);
    Ok(report)
}

#[test]
fn a_lost_leaf_costs_exactly_its_revisions() {
    let report = saved(&without_page_of(&image(500, 1), "key-000250"), &[]).unwrap();
    let [range] = report.missing[..] else { panic!("{report:?}") };
    let lost = range.first..=range.last.unwrap();
    assert!(lost.contains(&250) && !report.is_complete());
    assert_eq!(report.keys, 499 - lost.count() as u64);
}

#[test]
fn a_broken_freelist_costs_nothing() {
    let mut image = Writer { freelist: true, ..Writer::new(etcd(puts(500, b"x"))) }.build();
    let at = image.at(PageUse::Freelist, 0);
    image.bytes[at..at + PAGE].fill(0xff);
    let report = saved(&image.bytes, &[]).unwrap();
    assert_eq!((report.keys, report.losses()), (499, Vec::new()));
}

#[test]
fn only_the_same_history_fills_a_hole() {
    let damaged = without_page_of(&image(500, 1), "key-000250");
    let report = saved(&damaged, &[&without_page_of(&image(500, 1), "key-000100")]).unwrap();
    assert_eq!((report.keys, report.losses()), (499, Vec::new()));
    let report = saved(&damaged, &[&image(500, 2).bytes]).unwrap();
    assert_eq!(
        (report.from_other_copies, &report.unused_sources[..]),
        (0, &[(0, Unused::Diverged)][..])
    );
}

/// What each function that writes a snapshot makes of this one.
fn rewritten(snapshot: &[u8]) -> [Vec<u8>; 5] {
    let original = tempfile::NamedTempFile::new().unwrap();
    let path = original.path();
    let allow = Allow::default();
    std::fs::write(path, snapshot).unwrap();
    let out = [(); 5].map(|()| tempfile::NamedTempFile::new().unwrap());
    cut(path, 400, allow, out[0].as_file()).unwrap();
    without_prefix(path, b"key-00025", out[1].as_file()).unwrap();
    without_auth(path, out[2].as_file()).unwrap();
    let verified = verify(path, None, allow).unwrap();
    verified.defragment(&Revocation::default(), out[3].path()).unwrap();
    let damaged = without_page_of(&image(500, 1), "key-000100");
    salvage(&damaged.as_slice(), &[], None, out[4].as_file()).unwrap();
    out.map(|file| std::fs::read(file.path()).unwrap())
}

#[test]
fn a_rewritten_snapshot_fills_no_hole() {
    let damaged = without_page_of(&image(500, 1), "key-000250");
    for source in rewritten(&image(500, 1).snapshot()) {
        let report = saved(&damaged, &[&source]).unwrap();
        assert_eq!(report.unused_sources, [(0, Unused::Rewritten)]);
        assert!(!report.is_complete());
    }
}

#[test]
fn no_snapshot_of_etcd_counts_as_rewritten() {
    for fixture in crate::fixtures::all() {
        assert!(!is_rewritten(&fixture.bytes.as_slice()).unwrap(), "{}", fixture.name);
    }
}

#[test]
fn a_source_from_which_another_tool_has_removed_a_key_fills_no_hole() {
    let mut keys = puts(500, &[1; 100]);
    keys.retain(|(key, _)| *key != revision(250, 0));
    let source = Writer::new(etcd(keys)).build().bytes;
    let report = saved(&without_page_of(&image(500, 1), "key-000250"), &[&source]).unwrap();
    assert_eq!(report.unused_sources, [(0, Unused::LacksWrites)]);
    assert!(!report.is_complete());
}

#[test]
fn a_replay_has_to_give_the_records_that_are_left() {
    let contradiction = |corrupt: &TestImage, replayed: &Entries, compacted_at, last_index| {
        let mut wal = Wal::default();
        wal.last_index = last_index;
        let corrupt = without_page_of(corrupt, "key-000100");
        let replayed = with_compaction(replayed.clone(), compacted_at).bytes;
        first_contradiction(&corrupt.as_slice(), &replayed.as_slice(), &wal).unwrap()
    };
    let all = puts(500, &[1; 100]);
    let corrupt = image(500, 1);
    assert_eq!(contradiction(&corrupt, &all, 1, 77), None);

    let mut shifted = all.clone();
    shifted[298].1 = record(b"later", 300, 300, 1, b"x");
    assert_eq!(contradiction(&corrupt, &shifted, 1, 77), Some(300));

    // The database has applied entry 77. A WAL that ends earlier can't give its last records.
    let short = all[..400].to_vec();
    assert_eq!(contradiction(&corrupt, &short, 1, 77), Some(402));
    assert_eq!(contradiction(&corrupt, &short, 1, 60), None);

    // Only a compaction that the corrupt database hasn't seen explains a missing record.
    let mut thinned = all.clone();
    thinned.remove(198);
    assert_eq!(contradiction(&corrupt, &thinned, 300, 77), None);
    assert_eq!(contradiction(&compacted(300).0, &thinned, 300, 77), Some(200));
}

#[test]
fn records_after_the_last_shared_one_are_named() {
    let damaged = without_page_of(&image(500, 1), "key-000499");
    let report = saved(&damaged, &[&image(900, 1).bytes]).unwrap();
    assert_eq!(report.unconfirmed_from, Some(report.missing[0].first));
    assert!(report.losses().concat().contains("the restore undid"));
}

#[test]
fn without_meta_pages_the_end_is_unknown() {
    let mut bytes = image(500, 1).bytes;
    bytes[..2 * PAGE].fill(0);
    let report = saved(&bytes, &[]).unwrap();
    assert_eq!((report.keys, report.missing.last().unwrap().last), (499, None));
    assert!(report.losses()[1].contains("free or unlinked pages"));
}

fn with_compaction(keys: Entries, at: i64) -> TestImage {
    let mut buckets = etcd(keys);
    let meta = buckets.get_mut(&b"meta"[..]).unwrap();
    meta.retain(|(key, _)| !key.ends_with(b"CompactRev"));
    meta.extend(
        ["finishedCompactRev", "scheduledCompactRev"].map(|key| (key.into(), revision(at, 0))),
    );
    meta.sort();
    Writer::new(buckets).build()
}

/// Writes up to revision 502, and where the root of their tree is.
fn compacted(at: i64) -> (TestImage, usize) {
    let image = with_compaction(puts(500, &[1; 100]), at);
    let root = image.at(PageUse::Branch, 0);
    (image, root)
}

#[test]
fn an_older_root_vouches_for_no_compacted_revision() {
    let (mut image, root) = compacted(300);
    // The same root without its last two children. Its elements move up, so its keys are further away.
    let count = usize::from(image.bytes[root + 10]);
    let keys = root + 16 + 16 * count;
    image.bytes.copy_within(keys..root + PAGE, keys - 32);
    image.put_u16(root + 10, count as u16 - 2);
    for at in 0..count - 2 {
        image.put_u32(root + 16 + 16 * at, (16 * (count - 2 - at) + 17 * at) as u32);
    }
    let report = saved(&image.bytes, &[]).unwrap();
    assert_eq!((report.missing[0].first, report.missing[0].last), (1, Some(300)));
    assert_eq!(report.keys, 499);
}

#[test]
fn a_leaf_in_the_place_of_the_root_hides_no_later_leaf() {
    let (mut image, root) = compacted(502);
    let leaf = image.find(b"key-000100") / PAGE * PAGE;
    image.bytes.copy_within(leaf + 8..leaf + PAGE, root + 8);
    let report = saved(&image.bytes, &[]).unwrap();
    assert_eq!(report.keys, 499);
    assert_eq!(report.missing.last().unwrap().last, None);
}

#[test]
fn a_lost_last_leaf_casts_no_doubt_on_compacted_revisions() {
    let report = saved(&without_page_of(&compacted(300).0, "key-000501"), &[]).unwrap();
    assert!(report.missing[0].first > 450, "{report:?}");
}

#[test]
fn a_value_is_dropped_if_nothing_confirms_the_sector_with_its_end() {
    let image = Writer::new(etcd(puts(3, &[1; 1000]))).build();
    let leaf = image.find(b"key-000003") / PAGE * PAGE;
    let mut bytes = image.bytes[..leaf + 1536].to_vec();
    bytes[leaf + 1024..].fill(2);
    assert!(matches!(saved(&bytes, &[]), Err(SalvageError::Nothing)));
}

#[test]
fn lost_authentication_is_named() {
    let report = saved(&without_page_of(&image(500, 1), "authEnabled"), &[]).unwrap();
    assert!(report.losses().concat().contains("AUTHENTICATION IS OFF"), "{report:?}");
}

#[test]
fn a_wrong_hash_is_never_complete() {
    let image = image(500, 1);
    let mut snapshot = image.snapshot();
    assert!(saved(&snapshot, &[]).unwrap().is_complete());
    snapshot[image.find(b"key-000250") + 50] ^= 2;
    assert!(saved(&snapshot, &[]).unwrap().has_changed_bytes);
}

#[test]
fn other_files_have_nothing_to_save() {
    for bytes in [&[][..], b"text", &[0; 5 * PAGE], &[0xff; 5 * PAGE]] {
        assert!(matches!(saved(bytes, &[]), Err(SalvageError::Nothing)));
    }
}

#[test]
fn an_entry_whose_key_has_lost_its_size_is_left_out() {
    const FIRST_KEY_SIZE: usize = 24;
    let sound = image(100, 1).bytes;
    for page in 2..sound.len() / PAGE {
        let mut bytes = sound.clone();
        bytes[page * PAGE + FIRST_KEY_SIZE] = 0;
        let result = saved(&bytes, &[]);
        assert!(result.is_ok(), "page {page}: {result:?}");
    }
}

proptest! {
    /// These bytes have the pages' numbers, sizes and children.
    #[test]
    fn any_headers_give_a_valid_snapshot(changes in prop::collection::vec((0..12_usize, 0..96_usize, prop_oneof![0..12_u8, any::<u8>()]), 1..12)) {
        let mut bytes = image(100, 1).bytes;
        let size = bytes.len();
        for (page, at, byte) in changes {
            bytes[(page * PAGE + at) % size] = byte;
        }
        let result = saved(&bytes, &[]);
        prop_assert!(matches!(result, Ok(_) | Err(SalvageError::Nothing)), "{result:?}");
    }
}

fn with_hash_of(mut bytes: Vec<u8>, original: &[u8]) -> Vec<u8> {
    bytes.extend(
        hex::decode(
            runbook_snapshot::inspect_source(&original, &Default::default()).unwrap().sha256,
        )
        .unwrap(),
    );
    bytes
}

#[test]
fn an_intact_snapshot_keeps_values_that_look_torn() {
    for length in 1..=64 {
        let value = [vec![7; length * 7], vec![0; 1100]].concat();
        let bytes = Writer::new(etcd(puts(40, &value))).build().bytes;
        let report = saved(&with_hash_of(bytes.clone(), &bytes), &[]).unwrap();
        assert_eq!((report.keys, report.losses()), (39, Vec::new()));
    }
}

#[test]
fn a_filled_gap_does_not_mend_a_wrong_hash() {
    let original = image(500, 1);
    let damaged = with_hash_of(without_page_of(&original, "key-000250"), &original.bytes);
    let report = saved(&damaged, &[&without_page_of(&original, "key-000100")]).unwrap();
    assert!(report.keys == 499 && report.losses().concat().contains("hash is wrong"), "{report:?}");
    let twin = with_hash_of(original.bytes.clone(), &original.bytes);
    assert!(saved(&damaged, &[&twin]).unwrap().is_complete());
}
