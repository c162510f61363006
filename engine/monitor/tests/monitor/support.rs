//! Test members, and functions that run `promtool`.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use runbook_model::host::{HostName, Install, MemberSpec, Scheme, ServiceManager};
use runbook_monitor::{MonitoringFile, MonitoringSpec, TlsFiles, generate};
use serde_json::Value;

#[path = "../../../../tests/support/etcd.rs"]
pub mod etcd;

pub fn member(name: &str, cluster: &str, address: &str) -> MemberSpec {
    MemberSpec {
        host: HostName::new(name),
        name: name.to_owned(),
        cluster: cluster.to_owned(),
        address: address.to_owned(),
        scheme: Scheme::Https,
        peer_scheme: None,
        client_port: 2379,
        peer_port: 2380,
        data_dir: "/var/lib/etcd".to_owned(),
        pki_dir: "/etc/etcd/pki".to_owned(),
        config: "/etc/etcd/etcd.conf".to_owned(),
        unit: "etcd".to_owned(),
        manager: ServiceManager::Systemd,
        bin_dir: None,
        user: "etcd".to_owned(),
        install: Install::Present,
        quota_bytes: None,
        extra: Vec::new(),
        control_pki_dir: "/srv/pki".to_owned(),
        ..MemberSpec::default()
    }
}

/// Three members of a cluster `etcd`.
pub fn three_members() -> Vec<MemberSpec> {
    (1..=3).map(|n| member(&format!("etcd{n}"), "etcd", &format!("192.0.2.1{n}"))).collect()
}

pub fn monitoring(members: Vec<MemberSpec>) -> MonitoringSpec {
    MonitoringSpec {
        groups: vec![("etcd".to_owned(), members)],
        inventory_flags: " -i prod.inv".to_owned(),
        tls: TlsFiles::default(),
        interval_ms: 15_000,
        job: None,
        current_config: Value::Null,
    }
}

pub fn files(spec: &MonitoringSpec) -> Vec<MonitoringFile> {
    generate(spec).unwrap().0
}

/// The text of one generated file.
pub fn text(spec: &MonitoringSpec, name: &str) -> String {
    let file = files(spec).into_iter().find(|f| f.name == name);
    file.unwrap().text
}

/// Parses YAML or JSON.
pub fn parse(text: &str) -> Value {
    runbook_inventory::parse_yaml(text).unwrap()
}

/// Writes all files into a directory.
pub fn write(spec: &MonitoringSpec, dir: &Path) {
    for file in files(spec) {
        std::fs::write(dir.join(file.name), file.text).unwrap();
    }
}

/// Runs `promtool` in a directory, and returns its output. It must succeed.
#[track_caller]
pub fn promtool(dir: &Path, arguments: &[&str]) -> String {
    let out = Command::new("promtool")
        .args(arguments)
        .current_dir(dir)
        .output()
        .expect("promtool is missing: `tests/setup/install.sh test` installs it");
    let output = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert!(out.status.success(), "promtool {arguments:?}: {output}");
    output
}

/// Checks metrics with Prometheus' own parser and linter.
#[track_caller]
pub fn promtool_check_metrics(text: &str) {
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool is missing: `tests/setup/install.sh test` installs it");
    let mut stdin = promtool.stdin.take().unwrap();
    stdin.write_all(text.as_bytes()).unwrap();
    drop(stdin);
    let out = promtool.wait_with_output().unwrap();
    let output = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert!(out.status.success() && output.is_empty(), "{output}\n{text}");
}

/// The names of etcd's metrics in an expression.
pub fn etcd_metric_names(expr: &str) -> Vec<String> {
    let names = regex::Regex::new(r"\b(?:etcd|grpc|process|go)_[a-z_]+").unwrap();
    let found = names.find_iter(expr).map(|m| m.as_str());
    let labels = ["grpc_method", "grpc_code", "grpc_type", "grpc_service"];
    found
        .filter(|name| !labels.contains(name))
        .map(|name| name.trim_end_matches("_bucket").to_owned())
        .collect()
}

/// The names of `runbook status`'s metrics in an expression.
pub fn status_metric_names(expr: &str) -> Vec<String> {
    let names = regex::Regex::new("runbook_etcd_[a-z_]+").unwrap();
    names.find_iter(expr).map(|m| m.as_str().to_owned()).collect()
}
