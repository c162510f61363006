//! Merges the selected leaves into one ordered sequence of records.

use std::collections::BTreeMap;
use std::ops::Range;

use super::SalvageError;
use super::node::{self, Entry};
use super::scan::Leaf;
use super::selection::{Origin, Part};
use crate::inspect::ReadError;
use crate::records::{Revision, parse_revision_key};

/// A record that later leaves may have, too.
struct Pending {
    key: Vec<u8>,
    value: Vec<u8>,
    origin: Origin,
    /// How many of the loose leaves that are whole have it.
    votes: usize,
    is_disputed: bool,
}

type Sink<'s> = &'s mut dyn FnMut(Revision, Entry<'_>, Origin) -> Result<(), SalvageError>;

/// Returns the revisions that were left out because their copies differ.
pub(super) fn merge(parts: &[Part<'_>], sink: Sink<'_>) -> Result<Vec<Revision>, SalvageError> {
    let mut leaves: Vec<(&Leaf, &Part<'_>)> =
        parts.iter().flat_map(|part| part.leaves.iter().map(move |leaf| (*leaf, part))).collect();
    leaves.sort_by_key(|(leaf, _)| leaf.first);
    let mut pending = BTreeMap::new();
    let mut disputed = Vec::new();
    let mut bytes = Vec::new();
    let mut voters: Vec<Range<Revision>> = Vec::new();
    for (at, (leaf, part)) in leaves.iter().enumerate() {
        let next = leaves.get(at + 1).map_or(Revision::END, |(leaf, _)| leaf.first);
        let is_alone = pending.is_empty() && voters.is_empty() && leaf.last < next;
        let votes = part.origin == Origin::LoosePages && leaf.is_whole;
        voters.extend(votes.then(|| leaf.range()));
        part.file.load(leaf.position, &mut bytes).map_err(ReadError::from)?;
        for entry in node::records(&bytes).sound {
            let Some(revision) = parse_revision_key(entry.key)
                .map(|key| key.revision)
                .filter(|found| part.scope.contains(*found))
            else {
                continue;
            };
            if is_alone {
                sink(revision, entry, part.origin)?;
                continue;
            }
            let known = pending.entry(revision).or_insert_with(|| Pending {
                key: entry.key.to_vec(),
                value: entry.value.to_vec(),
                origin: part.origin,
                votes: 0,
                is_disputed: false,
            });
            known.votes += usize::from(votes);
            known.is_disputed |= known.value != entry.value;
        }
        let later = pending.split_off(&next);
        for (revision, record) in std::mem::replace(&mut pending, later) {
            let is_loose = parts
                .iter()
                .any(|part| part.origin == Origin::LoosePages && part.scope.contains(revision));
            // A leaf that passes over the record was written after a compaction had removed it.
            if is_loose
                && voters.iter().filter(|range| range.contains(&revision)).count() > record.votes
            {
                continue;
            }
            if record.is_disputed {
                disputed.push(revision);
            } else {
                sink(
                    revision,
                    Entry { key: &record.key, value: &record.value, is_bucket: false },
                    record.origin,
                )?;
            }
        }
        voters.retain(|range| range.end > next);
    }
    Ok(disputed)
}
