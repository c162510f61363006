//! Backups and uploads over a slow link. etcd's own tools judge each backup: they restore it, and the
//! restored member must have what the clients wrote.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::{etcd, hosts, sshd};

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd::{ClusterOptions, TestCluster, versions};
use etcd_client::{Client, CompactionOptions, GetOptions};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use hosts::{Lab, done, order};
use runbook_backups::{BackupKeys, Manifest, TemporaryFile};
use runbook_model::action::{Action, Outcome};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::{MemberSpec, Scheme};
use runbook_run::world::{Observe as _, Order, Progress, async_trait};
use runbook_snapshot::StreamDigest;
use runbook_world::etcd::{
    CredentialFiles, Credentials, DatabaseFile, Destination, Members, NoForward, Routes, Shortcuts,
    SourceCluster,
};
use sshd::{Proxy, Sshd};

/// Bytes per second.
const SLOW: u32 = 6_000_000;
const KEYS: u64 = 100;
const VALUE_BYTES: usize = 200_000;

/// A member with 20 MB, and a record of every write to it.
#[derive(Clone)]
struct Member {
    cluster: Arc<TestCluster>,
    version: String,
    client: Client,
    /// The number of the write at each revision.
    writes: Arc<Mutex<BTreeMap<i64, u64>>>,
}

fn key(write: u64) -> String {
    format!("key-{}", write % KEYS)
}

fn value(write: u64) -> Vec<u8> {
    format!("<{write:08}>").repeat(VALUE_BYTES / 10).into()
}

fn options(version: &str) -> ClusterOptions<'_> {
    ClusterOptions { version, scheme: Scheme::Http, ..ClusterOptions::default() }
}

async fn client_of(cluster: &TestCluster) -> Client {
    let spec = &cluster.members[0].spec;
    let credentials = Arc::new(Credentials::load(spec, &CredentialFiles::default()).unwrap());
    let routes = Routes::new(NoForward);
    let connection = routes.connect(spec, &credentials, etcd::WAIT_TIMEOUT).await;
    connection.unwrap().client()
}

impl Member {
    async fn start(version: &str) -> Self {
        let cluster = TestCluster::start(&options(version));
        let member = Self {
            client: client_of(&cluster).await,
            cluster: Arc::new(cluster),
            version: version.to_owned(),
            writes: Arc::default(),
        };
        member.write(KEYS).await;
        member.has_committed(KEYS * VALUE_BYTES as u64).await;
        member
    }

    /// etcd acknowledges writes before they count toward its database's size, and a backup of a small
    /// database always uses the plain stream.
    async fn has_committed(&self, bytes: u64) {
        let mut client = self.client.clone();
        let growing = async {
            while client.status().await.unwrap().db_size().unsigned_abs() < bytes {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let grown = tokio::time::timeout(etcd::WAIT_TIMEOUT, growing).await;
        grown.expect("the database doesn't have the writes");
    }

    fn spec(&self) -> &MemberSpec {
        &self.cluster.members[0].spec
    }

    fn database(&self) -> PathBuf {
        Path::new(&self.spec().data_dir).join("member/snap/db")
    }

    fn revision(&self) -> i64 {
        *self.writes.lock().unwrap().last_key_value().unwrap().0
    }

    async fn write(&self, count: u64) {
        for _ in 0..count {
            let write = self.writes.lock().unwrap().len() as u64;
            let put = self.client.clone().put(key(write), value(write), None).await;
            let revision = put.unwrap().header().unwrap().revision();
            self.writes.lock().unwrap().insert(revision, write);
        }
    }

    async fn compact(&self, revision: i64) {
        let physical = Some(CompactionOptions::new().with_physical());
        self.client.clone().compact(revision, physical).await.unwrap();
    }

    /// Waits until it has answered its first HashKV.
    async fn has_hashed(&self) {
        let cluster = Arc::clone(&self.cluster);
        let handled = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="HashKV""#;
        let wait = move || {
            cluster.wait_for(0, "/metrics", |metrics| {
                let mut lines = metrics.lines();
                lines.any(|line| line.starts_with(handled) && !line.ends_with(" 0"))
            });
        };
        tokio::task::spawn_blocking(wait).await.unwrap();
    }

    /// Returns the backup's revision.
    async fn judge(&self, backup: &Path) -> i64 {
        let mut restored = TestCluster::prepare(&options(&self.version));
        let spec = restored.specs().remove(0);
        let tool = if self.version.starts_with("3.4") { "etcdctl" } else { "etcdutl" };
        let restore = Command::new(restored.bin.join(tool))
            .args(["snapshot", "restore"])
            .arg(backup)
            .args(["--name", &spec.name, "--data-dir", &spec.data_dir])
            .arg(format!("--initial-cluster={}={}", spec.name, spec.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", spec.peer_url()))
            .output()
            .unwrap();
        assert!(restore.status.success(), "{restore:?}");
        restored.start_member(0, "new");
        restored.wait_healthy();

        let mut client = client_of(&restored).await;
        let all = GetOptions::new().with_all_keys().with_count_only();
        let all = client.get("", Some(all)).await.unwrap();
        assert_eq!(all.count().unsigned_abs(), KEYS);
        let revision = all.header().unwrap().revision();
        assert_eq!(Manifest::load(backup).unwrap().revision, revision);
        let writes = self.writes.lock().unwrap().clone();
        for (at, write) in writes.range(..=revision).rev().take(KEYS as usize) {
            let found = client.get(key(*write), None).await.unwrap();
            assert_eq!(found.kvs()[0].mod_revision(), *at);
            assert!(found.kvs()[0].value() == value(*write), "write {write}");
        }
        revision
    }
}

/// A host behind a slow link. Its member is only reached through SSH.
struct FarHost {
    lab: Lab,
    link: Proxy,
    _sshd: Sshd,
}

impl FarHost {
    async fn start() -> Self {
        let sshd = Sshd::start("");
        let link = Proxy::start(sshd.port).await;
        link.limit_rate(SLOW);
        sshd.trust_host_key("host", link.port);
        Self { lab: Lab::with_connection(sshd.connection(link.port)), link, _sshd: sshd }
    }

    /// Also returns the bytes that have crossed the link, and the lines that the step has printed.
    async fn back_up(&mut self, spec: &MemberSpec) -> (PathBuf, u64, Vec<String>) {
        let host = self.lab.host.clone();
        let spec = MemberSpec { host: host.clone(), ..spec.clone() };
        self.lab.update_settings(|settings| settings.members.insert(host.clone(), spec));
        let request = ProbeRequest::default();
        self.lab.world.probe(&host, &request).await.unwrap();

        let dest = self.lab.path("backup.db");
        let save = Action::SaveSnapshot {
            member: host,
            dest: dest.clone(),
            from_disk_with: None,
            onto: None,
            secrets: None,
            keys: Default::default(),
            purpose: Default::default(),
            faults: Vec::new(),
            is_held: false,
        };
        let order = Order { timeout_ms: 120_000, ..order("r1", vec![save]) };
        let (outcomes, progress) = self.lab.apply_with_progress(order).await;
        assert_eq!(outcomes, Ok(vec![done(true)]));
        self.lab.world.disconnect().await;
        let lines = progress.into_iter().filter_map(|one| match one {
            Progress::Line(line) => Some(line),
            _ => None,
        });
        let bytes = self.link.bytes_passed().unsigned_abs();
        (dest.into(), bytes, lines.collect())
    }
}

#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_travels_compressed_while_clients_write() {
    for version in versions() {
        let member = Member::start(&version).await;
        member.write(20).await;
        let before = member.revision();
        let mut host = FarHost::start().await;
        let (finished, mut is_finished) = tokio::sync::oneshot::channel();
        let saving = async {
            let saved = host.back_up(member.spec()).await;
            finished.send(()).unwrap();
            saved
        };
        let writing = async {
            let mut compacted = before - 20;
            while is_finished.try_recv().is_err() {
                member.write(1).await;
                if compacted < before - 1 {
                    compacted += 1;
                    member.compact(compacted).await;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let ((backup, bytes, lines), ()) = tokio::join!(saving, writing);

        assert_eq!(lines, [""; 0], "{version}");
        let size = backup.metadata().unwrap().len();
        assert!(bytes < size / 2, "{version}: {bytes} of {size}");
        assert_eq!(Manifest::load(&backup).unwrap().proven_by_member, Some(true));
        let revision = member.judge(&backup).await;
        assert!((before..member.revision()).contains(&revision));
    }
}

#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_the_host_cannot_read_leaves_the_stream() {
    let member = Member::start(&versions()[0]).await;
    let spec = MemberSpec { data_dir: "/nonexistent".to_owned(), ..member.spec().clone() };
    let mut host = FarHost::start().await;
    let (backup, bytes, lines) = host.back_up(&spec).await;
    assert_eq!(
        lines,
        ["the snapshot travels uncompressed: /nonexistent/member/snap/db can't be read"]
    );
    assert!(bytes > backup.metadata().unwrap().len());
    assert_eq!(member.judge(&backup).await, member.revision());
}

/// A database file whose transfer begins only after some events.
struct StagedFile {
    path: PathBuf,
    events: Mutex<Option<BoxFuture<'static, ()>>>,
    /// Replaces one byte of the value of this write.
    damages: Option<u64>,
    unused: Mutex<Option<String>>,
}

impl std::fmt::Debug for StagedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

#[async_trait]
impl DatabaseFile for StagedFile {
    async fn block(&self, size: u64, number: u64) -> Result<Vec<u8>, String> {
        let mut block = vec![0; size as usize];
        let file = File::open(&self.path).unwrap();
        let length = file.read_at(&mut block, size * number).unwrap();
        block.truncate(length);
        Ok(block)
    }

    async fn fetch(&self, range: Range<u64>, copy: &TemporaryFile) -> Result<StreamDigest, String> {
        let events = self.events.lock().unwrap().take().unwrap();
        events.await;
        let mut bytes = std::fs::read(&self.path).unwrap();
        if let Some(write) = self.damages {
            // Free pages may have old copies of the value, before and after the one in use.
            let mark = &value(write)[..10];
            let is_start =
                |at: &usize| bytes[*at..].starts_with(mark) && !bytes[..*at].ends_with(mark);
            let starts: Vec<_> = (0..bytes.len()).filter(is_start).collect();
            for at in starts {
                bytes[at] ^= 1;
            }
        }
        let part = &bytes[range.start as usize..range.end as usize];
        copy.reopen().unwrap().write_all_at(part, range.start).unwrap();
        Ok(StreamDigest::default())
    }

    fn report_unused(&self, why: &str) {
        *self.unused.lock().unwrap() = Some(why.to_owned());
    }
}

impl StagedFile {
    fn after(member: &Member, events: impl Future<Output = ()> + Send + 'static) -> Self {
        Self {
            path: member.database(),
            events: Mutex::new(Some(events.boxed())),
            damages: None,
            unused: Mutex::default(),
        }
    }

    /// Returns the revision of the backup, which has passed the judge, and why the file wasn't used.
    async fn back_up(self, member: &Member, link: &Proxy) -> (i64, Option<String>) {
        let spec = MemberSpec {
            address: "127.0.0.1".to_owned(),
            client_port: link.port,
            ..member.spec().clone()
        };
        let dir = tempfile::tempdir().unwrap();
        let destination = Destination {
            path: &dir.path().join("backup.db"),
            source: &SourceCluster::default(),
            run: "r1",
            keys: &BackupKeys::default(),
            replace: false,
            idle: etcd::WAIT_TIMEOUT,
            held: None,
        };
        let file = Arc::new(self);
        let shortcuts = Shortcuts { file: Some(file.clone()), ..Shortcuts::default() };
        let members = Members::new(NoForward, CredentialFiles::default());
        // Only the choice of the route needs a slow link.
        let mut speed_up = |_, _| link.limit_rate(0);
        let saving = members.save_with(&spec, destination, shortcuts, &mut speed_up);
        saving.await.unwrap();
        let unused = file.unused.lock().unwrap().clone();
        (member.judge(destination.path).await, unused)
    }
}

async fn slow_link_to(member: &Member) -> Proxy {
    let spec = member.spec();
    let link = Proxy::start_to(
        (spec.address.parse::<std::net::IpAddr>().unwrap(), spec.client_port).into(),
    )
    .await;
    // Bytes that arrive while a busy machine stalls the test count toward the link's sample.
    link.limit_rate(SLOW / 6);
    link
}

/// Without the stream's transaction, these writes would reuse the pages of the snapshot.
#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_outlasts_a_compaction_of_its_revision_and_a_defragmentation() {
    for version in versions() {
        let member = Member::start(&version).await;
        let before = member.revision();
        let (started, defragmentation) = tokio::sync::oneshot::channel();
        let own = member.clone();
        let events = async move {
            own.has_hashed().await;
            for _ in 0..3 {
                own.write(KEYS / 2).await;
                own.compact(own.revision()).await;
            }
            let mut client = own.client.clone();
            let running = tokio::spawn(async move { client.defragment().await });
            started.send(running).unwrap();
            // etcd creates this file first, and then waits for the stream.
            let new_file = |name: std::ffi::OsString| name.to_string_lossy().starts_with("db.tmp");
            let dir = own.database().with_file_name("");
            while !dir.read_dir().unwrap().any(|file| new_file(file.unwrap().file_name())) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let link = slow_link_to(&member).await;
        let result = StagedFile::after(&member, events).back_up(&member, &link).await;
        assert_eq!(result, (before, None), "{version}");
        defragmentation.await.unwrap().await.unwrap().unwrap();
    }
}

/// The file is intact, and has the member's hash. But nothing says so of its other buckets.
#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_has_ended_voids_the_copy() {
    let member = Member::start(&versions()[0]).await;
    let link = slow_link_to(&member).await;
    let own = member.clone();
    let own_link = link.clone();
    let events = async move {
        own.has_hashed().await;
        own_link.cut();
    };
    let (revision, unused) = StagedFile::after(&member, events).back_up(&member, &link).await;
    assert_eq!(revision, member.revision());
    assert_eq!(unused.unwrap(), "the member's stream ended while the file was copied");
}

#[runbook_test::needs(server)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_is_not_proven_is_not_used() {
    let member = Member::start(&versions()[0]).await;
    let refusal = async |file: StagedFile| {
        let (revision, unused) = file.back_up(&member, &slow_link_to(&member).await).await;
        assert_eq!(revision, member.revision());
        unused.unwrap_or_else(|| "nothing: the file was used, or never tried".to_owned())
    };

    // Verification can't see a changed value.
    let damaged = StagedFile { damages: Some(KEYS / 2), ..StagedFile::after(&member, async {}) };
    let why = refusal(damaged).await;
    assert!(why.contains("differs from the member's data"), "{why}");

    // HashKV can't see a new user.
    let old = member.cluster.dir.path().join("old.db");
    std::fs::copy(member.database(), &old).unwrap();
    member.cluster.etcdctl(0, &["user", "add", "new:password"]);
    let outdated = StagedFile { path: old, ..StagedFile::after(&member, async {}) };
    assert_eq!(refusal(outdated).await, "the file on its host isn't the member's current database");

    // There is no HashKV at a compacted revision. That is known before the file arrives.
    member.compact(member.revision()).await;
    assert_eq!(
        refusal(StagedFile::after(&member, std::future::pending())).await,
        "the member gave no HashKV to compare the file with"
    );
}

#[runbook_test::needs(server, full_run(only_checks = "the time limit of a slow upload"))]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_timeout_that_the_user_chose_ends_an_upload_that_makes_progress() {
    let mut host = FarHost::start().await;
    host.lab.lock("r1").await;
    let source = host.lab.path("source");
    File::create(&source).unwrap().set_len(u64::from(SLOW) * 10).unwrap();
    let upload = |lab: &Lab, step: usize| Order {
        step,
        timeout_ms: 5_000,
        ..order(
            "r1",
            vec![Action::Upload {
                source: source.clone().into(),
                dest: lab.path(&step.to_string()),
                sha256: None,
                size: None,
                access: Default::default(),
                secret: false,
                without_leases_s: None,
                lease_evidence: None,
                defragment: false,
                bump: None,
            }],
        )
    };
    host.lab.world = host.lab.world.with_default_timeouts([1].into());
    let lab = &host.lab;
    assert_eq!(lab.apply(upload(lab, 1)).await, Ok(vec![done(true)]));
    let outcomes = lab.apply(upload(lab, 2)).await.unwrap();
    assert!(
        matches!(&outcomes[..], [Outcome::Unknown { reason }] if reason.contains("time limit")),
        "{outcomes:?}"
    );
    lab.world.disconnect().await;
}
