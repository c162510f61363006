//! Logs as they reach an operator: compressed by logrotate, or saved as UTF-16 by PowerShell.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::read::MultiGzDecoder;

const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Returns the input as uncompressed UTF-8, without a byte order mark.
pub fn decode<'a>(mut input: impl Read + 'a) -> io::Result<impl BufRead + 'a> {
    let mut start = Vec::new();
    (&mut input).take(2).read_to_end(&mut start)?;
    let is_compressed = start == GZIP;

    let mut input: Box<dyn Read + 'a> = Box::new(Cursor::new(start).chain(input));
    if is_compressed {
        input = Box::new(MultiGzDecoder::new(input));
    }
    Ok(BufReader::new(DecodeReaderBytesBuilder::new().strip_bom(true).build(input)))
}
