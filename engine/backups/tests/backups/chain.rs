//! Signed backups that are removed, by `prune` or by someone else.

use std::fs;
use std::path::PathBuf;

use runbook_backups::{BackupError, Backups, Wanted};

use crate::signatures::Signing;
use crate::{add, now};

struct SignedStore {
    signing: Signing,
    backups: Backups,
}

impl SignedStore {
    fn new() -> Self {
        let signing = Signing::new("ed25519");
        let backups = signing.store("store");
        Self { signing, backups }
    }

    fn add(&self, day: i64) -> String {
        add(&self.backups, &format!("2026-12-{day:02}T10:00:00Z"), day).unwrap()
    }

    /// Keeps the last two days, and Sundays: December 6 and 13.
    fn prune(&self) {
        let rules = "daily 2d, weekly 4w".parse().unwrap();
        self.backups.prune(&rules, now(), false).unwrap();
    }

    fn missing(&self) -> Vec<String> {
        let unusable = self.backups.list().unwrap().unusable;
        assert!(unusable.iter().all(|b| b.why.starts_with("it's missing")), "{unusable:?}");
        unusable.into_iter().map(|backup| backup.id).collect()
    }

    fn dir(&self, name: &str) -> PathBuf {
        self.backups.store().path(name)
    }

    fn without<T>(&self, name: &str, act: impl FnOnce() -> T) -> T {
        fs::rename(self.dir(name), self.signing.path(name)).unwrap();
        let result = act();
        fs::rename(self.signing.path(name), self.dir(name)).unwrap();
        result
    }

    /// The only record of `prune`.
    fn record(&self) -> String {
        let entries = fs::read_dir(self.dir("")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut records: Vec<_> = names.filter(|name| name.starts_with("pruned-")).collect();
        assert_eq!(records.len(), 1);
        records.remove(0)
    }

    fn assert_all_but_the_newest_would_be_missed(&self) {
        assert_eq!(self.missing(), [""; 0]);
        for backup in &self.backups.list().unwrap().backups[1..] {
            assert_eq!(self.without(&backup.id, || self.missing()), [backup.id.as_str()]);
        }
    }
}

#[test]
fn pruning_leaves_no_gaps_and_hides_none() {
    let store = SignedStore::new();
    for day in 1..=17 {
        store.add(day);
        store.assert_all_but_the_newest_would_be_missed();
        if day % 3 != 0 {
            store.prune();
            store.assert_all_but_the_newest_would_be_missed();
        }
    }
    let record = store.record();
    let gaps = store.without(&record, || store.missing());
    assert!(!gaps.is_empty());

    let file = store.dir(&record).join("manifest.json");
    let text = fs::read_to_string(&file).unwrap();
    assert!(!text.contains("2026-12-01T10-"), "records must not grow forever");
    fs::write(file, text + " ").unwrap();
    assert_eq!(store.missing(), gaps);
}

#[test]
fn a_backup_is_missing_until_it_is_forgotten() {
    let store = SignedStore::new();
    let [first, lost, _, _] = [1, 2, 3, 4].map(|day| store.add(day));
    fs::remove_dir_all(store.dir(&lost)).unwrap();
    let until = Wanted::Until("2026-12-02T12:00Z".parse().unwrap());
    let chosen = store.backups.choose(&until, now()).unwrap();
    assert_eq!((&chosen.backup.id, &chosen.skipped[0].id), (&first, &lost));
    let error = store.backups.forget(&first).unwrap_err();
    assert!(matches!(error, BackupError::NotMissing { .. }), "{error}");

    // Even after the backup that named it is gone.
    for day in 5..=7 {
        store.add(day);
        store.prune();
        assert_eq!(store.missing(), [lost.as_str()]);
    }
    store.backups.forget(&lost).unwrap();
    store.assert_all_but_the_newest_would_be_missed();
}

#[test]
fn the_next_backup_joins_two_that_were_saved_at_once() {
    let store = SignedStore::new();
    store.add(1);
    let unseen = store.add(2);
    store.without(&unseen, || {
        // The limit that the guide describes.
        assert_eq!(store.missing(), [""; 0]);
        store.add(3);
    });
    store.add(4);
    store.assert_all_but_the_newest_would_be_missed();
}

#[test]
fn two_machines_can_prune_at_once() {
    let store = SignedStore::new();
    for day in 1..=15 {
        store.add(day);
    }
    std::thread::scope(|scope| {
        scope.spawn(|| store.prune());
        scope.spawn(|| store.prune());
    });
    store.add(16);
    store.prune();
    store.record();
    store.assert_all_but_the_newest_would_be_missed();
}
