//! Encrypted and signed backups of a real cluster.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::backups::{default_store, ids, lose_majority};
use crate::data::{count, deployed, ends_with, put, start_empty};
use crate::local_cluster::LocalCluster;

const SEND: &str = r#"runbook send {
  about "Copies a new backup to a host."
  edition 1
  param to: backup = new "where to save it"
  step "Save" on first(group(etcd)) { save-snapshot to to }
  ensure snapshot-verified
  step "Send" on first(group(etcd)) { upload to to "/var/tmp/runbook-{run.id}/snapshot.db" }
}
"#;
const BACKUP: [&str; 4] = ["exec", "backup.etcdrb", "-i", "1.inv"];
const RESTORE: [&str; 8] = [
    "exec",
    "restore.etcdrb",
    "-i",
    "1.inv",
    "--yes",
    "--override",
    "restore-over-live",
    "--reason=test",
];

fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Adds variables to the inventories.
fn set(cluster: &LocalCluster, variables: &str) {
    for size in 1..=cluster.ports.len() {
        let path = cluster.sandbox.path().join(format!("{size}.inv"));
        let inventory = fs::read_to_string(&path).unwrap();
        fs::write(path, format!("{inventory}{variables}\n")).unwrap();
    }
}

fn key_of(cluster: &LocalCluster) -> String {
    let value = cluster.etcdctl(&["get", "key", "--print-value-only"]);
    value.trim().to_owned()
}

#[runbook_test::needs(server)]
#[test]
fn a_missing_key_does_not_hide_a_damaged_backup() {
    let cluster = LocalCluster::new(3, 1);
    let file = cluster.sandbox.path().join("backup.key");
    run("age-keygen", &["-o", file.to_str().unwrap()]);
    let public = run("age-keygen", &["-y", file.to_str().unwrap()]);
    set(&cluster, &format!("backup_recipients={}", public.trim()));
    cluster.succeeds(&BACKUP);
    cluster.etcdctl(&["put", "key", "new"]);
    cluster.succeeds(&BACKUP);
    let newest = &ids(&cluster)[0];
    let snapshot = default_store(&cluster).join(newest);
    fs::write(snapshot.join("snapshot.db.zst.age"), "cut").unwrap();

    let damage = format!("the backup {newest} can't be used");
    cluster
        .sandbox
        .runbook(&["backups", "verify", "latest", "-i", "1.inv"])
        .assert_stderr(10, &[&damage, "set `backup_identity`"]);
}

#[runbook_test::needs(server)]
#[test]
fn encrypts_without_the_private_key_and_restores_with_it() {
    let cluster = LocalCluster::new(3, 1);
    let file = cluster.sandbox.path().join("backup.key");
    let file = file.to_str().unwrap();
    run("age-keygen", &["-o", file]);
    let public = run("age-keygen", &["-y", file]);
    set(&cluster, &format!("backup_recipients={}", public.trim()));
    cluster.etcdctl(&["put", "key", "old"]);
    cluster.succeeds(&BACKUP);
    cluster.etcdctl(&["put", "key", "new"]);

    let no_key = ["is encrypted, and there is no key for it", "set `backup_identity`"];
    for command in [
        &RESTORE[..],
        &["backups", "get", "latest", "-i", "1.inv", "-o", "x.db"],
        &["backups", "verify", "-i", "1.inv"],
    ] {
        cluster.sandbox.runbook(command).assert_stderr(10, &no_key);
    }
    // It would save a backup and then fail to read it.
    cluster.sandbox.write("send.etcdrb", SEND.as_bytes());
    let send = ["exec", "send.etcdrb", "-i", "1.inv", "-C"];
    cluster
        .sandbox
        .runbook(&send)
        .assert_stderr(10, &["`backup_identity`: the run has to read the backup that it saves"]);
    assert_eq!(key_of(&cluster), "new");

    // The key is on a disk that isn't mounted.
    set(&cluster, "backup_identity=media/backup.key");
    cluster.etcdctl(&["put", "key", "old"]);
    cluster.succeeds(&BACKUP);
    cluster.etcdctl(&["put", "key", "new"]);
    cluster.sandbox.runbook(&send).assert_stderr(10, &["has to read the backup", "No such file"]);

    // Relative to the inventory.
    set(&cluster, "backup_identity=backup.key");
    cluster.succeeds(&["backups", "verify", "--all", "-i", "1.inv"]);
    cluster.succeeds(&RESTORE);
    assert_eq!(key_of(&cluster), "old");

    let secret = fs::read_to_string(file).unwrap();
    let secret = secret.lines().last().unwrap();
    let is_secret = |content: &[u8]| String::from_utf8_lossy(content).contains(secret);
    let files = cluster.sandbox.tree().into_iter();
    let leaks =
        files.filter(|(path, content)| is_secret(content) && Path::new(path) != Path::new(file));
    assert_eq!(leaks.count(), 0);
    set(&cluster, &format!("backup_recipients={secret}"));
    let refused = cluster.sandbox.runbook(&BACKUP);
    refused.assert_stderr(10, &["no private key"]);
    assert!(!refused.stderr.contains(secret));
}

#[runbook_test::needs(server)]
#[test]
fn restores_only_what_was_signed() {
    let cluster = LocalCluster::new(3, 1);
    let root = cluster.sandbox.path();
    cluster.etcdctl(&["put", "key", "unsigned"]);
    cluster.succeeds(&BACKUP);

    let key = root.join("signing.key");
    let key = key.to_str().unwrap();
    run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", key]);
    let public = fs::read_to_string(root.join("signing.key.pub")).unwrap();
    cluster.sandbox.write("signers", format!("ops@lab {public}").as_bytes());
    set(&cluster, "backup_signers=signers");
    let unsigned = cluster.sandbox.runbook(&BACKUP);
    unsigned.assert_stderr(10, &["requires signed backups", "set `backup_signing_key`"]);
    cluster.sandbox.runbook(&RESTORE).assert_stderr(10, &["it isn't signed"]);

    set(&cluster, "backup_signing_key=signing.key");
    cluster.etcdctl(&["put", "key", "signed"]);
    cluster.succeeds(&BACKUP);
    let listed = cluster.succeeds(&["backups", "-i", "1.inv"]).stdout;
    assert!(listed.contains("SIGNED BY") && listed.contains("ops@lab"), "{listed}");
    cluster.etcdctl(&["put", "key", "lost"]);
    cluster.succeeds(&RESTORE);
    assert_eq!(key_of(&cluster), "signed");

    let store = fs::read_dir(root.join("backups")).unwrap().next().unwrap();
    let store = store.unwrap().path();
    let id = listed.lines().nth(1).unwrap().split_whitespace().next();
    let dir = store.join(id.unwrap());
    let file = dir.join("snapshot.db.zst");
    let manifest = dir.join("manifest.json");
    let newer = store.join("2026-01-01T00-00-00Z-r9");
    let snapshot = fs::read(&file).unwrap();
    let text = fs::read_to_string(&manifest).unwrap();
    let refuses = |wanted: &str, why: &str| {
        let snapshot = format!("snapshot={wanted}");
        let command = [&RESTORE[..], &["-e", &snapshot]].concat();
        cluster.sandbox.runbook(&command).assert_stderr(10, &[why]);
    };
    let by_path = file.to_str().unwrap();
    fs::write(&file, &snapshot[1..]).unwrap();
    refuses(id.unwrap(), "bytes instead of");
    refuses(by_path, "bytes instead of");
    fs::write(&file, [&snapshot[1..], b"x"].concat()).unwrap();
    refuses(id.unwrap(), "has changed since it was stored");
    refuses(by_path, "has changed since it was stored");
    fs::write(&file, &snapshot).unwrap();
    fs::write(&manifest, text.replace("etcd1", "etcd2")).unwrap();
    refuses("latest", "its manifest isn't what was signed");
    fs::write(&manifest, text).unwrap();
    fs::rename(&dir, &newer).unwrap();
    refuses("2026-01-01T00-00-00Z-r9", "it was renamed from");
    assert_eq!(key_of(&cluster), "signed");

    fs::rename(&newer, &dir).unwrap();
    cluster.succeeds(&BACKUP);
    fs::remove_dir_all(&dir).unwrap();
    let list = || cluster.succeeds(&["backups", "-i", "1.inv"]).stdout;
    assert!(list().contains("it's missing"));
    cluster.succeeds(&["backups", "forget", id.unwrap(), "-i", "1.inv"]);
    assert!(!list().contains("it's missing"));
}

#[runbook_test::needs(server)]
#[test]
fn asks_once_for_each_passphrase_that_is_needed() {
    let cluster = LocalCluster::new(3, 1);
    let sandbox = &cluster.sandbox;
    let [signer, recipient] = ["signing", "identity"].map(|name| {
        let file = sandbox.path().join(name).display().to_string();
        let passphrase = format!("canary {name}");
        run("ssh-keygen", &["-t", "ed25519", "-a", "1", "-N", &passphrase, "-f", &file]);
        fs::read_to_string(file + ".pub").unwrap()
    });
    sandbox.write("signers", format!("ops@lab {signer}").as_bytes());
    set(&cluster, "backup_signing_key=signing\nbackup_signers=signers");
    set(&cluster, &format!("backup_identity=identity\nbackup_recipients={recipient}"));
    let start = |command: &[&str], key: &str, answer: &str| {
        let mut terminal = sandbox.on_terminal(&[], command);
        terminal.wait_for("Passphrase for ");
        terminal.wait_for(&format!("/{key}: "));
        terminal.type_line(answer);
        terminal
    };
    let succeeds = |command: &[&str], key: &str| {
        let (code, screen) = start(command, key, &format!("canary {key}")).wait();
        assert!(code == 0 && !screen.contains("canary"), "{screen}");
    };

    sandbox.runbook(&BACKUP).assert_stderr(10, &["no terminal", "`backup_passphrase_file`"]);
    cluster.etcdctl(&["put", "key", "old"]);
    succeeds(&BACKUP, "signing");
    cluster.etcdctl(&["put", "key", "new"]);
    let (code, screen) = start(&RESTORE, "identity", "guess").wait();
    assert!(code == 10 && screen.contains("wrong passphrase"), "{screen}");
    let stepwise = [&RESTORE[..], &["--step"]].concat();
    let mut stopped = start(&stepwise, "identity", "canary identity");
    stopped.wait_for("without asking: ");
    stopped.type_line("n");
    stopped.wait();
    succeeds(&["resume", "last", "--yes"], "identity");
    assert_eq!(key_of(&cluster), "old");
    for (path, content) in sandbox.tree() {
        assert!(!content.windows(7).any(|part| part == b"canary "), "{path}");
    }

    sandbox.write("passphrase", b"canary signing\n");
    set(&cluster, "backup_passphrase_file=passphrase");
    cluster.succeeds(&BACKUP);
}

#[runbook_test::needs(server)]
#[test]
fn the_repair_of_an_emptied_cluster_asks_for_the_missing_key() {
    let cluster = deployed(1, "");
    let file = cluster.sandbox.path().join("backup.key");
    let file = file.to_str().unwrap();
    run("age-keygen", &["-o", file]);
    let public = run("age-keygen", &["-y", file]);
    set(&cluster, &format!("backup_recipients={}", public.trim()));
    put(&cluster, "old", 9);
    ends_with(0, &cluster, "exec backup");
    start_empty(&cluster, &[1]);
    put(&cluster, "new", 1);
    // A backup from the second in which the members answer isn't compared with them.
    std::thread::sleep(Duration::from_secs(1));
    let text = ends_with(3, &cluster, "repair --yes");
    assert!(text.contains("set `backup_identity`"), "{text}");
    set(&cluster, &format!("backup_identity={file}"));
    ends_with(0, &cluster, "repair --yes --override restore-over-live --reason test");
    assert_eq!(count(&cluster, "old"), 9);
}

/// Creates an SSH key in the sandbox, and returns its public key.
fn new_key(cluster: &LocalCluster, name: &str) -> String {
    let file = cluster.sandbox.path().join(name);
    let file = file.to_str().unwrap();
    run("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", file]);
    let public = fs::read_to_string(format!("{file}.pub")).unwrap();
    public.trim().to_owned()
}

/// The names of the files below a directory of the sandbox.
fn files_in(cluster: &LocalCluster, dir: &str) -> Vec<String> {
    let tree = cluster.sandbox.tree_where(|path| path.contains(dir));
    tree.into_keys().collect()
}

#[runbook_test::needs(server)]
#[test]
fn protection_does_not_vanish_in_another_directory() {
    let cluster = deployed(1, "");
    let root = cluster.sandbox.path();
    let public = new_key(&cluster, "key");
    fs::create_dir_all(root.join("repo/group_vars")).unwrap();
    fs::create_dir(root.join("store")).unwrap();
    let back_up_in_repo = |variables: &str| {
        let variables = format!("backup_recipients: {public}\n{variables}");
        fs::write(root.join("repo/group_vars/etcd.yml"), variables).unwrap();
        let words = ["exec", "backup.etcdrb", "-i", "../1.inv"];
        let output = cluster.sandbox.runbook_in("repo", &words);
        assert_eq!(output.code, 0, "{}", output.stderr);
    };
    let has_plain = || files_in(&cluster, "/snapshot.db").iter().any(|it| it.ends_with(".zst"));

    let other_store = format!("backup_store: {}/store", root.display());
    let signing = format!("backup_signing_key: {}/key", root.display());
    for variables in [other_store, signing] {
        back_up_in_repo(&variables);
        let text = ends_with(10, &cluster, "exec backup --yes");
        assert!(text.contains("add `-e backup_recipients=` once"), "{text}");
    }
    let text = ends_with(10, &cluster, "exec backup -e backup_recipients=");
    assert!(text.contains("add `-e backup_signing_key=` once"), "{text}");
    assert!(!has_plain());

    ends_with(0, &cluster, "exec backup -e backup_recipients= -e backup_signing_key=");
    ends_with(0, &cluster, "exec backup");
    assert!(has_plain());
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_without_a_requested_secret_is_saved_and_fails() {
    let cluster = deployed(1, "etcd_scheme=http\n");
    set(&cluster, &format!("backup_recipients={}", new_key(&cluster, "key")));
    for (saved, (setting, why)) in (1..).zip([
        ("backup_secrets", "found nothing to save"),
        ("backup_kubernetes_keys", "no API server was found"),
    ]) {
        let text = ends_with(2, &cluster, &format!("exec backup --yes -e {setting}=true"));
        assert!(text.contains("was saved, but") && text.contains(why), "{text}");
        assert_eq!(files_in(&cluster, "/snapshot.db.zst.age").len(), saved);
        let metrics = ends_with(0, &cluster, "status --format prometheus");
        let (_, rest) = metrics.split_once("runbook_etcd_backup_failed{").unwrap();
        assert!(rest.split_once("} ").unwrap().1.starts_with('1'), "{metrics}");
    }
    // The secret is still missing, so resuming the run is no way to exit code 0.
    assert_eq!(cluster.sandbox.runbook(&["resume", "last", "--yes"]).code, 2);
}

#[runbook_test::needs(server)]
#[test]
fn a_held_snapshot_is_encrypted_and_moved_by_the_next_backup() {
    let cluster = deployed(3, "backup_store=store\n");
    set(&cluster, &format!("backup_recipients={}", new_key(&cluster, "key")));
    cluster.etcdctl(&["put", "password", "heron-2210"]);
    lose_majority(&cluster);
    let text = ends_with(0, &cluster, "exec recover-majority --yes");
    assert!(text.contains("backup: not stored"), "{text}");

    let held = fs::read_dir(cluster.sandbox.path().join("state/held")).unwrap();
    let mut held: Vec<_> = held.map(|entry| entry.unwrap().path()).collect();
    held.sort();
    assert_eq!(held.len(), 2, "a snapshot and its manifest: {held:?}");
    assert!(fs::read(&held[0]).unwrap().starts_with(b"age-encryption.org/"));
    let restore = format!(
        "exec restore --dry-run --override restore-over-live --reason test -e snapshot={}",
        held[0].display()
    );
    assert!(ends_with(10, &cluster, &restore).contains("backup_identity"));
    ends_with(0, &cluster, &format!("{restore} -e backup_identity=key"));

    fs::create_dir(cluster.sandbox.path().join("store")).unwrap();
    ends_with(0, &cluster, "exec backup");
    assert!(held.iter().all(|file| !file.exists()));
    let verified = ends_with(0, &cluster, "backups verify --all -e backup_identity=key");
    assert_eq!(verified.matches("valid").count(), 2, "{verified}");
    assert!(!ends_with(0, &cluster, "backups").contains("suspect"));
}

#[runbook_test::needs(server)]
#[test]
fn a_misspelled_name_does_not_turn_encryption_off() {
    let cluster = deployed(1, "");
    let key = new_key(&cluster, "key");
    set(&cluster, &format!("backup_recipient={key}"));

    let text = ends_with(10, &cluster, "exec backup --yes");
    assert!(text.contains("wouldn't be encrypted"), "{text}");
    assert!(files_in(&cluster, "/snapshot.db").is_empty());

    set(&cluster, "backup_recipients=");
    ends_with(0, &cluster, "exec backup --yes");

    // Nor does one turn off the check of signatures, or drop a setting.
    set(&cluster, "etcd_quota_byte=1");
    ends_with(0, &cluster, "exec backup --yes");
    let text = ends_with(10, &cluster, "exec configure --yes");
    assert!(text.contains("sets `etcd_quota_byte`"), "{text}");
    set(&cluster, "backup_signer=signers");
    let text = ends_with(10, &cluster, "backups verify latest");
    assert!(text.contains("no signature would be checked"), "{text}");
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_that_misses_a_misspelled_setting_is_saved_and_fails() {
    let cluster = deployed(1, "backup_stoer=store\n");
    let store = cluster.sandbox.path().join("store");
    fs::create_dir(&store).unwrap();

    let text = ends_with(2, &cluster, "exec backup --yes");
    assert!(text.contains("was saved, but without `backup_store`"), "{text}");
    assert_eq!(files_in(&cluster, "/snapshot.db").len(), 1);

    set(&cluster, "backup_store=store");
    ends_with(0, &cluster, "exec backup --yes");
    assert_ne!(fs::read_dir(store).unwrap().count(), 0);
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "a_held_snapshot_is_encrypted_and_moved_by_the_next_backup")
)]
#[test]
fn a_saved_plan_or_a_resumed_backup_moves_the_snapshot_of_a_superseded_recovery() {
    for is_saved_plan in [true, false] {
        let cluster = deployed(3, "backup_store=store\n");
        let sandbox = &cluster.sandbox;
        let key = new_key(&cluster, "key");
        set(&cluster, &format!("backup_recipients={key}"));
        fs::create_dir(sandbox.path().join("store")).unwrap();
        let go = sandbox.path().join("go");
        let write_with_wait = |runbook: &str, step: &str| {
            let wait = format!(
                "step \"Wait\" on here {{ shell \"test -e {}\" changes nothing }}\n{step}",
                go.display()
            );
            let text = cluster.succeeds(&["view", runbook]).stdout;
            let text = text.replacen(step, &wait, 1);
            let text = text.replace("rollback before irreversible, else pause", "pause");
            sandbox.write("own.etcdrb", text.as_bytes());
        };
        let held = || fs::read_dir(sandbox.path().join("state/held")).unwrap().count();

        lose_majority(&cluster);
        write_with_wait("recover-majority", "step \"Push the snapshot\"");
        ends_with(2, &cluster, "exec own.etcdrb --yes");
        ends_with(0, &cluster, "exec recover-majority --yes");
        assert_eq!(held(), 2, "the first run's snapshot and its manifest");

        if is_saved_plan {
            ends_with(0, &cluster, "plan backup -o backup.plan");
            ends_with(0, &cluster, "exec backup.plan");
        } else {
            write_with_wait("backup", "step \"");
            ends_with(2, &cluster, "exec own.etcdrb --yes");
            fs::write(&go, "").unwrap();
            ends_with(0, &cluster, "resume last");
        }
        assert_eq!(held(), 0);
        let verified = ends_with(0, &cluster, "backups verify --all -e backup_identity=key");
        assert_eq!(verified.matches("valid").count(), 3, "{verified}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn an_encrypted_backup_includes_the_ca_unless_that_is_turned_off() {
    let cluster = deployed(1, "");
    let recipient = new_key(&cluster, "key");
    set(&cluster, &format!("backup_recipients={recipient}"));
    let latest = || {
        let listing = ends_with(0, &cluster, "backups --format json");
        let listing: serde_json::Value = serde_json::from_str(&listing).unwrap();
        listing["backups"][0]["manifest"].clone()
    };

    let text = ends_with(0, &cluster, "exec backup --yes");
    assert!(!text.contains("lacks"), "{text}");
    assert!(latest()["secrets"].is_string());
    // No API server uses this cluster, so nothing may lead to kubeadm.
    assert!(latest()["secret_kinds"].is_null());

    ends_with(0, &cluster, "exec backup --yes -e backup_secrets=false");
    assert!(latest()["secrets"].is_null());
}

#[runbook_test::needs(server)]
#[test]
fn a_backup_without_the_key_of_secrets_is_saved_and_fails() {
    const LACK: &str = "lacks the key that decrypts Kubernetes' Secrets";
    const DECLINED: &str = "-e backup_secrets=false -e backup_kubernetes_keys=false";
    let cluster = deployed(1, "");
    let says = |code, line: &str, part: &str| {
        let text = ends_with(code, &cluster, line);
        let words: Vec<_> = text.split_whitespace().filter(|word| *word != "│").collect();
        assert!(words.join(" ").contains(part), "{line}: {text}");
    };
    let store = |value| cluster.etcdctl(&["put", "/registry/secrets/shop/db", value]);

    store("k8s:enc:aescbc:v1:first:sealed");
    says(2, "exec backup --yes", "set `backup_recipients`");
    assert_eq!(files_in(&cluster, "/snapshot.db.zst").len(), 1);
    says(0, "backups verify", LACK);
    let restore = "exec restore -C --override restore-over-live --reason test";
    says(0, restore, LACK);
    says(2, "exec backup --yes -e to=own.db", "save the backup in the store");
    says(2, "exec backup --yes -e backup_secrets=false", LACK);
    let declined = ends_with(0, &cluster, &format!("exec backup --yes {DECLINED}"));
    assert!(!declined.contains("lacks"), "{declined}");

    store("k8s:enc:kms:v2:vault:sealed");
    for line in ["exec backup --yes", "backups verify", restore] {
        says(0, line, "KMS provider's key for Kubernetes' Secrets, which lives elsewhere");
    }

    store("k8s:enc:secretbox:v1:second:sealed");
    let recipient = new_key(&cluster, "key");
    set(&cluster, &format!("backup_recipients={recipient}"));
    says(2, "exec backup --yes", "in the group `apiserver`");
}
