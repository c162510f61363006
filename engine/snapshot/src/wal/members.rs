//! The changes of the member list in a log. Source: `ConfChange` in etcd's `raftpb`.

use super::read_message;
use super::request::part;
use crate::small_buckets::StoredMember;

const ADD_VOTER: u64 = 0;
const REMOVE: u64 = 1;
const UPDATE: u64 = 2;
const ADD_LEARNER: u64 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Also the promotion of a learner, which has no URLs.
    Add(StoredMember),
    Remove(u64),
    Update(StoredMember),
}

impl MemberChange {
    pub(super) fn read(data: &[u8]) -> Option<Self> {
        let ([_, kind, id], _) = read_message(data)?;
        let member = || StoredMember::from_json(part(data, 4));
        match kind {
            ADD_VOTER | ADD_LEARNER => member().map(Self::Add),
            REMOVE => Some(Self::Remove(id)),
            UPDATE => member().map(Self::Update),
            _ => None,
        }
    }

    /// etcd logs a change before it checks it, so a log also has changes that were refused.
    fn apply(&self, members: &mut Vec<StoredMember>) {
        let (new, is_added) = match self {
            Self::Remove(id) => return members.retain(|member| member.id != *id),
            Self::Add(new) => (new, true),
            Self::Update(new) => (new, false),
        };
        let others = members.iter().filter(|member| member.id != new.id);
        if others
            .flat_map(|member| &member.peer_urls)
            .any(|url| new.peer_urls.contains(url))
        {
            return;
        }
        match members.iter_mut().find(|member| member.id == new.id) {
            Some(known) if is_added => known.is_learner &= new.is_learner,
            Some(known) => known.peer_urls.clone_from(&new.peer_urls),
            None if is_added && !new.peer_urls.is_empty() => members.push(new.clone()),
            None => {}
        }
    }
}

impl super::Wal {
    /// The member list that etcd would start with, given the list as of the entry `index`.
    pub fn members_after(&self, index: u64, mut members: Vec<StoredMember>) -> Vec<StoredMember> {
        for (at, change) in self.entries.member_changes.range(index.saturating_add(1)..) {
            // A single voter confirms its whole log as soon as it runs.
            if *at <= self.commit_index || members.iter().filter(|m| !m.is_learner).count() == 1 {
                change.apply(&mut members);
            }
        }
        members
    }
}

#[cfg(test)]
mod tests {
    use super::super::Wal;
    use super::super::writer::{integers, with_bytes};
    use super::*;

    /// The voters after these changes, of which the first `confirmed` are committed.
    fn voters(changes: &[(u64, u64, &str)], confirmed: u64) -> Vec<u64> {
        let mut wal = Wal {
            commit_index: confirmed,
            ..Wal::default()
        };
        for (index, (kind, id, url)) in (1..).zip(changes) {
            let urls: Vec<_> = url.split_whitespace().collect();
            let json = serde_json::json!({ "id": id, "peerURLs": urls, "isLearner": *kind == ADD_LEARNER });
            let data = with_bytes(integers(&[0, *kind, *id]), 4, json.to_string().as_bytes());
            wal.entries
                .member_changes
                .insert(index, MemberChange::read(&data).unwrap());
        }
        let members = wal.members_after(0, Vec::new()).into_iter();
        members.filter(|m| !m.is_learner).map(|m| m.id).collect()
    }

    #[test]
    fn follows_the_changes_that_etcd_applies() {
        let (a, b) = ((ADD_VOTER, 1, "a"), (ADD_VOTER, 2, "b"));
        assert_eq!(voters(&[a, b, (REMOVE, 1, "")], 3), [2]);
        assert_eq!(voters(&[a, b, (REMOVE, 1, "")], 1), [1, 2]);
        assert_eq!(voters(&[a, (ADD_VOTER, 2, "a")], 2), [1]);
        assert_eq!(voters(&[a, (ADD_LEARNER, 2, "b")], 2), [1]);
        assert_eq!(
            voters(&[a, (ADD_LEARNER, 2, "b"), (ADD_VOTER, 2, "")], 3),
            [1, 2]
        );
    }
}
