//! Pairs the live keys of two databases, with limited memory.
//!
//! Each key is reduced to a fingerprint. One walk of each file keeps the lowest fingerprints that
//! fit into memory, and the next one continues after them.

use std::cmp::Reverse;

use crate::fingerprint::{Fingerprint, Seed};
use crate::history::{KeyEvent, KeyHistory};
use crate::inspect::ReadError;
use crate::parallel::both;

/// Bytes of memory for each of the two databases.
const MEMORY: usize = 52 << 20;

/// What a compaction keeps of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LiveKey {
    pub create_revision: i64,
    pub mod_revision: i64,
    /// The low bits of its version.
    pub version: u32,
    /// A checksum of its value.
    pub digest: u32,
}

/// The keys of a database as they were at a revision.
#[derive(Clone, Copy)]
pub struct KeysAt<'a> {
    pub history: &'a KeyHistory,
    pub revision: i64,
}

/// A put, or a deletion if `create_revision` is zero.
type Record = (Fingerprint, LiveKey);

/// Passes each key that is alive in either database to `visit`, as each of them has it. Leaves out
/// the keys that start with `ignored`.
///
/// # Errors
/// If a file can't be read.
pub fn pair_keys(
    sides: [KeysAt<'_>; 2],
    ignored: &[u8],
    visit: impl FnMut([Option<LiveKey>; 2]),
) -> Result<(), ReadError> {
    pair_within(MEMORY / size_of::<Record>(), sides, ignored, visit)
}

fn pair_within(
    capacity: usize,
    sides: [KeysAt<'_>; 2],
    ignored: &[u8],
    mut visit: impl FnMut([Option<LiveKey>; 2]),
) -> Result<(), ReadError> {
    let seed = Seed::default();
    let [mut left, mut right] = sides.map(|keys| Window {
        keys,
        ignored,
        seed,
        records: Vec::with_capacity(capacity),
        end: None,
    });
    let mut start = None;
    loop {
        let (first, second) = both(|| left.read(start), || right.read(start));
        first.and(second)?;
        let end = left.end.into_iter().chain(right.end).min();
        let mut lists = [&left, &right].map(|window| window.records.iter().peekable());
        while let Some(key) = lists.iter_mut().filter_map(|list| Some(list.peek()?.0)).min()
            && end.is_none_or(|end| key < end)
        {
            visit(lists.each_mut().map(|list| Some(list.next_if(|next| next.0 == key)?.1)));
        }
        if end.is_none() {
            return Ok(());
        }
        start = end;
    }
}

/// The live keys of one database within a range of fingerprints.
struct Window<'a> {
    keys: KeysAt<'a>,
    ignored: &'a [u8],
    seed: Seed,
    /// It never grows beyond its first capacity.
    records: Vec<Record>,
    /// The first fingerprint that is left to a later walk.
    end: Option<Fingerprint>,
}

impl Window<'_> {
    fn read(&mut self, start: Option<Fingerprint>) -> Result<(), ReadError> {
        self.records.clear();
        self.end = None;
        let KeysAt { history, revision } = self.keys;
        history.for_each(revision, |event| {
            let key = self.seed.fingerprint(event.key);
            let is_inside = Some(key) >= start && self.end.is_none_or(|end| key < end);
            if is_inside && !event.key.starts_with(self.ignored) {
                self.add(key, &event);
            }
        })?;
        self.keep_live();
        Ok(())
    }

    fn add(&mut self, key: Fingerprint, event: &KeyEvent<'_>) {
        let state = LiveKey {
            create_revision: event.put.map_or(0, |put| put.create_revision),
            mod_revision: event.revision,
            version: event.put.map_or(0, |put| put.version as u32),
            digest: crc32c::crc32c(event.value),
        };
        self.records.push((key, state));
        if self.records.len() == self.records.capacity() {
            self.keep_live();
            let most = self.records.capacity() / 4 * 3;
            self.end = self.records.get(most).map(|record| record.0).or(self.end);
            self.records.truncate(most);
        }
    }

    fn keep_live(&mut self) {
        let records = &mut self.records;
        records.sort_unstable_by_key(|(key, state)| (*key, Reverse(state.mod_revision)));
        records.dedup_by_key(|(key, _)| *key);
        records.retain(|(_, state)| state.create_revision != 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writer::{Writer, etcd, puts};

    #[test]
    fn the_pairs_do_not_depend_on_the_memory() {
        let [short, long] = [200, 300].map(|count| {
            KeyHistory::of_source(Writer::new(etcd(puts(count, b"v"))).build().snapshot()).unwrap()
        });
        // The short one has deleted its first key by then. Ten keys are ignored.
        let sides = [&short, &long].map(|history| KeysAt { history, revision: 251 });
        for capacity in [4, 50, 1000] {
            let mut same = 0;
            let mut only_long = 0;
            let count = |[a, b]: [Option<LiveKey>; 2]| {
                same += usize::from(a == b);
                only_long += usize::from(a.is_none());
            };
            pair_within(capacity, sides, b"key-00001", count).unwrap();
            assert_eq!((same, only_long), (189, 51), "{capacity}");
        }
    }
}
