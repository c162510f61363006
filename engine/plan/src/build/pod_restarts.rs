//! Checks that each pod that a plan stops can come back, before any pod stops.

use runbook_model::action::{Action, ServiceState};
use runbook_model::host::HostName;
use runbook_model::installation::Hazard;
use runbook_model::plan::{Plan, PlanStep, Strategy};
use runbook_model::pod::{JoinMethod, PodOrder, Readiness};
use runbook_model::view::View;

use super::pods::changed_pods;

/// Returns warnings, or why the run can't work.
pub(super) fn check(plan: &Plan, view: &View) -> Result<Vec<String>, Hazard> {
    let mut warnings = check_ephemeral_pods(plan, view)?;
    if let Some(order) = PodOrder::from_view(view) {
        warnings.extend(check_order(plan, order)?);
    }
    let mut pods = plan.steps().flat_map(changed_pods);
    if let Some(image) = pods.find_map(|(host, _)| view.pod(host)?.rollout_image.as_ref()) {
        warnings.push(format!("the StatefulSet is in a rollout: new pods get its new template with the image {image}, and unless its strategy is `OnDelete`, it restarts the other pods once all are ready"));
    }
    Ok(warnings)
}

/// A member without a PVC can only be stopped to be replaced from the others.
fn check_ephemeral_pods(plan: &Plan, view: &View) -> Result<Vec<String>, Hazard> {
    let is_replacement = !restores(plan)
        && plan.actions().any(|planned| planned.action.join_method() == Some(JoinMethod::InOwnPod));
    let mut warnings = Vec::new();
    for (host, state) in plan.steps().flat_map(changed_pods) {
        if state == ServiceState::Running || view.pod(host).is_none_or(|pod| !pod.is_ephemeral) {
            continue;
        }
        if !is_replacement || state == ServiceState::Restarted {
            return Err(Hazard {
                host: host.clone(),
                what: "its data isn't on a PersistentVolumeClaim, so it is lost with the pod".to_owned(),
                help: "turn on persistence in the chart; without it, `replace.etcdrb` rebuilds one member, and `restore-keys.etcdrb` restores keys".to_owned(),
                command: None,
            });
        }
        warnings.push(format!("{host} has no PVC: its old data is deleted with its pod, unread"));
    }
    Ok(warnings)
}

fn check_order<'a>(plan: &'a Plan, mut order: PodOrder<'a>) -> Result<Option<String>, Hazard> {
    // A restore would only find out after its point of no return.
    if order.readiness == Readiness::Unknown && restores(plan) {
        order.readiness = Readiness::Quorum;
    }
    let all: Vec<_> = plan.members.keys().collect();
    let mut warning = None;
    for step in plan.steps() {
        let changes: Vec<_> = changed_pods(step).collect();
        let batch_size = match step.strategy {
            Strategy::Parallel => changes.len().max(1),
            Strategy::Rolling { batch } => batch,
            Strategy::RollingQuorumSafe => 1,
        };
        for batch in changes.chunks(batch_size) {
            follow_batch(&mut order, step, batch)?;
            if order.clone().start(&all).is_err() {
                warning = Some(format!(
                    "the StatefulSet starts pods in order, so the stopped pods couldn't all start again with their old data, as in a rollback. To prevent that, {}",
                    order.help()
                ));
            }
        }
    }
    Ok(warning)
}

fn follow_batch<'a>(
    order: &mut PodOrder<'a>,
    step: &PlanStep,
    batch: &[(&'a HostName, ServiceState)],
) -> Result<(), Hazard> {
    let mut starting = Vec::new();
    for (host, state) in batch {
        order.stop(host);
        if *state != ServiceState::Stopped {
            starting.push(*host);
        }
    }
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    if actions.any(|planned| planned.action.join_method().is_some()) {
        starting.into_iter().try_for_each(|host| order.join(host))
    } else {
        order.start(&starting)
    }
}

fn restores(plan: &Plan) -> bool {
    plan.actions().any(|planned| matches!(planned.action, Action::RestoreDataDir { .. }))
}
