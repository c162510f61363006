//! Restores of real members, from snapshots that are unusual or aren't theirs.

use std::fs;
use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;

const OVER_LIVE: [&str; 4] = ["--override", "restore-over-live", "--reason", "test"];

/// The arguments for a quiet run of a shipped runbook.
fn exec<'a>(runbook: &'a str, inventory: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&["exec", runbook, "-i", inventory, "--yes", "-q"], more].concat()
}

fn value(cluster: &LocalCluster, key: &str) -> String {
    cluster.etcdctl(&["get", key, "--print-value-only"]).trim_end().to_owned()
}

/// Adds a line to the variables of an inventory.
fn set(cluster: &LocalCluster, inventory: &str, line: &str) {
    let text = fs::read_to_string(cluster.sandbox.path().join(inventory)).unwrap();
    cluster.sandbox.write(inventory, format!("{text}{line}\n").as_bytes());
}

/// Runs etcdctl on the first member of a cluster without TLS. Returns whether it succeeded.
fn plain_etcdctl(cluster: &LocalCluster, words: &[&str]) -> bool {
    let mut command = pinned_etcd::etcdctl();
    command.arg(format!("--endpoints=127.0.0.1:{}", cluster.ports[0].0));
    command.args(words).output().unwrap().status.success()
}

#[runbook_test::needs(server)]
#[test]
fn takes_no_backup_of_another_cluster_with_the_same_addresses() {
    let cluster = LocalCluster::new(2, 1);
    cluster.write_inventory("staging.inv", &[2], "");
    let text = fs::read_to_string(cluster.sandbox.path().join("staging.inv")).unwrap();
    let same_address = text.replace("etcd2 ", "etcd2 ansible_host=etcd1 ");
    cluster.sandbox.write("staging.inv", same_address.as_bytes());
    cluster.succeeds(&exec("deploy", "staging.inv", &[]));
    cluster.succeeds(&exec("backup", "staging.inv", &[]));
    cluster.etcdctl(&["put", "key", "prod"]);
    let restore = exec("restore", "1.inv", &OVER_LIVE);
    cluster.assert_refuses(
        3,
        &restore,
        &["is a backup of another cluster", "staging.inv", "other-cluster"],
    );
    let of_both = exec("backup", "2.inv", &[]);
    cluster.assert_refuses(3, &of_both, &["the members belong to different clusters"]);

    cluster.succeeds(&exec("backup", "staging.inv", &["-e", "to=staging.db"]));
    let of_file = [&restore[..], &["-e", "snapshot=staging.db"]].concat();
    cluster.assert_refuses(3, &of_file, &["is a backup of another cluster"]);

    cluster.succeeds(&exec("backup", "1.inv", &[]));
    cluster.succeeds(&exec("backup", "staging.inv", &[]));
    cluster.succeeds(&restore);
    assert_eq!(value(&cluster, "key"), "prod");

    // The cluster has a new id by now, and then loses all that it had.
    cluster.kill(1);
    fs::remove_dir_all(cluster.sandbox.path().join("e1/data")).unwrap();
    fs::remove_file(cluster.sandbox.path().join("e1/data.runbook.json")).unwrap();
    cluster.succeeds(&exec("restore", "1.inv", &[]));
    assert_eq!(value(&cluster, "key"), "prod");
}

#[runbook_test::needs(server)]
#[test]
fn blank_hosts_without_backups_take_a_file_of_any_cluster() {
    let cluster = LocalCluster::new(2, 1);
    cluster.etcdctl(&["put", "key", "prod"]);
    cluster.succeeds(&exec("backup", "1.inv", &["-e", "to=prod.db"]));
    cluster.kill(1);
    cluster.write_inventory("drill.inv", &[2], "");
    cluster.succeeds(&exec("restore", "drill.inv", &["-e", "snapshot=prod.db"]));
}

#[runbook_test::needs(server)]
#[test]
fn deploy_starts_no_empty_cluster_beside_its_backups() {
    let cluster = LocalCluster::new(1, 1);
    cluster.etcdctl(&["put", "key", "saved"]);
    cluster.succeeds(&exec("backup", "1.inv", &[]));
    let lose_data = || {
        cluster.kill(1);
        fs::remove_dir_all(cluster.sandbox.path().join("e1/data/member")).unwrap();
    };
    let answer = |line| {
        let words = ["exec", "deploy", "-i", "1.inv"];
        let mut terminal = cluster.sandbox.on_terminal(&[], &words);
        terminal.wait_for("Continue anyway");
        terminal.type_line(line);
        if line == "y" {
            terminal.wait_for("Run deploy");
            terminal.type_line("y");
        }
        terminal.wait().0
    };

    lose_data();
    let refused = cluster.sandbox.runbook(&exec("deploy", "1.inv", &[]));
    refused.assert_stderr(3, &["no-backups", "exec restore", "--override discard-data"]);
    assert_eq!(answer("no"), 3);
    assert!(!cluster.sandbox.path().join("e1/data/member").exists());

    assert_eq!(answer("y"), 0);
    assert_eq!(value(&cluster, "key"), "");
    lose_data();
    cluster.succeeds(&exec("restore", "1.inv", &[]));
    assert_eq!(value(&cluster, "key"), "saved");
}

#[runbook_test::needs(server, etcd_3_4)]
#[test]
fn bumps_the_revision_for_an_etcd_that_cannot() {
    let variables = "etcd_scheme=http\netcd_install=archive\netcd_archive=archives\n";
    let cluster = LocalCluster::prepare(2, variables);
    crate::versions::fill(&cluster.sandbox.path().join("archives"), &["3.4.23"]);
    cluster.succeeds(&exec("deploy", "2.inv", &[]));
    assert!(plain_etcdctl(&cluster, &["put", "key", "saved"]));
    cluster.succeeds(&exec("backup", "2.inv", &[]));

    let revision = || {
        let mut get = pinned_etcd::etcdctl();
        get.arg(format!("--endpoints=127.0.0.1:{}", cluster.ports[0].0));
        let output = get.args(["get", "key", "-w", "json"]).output().unwrap();
        let answer: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(answer["count"], 1);
        answer["header"]["revision"].as_i64().unwrap()
    };
    for is_recovery in [false, true] {
        assert!((0..9).all(|_| plain_etcdctl(&cluster, &["put", "later", "value"])));
        let seen = revision();
        if is_recovery {
            cluster.kill(2);
            wait_for_no_quorum(&cluster, "2.inv");
            cluster.succeeds(&exec("recover-majority", "2.inv", &[]));
        } else {
            cluster.succeeds(&exec("restore", "2.inv", &OVER_LIVE));
        }
        assert!(revision() > seen + 500_000_000);
        // A client that asks for its old revision learns that it has to list again.
        assert!(!plain_etcdctl(&cluster, &["get", "key", &format!("--rev={seen}")]));
    }
}

#[runbook_test::needs(server)]
#[test]
fn restores_the_same_snapshot_again_only_on_request() {
    let cluster = LocalCluster::new(2, 1);
    cluster.succeeds(&exec("scale-up", "2.inv", &[]));
    cluster.etcdctl(&["put", "key", "saved"]);
    cluster.succeeds(&exec("backup", "2.inv", &[]));
    let restore = exec("restore", "2.inv", &OVER_LIVE);
    cluster.succeeds(&restore);
    cluster.sandbox.runbook(&restore).assert_stderr(0, &["Nothing to do", "`-e again=true`"]);
    cluster.etcdctl(&["put", "key", "later"]);
    cluster.assert_refuses(
        3,
        &restore,
        &["already restored from this snapshot by run 2", "-e again=true"],
    );
    let unforced = cluster.sandbox.runbook(&exec("restore", "2.inv", &[]));
    unforced.assert_stderr(3, &["already restored from this snapshot", "-e again=true"]);
    assert_eq!(value(&cluster, "key"), "later");
    let again = cluster.sandbox.runbook(&[&restore[..], &["-e", "again=true"]].concat());
    again.assert_stderr(0, &[]);
    assert_eq!(value(&cluster, "key"), "saved");
}

#[runbook_test::needs(server)]
#[test]
fn recovers_a_single_member_from_a_join_that_never_finished() {
    let cluster = LocalCluster::new(2, 1);
    cluster.etcdctl(&["put", "key", "kept"]);
    let url = format!("--peer-urls=https://127.0.0.1:{}", cluster.ports[1].1);
    cluster.etcdctl(&["member", "add", "etcd2", &url]);
    wait_for_no_quorum(&cluster, "1.inv");
    let attested = ["--override", "attested-dead", "--reason", "never started"];
    cluster.succeeds(&exec("recover-majority", "1.inv", &attested));
    assert_eq!(value(&cluster, "key"), "kept");
    assert_eq!(cluster.voters(), ["etcd1"]);
}

/// For a cluster of two. Its leader steps down only after an election timeout without answers.
fn wait_for_no_quorum(cluster: &LocalCluster, inventory: &str) {
    let plans =
        || cluster.sandbox.runbook(&exec("recover-majority", inventory, &["--dry-run", "-v"]));
    let lost = (0..300).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(200));
        plans().stdout.contains("0 of 2 members healthy")
    });
    assert!(lost, "{}", plans().stdout);
}

#[runbook_test::needs(server)]
#[test]
fn clears_the_alarm_of_a_full_snapshot_once_the_quota_is_large_enough() {
    let cluster = LocalCluster::prepare(2, "etcd_scheme=http\netcd_quota_bytes=1MiB\n");
    cluster.succeeds(&exec("deploy", "1.inv", &[]));
    cluster.succeeds(&exec("scale-up", "2.inv", &[]));
    let large = "v".repeat(100_000);
    // A write may also fail because of an election, long before the database is full.
    let is_full = |n| {
        let put = pinned_etcd::etcdctl()
            .arg(format!("--endpoints=127.0.0.1:{}", cluster.ports[0].0))
            .args(["put", &format!("key{n}"), &large])
            .output();
        String::from_utf8_lossy(&put.unwrap().stderr).contains("database space exceeded")
    };
    assert!((0..100).any(is_full));
    cluster.succeeds(&exec("backup", "2.inv", &[]));
    cluster.kill(2);
    wait_for_no_quorum(&cluster, "2.inv");
    // The members' files differ in size, and the one that didn't raise the alarm may still fit 1 MiB.
    set(&cluster, "2.inv", "etcd_quota_bytes=512KiB");
    let runs = [exec("recover-majority", "2.inv", &[]), exec("restore", "2.inv", &OVER_LIVE)];
    for run in &runs {
        cluster
            .sandbox
            .runbook(run)
            .assert_stderr(3, &["would refuse writes", "`etcd_quota_bytes="]);
    }
    set(&cluster, "2.inv", "etcd_quota_bytes=16MiB");
    for run in &runs {
        // The second run restores the snapshot that the first one took, with its alarm.
        let again: &[&str] = if run[1] == "restore" { &["-e", "again=true"] } else { &[] };
        cluster.succeeds(&[run, again].concat());
        assert!(plain_etcdctl(&cluster, &["put", "after", &large]));
    }
}

#[runbook_test::needs(server)]
#[test]
fn refuses_a_password_that_the_snapshot_does_not_have() {
    let cluster = LocalCluster::prepare(1, "etcd_scheme=http\n");
    cluster.succeeds(&exec("deploy", "1.inv", &[]));
    for words in [
        &["user", "add", "root:old"][..],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
    ] {
        assert!(plain_etcdctl(&cluster, words));
    }
    let run = |user: &[(&str, &str)], runbook| {
        cluster.sandbox.runbook_with(user, &exec(runbook, "1.inv", &[]))
    };
    let old = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "old")];
    let new = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "new")];
    run(&old, "backup").assert_stderr(0, &[]);
    cluster.kill(1);
    run(&[], "restore").assert_stderr(3, &["the control node has no password"]);
    run(&new, "restore").assert_stderr(3, &["`root` had another password"]);
    run(&old, "restore").assert_stderr(0, &[]);
    assert!(plain_etcdctl(&cluster, &["--user=root:old", "put", "key", "value"]));
}

#[runbook_test::needs(server)]
#[test]
fn says_that_no_snapshot_holds_v2_keys() {
    // The second count saves the v2 store to a file after a few writes, which is searched before the log.
    for count in [100_000, 2] {
        let extra = |v2| {
            format!(r#"etcd_extra={{"ETCD_ENABLE_V2": "{v2}", "ETCD_SNAPSHOT_COUNT": "{count}"}}"#)
        };
        let cluster = LocalCluster::prepare(1, &format!("etcd_scheme=http\n{}\n", extra(true)));
        cluster.succeeds(&exec("deploy", "1.inv", &[]));
        let run = |runbook, more: &[&str]| cluster.sandbox.runbook(&exec(runbook, "1.inv", more));
        run("backup", &[]).assert_stderr(0, &["`enable-v2` is set on etcd1"]);
        let url = format!("http://127.0.0.1:{}/v2/keys/service/leader", cluster.ports[0].0);
        let put = Command::new("curl")
            .args(["--noproxy", "*", "-sf", "-XPUT", "-d", "value=1", &url])
            .output();
        assert!(put.unwrap().status.success());
        assert!((0..4).all(|_| plain_etcdctl(&cluster, &["put", "key", "value"])));

        // The keys stay when the API is turned off.
        cluster.kill(1);
        set(&cluster, "1.inv", &extra(false));
        let found = "keys were written to the v2 store on etcd1";
        let config = cluster.sandbox.path().join("e1/etcd.conf");
        let text = fs::read_to_string(&config).unwrap();
        fs::write(&config, text.replace("V2=true", "V2=false")).unwrap();
        crate::incidents::start(&cluster, 1);
        assert!((0..20).any(|_| plain_etcdctl(&cluster, &["get", "key"])));
        run("backup", &[]).assert_stderr(0, &[found]);
        let of_snapshot = "the cluster had keys in its v2 store when the snapshot was taken";
        run("restore", &OVER_LIVE).assert_stderr(3, &["v2-keys-kept", "discard-data"]);
        let discard = [&OVER_LIVE[..], &["--override", "discard-data"]].concat();
        run("restore", &discard).assert_stderr(0, &[of_snapshot]);
        let after = run("backup", &[]);
        // These two names are random, and may contain any two characters.
        let dir = cluster.sandbox.path().to_str().unwrap();
        let text = after.stderr.replace(dir, "").replace(&cluster.name(), "");
        assert!(!text.contains("v2"), "{text}");
    }
}
