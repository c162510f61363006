//! What the members have on their disks, and whose data is the newest.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster::Alarm;
use crate::host::HostName;
use crate::view::View;

/// What a person has to do about [`View::contradictions`].
pub const SETTLE_CONTRADICTION: &str = "decide whose data is right; then stop the members whose data is wrong, and move their data away";

/// Whether to read members' disks. A database has to be copied to this machine for that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskReading {
    #[default]
    None,
    /// Only data directories up to [`DiskReading::QUICK_BYTES`].
    Quick,
    All,
}

impl DiskReading {
    /// etcd reserves 128 MB for its log from the start.
    pub const QUICK_BYTES: u64 = 320 << 20;
}

/// A member's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredData {
    /// None if there is none, or if it wasn't needed; an error if it is damaged.
    pub database: Option<Result<StoredDatabase, String>>,
    pub log: Option<StoredLog>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredDatabase {
    pub revision: i64,
    /// The Raft index of the last entry that is in it.
    pub applied_index: u64,
    /// That entry's term, in etcd 3.5 and later.
    pub term: Option<u64>,
    pub size: u64,
    pub member_ids: Vec<u64>,
    pub alarms: Vec<Alarm>,
    /// -1 if there is none.
    pub compact_revision: i64,
    /// HashKV by revision, for [`View::revisions_to_compare`].
    pub hashes: BTreeMap<i64, u32>,
}

impl StoredDatabase {
    /// Whether both are of one cluster, as far as that is known.
    fn is_related(&self, other: &Self) -> bool {
        let (own, others) = (&self.member_ids, &other.member_ids);
        own.is_empty() || others.is_empty() || others.iter().any(|id| own.contains(id))
    }

    /// The last revision that both have, if their hashes can be compared at all.
    fn common_revision(&self, other: &Self) -> Option<i64> {
        let is_comparable =
            self.is_related(other) && self.compact_revision == other.compact_revision;
        is_comparable.then(|| self.revision.min(other.revision))
    }
}

/// The sound part of a write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredLog {
    /// Zero if the damage comes first.
    pub cluster_id: u64,
    pub last_index: u64,
    pub last_term: u64,
    /// etcd can't apply the entries up to this index anymore.
    pub snapshot_index: u64,
    pub damage: Option<String>,
}

impl StoredLog {
    /// How many entries etcd can add to a database from this log.
    pub fn entries_after(&self, database: &StoredDatabase) -> u64 {
        let continues =
            self.snapshot_index <= database.applied_index && Some(self.last_term) >= database.term;
        let later = self.last_index.saturating_sub(database.applied_index);
        if continues { later } else { 0 }
    }
}

/// The data that can be taken from a member, through its API or from its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsableData<'a> {
    pub host: &'a HostName,
    pub is_serving: bool,
    pub database: StoredDatabase,
    /// Entries that are only in its log. Each adds at most one revision.
    pub pending: u64,
    pub log: Option<&'a StoredLog>,
}

/// Greater for newer data: the revision that its cluster has reached, the term and index of its last
/// entry, and its own revision. In Raft, the log that is greatest by term and index has every
/// committed entry that any of the others has.
pub type Recency = (i64, u64, u64, i64);

impl UsableData<'_> {
    fn term(&self) -> Option<u64> {
        let log = self.log.filter(|log| log.last_index == self.index());
        log.map(|log| log.last_term).or(self.database.term)
    }

    pub const fn index(&self) -> u64 {
        self.database.applied_index + self.pending
    }

    pub fn log_damage(&self) -> Option<&str> {
        self.log?.damage.as_deref()
    }

    /// As in "it is at ...".
    pub fn position(&self) -> String {
        let revision = self.database.revision;
        match self.pending {
            0 => format!("revision {revision}"),
            1 => format!("revision {revision}, with 1 more entry in its log"),
            n => format!("revision {revision}, with {n} more entries in its log"),
        }
    }
}

impl View {
    /// What was read from a member's disk.
    pub fn stored_data(&self, host: &HostName) -> Option<&StoredData> {
        self.stored.get(host)?.as_ref().ok()
    }

    pub fn usable_data<'a>(&'a self, host: &'a HostName) -> Option<UsableData<'a>> {
        let stored = self.stored_data(host);
        let status = self.cluster.status(host);
        let database = match status {
            Some(status) => StoredDatabase {
                revision: status.revision,
                applied_index: status.raft_applied_index,
                term: None,
                size: status.db_size.unsigned_abs(),
                member_ids: status.members.iter().flatten().map(|m| m.id).collect(),
                alarms: status.alarms.clone(),
                ..StoredDatabase::default()
            },
            None => stored?.database.clone()?.ok()?,
        };
        let log = stored.and_then(|stored| stored.log.as_ref());
        Some(UsableData {
            host,
            is_serving: status.is_some(),
            pending: log.map_or(0, |log| log.entries_after(&database)),
            database,
            log,
        })
    }

    /// The usable data of these hosts, the newest first. If equal, one that answers, or one with a
    /// sound log, or the first.
    pub fn newest_data<'a>(
        &'a self,
        hosts: impl IntoIterator<Item = &'a HostName>,
    ) -> Vec<(Recency, UsableData<'a>)> {
        let all = hosts.into_iter().filter_map(|host| self.usable_data(host));
        let all: Vec<_> = all.collect();
        let recency = |data: &UsableData<'_>| {
            // Terms and indexes start anew after a restore, so they only compare within a cluster.
            let related = all
                .iter()
                .filter(|other| other.database.is_related(&data.database));
            let revision = related.clone().map(|other| other.database.revision).max();
            // What was applied is committed, so no later term has replaced it.
            let term = data.term().or(related.filter_map(UsableData::term).max());
            let (revision, term) = (revision.unwrap_or(0), term.unwrap_or(0));
            (revision, term, data.index(), data.database.revision)
        };
        let mut ranked: Vec<_> = all.iter().map(|d| (recency(d), d.clone())).collect();
        ranked.sort_by_key(|(recency, data)| {
            std::cmp::Reverse((*recency, data.is_serving, data.log_damage().is_none()))
        });
        ranked
    }

    fn sound_databases(&self) -> impl Iterator<Item = (&HostName, &StoredDatabase)> {
        self.stored.keys().filter_map(|host| {
            Some((
                host,
                self.stored_data(host)?.database.as_ref()?.as_ref().ok()?,
            ))
        })
    }

    /// The revisions at which a host's database has to be hashed to compare it with the others.
    pub fn revisions_to_compare(&self, host: &HostName) -> BTreeSet<i64> {
        self.comparisons(host)
            .map(|(_, revision, ..)| revision)
            .collect()
    }

    /// The other hosts, each with a revision and both hashes at it.
    fn comparisons(
        &self,
        host: &HostName,
    ) -> impl Iterator<Item = (&HostName, i64, Option<(&u32, &u32)>)> {
        let own = self.sound_databases().find(|(other, _)| *other == host);
        self.sound_databases().filter_map(move |(other, theirs)| {
            let (_, own) = own.filter(|_| other != host)?;
            let revision = own.common_revision(theirs)?;
            Some((
                other,
                revision,
                own.hashes.get(&revision).zip(theirs.hashes.get(&revision)),
            ))
        })
    }

    /// How the databases on other disks contradict this host's. Without quorum, etcd doesn't notice.
    pub fn contradictions(&self, host: &HostName) -> Vec<String> {
        let each = self.comparisons(host).filter_map(|(other, revision, hashes)| {
            let (own, theirs) = hashes.filter(|(own, theirs)| own != theirs)?;
            Some(format!("at revision {revision}, the keys of `{host}` have the hash {own:08x}, and those of `{other}` {theirs:08x}"))
        });
        each.collect()
    }

    /// The other hosts with a sound database that couldn't be compared with this host's.
    pub fn uncompared(&self, host: &HostName) -> Vec<&HostName> {
        let is_compared = |other| {
            let mut comparisons = self.comparisons(host);
            comparisons.any(|(with, _, hashes)| with == other && hashes.is_some())
        };
        let hosts = self.sound_databases().map(|(other, _)| other);
        hosts
            .filter(|other| *other != host && !is_compared(*other))
            .collect()
    }

    /// The hosts whose disks have to be read to know whose data is the newest, or why a member
    /// doesn't answer.
    pub fn disks_to_read(&self, reading: DiskReading) -> Vec<&HostName> {
        let has_quorum = self.quorum().holds();
        let is_wanted = |host: &&HostName| {
            let (spec, facts) = (&self.specs[*host], self.hosts.get(*host));
            let dirs = facts.and_then(|facts| facts.as_ref().ok());
            let dir = dirs.and_then(|facts| facts.data_dirs.get(&spec.data_dir));
            let is_worth_it = dir.is_some_and(|dir| match reading {
                DiskReading::None => false,
                DiskReading::Quick => dir.has_member && dir.bytes <= DiskReading::QUICK_BYTES,
                DiskReading::All => dir.has_member,
            });
            is_worth_it && (!has_quorum || self.cluster.status(host).is_none())
        };
        self.specs.keys().filter(is_wanted).collect()
    }
}
