//! While clients write, only a reading from afterward shows that the cluster lacks something.

use std::collections::BTreeMap;

use runbook_model::cluster::MemberStatus;
use runbook_model::data::moments::{
    LaterReading, commit_indexes, keeps_up_with, later_readings, read_too_early, seemingly_behind,
};
use runbook_model::data::{Comparison, Kept, Stake, compare};
use runbook_model::host::HostName;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::StoredLog;
use runbook_model::view::View;

use crate::support::*;

fn move_to(view: &mut View, n: usize, index: u64) {
    let status = status(view, n);
    status.raft_index = index;
    status.raft_applied_index = index;
    status.revision = 1 + index.cast_signed();
}

const fn at(index: u64) -> LaterReading {
    LaterReading::At { revision: 1 + index.cast_signed(), applied_index: index }
}

/// etcd1 and etcd2 have answered at entry 2. The WAL of etcd3 was read later, and has `logged`.
fn read_later(logged: &str, later: LaterReading) -> View {
    let mut view = three(|view| stop(view, 3));
    let wal = StoredLog { cluster_id: CLUSTER, ..log(logged, 2, logged.len() as u64) };
    view.stored.insert(host(3), Ok(disk(database("a"), Some(wal))));
    for n in 1..=2 {
        move_to(&mut view, n, 2);
        view.later.insert(host(n), later);
    }
    view
}

#[test]
fn a_disk_is_only_ahead_of_a_later_reading() {
    let stake = Stake { hosts: vec![host(3)], kept: Kept::Others };
    let lacks_writes = |later| {
        let gaps = stake.gaps(&read_later("abcd", later));
        let mut open = gaps.iter().filter(|gap| gap.needs_consent);
        open.next().map(|gap| !gap.is_unknown())
    };
    assert_eq!(lacks_writes(at(4)), None);
    assert_eq!(lacks_writes(at(3)), Some(true));
    assert_eq!(lacks_writes(LaterReading::Unknown), Some(false));
}

#[test]
fn a_disk_only_contains_the_cluster_of_a_later_reading() {
    let contains = |later| {
        let mut view = read_later("ab", later);
        let hosts = [host(1), host(3)];
        for n in [1, 3] {
            let wal = StoredLog { cluster_id: CLUSTER, ..log("ab", 2, 2) };
            view.stored.insert(host(n), Ok(disk(database("ab"), Some(wal))));
        }
        let [cluster, disk] = [0, 1].map(|n| view.held_data(&hosts[n]).unwrap());
        compare(&disk, &cluster) == Comparison::Contains
    };
    assert!(contains(at(2)));
    assert!(!contains(at(5)));
    assert!(!contains(LaterReading::Unknown));
}

#[test]
fn a_healthy_cluster_is_only_asked_again_if_a_file_looks_ahead() {
    let with_backup = |revision| {
        let backup = KnownBackup { revision, ..KnownBackup::default() };
        read_too_early(&three(|view| view.backups.push(backup))).len()
    };
    assert_eq!((with_backup(10), with_backup(11)), (0, 3));
    assert_eq!(read_too_early(&read_later("a", at(2))), [host(1), host(2)]);
    let without_leader = three(|view| status(view, 2).leader = 0);
    assert_eq!(read_too_early(&without_leader), [host(1), host(3)]);
}

#[test]
fn a_late_answer_makes_the_others_look_behind() {
    let view = three(|view| move_to(view, 3, 40));
    let behind = |lag| seemingly_behind(&view.cluster, lag).into_keys();
    assert!(behind(0).eq([host(1), host(2)]));
    // A leader is never behind its follower.
    assert!(behind(40).eq([host(1)]));
}

/// Each later answer is a member, its committed index, and its applied index. Member 1 leads.
fn reading_of_member_2(later: &[(usize, u64, u64)]) -> LaterReading {
    let first = healthy_cluster(3).cluster;
    let answer = |&(n, raft_index, applied): &(usize, u64, u64)| {
        let status = MemberStatus {
            raft_index,
            raft_applied_index: applied,
            revision: 1 + applied.cast_signed(),
            ..first.status(&host(n)).unwrap().clone()
        };
        (host(n), status)
    };
    let answers: BTreeMap<HostName, _> = later.iter().map(answer).collect();
    later_readings(&first, &commit_indexes(&first, &answers), &answers)[&host(2)]
}

#[test]
fn a_later_answer_counts_once_a_member_has_applied_what_the_leader_has_committed() {
    assert_eq!(reading_of_member_2(&[(1, 9, 9), (2, 7, 7)]), at(7));
    for later in
        [&[(1, 9, 8), (2, 9, 8), (3, 9, 7)][..], &[(2, 7, 7), (3, 7, 7)], &[(1, 9, 9), (3, 9, 9)]]
    {
        assert_eq!(reading_of_member_2(later), LaterReading::Unknown);
    }
}

#[test]
fn a_follower_keeps_up_once_it_has_reached_an_earlier_answer() {
    let keeps_up = |later| {
        let mut view = three(|view| (1..=3).for_each(|n| move_to(view, n, 40)));
        move_to(&mut view, 2, 38);
        view.later.insert(host(2), later);
        keeps_up_with(&view, &host(2), &host(1))
    };
    assert!(keeps_up(at(40)));
    assert!(!keeps_up(at(39)) && !keeps_up(LaterReading::Unknown));
}
