//! Raft's own record of who votes. Source: `Snapshot` and `ConfState` in etcd's `raftpb`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::members::Membership;
use super::request::part;
use super::{Wal, read_message};
use crate::protobuf::{Field, parse_message};
use crate::small_buckets::StoredMember;

/// Member IDs. Both sets are empty if the source has no configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftConfig {
    pub voters: BTreeSet<u64>,
    pub learners: BTreeSet<u64>,
}

impl Membership {
    /// Reads a file `member/snap/*.snap`. Also returns the index of the snapshot's last entry.
    pub fn from_snap_file(bytes: &[u8]) -> Option<(Self, u64)> {
        let ([checksum, ..], _) = read_message(bytes)?;
        let snapshot = part(bytes, 2);
        if u64::from(crc32c::crc32c(snapshot)) != checksum {
            return None;
        }
        let metadata = part(snapshot, 2);
        let ([_, index, _], _) = read_message(metadata)?;
        let mut config = RaftConfig::default();
        let add_member = |field: Field<'_>| match field {
            Field::Varint { number: 1, value } => config.voters.extend([value]),
            Field::Varint { number: 2, value } => config.learners.extend([value]),
            _ => {}
        };
        parse_message(part(metadata, 1), add_member).ok()?;
        Some((Self::from_list(listed_members(part(snapshot, 1))?, &config), index))
    }

    fn from_list(mut members: Vec<StoredMember>, raft: &RaftConfig) -> Self {
        let mut voteless = BTreeSet::new();
        for member in &mut members {
            let is_listed_as_voter = !member.is_learner;
            member.is_learner = !raft.voters.contains(&member.id);
            if is_listed_as_voter && raft.learners.contains(&member.id) {
                voteless.insert(member.id);
            }
        }
        Self { members, voteless }
    }

    /// Applies the WAL's changes after the entry `index`. That includes entries which aren't marked as
    /// committed, because etcd only stores the mark with a later entry.
    pub fn follow(&mut self, wal: &Wal, index: u64, forgets_learners: bool) {
        for (_, change) in wal.entries.member_changes.range(index.saturating_add(1)..) {
            self.apply(change, forgets_learners);
        }
    }

    pub fn ids(&self) -> BTreeSet<u64> {
        self.members.iter().map(|member| member.id).collect()
    }

    /// The members whose role no later entry can change: the voters, and the learners that can't be
    /// promoted.
    pub fn settled(&self) -> RaftConfig {
        let voters = self.members.iter().filter(|member| !member.is_learner);
        RaftConfig {
            voters: voters.map(|member| member.id).collect(),
            learners: self.voteless.clone(),
        }
    }
}

/// The member list in etcd's v2 store. Users' keys are below `/1`, and are skipped.
fn listed_members(store: &[u8]) -> Option<Vec<StoredMember>> {
    #[derive(Deserialize)]
    struct Store {
        #[serde(rename = "Root")]
        root: Root,
    }
    #[derive(Deserialize)]
    struct Root {
        #[serde(rename = "Children")]
        children: Children,
    }
    #[derive(Deserialize)]
    struct Children {
        #[serde(rename = "0")]
        cluster: Value,
    }

    let store: Store = serde_json::from_slice(store).ok()?;
    let nodes = store.root.children.cluster["Children"]["members"]["Children"].as_object()?;
    let member = |(id, node): (&String, &Value)| {
        let attributes = node["Children"]["raftAttributes"]["Value"].as_str()?;
        let mut member: Map<_, _> = serde_json::from_str(attributes).ok()?;
        member.insert("id".to_owned(), u64::from_str_radix(id, 16).ok()?.into());
        StoredMember::from_json(&serde_json::to_vec(&member).ok()?)
    };
    nodes.iter().map(member).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_learner_that_is_listed_as_a_voter_is_settled() {
        let node = |attributes: Value| json!({"Children": {"raftAttributes": {"Value": attributes.to_string()}}});
        let voter = node(json!({"peerURLs": ["a"]}));
        let learner = node(json!({"isLearner": true}));
        let members = json!({"members": {"Children": {"a": voter, "b": voter, "c": learner}}});
        let store = json!({"Root": {"Children": {"0": {"Children": members}, "1": {}}}});
        let raft = RaftConfig { voters: [10].into(), learners: [11, 12].into() };
        let listed = listed_members(store.to_string().as_bytes()).unwrap();
        let settled = Membership::from_list(listed, &raft).settled();
        assert_eq!((settled.voters, settled.learners), ([10].into(), [11].into()));
    }
}
