//! Finds every leaf with records in a file, whether or not a tree leads to it.

use std::collections::HashMap;
use std::io;
use std::ops::Range;

use crate::digest::StreamDigest;

use super::node::{self, header_of, lists_buckets};
use crate::image::{self, MAX_FILE_SIZE, has_trailer};
use crate::inspect::ReadError;
use crate::layout::{MAGIC, Meta, PageHeader, u32_at};
use crate::records::{Revision, parse_revision_key};
use crate::source::ReadAt;

/// The page sizes of x86, and of ARM and POWER.
const PAGE_SIZES: [u64; 3] = [4 << 10, 16 << 10, 64 << 10];
/// A leaf is split once it has five entries, and etcd advises at most 10 MiB for each.
const MAX_NODE_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct Leaf {
    /// Where it is in the file.
    pub position: u64,
    pub first: Revision,
    pub last: Revision,
    /// From here on, each of its records follows the one before.
    pub dense_from: Revision,
    pub is_whole: bool,
}

impl Leaf {
    pub const fn range(&self) -> Range<Revision> {
        self.first..self.last.next_change()
    }

    fn read(position: u64, bytes: &[u8]) -> Option<Self> {
        let records = node::records(bytes);
        let mut revisions =
            records.sound.iter().filter_map(|entry| Some(parse_revision_key(entry.key)?.revision));
        let first = revisions.next()?;
        let mut leaf =
            Self { position, first, last: first, dense_from: first, is_whole: records.is_whole };
        for revision in revisions {
            if !revision.follows(leaf.last) {
                leaf.dense_from = revision;
            }
            leaf.last = revision;
        }
        Some(leaf)
    }
}

pub(super) struct ScannedFile<'a> {
    source: &'a dyn ReadAt,
    size: u64,
    page_size: u64,
    /// The valid meta pages, the newest first.
    pub metas: Vec<Meta>,
    /// In the order of their positions.
    pub leaves: Vec<Leaf>,
    /// The pages that list buckets. Each commit has written one.
    pub roots: Vec<u64>,
    /// By page: where it is, if it was written to the wrong place.
    misplaced: HashMap<u64, u64>,
}

impl<'a> ScannedFile<'a> {
    pub fn scan(source: &'a dyn ReadAt) -> Result<Self, ReadError> {
        let size = source.size()?;
        if size > MAX_FILE_SIZE {
            return Err(ReadError::TooLarge { size, limit: MAX_FILE_SIZE });
        }
        let mut metas: Vec<_> = image::read_metas(source, size)?.into_iter().flatten().collect();
        metas.sort_by_key(|meta| std::cmp::Reverse(meta.txid));
        let page_size = match metas.first() {
            Some(meta) => meta.page_size,
            None => guess_page_size(source, size)?,
        };
        let mut file = Self {
            source,
            size,
            page_size,
            metas,
            leaves: Vec::new(),
            roots: Vec::new(),
            misplaced: HashMap::new(),
        };
        let mut position = 0;
        let mut bytes = Vec::new();
        while position < file.pages() {
            let mut step = 1;
            if let Some(header) = file.load(position, &mut bytes)? {
                file.leaves.extend(Leaf::read(position, &bytes));
                file.roots.extend(lists_buckets(&bytes).then_some(header.id));
                if header.id == position {
                    step = (bytes.len() as u64).div_ceil(page_size);
                } else {
                    file.misplaced.entry(header.id).or_insert(position);
                }
            }
            position += step;
        }
        Ok(file)
    }

    pub const fn pages(&self) -> u64 {
        self.size.div_ceil(self.page_size)
    }

    /// Both meta pages of a snapshot have the same commit.
    pub fn knows_last_commit(&self) -> bool {
        match self.metas[..] {
            [newer, older] => older.txid.checked_add(1) == Some(newer.txid),
            _ => has_trailer(self.size),
        }
    }

    pub fn has_wrong_hash(&self) -> io::Result<bool> {
        if !has_trailer(self.size) {
            return Ok(false);
        }
        let mut digest = StreamDigest::default();
        let mut bytes = Vec::new();
        for position in 0..self.pages() {
            bytes.clear();
            self.append(position, &mut bytes)?;
            digest.update(&bytes);
        }
        Ok(!digest.ends_with_own_hash())
    }

    /// Where a page is. None if it is nowhere.
    pub fn position_of(&self, page: u64) -> io::Result<Option<u64>> {
        let is_in_place =
            page < self.pages() && is_labeled(self.source, self.size, page, self.page_size)?;
        Ok(is_in_place.then_some(page).or(self.misplaced.get(&page).copied()))
    }

    pub fn leaf_at(&self, position: u64) -> Option<&Leaf> {
        self.leaves.get(self.leaves.binary_search_by_key(&position, |leaf| leaf.position).ok()?)
    }

    /// Reads a branch or a leaf into `bytes`, up to the first overflow page that another page has
    /// overwritten.
    pub fn load(&self, position: u64, bytes: &mut Vec<u8>) -> io::Result<Option<PageHeader>> {
        bytes.clear();
        self.append(position, bytes)?;
        // Only one page may claim another's place, or each could make the scan read the same pages.
        let is_owner =
            |id| id == position || self.misplaced.get(&id).is_none_or(|known| *known == position);
        let Some((header, _)) = header_of(bytes)
            .filter(|(header, _)| (2..self.pages()).contains(&header.id) && is_owner(header.id))
        else {
            bytes.clear();
            return Ok(None);
        };
        let overflow = u64::from(header.overflow).min(MAX_NODE_BYTES / self.page_size);
        for page in header.id + 1..self.pages().min(header.id + 1 + overflow) {
            let end = bytes.len();
            self.append(page, bytes)?;
            if header_of(&bytes[end..]).is_some_and(|(other, _)| other.count > 0)
                || u32_at(&bytes[end..], 16) == Some(MAGIC)
            {
                bytes.truncate(end);
                break;
            }
        }
        Ok(Some(header))
    }

    fn append(&self, position: u64, bytes: &mut Vec<u8>) -> io::Result<()> {
        let offset = position * self.page_size;
        let end = bytes.len();
        bytes.resize(end + self.page_size.min(self.size - offset) as usize, 0);
        self.source.read_exact_at(&mut bytes[end..], offset)
    }
}

/// Each page begins with its own number.
fn is_labeled(source: &dyn ReadAt, size: u64, page: u64, page_size: u64) -> io::Result<bool> {
    let mut label = [0; 8];
    if page * page_size + 8 > size {
        return Ok(false);
    }
    source.read_exact_at(&mut label, page * page_size)?;
    Ok(u64::from_le_bytes(label) == page)
}

fn guess_page_size(source: &dyn ReadAt, size: u64) -> io::Result<u64> {
    for page in 2..size / PAGE_SIZES[0] {
        for page_size in PAGE_SIZES {
            if is_labeled(source, size, page, page_size)? {
                return Ok(page_size);
            }
        }
    }
    Ok(PAGE_SIZES[0])
}
