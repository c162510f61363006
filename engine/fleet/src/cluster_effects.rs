//! What a finished run has changed through etcd's API, and whether the cluster still has it.

#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;

use runbook_model::action::Resource;
use runbook_model::auth::{AuthChange, AuthState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::Member;

#[derive(Clone, Debug, Default)]
pub struct ClusterEffects {
    /// In the order of the run.
    auth: Vec<AuthChange>,
    /// By name: the peer URLs of each member that the run leaves, or None if it removes the member.
    members: BTreeMap<String, Option<Vec<String>>>,
}

impl ClusterEffects {
    pub(crate) fn add(&mut self, resource: Resource<'_>) {
        match resource {
            // etcd never reveals a password, so nothing would show that one was changed again.
            Resource::Auth(AuthChange::SetPassword { .. }) => {}
            Resource::Auth(change) => self.auth.push(change.clone()),
            Resource::Cluster(change) => self.add_cluster_change(change),
            // The restored cluster has the users of its snapshot, and a program may change anything.
            Resource::DataDir { .. } | Resource::Unknown => self.auth.clear(),
            // Clients may write any key again.
            Resource::Keys { .. } => {}
            // `HostEffects` has the changes of hosts.
            Resource::File { .. }
            | Resource::Scratch { .. }
            | Resource::LocalFile { .. }
            | Resource::Service { .. }
            | Resource::System(_) => {}
        }
    }

    fn add_cluster_change(&mut self, change: &ClusterChange) {
        match change {
            ClusterChange::AddMember { name, peer_urls, .. }
            | ClusterChange::UpdateMember { name, peer_urls, .. } => {
                drop(self.members.insert(name.clone(), Some(peer_urls.clone())))
            }
            ClusterChange::RemoveMember { name, .. } => {
                drop(self.members.insert(name.clone(), None))
            }
            // These can't be taken back, or the cluster's own work soon outdates them.
            ClusterChange::PromoteMember { .. }
            | ClusterChange::MoveLeader { .. }
            | ClusterChange::MoveLeaderTo { .. }
            | ClusterChange::Compact { .. }
            | ClusterChange::Defragment { .. }
            | ClusterChange::DisarmNospace { .. }
            | ClusterChange::DisarmCorrupt
            | ClusterChange::DisarmRestored { .. }
            | ClusterChange::EnableDowngrade { .. }
            | ClusterChange::CancelDowngrade => {}
            // It is a resource of its own.
            ClusterChange::Auth { .. } => {}
        }
    }

    /// Whether the cluster's users and roles have to be read.
    pub fn changes_users(&self) -> bool {
        !self.auth.is_empty()
    }

    /// How the users, the roles or the need for logins differ from what the run left.
    pub fn missing_auth(&self, found: &AuthState) -> Option<String> {
        // A later change may revert an earlier one, so only the result of all of them counts.
        let mut wanted = found.clone();
        let missing: Vec<_> = self.auth.iter().filter(|one| wanted.apply(one)).collect();
        for (name, user) in &mut wanted.users {
            user.password = found.users.get(name).and_then(|old| old.password.clone());
        }
        let last = missing.last().filter(|_| wanted != *found)?;
        Some(format!("it would have to {last} again"))
    }

    /// How the member list differs from what the run left.
    pub fn missing_member(&self, listed: &[Member]) -> Option<String> {
        self.members.iter().find_map(|(name, wanted)| {
            let found = listed.iter().find(|member| member.name == *name);
            match (wanted, found) {
                (None, None) => None,
                (None, Some(_)) => Some(format!("{name} is a member again")),
                (Some(_), None) => Some(format!("{name} isn't a member")),
                (Some(urls), Some(found)) => {
                    let has_all = urls.iter().all(|url| found.peer_urls.contains(url));
                    (!has_all).then(|| format!("{name} has other peer URLs"))
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effects_of(changes: &[AuthChange]) -> (ClusterEffects, AuthState) {
        let mut effects = ClusterEffects::default();
        let mut state = AuthState::default();
        for change in changes {
            effects.add(Resource::Auth(change));
            state.apply(change);
        }
        (effects, state)
    }

    #[test]
    fn notices_each_change_of_users_that_was_taken_back() {
        let user = "app".to_owned();
        let role = "reader".to_owned();
        let changes = [
            AuthChange::AddRole { role: role.clone() },
            AuthChange::AddUser { user: user.clone(), password: None },
            AuthChange::GrantRole { user, role },
            AuthChange::Enable,
        ];
        let (effects, after) = effects_of(&changes);
        assert_eq!(effects.missing_auth(&after), None);
        for change in &changes {
            let mut now = after.clone();
            for undo in AuthState::default().undo(change) {
                now.apply(&undo);
            }
            assert!(effects.missing_auth(&now).is_some(), "{change}");
        }
    }

    #[test]
    fn a_change_that_the_run_itself_reverts_is_not_missed() {
        let (effects, after) = effects_of(&[AuthChange::Disable, AuthChange::Enable]);
        assert_eq!(effects.missing_auth(&after), None);
        let missing = effects.missing_auth(&AuthState::default());
        assert_eq!(missing.unwrap(), "it would have to enable authentication again");
    }

    #[test]
    fn notices_a_removed_member_that_is_back() {
        let mut effects = ClusterEffects::default();
        effects.add(Resource::Cluster(&ClusterChange::RemoveMember {
            name: "etcd3".to_owned(),
            id: None,
            peer_urls: Vec::new(),
        }));
        assert_eq!(effects.missing_member(&[]), None);
        let back = Member { name: "etcd3".to_owned(), ..Member::default() };
        assert_eq!(effects.missing_member(&[back]).unwrap(), "etcd3 is a member again");
    }
}
