//! Reads what earlier runs did.

use runbook_model::event::Record;
use runbook_model::history::{Overtaken, RunSummary};
use runbook_run::{RunState, summarize};

use super::host_runs::{ClusterHistory, InventoryHosts, copy_failure, no_journal};
use super::last_run::{Last, resolve_run};
use super::overtaken::{overtaken_here, overtaken_on};
use crate::context::{Context, Failure};
use crate::inputs::request::RunHosts;
use crate::inputs::stored_runs::{runs_dir, unreadable};

/// The runs of the inventory's cluster, or else the ones stored on this machine; oldest first.
pub fn list_runs(hosts: &RunHosts, context: &Context) -> Result<Vec<ListedRun>, Failure> {
    if hosts.inventory.is_empty() {
        return stored_here(context);
    }
    let runs = context.block_on(history(hosts, context))?;
    Ok(runs.into_iter().map(|run| ListedRun::Run(run.into())).collect())
}

pub enum ListedRun {
    Run(Box<RunSummary>),
    /// Listed too: someone has to look at its journal.
    Unreadable {
        run: String,
        error: String,
    },
}

fn stored_here(context: &Context) -> Result<Vec<ListedRun>, Failure> {
    let runs = runs_dir(context);
    let row = |run: String| match runs.read(&run) {
        Ok(records) => ListedRun::Run(Box::new(
            summarize(&records).unwrap_or(RunSummary { run, ..RunSummary::default() }),
        )),
        Err(error) => ListedRun::Unreadable { run, error: error.to_string() },
    };
    Ok(runs.list().map_err(unreadable)?.into_iter().map(row).collect())
}

/// The runs in the histories of the members' hosts, oldest first.
async fn history(request: &RunHosts, context: &Context) -> Result<Vec<RunSummary>, Failure> {
    let ClusterHistory { history, world, .. } = ClusterHistory::read(request, context).await?;
    let mut runs = history.runs();
    for line in runs.iter_mut().filter(|line| line.can_roll_back) {
        line.can_roll_back = history.overtaken(&world, &line.run).await.is_none();
    }
    Ok(runs)
}

pub struct RecordedRun {
    pub run: String,
    pub records: Vec<Record>,
    /// Why it can't be continued, although it is unfinished.
    pub overtaken: Option<Overtaken>,
}

/// If an inventory is given, or the run isn't stored here, the hosts are asked, too.
pub fn read_run(run: &str, request: &RunHosts, context: &Context) -> Result<RecordedRun, Failure> {
    context.block_on(newest_records(run, Last::Latest, request, context))
}

pub(super) async fn newest_records(
    run: &str,
    last: Last,
    request: &RunHosts,
    context: &Context,
) -> Result<RecordedRun, Failure> {
    let runs = runs_dir(context);
    let (run, is_stored) = resolve_run(run, last, request, &runs, context).await?;
    let local = match is_stored.then(|| runs.read(&run)).transpose() {
        Err(error) if error.is_damage() && !request.inventory.is_empty() => {
            context.warn(format!("{error}; using the hosts' copies"));
            None
        }
        local => local.map_err(|error| Failure::journal(&error))?,
    };
    if let Some(records) = local.clone().filter(|_| request.inventory.is_empty()) {
        let state = Some(RunState::fold(&records)).filter(|state| state.can_be_overtaken(false));
        let overtaken = state.and_then(|state| overtaken_here(&state, &runs));
        return Ok(RecordedRun { run, records, overtaken });
    }
    let (hosts, survey) = InventoryHosts::of_run(&run, request, context).await?;
    let of_hosts = survey.newest(None).map_err(|error| copy_failure(&error))?;
    let copies = of_hosts.map(|copy| copy.records).into_iter().chain(local);
    let newest = copies.max_by_key(|records| (RunState::fold(records).turn, records.len()));
    let records = newest.ok_or_else(|| no_journal(&survey, request))?;
    for error in survey.errors() {
        context.warn(format!("the latest records may be missing: {error}"));
    }
    let state = RunState::fold(&records);
    let Some(plan) = state.plan.as_ref().filter(|_| state.can_be_overtaken(false)) else {
        return Ok(RecordedRun { run, records, overtaken: None });
    };
    let involved = survey.involved(Some(plan));
    let overtaken = overtaken_on(&involved, &hosts.world, plan, &runs).await;
    Ok(RecordedRun { run, records, overtaken })
}
