//! What a snapshot holds, and where it was taken.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::cluster::Alarm;
use crate::facts::{HostFacts, sha256};
use crate::host::{HostName, MemberSpec};
use crate::key_coverage::{KeyCoverage, KeyPlaces, Omission};
use crate::kubernetes_keys::{KeyFiles, key_files};
use crate::stored::StoredDatabase;
use crate::view::View;

/// What the snapshot reader found in a file on the control host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFacts {
    /// Why it is refused; empty: verified.
    pub refused: Vec<String>,
    /// Bytes of the file.
    pub size: u64,
    /// SHA-256 of the whole file, lower-case hex.
    pub sha256: String,
    /// The hash that etcd's status prints.
    pub hash: u32,
    /// Revision of the newest entry.
    pub revision: i64,
    /// Entries in all buckets, as 3.4 and 3.5 count them.
    pub total_keys: u64,
    /// Live keys, as a member counts them.
    #[serde(default)]
    pub live_keys: u64,
    /// Only its manifest could be read, so `live_keys` is unknown.
    #[serde(skip)]
    pub is_uncounted: bool,
    /// Bytes after the database's last page. A copied file has them, and etcd's quota ignores them.
    #[serde(skip)]
    pub slack: u64,
    /// Whether it has any lease.
    #[serde(skip)]
    pub has_leases: bool,
    /// Where the keys of the Secrets are that Kubernetes has encrypted in it.
    #[serde(skip)]
    pub key_places: KeyPlaces,
    /// Those that are in the API server's encryption configuration, as `key_id` in `engine/snapshot`
    /// numbers them.
    #[serde(skip)]
    pub secrets_keys: std::collections::BTreeSet<u32>,
    /// The manifest next to it can't be read, or is of another file.
    #[serde(skip)]
    pub has_unusable_manifest: bool,
    /// Whether the trailing SHA-256 is there.
    pub has_hash: bool,
    /// Lowest etcd minor version that can read it, such as `3.4`, if known.
    pub needs_version: Option<String>,
    /// Whether it has authentication enabled.
    pub auth_enabled: bool,
    /// When it was taken, in seconds since the epoch, if its manifest is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_s: Option<i64>,
    /// Names of members that are also recorded as removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_members: Vec<String>,
    /// The revision up to which history was compacted, if that is after the newest entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compacted_end: Option<i64>,
    /// Ids of the members that its cluster had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub member_ids: Vec<u64>,
    /// Those members, with their names and URLs.
    #[serde(skip)]
    pub members: Vec<crate::cluster::Member>,
    /// Alarms that were active. A restore keeps them, with the ids of the old members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<Alarm>,
    /// Its users, if it has authentication enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<SnapshotUsers>,
    /// Where it was taken, if its manifest is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<SnapshotSource>,
    /// Set if it's an earlier revision of another snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<CutFacts>,
}

/// How a snapshot differs from the one that it was cut from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutFacts {
    pub original_sha256: String,
    /// Leases that keys had at the revision, but that had ended by the time of the original.
    pub added_leases: usize,
}

impl SnapshotFacts {
    /// Whether this is the SHA-256 of the file, or of the one that it was cut from.
    pub fn has_sha256(&self, expected: &str) -> bool {
        let original = self.cut.iter().map(|cut| &cut.original_sha256);
        original.chain([&self.sha256]).any(|found| found.eq_ignore_ascii_case(expected))
    }

    /// What its manifest and its values show about the keys that it should come with.
    pub fn key_coverage(&self) -> KeyCoverage {
        let recorded = self.source.as_ref().map(|source| source.coverage.clone());
        let mut coverage = recorded.unwrap_or_default();
        coverage.add_needs(self.key_places, Omission::Unknown);
        coverage
    }

    /// The revision that the cluster was at.
    pub fn current_revision(&self) -> i64 {
        self.compacted_end.unwrap_or(self.revision)
    }

    /// The revision of a cluster that is restored from it. etcdutl adds a bump to the newest entry,
    /// whatever was compacted after it.
    pub fn revision_after_restore(&self, bump: Option<i64>) -> i64 {
        let bumped = self.revision.saturating_add(bump.unwrap_or(0));
        bumped.max(self.current_revision())
    }
}

/// A backup in the cluster's store, according to its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownBackup {
    pub id: String,
    /// Its file or URL.
    pub path: String,
    pub revision: i64,
    /// Zero if it is unknown.
    pub cluster_id: u64,
    /// Bytes of the snapshot.
    pub size: u64,
    /// Seconds since the epoch.
    pub taken_s: Option<i64>,
    /// Greater for backups that were saved later, whatever the clocks said.
    pub position: i64,
    /// Whether a run had restored its cluster.
    pub was_restored: bool,
    /// See [`SnapshotSource::cas`].
    pub cas: Vec<String>,
    /// See [`SnapshotSource::has_node_keys`].
    pub has_node_keys: bool,
    /// Whether the operator gave its path. The backup store is then not read.
    pub is_named: bool,
    /// Whether `latest` chooses it.
    pub is_latest: bool,
    /// A later backup has shown that the cluster lost some of this one's data, or that it is corrupt,
    /// and none has shown a restore since.
    pub is_last_good: bool,
    /// It is only listed because a timeline ends with it. A restore of a later snapshot ignores it.
    pub ends_timeline: bool,
    /// No restore explains why that timeline ends.
    pub is_in_doubt: bool,
    /// Its content, if that was read.
    pub database: Option<StoredDatabase>,
}

impl KnownBackup {
    /// A file whose content is yet to be read.
    pub fn at_path(path: &str) -> Self {
        Self { id: path.to_owned(), path: path.to_owned(), ..Self::default() }
    }
}

/// Who can log in to a cluster that is restored from a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotUsers {
    /// By name: whether the user has the role `root`.
    pub is_root: BTreeMap<String, bool>,
    /// Whether the snapshot has more users than those.
    pub is_partial: bool,
    /// This machine's login, if it has a password.
    pub login: Option<CheckedLogin>,
}

/// This machine's user and password, compared with a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedLogin {
    pub user: String,
    /// Whether the snapshot has the user with this password.
    pub password_fits: bool,
}

/// What a snapshot's manifest says about its cluster. Manifests of earlier releases only have the
/// cluster id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSource {
    /// The cluster's name. Empty if it is unknown.
    #[serde(skip)]
    pub cluster: String,
    /// In hex without padding.
    pub cluster_id: String,
    /// The [`machine_fingerprint`] of each member whose host answered.
    pub machines: Vec<String>,
    /// The inventory that it was taken with.
    pub inventory: Option<String>,
    /// Whether this command has the same inventory.
    pub is_this_inventory: bool,
    /// Whether the cluster had keys in its v2 store.
    pub had_v2_keys: bool,
    /// The SHA-256 fingerprints of the CAs that its clients trusted.
    #[serde(skip)]
    pub cas: Vec<String>,
    /// What `backup_secrets` has added to the backup, or why that can't be decrypted.
    #[serde(skip)]
    pub secrets: Option<Result<SavedSecrets, String>>,
    #[serde(skip)]
    pub coverage: KeyCoverage,
    /// Whether it has Kubernetes' keys, and etcd may have run in kubeadm's static pods.
    #[serde(skip)]
    pub has_node_keys: bool,
    /// Its member's settings for automatic compaction, by flag, if they were recorded.
    #[serde(skip)]
    pub compaction: Option<BTreeMap<String, String>>,
}

/// The flags that decide how much history a member keeps.
pub const COMPACTION_FLAGS: [&str; 2] = ["auto-compaction-mode", "auto-compaction-retention"];

/// The API server's flag for its encryption configuration.
pub const ENCRYPTION_FLAG: &str = "encryption-provider-config";
/// The name of that file among a backup's secrets, and in `pki_dir` after a restore.
pub const ENCRYPTION_FILE: &str = "encryption-config.yaml";

/// The SHA-256 of each key in an encryption configuration, by its provider and its name.
pub type KeyDigests = BTreeMap<(String, String), String>;

/// None if the text is no encryption configuration.
pub fn key_digests(text: &str) -> Option<KeyDigests> {
    let keys = runbook_etcd::encryption_keys(text)?.into_iter();
    let digest = |secret: String| crate::facts::sha256(secret.as_bytes());
    Some(keys.map(|key| ((key.provider, key.name), digest(key.secret))).collect())
}

/// Describes the secrets in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedSecrets {
    /// The SHA-256 of each file, by its path within `pki_dir`.
    pub files: BTreeMap<String, String>,
    /// The keys in its encryption configuration.
    pub encryption_keys: KeyDigests,
    /// The common name in `client.crt`.
    pub client_name: Option<String>,
    /// When that certificate expires, in seconds since the epoch.
    pub client_not_after: Option<i64>,
}

/// Where a backup takes its secrets from, besides the member's `pki_dir`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretSources {
    /// The path of each API server's encryption configuration. The first readable one is saved.
    pub encryption_configs: BTreeMap<HostName, String>,
    /// The same for the token of k3s or RKE2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tokens: BTreeMap<HostName, String>,
    /// With `backup_kubernetes_keys`: each host's paths, by their names in the backup. Each file comes
    /// from the first host that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes_keys: Option<BTreeMap<HostName, KeyFiles>>,
    /// `backup_secrets` is off, so the backup only gets Kubernetes' keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_pki_dir: bool,
    /// These kinds are only included by default, so the backup doesn't fail without them.
    #[serde(default, skip_serializing_if = "SecretKinds::is_empty")]
    pub optional: SecretKinds,
    /// The backup has Kubernetes' keys, but etcd doesn't run in static pods.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_external_etcd: bool,
}

/// Which secrets the backups of a cluster include.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretKinds {
    /// `backup_secrets`.
    pub cluster: bool,
    /// `backup_kubernetes_keys`.
    pub kubernetes_keys: bool,
}

impl SecretKinds {
    pub const fn any(self) -> bool {
        self.cluster || self.kubernetes_keys
    }

    pub const fn is_empty(&self) -> bool {
        !self.any()
    }
}

/// Where a host has the secrets that a backup can include.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostSecrets {
    pub encryption_config: Option<String>,
    pub kubernetes_keys: KeyFiles,
    /// For a CronJob: what `schedule` has found that the backups will lack.
    #[serde(default)]
    pub coverage: KeyCoverage,
}

impl HostSecrets {
    /// `member` is the host's etcd member, if it has one.
    pub fn locate(kinds: SecretKinds, member: Option<&MemberSpec>, facts: &HostFacts) -> Self {
        let mut found = Self::default();
        if kinds.any() {
            found.encryption_config = facts.encryption_config().cloned();
        }
        if kinds.kubernetes_keys {
            found.kubernetes_keys = key_files(member, facts);
        }
        found
    }

    pub fn paths(&self) -> impl Iterator<Item = &String> {
        self.kubernetes_keys.values().chain(&self.encryption_config)
    }
}

/// The name of that token among a backup's secrets.
pub const TOKEN_FILE: &str = "server-token";

/// The peer URL of the temporary member that replays a WAL. Nothing listens there.
pub const REPLAY_PEER_URL: &str = "http://127.0.0.1:1";

impl HostFacts {
    /// The file with the keys that the host's API server encrypts its objects with.
    pub fn encryption_config(&self) -> Option<&String> {
        self.api_server.as_ref()?.files.get(ENCRYPTION_FLAG)
    }
}

/// Identifies a member's data directory on its machine. Unlike a cluster id or an address, this
/// outlasts restores, lost data and new networks. It's a digest because a machine id is confidential.
pub fn machine_fingerprint(facts: &HostFacts, spec: &MemberSpec) -> String {
    fingerprint_of(&facts.machine_id, &facts.hostname, &spec.data_dir)
}

/// The same, for a machine that wasn't probed.
pub fn fingerprint_of(machine_id: &str, hostname: &str, data_dir: &str) -> String {
    // Machines from the same image may share their machine id.
    let parts = ["runbook", machine_id, hostname, data_dir];
    let mut digest = sha256(parts.join("\0").as_bytes());
    digest.truncate(16);
    digest
}

/// The snapshot that a run restores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "from", rename_all = "kebab-case")]
pub enum RestoredSnapshot {
    /// A file on the control host.
    File { path: String },
    /// One that the run takes of this host's member first.
    Member { host: HostName },
}

impl RestoredSnapshot {
    /// The size of its database in bytes, and its alarms; none if the file or the member's data wasn't read.
    pub fn size_and_alarms(&self, view: &View) -> Option<(u64, Vec<Alarm>)> {
        match self {
            Self::File { path } => {
                let found = view.snapshots.get(path)?;
                Some((found.size.saturating_sub(found.slack), found.alarms.clone()))
            }
            Self::Member { host } => {
                let database = view.recovery_data(host)?.database;
                Some((database.size, database.alarms))
            }
        }
    }
}

impl fmt::Display for RestoredSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path } => f.write_str(path),
            Self::Member { host } => write!(f, "the snapshot of {host}"),
        }
    }
}
