//! What a salvage has saved, and what it can't vouch for.

use std::fmt;

use serde::{Serialize, Serializer};

use super::{Unused, WalFault};

/// Of the ranges and the prefixes in a text. The JSON has all.
const MOST_SHOWN: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RevisionRange {
    pub first: i64,
    /// None if it is unknown where the database ended.
    pub last: Option<i64>,
}

impl fmt::Display for RevisionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last {
            None => write!(f, "{} and later", self.first),
            Some(last) if last == self.first => write!(f, "{last}"),
            Some(last) => write!(f, "{} to {last}", self.first),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Salvage {
    pub revision: i64,
    /// The live keys.
    pub keys: u64,
    /// The same by prefix, the most first.
    pub prefixes: Vec<(String, u64)>,
    /// The revisions whose records may be missing, or may be back after a compaction.
    pub missing: Vec<RevisionRange>,
    /// The buckets of users, roles and leases that may lack entries, or have outdated ones.
    pub damaged_buckets: Vec<&'static str>,
    pub is_auth_enabled: bool,
    /// The file's trailing hash is wrong.
    pub has_changed_bytes: bool,
    /// Writes that may only be in the write-ahead log, which isn't applied.
    pub unapplied_writes: usize,
    /// The WAL has entries that the database may lack, and no etcd could replay them.
    #[serde(skip)]
    pub has_failed_replay: bool,
    /// Nothing shows that the etcd which replayed the WAL has the data's version.
    #[serde(skip)]
    pub has_unknown_version: bool,
    /// Records from pages that no sound tree leads to.
    pub from_free_pages: u64,
    pub from_other_copies: u64,
    /// From this revision on, nothing shows that the other copies have the same history.
    pub unconfirmed_from: Option<i64>,
    /// Why the data directory's WAL may lack the last writes.
    #[serde(rename = "hasLostLog", serialize_with = "as_flag")]
    pub wal_fault: Option<WalFault>,
    /// By their positions among the sources.
    #[serde(skip)]
    pub unused_sources: Vec<(usize, Unused)>,
    #[serde(skip)]
    pub has_source_with_other_members: bool,
    /// Whether the user `root` is missing, which etcd needs while authentication is on.
    #[serde(skip)]
    pub lacks_root: bool,
    /// Whether the operator has had authentication turned off.
    #[serde(skip)]
    pub was_auth_disabled: bool,
    /// The last Raft entry that the corrupt database had applied, if it still shows that.
    #[serde(skip)]
    pub last_index: Option<u64>,
    /// The Raft index after which the write-ahead log has to be applied, if it continues the result.
    #[serde(skip)]
    pub replay_after: Option<u64>,
}

impl Salvage {
    /// Such as `12 keys: /app/ 10, /jobs/ 2`.
    pub fn saved(&self) -> String {
        let each = self.prefixes.iter().map(|(prefix, count)| {
            format!("{} {count}", if prefix.is_empty() { "(no prefix)" } else { prefix })
        });
        match self.keys {
            0 => "no keys".to_owned(),
            1 => format!("1 key: {}", list(each)),
            count => format!("{count} keys: {}", list(each)),
        }
    }
}

pub(super) fn list(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(MOST_SHOWN);
    let rest = (more > 0).then(|| format!("and {more} more"));
    items.take(MOST_SHOWN).chain(rest).collect::<Vec<_>>().join(", ")
}

fn as_flag<S: Serializer>(fault: &Option<WalFault>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bool(fault.is_some())
}
