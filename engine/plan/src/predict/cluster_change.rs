//! Predicts changes that etcd's API makes: the member list, the leader, database sizes, alarms.

use runbook_model::change::ClusterChange;
use runbook_model::cluster::{Member, MemberProbe, MemberStatus, SilentCause};
use runbook_model::guard::listed_member;
use runbook_model::host::{HostName, MemberSpec};
use runbook_snapshot::ids;

use super::Prediction;

/// Stands for the bytes in use after a compaction: only etcd knows them.
const UNKNOWN_SIZE: i64 = -1;

/// etcd derives a member's id from its URLs and the time. In a prediction, the URLs alone are enough to
/// distinguish members.
fn placeholder_id(peer_urls: &[String]) -> u64 {
    ids::member_id(peer_urls, "").unwrap_or(0)
}

/// A member's id in hex. None if the run adds the member, so that etcd has yet to choose it.
pub(crate) fn known_id(member: &Member) -> Option<String> {
    (member.id != placeholder_id(&member.peer_urls)).then(|| format!("{:x}", member.id))
}

impl Prediction {
    pub(super) fn change_cluster(&mut self, change: &ClusterChange) {
        match change {
            ClusterChange::AddMember { peer_urls, learner, .. } => {
                self.add_member(peer_urls, *learner)
            }
            ClusterChange::PromoteMember { member, peer_urls, .. } => {
                self.update_member_lists(|list| {
                    let own = |m: &&mut Member| m.peer_urls == *peer_urls;
                    list.iter_mut().filter(own).for_each(|m| m.is_learner = false);
                });
                self.update_status(member, |s| s.is_learner = false);
                self.members_changed = true;
            }
            ClusterChange::RemoveMember { id, peer_urls, .. } => {
                self.remove_member(id.as_deref(), peer_urls);
            }
            ClusterChange::UpdateMember { name, id, peer_urls } => {
                self.update_member(name, id, peer_urls)
            }
            ClusterChange::MoveLeader { from } => self.move_leader(from),
            ClusterChange::MoveLeaderTo { members } => self.move_leader_to(members),
            ClusterChange::Compact { .. } => {
                self.update_all_statuses(|s| s.db_size_in_use = UNKNOWN_SIZE);
            }
            ClusterChange::Defragment { member, above } => self.defragment(member, *above),
            ClusterChange::DisarmNospace { member } => self.disarm_nospace(member),
            ClusterChange::DisarmCorrupt => {
                self.update_all_statuses(|s| s.alarms.retain(|alarm| alarm.kind != "CORRUPT"));
            }
            // Restored members are predicted without alarms.
            ClusterChange::DisarmRestored { .. } => {}
            ClusterChange::EnableDowngrade { version } => self.update_all_statuses(|s| {
                s.storage_version = Some(version.clone());
                s.downgrade_to = Some(version.clone());
            }),
            ClusterChange::Auth { auth } => {
                if let Some(Ok(found)) = &mut self.view.auth {
                    found.state.apply(auth);
                }
            }
            ClusterChange::CancelDowngrade => self.update_all_statuses(|s| s.downgrade_to = None),
        }
    }

    /// From now on, `configure member` also writes the inventory's client URL.
    fn update_member(&mut self, name: &str, id: &str, peer_urls: &[String]) {
        self.update_member_lists(|list| {
            let own = list.iter_mut().filter(|m| format!("{:x}", m.id) == id);
            own.for_each(|m| m.peer_urls = peer_urls.to_vec());
        });
        for spec in self.view.specs.values_mut().filter(|spec| spec.name == name && spec.may_move) {
            spec.runs_at = None;
        }
    }

    fn add_member(&mut self, peer_urls: &[String], learner: bool) {
        let member = Member {
            id: placeholder_id(peer_urls),
            name: String::new(),
            peer_urls: peer_urls.to_vec(),
            client_urls: Vec::new(),
            is_learner: learner,
        };
        self.update_member_lists(|list| {
            if !list.iter().any(|m| m.peer_urls == member.peer_urls) {
                list.push(member.clone());
            }
        });
        self.members_changed = true;
    }

    fn remove_member(&mut self, id: Option<&str>, peer_urls: &[String]) {
        let is_removed = |m: &Member| match id {
            Some(id) => format!("{:x}", m.id) == id,
            None => m.peer_urls == peer_urls,
        };
        let membership = self.view.cluster.membership();
        let removed_id =
            membership.and_then(|list| list.iter().find(|m| is_removed(m)).map(|m| m.id));
        self.update_member_lists(|list| list.retain(|m| !is_removed(m)));
        let Some(removed_id) = removed_id else { return };
        for probe in self.view.cluster.members.values_mut() {
            if matches!(probe, MemberProbe::Serving(s) if s.member_id == removed_id) {
                *probe = MemberProbe::Silent {
                    cause: SilentCause::Down,
                    detail: "removed from the cluster by this run".to_owned(),
                };
            }
        }
        self.last_status.retain(|_, s| s.member_id != removed_id);
        self.update_all_statuses(|s| s.alarms.retain(|alarm| alarm.member_id != removed_id));
        self.members_changed = true;
    }

    fn move_leader(&mut self, from: &HostName) {
        let Some(old) = self.status(from).map(|s| s.member_id) else {
            return;
        };
        let next = self
            .view
            .cluster
            .serving()
            .filter(|(_, s)| self.view.votes.has_vote(s) && s.member_id != old && s.leader == old)
            .max_by_key(|(_, s)| s.raft_applied_index)
            .map(|(_, s)| s.member_id);
        if let Some(next) = next {
            self.update_all_statuses(|s| {
                if s.leader == old {
                    s.leader = next;
                }
            });
        }
    }

    fn move_leader_to(&mut self, members: &[HostName]) {
        let serving: Vec<_> = self.view.cluster.serving().map(|(host, _)| host.clone()).collect();
        let leader =
            crate::select::leader(&serving, &self.view).filter(|host| !members.contains(host));
        let Some(leader) = leader.and_then(|host| self.view.cluster.status(&host)) else {
            return;
        };
        let candidates = members.iter().filter_map(|host| self.view.cluster.status(host));
        if let Some(next) = self.view.votes.successor(leader, candidates) {
            let old = leader.member_id;
            let next = next.member_id;
            self.update_all_statuses(|s| {
                if s.leader == old {
                    s.leader = next;
                }
            });
        }
    }

    fn defragment(&mut self, member: &HostName, above: u64) {
        let Some((size, in_use)) = self.status(member).map(|s| (s.db_size, s.db_size_in_use))
        else {
            return;
        };
        // If free space is unknown, assume that the member is defragmented.
        let free = u64::try_from(size - in_use).unwrap_or(0);
        if in_use >= 0 && (free == 0 || free < above) {
            return;
        }
        if self.status(member).is_some_and(|s| s.leader == s.member_id) {
            self.move_leader(member);
        }
        self.update_status(member, |s| {
            if s.db_size_in_use >= 0 {
                s.db_size = s.db_size_in_use;
            }
        });
    }

    fn disarm_nospace(&mut self, through: &HostName) {
        if self.status(through).is_none() {
            return;
        }
        self.update_all_statuses(|s| {
            s.alarms.retain(|alarm| alarm.kind != "NOSPACE");
            s.errors.retain(|e| !e.contains("NOSPACE"));
        });
    }

    /// The status of a member that has joined: it has the cluster's data, and the id in the member
    /// list.
    pub(super) fn status_after_join(
        &self,
        spec: &MemberSpec,
        version: String,
    ) -> Option<MemberStatus> {
        let reference =
            self.view.cluster.serving().max_by_key(|(_, s)| (s.raft_term, s.raft_index))?.1;
        let own = listed_member(&spec.host, &self.view)?;
        Some(MemberStatus {
            member_id: own.id,
            is_learner: own.is_learner,
            version,
            members: None,
            certificate_not_after: None,
            certificate_serial: None,
            certificate_issued: None,
            ..reference.clone()
        })
    }

    /// A member publishes its name and client URL when it starts.
    pub(super) fn publish_name(&mut self, spec: &MemberSpec) {
        self.update_member_lists(|list| {
            let own = |m: &&mut Member| m.peer_urls.contains(&spec.peer_url());
            for member in list.iter_mut().filter(own) {
                member.name.clone_from(&spec.name);
                member.client_urls = vec![spec.client_url()];
            }
        });
    }

    fn update_member_lists(&mut self, change: impl Fn(&mut Vec<Member>)) {
        self.update_all_statuses(|s| {
            if let Some(list) = &mut s.members {
                change(list);
            }
        });
    }

    fn update_all_statuses(&mut self, change: impl Fn(&mut MemberStatus)) {
        for probe in self.view.cluster.members.values_mut() {
            if let MemberProbe::Serving(status) = probe {
                change(status);
            }
        }
    }

    fn update_status(&mut self, host: &HostName, change: impl FnOnce(&mut MemberStatus)) {
        if let Some(MemberProbe::Serving(status)) = self.view.cluster.members.get_mut(host) {
            change(status);
        }
    }
}
