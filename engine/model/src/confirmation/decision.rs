//! Decides whether the host that the operator has given is in one cluster with the hosts that were
//! found from it.
//!
//! The given host's own files only say where to look: a former member and a clone have the same
//! files. A wrong yes would let a drill on such a host restore the production cluster.
//!
//! So the found hosts are only used if they confirm the given one. The member list of a running
//! cluster decides first. Without one, a single current list that lacks the given host is enough to
//! say no. If no other host has a list, as in an outage that needs a restore, the given host's own
//! files count.
//!
//! The input is [`Witnesses`], not a view, so the rules can be tested without hosts. The result is
//! a [`Membership`], with a [`Testimony`] for each found host. `status -v` and `repair -v` print
//! both. `cluster/confirmation.rs` in `engine/operations` also checks that the address in the
//! member list leads to the same machine.

use std::collections::BTreeSet;
use std::fmt;

use crate::host::HostName;

pub struct Witnesses {
    pub given: Witness,
    pub found: Vec<Witness>,
}

#[derive(Clone)]
pub struct Witness {
    pub host: HostName,
    pub list: ListReading,
}

#[derive(Clone)]
pub enum ListReading {
    /// The host is unreachable, or its disk wasn't read.
    NotQueried,
    /// The host has no data with a member list.
    NothingFound,
    /// etcd runs there, but neither its API nor its disk shows the list.
    Hidden,
    Read(MemberList),
}

/// The member list that one host has now, from its API or else from its disk.
#[derive(Clone, Default)]
pub struct MemberList {
    /// The given and found hosts that it lists, by their address or only by their member's name.
    pub hosts: BTreeSet<HostName>,
    /// Whether it lists the given host by its address, and not only by its member's name.
    pub has_given_address: bool,
    pub size: usize,
    /// Whether the host's member follows a leader, so that a majority agrees with the list.
    pub has_leader: bool,
    pub cluster_id: Option<u64>,
    /// The term and the index of the last entry in the WAL, if the WAL was read.
    pub position: Option<(u64, u64)>,
    pub origin: ListOrigin,
    /// Whether the host's configuration, an old data directory or a backup lists the given host.
    pub knew_given: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum ListOrigin {
    #[default]
    Ordinary,
    /// It has only etcd's default peer URL, as after `etcdutl snapshot restore` without flags.
    Defaults {
        /// Whether the host's member is meant to have another peer URL.
        is_configured: bool,
    },
    /// The member is started with `--force-new-cluster`.
    Forced,
    /// It has one member, and that member has no keys.
    EmptySingle,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Membership {
    /// Yes. Only these of the found hosts belong to the cluster.
    ListedByRunningCluster { witness: HostName, hosts: Vec<HostName> },
    /// Yes, with all found hosts.
    ListedBy(HostName),
    /// Yes, with all found hosts: only the given host's own list is left, and no host contradicts it.
    OnlyOwnList,
    /// Yes, with all found hosts: only the configuration is left, and no host contradicts it.
    OnlyConfiguration,
    /// No: this host has a current member list without the given host.
    NotListedBy(HostName),
    /// No: this host might contradict the given one.
    ListHiddenOn(HostName),
}

/// What one found host says about the given host. `HidesList` only matters if no host lists or
/// denies the given host. The remaining variants explain why a host is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Testimony {
    Lists,
    Denies,
    NotQueried,
    HasNoList,
    HidesList,
    Outdated,
    HalfRescued,
    StartedEmpty,
}

impl Witnesses {
    pub fn decide(&self) -> Membership {
        // A cluster that works knows its members better than any disk does.
        let mut confirming = self.lists().filter(|(_, list)| self.lists_given(list));
        if let Some((witness, list)) = confirming.find(|(_, list)| list.is_running_cluster()) {
            return Membership::ListedByRunningCluster {
                witness: witness.clone(),
                hosts: self.hosts_in(list),
            };
        }
        // The given host was removed, or is a clone. One denial is enough: hosts that still list it
        // may have been down since.
        let denying = self.saying(Testimony::Denies);
        if let Some((host, _)) = denying.max_by_key(|(_, list)| (list.has_leader, list.position)) {
            return Membership::NotListedBy(host.clone());
        }
        if let Some((host, _)) = self.saying(Testimony::Lists).max_by_key(|(_, list)| list.position)
        {
            return Membership::ListedBy(host.clone());
        }
        // A running etcd that needs a password may well be production.
        if let Some(hidden) =
            self.found.iter().find(|found| matches!(found.list, ListReading::Hidden))
        {
            return Membership::ListHiddenOn(hidden.host.clone());
        }
        // The other hosts are wiped or off, as in the outages that need a restore.
        match self.given.list() {
            Some(own) if self.lists_given(own) => Membership::OnlyOwnList,
            Some(_) | None => Membership::OnlyConfiguration,
        }
    }

    pub fn testimony(&self, found: &Witness) -> Testimony {
        let list = match &found.list {
            ListReading::NotQueried => return Testimony::NotQueried,
            ListReading::NothingFound => return Testimony::HasNoList,
            ListReading::Hidden => return Testimony::HidesList,
            ListReading::Read(list) => list,
        };
        if self.lists_given(list) {
            return Testimony::Lists;
        }
        if self.is_outdated(list) {
            return Testimony::Outdated;
        }
        match list.origin {
            // Someone has restored a former peer as most tutorials show it.
            ListOrigin::Defaults { .. } if list.knew_given => Testimony::HalfRescued,
            // Someone has tried one of these two manual rescues on each of the two hosts.
            ListOrigin::Defaults { is_configured: true } | ListOrigin::Forced
                if self.was_given_rescued_too(list) =>
            {
                Testimony::HalfRescued
            }
            // An unrelated etcd with default settings.
            ListOrigin::Defaults { .. } => Testimony::Denies,
            // The rescue has worked, and this is now the real cluster.
            ListOrigin::Forced if list.has_leader => Testimony::Denies,
            // The rescue of a former peer hasn't worked.
            ListOrigin::Forced if list.knew_given || self.has_given_cluster_id(list) => {
                Testimony::HalfRescued
            }
            // kubeadm's first node starts as a cluster of one once it has lost its data.
            ListOrigin::EmptySingle => Testimony::StartedEmpty,
            ListOrigin::Forced | ListOrigin::Ordinary => Testimony::Denies,
        }
    }

    /// Members of two clusters may have the same name. So a name alone only counts if no running
    /// cluster lists the given host's address.
    fn lists_given(&self, list: &MemberList) -> bool {
        if !list.hosts.contains(&self.given.host) {
            return false;
        }
        let is_address_taken =
            self.lists().any(|(_, other)| other.is_running_cluster() && other.has_given_address);
        list.has_given_address || !is_address_taken
    }

    /// A member that was down while the given host joined doesn't list it. The later list that shows
    /// this may be the given host's own.
    fn is_outdated(&self, list: &MemberList) -> bool {
        // A list whose WAL wasn't read may well be the latest one.
        if list.position.is_none() {
            return false;
        }
        let is_later = |other: &MemberList| {
            other.cluster_id == list.cluster_id && other.position > list.position
        };
        !list.has_leader
            && self.lists().any(|(_, other)| is_later(other) && self.lists_given(other))
    }

    fn has_given_cluster_id(&self, list: &MemberList) -> bool {
        self.given.list().is_some_and(|own| own.cluster_id == list.cluster_id)
    }

    fn was_given_rescued_too(&self, list: &MemberList) -> bool {
        let origin = self.given.list().map(|own| own.origin);
        matches!(origin, Some(ListOrigin::Defaults { .. } | ListOrigin::Forced))
            && self.has_given_cluster_id(list)
    }

    /// The found hosts in a running cluster's list. A host that is still listed, but was reused for
    /// another running cluster, is left out.
    fn hosts_in(&self, cluster: &MemberList) -> Vec<HostName> {
        let is_reused = |found: &Witness| {
            found.list().is_some_and(|own| own.is_running_cluster() && !self.lists_given(own))
        };
        self.found
            .iter()
            .filter(|found| cluster.hosts.contains(&found.host) && !is_reused(found))
            .map(|found| found.host.clone())
            .collect()
    }

    /// The lists that were read. The given host's comes last.
    fn lists(&self) -> impl Iterator<Item = (&HostName, &MemberList)> {
        let all = self.found.iter().chain([&self.given]);
        all.filter_map(|witness| Some((&witness.host, witness.list()?)))
    }

    fn saying(&self, wanted: Testimony) -> impl Iterator<Item = (&HostName, &MemberList)> {
        let found = self.found.iter().filter(move |found| self.testimony(found) == wanted);
        found.filter_map(|found| Some((&found.host, found.list()?)))
    }
}

impl Witness {
    const fn list(&self) -> Option<&MemberList> {
        match &self.list {
            ListReading::Read(list) => Some(list),
            ListReading::NotQueried | ListReading::NothingFound | ListReading::Hidden => None,
        }
    }
}

impl MemberList {
    /// A single member always has a leader, so that proves nothing.
    const fn is_running_cluster(&self) -> bool {
        self.has_leader && self.size > 1
    }
}

/// Continues a sentence about the given host.
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ListedByRunningCluster { witness, .. } => {
                write!(f, "is listed by the cluster that runs on {witness}")
            }
            Self::ListedBy(host) => write!(f, "is listed by {host}, and no host contradicts that"),
            Self::OnlyOwnList => {
                f.write_str("is listed by its own data, and no host contradicts that")
            }
            Self::OnlyConfiguration => {
                f.write_str("is in no member list, but no host contradicts its configuration")
            }
            Self::NotListedBy(host) => write!(f, "isn't listed by {host}"),
            Self::ListHiddenOn(host) => {
                write!(f, "can't be confirmed without the member list on {host}")
            }
        }
    }
}

/// Continues a sentence about a found host.
impl fmt::Display for Testimony {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lists => "lists it",
            Self::Denies => "doesn't list it",
            Self::NotQueried => "couldn't be queried",
            Self::HasNoList => "has no member list",
            Self::HidesList => "runs etcd, but its member list can't be read",
            Self::Outdated => "has an outdated member list",
            Self::HalfRescued => "has lost its peers in a manual rescue",
            Self::StartedEmpty => "has started alone, without data",
        })
    }
}
