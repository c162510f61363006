//! Whether the hosts that a member list leads to count the given host as one of their members.
//!
//! `decision.rs` has the rules. This file takes their input from a view.

mod decision;
#[cfg(test)]
mod tests;

use std::fmt;

use self::decision::{ListOrigin, ListReading, MemberList, Membership, Witness, Witnesses};
use crate::cluster::Member;
use crate::facts::HostFacts;
use crate::guard::host_of;
use crate::host::{HostName, MemberSpec};
use crate::member_list::lists_on;
use crate::stored::StoredData;
use crate::view::View;

/// The cluster that lists a host. The caller still has to check that the entry's address is the host's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The found hosts that belong to that cluster.
    pub hosts: Vec<HostName>,
    /// The host's own entry, if any list has one.
    pub entry: Option<Member>,
    /// The addresses in the list with that entry.
    pub addresses: Vec<String>,
}

/// A cluster that a host's files name, but that doesn't confirm the host as its member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCluster {
    pub outsider: HostName,
    pub addresses: Vec<String>,
    pub denial: Denial,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    NotListedBy(HostName),
    /// This host's etcd runs, but shows no member list.
    UnreadOn(HostName),
    /// The cluster reaches the member at this address.
    OtherAddress(String),
}

impl OtherCluster {
    /// False if the host may well be a member, and only the proof is missing.
    pub const fn is_proven(&self) -> bool {
        match self.denial {
            Denial::NotListedBy(_) | Denial::OtherAddress(_) => true,
            Denial::UnreadOn(_) => false,
        }
    }
}

impl fmt::Display for OtherCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outsider = &self.outsider;
        let addresses = self.addresses.join(", ");
        let has_files = format!("the files on {outsider} name {addresses}");
        match &self.denial {
            Denial::NotListedBy(host) => {
                write!(f, "{has_files}, but the etcd on {host} doesn't list {outsider} as a member")
            }
            Denial::OtherAddress(address) => {
                write!(f, "{has_files}, but {outsider} isn't the machine at {address}")
            }
            Denial::UnreadOn(host) => write!(
                f,
                "whether {outsider} is in one cluster with {addresses} is unknown: the member list on {host} can't be read"
            ),
        }
    }
}

/// Asks the `found` hosts about the `given` one.
///
/// # Errors
/// If they are a cluster without that host.
pub fn confirm(
    view: &View,
    given: &MemberSpec,
    found: &[HostName],
) -> Result<Confirmation, OtherCluster> {
    let by_list = |members: &[Member], hosts| Confirmation {
        hosts,
        entry: entry_in(view, members, given).cloned(),
        addresses: addresses(members),
    };
    let other =
        |addresses, denial| OtherCluster { outsider: given.host.clone(), addresses, denial };
    match witnesses(view, given, found).decide() {
        Membership::ListedByRunningCluster { witness, hosts } => {
            Ok(by_list(members_on(view, &witness), hosts))
        }
        Membership::ListedBy(host) => Ok(by_list(members_on(view, &host), found.to_vec())),
        Membership::OnlyOwnList => Ok(by_list(members_on(view, &given.host), found.to_vec())),
        Membership::OnlyConfiguration => Ok(by_list(&view.initial_cluster(given), found.to_vec())),
        Membership::NotListedBy(host) => {
            let mut listed = addresses(members_on(view, &host));
            if listed.is_empty() {
                listed.push(host.to_string());
            }
            Err(other(listed, Denial::NotListedBy(host)))
        }
        Membership::ListHiddenOn(host) => {
            let all = found.iter().map(ToString::to_string).collect();
            Err(other(all, Denial::UnreadOn(host)))
        }
    }
}

/// The reasons for the result of [`confirm`], for `-v`.
pub fn explain(view: &View, given: &MemberSpec, found: &[HostName]) -> String {
    let all = witnesses(view, given, found);
    let each: Vec<_> =
        all.found.iter().map(|found| format!("{} {}", found.host, all.testimony(found))).collect();
    format!("{} {} ({})", given.host, all.decide(), each.join("; "))
}

/// Whether the host's data makes it a cluster of one, which contacts no other host.
pub fn is_cluster_of_one(view: &View, host: &HostName) -> bool {
    members_on(view, host).len() == 1
}

fn witnesses(view: &View, given: &MemberSpec, found: &[HostName]) -> Witnesses {
    let witness =
        |spec: &MemberSpec| Witness { host: spec.host.clone(), list: read_list(view, spec, given) };
    Witnesses {
        given: witness(given),
        found: found.iter().filter_map(|host| view.specs.get(host)).map(witness).collect(),
    }
}

fn read_list(view: &View, spec: &MemberSpec, given: &MemberSpec) -> ListReading {
    let host = &spec.host;
    let members = members_on(view, host);
    if members.is_empty() {
        return why_no_list(view, host);
    }
    let wal = view.stored_data(host).and_then(|stored| stored.log.as_ref());
    let reported_id = view.cluster.status(host).map(|status| status.cluster_id);
    let listed = view.specs.values().filter(|known| entry_in(view, members, known).is_some());
    let former_lists = lists_on(view, spec);
    ListReading::Read(MemberList {
        hosts: listed.map(|known| known.host.clone()).collect(),
        has_given_address: members.iter().any(|member| view.is_on_host(member, given)),
        size: members.len(),
        has_leader: view.is_led(host),
        cluster_id: reported_id.or(wal.map(|wal| wal.cluster_id)),
        position: wal.map(|wal| (wal.last_term, wal.last_index)),
        origin: origin(view, spec, members),
        knew_given: former_lists.iter().any(|(_, list)| entry_in(view, list, given).is_some()),
    })
}

fn why_no_list(view: &View, host: &HostName) -> ListReading {
    let is_wiped = view.data_dir(host).is_some_and(|dir| !dir.has_member && !dir.is_unreadable);
    match view.stored.get(host) {
        _ if view.is_led(host) => ListReading::Hidden,
        Some(Err(_)) if view.member_process(host).is_some() => ListReading::Hidden,
        Some(Ok(_)) => ListReading::NothingFound,
        None if is_wiped => ListReading::NothingFound,
        Some(Err(_)) | None => ListReading::NotQueried,
    }
}

fn origin(view: &View, spec: &MemberSpec, members: &[Member]) -> ListOrigin {
    if members.iter().all(Member::has_default_peer_url) {
        ListOrigin::Defaults { is_configured: spec.peer_address() != "localhost" }
    } else if view.forces_new_cluster(spec) {
        ListOrigin::Forced
    } else if members.len() == 1 && view.held_data(&spec.host).is_some_and(|data| data.is_blank()) {
        ListOrigin::EmptySingle
    } else {
        ListOrigin::Ordinary
    }
}

/// The list that the host's member reports, or else the one on its disk.
fn members_on<'a>(view: &'a View, host: &HostName) -> &'a [Member] {
    let reported = view.cluster.status(host).and_then(|status| status.members.as_deref());
    reported.or(view.stored_data(host).map(StoredData::named_members)).unwrap_or_default()
}

/// The entry that a host takes for its own, by its address or only by its name.
fn entry_in<'m>(view: &View, list: &'m [Member], spec: &MemberSpec) -> Option<&'m Member> {
    let entries = || list.iter().filter(|member| !member.has_default_peer_url());
    let is_named = |member: &&Member| {
        member.name == spec.name || host_of(member, view).is_some_and(|own| own.host == spec.host)
    };
    entries().find(|member| view.is_on_host(member, spec)).or_else(|| entries().find(is_named))
}

fn addresses(members: &[Member]) -> Vec<String> {
    let mut all: Vec<_> = members.iter().filter_map(Member::address).collect();
    all.sort();
    all
}

impl HostFacts {
    /// A clone has the original's machine id, and containers share their boot id.
    pub fn is_same_machine(&self, other: &Self) -> bool {
        self.boot_id == other.boot_id && self.hostname == other.hostname
    }
}
