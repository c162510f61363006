//! Decides whether another file may supply records. Equal records aren't enough: one script may have
//! filled both production and staging.
//!
//! A source that shares a current or former member with the corrupt file, and agrees with it on
//! their common records, fills gaps and counts as proof up to the last common record. Member IDs
//! aren't compared if either file has lost its member list, or if the source is from the cluster's
//! backup store. A source without a common record fills no gaps, but the WAL may still be replayed
//! onto it.
//!
//! A restore changes the member IDs. So if the cluster was restored, a source with other members
//! that agrees and isn't newer may be from before the restore. It fills gaps, but proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, io};

use super::commit::Commit;
use super::node;
use super::scan::ScannedFile;
use crate::records::Revision;
use crate::source::ReadAt;
use crate::wal::Wal;

/// So many of the last leaves that two files have in common show whether they have the same history.
const COMPARED_LEAVES: usize = 64;

/// Every member with etcd's default peer URL and token has this ID.
const DEFAULT_MEMBER: &[u8] = b"8e9e05c52164694d";

/// A database or a snapshot, which may be corrupt too.
#[derive(Clone, Copy)]
pub struct SalvageSource<'a> {
    pub file: &'a dyn ReadAt,
    /// Whether it is known to be of this cluster, whatever its member IDs, as a store's backups are.
    pub is_of_cluster: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unused {
    OtherCluster,
    Diverged,
    NothingInCommon,
    /// See [`crate::is_rewritten`].
    Rewritten,
    /// Its own history has gaps, or a replay onto it has contradicted the corrupt database.
    LacksWrites,
}

impl fmt::Display for Unused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherCluster => {
                "it is from another cluster: it has none of this cluster's members"
            }
            Self::Diverged => {
                "it is from another cluster or history: it has other writes at the same revisions"
            }
            Self::NothingInCommon => "nothing shows that it has the same history",
            Self::Rewritten => "it is a rewritten snapshot, so it may lack writes: use the file that it was made from",
            Self::LacksWrites => "it lacks writes that the cluster had at that time",
        })
    }
}

#[derive(Clone, Copy)]
pub(super) enum Usage {
    /// It has the corrupt file's history before this revision.
    ProvesUntil(Revision),
    /// It has other members, but a restore may explain that. It fills gaps, and proves nothing.
    MayPrecedeRestore,
    Unused(Unused),
}

pub(super) fn judge(
    own: &ScannedFile<'_>,
    log: Option<&Wal>,
    other: &ScannedFile<'_>,
    is_of_cluster: bool,
) -> io::Result<Usage> {
    let commits = Commit::all(own)?;
    let theirs = Commit::all(other)?;
    if theirs.iter().any(skips_revisions) {
        return Ok(Usage::Unused(Unused::LacksWrites));
    }
    let has_members = is_of_cluster || !are_strangers(&commits, &theirs);
    let may_precede = was_restored(&commits, log) && last_revision(other) <= last_revision(own);
    Ok(match agreement(own, other)? {
        Ok(revision) if has_members => Usage::ProvesUntil(revision),
        Err(why) if has_members => Usage::Unused(why),
        Ok(_) if may_precede => Usage::MayPrecedeRestore,
        Ok(_) | Err(_) => Usage::Unused(Unused::OtherCluster),
    })
}

/// etcd has a record for each change since the last compaction. A tool that removes keys leaves gaps.
fn skips_revisions(commit: &Commit<'_>) -> bool {
    let history = Revision::after(commit.compacted());
    commit.leaves.iter().any(|leaf| leaf.dense_from > leaf.first.max(history))
}

fn are_strangers(own: &[Commit<'_>], other: &[Commit<'_>]) -> bool {
    let [own, other] = [own, other].map(members);
    !own.is_empty() && !other.is_empty() && own.is_disjoint(&other)
}

/// The IDs of present and former members. The default member is told by its name and URLs instead.
fn members<'c>(commits: &'c [Commit<'_>]) -> BTreeSet<&'c [u8]> {
    let buckets = commits.iter().flat_map(|commit| &commit.buckets);
    buckets
        .filter(|(name, _)| matches!(name.as_slice(), b"members" | b"members_removed"))
        .flat_map(|(_, entries)| entries)
        .map(|(id, record)| if id == DEFAULT_MEMBER { record.as_slice() } else { id.as_slice() })
        .collect()
}

/// A restore keeps the revision, and begins Raft's log again. Otherwise each revision has an entry.
fn was_restored(commits: &[Commit<'_>], log: Option<&Wal>) -> bool {
    let has_skipped = |commit: &Commit<'_>| {
        commit
            .index()
            .is_some_and(|index| commit.end().main.unsigned_abs() > index.saturating_add(2))
    };
    log.is_some_and(|log| log.begins_with_restore) || commits.iter().any(has_skipped)
}

fn last_revision(file: &ScannedFile<'_>) -> Option<Revision> {
    file.leaves.iter().map(|leaf| leaf.last).max()
}

/// The revision after the last record that both files have.
fn agreement(
    own: &ScannedFile<'_>,
    other: &ScannedFile<'_>,
) -> io::Result<Result<Revision, Unused>> {
    let whole = |file: &'_ ScannedFile<'_>| {
        let mut all: Vec<_> =
            (0..file.leaves.len()).filter(|at| file.leaves[*at].is_whole).collect();
        all.sort_unstable_by_key(|at| file.leaves[*at].last);
        all
    };
    let theirs = whole(other);
    let pairs = whole(own).into_iter().rev().filter_map(|at| {
        let leaf = &own.leaves[at];
        let near = theirs
            .partition_point(|at| other.leaves[*at].last < leaf.last)
            .min(theirs.len().checked_sub(1)?);
        Some((leaf, &other.leaves[theirs[near]]))
            .filter(|(_, near)| near.first <= leaf.last && leaf.first <= near.last)
    });
    let mut last = None;
    let mut ours = Vec::new();
    let mut bytes = Vec::new();
    for (leaf, near) in pairs.take(COMPARED_LEAVES) {
        own.load(leaf.position, &mut ours)?;
        other.load(near.position, &mut bytes)?;
        let known: BTreeMap<_, _> = node::records(&ours)
            .sound
            .iter()
            .map(|entry| (entry.revision(), entry.value))
            .collect();
        for entry in node::records(&bytes).sound {
            match known.get(&entry.revision()) {
                Some(value) if *value != entry.value => return Ok(Err(Unused::Diverged)),
                Some(_) => last = last.max(entry.revision()),
                None => {}
            }
        }
    }
    Ok(last.map(|revision| Revision::after(revision.main)).ok_or(Unused::NothingInCommon))
}
