//! Which backup has a revision.

use std::fs;

use runbook_backups::{BackupError, Wanted};

use crate::stores::Event::{Backup, Compact, DamageLastBackup, Put, RestoreByHand};
use crate::stores::Stores;

/// Three backups, with the revisions 1 to 3, 3 to 5, and 8 to 9.
fn with_gap() -> Stores {
    let mut stores = Stores::new();
    stores.run(0, &[Put(1), Backup(1), Compact, Put(2), Put(3), Backup(1)]);
    stores.run(0, &[Put(4), Put(5), Put(6), Compact, Put(7), Backup(1)]);
    stores
}

/// The number of the backup.
fn chosen(stores: &Stores, wanted: &Wanted, revision: i64) -> Result<usize, BackupError> {
    let chosen = stores.open(0).choose_for_revision(wanted, Some(revision), stores.now())?;
    Ok(stores.saved.iter().position(|saved| saved.id == chosen.backup.id).unwrap())
}

fn refusal(stores: &Stores, revision: i64) -> String {
    chosen(stores, &Wanted::Latest, revision).unwrap_err().to_string()
}

#[test]
fn a_revision_chooses_the_latest_backup_or_else_the_first_one_that_has_it() {
    let stores = with_gap();
    let listing = stores.open(0).list().unwrap();
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    let ranges: Vec<_> =
        manifests.map(|m| (m.oldest_revision().unwrap(), m.last_revision())).collect();
    assert_eq!(ranges, [(8, 9), (3, 5), (1, 3)]);
    for (revision, backup) in [(1, 0), (3, 0), (4, 1), (8, 2), (9, 2)] {
        assert_eq!(chosen(&stores, &Wanted::Latest, revision).unwrap(), backup, "{revision}");
    }
}

#[test]
fn a_named_backup_is_never_replaced() {
    let stores = with_gap();
    for wanted in [Wanted::Id(stores.saved[2].id.clone()), Wanted::Until(stores.now())] {
        assert_eq!(chosen(&stores, &wanted, 2).unwrap(), 2);
    }
}

#[test]
fn a_missing_revision_gets_its_neighbors() {
    let stores = with_gap();
    assert_eq!(
        refusal(&stores, 7),
        "no backup of the current timeline has revision 7; the nearest one before it is 5, backed up at 2024-10-04T02:00:00Z; the nearest one after it is 8, backed up at 2024-10-04T03:00:00Z"
    );
    assert!(refusal(&stores, 10).ends_with("before it is 9, backed up at 2024-10-04T03:00:00Z"));
}

#[test]
fn a_revision_of_an_earlier_timeline_is_only_mentioned() {
    let mut stores = Stores::new();
    stores.run(0, &[Put(1), Backup(1), Put(2), Put(3), Backup(1), RestoreByHand(0)]);
    stores.run(0, &[Put(4), Put(5), Put(6), Compact, Backup(1)]);
    let text = refusal(&stores, 5);
    let other = format!("`{}` of another timeline has a revision 5", stores.saved[1].id);
    assert!(text.contains("after it is 7") && text.ends_with(&other), "{text}");
}

#[test]
fn a_corrupt_backup_is_skipped_or_reported() {
    let mut stores = Stores::new();
    stores.run(0, &[Put(1), Backup(1), DamageLastBackup, Put(2), Backup(1)]);
    stores.run(0, &[Compact, Put(3), Backup(1), DamageLastBackup, Put(4), Compact, Backup(1)]);
    assert_eq!(chosen(&stores, &Wanted::Latest, 2).unwrap(), 1);
    let text = refusal(&stores, 5);
    assert!(text.contains(&format!("`{}` may have it", stores.saved[2].id)), "{text}");
}

#[test]
fn the_snapshot_decides_if_its_manifest_has_no_range() {
    let stores = with_gap();
    for saved in &stores.saved {
        let path = saved.file.with_file_name("manifest.json");
        let mut json: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        for field in ["revisions", "content"] {
            json.as_object_mut().unwrap().remove(field).unwrap();
        }
        fs::write(path, json.to_string()).unwrap();
    }
    for (revision, backup) in [(2, 0), (5, 1), (8, 2)] {
        assert_eq!(chosen(&stores, &Wanted::Latest, revision).unwrap(), backup);
    }
    assert!(refusal(&stores, 6).contains("after it is 8"));
}
