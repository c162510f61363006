//! Files without a name.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use crate::error::BackupError;

/// A file for the content of a snapshot. It has no name, so it's gone when the process ends, in
/// whatever way.
#[derive(Debug)]
pub struct TemporaryFile {
    file: File,
    dir: PathBuf,
}

pub(crate) fn temporary_dir() -> PathBuf {
    let dir = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty());
    dir.map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// The free space on a file's file system. None if it doesn't say, as some over a network don't.
pub fn free_bytes(file: &File) -> Option<u64> {
    let space = rustix::fs::fstatvfs(file)
        .ok()
        .filter(|space| space.f_blocks > 0)?;
    let blocks = match rustix::process::geteuid().is_root() {
        true => space.f_bfree,
        false => space.f_bavail,
    };
    Some(blocks.saturating_mul(space.f_frsize))
}

impl TemporaryFile {
    /// Creates the file in `TMPDIR` or `/var/tmp`: `/tmp` is often kept in memory, where a large
    /// snapshot may not fit.
    ///
    /// # Errors
    /// If the directory can't be written.
    pub fn create() -> Result<Self, BackupError> {
        let dir = temporary_dir();
        match tempfile::tempfile_in(&dir) {
            Ok(file) => Ok(Self { file, dir }),
            Err(source) => Err(BackupError::Temporary { dir, source }),
        }
    }

    /// # Errors
    /// If its file system hasn't this many bytes free.
    pub fn check_room(&self, needed: u64) -> Result<(), BackupError> {
        match free_bytes(&self.file).filter(|free| *free < needed) {
            Some(free) => Err(BackupError::NoRoom {
                dir: self.dir.clone(),
                needed,
                free,
            }),
            None => Ok(()),
        }
    }

    pub(crate) const fn file(&mut self) -> &mut File {
        &mut self.file
    }

    /// Opens the file for reading and writing, at its start.
    ///
    /// # Errors
    /// If the process has too many open files.
    pub fn reopen(&self) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).open(self.path())
    }

    /// Where this process can open it, as often as it needs to.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The error of a failed write.
    pub fn failed(&self, source: io::Error) -> BackupError {
        BackupError::Temporary {
            dir: self.dir.clone(),
            source,
        }
    }
}
