//! Hosts that join a cluster, or get their first etcd, without any preparation.

use std::fs;

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;
use crate::support::CommandOutput;

fn runbook(cluster: &LocalCluster, words: &str) -> CommandOutput {
    let words: Vec<_> = words.split(' ').collect();
    cluster.sandbox.runbook(&words)
}

/// The screen, without its line breaks.
#[track_caller]
fn screen(cluster: &LocalCluster, code: i32, words: &str) -> String {
    let output = runbook(cluster, words);
    let text = format!("{}{}", output.stdout, output.stderr);
    assert_eq!(output.code, code, "{words}: {text}");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Gives one host a directory of its own for etcd's binaries.
fn set_bin_dir(cluster: &LocalCluster, inventory: &str, n: usize) {
    let path = cluster.sandbox.path().join(inventory);
    let text = fs::read_to_string(&path).unwrap();
    let line = format!("etcd{n} etcd_bin_dir=e{n}/bin ");
    fs::write(path, text.replace(&format!("etcd{n} "), &line)).unwrap();
}

#[runbook_test::needs(server)]
#[test]
fn deploy_leads_to_scale_up_which_copies_the_binaries() {
    let cluster = LocalCluster::new(2, 1);
    set_bin_dir(&cluster, "2.inv", 2);
    screen(&cluster, 0, "exec backup -i 1.inv");

    let refusal = screen(&cluster, 3, "exec deploy -i 2.inv --yes");
    assert!(refusal.contains("next: runbook exec scale-up"), "{refusal}");
    for word in ["empty", "restore"] {
        assert!(!refusal.contains(word), "{refusal}");
    }

    let plan = screen(&cluster, 0, "exec scale-up -i 2.inv --dry-run");
    assert!(plan.contains(" from etcd1:/") && plan.contains("SHA-256"), "{plan}");
    screen(&cluster, 0, "exec scale-up -i 2.inv --yes");
    assert_eq!(cluster.voters(), ["etcd1", "etcd2"]);
    let copy = cluster.sandbox.path().join("e2/bin/etcd");
    let original = pinned_etcd::bin_dir().join("etcd");
    assert!(fs::read(&copy).unwrap() == fs::read(original).unwrap());

    screen(&cluster, 5, "rollback last --yes");
    assert_eq!(cluster.voters(), ["etcd1"]);
    assert!(!copy.exists());
}

#[runbook_test::needs(server)]
#[test]
fn a_plan_needs_no_ca_key_that_its_run_borrows() {
    let cluster = LocalCluster::new(2, 1);
    let path = |name: &str| cluster.sandbox.path().join(name);
    fs::rename(path("pki/ca.key"), path("e1/pki/ca.key")).unwrap();

    let plan = screen(&cluster, 0, "exec scale-up -i 2.inv --dry-run");
    assert!(plan.contains("borrows the CA's key, etcd1:/"), "{plan}");
    screen(&cluster, 0, "plan scale-up -i 2.inv --out grow.plan");
    assert!(!path("pki/ca.key").exists() && !path("pki/etcd2").exists());

    let refusal = screen(&cluster, 10, "exec grow.plan");
    assert!(refusal.contains("pass --yes to read it"), "{refusal}");
    screen(&cluster, 0, "exec grow.plan --yes");
    assert_eq!(cluster.voters(), ["etcd1", "etcd2"]);
    assert!(!path("pki/ca.key").exists());
}

#[test]
fn deploy_says_how_to_install_etcd_and_installs_the_inventorys_version() {
    let cluster = LocalCluster::without_inventories(1);
    let deploy = |code, variables: &str| {
        cluster.write_inventory("1.inv", &[1], variables);
        screen(&cluster, code, "exec deploy -i 1.inv --dry-run")
    };
    let refusal = deploy(3, "etcd_bin_dir=bin\n");
    assert!(refusal.contains("`etcd_install=archive` and `etcd_archive="), "{refusal}");

    let mut sums = Vec::new();
    for version in ["3.5.16", "3.5.36"] {
        let name = format!("etcd-v{version}.tar.gz");
        cluster.sandbox.write(&format!("releases/{name}"), b"etcd");
        sums.push(format!("{}  {name}\n", runbook_model::facts::sha256(b"etcd")));
    }
    cluster.sandbox.write("releases/SHA256SUMS", sums.concat().as_bytes());
    let archives = "etcd_install=archive\netcd_archive=releases\n";
    for (code, version, expected) in [
        (0, "", "-> 3.5.36"),
        (0, "etcd_version=v3.5.16\n", "-> 3.5.16"),
        (10, "etcd_version=3.5.21\n", "only 3.5.16, 3.5.36"),
        (10, "etcd_version=latest\n", "a release of etcd"),
    ] {
        let said = deploy(code, &format!("{archives}{version}"));
        assert!(said.contains(expected), "{version}: {said}");
    }
}

#[test]
fn a_replacement_without_its_member_has_one_error() {
    let sandbox = crate::support::Sandbox::new();
    sandbox.write("one.inv", b"[etcd]\netcd1 ansible_connection=local\n");
    let output = sandbox.runbook(&["exec", "replace", "-i", "one.inv", "--dry-run"]);
    output.assert_stderr(10, &["the parameter `member` has no value"]);
    assert!(!output.stderr.contains("has no host"), "{}", output.stderr);
}
