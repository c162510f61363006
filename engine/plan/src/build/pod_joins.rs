//! Chooses how each member in a pod joins its cluster.
//!
//! Bitnami's images run `etcdctl member update` at each start, which leaves a learner without a
//! vote in some versions of etcd (see [`runbook_model::votes`]). So if a script starts such a
//! version, the member is promoted in its maintenance pod, before its own pod starts. If it is only
//! the second voter, the cluster is down until that pod runs.

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::plan::{Plan, PlanItem, PlannedAction};
use runbook_model::pod::{JoinMethod, PodFacts};
use runbook_model::view::View;
use runbook_model::votes::update_keeps_learner;

use crate::pods::oldest_version;
use crate::verbs::changes;

pub(super) fn choose_methods(plan: &mut Plan, view: &View) {
    let keeps_learners = oldest_version(view).is_some_and(update_keeps_learner);
    for item in &mut plan.items {
        let PlanItem::Step(step) = item else { continue };
        for work in &mut step.work {
            if let Some(pod) = view.pod(&work.host) {
                choose(&mut work.actions, pod, keeps_learners);
            }
        }
    }
}

fn choose(actions: &mut [PlannedAction], pod: &PodFacts, keeps_learners: bool) {
    let Some(start) = actions.iter().position(|planned| planned.action.join_method().is_some())
    else {
        return;
    };
    if pod.is_ephemeral {
        if let Some(addition) = actions[..start].iter().position(adds_member) {
            set_method(&mut actions[start], JoinMethod::InOwnPod, "running, without data");
            actions[addition..=start].rotate_left(1);
        }
    } else if pod.is_scripted && !keeps_learners && actions[start..].iter().any(promotes_member) {
        // Only where it's needed: a second voter that doesn't run yet stops the cluster.
        let state = "running, after it has joined and was promoted in its maintenance pod";
        set_method(&mut actions[start], JoinMethod::PromoteFirst, state);
    }
}

fn set_method(planned: &mut PlannedAction, method: JoinMethod, new_state: &str) {
    if let Action::Pod { join: Some(join), .. } = &mut planned.action {
        join.method = method;
        planned.change = changes(format!("stopped -> {new_state}"));
    }
}

const fn adds_member(planned: &PlannedAction) -> bool {
    matches!(planned.action, Action::ChangeCluster { change: ClusterChange::AddMember { .. }, .. })
}

const fn promotes_member(planned: &PlannedAction) -> bool {
    matches!(
        planned.action,
        Action::ChangeCluster { change: ClusterChange::PromoteMember { .. }, .. }
    )
}
