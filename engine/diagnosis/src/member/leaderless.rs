//! Why a running member has no leader.

use runbook_model::data::DataCopy;
use runbook_model::member_list::outdated_peer_url;
use runbook_model::quorum::quorum;

use super::Member;
use super::data::mismatch;
use super::down::cannot_start;
use crate::last_error::LastError;
use crate::{Cause, Finding};

impl Member<'_> {
    pub(super) fn leaderless(&self) -> Finding {
        let view = self.view;
        let host = &self.spec.host;
        if let Some(error) = LastError::from_log(self.spec, view)
            && error.cause() == Some(Cause::OtherCluster)
        {
            let summary = "its data belongs to another cluster";
            return error.support(Finding::new(Cause::OtherCluster, summary));
        }
        if let Some(finding) = self.started_anew() {
            return finding;
        }
        let stored = view.stored_data(host);
        let unfit = stored.and_then(|s| mismatch(s.sound_database()?, s.log.as_ref()?));
        if let Some((cause, evidence)) = unfit {
            return cannot_start(cause).shown_by([evidence]);
        }

        if let Some(listed) = outdated_peer_url(view, host) {
            let summary = format!(
                "its data has the old peer URL {listed}, but its settings have {}",
                self.spec.peer_url()
            );
            return Finding::new(Cause::AddressChanged, summary);
        }
        if crate::running_members(host, view) >= quorum(view.quorum().voters) {
            return Finding::new(Cause::NoLeader, "it has no leader, although enough members run")
                .shown_by(self.other_peer_url())
                .with_task("if this lasts, check that the members can reach each other's peer ports, and accept each other's certificates");
        }
        let summary = match view.usable_data(host).filter(|_| view.log_damage(host).is_none()) {
            Some(data) => format!("intact, at {}; it waits for the other members", data.position()),
            None => "it waits for the other members".to_owned(),
        };
        Finding::new(Cause::WaitsForQuorum, summary)
    }

    /// Both URLs may lead to the member, so a difference is only a clue.
    fn other_peer_url(&self) -> Option<String> {
        let listed = &self.view.entry_of(&self.spec.host)?.peer_urls;
        let configured = self.spec.peer_url();
        (!listed.contains(&configured)).then(|| {
            format!(
                "the other members dial {}, but its configured peer URL is {configured}",
                listed.join(",")
            )
        })
    }

    /// A kubelet starts a member without its data, too. It then has the log of a new cluster, which
    /// stays in term 1 until its first election.
    fn started_anew(&self) -> Option<Finding> {
        let is_new = |data: &DataCopy<'_>| {
            data.database.revision <= 1 && data.log.is_some_and(|log| log.last_term <= 1)
        };
        self.view.usable_data(&self.spec.host).filter(is_new)?;
        let hosts = self.view.specs.keys();
        let mut others = hosts.filter_map(|host| self.view.usable_data(host));
        let other = others.find(|data| data.database.revision > 1)?;
        let evidence = format!(
            "it has never followed a leader, but {} is at {}",
            other.source,
            other.position()
        );
        let summary = "it runs, but has started without its data";
        Some(Finding::new(Cause::NoData, summary).shown_by([evidence]))
    }
}
