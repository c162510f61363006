//! Whether a run can be rolled back.

use runbook_model::action::{Action, Resource};
use runbook_model::plan::{OnFailure, PlanItem};

use super::{NOT_NEEDED, PlacedAction, Statement, Work};
use crate::plan::{is_temporary, lacks_undo};
use crate::review::Tone;

pub(super) fn predict(work: &Work<'_>) -> Statement {
    let plan = work.plan;
    let is_reversible = |item: &&PlanItem| !matches!(item, PlanItem::Irreversible { .. });
    let first_final = plan.items.iter().skip_while(is_reversible).find_map(|item| match item {
        PlanItem::Step(step) if step.skipped.is_none() => Some(step.number),
        _ => None,
    });
    let limit = match first_final {
        Some(number) => format!(" until step {} starts", plan.shown_number(number)),
        None if !plan.items.iter().all(|item| is_reversible(&item)) => {
            " until the last step has ended".to_owned()
        }
        None if !plan.forecast.without_undo_copies.is_empty() => {
            " until the run succeeds".to_owned()
        }
        None => String::new(),
    };
    let on_failure = match plan.on_failure {
        OnFailure::Pause => "; a failure pauses the run",
        OnFailure::Rollback | OnFailure::RollbackBeforeIrreversible if first_final.is_some() => {
            "; a failure before that rolls back"
        }
        OnFailure::Rollback | OnFailure::RollbackBeforeIrreversible => "; a failure rolls back",
    };
    describe(work, first_final, &limit, on_failure)
}

/// `first_final` is the first step after the point of no return, and `limit` says so in words.
/// `if_possible` ends the statement if anything can be undone.
pub(super) fn describe(
    work: &Work<'_>,
    first_final: Option<usize>,
    limit: &str,
    if_possible: &str,
) -> Statement {
    let is_backup =
        |one: &PlacedAction<'_>| one.planned.action.resources().any(Resource::is_backup);
    let lasts = |one: &PlacedAction<'_>| {
        let action = &one.planned.action;
        !is_backup(one) && !action.needs_no_undo() && !is_temporary(work.plan, action)
    };
    if work.plan.is_rehearsal() || work.steps_with(lasts).is_none() {
        return Statement::new(Tone::Good, NOT_NEEDED);
    }
    if work.plan.forecast.deletes_pod_data {
        return Statement::new(
            Tone::Bad,
            "not possible: without a PVC, the old data is deleted with its pod",
        );
    }
    let is_early = |one: &PlacedAction<'_>| {
        lasts(one) && first_final.is_none_or(|number| one.step.number < number)
    };
    let undone = work.steps_with(|one| is_early(one) && !lacks_undo(work.plan, one.planned));
    let permanent = work.steps_with(|one| is_early(one) && lacks_undo(work.plan, one.planned));
    let is_saved = |one: &PlacedAction<'_>| {
        is_backup(one) || matches!(one.planned.action, Action::Download { .. })
    };
    let is_built_in =
        |one: &PlacedAction<'_>| lasts(one) && !work.plan.is_authors_program(one.planned);
    // Such a runbook is a backup job, whose commands pack, copy or prune its files.
    if let (None, Some(steps), None) = (&undone, &permanent, first_final)
        && work.steps_with(is_saved).is_some()
        && work.steps_with(is_built_in).is_none()
    {
        return Statement::new(
            Tone::Warn,
            format!("not needed for the backup; the shell commands in {steps} have no undo"),
        );
    }
    let ending = if undone.is_some() { if_possible } else { "" };
    let (tone, mut text) = match (undone, permanent) {
        (None, Some(steps)) => (Tone::Bad, format!("not possible: there is no undo for {steps}")),
        (None, None) => {
            let why = work.plan.point_of_no_return(1).unwrap_or_default();
            (Tone::Bad, format!("not possible: {why}"))
        }
        (Some(_), Some(steps)) => {
            (Tone::Warn, format!("possible{limit}, except for changes in {steps}"))
        }
        (Some(_), None) if limit.is_empty() => (Tone::Good, "possible".to_owned()),
        (Some(_), None) => (Tone::Warn, format!("possible{limit}")),
    };
    if work.steps_touching(|one| one.kept_as().is_some()).is_some() {
        text += "; the old data is kept";
    } else if let Some(steps) = work.steps_with(is_backup) {
        text += &format!("; a backup is saved in {steps}");
    }
    Statement::new(tone, text + ending)
}
