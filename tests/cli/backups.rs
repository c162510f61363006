//! Backups of real members: saved, listed, restored and removed without naming files.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::data::{deployed, ends_with, file, put};
use crate::incidents::start;
use crate::local_cluster::LocalCluster;
use crate::support::{CommandOutput, Sandbox};

/// A running cluster of three.
fn cluster(variables: &str) -> LocalCluster {
    let cluster = LocalCluster::prepare(3, variables);
    cluster.succeeds(&["exec", "deploy", "-i", "3.inv", "--yes"]);
    cluster
}

/// Kills two of three members, removes their data, and waits until the third has no leader.
pub fn lose_majority(cluster: &LocalCluster) {
    for n in 2..=3 {
        cluster.kill(n);
        fs::remove_dir_all(cluster.sandbox.path().join(format!("e{n}/data"))).unwrap();
    }
    let status = || cluster.sandbox.runbook(&["status", "-i", "3.inv"]).stdout;
    let deadline = Instant::now() + Duration::from_secs(20);
    while !status().contains("no leader") {
        assert!(Instant::now() < deadline, "{}", status());
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn value(cluster: &LocalCluster, key: &str) -> String {
    let value = cluster.etcdctl(&["get", key, "--print-value-only"]);
    value.trim().to_owned()
}

fn metric(cluster: &LocalCluster, name: &str) -> Option<i64> {
    let metrics = cluster.succeeds(&["status", "-i", "3.inv", "--format", "prometheus"]);
    let start = format!("runbook_etcd_{name}{{");
    let line = metrics.stdout.lines().find(|line| line.starts_with(&start))?;
    line.rsplit_once(' ')?.1.parse().ok()
}

/// The names of all backups, the newest first.
pub fn ids(cluster: &LocalCluster) -> Vec<String> {
    let listed = cluster.succeeds(&["backups", "-i", "3.inv", "--format", "json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed.stdout).unwrap();
    let backups = listed["backups"].as_array().unwrap().iter();
    backups.map(|b| b["id"].as_str().unwrap().to_owned()).collect()
}

/// The store's directories and files, with their content.
fn stored(cluster: &LocalCluster) -> Vec<(String, Vec<u8>)> {
    let files = cluster.sandbox.tree_where(|path| path.contains("/backups/"));
    files.into_iter().collect()
}

/// The store of [`cluster`], if the inventory doesn't name one.
pub fn default_store(cluster: &LocalCluster) -> PathBuf {
    let dir = fs::read_dir(cluster.sandbox.path().join("backups")).unwrap();
    dir.map(|entry| entry.unwrap().path()).next().unwrap()
}

#[runbook_test::needs(server)]
#[test]
fn restores_the_latest_backup() {
    let cluster = cluster("");
    let restore = ["exec", "restore.etcdrb", "-i", "3.inv"];
    let none = cluster.sandbox.runbook(&restore);
    none.assert_stderr(10, &["there is no backup in", "`backup.etcdrb` takes one"]);
    assert!(!none.stderr.contains("has no value"), "{}", none.stderr);

    cluster.etcdctl(&["put", "key", "first"]);
    cluster.succeeds(&["exec", "backup.etcdrb", "-i", "3.inv"]);
    cluster.etcdctl(&["put", "key", "second"]);
    // Other runbooks save theirs in the same place.
    cluster.succeeds(&["exec", "maintain.etcdrb", "-i", "3.inv"]);
    let ids = ids(&cluster);
    assert_eq!(ids.len(), 2);
    let list = || cluster.succeeds(&["backups", "-i", "3.inv"]).stdout;
    assert!(list().contains("none of these was rehearsed from this control node"));
    assert_eq!(metric(&cluster, "backup_proven_timestamp_seconds"), Some(0));
    cluster.succeeds(&["rehearse", "restore.etcdrb", "-i", "3.inv"]);
    assert!(metric(&cluster, "backup_proven_timestamp_seconds") > Some(1_700_000_000));
    assert!(metric(&cluster, "restore_estimate_seconds") > Some(0));
    let listed = list();
    let proof = format!("last proven restore: {}, ", ids[0]);
    assert!(listed.contains(&proof), "{listed}");
    assert!(listed.contains("its rehearsed steps take"), "{listed}");
    cluster.etcdctl(&["put", "key", "lost"]);
    cluster.etcdctl(&["put", "key", "lost, too"]);
    lose_majority(&cluster);

    let plan = cluster.succeeds(&[&restore[..], &["-C", "-v"]].concat()).stdout;
    let plan = plan.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(plan.contains(&format!("{}/snapshot.db.zst (default)", ids[0])), "{plan}");
    assert!(plan.contains(" old, with "), "{plan}");
    assert!(plan.contains("revisions are lost"), "{plan}");

    // A saved plan restores what was reviewed, not a later backup.
    cluster.succeeds(&["plan", "restore.etcdrb", "-i", "3.inv", "-o", "restore.plan"]);
    let leaderless = cluster.sandbox.runbook(&["exec", "backup.etcdrb", "-i", "3.inv"]);
    assert_eq!(leaderless.code, 2, "{}", leaderless.stdout);
    let quiet = cluster.succeeds(&["exec", "restore.plan", "--yes", "-q"]);
    quiet.assert_stderr(0, &["using ", &ids[0], "to the backup of ", "revisions are lost"]);
    assert_eq!(value(&cluster, "key"), "second");

    lose_majority(&cluster);
    cluster.succeeds(&[&restore[..], &["--yes"]].concat());
    assert_eq!(value(&cluster, "key"), "lost, too");
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "recovers_a_restored_cluster, a_held_snapshot_is_encrypted_and_moved_by_the_next_backup"
    )
)]
#[test]
fn recovers_the_majority_without_naming_a_file() {
    let cluster = cluster("");
    cluster.etcdctl(&["put", "key", "kept"]);
    lose_majority(&cluster);
    cluster.succeeds(&["exec", "recover-majority.etcdrb", "-i", "3.inv", "--yes"]);
    assert_eq!(value(&cluster, "key"), "kept");
    assert_eq!(cluster.voters().len(), 3);
    assert_eq!(ids(&cluster).len(), 1);
}

/// In a directory, every file is read as an inventory.
#[runbook_test::needs(server)]
#[test]
fn keeps_backups_out_of_inventory_directories() {
    let cluster = cluster("");
    let root = cluster.sandbox.path();
    fs::create_dir(root.join("prod")).unwrap();
    let inventory = fs::read_to_string(root.join("3.inv")).unwrap();
    // Relative paths start at the directory.
    let inventory = inventory.replace("=e", "=../e").replace("=../etcd", "=etcd");
    let inventory = inventory.replace("pki_dir=pki", "pki_dir=../pki");
    cluster.sandbox.write("prod/hosts.ini", inventory.as_bytes());
    for _ in 0..2 {
        cluster.succeeds(&["exec", "backup.etcdrb", "-i", "prod"]);
    }
    assert_eq!(ids(&cluster).len(), 2);

    let inside = format!("{inventory}backup_store=backups\n");
    cluster.sandbox.write("prod/hosts.ini", inside.as_bytes());
    let refused = cluster.sandbox.runbook(&["exec", "backup.etcdrb", "-i", "prod"]);
    refused.assert_stderr(10, &["is read as an inventory", "choose a directory outside"]);
}

/// The commands in the guide, in its order.
#[runbook_test::needs(server)]
#[test]
fn commands_in_the_guide_work() {
    let cluster = cluster("backup_keep=all 24h, hourly 2d, daily 14d, weekly 8w, monthly 12m\n");
    cluster.succeeds(&["exec", "backup.etcdrb", "-i", "3.inv"]);
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/backup.md");
    let guide = fs::read_to_string(guide).unwrap();
    let commands = guide.lines().filter_map(|line| {
        let command = line.strip_prefix("    runbook ")?.split('#').next()?;
        let is_about_backups = ["backups", "snapshot"].iter().any(|w| command.starts_with(w));
        is_about_backups.then(|| command.replace("prod.inv", "3.inv"))
    });
    let commands: Vec<String> = commands.collect();
    assert_eq!(commands.len(), 3, "{commands:?}");
    for command in commands {
        cluster.succeeds(&command.split_whitespace().collect::<Vec<_>>());
    }
    assert_eq!(ids(&cluster).len(), 1);
}

#[runbook_test::needs(server)]
#[test]
fn reports_damaged_backups() {
    let cluster = cluster("");
    let backup = ["exec", "backup.etcdrb", "-i", "3.inv"];
    cluster.succeeds(&backup);
    cluster.etcdctl(&["put", "key", "second"]);
    cluster.succeeds(&backup);
    let ids = ids(&cluster);
    let file = default_store(&cluster).join(&ids[0]).join("snapshot.db.zst");
    let mut bytes = fs::read(&file).unwrap();
    bytes[100] ^= 1;
    fs::write(&file, bytes).unwrap();
    let before = stored(&cluster);

    let verify = cluster.sandbox.runbook(&["backups", "verify", "--all", "-i", "3.inv"]);
    assert_eq!(verify.code, 10, "{}", verify.stderr);
    assert!(verify.stdout.contains(&format!("{}: valid", ids[1])));
    assert!(verify.stdout.contains(&format!("{}: DAMAGED", ids[0])));
    let latest = cluster.sandbox.runbook(&["backups", "verify", "-i", "3.inv"]);
    assert_eq!((latest.code, latest.stdout), (10, verify.stdout));
    lose_majority(&cluster);
    let plan = cluster.succeeds(&["exec", "restore.etcdrb", "-i", "3.inv", "-C"]).stdout;
    assert!(plan.contains("a newer backup can't be used"), "{plan}");
    assert!(plan.contains(&format!("{}/snapshot.db.zst", ids[1])), "{plan}");
    let by_name = format!("snapshot={}", ids[0]);
    cluster
        .sandbox
        .runbook(&["exec", "restore.etcdrb", "-i", "3.inv", "-e", &by_name])
        .assert_stderr(10, &["can be restored", "has changed since it was stored"]);
    assert_eq!(stored(&cluster), before);
}

#[runbook_test::needs(server)]
#[test]
fn leaves_a_store_alone_that_cannot_be_used() {
    let cluster = cluster("");
    let backup = ["exec", "backup.etcdrb", "-i", "3.inv"];
    cluster.succeeds(&backup);
    let before = stored(&cluster);

    // Another cluster's store.
    let root = cluster.sandbox.path();
    let inventory = fs::read_to_string(root.join("3.inv")).unwrap();
    let store = default_store(&cluster);
    let other = inventory.replace("etcd_cluster=", "etcd_cluster=other-");
    let other = format!("{other}backup_store={}\n", store.display());
    cluster.sandbox.write("other.inv", other.as_bytes());
    for command in [
        &["exec", "backup.etcdrb", "-i", "other.inv"][..],
        &["exec", "restore.etcdrb", "-i", "other.inv", "--yes"],
        &["backups", "-i", "other.inv"],
    ] {
        let refused = cluster.sandbox.runbook(command);
        refused.assert_stderr(10, &["has backups of another cluster", "set `backup_store`"]);
    }

    // A file system that isn't mounted.
    let missing = format!("{inventory}backup_store=mnt/backups\n");
    cluster.sandbox.write("missing.inv", missing.as_bytes());
    let refused = cluster.sandbox.runbook(&["exec", "backup.etcdrb", "-i", "missing.inv"]);
    refused.assert_stderr(10, &["there is no backup store", "mnt/backups"]);
    assert!(!root.join("mnt").exists());
    assert_eq!(stored(&cluster), before);

    // Files can't grow beyond half a megabyte, as on a full disk.
    for n in 0..8 {
        cluster.etcdctl(&["put", &format!("big{n}"), &"x".repeat(100_000)]);
    }
    let full = backup_with_small_files(&cluster);
    full.assert_stderr(2, &["cannot write", "File too large"]);
    let (note, others): (Vec<_>, Vec<_>) =
        stored(&cluster).into_iter().partition(|(path, _)| path.contains("/.failed-"));
    assert!(!note.is_empty());
    assert_eq!(others, before);
    // The next scheduled one needs no one's help.
    cluster.succeeds(&backup);
}

fn backup_with_small_files(cluster: &LocalCluster) -> CommandOutput {
    let script = format!(
        "trap '' XFSZ; ulimit -f 1024; exec {} exec backup.etcdrb -i 3.inv",
        env!("CARGO_BIN_EXE_runbook")
    );
    let root = cluster.sandbox.path();
    let output = crate::environment::isolated("/bin/sh")
        .args(["-c", &script])
        .current_dir(root)
        .env("PATH", crate::support::PATH)
        .env("HOME", root)
        .env("RUNBOOK_STATE_DIR", root.join("state"))
        .output()
        .unwrap();
    CommandOutput {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

#[runbook_test::needs(server)]
#[test]
fn status_reports_old_failed_and_missing_backups() {
    let cluster = cluster("backup_store=store\n");
    let store = cluster.sandbox.path().join("store");
    fs::create_dir(&store).unwrap();
    let status = || cluster.succeeds(&["status", "-i", "3.inv"]).stdout;
    assert!(
        status()
            .ends_with("there is no backup\n  `runbook exec backup.etcdrb -i 3.inv` takes one\n")
    );
    assert_eq!(metric(&cluster, "backup_timestamp_seconds"), Some(0));

    // Refused before it has a journal.
    fs::remove_dir(&store).unwrap();
    let refused = cluster.sandbox.runbook(&["exec", "backup.etcdrb", "-i", "3.inv"]);
    refused.assert_stderr(10, &["there is no backup store"]);
    assert!(status().contains("the last attempt to take a backup failed"));
    assert_eq!(metric(&cluster, "backup_failed"), Some(1));
    assert!(status().contains("the backups can't be read: there is no backup store"));
    assert_eq!(metric(&cluster, "backup_store_readable"), Some(0));
    fs::create_dir(&store).unwrap();

    cluster.succeeds(&["exec", "backup.etcdrb", "-i", "3.inv"]);
    let shown = status();
    assert!(shown.contains("The latest backup is "), "{shown}");
    assert_eq!(shown.matches("backup").count(), 1, "{shown}");
    assert_eq!(metric(&cluster, "backup_failed"), Some(0));
    assert!(metric(&cluster, "backup_timestamp_seconds") > Some(1_700_000_000));

    // The same backup, three days and an hour ago.
    let manifest = store.join(&ids(&cluster)[0]).join("manifest.json");
    let mut content: serde_json::Value =
        serde_json::from_slice(&fs::read(&manifest).unwrap()).unwrap();
    let taken: jiff::Timestamp = content["taken_at"].as_str().unwrap().parse().unwrap();
    let old = format!("{:.0}", taken - jiff::SignedDuration::from_hours(73));
    let id = format!("{}-r{}", old.replace(':', "-"), content["revision"]);
    content["taken_at"] = old.into();
    fs::write(&manifest, content.to_string()).unwrap();
    fs::rename(manifest.parent().unwrap(), store.join(id)).unwrap();
    assert!(status().contains("the newest backup is 3 days old"));
}

#[runbook_test::needs(server)]
#[test]
fn status_reports_the_failed_backup_of_another_user() {
    let cluster = LocalCluster::new(1, 1);
    let run_as = |user: &str, words: &[&str]| {
        let state = cluster.sandbox.path().join(user);
        let environment = [("RUNBOOK_STATE_DIR", state.to_str().unwrap())];
        cluster.sandbox.runbook_with(&environment, &[words, &["-i", "1.inv"]].concat())
    };
    let failed = || {
        ["first", "second", "third"].map(|user| {
            let metrics = run_as(user, &["status", "--format", "prometheus"]).stdout;
            let line = metrics.lines().find(|line| line.starts_with("runbook_etcd_backup_failed"));
            line.map(|line| line.ends_with(" 1"))
        })
    };
    assert_eq!(run_as("first", &["backup"]).code, 0);
    assert_eq!(failed(), [Some(false), None, None]);
    cluster.kill(1);
    assert_ne!(run_as("second", &["backup"]).code, 0);
    assert_eq!(failed(), [Some(true); 3]);
    cluster.succeeds(&["exec", "start", "-i", "1.inv", "--yes"]);
    assert_eq!(run_as("second", &["backup"]).code, 0);
    assert_eq!(failed()[1..], [Some(false), None]);
}

/// Changes one byte of a value in a member's database, as a disk may.
fn corrupt(cluster: &LocalCluster, n: usize) {
    // A killed member would apply the last entries of its WAL again.
    std::thread::sleep(Duration::from_secs(1));
    cluster.kill(n);
    let path = file(cluster, n, "snap/db");
    let mut database = fs::read(&path).unwrap();
    while let Some(at) = database.windows(12).position(|it| it == b"balance-1000") {
        database[at + 8] = b'9';
    }
    fs::write(path, database).unwrap();
    start(cluster, n);
    put(cluster, "later", 1);
}

/// Whatever the exit code.
fn status_text(cluster: &LocalCluster, format: &str) -> String {
    let inventory = format!("{}.inv", cluster.ports.len());
    let words = ["status", "-i", &inventory, "--format", format];
    let text = cluster.sandbox.runbook(&words).stdout;
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn has_failed_backup(cluster: &LocalCluster) -> bool {
    let metrics = status_text(cluster, "prometheus");
    let (_, rest) = metrics.split_once("runbook_etcd_backup_failed{").unwrap();
    rest.split_once("} ").unwrap().1.starts_with('1')
}

#[runbook_test::needs(server)]
#[test]
fn status_reports_a_newest_backup_that_is_empty() {
    let cluster = deployed(1, "");
    ends_with(0, &cluster, "exec backup");
    let mut entries = fs::read_dir(default_store(&cluster)).unwrap().flatten();
    let backup = entries.find(|entry| entry.path().join("manifest.json").exists());
    fs::write(backup.unwrap().path().join("snapshot.db.zst"), "").unwrap();

    let status = status_text(&cluster, "table");
    assert!(status.contains("has 0 bytes instead of"), "{status}");

    put(&cluster, "later", 1);
    ends_with(0, &cluster, "exec backup");
    assert!(!status_text(&cluster, "table").contains("can't be restored"));
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_that_finds_corruption_is_saved_and_fails() {
    let cluster = deployed(1, "backup_keep=daily 1d\n");
    cluster.etcdctl(&["put", "account", "balance-1000"]);
    put(&cluster, "other", 10);
    ends_with(0, &cluster, "exec backup");
    let mut entries = fs::read_dir(default_store(&cluster)).unwrap().flatten();
    let good = entries.find(|entry| entry.path().join("manifest.json").exists());
    let good = good.unwrap().file_name().into_string().unwrap();
    corrupt(&cluster, 1);

    // A safety backup doesn't stop its run, so the next routine backup fails in its place.
    let text = ends_with(0, &cluster, "exec maintain --yes -e reclaim=0B");
    assert!(text.contains("old revisions differ"), "{text}");
    let text = ends_with(2, &cluster, "exec backup --yes");
    assert!(text.contains("was saved, but") && text.contains(&good), "{text}");
    assert!(text.contains("next: runbook status -i 1.inv"), "{text}");
    assert!(has_failed_backup(&cluster));
    let verified = ends_with(0, &cluster, "backups verify --all");
    assert_eq!(verified.matches("valid").count(), 3, "{verified}");

    ends_with(0, &cluster, "exec backup --yes");
    assert!(!has_failed_backup(&cluster));
    let pruned = ends_with(0, &cluster, "backups prune");
    assert!(pruned.contains("stays until a restore"), "{pruned}");
    let status = status_text(&cluster, "table");
    assert!(status.contains(&format!("the last good backup is {good}")), "{status}");

    let restore = format!(
        "exec restore --yes -e snapshot={good} --override restore-over-live --override discard-data --reason test"
    );
    ends_with(0, &cluster, &restore);
    assert_eq!(value(&cluster, "account"), "balance-1000");
    assert!(!ends_with(0, &cluster, "status").contains("last good backup"));
    ends_with(0, &cluster, "exec backup --yes");
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_of_members_that_differ_is_saved_and_fails() {
    let cluster = cluster("");
    cluster.etcdctl(&["put", "account", "balance-1000"]);
    corrupt(&cluster, 3);
    let deadline = Instant::now() + Duration::from_secs(30);
    while !status_text(&cluster, "table").contains("differs") {
        assert!(Instant::now() < deadline, "the member didn't return");
    }
    let text = ends_with(2, &cluster, "exec backup --yes");
    assert!(text.contains("was saved, but the members' data differs"), "{text}");
    assert_eq!(ids(&cluster).len(), 1);
    assert!(has_failed_backup(&cluster));
}

#[test]
fn verifying_no_backup_fails() {
    let sandbox = Sandbox::new();
    sandbox.write("prod.inv", b"[etcd]\none ansible_connection=local\n");
    let output = sandbox.runbook(&["backups", "verify", "--all", "-i", "prod.inv"]);
    output.assert_stderr(10, &["there is no backup"]);
}

#[runbook_test::needs(server)]
#[test]
fn clusters_that_are_given_by_address_get_a_store_each() {
    let clusters = [("first", deployed(1, "")), ("second", deployed(1, ""))];
    let shared = Sandbox::new();
    let runbook = |(host, cluster): &(&str, LocalCluster), command: &[&str]| {
        let dir = cluster.sandbox.path().display();
        let (client, peer) = cluster.ports[0];
        let variables = format!(
            "ansible_connection=local etcd_address=127.0.0.1 etcd_service_manager=process \
             etcd_name=etcd1 etcd_client_port={client} etcd_peer_port={peer} pki_dir={dir}/pki \
             etcd_data_dir={dir}/e1/data etcd_config={dir}/e1/etcd.conf etcd_pki_dir={dir}/e1/pki"
        );
        let hosts = format!("{host},");
        let output = shared.runbook(&[command, &["-i", &hosts, "-e", &variables]].concat());
        output.assert_stderr(0, &[]);
        output.stdout
    };

    for (count, cluster) in [(1, &clusters[0]), (1, &clusters[1]), (2, &clusters[0])] {
        cluster.1.etcdctl(&["put", "key", "value"]);
        runbook(cluster, &["exec", "backup"]);
        let listed = runbook(cluster, &["backups", "--format", "json"]);
        let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
        assert_eq!(listed["backups"].as_array().unwrap().len(), count);
    }
    // The first cluster has the store that all releases use.
    let stored = fs::read_dir(shared.path().join("backups/etcd")).unwrap();
    let is_backup = |entry: &fs::DirEntry| entry.path().join("manifest.json").exists();
    assert_eq!(stored.flatten().filter(is_backup).count(), 2);
}
