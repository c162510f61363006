//! A recovery's backup, which waits in a private file until the cluster serves. The store may depend
//! on that cluster, and reading from it may need a key that is kept elsewhere.
//!
//! If the store is still down then, the file is sealed: compressed and encrypted, as the store would
//! keep it. A later backup copies it into the store, which takes no private key.
//!
//! A safety backup under an alarm is held in the same way. `build/held_backups.rs` in `engine/plan`
//! adds the step that stores it. Plans call the backup `STORE/run=RUN` throughout, and that name
//! leads to the private file for as long as there is one. Code that can do without the store asks
//! it through `Backups::promptly`, which waits only once for a store that is down.
//!
//! If the run stops, the file stays unencrypted, so that `resume` needs no private key. Once a
//! later run has superseded that run, the next backup encrypts the file and moves it into the
//! store. If the state directory has no room for the file, the backup goes to the store before the
//! restore instead.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, DirEntry, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind, Seek as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use runbook_snapshot::{Allow, Sha256, VerifiedSnapshot, parse_sha256};
use runbook_text::file::{dir_of, replace, sync_dir_of};
use rustix::fs::{AtFlags, CWD, linkat};

use crate::backup::Backup;
use crate::backups::{Backups, pack_and_encrypt};
use crate::cluster::Cluster;
use crate::encryption::recipients;
use crate::error::BackupError;
use crate::history::record;
use crate::keys::BackupKeys;
use crate::manifest::Manifest;
use crate::plain_snapshot::PlainSnapshot;
use crate::revisions::RevisionRecord;
use crate::run_backup::RunBackup;
use crate::store::Store;

/// The endings of the files, after the run's ID.
const PLAIN: &str = ".db";
const SEALED: &str = ".db.zst.age";

/// The place of one held backup. Its file is an ordinary snapshot with a manifest next to it, which
/// is written last.
#[derive(Clone, Debug)]
pub struct HeldBackup {
    pending: RunBackup,
    plain: PathBuf,
    sealed: PathBuf,
}

impl HeldBackup {
    /// None unless the path is that of a [`RunBackup`], and the keys name a directory to hold it in.
    pub fn at(path: &Path, keys: &BackupKeys) -> Option<Self> {
        Some(Self::in_dir(keys.held_dir.as_ref()?, RunBackup::parse(path)?))
    }

    fn in_dir(dir: &Path, pending: RunBackup) -> Self {
        Self {
            plain: dir.join(format!("{}{PLAIN}", pending.run)),
            sealed: dir.join(format!("{}{SEALED}", pending.run)),
            pending,
        }
    }

    /// Like [`Self::at`], but only if the backup is there now.
    pub fn find(path: &Path, keys: &BackupKeys) -> Option<Self> {
        Self::at(path, keys).filter(|held| held.manifest().is_some())
    }

    pub const fn pending(&self) -> &RunBackup {
        &self.pending
    }

    pub fn file(&self) -> &Path {
        if self.is_sealed() { &self.sealed } else { &self.plain }
    }

    /// The plain file is removed last, so an interruption leaves the backup unsealed.
    pub fn is_sealed(&self) -> bool {
        !self.plain.is_file() && self.sealed.is_file()
    }

    /// None unless the backup is complete.
    pub fn manifest(&self) -> Option<Manifest> {
        let file = self.file();
        if !file.is_file() {
            return None;
        }
        Manifest::load(file)
    }

    /// Keeps a temporary file that no one writes to anymore. The cluster is down, so this doesn't wait
    /// for the disk. The manifest shows if a power cut has torn the file, and the hosts still have
    /// its data then.
    ///
    /// # Errors
    /// If it can't be written. Then nothing is left.
    pub fn write(&self, snapshot: &Path, manifest: &Manifest) -> Result<(), BackupError> {
        self.remove()?;
        let write = || {
            let dir = dir_of(&self.plain);
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            sync_dir_of(dir)?;
            link_or_copy(snapshot, &self.plain)?;
            write_manifest(&self.plain, manifest)
        };
        write().map_err(|error| {
            // The first error is the one to report.
            let _ = self.remove();
            BackupError::file("write", &self.plain, error)
        })
    }

    /// Replaces the plain file with an encrypted one. Does nothing without recipients.
    ///
    /// # Errors
    /// If the file is corrupt, or there is no room for the new one. The plain file stays.
    pub fn seal(&self, keys: &BackupKeys) -> Result<(), BackupError> {
        let recipients = recipients(keys)?;
        if recipients.is_empty() || self.is_sealed() {
            return Ok(());
        }
        let Some(mut manifest) = self.manifest() else {
            return Ok(());
        };
        let mut seal = || {
            let mut snapshot = File::open(&self.plain)?;
            let (hash, _) = Sha256::from_reader(&snapshot)?;
            if hash.hex() != manifest.sha256 {
                return Err(io::Error::other("it is corrupt"));
            }

            // Its store can't say which backup it follows, so it begins a timeline.
            manifest.revisions = RevisionRecord::read(&snapshot);
            let decided = record::decide(snapshot.try_clone()?, &manifest, None, true);
            manifest.set_history(decided);

            let mut options = OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(0o600);
            let mut file = options.open(&self.sealed)?;
            snapshot.rewind()?;
            let mut stored = pack_and_encrypt(&mut snapshot, &recipients, &mut file)?;
            file.sync_all()?;
            stored.recipients.clone_from(&keys.recipients);
            manifest.stored = Some(stored);
            write_manifest(&self.sealed, &manifest)
        };
        if let Err(error) = seal() {
            // The first error is the one to report.
            let _ = remove_with_manifest(&self.sealed);
            return Err(BackupError::file("encrypt", &self.plain, error));
        }
        remove_with_manifest(&self.plain)
    }

    /// Adds the backup to its store, unless an interrupted run already has, and reads it back. Only
    /// then is the private file removed. `snapshot` has the plain file's bytes.
    ///
    /// # Errors
    /// If the store can't be used, or doesn't respond within a few seconds. The file stays.
    pub fn store(
        &self,
        snapshot: &VerifiedSnapshot,
        manifest: Manifest,
        keys: &BackupKeys,
    ) -> Result<Backup, BackupError> {
        // The file has to last if the store fails.
        File::open(&self.plain)
            .and_then(|file| file.sync_all())
            .map_err(|error| BackupError::file("sync", &self.plain, error))?;

        let backup = self.add_once(manifest, keys, |backups, manifest| {
            let mut file = File::open(snapshot.path())
                .map_err(|error| BackupError::file("read", &self.plain, error))?;
            backups.add_late(&mut file, manifest)
        })?;
        read_back(&backup, snapshot, keys)?;
        self.remove()?;
        Ok(backup)
    }

    /// Like [`Self::store`], for a file that an earlier process has left, sealed or not.
    ///
    /// # Errors
    /// As for [`Self::store`], or if the file is corrupt.
    pub fn store_later(
        &self,
        manifest: Manifest,
        keys: &BackupKeys,
    ) -> Result<Backup, BackupError> {
        let unreadable = |error| BackupError::file("read", self.file(), error);
        let Some(stored) = manifest.stored.clone().filter(|_| self.is_sealed()) else {
            let sha256 = parse_sha256(&manifest.sha256);
            let sha256 = sha256.map_err(|error| unreadable(io::Error::other(error)))?;
            let verified = PlainSnapshot::open(&self.plain, keys)?
                .verify(Some(&sha256), Allow::default())
                .map_err(|error| unreadable(io::Error::other(error.to_string())))?;
            return self.store(&verified, manifest, keys);
        };
        let backup = self.add_once(manifest, keys, |backups, manifest| {
            let mut file = File::open(&self.sealed).map_err(unreadable)?;
            backups.add_sealed(&mut file, manifest, &stored)
        })?;
        backup.verify(keys)?;
        self.remove()?;
        Ok(backup)
    }

    /// Calls `add` unless the store already has this backup.
    fn add_once(
        &self,
        manifest: Manifest,
        keys: &BackupKeys,
        add: impl FnOnce(&Backups, Manifest) -> Result<Backup, BackupError>,
    ) -> Result<Backup, BackupError> {
        let place = self.pending.store.place();
        let store = if keys.has_named_store { Store::existing(place) } else { Store::new(place) };
        let cluster = Cluster {
            name: manifest.cluster.clone(),
            hosts: manifest.hosts.clone(),
            inventory: manifest.inventory.clone(),
        };
        let backups = Backups::new(store, cluster, keys.clone());

        // The store may have come back with the cluster.
        keys.memory.set_silence(backups.store(), None);
        backups.promptly(|backups| backups.store().prefixes())?;
        backups.prepare()?;
        match self.pending.find_recent(keys) {
            Ok(earlier) if earlier.manifest.sha256 == manifest.sha256 => Ok(earlier),
            Ok(_) | Err(BackupError::NotFound { .. }) => add(&backups, manifest),
            Err(error) => Err(error),
        }
    }

    /// Also removes what an interrupted [`Self::write`] or [`Self::seal`] has left.
    ///
    /// # Errors
    /// If a file exists, and can't be removed.
    pub fn remove(&self) -> Result<(), BackupError> {
        remove_with_manifest(&self.sealed)?;
        remove_with_manifest(&self.plain)
    }
}

impl Backups {
    /// The cluster's backups that wait on this control node, the oldest first. They go to this store,
    /// whichever one their runs had.
    pub fn held(&self) -> Vec<(HeldBackup, Manifest)> {
        let Some(dir) = &self.keys().held_dir else {
            return Vec::new();
        };
        let run_of = |entry: DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            let run = name.strip_suffix(PLAIN).or(name.strip_suffix(SEALED))?;
            Some(run.to_owned())
        };
        let entries = dir.read_dir().into_iter().flatten().flatten();
        let runs: BTreeSet<_> = entries.filter_map(run_of).collect();

        let cluster = self.cluster();
        let of_cluster = |run| {
            let store = self.store().clone();
            let held = HeldBackup::in_dir(dir, RunBackup { store, run });
            let manifest = held.manifest()?;
            let is_own = manifest.cluster == cluster.name
                && (manifest.inventory == cluster.inventory || cluster.has_inventory_of(&manifest))
                && cluster.has_host_of(&manifest);
            is_own.then_some((held, manifest))
        };
        runs.into_iter().filter_map(of_cluster).collect()
    }
}

fn write_manifest(file: &Path, manifest: &Manifest) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(manifest)?;
    text.push(b'\n');
    replace(&Manifest::path(file), &text, 0o600)
}

fn remove_with_manifest(file: &Path) -> Result<(), BackupError> {
    for path in [file.to_owned(), Manifest::path(file)] {
        if path.symlink_metadata().is_ok() {
            std::fs::remove_file(&path)
                .and_then(|()| sync_dir_of(&path))
                .map_err(|error| BackupError::file("remove", &path, error))?;
        }
    }
    Ok(())
}

/// On the same file system, a temporary file only has to get a name.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = File::open(from)?;
    source.set_permissions(Permissions::from_mode(0o600))?;
    match linkat(CWD, from, CWD, to, AtFlags::SYMLINK_FOLLOW).map_err(io::Error::from) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(error),
        Err(_) => {
            let mut options = OpenOptions::new();
            let mut copy = options.write(true).create_new(true).mode(0o600).open(to)?;
            io::copy(&mut source, &mut copy).map(drop)
        }
    }
}

/// Without the private key, only the stored file can be compared with what was written.
fn read_back(
    backup: &Backup,
    snapshot: &VerifiedSnapshot,
    keys: &BackupKeys,
) -> Result<(), BackupError> {
    if !backup.is_readable_without_asking(keys) {
        return backup.verify(keys);
    }
    match snapshot.checksum() {
        Some(checksum) if backup.unpacks_to(checksum, keys)? => Ok(()),
        Some(_) | None => backup.verify_snapshot(keys).map(drop),
    }
}
