//! What follows a routine backup, whichever command has started its run.

use std::path::Path;

use runbook_backups::{Backups, RunBackup};
use runbook_model::action::Action;
use runbook_model::agreement::Agreement;
use runbook_model::event::RunEnd;
use runbook_model::plan::Plan;
use runbook_model::view::View;
use runbook_run::RunState;

use super::overtaken::overtaken_here;
use crate::context::{Context, Failure, summary_of};
use crate::health::backup_attempts::{record_attempt, record_details};
use crate::inputs::backups::of_cluster;
use crate::inputs::request::ClusterRequest;
use crate::inputs::stored_runs::runs_dir;

/// Notes the attempt for `status`, and moves held backups into the store.
pub(super) fn record(
    backups: &Backups,
    is_saved: bool,
    result: &Result<RunEnd, Failure>,
    data_differs: Option<bool>,
    context: &Context,
) {
    seal_superseded(backups, context);
    record_attempt(backups, is_saved, context);
    record_details(backups, error_of(result).as_deref(), data_differs, context);
}

/// None if the members' hashes weren't compared.
pub(super) fn data_differs(view: &View) -> Option<bool> {
    match view.cluster.agreement(&[]) {
        Agreement::Same => Some(false),
        Agreement::Minority(_) | Agreement::NoMajority => Some(true),
        Agreement::Unknown => None,
    }
}

fn error_of(result: &Result<RunEnd, Failure>) -> Option<String> {
    Some(match result {
        Err(failure) => match failure.obstacles.first() {
            Some(obstacle) => obstacle.reason.clone(),
            None => summary_of(failure),
        },
        Ok(RunEnd::Done { .. }) => return None,
        Ok(
            RunEnd::Refused { reason }
            | RunEnd::Failed { reason }
            | RunEnd::RolledBack { reason, .. },
        ) => reason.to_string(),
        Ok(
            RunEnd::Unreachable { reason }
            | RunEnd::Unknown { reason }
            | RunEnd::LockLost { reason }
            | RunEnd::Stuck { reason },
        ) => reason.clone(),
        Ok(RunEnd::Locked { holder }) => format!("the cluster was locked: {holder}"),
        Ok(RunEnd::Interrupted) => "it was interrupted".to_owned(),
    })
}

/// The same for a saved plan or a resumed run. `before` is the run's state when this command began.
pub(super) fn record_planned(
    plan: &Plan,
    before: &RunState,
    result: &Result<RunEnd, Failure>,
    cluster: &ClusterRequest,
    context: &Context,
) {
    let steps = plan.steps().filter(|step| !before.is_passed(step.number));
    let mut actions = steps.flat_map(|step| &step.work).flat_map(|work| &work.actions);
    let pending = actions.find_map(|planned| match &planned.action {
        Action::SaveSnapshot { dest, purpose, .. } if purpose.is_routine() => {
            RunBackup::parse(Path::new(dest))
        }
        _ => None,
    });
    let Some(pending) = pending else {
        return;
    };

    // The inventory may have changed since the plan was made.
    if let Ok((backups, _)) = of_cluster(cluster, context)
        && backups.store().place() == pending.store.place()
    {
        let is_saved = matches!(result, Ok(RunEnd::Done { .. }))
            || (!plan.is_backup() && pending.find_recent(backups.keys()).is_ok());
        record(&backups, is_saved, result, None, context);
    }
}

/// A recovery that has stopped keeps its snapshot unencrypted, so that `resume` needs no private key.
/// Once a later run has superseded it, it will never end, and nothing reads that file.
fn seal_superseded(backups: &Backups, context: &Context) {
    let runs = runs_dir(context);
    for (held, manifest) in backups.held() {
        // The later backups of one run have a number after its ID.
        let numbered = || runs.read(manifest.run.rsplit_once('.')?.0).ok();
        let records = runs.read(&manifest.run).ok().or_else(numbered);
        let state = RunState::fold(&records.unwrap_or_default());
        if overtaken_here(&state, &runs).is_some()
            && let Err(error) = held.seal(backups.keys())
        {
            context.warn(format!("a recovery's snapshot stays unencrypted: {error}"));
        }
    }
}
