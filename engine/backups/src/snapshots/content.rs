//! Tells what a file is from its first bytes, and removes its compression and encryption.

use std::io::{self, BufReader, Read};
use std::path::Path;

use bzip2::bufread::BzDecoder;
use flate2::bufread::{GzDecoder, ZlibDecoder};
use lzma_rust2::XzReader;
use runbook_snapshot::{StreamDigest, declared_size};

use crate::encryption::{decrypt, is_encrypted};
use crate::error::BackupError;
use crate::frames::Frames;
use crate::hashing_copy::copy_hashed;
use crate::keys::BackupKeys;
use crate::temporary_file::TemporaryFile;

/// Enough for both meta pages, which say how large the database is.
pub(crate) const HEAD_SIZE: u64 = 256 << 10;
/// A file may be twice as large as its database and this much more: etcd allocates ahead.
pub(crate) const SLACK: u64 = 64 << 20;
pub(crate) const BUFFER_SIZE: usize = 1 << 20;
/// `xz -9` needs 65 MiB.
const XZ_MEMORY_KIB: u32 = 128 << 10;
const MAX_LAYERS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Database,
    Wrapped(Layer),
    Tar,
    Zip,
    /// It may hold a snapshot that another program has to take out. Completes "it is ...".
    Sealed(&'static str),
    /// Completes "it is ...".
    Other(&'static str),
    /// This may also be a snapshot whose start is destroyed.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layer {
    Age,
    Bzip2,
    Gzip,
    Xz,
    Zlib,
    Zstd,
}

const SIGNATURES: [(&[u8], Kind); 7] = [
    (b"\x1f\x8b", Kind::Wrapped(Layer::Gzip)),
    (b"\x28\xb5\x2f\xfd", Kind::Wrapped(Layer::Zstd)),
    // pzstd starts with a frame that decoders skip.
    (b"\x50\x2a\x4d\x18", Kind::Wrapped(Layer::Zstd)),
    (b"\xfd7zXZ\0", Kind::Wrapped(Layer::Xz)),
    (b"BZh", Kind::Wrapped(Layer::Bzip2)),
    (b"PK\x03\x04", Kind::Zip),
    (b"PK\x05\x06", Kind::Zip),
];

const PGP: &str =
    "a PGP message, which you have to decrypt first, as with `gpg --output NEW --decrypt FILE`";
pub(crate) const UNKNOWN: &str = "in an unknown format, or its start is destroyed; if it is encrypted or packed, `file FILE` may name the program that opens it";

const SEALED_FORMATS: [(&[u8], &str); 8] = [
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive, which you have to unpack first, as with `7z x FILE`"),
    (b"Rar!\x1a\x07", "a RAR archive, which you have to unpack first, as with `unrar x FILE`"),
    (b"\x04\x22\x4d\x18", "an LZ4 file, which you have to unpack first, as with `lz4 -d FILE NEW`"),
    (b"\x89LZO\0", "an lzop file, which you have to unpack first, as with `lzop -d -o NEW FILE`"),
    (b"LZIP\x01", "an lzip file, which you have to unpack first, as with `lzip -dk FILE`"),
    (
        b"Salted__",
        "a file from `openssl enc`, which you have to decrypt first, with `-d` and the same options",
    ),
    (b"-----BEGIN PGP MESSAGE", PGP),
    (
        b"$ANSIBLE_VAULT;",
        "an Ansible vault, which you have to decrypt first, as with `ansible-vault decrypt --output NEW FILE`",
    ),
];

const OTHER_FORMATS: [(&[u8], &str); 4] = [
    (b"SQLite format 3\0", "an SQLite database"),
    (b"-----BEGIN ", "a PEM file"),
    (b"version https://git-lfs", "a Git LFS pointer, whose file `git lfs pull` fetches"),
    (b"\x7fELF", "a program"),
];

impl Kind {
    pub(crate) fn from_head(head: &[u8]) -> Self {
        // A tar file starts with a name, which can look like any signature.
        if is_tar(head) {
            Self::Tar
        } else if is_encrypted(head) {
            Self::Wrapped(Layer::Age)
        } else if let Some(kind) = by_start(&SIGNATURES, head) {
            kind
        } else if declared_size(head).is_some() {
            Self::Database
        } else if let Some(what) = by_start(&SEALED_FORMATS, head).or(is_pgp(head).then_some(PGP)) {
            Self::Sealed(what)
        } else if let Some(what) = by_start(&OTHER_FORMATS, head).or_else(|| text_format(head)) {
            Self::Other(what)
        } else if is_zlib(head) {
            Self::Wrapped(Layer::Zlib)
        } else if head.get(1..7) == Some(&[0; 6]) && head.get(8..11) == Some(b"\x08\x04\x10") {
            // Each file of a log starts with a short record that holds a checksum.
            Self::Other("a part of etcd's WAL")
        } else {
            Self::Unknown
        }
    }

    pub(crate) const fn other_format(self) -> Option<&'static str> {
        if let Self::Sealed(what) | Self::Other(what) = self { Some(what) } else { None }
    }

    pub(crate) const fn is_packed(self) -> bool {
        matches!(self, Self::Wrapped(_) | Self::Tar | Self::Zip)
    }
}

fn by_start<T: Copy>(table: &[(&[u8], T)], head: &[u8]) -> Option<T> {
    let found = table.iter().find(|(start, _)| head.starts_with(start));
    found.map(|(_, value)| *value)
}

/// The oldest format has no signature, but every format has the header's checksum.
fn is_tar(head: &[u8]) -> bool {
    head.get(..512).is_some_and(|block| {
        let mut header = tar::Header::from_byte_slice(block).clone();
        let stored = header.cksum().ok();
        header.set_cksum();
        stored.is_some() && stored == header.cksum().ok()
    })
}

/// gpg's default output has no signature. It starts with a packet that has the encrypted session key:
/// a tag, a length of one or two bytes, and a version (RFC 9580, sections 5.1 and 5.3).
const fn is_pgp(head: &[u8]) -> bool {
    matches!(
        head,
        [0x8c | 0xc3, _, 4..=6, ..] | [0x84 | 0xc1, _, 3 | 6, ..] | [0x85 | 0xc1, _, _, 3 | 6, ..]
    )
}

/// Whether nothing in this head is known. The verifier says more about a stub, and about a file that
/// starts with zeros, as every database does.
pub(crate) fn is_unknown(head: &[u8]) -> bool {
    Kind::from_head(head) == Kind::Unknown && head.len() > 64 && head[..8] != [0; 8]
}

/// zlib's header has only two bytes, so the data after it has to decode, too.
fn is_zlib(head: &[u8]) -> bool {
    io::copy(&mut ZlibDecoder::new(head).take(4096), &mut io::sink()).is_ok_and(|size| size > 0)
}

fn text_format(head: &[u8]) -> Option<&'static str> {
    // A few bytes show nothing, and the message about the size says more.
    let text = head.utf8_chunks().next().filter(|_| head.len() > 4)?.valid();
    // The head may end within a character.
    if text.len() + 3 < head.len() || text.contains(|c: char| c.is_control() && !c.is_whitespace())
    {
        return None;
    }
    Some(match text.trim_start().chars().next()? {
        '{' => "text that starts like JSON",
        '<' => "text that starts like HTML or XML",
        _ => "text",
    })
}

pub(crate) fn read_head(stream: impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    stream.take(HEAD_SIZE).read_to_end(&mut head)?;
    Ok(head)
}

/// A stream that is neither compressed nor encrypted.
pub(crate) struct Content<'a> {
    pub kind: Kind,
    pub stream: Box<dyn Read + 'a>,
    /// The size of the database in bytes, or zero if it isn't one.
    declared: u64,
}

impl<'a> Content<'a> {
    /// `path` is for messages.
    pub(crate) fn decode(
        stored: impl Read + 'a,
        path: &Path,
        keys: &BackupKeys,
    ) -> Result<Self, BackupError> {
        let failed = |error| BackupError::unpack(path, error);
        let mut stream: Box<dyn Read + 'a> = Box::new(stored);
        for _ in 0..=MAX_LAYERS {
            let head = read_head(&mut stream).map_err(failed)?;
            let kind = Kind::from_head(&head);
            let declared = declared_size(&head).unwrap_or(0);
            stream = Box::new(io::Cursor::new(head).chain(stream));
            let Kind::Wrapped(layer) = kind else {
                return Ok(Self { kind, stream, declared });
            };
            let packed = BufReader::with_capacity(BUFFER_SIZE, stream);
            stream = match layer {
                Layer::Age => decrypt(packed, path, keys)?,
                Layer::Bzip2 => Box::new(
                    Frames::new(packed, |input| Ok(BzDecoder::new(input)), BzDecoder::into_inner)
                        .map_err(failed)?,
                ),
                Layer::Gzip => Box::new(
                    Frames::new(packed, |input| Ok(GzDecoder::new(input)), GzDecoder::into_inner)
                        .map_err(failed)?,
                ),
                Layer::Xz => Box::new(XzReader::new_mem_limit(packed, true, XZ_MEMORY_KIB)),
                Layer::Zlib => Box::new(ZlibDecoder::new(packed)),
                Layer::Zstd => {
                    let open = |input| Ok(zstd::Decoder::with_buffer(input)?.single_frame());
                    Box::new(Frames::new(packed, open, zstd::Decoder::finish).map_err(failed)?)
                }
            };
        }
        Err(failed(io::Error::other(format!("it is compressed more than {MAX_LAYERS} times"))))
    }

    pub(crate) fn map<R: Read + 'a>(self, wrap: impl FnOnce(Box<dyn Read + 'a>) -> R) -> Self {
        Self { stream: Box::new(wrap(self.stream)), ..self }
    }

    /// Stops far beyond the size that the database declares: a small file can unpack to any size.
    pub(crate) fn copy_into(
        self,
        copy: &mut TemporaryFile,
        path: &Path,
    ) -> Result<StreamDigest, BackupError> {
        let limit = self.declared.saturating_mul(2).saturating_add(SLACK);
        copy.check_room(self.declared)?;
        let copied = copy_hashed(self.stream.take(limit), copy.file());
        let (size, digest) = copied.map_err(|error| BackupError::unpack(path, error))?;
        if size == limit {
            let path = path.to_owned();
            return Err(BackupError::TooLarge { path, limit });
        }
        Ok(digest)
    }
}
