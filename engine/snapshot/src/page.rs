//! Loads one page of the tree and reads its elements, with bounds checks.

use std::borrow::Cow;
use std::io;

use crate::damage::Damage;
use crate::image::DatabaseImage;
use crate::layout::{
    ELEMENT_SIZE, MAX_KEY_SIZE, PAGE_HEADER_SIZE, PageHeader, PageKind, u32_at, u64_at,
};
use crate::page_set::PageSet;
use crate::read_ahead::ReadAhead;
use crate::source::{ByteRange, ReadAt};

/// Bytes of a page to hold in memory: enough for its header and 65,535 elements. Keys and values
/// after them are read in chunks.
const MAX_LOADED: u64 = PAGE_HEADER_SIZE + ELEMENT_SIZE * (u16::MAX as u64);

/// A branch or leaf page, with its overflow pages.
pub(crate) struct Page {
    pub(crate) id: u64,
    pub(crate) kind: PageKind,
    pub(crate) overflow: u32,
    /// Number of elements.
    count: u16,
    /// Offset in the file.
    offset: u64,
    size: u64,
    /// The first [`MAX_LOADED`] bytes.
    head: Vec<u8>,
}

impl Page {
    /// Loads a page and adds it, with its overflow pages, to `used`. `buffer` is reused.
    pub(crate) fn load(
        image: &DatabaseImage<'_>,
        reader: &mut ReadAhead<'_>,
        used: &mut PageSet,
        id: u64,
        buffer: Vec<u8>,
    ) -> io::Result<Result<Page, Damage>> {
        let page_size = image.meta.page_size;
        if id < 2 || id >= image.pages {
            let pages = image.pages;
            return Ok(Err(Damage::OutOfRange { page: id, pages }));
        }
        let offset = id * page_size;
        let mut head = buffer;
        read_range(reader, &mut head, 0, page_size.min(MAX_LOADED), offset)?;
        let Some(header) = PageHeader::read(&head) else {
            return Ok(Err(Damage::TooSmall { size: page_size }));
        };
        let kind = match check_header(&header, id, image.pages) {
            Ok(kind) => kind,
            Err(damage) => return Ok(Err(damage)),
        };
        let overflow = header.overflow;
        for page in id..=id + u64::from(overflow) {
            if !used.insert(page) {
                return Ok(Err(Damage::UsedTwice { page }));
            }
        }
        let size = (u64::from(overflow) + 1) * page_size;
        let loaded = head.len() as u64;
        read_range(reader, &mut head, loaded, size.min(MAX_LOADED), offset)?;
        Ok(Ok(Page { id, kind, overflow, count: header.count, offset, size, head }))
    }

    pub(crate) fn view<'p>(&'p self, source: &'p dyn ReadAt) -> PageView<'p> {
        PageView {
            source,
            page: self.id,
            kind: self.kind,
            offset: self.offset,
            size: self.size,
            head: &self.head,
            count: self.count,
        }
    }

    /// Whether bbolt would use this many overflow pages for `used` bytes. It rounds up; before
    /// 1.3.6, it always added a page.
    pub(crate) fn fits(&self, used: u64, page_size: u64) -> bool {
        let pages = u64::from(self.overflow) + 1;
        pages == used.div_ceil(page_size) || pages == used / page_size + 1
    }

    /// Returns the buffer for the next page.
    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.head
    }
}

/// `pages` is the number of pages in the file.
fn check_header(header: &PageHeader, id: u64, pages: u64) -> Result<PageKind, Damage> {
    if header.id != id {
        let label = header.id;
        return Err(Damage::PageId { page: id, label });
    }
    let kind = match PageKind::of(header.flags) {
        Some(kind @ (PageKind::Branch | PageKind::Leaf)) => kind,
        _ => {
            return Err(Damage::PageFlags {
                page: id,
                flags: header.flags,
                expected: "a branch or leaf page",
            });
        }
    };
    let overflow = header.overflow;
    if u64::from(overflow) >= pages - id {
        return Err(Damage::Overflow { page: id, overflow });
    }
    Ok(kind)
}

/// Extends `head` from `from` to `to` bytes of the page.
fn read_range(
    reader: &mut ReadAhead<'_>,
    head: &mut Vec<u8>,
    from: u64,
    to: u64,
    page_offset: u64,
) -> io::Result<()> {
    // Both are at most MAX_LOADED, which is about a megabyte.
    let from = from as usize;
    let to = to as usize;
    head.resize(to, 0);
    if from < to {
        reader.read(&mut head[from..], page_offset + from as u64)?;
    }
    Ok(())
}

/// The elements of a page, or of the page inside an inline bucket.
pub(crate) struct PageView<'p> {
    pub(crate) source: &'p dyn ReadAt,
    /// Number of the page, or of the page that contains the inline bucket.
    pub(crate) page: u64,
    pub(crate) kind: PageKind,
    /// Offset of its header in the file.
    pub(crate) offset: u64,
    /// Its size, including overflow pages.
    pub(crate) size: u64,
    pub(crate) head: &'p [u8],
    pub(crate) count: u16,
}

/// An element of a leaf page.
pub(crate) struct LeafElement<'p> {
    pub(crate) flags: u32,
    pub(crate) key: ByteRange<'p>,
    pub(crate) value: ByteRange<'p>,
}

/// An element of a branch page.
pub(crate) struct BranchElement<'p> {
    /// The smallest key of the child page.
    pub(crate) key: Cow<'p, [u8]>,
    pub(crate) child: u64,
}

impl<'p> PageView<'p> {
    /// Where the keys and values start: right after the elements. `None` if the elements don't fit.
    pub(crate) fn data_start(&self) -> Option<u64> {
        let end = PAGE_HEADER_SIZE + ELEMENT_SIZE * u64::from(self.count);
        (end <= self.size && end <= self.head.len() as u64).then_some(end)
    }

    /// Offset of an element in the file.
    pub(crate) fn element_offset(&self, index: u16) -> u64 {
        self.offset + element_start(index)
    }

    /// Reads an element of a leaf page. `None` if its data isn't at `next`, where bbolt puts it.
    /// Moves `next` to the end of the data.
    pub(crate) fn leaf_element(&self, index: u16, next: &mut u64) -> Option<LeafElement<'p>> {
        let start = element_start(index);
        let field = |at| u32_at(self.head, start as usize + at);
        let key = u64::from(field(8)?);
        let value = u64::from(field(12)?);
        self.advance(start + u64::from(field(4)?), key + value, next)?;
        Some(LeafElement {
            flags: field(0)?,
            key: self.bytes(*next - value - key, key),
            value: self.bytes(*next - value, value),
        })
    }

    /// Like [`PageView::leaf_element`], for a branch page. Also `None` for an empty or oversized
    /// key.
    pub(crate) fn branch_element(
        &self,
        index: u16,
        next: &mut u64,
    ) -> io::Result<Option<BranchElement<'p>>> {
        match self.branch_fields(index, next) {
            Some((key, child)) if key.length > 0 => {
                let key = key.read_all(MAX_KEY_SIZE)?;
                Ok(key.map(|key| BranchElement { key, child }))
            }
            _ => Ok(None),
        }
    }

    fn branch_fields(&self, index: u16, next: &mut u64) -> Option<(ByteRange<'p>, u64)> {
        let start = element_start(index);
        let field = start as usize;
        let key = u64::from(u32_at(self.head, field + 4)?);
        self.advance(start + u64::from(u32_at(self.head, field)?), key, next)?;
        let child = u64_at(self.head, field + 8)?;
        Some((self.bytes(*next - key, key), child))
    }

    /// Moves `next` past `length` bytes of data at `start`. `None` if the data is in the wrong
    /// place.
    fn advance(&self, start: u64, length: u64, next: &mut u64) -> Option<()> {
        let end = start + length;
        (start == *next && end <= self.size).then(|| *next = end)
    }

    /// `length` bytes of the page, starting at `start`.
    pub(crate) fn bytes(&self, start: u64, length: u64) -> ByteRange<'p> {
        let loaded = usize::try_from(start)
            .ok()
            .zip(usize::try_from(start + length).ok())
            .and_then(|(start, end)| self.head.get(start..end));
        ByteRange { source: self.source, loaded, offset: self.offset + start, length }
    }
}

/// Offset of an element in its page.
fn element_start(index: u16) -> u64 {
    PAGE_HEADER_SIZE + ELEMENT_SIZE * u64::from(index)
}
