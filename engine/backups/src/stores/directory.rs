//! Backups in a directory of this machine.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use runbook_model::backup_name::is_id;
use runbook_text::file::{ignore_in_git, sync_dir_of};
use runbook_text::limited;
use tempfile::NamedTempFile;

use crate::backup::{MANIFEST, is_written_first};
use crate::error::BackupError;
use crate::mounts;

#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    must_exist: bool,
}

impl Directory {
    pub(crate) const fn new(path: PathBuf, must_exist: bool) -> Self {
        Self { path, must_exist }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn create_dir(&self) -> Result<(), BackupError> {
        mounts::create_dir(&self.path)
    }

    pub(crate) fn prefixes(&self) -> Result<Vec<String>, BackupError> {
        let failed = |source| BackupError::file("read", &self.path, source);
        let entries = match fs::read_dir(&self.path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return match self.must_exist {
                    true => Err(BackupError::NoStore(self.path.clone())),
                    false => Ok(Vec::new()),
                };
            }
            Err(error) => return Err(failed(error)),
        };
        let mut names = Vec::new();
        for entry in entries {
            let entry = entry.map_err(failed)?;
            if entry.file_type().map_err(failed)?.is_dir() {
                names.extend(entry.file_name().into_string());
            }
        }
        Ok(names)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        self.unless_missing(name, |path| limited::read(path, limited::SMALL_FILE))
    }

    pub(crate) fn size(&self, name: &str) -> Result<Option<u64>, BackupError> {
        self.unless_missing(name, |path| Ok(path.metadata()?.len()))
    }

    fn unless_missing<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<Option<T>, BackupError> {
        let path = self.path.join(name);
        match read(&path) {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(BackupError::file("read", &path, error)),
        }
    }

    /// The file gets its name when it is complete.
    pub(crate) fn create<T>(
        &self,
        name: &str,
        write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
    ) -> Result<T, BackupError> {
        let path = self.path.join(name);
        let failed = |source| BackupError::file("write", &path, source);
        let dir = path.parent().unwrap_or(&self.path);
        fs::create_dir_all(dir).map_err(failed)?;
        let created = (|| {
            ignore_in_git(&self.path, &["/*Z-r*/", "/pruned-*/", "/.failed-*/"])?;
            let mut part = NamedTempFile::with_suffix_in(".part", dir)?;
            let written = write(part.as_file_mut())?;
            part.as_file().sync_all()?;
            part.persist_noclobber(&path).map_err(|e| e.error)?;
            sync_dir_of(&path)?;
            sync_dir_of(dir)?;
            Ok(written)
        })();
        created.map_err(|source| {
            // Only an empty directory is removed.
            let _ = fs::remove_dir(dir);
            failed(source)
        })
    }

    pub(crate) fn leftovers(&self) -> Result<Vec<PathBuf>, BackupError> {
        let failed = |source| BackupError::file("read", &self.path, source);
        let is_old = |path: &Path| {
            let changed = path.metadata().and_then(|found| found.modified());
            let age = changed.map(|time| time.elapsed().unwrap_or_default());
            age.is_ok_and(|age| age > Duration::from_secs(86_400))
        };
        let is_part = |path: &Path| path.extension() == Some("part".as_ref());
        let mut found = Vec::new();
        for id in self.prefixes()?.iter().filter(|id| is_id(id)) {
            let dir = self.path.join(id);
            // A manifest that can't be examined may be there.
            if !dir
                .join(MANIFEST)
                .symlink_metadata()
                .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
            {
                continue;
            }
            let entries = self.unless_missing(id, |dir| fs::read_dir(dir))?;
            for entry in entries.into_iter().flatten() {
                let path = entry.map_err(failed)?.path();
                let name = path.file_name().and_then(OsStr::to_str);
                let is_own = name.is_some_and(is_written_first) || is_part(&path);
                if is_own && path.is_file() && is_old(&path) {
                    found.push(path);
                }
            }
        }
        Ok(found)
    }

    pub(crate) fn remove(&self, path: &Path) -> Result<(), BackupError> {
        if let Err(error) = fs::remove_file(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(BackupError::file("remove", path, error));
        }
        if let Some(dir) = path.parent().filter(|dir| *dir != self.path) {
            let _ = fs::remove_dir(dir);
        }
        Ok(())
    }
}
