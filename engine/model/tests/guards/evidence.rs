//! What counts as proof that one copy contains another, and what a restore has given up.

use runbook_model::data::reading::unproven_pairs;
use runbook_model::data::{CopyId, Gap, GivenUp, Kept, KeyEvidence, Stake, StoredUsers, compare};
use runbook_model::keys::KeyName;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{LoggedWrite, StoredData, StoredDatabase, StoredLog};
use runbook_model::view::View;

use crate::copies::kind;
use crate::support::*;

const OLD_CLUSTER: u64 = 0x01d;

fn put_disk(view: &mut View, n: usize, database: StoredDatabase, log: Option<StoredLog>) {
    let database = Some(Ok(database));
    view.stored.insert(host(n), Ok(StoredData { database, log, ..StoredData::default() }));
}

/// Only the last write is left to look at.
fn compacted(keys: &str) -> StoredDatabase {
    let mut found = database(keys);
    found.last_writes = Some(found.writes()[keys.len() - 1..].to_vec());
    found.member_ids = vec![1, 2, 3];
    found
}

fn first_against_second(view: &View) -> &'static str {
    let hosts = all(2);
    kind(&compare(&view.usable_data(&hosts[0]).unwrap(), &view.held_data(&hosts[1]).unwrap()))
}

#[test]
fn a_higher_revision_needs_keys_in_common() {
    for (bump, shared, other_values, contradictions, expected) in [
        (0, 1, 0, 0, "contains"),
        (0, 0, 0, 0, "unproven"),
        (0, 1, 1, 0, "other history"),
        (0, 1, 0, 1, "other history"),
        (1000, 1, 0, 0, "other history"),
        (1000, 2, 0, 0, "contains"),
    ] {
        let mut view = three(all_down);
        let mut later = compacted("abcdef");
        later.revision += bump;
        put_disk(&mut view, 1, later, None);
        put_disk(&mut view, 2, compacted("ab"), None);
        let pair = (CopyId::Disk(host(1)), CopyId::Disk(host(2)));
        assert_eq!(unproven_pairs(&view, u64::MAX), [(pair.clone(), 3)].into());
        let mut keys = KeyEvidence::default();
        (keys.keys, keys.shared) = (2, shared);
        (keys.other_values, keys.contradictions) = (other_values, contradictions);
        view.compared.insert(pair, Ok(keys));
        assert_eq!(first_against_second(&view), expected, "{keys:?}");
    }
}

#[test]
fn logs_decide_without_fetching_a_database() {
    for (keys, expected) in [("abcdef", "contains"), ("uvwxyz", "other history")] {
        let mut view = three(all_down);
        put_disk(&mut view, 1, compacted(keys), Some(log(keys, 2, 6)));
        put_disk(&mut view, 2, compacted("ab"), Some(log("ab", 2, 2)));
        assert_eq!(first_against_second(&view), expected);
        assert!(unproven_pairs(&view, u64::MAX).is_empty());
    }
}

#[test]
fn a_healthy_cluster_has_nothing_to_fetch() {
    let mut view = three(|view| status(view, 1).revision += 5);
    view.backups.push(KnownBackup { revision: 2, ..KnownBackup::default() });
    assert!(unproven_pairs(&view, u64::MAX).is_empty());
}

#[test]
fn only_a_working_cluster_replaces_a_member_without_proof() {
    for (mut view, needs_consent) in [(three(|view| stop(view, 3)), false), (three(all_down), true)]
    {
        put_disk(&mut view, 1, compacted("abcdef"), None);
        put_disk(&mut view, 3, database("ab"), None);
        let hosts = vec![host(3)];
        let kept = Kept::Others;
        let gap = &Stake { hosts, kept }.gaps(&view)[0];
        assert_eq!((gap.is_unknown(), gap.needs_consent), (true, needs_consent));
    }
}

#[test]
fn deletions_count_after_their_compaction() {
    let mut view = three(all_down);
    put_disk(&mut view, 1, database("abc"), None);
    put_disk(
        &mut view,
        2,
        StoredDatabase { revision: 5, compact_revision: 5, ..database("ab") },
        None,
    );
    assert_eq!(first_against_second(&view), "lacks");
}

#[test]
fn users_have_their_own_revision() {
    let with = |(names, revision, is_enabled): (&str, u64, bool)| StoredDatabase {
        users: Some(StoredUsers {
            is_enabled,
            revision: Some(revision),
            users: names.bytes().map(|name| (KeyName(vec![name]), Some(0))).collect(),
            ..StoredUsers::default()
        }),
        ..database("ab")
    };
    for (kept, given_up, expected) in [
        (("r", 2, false), ("ru", 3, false), "lacks"),
        (("r", 2, false), ("r", 2, true), "lacks"),
        (("r", 4, false), ("ru", 3, false), "contains"),
        (("rv", 3, false), ("ru", 3, false), "other history"),
    ] {
        let mut view = three(all_down);
        put_disk(&mut view, 1, with(kept), None);
        put_disk(&mut view, 2, with(given_up), None);
        assert_eq!(first_against_second(&view), expected, "{kept:?}");
    }
}

fn put_old_disk(view: &mut View, n: usize, keys: &str) {
    let log = StoredLog { cluster_id: OLD_CLUSTER, ..log(keys, 2, keys.len() as u64) };
    put_disk(view, n, database(keys), Some(log));
}

fn backup(id: &str, revision: i64) -> KnownBackup {
    KnownBackup { id: id.to_owned(), cluster_id: OLD_CLUSTER, revision, ..KnownBackup::default() }
}

/// After a restore whose plan saw one backup, and `abc` on the first host.
fn restored(reached: usize) -> View {
    let mut before = three(all_down);
    let hosts = all(reached);
    let kept = Kept::Snapshot { path: None };
    before.hosts.retain(|host, _| hosts.contains(host));
    before.backups.push(backup("2", 3));
    put_old_disk(&mut before, 1, "abc");
    let record = GivenUp::from_stake(&Stake { hosts, kept }, &before);
    let mut view = three(|view| stop(view, 3));
    let dir = facts(&mut view, 1).data_dirs.get_mut(DATA).unwrap();
    dir.origin.as_mut().unwrap().given_up = Some(Box::new(record));
    view
}

#[test]
fn a_restore_gives_up_only_the_disks_that_it_named() {
    for (case, reached, keys, expected) in [
        ("the data that the plan saw", 3, "abc", true),
        ("later writes", 3, "abcd", false),
        ("another history", 3, "xy", false),
        ("an absent minority", 2, "abcd", true),
        ("an absent majority that stopped", 1, "ab", true),
        ("an absent majority that may have gone on", 1, "abcd", false),
    ] {
        let mut view = restored(reached);
        let hosts = all(3);
        put_old_disk(&mut view, 3, keys);
        let [cluster, old] = [0, 2].map(|at| view.held_data(&hosts[at]).unwrap());
        assert_eq!(cluster.supersedes(&old), expected, "{case}");
    }
}

#[test]
fn a_loss_says_if_a_restore_has_already_given_the_data_up() {
    for (keys, is_given_up) in [("abc", true), ("abcd", false)] {
        let mut view = restored(3);
        let hosts = all(3);
        put_old_disk(&mut view, 3, keys);
        let [cluster, old] = [0, 2].map(|at| view.held_data(&hosts[at]).unwrap());
        let text = Gap::between(&cluster, &old).unwrap().consequence();
        let note = "; an earlier restore has already given that data up";
        assert_eq!(text.ends_with(note), is_given_up, "{text}");
    }
}

#[test]
fn a_restore_gives_up_only_the_backups_that_it_named() {
    let mut view = restored(3);
    let first = host(1);
    let backups = [("2", 3), ("1", 2), ("3", 4), ("1", 4), ("3", 9)];
    view.backups = backups.map(|(id, revision)| backup(id, revision)).into();
    let cluster = view.held_data(&first).unwrap();
    let found: Vec<_> = view.backup_copies().map(|copy| cluster.supersedes(&copy)).collect();
    assert_eq!(found, [true, true, true, false, false]);
}

#[test]
fn a_restore_records_how_far_each_copy_was() {
    let mut view = three(|view| stop(view, 3));
    let old_log = StoredLog { cluster_id: OLD_CLUSTER, ..log("abc", 2, 3) };
    put_disk(&mut view, 3, database("ab"), Some(old_log));
    cut_off(&mut view, 2);
    let hosts = vec![host(1), host(3)];
    let kept = Kept::Snapshot { path: None };
    let record = GivenUp::from_stake(&Stake { hosts, kept }, &view);
    let members = record.members.iter();
    let members: Vec<_> = members.map(|m| (&*m.cluster_id, m.revision, m.entry)).collect();
    // A member that works takes writes until it is stopped.
    assert_eq!(members, [("c1", None, None), ("1d", Some(4), Some([2, 3]))]);
    assert_eq!(record.absent, [host(2)]);
}

#[test]
fn a_restore_without_a_record_gives_up_the_backups_before_it() {
    let mut view = healthy_cluster(3);
    let first = host(1);
    facts(&mut view, 1).data_dirs.get_mut(DATA).unwrap().restored_s = Some(100);
    // The clocks may differ by two seconds.
    for (taken_s, is_given_up) in [(102, true), (103, false)] {
        view.backups = vec![KnownBackup { taken_s: Some(taken_s), ..backup("1", 2) }];
        let old = view.backup_copies().next().unwrap();
        assert_eq!(view.held_data(&first).unwrap().supersedes(&old), is_given_up);
    }
}

#[test]
fn a_restore_does_not_give_up_what_an_absent_host_wrote_afterwards() {
    for (started_s, is_given_up) in [(101, true), (102, false)] {
        let mut view = restored(2);
        let hosts = all(3);
        facts(&mut view, 1).data_dirs.get_mut(DATA).unwrap().restored_s = Some(100);
        let mut old_log = log("a", 2, 1);
        let write = LoggedWrite { request: (started_s * 1000) << 8, ..old_log.writes[0] };
        (old_log.cluster_id, old_log.writes) = (OLD_CLUSTER, [write].into());
        put_disk(&mut view, 3, database("a"), Some(old_log));
        let [cluster, old] = [0, 2].map(|at| view.held_data(&hosts[at]).unwrap());
        assert_eq!(cluster.supersedes(&old), is_given_up, "{started_s}");
    }
}

#[test]
fn either_a_named_log_or_a_named_backup_shows_that_an_absent_majority_stopped() {
    // The plan saw a log with `abc`, and a backup at revision 3.
    for (keys, has_log, expected) in
        [("abc", true, true), ("ab", false, true), ("abc", false, false)]
    {
        let mut view = restored(1);
        let hosts = all(3);
        let old_log =
            StoredLog { cluster_id: OLD_CLUSTER, ..log(if has_log { keys } else { "" }, 2, 0) };
        // Another write at the same position, so that it isn't the copy that the plan named.
        let writes = old_log.writes.iter().map(|write| LoggedWrite { request: 1, ..*write });
        let old_log = StoredLog { writes: writes.collect(), ..old_log };
        put_disk(&mut view, 3, database(&keys.to_uppercase()), Some(old_log));
        let [cluster, old] = [0, 2].map(|at| view.held_data(&hosts[at]).unwrap());
        assert_eq!(cluster.supersedes(&old), expected, "{keys} {has_log}");
    }
}
