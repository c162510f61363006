//! The leases in a snapshot. A restored cluster gives each of them its full time again, so a lock
//! that was released long ago would have its old holder back.

use std::collections::BTreeMap;

/// The leases by the seconds that they would last after a restore.
pub type Leases = BTreeMap<u64, LeaseCount>;

/// Some leases, and the keys that end with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseCount {
    pub leases: u64,
    /// By prefix.
    pub keys: BTreeMap<String, u64>,
}

impl LeaseCount {
    pub fn sum<'a>(all: impl Iterator<Item = (&'a u64, &'a Self)>) -> Self {
        let mut sum = Self::default();
        for (_, count) in all {
            sum.leases += count.leases;
            for (prefix, keys) in &count.keys {
                *sum.keys.entry(prefix.clone()).or_default() += keys;
            }
        }
        sum
    }

    pub fn key_count(&self) -> u64 {
        self.keys.values().sum()
    }

    /// Counts a key under its first two directories, such as `/registry/events/`.
    pub fn add_key(&mut self, key: &[u8]) {
        let slashes = (1..key.len()).filter(|at| key[*at] == b'/');
        let end = slashes.take(2).last().map_or(0, |at| at + 1);
        *self
            .keys
            .entry(key[..end].escape_ascii().to_string())
            .or_default() += 1;
    }
}
