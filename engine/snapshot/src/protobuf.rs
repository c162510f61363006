//! Reads protobuf messages in chunks, without holding them in memory.

/// A field of a message, or a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field<'a> {
    /// An integer.
    Varint { number: u32, value: u64 },
    /// A string, byte array or nested message starts.
    Begin { number: u32 },
    /// The next bytes of the current string, byte array or nested message.
    Chunk { number: u32, bytes: &'a [u8] },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotProtobuf;

#[derive(Debug, Clone, Copy)]
enum ScanState {
    Tag,
    Varint { number: u32 },
    Length { number: u32 },
    Bytes { number: u32, left: u64 },
    Skip { left: u64 },
}

/// Accepts a message in chunks of any size and emits its fields.
#[derive(Debug)]
pub(crate) struct MessageScanner {
    state: ScanState,
    varint: u64,
    shift: u32,
}

impl MessageScanner {
    pub(crate) fn new() -> MessageScanner {
        MessageScanner { state: ScanState::Tag, varint: 0, shift: 0 }
    }

    /// Accepts the next chunk of the message.
    #[inline]
    pub(crate) fn feed<'a>(
        &mut self,
        mut chunk: &'a [u8],
        emit: &mut impl FnMut(Field<'a>),
    ) -> Result<(), NotProtobuf> {
        while !chunk.is_empty() {
            match self.state {
                ScanState::Tag | ScanState::Varint { .. } | ScanState::Length { .. } => {
                    if let Some(value) = self.read_varint(&mut chunk)? {
                        self.accept_integer(value, emit)?;
                    }
                }
                ScanState::Bytes { number, left } => {
                    let bytes = split_front(&mut chunk, left);
                    emit(Field::Chunk { number, bytes });
                    self.state = match left - bytes.len() as u64 {
                        0 => ScanState::Tag,
                        left => ScanState::Bytes { number, left },
                    };
                }
                ScanState::Skip { left } => {
                    self.state = match left - split_front(&mut chunk, left).len() as u64 {
                        0 => ScanState::Tag,
                        left => ScanState::Skip { left },
                    };
                }
            }
        }
        Ok(())
    }

    /// Checks that the message is complete.
    pub(crate) fn finish(&self) -> Result<(), NotProtobuf> {
        match self.state {
            ScanState::Tag if self.shift == 0 => Ok(()),
            _ => Err(NotProtobuf),
        }
    }

    #[inline]
    fn read_varint(&mut self, chunk: &mut &[u8]) -> Result<Option<u64>, NotProtobuf> {
        while let Some((byte, rest)) = chunk.split_first() {
            *chunk = rest;
            let bits = u64::from(byte & 0x7f);
            if self.shift > 63 || (self.shift == 63 && bits > 1) {
                return Err(NotProtobuf);
            }
            self.varint |= bits << self.shift;
            self.shift += 7;
            if byte & 0x80 == 0 {
                self.shift = 0;
                return Ok(Some(std::mem::take(&mut self.varint)));
            }
        }
        Ok(None)
    }

    #[inline]
    fn accept_integer<'a>(
        &mut self,
        value: u64,
        emit: &mut impl FnMut(Field<'a>),
    ) -> Result<(), NotProtobuf> {
        self.state = match self.state {
            ScanState::Tag => {
                let number = u32::try_from(value >> 3).map_err(|_| NotProtobuf)?;
                if number == 0 {
                    return Err(NotProtobuf);
                }
                match value & 7 {
                    0 => ScanState::Varint { number },
                    1 => ScanState::Skip { left: 8 },
                    2 => ScanState::Length { number },
                    5 => ScanState::Skip { left: 4 },
                    _ => return Err(NotProtobuf),
                }
            }
            ScanState::Varint { number } => {
                emit(Field::Varint { number, value });
                ScanState::Tag
            }
            ScanState::Length { number } => {
                emit(Field::Begin { number });
                match value {
                    0 => ScanState::Tag,
                    left => ScanState::Bytes { number, left },
                }
            }
            state @ (ScanState::Bytes { .. } | ScanState::Skip { .. }) => state,
        };
        Ok(())
    }
}

/// Removes up to `limit` bytes from the front.
fn split_front<'a>(chunk: &mut &'a [u8], limit: u64) -> &'a [u8] {
    let length = usize::try_from(limit).map_or(chunk.len(), |limit| limit.min(chunk.len()));
    let (front, rest) = chunk.split_at(length);
    *chunk = rest;
    front
}

/// Reads a complete message that is in memory.
pub(crate) fn parse_message<'a>(
    bytes: &'a [u8],
    mut emit: impl FnMut(Field<'a>),
) -> Result<(), NotProtobuf> {
    let mut scanner = MessageScanner::new();
    scanner.feed(bytes, &mut emit)?;
    scanner.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number, bytes and integer of each field.
    fn fields(chunks: &[&[u8]]) -> Result<Vec<(u32, Vec<u8>, u64)>, NotProtobuf> {
        let mut fields: Vec<(u32, Vec<u8>, u64)> = Vec::new();
        let mut scanner = MessageScanner::new();
        for chunk in chunks {
            scanner.feed(chunk, &mut |field| match field {
                Field::Varint { number, value } => fields.push((number, Vec::new(), value)),
                Field::Begin { number } => fields.push((number, Vec::new(), 0)),
                Field::Chunk { bytes, .. } => {
                    if let Some(last) = fields.last_mut() {
                        last.1.extend_from_slice(bytes);
                    }
                }
            })?;
        }
        scanner.finish()?;
        Ok(fields)
    }

    #[test]
    fn fields_do_not_depend_on_chunks() {
        let whole: &[u8] = b"\x0a\x03foo\x10\x96\x01\x2a\x00\x31\x01\x02\x03\x04\x05\x06\x07\x08\x30\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01";
        let expected =
            vec![(1, b"foo".to_vec(), 0), (2, vec![], 150), (5, vec![], 0), (6, vec![], u64::MAX)];
        for cut in 0..=whole.len() {
            let (left, right) = whole.split_at(cut);
            assert_eq!(fields(&[left, right]), Ok(expected.clone()), "cut at {cut}");
        }
    }

    #[test]
    fn rejects_invalid_messages() {
        for bytes in [
            &b"\x0a\x05foo"[..],
            b"\x10",
            b"\x10\x80",
            b"\x02\x00",
            b"\x0b",
            b"\x0f",
            b"\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02",
            b"\x31\x01",
        ] {
            assert_eq!(fields(&[bytes]), Err(NotProtobuf), "{bytes:x?}");
        }
    }
}
