//! A file that gets its final name only when it is complete.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runbook_backups::{Manifest, PlainSnapshot, RunBackup, TemporaryFile};
use runbook_model::units::bytes;
use runbook_snapshot::StreamDigest;
use runbook_text::file::{dir_of, replace, sync_dir_of};
use tempfile::{Builder, NamedTempFile};

use super::{SaveError, run_blocking};

/// `FILE.part` with mode 0600, next to the file. For a store, a temporary file of this machine: the
/// snapshot isn't encrypted yet. Removed when dropped, unless it was finished.
pub(super) enum PartFile {
    Named(NamedTempFile),
    Temporary(TemporaryFile),
    /// A temporary file that is complete already.
    Fetched(PlainSnapshot),
}

impl PartFile {
    /// Creates the file. Replaces one that a killed run left behind.
    pub(super) fn create(dest: &Path) -> Result<Self, SaveError> {
        if RunBackup::parse(dest).is_some() {
            return Ok(Self::Temporary(TemporaryFile::create()?));
        }
        runbook_backups::create_dir(dir_of(dest))?;
        let path = with_suffix(dest, ".part");
        match std::fs::remove_file(&path) {
            Err(e) if e.kind() != ErrorKind::NotFound => {
                return Err(file_error("replace", &path, e));
            }
            _ => {}
        }
        let name = path.file_name().unwrap_or_default();
        let file = Builder::new().prefix(name).rand_bytes(0).tempfile_in(dir_of(dest));
        file.map(Self::Named).map_err(|e| file_error("create", &path, e))
    }

    /// Only a named file needs a copy of the snapshot.
    pub(super) async fn from_fetched(dest: &Path, plain: PlainSnapshot) -> Result<Self, SaveError> {
        if RunBackup::parse(dest).is_some() {
            return Ok(Self::Fetched(plain));
        }
        let part = Self::create(dest)?;
        part.copy_from(plain.path()).await?;
        Ok(part)
    }

    /// Gives a new file the content of `complete`. Only a named file needs a copy.
    pub(super) async fn filled_with(self, complete: TemporaryFile) -> Result<Self, SaveError> {
        if !matches!(self, Self::Named(_)) {
            return Ok(Self::Temporary(complete));
        }
        self.copy_from(&complete.path()).await?;
        Ok(self)
    }

    async fn copy_from(&self, path: &Path) -> Result<(), SaveError> {
        let failed = |source| self.error("write", source);
        let mut original = File::open(path).map_err(failed)?;
        let mut file = self.file().map_err(failed)?;
        let copy = move || {
            std::io::copy(&mut original, &mut file)?;
            file.sync_all()
        };
        run_blocking(&self.path(), copy).await?.map_err(failed)
    }

    pub(super) fn check_room(&self, needed: u64) -> Result<(), SaveError> {
        let file = match self {
            Self::Named(file) => file,
            Self::Temporary(file) => return Ok(file.check_room(needed)?),
            Self::Fetched(_) => return Ok(()),
        };
        let Some(free) = runbook_backups::free_bytes(file.as_file()).filter(|free| *free < needed)
        else {
            return Ok(());
        };
        let why =
            format!("its disk has {} free, but the snapshot needs {}", bytes(free), bytes(needed));
        Err(self.error("write", std::io::Error::new(ErrorKind::StorageFull, why)))
    }

    /// Lets a temporary file outlast the save. `digest` has seen all its bytes.
    pub(super) fn into_complete(self, digest: StreamDigest) -> Self {
        let Self::Temporary(file) = self else {
            return self;
        };
        let plain = PlainSnapshot::from_hashed(Arc::new(file), digest);
        Self::Fetched(plain)
    }

    pub(super) fn into_fetched(self) -> Option<PlainSnapshot> {
        match self {
            Self::Named(_) | Self::Temporary(_) => None,
            Self::Fetched(plain) => Some(plain),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        match self {
            Self::Named(file) => file.path().to_owned(),
            Self::Temporary(file) => file.path(),
            Self::Fetched(plain) => plain.path().to_owned(),
        }
    }

    pub(super) fn file(&self) -> std::io::Result<File> {
        match self {
            Self::Named(file) => file.reopen(),
            Self::Temporary(file) => file.reopen(),
            Self::Fetched(plain) => File::open(plain.path()),
        }
    }

    pub(super) fn error(&self, doing: &'static str, source: std::io::Error) -> SaveError {
        match self {
            Self::Named(file) => file_error(doing, file.path(), source),
            Self::Temporary(file) => file.failed(source).into(),
            Self::Fetched(plain) => file_error(doing, plain.path(), source),
        }
    }

    /// Renames the file to `dest` and writes the manifest next to it. Existing files are kept
    /// unless `may_replace`.
    pub(super) fn finish(
        self,
        dest: &Path,
        may_replace: bool,
        manifest: &Manifest,
    ) -> Result<(), SaveError> {
        let manifest_path = Manifest::path(dest);
        // A file that isn't a manifest belongs to someone else. A manifest without its snapshot may
        // be replaced.
        if manifest_path.exists() && !may_replace && Manifest::load(dest).is_none() {
            return Err(SaveError::Exists { path: manifest_path });
        }
        let mut text = serde_json::to_vec_pretty(manifest)
            .map_err(|e| file_error("write", &manifest_path, std::io::Error::other(e)))?;
        text.push(b'\n');
        let Self::Named(file) = self else {
            return Err(file_error("rename", dest, ErrorKind::Unsupported.into()));
        };
        let renamed = if may_replace { file.persist(dest) } else { file.persist_noclobber(dest) };
        match renamed {
            Ok(_) => {}
            Err(e) if e.error.kind() == ErrorKind::AlreadyExists => {
                let path = dest.to_owned();
                return Err(SaveError::Exists { path });
            }
            Err(e) => return Err(file_error("rename", dest, e.error)),
        }
        replace(&manifest_path, &text, 0o600)
            .map_err(|e| file_error("write", &manifest_path, e))?;
        sync_dir_of(dest).map_err(|e| file_error("sync", dir_of(dest), e))
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

fn file_error(doing: &'static str, path: &Path, source: std::io::Error) -> SaveError {
    SaveError::File { doing, path: path.to_owned(), source }
}
