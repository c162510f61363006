//! Comparisons of copies whose numbers mislead.

use runbook_model::data::{Comparison, DataCopy, Kept, Stake, compare};
use runbook_model::stored::{Presence, StoredData, StoredDatabase, StoredLog};

use crate::support::*;

pub fn kind(comparison: &Comparison) -> &'static str {
    match comparison {
        Comparison::Contains => "contains",
        Comparison::Lacks(_) => "lacks",
        Comparison::OtherHistory(_) => "other history",
        Comparison::Unproven(_) => "unproven",
        Comparison::Unknown(_) => "unknown",
    }
}

#[test]
fn writes_decide_and_not_revisions() {
    let copy = |own, other| {
        let mut own = database(own);
        let search = own.search_for(database(other).writes());
        own.found.writes = search.writes.into_iter().map(|w| (w, Presence::Missing)).collect();
        DataCopy { database: own, ..DataCopy::default() }
    };
    let cases = [
        ("abc", "ab", "contains"),
        ("ab", "", "contains"),
        ("ab", "abc", "lacks"),
        ("", "a", "lacks"),
        ("axyz", "ab", "other history"),
        ("ax", "abcd", "other history"),
    ];
    for (kept, given_up, expected) in cases {
        let found = compare(&copy(kept, given_up), &copy(given_up, kept));
        assert_eq!(kind(&found), expected, "{kept} and {given_up}");
    }
}

fn with_logs(logs: [StoredLog; 3]) -> runbook_model::view::View {
    let mut view = three(all_down);
    for (n, log) in (1..).zip(logs) {
        let database = Some(Ok(database("a")));
        let log = Some(log);
        view.stored.insert(host(n), Ok(StoredData { database, log, ..StoredData::default() }));
    }
    view
}

#[test]
fn only_a_later_leader_drops_unconfirmed_entries() {
    let cases = [
        (log("ab", 2, 2), log("abcd", 2, 2), "lacks"),
        (log("abx", 3, 3), log("abcd", 2, 2), "contains"),
        (log("abxyz", 3, 5), log("abcd", 2, 3), "other history"),
    ];
    for (kept, given_up, expected) in cases {
        let view = with_logs([kept, given_up, log("a", 2, 1)]);
        let hosts = all(2);
        let found =
            compare(&view.usable_data(&hosts[0]).unwrap(), &view.held_data(&hosts[1]).unwrap());
        assert_eq!(kind(&found), expected);
    }
}

#[test]
fn a_start_is_a_risk_only_if_a_majority_lacks_confirmed_writes() {
    for (second, commit, gaps) in [("abc", 3, 0), ("a", 1, 0), ("a", 3, 1)] {
        let view = with_logs([log("a", 2, 1), log(second, 2, 1), log("abc", 2, commit)]);
        let hosts = all(3);
        let kept = Kept::Elected;
        assert_eq!(Stake { hosts, kept }.gaps(&view).len(), gaps, "{second}, {commit}");
    }
}

#[test]
fn a_log_continues_only_a_database_of_its_history() {
    let whole = log("abc", 2, 3);
    assert!(whole.continues(&database("ab")) && whole.continues(&database("")));
    assert!(!whole.continues(&database("ax")) && !whole.continues(&database("abcd")));
    assert!(!StoredLog { base_index: 2, ..whole }.continues(&database("a")));
}

#[test]
fn the_log_of_an_emptied_cluster_continues_no_database_of_the_old_one() {
    let mut deleted = database("ab");
    for write in deleted.last_writes.iter_mut().flatten() {
        write.digest = None;
    }
    let compacted = StoredDatabase { compact_revision: 3, ..database("ab") };
    let idle = StoredLog { last_index: 9, ..log("", 2, 9) };
    for old in [database("ab"), deleted, compacted.clone()] {
        assert!(!idle.continues(&old), "{old:?}");
        let restored = StoredLog { base_index: 1, ..idle.clone() };
        assert!(restored.continues(&old), "{old:?}");
    }
    assert!(idle.continues(&database("")));
    assert!(!log("xy", 2, 2).continues(&compacted) && log("ab", 2, 2).continues(&compacted));
}

#[test]
fn a_second_restore_without_writes_lacks_the_puts_after_the_first() {
    let idle = StoredLog { base_index: 1, last_index: 9, ..log("", 2, 9) };
    let restored =
        DataCopy { database: database("a"), log: Some(&idle), pending: 8, ..DataCopy::default() };
    let backup = DataCopy { database: database("abc"), ..DataCopy::default() };
    assert_eq!(kind(&compare(&restored, &backup)), "lacks");
}

#[test]
fn an_unreadable_disk_only_blocks_a_replacement_if_the_cluster_is_empty() {
    for (revision, needs_consent) in [(10, false), (1, true)] {
        let mut view = three(|view| stop(view, 3));
        (1..=2).for_each(|n| status(&mut view, n).revision = revision);
        view.stored.insert(host(3), Err("input/output error".to_owned()));
        let hosts = vec![host(3)];
        let kept = Kept::Others;
        let gap = &Stake { hosts, kept }.gaps(&view)[0];
        assert_eq!((gap.is_unknown(), gap.needs_consent), (true, needs_consent));
    }
}
