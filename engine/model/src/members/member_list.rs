//! Who the members are, even if none of them answers: by their disks, or else by their settings.

use std::collections::BTreeSet;

use runbook_etcd::Settings;

use crate::cluster::Member;
use crate::data::{CopyState, found};
use crate::endpoint_url::EndpointUrl;
use crate::facts::{Connect, Endpoint};
use crate::guard::{host_of, member_text};
use crate::host::{HostName, MemberSpec};
use crate::identity::entry_in;
use crate::stored::StoredData;
use crate::view::View;

impl Member {
    /// Where the other members reach it.
    pub fn peer_endpoint(&self) -> Option<Endpoint> {
        let url = EndpointUrl::parse(self.peer_urls.first()?)?;
        Some(Endpoint { address: url.host, port: url.port })
    }

    pub(crate) fn address(&self) -> Option<String> {
        self.addresses().next()
    }

    /// Its host's addresses, except for loopback addresses. Anything but a plain address could be an
    /// option for ssh, or a pattern of hosts.
    pub fn addresses(&self) -> impl Iterator<Item = String> {
        let is_plain = |host: &str| {
            !host.starts_with('-')
                && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        };
        let urls = self.client_urls.iter().chain(&self.peer_urls);
        urls.filter_map(|url| EndpointUrl::parse(url))
            .filter(move |url| {
                !url.is_loopback()
                    && !url.is_wildcard()
                    && (url.ip().is_some() || is_plain(&url.host))
            })
            .map(|url| url.host)
    }
}

impl View {
    /// The member list that a member reports, or else the newest one on the disks that were read.
    pub fn member_list(&self) -> Option<&[Member]> {
        self.cluster.membership().or_else(|| self.stored_member_list())
    }

    /// If the disks are of several clusters, the cluster with the most disks decides.
    fn stored_member_list(&self) -> Option<&[Member]> {
        let disks = self.specs.keys().filter_map(|host| {
            let stored = self.stored_data(host)?;
            let log = stored.log.as_ref()?;
            // A disk that was cloned, or restored without flags, doesn't list its own host.
            let is_own = |m: &Member| host_of(m, self).is_some_and(|spec| spec.host == *host);
            stored.members.iter().any(is_own).then_some((log, &stored.members))
        });
        let size = |id| disks.clone().filter(|(log, _)| log.cluster_id == id).count();
        let newest = disks
            .clone()
            .max_by_key(|(log, _)| (size(log.cluster_id), log.last_term, log.last_index));
        newest.map(|(_, members)| members.as_slice())
    }

    /// A host's entry in [`View::member_list`].
    pub fn entry_of(&self, host: &HostName) -> Option<&Member> {
        entry_in(self.member_list()?, host, self)
    }

    /// The voters that only disks list, and that aren't in the inventory.
    pub fn unqueried_voters(&self) -> impl Iterator<Item = &Member> {
        let listed = self.stored_member_list().filter(|_| self.cluster.membership().is_none());
        listed
            .into_iter()
            .flatten()
            .filter(|m| self.votes.is_voter(m) && host_of(m, self).is_none())
    }

    /// Whether a host has connected to the member's peer port.
    pub fn accepts_peers(&self, member: &Member) -> bool {
        self.peer_connections(member).any(|result| *result == Connect::Accepted)
    }

    /// What has happened when the hosts tried the member's peer port.
    pub(crate) fn peer_connections(&self, member: &Member) -> impl Iterator<Item = &Connect> {
        let endpoint = member.peer_endpoint().map(|endpoint| endpoint.to_string());
        let hosts = self.hosts.values().flatten();
        hosts.filter_map(move |facts| facts.endpoints.get(endpoint.as_ref()?))
    }

    pub fn is_on_host(&self, member: &Member, spec: &MemberSpec) -> bool {
        let own = self.facts(&spec.host).into_iter().flat_map(|facts| &facts.addresses);
        let mut own = own.map(ToString::to_string).chain([spec.host.to_string()]);
        member.address().is_some_and(|address| own.any(|own| own == address))
    }

    pub(crate) fn forces_new_cluster(&self, spec: &MemberSpec) -> bool {
        // After a reset, k3s and RKE2 leave the flag in a file that they write again at their next start.
        !spec.shares_unit()
            && self.settings_on(spec).is_some_and(|settings| settings.is_on("force-new-cluster"))
    }

    pub(crate) fn initial_cluster(&self, spec: &MemberSpec) -> Vec<Member> {
        self.settings_on(spec).map(founders).unwrap_or_default()
    }

    fn settings_on(&self, spec: &MemberSpec) -> Option<&Settings> {
        self.installation_on_host(&spec.host)?.current_settings()
    }
}

/// The URL at which the others dial a member without a leader, if the member is configured with
/// another URL, and can't be reached at the old one.
pub fn outdated_peer_url<'v>(view: &'v View, host: &HostName) -> Option<&'v String> {
    let entry = view.entry_of(host)?;
    let spec = &view.specs[host];
    if has_lost_address(view, entry, spec) || has_moved_listener(view, entry, spec) {
        entry.peer_urls.first()
    } else {
        None
    }
}

/// Whether the member listens at its configured peer URL, and at none of those in the member list.
fn has_moved_listener(view: &View, entry: &Member, spec: &MemberSpec) -> bool {
    let Some(settings) = view.settings_on(spec) else {
        return false;
    };
    let listeners: Vec<_> =
        settings.list("listen-peer-urls").filter_map(EndpointUrl::parse).collect();
    let may_listen_at = |url: &str| {
        EndpointUrl::parse(url).is_none_or(|url| {
            // A name may resolve to any address.
            let has_address =
                |own: &EndpointUrl| own.is_wildcard() || url.ip().is_none() || own.ip() == url.ip();
            listeners.iter().any(|own| own.port == url.port && has_address(own))
        })
    };
    !view.quorum().holds()
        && spec.former_addresses.is_empty()
        && settings.list("initial-advertise-peer-urls").any(may_listen_at)
        && !entry.peer_urls.iter().any(|url| may_listen_at(url))
}

/// The hosts in the only host's settings, if its data knows each of them at another address. No
/// list can confirm them, so the operator has to name them.
pub fn moved_hosts(view: &View) -> Option<Vec<String>> {
    if view.specs.len() != 1 {
        return None;
    }
    let spec = view.specs.values().next()?;
    view.entry_of(&spec.host).filter(|entry| has_lost_address(view, entry, spec))?;
    let old: Vec<_> = view.member_list()?.iter().filter_map(Member::peer_endpoint).collect();
    let new: Vec<_> = view.initial_cluster(spec).iter().filter_map(Member::address).collect();
    (new.len() > 1 && old.iter().all(|known| !new.contains(&known.address))).then_some(new)
}

fn has_lost_address(view: &View, entry: &Member, spec: &MemberSpec) -> bool {
    let own = view.facts(&spec.host).map_or(&[][..], |facts| &facts.addresses);
    let is_own = |url: &String| {
        Some(own.contains(&EndpointUrl::parse(url)?.ip().filter(|ip| !ip.is_loopback())?))
    };
    !view.quorum().holds()
        && spec.former_addresses.is_empty()
        && is_own(&spec.peer_url()) == Some(true)
        && entry.peer_urls.iter().all(|url| is_own(url) == Some(false))
}

/// The names of the voters that may exist on other hosts than the inventory's. Without a member list,
/// the hosts' settings name them, and those may be out of date.
pub fn voters_elsewhere(view: &View) -> Vec<String> {
    let listed = view.member_list().unwrap_or_default().iter();
    let mut members: Vec<_> = listed.filter(|m| view.votes.is_voter(m)).cloned().collect();
    if view.member_list().is_none() {
        let installations = view.specs.keys().filter_map(|host| view.installation_on_host(host));
        members.extend(installations.flat_map(|found| founders(&found.start_settings())));
    }
    let is_known = |member: &Member| {
        member.has_default_peer_url()
            || host_of(member, view).is_some()
            || view.specs.values().any(|spec| view.is_on_host(member, spec))
    };
    let others = members.iter().filter(|member| !is_known(member));
    let names: BTreeSet<_> = others.map(|member| member_text(member, None)).collect();
    names.into_iter().collect()
}

/// The members in `initial-cluster`.
pub(crate) fn founders(settings: &Settings) -> Vec<Member> {
    let mut members: Vec<Member> = Vec::new();
    let entries = settings.list("initial-cluster");
    // A member with several peer URLs has an entry for each.
    for (name, url) in entries.filter_map(|entry| entry.split_once('=')) {
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => member.peer_urls.push(url.to_owned()),
            None => members.push(Member {
                name: name.to_owned(),
                peer_urls: vec![url.to_owned()],
                ..Member::default()
            }),
        }
    }
    members
}

/// The addresses of members that the inventory doesn't have.
pub fn other_members(view: &View) -> Vec<String> {
    let found: BTreeSet<_> = member_sources(view).into_iter().flat_map(|(_, all)| all).collect();
    found.into_iter().collect()
}

/// The same, grouped by where they were found.
pub fn member_sources(view: &View) -> Vec<(String, Vec<String>)> {
    // An address doesn't name a pod or a container.
    if !view.platform().has_own_host()
        || view.has_container_peers()
        || view.has_final_hosts
        || moved_hosts(view).is_some()
    {
        return Vec::new();
    }
    let reported = view.cluster.membership().unwrap_or_default();
    let mut lists = vec![("the member list".to_owned(), reported.to_vec())];
    for spec in view.specs.values() {
        let is_own = |all: &[Member]| {
            all.iter().any(|m| {
                m.peer_urls.contains(&spec.peer_url())
                    || m.client_urls.contains(&spec.client_url())
                    || view.is_on_host(m, spec)
                    || !spec.former_addresses.is_empty() && m.name == spec.name
            })
        };
        lists.extend(lists_on(view, spec).into_iter().filter(|(_, all)| is_own(all)));
    }
    let mut seen = BTreeSet::new();
    let new = lists.into_iter().map(|(source, members)| {
        let is_known = |m: &Member| {
            host_of(m, view).is_some() || view.specs.values().any(|spec| view.is_on_host(m, spec))
        };
        let addresses = members.iter().filter(|m| !is_known(m)).filter_map(Member::address);
        (source, addresses.filter(|address| seen.insert(address.clone())).collect::<Vec<_>>())
    });
    new.filter(|(_, addresses)| !addresses.is_empty()).collect()
}

/// The lists that say with whom a member was in a cluster. Settings and snapshots may be years
/// old, so they only count if the member's data doesn't show its cluster.
pub(crate) fn lists_on(view: &View, spec: &MemberSpec) -> Vec<(String, Vec<Member>)> {
    let host = &spec.host;
    let reported = view.cluster.membership().filter(|_| view.entry_of(host).is_some());
    let current = reported.or(view.stored_data(host).map(StoredData::named_members));
    let current = current.unwrap_or_default();
    let mut lists = vec![(format!("the disk of {host}"), current.to_vec())];
    if view.quorum().holds() && view.quorum().voters > 1 {
        return Vec::new();
    }
    for copy in found::in_state(view, CopyState::is_recoverable) {
        lists.push((copy.source.to_string(), copy.database.members));
    }
    if has_left_cluster(view, spec, current) {
        lists.push((format!("the configuration of {host}"), view.initial_cluster(spec)));
    }
    if view.member_list().is_none_or(|all| all.iter().all(Member::has_default_peer_url)) {
        lists.extend(
            view.backup_copies().map(|copy| (copy.source.to_string(), copy.database.members)),
        );
    }
    lists
}

/// Whether a host's `current` list is lost, or was replaced by a rescue by hand.
pub(crate) fn has_left_cluster(view: &View, spec: &MemberSpec, current: &[Member]) -> bool {
    current.iter().all(Member::has_default_peer_url) || view.forces_new_cluster(spec)
}

impl StoredData {
    /// The member list, or else the members that the database names, which may include former ones.
    pub fn named_members(&self) -> &[Member] {
        match self.sound_database().or(self.remains.as_ref()) {
            Some(database) if self.members.is_empty() => &database.members,
            _ => &self.members,
        }
    }
}
