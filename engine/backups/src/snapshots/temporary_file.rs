//! Files that don't outlive the process.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::error::BackupError;

/// A file for the content of a snapshot. It's gone when the process ends, in whatever way.
#[derive(Debug)]
pub struct TemporaryFile {
    file: File,
    dir: PathBuf,
    /// None where /proc can open a file that has no name.
    name: Option<WatchedName>,
}

const OPEN_FILES: &str = "/proc/self/fd";

/// A file's name, and a shell that removes it if this process is killed. The `/dev/fd` of macOS
/// can't replace a name, because everyone who opens a file there shares one position in it.
#[derive(Debug)]
struct WatchedName {
    path: PathBuf,
    watcher: Child,
}

impl WatchedName {
    fn create(dir: &Path) -> io::Result<(File, Self)> {
        let file = tempfile::NamedTempFile::with_prefix_in("runbook-", dir)?;
        // `read` returns when the kernel closes our end of the pipe.
        let watcher = Command::new("/bin/sh")
            .args(["-c", "trap '' HUP INT TERM; read -r line; command -p rm -f \"$0\""])
            .arg(file.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let (file, path) = file.keep()?;
        Ok((file, Self { path, watcher }))
    }
}

impl Drop for WatchedName {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
        let _ = self.watcher.kill();
        let _ = self.watcher.wait();
    }
}

/// Where temporary files are created.
pub fn temporary_dir() -> PathBuf {
    let dir = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty());
    dir.map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// The free space on a file's file system. None if it doesn't say, as some over a network don't.
pub fn free_bytes(file: &File) -> Option<u64> {
    let space = rustix::fs::fstatvfs(file).ok().filter(|space| space.f_blocks > 0)?;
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
        Self::create_in(temporary_dir(), !Path::new(OPEN_FILES).is_dir())
    }

    fn create_in(dir: PathBuf, needs_name: bool) -> Result<Self, BackupError> {
        let created = match needs_name {
            true => WatchedName::create(&dir).map(|(file, name)| (file, Some(name))),
            false => tempfile::tempfile_in(&dir).map(|file| (file, None)),
        };
        match created {
            Ok((file, name)) => Ok(Self { file, dir, name }),
            Err(source) => Err(BackupError::Temporary { dir, source }),
        }
    }

    /// # Errors
    /// If its file system hasn't this many bytes free.
    pub fn check_room(&self, needed: u64) -> Result<(), BackupError> {
        match free_bytes(&self.file).filter(|free| *free < needed) {
            Some(free) => Err(BackupError::NoRoom { dir: self.dir.clone(), needed, free }),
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
        match &self.name {
            Some(name) => name.path.clone(),
            None => format!("{OPEN_FILES}/{}", self.file.as_raw_fd()).into(),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The error of a failed write.
    pub fn failed(&self, source: io::Error) -> BackupError {
        BackupError::Temporary { dir: self.dir.clone(), source }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_named_file_is_private_and_each_reader_has_its_own_position() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = TemporaryFile::create_in(dir.path().into(), true).unwrap();
        file.file().write_all(b"snapshot").unwrap();
        for reader in [file.reopen().unwrap(), file.reopen().unwrap()] {
            assert_eq!(io::read_to_string(reader).unwrap(), "snapshot");
        }
        assert_eq!(file.path().metadata().unwrap().mode() & 0o077, 0);
        drop(file);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn a_named_file_is_removed_without_its_destructor() {
        let dir = tempfile::TempDir::with_prefix("it's a $dir ").unwrap();
        let (_file, mut name) = WatchedName::create(dir.path()).unwrap();
        assert!(name.path.exists());
        // The kernel does this when the process is killed.
        drop(name.watcher.stdin.take());
        name.watcher.wait().unwrap();
        assert!(!name.path.exists());
    }
}
