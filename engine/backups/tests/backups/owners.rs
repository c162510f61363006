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
    let backups = open(dir, source.map_or("", |(inventory, _)| inventory), "10.0.0.1");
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

    let prod = open(dir, "prod", "10.0.0.1");
    let staging = open(dir, "staging", "10.0.0.1");
    assert_eq!(ids(&prod), [third.as_str(), &second, &first, &old_prod]);
    let chosen = prod.choose(&Wanted::Latest, now()).unwrap();
    assert_eq!(chosen.backup.id, third);
    assert_eq!(chosen.newer_of_other.unwrap().id(), of_staging);
    let by_name = prod.choose(&Wanted::Id(of_staging.clone()), now());
    assert_eq!(by_name.unwrap().backup.id, of_staging);

    // A third inventory doesn't know which ones are its own.
    let rules: KeepRules = "daily 1d".parse().unwrap();
    let refused = open(dir, "moved", "10.0.0.1").prune(&rules, now(), false);
    assert!(matches!(refused, Err(BackupError::SeveralClusters { .. })));

    let laptop = open(dir, "laptop/prod", "10.0.0.1");
    laptop.prune(&rules, now(), false).unwrap();
    // The earlier backups are of the machine before it was reinstalled.
    assert_eq!(ids(&laptop), [third, second, first, old_prod]);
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

/// The inventory `name` of a new repository.
fn checkout(top: &Path, name: &str) -> String {
    let path = top.join(name);
    for dir in [&top.join(".git"), path.parent().unwrap()] {
        std::fs::create_dir_all(dir).unwrap();
    }
    std::fs::write(&path, "").unwrap();
    path.display().to_string()
}

#[test]
fn an_inventory_is_known_by_its_path_in_the_repository() {
    let top = tempfile::tempdir().unwrap();
    let [site, root, _] = ["inventory/site1/hosts.ini", "prod.inv", "eu/prod.inv"]
        .map(|name| checkout(top.path(), name));
    for (recorded, own, is_same) in [
        ("/gone/infra/inventory/site1/hosts.ini", site.as_str(), true),
        ("/gone/infra/inventory/site2/hosts.ini", &site, false),
        ("/gone/infra/prod.inv", &root, true),
        ("/gone/infra/eu/prod.inv", &root, false),
        // Outside of any repository.
        ("/gone/old/prod.inv", "/gone/new/prod.inv", true),
        ("/gone/site1/hosts", "/gone/site2/hosts", false),
        (&root, "/gone/new/prod.inv", false),
    ] {
        assert_eq!(
            runbook_backups::is_same_inventory(recorded, own, false),
            is_same,
            "{recorded} {own}"
        );
    }
}

#[test]
fn backups_from_before_a_disaster_count_unless_their_cluster_lives_on() {
    let store = tempfile::tempdir().unwrap();
    let top = tempfile::tempdir().unwrap();
    let dir = store.path();
    let clone = checkout(top.path(), "prod.inv");
    let old = Some(("/gone/infra/prod.inv", "m1"));
    let first = add(dir, 1, "a1", old);
    let second = add(dir, 2, "a1", old);
    let own = open(dir, &clone, "10.9.9.9");
    assert_eq!(ids(&own), [second.as_str(), &first]);
    let rules: KeepRules = "daily 1d".parse().unwrap();
    assert!(own.prune(&rules, now(), false).unwrap().removed.is_empty());
    let new = add(dir, 3, "b1", Some((&clone, "m2")));
    own.prune(&rules, now(), false).unwrap();
    assert_eq!(ids(&own), [new.as_str(), &second, &first]);

    add(dir, 4, "a1", old);
    own.keys().memory.set_machines(vec!["m2".to_owned()]);
    assert_eq!(ids(&own), [new]);
    let third = open(dir, &checkout(&top.path().join("third"), "prod.inv"), "10.7.7.7");
    assert!(matches!(
        third.choose(&Wanted::Latest, now()),
        Err(BackupError::SeveralClusters { .. })
    ));
}
