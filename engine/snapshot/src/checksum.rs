//! Recognizes bytes that this process has already hashed, at a fraction of the cost of another SHA-256.

use std::io;

use crc_fast::{CrcAlgorithm, Digest};

/// The length and the CRC-64 of some bytes. It shows damage, but not a forgery.
#[derive(Clone, Debug)]
pub struct Checksum(Box<Digest>);

impl Checksum {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The number of bytes so far.
    pub fn size(&self) -> u64 {
        self.0.get_amount()
    }
}

impl Default for Checksum {
    fn default() -> Self {
        Self(Box::new(Digest::new(CrcAlgorithm::Crc64Nvme)))
    }
}

impl PartialEq for Checksum {
    fn eq(&self, other: &Self) -> bool {
        self.size() == other.size() && self.0.finalize() == other.0.finalize()
    }
}

impl io::Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
