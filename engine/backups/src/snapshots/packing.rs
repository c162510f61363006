//! Compresses backups and uploads.

use std::io::{self, BufReader, Read, Write};

use flate2::write::GzEncoder;

/// A recovery compresses while the cluster is down. The default level, 3, takes a third longer, and
/// gives about the same size.
const ZSTD_LEVEL: i32 = 2;
/// Bytes that one thread compresses at a time.
const JOB_SIZE: u32 = 2 << 20;

/// How many threads compress. More than four would take memory, and then wait for the disk or the network.
pub fn packing_threads() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get().min(4))
}

/// A format in which blocks that were compressed separately add up to one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    Zstd,
    Gzip,
}

/// What limits a transfer, and so decides how hard to compress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bottleneck {
    Processor,
    Link,
}

impl Codec {
    /// # Errors
    /// If there isn't enough memory.
    pub fn pack(self, block: &[u8], bottleneck: Bottleneck) -> io::Result<Vec<u8>> {
        match self {
            Self::Zstd => zstd::bulk::compress(block, ZSTD_LEVEL),
            Self::Gzip => {
                let level = match bottleneck {
                    // Level 1 has no Huffman codes of its own, so it makes encrypted values larger.
                    Bottleneck::Processor => 2,
                    Bottleneck::Link => 6,
                };
                let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::new(level));
                encoder.write_all(block)?;
                encoder.finish()
            }
        }
    }
}

/// Compresses with zstd.
pub(crate) fn pack(plain: &mut impl Read, into: impl Write) -> io::Result<()> {
    let mut encoder = zstd::Encoder::new(into, ZSTD_LEVEL)?;
    encoder.include_checksum(true)?;
    encoder.multithread(packing_threads() as u32)?;
    encoder.set_parameter(zstd::zstd_safe::CParameter::JobSize(JOB_SIZE))?;
    let mut plain = BufReader::with_capacity(zstd::zstd_safe::CCtx::in_size(), plain);
    io::copy(&mut plain, &mut encoder)?;
    encoder.finish()?.flush()
}
