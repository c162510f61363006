//! The content of all buckets except `key`: members, raft's position, users and roles, leases,
//! alarms.

use serde::{Deserialize, Serialize, Serializer};

use crate::layout::be_u64;
use crate::protobuf::{self, Field};
use crate::records::parse_revision;

/// Members, users, roles and alarms to list. Users and roles beyond the limit are only counted.
pub const MAX_LISTED: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredMember {
    #[serde(serialize_with = "hex_id")]
    pub id: u64,
    /// Its name; empty if it never started.
    pub name: String,
    #[serde(rename = "peerURLs")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "clientURLs")]
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

impl StoredMember {
    /// Reads a member as the database and the log store it.
    pub(crate) fn from_json(json: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct MemberJson {
            id: u64,
            #[serde(default, rename = "peerURLs")]
            peer_urls: Option<Vec<String>>,
            #[serde(default, rename = "isLearner")]
            is_learner: bool,
            #[serde(default)]
            name: String,
            #[serde(default, rename = "clientURLs")]
            client_urls: Option<Vec<String>>,
        }
        let member: MemberJson = serde_json::from_slice(json).ok()?;
        Some(Self {
            id: member.id,
            name: member.name,
            peer_urls: member.peer_urls.unwrap_or_default(),
            client_urls: member.client_urls.unwrap_or_default(),
            is_learner: member.is_learner,
        })
    }
}

/// The content of bucket `meta`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftMeta {
    /// The last applied raft index.
    pub consistent_index: Option<u64>,
    /// Its term (3.5 and later).
    pub term: Option<u64>,
    /// Main revision of the last scheduled compaction.
    pub scheduled_compact_revision: Option<i64>,
    /// Main revision of the last finished compaction.
    pub finished_compact_revision: Option<i64>,
    /// The schema's version (3.6 and later), such as `3.6.0`.
    pub storage_version: Option<String>,
    /// Voters according to raft (3.5 and later).
    #[serde(serialize_with = "hex_ids")]
    pub voters: Vec<u64>,
    /// Learners according to raft.
    #[serde(serialize_with = "hex_ids")]
    pub learners: Vec<u64>,
}

impl RaftMeta {
    /// The revision up to which history was compacted, or -1.
    pub fn compact_revision(&self) -> i64 {
        self.scheduled_compact_revision.max(self.finished_compact_revision).unwrap_or(-1)
    }
}

/// A requested downgrade of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all(serialize = "camelCase"))]
pub struct Downgrade {
    /// Whether it is in progress.
    #[serde(default)]
    pub enabled: bool,
    /// The target version.
    #[serde(default, rename(deserialize = "target-version"))]
    pub target_version: String,
}

/// Users and roles that a restore brings back. Password hashes are never shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Auth {
    /// Whether authentication is on.
    pub enabled: bool,
    pub revision: u64,
    /// The first [`MAX_LISTED`].
    pub users: Vec<User>,
    pub user_count: u64,
    /// The names of the first [`MAX_LISTED`].
    pub roles: Vec<String>,
    pub role_count: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct User {
    pub name: String,
    /// The first [`MAX_LISTED`].
    pub roles: Vec<String>,
    #[serde(skip)]
    password: PasswordHash,
}

impl User {
    /// Whether etcd would accept this password. Slow on purpose, as every bcrypt hash is.
    pub fn has_password(&self, password: &str) -> bool {
        let hash = std::str::from_utf8(&self.password.0).unwrap_or_default();
        bcrypt::verify(password, hash).unwrap_or(false)
    }
}

/// Empty for a user without a password. `Debug` doesn't show it.
#[derive(Clone, Default, PartialEq, Eq)]
struct PasswordHash(Vec<u8>);

impl PasswordHash {
    /// A bcrypt hash has 60 bytes.
    const MAX_LEN: usize = 128;

    fn extend(&mut self, bytes: &[u8]) {
        let room = Self::MAX_LEN.saturating_sub(self.0.len());
        self.0.extend(bytes.iter().take(room));
    }
}

impl std::fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordHash")
    }
}

/// An alarm that was raised when the snapshot was taken.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredAlarm {
    /// The member that raised it.
    #[serde(serialize_with = "hex_id")]
    pub member_id: u64,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: &'static str,
}

#[derive(Debug, Default)]
pub(crate) struct SmallBuckets {
    pub(crate) members: Vec<StoredMember>,
    pub(crate) removed: Vec<u64>,
    pub(crate) meta: RaftMeta,
    pub(crate) cluster_version: Option<String>,
    pub(crate) downgrade: Option<Downgrade>,
    pub(crate) auth: Auth,
    pub(crate) leases: u64,
    pub(crate) alarms: Vec<StoredAlarm>,
}

pub(crate) enum EntryCheck {
    Known,
    /// No known etcd version writes it.
    Unknown,
    Invalid(&'static str),
}

impl SmallBuckets {
    pub(crate) fn add(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) -> EntryCheck {
        let result = match bucket {
            b"members" => self.add_member(key, value),
            b"members_removed" => self.add_removed_member(key),
            b"meta" => return self.add_meta(key, value),
            b"cluster" => return self.add_cluster(key, value),
            b"auth" => return self.add_auth(key, value),
            b"authUsers" => self.add_user(key, value),
            b"authRoles" => self.add_role(key, value),
            b"lease" => self.add_lease(key, value),
            b"alarm" => self.add_alarm(key),
            _ => return EntryCheck::Known,
        };
        match result {
            Ok(()) => EntryCheck::Known,
            Err(what) => EntryCheck::Invalid(what),
        }
    }

    fn add_member(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let id = parse_member_id(key).ok_or("its key is not a member id")?;
        let member = StoredMember::from_json(value).ok_or("the member is not valid JSON")?;
        if member.id != id {
            return Err("the member's id does not match its key");
        }
        if self.members.len() < MAX_LISTED {
            self.members.push(member);
        }
        Ok(())
    }

    fn add_removed_member(&mut self, key: &[u8]) -> Result<(), &'static str> {
        let id = parse_member_id(key).ok_or("its key is not a member id")?;
        if self.removed.len() < MAX_LISTED {
            self.removed.push(id);
        }
        Ok(())
    }

    fn add_meta(&mut self, key: &[u8], value: &[u8]) -> EntryCheck {
        let meta = &mut self.meta;
        let result = match key {
            b"consistent_index" => set(&mut meta.consistent_index, be_u64(value)),
            b"term" => set(&mut meta.term, be_u64(value)),
            b"scheduledCompactRev" => {
                let main = parse_revision(value).map(|revision| revision.main);
                set(&mut meta.scheduled_compact_revision, main)
            }
            b"finishedCompactRev" => {
                let main = parse_revision(value).map(|revision| revision.main);
                set(&mut meta.finished_compact_revision, main)
            }
            b"storageVersion" => set(&mut meta.storage_version, parse_version(value)),
            b"confState" => meta.set_conf_state(value),
            _ => return EntryCheck::Unknown,
        };
        result.map_or(EntryCheck::Invalid("its value is malformed"), |()| EntryCheck::Known)
    }

    fn add_cluster(&mut self, key: &[u8], value: &[u8]) -> EntryCheck {
        let result = match key {
            b"clusterVersion" => set(&mut self.cluster_version, parse_version(value)),
            b"downgrade" => set(&mut self.downgrade, serde_json::from_slice(value).ok()),
            _ => return EntryCheck::Unknown,
        };
        result.map_or(EntryCheck::Invalid("its value is malformed"), |()| EntryCheck::Known)
    }

    fn add_auth(&mut self, key: &[u8], value: &[u8]) -> EntryCheck {
        match (key, value) {
            (b"authEnabled", [enabled @ (0 | 1)]) => self.auth.enabled = *enabled == 1,
            (b"authRevision", revision) => match be_u64(revision) {
                Some(revision) => self.auth.revision = revision,
                None => return EntryCheck::Invalid("its value is malformed"),
            },
            (b"authEnabled", _) => return EntryCheck::Invalid("its value is malformed"),
            _ => return EntryCheck::Unknown,
        }
        EntryCheck::Known
    }

    fn add_user(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let mut name = Vec::new();
        let mut roles: Vec<Vec<u8>> = Vec::new();
        let mut password = PasswordHash::default();
        protobuf::parse_message(value, |field| match field {
            Field::Chunk { number: 1, bytes } => name.extend_from_slice(bytes),
            Field::Chunk { number: 2, bytes } => password.extend(bytes),
            Field::Begin { number: 3 } if roles.len() < MAX_LISTED => roles.push(Vec::new()),
            Field::Chunk { number: 3, bytes } => {
                if let Some(role) = roles.last_mut() {
                    role.extend_from_slice(bytes);
                }
            }
            _ => {}
        })
        .map_err(|_| "the user is not a valid authpb.User")?;
        if name != key {
            return Err("the user's name does not match its key");
        }
        self.auth.user_count += 1;
        if self.auth.users.len() < MAX_LISTED {
            let roles = roles.iter().map(|role| name_text(role)).collect();
            let name = name_text(&name);
            self.auth.users.push(User { name, roles, password });
        }
        Ok(())
    }

    fn add_role(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let mut name = Vec::new();
        protobuf::parse_message(value, |field| {
            if let Field::Chunk { number: 1, bytes } = field {
                name.extend_from_slice(bytes);
            }
        })
        .map_err(|_| "the role is not a valid authpb.Role")?;
        if name != key {
            return Err("the role's name does not match its key");
        }
        self.auth.role_count += 1;
        if self.auth.roles.len() < MAX_LISTED {
            self.auth.roles.push(name_text(&name));
        }
        Ok(())
    }

    fn add_lease(&mut self, key: &[u8], value: &[u8]) -> Result<(), &'static str> {
        let mut id = 0;
        protobuf::parse_message(value, |field| {
            if let Field::Varint { number: 1, value } = field {
                id = value;
            }
        })
        .map_err(|_| "the lease is not a valid leasepb.Lease")?;
        if be_u64(key) != Some(id) {
            return Err("the lease's id does not match its key");
        }
        self.leases += 1;
        Ok(())
    }

    fn add_alarm(&mut self, key: &[u8]) -> Result<(), &'static str> {
        let mut member_id = 0;
        let mut kind = 0;
        protobuf::parse_message(key, |field| match field {
            Field::Varint { number: 1, value } => member_id = value,
            Field::Varint { number: 2, value } => kind = value,
            _ => {}
        })
        .map_err(|_| "the alarm is not a valid etcdserverpb.AlarmMember")?;
        let kind = match kind {
            1 => "NOSPACE",
            2 => "CORRUPT",
            _ => return Err("the alarm has an unknown type"),
        };
        if self.alarms.len() < MAX_LISTED {
            self.alarms.push(StoredAlarm { member_id, kind });
        }
        Ok(())
    }
}

impl RaftMeta {
    pub(crate) fn set_conf_state(&mut self, value: &[u8]) -> Option<()> {
        #[derive(Deserialize)]
        struct ConfStateJson {
            #[serde(default)]
            voters: Option<Vec<u64>>,
            #[serde(default)]
            learners: Option<Vec<u64>>,
        }
        let state: ConfStateJson = serde_json::from_slice(value).ok()?;
        self.voters = state.voters.unwrap_or_default();
        self.learners = state.learners.unwrap_or_default();
        Some(())
    }
}

/// Returns `None` if there is no value.
fn set<T>(field: &mut Option<T>, value: Option<T>) -> Option<()> {
    *field = value;
    field.as_ref().map(|_| ())
}

/// Member ids are in hex, without padding.
fn parse_member_id(key: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(key).ok()?;
    // `from_str_radix` would accept a sign.
    let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u64::from_str_radix(text, 16).ok())?
}

/// Reads a semantic version: three numbers, and optionally a suffix.
fn parse_version(value: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(value).ok().filter(|text| text.len() <= 64)?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-+".contains(&byte));
    let numbers = text.split(['-', '+']).next()?;
    let numbers: Option<Vec<u64>> = numbers.split('.').map(|part| part.parse().ok()).collect();
    (is_plain && numbers?.len() == 3).then(|| text.to_owned())
}

/// Converts a name, which may be any bytes in etcd, and truncates it to 256 characters.
fn name_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).chars().take(256).collect()
}

fn hex_id<S: Serializer>(id: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{id:x}"))
}

pub(crate) fn hex_ids<S: Serializer>(ids: &[u64], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(ids.iter().map(|id| format!("{id:x}")))
}
