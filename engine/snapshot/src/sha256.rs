//! SHA-256 of large files. On processors without SHA instructions, `ring` is faster than `sha2`.

use std::fmt;
use std::io::{self, Read};

use ring::digest::{Context, SHA256};

/// Bytes per read. They fit into the processor's L2 cache.
pub(crate) const CHUNK_SIZE: usize = 256 << 10;

#[derive(Clone)]
pub struct Sha256(Box<Context>);

impl Sha256 {
    /// Hashes all that a reader gives, and counts its bytes.
    ///
    /// # Errors
    /// If a read fails.
    pub fn from_reader(reader: impl Read) -> io::Result<(Self, u64)> {
        let mut hash = Self::default();
        let mut reader = io::BufReader::with_capacity(CHUNK_SIZE, reader);
        let size = io::copy(&mut reader, &mut hash)?;
        Ok((hash, size))
    }

    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of the bytes so far. More may follow.
    pub fn sum(&self) -> [u8; 32] {
        let mut sum = [0; 32];
        sum.copy_from_slice(self.0.clone().finish().as_ref());
        sum
    }

    /// [`Self::sum`], as `sha256sum` prints it.
    pub fn hex(&self) -> String {
        hex::encode(self.sum())
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Box::new(Context::new(&SHA256)))
    }
}

impl io::Write for Sha256 {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hex())
    }
}
