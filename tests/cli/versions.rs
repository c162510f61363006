//! `upgrade.etcdrb` and `downgrade.etcdrb` through several minor versions, with real members and
//! release archives, while a client writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::local_cluster::LocalCluster;
use crate::support::Sandbox;

const LAB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab");

/// A release archive of this version, with its checksum next to it.
fn archive(version: &str) -> PathBuf {
    let command = Path::new(LAB).join("etcd-versions");
    let out = Command::new(command).args(["archive", version]).output();
    let out = out.unwrap();
    assert!(out.status.success(), "{out:?}");
    PathBuf::from(String::from_utf8(out.stdout).unwrap().trim())
}

/// Fills a directory with archives and the list of their checksums.
pub fn fill(dir: &Path, versions: &[&str]) {
    fs::create_dir_all(dir).unwrap();
    let mut sums = String::new();
    for version in versions {
        let from = archive(version);
        fs::copy(&from, dir.join(from.file_name().unwrap())).unwrap();
        sums += &fs::read_to_string(format!("{}.sha256", from.display())).unwrap();
    }
    fs::write(dir.join("SHA256SUMS"), sums).unwrap();
}

/// A client that writes through all members until it is finished.
struct Writer(Child);

impl Writer {
    fn start(cluster: &LocalCluster) -> Self {
        let pki = cluster.sandbox.path().join("pki");
        let files = ["ca.crt", "client.crt", "client.key"].map(|name| pki.join(name));
        let endpoints = cluster.ports.iter().map(|(port, _)| format!("127.0.0.1:{port}"));
        let client = Command::new("python3")
            .arg(Path::new(LAB).join("support/writer.py"))
            .args(files)
            .args(endpoints)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        Self(client.unwrap())
    }

    /// Asserts that no acknowledged write was lost.
    fn finish(mut self) {
        drop(self.0.stdin.take());
        let out = self.0.wait_with_output().unwrap();
        let seen: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
        assert!(seen["acknowledged"].as_u64() > Some(50), "{seen}");
        assert_eq!(seen["lost_count"], 0, "{seen}");
        assert!(seen["longest_gap"].as_f64() < Some(10.0), "{seen}");
    }
}

fn running_versions(cluster: &LocalCluster) -> Vec<String> {
    let status = cluster.succeeds(&["status", "-i", "3.inv", "--format", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    let members = status["members"].as_array().unwrap().iter();
    let version = |m: &serde_json::Value| m["version"].as_str().unwrap_or_default().to_owned();
    members.map(version).collect()
}

fn settings(cluster: &LocalCluster) -> Vec<String> {
    let files = (1..=3).map(|n| cluster.sandbox.path().join(format!("e{n}/etcd.conf")));
    files.map(|file| fs::read_to_string(file).unwrap()).collect()
}

/// Runs tests of a shipped runbook in the simulated cluster.
fn run_tests(runbook: &str, tests: &str) {
    let sandbox = Sandbox::new();
    let path = format!("{}/../../playbooks/{runbook}.etcdrb", env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(path).unwrap() + tests;
    sandbox.write("own.etcdrb", text.as_bytes());
    let output = sandbox.runbook(&["test", "own.etcdrb"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}

#[test]
fn simulated_clusters_go_up_or_get_their_version_back() {
    let tests = r#"
test "goes through all minor versions" {
  given cluster of 3
  given version "3.5.16"
  given var etcd_install = "package"
  given param version = "3.7.4"
  expect done
  expect version-runs(members, version)
}

test "continues after it was killed" {
  given cluster of 3
  given version "3.5.16"
  given var etcd_install = "package"
  given param version = "3.7.4"
  when runbook is killed in "Install etcd {release}"
  when operator resumes
  expect done
  expect version-runs(members, version)
}

test "a member that fails gets its version back" {
  given cluster of 3
  given version "3.5.36"
  given var etcd_install = "package"
  given param version = "3.6.17"
  when etcd2 fails in "Install etcd {release}"
  expect failed
  expect cluster-healthy(members)
}
"#;
    run_tests("upgrade", tests);
}

#[test]
fn simulated_clusters_go_down_or_stay() {
    let tests = r#"
test "goes back through all minor versions" {
  given cluster of 3
  given version "3.7.4"
  given var etcd_install = "package"
  given param version = "3.5.36"
  expect done
  expect version-runs(members, version)
}

test "can be rolled back from halfway" {
  given cluster of 3
  given version "3.7.4"
  given var etcd_install = "package"
  given param version = "3.5.36"
  when runbook is killed after "End the downgrade"
  when operator rolls back
  expect rolled back
  expect cluster-healthy(members)
  expect not data-fits(members, version)
}

test "a failed downgrade is canceled" {
  given cluster of 3
  given version "3.7.4"
  given var etcd_install = "package"
  given param version = "3.6.17"
  when etcd2 fails in "Install etcd {release}"
  expect rolled back
  expect cluster-healthy(members)
  expect not data-fits(members, version)
}
"#;
    run_tests("downgrade", tests);
}

/// Installs etcd from a directory with archives. Its setting has a new name since 3.6.
const FROM_DIRECTORY: &str = "etcd_install=archive\netcd_archive=archives\n\
    etcd_extra={\"ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME\": \"4h\"}\n";

#[runbook_test::needs(
    server,
    etcd_3_4,
    full_run(
        same_rule_as = "the_check_for_v2_data_gets_the_log_and_a_tool_that_has_it, simulated_clusters_go_up_or_get_their_version_back"
    )
)]
#[test]
fn upgrades_through_three_minor_versions_lose_no_write() {
    let oldest = archive("3.4.23");
    let sum = fs::read_to_string(format!("{}.sha256", oldest.display())).unwrap();
    let variables = format!(
        "etcd_install=archive\netcd_archive={}\netcd_archive_sha256={}\n",
        oldest.display(),
        sum.split_whitespace().next().unwrap()
    );
    let cluster = LocalCluster::prepare(3, &variables);
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "--yes"]);
    // Members that were added last are a risk: 3.5 may take them for removed ones.
    cluster.succeeds(&["exec", "scale-up", "-i", "3.inv", "--yes"]);
    assert_eq!(running_versions(&cluster), ["3.4.23"; 3]);

    let archives = cluster.sandbox.path().join("archives");
    fill(&archives, &["3.5.36", "3.7.4"]);
    cluster.write_inventory("3.inv", &[1, 2, 3], FROM_DIRECTORY);
    let up = ["exec", "upgrade", "-i", "3.inv", "--yes", "-e", "version=3.7.4"];
    let missing =
        ["no archive of etcd 3.6.18", "only 3.5.36, 3.7.4", "download `etcd-v3.6.18-linux-"];
    cluster.assert_refuses(10, &up, &missing);
    fill(&archives, &["3.5.36", "3.6.17", "3.7.4"]);
    let last = archives.join(archive("3.7.4").file_name().unwrap());
    let whole = fs::read(&last).unwrap();
    fs::write(&last, &whole[..whole.len() / 2]).unwrap();
    cluster.assert_refuses(10, &up, &["SHA256SUMS", "Download it again"]);
    fs::write(&last, whole).unwrap();

    let writer = Writer::start(&cluster);
    cluster.succeeds(&up);
    writer.finish();
    assert_eq!(running_versions(&cluster), ["3.7.4"; 3]);
    for text in settings(&cluster) {
        assert!(text.contains("\nETCD_CORRUPT_CHECK_TIME=4h\n"), "{text}");
        let gates = "\nETCD_FEATURE_GATES=CompactHashCheck=true\n";
        assert!(text.contains(gates), "{text}");
    }
}

const V2_API: &str = "etcd_extra={\"ETCD_ENABLE_V2\": \"true\"}\n";

/// Members in a state that rules out some upgrades.
struct BadState {
    version: &'static str,
    /// Creates the state with etcdctl, and the version of its API.
    cause: (&'static str, &'static [&'static str]),
    /// Upgrades: more variables, the version, the exit code, and parts of the message.
    refused: &'static [(&'static str, &'static str, i32, &'static [&'static str])],
}

const BAD_STATES: [BadState; 2] = [
    BadState {
        version: "3.5.36",
        cause: ("2", &["set", "/old", "value"]),
        refused: &[
            ("", "3.5.5", 3, &["different data", "use 3.5.37 instead"]),
            ("", "3.6.4", 3, &["may not start", "use 3.6.18 instead"]),
            ("", "3.7.3", 3, &["may not start", "use 3.7.5 instead"]),
            (V2_API, "3.6.17", 3, &["keys of the v2 API"]),
            ("", "3.6.17", 3, &["keys of the v2 API", "delete the v2 data"]),
        ],
    },
    BadState {
        version: "3.6.17",
        cause: ("3", &["downgrade", "enable", "3.5"]),
        refused: &[("", "3.7.4", 3, &["a downgrade to 3.5.0 is enabled"])],
    },
];

/// Runs the first member's own etcdctl.
fn own_etcdctl(cluster: &LocalCluster, api: &str, words: &[&str]) {
    let dir = cluster.sandbox.path();
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map(|f| dir.join("pki").join(f));
    let endpoint = format!("https://127.0.0.1:{}", cluster.ports[0].0);
    let out = Command::new(dir.join("e1/bin/etcdctl"))
        .env("ETCDCTL_API", api)
        .env("ETCDCTL_ENDPOINTS", endpoint)
        // The names for version 2 of the API, and for version 3.
        .envs([("ETCDCTL_CA_FILE", &ca), ("ETCDCTL_CACERT", &ca)])
        .envs([("ETCDCTL_CERT_FILE", &cert), ("ETCDCTL_CERT", &cert)])
        .envs([("ETCDCTL_KEY_FILE", &key), ("ETCDCTL_KEY", &key)])
        .args(words)
        .output()
        .unwrap();
    assert!(out.status.success(), "{words:?}: {out:?}");
}

fn assert_refuses_upgrades(state: &BadState) {
    let name = archive(state.version);
    let name = name.file_name().unwrap().to_str().unwrap();
    let only = format!("etcd_install=archive\netcd_archive=archives/{name}\n");
    let api = if state.version < "3.6" { V2_API } else { "" };
    let cluster = LocalCluster::prepare(3, &(only + api));
    let archives = cluster.sandbox.path().join("archives");
    fill(&archives, &["3.5.36", "3.6.17", "3.7.4"]);
    cluster.succeeds(&["exec", "deploy", "-i", "3.inv", "--yes"]);
    let (api, words) = state.cause;
    own_etcdctl(&cluster, api, words);
    for (variables, to, code, messages) in state.refused {
        let variables = format!("etcd_install=archive\netcd_archive=archives\n{variables}");
        cluster.write_inventory("3.inv", &[1, 2, 3], &variables);
        let version = format!("version={to}");
        let backup = format!("to={to}.db");
        let up = ["exec", "upgrade", "-i", "3.inv", "--yes", "-e", &version];
        cluster.assert_refuses(*code, &[&up[..], &["-e", &backup]].concat(), messages);
    }
}

#[runbook_test::needs(server)]
#[test]
fn v2_data_stops_an_upgrade() {
    let [with_v2_data, _] = BAD_STATES;
    let refused = &with_v2_data.refused[4..];
    assert_refuses_upgrades(&BadState { refused, ..with_v2_data });
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "v2_data_stops_an_upgrade, versions_that_damage_data_are_refused_with_a_better_one, next_minor_version_waits_for_the_last_upgrade_or_downgrade"
    )
)]
#[test]
fn upgrades_that_would_do_damage_are_refused() {
    BAD_STATES.iter().for_each(assert_refuses_upgrades);
}

#[runbook_test::needs(server)]
#[test]
fn the_check_for_v2_data_gets_the_log_and_a_tool_that_has_it() {
    let variables = "etcd_install=archive\netcd_archive=archives\n";
    let cluster = LocalCluster::prepare(3, variables);
    let mut inventory = fs::read_to_string(cluster.sandbox.path().join("3.inv")).unwrap();
    for n in 1..=3 {
        inventory = inventory
            .replace(&format!("etcd{n} "), &format!("etcd{n} etcd_wal_dir=e{n}/fast/wal "));
    }
    cluster.sandbox.write("3.inv", inventory.as_bytes());
    let archives = cluster.sandbox.path().join("archives");
    fill(&archives, &["3.5.36"]);
    cluster.succeeds(&["exec", "deploy", "-i", "3.inv", "--yes"]);
    fill(&archives, &["3.5.36", "3.6.17"]);
    let up = ["exec", "upgrade", "-i", "3.inv", "--yes", "-e", "version=3.6.17"];

    let tool = cluster.sandbox.path().join("e1/bin/etcdutl");
    let kept = archives.join("kept");
    fs::rename(&tool, &kept).unwrap();
    let newer = archive("3.6.17").with_file_name("bin/etcdutl");
    std::os::unix::fs::symlink(newer, &tool).unwrap();
    cluster.assert_refuses(10, &up, &["is version 3.6.17", "3.5.32"]);
    fs::rename(&kept, &tool).unwrap();

    // This is the gate's only upgrade of real members.
    let writer = Writer::start(&cluster);
    cluster.succeeds(&up);
    writer.finish();
    assert_eq!(running_versions(&cluster), ["3.6.17"; 3]);
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "a_few_faults_break_no_rule, simulated_clusters_go_down_or_stay, prepares_and_cancels_a_downgrade"
    )
)]
#[test]
fn downgrades_through_two_minor_versions_lose_no_write() {
    let cluster = LocalCluster::prepare(3, FROM_DIRECTORY);
    let archives = cluster.sandbox.path().join("archives");
    fill(&archives, &["3.5.36", "3.6.17", "3.7.4"]);
    // A new cluster gets the newest version.
    cluster.succeeds(&["exec", "deploy", "-i", "3.inv", "--yes"]);
    assert_eq!(running_versions(&cluster), ["3.7.4"; 3]);
    let to = ["-i", "3.inv", "--yes", "-e", "version=3.5.36"];
    let up = [&["exec", "upgrade"], &to[..]].concat();
    cluster.assert_refuses(3, &up, &["use `downgrade.etcdrb`"]);

    let writer = Writer::start(&cluster);
    cluster.succeeds(&[&["exec", "downgrade"], &to[..]].concat());
    writer.finish();
    assert_eq!(running_versions(&cluster), ["3.5.36"; 3]);
    for text in settings(&cluster) {
        let old_name = "\nETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=4h\n";
        assert!(text.contains(old_name), "{text}");
        assert!(!text.contains("FEATURE_GATES"), "{text}");
    }
}
