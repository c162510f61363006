//! A few facts about a snapshot that show whether a later one continues it. They are stored in the
//! manifest, so the earlier snapshot needs neither a download nor its private key.
//!
//! Manifests aren't encrypted. A key's name is stored as 32 bits of its hash, which confirm a
//! guessed name. In an encrypted backup, a value gets only 8 bits.
//!
//! Diverged backups can look like one timeline if the keys that differed were overwritten and
//! compacted, or if a virtual machine was reverted together with its memory.

use std::collections::{BTreeMap, HashMap, VecDeque};

use runbook_model::stored::PROBE_PREFIX;
use runbook_snapshot::{KeyEvent, KeyHistory, KeyVersion, ReadError};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// This many of the last writes are witnesses, and so are this many of the newest keys.
const COUNT: usize = 8;
/// More new keys are tracked, because some of them are deleted again.
const TRACKED: usize = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnesses {
    revision: i64,
    /// The last Raft entry that was applied.
    index: u64,
    /// Every key that was written after this revision is among `keys`.
    complete_after: i64,
    /// The last write of each key, by the hash of its name.
    keys: Vec<(u32, Witness)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Witness {
    modified: i64,
    /// Zero for a deletion, like `version`.
    created: i64,
    version: i64,
    /// The start of the value's SHA-256, in hex.
    value: String,
}

/// What a snapshot's keys say about an earlier snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    /// It has the earlier one's last write, or its newest key.
    Shown,
    /// One key contradicts, but it may be another key with the same hash.
    Suspect,
    /// Both are gone, and a compaction hides why.
    Unproven,
    /// It isn't further along in the same Raft log, but no key disagrees.
    Broken,
    /// It lacks a write that it would have, or has another in its place.
    Contradicted,
}

#[derive(Clone, Copy)]
struct Record {
    revision: i64,
    put: Option<KeyVersion>,
}

impl Witnesses {
    /// Returns a snapshot's own witnesses, and whether it continues `earlier`.
    pub(crate) fn read(
        history: &KeyHistory,
        earlier: Option<&Self>,
        is_encrypted: bool,
    ) -> Result<(Self, Continuity), ReadError> {
        let mut newest = Newest::default();
        let mut check = earlier.map(Check::new);
        history.for_each(history.revision(), |KeyEvent { key, revision, put, .. }| {
            if !key.starts_with(PROBE_PREFIX.as_bytes()) {
                let hash = Sha256::digest(key);
                let key = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
                let record = Record { revision, put };
                newest.add(key, record);
                check.iter_mut().for_each(|check| check.add(key, record));
            }
        })?;
        // Manifests aren't encrypted, and a longer hash would confirm a guessed password.
        let digits = if is_encrypted { 2 } else { 8 };
        let created = newest.created.into_iter().rev().take(COUNT);
        let records = created.map(|((_, key), record)| (key, record)).chain(newest.written);
        let records: BTreeMap<_, _> = records.collect();
        let keys =
            records.into_iter().map(|(key, record)| Ok((key, record.witness(history, digits)?)));
        let own = Self {
            revision: history.revision(),
            index: history.tail(PROBE_PREFIX.as_bytes())?.consistent_index,
            complete_after: newest.forgotten.max(history.oldest_revision()),
            keys: keys.collect::<Result<_, ReadError>>()?,
        };
        let continues =
            check.map_or(Ok(Continuity::Unproven), |check| check.result(&own, history))?;
        Ok((own, continues))
    }

    /// Whether these witnesses alone contradict earlier ones: they would have to name the key.
    pub(super) fn lack_key_of(&self, earlier: &Self) -> bool {
        earlier.keys.iter().any(|(key, witness)| {
            self.complete_after < witness.modified
                && witness.modified <= self.revision
                && self.keys.iter().all(|(own, _)| own != key)
        })
    }

    pub(crate) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }
}

impl Record {
    fn witness(self, history: &KeyHistory, digits: usize) -> Result<Witness, ReadError> {
        let value = self.put.map(|put| history.value(&put)).transpose()?;
        let mut value = hex::encode(Sha256::digest(value.unwrap_or_default()));
        value.truncate(digits);
        Ok(Witness {
            modified: self.revision,
            created: self.put.map_or(0, |put| put.create_revision),
            version: self.put.map_or(0, |put| put.version),
            value,
        })
    }
}

/// Finds the last writes, and the newest keys without a lease, which outlast compactions best.
#[derive(Default)]
struct Newest {
    written: VecDeque<(u32, Record)>,
    /// The revision of the last write that isn't in `written`.
    forgotten: i64,
    created: BTreeMap<(i64, u32), Record>,
    creation_of: HashMap<u32, i64>,
}

impl Newest {
    fn add(&mut self, key: u32, record: Record) {
        self.written.retain(|(other, _)| *other != key);
        self.written.push_back((key, record));
        if self.written.len() > COUNT
            && let Some((_, oldest)) = self.written.pop_front()
        {
            self.forgotten = oldest.revision;
        }
        if let Some(creation) = self.creation_of.remove(&key) {
            self.created.remove(&(creation, key));
        }
        if let Some(put) = record.put.filter(|put| put.lease == 0) {
            self.created.insert((put.create_revision, key), record);
            self.creation_of.insert(key, put.create_revision);
        }
        if self.created.len() > TRACKED
            && let Some(((_, oldest), _)) = self.created.pop_first()
        {
            self.creation_of.remove(&oldest);
        }
    }
}

/// What a later snapshot knows about the witnesses of an earlier one.
struct Check<'a> {
    earlier: &'a Witnesses,
    /// Each key's last record up to the earlier revision, or else its first record after it.
    found: HashMap<u32, Record>,
    /// It has a write that the earlier snapshot would have named.
    has_other_write: bool,
}

impl<'a> Check<'a> {
    fn new(earlier: &'a Witnesses) -> Self {
        Self { earlier, found: HashMap::new(), has_other_write: false }
    }

    fn add(&mut self, key: u32, record: Record) {
        let Witnesses { revision, complete_after, keys, .. } = self.earlier;
        if keys.iter().all(|(known, _)| *known != key) {
            let is_covered = |at: i64| *complete_after < at && at <= *revision;
            self.has_other_write |= is_covered(record.revision)
                || record.put.is_some_and(|put| is_covered(put.create_revision));
        } else if record.revision <= *revision || !self.found.contains_key(&key) {
            self.found.insert(key, record);
        }
    }

    /// An old key proves little: a disk that was reset to an image has it, too.
    fn result(&self, later: &Witnesses, history: &KeyHistory) -> Result<Continuity, ReadError> {
        let earlier = self.earlier;
        let compacted = history.oldest_revision();
        if later.revision < earlier.revision {
            return Ok(Continuity::Broken);
        }
        let newest =
            |of: fn(&Witness) -> i64| earlier.keys.iter().map(|(_, witness)| of(witness)).max();
        let last_write = newest(|w| w.modified);
        let last_creation = newest(|w| w.created);
        let mut is_shown = earlier.keys.is_empty();
        let mut is_suspect = false;
        for (key, witness) in &earlier.keys {
            let found = self.found.get(key);
            let put = found.and_then(|record| record.put);
            let kept_until = if witness.created == 0 {
                witness.modified.saturating_sub(1)
            } else {
                earlier.revision
            };
            let agrees = if let Some(record) =
                found.filter(|record| record.revision <= earlier.revision)
            {
                record.witness(history, witness.value.len())? == *witness
            } else if compacted <= kept_until {
                false
            } else if let Some(put) = put.filter(|put| put.create_revision <= earlier.revision) {
                put.create_revision == witness.created && put.version > witness.version
            } else {
                continue;
            };
            if !agrees {
                let may_be_other_key = compacted > kept_until
                    && put.is_some_and(|put| put.create_revision != witness.created);
                if is_suspect || !may_be_other_key {
                    return Ok(Continuity::Contradicted);
                }
                is_suspect = true;
            }
            is_shown |= Some(witness.created) == last_creation
                || found.map(|record| record.revision) == last_write;
        }
        // Each revision takes a Raft entry. A restore starts the log again, and a bump skips revisions.
        let has_same_log = later.index.checked_sub(earlier.index)
            >= Some(later.revision.abs_diff(earlier.revision));
        Ok(match (self.has_other_write, has_same_log, is_shown) {
            (true, ..) => Continuity::Contradicted,
            (_, false, _) if is_suspect => Continuity::Contradicted,
            _ if is_suspect => Continuity::Suspect,
            (_, false, _) => Continuity::Broken,
            (.., true) => Continuity::Shown,
            (.., false) => Continuity::Unproven,
        })
    }
}
