//! Reads several adjacent pages at once.

use std::io;

use crate::source::ReadAt;

/// Bytes read at once: sixteen of etcd's pages, a few of which may not be needed.
const BUFFER_SIZE: usize = 64 << 10;

/// A source with a read-ahead buffer.
pub(crate) struct ReadAhead<'a> {
    source: &'a dyn ReadAt,
    /// Offset at which the pages end.
    end: u64,
    buffer: Vec<u8>,
    /// Offset of the buffer in the source.
    buffer_offset: u64,
    /// Offset at which the last read ended.
    next_offset: u64,
}

impl<'a> ReadAhead<'a> {
    pub(crate) fn new(source: &'a dyn ReadAt, end: u64) -> ReadAhead<'a> {
        ReadAhead { source, end, buffer: Vec::new(), buffer_offset: 0, next_offset: 0 }
    }

    /// Fills `target` from `offset`.
    pub(crate) fn read(&mut self, target: &mut [u8], offset: u64) -> io::Result<()> {
        let length = target.len();
        let is_sequential = offset == self.next_offset && length <= BUFFER_SIZE / 4;
        self.next_offset = offset + length as u64;
        if is_sequential && self.buffered(offset, length).is_none() {
            self.fill_buffer(offset);
        }
        match self.buffered(offset, length) {
            Some(bytes) => target.copy_from_slice(bytes),
            None => self.source.read_exact_at(target, offset)?,
        }
        Ok(())
    }

    /// These bytes, if the buffer has all of them.
    fn buffered(&self, offset: u64, length: usize) -> Option<&[u8]> {
        let start = usize::try_from(offset.checked_sub(self.buffer_offset)?).ok()?;
        self.buffer.get(start..start.checked_add(length)?)
    }

    fn fill_buffer(&mut self, offset: u64) {
        let left = self.end.saturating_sub(offset);
        let length = usize::try_from(left).map_or(BUFFER_SIZE, |left| left.min(BUFFER_SIZE));
        self.buffer.resize(length, 0);
        self.buffer_offset = offset;
        // The disk may fail at a page that isn't needed, so fall back to single reads.
        if self.source.read_exact_at(&mut self.buffer, offset).is_err() {
            self.buffer.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// Counts its reads, and fails for all bytes after an offset.
    struct FailingSource {
        bytes: Vec<u8>,
        fails_after: u64,
        reads: AtomicU64,
    }

    impl ReadAt for FailingSource {
        fn size(&self) -> io::Result<u64> {
            Ok(self.bytes.len() as u64)
        }

        fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
            self.reads.fetch_add(1, Ordering::Relaxed);
            if offset + buffer.len() as u64 > self.fails_after {
                return Err(io::ErrorKind::Other.into());
            }
            self.bytes.read_exact_at(buffer, offset)
        }
    }

    #[test]
    fn reads_adjacent_pages_together_and_fails_only_for_requested_pages() {
        let bytes: Vec<u8> = (0..400_000_u32).map(|i| (i / 7) as u8).collect();
        let page_size = 4096;
        for (fails_after, max_reads) in [(u64::MAX, 25), (300_000, 80)] {
            let source =
                FailingSource { bytes: bytes.clone(), fails_after, reads: AtomicU64::new(0) };
            let mut reader = ReadAhead::new(&source, bytes.len() as u64);
            let mut page = vec![0; page_size];
            // Adjacent pages, pages in reverse order, and larger pages.
            let forward = (8..bytes.len() / page_size).map(|index| (index, page_size));
            let backward = (0..8).rev().map(|index| (index, page_size));
            let large = [(20, 3 * page_size), (23, 30 * page_size)];
            for (index, length) in forward.chain(backward).chain(large) {
                let offset = index * page_size;
                page.resize(length, 0);
                let result = reader.read(&mut page, offset as u64);
                let is_readable = (offset + length) as u64 <= fails_after;
                assert_eq!(result.is_ok(), is_readable, "{offset} {fails_after}");
                if is_readable {
                    assert_eq!(page, bytes[offset..offset + length], "{offset}");
                }
            }
            let reads = source.reads.into_inner();
            assert!(reads < max_reads, "{reads}");
        }
    }
}
