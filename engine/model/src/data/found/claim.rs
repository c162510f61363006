//! Decides whose data a found copy is. A host may have files of several clusters.
//!
//! A wrong yes would let `repair` recover another cluster's data. A copy belongs to this cluster if
//! its member list has the URL or the ID of a current member. A member's name is enough for a
//! directory next to that member's data directory, such as `DATA_DIR.bak`. Any etcd may have the
//! default peer URL, so that URL only counts together with the member's own name.
//!
//! The result is a [`Claim`], which `status -v` and `repair -v` print as the reason.

use std::fmt;

use crate::cluster::Member;
use crate::endpoint_url::EndpointUrl;
use crate::host::MemberSpec;

pub(super) struct ClaimFacts<'a> {
    /// The members that the copy lists.
    pub listed: &'a [Member],
    /// The cluster's members, as the inventory and their hosts describe them.
    pub cluster: Vec<&'a MemberSpec>,
    /// The cluster's member list. None if no member or disk shows one.
    pub current: Option<&'a [Member]>,
    /// The name of the member on the host that has the copy.
    pub local_name: &'a str,
    /// For a directory whose path begins like that member's data directory: the rest, such as `.bak`.
    pub suffix: Option<&'a str>,
    /// Whether the operator has named it with `etcd_data_copy`.
    pub is_named: bool,
}

/// What ties a copy to this cluster. The weakest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// It isn't used.
    Nothing,
    /// A person has to vouch for it.
    OnlyDefaults,
    // Each of the following shows that it is the cluster's.
    MemberName,
    MemberUrl,
    MemberId,
    RenamedDataDir,
    NamedByOperator,
}

impl ClaimFacts<'_> {
    pub fn decide(&self) -> Claim {
        if self.is_named {
            return Claim::NamedByOperator;
        }
        let pairs = self
            .listed
            .iter()
            .flat_map(|entry| self.cluster.iter().map(|spec| by_entry(entry, spec)));
        let by_entries = pairs.max().unwrap_or(Claim::Nothing);
        if self.is_renamed_data_dir(by_entries) {
            Claim::RenamedDataDir
        } else if self.shares_member_id() {
            Claim::MemberId
        } else {
            by_entries
        }
    }

    fn is_renamed_data_dir(&self, by_entries: Claim) -> bool {
        let Some(suffix) = self.suffix else {
            return false;
        };
        // A second etcd on the same host couldn't have used the same default ports.
        if by_entries == Claim::OnlyDefaults {
            return true;
        }
        // `etcd.bak` is a copy, even if the host had another address then. `etcd-events` may be a
        // second cluster whose members have the same names.
        let has_local_name =
            self.listed.is_empty() || self.listed.iter().any(|entry| entry.name == self.local_name);
        has_local_name && suffix.starts_with(['.', '/'])
    }

    /// An ID follows from a peer URL, so every etcd with the default URL has the same one.
    fn shares_member_id(&self) -> bool {
        let Some(current) = self.current else {
            return false;
        };
        let mut distinct = self.listed.iter().filter(|entry| !entry.has_default_peer_url());
        distinct.any(|entry| current.iter().any(|member| member.id == entry.id))
    }
}

/// Compares one entry of the copy's list with one member of the cluster.
fn by_entry(entry: &Member, spec: &MemberSpec) -> Claim {
    let client_urls = entry.client_urls.iter().filter_map(|url| EndpointUrl::parse(url));
    let on_same_port: Vec<_> = client_urls.filter(|url| url.port == spec.client_port).collect();
    if on_same_port.iter().any(|url| url.host == spec.address && !url.is_loopback()) {
        return Claim::MemberUrl;
    }
    if !entry.has_default_peer_url() {
        return if entry.peer_urls.contains(&spec.peer_url()) {
            Claim::MemberUrl
        } else {
            Claim::Nothing
        };
    }
    // After a restore without flags, the peer URL is the default, but the member still publishes its
    // own name and client URL.
    let has_other_port = !entry.client_urls.is_empty() && on_same_port.is_empty();
    if entry.name != spec.name || has_other_port {
        Claim::Nothing
    } else if entry.name == "default" {
        Claim::OnlyDefaults
    } else {
        Claim::MemberName
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "nothing shows that it is this cluster's",
            Self::OnlyDefaults => {
                "it has etcd's default name and URLs, so it may be another etcd's"
            }
            Self::MemberName => "it lists a member's name",
            Self::MemberUrl => "it lists a member's URL",
            Self::MemberId => "it lists a member's ID",
            Self::RenamedDataDir => "it is named after the member's data directory",
            Self::NamedByOperator => "`etcd_data_copy` names it",
        })
    }
}
