//! Turns a file into text that parsers can read.

use std::path::Path;
use std::sync::Arc;

use crate::files::InventoryFiles;
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::vault::{Vaults, is_vault};

pub fn read_text(
    path: &Path,
    files: &dyn InventoryFiles,
    vaults: &Vaults,
) -> Result<Arc<InputText>, Problem> {
    decode(path, read_bytes(path, files)?, vaults)
}

pub fn read_bytes(path: &Path, files: &dyn InventoryFiles) -> Result<Vec<u8>, Problem> {
    files.read(path).map_err(|error| {
        let reason = error.to_string();
        Problem::new(
            ProblemKind::Unreadable { reason },
            Location::without_text(path.display().to_string()),
        )
    })
}

/// Decrypts a vault. In comments of INI files, replaces bytes that aren't UTF-8.
pub fn decode(path: &Path, bytes: Vec<u8>, vaults: &Vaults) -> Result<Arc<InputText>, Problem> {
    let name = path.display().to_string();
    let problem = |kind| Problem::new(kind, Location::without_text(name.clone()));
    if is_vault(&bytes) {
        let text = vaults
            .open_text(&String::from_utf8_lossy(&bytes))
            .map_err(|error| {
                let what = "the file".to_owned();
                problem(ProblemKind::Vault { what, error })
            })?;
        return Ok(InputText::of(name, without_bom(text), true));
    }
    // Any other error would quote the key.
    if is_key_file(&bytes) {
        return Err(problem(ProblemKind::Unsupported {
            what: "keys and certificates as inventories",
            instead: "name the file that lists the hosts",
        }));
    }
    match String::from_utf8(bytes) {
        Ok(text) => Ok(InputText::new(name, without_bom(text))),
        Err(error) => match replace_in_comments(error.as_bytes()) {
            Some(text) => Ok(InputText::new(name, without_bom(text))),
            None => {
                let start = error.utf8_error().valid_up_to();
                let input = InputText::new(name, String::from_utf8_lossy(error.as_bytes()));
                // The replacement character has three bytes.
                let location = Location::new(&input, start..start + 3);
                Err(Problem::new(ProblemKind::NotUtf8, location))
            }
        },
    }
}

fn without_bom(text: String) -> String {
    match text.strip_prefix('\u{FEFF}') {
        Some(rest) => rest.to_owned(),
        None => text,
    }
}

/// Replaces characters that aren't ASCII in comments that aren't UTF-8: old files have Latin-1
/// there. `None` if other lines aren't UTF-8 either.
fn replace_in_comments(bytes: &[u8]) -> Option<String> {
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|b| *b == b'\n') {
        match std::str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) if matches!(line.first(), Some(b'#' | b';')) => {
                text.extend(
                    line.iter()
                        .map(|b| if b.is_ascii() { char::from(*b) } else { '?' }),
                );
            }
            Err(_) => return None,
        }
    }
    Some(text)
}

/// Whether it has keys or certificates, perhaps after a description. In YAML, they would be indented.
pub fn is_key_file(bytes: &[u8]) -> bool {
    let starts: [&[u8]; 3] = [b"-----BEGIN ", b"AGE-SECRET-KEY-", b"AGE-PLUGIN-"];
    let mut lines = bytes.trim_ascii_start().split(|byte| *byte == b'\n');
    !bytes.starts_with(b"#!") && lines.any(|line| starts.iter().any(|s| line.starts_with(s)))
}
