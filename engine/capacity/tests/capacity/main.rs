//! Compares estimates with the databases of real members.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot set up its case fails"
)]

use std::fmt::Write as _;
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::process::{Command, Stdio};

use runbook_capacity::{ObjectKind, Workload, estimate};
use runbook_model::host::Scheme;
use runbook_snapshot::census;
use serde_json::Value;

#[path = "../../../../tests/support/etcd.rs"]
mod etcd;

use etcd::{ClusterOptions, TestCluster, versions};

/// Allowed ratios of the estimated to the real maximum size, as documented.
const PEAK_RATIO: RangeInclusive<f64> = 0.9..=1.25;
/// Allowed ratios for a compacted and defragmented database.
const PACKED_RATIO: RangeInclusive<f64> = 0.92..=1.15;

/// Objects of one size, of which some change between compactions.
struct Case {
    objects: u64,
    value_bytes: usize,
    /// Random changes per round. A compaction ends each round.
    changes: u64,
    rounds: usize,
}

const CASES: [Case; 4] = [
    Case { objects: 3000, value_bytes: 500, changes: 1500, rounds: 5 },
    Case { objects: 1200, value_bytes: 1500, changes: 600, rounds: 5 },
    Case { objects: 500, value_bytes: 8000, changes: 500, rounds: 4 },
    Case { objects: 3000, value_bytes: 1000, changes: 0, rounds: 0 },
];

/// A key of 80 bytes, like those of Kubernetes.
fn key(n: u64) -> String {
    format!("/registry/pods/some-namespace/{:0>50}", format!("web-{n:08}"))
}

/// Writes these objects, 64 per transaction.
fn put(cluster: &TestCluster, objects: &[u64], value: &str) {
    for chunk in objects.chunks(64) {
        let mut seen = std::collections::BTreeSet::new();
        let mut text = String::from("\n");
        for n in chunk.iter().filter(|n| seen.insert(**n)) {
            writeln!(text, "put {} {value}", key(*n)).unwrap();
        }
        text += "\n\n";
        let mut child = Command::new(cluster.bin.join("etcdctl"))
            .env("ETCDCTL_API", "3")
            .args(["--endpoints", &cluster.members[0].spec.client_url(), "txn"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success());
    }
}

struct Status {
    /// Size of the database file in bytes.
    size: f64,
    revision: i64,
}

fn status(cluster: &TestCluster) -> Status {
    let output = cluster.etcdctl(0, &["endpoint", "status", "-w", "json"]);
    let output: Value = serde_json::from_str(&output).unwrap();
    let status = &output[0]["Status"];
    Status {
        size: status["dbSize"].as_f64().unwrap(),
        revision: status["header"]["revision"].as_i64().unwrap(),
    }
}

fn workload(case: &Case) -> Workload {
    let mut kind = ObjectKind::with_size("pods", case.objects, case.value_bytes as u64).unwrap();
    // One round per second.
    kind.writes_per_s = case.changes as f64;
    Workload { kinds: vec![kind], retention_s: 1.0, current_size: None }
}

fn assert_ratio(name: &str, allowed: &RangeInclusive<f64>, estimated: f64, real: f64) {
    let ratio = estimated / real;
    let message = format!("{name}: estimated {estimated:.0}, real {real:.0}: {ratio:.3}");
    println!("{message}");
    assert!(allowed.contains(&ratio), "{message}");
}

/// Fills a member, changes its objects round by round, and compares its size with the estimate.
fn run(version: &str, case: &Case) {
    let cluster = TestCluster::start(&ClusterOptions {
        version,
        members: 1,
        scheme: Scheme::Http,
        flags: &["--quota-backend-bytes", "8589934592"],
    });
    let name = format!("{version}, {} of {} bytes", case.objects, case.value_bytes);
    let value = "v".repeat(case.value_bytes);
    put(&cluster, &(0..case.objects).collect::<Vec<_>>(), &value);
    let mut random: u64 = 1;
    let mut peak: f64 = 0.0;
    for _ in 0..case.rounds {
        let mut changed = Vec::new();
        for _ in 0..case.changes {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            changed.push((random >> 33) % case.objects);
        }
        put(&cluster, &changed, &value);
        peak = peak.max(status(&cluster).size);
        let revision = status(&cluster).revision.to_string();
        cluster.etcdctl(0, &["compact", &revision, "--physical"]);
    }
    let estimated = estimate(&workload(case)).unwrap();
    // etcd commits up to 0.1 s late, so read the size once more.
    peak = peak.max(status(&cluster).size);
    assert_ratio(&format!("{name}, peak"), &PEAK_RATIO, estimated.database.high, peak);
    let file = cluster.dir.path().join("saved.db");
    cluster.etcdctl(0, &["snapshot", "save", &file.display().to_string()]);
    let census = census(&file).unwrap();
    assert_eq!(census.live.records, case.objects, "{name}");
    assert_eq!(census.live.value_bytes, case.objects * case.value_bytes as u64);
    assert_eq!(census.prefixes[0].prefix, "/registry/pods/");
    let from_snapshot = estimate(&Workload::from_census(&census, 1.0)).unwrap();
    cluster.etcdctl(0, &["defrag"]);
    let packed = status(&cluster).size;
    assert_ratio(&format!("{name}, defragmented"), &PACKED_RATIO, estimated.live.high, packed);
    assert_ratio(
        &format!("{name}, defragmented, from its snapshot"),
        &PACKED_RATIO,
        from_snapshot.live.high + from_snapshot.history.high,
        packed,
    );
}

#[runbook_test::needs(server, full_run(only_checks = "the capacity estimate"))]
#[test]
fn estimates_match_real_databases() {
    for version in versions() {
        for case in &CASES {
            run(&version, case);
        }
    }
}
