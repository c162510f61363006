//! Saves snapshots of real members, and probes writes.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::{etcd as support, time_limit};

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use runbook_backups::{BackupKeys, Manifest};
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::host::{MemberSpec, Scheme};
use runbook_world::etcd::{
    CredentialFiles, Credentials, Destination, Members, NoForward, Routes, SaveError,
    SavedSnapshot, SourceCluster, save_snapshot, write_probe,
};
use support::{ClusterOptions, TestCluster, versions};

static NO_KEYS: std::sync::LazyLock<BackupKeys> = std::sync::LazyLock::new(BackupKeys::default);

static NO_SOURCE: SourceCluster = SourceCluster {
    starts: Vec::new(),
    purpose: runbook_model::action::BackupPurpose::Routine,
    name: None,
    hosts: Vec::new(),
    inventory: None,
    machines: Vec::new(),
    keys: None,
    has_v2_keys: false,
    compaction: None,
    receipts: Vec::new(),
    cas: Vec::new(),
    secrets: None,
};

fn credentials(spec: &MemberSpec) -> Arc<Credentials> {
    Arc::new(Credentials::load(spec, &CredentialFiles::default()).unwrap())
}

fn destination(path: &Path) -> Destination<'_> {
    Destination {
        path,
        source: &NO_SOURCE,
        run: "r1",
        keys: &NO_KEYS,
        replace: false,
        idle: Duration::from_secs(10),
        held: None,
    }
}

async fn save(spec: &MemberSpec, destination: Destination<'_>) -> Result<SavedSnapshot, SaveError> {
    let routes = Routes::new(NoForward);
    save_snapshot(
        &routes,
        spec,
        &credentials(spec),
        destination,
        Default::default(),
        &mut |_, _| {},
    )
    .await
}

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn fill(cluster: &TestCluster) {
    for i in 0..40 {
        cluster.etcdctl(0, &["put", &format!("key-{i}"), &"v".repeat(10_000)]);
    }
    cluster.etcdctl(0, &["del", "key-7"]);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn saves_a_verified_snapshot() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        fill(&cluster);
        let spec = cluster.specs().remove(0);
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("backup.db");
        let mut progress = Vec::new();
        let saved = save_snapshot(
            &Routes::new(NoForward),
            &spec,
            &credentials(&spec),
            destination(&file),
            Default::default(),
            &mut |done, total| progress.push((done, total)),
        )
        .await
        .unwrap();

        assert_eq!(names(out.path()), ["backup.db", "backup.db.json"]);
        for name in names(out.path()) {
            let mode = fs::metadata(out.path().join(name)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
        let manifest = saved.manifest;
        assert_eq!(Manifest::load(&file).as_ref(), Some(&manifest));
        assert_eq!(manifest.size, fs::metadata(&file).unwrap().len());
        assert_eq!(progress.last(), Some(&(manifest.size, manifest.size)));
        assert!(progress.windows(2).all(|w| w[0].0 < w[1].0));
        assert_eq!(manifest.revision, 42);
        assert_eq!(manifest.proven_by_member, Some(true));
        assert!(manifest.version == version || version == "sid");
        // Since 3.6, only etcdutl has this command, and it counts keys in another way.
        let (tool, compared) = match version.as_str() < "3.6" || version == "sid" {
            true => ("etcdctl", 3),
            false => ("etcdutl", 2),
        };
        let mut status = Command::new(cluster.bin.join(tool));
        let status = status.args(["snapshot", "status"]).arg(&file).output();
        let status = String::from_utf8(status.unwrap().stdout).unwrap();
        let fields: Vec<_> = status.trim().split(", ").collect();
        assert_eq!(
            fields[..compared],
            [
                manifest.hash.as_str(),
                &manifest.revision.to_string(),
                &manifest.total_keys.to_string()
            ][..compared]
        );
        let sum = Command::new("sha256sum").arg(&file).output().unwrap().stdout;
        assert!(String::from_utf8(sum).unwrap().starts_with(&manifest.sha256));
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn saves_a_consistent_snapshot_during_writes() {
    let cluster =
        TestCluster::start(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    fill(&cluster);
    let spec = cluster.specs().remove(0);
    let connection = Routes::new(NoForward)
        .connect(&spec, &credentials(&spec), Duration::from_secs(5))
        .await
        .unwrap();
    let mut writer = connection.client();
    let load = tokio::spawn(async move {
        for n in 0..=u64::MAX {
            writer.put(format!("load-{}", n % 50), n.to_string(), None).await.unwrap();
        }
    });
    let out = tempfile::tempdir().unwrap();
    let mut last = 0;
    for n in 0..3 {
        let file = out.path().join(format!("{n}.db"));
        let saved = save(&spec, destination(&file)).await.unwrap();
        assert_eq!(saved.manifest.proven_by_member, Some(true));
        assert!(saved.manifest.revision > last, "the load goes on");
        last = saved.manifest.revision;
    }
    load.abort();
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn keeps_existing_files() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let out = tempfile::tempdir().unwrap();
    let file = out.path().join("backup.db");
    fs::write(&file, "mine").unwrap();
    let error = save(&spec, destination(&file)).await.unwrap_err();
    assert!(matches!(&error, SaveError::Exists { path } if *path == file));
    assert_eq!(error.help(), "choose another file name, or move the existing file first");
    assert_eq!(names(out.path()), ["backup.db"]);
    assert_eq!(fs::read(&file).unwrap(), b"mine");

    let replace = Destination { keys: &NO_KEYS, replace: true, ..destination(&file) };
    let first = save(&spec, replace).await.unwrap();
    assert_eq!(first.manifest.revision, 0, "an empty store has no record");
    cluster.etcdctl(0, &["put", "a", "1"]);
    let second = save(&spec, replace).await.unwrap();
    assert_eq!(second.manifest.revision, 2);
    assert_eq!(Manifest::load(&file), Some(second.manifest));

    let other = out.path().join("other.db");
    fs::write(out.path().join("other.db.json"), "notes of mine").unwrap();
    fs::write(out.path().join("other.db.part"), "left by a run that was killed").unwrap();
    let error = save(&spec, destination(&other)).await.unwrap_err();
    assert!(matches!(error, SaveError::Exists { .. }));
    assert_eq!(names(out.path()), ["backup.db", "backup.db.json", "other.db.json"]);
}

/// At the revision that it compacted to, 3.5 returns a HashKV from before the compaction. That's no
/// difference.
/// etcd 3.4.23 removes a deletion at the compacted revision, so no record has the newest revision.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn saves_a_member_whose_last_write_was_compacted_away() {
    let cluster =
        TestCluster::start(&ClusterOptions { version: "3.4.23", ..ClusterOptions::default() });
    cluster.etcdctl(0, &["put", "a", "1"]);
    cluster.etcdctl(0, &["put", "b", "1"]);
    cluster.etcdctl(0, &["del", "b"]);
    cluster.etcdctl(0, &["compact", "--physical", "4"]);
    let out = tempfile::tempdir().unwrap();
    let file = out.path().join("backup.db");
    let saved = save(&cluster.specs()[0], destination(&file)).await.unwrap();
    assert_eq!(saved.snapshot.database().revision, 2);
    assert_eq!(saved.manifest.revision, 4);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn saves_right_after_a_compaction() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        for value in ["1", "2", "3"] {
            cluster.etcdctl(0, &["put", "a", value]);
        }
        cluster.etcdctl(0, &["compact", "--physical", "4"]);
        let out = tempfile::tempdir().unwrap();
        let head = out.path().join("head.db");
        let saved = save(&spec, destination(&head)).await.unwrap();
        assert_eq!((saved.manifest.revision, saved.manifest.proven_by_member), (4, None));
        cluster.etcdctl(0, &["put", "a", "4"]);
        let later = out.path().join("later.db");
        let saved = save(&spec, destination(&later)).await.unwrap();
        assert_eq!((saved.manifest.revision, saved.manifest.proven_by_member), (5, Some(true)));
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_member_hashes_each_revision_once() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    fill(&cluster);
    let spec = cluster.specs().remove(0);
    let members = Members::new(NoForward, CredentialFiles::default());
    let out = tempfile::tempdir().unwrap();
    let query = MemberQuery { hash_at: Some(0), hash_up_to: None, timeout_ms: 5_000 };
    for (between, hashes_so_far) in
        [(&["get", "a"][..], 1), (&["put", "a", "1"], 3), (&["compact", "--physical", "42"], 5)]
    {
        members.probe(&spec, query).await;
        cluster.etcdctl(0, between);
        let file = out.path().join(between[0]);
        let saved = members.save_snapshot(&spec, destination(&file), &mut |_, _| {}).await;
        assert_eq!(saved.unwrap().manifest.proven_by_member, Some(true));
        cluster.wait_for(0, "/metrics", |metrics| {
            metrics.lines().any(|line| {
                line.starts_with(r#"grpc_server_handled_total{grpc_code="OK",grpc_method="HashKV""#)
                    && line.ends_with(&format!(" {hashes_so_far}"))
            })
        });
    }
}

/// A run may be killed after the file got its name, and then resumed.
#[runbook_test::needs(server)]
#[tokio::test]
async fn a_run_reuses_its_own_file() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let members = Members::new(NoForward, CredentialFiles::default());
    let out = tempfile::tempdir().unwrap();
    let file = out.path().join("backup.db");
    let to = destination(&file);
    let first = members.save_snapshot(&spec, to, &mut |_, _| {}).await.unwrap();
    assert!(first.changed);
    cluster.etcdctl(0, &["put", "a", "1"]);
    let again = members.save_snapshot(&spec, to, &mut |_, _| {}).await.unwrap();
    assert!(!again.changed);
    assert_eq!(again.manifest, first.manifest);

    let other = Destination { run: "r2", ..to };
    let refused = members.save_snapshot(&spec, other, &mut |_, _| {}).await.unwrap_err();
    assert!(matches!(refused, SaveError::Exists { .. }), "{refused}");
    let mut bytes = fs::read(&file).unwrap();
    bytes[5000] ^= 1;
    fs::write(&file, bytes).unwrap();
    let damaged = members.save_snapshot(&spec, to, &mut |_, _| {}).await.unwrap_err();
    assert!(matches!(damaged, SaveError::Exists { .. }), "{damaged}");
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn stores_one_backup_per_run() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let members = Members::new(NoForward, CredentialFiles::default());
    let out = tempfile::tempdir().unwrap();
    let store = out.path().join("backups");
    let path = store.join("run=r1");
    let source = SourceCluster { hosts: vec!["10.0.0.1".to_owned()], ..SourceCluster::default() };
    let to = Destination { source: &source, ..destination(&path) };
    let save = async |spec, to| members.save_snapshot(spec, to, &mut |_, _| {}).await;
    let first = save(&spec, to).await.unwrap();
    assert!(first.changed);
    assert_eq!(names(&store), [".gitignore", &first.manifest.id()]);
    let again = save(&spec, to).await.unwrap();
    assert!(!again.changed);
    assert_eq!(again.manifest, first.manifest);
    assert_eq!(names(&store), [".gitignore", &first.manifest.id()]);

    let other = MemberSpec { cluster: "other".to_owned(), ..spec.clone() };
    let refused = save(&other, to).await.unwrap_err();
    assert!(matches!(refused, SaveError::Store(_)), "{refused}");
    assert_eq!(names(&store), [".gitignore", &first.manifest.id()]);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn fails_without_certificates() {
    let cluster = TestCluster::prepare(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let members = Members::new(NoForward, CredentialFiles::default());
    let query = MemberQuery::default();
    let MemberProbe::Silent { cause, detail } = members.probe(&spec, query).await else {
        panic!("not silent");
    };
    assert_eq!(cause, SilentCause::NoCertificate);
    assert!(detail.contains("ca.crt`: No such file"), "{detail}");
    let limit = Duration::from_secs(1);
    let error = members.write_probe(&[spec], limit).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot read `"), "{error}");
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn gives_up_on_a_stalled_stream() {
    let cluster =
        TestCluster::start(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    // More data than fits into the buffers between the member and this test.
    let spec = cluster.specs().remove(0);
    let connection = Routes::new(NoForward)
        .connect(&spec, &credentials(&spec), Duration::from_secs(5))
        .await
        .unwrap();
    for n in 0..60 {
        let mut kv = connection.client();
        kv.put(format!("big-{n}"), vec![7_u8; 1_000_000], None).await.unwrap();
    }
    let out = tempfile::tempdir().unwrap();
    let file = out.path().join("backup.db");
    let mut stopped = false;
    let error = save_snapshot(
        &Routes::new(NoForward),
        &spec,
        &credentials(&spec),
        Destination { idle: Duration::from_millis(600), ..destination(&file) },
        Default::default(),
        &mut |_, _| {
            if !stopped {
                stopped = true;
                cluster.signal(0, "STOP");
            }
        },
    )
    .await
    .unwrap_err();
    cluster.signal(0, "CONT");
    assert!(matches!(error, SaveError::Stalled { .. }), "{error}");
    assert!(
        error.to_string().starts_with("the snapshot from `e1` stalled for 600 ms after "),
        "{error}"
    );
    assert_eq!(names(out.path()), [""; 0]);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn fails_without_directory_or_member() {
    let mut cluster = TestCluster::start(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let out = tempfile::tempdir().unwrap();
    let not_a_directory = tempfile::NamedTempFile::new().unwrap();
    let nowhere = not_a_directory.path().join("backup.db");
    let error = save(&spec, destination(&nowhere)).await.unwrap_err();
    let expected = format!("cannot create `{}`: ", not_a_directory.path().display());
    assert!(error.to_string().starts_with(&expected), "{error}");
    cluster.kill(0);
    let file = out.path().join("backup.db");
    let error = save(&spec, destination(&file)).await.unwrap_err();
    assert!(
        error.to_string().starts_with("`e1` sent no snapshot: `127.")
            && error.to_string().ends_with("refuses connections"),
        "{error}"
    );
    assert_eq!(names(out.path()), [""; 0]);
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn probes_writes_and_saves_without_quorum() {
    for version in versions() {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        cluster.etcdctl(0, &["put", "a", "1"]);
        let members: Vec<_> =
            cluster.specs().into_iter().map(|s| (s.clone(), credentials(&s))).collect();
        let routes = Routes::new(NoForward);
        let limit = Duration::from_secs(20);
        let summary = write_probe(&routes, &members, "r1", limit).await.unwrap();
        assert_eq!(summary, "wrote through `e1` at revision 3, read back from `e2`, `e3`, deleted");
        assert_eq!(cluster.etcdctl(2, &["get", "--prefix", "", "--keys-only"]).trim(), "a");

        cluster.kill(1);
        let error = write_probe(&routes, &members, "r2", limit).await.unwrap_err();
        assert!(
            error.to_string().starts_with("read through `e2` failed: `127.")
                && error.to_string().ends_with("refuses connections"),
            "{error}"
        );
        assert_eq!(cluster.etcdctl(2, &["get", "--prefix", "", "--keys-only"]).trim(), "a");

        cluster.kill(0);
        cluster.wait_for(2, "/metrics", |m| m.contains("etcd_server_has_leader 0"));
        let alone = &members[2..];
        let started = Instant::now();
        let error = write_probe(&routes, alone, "r3", Duration::from_secs(1)).await.unwrap_err();
        let text = error.to_string();
        assert!(text.starts_with("write through `e3` failed: "), "{text}");
        let expected = ["no answer to put within ", "context deadline exceeded", "etcdserver: "];
        assert!(expected.iter().any(|s| text.contains(s)), "{text}");
        time_limit::time_limit(started, 8000);

        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("last.db");
        let saved = save(&members[2].0, destination(&file)).await.unwrap();
        assert!(saved.manifest.revision >= 4);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_write_probe_needs_members() {
    let none = write_probe(&Routes::new(NoForward), &[], "r", Duration::from_secs(1)).await;
    assert_eq!(none.unwrap_err().to_string(), "no member to write through");
}
