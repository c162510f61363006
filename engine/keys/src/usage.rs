//! What takes up space, and what is written most.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use runbook_snapshot::{KeySummary, ReadError};

use crate::keyspace::{Keyspace, Selection};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// One part of the key more than the selection's prefix, or else two.
    Prefix,
    Namespace,
    Key,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Live and history together.
    Size,
    Keys,
    Writes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The prefix, namespace or key. Empty for what has no namespace.
    pub name: Vec<u8>,
    /// Live keys.
    pub keys: u64,
    /// Bytes of the live keys and their values.
    pub live_bytes: u64,
    /// Bytes of earlier versions and of deletions, which a compaction removes.
    pub history_bytes: u64,
    /// Puts and deletions since the last compaction.
    pub writes: u64,
}

impl Usage {
    fn add(&mut self, summary: &KeySummary, oldest_revision: i64) {
        let live = summary.live().map(|put| summary.key.len() as u64 + u64::from(put.size));
        self.keys += u64::from(live.is_some());
        self.live_bytes += live.unwrap_or(0);
        self.history_bytes += summary.bytes - live.unwrap_or(0);
        self.writes += summary.events - u64::from(summary.first_revision <= oldest_revision);
    }

    fn measure(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Size => self.live_bytes + self.history_bytes,
            Measure::Keys => self.keys,
            Measure::Writes => self.writes,
        }
    }
}

/// The `count` largest groups, and the sum of all groups.
///
/// # Errors
/// If the file can't be read.
pub fn largest(
    keyspace: Keyspace<'_>,
    selection: &Selection,
    (grouping, measure): (Grouping, Measure),
    count: usize,
) -> Result<(Vec<Usage>, Usage), ReadError> {
    let mut open = BTreeMap::<Vec<u8>, Usage>::new();
    let mut closed = Vec::new();
    let mut total = Usage::default();
    let oldest = keyspace.history.oldest_revision();
    let keep_largest = |groups: &mut Vec<Usage>| {
        groups.sort_by_cached_key(|group| (Reverse(group.measure(measure)), group.name.clone()));
        groups.truncate(count);
    };
    let named = |(name, usage)| Usage { name, ..usage };
    for summary in keyspace.keys(selection) {
        let summary = summary?;
        let name = match grouping {
            Grouping::Prefix => group_of(&summary.key, &selection.prefix).to_vec(),
            Grouping::Namespace => keyspace.namespace(&summary)?.unwrap_or_default().into(),
            Grouping::Key => summary.key.to_vec(),
        };
        // Keys come in order, so a prefix is complete at the first key that lacks it.
        while grouping != Grouping::Namespace
            && open.last_key_value().is_some_and(|(last, _)| !summary.key.starts_with(last))
        {
            closed.extend(open.pop_last().map(named));
        }
        open.entry(name).or_default().add(&summary, oldest);
        total.add(&summary, oldest);
        if closed.len() > count.saturating_mul(2).max(1_000) {
            keep_largest(&mut closed);
        }
    }
    closed.extend(open.into_iter().map(named));
    keep_largest(&mut closed);
    Ok((closed, total))
}

/// The key up to its next `/` after the prefix, or the whole key. Without a prefix, up to the second
/// one, because nearly all keys have the same first part.
fn group_of<'k>(key: &'k [u8], prefix: &[u8]) -> &'k [u8] {
    let slashes = key.iter().enumerate().skip(prefix.len().max(1));
    let slashes = slashes.filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(if prefix.is_empty() { 2 } else { 1 }).last();
    end.map_or(key, |(at, _)| &key[..=at])
}

#[cfg(test)]
mod tests {
    #[test]
    fn groups_by_the_next_part() {
        for (key, prefix, group) in [
            ("/registry/pods/shop/web", "", "/registry/pods/"),
            ("/registry/pods/shop/web", "/registry/pods/", "/registry/pods/shop/"),
            ("/app/config", "", "/app/"),
            ("/app/config", "/app/", "/app/config"),
            ("lock", "", "lock"),
        ] {
            assert_eq!(super::group_of(key.as_bytes(), prefix.as_bytes()), group.as_bytes());
        }
    }
}
