//! Adds to a plan what its work on pods needs: maintenance pods, and consent to their hooks.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{Action, RunsOn, ServiceState};
use runbook_model::advice::command::STATUS;
use runbook_model::guard::{Guard, PlannedVerdict, Verdict};
use runbook_model::host::HostName;
use runbook_model::installation::Hazard;
use runbook_model::plan::{Place, Plan, PlanItem, PlanStep, PlannedGuard};
use runbook_model::pod::TOOLS_IMAGE;
use runbook_model::view::{Needs, View};

use super::implied_guards::implied_guard;
use super::{pod_joins, pod_restarts};
use crate::targets::join_names;

/// A plan can't look at a claim, but no path that is named after a new run exists there.
pub(super) fn add_own_paths(view: &mut View, needs: &Needs, run: &str) {
    for (host, request) in &needs.hosts {
        let facts = view.hosts.get_mut(host).and_then(|facts| facts.as_mut().ok());
        let Some(facts) = facts.filter(|facts| facts.pod.is_some()) else {
            continue;
        };
        let files = request.files.iter().map(|file| &file.path);
        for path in files.chain(&request.unread_files).filter(|path| path.contains(run)) {
            facts.files.entry(path.clone()).or_default();
        }
        for path in request.dirs.iter().filter(|path| path.contains(run)) {
            facts.dirs.entry(path.clone()).or_default();
        }
    }
}

/// Leaves a requirement to the run if only a maintenance pod can decide it. The run checks all
/// requirements again once it has started these pods.
pub(super) fn defer(mut planned: PlannedGuard, view: &View) -> PlannedGuard {
    if matches!(*planned.verdict, Verdict::Unknown { .. })
        && planned.guard.needs_maintenance_pod(view)
    {
        planned.verdict = PlannedVerdict::left_to_run();
    }
    planned
}

pub(super) fn add(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    let work = plan.all_steps().flat_map(|step| &step.work);
    let on_hosts = work.filter(|work| {
        let mut actions = work.actions.iter();
        actions.any(|planned| planned.action.footprint().runs_on == RunsOn::Host)
    });
    let mut pods: BTreeSet<_> = on_hosts.map(|work| work.host.clone()).collect();
    pods.retain(|host| view.pod(host).is_some());
    let mut images = BTreeSet::new();
    for spec in plan.members.values_mut() {
        spec.has_maintenance_pod = pods.contains(&spec.host);
        let image = spec.tools_image.as_deref().unwrap_or(TOOLS_IMAGE);
        images.extend(spec.has_maintenance_pod.then(|| image.to_owned()));
    }
    let pods: Vec<_> = pods.into_iter().collect();
    if pods.is_empty() {
        return;
    }
    plan.details.push(format!(
        "the run first starts a maintenance pod from {} for {}",
        images.into_iter().collect::<Vec<_>>().join(" or "),
        join_names(&pods)
    ));
    let mut found = pods.iter().filter_map(|host| view.pod(host));
    let notes = "renews `member_id` and `member_removal.log` on the PVCs";
    if found.clone().any(|pod| pod.has_removal_hook) {
        plan.details.push(format!(
            "the run keeps the chart's `preStop` hook from removing members, and {notes}"
        ));
    } else if found.any(|pod| pod.is_scripted) {
        plan.details.push(format!("the run {notes}, if they have these files"));
    }
    plan.warnings.extend(own_recovery_warning(plan, view));
    let left = left_stopped(plan);
    plan.warnings.extend((!left.is_empty()).then(|| {
        format!(
            "{} will stay held by a finalizer, which blocks drains; {STATUS} then shows the next run",
            join_names(&left))
    }));
    ask_for_hooks(plan, view, overrides);
    pod_joins::choose_methods(plan, view);
    check_restarts(plan, view, overrides);
}

/// The run refuses to start a pod while the image's marker exists, but the image may create it later.
fn own_recovery_warning(plan: &Plan, view: &View) -> Option<String> {
    let changed = plan.steps().flat_map(changed_pods);
    let mut started = changed.filter(|(_, state)| *state != ServiceState::Stopped);
    let command = started.find_map(|(host, _)| view.pod(host)?.end_own_recovery.as_ref())?;
    Some(format!(
        "with `ETCD_DISASTER_RECOVERY`, a pod that starts while the cluster has no quorum replaces its data with one of the chart's snapshots; this turns it off: {command}"
    ))
}

fn check_restarts(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    match pod_restarts::check(plan, view) {
        Ok(warnings) => plan.warnings.extend(warnings),
        Err(hazard) => {
            let members = vec![hazard.host.clone()];
            let guard =
                implied_guard(Guard::SafeToRestart { members }, view, Place::default(), overrides);
            let verdict = Hazard::verdict(&[hazard]).map(PlannedVerdict::observed);
            plan.requires.extend(verdict.map(|verdict| PlannedGuard { verdict, ..guard }));
        }
    }
}

/// The pods whose state a step changes, each with its new state.
pub(super) fn changed_pods(step: &PlanStep) -> impl Iterator<Item = (&HostName, ServiceState)> {
    step.work.iter().flat_map(|work| {
        let changes = work.actions.iter().filter(|planned| planned.may_change());
        changes.filter_map(|planned| match planned.action {
            Action::Pod { state, .. } => Some((&work.host, state)),
            _ => None,
        })
    })
}

fn left_stopped(plan: &Plan) -> Vec<HostName> {
    let last: BTreeMap<_, _> = plan.steps().flat_map(changed_pods).collect();
    let stopped = last.into_iter().filter(|(_, state)| *state == ServiceState::Stopped);
    stopped.map(|(host, _)| host.clone()).collect()
}

/// A hook may do anything, so the first stop that runs one is a point of no return.
fn ask_for_hooks(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    let with_hooks = |step: &PlanStep| -> Vec<HostName> {
        let stops = changed_pods(step).filter(|(_, state)| *state != ServiceState::Running);
        let hosts = stops.map(|(host, _)| host.clone());
        hosts.filter(|host| view.pod(host).is_some_and(|pod| pod.has_stop_hook)).collect()
    };
    let members: BTreeSet<_> = plan.steps().flat_map(with_hooks).collect();
    let runs_hook =
        |item: &PlanItem| matches!(item, PlanItem::Step(step) if !with_hooks(step).is_empty());
    let Some(first) = plan.items.iter().position(runs_hook) else {
        return;
    };
    let prompt = "the pods' `preStop` hooks run".to_owned();
    plan.items.insert(first, PlanItem::Irreversible { prompt });
    let members = members.into_iter().collect();
    let guard = Guard::NoStopHook { members };
    plan.requires.push(implied_guard(guard, view, Place::default(), overrides));
}
