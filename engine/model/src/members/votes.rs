//! Which of the listed voters really have a vote.
//!
//! After `etcdctl member update` on a learner, etcd may list that learner as a voter, although Raft
//! still treats it as a learner (etcd-io/etcd#21694). Such a member serves clients, but doesn't count
//! toward quorum and can't be promoted. An upgrade doesn't cure it, and etcd's API doesn't show it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::cluster::{Member, MemberStatus};
use crate::version::Version;

/// How many entries a leader keeps in memory for slow followers. A member within that keeps up.
pub const MAX_LAG_ENTRIES: u64 = 5_000;

/// How much work an observation may spend on reading Raft's configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum VoteReading {
    /// Uses only what this process has already read.
    #[default]
    Cached,
    /// Downloads no large snapshot.
    Quick,
    Complete,
}

/// The member list, compared with Raft's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Votes {
    /// The IDs of the members that are listed as voters, and are learners in Raft.
    pub voteless: BTreeSet<u64>,
    /// Why some listed voters couldn't be checked. They are counted as voters.
    pub unchecked: Option<String>,
}

impl Votes {
    pub fn is_voter(&self, member: &Member) -> bool {
        !member.is_learner && !self.voteless.contains(&member.id)
    }

    /// Whether the member that reported this status has a vote.
    pub fn has_vote(&self, status: &MemberStatus) -> bool {
        !status.is_learner && !self.voteless.contains(&status.member_id)
    }

    /// Whether the member that reported this status counts toward quorum now.
    pub fn is_healthy_voter(&self, status: &MemberStatus) -> bool {
        status.leader != 0 && self.has_vote(status)
    }

    /// The candidate to hand leadership to: the voter that is furthest ahead, if it keeps up. The
    /// cluster takes no writes until the new leader has every entry.
    pub fn successor<'s>(
        &self,
        leader: &MemberStatus,
        candidates: impl Iterator<Item = &'s MemberStatus>,
    ) -> Option<&'s MemberStatus> {
        let keeps_up = |status: &&MemberStatus| {
            let lag = leader.raft_applied_index.saturating_sub(status.raft_applied_index);
            self.has_vote(status) && status.leader == leader.member_id && lag <= MAX_LAG_ENTRIES
        };
        let fit = candidates.filter(keeps_up);
        fit.min_by_key(|status| std::cmp::Reverse(status.raft_applied_index))
    }
}

/// Whether a learner is still listed as a learner after `etcdctl member update`.
pub fn update_keeps_learner(version: Version) -> bool {
    if version.series() == (3, 5) {
        version >= Version::new(3, 5, 31)
    } else {
        version >= Version::new(3, 6, 12)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_the_versions_that_forget_a_learner() {
        let keeps = |text| update_keeps_learner(Version::parse(text).unwrap());
        assert_eq!(["3.4.45", "3.5.30", "3.6.11"].map(keeps), [false; 3]);
        assert_eq!(["3.5.31", "3.6.12", "3.7.0"].map(keeps), [true; 3]);
    }
}
