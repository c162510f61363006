//! Computes the SHA-256 of a file and of some of its prefixes in one pass.

use std::io;

use crate::checksum::Checksum;
use crate::layout::TRAILER_SIZE;
use crate::sha256::{CHUNK_SIZE, Sha256};
use crate::source::ReadAt;

pub(crate) type Sha256Sum = [u8; 32];

/// Returns the digests of the file up to each of the `offsets`, and of the whole file. The offsets
/// must be ascending, and at most `size`.
pub(crate) fn digest(
    source: &dyn ReadAt,
    size: u64,
    offsets: &[u64],
) -> io::Result<(Vec<Sha256Sum>, Sha256Sum)> {
    let mut hasher = Sha256::default();
    let mut sums = Vec::with_capacity(offsets.len());
    let mut buffer = vec![0; CHUNK_SIZE];
    let mut done = 0;
    for end in offsets.iter().copied().chain([size]) {
        while done < end {
            let length = CHUNK_SIZE.min(usize::try_from(end - done).unwrap_or(CHUNK_SIZE));
            let chunk = &mut buffer[..length];
            source.read_exact_at(chunk, done)?;
            hasher.update(chunk);
            done += chunk.len() as u64;
        }
        sums.push(hasher.sum());
    }
    let whole = sums.pop().unwrap_or_default();
    Ok((sums, whole))
}

/// Hashes a snapshot while it's received or unpacked, so that verifying it needs no pass for that.
#[derive(Clone, Debug, Default)]
pub struct StreamDigest {
    body: Sha256,
    /// The last bytes, which may turn out to be the trailing hash.
    held: Vec<u8>,
    pub(crate) checksum: Checksum,
}

impl StreamDigest {
    pub fn update(&mut self, bytes: &[u8]) {
        const HELD: usize = TRAILER_SIZE as usize;
        let (body, end) = bytes.split_at(bytes.len().saturating_sub(HELD));
        let released = (self.held.len() + end.len()).saturating_sub(HELD);
        self.body.update(self.held.drain(..released).as_slice());
        self.body.update(body);
        self.held.extend_from_slice(end);
        self.checksum.update(bytes);
    }

    fn size(&self) -> u64 {
        self.checksum.size()
    }

    /// The SHA-256 of all bytes so far.
    pub fn sha256(&self) -> [u8; 32] {
        let mut all = self.body.clone();
        all.update(&self.held);
        all.sum()
    }

    /// Whether the last bytes are the SHA-256 of all the others.
    pub fn ends_with_own_hash(&self) -> bool {
        self.body.sum().as_slice() == self.held
    }

    /// Continues with the bytes of `source` that it hasn't seen yet, up to the offset `end`.
    ///
    /// # Errors
    /// If a read fails.
    pub fn read_up_to(&mut self, source: &dyn ReadAt, end: u64) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_SIZE];
        while self.size() < end {
            let chunk = &mut buffer[..(end - self.size()).min(CHUNK_SIZE as u64) as usize];
            source.read_exact_at(chunk, self.size())?;
            self.update(chunk);
        }
        Ok(())
    }

    /// What [`digest`] returns. None for another size, or for offsets before the trailing hash.
    pub(crate) fn sums(&self, size: u64, offsets: &[u64]) -> Option<(Vec<Sha256Sum>, Sha256Sum)> {
        let is_known = size == self.size() && offsets.iter().all(|at| at + TRAILER_SIZE == size);
        let body = self.body.sum();
        is_known.then(|| (vec![body; offsets.len()], self.sha256()))
    }
}

#[cfg(test)]
mod tests {
    use sha2::Digest as _;

    use super::*;

    #[test]
    fn a_stream_has_the_digests_of_its_file_in_any_chunks() {
        let bytes: Vec<u8> = (0..1000).map(|i| (i * 7) as u8).collect();
        for length in [1, 7, 31, 32, 33, 64, 990, 1000] {
            let mut stream = StreamDigest::default();
            bytes.chunks(length).for_each(|chunk| stream.update(chunk));
            assert_eq!(stream.sums(1000, &[968]), digest(&bytes, 1000, &[968]).ok());
            assert_eq!(stream.sums(1000, &[512, 968]), None);
            assert_eq!(stream.sums(999, &[]), None);
        }
    }

    #[test]
    fn a_growing_file_has_each_byte_hashed_once() {
        let bytes: Vec<u8> = (0..1000).map(|i| (i * 7) as u8).collect();
        let mut stream = StreamDigest::default();
        for end in [0, 10, 500, 500, 300, 1000] {
            stream.read_up_to(&bytes, end).unwrap();
        }
        assert_eq!(stream.sha256()[..], sha2::Sha256::digest(&bytes)[..]);
    }

    #[test]
    fn digests_prefixes_and_file() {
        let bytes: Vec<u8> = (0..CHUNK_SIZE * 2 + 77).map(|i| (i * 7) as u8).collect();
        let offsets = [0, 5, CHUNK_SIZE as u64, bytes.len() as u64];
        let (sums, whole) = digest(&bytes, bytes.len() as u64, &offsets).unwrap();
        for (offset, sum) in offsets.iter().zip(&sums) {
            let expected: Sha256Sum = sha2::Sha256::digest(&bytes[..*offset as usize]).into();
            assert_eq!(*sum, expected, "{offset}");
        }
        assert_eq!(whole, sums[3]);
    }
}
