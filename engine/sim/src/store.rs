//! Keys and values with their history since the last compaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::data::{KeyEvidence, KeyState};
use runbook_model::key_restore::StoredKey;
use runbook_model::keys::KeyName;
use runbook_model::stored::{self, PROBE_PREFIX, Presence, StoredDatabase};
use runbook_snapshot::put_digest;
use sha2::{Digest, Sha256};

/// Bytes that each stored revision takes in addition to its key and value.
const OVERHEAD: u64 = 120;

/// Keys and values at a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    pub revision: i64,
    /// The revision of the last compaction; zero: never compacted.
    pub compacted: i64,
    pub keys: BTreeMap<String, String>,
    /// Only in a snapshot: the members that had a NOSPACE alarm.
    pub(crate) saved_alarms: BTreeSet<u64>,
    /// Shared, because members and snapshots copy their stores far more often than they write.
    history: Arc<History>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct History {
    writes: BTreeMap<i64, Write>,
    /// The revisions of each key's writes, in order.
    revisions: BTreeMap<String, Vec<i64>>,
}

impl History {
    fn insert(&mut self, revision: i64, write: Write) {
        // A store's revision may have been set back.
        if self.writes.contains_key(&revision) {
            self.retain(|at, _| at != revision);
        }
        let known = self.revisions.entry(write.key.clone()).or_default();
        known.insert(known.partition_point(|at| *at < revision), revision);
        self.writes.insert(revision, write);
    }

    fn retain(&mut self, keeps: impl Fn(i64, &Write) -> bool) {
        self.writes.retain(|at, write| keeps(*at, write));
        self.revisions.retain(|_, revisions| {
            revisions.retain(|at| self.writes.contains_key(at));
            !revisions.is_empty()
        });
    }

    /// The revision of the key's last write up to `revision`.
    fn last_write(&self, key: &str, revision: i64) -> Option<i64> {
        let all = self.revisions.get(key)?;
        all[..all.partition_point(|at| *at <= revision)].last().copied()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Write {
    key: String,
    /// None: the key was deleted.
    value: Option<String>,
    /// The revision that created the key, and the puts since. A compaction removes those.
    created: i64,
    version: i64,
}

/// Why there is no data at a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RevisionError {
    Compacted,
    Future,
}

impl Store {
    pub fn empty() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    /// The same data, as if no key with this prefix had ever been written.
    pub(crate) fn without(mut self, prefix: &[u8]) -> Self {
        self.keys.retain(|key, _| !key.as_bytes().starts_with(prefix));
        Arc::make_mut(&mut self.history)
            .retain(|_, write| !write.key.as_bytes().starts_with(prefix));
        self
    }

    /// The hash of all data.
    pub fn hash(&self) -> u32 {
        self.hash_up_to(self.revision)
    }

    /// HashKV: the hash of all data up to a revision; zero means the newest. `since`: how many
    /// revisions after the compacted one the first hash is available.
    pub(crate) fn hash_at(&self, revision: i64, since: i64) -> Option<u32> {
        let retained = if self.compacted == 0 { 1 } else { self.compacted + since };
        match revision {
            0 => Some(self.hash()),
            r if (retained..=self.revision).contains(&r) => Some(self.hash_up_to(r)),
            _ => None,
        }
    }

    pub(crate) fn hash_up_to(&self, revision: i64) -> u32 {
        let mut hash = Sha256::new();
        for (at, write) in self.history.writes.range(..=revision) {
            hash.update(at.to_be_bytes());
            hash.update(&write.key);
            hash.update([0, u8::from(write.value.is_some())]);
            hash.update(write.value.as_deref().unwrap_or_default());
            hash.update([0]);
        }
        let sum = hash.finalize();
        u32::from_be_bytes([sum[0], sum[1], sum[2], sum[3]])
    }

    pub fn put(&mut self, key: &str, value: &str) {
        self.keys.insert(key.to_owned(), value.to_owned());
        self.write(key, Some(value));
    }

    /// Deletes a key. If it doesn't exist, nothing is written.
    pub fn delete(&mut self, key: &str) -> bool {
        let existed = self.keys.remove(key).is_some();
        if existed {
            self.write(key, None);
        }
        existed
    }

    fn write(&mut self, key: &str, value: Option<&str>) {
        let before = self.stored_at(key, self.revision);
        self.revision += 1;
        let write = Write {
            created: before.as_ref().map_or(self.revision, |before| before.create_revision),
            version: before.map_or(0, |before| before.version) + 1,
            key: key.to_owned(),
            value: value.map(str::to_owned),
        };
        Arc::make_mut(&mut self.history).insert(self.revision, write);
    }

    /// A key as it was at a revision.
    pub fn stored_at(&self, key: &str, revision: i64) -> Option<StoredKey> {
        let at = self.history.last_write(key, revision)?;
        let write = self.history.writes.get(&at)?;
        Some(StoredKey {
            value: write.value.clone()?.into_bytes(),
            create_revision: write.created,
            mod_revision: at,
            version: write.version,
            has_lease: false,
        })
    }

    /// Where it ends, for a comparison with other copies.
    pub(crate) fn describe(&self) -> StoredDatabase {
        let writes = self.history.writes.iter().filter(|(_, w)| !w.key.starts_with(PROBE_PREFIX));
        let last = writes.rev().take(8).map(|(revision, write)| stored::Write {
            revision: Some(*revision),
            key: KeyName(write.key.clone().into_bytes()),
            digest: write.value.as_ref().map(|v| put_digest(write.key.as_bytes(), v.as_bytes())),
        });
        StoredDatabase {
            revision: self.revision,
            last_writes: Some(Vec::from_iter(last.collect::<BTreeSet<_>>())),
            ..StoredDatabase::default()
        }
    }

    pub(crate) fn presence(&self, write: &stored::Write) -> Presence {
        let revision = write.revision.unwrap_or(self.revision);
        if revision > self.revision {
            return Presence::Missing;
        }
        let key = self.stored_at(&String::from_utf8_lossy(&write.key.0), revision);
        let key = key.map(|key| (key.mod_revision, put_digest(&write.key.0, &key.value)));
        write.presence(key, revision >= self.compacted)
    }

    /// What its keys show of an earlier copy, whose last write is at `revision`.
    pub(crate) fn evidence_of(&self, earlier: &Self, revision: i64) -> KeyEvidence {
        let revision = revision.max(earlier.compacted);
        let read_at = revision.max(self.compacted);
        let state = |key: StoredKey| KeyState {
            create_revision: key.create_revision,
            mod_revision: key.mod_revision,
            version: key.version as u32,
            digest: put_digest(&[], &key.value),
        };
        let mut evidence = KeyEvidence::new(revision, read_at);
        let keys = &self.known_keys() | &earlier.known_keys();
        for key in keys.iter().filter(|key| !key.starts_with(PROBE_PREFIX)) {
            evidence.add(
                earlier.stored_at(key, revision).map(state),
                self.stored_at(key, read_at).map(state),
            );
        }
        evidence
    }

    /// Every key in its history.
    pub(crate) fn known_keys(&self) -> BTreeSet<&str> {
        self.history.revisions.keys().map(String::as_str).collect()
    }

    /// Those of them that start with these bytes, in order.
    pub(crate) fn known_keys_under(&self, prefix: &[u8]) -> impl Iterator<Item = &str> {
        // The prefix may end in the middle of a character.
        let start = prefix.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let later = self.history.revisions.range(start.to_owned()..);
        let keys = later.map(|(key, _)| key.as_str());
        keys.take_while(move |key| key.starts_with(start))
            .filter(move |key| key.as_bytes().starts_with(prefix))
    }

    /// Removes what no reader at this revision or later needs.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), RevisionError> {
        if revision > self.revision {
            return Err(RevisionError::Future);
        }
        if revision <= self.compacted {
            return Err(RevisionError::Compacted);
        }
        self.compacted = revision;
        let keys = self.history.revisions.keys();
        let newest = keys.filter_map(|key| self.history.last_write(key, revision));
        let retained: BTreeSet<i64> = newest.collect();
        Arc::make_mut(&mut self.history)
            .retain(|at, w| at > revision || (w.value.is_some() && retained.contains(&at)));
        Ok(())
    }

    /// Size in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let size = |w: &Write| {
            let value = w.value.as_deref().unwrap_or_default();
            (w.key.len() + value.len()) as u64 + OVERHEAD
        };
        self.history.writes.values().map(size).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_key_at_each_revision_that_a_compaction_has_left() {
        let mut store = Store::empty();
        store.put("a", "1");
        store.put("b", "2");
        store.put("a", "3");
        store.delete("b");
        let value = |store: &Store, key, at| store.stored_at(key, at).map(|found| found.value);
        assert_eq!(value(&store, "a", 1), None);
        assert_eq!(value(&store, "a", 3), Some(b"1".to_vec()));
        assert_eq!(value(&store, "b", 4), Some(b"2".to_vec()));
        assert_eq!(value(&store, "b", 5), None);

        let before = store.clone();
        store.compact(5).unwrap();
        assert_eq!(value(&store, "a", 5), Some(b"3".to_vec()));
        assert_eq!(store.known_keys_under(b"").collect::<Vec<_>>(), ["a"]);
        assert_eq!(before.known_keys_under(b"b").collect::<Vec<_>>(), ["b"]);
    }
}
