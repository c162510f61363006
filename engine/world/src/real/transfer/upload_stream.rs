//! Writes a large file in the form that `append_segments` in `upload.sh` reads.

use std::fs::File;
use std::io;
use std::sync::Arc;

use runbook_backups::{Bottleneck, Codec};
use runbook_host::Encoding;
use tokio::io::AsyncWriteExt as _;
use tokio::time::Instant;

use super::file_sender::send_file;
use super::meter::Meter;
use super::packed_blocks::PackedFile;
use super::segments::Segment;
use crate::transport::ChannelInput;

/// A plain sample can only stop between its blocks, and the host starts a process for each block.
const SAMPLE_BLOCKS: u64 = 16;

pub(crate) struct UploadStream {
    pub file: File,
    pub size: u64,
    /// None if the file can only be sent plain.
    pub packed: Option<Arc<PackedFile>>,
    pub meter: Meter,
}

impl UploadStream {
    /// Tells the host at which offset the file continues.
    pub async fn start(&self, offset: u64, input: &mut ChannelInput) -> io::Result<Segment> {
        self.meter.reach(offset);
        input.write_all(format!("{offset}\n").as_bytes()).await?;
        let rest = offset..self.size;
        let packed = self.packed.as_ref();
        Ok(match packed.map(|packed| (packed.codec, packed.bottleneck)) {
            None => Segment::whole(rest, Encoding::Plain),
            // zstd unpacks faster than ssh carries plain data.
            Some((Codec::Zstd, _) | (_, Bottleneck::Link)) => {
                Segment::whole(rest, Encoding::Compressed)
            }
            Some((Codec::Gzip, Bottleneck::Processor)) => Segment::first(rest),
        })
    }

    /// Returns the offset up to which the segment was sent.
    pub async fn send(&self, segment: &Segment, input: &mut ChannelInput) -> io::Result<u64> {
        let role = if segment.is_sample() { "sample" } else { "rest" };
        let reached = match (&self.packed, segment.encoding) {
            (Some(packed), Encoding::Compressed) => {
                input.write_all(format!("packed {role}\n").as_bytes()).await?;
                Arc::clone(packed).send(segment.range.clone(), input, self.reporter()).await?;
                segment.range.end
            }
            (None, _) | (_, Encoding::Plain) => {
                input.write_all(format!("plain {role}\n").as_bytes()).await?;
                self.send_plain(segment, input).await?
            }
        };
        input.write_all(b"0\n").await?;
        Ok(reached)
    }

    async fn send_plain(&self, segment: &Segment, input: &mut ChannelInput) -> io::Result<u64> {
        let mut at = segment.range.start;
        let end = segment.range.end;
        let started = Instant::now();
        let block = (end - at).div_ceil(segment.limit.map_or(1, |_| SAMPLE_BLOCKS));
        while at < end && segment.limit.is_none_or(|limit| started.elapsed() < limit) {
            let length = block.min(end - at);
            input.write_all(format!("{length}\n").as_bytes()).await?;
            let pipe = input.as_fd().try_clone_to_owned()?;
            send_file(self.file.try_clone()?, at..at + length, pipe, self.reporter()).await?;
            at += length;
        }
        Ok(at)
    }

    fn reporter(&self) -> impl FnMut(u64) + Send + 'static {
        let meter = self.meter.clone();
        move |done| meter.reach(done)
    }
}
