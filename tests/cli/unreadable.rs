//! What can't be read isn't taken for unset.

use std::fs;
use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::support::Sandbox;

/// Sets `backup_keep: all 30d`, `backup_signing_key: key`, and `backup_recipients` from `key.pub`.
const PROTECTION: &[u8] = include_bytes!("../fixtures/vaults/protection.yml");
/// Sets `backup_store: elsewhere`.
const STORE: &[u8] = include_bytes!("../fixtures/vaults/store.yml");
/// Its password is `other password`.
const OTHER: &[u8] = include_bytes!("../fixtures/vaults/other.yml");
const INLINE: &[u8] = include_bytes!("../fixtures/vaults/inline.yml");
const RIGHT: &str = "--vault-password-file=right";

#[test]
fn a_password_must_open_some_vault() {
    for (name, vault) in [("group_vars/etcd", STORE), ("inventory/more.yml", OTHER)] {
        let sandbox = Sandbox::new();
        sandbox.write("inventory/hosts", b"[etcd]\nh ansible_connection=local\n[web]\nw\n");
        sandbox.write(name, vault);
        sandbox.write("wrong", b"wrong");
        for command in [&["backups"][..], &["vars", "h"], &["exec", "backup", "--list-hosts"]] {
            let run =
                |more: &[&str]| sandbox.runbook(&[command, &["-i", "inventory"], more].concat());
            run(&[]).assert_stderr(0, &[]);
            run(&["--vault-password-file=wrong"]).assert_stderr(10, &[name, "wrong` is wrong"]);
        }
    }
    let sandbox = Sandbox::new();
    sandbox.write("group_vars/all", OTHER);
    sandbox.write("host_vars/etcd2", INLINE);
    sandbox.write("right", b"right password");
    sandbox.runbook(&["vars", "etcd1", "-i", "local.inv", RIGHT]).assert_stderr(0, &["not used"]);
}

#[test]
fn a_value_with_another_password_only_matters_where_it_is_used() {
    let (_, value) = std::str::from_utf8(INLINE).unwrap().split_once("!vault").unwrap();
    for (name, code) in [("shop_password", 0), ("backup_recipients", 10), ("backup_store", 10)] {
        let sandbox = Sandbox::new();
        sandbox.write("group_vars/all", format!("{name}: !vault{value}").as_bytes());
        sandbox.write("wrong", b"wrong");
        let output =
            sandbox.runbook(&["backups", "-i", "local.inv", "--vault-password-file=wrong"]);
        output.assert_stderr(code, &[]);
        assert_eq!(output.stderr.contains(name), code != 0, "{}", output.stderr);
    }
}

#[runbook_test::needs(server)]
#[test]
fn cluster_backups_are_neither_weakened_nor_removed_by_a_closed_vault() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let keygen = Command::new("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-f"])
        .arg(sandbox.path().join("key"))
        .status();
    assert!(keygen.unwrap().success());
    sandbox.write("right", b"right password");
    sandbox.write("group_vars/all", b"backup_keep: daily 1d");
    sandbox.write("group_vars/etcd", PROTECTION);
    let backup =
        |more: &[&str]| sandbox.runbook(&[&["exec", "backup", "-i", "1.inv"], more].concat());
    let prune =
        |more: &[&str]| sandbox.runbook(&[&["backups", "prune", "-i", "1.inv"], more].concat());
    let count = || sandbox.tree().keys().filter(|name| name.ends_with("manifest.json")).count();

    backup(&[]).assert_stderr(0, &["not used"]);
    backup(&[RIGHT]).assert_stderr(0, &[]);
    backup(&[]).assert_stderr(10, &["the last backup is encrypted", "group_vars/etcd"]);
    backup(&["-ebackup_recipients={{ hidden | default('') }}"])
        .assert_stderr(10, &["is encrypted, but"]);
    let recipients = "-ebackup_recipients={{ lookup('file', 'key.pub') }}";
    backup(&[recipients, "-ebackup_secrets=true"])
        .assert_stderr(10, &["the last backup is signed"]);
    prune(&[]).assert_stderr(10, &["`backup_keep` may be set in group_vars/etcd"]);
    prune(&["-ebackup_keep='daily 1d'"]).assert_stderr(10, &["the last backup is signed"]);
    assert_eq!(count(), 2);
    let signed = "-ebackup_signing_key=key";
    backup(&[recipients, signed, "-ebackup_secrets=true"]).assert_stderr(0, &[]);
    backup(&[recipients, signed]).assert_stderr(10, &["includes the cluster's secrets"]);

    fs::create_dir(sandbox.path().join("elsewhere")).unwrap();
    sandbox.write("group_vars/etcd", STORE);
    backup(&[RIGHT, "-ebackup_recipients={{ unset | default('') }}"])
        .assert_stderr(10, &["the last backup is encrypted"]);
    backup(&[RIGHT, "-ebackup_recipients="]).assert_stderr(0, &[]);
    backup(&[]).assert_stderr(10, &["the last backup went to", "elsewhere"]);
    assert_eq!(count(), 4);
    backup(&["-ebackup_store=elsewhere"]).assert_stderr(0, &[]);

    let status = sandbox.runbook(&["status", "-i", "1.inv", "-ebackup_store={{ typo }}"]);
    assert!((status.stdout + &status.stderr).contains("`typo`"));
}

#[test]
fn variables_that_cannot_be_reached_are_an_error() {
    let sandbox = Sandbox::new();
    let vars = || sandbox.runbook(&["vars", "etcd1", "-i", "local.inv"]);
    sandbox.write(&format!("group_vars/etcd/{}vars.yml", "a/".repeat(20)), b"a: 1");
    vars().assert_stderr(10, &["nested too deeply"]);
    fs::remove_dir_all(sandbox.path().join("group_vars/etcd/a")).unwrap();
    std::os::unix::fs::symlink("loop.yml", sandbox.path().join("group_vars/etcd/loop.yml"))
        .unwrap();
    vars().assert_stderr(10, &["loop.yml"]);
}

#[test]
fn a_tilde_is_the_home_directory_in_each_local_path() {
    let sandbox = Sandbox::new();
    sandbox.write("me/store/.keep", b"");
    sandbox.write("me/prod.inv", b"[etcd]\nh ansible_connection=local backup_store=~/store\n");
    let home = sandbox.path().join("me").display().to_string();
    let run = |words: &[&str]| {
        sandbox.runbook_with(&[("HOME", &home), ("RUNBOOK_INVENTORY", "~/prod.inv")], words)
    };
    run(&["backups"]).assert_stderr(0, &[&format!("{home}/store")]);
    for words in [
        &["backups", "-ebackup_signers=~/absent"][..],
        &["plan", "backup", "-ebackup_signing_key=~/absent"],
        &["plan", "backup", "--become-password-file=~/absent"],
        &["plan", "restore", "-esnapshot=~/absent"],
    ] {
        run(words).assert_stderr(10, &[&format!("{home}/absent")]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn cluster_restores_name_a_manifest_that_they_cannot_use() {
    let cluster = LocalCluster::new(1, 1);
    cluster.succeeds(&["exec", "backup", "-i", "1.inv", "-eto=saved.db"]);
    cluster.sandbox.write("saved.db.json", b"{");
    cluster.kill(1);
    let plan = cluster.succeeds(&["exec", "restore", "-i", "1.inv", "-esnapshot=saved.db", "-yq"]);
    plan.assert_stderr(0, &["saved.db.json isn't used"]);
}
