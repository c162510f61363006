//! The Raft behavior of a cluster: elections, replication and removals.

use std::collections::BTreeSet;

use runbook_model::cluster::Member;
use runbook_model::host::HostName;

use crate::cluster::{LogPosition, MemberData};
use crate::membership::EtcdError;
use crate::model::{Connectivity, Model, ProcessRun, QuorumLoss};

/// etcd only changes the membership if its voters have been connected for this long, in
/// milliseconds.
const STABLE_AFTER_MS: i64 = 5_000;

impl Model {
    /// Updates leaders, data and membership as etcd would. Must be called after every change of the
    /// model.
    pub(crate) fn converge(&mut self) {
        self.end_finished_downgrades();
        loop {
            self.update_connections();
            let clusters: BTreeSet<u64> = self
                .hosts
                .keys()
                .filter_map(|h| self.running_member(h))
                .map(|m| m.cluster_id)
                .chain(self.with_quorum.iter().copied())
                .collect();
            let mut removed = false;
            for cluster in clusters {
                let up = self.connected(cluster);
                self.update_cluster(cluster, &up);
                removed |= self.stop_removed_members(&up);
            }
            // A removed member may have been the leader.
            if !removed {
                return;
            }
        }
    }

    /// Updates since when each member has been connected without interruption.
    fn update_connections(&mut self) {
        let since_ms = self.now_ms;
        let mut connections = std::mem::take(&mut self.connected_since);
        let connected_process = |name: &HostName| {
            let connected = self.hosts.get(name).is_some_and(|h| !h.isolated);
            self.process_of(name).filter(|_| connected)
        };
        connections.retain(|name, c| connected_process(name) == Some(c.process));
        for name in self.hosts.keys() {
            if let Some(process) = connected_process(name) {
                let new = Connectivity { process, since_ms };
                connections.entry(name.clone()).or_insert(new);
            }
        }
        self.connected_since = connections;
    }

    /// The current run of the etcd process on a host.
    pub(crate) fn process_of(&self, name: &HostName) -> Option<ProcessRun> {
        let host = self.hosts.get(name)?;
        let mut services = host.services.values();
        let service = services.find(|s| s.running && s.etcd.is_some())?;
        Some(ProcessRun { boot: host.boot, start: service.starts })
    }

    /// Whether a member serves clients. It does after it has published its name through a leader
    /// once, until it stops.
    pub(crate) fn is_ready(&self, name: &HostName) -> bool {
        let ready = self.ready_members.get(name);
        ready.is_some() && ready == self.process_of(name).as_ref()
    }

    /// Assumes that current connections have been stable for a long time.
    pub(crate) fn mark_connections_stable(&mut self) {
        for connection in self.connected_since.values_mut() {
            connection.since_ms = i64::MIN / 2;
        }
    }

    /// Whether two members have been connected for as long as etcd requires.
    pub(crate) fn is_connection_stable(&self, one: &HostName, other: &HostName) -> bool {
        let since = |h| self.connected_since.get(h).map(|c| c.since_ms);
        match (since(one), since(other)) {
            (Some(a), Some(b)) => one == other || a.max(b) + STABLE_AFTER_MS < self.now_ms,
            _ => false,
        }
    }

    /// The host of a member, if it is running and connected.
    pub(crate) fn host_of(&self, cluster: u64, member: u64) -> Option<HostName> {
        let mut up = self.connected(cluster).into_iter();
        up.find(|h| self.running_member(h).is_some_and(|m| m.member_id == member))
    }

    /// Makes a member the leader of a new term.
    pub(crate) fn set_leader(&mut self, cluster: u64, leader: HostName) {
        if self.leaders.get(&cluster) == Some(&leader) {
            return;
        }
        let up = self.connected(cluster);
        let data = up.iter().filter_map(|h| self.running_member(h));
        let term = data.map(|m| self.log_position(m).term).max().unwrap_or(1) + 1;
        self.leaders.insert(cluster, leader.clone());
        // The new leader doesn't know yet what the others have.
        self.matched.retain(|(c, _), _| *c != cluster);
        if let Some(member) = self.running_member(&leader) {
            let key = member.key();
            let index = self.log_position(member).index + 1;
            self.raft.insert(key, LogPosition { term, index });
        }
    }

    fn lose_quorum(&mut self, cluster: u64) {
        self.leaders.remove(&cluster);
        self.matched.retain(|(c, _), _| *c != cluster);
        if self.with_quorum.remove(&cluster) {
            let by = self.current_order.clone();
            let last_fault = self.last_fault_ms;
            let unforeseen = by.as_ref().is_some_and(|b| last_fault >= Some(b.since_ms));
            self.quorum_losses.push(QuorumLoss { cluster, by, unforeseen });
        }
    }

    fn update_cluster(&mut self, cluster: u64, up: &[HostName]) {
        if !self.is_quorum(up) {
            self.lose_quorum(cluster);
            return;
        }
        self.with_quorum.insert(cluster);
        let Some(leader) = self.choose_leader(cluster, up) else {
            return;
        };
        self.set_leader(cluster, leader.clone());
        self.publish_names(&leader, up);
        self.replicate_from(&leader);
    }

    /// Replicates the leader's data to the others.
    fn replicate_from(&mut self, leader: &HostName) {
        let Some(log) = self.running_member(leader) else {
            return;
        };
        let up = self.connected(log.cluster_id);
        let progress = self.log_position(log);
        let same = |m: &MemberData| {
            m.store == log.store && m.members == log.members && m.alarms == log.alarms
        };
        let differs = |h: &&HostName| self.running_member(h).is_some_and(|m| !same(m));
        // Most of the time there is nothing to copy.
        let behind: Vec<_> = up.iter().filter(differs).cloned().collect();
        let copy = (!behind.is_empty()).then(|| log.clone());
        for host in &up {
            self.replicate_to(host, copy.as_ref().filter(|_| behind.contains(host)), progress);
        }
    }

    /// The current leader, or else the next one: a voter with all entries.
    fn choose_leader(&self, cluster: u64, up: &[HostName]) -> Option<HostName> {
        let voters = &self.newest_of(up)?.members;
        let can_lead = |h: &&HostName| {
            let member = self.running_member(h).filter(|m| !self.is_syncing(m));
            let own = member.and_then(|m| m.listed(voters));
            let votes = member.is_some_and(|m| !self.voteless.contains(&m.key()));
            votes && own.is_some_and(|m| !m.is_learner)
        };
        let current = self.leaders.get(&cluster).filter(|l| up.contains(l));
        let position = |h: &&HostName| {
            let member = self.running_member(h);
            member.map(|m| (self.log_position(m), m.store.revision))
        };
        // Prefer the first of equals; max_by_key would take the last.
        let next = up.iter().filter(can_lead).rev().max_by_key(position);
        current.filter(can_lead).or(next).cloned()
    }

    /// Members that have all data publish their name; from then on, they count as started.
    fn publish_names(&mut self, leader: &HostName, up: &[HostName]) {
        for host in up {
            let Some(etcd) = self.running_etcd(host) else {
                continue;
            };
            let Some(member) = self.running_member(host).filter(|m| !self.is_syncing(m)) else {
                continue;
            };
            let id = member.member_id;
            let is_published =
                |m: &Member| m.name == etcd.name && m.client_urls == [etcd.client_url.as_str()];
            let log = self.running_member(leader);
            let own = log.and_then(|log| member.listed(&log.members));
            if own.is_none_or(is_published) {
                continue;
            }
            let name = etcd.name.clone();
            let urls = vec![etcd.client_url.clone()];
            let log = self.running_member_mut(leader);
            let mut own = log.into_iter().flat_map(|log| &mut log.members);
            if let Some(own) = own.find(|m| m.id == id) {
                own.name = name;
                own.client_urls = urls;
                self.append_entry(leader);
            }
        }
    }

    /// Adds an entry to a leader's log.
    fn append_entry(&mut self, leader: &HostName) {
        if let Some(member) = self.running_member(leader) {
            let key = member.key();
            let progress = self.log_position(member);
            let index = progress.index + 1;
            self.raft.insert(key, LogPosition { index, ..progress });
        }
    }

    fn replicate_to(&mut self, host: &HostName, log: Option<&MemberData>, progress: LogPosition) {
        let Some(member) = self.running_member(host) else {
            return;
        };
        let key = member.key();
        if self.is_syncing(member) {
            let term = progress.term;
            self.raft.insert(key, LogPosition { term, index: 0 });
            return;
        }
        self.syncing.remove(&key);
        self.raft.insert(key, progress);
        self.matched.insert(key, progress.index);
        if let Some(process) = self.process_of(host) {
            self.ready_members.insert(host.clone(), process);
        }
        let Some(member) = self.running_member_mut(host) else {
            return;
        };
        let Some(log) = log else { return };
        member.store = log.store.clone();
        member.members.clone_from(&log.members);
        member.alarms.clone_from(&log.alarms);
        member.db_size = member.size();
    }

    /// Whether a new member is still receiving the existing data.
    pub(crate) fn is_syncing(&self, member: &MemberData) -> bool {
        let until = self.syncing.get(&member.key());
        until.is_some_and(|until| self.now_ms < *until)
    }

    /// Whether a new member has received all data since the last update.
    pub(crate) fn has_finished_sync(&self) -> bool {
        self.syncing.values().any(|until| *until <= self.now_ms)
    }

    /// The member whose member list counts: the most up-to-date one that lists itself.
    pub(crate) fn authoritative_member(&self, up: &[HostName]) -> Option<&MemberData> {
        let data = up.iter().filter_map(|h| self.running_member(h));
        let listed = data.filter(|m| m.listed(&m.members).is_some());
        listed.max_by_key(|m| (self.log_position(m), m.store.revision))
    }

    /// Stops members that the others no longer list. Returns whether there were any.
    fn stop_removed_members(&mut self, up: &[HostName]) -> bool {
        let Some(newest) = self.authoritative_member(up).filter(|_| !self.removed.is_empty())
        else {
            return false;
        };
        let listed: BTreeSet<u64> = newest.members.iter().map(|m| m.id).collect();
        let mut stopped = false;
        for host in up {
            let member = self.running_member(host);
            let stays =
                |m: &MemberData| listed.contains(&m.member_id) || !self.removed.contains(&m.key());
            if member.is_none_or(stays) {
                continue;
            }
            stopped = true;
            let services = self.hosts.get_mut(host).into_iter();
            for service in services.flat_map(|h| h.services.values_mut()) {
                if service.running && service.etcd.is_some() {
                    service.running = false;
                    service.active = false;
                    // systemd keeps restarting a unit with `Restart=always`, but it never succeeds.
                    service.failed = true;
                }
            }
        }
        stopped
    }

    /// Proposes a change through a member: it is committed and applied everywhere.
    pub(crate) fn commit<T>(
        &mut self,
        through: &HostName,
        change: impl FnOnce(&mut MemberData) -> T,
    ) -> Result<T, EtcdError> {
        let leader = self.leader_of(through).cloned();
        let leader = leader.ok_or(EtcdError::NoAnswer)?;
        let data = self.running_member_mut(&leader);
        let data = data.ok_or(EtcdError::NoAnswer)?;
        data.db_size = data.size();
        let result = change(data);
        data.db_size = data.size();
        self.append_entry(&leader);
        // Replicate first: a removed member may still be the leader.
        self.replicate_from(&leader);
        self.converge();
        Ok(result)
    }
}
