//! Whether a host's member is a voter of this cluster at all.

use runbook_model::cluster::MemberProbe;
use runbook_model::guard::listed_member;
use runbook_model::restored_alone::{RestoredAlone, is_scattered, restored_alone};
use runbook_model::sight::{Blindness, Sight};

use super::Member;
use crate::last_error::LastError;
use crate::{Cause, Finding};

impl Member<'_> {
    pub(super) fn restored_alone(&self) -> Option<Finding> {
        let summary = "it is a cluster of its own";
        let evidence = match restored_alone(self.spec, self.view)? {
            RestoredAlone::DefaultMemberId => "it has etcd's default member id, as after `snapshot restore` without `--name`, `--initial-cluster` and `--initial-advertise-peer-urls`".to_owned(),
            RestoredAlone::BeganWithDefaults => "it was first started with etcd's defaults, as a package does, and keeps that member list".to_owned(),
            RestoredAlone::SameMemberId(twins) => format!("it has the same member id as {}", twins.join(", ")),
            RestoredAlone::SameClusterId => {
                let evidence = "another cluster has the same id, as after `force-new-cluster`";
                return Some(Finding::new(Cause::RestoredAlone, summary).shown_by([evidence.to_owned()]));
            }
        };
        let position = self.view.held_data(&self.spec.host)?.position();
        Some(
            Finding::new(Cause::RestoredAlone, format!("{summary}, at {position}"))
                .shown_by([evidence]),
        )
    }

    /// Whether it isn't a voter of the cluster at all.
    pub(super) fn membership(&self, probe: &MemberProbe) -> Option<Finding> {
        let host = &self.spec.host;
        let cluster = &self.view.cluster;
        let main = cluster.main_cluster_id().filter(|_| !is_scattered(self.view))?;
        let on_disk = self.view.stored_data(host).and_then(|data| data.log.as_ref());
        let own = cluster.status(host).map(|status| status.cluster_id);
        let own = own.or(on_disk.map(|log| log.cluster_id));
        if let Some(own) = own.filter(|own| ![0, main].contains(own)) {
            let finding = Finding::new(Cause::OtherCluster, "its data belongs to another cluster");
            return Some(finding.shown_by([format!("its cluster id is {own:x}, not {main:x}")]));
        }
        cluster.membership()?;
        let Some(listed) = listed_member(host, self.view) else {
            let finding = match self.has_data() {
                _ if matches!(probe, MemberProbe::Serving(_)) => return None,
                Sight::Yes if self.has_never_joined() => self.with_last_start(
                    Finding::new(
                        Cause::Removed,
                        "not a member of this cluster: its etcd has started, but has never joined",
                    ),
                    probe,
                ),
                Sight::Yes => Finding::new(
                    Cause::Removed,
                    "not a member of this cluster, but it has data: it was removed, or the cluster was created without it",
                ),
                Sight::Unseen(Blindness::NoLogin(_)) => {
                    // It may be a member's host under another name.
                    let summary = "its host can't be examined, and the member list has neither its name nor its address";
                    Finding::new(Cause::NotAMember, summary).with_task(
                        "bring unreachable hosts back one at a time, and repair again after each: old members that start together can form a second cluster. If a host is gone for good, remove it from the inventory or from `-i`"
                    )
                }
                Sight::No | Sight::Unseen(_) => {
                    Finding::new(Cause::NotAMember, "not a member of this cluster")
                }
            };
            return Some(finding);
        };
        let summary = match (listed.name.as_str(), listed.is_learner) {
            ("", _) => "it was added to the cluster, but has never joined",
            (_, true) if !self.spec.is_learner => "learner, can't vote yet",
            _ => return None,
        };
        Some(self.with_last_start(Finding::new(Cause::UnfinishedJoin, summary), probe))
    }

    /// A start that fails to join leaves an empty database, and no WAL.
    fn has_never_joined(&self) -> bool {
        let has_no_wal = (self.damage()).is_some_and(|damage| damage.cause == Cause::NoData);
        has_no_wal && LastError::from_log(self.spec, self.view).is_some()
    }
}
