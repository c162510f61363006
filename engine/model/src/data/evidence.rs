//! What the live keys of two copies show about their histories. A compaction removes old values,
//! but keeps when each key was created, when it last changed, and how often.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::host::HostName;

/// Where the whole database of a copy can be read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyId {
    /// Any member that follows the leader.
    Cluster,
    /// A member that answers.
    Member(HostName),
    Disk(HostName),
    /// A copy of a data directory.
    Directory(HostName, String),
    /// A snapshot or a backup.
    File(String),
}

/// By the copy that stays and the one that goes: the result, or why there is none.
pub type ComparedCopies = BTreeMap<(CopyId, CopyId), Result<KeyEvidence, String>>;

/// A live key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyState {
    pub create_revision: i64,
    pub mod_revision: i64,
    /// The low bits of its version.
    pub version: u32,
    /// A checksum of its value.
    pub digest: u32,
}

/// The keys of an earlier copy, compared with the keys of a later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyEvidence {
    /// Where the earlier copy ends.
    revision: i64,
    /// The later copy was read at that revision. After a compaction, it only has a later state.
    is_exact: bool,
    /// Live keys of the earlier copy.
    pub keys: u64,
    /// Keys that are the same in both copies.
    pub shared: u64,
    /// Keys that differ only in their values.
    pub other_values: u64,
    /// Other keys that no single history can have left like this.
    pub contradictions: u64,
    /// Keys that the later copy lacks. A compaction hides whether it ever had them.
    #[serde(default)]
    pub absent: u64,
}

impl KeyEvidence {
    /// For an earlier copy that ends at `revision`, and a later one that is read at `read_at`.
    pub fn new(revision: i64, read_at: i64) -> Self {
        Self { revision, is_exact: read_at <= revision, ..Self::default() }
    }

    /// Adds one key, as each copy has it.
    pub fn add(&mut self, earlier: Option<KeyState>, later: Option<KeyState>) {
        self.keys += u64::from(earlier.is_some());
        self.absent += u64::from(earlier.is_some() && later.is_none() && !self.is_exact);
        let later = later.filter(|key| key.create_revision <= self.revision);
        match (earlier, later) {
            (None, None) => {}
            // It may have been deleted since.
            (Some(_), None) => self.contradictions += u64::from(self.is_exact),
            (None, Some(_)) => self.contradictions += 1,
            (Some(old), Some(new)) if old == new => self.shared += 1,
            (Some(old), Some(new)) if old == KeyState { digest: old.digest, ..new } => {
                self.other_values += 1
            }
            (Some(old), Some(new)) => self.contradictions += u64::from(!self.can_become(old, new)),
        }
    }

    /// Each put raises the key's version by one, and takes a revision.
    fn can_become(&self, old: KeyState, new: KeyState) -> bool {
        let puts = i64::from(new.version.wrapping_sub(old.version));
        old.create_revision == new.create_revision
            && (1..=new.mod_revision.saturating_sub(self.revision)).contains(&puts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(create_revision: i64, mod_revision: i64, version: u32) -> Option<KeyState> {
        Some(KeyState { create_revision, mod_revision, version, digest: 0 })
    }

    #[test]
    fn counts_the_keys_whose_deletion_a_compaction_hides() {
        let absent = |later, read_at| {
            let mut evidence = KeyEvidence::new(10, read_at);
            evidence.add(key(2, 5, 2), later);
            evidence.absent
        };
        assert_eq!(absent(None, 20), 1);
        assert_eq!(absent(None, 10), 0, "a contradiction");
        assert_eq!(absent(key(11, 11, 1), 20), 0, "created again");
    }

    #[test]
    fn finds_what_one_history_cannot_explain() {
        // The earlier copy ends at revision 10.
        let cases = [
            ("unchanged", key(2, 5, 2), key(2, 5, 2), 20, (1, 0)),
            ("overwritten", key(2, 5, 2), key(2, 12, 4), 20, (0, 0)),
            ("deleted", key(2, 5, 2), None, 20, (0, 0)),
            ("created again", key(2, 5, 2), key(11, 11, 1), 20, (0, 0)),
            ("new", None, key(11, 11, 1), 20, (0, 0)),
            ("missing then", key(2, 5, 2), None, 10, (0, 1)),
            ("never created", None, key(10, 15, 2), 20, (0, 1)),
            ("another change", key(2, 5, 2), key(2, 10, 3), 20, (0, 1)),
            ("another creation", key(2, 5, 2), key(3, 15, 3), 20, (0, 1)),
            ("too many puts", key(2, 5, 2), key(2, 12, 5), 20, (0, 1)),
            ("too few puts", key(2, 5, 3), key(2, 12, 2), 20, (0, 1)),
        ];
        for (name, earlier, later, read_at, expected) in cases {
            let mut evidence = KeyEvidence::new(10, read_at);
            evidence.add(earlier, later);
            assert_eq!((evidence.shared, evidence.contradictions), expected, "{name}");
        }
    }
}
