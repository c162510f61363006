//! The database in a snapshot file: its meta pages, length and trailing hash.

use std::io;

use crate::damage::{Damage, DamagePlace, Findings};
use crate::layout::{META_SIZE, Meta, MetaFault, PAGE_SIZES, TRAILER_SIZE, read_meta};
use crate::source::ReadAt;

/// Maximum size of a file in bytes, so that a set of its pages fits into 32 MiB. etcd recommends at
/// most 8 GiB.
pub(crate) const MAX_FILE_SIZE: u64 = 256 << 30;

/// Minimum size of a file in bytes: two meta pages and a root, with the smallest page size.
pub(crate) const MIN_FILE_SIZE: u64 = 3 << *PAGE_SIZES.start();

pub(crate) struct DatabaseImage<'a> {
    pub(crate) source: &'a dyn ReadAt,
    pub(crate) meta: Meta,
    /// Whether the meta pages are those of a streamed snapshot.
    pub(crate) streamed: bool,
    /// Number of readable pages: below the high-water mark and completely in the file.
    pub(crate) pages: u64,
}

impl DatabaseImage<'_> {
    pub(crate) fn page_place(&self, page: u64) -> DamagePlace {
        DamagePlace {
            offset: page.checked_mul(self.meta.page_size),
            page: Some(page),
            bucket: None,
        }
    }

    /// Size of the database according to its meta page, in bytes.
    pub(crate) fn high_water(&self) -> Option<u64> {
        self.meta.pages.checked_mul(self.meta.page_size)
    }
}

/// Whether a file of this size has a trailing hash. etcd uses the same test.
pub(crate) fn has_trailer(size: u64) -> bool {
    size % 512 == TRAILER_SIZE
}

/// Finds the newest valid meta page. `None` if there is none. Reports damage of both.
pub(crate) fn open<'a>(
    source: &'a dyn ReadAt,
    size: u64,
    findings: &mut Findings,
) -> io::Result<Option<DatabaseImage<'a>>> {
    if let Some(damage) = size_damage(size) {
        findings.add(damage, DamagePlace::default());
        return Ok(None);
    }
    let [first, second] = read_metas(source, size)?;
    let streamed =
        matches!((first, second), (Ok(first), Ok(second)) if is_streamed(&first, &second));
    if let (Ok(first), Ok(second)) = (first, second)
        && has_trailer(size)
        && !streamed
    {
        let first = first.txid;
        let second = second.txid;
        findings.add(Damage::MetaPair { first, second }, DamagePlace::default());
    }
    for (index, meta) in [(0, first), (1, second)] {
        if let Err(fault) = meta {
            let place = DamagePlace {
                page: Some(index),
                offset: match (index, first) {
                    (0, _) => Some(0),
                    (_, first) => first.ok().map(|meta| meta.page_size),
                },
                bucket: None,
            };
            findings.add(Damage::Meta { index, fault }, place);
        }
    }
    let newest = [first.ok(), second.ok()].into_iter().flatten().max_by_key(|meta| meta.txid);
    if newest.is_none() {
        findings.add(Damage::NoMeta, DamagePlace::default());
    }
    Ok(newest.map(|meta| DatabaseImage {
        source,
        meta,
        streamed,
        pages: meta.pages.min(size_without_trailer(size) / meta.page_size),
    }))
}

pub(crate) fn read_metas(source: &dyn ReadAt, size: u64) -> io::Result<[MetaResult; 2]> {
    let first = read_meta_at(source, size, 0, 0)?;
    let second = match first {
        Ok(meta) => read_meta_at(source, size, meta.page_size, 1)?,
        Err(_) => find_second_meta(source, size)?,
    };
    Ok([first, second])
}

/// What the newest meta page of a database says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatabaseHead {
    /// Of the whole database, in bytes.
    pub size: u64,
    pub page_size: u64,
    /// Rises with each commit to the file.
    pub transaction: u64,
}

impl DatabaseHead {
    /// None if the bytes don't start like a database.
    pub fn read(start: &[u8]) -> Option<Self> {
        let image = open(&start, start.len() as u64, &mut Findings::new(0)).ok()??;
        Some(Self {
            size: image.high_water()?,
            page_size: image.meta.page_size,
            transaction: image.meta.txid,
        })
    }
}

/// The size in bytes that a database declares at its start; none if it doesn't start like one.
pub fn declared_size(start: &[u8]) -> Option<u64> {
    Some(DatabaseHead::read(start)?.size)
}

fn size_damage(size: u64) -> Option<Damage> {
    match size {
        0 => Some(Damage::Empty),
        size if size < MIN_FILE_SIZE => Some(Damage::TooSmall { size }),
        _ => None,
    }
}

pub(crate) fn size_without_trailer(size: u64) -> u64 {
    if has_trailer(size) { size - TRAILER_SIZE } else { size }
}

/// Whether bbolt's `tx.WriteTo` wrote the meta pages: the same record twice, the second one
/// transaction older.
fn is_streamed(first: &Meta, second: &Meta) -> bool {
    Some(*first) == second.txid.checked_add(1).map(|txid| Meta { txid, ..*second })
}

type MetaResult = Result<Meta, MetaFault>;

fn read_meta_at(source: &dyn ReadAt, size: u64, offset: u64, index: u64) -> io::Result<MetaResult> {
    let mut bytes = [0; META_SIZE];
    if offset + META_SIZE as u64 > size {
        return Ok(Err(MetaFault::Missing));
    }
    source.read_exact_at(&mut bytes, offset)?;
    Ok(read_meta(&bytes, index).and_then(|meta| {
        if index == 0 || meta.page_size == offset { Ok(meta) } else { Err(MetaFault::PageSize) }
    }))
}

/// Without the first meta page, the page size is unknown. Tries all possible offsets of the second
/// one.
fn find_second_meta(source: &dyn ReadAt, size: u64) -> io::Result<MetaResult> {
    let mut fault = MetaFault::Missing;
    for power in PAGE_SIZES {
        match read_meta_at(source, size, 1 << power, 1)? {
            Ok(meta) => return Ok(Ok(meta)),
            // These faults mean a damaged meta page. Others only mean that there is something else.
            Err(found @ (MetaFault::Checksum | MetaFault::Version | MetaFault::Header)) => {
                fault = found;
            }
            Err(_) => {}
        }
    }
    Ok(Err(fault))
}

/// Checks the file's length against the meta page.
pub(crate) fn check_length(image: &DatabaseImage<'_>, size: u64, findings: &mut Findings) {
    let body_size = size_without_trailer(size);
    let meta = image.meta;
    let end = image.high_water().filter(|end| *end <= body_size);
    let Some(end) = end else {
        let damage = Damage::Short { pages: meta.pages, present: body_size / meta.page_size };
        let place = DamagePlace { offset: Some(size), ..DamagePlace::default() };
        findings.add(damage, place);
        return;
    };
    let at_end = DamagePlace { offset: Some(end), ..DamagePlace::default() };
    let expected = end + TRAILER_SIZE;
    match size % 512 {
        0 => findings.add(
            Damage::MissingTrailer { streamed: image.streamed },
            DamagePlace { offset: Some(size), ..DamagePlace::default() },
        ),
        TRAILER_SIZE => {
            if body_size > end {
                let bytes = body_size - end;
                findings.add(Damage::Slack { bytes }, at_end);
            }
        }
        _ => findings.add(Damage::Length { size, expected }, at_end),
    }
}
