//! Decides which parts of a large file travel compressed, to a host or from it. Compressing only helps
//! if the link is slower than the host's processors, so the start of the file is timed both ways.
//!
//! From 64 MiB on, a transfer starts with a compressed sample and a plain one. Each is a sixteenth
//! of the file, up to 64 MiB. The rest is only sent plain if the plain sample took at least a
//! quarter less time. A host that is far away needs no samples: see `transport::distance`.

use std::ops::Range;
use std::time::Duration;

use runbook_host::Encoding;

/// A sample is this fraction of the transfer, which limits what the slower way can cost.
const SAMPLE_DIVISOR: u64 = 16;
/// With fewer bytes, round trips and the start of programs would decide.
const MIN_SAMPLE_BYTES: u64 = 4 << 20;
const MAX_SAMPLE_BYTES: u64 = 64 << 20;

/// A range of a file that is sent in one way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub range: Range<u64>,
    pub encoding: Encoding,
    /// The sender may stop after this time, because the next segment starts with what is missing.
    pub limit: Option<Duration>,
    /// Where the whole transfer ends.
    end: u64,
}

impl Segment {
    pub fn first(all: Range<u64>) -> Self {
        let sample = ((all.end - all.start) / SAMPLE_DIVISOR).min(MAX_SAMPLE_BYTES);
        let mut first = Self::whole(all, Encoding::Compressed);
        if sample >= MIN_SAMPLE_BYTES {
            first.range.end = first.range.start + sample;
        }
        first
    }

    pub const fn whole(range: Range<u64>, encoding: Encoding) -> Self {
        Self { end: range.end, range, encoding, limit: None }
    }

    pub const fn is_sample(&self) -> bool {
        self.range.end < self.end
    }

    /// The segment after a sample that has arrived up to the offset `reached`.
    pub fn next(&self, reached: u64, took: Duration) -> Self {
        match self.limit {
            None => Self {
                range: reached..reached + (self.range.end - self.range.start),
                encoding: Encoding::Plain,
                // Plain data loads the network more, so it has to win clearly.
                limit: Some(took * 3 / 4),
                end: self.end,
            },
            Some(limit) if reached == self.range.end && took <= limit => {
                Self::whole(reached..self.end, Encoding::Plain)
            }
            Some(_) => Self::whole(reached..self.end, Encoding::Compressed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_small_file_and_a_small_rest_are_compressed_without_samples() {
        for range in [0..63 * MIB, 990 * MIB..1000 * MIB] {
            let first = Segment::first(range.clone());
            assert!(!first.is_sample());
            assert_eq!((first.range, first.encoding), (range, Encoding::Compressed));
        }
    }

    #[test]
    fn the_rest_is_only_plain_if_a_whole_plain_sample_was_clearly_faster() {
        let first = Segment::first(7 * MIB..167 * MIB);
        assert_eq!(first.range, 7 * MIB..17 * MIB);
        let second = first.next(17 * MIB, Duration::from_millis(100));
        assert_eq!(second.range, 17 * MIB..27 * MIB);
        assert_eq!(second.encoding, Encoding::Plain);
        assert!(first.is_sample() && second.is_sample());
        for (reached, ms, encoding) in [
            (27, 50, Encoding::Plain),
            (27, 90, Encoding::Compressed),
            (20, 75, Encoding::Compressed),
            (17, 80, Encoding::Compressed),
        ] {
            assert_eq!(
                second.next(reached * MIB, Duration::from_millis(ms)),
                Segment::whole(reached * MIB..167 * MIB, encoding)
            );
        }
    }
}
