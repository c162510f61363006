//! Adds to a plan what its summary needs, and refuses a loss of quorum that the run would refuse
//! halfway.

use std::collections::BTreeSet;

use crate::member::installed_version;
use crate::request::Request;

use runbook_model::action::Action;
use runbook_model::data::{Kept, Stake};
use runbook_model::forecast::RestoredBackup;
use runbook_model::guard::{Guard, PlannedVerdict, Verdict, evaluate};
use runbook_model::host::Install;
use runbook_model::installation::Runtime;
use runbook_model::leases::LeaseRemoval;
use runbook_model::plan::{HostWork, Plan, PlanStep, PlannedGuard, Strategy};
use runbook_model::quorum::quorum;
use runbook_model::step_quorum::StepQuorum;
use runbook_model::view::View;

pub(super) fn add(plan: &mut Plan, view: &View, request: &Request<'_>) {
    let stops_idle_member = |work: &&HostWork| {
        let change = plan.planned_member_change(work);
        let status = view.cluster.status(&work.host);
        change.is_some_and(|change| change.stops_at.is_some())
            && plan.quorum_before.healthy > 0
            && status.is_none_or(|status| {
                let is_stray =
                    view.cluster.main_cluster_id().is_some_and(|id| id != status.cluster_id);
                !view.votes.is_healthy_voter(status) || is_stray
            })
    };
    let idle = plan.steps().flat_map(|step| &step.work).filter(stops_idle_member);
    plan.forecast.not_voting = idle.map(|work| work.host.clone()).collect();
    plan.forecast.deletes_pod_data = Stake::of(plan).is_some_and(|stake| {
        stake.kept != Kept::Elected
            && stake
                .hosts
                .iter()
                .any(|host| view.runtime(host).is_some_and(Runtime::loses_data_on_stop))
    });
    if let Some(why) = &view.votes.unchecked {
        plan.warnings.push(format!("quorum is counted by the member list, because the members' votes couldn't be checked: {why}"));
    }
    plan.forecast.has_no_cluster = has_no_cluster(plan, view);
    plan.forecast.present_versions = present_versions(plan, view);
    plan.forecast.backup = restored_backup(plan, view, request.now);
    plan.forecast.certificates = crate::verbs::new_certificates(plan, view, request);
    if plan.guards().any(|planned| {
        planned.within_ms.is_some()
            && planned.demands(|guard| matches!(guard, Guard::VersionRuns { .. }))
    }) {
        let running =
            view.cluster.serving().map(|(host, status)| (host.clone(), status.version.clone()));
        plan.forecast.versions = running.collect();
    }
    // Another refusal is the more direct reason.
    if !plan.requires.iter().any(PlannedGuard::refuses) {
        plan.requires.extend(quorum_refusal(plan));
        // Without `--limit`, the runbook may expect the operator to stop the member at a prompt.
        if request.limit.is_some() {
            plan.requires.extend(running_member_refusal(plan, view));
        }
    }
}

/// Blank hosts, on which the run starts no member, aren't a cluster that has lost its quorum.
fn has_no_cluster(plan: &Plan, view: &View) -> bool {
    let members: Vec<_> = plan.members.keys().cloned().collect();
    let starts_member = plan.steps().any(|step| step.quorum_after.healthy > 0);
    !members.is_empty()
        && !starts_member
        && evaluate(&Guard::ClusterAbsent { members }, view).holds()
}

fn present_versions(plan: &Plan, view: &View) -> BTreeSet<String> {
    let members = plan.members.values();
    members
        .filter(|spec| spec.install == Install::Present)
        .filter_map(|spec| installed_version(spec, view.facts(&spec.host)?))
        .collect()
}

/// A step's `all-stopped` can't come true for a member that serves, and that no earlier step touches.
fn running_member_refusal(plan: &Plan, view: &View) -> Option<PlannedGuard> {
    let mut untouched: Vec<_> = view.cluster.serving().map(|(host, _)| host).collect();
    for step in plan.steps().filter(|step| step.skipped.is_none()) {
        let binding = step.requires.iter().filter(|planned| planned.is_binding());
        for (planned, guard) in
            binding.flat_map(|planned| planned.demanded().map(move |guard| (planned, guard)))
        {
            if let Guard::AllStopped { members } = guard
                && let Some(host) = members.iter().find(|host| untouched.contains(host))
                && step.changing_hosts().next().is_some()
            {
                let verdict = Verdict::Violated {
                    observed: format!(
                        "step {} `{}` needs `{host}` stopped, but no step stops it",
                        plan.shown_number(step.number),
                        step.title
                    ),
                    help: Some(
                        "run it without `--limit`; `scale-down.etcdrb` removes single members"
                            .to_owned(),
                    ),
                };
                return Some(PlannedGuard {
                    verdict: PlannedVerdict::observed(verdict),
                    ..planned.clone()
                });
            }
        }
        // A script may stop any member, and a removed member stops by itself.
        let mut actions = step.work.iter().flat_map(|work| &work.actions);
        if runs_program(step) || actions.any(|planned| planned.action.removed_member().is_some()) {
            return None;
        }
        untouched.retain(|host| {
            step.work
                .iter()
                .all(|work| work.host != **host || plan.member_change_in(step, work).is_none())
        });
    }
    None
}

fn restored_backup(plan: &Plan, view: &View, now_s: i64) -> Option<RestoredBackup> {
    let restored = match Stake::of(plan).map(|stake| stake.kept) {
        Some(Kept::Snapshot { path }) => path,
        _ => None,
    };
    let (path, removal) = plan.actions().find_map(|planned| match &planned.action {
        Action::Upload { source, .. } if Some(source.as_str()) == restored.as_deref() => {
            planned.action.lease_removal()
        }
        Action::RestoreKeys { restore, .. } if restored.is_none() && restore.put.is_none() => {
            Some((&restore.source, LeaseRemoval::default()))
        }
        _ => None,
    })?;
    let found = view.snapshots.get(path).filter(|found| found.refused.is_empty())?;
    Some(RestoredBackup {
        path: path.to_owned(),
        taken_s: found.taken_s,
        age_s: found.taken_s.map(|taken_s| now_s - taken_s),
        earlier_revision: found.cut.as_ref().map(|_| found.current_revision()),
        keys: view.uploaded_snapshot(path, Some(&removal))?.live_keys,
        without_leases_s: removal.limit_s,
        size: found.size,
    })
}

/// A step's `quorum-safe` is planned for its first batch, but the run checks it for every batch.
fn quorum_refusal(plan: &Plan) -> Option<PlannedGuard> {
    let steps = plan.step_quorums();
    let mut has_stopped = false;
    // A program may start a stopped member again.
    let mut predictable = steps.iter().take_while(|one| {
        has_stopped |= one.stops_voter;
        !(has_stopped && runs_program(one.step))
    });
    let losing = predictable.find(|one| one.stops_voter && one.loses_quorum())?;
    let StepQuorum { step, lowest, .. } = losing;
    let waits = step.strategy == Strategy::RollingQuorumSafe;
    if waits && !step.quorum_after.is_lost() {
        return None;
    }
    let verdict = Verdict::Violated {
        observed: format!(
            "step {} `{}` would leave fewer than {} of {} members running, which loses quorum",
            plan.shown_number(step.number),
            step.title,
            quorum(lowest.voters),
            lowest.voters
        ),
        help: Some("start each member again in the step that stops it; to stop the whole cluster, use an `outage` block, without `quorum-safe`".to_owned()),
    };
    let is_quorum_safe = |planned: &&PlannedGuard| {
        planned.demands(|guard| matches!(guard, Guard::QuorumSafe { .. })) && planned.is_binding()
    };
    if let Some(own) = step.requires.iter().find(is_quorum_safe) {
        return Some(PlannedGuard { verdict: PlannedVerdict::observed(verdict), ..own.clone() });
    }
    waits.then(|| PlannedGuard {
        guard: Guard::QuorumSafe {
            members: plan.members.keys().cloned().collect(),
            stopping: step.changing_hosts().cloned().collect(),
        },
        negated: false,
        text: "quorum-safe".to_owned(),
        verdict: PlannedVerdict::observed(verdict),
        otherwise: None,
        override_name: None,
        overridden: None,
        warn_only: false,
        within_ms: None,
        place: step.place,
    })
}

fn runs_program(step: &PlanStep) -> bool {
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    actions.any(|planned| planned.may_change() && matches!(planned.action, Action::Shell { .. }))
}
