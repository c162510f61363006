//! Backup copies of replaced files. Each run has a directory for them, next to the original one.

use std::path::{Path, PathBuf};

use super::error::PkiError;
use super::{PkiSpec, files};
use crate::layout::Pair;

/// Copies a file, unless this run already did: the copy is the file as it was before the run.
pub(super) fn back_up(spec: &PkiSpec<'_>, path: &Path) -> Result<(), PkiError> {
    let Some(copy) = copy_path(spec, path) else {
        return Ok(());
    };
    match files::read(path)? {
        Some(text) if !copy.exists() => files::write(&copy, &text, mode(path)),
        _ => Ok(()),
    }
}

/// Copies a pair, the certificate last: if there is a copy of the certificate, there is one of the
/// key too.
pub(super) fn back_up_pair(spec: &PkiSpec<'_>, pair: &Pair) -> Result<(), PkiError> {
    if copy_path(spec, &pair.cert).is_some_and(|copy| copy.exists()) {
        return Ok(());
    }
    back_up(spec, &pair.key)?;
    back_up(spec, &pair.cert)
}

/// Whether the run has already replaced this certificate, which now has this text.
pub(super) fn is_replaced(spec: &PkiSpec<'_>, cert: &Path, text: &str) -> Result<bool, PkiError> {
    let Some(copy) = copy_path(spec, cert) else {
        return Ok(false);
    };
    Ok(files::read(&copy)?.is_some_and(|before| before != text))
}

fn copy_path(spec: &PkiSpec<'_>, path: &Path) -> Option<PathBuf> {
    let name = path.strip_prefix(spec.dir).ok()?;
    Some(spec.backup_dir?.join(name))
}

/// Restores the files that a run replaced, and moves the ones that it created into the backup
/// directory. `existed` are the names that were there before the run. Returns whether anything
/// changed.
///
/// # Errors
/// A file can't be read or written.
pub fn reinstate(
    dir: &Path,
    backup_dir: &Path,
    names: &[String],
    existed: &[String],
) -> Result<bool, PkiError> {
    let mut changed = false;
    for name in names {
        let path = dir.join(name);
        let copy = backup_dir.join(name);
        let current = files::read(&path)?;
        match files::read(&copy)? {
            Some(before) if current.as_ref() != Some(&before) => {
                files::write(&path, &before, mode(&path))?;
            }
            None if current.is_some() && !existed.contains(name) => files::rename(&path, &copy)?,
            _ => continue,
        }
        changed = true;
    }
    Ok(changed)
}

/// Any file but a certificate may hold a key, which only the owner may read.
pub(super) fn mode(path: &Path) -> u32 {
    let is_public = path.extension().is_some_and(|e| e == "crt");
    if is_public { 0o644 } else { 0o600 }
}
