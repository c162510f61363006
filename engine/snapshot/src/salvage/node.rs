//! Reads a page that may be torn. A disk writes whole sectors, so a tear is at the border of one.

use crate::key_value::KeyValue;
use crate::layout::{
    BUCKET_FLAG, BUCKET_HEADER_SIZE, ELEMENT_SIZE, MAX_KEY_SIZE, PageHeader, PageKind, u32_at,
    u64_at,
};
use crate::page::PageView;
use crate::records::{Revision, is_possible_record, parse_revision_key};

const SECTOR: usize = 512;
/// Where a page has the position of its first element's data: in a branch, and in a leaf.
const FIRST_POSITION: [usize; 2] = [16, 20];

/// The header, if these bytes begin a branch or a leaf. The first element's data follows all elements,
/// which no value matches by chance.
pub(super) fn header_of(bytes: &[u8]) -> Option<(PageHeader, PageKind)> {
    let header = PageHeader::read(bytes)?;
    let kind = PageKind::of(header.flags)
        .filter(|kind| matches!(kind, PageKind::Branch | PageKind::Leaf))?;
    let position = u32_at(bytes, FIRST_POSITION[usize::from(kind == PageKind::Leaf)]).unwrap_or(0);
    (u64::from(position) == ELEMENT_SIZE * u64::from(header.count)).then_some((header, kind))
}

#[derive(Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub is_bucket: bool,
}

impl<'a> Entry<'a> {
    /// None if etcd can't have written it to bucket `key`.
    pub fn revision(&self) -> Option<Revision> {
        let key = parse_revision_key(self.key)?;
        let is_placeholder = self.value.is_empty() && !key.is_tombstone;
        (is_placeholder || is_possible_record(&KeyValue::read_any(self.value)?, key))
            .then_some(key.revision)
    }

    /// A small bucket has its only page in its entry.
    pub fn inline_page(&self) -> Option<&'a [u8]> {
        self.value.get(BUCKET_HEADER_SIZE as usize..).filter(|_| u64_at(self.value, 0) == Some(0))
    }
}

#[derive(Default)]
pub(crate) struct LeafEntries<'a> {
    pub sound: Vec<Entry<'a>>,
    pub is_whole: bool,
}

fn view(bytes: &[u8], wanted: PageKind) -> Option<PageView<'_>> {
    const NO_FILE: &&[u8] = &[].as_slice();
    let (header, kind) = header_of(bytes).filter(|(_, kind)| *kind == wanted)?;
    Some(PageView {
        source: NO_FILE,
        page: header.id,
        kind,
        offset: 0,
        size: bytes.len() as u64,
        head: bytes,
        count: header.count,
    })
}

/// Each child's first key and page. None unless the whole branch is sound.
pub(super) fn children(bytes: &[u8]) -> Option<Vec<(Vec<u8>, u64)>> {
    let view = view(bytes, PageKind::Branch)?;
    let mut next = view.data_start()?;
    let all = (0..view.count).map(|index| {
        let element = view.branch_element(index, &mut next).ok()??;
        Some((element.key.into_owned(), element.child))
    });
    all.collect::<Option<Vec<_>>>()
        .filter(|all| !all.is_empty() && all.is_sorted_by(|a, b| a.0 < b.0))
}

/// The entries of a leaf that `is_valid` accepts. If an entry is bad, the tear may be within the value
/// before it.
pub(super) fn entries<'a>(
    bytes: &'a [u8],
    mut is_valid: impl FnMut(&Entry<'a>) -> bool,
) -> LeafEntries<'a> {
    let mut found = LeafEntries::default();
    let Some((view, mut next)) =
        view(bytes, PageKind::Leaf).and_then(|view| view.data_start().map(|next| (view, next)))
    else {
        return found;
    };
    let mut last_may_be_torn = false;
    for index in 0..view.count {
        let start = next as usize;
        let entry = view.leaf_element(index, &mut next).and_then(|element| {
            Some(Entry {
                key: element.key.loaded?,
                value: element.value.loaded?,
                is_bucket: element.flags == BUCKET_FLAG,
            })
        });
        // The file may end here. Then nothing shows whether the last value's end belongs to it.
        let Some(entry) = entry else {
            found.sound.pop_if(|_| last_may_be_torn);
            return found;
        };
        let is_ordered = found.sound.last().is_none_or(|last| last.key < entry.key);
        // bbolt writes no other keys, in any bucket.
        let has_key = (1..=MAX_KEY_SIZE).contains(&(entry.key.len() as u64));
        if !has_key || !is_ordered || !is_valid(&entry) {
            found.sound.pop_if(|_| last_may_be_torn);
            last_may_be_torn = false;
        } else if has_zeroed_sector(bytes, start, next as usize) {
            last_may_be_torn = false;
        } else {
            found.sound.push(entry);
            last_may_be_torn = (start + 1).next_multiple_of(SECTOR) < next as usize;
        }
    }
    // bbolt leaves the rest of a page zero.
    found.sound.pop_if(|_| last_may_be_torn && !is_zero(&bytes[next as usize..]));
    found.is_whole = found.sound.len() == usize::from(view.count);
    found
}

/// A value may have zeros of its own, but they rarely begin exactly with a sector. Many values end
/// with a single one.
fn has_zeroed_sector(bytes: &[u8], start: usize, end: usize) -> bool {
    let mut borders = ((start + 1).next_multiple_of(SECTOR)..end.saturating_sub(1)).step_by(SECTOR);
    borders
        .any(|at| !is_zero(&bytes[at - 2..at]) && bytes.get(at..at + SECTOR).is_some_and(is_zero))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR).all(|chunk| *chunk == [0; SECTOR][..chunk.len()])
}

/// The entries of a page that lists buckets.
pub(crate) fn buckets(bytes: &[u8]) -> LeafEntries<'_> {
    entries(bytes, |entry| {
        entry.is_bucket
            && entry.key.iter().all(u8::is_ascii_graphic)
            && entry.inline_page().is_none_or(|page| header_of(page).is_some())
    })
}

/// The records in a leaf of bucket `key`, or in a list of buckets that has that bucket inline.
pub(super) fn records(bytes: &[u8]) -> LeafEntries<'_> {
    let page = if lists_buckets(bytes) {
        let own = buckets(bytes).sound.into_iter().find(|entry| entry.key == b"key");
        own.and_then(|entry| entry.inline_page()).unwrap_or_default()
    } else {
        bytes
    };
    entries(page, |entry| entry.revision().is_some())
}

pub(super) fn lists_buckets(bytes: &[u8]) -> bool {
    u32_at(bytes, FIRST_POSITION[0]) == Some(BUCKET_FLAG)
}
