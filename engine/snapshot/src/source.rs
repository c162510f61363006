//! Random access to the bytes of a file or memory.

use std::borrow::Cow;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Bytes that can be read at any offset by several threads at once.
pub trait ReadAt: Sync {
    /// Size in bytes.
    ///
    /// # Errors
    /// If the file system fails.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buffer` from `offset` (both in bytes).
    ///
    /// # Errors
    /// `UnexpectedEof` if the bytes end before the buffer is full, or an error of the file system.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

impl ReadAt for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, buffer, offset)
    }
}

/// A file that reports how many bytes are read.
pub(crate) struct Counted<'a>(pub(crate) File, pub(crate) &'a (dyn Fn(u64) + Sync));

impl ReadAt for Counted<'_> {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.1(buffer.len() as u64);
        ReadAt::read_exact_at(&self.0, buffer, offset)
    }
}

impl ReadAt for &[u8] {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let from = usize::try_from(offset).ok();
        let bytes = from
            .and_then(|from| self.get(from..)?.get(..buffer.len()))
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }
}

impl ReadAt for Vec<u8> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        ReadAt::read_exact_at(&self.as_slice(), buffer, offset)
    }
}

/// Chunk size for reading values that are too long to hold in memory.
const CHUNK_SIZE: usize = 64 << 10;

/// A range of bytes in a source. Most are already in memory, as part of a loaded page.
#[derive(Clone, Copy)]
pub(crate) struct ByteRange<'a> {
    pub(crate) source: &'a dyn ReadAt,
    /// The bytes, if they are already in memory.
    pub(crate) loaded: Option<&'a [u8]>,
    /// Offset in the file.
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

impl<'a> ByteRange<'a> {
    /// Passes the bytes to `visit`, in order, in chunks of limited size.
    pub(crate) fn for_each_chunk(&self, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        if let Some(bytes) = self.loaded {
            visit(bytes);
            return Ok(());
        }
        let mut buffer = vec![0; CHUNK_SIZE];
        let mut done = 0;
        while done < self.length {
            let left = self.length - done;
            let length = CHUNK_SIZE.min(usize::try_from(left).unwrap_or(CHUNK_SIZE));
            let chunk = &mut buffer[..length];
            self.source.read_exact_at(chunk, self.offset + done)?;
            visit(chunk);
            done += chunk.len() as u64;
        }
        Ok(())
    }

    /// Reads the whole range. `None` if it's longer than `limit`.
    pub(crate) fn read_all(&self, limit: u64) -> io::Result<Option<Cow<'a, [u8]>>> {
        if self.length > limit {
            return Ok(None);
        }
        if let Some(bytes) = self.loaded {
            return Ok(Some(Cow::Borrowed(bytes)));
        }
        let Ok(length) = usize::try_from(self.length) else {
            return Ok(None);
        };
        let mut bytes = vec![0; length];
        self.source.read_exact_at(&mut bytes, self.offset)?;
        Ok(Some(Cow::Owned(bytes)))
    }
}
