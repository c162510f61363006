//! Backups on a real S3 server, which is killed, restarted and used by several machines at once.
//! The gate checks the same rules on a fake one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use runbook_backups::{BackupError, BackupKeys, Backups, KeepRules, RunBackup, Wanted};

use crate::environment::isolated;
use crate::fake_s3::{FakeS3, Rule, SECRET_KEY};
use crate::s3::S3Server;
use crate::{add, add_content, backups, backups_with, now, read};

const TIME: &str = "2026-12-17T10:00:00Z";

/// A server with the bucket `lab`. Credentials come from the environment, which a process can't
/// change. So the test runs again in a process of its own, and only that one gets a server.
fn server(test: &str) -> Option<S3Server> {
    server_with(test, || S3Server::start(&["lab"]))
}

fn server_with(test: &str, start: fn() -> S3Server) -> Option<S3Server> {
    let config = own_config(test)?;
    let server = start();
    server.write_config(&config);
    Some(server)
}

fn fake_server(test: &str) -> Option<FakeS3> {
    let config = own_config(test)?;
    let server = FakeS3::start();
    server.write_config(&config);
    Some(server)
}

/// In the test's own process, returns where its AWS configuration belongs. Otherwise, runs that
/// process.
fn own_config(test: &str) -> Option<PathBuf> {
    // `AWS_CONFIG_FILE` alone could be the developer's own file.
    if let Some(config) = std::env::var_os("TEST_AWS_CONFIG") {
        return Some(config.into());
    }
    let dir = tempfile::tempdir().unwrap();
    let output = isolated(std::env::current_exe().unwrap())
        .args([&format!("bucket::{test}::needs::"), "--nocapture"])
        .envs(std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "RUNBOOK_LAB_CACHE"))
        .env("AWS_CONFIG_FILE", dir.path().join("config"))
        .env("TEST_AWS_CONFIG", dir.path().join("config"))
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}{errors}");
    assert!(text.contains("1 passed"), "{text}");
    None
}

fn store() -> Backups {
    backups(Path::new("s3://lab/etcd/prod"), "prod", &["10.0.0.2"])
}

/// Random bytes, which can't be compressed: with 40 MB, they are sent in parts.
fn random(size: usize) -> Vec<u8> {
    let mut content = vec![0; size];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom").unwrap(), &mut content)
        .unwrap();
    content
}

/// The names of all backups. Each must be intact.
fn valid_ids(backups: &Backups) -> Vec<String> {
    let listing = backups.list().unwrap();
    assert!(listing.unusable.is_empty(), "{:?}", listing.unusable);
    let valid = listing.backups.into_iter().map(|backup| {
        backup.verify(backups.keys()).unwrap();
        backup.id
    });
    valid.collect()
}

/// Just enough for two parts.
const IN_PARTS: usize = 5_500_000;

#[runbook_test::needs(server)]
#[test]
fn a_bucket_prunes_only_what_is_old() {
    let Some(server) = fake_server("a_bucket_prunes_only_what_is_old") else {
        return;
    };
    let old = add(&store(), "2026-12-10T10:00:00Z", 5).unwrap();
    let new = add_content(&store(), TIME, 7, b"new").unwrap();
    assert_eq!(valid_ids(&store()), [new.as_str(), &old]);
    assert_eq!(read(&store().choose(&Wanted::Latest, now()).unwrap().backup.path), b"new");

    // A run was killed while it saved one, long ago, and another is saving one now.
    let killed = "etcd/prod/2026-11-01T10-00-00Z-r1/snapshot.db.zst";
    let running = "etcd/prod/2026-12-17T23-00-00Z-r8/snapshot.db.zst";
    server.insert(killed, Timestamp::UNIX_EPOCH);
    server.insert(running, Timestamp::now());
    // An old file is no leftover if its backup has a manifest.
    let claim = format!("etcd/prod/{new}/claim");
    server.insert(&claim, Timestamp::UNIX_EPOCH);

    let rules: KeepRules = "all 1h".parse().unwrap();
    assert_eq!(store().prune(&rules, now(), false).unwrap().removed[0].id, old);
    assert!(!server.has(killed) && server.has(running) && server.has(&claim));
    assert_eq!(valid_ids(&store()), [new]);
}

#[runbook_test::needs(server)]
#[test]
fn a_bucket_overwrites_no_backup() {
    let Some(server) = fake_server("a_bucket_overwrites_no_backup") else {
        return;
    };
    server.enforce(&[Rule::Strict, Rule::ListsNothing]);
    let mut saved = BTreeSet::new();
    for size in [1000, IN_PARTS, 1000] {
        assert!(saved.insert(add_content(&store(), TIME, 7, &random(size)).unwrap()));
    }
    store().store().try_bucket(&BackupKeys::default()).unwrap();

    // A server that ignores conditions needs a setting. Then each name is looked up first.
    server.enforce(&[Rule::IgnoresConditions, Rule::ListsNothing]);
    let error = store().store().try_bucket(&BackupKeys::default()).unwrap_err();
    assert!(matches!(error, BackupError::NoConditions { .. }), "{error}");
    let keys = BackupKeys { without_conditions: true, ..BackupKeys::default() };
    let backups = backups_with(Path::new("s3://lab/etcd/prod"), "prod", &["10.0.0.2"], keys);
    assert!(saved.insert(add(&backups, TIME, 7).unwrap()));

    server.enforce(&[]);
    let listed: BTreeSet<_> = valid_ids(&store()).into_iter().collect();
    assert_eq!(listed, saved);
}

#[runbook_test::needs(server)]
#[test]
fn a_failed_upload_leaves_no_backup() {
    let Some(server) = fake_server("a_failed_upload_leaves_no_backup") else {
        return;
    };
    let first = add(&store(), "2026-12-16T10:00:00Z", 5).unwrap();
    for (refused, size) in [("partNumber=2", IN_PARTS), ("snapshot", 1000), ("manifest", 1000)] {
        server.enforce(&[Rule::Denies("PUT", refused)]);
        let error = add_content(&store(), TIME, 7, &random(size)).unwrap_err().to_string();
        assert!(error.contains("AccessDenied") && !error.contains(SECRET_KEY), "{error}");
        assert_eq!(valid_ids(&store()), [first.as_str()], "{refused}");
        assert!(!server.has_unfinished_uploads(), "{refused}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn an_archived_backup_is_not_skipped() {
    let Some(server) = fake_server("an_archived_backup_is_not_skipped") else {
        return;
    };
    let old = add(&store(), "2026-12-16T10:00:00Z", 5).unwrap();
    let new = add(&store(), TIME, 7).unwrap();
    server.enforce(&[Rule::Archived(old)]);
    assert_eq!(store().choose(&Wanted::Latest, now()).unwrap().backup.id, new);

    server.enforce(&[Rule::Archived(new)]);
    let error = store().choose(&Wanted::Latest, now()).unwrap_err();
    assert!(error.to_string().contains("it is archived"), "{error}");
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_bucket_prunes_only_what_is_old"))]
#[test]
fn saves_finds_and_removes() {
    let Some(server) = server("saves_finds_and_removes") else {
        return;
    };
    let backups = store();
    assert!(valid_ids(&backups).is_empty());
    let old = add(&backups, "2026-12-10T10:00:00Z", 5).unwrap();
    let content = random(40_000_000);
    let new = add_content(&backups, TIME, 7, &content).unwrap();
    let object = server.bucket("lab/etcd/prod").join(&new);
    assert!(object.join("snapshot.db.zst").metadata().unwrap().len() > 40_000_000);
    assert_eq!(valid_ids(&backups), [new.as_str(), &old]);
    assert_eq!(
        RunBackup::parse(Path::new("s3://lab/etcd/prod/run=run-7"))
            .unwrap()
            .find(&BackupKeys::default())
            .unwrap()
            .id,
        new
    );
    let chosen = backups.choose(&Wanted::Latest, now()).unwrap().backup;
    assert_eq!(chosen.path, PathBuf::from(format!("s3://lab/etcd/prod/{new}/snapshot.db.zst")));
    assert!(read(&chosen.path) == content);

    // A run was killed while it saved one, long ago, and another is saving one now.
    let unfinished = ["2026-11-01T10-00-00Z-r1", "2026-12-17T23-00-00Z-r8"].map(|id| {
        let file = server.bucket("lab/etcd/prod").join(id).join("snapshot.db.zst");
        std::fs::create_dir(file.parent().unwrap()).unwrap();
        std::fs::File::create(&file).unwrap();
        file
    });
    let killed = std::fs::File::options().write(true).open(&unfinished[0]);
    killed.unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let rules: KeepRules = "all 1h".parse().unwrap();
    let pruned = backups.prune(&rules, now(), false).unwrap();
    assert_eq!(pruned.removed[0].id, old);
    assert_eq!(pruned.leftovers.len(), 1, "{:?}", pruned.leftovers);
    assert_eq!(unfinished.map(|file| file.exists()), [false, true]);
    assert_eq!(valid_ids(&backups), [new]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_bucket_overwrites_no_backup"))]
#[test]
fn keeps_all_backups_of_the_same_second() {
    let Some(_server) = server("keeps_all_backups_of_the_same_second") else {
        return;
    };
    let saved = std::thread::scope(|scope| {
        let machines: Vec<_> = (0..6)
            .map(|n| {
                // Some are sent at once, some in parts.
                let content = random(if n % 2 == 0 { 1000 } else { 20_000_000 });
                scope.spawn(move || add_content(&store(), TIME, 7, &content).unwrap())
            })
            .collect();
        let saved = machines.into_iter().map(|machine| machine.join().unwrap());
        saved.collect::<BTreeSet<_>>()
    });
    assert_eq!(saved.len(), 6);
    let listed: BTreeSet<_> = valid_ids(&store()).into_iter().collect();
    assert_eq!(listed, saved);
}

/// The server is killed at different moments of an upload.
#[runbook_test::needs(server, full_run(same_rule_as = "a_failed_upload_leaves_no_backup"))]
#[test]
fn lists_only_complete_backups_after_a_crash() {
    let Some(mut server) = server("lists_only_complete_backups_after_a_crash") else {
        return;
    };
    let backups = store();
    let content = random(40_000_000);
    let mut saved = BTreeSet::new();
    let mut failed = 0;
    for round in 0..8 {
        let uploading = {
            let backups = backups.clone();
            let content = content.clone();
            std::thread::spawn(move || add_content(&backups, TIME, round, &content))
        };
        std::thread::sleep(Duration::from_millis(40 * round.unsigned_abs()));
        server.kill();
        // Short enough for the retries, except once: 40 ms after the start, no upload is complete.
        let is_long = round == 1;
        std::thread::sleep(Duration::from_millis(if is_long { 15_000 } else { 100 }));
        server.run();
        match uploading.join().unwrap() {
            Ok(id) => assert!(saved.insert(id)),
            Err(BackupError::Bucket { .. }) => failed += 1,
            Err(error) => panic!("{error}"),
        }
        let listed: BTreeSet<_> = valid_ids(&backups).into_iter().collect();
        assert!(listed.is_superset(&saved), "{listed:?} {saved:?}");
    }
    assert!(failed > 0 && !saved.is_empty(), "{failed} {saved:?}");
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_failed_upload_leaves_no_backup"))]
#[test]
fn a_full_server_keeps_what_it_has() {
    let start = || S3Server::with_small_disk(30, &["lab"]);
    let Some(_server) = server_with("a_full_server_keeps_what_it_has", start) else {
        return;
    };
    let backups = store();
    let first = add(&backups, "2026-12-16T10:00:00Z", 5).unwrap();
    let error = add_content(&backups, TIME, 7, &random(60_000_000)).unwrap_err();
    assert!(matches!(error, BackupError::Bucket { .. }), "{error}");
    assert_eq!(valid_ids(&backups), [first.as_str()]);
    // The parts are gone, so there is space again.
    let second = add_content(&backups, TIME, 8, &random(5_000_000)).unwrap();
    assert_eq!(valid_ids(&backups), [second, first]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_failed_upload_leaves_no_backup"))]
#[test]
fn a_read_only_server_keeps_what_it_has() {
    let Some(mut server) = server("a_read_only_server_keeps_what_it_has") else {
        return;
    };
    let backups = store();
    let first = add(&backups, "2026-12-16T10:00:00Z", 5).unwrap();
    server.kill();
    server.is_read_only = true;
    server.run();
    let rules: KeepRules = "all 1h".parse().unwrap();
    assert!(backups.prune(&rules, now(), false).unwrap().removed.is_empty());
    for size in [1000, 40_000_000] {
        let error = add_content(&backups, TIME, 7, &random(size)).unwrap_err();
        assert!(error.to_string().contains("AccessDenied"), "{error}");
        assert!(error.help().starts_with("check what these credentials may do"));
    }
    assert_eq!(valid_ids(&backups), [first]);
}
