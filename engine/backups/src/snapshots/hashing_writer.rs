//! Digests of files that are being written.

use std::io::{self, Write};

use runbook_snapshot::Sha256;

use crate::manifest::StoredFile;

/// Counts and hashes what is written.
pub(crate) struct HashingWriter<W> {
    to: W,
    hash: Sha256,
    size: u64,
}

impl<W: Write> HashingWriter<W> {
    pub(crate) fn new(to: W) -> Self {
        Self { to, hash: Sha256::default(), size: 0 }
    }

    pub(crate) fn finish(self) -> StoredFile {
        StoredFile { size: self.size, sha256: self.hash.hex(), recipients: Vec::new() }
    }
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.hash.update(&bytes[..written]);
        self.size += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
