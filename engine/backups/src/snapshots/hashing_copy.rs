//! Copies a snapshot with one thread each for reading, hashing and writing.

use std::io::{self, Read, Write};
use std::panic::resume_unwind;
use std::sync::mpsc::{channel, sync_channel};

use runbook_snapshot::StreamDigest;

const CHUNK_SIZE: usize = 512 << 10;
/// Chunks that may wait for each thread.
const QUEUE: usize = 4;

/// Returns the number of bytes, and their digest.
///
/// # Errors
/// If a read or a write fails.
pub(crate) fn copy_hashed(
    mut from: impl Read,
    mut to: impl Write + Send,
) -> io::Result<(u64, StreamDigest)> {
    std::thread::scope(|scope| {
        let (to_hash, unhashed) = sync_channel::<Vec<u8>>(QUEUE);
        let (to_write, unwritten) = sync_channel::<Vec<u8>>(QUEUE);
        let (to_reuse, unused) = channel();
        let hashing = scope.spawn(move || {
            let mut digest = StreamDigest::default();
            // The writer reports why it has stopped.
            let _ = unhashed.iter().try_for_each(|chunk| {
                digest.update(&chunk);
                to_write.send(chunk)
            });
            digest
        });
        let writing = scope.spawn(move || {
            for chunk in unwritten {
                to.write_all(&chunk)?;
                let _ = to_reuse.send(chunk);
            }
            to.flush()
        });
        let mut size = 0;
        loop {
            let mut chunk = unused.try_recv().unwrap_or_else(|_| Vec::with_capacity(CHUNK_SIZE));
            chunk.clear();
            size += from.by_ref().take(CHUNK_SIZE as u64).read_to_end(&mut chunk)? as u64;
            if chunk.is_empty() || to_hash.send(chunk).is_err() {
                break;
            }
        }
        drop(to_hash);
        writing.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        Ok((size, hashing.join().unwrap_or_else(|panic| resume_unwind(panic))))
    })
}
