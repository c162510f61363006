//! What pods need before the ladder can treat them like hosts: their PVCs have to be read, and their
//! StatefulSet has to be able to create them again.

use runbook_model::advice::Job;
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::pod::{KubectlFault, OWN_RECOVERY_TASK, PodOrder, PodWork, Readiness};
use runbook_model::view::View;

use crate::Cause;
use crate::pod::is_starting;
use crate::pod::rollout;
use crate::remedy::{Remedies, Remedy, names, owned};
use crate::situation::{MemberState, Situation};

pub(crate) fn has_unread_pvc(host: &HostName, view: &View) -> bool {
    view.is_read_in_run(host) && view.pod(host).is_some_and(|pod| !pod.is_ephemeral)
}

impl<'a> Situation<'a> {
    /// The one rule for pods that have failed: read their PVCs, and let the data decide.
    pub(crate) fn read_pvcs(&self) -> Option<Remedy> {
        let view = self.view;
        let mut failed =
            [MemberState::Lost, MemberState::Fails].map(|state| self.in_state(state)).concat();
        failed.retain(|host| {
            has_unread_pvc(host, view)
                && view.cluster.members.get(host).is_some_and(MemberProbe::is_down)
        });
        if view.cluster.serving().next().is_none() {
            // A member that waits for quorum without responding may have the newest data, too.
            let effect = "stops the pods, so that their PVCs can be read; it changes no data";
            return view
                .specs
                .keys()
                .any(|host| has_unread_pvc(host, view))
                .then(|| Remedy::new(Job::ReadClaims, effect));
        }
        // These were read before their start, and the replacement compares their data again.
        failed.retain(|host| !self.was_started(host));
        // A pod that can't join would only be held for a replacement that is then refused.
        let cannot_join = |host: &&HostName| {
            let mut obstacles = view.pod(host).into_iter().flat_map(|pod| &pod.obstacles);
            obstacles.any(|obstacle| obstacle.prevents == PodWork::Join)
        };
        if failed.is_empty() || failed.iter().any(cannot_join) || !self.can_restart_pods(&failed) {
            return None;
        }
        let effect =
            format!("stops {}, so that the PVC can be read; it changes no data", names(&failed));
        let members = owned(&failed);
        Some(Remedy::new(Job::ReadFailed { members }, effect))
    }

    /// Whether their StatefulSet would create these pods again after a stop. True for hosts.
    pub(crate) fn can_restart_pods(&self, hosts: &[&'a HostName]) -> bool {
        let Some(mut order) = PodOrder::from_view(self.view) else {
            return true;
        };
        for host in hosts {
            order.stop(host);
        }
        order.start(hosts).is_ok()
    }

    /// What a person has to change in the StatefulSet before any pod is held.
    pub(crate) fn stateful_set_task(&self) -> Option<Remedies> {
        let view = self.view;
        let with_command = |task: Option<&str>, command: String| Remedies {
            task: task.map(str::to_owned),
            task_command: Some(command),
            ..Remedies::default()
        };
        // One command rolls all pods back. The next look finds the other pods that are stuck.
        let mut stuck = self.hosts(|cause| cause == Cause::UnfinishedRollout).into_iter();
        if let Some(command) = stuck.find_map(|host| rollout::way_back(host, view)) {
            return Some(with_command(None, command));
        }
        if let Some(order) = self.blocking_order() {
            let task = "the StatefulSet can't start enough pods for a quorum with `OrderedReady`: switch it to `Parallel`, which restarts no pod";
            return Some(with_command(Some(task), order.switch_command()?.to_owned()));
        }

        // Reading the PVCs would hold all pods for a rebuild that is then refused.
        let holds_all = self.read_pvcs().is_some_and(|remedy| remedy.job == Job::ReadClaims);
        let mut pods = view.specs.keys().filter_map(|host| view.pod(host));
        let command = pods.find_map(|pod| pod.end_own_recovery.clone())?;
        holds_all.then(|| with_command(Some(OWN_RECOVERY_TASK), command))
    }

    /// Set if no repair can begin until the StatefulSet starts its pods in parallel.
    fn blocking_order(&self) -> Option<PodOrder<'a>> {
        let view = self.view;
        let order = PodOrder::from_view(view)?;
        order.switch_command()?;
        if view.quorum().holds() {
            return None;
        }
        // A pod that doesn't exist can't be held, and its PVC may have the newest data.
        let lacks_pod = view.hosts.values().any(|answer| {
            matches!(answer, Err(HostError::Kubectl { fault: KubectlFault::NotFound, .. }))
        });
        let is_any_down = view.cluster.members.values().any(MemberProbe::is_down);
        let must_stop_all = is_any_down && view.cluster.serving().next().is_none();
        let may_need_quorum = order.readiness >= Readiness::Unknown;
        (lacks_pod || (must_stop_all && may_need_quorum)).then_some(order)
    }

    /// A StatefulSet decides which members exist, so every pod has to become a member again.
    pub(crate) fn replace_pods(&self, lost: &[&HostName]) -> Option<Remedy> {
        let mut all = self.hosts(|cause| cause == Cause::UnfinishedJoin);
        all.retain(|host| !is_starting(host, self.view));
        all.extend(lost);
        // By ordinal, because a pod may only be created after those before it.
        all.sort_by_key(|host| (host.as_str().len(), *host));
        all.dedup();
        let (first, others) = all.split_first()?;
        let old_data = if self.view.pod(first).is_some_and(|pod| pod.is_ephemeral) {
            "its old data is deleted with its pod"
        } else {
            "keeps its old data as a copy"
        };
        let effect = format!("rebuilds {first} from the other members, and {old_data}");
        Some(Remedy::replace(first, others, effect))
    }
}
