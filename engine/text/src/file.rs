//! Replaces files atomically.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

/// The new content of a file, written to disk next to it. Dropping it removes it.
#[derive(Debug)]
pub struct StagedFile {
    new_file: NamedTempFile,
    path: PathBuf,
}

impl StagedFile {
    /// Writes the content. `mode` has the permission bits, from which the umask is removed.
    ///
    /// # Errors
    /// If the directory is missing or not writable, or the disk is full. The file is unchanged.
    pub fn new(path: &Path, content: &[u8], mode: u32) -> io::Result<Self> {
        let name = path.file_name().unwrap_or_default();
        let mut new_file = Builder::new()
            .prefix(&format!(".{}.", name.to_string_lossy()))
            .suffix(".part")
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(dir_of(path))?;
        new_file.write_all(content)?;
        new_file.as_file().sync_all()?;
        Ok(Self { new_file, path: path.to_owned() })
    }

    /// Replaces the file.
    ///
    /// # Errors
    /// If the file can't be replaced, or its directory can't be synced.
    pub fn commit(self) -> io::Result<()> {
        self.new_file.persist(&self.path).map_err(|e| e.error)?;
        sync_dir_of(&self.path)
    }
}

/// Replaces or creates a file.
///
/// # Errors
/// See [`StagedFile::new`] and [`StagedFile::commit`].
pub fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    StagedFile::new(path, content, mode)?.commit()
}

/// The directory of a file; for a bare name, the working directory.
pub fn dir_of(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

/// Syncs the directory of a file, so that a new or changed name survives a crash.
///
/// # Errors
/// If the directory can't be opened or synced.
pub fn sync_dir_of(path: &Path) -> io::Result<()> {
    File::open(dir_of(path))?.sync_all()
}

/// Keeps git from adding the files in a directory that match these patterns. A `.gitignore` that is
/// already there stays as it is, and so does a directory that doesn't exist.
///
/// # Errors
/// The file can't be written.
pub fn ignore_in_git(dir: &Path, patterns: &[&str]) -> io::Result<()> {
    let path = dir.join(".gitignore");
    if path.exists() || !dir.is_dir() {
        return Ok(());
    }
    let patterns = patterns.join("\n");
    let text =
        format!("# Written by runbook: these files hold secrets.\n{patterns}\n/.gitignore\n");
    replace(&path, text.as_bytes(), 0o644)
}

/// Adds these files of a directory to its `.gitignore`, whoever wrote that.
///
/// # Errors
/// The file can't be read or written.
pub fn add_to_gitignore(dir: &Path, names: &[&str]) -> io::Result<()> {
    let path = dir.join(".gitignore");
    let old = if path.exists() { std::fs::read_to_string(&path)? } else { String::new() };
    let lines = names.iter().filter(|name| dir.join(name).exists()).map(|name| format!("/{name}"));
    let new: Vec<_> = lines.filter(|line| old.lines().all(|known| known != line)).collect();
    if new.is_empty() {
        return Ok(());
    }
    let text: Vec<_> = old.lines().chain(new.iter().map(String::as_str)).collect();
    replace(&path, format!("{}\n", text.join("\n")).as_bytes(), 0o644)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that can't write fails")]

    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::{StagedFile, replace};

    #[test]
    fn adds_a_secret_to_any_gitignore_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(".gitignore"), "*.key").unwrap();
        fs::write(dir.path().join("keys.yaml"), "").unwrap();
        for _ in 0..2 {
            super::add_to_gitignore(dir.path(), &["keys.yaml", "absent"]).unwrap();
        }
        let text = fs::read_to_string(dir.path().join(".gitignore")).unwrap();
        assert_eq!(text, "*.key\n/keys.yaml\n");
    }

    #[test]
    fn replaces_files_atomically() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace(&path, b"one", 0o600).unwrap();
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(), 0o600);
        drop(StagedFile::new(&path, b"two", 0o644).unwrap());
        assert_eq!(fs::read(&path).unwrap(), b"one");
        replace(&path, b"two", 0o640).unwrap();
        assert_eq!((fs::read(&path).unwrap(), mode()), (b"two".to_vec(), 0o640));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert!(replace(&dir.path().join("none/a"), b"", 0o600).is_err());
    }
}
