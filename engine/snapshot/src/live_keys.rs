//! Counts live keys without holding all of them in memory.
//!
//! Most files need only one walk: each record shows whether its key was alive before, and a sample
//! of the keys confirms this. Otherwise, the keys themselves are counted, in several walks if there
//! are too many.
//!
//! Up to about 100,000 keys, the sample has them all, and they are counted exactly as etcd 3.6
//! does. Above that, the first version of a key adds one to the count, and a deletion removes one.
//! The sample contradicts the records if the file is corrupt, or was saved during a compaction.

use std::collections::HashSet;

use crate::fingerprint::{Fingerprint, IdentityHasher, KeyPartition};

/// Maximum number of fingerprints for an exact count: about 19 MB. The hash table grows at seven
/// eighths of its capacity, so this leaves a margin.
const MAX_KEYS: usize = (1 << 21) / 4 * 3;
/// Maximum number of fingerprints for a sample: about 1 MB, which fits into the processor's caches.
const MAX_SAMPLED_KEYS: usize = (1 << 17) / 4 * 3;
/// Records that are looked up together.
const BATCH_SIZE: usize = 128;

/// Whether a key was alive before a record, and is alive after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Liveness {
    pub(crate) before: bool,
    pub(crate) after: bool,
}

/// The live keys of one partition. If there are too many, the partition is halved, and the other
/// half is left to a later walk.
pub(crate) struct LiveKeys {
    partition: KeyPartition,
    keys: HashSet<Fingerprint, IdentityHasher>,
    limit: usize,
    /// Records that aren't in `keys` yet.
    pending: Vec<(Fingerprint, Liveness)>,
    /// Live keys of all partitions, according to the records' [`Liveness`].
    expected: i64,
    /// Whether the keys contradict the records' [`Liveness`].
    contradicted: bool,
}

impl LiveKeys {
    /// Holds only enough keys to check the records' [`Liveness`].
    pub(crate) fn sample() -> LiveKeys {
        LiveKeys::with_limit(KeyPartition::ALL, MAX_SAMPLED_KEYS)
    }

    /// Holds as many keys as memory allows.
    pub(crate) fn exact() -> LiveKeys {
        LiveKeys::with_limit(KeyPartition::ALL, MAX_KEYS)
    }

    /// Holds all keys of a partition that the first walk left. It has about as many keys as the
    /// first one.
    pub(crate) fn of_partition(partition: KeyPartition) -> LiveKeys {
        LiveKeys::with_limit(partition, usize::MAX)
    }

    pub(crate) fn with_limit(partition: KeyPartition, limit: usize) -> LiveKeys {
        LiveKeys {
            partition,
            keys: HashSet::default(),
            limit,
            pending: Vec::with_capacity(BATCH_SIZE),
            expected: 0,
            contradicted: false,
        }
    }

    /// Adds a record of the key.
    #[inline]
    pub(crate) fn add(&mut self, key: Fingerprint, liveness: Liveness) {
        self.expected += i64::from(liveness.after) - i64::from(liveness.before);
        if self.partition.contains(key) {
            self.pending.push((key, liveness));
            if self.pending.len() == BATCH_SIZE {
                self.flush();
            }
        }
    }

    /// Adds a put or a tombstone, for an exact count.
    pub(crate) fn set_alive(&mut self, key: Fingerprint, is_alive: bool) {
        let liveness = Liveness { before: !is_alive, after: is_alive };
        self.add(key, liveness);
    }

    /// Number of live keys. `None` if not all keys were held, and the records' [`Liveness`] is
    /// wrong or not `trusted`.
    pub(crate) fn total(&mut self, trusted: bool) -> Option<u64> {
        let (count, partition) = self.finish();
        if partition == KeyPartition::ALL {
            return Some(count);
        }
        let expected = u64::try_from(self.expected).ok();
        expected.filter(|_| trusted && !self.contradicted)
    }

    /// Number of live keys in the partition that is left, and that partition. Frees the memory.
    pub(crate) fn finish(&mut self) -> (u64, KeyPartition) {
        self.flush();
        let keys = std::mem::take(&mut self.keys);
        (keys.len() as u64, self.partition)
    }

    fn flush(&mut self) {
        // Load the hash table's memory for the whole batch at once. Later lookups would each wait
        // for it.
        let known = self.pending.iter().filter(|(key, _)| self.keys.contains(key));
        std::hint::black_box(known.count());
        let pending = std::mem::take(&mut self.pending);
        for (key, liveness) in &pending {
            let was_alive =
                if liveness.after { !self.keys.insert(*key) } else { self.keys.remove(key) };
            self.contradicted |= was_alive != liveness.before;
        }
        self.pending = pending;
        self.pending.clear();
        if self.keys.len() > self.limit && self.partition.bits < 32 {
            self.partition.bits += 1;
            let partition = self.partition;
            self.keys.retain(|key| partition.contains(*key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fingerprint::Seed;

    #[test]
    fn partitions_add_up_to_the_total() {
        let seed = Seed::default();
        let fingerprint = |n: u32| seed.fingerprint(&n.to_be_bytes());
        let add_records = |live: &mut LiveKeys| {
            for n in 0..1000 {
                live.set_alive(fingerprint(n), true);
            }
            for n in (0..1000).step_by(3) {
                live.set_alive(fingerprint(n), false);
            }
            live.set_alive(fingerprint(0), true);
        };
        let mut first = LiveKeys::with_limit(KeyPartition::ALL, 100);
        add_records(&mut first);
        let (mut total, partition) = first.finish();
        assert!(partition.bits >= 2, "{partition:?}");
        for index in 1..1 << partition.bits {
            let mut live = LiveKeys::of_partition(KeyPartition { index, ..partition });
            add_records(&mut live);
            total += live.finish().0;
        }
        assert_eq!(total, 1000 - 334 + 1);
    }
}
