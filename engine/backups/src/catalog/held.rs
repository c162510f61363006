//! A recovery's backup, which waits in a private file until the cluster serves. The store may depend
//! on that cluster, and reading from it may need a key that is kept elsewhere.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use runbook_snapshot::VerifiedSnapshot;
use runbook_text::file::{dir_of, replace, sync_dir_of};
use rustix::fs::{AtFlags, CWD, linkat};

use crate::backup::Backup;
use crate::backups::Backups;
use crate::cluster::Cluster;
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::manifest::Manifest;
use crate::run_backup::RunBackup;
use crate::store::Store;

/// The place of one held backup. Its file is an ordinary snapshot with a manifest next to it, which
/// is written last.
#[derive(Clone, Debug)]
pub struct HeldBackup {
    pending: RunBackup,
    file: PathBuf,
}

impl HeldBackup {
    /// None unless the path is that of a [`RunBackup`], and the keys name a directory to hold it in.
    pub fn at(path: &Path, keys: &BackupKeys) -> Option<Self> {
        let pending = RunBackup::parse(path)?;
        let file = keys.held_dir.as_ref()?.join(format!("{}.db", pending.run));
        Some(Self { pending, file })
    }

    /// Like [`Self::at`], but only if the backup is there now.
    pub fn find(path: &Path, keys: &BackupKeys) -> Option<Self> {
        Self::at(path, keys).filter(|held| held.manifest().is_some())
    }

    pub const fn pending(&self) -> &RunBackup {
        &self.pending
    }

    pub fn file(&self) -> &Path {
        &self.file
    }

    /// None unless the backup is complete.
    pub fn manifest(&self) -> Option<Manifest> {
        if !self.file.is_file() {
            return None;
        }
        Manifest::load(&self.file)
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
            let dir = dir_of(&self.file);
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
            sync_dir_of(dir)?;
            link_or_copy(snapshot, &self.file)?;
            let mut text = serde_json::to_vec_pretty(manifest)?;
            text.push(b'\n');
            replace(&Manifest::path(&self.file), &text, 0o600)
        };
        write().map_err(|error| {
            // The first error is the one to report.
            let _ = self.remove();
            BackupError::file("write", &self.file, error)
        })
    }

    /// Adds the backup to its store, unless an interrupted run already has, and reads it back. Only
    /// then is the private file removed. `snapshot` has that file's bytes.
    ///
    /// # Errors
    /// If the store can't be used, or doesn't respond within a few seconds. The file stays.
    pub fn store(
        &self,
        snapshot: &VerifiedSnapshot,
        manifest: Manifest,
        keys: &BackupKeys,
    ) -> Result<Backup, BackupError> {
        let place = self.pending.store.place();
        let store = if keys.has_named_store {
            Store::existing(place)
        } else {
            Store::new(place)
        };
        let cluster = Cluster {
            name: manifest.cluster.clone(),
            hosts: manifest.hosts.clone(),
            inventory: manifest.inventory.clone(),
        };
        let backups = Backups::new(store, cluster, keys.clone());

        // The file has to last if the store fails.
        File::open(&self.file)
            .and_then(|file| file.sync_all())
            .map_err(|error| BackupError::file("sync", &self.file, error))?;

        // The store may have come back with the cluster.
        keys.memory.set_silence(backups.store(), None);
        backups.promptly(|backups| backups.store().prefixes())?;
        backups.prepare()?;
        let backup = match self.pending.find_recent(keys) {
            Ok(earlier) if earlier.manifest.sha256 == manifest.sha256 => earlier,
            Ok(_) | Err(BackupError::NotFound { .. }) => {
                let mut file = File::open(snapshot.path())
                    .map_err(|error| BackupError::file("read", &self.file, error))?;
                backups.add_late(&mut file, manifest)?
            }
            Err(error) => return Err(error),
        };
        read_back(&backup, snapshot, keys)?;
        self.remove()?;
        Ok(backup)
    }

    /// Also removes what an interrupted [`Self::write`] has left.
    ///
    /// # Errors
    /// If a file exists, and can't be removed.
    pub fn remove(&self) -> Result<(), BackupError> {
        for path in [self.file.clone(), Manifest::path(&self.file)] {
            if path.symlink_metadata().is_ok() {
                std::fs::remove_file(&path)
                    .and_then(|()| sync_dir_of(&path))
                    .map_err(|error| BackupError::file("remove", &path, error))?;
            }
        }
        Ok(())
    }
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
        Some(_) | None => backup.verify_snapshot(keys),
    }
}
