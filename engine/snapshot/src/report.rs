//! The result of inspecting a file.

use serde::Serialize;

use crate::compatibility::ServerCompatibility;
use crate::content::BucketStatistics;
use crate::damage::LocatedDamage;
use crate::hash_kv::SnapshotHashKv;
use crate::records::KeyStatistics;
use crate::small_buckets::{Auth, Downgrade, RaftMeta, StoredAlarm, StoredMember, hex_ids};

/// Whether a file can be trusted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "verdict", rename_all = "kebab-case")]
pub enum SnapshotVerdict {
    /// All checks passed.
    Valid,
    /// The content is intact, but there is no hash to prove it: a copied database file, or a
    /// truncated snapshot.
    NoTrailingHash {
        /// The missing hash, and warnings.
        reasons: Vec<LocatedDamage>,
    },
    /// The content and its hash are intact, but something else is unusual.
    Suspect { reasons: Vec<LocatedDamage> },
    /// Must not be restored.
    Invalid { reasons: Vec<LocatedDamage> },
}

impl SnapshotVerdict {
    /// The reasons, most serious first, then in the order in which they were found.
    pub fn reasons(&self) -> &[LocatedDamage] {
        match self {
            SnapshotVerdict::Valid => &[],
            SnapshotVerdict::NoTrailingHash { reasons }
            | SnapshotVerdict::Suspect { reasons }
            | SnapshotVerdict::Invalid { reasons } => reasons,
        }
    }

    /// The name in JSON: `valid`, `no-trailing-hash`, `suspect`, `invalid`.
    pub fn name(&self) -> &'static str {
        match self {
            SnapshotVerdict::Valid => "valid",
            SnapshotVerdict::NoTrailingHash { .. } => "no-trailing-hash",
            SnapshotVerdict::Suspect { .. } => "suspect",
            SnapshotVerdict::Invalid { .. } => "invalid",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotReport {
    #[serde(flatten)]
    pub verdict: SnapshotVerdict,
    /// Number of reasons that aren't listed.
    pub unlisted_reasons: u64,
    /// Bytes in the file.
    pub size: u64,
    /// SHA-256 of the whole file, in hex: what `sha256sum` prints.
    pub sha256: String,
    /// SHA-256 of the database without its trailer, in hex. The trailer must match it.
    pub image_sha256: String,
    /// The content of the database; `None` if no meta page could be read. For an invalid file, the
    /// part that could be read.
    #[serde(flatten)]
    pub database: Option<Database>,
}

/// The content of the database in a file.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Database {
    /// CRC-32C over the content, as `snapshot status` prints it.
    pub hash: u32,
    /// Main revision of the last record, as `snapshot status` prints it.
    pub revision: i64,
    /// Entries of all buckets, as `snapshot status` of 3.4 and 3.5 prints it.
    pub total_key: u64,
    /// Live keys, as `snapshot status` of 3.6 prints it.
    #[serde(rename = "totalKey36")]
    pub total_key_36: u64,
    /// Size according to the meta page, as `snapshot status` prints it.
    pub total_size: u64,
    /// The storage version, or empty, as `snapshot status` of 3.6 prints it.
    pub version: String,
    /// What Kubernetes needs to decrypt the values.
    #[serde(skip)]
    pub encrypted_values: crate::EncryptedValues,
    /// Bytes per page.
    pub page_size: u64,
    /// Pages below the high-water mark.
    pub pages: u64,
    /// How many of these are free.
    pub free_pages: u64,
    /// bbolt's transaction number.
    pub txid: u64,
    /// The revision up to which history was compacted, or -1.
    pub compact_revision: i64,
    /// Raft's position and compactions.
    #[serde(flatten)]
    pub meta: RaftMeta,
    /// Statistics of bucket `key`.
    pub keys: KeyStatistics,
    /// Members. A restore replaces them.
    pub members: Vec<StoredMember>,
    /// Ids of members that were removed.
    #[serde(serialize_with = "hex_ids")]
    pub members_removed: Vec<u64>,
    /// The cluster's version, such as `3.5.0`.
    pub cluster_version: Option<String>,
    /// A downgrade in progress.
    pub downgrade: Option<Downgrade>,
    /// Users and roles that a restore brings back.
    pub auth: Auth,
    pub leases: u64,
    pub alarms: Vec<StoredAlarm>,
    pub buckets: Vec<BucketStatistics>,
    pub server_fit: ServerCompatibility,
    /// HashKV at the last revision, if it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hash_kv: Option<SnapshotHashKv>,
}

impl Database {
    /// The keys that clients see. etcd also counts the placeholder that a revision bump leaves.
    pub fn readable_keys(&self) -> u64 {
        self.total_key_36.saturating_sub(u64::from(self.keys.placeholders > 0))
    }

    /// The revision of a member that starts with this database. A compaction may have removed the
    /// last records, if they were deletions.
    pub fn current_revision(&self) -> i64 {
        self.revision.max(self.compact_revision)
    }
}

/// Fields that etcd's own tools also print have the same names there. Ids are in hex. For scripts,
/// `reason` and `where` repeat the first of the `reasons`.
pub fn to_json(report: &SnapshotReport) -> serde_json::Value {
    // INVARIANT: a report contains only strings, numbers, and maps with string keys, so this can't
    // fail.
    let mut json = serde_json::to_value(report).unwrap_or_default();
    if let (Some(first), Some(object)) = (report.verdict.reasons().first(), json.as_object_mut()) {
        object.insert("reason".into(), first.damage.to_string().into());
        object.insert("where".into(), first.place.to_string().into());
    }
    json
}
