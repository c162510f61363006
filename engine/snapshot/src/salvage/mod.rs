//! Makes a snapshot of whatever a damaged database still has.
//!
//! Bucket `key` is sorted by revision, and a revision's record never changes. So a lost page is a range
//! of revisions, which any other page of the same history can supply.

mod commit;
mod merge;
pub(crate) mod node;
mod output;
mod proofs;
mod ranges;
mod replay_check;
mod report;
mod scan;
mod selection;
mod sources;

use std::collections::HashSet;
use std::fs::File;
use std::io;

use self::commit::Commit;
pub use self::proofs::{Proof, WalFault};
use self::ranges::Ranges;
pub use self::replay_check::first_contradiction;
pub use self::report::{RevisionRange, Salvage};
use self::scan::ScannedFile;
use self::selection::{Selection, Supplier};
pub use self::sources::{SalvageSource, Unused};
use self::sources::{Usage, judge};
use crate::census::CensusError;
use crate::image::has_trailer;
use crate::inspect::{InspectOptions, ReadError, inspect_source};
use crate::key_value::KeyValue;
use crate::mark::is_rewritten;
use crate::records::Revision;
use crate::report::{Database, SnapshotVerdict};
use crate::source::ReadAt;
use crate::tail::put_digest;
use crate::wal::Wal;

/// The small buckets that clients would miss. A restore writes the others anew.
const CLIENTS_BUCKETS: [&str; 4] = ["auth", "authRoles", "authUsers", "lease"];

#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("no page of it has a record of etcd")]
    Nothing,
    #[error("cannot write the salvaged snapshot: {0}")]
    Write(io::Error),
    #[error("the salvaged snapshot can't be read back: {0}")]
    Unreadable(#[from] CensusError),
}

impl SalvageError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            Self::Read(ReadError::Read { .. }) => {
                "if the disk fails, copy the file with `ddrescue`, and salvage the copy"
            }
            Self::Read(error) => error.help(),
            Self::Nothing => {
                "name a member's data directory, its file member/snap/db, or a snapshot"
            }
            Self::Write(_) | Self::Unreadable(_) => {
                "choose a disk that works, with room for another copy of the database"
            }
        }
    }
}

/// Writes a snapshot to the empty file `out`, which must also be readable. `others` may be damaged,
/// too. `log` is the write-ahead log of the damaged database, if the caller will apply it.
///
/// # Errors
/// If a file can't be read or written, or there is nothing to save.
pub fn salvage(
    damaged: &dyn ReadAt,
    others: &[SalvageSource<'_>],
    log: Option<&Wal>,
    out: &File,
) -> Result<Salvage, SalvageError> {
    let file = ScannedFile::scan(damaged)?;
    let own = || {
        Ok::<_, ReadError>(vec![Supplier {
            file: &file,
            commits: Commit::all(&file)?,
            agrees_before: Revision::END,
        }])
    };
    let mut report = Salvage::default();
    let mut copies = Vec::new();
    let is_needed = !others.is_empty() && !choose(&own()?, log)?.is_proven();
    for (at, source) in others.iter().enumerate() {
        if source.is_of_cluster && !is_needed {
            continue;
        }
        if is_rewritten(source.file).map_err(ReadError::from)? {
            report.unused_sources.push((at, Unused::Rewritten));
            continue;
        }
        let other = ScannedFile::scan(source.file)?;
        match judge(&file, log, &other, source.is_of_cluster).map_err(ReadError::from)? {
            Usage::Unused(why) => report.unused_sources.push((at, why)),
            Usage::ProvesUntil(_) | Usage::MayPrecedeRestore if !is_needed => {}
            Usage::ProvesUntil(revision) => copies.push((other, revision)),
            Usage::MayPrecedeRestore => {
                report.has_source_with_other_members = true;
                copies.push((other, Revision::START));
            }
        }
    }
    let twins = others.iter().enumerate().map(|(at, source)| (Some(at), source.file));
    for (position, original) in [(None, damaged)].into_iter().chain(twins) {
        if let Some(database) = intact_original(damaged, original)? {
            report.has_source_with_other_members = false;
            report.unused_sources.retain(|(at, _)| Some(*at) != position);
            return output::copy(original, &database, out, report);
        }
    }
    let mut suppliers = own()?;
    for (file, agrees_before) in &copies {
        suppliers.push(Supplier {
            file,
            commits: Commit::all(file).map_err(ReadError::from)?,
            agrees_before: *agrees_before,
        });
    }
    let attempt = choose(&suppliers, log)?;
    if file.leaves.is_empty() && !attempt.is_proven() {
        return Err(SalvageError::Nothing);
    }
    output::write(&attempt, &suppliers, log, out, &mut report)?;
    report.has_changed_bytes = file.has_wrong_hash().map_err(ReadError::from)?;
    report.last_index = suppliers[0].commits.iter().filter_map(Commit::index).max();
    // Counting the keys needs the memory.
    drop(attempt);
    drop(suppliers);
    drop((file, copies));
    output::finish(out, report)
}

/// The content of `original`, if it is intact and has the hash that `input` ends with. Nothing then has
/// to be guessed from the look of a page.
fn intact_original(
    input: &dyn ReadAt,
    original: &dyn ReadAt,
) -> Result<Option<Database>, ReadError> {
    let trailer = |file: &dyn ReadAt| -> io::Result<Option<[u8; 32]>> {
        let size = file.size()?;
        if !has_trailer(size) {
            return Ok(None);
        }
        let mut hash = [0; 32];
        file.read_exact_at(&mut hash, size - 32)?;
        Ok(Some(hash))
    };
    let wanted = trailer(input)?;
    if wanted.is_none() || wanted != trailer(original)? {
        return Ok(None);
    }
    let report = inspect_source(original, &InspectOptions::default())?;
    Ok(match report.verdict {
        SnapshotVerdict::Valid | SnapshotVerdict::Suspect { .. } => report.database,
        SnapshotVerdict::NoTrailingHash { .. } | SnapshotVerdict::Invalid { .. } => None,
    })
}

/// One commit, and what fills its holes.
struct Attempt<'f> {
    commit: &'f Commit<'f>,
    selection: Selection<'f>,
    /// Whether it is known where its records end, so that its Raft index fits them.
    has_end: bool,
    damaged_buckets: Vec<&'static str>,
}

impl Attempt<'_> {
    const fn is_proven(&self) -> bool {
        self.selection.unproven.is_empty() && self.damaged_buckets.is_empty()
    }
}

/// The latest commit that gives everything, or else the latest whose end is known, or else the latest.
fn choose<'f>(
    suppliers: &'f [Supplier<'f>],
    log: Option<&Wal>,
) -> Result<Attempt<'f>, SalvageError> {
    let all = suppliers[0].commits.iter().map(|commit| attempt(commit, suppliers, log));
    let all = all.collect::<io::Result<Vec<_>>>().map_err(ReadError::from)?;
    all.into_iter()
        .min_by_key(|attempt| (!attempt.is_proven(), !attempt.has_end))
        .ok_or(SalvageError::Nothing)
}

fn attempt<'f>(
    commit: &'f Commit<'f>,
    suppliers: &'f [Supplier<'f>],
    log: Option<&Wal>,
) -> io::Result<Attempt<'f>> {
    let own = &suppliers[0];
    let end = commit.end();
    let has_later_records = own.file.leaves.iter().any(|leaf| leaf.last >= end);
    let is_continued = match log.zip(commit.index()) {
        Some((log, index)) => {
            log.damage.is_none()
                && reaches(log, index)
                && has_later_puts(log, index, own.file, end)?
        }
        None => false,
    };
    let is_short = commit.ends_before_leaf(own.file);
    let has_end = commit.sound.contains(end)
        && !is_short
        && (is_continued || commit.is_last && !has_later_records);
    let mut holes = commit.sound.complement();
    let mut doubted = Ranges::default();
    if !has_end {
        // An older version of the last leaf may end within a transaction.
        let known = commit.leaves.last().map_or(Revision::START, |leaf| {
            if commit.is_last || is_short { leaf.range().end } else { end }
        });
        holes = holes.union(&Ranges::from(known..Revision::END));
        doubted = commit.doubted(own.file);
    }
    // No parent vouches for the root of the records, which may be a page from another time.
    let first = commit.leaves.first().map_or(Revision::END, |leaf| leaf.first);
    let begins_earlier = |other: &Commit<'_>| {
        other.is_compacted_like(commit)
            && other.leaves.first().is_some_and(|leaf| leaf.first < first)
    };
    let is_doubtful =
        !has_end || commit.leaves.len() == 1 || own.commits.iter().any(begins_earlier);
    if is_doubtful
        && (commit.leaves.is_empty() || own.file.leaves.iter().any(|leaf| leaf.last < first))
    {
        holes = holes.union(&Ranges::from(Revision::START..first));
    }
    Ok(Attempt {
        commit,
        selection: Selection::new(commit, holes, &doubted, suppliers),
        has_end,
        damaged_buckets: CLIENTS_BUCKETS
            .into_iter()
            .filter(|name| {
                !commit.whole.contains(name.as_bytes())
                    || name.starts_with("auth") && !commit.is_last && !is_continued
            })
            .collect(),
    })
}

fn reaches(log: &Wal, index: u64) -> bool {
    (log.base_index..=log.last_index).contains(&index)
}

/// Whether the log explains the records from `end` on by its entries after `index`. Otherwise the
/// commit had applied some of them, and its last leaf is an older version.
fn has_later_puts(
    log: &Wal,
    index: u64,
    file: &ScannedFile<'_>,
    end: Revision,
) -> io::Result<bool> {
    let later = log.entries.puts.iter().filter(|(own, _)| *own > index);
    let later: HashSet<_> = later.map(|(_, digest)| *digest).collect();
    let mut bytes = Vec::new();
    for leaf in file.leaves.iter().filter(|leaf| leaf.last >= end) {
        file.load(leaf.position, &mut bytes)?;
        let records =
            node::records(&bytes).sound.into_iter().filter(|entry| entry.revision() >= Some(end));
        let has_room = leaf.last.main.abs_diff(end.main) < log.last_index - index;
        if !has_room
            || records
                .filter_map(|entry| digest_of_put(entry.value))
                .any(|digest| !later.contains(&digest))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// None for a deletion.
fn digest_of_put(record: &[u8]) -> Option<u32> {
    KeyValue::read_any(record)
        .filter(|put| put.version > 0)
        .map(|put| put_digest(put.key, put.value))
}
