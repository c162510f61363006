//! Walks the whole b-tree and checks every page on the way.

use std::borrow::Cow;
use std::io;

use crate::damage::{Damage, DamagePlace, Findings, printable};
use crate::image::DatabaseImage;
use crate::layout::{
    BUCKET_FLAG, BUCKET_HEADER_SIZE, MAX_KEY_SIZE, PAGE_HEADER_SIZE, PageHeader, PageKind, u64_at,
};
use crate::page::{Page, PageView};
use crate::page_set::PageSet;
use crate::read_ahead::ReadAhead;
use crate::source::ByteRange;

/// Trees of more than a terabyte are five or six pages deep.
pub(crate) const MAX_DEPTH: usize = 32;
/// bbolt keeps a bucket inline if it takes up to a quarter of a page, and pages have at most 16
/// MiB. etcd's inline buckets have only a few bytes.
const MAX_INLINE_SIZE: u64 = 1 << 20;

/// Receives the content of the tree, in order.
pub(crate) trait TreeVisitor {
    /// A bucket starts. Return `false` to skip its entries.
    fn visit_bucket(&mut self, name: &[u8], findings: &mut Findings) -> bool;

    /// A key on a branch page of the current bucket. It was once the smallest key of the page
    /// below.
    fn visit_separator(
        &mut self,
        _key: &[u8],
        _position: EntryPosition<'_>,
        _findings: &mut Findings,
    ) {
    }

    /// Whether to read a page below a branch of the current bucket. No key there is less than `low`.
    fn enters(&self, _low: &[u8], _is_last: bool) -> bool {
        true
    }

    /// All keys and values of a leaf page as one block, after its entries.
    fn visit_data(&mut self, _bytes: &ByteRange<'_>) -> io::Result<()> {
        Ok(())
    }

    /// The next entry of the current bucket.
    fn visit_entry(
        &mut self,
        key: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
        findings: &mut Findings,
    ) -> io::Result<()>;
}

/// Converted to a [`DamagePlace`] only if something is wrong there.
#[derive(Clone, Copy)]
pub(crate) struct EntryPosition<'a> {
    pub(crate) page: u64,
    pub(crate) offset: u64,
    pub(crate) bucket: Option<&'a [u8]>,
}

impl EntryPosition<'_> {
    pub(crate) fn place(&self) -> DamagePlace {
        DamagePlace {
            offset: Some(self.offset),
            page: Some(self.page),
            bucket: self.bucket.map(printable),
        }
    }
}

/// A subtree: its root page and the range of its keys.
#[derive(Clone, Copy)]
struct Subtree<'n> {
    page: u64,
    depth: usize,
    /// The smallest possible key.
    low: &'n [u8],
    /// All keys are smaller than this one.
    high: Option<&'n [u8]>,
}

impl Subtree<'_> {
    fn root(page: u64) -> Subtree<'static> {
        Subtree { page, depth: 0, low: &[], high: None }
    }
}

/// Whether `key` is less than `other`. For most revisions, comparing eight bytes at once is enough.
fn precedes(key: &[u8], other: &[u8]) -> bool {
    match (key.first_chunk(), other.first_chunk()) {
        (Some(key), Some(other)) if key != other => {
            u64::from_be_bytes(*key) < u64::from_be_bytes(*other)
        }
        _ => key < other,
    }
}

/// Position in a tree: the top-level one, which lists the buckets, or a bucket's own.
struct Cursor<'n> {
    bucket: Option<&'n [u8]>,
    /// The previous key; empty at the start, because no key is empty.
    last: Vec<u8>,
}

impl<'n> Cursor<'n> {
    fn new(bucket: Option<&'n [u8]>) -> Cursor<'n> {
        Cursor { bucket, last: Vec::new() }
    }

    fn position(&self, page: u64, offset: u64) -> EntryPosition<'n> {
        EntryPosition { page, offset, bucket: self.bucket }
    }
}

pub(crate) struct TreeWalk<'a, V> {
    image: &'a DatabaseImage<'a>,
    visitor: &'a mut V,
    findings: &'a mut Findings,
    used: PageSet,
    reader: ReadAhead<'a>,
    /// Buffers of earlier pages, for reuse.
    buffers: Vec<Vec<u8>>,
}

impl<'a, V: TreeVisitor> TreeWalk<'a, V> {
    pub(crate) fn new(
        image: &'a DatabaseImage<'a>,
        visitor: &'a mut V,
        findings: &'a mut Findings,
    ) -> TreeWalk<'a, V> {
        TreeWalk {
            image,
            visitor,
            findings,
            used: PageSet::new(image.pages),
            // Can't overflow: all these pages are within the file.
            reader: ReadAhead::new(image.source, image.pages * image.meta.page_size),
            buffers: Vec::new(),
        }
    }

    /// Walks the whole tree. Returns the pages that it uses.
    pub(crate) fn run(mut self) -> io::Result<PageSet> {
        self.used.insert(0);
        self.used.insert(1);
        let root = Subtree::root(self.image.meta.root);
        self.walk_subtree(root, &mut Cursor::new(None))?;
        Ok(self.used)
    }

    fn walk_subtree(&mut self, subtree: Subtree<'_>, cursor: &mut Cursor<'_>) -> io::Result<()> {
        let offset = subtree.page.saturating_mul(self.image.meta.page_size);
        let position = cursor.position(subtree.page, offset);
        if subtree.depth >= MAX_DEPTH {
            let damage = Damage::Depth { limit: MAX_DEPTH };
            self.findings.add(damage, position.place());
            return Ok(());
        }
        let buffer = self.buffers.pop().unwrap_or_default();
        let reader = &mut self.reader;
        let used = &mut self.used;
        let page = match Page::load(self.image, reader, used, subtree.page, buffer)? {
            Ok(page) => page,
            Err(damage) => {
                self.findings.add(damage, position.place());
                return Ok(());
            }
        };
        let view = page.view(self.image.source);
        let used = match page.kind {
            PageKind::Branch => self.walk_branch(&view, subtree, cursor)?,
            _ => self.walk_leaf(&view, subtree, cursor)?,
        };
        if let Some(used) = used
            && !page.fits(used, self.image.meta.page_size)
        {
            let damage = Damage::Overflow { page: page.id, overflow: page.overflow };
            self.findings.add(damage, position.place());
        }
        self.buffers.push(page.into_buffer());
        Ok(())
    }

    /// Returns the bytes in use, or `None` if the page couldn't be read completely.
    fn walk_branch(
        &mut self,
        view: &PageView<'_>,
        subtree: Subtree<'_>,
        cursor: &mut Cursor<'_>,
    ) -> io::Result<Option<u64>> {
        let Some(mut next) = view.data_start().filter(|_| view.count > 0) else {
            self.report_count(view, cursor);
            return Ok(None);
        };
        let mut current = view.branch_element(0, &mut next)?;
        for index in 0..view.count {
            let Some(element) = current else {
                self.report_element(view, index, cursor);
                return Ok(None);
            };
            let is_last = index + 1 == view.count;
            current = if is_last { None } else { view.branch_element(index + 1, &mut next)? };
            let key = &*element.key;
            let high = current.as_ref().map(|following| &*following.key);
            let is_ordered = (index > 0 || key >= subtree.low)
                && high.is_none_or(|high| key < high)
                && subtree.high.is_none_or(|high| key < high);
            if !is_ordered {
                self.report_order(view, index, cursor);
                return Ok(None);
            }
            let position = cursor.position(view.page, view.element_offset(index));
            self.visitor.visit_separator(key, position, self.findings);
            let child = Subtree {
                page: element.child,
                depth: subtree.depth + 1,
                low: key,
                high: high.or(subtree.high),
            };
            if cursor.bucket.is_none() || self.visitor.enters(key, is_last) {
                self.walk_subtree(child, cursor)?;
            }
            if !is_last && current.is_none() {
                self.report_element(view, index + 1, cursor);
                return Ok(None);
            }
        }
        Ok(Some(next))
    }

    /// Returns the bytes in use, or `None` if the page couldn't be read completely.
    fn walk_leaf(
        &mut self,
        view: &PageView<'_>,
        subtree: Subtree<'_>,
        cursor: &mut Cursor<'_>,
    ) -> io::Result<Option<u64>> {
        // Only the root may be empty.
        let is_empty = view.count == 0 && subtree.depth > 0;
        let Some(start) = view.data_start().filter(|_| !is_empty) else {
            self.report_count(view, cursor);
            return Ok(None);
        };
        let previous = std::mem::take(&mut cursor.last);
        let mut last = Cow::Borrowed(&previous[..]);
        let end = self.walk_elements(view, subtree, cursor, start, &mut last)?;
        cursor.last = last.into_owned();
        if let (Some(end), true) = (end, cursor.bucket.is_some()) {
            self.visitor.visit_data(&view.bytes(start, end - start))?;
        }
        Ok(end)
    }

    /// Reads the elements of a leaf page, whose data starts at `next`. `last` is the previous key,
    /// borrowed from the page if possible. Returns where the data ends.
    fn walk_elements<'v>(
        &mut self,
        view: &PageView<'v>,
        subtree: Subtree<'_>,
        cursor: &Cursor<'_>,
        mut next: u64,
        last: &mut Cow<'v, [u8]>,
    ) -> io::Result<Option<u64>> {
        for index in 0..view.count {
            let Some(element) = view.leaf_element(index, &mut next) else {
                self.report_element(view, index, cursor);
                return Ok(None);
            };
            let key = element.key.read_all(MAX_KEY_SIZE)?;
            let Some(key) = key.filter(|key| !key.is_empty()) else {
                self.report_element(view, index, cursor);
                return Ok(None);
            };
            let is_ordered = (index > 0 || *key >= *subtree.low)
                && (last.is_empty() || precedes(last, &key))
                && subtree.high.is_none_or(|high| precedes(&key, high));
            if !is_ordered {
                self.report_order(view, index, cursor);
                return Ok(None);
            }
            let position = cursor.position(view.page, element.key.offset);
            match (cursor.bucket, element.flags) {
                (Some(_), 0) => {
                    self.visitor.visit_entry(&key, &element.value, position, self.findings)?;
                }
                (None, BUCKET_FLAG) => self.walk_bucket(&key, &element.value, position)?,
                (None, 0) => {
                    let name = printable(&key);
                    let damage = Damage::NotABucket { name };
                    self.findings.add(damage, position.place());
                }
                (_, flags) => {
                    let damage = Damage::ElementFlags { flags };
                    self.findings.add(damage, position.place());
                }
            }
            *last = key;
        }
        Ok(Some(next))
    }

    fn walk_bucket(
        &mut self,
        name: &[u8],
        value: &ByteRange<'_>,
        position: EntryPosition<'_>,
    ) -> io::Result<()> {
        let position = EntryPosition { bucket: Some(name), ..position };
        let Some(bytes) = value.read_all(MAX_INLINE_SIZE)? else {
            self.findings.add(Damage::BucketHeader, position.place());
            return Ok(());
        };
        let (Some(root), Some(sequence)) = (u64_at(&bytes, 0), u64_at(&bytes, 8)) else {
            self.findings.add(Damage::BucketHeader, position.place());
            return Ok(());
        };
        if sequence != 0 {
            let damage = Damage::Sequence { sequence };
            self.findings.add(damage, position.place());
        }
        let is_wanted = self.visitor.visit_bucket(name, self.findings);
        let mut cursor = Cursor::new(Some(name));
        if root != 0 {
            if value.length != BUCKET_HEADER_SIZE {
                self.findings.add(Damage::BucketHeader, position.place());
            } else if is_wanted {
                self.walk_subtree(Subtree::root(root), &mut cursor)?;
            }
            return Ok(());
        }
        if !is_wanted {
            return Ok(());
        }
        let inline = bytes.get(BUCKET_HEADER_SIZE as usize..).unwrap_or_default();
        let header = PageHeader::read(inline).filter(|header| {
            header.id == 0
                && header.overflow == 0
                && PageKind::of(header.flags) == Some(PageKind::Leaf)
        });
        let Some(header) = header else {
            self.findings.add(Damage::BucketHeader, position.place());
            return Ok(());
        };
        let view = PageView {
            source: self.image.source,
            page: position.page,
            kind: PageKind::Leaf,
            offset: value.offset + BUCKET_HEADER_SIZE,
            size: inline.len() as u64,
            head: inline,
            count: header.count,
        };
        let used = self.walk_leaf(&view, Subtree::root(position.page), &mut cursor)?;
        if used.is_some_and(|used| used.max(PAGE_HEADER_SIZE) != view.size) {
            self.findings.add(Damage::BucketHeader, position.place());
        }
        Ok(())
    }

    fn report_count(&mut self, view: &PageView<'_>, cursor: &Cursor<'_>) {
        let damage = Damage::Count { page: view.page, count: view.count };
        let position = cursor.position(view.page, view.offset);
        self.findings.add(damage, position.place());
    }

    fn report_element(&mut self, view: &PageView<'_>, element: u16, cursor: &Cursor<'_>) {
        let damage = Damage::Element { page: view.page, kind: view.kind, element };
        let position = cursor.position(view.page, view.element_offset(element));
        self.findings.add(damage, position.place());
    }

    fn report_order(&mut self, view: &PageView<'_>, element: u16, cursor: &Cursor<'_>) {
        let damage = Damage::Order { page: view.page, element };
        let position = cursor.position(view.page, view.element_offset(element));
        self.findings.add(damage, position.place());
    }
}
