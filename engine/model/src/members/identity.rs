//! Which host has which member. This is the only place that decides it.
//!
//! A member is identified by its ID and its peer URL. Its name proves nothing, because any etcd can
//! be started under any name. A name is only a last resort for a host that shows neither, such as one
//! that is off or was reinstalled, and any evidence against it wins. So [`Tie`] says how sure a match
//! is, and whatever gives a member up asks for that.

use crate::cluster::{Member, MemberProbe, MemberStatus};
use crate::endpoint_url::{EndpointUrl, is_loopback};
use crate::host::{HostName, MemberSpec};
use crate::hostless::connected_host;
use crate::sight::{Sight, has_data};
use crate::view::View;

/// What ties a member to a host, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    /// Both have the same name, and nothing shows that the member is elsewhere.
    Name,
    /// The same, and the settings on the host still have the member's address, which the host has lost.
    FormerAddress,
    /// The settings on the host have the member's peer URL. Those of a clone have it, too.
    Settings,
    /// The member's peer URL leads to the host.
    Address,
    /// The etcd on the host reports the member's ID.
    Answer,
}

/// The inventory's host of a member.
pub fn host_of<'a>(member: &Member, view: &'a View) -> Option<&'a MemberSpec> {
    home_of(member, view).map(|(spec, _)| spec)
}

/// The inventory's host of a member, and what shows that.
pub fn home_of<'a>(member: &Member, view: &'a View) -> Option<(&'a MemberSpec, Tie)> {
    // All hosts have a loopback address, and all members that began with etcd's defaults have one ID.
    // Such an entry means the member that has reported the list.
    let rank = |spec: &MemberSpec| {
        let url = spec.peer_url();
        let source = view.cluster.source_of_membership();
        let own = view.cluster.status(&spec.host);
        (
            member.peer_urls.contains(&url) && !is_loopback(&url),
            own.zip(source).is_some_and(|(a, b)| std::ptr::eq(a, b))
                && answers_as(member, spec, view),
            spec.name == member.name,
        )
    };
    let tied = view.specs.values();
    let tied = tied.filter_map(|spec| Some((spec, tie(member, spec, view)?)));
    tied.reduce(|best, next| {
        let order = next.1.cmp(&best.1);
        let order = order.then_with(|| rank(next.0).cmp(&rank(best.0)));
        if order.is_gt() { next } else { best }
    })
}

/// The member list's entry for a host.
pub fn listed_member<'a>(host: &HostName, view: &'a View) -> Option<&'a Member> {
    let members = view.cluster.membership()?;
    if let Some(id) = host.hostless_id() {
        return members.iter().find(|member| member.id == id);
    }
    entry_in(members, host, view)
}

/// Whether a host without data has nothing in common with a listed member but its name.
pub fn is_blank_namesake(host: &HostName, view: &View) -> bool {
    let home = listed_member(host, view).and_then(|member| home_of(member, view));
    matches!(home, Some((_, Tie::Name))) && has_data(view, host) == Sight::No
}

/// A host's entry in a member list.
pub(crate) fn entry_in<'m>(list: &'m [Member], host: &HostName, view: &View) -> Option<&'m Member> {
    let spec = view.specs.get(host)?;
    let tied = list.iter().rev();
    let tied = tied.filter_map(|member| Some((member, tie(member, spec, view)?)));
    let own =
        tied.filter(|(member, _)| host_of(member, view).is_some_and(|home| home.host == *host));
    own.max_by_key(|(_, tie)| *tie).map(|(member, _)| member)
}

/// What ties the member to this host. Another host may have a stronger tie.
pub(crate) fn tie(member: &Member, spec: &MemberSpec, view: &View) -> Option<Tie> {
    if answers_as(member, spec, view) {
        return Some(Tie::Answer);
    }
    let tie = if member.peer_urls.contains(&spec.peer_url()) {
        if has_peer_address(spec, view) { Tie::Address } else { Tie::Settings }
    } else if !is_namesake(member, spec, view) {
        return None;
    } else if had_address(member, spec) {
        Tie::FormerAddress
    } else {
        Tie::Name
    };
    (!answers_as_another(member, spec, view)).then_some(tie)
}

fn answers_as(member: &Member, spec: &MemberSpec, view: &View) -> bool {
    // A package's empty etcd has the ID of every other member that began with etcd's defaults.
    let has_same_entry = |status: &MemberStatus| {
        let is_same = |own: &Member| own.id == member.id && own.peer_urls == member.peer_urls;
        (status.members.as_ref()).is_none_or(|list| list.iter().any(is_same))
    };
    let status = view.cluster.status(&spec.host);
    status.is_some_and(|status| status.member_id == member.id && has_same_entry(status))
}

/// Whether the cluster lists both this member and the one that responds on the host.
fn answers_as_another(member: &Member, spec: &MemberSpec, view: &View) -> bool {
    let Some(own) = view.cluster.status(&spec.host) else {
        return false;
    };
    let is_listed = |id| {
        let mut listed = view.cluster.membership().into_iter().flatten();
        listed.any(|one| one.id == id)
    };
    own.member_id != member.id && is_listed(own.member_id) && is_listed(member.id)
}

/// Whether more than the host's own settings say that its peer URL leads to it.
fn has_peer_address(spec: &MemberSpec, view: &View) -> bool {
    let address = spec.peer_address();
    let variable = if spec.peer_address.is_some() { "etcd_peer_address" } else { "etcd_address" };
    let is_from_inventory = !spec.found.contains(variable) || address == spec.host.as_str();
    let is_on_interface = || {
        let own = view.facts(&spec.host).map(|facts| &facts.addresses);
        (own.zip(address.parse().ok())).is_some_and(|(own, address)| own.contains(&address))
    };
    // Kubernetes gives a pod its DNS name.
    is_from_inventory || spec.is_pod || is_loopback(&spec.peer_url()) || is_on_interface()
}

fn had_address(member: &Member, spec: &MemberSpec) -> bool {
    let urls = member.peer_urls.iter();
    urls.filter_map(|url| EndpointUrl::parse(url)?.ip())
        .any(|ip| spec.former_addresses.contains(&ip))
}

fn is_namesake(member: &Member, spec: &MemberSpec, view: &View) -> bool {
    if member.name.is_empty() || member.name != spec.name {
        return false;
    }
    let is_absent_here = view
        .cluster
        .members
        .get(&spec.host)
        .is_some_and(|probe| probe.is_down() || matches!(probe, MemberProbe::Serving(_)));
    let runs_elsewhere = is_absent_here && connected_host(member, view).is_some();
    !runs_elsewhere
}
