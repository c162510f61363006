//! Incidents on clusters with a past: an earlier restore, an unfinished join, or a rollback.

use std::fs;
use std::time::{Duration, Instant};

use crate::incidents::start;
use crate::keys::{etcdctl, put, run, stdout};
use crate::local_cluster::LocalCluster;
use crate::versions::fill;

/// Deploys the first members of three, without TLS, and writes one key.
fn deploy(version: &str, count: usize) -> LocalCluster {
    let variables = "etcd_scheme=http\netcd_install=archive\netcd_archive=archives\n";
    let cluster = LocalCluster::prepare(3, variables);
    fill(&cluster.sandbox.path().join("archives"), &[version]);
    stdout(&cluster.sandbox, &format!("exec deploy -i {count}.inv --yes -q"));
    put(&cluster, "key", "kept");
    cluster
}

fn lose_data(cluster: &LocalCluster, n: usize) {
    cluster.kill(n);
    fs::remove_dir_all(cluster.sandbox.path().join(format!("e{n}/data/member"))).unwrap();
}

#[track_caller]
fn wait_until(holds: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < deadline);
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// The key is read with quorum.
#[track_caller]
fn assert_serves(cluster: &LocalCluster, voters: usize, options: &[&str]) {
    let ask = |words: [&str; 2]| {
        etcdctl(cluster, &[&words, options, &["--command-timeout=30s"]].concat(), b"")
    };
    assert_eq!(ask(["get", "key"]), "key\nkept\n");
    assert_eq!(ask(["member", "list"]).matches(", false").count(), voters);
}

fn recover_after_a_restore(losses: &[[usize; 2]]) {
    let cluster = deploy("3.6.17", 3);
    let sandbox = &cluster.sandbox;
    stdout(sandbox, "exec backup -i 3.inv --yes -q");
    stdout(sandbox, "exec restore -i 3.inv --yes -q --override restore-over-live --reason test");
    for &lost in losses {
        for n in lost {
            lose_data(&cluster, n);
        }
        stdout(sandbox, "exec recover-majority -i 3.inv --yes -q");
        assert_serves(&cluster, 3, &[]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn recovers_a_restored_cluster() {
    recover_after_a_restore(&[[2, 3]]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "recovers_a_restored_cluster"))]
#[test]
fn recovers_the_majority_of_a_restored_cluster_twice() {
    recover_after_a_restore(&[[2, 3], [1, 2]]);
}

/// One voter and one learner. `login.inv` has both, and the password.
fn learner_with_password() -> LocalCluster {
    let cluster = deploy("3.6.17", 1);
    let sandbox = &cluster.sandbox;
    stdout(sandbox, "exec scale-up -i 2.inv --yes -q");
    let settings = fs::read_to_string(sandbox.path().join("e2/etcd.conf")).unwrap();
    stdout(sandbox, "exec scale-down -i 2.inv --yes -q -e member=etcd2");
    let peer = format!("--peer-urls=http://127.0.0.1:{}", cluster.ports[1].1);
    etcdctl(&cluster, &["member", "add", "etcd2", "--learner", &peer], b"");
    sandbox.write("e2/etcd.conf", settings.replace("STATE=new", "STATE=existing").as_bytes());
    start(&cluster, 2);
    wait_until(|| etcdctl(&cluster, &["member", "list"], b"").contains("started, etcd2"));
    etcdctl(&cluster, &["user", "add", "root:secret"], b"");
    etcdctl(&cluster, &["auth", "enable"], b"");
    let hosts = fs::read_to_string(sandbox.path().join("2.inv")).unwrap();
    sandbox.write(
        "login.inv",
        (hosts + "etcd_username=root\netcd_password_file=password\n").as_bytes(),
    );
    sandbox.write("password", b"secret");
    cluster
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "starts_the_voter_that_a_learner_needs_for_its_login")
)]
#[test]
fn finishes_the_join_of_a_learner_with_a_password() {
    let cluster = learner_with_password();
    let sandbox = &cluster.sandbox;
    sandbox.write("password", b"wrong");
    let status = run(sandbox, "status -i login.inv");
    let text = status.stdout + &status.stderr;
    assert!(text.contains("password") && !text.contains("learner"), "{text}");
    sandbox.write("password", b"secret");
    stdout(sandbox, "repair -i login.inv --yes -q");
    assert_serves(&cluster, 2, &["--user=root:secret"]);
}

#[runbook_test::needs(server)]
#[test]
fn starts_the_voter_that_a_learner_needs_for_its_login() {
    let cluster = learner_with_password();
    cluster.kill(1);
    stdout(&cluster.sandbox, "repair -i login.inv --yes -q");
    assert_serves(&cluster, 2, &["--user=root:secret"]);
}

fn kill_after_a_rollback(versions: &[&str]) {
    for &version in versions {
        let cluster = deploy(version, 1);
        stdout(&cluster.sandbox, "exec scale-up -i 2.inv --yes -q");
        run(&cluster.sandbox, "rollback last -i 2.inv --yes -q");
        assert_eq!(cluster.pid(2), None, "{version}");
        cluster.kill(1);
        start(&cluster, 1);
        assert_serves(&cluster, 1, &[]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn survives_a_kill_after_a_rollback() {
    kill_after_a_rollback(&["3.6.17"]);
}

#[runbook_test::needs(
    server,
    etcd_3_4,
    full_run(same_rule_as = "survives_a_kill_after_a_rollback")
)]
#[test]
fn survives_a_kill_after_the_rollback_of_a_scale_up() {
    kill_after_a_rollback(&["3.4.23", "3.5.36", "3.6.17", "3.7.4"]);
}
