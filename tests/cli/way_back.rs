//! A wrong restore is taken back with the command that it prints. etcd itself says which keys are left.

use std::fs;
use std::path::PathBuf;

use crate::data::{count, deployed, ends_with, file, put};
use crate::local_cluster::LocalCluster;

const RESTORE: &str = "exec restore --yes --override restore-over-live --reason test";

/// The words after `choice: runbook`, without the inventory, which `ends_with` adds.
fn printed_choice(cluster: &LocalCluster, text: &str) -> String {
    assert!(text.contains("choice: runbook "), "{text}");
    let (_, rest) = text.split_once("choice: runbook ").unwrap();
    let (command, _) = rest.split_once(" TEXT").unwrap();
    let inventory = format!(" -i {}.inv", cluster.ports.len());
    assert!(command.contains(&inventory), "{command}");
    command.replace(&inventory, "") + " test --yes"
}

/// The directory in which the only restore so far has kept a member's data.
fn kept(cluster: &LocalCluster, member: usize) -> PathBuf {
    let data = file(cluster, member, "").parent().unwrap().to_owned();
    let entries = fs::read_dir(data.parent().unwrap()).unwrap().flatten();
    let mut paths = entries.map(|entry| entry.path());
    let is_kept = |path: &PathBuf| path.join("member").is_dir() && *path != data;
    paths.find(is_kept).unwrap()
}

#[runbook_test::needs(server)]
#[test]
fn the_printed_command_brings_every_write_back_and_says_what_it_loses() {
    let cluster = deployed(3, "");
    put(&cluster, "early", 2);
    ends_with(0, &cluster, "exec backup");
    put(&cluster, "late", 5);
    let backups = ends_with(0, &cluster, "backups --format json");

    let back = printed_choice(&cluster, &ends_with(0, &cluster, RESTORE));
    assert_eq!(count(&cluster, "late"), 0);
    let refusal = ends_with(3, &cluster, "rollback last");
    assert_eq!(printed_choice(&cluster, &refusal), back);

    put(&cluster, "after", 3);
    let plan = ends_with(0, &cluster, &format!("{back} --dry-run"));
    assert!(plan.contains("Loses 3 new keys"), "{plan}");
    assert!(!plan.contains("another cluster"), "{plan}");
    ends_with(0, &cluster, &back);
    let counts = ["early", "late", "after"].map(|prefix| count(&cluster, prefix));
    assert_eq!(counts, [2, 5, 0]);
    assert_eq!(ends_with(0, &cluster, "backups --format json"), backups);
    ends_with(0, &cluster, "status");
}

#[runbook_test::needs(server)]
#[test]
fn writes_that_are_only_in_the_wal_or_on_another_host_come_back() {
    let cluster = deployed(3, "");
    put(&cluster, "early", 2);
    ends_with(0, &cluster, "exec backup");
    cluster.kill(3);
    cluster.wait_for_leader();
    cluster.etcdctl(&["defrag"]);
    let database = file(&cluster, 1, "snap/db");
    let before = fs::read(&database).unwrap();
    put(&cluster, "late", 5);
    cluster.kill(1);
    cluster.kill(2);

    // As if etcd1 had crashed before it wrote its database, and etcd2 had lost its disk.
    fs::write(&database, before).unwrap();
    fs::remove_dir_all(file(&cluster, 2, "")).unwrap();
    ends_with(0, &cluster, "exec restore --yes");
    assert_eq!(count(&cluster, "late"), 0);

    let behind = kept(&cluster, 3);
    let source = format!("-e snapshot=etcd3:{}", behind.display());
    let text = ends_with(0, &cluster, &format!("{RESTORE} {source}"));
    assert!(text.contains("using the snapshot etcd1:"), "{text}");
    assert_eq!([count(&cluster, "early"), count(&cluster, "late")], [2, 5]);
}

#[runbook_test::needs(server)]
#[test]
fn a_directory_with_a_corrupt_wal_is_refused() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    cluster.etcdctl(&["put", "late", "ACKNOWLEDGED"]);
    put(&cluster, "later", 3);
    let back = printed_choice(&cluster, &ends_with(0, &cluster, RESTORE));

    let files = fs::read_dir(kept(&cluster, 1).join("member/wal")).unwrap();
    let mut files = files.flatten().map(|entry| entry.path());
    let wal = files.find(|path| path.extension().is_some_and(|it| it == "wal"));
    let wal = wal.unwrap();
    let mut bytes = fs::read(&wal).unwrap();
    let at = bytes.windows(12).position(|it| it == b"ACKNOWLEDGED");
    bytes[at.unwrap()] ^= 1;
    fs::write(wal, bytes).unwrap();

    put(&cluster, "after", 1);
    let text = ends_with(10, &cluster, &back);
    assert!(text.contains("its WAL is corrupt"), "{text}");
    assert_eq!(count(&cluster, "after"), 1);
}

#[runbook_test::needs(server)]
#[test]
fn status_leads_to_a_kept_directory_if_the_member_has_no_data() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    put(&cluster, "late", 5);
    ends_with(0, &cluster, RESTORE);
    let source = format!("-e snapshot=etcd1:{}", kept(&cluster, 1).display());
    cluster.kill(1);
    fs::remove_dir_all(file(&cluster, 1, "")).unwrap();

    let status = ends_with(3, &cluster, "status");
    assert!(status.contains(&source), "{status}");
    let text = ends_with(0, &cluster, &format!("repair --yes {source}"));
    assert_eq!(count(&cluster, "late"), 5);
    // There was no data to replace.
    assert!(!text.contains("choice:"), "{text}");
}
