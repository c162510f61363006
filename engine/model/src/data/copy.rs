//! One copy of a cluster's data.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{
    ComparedCopies, Comparison, CopyId, Donors, KeyEvidence, PathOnHost, Restore, compare,
};
use crate::facts::DataDirOrigin;
use crate::host::HostName;
use crate::snapshot::KnownBackup;
use crate::stored::{LoggedWrite, StoredDatabase, StoredLog};
use crate::units::time;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source<'a> {
    Member(&'a HostName),
    /// A copy of a member's data directory that a person has made.
    Directory(&'a HostName, &'a str),
    /// A snapshot that was found on a host.
    File(&'a HostName, &'a str),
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
            Self::Directory(host, path) | Self::File(host, path) => write!(f, "{host}:{path}"),
            Self::Cluster => f.write_str("the cluster"),
            Self::Backup(backup) => write!(f, "the backup {}", backup.id),
            Self::Snapshot => f.write_str("the snapshot"),
            Self::Nothing => f.write_str("an empty cluster"),
        }
    }
}

/// The database that a member's log is applied to, if its own can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "of", rename_all = "kebab-case")]
pub enum ReplayBase {
    /// The one on another member's disk.
    Member { host: HostName },
    /// A file on the control host.
    Backup { path: String },
    /// An empty one: the log begins with the cluster.
    Nothing,
    /// What can be saved of the member's damaged one.
    Salvage {
        donors: Donors,
        /// The run fails if it loses anything else.
        losses: Vec<String>,
    },
}

impl fmt::Display for ReplayBase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member { host } => write!(f, "the database of {host}"),
            Self::Backup { path } => f.write_str(path),
            Self::Nothing => f.write_str("an empty database"),
            Self::Salvage { donors, .. } => {
                f.write_str("its salvaged database")?;
                let backups = donors.backups.iter().map(String::as_str);
                let names: Vec<_> =
                    donors.members.iter().map(HostName::as_str).chain(backups).collect();
                if names.is_empty() {
                    return Ok(());
                }
                write!(f, " (filled in from {})", names.join(", "))
            }
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataCopy<'a> {
    pub source: Source<'a>,
    /// None if its database can't be read as a whole.
    pub id: Option<CopyId>,
    /// The comparisons of all keys that were made.
    pub compared: Option<&'a ComparedCopies>,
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
    /// The member works, and it is unknown where it was after the other copies had been read.
    pub is_outdated: bool,
    /// When it was saved or last changed, in seconds since the epoch. A backup's name has its time.
    pub time_s: Option<i64>,
    /// The restore that created its cluster.
    pub restored: Option<Restore<'a>>,
}

impl<'a> DataCopy<'a> {
    pub fn of_backup(backup: &'a KnownBackup) -> Self {
        let by_manifest =
            || StoredDatabase { revision: backup.revision, ..StoredDatabase::default() };
        Self {
            source: Source::Backup(backup),
            id: backup.database.as_ref().map(|_| CopyId::File(backup.path.clone())),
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

    /// The host that has the copy, in its data directory or elsewhere.
    pub const fn disk_host(&self) -> Option<&'a HostName> {
        if let Source::Directory(host, _) | Source::File(host, _) = self.source {
            Some(host)
        } else {
            self.host()
        }
    }

    pub fn directory(&self) -> Option<PathOnHost> {
        let Source::Directory(host, path) = self.source else {
            return None;
        };
        Some((host.clone(), path.to_owned()))
    }

    pub fn receipt(&self) -> Option<&'a DataDirOrigin> {
        self.restored.as_ref().map(|restore| restore.receipt)
    }

    /// What its keys show of an earlier copy, if they were compared.
    pub(super) fn evidence_of(&self, earlier: &Self) -> Option<&'a Result<KeyEvidence, String>> {
        self.compared?.get(&(self.id.clone()?, earlier.id.clone()?))
    }

    /// The revision that its log may lead to: each entry adds at most one.
    pub const fn highest_revision(&self) -> i64 {
        self.database.revision.saturating_add_unsigned(self.pending)
    }

    /// Whether its log has nothing more to apply, except the empty entry with which a term begins.
    pub fn has_applied_all(&self) -> bool {
        let applied = self.database.applied_index;
        self.pending == 0
            || self.log.is_some_and(|log| {
                log.base_index < applied
                    && log.writes_after(applied).is_empty()
                    && log.terms.range(applied + 1..).count() as u64 == self.pending
            })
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
        self.database.is_blank() && !self.database.has_users() && self.pending_writes.is_empty()
    }

    /// Whether both may be of one history. Ids can only show that they aren't.
    pub fn is_related(&self, other: &Self) -> bool {
        if self.is_twin_of(other) {
            return false;
        }
        if self.cluster_id != 0 && other.cluster_id != 0 {
            return self.cluster_id == other.cluster_id;
        }
        let own = &self.database.member_ids;
        let others = &other.database.member_ids;
        own.is_empty() || others.is_empty() || others.iter().any(|id| own.contains(id))
    }

    /// Whether two hosts each have a cluster of one, with the same member id.
    pub fn is_twin_of(&self, other: &Self) -> bool {
        let is_single =
            |copy: &Self| copy.member_id.is_some_and(|id| copy.database.member_ids == [id]);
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

    /// Whether the operator gave `other` up with the restore that created this copy's cluster.
    pub fn supersedes(&self, other: &Self) -> bool {
        if other.is_working || self.is_related(other) {
            return false;
        }
        match (self.source, other.source) {
            (Source::Backup(own), Source::Backup(theirs)) => {
                own.was_restored && own.position > theirs.position
            }
            _ => self.restored.as_ref().is_some_and(|restore| restore.gave_up(other)),
        }
    }

    /// Whether `other` can go without a question if this copy stays.
    pub fn replaces(&self, other: &Self) -> bool {
        !self.needs_consent(other, &compare(self, other))
    }

    pub(super) fn needs_consent(&self, other: &Self, comparison: &Comparison) -> bool {
        let is_unread_backup = matches!(other.source, Source::Backup(_)) && other.id.is_none();
        match comparison {
            Comparison::Contains => false,
            // A working cluster has to be able to replace a member that has been dead for long.
            Comparison::Unproven(_) if self.source == Source::Cluster => false,
            // The backup stays in its store.
            Comparison::Unproven(_) if is_unread_backup => false,
            _ => !self.supersedes(other),
        }
    }

    /// As in "it is at ...".
    pub fn position(&self) -> String {
        let revision = self.database.revision;
        match self.pending_writes.len() {
            0 => format!("revision {revision}"),
            1 => format!("revision {revision}, with 1 more write in its WAL"),
            n => format!("revision {revision}, with {n} more writes in its WAL"),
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
