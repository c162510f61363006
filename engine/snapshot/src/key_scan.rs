//! Lists the keys of a snapshot in order, with limited memory.
//!
//! The file is sorted by revision, so each key's state is only known at its end. One walk keeps the
//! smallest keys that fit into memory, and the next one continues after them.

use std::collections::{BTreeMap, btree_map};

use crate::history::{KeyEvent, KeyHistory, KeyVersion};
use crate::inspect::ReadError;

/// Bytes of memory for one walk. A diff has two scans at once.
const MEMORY: usize = 52 << 20;
/// Bytes that the map needs for an entry, besides its key. Its nodes are at least half full.
const ENTRY_SIZE: usize = 2 * size_of::<(Box<[u8]>, Totals)>() + 16;

/// What happened to a key, up to a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySummary {
    pub key: Box<[u8]>,
    /// None if a compaction has left only the deletion.
    pub last_put: Option<KeyVersion>,
    /// The revision that deleted it, if it wasn't put again.
    pub deleted_at: Option<i64>,
    /// The revision of its oldest put or deletion in the file.
    pub first_revision: i64,
    /// Puts and deletions in the file.
    pub events: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

impl KeySummary {
    /// None if the key is deleted.
    pub fn live(&self) -> Option<&KeyVersion> {
        self.last_put.as_ref().filter(|_| self.deleted_at.is_none())
    }
}

#[derive(Default)]
struct Totals {
    last_put: Option<KeyVersion>,
    /// 0 if it's alive.
    deleted_at: i64,
    first_revision: i64,
    events: u64,
    bytes: u64,
}

impl Totals {
    fn add(&mut self, event: &KeyEvent<'_>) {
        self.last_put = event.put.or(self.last_put);
        self.deleted_at = event.put.map_or(event.revision, |_| 0);
        self.events += 1;
        self.bytes += (event.key.len() + event.value.len()) as u64;
    }
}

/// An iterator over live and deleted keys, in ascending order.
pub struct KeyScan<'a, F> {
    history: &'a KeyHistory,
    revision: i64,
    is_wanted: F,
    memory: usize,
    found: btree_map::IntoIter<Box<[u8]>, Totals>,
    /// The smallest key of the next walk; none after the last walk.
    next: Option<Box<[u8]>>,
}

impl KeyHistory {
    /// The keys that `is_wanted` accepts, as they were at a revision.
    pub fn keys<F: Fn(&[u8]) -> bool>(&self, revision: i64, is_wanted: F) -> KeyScan<'_, F> {
        KeyScan {
            history: self,
            revision,
            is_wanted,
            memory: MEMORY,
            found: btree_map::IntoIter::default(),
            next: Some(Box::default()),
        }
    }
}

impl<F: Fn(&[u8]) -> bool> KeyScan<'_, F> {
    /// Uses about this many bytes of memory. Less memory means more walks.
    #[must_use]
    pub fn with_memory(self, memory: usize) -> Self {
        Self { memory, ..self }
    }

    fn walk(&mut self, first: &[u8]) -> Result<(), ReadError> {
        let mut keys: BTreeMap<Box<[u8]>, Totals> = BTreeMap::new();
        let mut used = 0;
        let mut end = None::<Box<[u8]>>;
        self.history.for_each(self.revision, |event| {
            let key = event.key;
            if key < first || end.as_deref().is_some_and(|end| key >= end) || !(self.is_wanted)(key)
            {
                return;
            }
            let totals = keys.entry(key.into()).or_insert_with(|| {
                used += ENTRY_SIZE + key.len();
                Totals { first_revision: event.revision, ..Totals::default() }
            });
            totals.add(&event);
            while used > self.memory && keys.len() > 1 {
                end = keys.pop_last().map(|(key, _)| key);
                used -= ENTRY_SIZE + end.as_deref().map_or(0, <[u8]>::len);
            }
        })?;
        (self.found, self.next) = (keys.into_iter(), end);
        Ok(())
    }
}

impl<F: Fn(&[u8]) -> bool> Iterator for KeyScan<'_, F> {
    type Item = Result<KeySummary, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, totals)) = self.found.next() {
                return Some(Ok(KeySummary {
                    key,
                    last_put: totals.last_put,
                    deleted_at: Some(totals.deleted_at).filter(|at| *at != 0),
                    first_revision: totals.first_revision,
                    events: totals.events,
                    bytes: totals.bytes,
                }));
            }
            let first = self.next.take()?;
            if let Err(error) = self.walk(&first) {
                return Some(Err(error));
            }
        }
    }
}
