//! Rehearsals, which start a copy of a member, with real etcd.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::{etcd, hosts};

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use hosts::{Lab, done, failed, order, whoami};
use runbook_model::action::{Action, Outcome, Rehearsal};
use runbook_model::facts::DataDirOrigin;
use runbook_run::world::Order;
use runbook_snapshot::ids;

const CLUSTER: &str = "e1=http://127.0.0.1:1";
const TOKEN: &str = "rehearsal-r1-h1";
const WAIT_S: u64 = 60;

/// A copy of a member, in its own lab.
struct MemberCopy {
    lab: Lab,
    version: String,
    life_s: u64,
    /// The path of its directory, without the run at the end.
    base: String,
}

impl MemberCopy {
    async fn of(version: &str, snapshot: &str) -> Self {
        let lab = Lab::local().locked("r1").await;
        let fixture = format!(
            "{}/../../tests/fixtures/snapshots/3.4.23/{snapshot}.db.gz",
            env!("CARGO_MANIFEST_DIR")
        );
        let out = std::fs::File::create(lab.path("snapshot.db")).unwrap();
        let unpacked =
            Command::new("gzip").args(["-dc", &fixture]).stdout(Stdio::from(out)).status();
        assert!(unpacked.unwrap().success());
        let base = lab.path("etcd.rehearsal-");
        Self { lab, version: version.to_owned(), life_s: 120, base }
    }

    fn tool(&self, name: &str) -> String {
        etcd::bin_dir(&self.version).join(name).display().to_string()
    }

    /// The tool that can restore: 3.4 has no etcdutl.
    fn restore_tool(&self) -> String {
        let utl = self.tool("etcdutl");
        if Path::new(&utl).exists() { utl } else { self.tool("etcdctl") }
    }

    fn dir(&self, run: &str) -> String {
        format!("{}{run}", self.base)
    }

    fn action(&self, part: Rehearsal) -> Action {
        let dir = self.dir("r1");
        Action::RehearseMember { dir, part }
    }

    fn prepare(&self) -> Vec<Action> {
        vec![
            self.action(Rehearsal::Prepare { user: whoami() }),
            Action::RestoreDataDir {
                trial: None,
                is_bumped_by_upload: false,
                tool: self.restore_tool(),
                snapshot: self.lab.path("snapshot.db"),
                data_dir: format!("{}/data", self.dir("r1")),
                wal_dir: None,
                name: "e1".into(),
                initial_cluster: CLUSTER.into(),
                token: TOKEN.into(),
                peer_url: "http://127.0.0.1:1".into(),
                bump: None,
                owner: whoami(),
                skip_hash_check: false,
                origin: DataDirOrigin {
                    run: "r1".into(),
                    snapshot_sha256: String::new(),
                    token: TOKEN.into(),
                    cluster_id: String::new(),
                    revision: 0,
                    given_up: None,
                },
            },
        ]
    }

    fn start(&self) -> Action {
        self.action(Rehearsal::Start {
            etcd: self.tool("etcd"),
            etcdctl: self.tool("etcdctl"),
            name: "e1".into(),
            user: whoami(),
            quota_bytes: 1 << 31,
            wait_s: WAIT_S,
            life_s: self.life_s,
        })
    }

    fn read_back(&self, revision: i64, keys: Option<u64>) -> Action {
        let cluster_id = ids::cluster_id(TOKEN, CLUSTER).unwrap().to_string();
        self.action(Rehearsal::ReadBack {
            etcdctl: self.tool("etcdctl"),
            cluster_id,
            revision,
            keys,
        })
    }

    async fn apply(&self, step: usize, actions: Vec<Action>) -> Vec<Outcome> {
        let order = Order { step, timeout_ms: 100_000, ..order("r1", actions) };
        self.lab.apply(order).await.unwrap()
    }

    /// Ids of its processes, found by their working directory.
    fn processes(&self) -> Vec<u32> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir("/proc").unwrap() {
            let entry = entry.unwrap();
            let id = entry.file_name().to_string_lossy().parse();
            let cwd = std::fs::read_link(entry.path().join("cwd"));
            if let (Ok(id), Ok(cwd)) = (id, cwd)
                && cwd.starts_with(self.lab.root())
            {
                found.push(id);
            }
        }
        found
    }

    fn assert_removed(&self) {
        assert_eq!(self.processes(), Vec::<u32>::new(), "no process is left");
        assert!(!Path::new(&self.dir("r1")).exists(), "no directory is left");
    }
}

/// Lines of `ss` about ports on which these processes listen.
fn listeners(ids: &[u32]) -> String {
    let out = Command::new("ss").args(["-Hltunp"]).output().unwrap();
    let text = String::from_utf8(out.stdout).unwrap();
    let theirs = |line: &&str| ids.iter().any(|id| line.contains(&format!("pid={id},")));
    text.lines().filter(theirs).collect()
}

/// Revision and number of keys of the snapshot, and whether authentication is enabled in it.
fn snapshot_content(copy: &MemberCopy) -> (i64, u64, bool) {
    let path = copy.lab.path("snapshot.db");
    let verified =
        runbook_snapshot::verify(Path::new(&path), None, runbook_snapshot::Allow::default())
            .unwrap();
    let database = verified.report().database.as_ref().unwrap();
    (database.revision, database.total_key_36, database.auth.enabled)
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_copy_serves_the_snapshot() {
    for version in etcd::versions() {
        let copy = MemberCopy::of(&version, "before").await;
        let (revision, keys, _) = snapshot_content(&copy);
        assert!(keys > 0);
        assert_eq!(copy.apply(1, copy.prepare()).await, [done(true), done(true)], "{version}");
        assert_eq!(copy.apply(2, vec![copy.start()]).await, [done(true)], "{version}");
        let running = copy.processes();
        assert_eq!(running.len(), 2, "timeout and etcd: {running:?}");
        assert_eq!(listeners(&running), "", "it takes no port");
        for id in &running {
            let score = std::fs::read_to_string(format!("/proc/{id}/oom_score_adj")).unwrap();
            assert_eq!(score.trim(), "1000");
            let name = std::fs::read_to_string(format!("/proc/{id}/comm")).unwrap();
            let environment = std::fs::read(format!("/proc/{id}/environ")).unwrap();
            let own = !String::from_utf8_lossy(&environment).contains("HOME=");
            assert!(own || name.trim() == "timeout", "etcd has its settings alone");
        }
        let all = vec![copy.start(), copy.read_back(revision, Some(keys))];
        assert_eq!(
            copy.apply(3, all).await,
            [done(false), done(false)],
            "{version}: it runs already"
        );
        let wrong = copy.apply(4, vec![copy.read_back(revision, Some(keys + 1))]).await;
        assert!(failed(&wrong[0]).1.contains(&format!("has {keys} keys")), "{wrong:?}");
        let ahead = copy.apply(5, vec![copy.read_back(revision + 1, None)]).await;
        assert!(failed(&ahead[0]).1.contains("is at revision"), "{ahead:?}");
        let removed = copy.apply(6, vec![copy.action(Rehearsal::Remove)]).await;
        assert_eq!(removed, [done(true)]);
        copy.assert_removed();
        let again = copy.apply(7, vec![copy.action(Rehearsal::Remove)]).await;
        assert_eq!(again, [done(false)], "removing it again changes nothing");
        let gone = copy.apply(8, vec![copy.read_back(revision, Some(keys))]).await;
        assert!(failed(&gone[0]).1.contains("does not answer"), "{gone:?}");
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reads_the_revision_despite_authentication() {
    let copy = MemberCopy::of("3.5.16", "auth").await;
    let (revision, keys, auth) = snapshot_content(&copy);
    assert!(auth);
    let all = [copy.prepare(), vec![copy.start(), copy.read_back(revision, None)]].concat();
    let outcomes = copy.apply(1, all).await;
    assert_eq!(outcomes, [done(true), done(true), done(true), done(false)]);
    let refused = copy.apply(2, vec![copy.read_back(revision, Some(keys))]).await;
    let (_, reason, output) = failed(&refused[0]);
    assert!(
        reason.contains("does not answer") && output.contains("user name is empty"),
        "{refused:?}"
    );
    copy.apply(3, vec![copy.action(Rehearsal::Remove)]).await;
    copy.assert_removed();
}

/// From 3.5.28 on, even the revision needs a login.
#[runbook_test::needs(server)]
#[tokio::test]
async fn starts_copies_that_want_a_login() {
    let copy = MemberCopy::of("3.5.36", "auth").await;
    let (revision, ..) = snapshot_content(&copy);
    let all = [copy.prepare(), vec![copy.start(), copy.read_back(revision, None)]].concat();
    let outcomes = copy.apply(1, all).await;
    assert_eq!(outcomes, [done(true), done(true), done(true), done(false)]);
    copy.apply(2, vec![copy.action(Rehearsal::Remove)]).await;
    copy.assert_removed();
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn rejects_answers_of_another_cluster() {
    let copy = MemberCopy::of("3.5.16", "before").await;
    let (revision, ..) = snapshot_content(&copy);
    let mut read = copy.read_back(revision, None);
    if let Action::RehearseMember { part: Rehearsal::ReadBack { cluster_id, .. }, .. } = &mut read {
        *cluster_id = "18446744073709551615".to_owned();
    }
    let all = [copy.prepare(), vec![copy.start(), read]].concat();
    let outcomes = copy.apply(1, all).await;
    assert!(
        failed(&outcomes[3]).1.contains("instead of the copy (18446744073709551615)"),
        "{outcomes:?}"
    );
    copy.apply(2, vec![copy.action(Rehearsal::Remove)]).await;
    copy.assert_removed();
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_a_copy_that_cannot_run() {
    let copy = MemberCopy::of("3.5.16", "before").await;
    copy.apply(1, copy.prepare()).await;
    std::fs::write(format!("{}/data/member/snap/db", copy.dir("r1")), "torn").unwrap();
    let outcomes = copy.apply(2, vec![copy.start()]).await;
    let (_, reason, output) = failed(&outcomes[0]);
    assert!(reason.contains("exited before it was ready") && !output.is_empty(), "{outcomes:?}");
    copy.apply(3, vec![copy.action(Rehearsal::Remove)]).await;
    copy.assert_removed();
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_forgotten_copy_exits() {
    let mut copy = MemberCopy::of("3.5.16", "before").await;
    copy.life_s = 5;
    copy.apply(1, [copy.prepare(), vec![copy.start()]].concat()).await;
    let started = Instant::now();
    while !copy.processes().is_empty() {
        assert!(started.elapsed() < Duration::from_secs(60), "it still runs");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    copy.apply(2, vec![copy.action(Rehearsal::Remove)]).await;
    copy.assert_removed();
}

/// If a rehearsal is interrupted while the copy starts, its processes are still a shell, or one of
/// the programs that start etcd. Its directory must not be removed before they end.
#[runbook_test::needs(server)]
#[tokio::test]
async fn kills_a_copy_that_is_starting() {
    let copy = MemberCopy::of("3.5.16", "before").await;
    copy.apply(1, vec![copy.action(Rehearsal::Prepare { user: whoami() })]).await;
    let mut children: Vec<_> = ["sh", "setsid", "env"]
        .iter()
        .map(|name| {
            let program = copy.lab.path(name);
            std::fs::copy("/usr/bin/sleep", &program).unwrap();
            let mut sleeping = Command::new(&program);
            sleeping.arg("600").current_dir(format!("{}/run", copy.dir("r1")));
            sleeping.spawn().unwrap()
        })
        .collect();
    let left = copy.processes().len();
    let outcomes = copy.apply(2, vec![copy.action(Rehearsal::Remove)]).await;
    let after = copy.processes();
    for child in &mut children {
        child.kill().unwrap();
        child.wait().unwrap();
    }
    assert_eq!((left, after, outcomes), (3, Vec::new(), vec![done(true)]));
    copy.assert_removed();
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn removes_the_copy_of_a_dead_rehearsal() {
    let copy = MemberCopy::of("3.5.16", "before").await;
    copy.apply(1, [copy.prepare(), vec![copy.start()]].concat()).await;
    assert_eq!(copy.processes().len(), 2);
    // The first run has died, and the next one has the lock.
    copy.lab.unlock("r1").await;
    copy.lab.lock("r2").await;
    let foreign = copy.lab.path("etcd.rehearsal-notes");
    std::fs::create_dir(&foreign).unwrap();
    std::fs::write(format!("{foreign}/kept"), "a person's").unwrap();
    let prepare =
        Action::RehearseMember { dir: copy.dir("r2"), part: Rehearsal::Prepare { user: whoami() } };
    let outcomes = copy.lab.apply(order("r2", vec![prepare])).await.unwrap();
    assert_eq!(outcomes, [done(true)]);
    copy.assert_removed();
    assert!(Path::new(&copy.dir("r2")).exists());
    assert!(Path::new(&foreign).join("kept").exists(), "other directories are kept");
    let remove = Action::RehearseMember { dir: foreign.clone(), part: Rehearsal::Remove };
    let mut refused = order("r2", vec![remove]);
    refused.step = 2;
    let outcomes = copy.lab.apply(refused).await.unwrap();
    assert!(failed(&outcomes[0]).1.contains("was not created by a rehearsal"), "{outcomes:?}");
}

/// If the data directory is a mount point or a link, the copy is inside it. A run that archives the
/// data leaves the copy alone.
#[runbook_test::needs(server)]
#[tokio::test]
async fn a_copy_in_the_data_directory_blocks_no_run() {
    let mut copy = MemberCopy::of("3.5.16", "before").await;
    let (revision, keys, _) = snapshot_content(&copy);
    let data = copy.lab.path("etcd");
    std::fs::create_dir_all(copy.lab.path("disk/member")).unwrap();
    std::os::unix::fs::symlink(copy.lab.path("disk"), &data).unwrap();
    copy.base = format!("{data}/.runbook-rehearsal-");
    let all = [copy.prepare(), vec![copy.start()]].concat();
    let outcomes = copy.apply(1, all).await;
    assert_eq!(outcomes, [done(true), done(true), done(true)]);
    let archive = Action::ArchiveDataDir { data_dir: data.clone(), aside: format!("{data}.r1") };
    assert_eq!(copy.apply(2, vec![archive]).await, [done(true)]);
    assert!(!Path::new(&format!("{data}/member")).exists());
    let read = copy.apply(3, vec![copy.read_back(revision, Some(keys))]).await;
    assert_eq!(read, [done(false)], "the copy goes on");
    let removed = copy.apply(4, vec![copy.action(Rehearsal::Remove)]).await;
    assert_eq!(removed, [done(true)]);
    copy.assert_removed();
}
