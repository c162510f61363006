//! The answers on which [`crate::last_check`] decides, and whom to ask for them.

use std::collections::BTreeSet;

use crate::cluster::{Member, MemberProbe, MemberStatus};
use crate::endpoint_url::EndpointUrl;
use crate::host::{HostName, MemberSpec, Scheme};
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
    /// The voters that the inventory lacks, each with what its address has answered.
    pub outsiders: Vec<(Member, MemberProbe)>,
    /// The same for the members of which a host may be a clone.
    pub originals: Vec<(Member, MemberProbe)>,
    /// Those of them at whose peer URL an etcd has answered.
    pub heard_as_peers: Vec<Member>,
}

impl FurtherAnswers {
    pub(crate) fn answer_of(&self, voter: &Member) -> Option<&MemberProbe> {
        let mut all = self.outsiders.iter();
        let (_, probe) = all.find(|(asked, _)| asked.peer_urls == voter.peer_urls)?;
        Some(probe)
    }

    pub fn original_of(&self, voter: &Member) -> Option<&MemberStatus> {
        let mut all = self.originals.iter();
        all.find(|(asked, _)| asked.peer_urls == voter.peer_urls)?.1.status()
    }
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
        peer_urls: view.specs.get(host).map(MemberSpec::peer_urls).unwrap_or_default(),
        has_read: further.reads.contains(host),
        has_diverged: view.cluster.is_in_minority(host) || view.cluster.has_twin(status),
        ..outsider(status)
    });
    let outsiders = further.outsiders.iter().filter_map(|(_, one)| one.status());
    on_hosts.chain(outsiders.map(outsider)).collect()
}

/// How to reach each of these voters at its own address. That is a known member's description with
/// another address, so that member's host and certificates are used.
pub fn ways_to(voters: Vec<Member>, view: &View) -> Vec<(Member, MemberSpec)> {
    let Some(known) = view.specs.values().find(|spec| view.answers(&spec.host)) else {
        return Vec::new();
    };
    // The addresses of such containers only mean something in their own network.
    if view.has_container_peers() {
        return Vec::new();
    }
    let with_way = |voter| way_to(&voter, known).map(|spec| (voter, spec));
    voters.into_iter().filter_map(with_way).collect()
}

/// The way to a member, changed so that its client URL is the member's peer URL.
pub fn at_peer_url(way: MemberSpec, member: &Member) -> Option<MemberSpec> {
    let url = member.peer_urls.iter().find_map(|url| EndpointUrl::parse(url))?;
    let scheme = if url.scheme.as_deref() == Some("https") { Scheme::Https } else { Scheme::Http };
    Some(MemberSpec { address: url.host, client_port: url.port, scheme, ..way })
}

fn way_to(member: &Member, known: &MemberSpec) -> Option<MemberSpec> {
    let client_url = member.client_urls.iter().find_map(|url| EndpointUrl::parse(url));
    let on_same_host = client_url.as_ref().filter(|url| url.is_loopback());
    Some(MemberSpec {
        address: member.address().or(on_same_host.map(|url| url.host.clone()))?,
        client_port: client_url.map_or(known.client_port, |url| url.port),
        listen_address: None,
        runs_at: None,
        container: None,
        container_port: None,
        ..known.clone()
    })
}
