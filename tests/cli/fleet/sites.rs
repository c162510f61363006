//! Fleets in separate networks: their IDs, and the examples that run their workers.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::{Child, Output, Stdio};

use runbook_inventory::parse_yaml;

use super::LocalFleet;
use super::waves::MARK;
use crate::environment::isolated;
use crate::pinned_etcd;
use crate::support::{PATH, Sandbox};

struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[runbook_test::needs(server)]
#[test]
fn sites_with_the_same_cluster_id_are_both_backed_up() {
    let fleet = LocalFleet::prepare(&["eu", "us"], "etcd_scheme=http\n");
    let ports = &fleet.members.ports;
    let url = |port| format!("http://127.0.0.1:{port}");
    let start = |at: usize| {
        let client = url(ports[at].0);
        let peer = url(ports[at].1);
        let advertised = url(ports[0].1);
        let flags = format!(
            "--name etcd1 --data-dir e{}/data --listen-client-urls {client} --advertise-client-urls {client} --listen-peer-urls {peer} --initial-advertise-peer-urls {advertised} --initial-cluster etcd1={advertised}",
            at + 1
        );
        let mut etcd = isolated(pinned_etcd::bin_dir().join("etcd"));
        etcd.env("PATH", PATH).current_dir(fleet.sandbox().path());
        let member = Member(etcd.args(flags.split(' ')).stderr(Stdio::null()).spawn().unwrap());
        let put = format!(
            "--endpoints {client} --dial-timeout 60s --command-timeout 60s -w json put k v"
        );
        let answer = isolated(pinned_etcd::bin_dir().join("etcdctl"))
            .env("PATH", PATH)
            .args(put.split(' '))
            .output()
            .unwrap();
        let answer: serde_json::Value = serde_json::from_slice(&answer.stdout).unwrap();
        (member, answer["header"]["cluster_id"].as_u64().unwrap())
    };
    let eu = start(0);
    let us = start(1);
    assert_eq!(eu.1, us.1);
    for words in [&["exec", "backup"][..], &["backups", "verify"], &["status"]] {
        fleet.all(words).assert_stderr(0, &[]);
    }
}

/// Runs a worker's script from an example, for the region `us` of `eu` and `us`.
fn worker(sandbox: &Sandbox, (file, pointer): (&str, &str), digest: &str) -> Output {
    let path = format!("{}/../../docs/examples/{file}", env!("CARGO_MANIFEST_DIR"));
    let example = parse_yaml(&fs::read_to_string(path).unwrap()).unwrap();
    let script = example.pointer(pointer).unwrap().as_str().unwrap();
    let variables = "WAVE=1;REGION=us;CLUSTERS=us-*;WORKERS=eu-*,us-*;CI_NODE_TOTAL=2;PARTS=eu-* us-*;JOB_COMPLETION_INDEX=1";
    isolated("sh")
        .args(["-efc", script])
        .current_dir(sandbox.path())
        .envs(variables.split(';').filter_map(|pair| pair.split_once('=')))
        .env("PATH", format!("{}:{PATH}", sandbox.path().display()))
        .env("HOME", sandbox.path())
        .env("DIGEST", digest)
        .output()
        .unwrap()
}

const CI_JOBS: [(&str, &str); 4] = [
    ("fleet-github.yml", "/jobs/wave-1/steps/2/run"),
    ("fleet-github.yml", "/jobs/wave-2/steps/2/run"),
    ("fleet-github.yml", "/jobs/wave-3/steps/2/run"),
    ("fleet-gitlab.yml", "/.wave/script/0"),
];
const POD: (&str, &str) = ("fleet-job.yaml", "/spec/template/spec/containers/0/command/2");

#[runbook_test::needs(server)]
#[test]
fn the_examples_fail_if_no_worker_has_the_canary() {
    let fleet = LocalFleet::new(&["canary", "eu", "us"], "");
    let dir = fleet.sandbox().path();
    symlink(env!("CARGO_BIN_EXE_runbook"), dir.join("runbook")).unwrap();
    fleet.sandbox().write("mark.etcdrb", MARK.as_bytes());
    let plan = |more: &[&str]| {
        let words = ["plan", "mark.etcdrb", "-o", "upgrade.plan", "--format", "json"];
        let output = fleet.all(&[&words[..], more].concat());
        output.assert_stderr(0, &[]);
        let plan: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        plan["digest"].as_str().unwrap().to_owned()
    };
    let digest = plan(&[]);
    for job in CI_JOBS.into_iter().chain([POD]) {
        let output = worker(fleet.sandbox(), job, &digest);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(10) && said.contains("no worker runs canary-"),
            "{job:?}: {said}"
        );
    }
    let digest = plan(&["--cluster", "eu-*,us-*"]);
    for job in [CI_JOBS[0], CI_JOBS[3], POD] {
        let output = worker(fleet.sandbox(), job, &digest);
        assert!(output.status.success(), "{job:?}: {output:?}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn the_examples_try_again_only_after_exit_code_11() {
    let sandbox = Sandbox::new();
    for (name, script) in
        [("sleep", ""), ("runbook", "read -r code <codes; sed -i 1d codes; exit $code")]
    {
        sandbox.write(name, format!("#!/bin/sh\n{script}\n").as_bytes());
        fs::set_permissions(sandbox.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    for job in CI_JOBS {
        for (codes, expected) in [("11\n11\n0\n2\n", 0), ("11\n3\n0\n", 3)] {
            sandbox.write("codes", codes.as_bytes());
            assert_eq!(worker(&sandbox, job, "").status.code(), Some(expected), "{job:?}");
        }
    }
}
