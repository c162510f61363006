//! Writes a bbolt database from sorted entries, in one pass. The same entries always give the same
//! bytes. No bucket is stored inline, because [`crate::mark`] recognizes these files by that.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;

use crate::digest::StreamDigest;
use crate::layout::{
    BUCKET_FLAG, ELEMENT_SIZE, MAGIC, NO_FREELIST, PAGE_HEADER_SIZE, VERSION, fnv1a,
};

/// The number of the only transaction.
pub(crate) const TRANSACTION: u64 = 2;
const PAGE_SIZE: usize = 4096;
const HEADER: usize = PAGE_HEADER_SIZE as usize;
const ELEMENT: usize = ELEMENT_SIZE as usize;
/// A leaf that would leave much of its last page empty takes more entries, up to this size.
const LARGE_LEAF: usize = 8 * PAGE_SIZE;
/// The flags of pages.
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;

/// The smallest key of a page, and the page's number.
type Child = (Vec<u8>, u64);

/// Appends pages to an empty file.
pub(crate) struct Pages<'a> {
    file: &'a File,
    out: BufWriter<&'a File>,
    count: u64,
}

impl<'a> Pages<'a> {
    pub(crate) fn new(file: &'a File) -> io::Result<Self> {
        let mut out = BufWriter::with_capacity(256 << 10, file);
        // For the meta pages.
        out.write_all(&[0; 2 * PAGE_SIZE])?;
        let count = 2;
        Ok(Self { file, out, count })
    }

    /// Writes a page, with as many overflow pages as it needs. Returns its number.
    fn append(&mut self, flags: u16, elements: &[u8], data: &[u8]) -> io::Result<u64> {
        let id = self.count;
        let size = HEADER + elements.len() + data.len();
        let pages = size.div_ceil(PAGE_SIZE);
        let header = header(id, flags, elements.len() / ELEMENT, pages - 1);
        let padding = &[0; PAGE_SIZE][..pages * PAGE_SIZE - size];
        for part in [&header, elements, data, padding] {
            self.out.write_all(part)?;
        }
        self.count += pages as u64;
        Ok(id)
    }

    /// Writes the list of buckets with their root pages, and the meta pages. Returns the size of the
    /// database.
    pub(crate) fn finish(mut self, buckets: &[Child]) -> io::Result<u64> {
        let mut top = Tree { flags: BUCKET_FLAG, ..Tree::default() };
        for (name, root) in buckets {
            top.add(&mut self, name, [*root, 0].map(u64::to_le_bytes).as_flattened())?;
        }
        let root = top.finish(&mut self)?;
        self.out.flush()?;
        // As in a snapshot that etcd has streamed: the second one is a transaction older.
        for (page, txid) in [(0, TRANSACTION), (1, TRANSACTION - 1)] {
            let mut meta = [MAGIC, VERSION, PAGE_SIZE as u32, 0].map(u32::to_le_bytes).concat();
            meta.extend([root, 0, NO_FREELIST, self.count, txid].map(u64::to_le_bytes).concat());
            meta.extend(fnv1a(&meta).to_le_bytes());
            let bytes = [header(page, META, 0, 0), meta].concat();
            self.file.write_all_at(&bytes, page * PAGE_SIZE as u64)?;
        }
        Ok(self.count * PAGE_SIZE as u64)
    }
}

/// Makes a snapshot of a database with `size` bytes.
pub(crate) fn append_hash(file: &File, size: u64) -> io::Result<StreamDigest> {
    let mut digest = StreamDigest::default();
    digest.read_up_to(file, size)?;
    let hash = digest.sha256();
    file.write_all_at(&hash, size)?;
    digest.update(&hash);
    Ok(digest)
}

/// The limits of [`Tree`] keep `count` and `overflow` within their fields.
fn header(id: u64, flags: u16, count: usize, overflow: usize) -> Vec<u8> {
    let mut bytes = id.to_le_bytes().to_vec();
    bytes.extend([flags, count as u16].map(u16::to_le_bytes).concat());
    bytes.extend((overflow as u32).to_le_bytes());
    bytes
}

/// One bucket. It only holds the last leaf, and the last branch of each level.
#[derive(Default)]
pub(crate) struct Tree {
    /// Of each entry.
    flags: u32,
    /// Sizes of the keys and values in `data`.
    entries: Vec<(usize, usize)>,
    data: Vec<u8>,
    /// Pages without a parent yet, the leaves first.
    levels: Vec<Vec<Child>>,
}

impl Tree {
    /// The key must be greater than all earlier ones.
    pub(crate) fn add(
        &mut self,
        pages: &mut Pages<'_>,
        key: &[u8],
        value: &[u8],
    ) -> io::Result<()> {
        let size = HEADER + ELEMENT * self.entries.len() + self.data.len();
        let free = size.next_multiple_of(PAGE_SIZE) - size;
        let is_full = ELEMENT + key.len() + value.len() > free;
        if is_full && !self.entries.is_empty() && (free <= size / 8 || size >= LARGE_LEAF) {
            self.write_leaf(pages)?;
        }
        self.entries.push((key.len(), value.len()));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        Ok(())
    }

    /// Returns the root page.
    pub(crate) fn finish(mut self, pages: &mut Pages<'_>) -> io::Result<u64> {
        self.write_leaf(pages)?;
        let mut level = 0;
        loop {
            let children = std::mem::take(&mut self.levels[level]);
            if let [(_, root)] = children[..] {
                return Ok(root);
            }
            level += 1;
            let branch = write_branch(pages, children)?;
            self.add_child(pages, level, branch)?;
        }
    }

    fn write_leaf(&mut self, pages: &mut Pages<'_>) -> io::Result<()> {
        let mut elements = Vec::with_capacity(ELEMENT * self.entries.len());
        // Each element says how far after it its key is.
        let mut distance = ELEMENT * self.entries.len();
        for (key, value) in &self.entries {
            let fields = [self.flags, distance as u32, *key as u32, *value as u32];
            elements.extend_from_slice(fields.map(u32::to_le_bytes).as_flattened());
            distance = distance + key + value - ELEMENT;
        }
        let page = pages.append(LEAF, &elements, &self.data)?;
        let first = self.data[..self.entries.first().map_or(0, |entry| entry.0)].to_vec();
        self.entries.clear();
        self.data.clear();
        self.add_child(pages, 0, (first, page))
    }

    fn add_child(&mut self, pages: &mut Pages<'_>, level: usize, child: Child) -> io::Result<()> {
        if level == self.levels.len() {
            self.levels.push(Vec::new());
        }
        let children = &mut self.levels[level];
        children.push(child);
        let size: usize = children.iter().map(|(key, _)| ELEMENT + key.len()).sum();
        if HEADER + size <= PAGE_SIZE || children.len() < 4 {
            return Ok(());
        }
        // bbolt panics when it changes a branch with one child, so two stay for the last branch.
        let full = children.drain(..children.len() - 2).collect();
        let branch = write_branch(pages, full)?;
        self.add_child(pages, level + 1, branch)
    }
}

fn write_branch(pages: &mut Pages<'_>, mut children: Vec<Child>) -> io::Result<Child> {
    let mut elements = Vec::new();
    let mut data = Vec::new();
    for (index, (key, page)) in children.iter().enumerate() {
        let distance = ELEMENT * (children.len() - index) + data.len();
        elements.extend([distance as u32, key.len() as u32].map(u32::to_le_bytes).concat());
        elements.extend(page.to_le_bytes());
        data.extend_from_slice(key);
    }
    let page = pages.append(BRANCH, &elements, &data)?;
    Ok((children.swap_remove(0).0, page))
}
