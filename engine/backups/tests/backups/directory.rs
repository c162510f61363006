//! Backups in a directory: stored, found, damaged and removed.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use jiff::{Timestamp, ToSpan as _};
use runbook_backups::{
    BackupError, BackupKeys, Backups, Cluster, KeepRules, Manifest, PlainSnapshot, RunBackup,
    Store, Wanted,
};
use runbook_model::snapshot_name::{Location, SnapshotName};
use tempfile::TempDir;

use crate::{CONTENT, add, backups, now, read};

struct TestStore {
    dir: TempDir,
    backups: Backups,
}

impl TestStore {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let backups = backups(dir.path(), "prod", &["10.0.0.1", "10.0.0.2"]);
        Self { dir, backups }
    }

    /// Stores a backup that was taken at this time, and returns its name.
    fn add(&self, taken_at: &str, revision: i64) -> String {
        add(&self.backups, taken_at, revision).unwrap()
    }

    fn ids(&self) -> Vec<String> {
        let listing = self.backups.list().unwrap();
        listing.backups.into_iter().map(|backup| backup.id).collect()
    }

    fn snapshot(&self, id: &str) -> PathBuf {
        self.dir.path().join(id).join("snapshot.db.zst")
    }

    fn latest(&self) -> String {
        self.backups.choose(&Wanted::Latest, now()).unwrap().backup.id
    }

    /// All files, with their content.
    fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut found = Vec::new();
        let mut dirs = vec![self.dir.path().to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    dirs.push(path);
                } else {
                    found.push((path.clone(), fs::read(path).unwrap()));
                }
            }
        }
        found.sort();
        found
    }
}

#[test]
fn finds_backups_by_time_name_and_run() {
    let store = TestStore::new();
    let error = store.backups.choose(&Wanted::Latest, now()).unwrap_err();
    assert!(error.to_string().starts_with("there is no backup in"));
    let old = store.add("2026-12-16T10:00:00Z", 5);
    let new = store.add("2026-12-17T10:00:00Z", 48211);
    assert_eq!(new, "2026-12-17T10-00-00Z-r48211");
    assert_eq!(store.ids(), [new.as_str(), &old]);
    // Two files each, and `.gitignore`.
    assert_eq!(store.files().len(), 5);

    let choose = |text: &str| {
        let Location::Store(wanted) = SnapshotName::from(text).location().clone() else {
            panic!("{text} is a path")
        };
        store.backups.choose(&wanted, now()).map(|chosen| chosen.backup.id)
    };
    assert_eq!(choose("latest").unwrap(), new);
    assert_eq!(choose("2026-12-17T10:00Z").unwrap(), new);
    assert_eq!(choose("2026-12-17T10:59+01:00").unwrap(), old);
    assert_eq!(choose(&old).unwrap(), old);
    let none = choose("2026-12-16T09:59:59Z").unwrap_err().to_string();
    assert!(none.contains("no backup at or before 2026-12-16T09:59:59Z"), "{none}");

    let of_run = RunBackup::parse(&store.dir.path().join("run=run-5")).unwrap();
    assert_eq!(of_run.find(&BackupKeys::default()).unwrap().id, old);
    assert_eq!(read(&of_run.path()), CONTENT);
    assert_eq!(Manifest::of(&of_run.path(), &BackupKeys::default()).unwrap().revision, 5);
    assert!(
        PlainSnapshot::open(&store.dir.path().join("run=run-6"), &BackupKeys::default()).is_err()
    );
}

#[test]
fn never_overwrites() {
    let store = TestStore::new();
    let first = store.add("2026-12-17T10:00:00Z", 7);
    let before = store.files();
    let second = store.add("2026-12-17T10:00:00Z", 7);
    assert_eq!(second, "2026-12-17T10-00-01Z-r7");
    assert_eq!(store.ids(), [second.as_str(), &first]);
    let mut kept = store.files();
    kept.retain(|file| before.contains(file));
    assert_eq!(kept, before);
}

#[test]
fn skips_damaged_backups_and_says_why() {
    let store = TestStore::new();
    let good = store.add("2026-12-01T10:00:00Z", 1);
    let truncated = store.add("2026-12-02T10:00:00Z", 2);
    let changed = store.add("2026-12-03T10:00:00Z", 3);
    let renamed = store.add("2026-12-04T10:00:00Z", 4);
    let incomplete = store.add("2026-12-05T10:00:00Z", 5);
    let garbled = store.add("2026-12-06T10:00:00Z", 6);
    let mut bytes = fs::read(store.snapshot(&truncated)).unwrap();
    fs::write(store.snapshot(&truncated), &bytes[..bytes.len() - 1]).unwrap();
    bytes[20] ^= 1;
    fs::write(store.snapshot(&changed), bytes).unwrap();
    let dir = store.dir.path();
    fs::rename(dir.join(&renamed), dir.join("2027-12-04T10-00-00Z-r4")).unwrap();
    fs::remove_file(dir.join(&incomplete).join("manifest.json")).unwrap();
    fs::write(dir.join(&garbled).join("manifest.json"), "{").unwrap();

    let chosen = store.backups.choose(&Wanted::Latest, now()).unwrap();
    assert_eq!(chosen.backup.id, good);
    let mut why: Vec<_> = chosen.skipped.into_iter().map(|b| b.why).collect();
    why.sort();
    let expected = [
        "`snapshot.db.zst` has",
        "`snapshot.db.zst` has changed since it was stored",
        "it was renamed from `2026-12-04T10-00-00Z-r4`",
        "its manifest is corrupt",
    ];
    assert_eq!(why.len(), expected.len(), "{why:?}");
    for (found, expected) in why.iter().zip(expected) {
        assert!(found.starts_with(expected), "{found}");
    }
    fs::remove_dir_all(dir.join(good)).unwrap();
    let error = store.backups.choose(&Wanted::Latest, now()).unwrap_err();
    assert!(matches!(error, BackupError::AllUnusable { .. }), "{error}");
}

/// The clock was wrong while it was saved.
#[test]
fn uses_a_backup_from_the_future_only_by_name() {
    let store = TestStore::new();
    let good = store.add("2026-12-17T10:00:00Z", 7);
    let future = store.add("2040-01-01T00:00:00Z", 5);
    let chosen = store.backups.choose(&Wanted::Latest, now()).unwrap();
    assert_eq!(chosen.backup.id, good);
    assert!(chosen.skipped[0].why.starts_with("it is from the future"));
    let by_name = Wanted::Id(future.clone());
    let chosen = store.backups.choose(&by_name, now()).unwrap();
    assert_eq!(chosen.backup.id, future);
}

#[test]
fn a_clock_that_jumps_back_loses_no_backup() {
    let store = TestStore::new();
    let before = store.add("2026-12-17T10:00:00Z", 7);
    let after = store.add("2020-01-01T00:00:00Z", 8);
    let rules: KeepRules = "all 1h".parse().unwrap();
    let wrong = "2020-01-01T00:01:00Z".parse().unwrap();
    let error = store.backups.prune(&rules, wrong, false).unwrap_err();
    assert!(error.to_string().contains(&before), "{error}");

    // The clock is right again.
    store.backups.prune(&rules, now(), false).unwrap();
    assert_eq!(store.ids(), [after.as_str(), &before]);
    assert_eq!(store.latest(), after);
    let by_time = store.backups.choose(&Wanted::Until(now()), now());
    assert_eq!(by_time.unwrap().backup.id, before);
    let next = store.add("2026-12-17T11:00:00Z", 9);
    assert_eq!(store.latest(), next);
}

#[test]
fn refuses_backups_of_other_clusters() {
    let store = TestStore::new();
    store.add("2026-12-17T10:00:00Z", 7);
    let before = store.files();
    for (name, hosts) in [("events", "10.0.0.2"), ("prod", "10.9.9.9")] {
        let other = backups(store.dir.path(), name, &[hosts]);
        let rules: KeepRules = "all 1h".parse().unwrap();
        let errors = [
            other.list().unwrap_err(),
            other.new_backup("r").unwrap_err(),
            other.choose(&Wanted::Latest, now()).unwrap_err(),
            other.prune(&rules, now(), false).unwrap_err(),
        ];
        for error in errors {
            assert!(matches!(error, BackupError::OtherCluster { .. }), "{error}");
        }
    }
    assert_eq!(store.files(), before);
}

#[test]
fn a_store_that_must_exist_is_not_created() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("mnt");
    let backups =
        Backups::new(Store::existing(&missing), Cluster::default(), BackupKeys::default());
    assert!(matches!(backups.new_backup("r"), Err(BackupError::NoStore(_))));
    assert!(!missing.exists());
}

#[test]
fn recognizes_compressed_files_by_content() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup.db");
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(CONTENT).unwrap();
    let gzip = gzip.finish().unwrap();
    let zstd = zstd::encode_all(CONTENT, 1).unwrap();
    for file in [CONTENT, &gzip, &zstd] {
        fs::write(&path, file).unwrap();
        assert_eq!(read(&path), CONTENT);
    }
    fs::write(&path, &gzip[..gzip.len() - 9]).unwrap();
    let error = PlainSnapshot::open(&path, &BackupKeys::default()).unwrap_err();
    assert!(matches!(error, BackupError::Unpack { .. }), "{error}");
}

#[test]
fn prunes_only_complete_backups_and_never_the_newest_good_one() {
    let store = TestStore::new();
    let old = store.add("2026-12-01T10:00:00Z", 1);
    let good = store.add("2026-12-02T10:00:00Z", 2);
    let damaged = store.add("2026-12-09T10:00:00Z", 3);
    let mut bytes = fs::read(store.snapshot(&damaged)).unwrap();
    bytes[20] ^= 1;
    fs::write(store.snapshot(&damaged), bytes).unwrap();
    let notes = store.dir.path().join(&old).join("notes.txt");
    fs::write(&notes, "by hand").unwrap();
    fs::write(store.dir.path().join("own.db"), "by hand").unwrap();
    let unfinished = store.dir.path().join("2026-11-01T10-00-00Z-r1");
    fs::create_dir(&unfinished).unwrap();
    fs::write(unfinished.join("snapshot.db.zst"), "being written").unwrap();

    let before = store.files();
    let rules: KeepRules = "all 1h".parse().unwrap();
    let now = "2026-12-09T11:00:00Z".parse().unwrap();
    let prune = |is_dry| {
        let pruned = store.backups.prune(&rules, now, is_dry).unwrap();
        assert!(pruned.leftovers.is_empty(), "{pruned:?}");
        pruned.removed.into_iter().map(|b| b.id).collect::<Vec<_>>()
    };
    assert_eq!(prune(true), [old.as_str()]);
    assert_eq!(store.files(), before);
    assert_eq!(prune(false), [old.as_str()]);
    assert_eq!(store.latest(), good);
    assert_eq!(store.ids(), [damaged, good]);
    let is_left = |path: &PathBuf| !path.starts_with(store.dir.path().join(&old)) || *path == notes;
    let expected: Vec<_> = before.into_iter().filter(|(path, _)| is_left(path)).collect();
    assert_eq!(store.files(), expected);

    let early = "2026-12-08T11:00:00Z".parse().unwrap();
    let error = store.backups.prune(&rules, early, false).unwrap_err();
    assert!(matches!(error, BackupError::FromFuture { .. }), "{error}");
}

#[test]
fn prune_removes_what_killed_runs_left_behind() {
    let store = TestStore::new();
    store.add("2026-12-01T10:00:00Z", 1);
    let dir = store.dir.path();
    let unfinished = dir.join("2026-11-01T10-00-00Z-r1");
    fs::create_dir(&unfinished).unwrap();
    let leftovers = [unfinished.join(".tmpabc.part"), unfinished.join("snapshot.db.zst")];
    let kept = [unfinished.join("own.txt"), dir.join("own.part")];
    for path in leftovers.iter().chain(&kept) {
        let file = fs::File::create(path).unwrap();
        file.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
    }
    let rules: KeepRules = "all 1h".parse().unwrap();
    let mut pruned = store.backups.prune(&rules, Timestamp::now(), false).unwrap();
    pruned.leftovers.sort();
    assert_eq!(pruned.leftovers, leftovers);
    assert!(leftovers.iter().all(|path| !path.exists()));
    assert!(kept.iter().all(|path| path.exists()));
}

/// A backup every 12 hours for over a year, each followed by `prune`.
#[runbook_test::needs(time)]
#[test]
fn keeps_the_last_backup_of_each_period() {
    let store = TestStore::new();
    let rules: KeepRules = "all 24h, daily 7d, weekly 4w, monthly 6m".parse().unwrap();
    let start: Timestamp = "2025-11-01T00:00:00Z".parse().unwrap();
    for n in 0..800_i64 {
        let now = start + (12 * n).hours();
        store.add(&now.to_string(), n);
        store.backups.prune(&rules, now, false).unwrap();
    }
    let days: Vec<String> = store.ids().iter().map(|id| id[..13].to_owned()).collect();
    // The last one was taken on Saturday, December 5.
    let expected = [
        "2026-12-05T12",
        "2026-12-05T00",
        "2026-12-04T12",
        "2026-12-03T12",
        "2026-12-02T12",
        "2026-12-01T12",
        "2026-11-30T12",
        "2026-11-29T12",
        "2026-11-22T12",
        "2026-11-15T12",
        "2026-10-31T12",
        "2026-09-30T12",
        "2026-08-31T12",
        "2026-07-31T12",
    ];
    assert_eq!(days, expected);
}

#[test]
fn refuses_rules_that_keep_nothing() {
    for text in [
        "",
        "all",
        "all 0h",
        "all -1d",
        "all 24h,",
        "monthly 2d",
        "yearly 2d",
        "daily 3",
        "daily d",
        "all 5é",
    ] {
        assert!(text.parse::<KeepRules>().is_err(), "{text}");
    }
    let error = "all 24h, dayly 3d".parse::<KeepRules>().unwrap_err();
    assert_eq!(error.to_string(), "`dayly 3d` isn't a rule for backups to keep");
}

#[test]
fn backups_of_a_newer_release_are_neither_passed_over_nor_removed() {
    let store = TestStore::new();
    let old = store.add("2026-12-16T10:00:00Z", 5);
    store.add("2026-12-16T11:00:00Z", 6);
    let new = store.add("2026-12-17T10:00:00Z", 7);
    let manifest = store.dir.path().join(&new).join("manifest.json");
    fs::write(manifest, r#"{"format": 3, "revision": "of another type"}"#).unwrap();
    let before = store.files();

    let choose = |wanted| store.backups.choose(&wanted, now());
    let rules: KeepRules = "daily 1d".parse().unwrap();
    for error in [
        choose(Wanted::Latest).unwrap_err(),
        choose(Wanted::Id(new)).unwrap_err(),
        store.backups.prune(&rules, now(), false).unwrap_err(),
    ] {
        assert!(error.to_string().contains("written by a newer runbook"), "{error}");
        assert!(error.help().contains("upgrade runbook"));
    }
    assert_eq!(store.files(), before);
    assert_eq!(choose(Wanted::Id(old.clone())).unwrap().backup.id, old);
}

#[test]
fn a_safety_backup_displaces_no_backup_and_stays_for_two_weeks() {
    let store = TestStore::new();
    store.add("2026-12-01T08:00:00Z", 1);
    let source = store.add("2026-12-01T09:00:00Z", 2);
    let safety = store.add("2026-12-01T10:00:00Z", 3);
    let manifest = store.dir.path().join(&safety).join("manifest.json");
    let text = fs::read_to_string(&manifest).unwrap();
    fs::write(manifest, text.replace("run-3", "20261201T100000Z-restore-keys-0a1b2c")).unwrap();
    let choose = |wanted| store.backups.choose(&wanted, now()).unwrap().backup.id;
    assert_eq!(choose(Wanted::Latest), safety);
    assert_eq!(choose(Wanted::KeySource), source);

    let prune = |rules: &str| {
        store.backups.prune(&rules.parse().unwrap(), now(), false).unwrap();
        store.ids()
    };
    let later = store.add("2026-12-15T10:00:00Z", 4);
    assert_eq!(prune("daily 1d"), [later.as_str(), &safety, &source]);
    let last = store.add("2026-12-15T11:00:00Z", 5);
    assert_eq!(prune("daily 2d"), [last.as_str(), &safety, &source]);
    assert_eq!(prune("daily 1d"), [last]);
}

#[test]
fn reading_back_notices_other_content_and_a_changed_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = crate::backups(dir.path(), "prod", &["10.0.0.2"]);
    // Hashes don't compress well, so the stored file is larger than a pipe's buffer.
    let hashes = (0..20_000_u32).map(|n| runbook_model::facts::sha256(&n.to_le_bytes()));
    let content = hashes.collect::<String>().into_bytes();
    crate::add_content(&store, "2026-12-17T10:00:00Z", 5, &content).unwrap();
    let backup = store.list().unwrap().backups.remove(0);
    let unpacks_to = |bytes: &[u8]| {
        let mut checksum = runbook_snapshot::Checksum::default();
        checksum.update(bytes);
        backup.unpacks_to(&checksum, store.keys())
    };
    assert!(unpacks_to(&content).unwrap());
    let mut flipped = content.clone();
    flipped[700_000] ^= 1;
    for other in [&flipped, &content[..10], &[&content[..], &[0]].concat()] {
        assert!(!unpacks_to(other).unwrap());
    }
    let stored = fs::read(&backup.path).unwrap();
    // Zeros after the last frame still unpack to the same content.
    for changed in [&stored[1..], &stored[..9_000], &[&stored[..], &[0]].concat()] {
        fs::write(&backup.path, changed).unwrap();
        let error = unpacks_to(&content).unwrap_err().to_string();
        assert!(error.contains("has changed since it was stored"), "{error}");
    }
}
