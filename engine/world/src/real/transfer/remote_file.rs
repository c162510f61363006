//! Fetches a large file from a host, compressed if that is faster.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use futures_util::future::try_join_all;
use runbook_backups::TemporaryFile;
use runbook_host::{Encoding, ProgramContext};
use runbook_model::host::HostName;
use runbook_snapshot::StreamDigest;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::meter::Meter;
use super::segments::Segment;
use crate::real::disk::disk_error::DiskError;
use crate::real::disk::disk_files::Transfer;
use crate::real::world::RealWorld;

/// A host compresses one stream on each core. sshd limits their number.
const MAX_STREAMS: u64 = 4;
/// Each stream of a sample then has 4 MiB, the least that a host compresses.
const MIN_STREAM_BYTES: u64 = 64 << 20;

pub(crate) struct RemoteFile<'a> {
    pub world: &'a RealWorld,
    pub host: &'a HostName,
    pub path: &'a str,
    pub size: u64,
    /// Of its host.
    pub cores: u64,
}

impl RemoteFile<'_> {
    /// Also returns the digest of the bytes that arrived in order, which another thread hashes meanwhile.
    pub async fn fetch(&self, copy: &TemporaryFile) -> Result<StreamDigest, DiskError> {
        if self.world.state.link(self.host)?.is_far() {
            return self.fetch_compressed(0, copy).await;
        }

        let meter = self.meter_from(0);
        let mut segment = Segment::first(0..self.size);
        while segment.is_sample() {
            let limit = segment.limit.unwrap_or(Duration::MAX);
            let started = Instant::now();
            let (written, ends) = channel();
            let fetching = self.fetch_segment(&segment, copy, written, &meter);
            let reached = match timeout(limit, fetching).await {
                Ok(fetched) => fetched.map(|()| segment.range.end)?,
                // This waits for a write that has begun, which must not follow the hash.
                Err(_) => {
                    spawn_blocking(move || ends.iter().last()).await?.unwrap_or(segment.range.start)
                }
            };
            segment = segment.next(reached, started.elapsed());
        }
        self.fetch_last(&segment, copy, &meter).await
    }

    /// Like [`Self::fetch`], for a link that is known to be slow. `copy` has the bytes before `start`.
    pub async fn fetch_compressed(
        &self,
        start: u64,
        copy: &TemporaryFile,
    ) -> Result<StreamDigest, DiskError> {
        let rest = Segment::whole(start..self.size, Encoding::Compressed);
        self.fetch_last(&rest, copy, &self.meter_from(start)).await
    }

    fn meter_from(&self, start: u64) -> Meter {
        let meter = self.world.meter(self.host, "fetching the database", self.size);
        meter.reach(start);
        meter
    }

    /// `copy` has all bytes before the segment.
    async fn fetch_last(
        &self,
        segment: &Segment,
        copy: &TemporaryFile,
        meter: &Meter,
    ) -> Result<StreamDigest, DiskError> {
        let file = copy.reopen().map_err(|error| copy.failed(error))?;
        let (written, ends) = channel();
        let hashing = spawn_blocking(move || {
            let mut digest = StreamDigest::default();
            ends.iter().try_for_each(|end| digest.read_up_to(&file, end))?;
            Ok(digest)
        });
        self.fetch_segment(segment, copy, written, meter).await?;
        Ok(hashing.await?.map_err(|error| copy.failed(error))?)
    }

    fn streams(&self, encoding: Encoding) -> u64 {
        match encoding {
            Encoding::Plain => 1,
            Encoding::Compressed => {
                (self.size / MIN_STREAM_BYTES).min(self.cores).clamp(1, MAX_STREAMS)
            }
        }
    }

    /// Writes a segment of the file to the same place in `copy`. `written` gets the offsets up to which
    /// the segment has no gap.
    async fn fetch_segment(
        &self,
        segment: &Segment,
        copy: &TemporaryFile,
        written: Sender<u64>,
        meter: &Meter,
    ) -> Result<(), DiskError> {
        let range = &segment.range;
        let encoding = segment.encoding;
        let streams = self.streams(encoding);
        let length = (range.end - range.start).div_ceil(streams);
        let border = |number: u64| (range.start + length * number).min(range.end);
        let parts = (0..streams).map(async |number| {
            let part = border(number)..border(number + 1);
            let in_order = (number == 0).then(|| written.clone());
            let transfer = Transfer {
                part: Some((copy, part.clone())),
                written: Some(meter.count_writes(part.start, in_order)),
                ..self.world.transfer()
            };
            let compile = |context: &ProgramContext<'_>| {
                runbook_host::send_part(context, self.path, &part, encoding)
            };
            self.world.receive(self.host, transfer, compile).await
        });
        Box::pin(try_join_all(parts)).await.map(drop)
    }
}

impl RealWorld {
    /// Fetches a file whose size isn't known.
    pub(crate) async fn fetch_file(
        &self,
        host: &HostName,
        path: &str,
    ) -> Result<TemporaryFile, DiskError> {
        let meter = self.meter(host, "fetching the file", 0);
        let transfer = Transfer { written: Some(meter.count_writes(0, None)), ..self.transfer() };
        let compile = |context: &ProgramContext<'_>| runbook_host::send_upload(context, path);
        let sent = self.receive(host, transfer, compile).await?;
        sent.database.ok_or(DiskError::NotSent("file"))
    }
}
