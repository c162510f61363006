//! Clusters with the same name and addresses that share a store.

use std::io::Write as _;
use std::path::Path;

use runbook_backups::{
    BackupError, BackupKeys, Backups, Cluster, KeepRules, Manifest, Store, Wanted,
};

use crate::{CONTENT, now};

fn open(dir: &Path, inventory: &str, address: &str) -> Backups {
    let cluster = Cluster {
        name: "etcd".to_owned(),
        hosts: vec![address.to_owned()],
        inventory: Some(inventory.to_owned()),
    };
    Backups::new(Store::new(dir), cluster, BackupKeys::default())
}

/// Adds a backup. Without an inventory and a machine, its manifest is that of an earlier release.
fn add(dir: &Path, hour: u8, cluster_id: &str, source: Option<(&str, &str)>) -> String {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(CONTENT).unwrap();
    let manifest = Manifest {
        cluster: "etcd".to_owned(),
        cluster_id: cluster_id.to_owned(),
        hosts: vec!["10.0.0.1".to_owned()],
        inventory: source.map(|(inventory, _)| inventory.to_owned()),
        machines: Vec::from_iter(source.map(|(_, machine)| machine.to_owned())),
        taken_at: format!("2026-12-17T{hour:02}:00:00Z"),
        ..Manifest::default()
    };
    let backups = open(
        dir,
        source.map_or("", |(inventory, _)| inventory),
        "10.0.0.1",
    );
    backups.add(&mut file, manifest).unwrap().id
}

fn ids(backups: &Backups) -> Vec<String> {
    let listed = backups.list().unwrap().backups;
    listed.into_iter().map(|backup| backup.id).collect()
}

#[test]
fn each_cluster_lists_chooses_and_prunes_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let old_prod = add(dir, 1, "a1", None);
    let old_staging = add(dir, 2, "b1", None);
    let first = add(dir, 3, "a1", Some(("prod", "m1")));
    // From another checkout: after a restore, and after the host was reinstalled.
    let second = add(dir, 4, "a2", Some(("laptop/prod", "m1")));
    let third = add(dir, 5, "a3", Some(("laptop/prod", "m2")));
    let of_staging = add(dir, 9, "b1", Some(("staging", "m9")));

    let (prod, staging) = (
        open(dir, "prod", "10.0.0.1"),
        open(dir, "staging", "10.0.0.1"),
    );
    assert_eq!(ids(&prod), [third.as_str(), &second, &first, &old_prod]);
    let chosen = prod.choose(&Wanted::Latest, now()).unwrap();
    assert_eq!(chosen.backup.id, third);
    assert_eq!(chosen.newer_of_other.unwrap().id(), of_staging);
    let by_name = prod.choose(&Wanted::Id(of_staging.clone()), now());
    assert_eq!(by_name.unwrap().backup.id, of_staging);

    // A third inventory doesn't know which ones are its own.
    let rules: KeepRules = "daily 1d".parse().unwrap();
    let refused = open(dir, "moved", "10.0.0.1").prune(&rules, now(), false);
    assert!(matches!(refused, Err(BackupError::OtherCluster { .. })));

    let laptop = open(dir, "laptop/prod", "10.0.0.1");
    laptop.prune(&rules, now(), false).unwrap();
    assert_eq!(ids(&laptop), [third]);
    assert_eq!(ids(&staging), [of_staging, old_staging]);
}

#[test]
fn an_inventory_keeps_its_backups_when_all_addresses_change() {
    let dir = tempfile::tempdir().unwrap();
    let id = add(dir.path(), 1, "a1", Some(("prod", "m1")));
    assert_eq!(ids(&open(dir.path(), "prod", "10.9.9.9")), [id]);
    let other = open(dir.path(), "staging", "10.9.9.9").list();
    assert!(matches!(other, Err(BackupError::OtherCluster { .. })));
}
