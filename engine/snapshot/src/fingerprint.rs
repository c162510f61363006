//! 64-bit fingerprints of keys, for telling many keys apart without keeping them in memory.

use std::hash::{BuildHasher, Hasher, RandomState};

/// A key's fingerprint. With ten million keys, the chance that any two have the same one is three
/// in a million. Then a count may be one too low, or a HashKV may differ. Every run uses new seeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub(crate) struct Fingerprint(u64);

/// Random seeds, so that a crafted file can't cause collisions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Seed {
    start: u64,
    factor: u64,
}

impl Default for Seed {
    fn default() -> Seed {
        Seed { start: RandomState::new().hash_one(0), factor: RandomState::new().hash_one(1) | 1 }
    }
}

impl Seed {
    /// The fingerprint of a key that is in memory.
    #[inline]
    pub(crate) fn fingerprint(&self, key: &[u8]) -> Fingerprint {
        let mut hasher = self.hasher();
        let (words, rest) = key.as_chunks();
        for word in words {
            hasher.fold(u64::from_le_bytes(*word));
        }
        hasher.pending = match (rest.len(), key.last_chunk()) {
            (0, _) => 0,
            // Cut from the last eight bytes, which is faster than a loop over the rest.
            (left, Some(last)) => u64::from_le_bytes(*last) >> (64 - 8 * left),
            (_, None) => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        hasher.length = key.len() as u64;
        hasher.finish()
    }

    pub(crate) fn hasher(&self) -> KeyHasher {
        KeyHasher { state: self.start, factor: self.factor, pending: 0, length: 0 }
    }
}

/// Hashes a key in chunks of any size: eight bytes at a time, multiplied to 128 bits and folded.
pub(crate) struct KeyHasher {
    state: u64,
    factor: u64,
    /// Bytes of an incomplete word.
    pending: u64,
    length: u64,
}

impl KeyHasher {
    pub(crate) fn write(&mut self, mut chunk: &[u8]) {
        while !self.length.is_multiple_of(8) {
            let Some((byte, rest)) = chunk.split_first() else {
                return;
            };
            self.write_byte(*byte);
            chunk = rest;
        }
        let (words, rest) = chunk.as_chunks();
        for word in words {
            self.fold(u64::from_le_bytes(*word));
        }
        self.length += 8 * words.len() as u64;
        for byte in rest {
            self.write_byte(*byte);
        }
    }

    pub(crate) fn finish(&self) -> Fingerprint {
        let mut last = KeyHasher { ..*self };
        last.fold(self.pending);
        last.fold(self.length);
        Fingerprint(last.state)
    }

    fn write_byte(&mut self, byte: u8) {
        self.pending |= u64::from(byte) << (8 * (self.length % 8));
        self.length += 1;
        if self.length.is_multiple_of(8) {
            let word = std::mem::take(&mut self.pending);
            self.fold(word);
        }
    }

    fn fold(&mut self, word: u64) {
        let product = u128::from(self.state ^ word) * u128::from(self.factor);
        // Mix in the old state, so that a product of zero doesn't lose it.
        self.state = (product as u64) ^ ((product >> 64) as u64) ^ self.state.rotate_left(23);
    }
}

/// One of `2^bits` partitions of all keys: those whose fingerprint ends in `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyPartition {
    pub(crate) bits: u32,
    pub(crate) index: u64,
}

impl KeyPartition {
    pub(crate) const ALL: KeyPartition = KeyPartition { bits: 0, index: 0 };

    pub(crate) fn contains(&self, key: Fingerprint) -> bool {
        key.0 & ((1 << self.bits) - 1) == self.index
    }
}

/// Passes fingerprints through: they are hashes already.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct IdentityHasher(u64);

impl BuildHasher for IdentityHasher {
    type Hasher = IdentityHasher;

    fn build_hasher(&self) -> IdentityHasher {
        IdentityHasher(0)
    }
}

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, word: u64) {
        // A hash table uses the lowest and highest bits, but the lowest are the same within a
        // partition.
        self.0 = word.rotate_right(32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_does_not_depend_on_chunks() {
        let seed = Seed::default();
        let key: Vec<u8> = (0..40).collect();
        let fingerprint = |key: &[u8]| {
            let mut hasher = seed.hasher();
            hasher.write(key);
            hasher.finish()
        };
        for length in 0..key.len() {
            for cut in 0..=length {
                let mut hasher = seed.hasher();
                hasher.write(&key[..cut]);
                hasher.write(&key[cut..length]);
                let expected = fingerprint(&key[..length]);
                assert_eq!(hasher.finish(), expected, "{cut} of {length}");
            }
        }
        // Adjacent keys, and keys that differ only in trailing zeros.
        let keys = (0..200_000_u32).map(|n| n.to_string().into_bytes());
        let zeros = (1..2000).map(|n| vec![0; n]);
        let mut fingerprints: Vec<_> = keys.chain(zeros).map(|key| fingerprint(&key)).collect();
        let count = fingerprints.len();
        fingerprints.sort_unstable();
        fingerprints.dedup();
        assert_eq!(fingerprints.len(), count);
    }
}
