//! Members that are on none of the inventory's hosts.
//!
//! Either the machine was deleted, or the inventory is too short. runbook can't ask such a member, so
//! it asks the other members whether they are still connected to it.
//!
//! Such a member has a `HostName` that holds its ID, which a plan writes as `NAME (ID HEX)`.
//! Targets, guards and `remove-member` can therefore treat it like a host that is gone.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{Member, MemberProbe};
use crate::guard::member_text;
use crate::host::HostName;
use crate::identity::{Tie, home_of, host_of};
use crate::sight::{Blindness, has_data};
use crate::view::View;

/// What each member that responds says about its peers.
pub type PeerReports = BTreeMap<HostName, PeerReport>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerReport {
    /// The peers' IDs. A peer that the member hasn't reached since its start is in neither set.
    Read { connected: BTreeSet<u64>, disconnected: BTreeSet<u64> },
    /// The member's metrics can't be read.
    Unreadable { why: String },
}

/// Whether the cluster is in contact with a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Contact {
    /// The leader isn't connected to it, and neither is any other member that responds.
    Lost,
    /// The member on this host is connected to it.
    Connected(HostName),
    Unknown(UnknownContact),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownContact {
    #[error("no host of the inventory has the leader")]
    NoLeader,
    #[error("the leader `{leader}` wasn't queried")]
    NotQueried { leader: HostName },
    #[error("the metrics of the leader `{leader}` can't be read: {why}")]
    Unreadable { leader: HostName, why: String },
    #[error("the metrics of the leader `{leader}` list no peers (etcd_network_active_peers)")]
    NoPeersListed { leader: HostName },
}

/// What to do about a member without a host that may still run.
pub const ADD_ITS_HOST: &str = "add its host to the inventory's group; then it can be stopped and removed like any other member";

impl Contact {
    /// What keeps the member from being removed.
    pub fn obstacle(&self, member: &Member) -> Option<String> {
        let member = member_text(member, None);
        match self {
            Self::Lost => None,
            Self::Connected(host) => Some(format!(
                "{member} isn't in the inventory, but it still runs: `{host}` is connected to it"
            )),
            Self::Unknown(why) => {
                Some(format!("{member} isn't in the inventory, and it may still run: {why}"))
            }
        }
    }
}

/// The listed members that are on none of the inventory's hosts.
pub fn hostless_members(view: &View) -> impl Iterator<Item = &Member> {
    let listed = view.cluster.membership().into_iter().flatten();
    listed.filter(|member| host_of(member, view).is_none())
}

/// A member seems lost, but may be on this host, which can't be examined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MayBeOnHost<'v> {
    pub member: HostName,
    pub host: &'v HostName,
    pub why: Blindness<'v>,
}

/// The members without a host with which the cluster has lost contact.
///
/// # Errors
/// If one of them may be on a host of the inventory. SSH and etcd may use different addresses, so a
/// host that is only rebooting doesn't show which member it has.
pub fn lost_members(view: &View) -> Result<Vec<HostName>, MayBeOnHost<'_>> {
    let lost: Vec<_> = hostless_members(view)
        .filter(|member| contact_with(member, view) == Contact::Lost)
        .map(|member| HostName::for_member(&member.name, member.id))
        .collect();
    let Some(member) = lost.first() else {
        return Ok(lost);
    };

    let listed = view.cluster.membership().unwrap_or_default().iter();
    let homes = listed.filter_map(|member| home_of(member, view));
    let with_member: BTreeSet<_> =
        homes.filter(|(_, tie)| *tie >= Tie::Settings).map(|(spec, _)| &spec.host).collect();
    for host in view.specs.keys().filter(|host| !with_member.contains(host)) {
        if let Some(why) = has_data(view, host).blindness() {
            let member = member.clone();
            return Err(MayBeOnHost { member, host, why });
        }
    }
    Ok(lost)
}

/// The host of the member with this name or ID, or else what stands for that member. None unless
/// exactly one member matches.
pub fn member_named(text: &str, view: &View) -> Option<HostName> {
    // A later run gets a lost member as the earlier one has written it.
    let id = HostName::new(text).hostless_id().or_else(|| u64::from_str_radix(text, 16).ok());
    let listed = view.cluster.membership()?.iter();
    let matching: Vec<_> =
        listed.filter(|member| member.name == text || Some(member.id) == id).collect();
    let [member] = matching[..] else {
        return None;
    };

    Some(match host_of(member, view) {
        Some(spec) => spec.host.clone(),
        None => HostName::for_member(&member.name, member.id),
    })
}

/// The host whose member is connected to this one, by any metrics that were read.
pub(crate) fn connected_host<'v>(member: &Member, view: &'v View) -> Option<&'v HostName> {
    let reported = view.peer_reports.iter().filter_map(|(host, report)| match report {
        PeerReport::Read { connected, .. } => Some((host, connected)),
        PeerReport::Unreadable { .. } => None,
    });
    let sampled = view.vitals.iter();
    let sampled = sampled.filter_map(|(host, one)| Some((host, &one.metrics()?.connected_peers)));
    let mut all = reported.chain(sampled);
    all.find(|(_, peers)| peers.contains(&member.id)).map(|(host, _)| host)
}

/// Whether the member itself has shown how it is, or the host that its peer URL leads to. About any
/// other member, only its peers know.
pub fn is_accounted_for(member: &Member, view: &View) -> bool {
    let has_failed = |probe: &MemberProbe| probe.is_down() || probe.has_no_leader();
    match home_of(member, view) {
        Some((_, Tie::Answer)) => true,
        Some((spec, Tie::Address)) => view.cluster.members.get(&spec.host).is_some_and(has_failed),
        Some((_, Tie::Settings | Tie::FormerAddress | Tie::Name)) | None => false,
    }
}

pub fn contact_with(member: &Member, view: &View) -> Contact {
    let leader = view.cluster.serving().find(|(_, status)| status.role() == Some("leader"));
    contact(member, leader.map(|(host, _)| host), &view.peer_reports)
}

/// A member that only reaches the leader still works, so the leader has to be among those that answer.
fn contact(member: &Member, leader: Option<&HostName>, reports: &PeerReports) -> Contact {
    for (host, report) in reports {
        if let PeerReport::Read { connected, .. } = report
            && connected.contains(&member.id)
        {
            return Contact::Connected(host.clone());
        }
    }

    let Some(leader) = leader.cloned() else {
        return Contact::Unknown(UnknownContact::NoLeader);
    };
    match reports.get(&leader) {
        None => Contact::Unknown(UnknownContact::NotQueried { leader }),
        Some(PeerReport::Unreadable { why }) => {
            let why = why.clone();
            Contact::Unknown(UnknownContact::Unreadable { leader, why })
        }
        Some(PeerReport::Read { connected, disconnected }) => {
            // A proxy or a fork of etcd may drop the whole metric, so its silence proves nothing.
            // A member gets its name when it first joins: one without a name was never in contact.
            let lists_peers = !connected.is_empty() || !disconnected.is_empty();
            if lists_peers || member.name.is_empty() {
                Contact::Lost
            } else {
                Contact::Unknown(UnknownContact::NoPeersListed { leader })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(connected: &[u64], disconnected: &[u64]) -> PeerReport {
        PeerReport::Read {
            connected: connected.iter().copied().collect(),
            disconnected: disconnected.iter().copied().collect(),
        }
    }

    /// The contact with member 3, if `etcd1` is the leader.
    fn contact_by(name: &str, leader: PeerReport, follower: PeerReport) -> Contact {
        let member = Member {
            id: 3,
            name: name.to_owned(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner: false,
        };
        let reports = PeerReports::from([
            (HostName::new("etcd1"), leader),
            (HostName::new("etcd2"), follower),
        ]);
        let without_leader = contact(&member, None, &reports);
        assert_ne!(without_leader, Contact::Lost);
        contact(&member, Some(&HostName::new("etcd1")), &reports)
    }

    #[test]
    fn only_the_leader_can_confirm_a_loss() {
        assert_eq!(contact_by("etcd3", read(&[2], &[]), read(&[1], &[])), Contact::Lost);
        assert_eq!(
            contact_by("etcd3", read(&[2], &[3]), read(&[1, 3], &[])),
            Contact::Connected(HostName::new("etcd2"))
        );

        let why = "HTTP 403".to_owned();
        let unread = contact_by("etcd3", PeerReport::Unreadable { why }, read(&[1], &[3]));
        assert!(matches!(unread, Contact::Unknown(_)));
    }

    #[test]
    fn metrics_without_any_peer_prove_nothing() {
        let leader = HostName::new("etcd1");
        assert_eq!(
            contact_by("etcd3", read(&[], &[]), read(&[], &[])),
            Contact::Unknown(UnknownContact::NoPeersListed { leader })
        );

        // The only voter has lost its learner, or that learner never started.
        assert_eq!(contact_by("etcd3", read(&[], &[3]), read(&[], &[])), Contact::Lost);
        assert_eq!(contact_by("", read(&[], &[]), read(&[], &[])), Contact::Lost);
    }

    #[test]
    fn a_name_for_a_member_keeps_its_id() {
        assert_eq!(HostName::for_member("a (ID 1)", 0xbeef).hostless_id(), Some(0xbeef));
        assert_eq!(HostName::new("etcd3").hostless_id(), None);
    }
}
