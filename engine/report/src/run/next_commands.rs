//! What the operator can do after a run.

use std::path::Path;

use runbook_model::action::{Action, Outcome};
use runbook_model::advice::command::{RESUME, ROLLBACK, SHOW, STATUS, Subcommand, UNLOCK};
use runbook_model::advice::{NextSteps, Suggestion};
use runbook_model::backup_name::PendingBackup;
use runbook_model::event::{REQUESTED_BY, RunEnd};
use runbook_model::plan::Plan;

use super::tracker::Tracker;

/// `flags` are the options that the commands need to reach the same hosts.
pub(crate) fn next_commands(
    end: &RunEnd,
    tracker: &Tracker,
    plan: &Plan,
    flags: &str,
) -> NextSteps {
    let command = |subcommand: Subcommand| subcommand.on(flags).operand(&plan.run);
    let show = |effect| Suggestion::new(SHOW.on("").operand(&plan.run), effect);
    let resume = |task: Option<&str>| {
        let mut steps = NextSteps::run(Suggestion::new(
            command(RESUME),
            "continues where it stopped",
        ));
        steps.tasks.extend(task.map(str::to_owned));
        match plan.point_of_no_return(tracker.points_of_no_return) {
            Some(reason) => steps.rejected.push(format!(
                "rollback: can't roll back past this point: {reason}"
            )),
            None => steps
                .alternatives
                .push(Suggestion::new(command(ROLLBACK), "undoes what was done")),
        }
        steps
    };
    match end {
  RunEnd::Refused { .. } if tracker.failed_guard.is_some() => NextSteps::task("fix what the guard reports, then run the same command again"),
  // The operator has declined, or the reason says what to do.
  RunEnd::Done { .. } | RunEnd::Refused { .. } => NextSteps::default(),
  RunEnd::Failed { .. } => resume(Some("fix the cause of the failure above")),
  RunEnd::Unreachable { .. } => resume(Some("make the host reachable again")),
  RunEnd::Interrupted => resume(None),
  RunEnd::Unknown { .. } => NextSteps::run(Suggestion::new(command(RESUME), "checks the outcome on the hosts, then continues"))
   .or(Suggestion::new(command(RESUME).flag("--repeat-unknown"), "also repeats what the hosts can't report")),
  RunEnd::RolledBack { reason, .. } if reason.starts_with(REQUESTED_BY) => NextSteps::run(show("full details")),
  RunEnd::RolledBack { .. } => NextSteps::task(match saved_snapshot(tracker, plan) {
   Some(file) => format!("fix the cause, then run the same command with another file than `{file}`: that backup stays"),
   None => "fix the cause, then run the same command again".to_owned(),
  }).or(show("shows the full details first")),
  RunEnd::Locked { .. } => NextSteps::task(format!("wait for that run to finish; {STATUS} shows how far it is, and what to do if its process has died")),
  RunEnd::LockLost { .. } => NextSteps::task(format!("{STATUS} shows who has the cluster now, and whether this run can continue")),
  RunEnd::Stuck { .. } => NextSteps {
   tasks: vec![format!("fix what keeps the undo from working; `{}` lists what was done and what was not", show(""))],
   ..NextSteps::run(Suggestion::new(command(ROLLBACK), "tries the undo again"))
  }.or(Suggestion::new(command(UNLOCK), "after you've undone it by hand; the cluster stays locked until then")),
 }
}

/// The file with a snapshot that this run saved. Not even a rollback removes it, and no run
/// overwrites it. None for a backup in the store, because each run saves one under a new name.
fn saved_snapshot<'p>(tracker: &Tracker, plan: &'p Plan) -> Option<&'p str> {
    let work = plan.steps().flat_map(|step| {
        let view = tracker.steps.get(&step.number);
        step.work.iter().map(move |work| (view, work))
    });
    let mut actions = work.flat_map(|(view, work)| {
        let host = view.and_then(|view| view.hosts.get(&work.host));
        let outcomes = host.and_then(|host| host.outcomes.as_ref());
        work.actions.iter().zip(outcomes.into_iter().flatten())
    });
    actions.find_map(|(planned, outcome)| match (&planned.action, outcome) {
        (Action::SaveSnapshot { dest, .. }, Outcome::Done { .. }) => {
            Some(dest.as_str()).filter(|dest| PendingBackup::parse(Path::new(dest)).is_none())
        }
        _ => None,
    })
}
