//! Stopped members only start without a fetch if nothing small leaves a doubt.

use std::collections::BTreeMap;

use runbook_diagnosis::{StartDoubt, databases_to_check, start_doubt};
use runbook_model::stored::{StoredData, StoredLog};
use runbook_model::view::View;

use crate::findings::backup_at;
use crate::support::*;

fn stopped(keys: [&str; 3], database_bytes: u64) -> View {
    three(|view| {
        for (n, keys) in (1..).zip(keys) {
            stop_with(view, n, &[1, 2, 3], keys);
            stored(view, n).is_partial = true;
            let dir = facts(view, n).data_dirs.get_mut(DATA).unwrap();
            dir.database_bytes = Some(database_bytes);
        }
    })
}

fn stored(view: &mut View, n: usize) -> &mut StoredData {
    view.stored.get_mut(&host(n)).unwrap().as_mut().unwrap()
}

fn wal(view: &mut View, n: usize) -> &mut StoredLog {
    stored(view, n).log.as_mut().unwrap()
}

/// An empty hash stands for a database that etcd's tool has rejected.
fn doubt(keys: [&str; 3], hashes: [&str; 3], change: impl FnOnce(&mut View)) -> Option<StartDoubt> {
    let mut view = stopped(keys, 1 << 30);
    change(&mut view);
    let accepted = (1..).zip(hashes).filter(|(_, hash)| !hash.is_empty());
    let hashes: BTreeMap<_, _> = accepted.map(|(n, h)| (host(n), h.to_owned())).collect();
    start_doubt(&view, &hashes)
}

const SAME: [&str; 3] = ["abc"; 3];

#[test]
fn only_several_large_databases_are_checked_on_their_hosts() {
    assert!(databases_to_check(&stopped(SAME, 1 << 20)).is_empty());
    let mut view = stopped(SAME, 1 << 30);
    assert_eq!(databases_to_check(&view).len(), 3);
    cut_off(&mut view, 3);
    assert_eq!(databases_to_check(&view).len(), 2);
    cut_off(&mut view, 2);
    assert!(databases_to_check(&view).is_empty());

    let mut view = stopped(SAME, 1 << 30);
    wipe(&mut view, 3);
    assert!(databases_to_check(&view).is_empty());
}

#[test]
fn members_that_were_only_stopped_start() {
    assert_eq!(doubt(SAME, ["1"; 3], |_| {}), None);
    assert_eq!(doubt(["abc", "abcd", "abcd"], ["1", "2", "2"], |_| {}), None);
}

#[test]
fn each_way_in_which_a_start_destroys_data_is_a_doubt() {
    use StartDoubt::*;
    let unchecked = doubt(SAME, ["1", "", "1"], |_| {});
    assert_eq!(unchecked, Some(Unchecked(host(2))));
    let differ = doubt(SAME, ["1", "1", "2"], |_| {});
    assert_eq!(differ, Some(Differ(host(1), host(3))));

    let torn = doubt(SAME, ["1"; 3], |view| wal(view, 2).has_unclean_end = true);
    assert_eq!(torn, Some(Log(host(2))));
    let no_put = doubt(SAME, ["1"; 3], |view| {
        (wal(view, 2).base_index, wal(view, 2).puts) = (3, [].into());
    });
    assert_eq!(no_put, Some(Log(host(2))));

    let behind = doubt(["a", "abcd", "abcd"], ["1", "2", "2"], |view| {
        wal(view, 2).snapshot_index = 2;
    });
    assert_eq!(behind, Some(Behind(host(1))));
    assert!(doubt(["abx", "abc", "abc"], ["1"; 3], |_| {}).is_some());

    let corrupt = doubt(SAME, ["1"; 3], |view| {
        wal(view, 1).damage = Some("a record doesn't match its checksum".to_owned());
    });
    assert_eq!(corrupt, Some(OtherFault));
    let reset = doubt(SAME, ["1"; 3], |view| {
        let mut backup = backup_at(99);
        backup.cluster_id = CLUSTER;
        view.backups.push(backup);
    });
    assert_eq!(reset, Some(OtherFault));
}
