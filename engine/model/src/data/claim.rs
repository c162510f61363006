//! Whose data a found copy is. A host may have files of several clusters.

use super::{DataCopy, Source};
use crate::cluster::Member;
use crate::endpoint_url::EndpointUrl;
use crate::host::MemberSpec;
use crate::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    /// Nothing ties it to this cluster.
    None,
    /// It and the member both have etcd's default name and URLs, as every other default etcd has.
    Possible,
    Shown,
}

impl View {
    pub(crate) fn claim(&self, copy: &DataCopy<'_>) -> Claim {
        let (Source::Directory(host, path) | Source::File(host, path)) = copy.source else {
            return Claim::Shown;
        };
        let Some(spec) = self.specs.get(host) else {
            return Claim::None;
        };
        let stored = copy
            .directory()
            .and_then(|place| self.directories.get(&place)?.as_ref().ok());
        let members = stored.map_or(&copy.database.members[..], |stored| stored.named_members());
        let each = members
            .iter()
            .flat_map(|member| self.specs.values().map(|spec| by_entry(member, spec)));
        let by_entries = each.max().unwrap_or(Claim::None);
        let is_renamed = stored
            .and(path.strip_prefix(&spec.data_dir))
            .is_some_and(|rest| {
                // The host may have had another address then.
                let has_name =
                    members.is_empty() || members.iter().any(|member| member.name == spec.name);
                by_entries == Claim::Possible || has_name && rest.starts_with(['.', '/'])
            });
        if is_renamed || self.is_named(copy) || self.knows_an_id(members) {
            Claim::Shown
        } else {
            by_entries
        }
    }

    /// An id follows from a peer URL, so every etcd with the default URL has the same one.
    fn knows_an_id(&self, members: &[Member]) -> bool {
        let mut distinct = members
            .iter()
            .filter(|member| !member.has_default_peer_url());
        let current = self.member_list().unwrap_or_default();
        distinct.any(|member| current.iter().any(|own| own.id == member.id))
    }
}

fn by_entry(member: &Member, spec: &MemberSpec) -> Claim {
    let urls = member
        .client_urls
        .iter()
        .filter_map(|url| EndpointUrl::parse(url));
    let mut on_port = urls.filter(|url| url.port == spec.client_port);
    let has_address = on_port
        .clone()
        .any(|url| url.host == spec.address && !url.is_loopback());
    if has_address || !member.has_default_peer_url() && member.peer_urls.contains(&spec.peer_url())
    {
        return Claim::Shown;
    }
    // After a restore without flags, the member still publishes its own name and client URL.
    let is_same_member = member.has_default_peer_url()
        && member.name == spec.name
        && (member.client_urls.is_empty() || on_port.next().is_some());
    match member.name.as_str() {
        _ if !is_same_member => Claim::None,
        "default" => Claim::Possible,
        _ => Claim::Shown,
    }
}
