//! Checks the `ensure` conditions of a finished run.

use std::sync::Arc;

use runbook_model::action::Action;
use runbook_model::plan::{Plan, PlanItem, PlanStep, PlannedGuard};
use runbook_model::view::Needs;
use runbook_run::observe_guards;

use crate::model::Model;
use crate::world::SimWorld;

/// Conditions of the plan that don't hold, although everything was repaired.
pub(crate) async fn failed_conditions(world: &SimWorld, plan: &Plan, model: &Model) -> Vec<String> {
    if has_member_that_stays_down(plan, model) {
        return Vec::new();
    }
    let guards = final_conditions(plan);
    let world = Arc::new(world.clone());
    let view = observe_guards(&world, &guards, Needs::default(), &plan.members, 50).await;
    let verdicts = guards.iter().map(|guard| (guard, guard.evaluate(&view)));
    let failed = verdicts.filter(|(_, verdict)| !verdict.holds());
    failed.map(|(guard, verdict)| format!("`{}`: {}", guard.text, verdict.text())).collect()
}

/// Whether a member is down because its host restarted and its service isn't enabled. No plan
/// promises anything else.
fn has_member_that_stays_down(plan: &Plan, model: &Model) -> bool {
    plan.members.iter().any(|(name, spec)| {
        let host = model.hosts.get(name).filter(|h| h.boot > 1);
        let service = host.and_then(|h| h.services.get(&spec.unit));
        service.is_some_and(|s| !s.enabled && !s.running)
    })
}

/// The conditions that must still hold at the end: those of the last step that changes services or
/// data, and all later ones.
fn final_conditions(plan: &Plan) -> Vec<&PlannedGuard> {
    let mut guards: Vec<&PlannedGuard> = Vec::new();
    for item in &plan.items {
        match item {
            PlanItem::Step(step) if step.skipped.is_none() => {
                if changes_cluster(step) {
                    guards.clear();
                }
                guards.extend(&step.ensures);
            }
            PlanItem::Ensure(guard) => guards.push(guard),
            _ => {}
        }
    }
    guards.retain(|g| g.is_binding());
    guards
}

fn changes_cluster(step: &PlanStep) -> bool {
    let mut actions = step.work.iter().flat_map(|w| &w.actions);
    actions.any(|a| !is_preparation(&a.action))
}

/// Whether members and their data are the same after an action.
fn is_preparation(action: &Action) -> bool {
    match action {
        Action::User { .. }
        | Action::Directory { .. }
        | Action::WriteFile { .. }
        | Action::Line { .. }
        | Action::RemoveFile { .. }
        | Action::SetAccess { .. }
        | Action::Tree { .. }
        | Action::CopyOver { .. }
        | Action::Sysctl { .. }
        | Action::Package { .. }
        | Action::Upload { .. }
        | Action::RemoveUpload { .. }
        | Action::RemoveCreated { .. }
        | Action::InstallPackages { .. }
        | Action::InstallArchive { .. }
        | Action::CopyBinary { .. }
        | Action::IssueCertificates { .. }
        | Action::DaemonReload
        | Action::TrialRestore { .. }
        | Action::RemoveTrial { .. }
        | Action::SaveSnapshot { .. }
        | Action::StoreBackup { .. } => true,
        Action::CopyFile { .. }
        | Action::PutBack { .. }
        | Action::RotateCa { .. }
        | Action::RestoreSecrets { .. }
        | Action::ReinstateCertificates { .. }
        | Action::Service { .. }
        | Action::Reboot { .. }
        | Action::StaticPod { .. }
        | Action::Container { .. }
        | Action::Pod { .. }
        | Action::MeasureDisk { .. }
        | Action::ArchiveDataDir { .. }
        | Action::ReinstateDataDir { .. }
        | Action::RestoreDataDir { .. }
        | Action::RehearseMember { .. }
        | Action::ChangeCluster { .. }
        | Action::RestoreKeys { .. }
        | Action::Download { .. }
        | Action::MoveDataDir { .. }
        | Action::Shell { .. } => false,
    }
}
