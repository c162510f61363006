//! The lock on this machine: one run per cluster. The operating system holds it, so it is released
//! when the process ends.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use runbook_model::facts::LockFacts;

/// Why the lock couldn't be taken.
#[derive(Debug, thiserror::Error)]
pub enum LocalLockError {
    /// Another process on this machine is working on the cluster.
    #[error("{}", describe_holder(.0))]
    Held(LockFacts),
    /// The lock file can't be created.
    #[error("cannot take the lock `{path}`: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// A held lock; released when dropped.
#[derive(Debug)]
pub struct LocalLock {
    _file: File,
}

impl LocalLock {
    /// Takes the cluster's lock in `dir`, and writes down who has it.
    ///
    /// # Errors
    /// Another process holds it, or it can't be created.
    pub fn take(dir: &Path, cluster: &str, facts: &LockFacts) -> Result<Self, LocalLockError> {
        let path = dir.join(file_name(cluster));
        let io_error = |source| LocalLockError::Io { path: path.clone(), source };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&path)
            .map_err(io_error)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut text = String::new();
                let _ = file.read_to_string(&mut text);
                return Err(LocalLockError::Held(
                    serde_json::from_str(&text).unwrap_or_else(|_| unknown_holder()),
                ));
            }
            Err(TryLockError::Error(source)) => return Err(io_error(source)),
        }
        let text = serde_json::to_string(facts).map_err(|e| io_error(e.into()))?;
        file.set_len(0)
            .and_then(|()| file.rewind())
            .and_then(|()| file.write_all(text.as_bytes()))
            .map_err(io_error)?;
        Ok(Self { _file: file })
    }
}

/// `run R of root@ops1 since ...`
pub fn describe_holder(facts: &LockFacts) -> String {
    format!("run `{}` of {} since {}", facts.run, facts.holder, facts.since)
}

/// The holder hasn't written its facts yet.
fn unknown_holder() -> LockFacts {
    LockFacts {
        run: "?".to_owned(),
        holder: "another process".to_owned(),
        since: "just now".to_owned(),
    }
}

/// A cluster's name may contain anything: only plain characters are used in the path, the rest as
/// hex.
fn file_name(cluster: &str) -> String {
    let mut name = String::new();
    for byte in cluster.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
            name.push(char::from(byte));
        } else {
            name.push_str(&format!("%{byte:02x}"));
        }
    }
    name + ".lock"
}
