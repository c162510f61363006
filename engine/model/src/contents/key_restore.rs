//! Writing single keys in a running cluster: what is observed for it, and what is planned. No value
//! from a cluster or a snapshot is stored with either.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::action::FileContent;
use crate::cluster::DEFAULT_QUOTA;
use crate::host::HostName;
use crate::installation::Platform;
use crate::keys::KeyName;
use crate::units::bytes;
use crate::view::View;

/// How many keys a prefix may have on either side. Plans and journals name each key that is written.
pub const MAX_KEYS: usize = 100_000;
/// Bytes that a record takes in the database, besides its key and value.
const RECORD_OVERHEAD: u64 = 64;
/// etcd's default limit for one request.
const MAX_REQUEST: u64 = 3 << 19;

/// Asks for the keys under a prefix, in a snapshot and in the running cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyQuery {
    pub prefix: KeyName,
    /// Only the key that is the prefix itself is wanted.
    pub is_exact: bool,
    /// A path on the control host; none for the history of the running cluster.
    pub snapshot: Option<String>,
    /// None for the snapshot's last one.
    pub revision: Option<i64>,
}

impl KeyQuery {
    /// The current value of one key.
    pub const fn exact(key: KeyName) -> Self {
        Self { prefix: key, is_exact: true, snapshot: None, revision: None }
    }

    pub fn includes(&self, key: &KeyName) -> bool {
        if self.is_exact { *key == self.prefix } else { key.0.starts_with(&self.prefix.0) }
    }

    /// Whether only the current keys are wanted, with nothing to compare them to.
    pub const fn is_listing(&self) -> bool {
        self.snapshot.is_none() && self.revision.is_none()
    }
}

/// A key with its value, as etcd has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredKey {
    pub value: Vec<u8>,
    pub create_revision: i64,
    pub mod_revision: i64,
    /// Puts since it was created, from 1.
    pub version: i64,
    pub has_lease: bool,
}

/// What planning needs to know of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyFacts {
    pub sha256: [u8; 32],
    /// Bytes of the value.
    pub size: u64,
    pub mod_revision: i64,
    pub has_lease: bool,
}

impl From<&StoredKey> for KeyFacts {
    fn from(key: &StoredKey) -> Self {
        Self {
            sha256: Sha256::digest(&key.value).into(),
            size: key.value.len() as u64,
            mod_revision: key.mod_revision,
            has_lease: key.has_lease,
        }
    }
}

/// The answer to a [`KeyQuery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparedKeys {
    /// The revision that `saved` is of.
    pub revision: i64,
    pub saved: BTreeMap<KeyName, KeyFacts>,
    pub live: BTreeMap<KeyName, KeyFacts>,
    /// The current value, if the query is exact and its key exists.
    #[serde(skip)]
    pub value: Option<Vec<u8>>,
}

/// Why a [`KeyQuery`] has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeysProblem {
    /// This key holds an object of Kubernetes.
    Kubernetes(KeyName),
    /// There are more than [`MAX_KEYS`].
    TooMany,
    /// The snapshot or the revision can't be read.
    Source { why: String, help: String },
    /// No member returns the keys.
    NoAnswer(String),
}

/// Writes keys of a snapshot to the running cluster, deletes keys, or puts a single one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyRestore {
    /// The snapshot with the values to write, on the control host. For `put-key`, it is the private
    /// file with the value, or empty.
    pub source: String,
    /// Its SHA-256; none if the run saves it.
    pub sha256: Option<String>,
    /// The revision of the snapshot that has the values; 0 for `delete-keys` and `put-key`.
    pub revision: i64,
    /// A snapshot that the run saves first. The undo takes its values from there. If it's empty, the
    /// undo of `put-key` reads the cluster's history.
    pub backup: String,
    /// Hexadecimal: any other cluster is left alone.
    pub cluster_id: Option<String>,
    /// Members to call, in this order.
    pub through: Vec<HostName>,
    /// In ascending order.
    pub keys: Vec<PlannedKey>,
    /// The value of the only key, for `put-key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub put: Option<KeyPut>,
    /// Not part of the plan: the executor fills it in from the journal.
    #[serde(skip)]
    pub written: WrittenKeys,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyPut {
    /// A text, or a template with secrets.
    pub value: FileContent,
    /// A client may create the key first. Otherwise that is a failure.
    pub if_absent: bool,
}

impl KeyPut {
    /// None for a secret in a stored plan.
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            FileContent::Secret(secret) => secret.text.as_ref().map(|text| text.expose()),
            plain => plain.text(),
        }
    }
}

/// For each planned key, the revision at which the run wrote it, or 0 if it didn't. That is unknown
/// for `null` and beyond the end: an answer was lost, or the process was killed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenKeys(Vec<Option<i64>>);

impl WrittenKeys {
    /// Before the first attempt.
    pub fn none_of(count: usize) -> Self {
        Self(vec![Some(0); count])
    }

    pub fn get(&self, index: usize) -> Option<i64> {
        self.0.get(index).copied().flatten()
    }

    pub fn set(&mut self, index: usize, revision: Option<i64>) {
        self.0.resize(self.0.len().max(index + 1), None);
        self.0[index] = revision;
    }

    /// Whether nothing is unknown about this many keys.
    pub fn knows_all(&self, count: usize) -> bool {
        (0..count).all(|index| self.get(index).is_some())
    }

    /// Another attempt starts, which may write the remaining keys.
    pub fn forget_unwritten(&mut self) {
        for revision in &mut self.0 {
            revision.take_if(|revision| *revision == 0);
        }
    }
}

/// Bytes that a write adds to the database.
pub const fn record_size(key: &KeyName, value_size: u64) -> u64 {
    2 * key.0.len() as u64 + value_size + RECORD_OVERHEAD
}

/// Why keys can't be written without a NOSPACE alarm, which stops the writes of all clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoRoom {
    pub why: String,
    pub help: &'static str,
}

/// Pages may stay half empty, so the database can grow by twice the size of the records. etcd adds
/// each request to the size of its file, even if the file has free pages.
///
/// # Errors
/// If records of this size may not fit into the quota of a member that answers.
pub fn check_room(view: &View, size: u64) -> Result<(), NoRoom> {
    for (host, status) in view.cluster.serving().filter(|_| size > 0) {
        if status.has_alarm("NOSPACE") {
            return Err(NoRoom {
                why: "the cluster has a NOSPACE alarm, so it accepts no keys".to_owned(),
                help: "run `recover-nospace.etcdrb` first, but take a backup before: it compacts the history",
            });
        }
        let file = status.db_size.unsigned_abs();
        let used = status.db_size_in_use.unsigned_abs();
        let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
        if (file + size.min(MAX_REQUEST)).max(used + 2 * size) >= quota {
            return Err(NoRoom {
                why: format!(
                    "the keys may not fit: they need up to {}, and `{host}` uses {} of its quota of {}",
                    bytes(2 * size),
                    bytes(file),
                    bytes(quota)
                ),
                help: match view.platform() {
                    Platform::Pod => {
                        "raise `quota-backend-bytes` in the StatefulSet, or free space with `maintain.etcdrb`"
                    }
                    Platform::Host | Platform::Container => {
                        "raise the quota with `set-quota.etcdrb`, or free space with `maintain.etcdrb`"
                    }
                },
            });
        }
    }
    Ok(())
}

impl KeyRestore {
    pub const fn only_deletes(&self) -> bool {
        !self.has_source() && self.put.is_none()
    }

    /// Whether the values come from a snapshot.
    pub const fn has_source(&self) -> bool {
        self.revision != 0
    }

    /// Whether the run reads old values from the backup. New keys have none.
    pub fn needs_backup(&self) -> bool {
        let uses_history = self.put.is_some() && self.backup.is_empty();
        !uses_history && self.keys.iter().any(|key| key.write != KeyWrite::Create)
    }

    /// Whether an undo has anything to take back.
    pub fn can_be_undone(&self) -> bool {
        self.keys.iter().any(|key| key.write != KeyWrite::DeleteLeased)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlannedKey {
    /// With `\xNN` for each byte that isn't printable, and `\\` for a backslash.
    #[cfg_attr(test, schemars(with = "String"))]
    pub key: KeyName,
    pub write: KeyWrite,
    /// The key is only written if it still has this `mod_revision`; 0 means that it's absent.
    pub found: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum KeyWrite {
    Create,
    Overwrite,
    Delete,
    /// Deletes a key with a lease. No undo puts it back: another client may hold the lock by then.
    DeleteLeased,
}

impl KeyWrite {
    pub const fn is_deletion(self) -> bool {
        matches!(self, Self::Delete | Self::DeleteLeased)
    }
}
