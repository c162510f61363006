//! Putting single keys back into a running cluster: what is observed for it, and what is planned.
//! Neither has any value in it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::host::HostName;
use crate::keys::KeyName;

/// How many keys a prefix may have on either side. Plans and journals name each key that is written.
pub const MAX_KEYS: usize = 100_000;

/// Asks for the keys under a prefix, in a snapshot and in the running cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyQuery {
    pub prefix: KeyName,
    /// A path on the control host; none for the history of the running cluster.
    pub snapshot: Option<String>,
    /// None for the snapshot's last one.
    pub revision: Option<i64>,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparedKeys {
    /// The revision that `saved` is of.
    pub revision: i64,
    pub saved: BTreeMap<KeyName, KeyFacts>,
    pub live: BTreeMap<KeyName, KeyFacts>,
}

/// Why a [`KeyQuery`] has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// Writes keys of a snapshot to the running cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyRestore {
    /// The snapshot with the values to write, on the control host.
    pub source: String,
    /// Its SHA-256; none if the run saves it.
    pub sha256: Option<String>,
    /// The revision of the snapshot that has the values.
    pub revision: i64,
    /// A snapshot that the run saves first. The undo takes its values from there.
    pub backup: String,
    /// Hexadecimal: any other cluster is left alone.
    pub cluster_id: Option<String>,
    /// Members to call, in this order.
    pub through: Vec<HostName>,
    /// In ascending order.
    pub keys: Vec<PlannedKey>,
}

impl KeyRestore {
    /// Whether an undo needs old values. For new keys, it doesn't.
    pub fn needs_backup(&self) -> bool {
        self.keys.iter().any(|key| key.write != KeyWrite::Create)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PlannedKey {
    /// With `\xNN` for each byte that isn't printable, and `\\` for a backslash.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub key: KeyName,
    pub write: KeyWrite,
    /// The key is only written if it still has this `mod_revision`; 0 means that it's absent.
    pub found: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum KeyWrite {
    Create,
    Overwrite,
    Delete,
}
