//! Whose a snapshot is, and whether a cluster can work with its content.

use std::collections::BTreeMap;

use runbook_model::cluster::Alarm;
use runbook_model::guard::{Guard, SnapshotOwner, snapshot_owner};
use runbook_model::snapshot::{
    CheckedLogin, RestoredSnapshot, SnapshotFacts, SnapshotSource, SnapshotUsers,
    machine_fingerprint,
};
use runbook_model::view::View;

use crate::support::{DATA, all, all_down, expect, facts, host, spec, status, three, wipe};

fn snapshot(view: &mut View) -> &mut SnapshotFacts {
    view.snapshots.get_mut("s.db").unwrap()
}

fn file() -> RestoredSnapshot {
    RestoredSnapshot::File { path: "s.db".into() }
}

/// A cluster with the id `c1` in one of these states: `deployed`, `restored` from another snapshot,
/// or `wiped` of all data.
fn cluster(state: &str) -> View {
    three(|view| {
        snapshot(view).sha256 = "cd".repeat(32);
        for n in 1..=3 {
            match state {
                "deployed" => facts(view, n).data_dirs.get_mut(DATA).unwrap().origin = None,
                "wiped" => wipe(view, n),
                _ => {}
            }
        }
    })
}

#[test]
fn inventory_machines_and_cluster_id_decide_whose_a_snapshot_is() {
    // The manifest's inventory, machines and cluster id; the cluster's state; the result.
    let table = [
        ("same", "same", "c1", "deployed", "own"),
        // A restore changes the id, and lost data has none.
        ("same", "same", "b0", "restored", "own"),
        ("same", "same", "b0", "wiped", "own"),
        ("same", "same", "b0", "deployed", "own"),
        // The hosts were reinstalled.
        ("same", "other", "b0", "deployed", "uncertain"),
        ("same", "other", "b0", "wiped", "uncertain"),
        // Another checkout of the inventory.
        ("other", "same", "c1", "deployed", "own"),
        ("other", "same", "b0", "restored", "uncertain"),
        ("other", "same", "b0", "wiped", "uncertain"),
        // Cloned machines.
        ("other", "same", "b0", "deployed", "other"),
        ("other", "other", "b0", "deployed", "other"),
        ("other", "other", "b0", "restored", "other"),
        ("other", "other", "b0", "wiped", "other"),
        // The same addresses and the same token give the same id.
        ("other", "other", "c1", "deployed", "other"),
        // Manifests of earlier releases.
        ("none", "none", "c1", "deployed", "own"),
        ("none", "none", "b0", "deployed", "uncertain"),
        ("none", "none", "b0", "wiped", "uncertain"),
    ];
    for row @ (inventory, machines, id, state, expected) in table {
        let mut view = cluster(state);
        let own = machine_fingerprint(facts(&mut view, 2), &spec(2));
        snapshot(&mut view).source = Some(SnapshotSource {
            cluster: String::new(),
            cas: Vec::new(),
            secrets: None,
            coverage: Default::default(),
            has_node_keys: false,
            compaction: None,
            cluster_id: id.into(),
            machines: match machines {
                "same" => vec!["replaced since".into(), own],
                "other" => vec!["elsewhere".into()],
                _ => Vec::new(),
            },
            inventory: (inventory != "none").then(|| "/ops/some.inv".into()),
            is_this_inventory: inventory == "same",
            had_v2_keys: false,
        });
        let found = match snapshot_owner(&view.snapshots["s.db"], &view) {
            SnapshotOwner::ThisCluster => "own",
            SnapshotOwner::Uncertain(_) => "uncertain",
            SnapshotOwner::OtherCluster(_) => "other",
        };
        assert_eq!(found, expected, "{row:?}");
        let guard = Guard::SnapshotOwned { members: all(3), path: "s.db".into() };
        match expected {
            "other" => expect(&guard, &view, "violated", "`/ops/some.inv`"),
            _ => expect(&guard, &view, "holds", ""),
        }
    }
}

#[test]
fn a_name_tells_the_clusters_of_one_inventory_apart() {
    let owner = |name: &str| {
        let mut view = cluster("deployed");
        snapshot(&mut view).source = Some(SnapshotSource {
            cluster: name.to_owned(),
            cluster_id: "b0".into(),
            machines: vec!["elsewhere".into()],
            is_this_inventory: true,
            ..SnapshotSource::default()
        });
        snapshot_owner(&view.snapshots["s.db"], &view)
    };
    assert!(matches!(owner("staging"), SnapshotOwner::OtherCluster(_)));
    assert!(matches!(owner(&spec(1).cluster), SnapshotOwner::Uncertain(_)));
}

#[test]
fn a_file_without_a_manifest_is_compared_by_its_members() {
    let owner = |ids: &[u64]| {
        let mut view = cluster("deployed");
        snapshot(&mut view).member_ids = ids.to_vec();
        snapshot_owner(&view.snapshots["s.db"], &view)
    };
    assert_eq!(owner(&[3, 77]), SnapshotOwner::ThisCluster);
    assert!(matches!(owner(&[77]), SnapshotOwner::Uncertain(_)));
}

#[test]
fn one_cluster() {
    let guard = Guard::OneCluster { members: all(3) };
    expect(&guard, &three(|_| {}), "holds", "one cluster");
    let split = three(|view| status(view, 3).cluster_id = 0xc2);
    expect(&guard, &split, "violated", "`etcd3` to c2");
}

#[test]
fn only_a_corrupt_alarm_is_refused() {
    let alarm = |kind: &str| vec![Alarm { member_id: 0, kind: kind.into() }];
    let of_file = Guard::SnapshotUncorrupted { snapshot: file() };
    let of_member =
        Guard::SnapshotUncorrupted { snapshot: RestoredSnapshot::Member { host: host(2) } };
    for (kind, word) in [("NOSPACE", "holds"), ("CORRUPT", "violated")] {
        expect(&of_file, &three(|v| snapshot(v).alarms = alarm(kind)), word, "CORRUPT");
        expect(&of_member, &three(|v| status(v, 2).alarms = alarm(kind)), word, "CORRUPT");
    }
    expect(&of_member, &three(all_down), "unknown", "etcd2");
}

#[test]
fn a_snapshot_needs_room_below_every_quota() {
    let guard = Guard::SnapshotWithinQuota {
        snapshot: file(),
        quotas: BTreeMap::from([(host(1), 64 << 20), (host(2), 8 << 20)]),
    };
    let of_size = |size| three(|view| snapshot(view).size = size);
    expect(&guard, &of_size(7 << 20), "holds", "quota");
    expect(&guard, &of_size((8 << 20) - 4096), "violated", "on `etcd2`");
    expect(&guard, &of_size(65 << 20), "violated", "on `etcd1`");

    // etcd extends its file by 16 MiB at a time, and a rebuild's backup is a copy of that file.
    let copied = three(|view| {
        snapshot(view).size = 17 << 20;
        snapshot(view).slack = 16 << 20;
    });
    expect(&guard, &copied, "holds", "1.0 MiB fit");
    expect(&guard, &three(|view| view.snapshots.clear()), "unknown", "s.db");
}

#[test]
fn this_machine_must_be_a_root_user_of_the_snapshot() {
    // The certificate's name, whether members accept it, the login, and the verdict.
    let table = [
        (Some("root"), true, None, "holds", "certificate"),
        (Some("root"), true, Some(("root", false)), "holds", "certificate"),
        (Some("app"), true, Some(("root", true)), "holds", "logs in"),
        (None, false, Some(("root", true)), "holds", "logs in"),
        (None, false, None, "violated", "has no password"),
        (None, false, Some(("root", false)), "violated", "had another password"),
        (None, false, Some(("app", true)), "violated", "lacks the role `root`"),
        (None, false, Some(("ops", false)), "violated", "isn't a user"),
        (Some("ops"), true, None, "violated", "`ops`, who isn't a user"),
        (Some("app"), true, None, "violated", "`app`, who lacks the role"),
        (Some("root"), false, None, "violated", "`client-cert-auth`"),
    ];
    for (name, accepts_certificates, login, word, text) in table {
        let guard = Guard::SnapshotGrantsAccess {
            members: all(3),
            path: "s.db".into(),
            accepts_certificates,
        };
        let mut view = three(|view| view.client_name = name.map(str::to_owned));
        expect(&guard, &view, "holds", "authentication off");
        snapshot(&mut view).users = Some(SnapshotUsers {
            is_root: BTreeMap::from([("root".into(), true), ("app".into(), false)]),
            is_partial: false,
            login: login
                .map(|(user, password_fits)| CheckedLogin { user: user.into(), password_fits }),
        });
        expect(&guard, &view, word, text);
    }
}
