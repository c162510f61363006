//! Guards about data, snapshots and revisions.

use runbook_model::facts::{DiskFacts, EtcdProcess, Listener};
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::view::{SnapshotFacts, View};

use crate::support::*;

#[test]
fn snapshot_verified() {
    let guard = |sha256: Option<&str>| Guard::SnapshotVerified {
        path: "s.db".into(),
        sha256: sha256.map(Into::into),
    };
    expect(&guard(None), &healthy_cluster(3), "holds", "revision 9");
    expect(&guard(Some(&"AB".repeat(32))), &healthy_cluster(3), "holds", "revision 9");
    expect(&guard(Some("00")), &healthy_cluster(3), "violated", "expected 00");
    let bad = three(|v| v.snapshots.get_mut("s.db").unwrap().refused.push("page 3 is cut".into()));
    expect(&guard(None), &bad, "violated", "page 3 is cut");
    expect(&guard(None), &three(|v| v.snapshots.clear()), "unknown", "was not read");
}

#[test]
fn snapshot_fits() {
    let guard = Guard::SnapshotFits { members: all(3), path: "s.db".into() };
    expect(&guard, &healthy_cluster(3), "holds", "3 of 3");
    let newer = three(|v| v.snapshots.get_mut("s.db").unwrap().needs_version = Some("3.6".into()));
    expect(&guard, &newer, "violated", "written by etcd 3.6 or later, `etcd1` has 3.5.16");
    expect(
        &guard,
        &three(|v| facts(v, 2).tools.retain(|t| !t.can_restore)),
        "violated",
        "`etcd2` has neither",
    );
    expect(&guard, &three(|v| cut_off(v, 2)), "unknown", "unreachable");

    for name in ["etcd", "etcdctl"] {
        let behind_script = three(|v| {
            v.snapshots.get_mut("s.db").unwrap().needs_version = Some("3.5".into());
            let facts = facts(v, 2);
            facts.tools = vec![tool("etcd"), tool("etcdctl")];
            let script = facts.tools.iter_mut().find(|t| t.name == name).unwrap();
            script.version.clear();
            script.can_restore = false;
            facts.binaries.wrappers.insert(script.path.clone(), None);
        });
        expect(&guard, &behind_script, "unknown", "on `etcd2` is a script");
    }
}

#[test]
fn same_hash() {
    let guard = Guard::SameHash { members: all(3) };
    expect(&guard, &healthy_cluster(3), "holds", "00000007 at revision 10");
    expect(
        &guard,
        &three(|v| status(v, 2).hash.as_mut().unwrap().hash = 8),
        "violated",
        "`etcd2` 00000008",
    );
    expect(
        &guard,
        &three(|v| status(v, 2).hash.as_mut().unwrap().revision = 11),
        "unknown",
        "different revisions",
    );
    expect(&guard, &three(|v| status(v, 2).hash = None), "unknown", "returned no hash");
    expect(&guard, &three(|v| stop(v, 2)), "violated", "`etcd2` is down");
}

#[test]
fn all_stopped() {
    let guard = Guard::AllStopped { members: all(3) };
    expect(&guard, &three(all_down), "holds", "3 of 3 stopped");
    expect(&guard, &healthy_cluster(3), "violated", "`etcd` still runs on `etcd1`");
    let stray = three(|v| {
        all_down(v);
        facts(v, 2).etcd_processes.push(EtcdProcess {
            pid: 7,
            data_dir: Some(DATA.into()),
            ..EtcdProcess::default()
        });
    });
    expect(&guard, &stray, "violated", "pid 7");
    let neighbour = three(|v| {
        all_down(v);
        facts(v, 2).etcd_processes.push(EtcdProcess {
            pid: 7,
            data_dir: Some("/elsewhere".into()),
            ..EtcdProcess::default()
        });
    });
    expect(&guard, &neighbour, "holds", "3 of 3");
    let hidden = three(|v| {
        all_down(v);
        facts(v, 2).etcd_processes.push(EtcdProcess {
            pid: 7,
            data_dir: None,
            ..EtcdProcess::default()
        });
    });
    expect(&guard, &hidden, "unknown", "doesn't show its data directory");
    let listening = three(|v| {
        all_down(v);
        facts(v, 3).ports.insert(2380, Some(Listener { command: "other".into(), pid: 3 }));
    });
    expect(&guard, &listening, "violated", "`other` still listens on port 2380");
    expect(&guard, &three(|v| cut_off(v, 1)), "violated", "etcd2");
    let gone = three(|v| {
        all_down(v);
        cut_off(v, 1);
    });
    expect(&guard, &gone, "unknown", "unreachable");
}

#[test]
fn data_that_may_be_in_a_volume_is_not_called_lost() {
    let guard = Guard::DataPresent { members: all(3) };
    let mut view = three(|v| wipe(v, 2));
    expect(&guard, &view, "violated", "`etcd2` has no data in");
    facts(&mut view, 2).container_trace = Some(runbook_model::container::ContainerObstacle {
        what: "it may be in a volume".to_owned(),
        help: String::new(),
        explains_silence: true,
    });
    expect(&guard, &view, "violated", "wasn't found: it may be in a volume");
}

#[test]
fn data_dir_empty() {
    let guard = Guard::DataDirEmpty { members: all(3) };
    expect(&guard, &three(|v| (1..=3).for_each(|n| wipe(v, n))), "holds", "3 of 3");
    let left = three(|v| {
        all_down(v);
        (1..=2).for_each(|n| wipe(v, n));
    });
    expect(&guard, &left, "violated", "`etcd3` holds 9 B");
    let Verdict::Violated { help, .. } = evaluate(&guard, &left) else {
        panic!("it is violated");
    };
    let help = help.unwrap();
    assert!(help.contains(".old` on `etcd3`"), "{help}");
    // The data of a running member must stay.
    let with_running = three(|v| (1..=2).for_each(|n| wipe(v, n)));
    let already = "`etcd3` is already a member of the cluster";
    expect(&guard, &with_running, "violated", already);
    let partly_unknown = three(|v| {
        all_down(v);
        facts(v, 1).data_dirs.clear();
    });
    expect(&guard, &partly_unknown, "violated", "etcd2");
    let unseen = three(|v| {
        all_down(v);
        (2..=3).for_each(|n| wipe(v, n));
        facts(v, 1).data_dirs.clear();
    });
    expect(&guard, &unseen, "unknown", "wasn't checked");
}

#[test]
fn restored_from() {
    let guard = Guard::RestoredFrom { members: all(3), path: "s.db".into() };
    expect(&guard, &healthy_cluster(3), "holds", "by run r1");
    expect(
        &guard,
        &three(|v| v.snapshots.get_mut("s.db").unwrap().sha256 = "cd".into()),
        "violated",
        "another snapshot",
    );
    expect(
        &guard,
        &three(|v| status(v, 2).cluster_id = 0xbad),
        "violated",
        "`etcd2` serves cluster bad",
    );
    let emptied = three(|v| (1..=3).for_each(|n| status(v, n).revision = 1));
    expect(&guard, &emptied, "violated", "was restored at revision 9");
    expect(&guard, &three(|v| stop(v, 2)), "violated", "doesn't respond");
    expect(&guard, &three(|v| wipe(v, 2)), "violated", "not restored by runbook");
    expect(&guard, &three(|v| cut_off(v, 2)), "unknown", "unreachable");
    expect(&guard, &three(|v| v.snapshots.clear()), "unknown", "was not read");
}

/// Members that joined the restored cluster have its data.
#[test]
fn restored_from_and_joined_since() {
    let guard = Guard::RestoredFrom { members: all(3), path: "s.db".into() };
    let joined = |n| {
        three(|v| (2..=n).for_each(|n| facts(v, n).data_dirs.get_mut(DATA).unwrap().origin = None))
    };
    expect(
        &guard,
        &joined(3),
        "holds",
        "1 of 3 members restored from this snapshot by run r1, 2 joined since",
    );
    let mut other = joined(2);
    status(&mut other, 2).cluster_id = 0xbad;
    expect(&guard, &other, "violated", "not restored by runbook");
    let mut none = joined(3);
    facts(&mut none, 1).data_dirs.get_mut(DATA).unwrap().origin = None;
    expect(&guard, &none, "violated", "not restored by runbook");
    let mut former = joined(3);
    status(&mut former, 1).cluster_id = 0xbad;
    expect(&guard, &former, "violated", "`etcd1` serves cluster bad");
    let mut lost = joined(3);
    cut_off(&mut lost, 3);
    expect(&guard, &lost, "unknown", "unreachable");
}

#[test]
fn furthest_ahead() {
    let guard = |n| Guard::FurthestAhead { members: all(3), chosen: vec![host(n)] };
    let behind = three(|v| {
        status(v, 1).revision = 90;
        status(v, 2).revision = 100;
        status(v, 3).revision = 99;
    });
    expect(
        &guard(2),
        &behind,
        "holds",
        "`etcd2` is at revision 100, the newest of all that respond",
    );
    expect(
        &guard(1),
        &behind,
        "violated",
        "`etcd2` is at revision 100, `etcd1` at revision 90: 10 revisions would be lost",
    );
    expect(&guard(3), &behind, "violated", "1 revision would be lost");
    let mut alone = behind;
    stop(&mut alone, 2);
    expect(&guard(3), &alone, "holds", "`etcd3` is at revision 99");
    expect(&guard(2), &alone, "violated", "`etcd2` is down");
    expect(&guard(2), &three(|v| cut_off(v, 2)), "unknown", "`etcd2` is unreachable");
}

#[test]
fn revision_at_least() {
    let guard = |revision| Guard::RevisionAtLeast { members: all(3), revision };
    expect(&guard(10), &healthy_cluster(3), "holds", "revision 10 or later");
    expect(&guard(11), &healthy_cluster(3), "violated", "at revision 10, below 11");
    expect(&guard(1), &three(|v| cut_off(v, 1)), "unknown", "couldn't be queried");
}

#[test]
fn revision_bumps() {
    let guard = |watchers: &[usize], bump| Guard::RevisionBumps {
        members: all(3),
        watchers: watchers.iter().map(|n| host(*n)).collect(),
        bump,
    };
    let view = three(|_| {});
    expect(&guard(&[1], 5), &view, "holds", "at least 5 revisions");
    expect(&guard(&[], 0), &view, "holds", "no API servers");
    expect(&guard(&[1], 0), &view, "violated", "`bump` is 0");
}

/// There must be space for a second database file and a new WAL file.
#[test]
fn room_to_defragment() {
    let guard = Guard::RoomToDefragment { members: all(3) };
    let disks = |view: &mut View, available: u64| {
        for n in 1..=3 {
            let path = view.specs[&host(n)].data_dir.clone();
            let free = DiskFacts { available, total: 1 << 40, mount: "/data".to_owned() };
            facts(view, n).disks.insert(path, free);
            status(view, n).db_size_in_use = 100 << 20;
        }
    };
    expect(&guard, &three(|v| disks(v, 200 << 20)), "holds", "3 of 3");
    let full = three(|v| disks(v, 150 << 20));
    let why = "`etcd1` has 150.0 MiB free on /data, and needs 164.0 MiB";
    expect(&guard, &full, "violated", why);
    let compacted = three(|v| {
        disks(v, 0);
        (1..=3).for_each(|n| status(v, n).db_size_in_use = -1);
    });
    expect(&guard, &compacted, "unknown", "known only after compaction");
}

#[test]
fn snapshot_hashed() {
    let guard = Guard::SnapshotHashed { path: "backup.db".to_owned() };
    let with = |has_hash: bool| {
        three(|view| {
            let found = SnapshotFacts { has_hash, ..snapshot() };
            view.snapshots.insert("backup.db".to_owned(), found);
        })
    };
    expect(&guard, &with(true), "holds", "trailing hash");
    expect(&guard, &with(false), "violated", "copied database file");
    expect(&guard, &three(|_| ()), "unknown", "was not read");
}
