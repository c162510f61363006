//! Hashes and writes one batch of a stream's messages while the next batch arrives.

use std::fs::File;
use std::io::{self, Write as _};
use std::mem::take;

use runbook_snapshot::StreamDigest;
use tokio::task::{JoinHandle, spawn_blocking};

/// Messages that are written at once. etcd puts 32 KiB into each.
const BATCH_MESSAGES: usize = 32;

/// Hashes and writes messages where they are. A buffered file of tokio would copy each byte twice.
pub(super) struct BatchWriter<M> {
    bytes_of: fn(&M) -> &[u8],
    batch: Vec<M>,
    /// Ends when all earlier batches are written.
    writing: JoinHandle<io::Result<(File, StreamDigest)>>,
}

impl<M: Send + 'static> BatchWriter<M> {
    pub(super) fn new(file: File, bytes_of: fn(&M) -> &[u8]) -> Self {
        Self {
            bytes_of,
            batch: Vec::new(),
            writing: spawn_blocking(|| Ok((file, StreamDigest::default()))),
        }
    }

    /// An error may be that of an earlier message. The writer can't be used after it.
    pub(super) async fn push(&mut self, message: M) -> io::Result<()> {
        self.batch.push(message);
        if self.batch.len() == BATCH_MESSAGES {
            self.start_batch().await?;
        }
        Ok(())
    }

    pub(super) async fn finish(mut self) -> io::Result<(File, StreamDigest)> {
        self.start_batch().await?;
        self.writing.await?
    }

    /// Waits for the previous batch first, so at most two batches are in memory.
    async fn start_batch(&mut self) -> io::Result<()> {
        let (mut file, mut digest) = (&mut self.writing).await??;
        let batch = take(&mut self.batch);
        let bytes_of = self.bytes_of;
        self.writing = spawn_blocking(move || {
            for message in &batch {
                digest.update(bytes_of(message));
                file.write_all(bytes_of(message))?;
            }
            Ok((file, digest))
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[tokio::test]
    async fn writes_and_hashes_all_messages_in_order() {
        for count in [0, 1, BATCH_MESSAGES, 3 * BATCH_MESSAGES + 1] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let messages: Vec<_> = (0..count).map(|n| vec![n as u8; 100 + n]).collect();
            let mut writer = BatchWriter::new(file.reopen().unwrap(), Vec::<u8>::as_slice);
            for message in &messages {
                writer.push(message.clone()).await.unwrap();
            }
            let (_, digest) = writer.finish().await.unwrap();
            assert_eq!(std::fs::read(file.path()).unwrap(), messages.concat());
            assert_eq!(digest.sha256()[..], Sha256::digest(messages.concat())[..]);
        }
    }

    #[tokio::test]
    async fn reports_a_failed_write_of_the_last_batch() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read_only = File::open(file.path()).unwrap();
        let mut writer = BatchWriter::new(read_only, Vec::<u8>::as_slice);
        writer.push(vec![1]).await.unwrap();
        assert!(writer.finish().await.is_err());
    }
}
