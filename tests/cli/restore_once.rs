//! A restore uses the result of its trial, unless anything has happened to it.

use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use crate::local_cluster::LocalCluster;

const RESUME: [&str; 7] = ["resume", "last", "-i", "1.inv", "--yes", "--format", "plain"];
const CHANGED: &str = "files have changed since the trial restore";

/// A restore of a snapshot with 3 MB of free pages.
struct PausedRestore {
    cluster: LocalCluster,
    trial: PathBuf,
    run: String,
}

impl PausedRestore {
    fn before(step: &str) -> Self {
        let cluster = LocalCluster::new(1, 1);
        cluster.put_random_megabytes(3);
        cluster.etcdctl(&["del", "--prefix", "random"]);
        let put: serde_json::Value =
            serde_json::from_str(&cluster.etcdctl(&["put", "key", "saved", "-w", "json"])).unwrap();
        cluster.etcdctl(&["compact", "--physical", &put["header"]["revision"].to_string()]);
        cluster.etcdctl(&[
            "snapshot",
            "save",
            cluster.sandbox.path().join("backup.db").to_str().unwrap(),
        ]);
        cluster.etcdctl(&["put", "key", "later"]);
        let dir = cluster.sandbox.path();
        let step = format!("step \"{step}\"");
        let wait = format!(
            "step \"Wait\" on members {{ shell \"test -e {}/go\" changes nothing }}\n{step}",
            dir.display()
        );
        let text = cluster.succeeds(&["view", "restore"]).stdout.replace(&step, &wait);
        let text = text.replace("rollback before irreversible, else pause", "pause");
        cluster.sandbox.write("own.etcdrb", text.as_bytes());
        let words = "exec own.etcdrb -i 1.inv --yes -e snapshot=backup.db --override restore-over-live --reason test";
        let output = cluster.sandbox.runbook(&Vec::from_iter(words.split(' ')));
        let mut names =
            fs::read_dir(dir.join("e1")).unwrap().map(|entry| entry.unwrap().file_name());
        let run =
            names.find_map(|name| Some(name.to_str()?.strip_prefix("data.trial-")?.to_owned()));
        let run = run.unwrap_or_else(|| panic!("{}{}", output.stdout, output.stderr));
        cluster.sandbox.write("go", b"");
        let trial = dir.join(format!("e1/data.trial-{run}"));
        Self { cluster, trial, run }
    }

    fn database(&self) -> PathBuf {
        self.trial.join("data/member/snap/db")
    }

    fn upload(&self) -> PathBuf {
        format!("/var/tmp/runbook-{}-etcd1/snapshot.db", self.run).into()
    }

    fn assert_ended_with(&self, value: &str) {
        assert_eq!(self.cluster.etcdctl(&["get", "key", "--print-value-only"]).trim(), value);
        assert!(!self.trial.exists() && !self.upload().parent().unwrap().exists());
    }
}

/// Changes a value, but neither the file's size nor its time.
fn tamper(path: &Path) {
    let at = fs::read(path).unwrap().windows(5).rposition(|bytes| bytes == b"saved").unwrap();
    let file = fs::File::options().write(true).open(path).unwrap();
    let time = file.metadata().unwrap().modified().unwrap();
    file.write_all_at(b"wrong", at as u64).unwrap();
    file.set_modified(time).unwrap();
}

#[runbook_test::needs(server)]
#[test]
fn renames_the_trial_and_goes_on_with_the_defragmented_upload_alone() {
    let restore = PausedRestore::before("Move old data away");
    let dir = restore.cluster.sandbox.path();
    assert!(dir.join("backup.db").metadata().unwrap().len() > 3_000_000);
    assert!(restore.upload().metadata().unwrap().len() < 100_000);
    // While it's open, no other file can get its inode.
    let tried = fs::File::open(restore.database()).unwrap();
    fs::remove_file(dir.join("backup.db")).unwrap();
    restore.cluster.succeeds(&RESUME);
    let used = dir.join("e1/data/member/snap/db").metadata().unwrap();
    assert_eq!(used.ino(), tried.metadata().unwrap().ino());
    restore.assert_ended_with("saved");
}

#[runbook_test::needs(server)]
#[test]
fn replaces_a_changed_trial_before_the_next_step_that_matters() {
    for (paused_before, found_before) in [("Stop etcd", "Stop etcd"), ("Restore", "Start etcd")] {
        let restore = PausedRestore::before(paused_before);
        tamper(&restore.database());
        let text = restore.cluster.succeeds(&RESUME).stderr;
        assert!(text.split_once(found_before).unwrap().0.contains(CHANGED), "{text}");
        restore.assert_ended_with("saved");
    }
}

#[runbook_test::needs(server)]
#[test]
fn stops_nothing_if_the_upload_has_changed() {
    let restore = PausedRestore::before("Stop etcd");
    let sandbox = &restore.cluster.sandbox;
    let pid = restore.cluster.pid(1);
    tamper(&restore.upload());
    let output = sandbox.runbook(&RESUME);
    assert!(
        output.code != 0 && output.stderr.contains("was changed on this host"),
        "{}",
        output.stderr
    );
    assert_eq!(sandbox.runbook(&["rollback", "last", "--yes"]).code, 5);
    assert_eq!(restore.cluster.pid(1), pid);
    restore.assert_ended_with("later");
}

#[runbook_test::needs(server)]
#[test]
fn status_lists_snapshots_once_no_run_needs_them() {
    let paused = PausedRestore::before("Stop etcd");
    let cluster = &paused.cluster;
    let held = cluster.sandbox.path().join(format!("state/held/{}.db", paused.run));
    fs::create_dir_all(held.parent().unwrap()).unwrap();
    fs::copy(paused.upload(), &held).unwrap();
    let listed = || {
        let output = cluster.succeeds(&["status", "-i", "1.inv", "-w", "json"]);
        let status: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        status["leftover_snapshots"].as_array().unwrap().len()
    };
    assert_eq!(listed(), 0);

    cluster.succeeds(&["unlock", &paused.run, "-i", "1.inv", "--yes"]);
    let text = cluster.succeeds(&["status", "-i", "1.inv"]).stdout;
    for (place, path) in
        [("etcd1", &paused.upload()), ("etcd1", &paused.trial), ("control node", &held)]
    {
        assert!(text.contains(&format!("{place}: {}\n", path.display())), "{text}");
    }
    assert_eq!(listed(), 3);

    fs::remove_dir_all(paused.upload().parent().unwrap()).unwrap();
    fs::remove_dir_all(&paused.trial).unwrap();
    fs::remove_file(held).unwrap();
    assert_eq!(listed(), 0);
}

#[runbook_test::needs(server)]
#[test]
fn a_line_without_bump_raises_the_revision() {
    let cluster = LocalCluster::new(1, 1);
    let put = |value| {
        let answer = cluster.etcdctl(&["put", "key", value, "-w", "json"]);
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        answer["header"]["revision"].as_i64().unwrap()
    };
    let snapshot = cluster.sandbox.path().join("backup.db");
    cluster.etcdctl(&["snapshot", "save", snapshot.to_str().unwrap()]);
    put("one");
    let seen = put("two");
    let shipped = cluster.succeeds(&["view", "restore"]).stdout;
    let own = shipped.replace("bump bump", "");
    assert_ne!(own, shipped);
    cluster.sandbox.write("own.etcdrb", own.as_bytes());

    let words = "exec own.etcdrb -i 1.inv --yes -e snapshot=backup.db --override restore-over-live --reason test";
    cluster.succeeds(&words.split(' ').collect::<Vec<_>>());

    assert!(put("three") > seen);
}
