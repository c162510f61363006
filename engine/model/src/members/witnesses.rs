//! The answers on which [`crate::last_check`] decides, and whom to ask for them.

use std::collections::BTreeSet;

use crate::cluster::{Member, MemberStatus};
use crate::endpoint_url::EndpointUrl;
use crate::guard::host_of;
use crate::host::{HostName, MemberSpec};
use crate::quorum::quorum;
use crate::view::View;

/// One member's own answer.
#[derive(Clone, Debug)]
pub struct Witness<'a> {
    pub status: &'a MemberStatus,
    /// The peer URLs of the host on which it responded. Empty if the inventory lacks that host.
    pub peer_urls: Vec<String>,
    /// It has a vote and a leader.
    pub is_working_voter: bool,
    /// A linearizable read through it has succeeded.
    pub has_read: bool,
    /// Its hash differs from the majority's, or it has made itself a cluster of one.
    pub has_diverged: bool,
}

/// What is asked in addition if the inventory's members don't show by themselves that they have quorum.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FurtherAnswers {
    /// The hosts through whose members a linearizable read has succeeded.
    pub reads: BTreeSet<HostName>,
    /// The answers of members that the inventory lacks.
    pub outsiders: Vec<MemberStatus>,
}

pub fn witnesses<'a>(view: &'a View, further: &'a FurtherAnswers) -> Vec<Witness<'a>> {
    let outsider = |status: &'a MemberStatus| Witness {
        status,
        peer_urls: Vec::new(),
        is_working_voter: view.votes.is_healthy_voter(status),
        has_read: false,
        has_diverged: false,
    };
    let on_hosts = view.cluster.serving().map(|(host, status)| Witness {
        peer_urls: view
            .specs
            .get(host)
            .map(MemberSpec::peer_urls)
            .unwrap_or_default(),
        has_read: further.reads.contains(host),
        has_diverged: view.cluster.is_in_minority(host) || view.cluster.has_twin(status),
        ..outsider(status)
    });
    on_hosts
        .chain(further.outsiders.iter().map(outsider))
        .collect()
}

/// How to reach the voters that the inventory lacks, if they could be part of a quorum. Each is a
/// known member's description with another address, so that member's host and certificates are used.
pub fn outsiders_to_ask(view: &View) -> Vec<MemberSpec> {
    let Some(known) = view.specs.values().find(|spec| view.answers(&spec.host)) else {
        return Vec::new();
    };
    // The addresses of pods and containers only mean something in their own network.
    if !known.platform().has_own_host() || view.has_container_peers() {
        return Vec::new();
    }

    // A member that has lost its data only knows its peers from its configuration.
    let mut voters = view
        .member_list()
        .map_or_else(|| view.initial_cluster(known), <[Member]>::to_vec);
    voters.retain(|member| !member.is_learner);
    let outsiders = voters
        .iter()
        .filter(|member| host_of(member, view).is_none());
    let outsiders: Vec<_> = outsiders
        .filter_map(|member| way_to(member, known))
        .collect();
    if outsiders.len() + view.quorum().healthy < quorum(voters.len()) {
        return Vec::new();
    }
    outsiders
}

fn way_to(member: &Member, known: &MemberSpec) -> Option<MemberSpec> {
    let client_url = member
        .client_urls
        .iter()
        .find_map(|url| EndpointUrl::parse(url));
    let on_same_host = client_url.as_ref().filter(|url| url.is_loopback());
    Some(MemberSpec {
        address: member
            .address()
            .or(on_same_host.map(|url| url.host.clone()))?,
        client_port: client_url.map_or(known.client_port, |url| url.port),
        runs_at: None,
        container: None,
        container_port: None,
        ..known.clone()
    })
}
