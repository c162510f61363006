//! Reads the whole directory for a backup, and writes files from one.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use secrecy::{ExposeSecret as _, SecretString};

use super::{PkiError, PkiSpec, backup, files};
use crate::layout::Layout;

/// The PEM files in the directory and in the directories right below it, by their paths within it.
/// Empty if the directory doesn't exist.
pub fn read_all(dir: &Path) -> Result<BTreeMap<String, SecretString>, PkiError> {
    let mut names = entries(dir)?;
    for name in names.clone().iter().filter(|name| dir.join(name).is_dir()) {
        names.extend(entries(&dir.join(name))?.iter().map(|file| format!("{name}/{file}")));
    }
    let mut all = BTreeMap::new();
    for name in names.into_iter().filter(|name| dir.join(name).is_file()) {
        let text = match files::read(&dir.join(&name)) {
            Err(PkiError::File { source, .. }) if source.kind() == ErrorKind::InvalidData => None,
            text => text?,
        };
        // In a backup, the CA always has its usual names.
        let is_this = |usual: &&str| Layout::new(dir).file(usual) == dir.join(&name);
        let usual = ["ca.crt", "ca.key"].into_iter().find(is_this);
        let name = usual.map_or(name, str::to_owned);
        all.extend(
            text.filter(|text| text.contains("-----BEGIN ")).map(|text| (name, text.into())),
        );
    }
    Ok(all)
}

fn entries(dir: &Path) -> Result<Vec<String>, PkiError> {
    let name = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    match dir
        .read_dir()
        .and_then(|all| all.map(|entry| entry.map(name)).collect::<Result<Vec<_>, _>>())
    {
        Ok(names) => Ok(names.into_iter().filter(|name| !name.starts_with('.')).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(source) => Err(PkiError::File { doing: "read", path: dir.to_owned(), source }),
    }
}

/// Writes the files, and keeps the ones that they replace in `backup_dir`. Returns whether anything
/// changed.
pub fn write_all(
    dir: &Path,
    backup_dir: &Path,
    all: &BTreeMap<String, SecretString>,
) -> Result<bool, PkiError> {
    let spec = PkiSpec {
        dir,
        cluster: "",
        members: &[],
        days: 0,
        renew_s: None,
        backup_dir: Some(backup_dir),
        borrowed_key: None,
    };
    let mut changed = false;
    for (name, text) in all {
        let path = Layout::new(dir).file(name);
        let text = text.expose_secret();
        if files::read(&path)?.as_deref() != Some(text) {
            backup::back_up(&spec, &path)?;
            files::write(&path, text, backup::mode(&path))?;
            changed = true;
        }
    }
    Ok(changed)
}
