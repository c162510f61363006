//! Decodes the frames of a compressed file one after another. BSD's tar, `dd conv=sync` and tapes fill
//! the last block with zeros, which the libraries' own loops take for a damaged frame.

use std::io::{self, BufRead, Read};

pub(crate) struct Frames<D, R> {
    /// None at the end.
    decoder: Option<D>,
    open: fn(R) -> io::Result<D>,
    close: fn(D) -> R,
}

impl<D, R> Frames<D, R> {
    /// `open` makes a decoder for one frame, and `close` gives its input back.
    pub(crate) fn new(
        packed: R,
        open: fn(R) -> io::Result<D>,
        close: fn(D) -> R,
    ) -> io::Result<Self> {
        Ok(Self { decoder: Some(open(packed)?), open, close })
    }
}

impl<D: Read, R: BufRead> Read for Frames<D, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let count = decoder.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            if let Some(mut packed) = self.decoder.take().map(self.close)
                && has_next_frame(&mut packed)?
            {
                self.decoder = Some((self.open)(packed)?);
            }
        }
        Ok(0)
    }
}

fn has_next_frame(packed: &mut impl BufRead) -> io::Result<bool> {
    if packed.fill_buf()?.first().is_some_and(|byte| *byte != 0) {
        return Ok(true);
    }
    for byte in packed.bytes() {
        if byte? != 0 {
            return Err(io::Error::other("a part of it is overwritten with zeros"));
        }
    }
    Ok(false)
}
