//! Reads the files in tar and zip archives as streams. Their names are only compared and shown.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;

use rawzip::{CompressionMethod, ZipArchive};
use runbook_model::units::time;

/// The tar crate keeps long names and other extensions of a header in memory.
const MAX_HEADER_SIZE: u64 = 1 << 20;

pub(super) struct ArchivedFile<'a> {
    pub name: String,
    pub modified: String,
    pub content: io::Result<Box<dyn Read + 'a>>,
}

pub(super) type Visitor<'a> = dyn FnMut(ArchivedFile<'_>) -> io::Result<ControlFlow<()>> + 'a;

/// Fails where [`Read::take`] would pretend that the stream has ended.
pub(super) struct Limited<'a, R> {
    pub stream: R,
    pub left: &'a Cell<u64>,
    pub why: &'static str,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        let left = self.left.get().checked_sub(count as u64);
        self.left.set(left.ok_or_else(|| io::Error::other(self.why))?);
        Ok(count)
    }
}

pub(super) fn read_tar(stream: impl Read, visit: &mut Visitor<'_>) -> io::Result<()> {
    let left = &Cell::new(MAX_HEADER_SIZE);
    let why = "a header is larger than 1 MiB";
    let mut archive = tar::Archive::new(Limited { stream, left, why });
    for entry in archive.entries()? {
        let mut entry = entry?;
        left.set(u64::MAX);
        let kind = entry.header().entry_type();
        if kind.is_file() || kind.is_gnu_sparse() {
            let modified_s = entry.header().mtime().ok().and_then(|s| s.try_into().ok());
            let file = ArchivedFile {
                name: String::from_utf8_lossy(&entry.path_bytes()).into_owned(),
                modified: modified_s.map(time).unwrap_or_default(),
                content: Ok(Box::new(&mut entry)),
            };
            if visit(file)?.is_break() {
                return Ok(());
            }
        }
        // Reading a sparse file would produce its holes, so the crate has to skip it.
        let unread = if kind.is_gnu_sparse() {
            entry.header().entry_size()?
        } else {
            io::copy(&mut entry, &mut io::sink()).map(|_| 0)?
        };
        left.set(MAX_HEADER_SIZE.saturating_add(unread));
    }
    // The checksum of a compressed archive comes last.
    io::copy(&mut archive.into_inner().stream, &mut io::sink()).map(drop)
}

pub(super) fn read_zip(file: File, visit: &mut Visitor<'_>) -> io::Result<()> {
    let damaged = |_| io::Error::other("the zip file's index is missing or corrupt");
    let mut buffer = vec![0; rawzip::MAX_CENTRAL_DIRECTORY_RECORD_SIZE];
    let archive = ZipArchive::from_file(file, &mut buffer).map_err(damaged)?;
    let mut records = archive.entries(&mut buffer);
    while let Some(record) = records.next_entry().map_err(damaged)? {
        if record.is_dir() {
            continue;
        }
        let entry = archive.get_entry(record.wayfinder()).map_err(damaged)?;
        let content = if record.flags().is_encrypted() {
            Err(io::Error::new(io::ErrorKind::Unsupported, "it has a password, so unzip it first"))
        } else {
            zip_decoder(record.compression_method(), entry.reader())
        };
        // Most zip files don't name a time zone.
        let at = record.last_modified_dos();
        let day = format!("{}-{:02}-{:02}", at.year(), at.month(), at.day());
        let file = ArchivedFile {
            name: String::from_utf8_lossy(record.file_path().as_ref()).into_owned(),
            modified: format!("{day} {:02}:{:02}", at.hour(), at.minute()),
            content: content.map(|content| Box::new(entry.verifying_reader(content)) as _),
        };
        if visit(file)?.is_break() {
            break;
        }
    }
    Ok(())
}

fn zip_decoder<'a>(
    method: CompressionMethod,
    packed: impl Read + 'a,
) -> io::Result<Box<dyn Read + 'a>> {
    Ok(match method {
        CompressionMethod::STORE => Box::new(packed),
        CompressionMethod::DEFLATE => Box::new(flate2::read::DeflateDecoder::new(packed)),
        CompressionMethod::BZIP2 => Box::new(bzip2::read::BzDecoder::new(packed)),
        CompressionMethod::ZSTD => Box::new(zstd::Decoder::new(packed)?),
        other => {
            let name = other.name().unwrap_or("an unknown method");
            return Err(io::Error::new(
                io::ErrorKind::Unsupported,
                format!("it is compressed with {name}, so unzip it first"),
            ));
        }
    })
}
