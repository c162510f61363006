//! The changes of the member list in a log. Source: `ConfChange` in etcd's `raftpb`.

use std::collections::BTreeSet;

use super::read_message;
use super::request::part;
use crate::compatibility::MinorVersion;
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
}

/// Follows the changes as etcd does. etcd logs a change before it checks it, so a log also has changes
/// that were refused.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// `is_learner` says what Raft takes each member for.
    pub(super) members: Vec<StoredMember>,
    /// Raft's learners that etcd lists as voters. etcd refuses to promote them.
    pub(super) voteless: BTreeSet<u64>,
}

impl Membership {
    /// `forgets_learners` is set for an etcd that lists a learner as a voter after `member update`. Only
    /// for those is etcd's default limit of one learner assumed.
    pub(super) fn apply(&mut self, change: &MemberChange, forgets_learners: bool) {
        match change {
            MemberChange::Add(new) if new.peer_urls.is_empty() => self.promote(new.id),
            MemberChange::Add(new) => {
                let is_learner_too_many =
                    forgets_learners && new.is_learner && self.lists_learner();
                if self.find(new.id).is_none() && !self.has_url_of(new) && !is_learner_too_many {
                    self.members.push(new.clone());
                }
            }
            MemberChange::Update(new) => {
                if !self.has_url_of(new)
                    && let Some(known) = self.find(new.id)
                {
                    known.peer_urls.clone_from(&new.peer_urls);
                    if known.is_learner && forgets_learners {
                        self.voteless.insert(new.id);
                    }
                }
            }
            MemberChange::Remove(id) => {
                self.members.retain(|member| member.id != *id);
                self.voteless.remove(id);
            }
        }
    }

    fn promote(&mut self, id: u64) {
        if !self.voteless.contains(&id)
            && let Some(member) = self.find(id)
        {
            member.is_learner = false;
        }
    }

    fn find(&mut self, id: u64) -> Option<&mut StoredMember> {
        self.members.iter_mut().find(|member| member.id == id)
    }

    fn lists_learner(&self) -> bool {
        let is_listed =
            |member: &StoredMember| member.is_learner && !self.voteless.contains(&member.id);
        self.members.iter().any(is_listed)
    }

    /// Whether another member has one of this member's peer URLs.
    fn has_url_of(&self, new: &StoredMember) -> bool {
        let others = self.members.iter().filter(|member| member.id != new.id);
        others.flat_map(|member| &member.peer_urls).any(|url| new.peer_urls.contains(url))
    }
}

impl super::Wal {
    /// The member list that etcd would start with, given the list as of the entry `index`.
    pub fn members_after(&self, index: u64, members: Vec<StoredMember>) -> Vec<StoredMember> {
        // Later versions store Raft's configuration in the database, which the given list is from.
        let forgets_learners = self.entries.version() == Some(MinorVersion(3, 4));
        let mut state = Membership { members, ..Membership::default() };
        for (at, change) in self.entries.member_changes.range(index.saturating_add(1)..) {
            // A single voter confirms its whole log as soon as it runs.
            let voters = state.members.iter().filter(|member| !member.is_learner);
            if *at <= self.commit_index || voters.count() == 1 {
                state.apply(change, forgets_learners);
            }
        }
        state.members
    }
}

#[cfg(test)]
mod tests {
    use super::super::Wal;
    use super::super::writer::{integers, with_bytes};
    use super::*;

    /// The voters after these changes, of which the first `confirmed` are committed.
    fn voters(changes: &[(u64, u64, &str)], confirmed: u64) -> Vec<u64> {
        let mut wal = Wal { commit_index: confirmed, ..Wal::default() };
        wal.entries.versions.insert(0, MinorVersion(3, 4));
        for (index, (kind, id, url)) in (1..).zip(changes) {
            let urls: Vec<_> = url.split_whitespace().collect();
            let json = serde_json::json!({ "id": id, "peerURLs": urls, "isLearner": *kind == ADD_LEARNER });
            let data = with_bytes(integers(&[0, *kind, *id]), 4, json.to_string().as_bytes());
            wal.entries.member_changes.insert(index, MemberChange::read(&data).unwrap());
        }
        let members = wal.members_after(0, Vec::new()).into_iter();
        members.filter(|m| !m.is_learner).map(|m| m.id).collect()
    }

    #[test]
    fn follows_the_changes_that_etcd_applies() {
        let a = (ADD_VOTER, 1, "a");
        let b = (ADD_VOTER, 2, "b");
        assert_eq!(voters(&[a, b, (REMOVE, 1, "")], 3), [2]);
        assert_eq!(voters(&[a, b, (REMOVE, 1, "")], 1), [1, 2]);
        assert_eq!(voters(&[a, (ADD_VOTER, 2, "a")], 2), [1]);
        assert_eq!(voters(&[a, (ADD_LEARNER, 2, "b")], 2), [1]);
        assert_eq!(voters(&[a, (ADD_LEARNER, 2, "b"), (ADD_VOTER, 2, "")], 3), [1, 2]);
    }

    #[test]
    fn a_refused_promotion_gives_no_vote() {
        let a = (ADD_VOTER, 1, "a");
        let learner = (ADD_LEARNER, 2, "b");
        let promote = (ADD_VOTER, 2, "");
        let update = (UPDATE, 2, "b");
        assert_eq!(voters(&[a, learner, update, promote], 4), [1]);
        assert_eq!(voters(&[a, learner, promote, update], 4), [1, 2]);
        // etcd refuses this update, so the member is still listed as a learner.
        assert_eq!(voters(&[a, learner, (UPDATE, 2, "a"), promote], 4), [1, 2]);
        assert_eq!(voters(&[a, learner, (ADD_VOTER, 2, "b")], 3), [1]);
        // A second learner is refused, so its URL stays free.
        let later = [a, learner, (ADD_LEARNER, 3, "c"), (ADD_VOTER, 4, "c")];
        assert_eq!(voters(&later, 4), [1, 4]);
    }
}
