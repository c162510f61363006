//! Comparisons of real copies whose revisions mislead, and what plans count. etcd itself says which
//! keys are left.

use std::fs;

use crate::data::{count, deployed, ends_with, file, put, start_empty};
use crate::local_cluster::LocalCluster;

const OVER_LIVE: &str = "--override restore-over-live --reason test";

/// Overwrites one key, and removes the history. Defragmenting writes everything to the disks.
fn churn(cluster: &LocalCluster, times: usize) {
    (0..times).for_each(|_| put(cluster, "heartbeat", 1));
    let answer = cluster.etcdctl(&["get", "heartbeat0", "-w", "json"]);
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    cluster.etcdctl(&["compact", "--physical", &answer["header"]["revision"].to_string()]);
    cluster.etcdctl(&["defrag"]);
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in: {text}");
}

#[runbook_test::needs(server)]
#[test]
fn keys_show_the_history_after_a_compaction() {
    for is_emptied in [false, true] {
        let cluster = deployed(1, "");
        put(&cluster, "old", 3);
        churn(&cluster, 2);
        ends_with(0, &cluster, "exec backup");
        if is_emptied {
            start_empty(&cluster, &[1]);
        }
        churn(&cluster, 15);
        cluster.kill(1);
        fs::remove_dir_all(file(&cluster, 1, "wal")).unwrap();
        if is_emptied {
            assert_has(&ends_with(3, &cluster, "repair --yes"), "1 key differed at revision");
        } else {
            ends_with(0, &cluster, "repair --yes");
            assert_eq!(count(&cluster, "old"), 3);
        }
    }
}

/// Only the directory has the last write, and only the stopped member has the right first value.
#[runbook_test::needs(server)]
#[test]
fn a_found_directory_with_a_wrong_old_value_needs_a_person() {
    for (value, code) in [("WRONG VALUE", 3), ("RIGHT VALUE", 0)] {
        let cluster = deployed(3, "");
        cluster.etcdctl(&["put", "first", "RIGHT VALUE"]);
        put(&cluster, "later", 12);
        cluster.etcdctl(&["defrag", "--cluster"]);
        cluster.kill(2);
        put(&cluster, "last", 1);
        cluster.kill(1);
        cluster.kill(3);
        fs::remove_dir_all(file(&cluster, 3, "")).unwrap();
        let database = file(&cluster, 1, "snap/db");
        let mut bytes = fs::read(&database).unwrap();
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(b"RIGHT VALUE") {
                bytes[at..at + value.len()].copy_from_slice(value.as_bytes());
            }
        }
        fs::write(database, bytes).unwrap();
        let host = cluster.sandbox.path().join("e1");
        fs::rename(host.join("data"), host.join("data.bak")).unwrap();
        let text = ends_with(code, &cluster, "repair --yes");
        if code == 0 {
            assert_eq!(count(&cluster, "last"), 1);
            assert_has(&cluster.etcdctl(&["get", "first"]), "RIGHT VALUE");
        } else {
            assert_has(&text, "their keys have the hashes");
        }
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_plan_counts_the_keys_of_a_cluster_behind_its_backup() {
    let cluster = deployed(1, "");
    put(&cluster, "old", 9);
    ends_with(0, &cluster, "exec backup");
    start_empty(&cluster, &[1]);
    put(&cluster, "new", 2);
    assert_has(&ends_with(0, &cluster, &format!("plan restore {OVER_LIVE}")), "Loses 2 new keys");
    cluster.etcdctl(&["defrag"]);
    cluster.kill(1);
    assert_has(&ends_with(0, &cluster, "plan restore"), "Loses 2 new keys");
}

#[runbook_test::needs(server)]
#[test]
fn a_restore_names_a_newer_backup_and_is_not_asked_about_it_again() {
    let cluster = deployed(1, "");
    put(&cluster, "old", 2);
    ends_with(0, &cluster, "exec backup -e to=old.db");
    put(&cluster, "new", 4);
    ends_with(0, &cluster, "exec backup");
    cluster.kill(1);
    fs::remove_dir_all(file(&cluster, 1, "")).unwrap();
    let text = ends_with(0, &cluster, "exec restore -e snapshot=old.db --yes");
    assert_has(&text, "Loses compared with the backup 20");
    assert_has(&text, ": 4 new keys");
    cluster.kill(1);
    ends_with(0, &cluster, "exec recover-majority --yes");
    assert_eq!((count(&cluster, "old"), count(&cluster, "new")), (2, 0));
}

#[runbook_test::needs(server)]
#[test]
fn a_restore_names_the_last_backup_of_each_newer_timeline() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup -e to=old.db");
    put(&cluster, "first", 2);
    ends_with(0, &cluster, "exec backup");
    start_empty(&cluster, &[1]);
    put(&cluster, "second", 9);
    ends_with(2, &cluster, "exec backup");
    let text = ends_with(0, &cluster, &format!("plan restore -e snapshot=old.db {OVER_LIVE}"));
    assert_has(&text, "Loses 9 new keys");
    assert_has(&text, ": 2 new keys");
}

#[runbook_test::needs(server)]
#[test]
fn users_and_authentication_are_data() {
    let cluster = deployed(1, "");
    put(&cluster, "old", 2);
    cluster.etcdctl(&["user", "add", "root:example"]);
    cluster.etcdctl(&["user", "grant-role", "root", "root"]);
    ends_with(0, &cluster, "exec backup");
    cluster.etcdctl(&["user", "add", "alice:example"]);
    cluster.etcdctl(&["defrag"]);
    let text = ends_with(0, &cluster, &format!("plan restore {OVER_LIVE}"));
    assert_has(&text, "Loses 1 user (alice); any write after this plan");
    cluster.etcdctl(&["auth", "enable"]);
    cluster.kill(1);
    let text = ends_with(3, &cluster, "exec restore --yes");
    assert_has(&text, "the run turns authentication off");
    assert!(cluster.pid(1).is_none());
    let text = ends_with(0, &cluster, "plan restore --override discard-data --reason test");
    assert_has(&text, "with 2 keys; turns authentication off");
    assert_has(&text, "This turns authentication off.");
}

#[runbook_test::needs(server)]
#[test]
fn status_of_a_healthy_cluster_fetches_no_database() {
    let cluster = deployed(3, "");
    cluster.put_random_megabytes(8);
    // What the members have written, also to sockets.
    let megabytes_sent_for = |line| {
        let written = || -> u64 {
            let of_member = |n| {
                let io = fs::read_to_string(format!("/proc/{}/io", cluster.pid(n).unwrap()));
                let io = io.unwrap();
                let bytes = io.lines().find_map(|line| line.strip_prefix("wchar: "));
                bytes.unwrap().parse::<u64>().unwrap()
            };
            (1..=3).map(of_member).sum()
        };
        let before = written();
        ends_with(0, &cluster, line);
        (written() - before) / 1_000_000
    };
    // This also gives the members time to write the values to their disks.
    assert!(megabytes_sent_for("exec backup") >= 8);
    assert_eq!(megabytes_sent_for("status"), 0);
}

#[runbook_test::needs(server)]
#[test]
fn a_plan_that_removes_a_stopped_members_database_names_the_risk() {
    let cluster = deployed(1, "");
    put(&cluster, "old", 1);
    cluster.kill(1);
    let runbook = format!(
        r#"runbook clean {{
  about "Frees space."
  edition 1
  target hosts = group(etcd)
  step "Clean" on hosts {{
    file "{}" absent
  }}
  on failure {{ pause }}
}}"#,
        file(&cluster, 1, "snap/db").display()
    );
    fs::write(cluster.sandbox.path().join("clean.etcdrb"), runbook).unwrap();
    assert_has(
        &ends_with(0, &cluster, "plan clean.etcdrb"),
        "Loses possibly keys: a database or log of etcd is changed in step 1",
    );
}
