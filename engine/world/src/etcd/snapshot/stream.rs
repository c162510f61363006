//! Receives a member's snapshot through etcd's API.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{SnapshotResponse, SnapshotStreaming};
use runbook_model::host::MemberSpec;
use runbook_snapshot::{DatabaseHead, StreamDigest};

use super::batch_writer::BatchWriter;
use super::part_file::PartFile;
use super::{SaveError, TransferProgress};
use crate::etcd::connection::{MemberConnection, NARROW_WINDOW};

/// More than the gRPC client takes from the connection ahead of the messages that it returns.
const READ_AHEAD_BYTES: u64 = 32 << 10;

/// A member holds a read transaction on its database for as long as this is open.
pub(super) struct SnapshotStream {
    connection: MemberConnection,
    member: String,
    idle: Duration,
    messages: SnapshotStreaming,
    done: u64,
    /// Zero until a message has arrived.
    total: u64,
    /// Shows the member's watch that the stream is open.
    _mark: Arc<()>,
}

impl SnapshotStream {
    /// `idle` is how long the stream may stall.
    pub async fn open(
        connection: &MemberConnection,
        spec: &MemberSpec,
        idle: Duration,
        mark: Arc<()>,
    ) -> Result<Self, SaveError> {
        let opening =
            connection.call("snapshot", idle, |mut client| async move { client.snapshot().await });
        let messages = opening
            .await
            .map_err(|source| SaveError::Call { member: spec.name.clone(), source })?;
        Ok(Self {
            connection: connection.clone(),
            member: spec.name.clone(),
            idle,
            messages,
            done: 0,
            total: 0,
            _mark: mark,
        })
    }

    /// Reads at least the two meta pages. None if the stream doesn't start with a database.
    pub async fn read_head(&mut self) -> Result<Option<(Vec<u8>, DatabaseHead)>, SaveError> {
        let mut start = Vec::new();
        while let Some(message) = self.next().await? {
            start.extend_from_slice(message.blob());
            match DatabaseHead::read(&start) {
                Some(head) if start.len() as u64 >= 2 * head.page_size => {
                    return Ok(Some((start, head)));
                }
                Some(_) => {}
                None => break,
            }
        }
        Ok(None)
    }

    /// Whether the member still has its transaction. The messages in our buffers don't show that, so
    /// this reads on to one that flow control has held back until now. The connection must
    /// be a narrow one.
    pub async fn confirm_open(mut self) -> bool {
        let held_back = self.done + u64::from(NARROW_WINDOW) + READ_AHEAD_BYTES;
        while self.done <= held_back {
            if !matches!(self.next().await, Ok(Some(_))) {
                return false;
            }
        }
        true
    }

    /// Writes the stream to the file and returns its SHA-256.
    pub async fn receive(
        mut self,
        part: &PartFile,
        progress: TransferProgress<'_>,
    ) -> Result<StreamDigest, SaveError> {
        let write_error = |source: io::Error| part.error("write", source);
        let file = part.file().map_err(write_error)?;
        let mut output = BatchWriter::new(file, SnapshotResponse::blob);
        while let Some(message) = self.next().await? {
            progress(self.done, self.total);
            output.push(message).await.map_err(write_error)?;
        }
        drop(self);
        let (file, digest) = output.finish().await.map_err(write_error)?;
        if matches!(part, PartFile::Named(_)) {
            tokio::fs::File::from_std(file).sync_all().await.map_err(write_error)?;
        }
        Ok(digest)
    }

    async fn next(&mut self) -> Result<Option<SnapshotResponse>, SaveError> {
        // The client's own timeouts don't apply to streams.
        let Ok(message) = tokio::time::timeout(self.idle, self.messages.message()).await else {
            return Err(SaveError::Stalled {
                member: self.member.clone(),
                idle: self.idle,
                done: self.done,
                total: self.total,
            });
        };
        let message = message.map_err(|error| SaveError::Call {
            member: self.member.clone(),
            source: self.connection.explain_error(error),
        })?;
        if let Some(message) = &message {
            self.done += message.blob().len() as u64;
            self.total = self.done + message.remaining_bytes();
        }
        Ok(message)
    }
}
