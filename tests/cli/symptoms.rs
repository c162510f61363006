//! `status` on members whose data is sound. `tests/lab/scenarios/symptoms` has the faults that need real hosts.

use std::io::Write;
use std::process::Command;

use serde_json::Value as Json;

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;

const STATUS: [&str; 5] = ["status", "-i", "1.inv", "--format", "json"];

fn deployed(variables: &str) -> LocalCluster {
    let cluster = LocalCluster::prepare(1, variables);
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv"]);
    cluster
}

fn status(cluster: &LocalCluster, more: &[&str]) -> Json {
    serde_json::from_str(&cluster.sandbox.runbook(&[&STATUS, more].concat()).stdout).unwrap()
}

#[runbook_test::needs(server)]
#[test]
fn reads_through_raft_without_writing_and_names_a_paused_process() {
    let cluster = deployed("");
    let first = status(&cluster, &[]);
    let second = status(&cluster, &[]);
    assert_eq!(first["members"][0]["read"]["result"], "answered");
    assert_eq!(first["not_checked"], serde_json::json!([]));
    assert_eq!(first["members"][0]["raftIndex"], second["members"][0]["raftIndex"]);

    let pid = cluster.pid(1).unwrap();
    let signal =
        |name: &str| assert!(Command::new("kill").args([name, &pid]).status().unwrap().success());
    signal("-STOP");
    let paused = status(&cluster, &[]);
    signal("-CONT");
    assert_eq!(paused["findings"][0]["cause"], "paused", "{paused}");
    assert_eq!(paused["advice"]["task"], Json::Null);
}

#[runbook_test::needs(server)]
#[test]
fn says_what_fills_the_quota_and_bundles_no_secret() {
    let cluster = deployed(
        "etcd_scheme=http\netcd_quota_bytes=2100000\netcd_extra={ \"ETCD_SITE_KEY\": \"canary\", \"ETCD_AUTO_COMPACTION_RETENTION\": \"0\"}\n",
    );
    let value = "canary".repeat(8_000);
    let endpoint = format!("--endpoints=127.0.0.1:{}", cluster.ports[0].0);
    while pinned_etcd::etcdctl()
        .args([&endpoint, "put", "/app/logs/1", &value])
        .output()
        .unwrap()
        .status
        .success()
    {}
    let found = status(&cluster, &["--bundle", "bundle.json"]);
    let findings = found["findings"].to_string();
    assert!(
        findings.contains("/app/logs/ ") && findings.contains("auto-compaction-retention"),
        "{found}"
    );

    let text = std::fs::read_to_string(cluster.sandbox.path().join("bundle.json")).unwrap();
    assert!(!text.contains("canary") && !text.contains("PRIVATE KEY"), "{text}");
    let member = &serde_json::from_str::<Json>(&text).unwrap()["members"][0];
    assert_eq!(member["settings"]["quota-backend-bytes"], "2100000");
    assert!(member["metrics"]["syncs"]["count"].as_f64() >= Some(20.0), "{member}");
    let again = cluster.sandbox.runbook(&["status", "-i", "1.inv", "--bundle", "bundle.json"]);
    again.assert_stderr(10, &["already exists"]);
}

/// A member that is stopping logs this line about its own peers, and a restore then changes their IDs.
#[runbook_test::needs(server)]
#[test]
fn a_rejection_that_etcd_does_not_repeat_is_no_split_brain() {
    let cluster = deployed("");
    let line = serde_json::json!({
        "level": "warn",
        "ts": jiff::Timestamp::now(),
        "msg": "failed to find remote peer in cluster",
        "remote-peer-id-from": "1cf39eae73502329",
    });
    let path = cluster.sandbox.path().join("e1/etcd.log");
    let mut log = std::fs::File::options().append(true).open(path).unwrap();
    log.write_all(format!("{line}\n").as_bytes()).unwrap();
    assert_eq!(status(&cluster, &[])["findings"], serde_json::json!([]));
}

#[runbook_test::needs(server)]
#[test]
fn a_cluster_that_takes_no_writes_or_has_lost_some_is_no_success() {
    let cluster = deployed("etcd_quota_bytes=4MiB\nbackup_store=store\n");
    let sandbox = &cluster.sandbox;
    std::fs::create_dir(sandbox.path().join("store")).unwrap();
    let assert_state = |code, state: &str| {
        assert_eq!(sandbox.runbook(&STATUS).code, code, "{state}");
        assert_eq!(status(&cluster, &[])["quorum"]["holds"], true);
        let fleet = sandbox.runbook(&["status", "--fleet", "1.inv", "--format", "json"]);
        let report: Json = serde_json::from_str(&fleet.stdout).unwrap();
        assert_eq!(report["clusters"][0]["state"], state, "{report:#}");
        assert_eq!(fleet.code, code);
    };
    cluster.etcdctl(&["put", "key", "value"]);
    cluster.succeeds(&["exec", "backup", "-i", "1.inv"]);
    assert_state(0, "fine");

    // The member starts again without its data.
    cluster.kill(1);
    std::fs::remove_dir_all(sandbox.path().join("e1/data")).unwrap();
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "-e", "backup_store=other"]);
    assert_state(3, "data-in-doubt");

    std::fs::remove_dir_all(sandbox.path().join("store")).unwrap();
    let pki = |name: &str| sandbox.path().join("pki").join(name);
    let is_accepted = || {
        let mut put = pinned_etcd::etcdctl();
        put.arg(format!("--endpoints=https://127.0.0.1:{}", cluster.ports[0].0));
        for (flag, file) in
            [("--cacert", "ca.crt"), ("--cert", "client.crt"), ("--key", "client.key")]
        {
            put.arg(flag).arg(pki(file));
        }
        put.args(["put", "big", &"x".repeat(100_000)]);
        put.output().unwrap().status.success()
    };
    assert!((0..200).any(|_| !is_accepted()));
    assert!(cluster.etcdctl(&["alarm", "list"]).contains("NOSPACE"));
    assert_state(3, "writes-blocked");
}

#[runbook_test::needs(server)]
#[test]
fn a_refusal_has_the_authors_words_beside_the_fault() {
    let cluster = crate::data::deployed(3, "");
    let runbook = r#"runbook own {
  about "A test."
  edition 1
  target members = group(etcd)
  require cluster-healthy else "Ask the storage team first."
  step "Wait" on members { shell "true" changes nothing }
}"#;
    cluster.sandbox.write("own.etcdrb", runbook.as_bytes());
    cluster.kill(3);
    cluster.wait_for_leader();

    let text = crate::data::ends_with(3, &cluster, "exec own.etcdrb");
    assert!(text.contains("etcd3: stopped"), "{text}");
    assert!(text.contains("Ask the storage team first."), "{text}");
}

#[runbook_test::needs(server)]
#[test]
fn recover_nospace_frees_the_space_of_a_few_large_revisions() {
    let cluster = crate::data::deployed(1, "etcd_quota_bytes=6000000\n");
    // Each put of this key is a new revision of one megabyte.
    let put = || cluster.put_random_megabyte("large").status.success();
    let is_full = (0..30).any(|_| !put());
    assert!(is_full && cluster.etcdctl(&["alarm", "list"]).contains("NOSPACE"));

    cluster.succeeds(&["exec", "recover-nospace", "-i", "1.inv", "--yes"]);
    let status = cluster.etcdctl(&["endpoint", "status", "-w", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let size = status[0]["Status"]["dbSize"].as_u64().unwrap();
    assert!(size < 3_000_000, "{size} bytes are over half of the quota");
    assert!(put());
}
