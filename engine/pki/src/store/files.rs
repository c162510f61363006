//! Reads and writes files: atomically, and private where needed.

use std::fs::{DirBuilder, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use runbook_model::snapshot::ENCRYPTION_FILE;
use runbook_text::file::{StagedFile, add_to_gitignore, dir_of, ignore_in_git};
use secrecy::{ExposeSecret, SecretString};

use super::error::PkiError;
use crate::layout::Pair;

/// Larger files are not PEM files.
const LIMIT: u64 = 1 << 20;

/// Reads a file; `None` if it doesn't exist.
pub(super) fn read(path: &Path) -> Result<Option<String>, PkiError> {
    let failed = |source| PkiError::File { doing: "read", path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let mut text = String::new();
    match file.take(LIMIT).read_to_string(&mut text) {
        Ok(_) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            Err(failed(std::io::Error::new(ErrorKind::InvalidData, "it is binary or UTF-16")))
        }
        Err(error) => Err(failed(error)),
    }
}

/// A directory's entries; none if it doesn't exist.
pub(super) fn list(dir: &Path) -> Result<Vec<PathBuf>, PkiError> {
    let failed = |source| PkiError::File { doing: "read", path: dir.to_owned(), source };
    match std::fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| Ok(entry.map_err(failed)?.path())).collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(failed(error)),
    }
}

/// Replaces a file atomically. Missing directories are created with mode 0700.
pub(super) fn write(path: &Path, text: &str, mode: u32) -> Result<(), PkiError> {
    replace(path, stage(path, text, mode)?)
}

/// Writes a pair, the key first; `None` means that the key already exists. A full disk and most
/// other errors occur before either file is replaced. If a run is killed between the two, the next
/// one recognizes the pair and fixes it.
pub(super) fn write_pair(
    pair: &Pair,
    key: Option<&SecretString>,
    cert: &str,
) -> Result<(), PkiError> {
    let key = key.map(|pem| stage(&pair.key, pem.expose_secret(), 0o600)).transpose()?;
    let cert = stage(&pair.cert, cert, 0o644)?;
    if let Some(key) = key {
        replace(&pair.key, key)?;
    }
    replace(&pair.cert, cert)
}

/// Writes a temporary file next to its target.
fn stage(path: &Path, text: &str, mode: u32) -> Result<StagedFile, PkiError> {
    let dir = dir_of(path);
    private_dir().create(dir).map_err(|source| PkiError::File {
        doing: "create",
        path: dir.to_owned(),
        source,
    })?;
    StagedFile::new(path, text.as_bytes(), mode).map_err(|source| write_failed(path, source))
}

fn replace(path: &Path, staged: StagedFile) -> Result<(), PkiError> {
    staged.commit().map_err(|source| write_failed(path, source))
}

fn write_failed(path: &Path, source: std::io::Error) -> PkiError {
    PkiError::File { doing: "write", path: path.to_owned(), source }
}

fn private_dir() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700);
    builder
}

/// Keeps the keys and certificates in a directory, and those of its members, out of git.
///
/// # Errors
/// The directory can't be written.
pub fn hide_from_git(dir: &Path) -> Result<(), PkiError> {
    // An earlier restore may have left the key of Kubernetes' Secrets here.
    ignore_in_git(dir, &["*.key", "*.crt", "*.csr"])
        .and_then(|()| add_to_gitignore(dir, &[ENCRYPTION_FILE]))
        .map_err(|source| write_failed(dir, source))
}

/// Removes a file whose content has already been copied elsewhere.
pub(super) fn remove(path: &Path) -> Result<(), PkiError> {
    match std::fs::remove_file(path) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            Err(PkiError::File { doing: "remove", path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}

/// Moves a file. The target directory is created with mode 0700.
pub(super) fn rename(from: &Path, to: &Path) -> Result<(), PkiError> {
    let failed = |source| PkiError::File { doing: "move", path: from.to_owned(), source };
    let dir = to.parent().unwrap_or(Path::new("."));
    private_dir().create(dir).map_err(failed)?;
    std::fs::rename(from, to).map_err(failed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test that can't write fails")]

    use super::{Pair, SecretString, read, write, write_pair};

    /// With a new key and the old certificate, no one could reach the members.
    #[test]
    fn replaces_both_files_of_a_pair_or_none() {
        let dir = tempfile::tempdir().unwrap();
        let pair = |cert: &str| Pair { key: dir.path().join("key"), cert: dir.path().join(cert) };
        let key = SecretString::from("new");
        write(&pair("cert").key, "old", 0o600).unwrap();
        // The certificate can't be written, because there is a file in place of its directory.
        write_pair(&pair("key/cert"), Some(&key), "new").unwrap_err();
        assert_eq!(read(&pair("").key).unwrap().unwrap(), "old");
        write_pair(&pair("cert"), Some(&key), "new").unwrap();
        assert_eq!(read(&pair("").key).unwrap().unwrap(), "new");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
