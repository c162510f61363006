//! Finds a snapshot's revisions before it has arrived, from a few blocks of the file on its host.
//! etcd's stream doesn't say them, and under writes, the member's status is never exact.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use runbook_snapshot::{KeyHistory, ReadAt};

use super::file_copy::DatabaseFile;
use super::proof::RevisionSpan;

/// Small, because these bytes aren't compressed, and the pages that are needed lie far apart.
const BLOCK_BYTES: u64 = 32 << 10;
/// The way to the last key has about six pages, but the last one may hold a megabyte.
const MAX_BLOCKS: usize = 64;

/// `start` has the first bytes of the snapshot, and `size` is that of its database. None if a block can't be
/// read, or the pages make no sense.
pub(super) async fn read_span(
    file: &dyn DatabaseFile,
    start: &[u8],
    size: u64,
) -> Option<RevisionSpan> {
    // The file's own meta pages are those of a later transaction.
    let first = start.chunks(BLOCK_BYTES as usize).map(Arc::from);
    let mut blocks: BTreeMap<u64, Arc<[u8]>> = (0..).zip(first).collect();
    while blocks.len() < MAX_BLOCKS {
        let missed = Arc::new(AtomicU64::new(0));
        let sparse = SparseFile { size, blocks: blocks.clone(), missed: Arc::clone(&missed) };
        if let Ok(history) = KeyHistory::of_source(sparse) {
            return Some(RevisionSpan::from_history(&history));
        }
        let number = missed.load(Ordering::Relaxed);
        if blocks.contains_key(&number) {
            return None;
        }
        blocks.insert(number, file.block(BLOCK_BYTES, number).await.ok()?.into());
    }
    None
}

struct SparseFile {
    size: u64,
    blocks: BTreeMap<u64, Arc<[u8]>>,
    /// The number of the last block that a read has needed in vain.
    missed: Arc<AtomicU64>,
}

impl ReadAt for SparseFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.size)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut bytes = Vec::new();
        for number in offset / BLOCK_BYTES..(offset + buffer.len() as u64).div_ceil(BLOCK_BYTES) {
            let Some(block) = self.blocks.get(&number) else {
                self.missed.store(number, Ordering::Relaxed);
                return Err(io::ErrorKind::WouldBlock.into());
            };
            bytes.extend_from_slice(block);
            if (block.len() as u64) < BLOCK_BYTES {
                break;
            }
        }
        bytes.read_exact_at(buffer, offset % BLOCK_BYTES)
    }
}
