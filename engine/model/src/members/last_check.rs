//! The last check before a change that can't be undone: do the members themselves object?
//!
//! It knows no inventory, diagnosis or override, so a mistake in those can't reach it. The executor
//! asks it on fresh answers. The planner and the advice ask it, too, so that they never offer a run
//! that the executor would refuse.
//!
//! ```text
//! actions  --ChangesAhead-->  FinalChange  --objection(Witnesses)-->  Objection, or none
//! ```
//!
//! `witnesses.rs` says whom to ask. The executor asks before the first stop and before each removal
//! (`execute/last_check.rs` in `engine/run`), and `cluster-absent` makes the same check before a
//! bootstrap. Here, a cluster has quorum if a linearizable read succeeds, or if a majority of its
//! voters reports the same leader.
//!
//! Two other modules cover the members that don't respond. `identity.rs` decides which host has
//! which member, and how sure that is. `old_voters.rs` finds the voters that a new cluster would
//! leave behind, for the guard `old-voters-stopped`.

use std::collections::BTreeSet;

use crate::cluster::{Member, MemberStatus};
use crate::guard::member_text;
use crate::host::HostName;
use crate::hostless::ADD_ITS_HOST;
use crate::quorum::quorum;
use crate::witnesses::Witness;

/// A change that can't be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FinalChange {
    /// Starts a new cluster. The members with these peer URLs no longer run with their old data.
    NewCluster { stopped: Vec<String> },
    /// Removes the members with these IDs from a cluster, which the run takes to have this list.
    Removal { cluster_id: u64, list: Vec<Member>, leaving: Vec<u64> },
}

/// Who has chosen a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Initiator {
    #[default]
    Operator,
    Repair,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    #[error(
        "the cluster has quorum, and the run wouldn't stop {outside}, so it would split the cluster in two"
    )]
    WouldSplit { outside: String },
    #[error(
        "only {agreeing} of {voters} voters report the member list on which the removal is based"
    )]
    UnconfirmedList { agreeing: usize, voters: usize },
    #[error("{member} serves, and has no fault of its own, so a repair doesn't remove it")]
    Serves { member: String },
    /// A member that hasn't responded is to be removed, but the cluster hasn't lost contact with it.
    #[error("{obstacle}")]
    InContact { obstacle: String },
    /// The same, although the inventory seems to have its host.
    #[error("{member} may run on another host than `{host}`: {why}")]
    MayRunElsewhere { member: String, host: HostName, why: String },
    #[error(
        "the member {member} has another peer URL than the host `{host}`, so a repair can't tell whether the member's own host is gone"
    )]
    OnlySameName { member: String, host: HostName },
}

impl Objection {
    pub const fn help(&self) -> &'static str {
        match self {
            Self::WouldSplit { .. } => {
                "list the hosts of all members in the inventory, make them reachable, and leave none out with `--limit` or a parameter"
            }
            Self::UnconfirmedList { .. } => {
                "make sure that a majority of the voters responds, and compare `etcdctl member list` on each of them"
            }
            Self::Serves { .. } | Self::OnlySameName { .. } => {
                "if it really has to go, run `replace.etcdrb` yourself"
            }
            Self::InContact { .. } => ADD_ITS_HOST,
            Self::MayRunElsewhere { .. } => {
                "list the host that has the member's peer URL in the inventory; if that is this host, set its `etcd_peer_address`"
            }
        }
    }
}

/// None if the members have nothing against the change.
pub fn objection(
    change: &FinalChange,
    initiator: Initiator,
    witnesses: &[Witness<'_>],
) -> Option<Objection> {
    match change {
        FinalChange::NewCluster { stopped } => {
            witnesses.iter().find_map(|witness| split(witness, stopped, witnesses))
        }
        FinalChange::Removal { cluster_id, list, leaving } => {
            let mut own = witnesses.to_vec();
            own.retain(|witness| witness.status.cluster_id == *cluster_id);
            unconfirmed_list(list, &own).or_else(|| match initiator {
                Initiator::Operator => None,
                Initiator::Repair => harmful_repair(list, leaving, &own),
            })
        }
    }
}

/// If a quorum answers and the run stops less than a quorum, then a voter outside the run is alive,
/// whatever the operator has attested.
fn split(witness: &Witness<'_>, stopped: &[String], all: &[Witness<'_>]) -> Option<Objection> {
    let MemberStatus { cluster_id, leader, members, .. } = witness.status;
    let voters: Vec<_> = members.iter().flatten().filter(|member| !member.is_learner).collect();
    let follower = |voter: &Member| {
        all.iter().find(|other| {
            let status = other.status;
            other.is_working_voter
                && (status.cluster_id, status.leader, status.member_id)
                    == (*cluster_id, *leader, voter.id)
        })
    };

    let needed = quorum(voters.len());
    let followers = voters.iter().filter_map(|voter| follower(voter)).count();
    if !witness.has_read && followers < needed {
        return None;
    }

    // A member that responds is where it responds, whichever URL the list has for it.
    let is_stopped = |member: &Member| {
        let urls = follower(member).map_or(&member.peer_urls, |found| &found.peer_urls);
        urls.iter().any(|url| stopped.contains(url))
    };
    // A cluster that has none of the run's members is only a neighbor, as production is to a drill.
    let is_concerned = members.iter().flatten().any(is_stopped);
    let outside: Vec<_> = voters
        .iter()
        .filter(|voter| !is_stopped(voter))
        .map(|voter| member_text(voter, None))
        .collect();
    (is_concerned && voters.len() - outside.len() < needed)
        .then(|| Objection::WouldSplit { outside: outside.join(", ") })
}

/// One member's list can be stale or wrong.
fn unconfirmed_list(list: &[Member], witnesses: &[Witness<'_>]) -> Option<Objection> {
    // A wrong list may deny a member its vote, so each member also speaks for itself.
    let listed = list.iter().filter(|member| !member.is_learner).map(|member| member.id);
    let working = witnesses.iter().filter(|witness| witness.is_working_voter);
    let voters: BTreeSet<_> =
        listed.chain(working.map(|witness| witness.status.member_id)).collect();

    let agrees = |id: &&u64| {
        witnesses
            .iter()
            .any(|witness| witness.status.member_id == **id && witness.status.reports_list(list))
    };
    let agreeing = voters.iter().filter(agrees).count();
    (agreeing < quorum(voters.len()))
        .then_some(Objection::UnconfirmedList { agreeing, voters: voters.len() })
}

/// A repair only removes a member that serves for a fault that the member itself has shown: it lacks
/// a vote, or has other data than the majority. What its host shows may be about another etcd.
fn harmful_repair(
    list: &[Member],
    leaving: &[u64],
    witnesses: &[Witness<'_>],
) -> Option<Objection> {
    let is_intact = |member: &&Member| {
        witnesses.iter().any(|witness| {
            witness.status.member_id == member.id
                && witness.is_working_voter
                && !witness.has_diverged
        })
    };
    let mut leaving = list.iter().filter(|member| leaving.contains(&member.id));
    let member = member_text(leaving.find(is_intact)?, None);
    Some(Objection::Serves { member })
}
