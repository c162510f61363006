//! Whether the hosts that a member list leads to count the given host as one of their members.
//!
//! A list on a disk only says where to look: a former member and a clone have one, too.

use std::fmt;

use crate::cluster::Member;
use crate::facts::HostFacts;
use crate::guard::host_of;
use crate::host::{HostName, MemberSpec};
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

/// A cluster that a host's files name, but that the host isn't a member of.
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

impl fmt::Display for OtherCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (outsider, addresses) = (&self.outsider, self.addresses.join(", "));
        write!(
            f,
            "{outsider} has files of the cluster on {addresses}, but "
        )?;
        match &self.denial {
            Denial::NotListedBy(host) => write!(f, "{host} doesn't list it as a member"),
            Denial::UnreadOn(host) => write!(f, "the member list on {host} can't be read"),
            Denial::OtherAddress(address) => write!(f, "it isn't the machine at {address}"),
        }
    }
}

/// The member list that one host has now.
struct HostList<'a> {
    spec: &'a MemberSpec,
    members: &'a [Member],
    /// Its member follows a leader, so a majority agrees with the list.
    is_led: bool,
    cluster_id: Option<u64>,
    /// The term and the index of its last entry.
    position: Option<(u64, u64)>,
}

impl HostList<'_> {
    const fn is_running_group(&self) -> bool {
        self.is_led && self.members.len() > 1
    }
}

fn addresses(members: &[Member]) -> Vec<String> {
    let mut all: Vec<_> = members.iter().filter_map(Member::address).collect();
    all.sort();
    all
}

impl View {
    /// Asks the `found` hosts about the `given` one. A host without data has no say.
    ///
    /// # Errors
    /// If they are a cluster without that host.
    pub fn confirm(
        &self,
        given: &MemberSpec,
        found: &[HostName],
    ) -> Result<Confirmation, OtherCluster> {
        let hosts = found.iter().chain([&given.host]);
        let lists: Vec<_> = hosts.filter_map(|host| self.host_list(host)).collect();
        // Members of two clusters may have the same name, so a name only counts if no majority knows the address.
        let has_address =
            |list: &HostList<'_>| list.members.iter().any(|m| self.is_on_host(m, given));
        let needs_address = lists
            .iter()
            .any(|list| list.is_running_group() && has_address(list));
        let (confirming, mut denying): (Vec<_>, Vec<_>) = lists.iter().partition(|list| {
            self.entry_in(list.members, given).is_some() && (!needs_address || has_address(list))
        });
        let confirmation = |members: &[Member], hosts| Confirmation {
            hosts,
            entry: self.entry_in(members, given).cloned(),
            addresses: addresses(members),
        };
        if let Some(majority) = confirming.iter().find(|list| list.is_running_group()) {
            denying.retain(|list| list.is_running_group());
            let belongs = |host: &&HostName| {
                self.entry_in(majority.members, &self.specs[*host])
                    .is_some()
                    && denying.iter().all(|list| list.spec.host != **host)
            };
            let hosts = found.iter().filter(belongs).cloned().collect();
            return Ok(confirmation(majority.members, hosts));
        }
        denying.retain(|list| {
            list.spec.host != given.host
                && !is_outdated(list, &confirming)
                && !self.is_half_rescued(list, given)
        });
        let other = |addresses, denial| OtherCluster {
            outsider: given.host.clone(),
            addresses,
            denial,
        };
        if let Some(list) = denying
            .iter()
            .max_by_key(|list| (list.is_led, list.position))
        {
            let (host, mut all) = (&list.spec.host, addresses(list.members));
            all.extend(all.is_empty().then(|| host.to_string()));
            return Err(other(all, Denial::NotListedBy(host.clone())));
        }
        let is_unconfirmed = confirming.iter().all(|list| list.spec.host == given.host);
        if let Some(host) = found
            .iter()
            .find(|host| is_unconfirmed && self.hides_list(host))
        {
            let all = found.iter().map(ToString::to_string).collect();
            return Err(other(all, Denial::UnreadOn(host.clone())));
        }
        let newest = confirming
            .iter()
            .max_by_key(|list| (list.spec.host != given.host, list.position));
        let members = newest.map_or_else(|| self.initial_cluster(given), |l| l.members.to_vec());
        Ok(confirmation(&members, found.to_vec()))
    }

    /// Whether the host's data makes it a cluster of one, which contacts no other host.
    pub fn is_cluster_of_one(&self, host: &HostName) -> bool {
        self.host_list(host)
            .is_some_and(|list| list.members.len() == 1)
    }

    fn host_list(&self, host: &HostName) -> Option<HostList<'_>> {
        let (status, stored) = (self.cluster.status(host), self.stored_data(host));
        let log = stored.and_then(|stored| stored.log.as_ref());
        let reported = status.and_then(|status| status.members.as_deref());
        let members = reported.or(stored.map(|stored| stored.named_members()));
        Some(HostList {
            spec: self.specs.get(host)?,
            members: members.filter(|all| !all.is_empty())?,
            is_led: self.is_led(host),
            cluster_id: status.map(|s| s.cluster_id).or(log.map(|l| l.cluster_id)),
            position: log.map(|log| (log.last_term, log.last_index)),
        })
    }

    fn hides_list(&self, host: &HostName) -> bool {
        let is_unread = self.member_process(host).is_some()
            && self.stored.get(host).is_some_and(Result::is_err);
        (self.is_led(host) || is_unread) && self.host_list(host).is_none()
    }

    /// The entry that a host takes for its own, by its address or only by its name.
    pub(crate) fn entry_in<'m>(&self, list: &'m [Member], spec: &MemberSpec) -> Option<&'m Member> {
        let entries = || list.iter().filter(|member| !member.has_default_peer_url());
        let is_named = |member: &&Member| {
            member.name == spec.name
                || host_of(member, self).is_some_and(|own| own.host == spec.host)
        };
        entries()
            .find(|member| self.is_on_host(member, spec))
            .or_else(|| entries().find(is_named))
    }

    /// Whether a host has only lost its peers through a rescue by hand that isn't finished.
    fn is_half_rescued(&self, list: &HostList<'_>, given: &MemberSpec) -> bool {
        let own = self.host_list(&given.host);
        let is_same_cluster = own
            .as_ref()
            .is_some_and(|own| own.cluster_id == list.cluster_id);
        let have_both_left =
            is_same_cluster && own.is_some_and(|own| self.has_left_cluster(given, own.members));
        let mut former = self.lists_on(list.spec).into_iter();
        let knew_given = former.any(|(_, members)| self.entry_in(&members, given).is_some());
        if list.members.iter().all(Member::has_default_peer_url) {
            // An unrelated etcd with default settings has the same list.
            knew_given || have_both_left && list.spec.peer_address() != "localhost"
        } else if self.has_left_cluster(list.spec, list.members) {
            have_both_left || !list.is_led && (knew_given || is_same_cluster)
        } else {
            // kubeadm's first node starts as a cluster of one once it has lost its data.
            let data = self.held_data(&list.spec.host);
            list.members.len() == 1 && data.is_some_and(|data| data.is_blank())
        }
    }
}

/// A member that was down while another one joined doesn't list the new one.
fn is_outdated(list: &HostList<'_>, others: &[&HostList<'_>]) -> bool {
    let is_later = |other: &&HostList<'_>| {
        other.cluster_id == list.cluster_id && other.position > list.position
    };
    !list.is_led && others.iter().any(is_later)
}

impl HostFacts {
    /// A clone has the original's machine id, and containers share their boot id.
    pub fn is_same_machine(&self, other: &Self) -> bool {
        self.boot_id == other.boot_id && self.hostname == other.hostname
    }
}
