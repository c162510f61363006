//! What members report, in a form that can be compared between clusters: with names instead of ids.

use std::collections::BTreeMap;

use runbook_model::cluster::{MemberProbe, MemberStatus, SilentCause};
use runbook_model::host::MemberSpec;

use super::operations::LARGE;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterObservation(pub Vec<MemberObservation>);

impl ClusterObservation {
    pub fn ignore_in_use(&mut self) {
        for member in &mut self.0 {
            if let MemberObservation::Serving(serving) = member {
                serving.is_in_use_large = false;
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberObservation {
    Silent(SilentCause),
    Serving(Box<Serving>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Serving {
    /// Derived from the token and the initial cluster, so it's the same in both clusters.
    pub cluster_id: u64,
    pub leader: Option<String>,
    pub learner: bool,
    pub revision: i64,
    pub version: String,
    pub list: Option<Vec<ListedMember>>,
    pub alarms: Vec<String>,
    pub errors: Vec<String>,
    /// The first member with the same hash, and its compacted revision.
    pub hash: Option<(usize, i64)>,
    /// The database is large.
    pub is_large: bool,
    /// The part in use is large.
    pub is_in_use_large: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedMember {
    pub peer_urls: Vec<String>,
    pub name: String,
    pub learner: bool,
}

/// Names and ids of members, including removed ones.
#[derive(Debug, Default)]
pub struct MemberNames {
    names: BTreeMap<u64, String>,
    /// The newest id of each member.
    ids: BTreeMap<String, u64>,
}

impl MemberNames {
    pub fn know(&mut self, name: &str, id: u64) {
        self.names.insert(id, name.to_owned());
        self.ids.insert(name.to_owned(), id);
    }

    /// A member's id, or one that doesn't exist if it's unknown.
    pub fn id(&self, name: &str) -> u64 {
        self.ids.get(name).copied().unwrap_or(12_345)
    }

    pub fn name(&self, id: u64) -> String {
        self.names.get(&id).cloned().unwrap_or_else(|| "?".to_owned())
    }

    /// Learns ids from the members' own reports, and from their member lists.
    pub fn learn(&mut self, specs: &[MemberSpec], probes: &[MemberProbe]) {
        for (i, status) in statuses(probes) {
            self.names.insert(status.member_id, specs[i].name.clone());
        }
        let newest = statuses(probes).filter(|(_, s)| s.members.is_some());
        let newest = newest.max_by_key(|(_, s)| (s.raft_term, s.raft_index));
        for member in newest.iter().flat_map(|(_, s)| s.members.iter().flatten()) {
            let own = |s: &&MemberSpec| member.peer_urls.contains(&s.peer_url());
            if let Some(spec) = specs.iter().find(own) {
                self.know(&spec.name, member.id);
            }
        }
    }
}

pub fn statuses(probes: &[MemberProbe]) -> impl Iterator<Item = (usize, &MemberStatus)> {
    probes.iter().enumerate().filter_map(|(i, p)| match p {
        MemberProbe::Serving(status) => Some((i, status.as_ref())),
        MemberProbe::Silent { .. } => None,
    })
}

/// `base_revision` is subtracted from all revisions.
pub fn observe(
    names: &MemberNames,
    probes: &[MemberProbe],
    base_revision: i64,
) -> ClusterObservation {
    let named = |id| names.name(id);
    let mut first: BTreeMap<u32, usize> = BTreeMap::new();
    let members = probes.iter().enumerate().map(|(i, probe)| match probe {
        MemberProbe::Silent { cause, .. } => MemberObservation::Silent(*cause),
        MemberProbe::Serving(status) => {
            let list = status.members.as_ref().map(|list| {
                let listed = list.iter().map(|m| ListedMember {
                    peer_urls: m.peer_urls.clone(),
                    name: m.name.clone(),
                    learner: m.is_learner,
                });
                let mut listed: Vec<_> = listed.collect();
                listed.sort();
                listed
            });
            let hash = status.hash.map(|h| {
                let compacted = match h.compact_revision {
                    -1 => -1,
                    revision => revision - base_revision,
                };
                (*first.entry(h.hash).or_insert(i), compacted)
            });
            MemberObservation::Serving(Box::new(Serving {
                cluster_id: status.cluster_id,
                leader: (status.leader != 0).then(|| named(status.leader)),
                learner: status.is_learner,
                revision: status.revision - base_revision,
                version: status.version.clone(),
                list,
                alarms: status
                    .alarms
                    .iter()
                    .map(|a| format!("{} {}", named(a.member_id), a.kind))
                    .collect(),
                errors: status.errors.clone(),
                hash,
                is_large: status.db_size > LARGE,
                is_in_use_large: status.db_size_in_use > LARGE,
            }))
        }
    });
    ClusterObservation(members.collect())
}
