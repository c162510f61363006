//! Readings from different moments. While clients write, whatever is read last looks ahead.
//!
//! So a member only lacks something if a reading of that member from afterward shows it. These
//! functions say which members have to be asked again, and what their answers prove.

use std::collections::BTreeMap;

use super::{DataCopy, found};
use crate::cluster::{ClusterView, MemberStatus};
use crate::host::HostName;
use crate::view::View;

/// Where a member with a leader was after all other copies of the data had been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterReading {
    At {
        revision: i64,
        applied_index: u64,
    },
    /// Clients may have written anything since its first answer.
    Unknown,
}

/// The members that look behind another member of their cluster, each with the Raft index to reach:
/// a leader that is behind at all, and any member that is more than `lag` entries behind.
pub fn seemingly_behind(cluster: &ClusterView, lag: u64) -> BTreeMap<HostName, u64> {
    let led = || cluster.serving().filter(|(_, status)| status.leader != 0);
    let mut behind = BTreeMap::new();
    for (host, status) in led() {
        let peers = led().filter(|(_, other)| have_one_leader(status, other));
        let newest = peers.map(|(_, other)| other.raft_index).max().unwrap_or(0);
        let is_overtaken_leader = status.leader == status.member_id && status.raft_index < newest;
        let is_lagging = status.raft_index.saturating_add(lag) < newest;
        if is_overtaken_leader || is_lagging {
            behind.insert(host.clone(), newest);
        }
    }
    behind
}

/// The members whose first answer is older than a copy that they are compared with. In a healthy
/// cluster there are none, unless a snapshot looks ahead of it.
pub fn read_too_early(view: &View) -> Vec<HostName> {
    let led = || view.cluster.serving().filter(|(host, _)| view.is_led(host));
    let looks_ahead =
        |copy: DataCopy<'_>| led().any(|(_, status)| status.revision < copy.highest_revision());
    let snapshots = view.snapshots.keys();
    let mut files = found::of_cluster(view)
        .chain(view.backup_copies())
        .chain(snapshots.filter_map(|path| view.snapshot_copy(path)));
    let has_outsider = view.cluster.serving().any(|(host, _)| !view.is_replica(host));
    if view.stored.is_empty() && !has_outsider && !files.any(looks_ahead) {
        return Vec::new();
    }
    led().map(|(host, _)| host.clone()).collect()
}

/// What the members' answers from after the other copies were read prove. `first` has their earlier
/// answers, and `committed` is [`commit_indexes`] of the first round of later answers.
///
/// The cluster's position is known once a member has applied all that was committed by then.
pub fn later_readings(
    first: &ClusterView,
    committed: &BTreeMap<HostName, u64>,
    answers: &BTreeMap<HostName, MemberStatus>,
) -> BTreeMap<HostName, LaterReading> {
    let reading = |host: &HostName, own: &MemberStatus| {
        let goal = committed.get(host)?;
        let answer = answers.get(host)?;
        let mut peer_answers = peers(first, own).filter_map(|(peer, _)| answers.get(peer));
        let is_applied = peer_answers.any(|peer| peer.raft_applied_index >= *goal);
        is_applied.then_some(LaterReading::At {
            revision: answer.revision,
            applied_index: answer.raft_applied_index,
        })
    };
    let led = first.serving().filter(|(_, status)| status.leader != 0);
    led.map(|(host, own)| {
        let later = reading(host, own).unwrap_or(LaterReading::Unknown);
        (host.clone(), later)
    })
    .collect()
}

/// For each member that has answered again: how far its cluster has committed. A follower may lag,
/// so only the leader's answer shows that, or the answers of all members that answered before.
pub fn commit_indexes(
    first: &ClusterView,
    answers: &BTreeMap<HostName, MemberStatus>,
) -> BTreeMap<HostName, u64> {
    let commit_index = |host: &HostName| {
        let own = first.status(host)?;
        let peer_answers = || peers(first, own).filter_map(|(peer, _)| answers.get(peer));
        let has_leader = peer_answers().any(|peer| peer.leader == peer.member_id);
        if !has_leader && peer_answers().count() < peers(first, own).count() {
            return None;
        }
        peer_answers().map(|peer| peer.raft_index).max()
    };
    let hosts = answers.keys();
    hosts.filter_map(|host| Some((host.clone(), commit_index(host)?))).collect()
}

/// Whether a replica has since applied all that another replica had at its first answer. Under
/// writes, no single reading shows two members at the same point.
pub fn keeps_up_with(view: &View, host: &HostName, other: &HostName) -> bool {
    let (Some(LaterReading::At { applied_index, .. }), Some(first)) =
        (view.later.get(host), view.cluster.status(other))
    else {
        return false;
    };
    host != other
        && view.quorum().holds()
        && view.is_replica(host)
        && view.is_replica(other)
        && *applied_index >= first.raft_index
}

/// The members that follow the same leader as this one, including itself.
fn peers<'a>(
    cluster: &'a ClusterView,
    own: &'a MemberStatus,
) -> impl Iterator<Item = (&'a HostName, &'a MemberStatus)> {
    let all = cluster.serving();
    all.filter(move |(_, other)| have_one_leader(own, other))
}

const fn have_one_leader(a: &MemberStatus, b: &MemberStatus) -> bool {
    a.cluster_id == b.cluster_id && a.leader == b.leader
}
