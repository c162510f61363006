//! Checks metrics against real etcd members, and the files with a real Prometheus.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use runbook_model::host::Scheme;
use runbook_monitor::{ALERTS, MonitoringSpec, PROMETHEUS, TlsFiles};
use serde_json::Value;

use crate::dashboard::queries;
use crate::support::etcd::{ClusterOptions, TestCluster, WAIT_TIMEOUT, free_port, versions};
use crate::support::{etcd_metric_names, parse, promtool, write};

/// Metrics that 3.4 and 3.5 don't have. There, this half of the alert's expression is empty.
const SINCE_3_6: [&str; 1] = ["etcd_debugging_server_alarms"];

/// The names of all metrics in the output of `/metrics`.
fn metric_names(body: &str) -> BTreeSet<String> {
    body.lines()
        .filter_map(|line| line.strip_prefix("# TYPE "))
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect()
}

#[runbook_test::needs(server)]
#[test]
fn etcd_has_all_metrics_in_alerts_and_dashboard() {
    let used: BTreeSet<_> = ALERTS
        .iter()
        .map(|alert| alert.expr.to_owned())
        .chain(queries())
        .flat_map(|expr| etcd_metric_names(&expr))
        .collect();
    assert!(used.len() > 25, "{used:?}");
    for version in versions() {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            scheme: Scheme::Http,
            flags: &["--metrics", "extensive"],
        });
        cluster.etcdctl(0, &["put", "key", "value"]);
        // Some metrics appear only after an event, such as the loss of a peer.
        cluster.kill(2);
        cluster.wait_for(0, "/metrics", |body| {
            let found = metric_names(body);
            let missing = used.iter().filter(|name| !found.contains(*name));
            missing.eq(SINCE_3_6.iter())
        });
    }
}

/// `EtcdNoSpace` relies on this: 3.4 and 3.5 have no metric for alarms. The other alerts about
/// space ignore negative quotas, which mean that there is no limit.
#[runbook_test::needs(server)]
#[test]
fn etcd_counts_refused_writes_and_reports_disabled_quota_as_negative() {
    for version in versions() {
        let start = |quota: &'static str| {
            TestCluster::start(&ClusterOptions {
                version: &version,
                members: 1,
                scheme: Scheme::Http,
                flags: &["--quota-backend-bytes", quota],
            })
        };
        let full = start("1048576");
        let value = "v".repeat(60_000);
        let refused = (0..40).find(|n| {
            let url = full.members[0].spec.client_url();
            let out = Command::new(full.bin.join("etcdctl"))
                .env("ETCDCTL_API", "3")
                .args(["--endpoints", &url, "put", &format!("key-{n}"), &value])
                .output()
                .unwrap();
            String::from_utf8_lossy(&out.stderr).contains("database space exceeded")
        });
        assert!(refused.is_some(), "{version}: nothing was refused");
        let counts_refusals = |line: &str| {
            let parts = ["grpc_server_handled_total{", "ResourceExhausted", "\"Put\""];
            parts.iter().all(|part| line.contains(part)) && !line.ends_with(" 0")
        };
        full.wait_for(0, "/metrics", |body| body.lines().any(counts_refusals));
        let unlimited = start("-1");
        unlimited.wait_for(0, "/metrics", |body| {
            body.lines().any(|l| l == "etcd_server_quota_backend_bytes -1")
        });
    }
}

/// A Prometheus process, killed at the end of the test.
struct Prometheus(Child);

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn get(address: &str, port: u16, path: &str) -> Option<Value> {
    let mut stream = TcpStream::connect((address, port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: prometheus\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    serde_json::from_str(text.split_once("\r\n\r\n")?.1).ok()
}

/// Polls Prometheus until `is_ready` accepts its answer.
fn wait(address: &str, port: u16, path: &str, is_ready: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let answer = get(address, port, path);
        if let Some(value) = answer.as_ref().filter(|v| is_ready(v)) {
            return value.clone();
        }
        assert!(Instant::now() < deadline, "{path}: {answer:#?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// That job scrapes this machine's own node_exporter, which isn't the test's.
fn remove_status_job(config_file: &Path) {
    let mut config = parse(&std::fs::read_to_string(config_file).unwrap());
    let jobs = config["scrape_configs"].as_array_mut().unwrap();
    jobs.retain(|job| job["job_name"] != "runbook-status");
    std::fs::write(config_file, config.to_string()).unwrap();
}

#[runbook_test::needs(server)]
#[test]
fn prometheus_scrapes_members_over_tls_and_evaluates_every_rule() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        let pki = |name: &str| Some(cluster.pki().join(name).display().to_string());
        let spec = MonitoringSpec {
            current_config: serde_json::Value::Null,
            groups: vec![("etcd".to_owned(), cluster.specs())],
            inventory_flags: " -i prod.inv".to_owned(),
            tls: TlsFiles { ca: pki("ca.crt"), cert: pki("client.crt"), key: pki("client.key") },
            interval_ms: 500,
            job: None,
        };
        let dir = tempfile::tempdir().unwrap();
        write(&spec, dir.path());
        promtool(dir.path(), &["check", "config", PROMETHEUS]);
        remove_status_job(&dir.path().join(PROMETHEUS));
        let address = cluster.members[0].spec.address.clone();
        let port = free_port(&address);
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--", "prometheus"])
            .arg(format!("--config.file={PROMETHEUS}"))
            .arg("--storage.tsdb.path=data")
            .arg(format!("--web.listen-address={address}:{port}"))
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("setpriv starts prometheus");
        let _prometheus = Prometheus(child);
        let targets = wait(&address, port, "/api/v1/targets", |v| {
            let active = v["data"]["activeTargets"].as_array();
            active.is_some_and(|a| a.len() == 3 && a.iter().all(|t| t["health"] == "up"))
        });
        assert_eq!(targets["data"]["activeTargets"][0]["labels"]["cluster"], "test");
        let evaluated = |v: &Value| {
            let rules = v["data"]["groups"][0]["rules"].as_array();
            rules.is_some_and(|all| {
                all.len() == ALERTS.len() && all.iter().all(|r| r["health"] != "unknown")
            })
        };
        let rules = wait(&address, port, "/api/v1/rules", evaluated);
        for rule in rules["data"]["groups"][0]["rules"].as_array().unwrap() {
            assert_eq!(rule["health"], "ok", "{version}: {rule:#}");
        }
        // An alert whose selector matches nothing would never fire.
        for query in [
            "up",
            "etcd_server_has_leader",
            "etcd_mvcc_db_total_size_in_bytes%2Fetcd_server_quota_backend_bytes",
        ] {
            let path = format!("/api/v1/query?query={query}");
            wait(&address, port, &path, |v| {
                v["data"]["result"].as_array().is_some_and(|r| r.len() == 3)
            });
        }
    }
}
