//! Checks a replay onto another file against what the corrupt database still shows.
//!
//! A file may claim a Raft index without having all writes up to it. The replay then skips those writes,
//! and gives their revisions to later ones.

use std::collections::HashSet;
use std::io;

use super::commit::Commit;
use super::node;
use super::proofs::WalFault;
use super::scan::{Leaf, ScannedFile};
use crate::inspect::ReadError;
use crate::records::Revision;
use crate::source::ReadAt;
use crate::wal::Wal;

/// The first revision for which the corrupt database has a record that the replay of `wal` hasn't given.
///
/// # Errors
/// If a file can't be read.
pub fn first_contradiction(
    corrupt: &dyn ReadAt,
    replayed: &dyn ReadAt,
    wal: &Wal,
) -> Result<Option<i64>, ReadError> {
    let corrupt = ScannedFile::scan(corrupt)?;
    let replayed = ScannedFile::scan(replayed)?;
    let own = Commit::all(&corrupt)?;
    let result = Commit::all(&replayed)?;
    let latest = &own[0];
    let result = &result[0];

    // A WAL that breaks off can't give the last records, and the salvage reports that.
    let must_arrive = WalFault::find(Some(wal), latest.index()).is_none();
    let end = if must_arrive { Revision::END } else { result.end() };

    // Free pages have records that a compaction has removed since. The latest tree doesn't.
    let history = Revision::after(result.compacted());
    let is_tree_current = latest.is_compacted_like(result) && latest.doubted(&corrupt).is_empty();
    let current = latest.leaves.iter().filter(|_| is_tree_current);
    let current: HashSet<_> = current.map(|leaf| leaf.position).collect();

    let mut records = Records::new(&replayed, &result.leaves);
    let mut first = Revision::END;
    let mut bytes = Vec::new();
    for leaf in corrupt.leaves.iter().filter(|leaf| leaf.is_whole) {
        corrupt.load(leaf.position, &mut bytes)?;
        for entry in node::records(&bytes).sound {
            let Some(revision) = entry.revision().filter(|found| *found < end.min(first)) else {
                continue;
            };
            // etcd's versions differ in which deletions a compaction keeps.
            let is_put = super::digest_of_put(entry.value).is_some();
            let is_needed = revision >= history || (is_put && current.contains(&leaf.position));
            if records.get(revision)?.map_or(is_needed, |value| value != entry.value) {
                first = revision;
            }
        }
    }

    // A compaction may have removed the last records, but its revision was reached.
    if must_arrive && result.end() < latest.end() {
        first = first.min(result.end());
    }
    Ok((first != Revision::END).then_some(first.main))
}

/// Looks up the records of an intact database. It keeps the last leaf that it has read.
struct Records<'f> {
    file: &'f ScannedFile<'f>,
    leaves: &'f [&'f Leaf],
    loaded: Option<usize>,
    records: Vec<(Revision, Vec<u8>)>,
}

impl<'f> Records<'f> {
    const fn new(file: &'f ScannedFile<'f>, leaves: &'f [&'f Leaf]) -> Self {
        Self { file, leaves, loaded: None, records: Vec::new() }
    }

    fn get(&mut self, revision: Revision) -> io::Result<Option<&[u8]>> {
        let at = self.leaves.partition_point(|leaf| leaf.last < revision);
        let Some(leaf) = self.leaves.get(at) else {
            return Ok(None);
        };
        if self.loaded.replace(at) != Some(at) {
            let mut bytes = Vec::new();
            self.file.load(leaf.position, &mut bytes)?;
            let entries = node::records(&bytes).sound.into_iter();
            self.records = entries
                .filter_map(|entry| Some((entry.revision()?, entry.value.to_vec())))
                .collect();
        }
        let found = self.records.binary_search_by_key(&revision, |(own, _)| *own);
        Ok(found.ok().map(|at| self.records[at].1.as_slice()))
    }
}
