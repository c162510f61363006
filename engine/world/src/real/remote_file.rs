//! Fetches a large file from a host, compressed if that is faster.

use std::ops::Range;

use futures_util::future::try_join_all;
use runbook_backups::TemporaryFile;
use runbook_model::host::HostName;
use tokio::time::{Instant, timeout};

use super::disk_error::DiskError;
use super::disk_files::Transfer;
use super::world::RealWorld;
use crate::program::{self, Encoding, ProgramContext};

/// A host compresses one stream on each core. sshd limits their number.
const MAX_STREAMS: u64 = 4;
const MIN_STREAM_BYTES: u64 = 32 << 20;
/// For each stream. Enough that the start of a shell doesn't decide which sample is faster.
const SAMPLE_BYTES: u64 = 8 << 20;

pub(super) struct RemoteFile<'a> {
    pub world: &'a RealWorld,
    pub host: &'a HostName,
    pub path: &'a str,
    pub size: u64,
    /// Of its host.
    pub cores: u64,
}

impl RemoteFile<'_> {
    pub async fn fetch(&self, copy: &TemporaryFile) -> Result<(), DiskError> {
        let encoding = if self.size < 2 * MIN_STREAM_BYTES {
            Encoding::Compressed
        } else {
            self.faster_encoding().await?
        };
        self.fetch_range(0..self.size, encoding, copy).await
    }

    /// Compressing only helps if the link is slower than the host's processors. So a compressed sample
    /// is timed, and a plain sample of the same size has to arrive in less time.
    async fn faster_encoding(&self) -> Result<Encoding, DiskError> {
        // Both are from the middle: the end of a database may be unused, and zeros compress fast. They
        // don't overlap, so that the first one doesn't load the second one into the host's memory.
        let (middle, length) = (
            self.size / 2,
            SAMPLE_BYTES * self.streams(Encoding::Compressed),
        );
        let (scratch, started) = (TemporaryFile::create()?, Instant::now());
        self.fetch_range(middle - length..middle, Encoding::Compressed, &scratch)
            .await?;
        let plain = self.fetch_range(middle..middle + length, Encoding::Plain, &scratch);
        match timeout(started.elapsed(), plain).await {
            Ok(fetched) => fetched.map(|()| Encoding::Plain),
            Err(_) => Ok(Encoding::Compressed),
        }
    }

    fn streams(&self, encoding: Encoding) -> u64 {
        match encoding {
            Encoding::Plain => 1,
            Encoding::Compressed => (self.size / MIN_STREAM_BYTES)
                .min(self.cores)
                .clamp(1, MAX_STREAMS),
        }
    }

    /// Writes a range of the file to the same place in `copy`.
    async fn fetch_range(
        &self,
        range: Range<u64>,
        encoding: Encoding,
        copy: &TemporaryFile,
    ) -> Result<(), DiskError> {
        let streams = self.streams(encoding);
        let length = (range.end - range.start).div_ceil(streams);
        let border = |number: u64| (range.start + length * number).min(range.end);
        let parts = (0..streams).map(async |number| {
            let part = border(number)..border(number + 1);
            let transfer = Transfer {
                part: Some((copy, part.clone())),
                ..self.world.transfer()
            };
            let compile = |context: &ProgramContext<'_>| {
                program::send_part(context, self.path, &part, encoding)
            };
            self.world.receive(self.host, transfer, compile).await
        });
        Box::pin(try_join_all(parts)).await.map(drop)
    }
}
