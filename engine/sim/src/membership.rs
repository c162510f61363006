//! etcd's calls that change the membership. The checks of `--strict-reconfig-check` are made in the
//! same order as in etcd.

use std::fmt;

use runbook_model::cluster::Member;
use runbook_model::host::HostName;
use runbook_model::quorum::quorum;
use runbook_snapshot::ids;

use crate::cluster::MemberData;
use crate::model::Model;

/// Why a call to a member failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EtcdError {
    ConnectionRefused,
    /// It is waiting for quorum, or is busy.
    NoAnswer,
    /// etcd's error message.
    Rejected(&'static str),
}

impl fmt::Display for EtcdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EtcdError::ConnectionRefused => "connection refused",
            EtcdError::NoAnswer => "no answer",
            EtcdError::Rejected(message) => message,
        })
    }
}

pub(crate) const NOT_ENOUGH_STARTED: EtcdError =
    EtcdError::Rejected("etcdserver: re-configuration failed due to not enough started members");
pub(crate) const UNHEALTHY: EtcdError = EtcdError::Rejected("etcdserver: unhealthy cluster");
pub(crate) const ID_EXISTS: EtcdError = EtcdError::Rejected("etcdserver: member ID already exist");
pub(crate) const TOO_MANY_LEARNERS: EtcdError =
    EtcdError::Rejected("etcdserver: too many learner members in cluster");
pub(crate) const URL_EXISTS: EtcdError =
    EtcdError::Rejected("etcdserver: Peer URLs already exists");
pub(crate) const NOT_IN_SYNC: EtcdError = EtcdError::Rejected(
    "etcdserver: can only promote a learner member which is in sync with leader",
);
pub(crate) const NOT_A_LEARNER: EtcdError =
    EtcdError::Rejected("etcdserver: can only promote a learner member");
pub(crate) const NOT_FOUND: EtcdError = EtcdError::Rejected("etcdserver: member not found");
pub(crate) const NOT_FOR_LEARNERS: EtcdError =
    EtcdError::Rejected("etcdserver: rpc not supported for learner");
pub(crate) const NOT_LEADER: EtcdError = EtcdError::Rejected("etcdserver: not leader");
pub(crate) const BAD_TRANSFEREE: EtcdError =
    EtcdError::Rejected("etcdserver: bad leader transferee");

/// Number of learners that a cluster may have.
const MAX_LEARNERS: usize = 1;

struct VoterCount {
    all: usize,
    /// Those that have started and published their name.
    started: usize,
}

impl VoterCount {
    fn new(members: &[Member], except: Option<u64>) -> Self {
        let voters = members.iter().filter(|m| !m.is_learner && Some(m.id) != except);
        let started = voters.clone().filter(|m| !m.name.is_empty()).count();
        Self { all: voters.count(), started }
    }
}

impl Model {
    /// The member on a host, if it answers.
    pub(crate) fn responding_member(&self, host: &HostName) -> Result<&MemberData, EtcdError> {
        let member = self.running_member(host).ok_or(EtcdError::ConnectionRefused)?;
        if self.is_paused(host) || !self.is_ready(host) {
            return Err(EtcdError::NoAnswer);
        }
        Ok(member)
    }

    /// The member on a host, if it answers and isn't a learner.
    pub(crate) fn responding_voter(&self, host: &HostName) -> Result<&MemberData, EtcdError> {
        let member = self.responding_member(host)?;
        if member.is_learner() {
            return Err(NOT_FOR_LEARNERS);
        }
        Ok(member)
    }

    pub(crate) fn version_of(&self, host: &HostName) -> Vec<u32> {
        let version = self.running_etcd(host).map(|e| e.version.as_str());
        let parts = version.unwrap_or_default().split('.');
        parts.map(|p| p.parse().unwrap_or(0)).collect()
    }

    /// Number of voters that a member has been connected with for long enough, including itself.
    fn stable_voters(&self, own: &HostName, data: &MemberData) -> usize {
        let voters = data.members.iter().filter(|m| !m.is_learner);
        voters
            .filter(|m| {
                let host = self.host_of(data.cluster_id, m.id);
                m.id == data.member_id || host.is_some_and(|h| self.is_connection_stable(own, &h))
            })
            .count()
    }

    /// `member add`: returns the new member's id.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn member_add(
        &mut self,
        through: &HostName,
        peer_urls: &[String],
        learner: bool,
    ) -> Result<u64, EtcdError> {
        let data = self.responding_voter(through)?;
        let voters = VoterCount::new(&data.members, None);
        // etcd lets a single member add a second one that hasn't started, although that costs its
        // quorum.
        let is_single = voters.all == 1 && voters.started == 1;
        if !learner && !is_single && voters.started < quorum(voters.all + 1) {
            return Err(NOT_ENOUGH_STARTED);
        }
        let required = if self.version_of(through) >= vec![3, 5, 30] {
            quorum(voters.all + 1).min(voters.all)
        } else {
            voters.all
        };
        if self.stable_voters(through, data) < required {
            return Err(UNHEALTHY);
        }
        if self.leader_of(through).is_none() {
            return Err(EtcdError::NoAnswer);
        }
        // etcd derives the id from the URLs and the current second.
        let second = self.now_ms / 1_000;
        let token = format!("{:x} {second}", data.cluster_id);
        let id = ids::member_id(peer_urls, &token).unwrap_or_default();
        self.check_new_member(data, id, peer_urls, learner)?;
        self.commit(through, |data| {
            data.members.push(Member {
                id,
                name: String::new(),
                peer_urls: peer_urls.to_vec(),
                client_urls: Vec::new(),
                is_learner: learner,
            });
            id
        })
    }

    fn check_new_member(
        &self,
        data: &MemberData,
        id: u64,
        peer_urls: &[String],
        learner: bool,
    ) -> Result<(), EtcdError> {
        if self.removed.contains(&(data.cluster_id, id)) {
            return Err(NOT_FOUND);
        }
        if data.members.iter().any(|m| m.id == id) {
            return Err(ID_EXISTS);
        }
        let mut used = data.members.iter().flat_map(|m| &m.peer_urls);
        if used.any(|url| peer_urls.contains(url)) {
            return Err(URL_EXISTS);
        }
        let learners = data.members.iter().filter(|m| m.is_learner).count();
        if learner && learners >= MAX_LEARNERS {
            return Err(TOO_MANY_LEARNERS);
        }
        Ok(())
    }

    /// `member promote`.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn member_promote(&mut self, through: &HostName, id: u64) -> Result<(), EtcdError> {
        let data = self.responding_voter(through)?;
        let leader = self.leader_of(through).ok_or(EtcdError::NoAnswer)?;
        let log = self.running_member(leader).ok_or(EtcdError::NoAnswer)?;
        let own = data.members.iter().find(|m| m.id == id);
        let matched = self.matched.get(&(data.cluster_id, id)).copied();
        // In sync means: it has 90% of the leader's log, however long that is.
        let behind = matched.unwrap_or(0) * 10 < self.log_position(log).index * 9;
        if own.is_some() && behind {
            return Err(NOT_IN_SYNC);
        }
        let voters = VoterCount::new(&data.members, None);
        if voters.started + 1 < quorum(voters.all + 1) {
            return Err(NOT_ENOUGH_STARTED);
        }
        match own {
            None => return Err(NOT_FOUND),
            Some(own) if !own.is_learner => return Err(NOT_A_LEARNER),
            Some(_) => {}
        }
        self.commit(through, |data| {
            let own = data.members.iter_mut().filter(|m| m.id == id);
            own.for_each(|m| m.is_learner = false);
        })
    }

    /// `member remove`.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn member_remove(&mut self, through: &HostName, id: u64) -> Result<(), EtcdError> {
        let data = self.responding_voter(through)?;
        let own = data.members.iter().find(|m| m.id == id);
        if !own.is_some_and(|m| m.is_learner) {
            self.check_removal(through, data, id)?;
        }
        if self.leader_of(through).is_none() {
            return Err(EtcdError::NoAnswer);
        }
        if own.is_none() {
            return Err(NOT_FOUND);
        }
        let key = (data.cluster_id, id);
        self.removed.insert(key);
        self.commit(through, |data| data.members.retain(|m| m.id != id))
    }

    fn check_removal(
        &self,
        through: &HostName,
        data: &MemberData,
        id: u64,
    ) -> Result<(), EtcdError> {
        let remaining = VoterCount::new(&data.members, Some(id));
        if remaining.started < quorum(remaining.all) {
            return Err(NOT_ENOUGH_STARTED);
        }
        // A disconnected member doesn't count toward quorum now, so it may be removed.
        if id != data.member_id && self.host_of(data.cluster_id, id).is_none() {
            return Ok(());
        }
        let voters = data.members.iter().filter(|m| !m.is_learner).count();
        if self.stable_voters(through, data).saturating_sub(1) < quorum(voters.saturating_sub(1)) {
            return Err(UNHEALTHY);
        }
        Ok(())
    }

    /// `member update`.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn member_update(
        &mut self,
        through: &HostName,
        id: u64,
        peer_urls: &[String],
    ) -> Result<(), EtcdError> {
        let data = self.responding_voter(through)?;
        if self.leader_of(through).is_none() {
            return Err(EtcdError::NoAnswer);
        }
        if !data.members.iter().any(|m| m.id == id) {
            return Err(NOT_FOUND);
        }
        let others = data.members.iter().filter(|m| m.id != id);
        let mut used = others.flat_map(|m| &m.peer_urls);
        if used.any(|url| peer_urls.contains(url)) {
            return Err(URL_EXISTS);
        }
        let keeps_learners = self.version_of(through) >= vec![3, 5, 31];
        let own = data.members.iter().find(|m| m.id == id);
        let key = (data.cluster_id, id);
        let learner = own.is_some_and(|m| m.is_learner);
        if learner && !keeps_learners {
            self.voteless.insert(key);
        }
        self.commit(through, |data| {
            for own in data.members.iter_mut().filter(|m| m.id == id) {
                own.peer_urls = peer_urls.to_vec();
                // A bug in etcd: an updated learner is listed as a voter, but has no vote.
                own.is_learner &= keeps_learners;
            }
        })?;
        self.record_unreachable_peers();
        Ok(())
    }

    /// Records members that can't reach others over https because they were started without peer
    /// certificates. Their lease requests wait for a leader there forever.
    pub(crate) fn record_unreachable_peers(&mut self) {
        let without = self.hosts.keys().filter(|name| {
            let etcd = self.running_etcd(name);
            etcd.is_some_and(|e| e.settings.get("peer-trusted-ca-file").is_none())
        });
        let found = without.filter_map(|name| {
            let own = self.running_member(name)?;
            let mut others = own.members.iter().filter(|m| m.id != own.member_id);
            let over_https = |m: &&Member| m.peer_urls.iter().any(|u| u.starts_with("https://"));
            let other = others.find(over_https)?;
            Some(format!(
                "`{name}` runs without peer certificates, and `{}` is listed at {}",
                other.name,
                other.peer_urls.join(",")
            ))
        });
        let found: Vec<String> = found.collect();
        for text in found {
            if !self.unreachable_peers.contains(&text) {
                self.unreachable_peers.push(text);
            }
        }
    }

    /// `move-leader`; must be sent to the leader.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn transfer_leader(&mut self, through: &HostName, to: u64) -> Result<(), EtcdError> {
        let data = self.responding_voter(through)?;
        if self.leader_of(through) != Some(through) {
            return Err(NOT_LEADER);
        }
        match data.members.iter().find(|m| m.id == to) {
            Some(member) if !member.is_learner => {}
            _ => return Err(BAD_TRANSFEREE),
        }
        // If the new leader doesn't answer, it waits until the call times out.
        let host = self.host_of(data.cluster_id, to).ok_or(EtcdError::NoAnswer)?;
        let cluster = data.cluster_id;
        self.set_leader(cluster, host);
        self.converge();
        Ok(())
    }
}
