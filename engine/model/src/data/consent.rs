//! What the operator gave up with a restore: the copies that its plan named, each up to a write.
//! The restore leaves this record on its hosts, so that no later run asks about them again.
//!
//! Declaring a host dead only gives up the writes that it had before the restore. One missing host
//! of three can't have accepted writes alone, so `repair` adds it back when it returns. Two may
//! have kept running as a cluster, so their later writes need a new decision.

use serde::{Deserialize, Serialize};

use super::{DataCopy, Mark, Source, Stake, found};
use crate::facts::DataDirOrigin;
use crate::guard::listed_member;
use crate::host::HostName;
use crate::quorum::quorum;
use crate::snapshot::KnownBackup;
use crate::view::View;

/// A backup's time is the control host's, and a receipt's time is that of the member's host.
const CLOCK_SLACK_S: i64 = 2;

/// The copies that the plan of a restore named.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GivenUp {
    pub members: Vec<NamedMember>,
    /// The hosts that didn't answer. Their writes until the restore were given up.
    pub absent: Vec<HostName>,
    pub backups: Vec<NamedBackup>,
}

/// A member's data, as the plan saw it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamedMember {
    pub host: HostName,
    /// In hex without padding.
    pub cluster_id: String,
    /// The highest revision that its log can lead to. None if it took writes until it was stopped.
    pub revision: Option<i64>,
    /// The term and the index of the last write in its log.
    pub entry: Option<[u64; 2]>,
    pub until: Mark,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NamedBackup {
    pub id: String,
    /// In hex without padding.
    pub cluster_id: String,
    pub revision: i64,
}

impl NamedMember {
    fn from_copy(copy: &DataCopy<'_>) -> Option<Self> {
        Some(Self {
            host: copy.disk_host()?.clone(),
            cluster_id: hex(copy.cluster_id),
            revision: (!copy.is_working).then(|| copy.highest_revision()),
            entry: last_entry(copy),
            until: Mark::from_copy(copy),
        })
    }
}

impl GivenUp {
    pub fn from_stake(stake: &Stake, view: &View) -> Self {
        let member = |host: &HostName| {
            let mut copy = view.held_data(host).filter(|copy| !copy.is_blank())?;
            if let Some(database) = view.replica_database.as_ref().filter(|_| view.is_replica(host))
            {
                copy.database.clone_from(database);
            }
            NamedMember::from_copy(&copy)
        };
        let found: Vec<_> = found::of_cluster(view).collect();
        // The last snapshot of a series stands for the others, which keeps the receipt small.
        let is_earlier_file = |copy: &DataCopy<'_>| {
            copy.directory().is_none()
                && found.iter().any(|later| {
                    later.database.revision > copy.database.revision && later.replaces(copy)
                })
        };
        let found =
            found.iter().filter(|copy| !is_earlier_file(copy)).filter_map(NamedMember::from_copy);
        let backup = |backup: &KnownBackup| NamedBackup {
            id: backup.id.clone(),
            cluster_id: hex(backup.cluster_id),
            revision: backup.revision,
        };
        let is_absent =
            |host: &&HostName| !stake.hosts.contains(host) && view.facts(host).is_none();
        Self {
            members: stake.hosts.iter().filter_map(member).chain(found).collect(),
            absent: view.specs.keys().filter(is_absent).cloned().collect(),
            backups: view.backups.iter().map(backup).collect(),
        }
    }

    /// Whether the plan named this backup, a later one of its history, or the member that it was
    /// taken of after the plan.
    fn has_backup(&self, backup: &KnownBackup, is_before_restore: bool) -> bool {
        let cluster_id = hex(backup.cluster_id);
        // Ids begin with the time.
        let mut later = self.backups.iter().filter(|named| named.id >= backup.id).peekable();
        if later.peek().is_some() {
            return later
                .any(|named| named.cluster_id == cluster_id && named.revision >= backup.revision);
        }
        let mut members = self.members.iter().filter(|named| named.cluster_id == cluster_id);
        members
            .any(|named| named.revision.map_or(is_before_restore, |last| backup.revision <= last))
    }

    /// Whether the copy ends no later than a copy of its cluster that the plan saw. All of its writes
    /// are then older than the restore.
    fn has_seen_end_of(&self, copy: &DataCopy<'_>) -> bool {
        let cluster_id = hex(copy.cluster_id);
        let own = last_entry(copy);
        let members = self.members.iter().filter(|named| named.cluster_id == cluster_id);
        let mut entries = members.filter_map(|named| named.entry.zip(own));
        let mut backups = self.backups.iter().filter(|named| named.cluster_id == cluster_id);
        entries.any(|(seen, own)| own[0] <= seen[0] && own[1] <= seen[1])
            || copy.pending_writes.is_empty()
                && backups.any(|named| copy.database.revision <= named.revision)
    }
}

fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn last_entry(copy: &DataCopy<'_>) -> Option<[u64; 2]> {
    let log = copy.log.filter(|log| log.last_index >= copy.database.applied_index)?;
    log.writes.last().map(|write| [write.term, write.index])
}

/// The restore that created a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore<'a> {
    pub receipt: &'a DataDirOrigin,
    /// Seconds since the epoch.
    at_s: Option<i64>,
    /// The hosts that it left out.
    absent: Vec<&'a HostName>,
    /// How many hosts the inventory has.
    hosts: usize,
}

impl<'a> Restore<'a> {
    pub(super) fn new(receipt: &'a DataDirOrigin, at_s: Option<i64>, view: &'a View) -> Self {
        let is_unlisted = |host: &&HostName| {
            view.cluster.membership().is_some() && listed_member(host, view).is_none()
        };
        let absent = match &receipt.given_up {
            Some(record) => record.absent.iter().collect(),
            // Earlier releases left no record, but the hosts that they left out aren't members.
            None => view.specs.keys().filter(is_unlisted).collect(),
        };
        Self { receipt, at_s, absent, hosts: view.specs.len() }
    }

    /// Whether the operator accepted the loss of this copy's writes.
    pub(super) fn gave_up(&self, copy: &DataCopy<'_>) -> bool {
        let record = self.receipt.given_up.as_ref();
        if let Source::Backup(backup) = copy.source {
            let is_before =
                self.at_s.is_none_or(|at_s| backup.taken_s <= Some(at_s + CLOCK_SLACK_S));
            return record.map_or(is_before, |record| record.has_backup(backup, is_before));
        }
        let mut members = record.into_iter().flat_map(|record| &record.members);
        let was_absent = copy.host().is_some_and(|host| self.absent.contains(&host));
        members.any(|named| named.until.is_end_of(copy))
            || was_absent && self.has_no_later_write(copy)
    }

    /// Hosts that were only cut off can go on as a cluster, if they are a majority.
    fn has_no_later_write(&self, copy: &DataCopy<'_>) -> bool {
        let last = copy.log.and_then(|log| log.writes.last()).zip(self.at_s);
        if last.is_some_and(|(write, at_s)| !write.was_started_by(at_s + 1)) {
            return false;
        }
        let listed = copy.database.members.iter().filter(|member| !member.is_learner).count();
        let voters = if listed == 0 { self.hosts } else { listed.min(self.hosts) };
        let record = self.receipt.given_up.as_ref();
        self.absent.len() < quorum(voters)
            || record.is_some_and(|record| record.has_seen_end_of(copy))
    }
}
