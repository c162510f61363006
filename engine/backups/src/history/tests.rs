use jiff::Timestamp;

use super::ownership::LineReason::{NoRival, SameAddresses, SameInventory, SameMachines};
use super::ownership::Ownership::*;
use super::record::TimelineRecord;
use super::{History, StoreKind};
use crate::backup::Backup;
use crate::chain::ManifestLink;
use crate::cluster::Cluster;
use crate::manifest::{Manifest, StoredFile};

/// From `DAY MACHINE ADDRESS INVENTORY`, and `restored` if a run restored it from the first backup.
fn backup(line: &str) -> Backup {
    let words: Vec<_> = line.split_whitespace().collect();
    let taken_s = words[0].parse::<i64>().unwrap() * 86_400;
    let was_restored = words.contains(&"restored");
    let manifest = Manifest {
        taken_at: Timestamp::from_second(taken_s).unwrap().to_string(),
        sha256: words[0].to_owned(),
        machines: vec![words[1].to_owned()],
        hosts: vec![words[2].to_owned()],
        inventory: Some(format!("/{}", words[3])),
        was_restored,
        timeline: Some(TimelineRecord {
            id: words[1..3].concat(),
            started: taken_s,
            restored_from: was_restored.then(|| "1".to_owned()),
            ..TimelineRecord::default()
        }),
        ..Manifest::default()
    };
    Backup {
        id: manifest.id(),
        path: "".into(),
        stored: StoredFile { size: 0, sha256: String::new(), recipients: Vec::new() },
        signer: None,
        link: ManifestLink { id: manifest.id(), sha256: String::new() },
        manifest,
    }
}

#[test]
fn which_backups_are_the_clusters() {
    // The cluster is at the address `here`, and has the inventory `prod`. The second column is its
    // machine, if its host was queried.
    #[rustfmt::skip]
    let cases: [(_, _, &[_]); 9] = [
        ("two clusters share a store", None, &[
            ("1 m1 here prod", Own(SameAddresses)),
            ("2 m2 there test", OtherMachines),
        ]),
        ("two sites have the same addresses", None, &[
            ("1 m1 here prod", Own(SameInventory)),
            ("2 m2 here test", OtherMachines),
        ]),
        ("the hosts were reinstalled, and wait for a restore", Some("m2"), &[
            ("1 m1 here prod", HostsAreNew),
        ]),
        ("they were restored a day ago", None, &[
            ("1 m1 here prod", JustReplacedInPlace),
            ("2 m2 here prod restored", Own(NoRival)),
        ]),
        ("they were restored over a week ago", Some("m2"), &[
            ("1 m1 here prod", ReplacedInPlace),
            ("2 m2 here prod restored", Own(SameMachines)),
            ("10 m2 here prod restored", Own(SameMachines)),
        ]),
        ("the cluster was restored at other addresses", Some("m2"), &[
            ("1 m1 there prod", Predecessor),
            ("2 m2 here prod restored", Own(SameMachines)),
        ]),
        ("it was deployed empty at other addresses", Some("m2"), &[
            ("1 m1 there prod", EarlierWithSameInventory),
            ("2 m2 here prod", Own(SameMachines)),
        ]),
        ("a cloned VM takes backups, too", Some("m1"), &[
            ("1 m1 here prod", Own(SameMachines)),
            ("2 m1 there test", OfClone),
        ]),
        ("new hosts, and two clusters that don't fit", Some("m3"), &[
            ("1 m1 east one", Undecided),
            ("2 m2 west two", Undecided),
        ]),
    ];
    let cluster = Cluster {
        hosts: vec!["here".to_owned()],
        inventory: Some("/prod".to_owned()),
        ..Cluster::default()
    };
    let store = StoreKind { is_named: false, is_signed: false };
    for (situation, machine, expected) in cases {
        let backups: Vec<_> = expected.iter().rev().map(|(line, _)| backup(line)).collect();
        let machines = machine.map(|machine| vec![machine.to_owned()]);
        let history = History::new(&backups, &cluster, machines.as_deref(), store);
        for (line, ownership) in expected {
            assert_eq!(history.ownership[&backup(line).id], *ownership, "{situation}: {line}");
        }
    }
}
