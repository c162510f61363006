//! No input makes the reader panic, hang or use much memory. All changes are found, except some in
//! keys and values.

use proptest::prelude::*;
use runbook_snapshot::{InspectOptions, hash_kv_source, inspect_source, to_json};

use crate::fixtures::all;
use crate::writer::{PageUse, TestImage, Writer, etcd, puts, record, revision};

fn image() -> TestImage {
    let mut keys = puts(12, b"value");
    keys.push((revision(90, 0), record(b"large", 90, 90, 1, &[b'x'; 1500])));
    let mut writer = Writer::new(etcd(keys));
    writer.page_size = 1024;
    writer.max_entries = 4;
    writer.build()
}

fn options() -> InspectOptions {
    InspectOptions { hash_kv: true, ..InspectOptions::default() }
}

/// Marks bytes whose changes can't be found: free pages, and unused parts of other pages.
fn unchecked_bytes(image: &TestImage) -> Vec<bool> {
    let mut unchecked = vec![true; image.bytes.len()];
    let number = |at: usize, bytes: usize| {
        image.bytes[at..at + bytes].iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte))
    };
    for meta in [0, 1024] {
        unchecked[meta..meta + 80].fill(false);
        // Meta pages don't use the header's count and overflow.
        unchecked[meta + 10..meta + 16].fill(true);
    }
    for (id, kind, _) in image.pages.iter().filter(|page| page.1 != PageUse::Free) {
        let at = *id as usize * 1024;
        let count = number(at + 10, 2);
        let mut end = 16 + count * 16;
        for element in 0..count {
            let element = at + 16 + element * 16;
            end += match kind {
                PageUse::Leaf => number(element + 8, 4) + number(element + 12, 4),
                _ => number(element + 4, 4),
            };
        }
        unchecked[at..at + end].fill(false);
        // A branch key may differ from its child's first key, if it still separates the children.
        // Deletions leave such keys, too.
        if *kind == PageUse::Branch {
            unchecked[at + 16 + count * 16..at + end].fill(true);
        }
    }
    unchecked
}

#[runbook_test::needs(time)]
#[test]
fn finds_flipped_bits() {
    let image = image();
    let intact = inspect_source(&image.snapshot(), &InspectOptions::default()).unwrap();
    let intact = intact.database.unwrap();
    let mut not_found = 0;
    for (at, unchecked) in unchecked_bytes(&image).iter().enumerate() {
        let bit = at * 5 % 8;
        let mut flipped = image.clone();
        flipped.bytes[at] ^= 1 << bit;
        let report = inspect_source(&flipped.snapshot(), &InspectOptions::default()).unwrap();
        if report.verdict.name() != "valid" || *unchecked {
            continue;
        }
        let database = report.database.unwrap();
        assert_ne!(database.hash, intact.hash, "byte {at}, bit {bit}: damage not found");
        not_found += 1;
    }
    // Only hashes show changes in keys, values and names.
    let content: usize = 12 * (5 + 10) + 1500 + 400;
    assert!(not_found < content, "{not_found}");
}

#[runbook_test::needs(time)]
#[test]
fn finds_truncation_at_every_length() {
    let file = image().snapshot();
    for length in 0..file.len() {
        let report = inspect_source(&&file[..length], &InspectOptions::default()).unwrap();
        let lacks_only_hash = length == file.len() - 32;
        let expected = if lacks_only_hash { "no-trailing-hash" } else { "invalid" };
        assert_eq!(report.verdict.name(), expected, "{length}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn handles_random_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..5000)) {
        let report = inspect_source(&bytes, &options()).unwrap();
        prop_assert_eq!(report.verdict.name(), "invalid");
        prop_assert!(hash_kv_source(&bytes, 5, 1).is_err());
    }

    #[test]
    fn handles_changed_numbers(
        changes in proptest::collection::vec((any::<prop::sample::Index>(), word()), 1..6),
        fix_checksums in any::<bool>(),
    ) {
        let mut image = image();
        for (at, word) in changes {
            let at = at.index(image.bytes.len() / 4 - 1) * 4;
            image.put_u64(at, word);
        }
        if fix_checksums {
            image.sum_meta(0);
            image.sum_meta(1);
        }
        let file = image.snapshot();
        let report = inspect_source(&file, &options()).unwrap();
        prop_assert!(to_json(&report).is_object());
        let _ = hash_kv_source(&file, 14, 1);
    }

    #[test]
    fn finds_replaced_bytes_in_real_files(
        fixture in any::<prop::sample::Index>(),
        from in any::<prop::sample::Index>(),
        replacement in proptest::collection::vec(any::<u8>(), 1..40),
    ) {
        thread_local!(static REAL: Vec<Vec<u8>> = all().into_iter().map(|fixture| fixture.bytes).collect());
        let mut bytes = REAL.with(|real| real[fixture.index(real.len())].clone());
        let from = from.index(bytes.len() - replacement.len());
        let replaced = &mut bytes[from..from + replacement.len()];
        let is_same = *replaced == replacement[..];
        replaced.copy_from_slice(&replacement);
        let report = inspect_source(&bytes, &options()).unwrap();
        prop_assert_eq!(report.verdict.name() == "invalid", !is_same);
    }
}

/// Numbers that are likely to cause overflows.
fn word() -> impl Strategy<Value = u64> {
    prop_oneof![
        any::<u64>(),
        0..70_u64,
        Just(u64::MAX),
        Just(u64::from(u32::MAX)),
        Just(u64::from(u32::MAX) << 32),
        Just(1 << 63),
        Just(0x0002_0000_0000_0000),
    ]
}
