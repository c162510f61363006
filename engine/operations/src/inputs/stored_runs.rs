//! The journals of earlier runs, stored on this machine.

use runbook_model::advice::command::RUNS;
use runbook_model::event::Record;
use runbook_model::history::{RunSummary, UnfinishedRun};
use runbook_model::plan::Plan;
use runbook_report::text::escape;
use runbook_run::{RunState, RunsDir, summarize};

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

/// Whether the last process in this control node's journal of a run was started here.
pub fn ran_here(run: &str, state: &RunState, context: &Context) -> bool {
    *state.continued_by.last().unwrap_or(&state.operator) == context.environment.operator
        && runs_dir(context).adopted_turn(run).is_none_or(|turn| state.turn > turn)
}

/// Adds what only this control node knows. A process holds its run's journal open until it ends, so
/// nobody has to wait here for that run's lock to fall silent.
pub fn as_seen_here(run: UnfinishedRun, flags: String, context: &Context) -> UnfinishedRun {
    let runs = runs_dir(context);
    let state = RunState::fold(&runs.read_intact_part(&run.run).unwrap_or_default());
    let has_last_process =
        |summary: &RunSummary| summary.continued_by.len() <= state.continued_by.len();
    let has_exited =
        run.lock.as_ref().is_some_and(|lock| lock.holder == context.environment.operator)
            && run.summary.as_ref().is_none_or(has_last_process)
            && ran_here(&run.run, &state, context)
            && runs.is_idle(&run.run);
    // These hosts may have missed the run's end, or have got only its lock.
    let own = runs.read(&run.run).ok().filter(|_| has_exited).and_then(|all| summarize(&all));
    let summary = own.into_iter().chain(run.summary.clone()).max_by_key(RunSummary::rank);
    UnfinishedRun { has_exited, summary, flags, ..run }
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
