//! The keys of a snapshot at each revision, and snapshots that are cut there.

use std::collections::BTreeMap;

use proptest::prelude::*;
use runbook_snapshot::{
    Allow, Cut, CutError, HistoryError, KeyHistory, SnapshotVerdict, cut, hash_kv, verify,
};
use tempfile::NamedTempFile;

use crate::fixtures::{self, Fixture, MemberHash};
use crate::writer::{Entries, Writer, etcd, puts, record, revision};

type State = BTreeMap<Vec<u8>, Vec<u8>>;

fn snapshot(entries: Entries) -> Vec<u8> {
    Writer::new(etcd(entries)).build().snapshot()
}

fn state(history: &KeyHistory, at: i64, memory: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let keys = history.keys(at, |_| true).with_memory(memory);
    let live = keys.map(Result::unwrap).filter_map(|summary| {
        let value = history.value(summary.live()?).unwrap();
        Some((summary.key.to_vec(), value))
    });
    live.collect()
}

fn try_cut(bytes: &[u8], at: i64) -> Result<(NamedTempFile, Cut), CutError> {
    let source = NamedTempFile::new().unwrap();
    let out = NamedTempFile::new().unwrap();
    std::fs::write(&source, bytes).unwrap();
    let cut = cut(source.path(), at, Allow::default(), out.as_file())?;
    let verified = verify(out.path(), None, Allow::default()).unwrap();
    assert_eq!(verified.report().verdict, SnapshotVerdict::Valid);
    assert_eq!(verified.report().size, cut.size);
    assert_eq!(verified.database().current_revision().max(1), at);
    Ok((out, cut))
}

#[test]
fn cuts_have_the_hashes_that_members_reported() {
    let mut compared = 0;
    for fixture in fixtures::all() {
        let history = KeyHistory::of_source(fixture.bytes.clone()).unwrap();
        // The members were also asked before they were compacted.
        let is_current =
            |hash: &MemberHash| hash.compact_revision.max(1) == history.oldest_revision();
        for member in fixture.hashes().into_iter().filter(is_current) {
            let at = member.revision;
            let compacted = member.compact_revision;
            let (file, _) = try_cut(&fixture.bytes, at).unwrap();
            let found = hash_kv(file.path(), at, compacted).unwrap();
            assert_eq!(found, member.hash, "{} at {at}", fixture.name);
            compared += usize::from(at < history.revision());
        }
    }
    assert!(compared > 20, "{compared}");
}

#[test]
fn names_the_revisions_that_it_has() {
    let fixture = Fixture::read("3.5.16", "compacted");
    let history = KeyHistory::of_source(fixture.bytes.clone()).unwrap();
    let compacted = fixture.hashes().iter().map(|hash| hash.compact_revision).max().unwrap();
    assert_eq!(history.find_revision(Some(compacted)).unwrap(), compacted);
    let error = try_cut(&fixture.bytes, compacted - 1).unwrap_err().to_string();
    assert!(error.ends_with(&format!("the oldest one in the snapshot is {compacted}")), "{error}");
    for missing in [-1, 0, history.revision() + 1] {
        let error = history.find_revision(Some(missing)).unwrap_err();
        assert!(matches!(error, HistoryError::NoSuchRevision { .. }), "{error}");
    }
}

#[test]
fn a_revision_bump_leaves_no_key() {
    let history = KeyHistory::of_source(Fixture::read("3.5.16", "bumped").bytes).unwrap();
    let keys = state(&history, history.revision(), usize::MAX);
    assert!(!keys.is_empty() && keys.iter().all(|(key, _)| !key.is_empty()));
    assert_eq!(history.damage(), None);
}

#[test]
fn adds_the_leases_that_live_keys_need() {
    // The snapshot only has lease 7. The last id is negative.
    let negative = [&[0xff; 9][..], &[1]].concat();
    let puts = [("a", &[7][..]), ("b", &[9]), ("c", &negative), ("b", &[7])];
    let entries = puts.into_iter().zip(2..).map(|((key, lease), at)| {
        let record = record(key.as_bytes(), at, at, 1, b"v");
        (revision(at, 0), [&record, &[0x30][..], lease].concat())
    });
    let bytes = snapshot(entries.collect());
    for (at, added) in [(2, 0), (3, 1), (4, 2), (5, 1)] {
        let (file, cut) = try_cut(&bytes, at).unwrap();
        let verified = verify(file.path(), None, Allow::default()).unwrap();
        assert_eq!((cut.added_leases, verified.database().leases), (added, 1 + added as u64));
    }
}

#[test]
fn writes_trees_of_three_levels_and_always_the_same_bytes() {
    // One leaf for each record. A branch takes about 120 children.
    let bytes = snapshot(puts(400, &[b'v'; 3_900]));
    for at in (120..130).chain(243..250).chain([402]) {
        try_cut(&bytes, at).unwrap();
    }
    let read = || std::fs::read(try_cut(&bytes, 300).unwrap().0).unwrap();
    assert!(read() == read());
}

#[test]
fn reads_around_damage_but_never_cuts_it() {
    let whole = snapshot(puts(200, &[b'v'; 500]));
    let at = whole.windows(10).position(|w| w == b"key-000100").unwrap();
    let mut lost_page = whole.clone();
    let mut changed_value = whole.clone();
    lost_page[at / 4096 * 4096..][..4096].fill(0);
    changed_value[at + 100] = b'w';
    for (bytes, keys, what) in [(lost_page, 180..199, "page"), (changed_value, 199..200, "SHA-256")]
    {
        let history = KeyHistory::of_source(bytes.clone()).unwrap();
        assert!(keys.contains(&state(&history, 202, usize::MAX).len()));
        history.check_hash().unwrap();
        assert!(history.damage().unwrap().to_string().contains(what));
        assert!(matches!(try_cut(&bytes, 50), Err(CutError::Invalid(_))));
    }
    for bytes in [Vec::new(), vec![7; 20_000], whole[..3 * 4096].to_vec()] {
        let opened = KeyHistory::of_source(bytes);
        assert!(matches!(opened, Err(HistoryError::Unreadable(_))));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Each write is a key, and the size of its value or none for a deletion.
    #[test]
    fn has_the_keys_of_every_revision(
        writes in prop::collection::vec((0..30_u8, prop::option::of(0..9_000_usize)), 1..80),
        chosen in any::<prop::sample::Index>(),
        memory in 0..3_000_usize,
    ) {
        let mut entries = Vec::new();
        let mut states = vec![State::new()];
        for ((key, size), at) in writes.into_iter().zip(2..) {
            let key = vec![key, 0xff];
            let mut next = states.last().unwrap().clone();
            entries.push(match size.map(|size| vec![at as u8; size]) {
                None if next.remove(&key).is_some() => {
                    ([revision(at, 0), b"t".to_vec()].concat(), record(&key, 0, 0, 0, b""))
                }
                value => {
                    let value = value.unwrap_or_default();
                    next.insert(key.clone(), value.clone());
                    (revision(at, 0), record(&key, at, at, 1, &value))
                }
            });
            states.push(next);
        }
        let index = chosen.index(states.len());
        let at = index as i64 + 1;
        let expected = Vec::from_iter(states[index].clone());
        let bytes = snapshot(entries);
        let (file, _) = try_cut(&bytes, at).unwrap();
        prop_assert!(state(&KeyHistory::of_source(bytes).unwrap(), at, memory) == expected);
        let cut = KeyHistory::open(file.path()).unwrap();
        prop_assert!(state(&cut, cut.revision(), usize::MAX) == expected);
    }
}

#[test]
fn a_promoted_learner_votes_although_its_entry_is_outdated() {
    let mut buckets = etcd(puts(1, b"x"));
    let members = buckets.get_mut(&b"members"[..]).unwrap();
    members[0].1 = br#"{"id":10276657743932975437,"isLearner":true}"#.to_vec();
    members.insert(0, (b"7".to_vec(), br#"{"id":7,"isLearner":true}"#.to_vec()));
    let history = KeyHistory::of_source(Writer::new(buckets).build().bytes).unwrap();
    let members = history.tail(b"probe").unwrap().members;
    assert!(members.iter().map(|member| member.is_learner).eq([true, false]));
}
