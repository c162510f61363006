//! Takes a snapshot from the member's database file, which its host can compress. etcd's stream can't
//! be compressed.
//!
//! That stream is two meta pages and a plain copy of the file, under a read transaction that keeps
//! its pages from being reused. So while the stream is open, its start and the rest of the file make
//! the same snapshot, except in free pages.
//!
//! Without that transaction, or from another file, the result may be wrong and still pass
//! verification. So a copy only counts if the stream is open until the file has arrived, and if it
//! has the member's HashKV.

use std::convert::Infallible;
use std::fmt::Debug;
use std::io::Write as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use runbook_backups::{BackupError, TemporaryFile};
use runbook_model::cluster::HashKv;
use runbook_model::host::MemberSpec;
use runbook_run::world::async_trait;
use runbook_snapshot::{DatabaseHead, StreamDigest, VerifiedSnapshot};
use tokio::sync::oneshot;

use super::proof::{Arrived, RevisionSpan, ask_for_hash, prove};
use super::remote_span::read_span;
use super::stream::SnapshotStream;
use super::{CALL_LIMIT, SaveError};
use crate::etcd::connection::MemberConnection;
use crate::etcd::error::CallError;

/// A smaller database gains less than the further round trips cost. The stream must also be far from
/// its end, or the member would close its transaction.
pub(super) const MIN_COPIED_BYTES: u64 = 16 << 20;
/// Firewalls and NAT forget a connection that is idle for a few minutes.
const KEEP_ALIVE: Duration = Duration::from_secs(30);

/// A member's database file on its host. Errors are sentences about the member.
#[async_trait]
pub trait DatabaseFile: Debug + Send + Sync {
    /// Reads the block with this number. The last one may be shorter than `size`.
    async fn block(&self, size: u64, number: u64) -> Result<Vec<u8>, String>;

    /// Writes a range to the same place in `copy`, which has all bytes before it. Returns the digest
    /// of a start of `copy`.
    async fn fetch(&self, range: Range<u64>, copy: &TemporaryFile) -> Result<StreamDigest, String>;

    /// The snapshot comes through the plain stream after all.
    fn report_unused(&self, why: &str);
}

/// Why the file can't replace the stream.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error("{0}")]
    Host(String),
    #[error("a second connection to the member failed")]
    NoConnection,
    #[error("the member's stream doesn't have the database that it announced")]
    OtherStream,
    #[error("the file on its host isn't the member's current database")]
    OtherFile,
    #[error("the member gave no HashKV to compare the file with")]
    NoHash,
    #[error("the member's stream ended while the file was copied")]
    StreamEnded,
    #[error(transparent)]
    Temporary(#[from] BackupError),
    #[error(transparent)]
    Proof(#[from] SaveError),
}

/// A snapshot that was verified, and compared with its member.
pub(super) struct ProvenCopy {
    pub file: TemporaryFile,
    /// Of all its bytes.
    pub digest: StreamDigest,
    pub snapshot: VerifiedSnapshot,
}

pub(super) struct FileCopy<'a> {
    pub connection: &'a MemberConnection,
    pub spec: &'a MemberSpec,
    pub file: &'a dyn DatabaseFile,
    /// The first bytes of the stream, and what they say.
    pub start: &'a [u8],
    pub head: DatabaseHead,
    /// The member's revision before the stream was opened.
    pub min_revision: i64,
    pub earlier_hash: Option<HashKv>,
}

impl FileCopy<'_> {
    /// Nothing of `stream` but its start may have been read.
    pub async fn take(&self, stream: SnapshotStream) -> Result<ProvenCopy, CopyError> {
        // A defragmentation may have shrunk the database since the member said its size.
        if self.head.size < MIN_COPIED_BYTES {
            return Err(CopyError::OtherStream);
        }
        let file = TemporaryFile::create()?;
        file.check_room(self.head.size)?;
        let started = file.reopen().and_then(|mut copy| copy.write_all(self.start));
        started.map_err(|error| file.failed(error))?;

        let (arrived, has_arrived) = oneshot::channel::<()>();
        let fetching = async {
            let rest = self.start.len() as u64..self.head.size;
            let fetched = self.file.fetch(rest, &file).await;
            drop(arrived);
            fetched.map_err(CopyError::Host)
        };
        let checking = async {
            self.check_file().await?;
            // A defragmentation blocks HashKV until the stream is closed, so nothing waits for it here.
            let mut hash = None;
            tokio::select! {
                biased;
                _ = has_arrived => Ok(hash),
                Err(error) = self.accompany(&mut hash) => Err(error),
            }
        };
        let (hash, digest) = tokio::try_join!(checking, fetching)?;

        let still_open = async {
            if stream.confirm_open().await { Ok(()) } else { Err(CopyError::StreamEnded) }
        };
        let proving = self.finish(file, digest, hash.or(self.earlier_hash));
        let ((), copy) = tokio::try_join!(still_open, proving)?;
        Ok(copy)
    }

    /// HashKV only covers keys. An old copy of the data directory may have the same keys, and other
    /// users or members, but it can't have the stream's transaction.
    async fn check_file(&self) -> Result<(), CopyError> {
        let start = self.file.block(2 * self.head.page_size, 0).await;
        match DatabaseHead::read(&start.map_err(CopyError::Host)?) {
            Some(found) if found.transaction >= self.head.transaction => Ok(()),
            Some(_) | None => Err(CopyError::OtherFile),
        }
    }

    /// Runs while the file travels, and only ends if that is in vain. It asks for the member's HashKV
    /// at once, because a compaction can remove the snapshot's revision before the file has arrived.
    async fn accompany(&self, hash: &mut Option<HashKv>) -> Result<Infallible, CopyError> {
        if let Some(span) = read_span(self.file, self.start, self.head.size).await {
            *hash = Some(self.member_hash(span).await.ok_or(CopyError::NoHash)?);
        }
        loop {
            tokio::time::sleep(KEEP_ALIVE).await;
            let status = self
                .connection
                .call("status", CALL_LIMIT, |mut client| async move { client.status().await });
            if matches!(status.await, Err(CallError::Connection(_))) {
                return Err(CopyError::StreamEnded);
            }
        }
    }

    /// None unless the member has a hash that a file with these revisions can be compared with.
    async fn member_hash(&self, span: RevisionSpan) -> Option<HashKv> {
        if span.compacted >= span.last {
            return None;
        }
        let is_of_span =
            |hash: &HashKv| hash.revision == span.last && hash.compact_revision == span.compacted;
        let hash = match self.earlier_hash.filter(is_of_span) {
            Some(earlier) => earlier,
            None => ask_for_hash(self.connection, span.last).await?,
        };
        (span.compacted..span.last).contains(&hash.compact_revision).then_some(hash)
    }

    /// Appends the hash that makes the database a snapshot, and proves it.
    async fn finish(
        &self,
        file: TemporaryFile,
        mut digest: StreamDigest,
        hash: Option<HashKv>,
    ) -> Result<ProvenCopy, CopyError> {
        let size = self.head.size;
        let failed = |error| file.failed(error);
        let copy = file.reopen().map_err(failed)?;
        let append_hash = move || {
            digest.read_up_to(&copy, size)?;
            let sha256 = digest.sha256();
            copy.write_all_at(&sha256, size)?;
            digest.update(&sha256);
            Ok(digest)
        };
        let path = file.path();
        let digest = super::run_blocking(&path, append_hash).await?.map_err(failed)?;

        let arrived = Arrived::Hashed(digest.clone());
        let (snapshot, proven) = prove(self.connection, self.spec, &path, arrived, hash).await?;
        if proven != Some(true) {
            return Err(CopyError::NoHash);
        }
        if super::revision_of(&snapshot) < self.min_revision {
            return Err(CopyError::OtherFile);
        }
        Ok(ProvenCopy { file, digest, snapshot })
    }
}
