//! What is read before copies are compared, and which copies a view then shows.

use runbook_model::data::copies::newest_data;
use runbook_model::data::loss::working_copies;
use runbook_model::data::reading::{
    best_replica, disks_to_read, logs_to_complete, logs_to_read, revisions_to_hash, unproven_pairs,
    writes_to_find,
};
use runbook_model::data::{Comparison, CopyId, DataCopy, ReplayBase, Source, compare};
use runbook_model::facts::{DataDirFacts, LockFacts};
use runbook_model::guard::Guard;
use runbook_model::history::RunSummary;
use runbook_model::snapshot::{KnownBackup, SnapshotSource};
use runbook_model::stored::{
    DiskQuery, DiskReading, Presence, StoredData, StoredDatabase, StoredLog, Write,
};
use runbook_model::view::{Needs, View};

use crate::support::*;

fn dir(view: &mut View, n: usize) -> &mut DataDirFacts {
    facts(view, n).data_dirs.get_mut(DATA).unwrap()
}

/// One letter for each host: its header is read, the whole disk, or nothing.
fn reads(view: &View, disks: DiskReading, disks_of_replicas: bool) -> String {
    let needs = Needs { disks, disks_of_replicas, ..Needs::default() };
    let queries = disks_to_read(view, &needs);
    let letter = |n| match queries.iter().find(|(own, _)| *own == host(n)) {
        Some((_, DiskQuery::Whole)) => 'W',
        Some(_) => 'h',
        None => '-',
    };
    (1..=3).map(letter).collect()
}

#[test]
fn only_disks_at_rest_are_read_whole() {
    let mut view = three(|view| stop(view, 3));
    dir(&mut view, 3).bytes = DiskReading::QUICK_BYTES;
    assert_eq!(reads(&view, DiskReading::None, true), "---");
    assert_eq!(reads(&view, DiskReading::Headers, false), "--h");
    assert_eq!(reads(&view, DiskReading::Quick, false), "--W");
    assert_eq!(reads(&view, DiskReading::All, true), "hhW");
    dir(&mut view, 3).bytes += 1;
    assert_eq!(reads(&view, DiskReading::Quick, false), "--h");
    let leaderless = three(|view| status(view, 2).leader = 0);
    assert_eq!(reads(&leaderless, DiskReading::All, false), "-W-");
}

#[test]
fn a_quick_look_decides_by_the_size_of_the_database() {
    let mut view = three(|view| stop(view, 3));
    dir(&mut view, 3).bytes = 2 * DiskReading::QUICK_BYTES;
    dir(&mut view, 3).database_bytes = Some(DiskReading::SMALL_DATABASE_BYTES);
    assert_eq!(reads(&view, DiskReading::Quick, false), "--W");
    dir(&mut view, 3).bytes = 0;
    dir(&mut view, 3).database_bytes = Some(DiskReading::SMALL_DATABASE_BYTES + 1);
    assert_eq!(reads(&view, DiskReading::Quick, false), "--h");
}

#[test]
fn older_wal_files_are_read_if_another_member_ends_in_them() {
    let incomplete = |other: &str, unread_from| {
        let mut view = three(|view| cut_off(view, 3));
        stop_with(&mut view, 1, &[1, 2, 3], "abcdefgh");
        stop_with(&mut view, 2, &[1, 2, 3], other);
        let stored = view.stored.get_mut(&host(1)).unwrap().as_mut().unwrap();
        let log = stored.log.as_mut().unwrap();
        (log.base_index, log.unread_from) = (5, unread_from);
        logs_to_complete(&view)
    };
    assert_eq!(incomplete("abcd", Some(3)), [CopyId::Disk(host(1))]);
    assert_eq!(incomplete("abcdef", Some(3)), []);
    assert_eq!(incomplete("a", Some(3)), []);
    assert_eq!(incomplete("abcd", None), []);
}

#[test]
fn a_put_that_repeats_an_old_one_does_not_prove_the_writes_before_it() {
    let put = Write { revision: None, ..database("a").writes()[0].clone() };
    let mut database = database("ab");
    database.found.writes.insert(put.clone(), Presence::Present);
    // Its older files, which have the first put, weren't read.
    let log = StoredLog { last_puts: [(4, put)].into(), ..log("abxa", 2, 4) };
    let backup = DataCopy { database, ..DataCopy::default() };
    let member = DataCopy {
        log: Some(&log),
        pending: 2,
        pending_writes: log.writes_after(2),
        ..backup.clone()
    };
    assert!(matches!(compare(&backup, &member), Comparison::Lacks(_)));
}

#[test]
fn an_empty_directory_is_only_read_if_data_may_be_hidden() {
    let mut view = three(|view| (1..=3).for_each(|n| wipe(view, n)));
    dir(&mut view, 2).is_unreadable = true;
    view.specs.get_mut(&host(3)).unwrap().wal_dir = Some("/wal".into());
    assert_eq!(reads(&view, DiskReading::Headers, false), "-hh");
}

#[test]
fn replicas_are_read_if_a_directory_is_ahead_of_them() {
    for (keys, expected) in [("abcdefghi", "---"), ("abcdefghij", "hhh")] {
        let mut view = healthy_cluster(3);
        let path = format!("{DATA}.bak");
        let stored = Ok(disk(database(keys), None));
        view.directories.insert((host(1), path), stored);
        assert_eq!(reads(&view, DiskReading::Quick, false), expected);
    }
}

#[test]
fn data_that_an_unfinished_run_has_moved_is_held_but_not_usable() {
    let moved = |view: &mut View| {
        wipe(view, 3);
        dir(view, 3).aside = vec![format!("{DATA}.r6"), format!("{DATA}.r7")];
        facts(view, 3).last_run =
            Some(Box::new(RunSummary { run: "r7".into(), ..RunSummary::default() }));
    };
    let mut view = three(all_down);
    let third = host(3);
    moved(&mut view);
    view.stored.insert(host(3), Ok(disk(database("a"), None)));
    assert_eq!(view.stranded_dir(&third), Some("/var/lib/etcd.r7"));
    assert_eq!(reads(&view, DiskReading::All, false), "WWh");
    assert!(view.held_data(&third).is_some() && view.usable_data(&third).is_none());
    let guard = Guard::ClusterAbsent { members: all(3) };
    expect(&guard, &view, "violated", "run r7 has moved the data");

    assert_eq!(three(moved).stranded_dir(&third), None, "with quorum");
    let mut refilled = view.clone();
    dir(&mut refilled, 3).has_member = true;
    assert_eq!(refilled.stranded_dir(&third), None);
    facts(&mut view, 3).lock =
        Some(LockFacts { run: "r7".into(), holder: String::new(), since: String::new() });
    assert_eq!(view.stranded_dir(&third), None, "the run can be resumed");
}

#[test]
fn a_follower_stands_for_the_cluster() {
    let best = |change: fn(&mut View)| best_replica(&three(change)).cloned();
    assert_eq!(best(|view| stop(view, 3)), Some(host(2)));
    assert_eq!(best(|view| status(view, 1).revision += 1), Some(host(1)));
    assert_eq!(best(|view| status(view, 3).is_learner = true), Some(host(2)));
    assert_eq!(best(all_down), None);
}

#[test]
fn a_member_that_differs_is_no_replica() {
    let changes: [fn(&mut View); 4] = [
        |view| status(view, 3).leader = 0,
        |view| status(view, 3).cluster_id = 0xc2,
        |view| status(view, 3).raft_index = 1,
        |view| status(view, 3).hash.as_mut().unwrap().hash = 8,
    ];
    for change in changes {
        let view = three(change);
        let hosts = all(3);
        let ids: Vec<_> = view.held_copies().map(|copy| copy.id.unwrap()).collect();
        let third = CopyId::Member(host(3));
        assert_eq!(ids, [CopyId::Cluster, CopyId::Cluster, third]);
        assert_eq!(working_copies(&view, hosts.iter()).len(), 2);
    }
}

fn logged_put(key: u8) -> Write {
    Write { revision: None, ..database(&char::from(key).to_string()).writes()[0].clone() }
}

/// The third member is stopped, and has applied `applied` of a log with `abc`.
fn behind(applied: &str, commit_index: u64) -> View {
    let own_log =
        StoredLog { last_puts: [(3, logged_put(b'c'))].into(), ..log("abc", 2, commit_index) };
    let mut view = three(|view| stop(view, 3));
    (1..=2).for_each(|n| status(&mut view, n).raft_applied_index = 9);
    let stored = disk(database(applied), Some(own_log));
    view.stored.insert(host(3), Ok(stored));
    view
}

#[test]
fn a_logs_last_put_is_searched_unless_its_database_has_it() {
    for (applied, count) in [("abc", 3), ("ab", 3), ("xyz", 4)] {
        let writes = writes_to_find(&behind(applied, 3));
        let has_put = writes.contains(&logged_put(b'c'));
        assert_eq!((writes.len(), has_put), (count, applied != "abc"));
    }
    let search = database("ab").search_for(database("axy").writes());
    assert_eq!(search.writes, database("ax").writes()[1..]);
}

#[test]
fn replicas_logs_are_read_where_their_keys_prove_nothing() {
    let entries = |first, last| [1, 2].map(|n| (host(n), DiskQuery::Entries(first, last)));
    assert_eq!(logs_to_read(&behind("a", 3)), entries(1, 3));
    assert_eq!(logs_to_read(&behind("ab", 2)), entries(2, 2));
    let mut view = behind("ab", 3);
    let served = &mut view.served.entry(host(1)).or_default().writes;
    for write in [logged_put(b'c'), database("ab").writes()[1].clone()] {
        served.insert(write, Presence::Present);
    }
    assert_eq!(logs_to_read(&view), entries(2, 3)[1..]);
}

#[test]
fn only_whole_databases_with_the_same_compaction_are_hashed() {
    let mut view = three(all_down);
    for (n, keys) in [(1, "abc"), (2, "ab"), (3, "a")] {
        view.stored.insert(host(n), Ok(disk(database(keys), None)));
    }
    let revisions = |view: &View, dir: &str| -> Vec<i64> {
        revisions_to_hash(view)[&(host(1), dir.to_owned())].iter().copied().collect()
    };
    assert_eq!(revisions(&view, DATA), [2, 3]);
    let mut with_copy = view.clone();
    let found = Ok(disk(database("abcd"), None));
    with_copy.directories.insert((host(1), "/copy".into()), found);
    assert_eq!(revisions(&with_copy, DATA), [2, 3, 4]);
    assert_eq!(revisions(&with_copy, "/copy"), [2, 3, 4]);
    view.stored.get_mut(&host(2)).unwrap().as_mut().unwrap().is_partial = true;
    assert_eq!(revisions(&view, DATA), [2]);
    let compacted = StoredDatabase { compact_revision: 2, ..database("a") };
    view.stored.insert(host(3), Ok(disk(compacted, None)));
    assert!(revisions(&view, DATA).is_empty());
    let members = all(3);
    let chosen = all(1);
    let text = "the newest of all that could be read; its older keys couldn't be compared with the keys of `etcd3`";
    expect(&Guard::FurthestAhead { members, chosen }, &view, "holds", text);
}

#[test]
fn large_databases_are_not_compared() {
    let mut view = three(all_down);
    let size = 100;
    for (n, keys) in [(1, "abc"), (2, "a")] {
        let mut found = StoredDatabase { size, ..database(keys) };
        found.last_writes.as_mut().unwrap().drain(..keys.len() - 1);
        view.stored.insert(host(n), Ok(disk(found, None)));
    }
    let counts = [0, size - 1, size].map(|most| unproven_pairs(&view, most).len());
    assert_eq!(counts, [0, 0, 1]);
}

#[test]
fn a_log_without_a_database_is_replayed_onto_the_newest_one() {
    let only_log = StoredData { log: Some(log("abcd", 2, 4)), ..StoredData::default() };
    let mut view = three(all_down);
    let first = host(1);
    view.stored.insert(host(1), Ok(only_log));
    let replay = |view: &View| {
        let copy = view.usable_data(&first).unwrap();
        (copy.base.unwrap().to_string(), copy.id, copy.pending)
    };
    assert_eq!(replay(&view), ("an empty database".into(), None, 4));
    view.backups.push(KnownBackup {
        path: "b.db".into(),
        database: Some(database("a")),
        ..KnownBackup::default()
    });
    let file = Some(CopyId::File("b.db".into()));
    assert_eq!(replay(&view), ("b.db".into(), file.clone(), 3));
    // Another history, and a database that wasn't verified.
    view.stored.insert(host(3), Ok(disk(database("xyz"), None)));
    let mut second = disk(database("ab"), None);
    second.is_partial = true;
    view.stored.insert(host(2), Ok(second));
    assert_eq!(replay(&view), ("b.db".into(), file, 3));
    view.stored.insert(host(2), Ok(disk(database("ab"), None)));
    let base = ReplayBase::Member { host: host(2) };
    let id = CopyId::Disk(host(2));
    assert_eq!(replay(&view), (base.to_string(), Some(id), 2));
}

#[test]
fn a_log_of_another_history_is_held_in_full() {
    let third = host(3);
    let pending = |copy: Option<DataCopy<'_>>| copy.unwrap().pending_writes.len();
    for (applied, held, is_replayed) in [("ab", 1, false), ("xy", 3, true), ("abcd", 0, false)] {
        let view = behind(applied, 3);
        assert_eq!(pending(view.held_data(&third)), held, "{applied}");
        let usable = view.usable_data(&third).unwrap();
        assert_eq!(usable.base.is_some(), is_replayed, "{applied}");
    }
}

#[test]
fn a_member_that_answers_counts_with_what_it_reports() {
    let first = host(1);
    // The log continues only the second database, and the third has the member's revision.
    for (keys, is_used) in [("xy", false), ("ab", true), ("rstuvwxyz", true)] {
        let mut view = three(|view| {
            let own = status(view, 1);
            (own.raft_applied_index, own.db_size) = (3, 4096);
        });
        let mut stored = disk(database(keys), Some(log("abc", 2, 3)));
        stored.changed_s = Some(5);
        stored.database.as_mut().unwrap().as_mut().unwrap().term = Some(2);
        view.stored.insert(host(1), Ok(stored));
        let copy = view.usable_data(&first).unwrap();
        let found = &copy.database;
        assert_eq!(found.last_writes.is_some(), is_used, "{keys}");
        assert_eq!((found.revision, found.applied_index), (10, 3));
        assert_eq!((found.size, found.term, copy.time_s), (4096, None, None));
        assert_eq!((copy.member_id, &*found.member_ids), (Some(1), &[1, 2, 3][..]));
        assert!(copy.is_serving && copy.is_working && copy.log.is_some());
    }
}

#[test]
fn a_snapshot_is_a_copy_of_its_cluster() {
    let mut view = healthy_cluster(3);
    let found = view.snapshots.get_mut("s.db").unwrap();
    (found.taken_s, found.member_ids) = (Some(5), vec![7]);
    found.source = Some(SnapshotSource { cluster_id: "c1".into(), ..SnapshotSource::default() });
    let copy = view.snapshot_copy("s.db").unwrap();
    assert_eq!((copy.source, copy.cluster_id), (Source::Snapshot, CLUSTER));
    assert_eq!((copy.database.revision, copy.time_s), (9, Some(5)));
    assert_eq!(copy.id, Some(CopyId::File("s.db".into())));
    assert_eq!(copy.receipt().unwrap().run, "r1");
    assert_eq!(copy.database.member_ids, [7]);
    view.snapshots.get_mut("s.db").unwrap().refused = vec!["cut".into()];
    assert_eq!(view.snapshot_copy("s.db"), None);
}

#[test]
fn a_sound_log_wins_among_equal_copies() {
    let mut view = three(all_down);
    let hosts = all(3);
    for (n, keys, damage) in [(1, "a", None), (2, "ab", Some("torn")), (3, "ab", None)] {
        let own_log = StoredLog { damage: damage.map(str::to_owned), ..log(keys, 2, 1) };
        let stored = disk(database(keys), Some(own_log));
        view.stored.insert(host(n), Ok(stored));
    }
    assert_eq!(view.log_damage(&host(2)), Some("torn"));
    let ranked = newest_data(&view, &hosts);
    let ranked: Vec<_> = ranked.iter().map(|copy| copy.source.to_string()).collect();
    assert_eq!(ranked, ["`etcd3`", "`etcd2`", "`etcd1`"]);
    let members = all(3);
    let chosen = all(1);
    let verdict = runbook_model::guard::evaluate(&Guard::FurthestAhead { members, chosen }, &view);
    assert_eq!(verdict.help(), Some("choose `etcd3`"));
}
