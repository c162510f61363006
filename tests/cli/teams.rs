//! Several operators, and what runbook keeps next to an inventory.

use std::fs;
use std::time::Duration;

use crate::local_cluster::LocalCluster;

const WAIT: &str = r#"runbook wait {
  about   "Waits until a file exists."
  edition 1
  param dir: path "where"
  target members = group(etcd)
  step "Wait" on members parallel timeout 2m {
    shell "touch {dir}/began; until [ -e {dir}/go ]; do sleep 0.1; done"
  }
}
"#;

#[test]
fn an_inventory_directory_survives_deploy_and_backup() {
    let cluster = LocalCluster::prepare(1, "");
    let sandbox = &cluster.sandbox;
    let text = fs::read_to_string(sandbox.path().join("1.inv")).unwrap();
    let outside = text.replace("=e1/", &format!("={}/e1/", sandbox.path().display()));
    fs::create_dir(sandbox.path().join("prod")).unwrap();
    sandbox.write("prod/hosts.ini", outside.as_bytes());
    cluster.succeeds(&["exec", "deploy", "-i", "prod", "--yes"]);
    cluster.succeeds(&["exec", "backup", "-i", "prod"]);
    cluster.succeeds(&["status", "-i", "prod"]);

    let key = fs::read_to_string(sandbox.path().join("prod/pki/ca.key")).unwrap();
    let output = sandbox.runbook(&["status", "-i", "prod/pki/ca.key"]);
    output.assert_stderr(10, &["name the file that lists the hosts"]);
    assert!(key.lines().all(|line| !output.stderr.contains(line)));
}

#[test]
fn a_colleague_without_the_ca_creates_no_second_one() {
    let cluster = LocalCluster::new(1, 1);
    let dir = cluster.sandbox.path();
    let own = format!(
        "[etcd]\netcd1 pki_dir=bare etcd_client_cert={0}/e1/pki/peer.crt etcd_client_key={0}/e1/pki/peer.key\n",
        dir.display()
    );
    cluster.sandbox.write("own.inv", own.as_bytes());
    let words = [
        "exec",
        "rotate-certs",
        "-i",
        "1.inv",
        "-i",
        "own.inv",
        "--yes",
    ];
    let output = cluster.sandbox.runbook(&words);
    output.assert_stderr(10, &["trusts the CA", "copy its ca.crt and ca.key"]);
    assert!(!dir.join("bare").exists());
}

#[test]
fn a_run_that_holds_the_lock_is_named() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    sandbox.write("wait.etcdrb", WAIT.as_bytes());
    let wait = ["exec", "wait.etcdrb", "-i", "1.inv", "-e", "dir=.", "--yes"];
    let (dry_run, backup, status) = std::thread::scope(|scope| {
        let run = scope.spawn(|| cluster.succeeds(&wait));
        while !sandbox.path().join("began").exists() && !run.is_finished() {
            std::thread::sleep(Duration::from_millis(20));
        }
        let outputs = (
            sandbox.runbook(&[&wait[..], &["-C"]].concat()),
            sandbox.runbook(&["exec", "backup", "-i", "1.inv", "-C"]),
            sandbox.runbook(&["status", "-i", "1.inv"]),
        );
        sandbox.write("go", b"");
        outputs
    });
    dry_run.assert_stderr(7, &["`etcd1` is locked by run", "-wait-"]);
    assert_eq!(backup.code, 0, "{}", backup.stderr);
    assert!(status.stdout.contains("-wait-"), "{}", status.stdout);
    let runs = cluster.succeeds(&["runs"]).stdout;
    assert!(runs.lines().all(|line| line.contains('@')), "{runs}");
}
