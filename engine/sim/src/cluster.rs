//! The members of a cluster: their data, connections and quorum, and writes through them.

use std::collections::BTreeSet;

use runbook_model::cluster::Member;
use runbook_model::host::HostName;
use runbook_model::quorum::quorum;

use crate::disk::DataDamage;
use crate::membership::EtcdError;
use crate::model::{Model, RunningEtcd};
pub use crate::store::Store;

/// Cluster id and member id.
pub(crate) type MemberKey = (u64, u64);

/// The content of a member's data directory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberData {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The members as last applied.
    pub members: Vec<Member>,
    pub store: Store,
    /// Members with a NOSPACE alarm.
    pub alarms: BTreeSet<u64>,
    /// Size of the database file in bytes. Only defragmentation makes it smaller.
    pub db_size: u64,
    /// Bytes of live data besides the keys in `store`. A large database then needs no memory.
    pub bulk: u64,
    pub damage: Option<DataDamage>,
}

/// Bytes in use in the database of a new member.
const FRESH_IN_USE: u64 = 16_384;
const PAGE: u64 = 4_096;

impl MemberData {
    /// Bytes of the database file that are in use.
    pub fn in_use(&self) -> u64 {
        FRESH_IN_USE + self.bulk + self.store.bytes().next_multiple_of(PAGE)
    }

    /// Size of the database file in bytes; at least one page is always free.
    pub fn size(&self) -> u64 {
        self.db_size.max(self.in_use() + PAGE)
    }

    /// Its own entry in a member list.
    pub(crate) fn listed<'a>(&self, members: &'a [Member]) -> Option<&'a Member> {
        members.iter().find(|m| m.id == self.member_id)
    }

    /// Whether it is a learner according to its own data.
    pub fn is_learner(&self) -> bool {
        self.listed(&self.members).is_some_and(|m| m.is_learner)
    }

    pub(crate) fn key(&self) -> MemberKey {
        (self.cluster_id, self.member_id)
    }
}

/// The last entry of a member's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPosition {
    pub term: u64,
    pub index: u64,
}

impl Model {
    /// The running etcd process on a host.
    pub(crate) fn running_etcd(&self, host: &HostName) -> Option<&RunningEtcd> {
        let services = &self.hosts.get(host)?.services;
        services.values().filter(|s| s.running).find_map(|s| s.etcd.as_ref())
    }

    /// The data of the running member on a host.
    pub fn running_member(&self, host: &HostName) -> Option<&MemberData> {
        let dir = &self.running_etcd(host)?.data_dir;
        self.hosts.get(host)?.data.get(dir)?.member.as_ref()
    }

    /// Whether a running member's data was restored from a snapshot.
    pub(crate) fn is_restored(&self, host: &HostName) -> bool {
        let Some(host) = self.hosts.get(host) else {
            return false;
        };
        let running = host.services.values().filter(|s| s.running);
        running
            .filter_map(|s| host.data.get(&s.etcd.as_ref()?.data_dir))
            .any(|dir| dir.origin.is_some())
    }

    pub(crate) fn running_member_mut(&mut self, host: &HostName) -> Option<&mut MemberData> {
        let dir = self.running_etcd(host)?.data_dir.clone();
        self.hosts.get_mut(host)?.data.get_mut(&dir)?.member.as_mut()
    }

    /// Hosts of running members of a cluster that can reach each other.
    pub fn connected(&self, cluster_id: u64) -> Vec<HostName> {
        self.hosts
            .iter()
            .filter(|(name, host)| {
                !host.isolated
                    && self.running_member(name).is_some_and(|m| m.cluster_id == cluster_id)
            })
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The last log entry of a member. If nothing is recorded, it has only the entries of the
    /// bootstrap.
    pub(crate) fn log_position(&self, member: &MemberData) -> LogPosition {
        let known = self.raft.get(&member.key()).copied();
        known.unwrap_or(LogPosition { term: 1, index: member.members.len() as u64 })
    }

    /// The most up-to-date of these members: its member list counts. They must be connected with
    /// each other.
    pub(crate) fn newest_of(&self, up: &[HostName]) -> Option<&MemberData> {
        // Prefer the first of equals; max_by_key would take the last.
        let data = up.iter().rev().filter_map(|h| self.running_member(h));
        data.max_by_key(|m| (self.log_position(m), m.store.revision))
    }

    /// Whether the connected members have quorum.
    pub fn has_quorum(&self, cluster_id: u64) -> bool {
        self.is_quorum(&self.connected(cluster_id))
    }

    /// Whether these members, if connected with each other, can commit.
    pub(crate) fn is_quorum(&self, up: &[HostName]) -> bool {
        let Some(newest) = self.newest_of(up) else {
            return false;
        };
        let voters = newest
            .members
            .iter()
            .filter(|m| !m.is_learner && !self.voteless.contains(&(newest.cluster_id, m.id)));
        let voters: BTreeSet<_> = voters.map(|m| m.id).collect();
        let data = up.iter().filter_map(|h| self.running_member(h));
        let healthy = data.filter(|m| voters.contains(&m.member_id)).count();
        !voters.is_empty() && healthy >= quorum(voters.len())
    }

    /// The leader that a member knows, if any.
    pub fn leader_of(&self, host: &HostName) -> Option<&HostName> {
        let member = self.running_member(host)?;
        if self.hosts.get(host)?.isolated {
            return None;
        }
        self.leaders.get(&member.cluster_id)
    }

    /// Makes another running member the leader.
    pub fn move_leader(&mut self, to: &HostName) {
        let Some(data) = self.running_member(to) else {
            return;
        };
        let cluster = data.cluster_id;
        let learner = data.is_learner();
        if !learner && self.has_quorum(cluster) {
            self.set_leader(cluster, to.clone());
            self.converge();
        }
    }

    /// Writes a key through a member; false: the write was refused.
    pub fn put(&mut self, through: &HostName, key: &str, value: &str) -> bool {
        self.write(through, key, Some(value)).is_ok()
    }

    pub fn delete(&mut self, through: &HostName, key: &str) -> bool {
        self.write(through, key, None).is_ok()
    }

    /// Writes a key through a member, or deletes it if `value` is none. Returns the new revision.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn write(
        &mut self,
        through: &HostName,
        key: &str,
        value: Option<&str>,
    ) -> Result<i64, EtcdError> {
        self.write_all(through, &[(key, value)])
    }

    /// The same for a transaction, which is one entry of the log.
    pub(crate) fn write_all(
        &mut self,
        through: &HostName,
        writes: &[(&str, Option<&str>)],
    ) -> Result<i64, EtcdError> {
        self.check_not_corrupt(through)?;
        self.check_space(through, writes)?;
        let cluster = self.responding_member(through)?.cluster_id;
        let revision = self.commit(through, |data| {
            for (key, value) in writes {
                match value {
                    Some(value) => data.store.put(key, value),
                    None => {
                        data.store.delete(key);
                    }
                }
            }
            data.store.revision
        })?;
        self.raise_space_alarms(cluster);
        Ok(revision)
    }
}
