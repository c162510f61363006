//! What was read from databases and write-ahead logs. [`crate::data`] compares it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cluster::{Alarm, Member};
use crate::data::{Salvaged, StoredUsers};
use crate::keys::KeyName;

/// runbook's own test writes have keys that start with this. They are no one's data.
pub const PROBE_PREFIX: &str = "runbook/probe";

/// How much to read from the disks of members that don't work as part of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskReading {
    #[default]
    None,
    Headers,
    /// Whole databases up to [`DiskReading::SMALL_DATABASE_BYTES`], and the headers of larger ones.
    Quick,
    All,
}

impl DiskReading {
    /// The most that is worth reading unless a recovery depends on it. As the size of a directory, it
    /// includes the 128 MB that etcd reserves for its WAL from the start.
    pub const QUICK_BYTES: u64 = 320 << 20;
    /// A database of this size crosses a slow link in about a second, because it is compressed.
    pub const SMALL_DATABASE_BYTES: u64 = 32 << 20;
}

/// What to read from one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskQuery {
    /// A few pages of the database, and the end of the log.
    Header,
    /// The same pages, without the log.
    DatabaseHeader,
    /// The database, which is copied to this machine and verified, and as much of the WAL as
    /// [`StoredLog::suffices_for`] that database.
    Whole,
    /// All files of the WAL, without the database.
    Log,
    /// Only the part of the log that has the entries between these indexes.
    Entries(u64, u64),
}

/// A member's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredData {
    /// None if there is no database; an error if it is damaged.
    pub database: Option<Result<StoredDatabase, String>>,
    /// What a damaged database still shows.
    pub remains: Option<StoredDatabase>,
    /// None unless the cluster may need what a damaged database has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salvaged: Option<Result<Salvaged, String>>,
    pub log: Option<StoredLog>,
    /// The member list that etcd would start with. Empty if the disk doesn't show it.
    pub members: Vec<Member>,
    /// Only a part was read, so there may be damage that wasn't seen.
    pub is_partial: bool,
    /// When the database file last changed, in seconds since the epoch.
    pub changed_s: Option<i64>,
}

impl StoredData {
    /// Whether the WAL ends cleanly, and not before the database does.
    pub fn has_whole_log(&self) -> bool {
        let database = self.sound_database().or(self.remains.as_ref());
        let applied = database.map_or(0, |database| database.applied_index);
        self.log.as_ref().is_some_and(|log| {
            log.damage.is_none() && !log.has_unclean_end && log.last_index >= applied
        })
    }

    pub fn sound_database(&self) -> Option<&StoredDatabase> {
        self.database.as_ref()?.as_ref().ok()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDatabase {
    pub revision: i64,
    /// The Raft index of the last entry that is in it. etcd 3.4 only stores it with a write.
    pub applied_index: u64,
    /// That entry's term, in etcd 3.5 and later.
    pub term: Option<u64>,
    pub size: u64,
    /// The oldest minor version of etcd that can read it, such as `3.6`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_version: Option<String>,
    /// The live keys, if it was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// Including former members.
    pub member_ids: Vec<u64>,
    /// etcd 3.4 may also list former members here.
    pub members: Vec<Member>,
    /// The voters whose promotion the file's member list lacks. `members` has them as voters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stale_learners: Vec<u64>,
    /// None if they weren't read.
    pub users: Option<StoredUsers>,
    pub alarms: Vec<Alarm>,
    /// -1 if there is none.
    pub compact_revision: i64,
    /// The last compaction isn't finished, so a member that runs keeps rewriting the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_compacting: bool,
    /// runbook has written the file, so it may lack writes that `applied_index` covers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rewritten: bool,
    /// The last writes of clients, the oldest first. None if they weren't read.
    pub last_writes: Option<Vec<Write>>,
    pub found: Found,
}

impl StoredDatabase {
    /// The database of a cluster that has just been created.
    pub fn blank() -> Self {
        Self {
            revision: 1,
            last_writes: Some(Vec::new()),
            users: Some(StoredUsers { revision: Some(0), ..StoredUsers::default() }),
            ..Self::default()
        }
    }

    pub fn writes(&self) -> &[Write] {
        self.last_writes.as_deref().unwrap_or_default()
    }

    /// The revision of the last write of a client. Test writes may follow it.
    pub fn last_revision(&self) -> i64 {
        let last = self.writes().last().and_then(|write| write.revision);
        last.unwrap_or(self.revision)
    }

    pub fn has_users(&self) -> bool {
        self.users.as_ref().is_some_and(|users| !users.is_empty())
    }

    /// Whether it is known to have no key that a client wrote.
    pub fn is_blank(&self) -> bool {
        self.revision <= 1 || self.last_writes.as_ref().is_some_and(Vec::is_empty)
    }
}

/// A put or a deletion. The same write at the same revision shows that two copies share a history.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Write {
    /// None for a put in a log, which has no revision yet.
    pub revision: Option<i64>,
    pub key: KeyName,
    /// A checksum of key and value. None for a deletion.
    pub digest: Option<u32>,
}

/// Whether a copy has a write of another copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    Present,
    /// The key was written at that revision, but with another value.
    OtherValue,
    Missing,
    /// The key has a later value, and its history is compacted.
    Overwritten,
    /// The copy has reached that revision, and shows nothing for or against the write.
    Possible,
}

impl Write {
    /// Judges by the revision and digest of the key in another copy. `is_exact` says that the key
    /// was read at this write's revision. After a compaction, only a later state can be read.
    pub fn presence(&self, key: Option<(i64, u32)>, is_exact: bool) -> Presence {
        let Some((revision, digest)) = key else {
            return match is_exact && self.digest.is_some() {
                true => Presence::Missing,
                false => Presence::Possible,
            };
        };
        match (self.revision, Some(digest) == self.digest) {
            (None, true) => Presence::Present,
            (Some(own), true) if revision == own => Presence::Present,
            (Some(own), false) if revision == own => Presence::OtherValue,
            (Some(own), _) if revision < own => Presence::Missing,
            _ => Presence::Overwritten,
        }
    }
}

/// What to look for in one copy, in order to compare it with the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Search {
    pub writes: Vec<Write>,
    /// The revisions at which to compute HashKV.
    pub hashes: Vec<i64>,
}

/// The answer to a [`Search`]. Whatever couldn't be read is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    #[serde(serialize_with = "map_as_list", deserialize_with = "from_list")]
    pub writes: BTreeMap<Write, Presence>,
    pub hashes: BTreeMap<i64, u32>,
}

/// The sound part of a write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredLog {
    /// Zero if the damage comes first.
    pub cluster_id: u64,
    pub member_id: u64,
    /// It has all entries after this index.
    pub base_index: u64,
    pub last_index: u64,
    pub last_term: u64,
    /// Entries up to this index were confirmed. Later ones may have been.
    pub commit_index: u64,
    /// etcd doesn't start with a database that is older than this index.
    pub snapshot_index: u64,
    /// Each term, by the index of its first entry.
    pub terms: BTreeMap<u64, u64>,
    /// The entries that clients wrote, in order.
    #[serde(serialize_with = "slice_as_list", deserialize_with = "from_list")]
    pub writes: Arc<[LoggedWrite]>,
    /// The index and the [`Write::digest`] of each put, including conditional ones.
    #[serde(serialize_with = "slice_as_list", deserialize_with = "from_list")]
    pub puts: Arc<[(u64, u32)]>,
    /// The last write and the last confirmed write by index, if they are puts that occur only once.
    pub last_puts: BTreeMap<u64, Write>,
    pub damage: Option<String>,
    /// It ends as after a power cut, or a zeroed block hides its later entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unclean_end: bool,
    /// The first index in the older files that [`DiskQuery::Whole`] has left on the host.
    #[serde(skip)]
    pub unread_from: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedWrite {
    pub index: u64,
    pub term: u64,
    /// etcd's id of the request, which no other entry of any history has.
    pub request: u64,
}

impl LoggedWrite {
    /// Whether the member that took the request had started by then. The middle 40 bits of a
    /// request's id count on from the time of that start, in milliseconds.
    pub(crate) fn was_started_by(self, time_s: i64) -> bool {
        let time_ms = time_s.unsigned_abs().saturating_mul(1_000);
        time_ms.wrapping_sub(self.request >> 8) & (1 << 39) == 0
    }
}

impl StoredLog {
    pub fn writes_after(&self, index: u64) -> &[LoggedWrite] {
        &self.writes[self.writes.partition_point(|write| write.index <= index)..]
    }

    /// The last write that the database has applied, if this log continues that database.
    pub(crate) fn last_applied(&self, database: &StoredDatabase) -> Option<LoggedWrite> {
        let applied = self.writes.len() - self.writes_after(database.applied_index).len();
        self.writes[..applied].last().copied().filter(|_| self.continues(database))
    }

    /// Whether the log has the database's last put where the database ends, and nowhere else.
    pub(crate) fn leads_through(&self, database: &StoredDatabase) -> bool {
        let last = database.writes().last().and_then(|write| write.digest);
        let puts = self.puts.iter().filter(|(_, digest)| Some(*digest) == last);
        let entry = self.last_applied(database);
        entry.is_some_and(|entry| puts.map(|(index, _)| *index).eq([entry.index]))
    }

    /// None if the log doesn't cover the entry's index.
    pub fn has(&self, write: LoggedWrite) -> Option<bool> {
        let is_covered = self.base_index < write.index && write.index <= self.last_index;
        is_covered.then(|| self.writes_after(write.index - 1).first() == Some(&write))
    }

    /// Whether the database is, or was, one of this member's cluster.
    pub(crate) fn is_of(&self, database: &StoredDatabase) -> bool {
        let ids = &database.member_ids;
        // A restore writes entries of term 1. On etcd 3.4, only a start adds the new ids.
        self.member_id == 0
            || self.last_term <= 1
            || ids.is_empty()
            || ids.contains(&self.member_id)
    }

    /// Whether the database is a state that this log leads through, so that its later entries can
    /// be applied to that database.
    pub fn continues(&self, database: &StoredDatabase) -> bool {
        let index = database.applied_index;
        let term = self.terms.range(..=index).next_back();
        let terms = term.zip(database.term.filter(|_| index > self.base_index));
        (self.base_index..=self.last_index).contains(&index)
            && terms.is_none_or(|((_, own), theirs)| *own == theirs || theirs == 0)
            && self.is_of(database)
            && self.explains_last_put(database)
    }

    /// Whether older files could show nothing more about the member's own database. etcd reads its WAL
    /// from the last Raft snapshot on, so damage before that doesn't count.
    pub fn suffices_for(&self, database: &StoredDatabase) -> bool {
        // etcd 3.4 doesn't keep the member list in its database up to date. A complete WAL has it.
        let lists_members = self.unread_from == Some(0) && database.term.is_none();
        self.damage.is_none()
            && self.snapshot_index > self.base_index
            && self.vouches_for(database)
            && !lists_members
    }

    /// Like [`Self::continues`], which also holds without evidence if the database's last put is older
    /// than the part that was read.
    pub fn vouches_for(&self, database: &StoredDatabase) -> bool {
        let mut writes = database.writes().iter().rev();
        let last = writes.find_map(|write| write.digest);
        let is_last =
            |&(index, digest): &(u64, u32)| index <= database.applied_index && Some(digest) == last;
        self.continues(database) && self.puts.iter().any(is_last)
    }

    /// Whether it can be replayed onto a database that isn't its member's own.
    pub fn can_replay_onto(&self, database: &StoredDatabase) -> bool {
        self.continues(database) && !database.is_rewritten && !self.repeats(database)
    }

    /// Whether the database's last put first occurs after the database's index. That index is then
    /// one of another log, as in a snapshot that an earlier recovery has saved.
    fn repeats(&self, database: &StoredDatabase) -> bool {
        let last = database.writes().iter().rev().find_map(|write| write.digest);
        let first = self.puts.iter().find(|(_, digest)| Some(*digest) == last);
        first.is_some_and(|(index, _)| *index > database.applied_index)
    }

    /// Ids, terms and indexes all repeat after a restore or a loss of data, but writes don't.
    fn explains_last_put(&self, database: &StoredDatabase) -> bool {
        // Only a cluster that started empty has a log from entry 1 on, and it has every put.
        let is_complete = self.base_index == 0;
        let puts = self.puts.iter();
        let mut applied = puts.take_while(|(index, _)| *index <= database.applied_index);
        if applied.clone().next().is_none() {
            // The database's writes must be older than the log.
            return !is_complete || database.writes().is_empty();
        }
        // After a compaction, the last put that is left may be older than the log, too.
        let writes = database.writes().iter().rev();
        writes
            .filter(|write| is_complete || write.revision > Some(database.compact_revision))
            .find_map(|write| write.digest)
            .is_none_or(|digest| applied.any(|(_, logged)| *logged == digest))
    }
}

/// The keys of a JSON object can only be strings.
fn map_as_list<S: Serializer>(map: &BTreeMap<Write, Presence>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(map)
}

fn slice_as_list<S: Serializer>(items: &[impl Serialize], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(items)
}

fn from_list<'de, D, T, C>(from: D) -> Result<C, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
    C: FromIterator<T>,
{
    Ok(Vec::deserialize(from)?.into_iter().collect())
}
