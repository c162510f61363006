//! Whether the members have the same data, according to their hashes.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::{ClusterView, HashKv, MemberStatus};
use crate::host::HostName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Agreement<'a> {
    /// Fewer than two members have hashes that can be compared.
    Unknown,
    Same,
    /// More than half have the same hash. These have another one.
    Minority(Vec<&'a HostName>),
    NoMajority,
}

impl ClusterView {
    fn hashed(&self) -> impl Iterator<Item = (&HostName, &MemberStatus, HashKv)> {
        let cluster_id = self.main_cluster_id();
        let own = self.serving().filter(move |(_, s)| Some(s.cluster_id) == cluster_id);
        own.filter_map(|(host, status)| Some((host, status, status.hash?)))
    }

    /// The revision at which all members have to be asked again, if they were at different ones.
    pub fn common_revision(&self) -> Option<i64> {
        let revisions: BTreeSet<_> = self.hashed().map(|(.., hash)| hash.revision).collect();
        revisions.first().copied().filter(|_| revisions.len() > 1)
    }

    /// Compares the members, except for the hosts in `without`.
    pub fn agreement(&self, without: &[HostName]) -> Agreement<'_> {
        let hashed = || self.hashed().filter(|(host, ..)| !without.contains(host));
        let mut by_hash: BTreeMap<u32, Vec<&HostName>> = BTreeMap::new();
        for (host, _, hash) in hashed() {
            by_hash.entry(hash.hash).or_default().push(host);
        }
        let ranges = hashed().map(|(.., hash)| (hash.revision, hash.compact_revision));
        // Versions differ in how they hash the keys that a compaction has kept.
        let versions: BTreeSet<_> = hashed().map(|(_, status, _)| &status.version).collect();
        let count = hashed().count();
        if count < 2 || ranges.collect::<BTreeSet<_>>().len() > 1 {
            return Agreement::Unknown;
        }
        let (majority, rest): (Vec<_>, Vec<_>) =
            by_hash.into_values().partition(|hosts| 2 * hosts.len() > count);
        match (majority.is_empty(), rest.is_empty()) {
            (_, true) => Agreement::Same,
            _ if versions.len() > 1 => Agreement::Unknown,
            (true, _) => Agreement::NoMajority,
            (false, _) => Agreement::Minority(rest.concat()),
        }
    }

    /// Whether a member's data differs from that of the majority.
    pub fn is_in_minority(&self, host: &HostName) -> bool {
        matches!(self.agreement(&[]), Agreement::Minority(hosts) if hosts.contains(&host))
    }

    /// Such as "hashes at revision 7: etcd1 0a1b2c3d, etcd2 99887766".
    pub fn hashes_text(&self) -> String {
        let each = self.hashed().map(|(host, _, hash)| format!("{host} {:08x}", hash.hash));
        let revision = self.hashed().next().map_or(0, |(.., hash)| hash.revision);
        let each = each.collect::<Vec<_>>().join(", ");
        format!("hashes at revision {revision}: {each}")
    }
}
