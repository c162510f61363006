//! Access to files and scripts, as a trait, so that everything else in this crate stays pure.

use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathKind {
    Dir,
    /// Anything else that can be read: a file, a pipe.
    File,
}

/// Why a path can't be read or a script can't be run: the system's error text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FileError(pub String);

impl From<std::io::Error> for FileError {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

/// Exit status and output of an inventory script.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScriptOutput {
    /// `None` if a signal killed the script.
    pub status: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

/// Reads files and runs inventory scripts.
pub trait InventoryFiles {
    /// `None` if nothing exists at `path`. What can't be examined counts as a file, so that reading
    /// it gives the reason.
    fn kind(&self, path: &Path) -> Option<PathKind>;
    fn read(&self, path: &Path) -> Result<Vec<u8>, FileError>;
    /// The names in a directory, in any order.
    fn list_dir(&self, path: &Path) -> Result<Vec<String>, FileError>;
    fn is_executable(&self, path: &Path) -> bool;
    /// Runs a script and waits for it to exit, up to the implementation's time limit.
    fn run_script(&self, path: &Path, args: &[&str]) -> Result<ScriptOutput, FileError>;
    /// Relative paths start at the working directory.
    fn absolute(&self, path: &Path) -> PathBuf;

    fn is_world_writable(&self, _path: &Path) -> bool {
        false
    }

    /// Runs `ansible-inventory` in a directory. None if it isn't installed.
    fn run_ansible_inventory(
        &self,
        _arguments: &[String],
        _environment: &[(&str, &str)],
        _directory: &Path,
    ) -> Option<Result<ScriptOutput, FileError>> {
        None
    }
}

/// Whether a file is a binary or a script with `#!`. A data file that merely has the executable bit
/// is read, never run.
pub(crate) fn is_program(content: &[u8]) -> bool {
    content.starts_with(b"#!") || content.starts_with(b"\x7fELF")
}
