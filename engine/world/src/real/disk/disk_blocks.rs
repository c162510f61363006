//! A database on a host, of which only some blocks were fetched.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use runbook_snapshot::ReadAt;

/// Only a few pages of each block are needed, but a smaller block takes more round trips for a large
/// value.
pub(crate) const BLOCK_BYTES: u64 = 256 << 10;

/// A read fails if it needs another block, and notes which one. Clones share their blocks.
#[derive(Clone)]
pub(crate) struct Blocks {
    size: u64,
    fetched: Arc<Mutex<Fetched>>,
}

#[derive(Default)]
struct Fetched {
    by_number: BTreeMap<u64, Vec<u8>>,
    missing: Option<u64>,
}

impl Blocks {
    pub(crate) fn new(size: u64) -> Self {
        let fetched = Arc::default();
        Self { size, fetched }
    }

    pub(crate) fn add(&self, number: u64, bytes: Vec<u8>) {
        self.fetched().by_number.insert(number, bytes);
    }

    /// The last block that a read has missed.
    pub(crate) fn take_missing(&self) -> Option<u64> {
        self.fetched().missing.take()
    }

    fn fetched(&self) -> MutexGuard<'_, Fetched> {
        self.fetched.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReadAt for Blocks {
    fn size(&self) -> io::Result<u64> {
        Ok(self.size)
    }

    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        let mut fetched = self.fetched();
        while !buffer.is_empty() {
            let number = offset / BLOCK_BYTES;
            let start = offset % BLOCK_BYTES;
            let Some(block) = fetched.by_number.get(&number) else {
                fetched.missing = Some(number);
                return Err(io::ErrorKind::WouldBlock.into());
            };
            let (part, rest) =
                buffer.split_at_mut(buffer.len().min((BLOCK_BYTES - start) as usize));
            block.read_exact_at(part, start)?;
            offset += part.len() as u64;
            buffer = rest;
        }
        Ok(())
    }
}
