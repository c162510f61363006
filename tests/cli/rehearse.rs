//! `runbook rehearse` on this machine, with real etcd but no running cluster.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::support::{INVENTORY, Sandbox, remove_receipts};

const RESTORE: [&str; 6] =
    ["rehearse", "restore.etcdrb", "-i", "own.inv", "-e", "snapshot=backup.db"];

/// A sandbox with a snapshot, and a cluster whose name is unique: root's runs store receipts under
/// it, outside of the sandbox.
struct RehearsalFixture {
    sandbox: Sandbox,
    cluster: String,
}

impl Drop for RehearsalFixture {
    fn drop(&mut self) {
        for name in [self.cluster.clone(), format!("{}%20%28rehearsal%29", self.cluster)] {
            remove_receipts(&name);
        }
    }
}

impl RehearsalFixture {
    fn new() -> Self {
        let sandbox = Sandbox::new();
        let cluster = sandbox.unique_name("stage");
        let inventory = format!("{INVENTORY}etcd_cluster={cluster}\n");
        sandbox.write("own.inv", inventory.as_bytes());
        let packed = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/fixtures/snapshots/3.4.23/before.db.gz"
        );
        let unpacked = Command::new("gzip").args(["-dc", packed]).output().unwrap();
        sandbox.write("backup.db", &unpacked.stdout);
        Self { sandbox, cluster }
    }

    /// All files except for journals and control sockets.
    fn files(&self) -> Vec<String> {
        let is_listed = |path: &String| !path.contains("/state/") && !path.contains("/runbook-");
        self.sandbox.tree().into_keys().filter(is_listed).collect()
    }
}

#[runbook_test::needs(server)]
#[test]
fn prints_times_last_and_removes_everything() {
    let fixture = RehearsalFixture::new();
    fs::create_dir(fixture.sandbox.path().join("state")).unwrap();
    // Without root, the hosts keep their journals below this directory.
    fs::create_dir_all(fixture.sandbox.path().join(".local/state")).unwrap();
    let before = fixture.files();
    let output = fixture.sandbox.runbook(&[&RESTORE[..], &["--format", "json"]].concat());
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let times: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(times["done"], true);
    assert_eq!(times["compared"], "revision 1000000031, 5 keys");
    let kinds: Vec<_> = times["phases"].as_array().unwrap().iter().map(|p| &p["kind"]).collect();
    assert_eq!(kinds, ["push", "trial-restore", "restore", "start", "read-back"]);
    for phase in times["phases"].as_array().unwrap() {
        assert_eq!(phase["hosts_ms"].as_object().unwrap().len(), 3, "{phase}");
    }
    assert!(times["estimate_ms"].as_u64().unwrap() > 0);

    // Other formats print a table.
    let table = fixture.sandbox.runbook(&[&RESTORE[..], &["--format", "quiet"]].concat());
    assert_eq!(table.code, 0, "{}{}", table.stdout, table.stderr);
    for words in ["PHASE", "Start the copy", "Measured recovery time", "Not measured", "Stop etcd"]
    {
        assert!(table.stdout.contains(words), "`{words}`: {}", table.stdout);
    }
    let mut after = fixture.files();
    after.retain(|path| !before.contains(path));
    assert_eq!(after, [""; 0], "something is left");
    let clean = fixture.sandbox.runbook(&["rehearse", "--clean", "-i", "own.inv"]);
    assert_eq!(clean.code, 0, "{}", clean.stderr);
    assert!(
        clean.stderr.contains("no rehearsal from this control node left anything"),
        "{}",
        clean.stderr
    );
}

#[runbook_test::needs(server)]
#[test]
fn dry_run_shows_skipped_steps_and_writes_nothing() {
    let fixture = RehearsalFixture::new();
    let before = fixture.sandbox.tree();
    let output = fixture.sandbox.runbook(&[&RESTORE[..], &["--dry-run"]].concat());
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(output.stdout.contains("Restore a copy next to the data"), "{}", output.stdout);
    assert!(output.stdout.contains("not rehearsed: "), "{}", output.stdout);
    let mut after = fixture.sandbox.tree();
    after.retain(|path, _| !path.contains("/runbook-") && !path.contains("/state/"));
    assert!(after.keys().all(|path| before.contains_key(path) || path.ends_with("/state/")));
}

#[runbook_test::needs(server)]
#[test]
fn refuses_runbooks_that_restore_nothing() {
    let sandbox = Sandbox::new();
    for name in ["deploy.etcdrb", "backup.etcdrb"] {
        let output = sandbox.runbook(&["rehearse", name, "-i", "local.inv"]);
        output.assert_stderr(
            10,
            &[
                "has nothing to rehearse: it doesn't restore a data directory",
                &format!("runbook exec {name} -i local.inv --dry-run"),
            ],
        );
    }
    sandbox.runbook(&["rehearse", "-i", "local.inv"]).assert_stderr(64, &["<RUNBOOK>"]);
    let both = ["rehearse", "restore", "--clean", "-i", "local.inv"];
    sandbox.runbook(&both).assert_stderr(64, &["cannot be used with"]);
}

#[runbook_test::needs(server)]
#[test]
fn refuses_to_rehearse_during_a_run() {
    let fixture = RehearsalFixture::new();
    let host = PathBuf::from("/var/lib/runbook").join(&fixture.cluster).join("etcd2");
    let home =
        fixture.sandbox.path().join(".local/state/runbook").join(&fixture.cluster).join("etcd2");
    for dir in [host, home] {
        // Locks of root are in the first directory, locks of other users in the second.
        if fs::create_dir_all(&dir).is_ok() {
            let lock = r#"{"run":"r7","holder":"ann@ops2","since":"2026-01-01T00:00:00Z"}"#;
            fs::write(dir.join("lock"), format!("r7\n{lock}\n")).unwrap();
        }
    }
    let output = fixture.sandbox.runbook(&RESTORE);
    output.assert_stderr(7, &["run `r7` of `ann@ops2` has been running on `etcd2`"]);
}
