//! The paths in a plan that are on the control host. On another machine, the files are elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::Action;
use runbook_model::data::ReplayBase;
use runbook_model::guard::{Guard, needs};
use runbook_model::plan::{Plan, PlanItem, PlannedGuard};
use serde_json::Value as Json;

/// The snapshots that a guard reads.
pub fn snapshot_paths(guard: &PlannedGuard, plan: &Plan) -> Vec<String> {
    let needs = needs(&guard.guard, &plan.members);
    needs.snapshots.into_keys().map(String::from).collect()
}

/// Every path on the control host that the plan's guards, actions and undo read or write.
pub fn local_paths(plan: &Plan) -> BTreeSet<String> {
    let of_guards = plan.guards().flat_map(|guard| snapshot_paths(guard, plan));
    let mut paths: BTreeSet<_> = of_guards.collect();
    for planned in plan.actions() {
        for action in planned.undo.iter().chain([&planned.action]) {
            visit_paths(&mut action.clone(), |path| {
                paths.insert(path.clone());
            });
        }
    }
    paths.remove("");
    paths
}

/// Replaces those of the [`local_paths`] that are in `moves`.
///
/// # Errors
/// JSON can't represent a guard.
pub fn move_paths(
    plan: &mut Plan,
    moves: &BTreeMap<String, String>,
) -> Result<(), serde_json::Error> {
    let mut guards: Vec<_> = plan.requires.iter_mut().collect();
    let mut steps: Vec<_> = plan.failure_steps.iter_mut().collect();
    for item in &mut plan.items {
        match item {
            PlanItem::Step(step) => steps.push(step),
            PlanItem::Ensure(guard) => guards.push(guard),
            _ => {}
        }
    }
    for step in steps {
        guards.extend(step.requires.iter_mut().chain(&mut step.ensures));
        for planned in step.work.iter_mut().flat_map(|work| &mut work.actions) {
            let actions = planned.undo.iter_mut().chain([&mut planned.action]);
            for action in actions {
                visit_paths(action, |path| move_path(path, moves));
            }
        }
    }
    for planned in guards {
        let mut moved = Ok(());
        planned.guard.edit_built_ins(|guard, _| {
            if moved.is_ok() && !needs(guard, &plan.members).snapshots.is_empty() {
                moved = move_snapshot(guard, moves);
            }
        });
        moved?;
    }
    Ok(())
}

fn move_snapshot(guard: &mut Guard, moves: &BTreeMap<String, String>) -> serde_json::Result<()> {
    let mut json = serde_json::to_value(&*guard)?;
    let fields = json.as_object_mut().into_iter();
    for value in fields.flat_map(|fields| fields.values_mut()) {
        if let Json::String(path) = value {
            move_path(path, moves);
        }
    }
    *guard = Guard::from_json(&json.to_string())?;
    Ok(())
}

fn move_path(path: &mut String, moves: &BTreeMap<String, String>) {
    if let Some(moved) = moves.get(path) {
        path.clone_from(moved);
    }
}

fn visit_paths(action: &mut Action, mut visit: impl FnMut(&mut String)) {
    if let Action::Upload { source, .. } | Action::RestoreSecrets { source, .. } = action {
        let mut path = source.to_string();
        visit(&mut path);
        *source = path.into();
    }
    let others = match action {
        Action::SaveSnapshot { dest, onto: Some(ReplayBase::Backup { path }), .. } => {
            vec![dest, path]
        }
        Action::SaveSnapshot { dest, onto: Some(ReplayBase::Salvage { donors, .. }), .. } => {
            donors.backups.iter_mut().chain([dest]).collect()
        }
        Action::SaveSnapshot { dest: path, .. } => vec![path],
        Action::RestoreSecrets { dir, aside, .. } => vec![dir, aside],
        Action::StoreBackup { dest } | Action::Download { dest, .. } => vec![dest],
        Action::RestoreKeys { restore, .. } => vec![&mut restore.source, &mut restore.backup],
        Action::IssueCertificates { dir, aside, .. }
        | Action::RotateCa { dir, aside, .. }
        | Action::ReinstateCertificates { dir, aside, .. } => vec![dir, aside],
        _ => Vec::new(),
    };
    others.into_iter().for_each(visit);
}
