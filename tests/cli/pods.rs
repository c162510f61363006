//! What needs no Kubernetes of `ansible_connection=kubectl`. The rest is in `tests/lab/scenarios/statefulsets`.

use std::fs::{self, File, Permissions};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use crate::support::{PATH, Sandbox};

const STATUS: [&str; 3] = ["status", "-i", "pods.inv"];
const RECORDING: &str = r#"echo "$PROFILE $*" >>calls
case "$*" in *'config view'*) echo '{"current-context": "prod"}'; exit ;; esac
echo 'error: You must be logged in to the server (Unauthorized)' >&2; exit 1"#;

/// A sandbox with `pods.inv`, and a PATH whose kubectl is this script.
fn with_kubectl(variables: &str, script: &str) -> (Sandbox, String) {
    let sandbox = Sandbox::new();
    let inventory = format!(
        "[etcd]\netcd-[0:2]\n[etcd:vars]\nansible_connection=kubernetes.core.kubectl\n{variables}\n"
    );
    sandbox.write("pods.inv", inventory.as_bytes());
    sandbox.write("bin/kubectl", format!("#!/bin/sh\n{script}\n").as_bytes());
    let bin = sandbox.path().join("bin");
    fs::set_permissions(bin.join("kubectl"), Permissions::from_mode(0o755)).unwrap();
    (sandbox, format!("{}:{PATH}", bin.display()))
}

#[test]
fn variables_reach_kubectl_and_its_failure_is_no_outage() {
    let variables = "ansible_kubectl_namespace=milvus\nansible_kubectl_pod=db-{{ inventory_hostname }}\n\
        ansible_kubectl_extra_args=--as ops\nansible_kubectl_local_env_vars={'PROFILE': 'eu'}\nansible_kubectl_contxt=a";
    let (sandbox, path) = with_kubectl(variables, RECORDING);
    let output = sandbox.runbook_with(&[("PATH", &path)], &STATUS);
    output.assert_stderr(4, &["ansible_kubectl_contxt"]);
    let shown = output.stdout;
    assert!(
        shown.contains("3 of 3 members couldn't be checked") && shown.contains("(Unauthorized)"),
        "{shown}"
    );
    let calls = fs::read_to_string(sandbox.path().join("calls")).unwrap();
    assert!(calls.contains("eu --namespace=milvus --as ops --context=prod proxy"), "{calls}");
}

#[test]
fn what_cannot_be_honored_is_refused_without_its_value() {
    for (name, value) in [
        ("ansible_kubectl_token", "hunter2"),
        ("ansible_kubectl_api_key", "hunter2"),
        ("ansible_kubectl_extra_args", "--token hunter2"),
        ("ansible_kubectl_kubeconfig", "{'users': 'hunter2'}"),
    ] {
        let (sandbox, path) = with_kubectl(&format!("{name}={value}"), RECORDING);
        let output = sandbox.runbook_with(&[("PATH", &path)], &STATUS);
        output.assert_stderr(10, &[name, "pods.inv:5"]);
        assert!(!output.stderr.contains("hunter2"), "{}", output.stderr);
        assert!(!sandbox.path().join("calls").exists());
    }
    let (sandbox, path) = with_kubectl("", RECORDING);
    let output = sandbox.runbook_with(&[("PATH", &path), ("K8S_AUTH_CONTEXT", "other")], &STATUS);
    output.assert_stderr(10, &["K8S_AUTH_CONTEXT"]);
    let output = sandbox.runbook_with(&[("PATH", "/nowhere")], &STATUS);
    output.assert_stderr(10, &["no `kubectl` in its PATH"]);
}

#[test]
fn runbooks_that_need_hosts_are_refused_with_another_way() {
    let (sandbox, path) = with_kubectl("", RECORDING);
    for (line, instead) in [
        ("exec scale-down -e member=etcd-1", "add or remove members as"),
        ("plan upgrade", "chart's values"),
        ("exec preflight", "no program in a pod"),
    ] {
        let words: Vec<_> = line.split(' ').chain(["-i", "pods.inv"]).collect();
        sandbox
            .runbook_with(&[("PATH", &path)], &words)
            .assert_stderr(3, &["which is a pod", instead]);
    }
    assert!(!sandbox.path().join("calls").exists());
}

#[test]
fn kubectl_and_its_plugin_end_when_runbook_is_killed() {
    let (sandbox, path) = with_kubectl(
        "ansible_timeout=600",
        "case $* in *config*) exit ;; esac; exec >alive; (sleep 60; echo outlived) & wait",
    );
    let pipe = sandbox.path().join("alive");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut command = sandbox.command(".", &[("PATH", &path)], &STATUS);
    let mut runbook = command.stdout(Stdio::null()).spawn().unwrap();
    let mut alive = File::open(pipe).unwrap();
    let mut said = String::new();
    runbook.kill().unwrap();
    runbook.wait().unwrap();
    alive.read_to_string(&mut said).unwrap();
    assert_eq!(said, "");
}
