//! Turns a file into text that parsers can read.

use std::path::Path;
use std::sync::Arc;

use runbook_text::limited;

use crate::files::InventoryFiles;
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::vault::{Vaults, is_vault};

/// Reads a file, and decrypts it if it's a vault.
pub fn read_text(
    path: &Path,
    files: &dyn InventoryFiles,
    vaults: &Vaults,
) -> Result<Arc<InputText>, Problem> {
    open(path, read_decoded(path, files)?, vaults)
}

/// Leaves a vault closed.
pub fn read_decoded(path: &Path, files: &dyn InventoryFiles) -> Result<String, Problem> {
    let bytes = files.read(path).map_err(|error| {
        let reason = error.to_string();
        problem_in(path, ProblemKind::Unreadable { reason })
    })?;
    decode(path, &bytes)
}

/// Decrypts the text if it's a vault.
pub fn open(path: &Path, text: String, vaults: &Vaults) -> Result<Arc<InputText>, Problem> {
    let name = path.display().to_string();
    if is_vault(text.as_bytes()) {
        let plain = vaults.open(&text).map_err(|error| {
            let what = "the file".to_owned();
            problem_in(path, ProblemKind::Vault { what, error })
        })?;
        return Ok(InputText::of(name, decode(path, &plain)?, true));
    }
    // Any other error would quote the key.
    if is_key_file(&text) {
        return Err(problem_in(
            path,
            ProblemKind::Unsupported {
                what: "keys and certificates as inventories",
                instead: "name the file that lists the hosts",
            },
        ));
    }
    Ok(InputText::new(name, text))
}

fn decode(path: &Path, bytes: &[u8]) -> Result<String, Problem> {
    limited::decode(bytes).map_err(|error| problem_in(path, ProblemKind::NotUtf8(error)))
}

fn problem_in(path: &Path, kind: ProblemKind) -> Problem {
    Problem::new(kind, Location::without_text(path.display().to_string()))
}

/// Whether it has keys or certificates, perhaps after a description. In YAML, they would be indented.
pub fn is_key_file(text: &str) -> bool {
    let starts = ["-----BEGIN ", "AGE-SECRET-KEY-", "AGE-PLUGIN-"];
    let mut lines = text.trim_ascii_start().lines();
    !text.starts_with("#!") && lines.any(|line| starts.iter().any(|s| line.starts_with(s)))
}
