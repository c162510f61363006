//! What is left of one commit's tree.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use super::node::{self, Entry, LeafEntries};
use super::ranges::Ranges;
use super::scan::{Leaf, ScannedFile};
use crate::layout::{be_u64, u64_at};
use crate::page_set::PageSet;
use crate::records::{Revision, parse_revision, parse_revision_key};
use crate::small_buckets::{EntryCheck, SmallBuckets};
use crate::tree::MAX_DEPTH;

pub(super) const INDEX: &[u8] = b"consistent_index";
pub(super) const SCHEDULED: &[u8] = b"scheduledCompactRev";
pub(super) const FINISHED: &[u8] = b"finishedCompactRev";

pub(super) type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Default)]
pub(super) struct Commit<'f> {
    /// All but `key`.
    pub buckets: BTreeMap<Vec<u8>, Bucket>,
    /// The names of the buckets that lack nothing.
    pub whole: BTreeSet<Vec<u8>>,
    /// The sound leaves of bucket `key`, in order.
    pub leaves: Vec<&'f Leaf>,
    /// The revisions for which those leaves have every record of this commit.
    pub sound: Ranges,
    /// Whether nothing suggests that the file had a later commit.
    pub is_last: bool,
    /// Whether its tree leads to an undamaged page that doesn't belong there.
    has_misfit: bool,
}

impl<'f> Commit<'f> {
    /// The commits that the meta pages lead to, the latest first. If there are none: only the small
    /// buckets of the latest one on a free page, because later commits have reused its other pages.
    pub fn all(file: &'f ScannedFile<'_>) -> io::Result<Vec<Self>> {
        let mut roots: Vec<_> = file.metas.iter().map(|meta| meta.root).collect();
        roots.dedup();
        let mut stale = Walk::new(file, false);
        let mut latest: Option<Self> = None;
        for root in &file.roots {
            let commit = stale.commit(*root)?;
            latest = latest.filter(|known| known.progress() >= commit.progress()).or(Some(commit));
        }
        let mut all = Vec::new();
        for (age, root) in roots.into_iter().enumerate() {
            let mut commit = Walk::new(file, true).commit(root)?;
            commit.is_last = age == 0
                && file.knows_last_commit()
                && latest.as_ref().is_none_or(|other| other.progress() <= commit.progress());
            all.extend(Some(commit).filter(|commit| commit.whole.contains(&b"meta"[..])));
        }
        all.sort_by_key(|commit| std::cmp::Reverse(commit.progress()));
        if all.is_empty() {
            all.push(Self { buckets: latest.unwrap_or_default().buckets, ..Self::default() });
        }
        Ok(all)
    }

    fn meta(&self, key: &[u8]) -> Option<&[u8]> {
        Some(self.buckets.get(&b"meta"[..])?.get(key)?)
    }

    /// The Raft index of the last entry that it has applied.
    pub fn index(&self) -> Option<u64> {
        be_u64(self.meta(INDEX)?)
    }

    /// The revisions of its last scheduled and its last finished compaction. A new cluster begins at
    /// revision 1, without a record.
    pub fn compactions(&self) -> [i64; 2] {
        [SCHEDULED, FINISHED]
            .map(|key| self.meta(key).and_then(parse_revision).map_or(1, |found| found.main.max(1)))
    }

    pub fn compacted(&self) -> i64 {
        self.compactions().into_iter().fold(1, i64::max)
    }

    /// Whether both have the same records up to their compaction.
    pub fn is_compacted_like(&self, other: &Commit<'_>) -> bool {
        let [scheduled, finished] = self.compactions();
        scheduled <= finished && self.compactions() == other.compactions()
    }

    fn progress(&self) -> ([i64; 2], Option<u64>) {
        (self.compactions(), self.index())
    }

    /// The compacted revisions, if the root of its records may be from an earlier commit. Such a root
    /// leads to leaves from before the compaction, and nothing shows which records should be gone.
    pub fn doubted(&self, file: &ScannedFile<'_>) -> Ranges {
        let end = self.end();
        let history = Revision::after(self.compacted());
        let is_suspect = self.has_misfit || end == history;
        let is_older = if self.sound.contains(end) {
            self.ends_before_leaf(file)
                || (is_suspect || self.is_last) && file.leaves.iter().any(|leaf| leaf.last >= end)
        } else {
            // Earlier versions of a lost last leaf begin where it does. A later leaf needs a later root.
            let lost = self.sound.iter().next_back().map_or(end, |range| range.end);
            is_suspect || file.leaves.iter().any(|leaf| leaf.first > lost)
        };
        Ranges::from(Revision::START..if is_older { history } else { Revision::START })
    }

    /// Whether the file has a leaf between this tree's last record and its compaction.
    pub fn ends_before_leaf(&self, file: &ScannedFile<'_>) -> bool {
        let history = Revision::after(self.compacted());
        self.leaves.last().is_some_and(|last| {
            let skipped = last.range().end..history;
            file.leaves.iter().any(|leaf| skipped.contains(&leaf.first))
        })
    }

    /// The first revision that it isn't known to have reached.
    pub fn end(&self) -> Revision {
        Revision::after(self.leaves.last().map_or(0, |leaf| leaf.last.main).max(self.compacted()))
    }
}

/// A page of a tree, with the keys that its parent gives it.
#[derive(Clone, Copy)]
struct Child<'k> {
    page: u64,
    /// bbolt keeps this equal to the page's first key, so any other page there is from another time.
    first: Option<&'k [u8]>,
    next: Option<&'k [u8]>,
    depth: usize,
}

impl Child<'_> {
    const fn root(page: u64) -> Self {
        Self { page, first: None, next: None, depth: 0 }
    }

    fn fits(&self, first: &[u8], last: &[u8]) -> bool {
        self.first.is_none_or(|own| own == first) && self.next.is_none_or(|next| last < next)
    }

    fn revisions(&self) -> Option<Range<Revision>> {
        let parse = |key: Option<&[u8]>, or| {
            key.map_or(Some(or), |key| Some(parse_revision_key(key)?.revision))
        };
        Some(parse(self.first, Revision::START)?..parse(self.next, Revision::END)?)
    }
}

/// Gets a leaf's position in the file, and says whether the leaf is sound.
type Visit<'v> = &'v mut dyn FnMut(u64, Child<'_>) -> io::Result<bool>;

struct Walk<'f, 'a> {
    file: &'f ScannedFile<'a>,
    seen: PageSet,
    /// Otherwise only the root page is read.
    is_deep: bool,
}

impl<'f, 'a> Walk<'f, 'a> {
    fn new(file: &'f ScannedFile<'a>, is_deep: bool) -> Self {
        Self { file, seen: PageSet::new(file.pages()), is_deep }
    }

    /// Returns whether the whole subtree is sound.
    fn leaves(&mut self, child: Child<'_>, visit: Visit<'_>) -> io::Result<bool> {
        let position = self.file.position_of(child.page)?;
        let Some(position) =
            position.filter(|_| child.depth < MAX_DEPTH && self.seen.insert(child.page))
        else {
            return Ok(false);
        };
        let mut bytes = Vec::new();
        if self.file.leaf_at(position).is_none() {
            self.file.load(position, &mut bytes)?;
        }
        let Some(children) =
            node::children(&bytes).filter(|all| child.fits(&all[0].0, &all[all.len() - 1].0))
        else {
            return visit(position, child);
        };
        let mut is_whole = true;
        for (at, (first, page)) in children.iter().enumerate() {
            let next = children.get(at + 1).map(|(key, _)| key.as_slice()).or(child.next);
            is_whole &= self.leaves(
                Child { page: *page, first: Some(first), next, depth: child.depth + 1 },
                visit,
            )?;
        }
        Ok(is_whole)
    }

    /// Passes each sound entry of a small tree to `add`, with the position of its leaf.
    fn entries(
        &mut self,
        root: u64,
        read: impl Fn(&[u8]) -> LeafEntries<'_>,
        mut add: impl FnMut(Entry<'_>, u64),
    ) -> io::Result<bool> {
        let file = self.file;
        let mut bytes = Vec::new();
        self.leaves(Child::root(root), &mut |position, child| {
            file.load(position, &mut bytes)?;
            let LeafEntries { sound, is_whole } = read(&bytes);
            let fits = sound
                .first()
                .zip(sound.last())
                .map_or(child.depth == 0, |(first, last)| child.fits(first.key, last.key));
            sound.into_iter().filter(|_| fits).for_each(|entry| add(entry, position));
            Ok(fits && is_whole)
        })
    }

    fn commit(&mut self, root: u64) -> io::Result<Commit<'f>> {
        let mut listed = Vec::new();
        let mut commit = Commit::default();
        let mut keys = None;
        self.entries(root, node::buckets, |entry, position| {
            listed.push((
                entry.key.to_vec(),
                u64_at(entry.value, 0).unwrap_or(0),
                entry.inline_page().map(<[u8]>::to_vec),
                position,
            ));
        })?;
        for (name, root, inline, position) in listed {
            if name == b"key" {
                keys = self.is_deep.then_some((root, inline.map(|_| position)));
                continue;
            }
            let bucket = commit.buckets.entry(name.clone()).or_default();
            let mut add =
                |entry: Entry<'_>, _| drop(bucket.insert(entry.key.to_vec(), entry.value.to_vec()));
            let is_whole = match &inline {
                Some(page) => {
                    let found = small_entries(&name, page);
                    found.sound.into_iter().for_each(|entry| add(entry, position));
                    found.is_whole
                }
                None => {
                    self.is_deep && self.entries(root, |page| small_entries(&name, page), add)?
                }
            };
            commit.whole.extend(is_whole.then_some(name));
        }
        if let Some((root, inline)) = keys {
            self.add_records(&mut commit, root, inline)?;
        }
        Ok(commit)
    }

    /// `inline` is the position of the page that has bucket `key` inline, if one has.
    fn add_records(
        &mut self,
        commit: &mut Commit<'f>,
        root: u64,
        inline: Option<u64>,
    ) -> io::Result<()> {
        let file = self.file;
        let history = Revision::after(commit.compacted());
        let mut sound = Vec::new();
        let mut visit = |position, child: Child<'_>| {
            let Some((leaf, mut range)) = file.leaf_at(position).zip(child.revisions()) else {
                let mut bytes = Vec::new();
                file.load(position, &mut bytes)?;
                let is_empty_bucket = child.depth == 0 && node::records(&bytes).is_whole;
                commit.has_misfit |= node::children(&bytes).is_some()
                    || !is_empty_bucket && node::entries(&bytes, |_| true).is_whole;
                sound.extend(is_empty_bucket.then_some(Revision::START..Revision::END));
                return Ok(is_empty_bucket);
            };
            if !leaf.is_whole
                || child.first.is_some() && leaf.first != range.start
                || leaf.last >= range.end
            {
                commit.has_misfit |= leaf.is_whole;
                return Ok(false);
            }
            // An older version of the leaf ends too early.
            if child.next.is_some() && range.end > history && !range.end.follows(leaf.last) {
                range.end = leaf.range().end;
            }
            sound.push(leaf.first..range.end);
            commit.leaves.push(leaf);
            Ok(true)
        };
        let mut first = None;
        match inline {
            Some(position) => visit(position, Child::root(root))?,
            None => self.leaves(Child::root(root), &mut visit)?,
        };
        if let Some(position) = inline.or(file.position_of(root)?) {
            let mut bytes = Vec::new();
            file.load(position, &mut bytes)?;
            let of_branch = node::children(&bytes)
                .and_then(|all| Some(parse_revision_key(&all[0].0)?.revision));
            first = of_branch
                .or(file.leaf_at(position).filter(|leaf| leaf.is_whole).map(|leaf| leaf.first));
        }
        sound.extend(first.filter(|first| *first <= history).map(|first| Revision::START..first));
        commit.sound = sound.into_iter().collect();
        Ok(())
    }
}

fn small_entries<'a>(bucket: &[u8], page: &'a [u8]) -> LeafEntries<'a> {
    let mut known = SmallBuckets::default();
    node::entries(page, |entry| {
        !entry.is_bucket
            && entry.revision().is_none()
            && !matches!(known.add(bucket, entry.key, entry.value), EntryCheck::Invalid(_))
    })
}
