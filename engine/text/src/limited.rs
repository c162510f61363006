//! Reads files up to a limit, so that a wrong path to a huge one costs neither time nor memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Bytes of a runbook, a template, a manifest, a key or any other small file.
pub const SMALL_FILE: u64 = 16 << 20;
/// Bytes of an inventory or a file of variables.
pub const INVENTORY: u64 = 64 << 20;
/// Bytes of a saved plan.
pub const PLAN: u64 = 256 << 20;

/// # Errors
/// The file can't be read, or is larger than `limit`.
pub fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    if file.metadata()?.len() > limit {
        return Err(too_large(limit));
    }
    read_from(file, limit)
}

/// # Errors
/// The stream can't be read, or is longer than `limit`.
pub fn read_from(stream: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(limit + 1).read_to_end(&mut bytes)?;
    match bytes.len() as u64 > limit {
        true => Err(too_large(limit)),
        false => Ok(bytes),
    }
}

/// # Errors
/// As for [`read`], and if it isn't text.
pub fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    to_text(read(path, limit)?)
}

/// # Errors
/// The bytes aren't text.
pub fn to_text(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it isn't UTF-8 text"))
}

fn too_large(limit: u64) -> io::Error {
    let size = match limit >> 20 {
        0 => format!("{limit} bytes"),
        mebibytes => format!("{mebibytes} MiB"),
    };
    io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("it is larger than {size}"),
    )
}
