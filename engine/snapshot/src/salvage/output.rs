//! Writes the salvaged snapshot.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;

use super::commit::{Bucket, FINISHED, INDEX, SCHEDULED};
use super::merge::merge;
use super::ranges::Ranges;
use super::selection::{Origin, Supplier};
use super::{Attempt, RevisionRange, Salvage, SalvageError, digest_of_put, reaches};
use crate::bolt_writer::{Pages, Tree, append_hash};
use crate::census::census_source;
use crate::content::KNOWN_BUCKETS;
use crate::inspect::ReadError;
use crate::parallel::both;
use crate::records::Revision;
use crate::report::Database;
use crate::source::ReadAt;
use crate::wal::Wal;

pub(super) fn write(
    attempt: &Attempt<'_>,
    suppliers: &[Supplier<'_>],
    log: Option<&Wal>,
    out: &File,
    report: &mut Salvage,
) -> Result<(), SalvageError> {
    let Attempt { commit, selection, .. } = attempt;
    let mut pages = Pages::new(out).map_err(SalvageError::Write)?;
    let mut records = Tree::default();
    let mut last_put = None;
    report.revision = commit.compacted();
    let disputed = merge(&selection.parts, &mut |revision, entry, origin| {
        report.revision = report.revision.max(revision.main);
        report.from_free_pages += u64::from(origin == Origin::LoosePages);
        let is_unconfirmed = origin == Origin::MaybeOtherHistory;
        report.from_other_copies += u64::from(origin == Origin::OtherCopy || is_unconfirmed);
        if is_unconfirmed {
            report.unconfirmed_from.get_or_insert(revision.main);
        }
        if log.is_some() && !attempt.has_end {
            last_put = digest_of_put(entry.value).or(last_put);
        }
        records.add(&mut pages, entry.key, entry.value).map_err(SalvageError::Write)
    })?;
    let disputed = disputed.into_iter().map(|revision| revision..revision.next_change()).collect();
    report.missing = missing(&selection.holes, &selection.unproven.union(&disputed));
    report.damaged_buckets.clone_from(&attempt.damaged_buckets);
    report.replay_after = log.and_then(|log| {
        entry_of_put(log, last_put).or(commit.index()).filter(|index| reaches(log, *index))
    });
    let mut buckets = small_buckets(attempt, suppliers);
    report.is_auth_enabled =
        buckets[&b"auth"[..]].get(&b"authEnabled"[..]).is_some_and(|value| *value == [1]);
    report.lacks_root = !buckets[&b"authUsers"[..]].contains_key(&b"root"[..]);
    adjust_meta(buckets.entry(b"meta".to_vec()).or_default(), attempt, report, log);
    let finish = || {
        let mut roots = vec![(b"key".to_vec(), records.finish(&mut pages)?)];
        for (name, bucket) in buckets {
            let mut tree = Tree::default();
            bucket.iter().try_for_each(|(key, value)| tree.add(&mut pages, key, value))?;
            roots.push((name, tree.finish(&mut pages)?));
        }
        roots.sort();
        pages.finish(&roots).map(drop)
    };
    finish().map_err(SalvageError::Write)
}

/// Writes an intact snapshot as it is.
pub(super) fn copy(
    original: &dyn ReadAt,
    database: &Database,
    mut out: &File,
    mut report: Salvage,
) -> Result<Salvage, SalvageError> {
    const CHUNK_BYTES: usize = 1 << 20;
    let size = original.size().map_err(ReadError::from)?;
    let mut buffer = vec![0; CHUNK_BYTES];
    for offset in (0..size).step_by(CHUNK_BYTES) {
        let chunk = &mut buffer[..(size - offset).min(CHUNK_BYTES as u64) as usize];
        original.read_exact_at(chunk, offset).map_err(ReadError::from)?;
        out.write_all(chunk).map_err(SalvageError::Write)?;
    }
    report.revision = database.current_revision();
    report.is_auth_enabled = database.auth.enabled;
    report.count(out)?;
    Ok(report)
}

/// Appends the hash, and counts the keys.
pub(super) fn finish(out: &File, mut report: Salvage) -> Result<Salvage, SalvageError> {
    let (hashed, counted) = both(|| append_hash(out, out.size()?), || report.count(out));
    hashed.map_err(SalvageError::Write)?;
    counted.map(|()| report)
}

impl Salvage {
    /// Takes the revision and the numbers of keys from a snapshot, as after a replay of the log.
    ///
    /// # Errors
    /// If it isn't a sound database.
    pub fn count(&mut self, snapshot: &dyn ReadAt) -> Result<(), SalvageError> {
        let census = census_source(snapshot)?;
        (self.keys, self.revision) = (census.live.records, self.revision.max(census.revision));
        let counts = census.prefixes.into_iter().map(|usage| (usage.prefix, usage.live.records));
        self.prefixes = counts.filter(|(_, count)| *count > 0).collect();
        self.prefixes.sort_by_key(|(_, count)| Reverse(*count));
        Ok(())
    }
}

/// One range for each hole, from its first doubt to its last.
fn missing(holes: &Ranges, unproven: &Ranges) -> Vec<RevisionRange> {
    let each = holes.iter().filter_map(|hole| {
        let within = unproven.overlapping(&hole);
        let start = within.first()?.start;
        let end = within.last()?.end;
        let last = (end != Revision::END).then(|| end.main - i64::from(end.sub == 0));
        Some(RevisionRange { first: start.main.max(1), last })
    });
    let mut all: Vec<_> = each.collect();
    // A transaction may reach into two holes.
    all.dedup_by(|next, earlier| {
        let touches = earlier.last >= Some(next.first);
        if touches {
            earlier.last = next.last;
        }
        touches
    });
    all
}

/// The index of the log's only entry with that put.
fn entry_of_put(log: &Wal, digest: Option<u32>) -> Option<u64> {
    let mut found = log.entries.puts.iter().filter(|(_, own)| Some(*own) == digest);
    let (index, _) = found.next()?;
    found.all(|(other, _)| other == index).then_some(*index)
}

/// A damaged bucket gets the entries that it lacks from the other commits, up to one that has it whole.
fn small_buckets(attempt: &Attempt<'_>, suppliers: &[Supplier<'_>]) -> BTreeMap<Vec<u8>, Bucket> {
    let mut all = attempt.commit.buckets.clone();
    for name in KNOWN_BUCKETS.map(str::as_bytes).into_iter().filter(|name| *name != b"key") {
        let bucket = all.entry(name.to_vec()).or_default();
        for other in [attempt.commit]
            .into_iter()
            .chain(suppliers.iter().flat_map(|supplier| &supplier.commits))
        {
            for (key, value) in other.buckets.get(name).into_iter().flatten() {
                bucket.entry(key.clone()).or_insert_with(|| value.clone());
            }
            if other.whole.contains(name) {
                break;
            }
        }
    }
    all
}

fn adjust_meta(meta: &mut Bucket, attempt: &Attempt<'_>, report: &Salvage, log: Option<&Wal>) {
    // No client may read or watch a history with holes. etcd finishes this compaction at its start.
    if attempt.selection.needs_compaction || !report.missing.is_empty() {
        let ends =
            report.missing.iter().map(|range| range.last.unwrap_or(i64::MAX).min(report.revision));
        let revision = ends.fold(attempt.commit.compacted(), i64::max);
        meta.insert(SCHEDULED.to_vec(), [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat());
        meta.remove(FINISHED);
    }
    if let Some((log, index)) = log.zip(report.replay_after).filter(|_| !attempt.has_end) {
        meta.insert(INDEX.to_vec(), index.to_be_bytes().to_vec());
        if let Some((stored, (_, term))) =
            meta.get_mut(&b"term"[..]).zip(log.entries.terms.range(..=index).next_back())
        {
            *stored = term.to_be_bytes().to_vec();
        }
    }
}
