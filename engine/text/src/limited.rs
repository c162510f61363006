//! Reads files up to a limit, so that a wrong path to a huge one costs neither time nor memory.
//!
//! This is also the one place where users' text files are decoded. Editors on Windows add a byte
//! order mark, and PowerShell writes UTF-16.

use std::borrow::Cow;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::UTF_8;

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

/// Reads and [decodes](decode) a text file.
///
/// # Errors
/// As for [`read`], and if it isn't text.
pub fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    Ok(decode(&read(path, limit)?)?)
}

/// Decodes UTF-8, or UTF-16 after its byte order mark, and drops the mark. Don't use it for a file
/// that another program reads byte for byte, such as an upload.
///
/// # Errors
/// The bytes have another encoding, or aren't text.
pub fn decode(bytes: &[u8]) -> Result<String, NotUtf8> {
    let (text, _, has_errors) = UTF_8.decode(bytes);
    if has_errors {
        let before = text.chars().take_while(|c| *c != char::REPLACEMENT_CHARACTER);
        let line = 1 + before.filter(|c| *c == '\n').count();
        return Err(NotUtf8 { line });
    }
    Ok(text.into_owned())
}

/// Like [`decode`], but replaces invalid bytes. For finding out what kind of file it is.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Quotes nothing, because the file may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotUtf8 {
    /// The first line with invalid bytes.
    line: usize,
}

impl fmt::Display for NotUtf8 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {} isn't UTF-8 text", self.line)
    }
}

impl std::error::Error for NotUtf8 {}

impl From<NotUtf8> for io::Error {
    fn from(error: NotUtf8) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

fn too_large(limit: u64) -> io::Error {
    let size = match limit >> 20 {
        0 => format!("{limit} bytes"),
        mebibytes => format!("{mebibytes} MiB"),
    };
    io::Error::new(io::ErrorKind::FileTooLarge, format!("it is larger than {size}"))
}
