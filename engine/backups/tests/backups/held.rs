//! A recovery's backup, before and after it goes to its store.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;

use age::secrecy::ExposeSecret as _;
use runbook_backups::{
    Backup, BackupError, BackupKeys, HeldBackup, Manifest, PlainSnapshot, TemporaryFile,
};
use runbook_model::facts::sha256;
use runbook_snapshot::Allow;
use tempfile::TempDir;

use crate::stores::Stores;
use crate::{add, backups, backups_with};

const HOSTS: [&str; 2] = ["10.0.0.2", "10.0.0.3"];
const TAKEN_AT: &str = "2024-12-17T10:00:00Z";

struct Recovery {
    dir: TempDir,
    keys: BackupKeys,
    snapshot: Vec<u8>,
}

impl Recovery {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let keys = BackupKeys { held_dir: Some(dir.path().join("held")), ..BackupKeys::default() };
        let snapshot = Stores::new().sites[0].data.snapshot();
        Self { dir, keys, snapshot }
    }

    fn store_dir(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    fn name(&self) -> PathBuf {
        self.store_dir().join("run=r1")
    }

    fn hold(&self) -> HeldBackup {
        let file = TemporaryFile::create().unwrap();
        file.reopen().unwrap().write_all(&self.snapshot).unwrap();
        let manifest = Manifest {
            run: "r1".to_owned(),
            cluster: "prod".to_owned(),
            hosts: HOSTS.map(str::to_owned).into(),
            taken_at: TAKEN_AT.to_owned(),
            sha256: sha256(&self.snapshot),
            revision: 2,
            ..Manifest::default()
        };
        let held = HeldBackup::at(&self.name(), &self.keys).unwrap();
        held.write(&file.path(), &manifest).unwrap();
        held
    }

    fn read(&self) -> Result<Vec<u8>, BackupError> {
        Ok(fs::read(PlainSnapshot::open(&self.name(), &self.keys)?.path()).unwrap())
    }

    fn store(&self, held: &HeldBackup) -> Result<Backup, BackupError> {
        let plain = PlainSnapshot::open(&self.name(), &self.keys)?;
        let verified = plain.verify(None, Allow::default()).unwrap();
        held.store(&verified, held.manifest().unwrap(), &self.keys)
    }

    fn private_files(&self) -> usize {
        fs::read_dir(self.dir.path().join("held")).unwrap().count()
    }
}

#[test]
fn has_one_name_before_and_after_it_is_stored() {
    let recovery = Recovery::new();
    let held = recovery.hold();
    let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
    assert_eq!(mode(held.file()), 0o600);
    assert_eq!(mode(held.file().parent().unwrap()), 0o700);
    assert!(!recovery.store_dir().exists());
    assert_eq!(recovery.read().unwrap(), recovery.snapshot);

    recovery.store(&held).unwrap();
    assert_eq!(recovery.private_files(), 0);
    assert_eq!(recovery.read().unwrap(), recovery.snapshot);
}

#[test]
fn is_encrypted_without_the_private_key() {
    let mut recovery = Recovery::new();
    let key = age::pq::Identity::generate();
    recovery.keys.recipients = vec![key.to_public().to_string()];
    let held = recovery.hold();
    assert_eq!(recovery.read().unwrap(), recovery.snapshot);

    recovery.store(&held).unwrap();
    assert_eq!(recovery.private_files(), 0);
    assert!(matches!(recovery.read(), Err(BackupError::Encrypted(_))));
}

#[test]
fn stays_if_the_store_is_missing() {
    let mut recovery = Recovery::new();
    recovery.keys.has_named_store = true;
    let held = recovery.hold();
    assert!(matches!(recovery.store(&held), Err(BackupError::NoStore(_))));
    assert!(!recovery.store_dir().exists());
    assert_eq!(fs::read(held.file()).unwrap(), recovery.snapshot);
}

#[test]
fn is_sealed_while_the_store_is_missing_and_moved_without_the_private_key() {
    let mut recovery = Recovery::new();
    let key = age::pq::Identity::generate();
    recovery.keys.recipients = vec![key.to_public().to_string()];
    recovery.hold().seal(&recovery.keys).unwrap();
    assert_eq!(recovery.private_files(), 2);
    assert!(matches!(recovery.read(), Err(BackupError::Encrypted(_))));

    let open = |hosts| backups_with(&recovery.store_dir(), "prod", hosts, recovery.keys.clone());
    assert!(open(&["10.0.9.9"]).held().is_empty());
    let store = open(&HOSTS);
    let later = add(&store, "2024-12-17T10:05:00Z", 1_000_000_002).unwrap();
    let (held, manifest) = store.held().remove(0);
    let own = held.store_later(manifest, &recovery.keys).unwrap().id;
    assert_eq!(recovery.private_files(), 0);
    let listing = store.list().unwrap();
    let ids: Vec<_> = listing.backups.iter().map(|backup| &backup.id).collect();
    assert_eq!(ids, [&later, &own]);

    let identity = recovery.dir.path().join("key");
    fs::write(&identity, key.to_string().expose_secret()).unwrap();
    recovery.keys.identity = Some(identity);
    assert_eq!(recovery.read().unwrap(), recovery.snapshot);
}

#[test]
fn a_corrupt_file_is_neither_sealed_nor_moved() {
    let mut recovery = Recovery::new();
    recovery.keys.recipients = vec![age::pq::Identity::generate().to_public().to_string()];
    for is_sealed in [false, true] {
        let held = recovery.hold();
        if is_sealed {
            held.seal(&recovery.keys).unwrap();
        }
        fs::write(held.file(), "torn").unwrap();
        assert_eq!(held.seal(&recovery.keys).is_ok(), is_sealed);
        let moved = held.store_later(held.manifest().unwrap(), &recovery.keys);
        assert!(moved.is_err());
        assert_eq!(recovery.private_files(), 2);
    }
}

#[test]
fn is_stored_once_and_stays_if_that_backup_is_corrupt() {
    let recovery = Recovery::new();
    let first = recovery.store(&recovery.hold()).unwrap();
    // As if the run had been killed before it removed the private file.
    assert_eq!(recovery.store(&recovery.hold()).unwrap().id, first.id);

    fs::write(&first.path, vec![0; fs::read(&first.path).unwrap().len()]).unwrap();
    assert!(matches!(recovery.store(&recovery.hold()), Err(BackupError::Unusable(_))));
    assert_eq!(recovery.private_files(), 2);
}

#[test]
fn does_not_become_the_latest_after_a_backup_of_the_new_cluster() {
    let recovery = Recovery::new();
    let held = recovery.hold();
    let store = backups(&recovery.store_dir(), "prod", &HOSTS);
    let later = add(&store, "2024-12-17T10:05:00Z", 1_000_000_002).unwrap();
    let own = recovery.store(&held).unwrap().id;

    let listing = store.list().unwrap();
    let ids: Vec<_> = listing.backups.iter().map(|backup| &backup.id).collect();
    assert_eq!(ids, [&later, &own]);
    assert!(listing.fell_from(&listing.backups[0].manifest).is_none());
}

#[test]
fn a_silent_store_is_only_waited_for_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = backups(dir.path(), "prod", &HOSTS);
    let (_never, answer) = channel::<()>();
    let silent = store.promptly(move |_| Ok(answer.recv().ok()));
    assert!(silent.unwrap_err().to_string().ends_with("gave no response within 5 s"));
    assert!(matches!(store.promptly(|_| Ok(())), Err(BackupError::Silent(_))));

    store.list().unwrap();
    store.promptly(|_| Ok(())).unwrap();
}
