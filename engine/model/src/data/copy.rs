//! One copy of a cluster's data.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::compare::lacks_last_key;
use super::{Comparison, compare};
use crate::facts::DataDirOrigin;
use crate::host::HostName;
use crate::snapshot::KnownBackup;
use crate::stored::{LoggedWrite, StoredDatabase, StoredLog};
use crate::units::time;

/// A backup's time is the control host's, and a receipt's time is that of the member's host.
const CLOCK_SLACK_S: i64 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source<'a> {
    Member(&'a HostName),
    /// All members that follow the leader.
    Cluster,
    Backup(&'a KnownBackup),
    /// The file that a run restores.
    Snapshot,
    #[default]
    Nothing,
}

impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(host) => write!(f, "`{host}`"),
            Self::Cluster => f.write_str("the cluster"),
            Self::Backup(backup) => write!(f, "the backup {}", backup.id),
            Self::Snapshot => f.write_str("the snapshot"),
            Self::Nothing => f.write_str("an empty cluster"),
        }
    }
}

/// The database that a member's log is applied to, if its own can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "of", rename_all = "kebab-case")]
pub enum ReplayBase {
    /// The one on another member's disk.
    Member { host: HostName },
    /// A file on the control host.
    Backup { path: String },
    /// An empty one: the log begins with the cluster.
    Nothing,
}

impl fmt::Display for ReplayBase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member { host } => write!(f, "the database of {host}"),
            Self::Backup { path } => f.write_str(path),
            Self::Nothing => f.write_str("an empty database"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataCopy<'a> {
    pub source: Source<'a>,
    /// Zero if it is unknown.
    pub cluster_id: u64,
    pub member_id: Option<u64>,
    pub database: StoredDatabase,
    /// Set if the database isn't the member's own.
    pub base: Option<ReplayBase>,
    pub log: Option<&'a StoredLog>,
    /// Entries that are only in its log.
    pub pending: u64,
    /// The writes of clients among those entries.
    pub pending_writes: &'a [LoggedWrite],
    /// The member answers.
    pub is_serving: bool,
    /// The member also has a leader, so clients can write.
    pub is_working: bool,
    /// The cluster doesn't list its host as a member.
    pub is_unlisted: bool,
    /// When it was saved or last changed, in seconds since the epoch. A backup's name has its time.
    pub time_s: Option<i64>,
    /// The restore that created its cluster, and when that was.
    pub restored: Option<(&'a DataDirOrigin, Option<i64>)>,
}

impl<'a> DataCopy<'a> {
    pub fn of_backup(backup: &'a KnownBackup) -> Self {
        let by_manifest = || StoredDatabase {
            revision: backup.revision,
            ..StoredDatabase::default()
        };
        Self {
            source: Source::Backup(backup),
            cluster_id: backup.cluster_id,
            database: backup.database.clone().unwrap_or_else(by_manifest),
            ..Self::default()
        }
    }

    pub const fn host(&self) -> Option<&'a HostName> {
        match self.source {
            Source::Member(host) => Some(host),
            _ => None,
        }
    }

    /// The Raft index of its last entry.
    pub const fn index(&self) -> u64 {
        self.database.applied_index + self.pending
    }

    /// That entry's term.
    pub(super) fn term(&self) -> Option<u64> {
        let log = self.log.filter(|log| log.last_index == self.index());
        log.map(|log| log.last_term).or(self.database.term)
    }

    pub fn is_blank(&self) -> bool {
        self.database.is_blank() && self.pending_writes.is_empty()
    }

    /// Whether both may be of one history. Ids can only show that they aren't.
    pub fn is_related(&self, other: &Self) -> bool {
        if self.is_twin_of(other) {
            return false;
        }
        if self.cluster_id != 0 && other.cluster_id != 0 {
            return self.cluster_id == other.cluster_id;
        }
        let (own, others) = (&self.database.member_ids, &other.database.member_ids);
        own.is_empty() || others.is_empty() || others.iter().any(|id| own.contains(id))
    }

    /// Whether two hosts each have a cluster of one, with the same member id.
    pub fn is_twin_of(&self, other: &Self) -> bool {
        let is_single = |copy: &Self| {
            copy.member_id
                .is_some_and(|id| copy.database.member_ids == [id])
        };
        let are_two = self.host().zip(other.host()).is_some_and(|(a, b)| a != b);
        are_two && self.member_id == other.member_id && is_single(self) && is_single(other)
    }

    /// The same, without the writes that may never have been confirmed.
    pub(super) fn confirmed(mut self) -> Self {
        let commit = self.log.map_or(0, |log| log.commit_index);
        let count = self.pending_writes.partition_point(|w| w.index <= commit);
        self.pending_writes = &self.pending_writes[..count];
        self
    }

    /// Whether `other` is left over from before the restore that created this copy's cluster. The
    /// operator gave up its writes with that restore.
    pub fn supersedes(&self, other: &Self) -> bool {
        if other.is_working || self.is_related(other) {
            return false;
        }
        let last_write = other.log.and_then(|log| log.writes.last());
        match (self.source, other.source, self.restored) {
            (Source::Backup(own), Source::Backup(theirs), _) => {
                own.was_restored && own.position > theirs.position
            }
            (_, Source::Backup(backup), Some((_, at_s))) => {
                at_s.is_none_or(|at_s| backup.taken_s <= Some(at_s + CLOCK_SLACK_S))
            }
            // A cluster of one isn't the minority that a restore has left behind.
            _ if other.database.member_ids.len() == 1 => false,
            // The restore included this host, but never saw this data, so no one has given it up.
            _ if !other.is_unlisted && lacks_last_key(self, other) => false,
            (_, _, Some((_, at_s))) => match last_write.zip(at_s) {
                Some((write, at_s)) => write.was_started_by(at_s + 1),
                None => other.database.revision <= self.database.revision,
            },
            (_, _, None) => false,
        }
    }

    /// Whether `other` can go without a question if this copy stays.
    pub fn replaces(&self, other: &Self) -> bool {
        self.supersedes(other) || compare(self, other) == Comparison::Contains
    }

    /// As in "it is at ...".
    pub fn position(&self) -> String {
        let revision = self.database.revision;
        match self.pending_writes.len() {
            0 => format!("revision {revision}"),
            1 => format!("revision {revision}, with 1 more write in its log"),
            n => format!("revision {revision}, with {n} more writes in its log"),
        }
    }

    /// The position, and its time if that is known.
    pub fn dated_position(&self) -> String {
        match self.time_s {
            Some(at_s) => format!("{} (as of {})", self.position(), time(at_s)),
            None => self.position(),
        }
    }
}
