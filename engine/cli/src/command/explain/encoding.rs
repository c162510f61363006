//! Logs as they reach an operator: compressed by logrotate, or saved as UTF-16 by PowerShell.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::read::MultiGzDecoder;

type Input<'a> = Box<dyn BufRead + 'a>;

/// Returns the input as uncompressed UTF-8, without a byte order mark.
pub fn decode<'a>(input: impl BufRead + 'a) -> io::Result<Input<'a>> {
    let (mut start, mut input) = with_start(input)?;
    if start.starts_with(&[0x1f, 0x8b]) {
        (start, input) = with_start(BufReader::new(MultiGzDecoder::new(input)))?;
    }
    let unit = match start[..] {
        [0xff, 0xfe, ..] | [1..=0xff, 0, 1..=0xff, 0] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, 0, 1..=0xff] => u16::from_be_bytes,
        [0xef, 0xbb, 0xbf, ..] => {
            input.read_exact(&mut [0; 3])?;
            return Ok(input);
        }
        _ => return Ok(input),
    };
    Ok(Box::new(BufReader::new(Utf16 {
        input,
        unit,
        decoded: Cursor::default(),
    })))
}

/// The first four bytes, and the whole input.
fn with_start<'a>(mut input: impl BufRead + 'a) -> io::Result<(Vec<u8>, Input<'a>)> {
    let mut start = Vec::new();
    (&mut input).take(4).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

struct Utf16<'a> {
    input: Input<'a>,
    unit: fn([u8; 2]) -> u16,
    decoded: Cursor<String>,
}

impl Read for Utf16<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.fill_buf()?.is_empty() {
            let mut bytes = Vec::new();
            (&mut self.input).take(8192).read_to_end(&mut bytes)?;
            // A surrogate pair must stay in one piece.
            if let [.., a, b] = bytes[..]
                && (0xd800..0xdc00).contains(&(self.unit)([a, b]))
            {
                (&mut self.input).take(2).read_to_end(&mut bytes)?;
            }
            let units: Vec<_> = bytes
                .chunks_exact(2)
                .map(|pair| (self.unit)([pair[0], pair[1]]))
                .collect();
            self.decoded = Cursor::new(String::from_utf16_lossy(&units).replace('\u{feff}', ""));
        }
        self.decoded.read(buffer)
    }
}
