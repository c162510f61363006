//! The journals of earlier runs, stored on this machine.

use runbook_model::advice::command::RUNS;
use runbook_model::event::Record;
use runbook_model::plan::Plan;
use runbook_report::text::escape;
use runbook_run::{RunState, RunsDir};

use crate::context::{Context, Failure};

pub fn runs_dir(context: &Context) -> RunsDir {
    RunsDir::new(context.environment.state_dir.join("runs"))
}

/// The ID of a run that is stored here, which may be given as `last`.
pub fn find_run(run: &str, runs: &RunsDir) -> Result<Option<String>, Failure> {
    let all = runs.list().map_err(unreadable)?;
    if run == "last" {
        return Ok(all.last().cloned());
    }
    runs.path(run).map_err(|error| Failure::journal(&error))?;
    Ok(all.into_iter().find(|known| known == run))
}

/// For a run that isn't stored here, if there is no inventory to look for it with.
pub fn no_run(run: &str, runs: &RunsDir) -> Failure {
    let elsewhere = "for a run of another user, machine or RUNBOOK_STATE_DIR, add `-i INV`: the hosts keep its journal";
    let (message, help) = match runs.list().unwrap_or_default().pop() {
        None if run == "last" => ("no runs are stored here".to_owned(), String::new()),
        newest => (
            format!("there is no run `{}` here", escape(run)),
            newest.map_or_else(
                || "no runs are stored here; ".to_owned(),
                |newest| format!("{RUNS} lists the runs stored here, and `last` is {newest}; "),
            ),
        ),
    };
    Failure::input(message, format!("{help}{elsewhere}"))
}

pub fn plan_of(records: &[Record]) -> Result<Plan, Failure> {
    RunState::fold(records).plan.map(|plan| *plan).ok_or_else(no_plan)
}

pub fn no_plan() -> Failure {
    unreadable("the journal has no plan: the run never started")
}

pub fn unreadable(error: impl std::fmt::Display) -> Failure {
    Failure::input(error, format!("{RUNS} lists the runs stored here"))
}
