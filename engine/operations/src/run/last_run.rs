//! Which run an ID or `last` stands for.

use std::collections::BTreeMap;

use runbook_model::advice::command::{RESUME, ROLLBACK};
use runbook_model::event::RunEnd;
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_run::{RunState, RunsDir, check_resume, check_rollback};

use super::host_runs::ClusterHistory;
use crate::context::{Context, Failure, exit};
use crate::inputs::command_line::connection_flags;
use crate::inputs::inventories;
use crate::inputs::inventories::absolute_inventory;
use crate::inputs::request::{MEMBER_GROUP, RunHosts, RunRequest};
use crate::inputs::stored_runs::{find_run, no_run, runs_dir, unreadable};

/// The run's ID, and whether its journal is stored on this machine.
pub async fn resolve_run(
    run: &str,
    request: &RunHosts,
    runs: &RunsDir,
    context: &Context,
) -> Result<(String, bool), Failure> {
    if let Some(id) = find_run(run, runs)?
        && !(run == "last" && names_a_cluster(request, context)?)
    {
        return Ok((id, true));
    }
    if request.inventory_or_default().sources(context).is_empty() {
        return Err(no_run(run, runs));
    }
    if run != "last" {
        return Ok((run.to_owned(), false));
    }
    let id = last_of_cluster(request, runs, context).await?;
    let is_stored = find_run(&id, runs)?.as_ref() == Some(&id);
    Ok((id, is_stored))
}

/// Adds the command for an earlier run to the failure, if `last` has nothing left to do, but that run
/// has. It isn't continued unasked, because the operator may have forgotten it.
pub fn with_earlier_run(
    mut failure: Failure,
    request: &RunRequest,
    is_rollback: bool,
    context: &Context,
) -> Failure {
    if request.run != "last" || failure.code != exit::REFUSED {
        return failure;
    }
    let runs = runs_dir(context);
    let hosts = &request.hosts;
    let last = context.block_on(resolve_run(&request.run, hosts, &runs, context));
    let earlier = last.ok().and_then(|(id, _)| unfinished_before(&id, is_rollback, &runs));
    if let Some(id) = earlier {
        let flags = connection_flags(&hosts.inventory, &hosts.variables, &hosts.connection);
        let subcommand = if is_rollback { ROLLBACK } else { RESUME };
        let command = subcommand.on(flags).operand(&id);
        failure.reports.push(miette::miette!(
            severity = miette::Severity::Advice,
            "an earlier run on this cluster isn't finished: {command}"
        ));
    }
    failure
}

/// The run that stopped halfway on the same cluster, if `last` and all runs between them left no change.
fn unfinished_before(last: &str, is_rollback: bool, runs: &RunsDir) -> Option<String> {
    let state_of = |id: &str| RunState::fold(&runs.read(id).unwrap_or_default());
    let can_continue = |plan: &Plan, state: &RunState| {
        if is_rollback {
            check_rollback(plan, state).is_ok()
        } else {
            check_resume(plan, state).is_ok()
        }
    };
    let own = state_of(last);
    let own_plan = own.plan.as_deref()?;
    if can_continue(own_plan, &own) || !has_left_nothing(&own) {
        return None;
    }

    let all = runs.list().ok()?;
    let earlier = all.into_iter().rev().skip_while(|id| id != last).skip(1);
    for id in earlier {
        let state = state_of(&id);
        let Some(plan) = state.plan.as_deref() else {
            continue;
        };
        if plan.cluster == own_plan.cluster && !has_left_nothing(&state) {
            return (!state.is_over() && can_continue(plan, &state)).then_some(id);
        }
    }
    None
}

fn has_left_nothing(state: &RunState) -> bool {
    match &state.ended {
        Some(RunEnd::RolledBack { except, .. }) => except.is_empty(),
        Some(RunEnd::Done { changed }) => !changed,
        Some(RunEnd::Refused { .. } | RunEnd::Locked { .. }) => true,
        _ => false,
    }
}

fn names_a_cluster(request: &RunHosts, context: &Context) -> Result<bool, Failure> {
    if request.inventory.is_empty() {
        return Ok(false);
    }
    let inventory = inventories::read(&request.inventory_or_default(), context)?;
    Ok(request.group.is_some() || inventory.hosts_of(MEMBER_GROUP).is_some())
}

/// The hosts only know the runs that locked them. If this machine has started another run since the
/// last of those, such as a backup, `rollback last` must not reach past it.
async fn last_of_cluster(
    request: &RunHosts,
    runs: &RunsDir,
    context: &Context,
) -> Result<String, Failure> {
    let cluster = ClusterHistory::read(request, context).await?;
    let of_hosts = cluster.history.runs();
    let last = of_hosts.last().map(|line| line.run.clone());
    let stored = match &last {
        Some(last) => stored_after(last, runs),
        None => runs.list().map_err(unreadable)?,
    };
    let is_known = |id: &String| of_hosts.iter().any(|line: &RunSummary| line.run == *id);
    let is_related = |id: &String| {
        let state = RunState::fold(&runs.read(id).unwrap_or_default());
        let plan = state.plan.as_deref();
        plan.is_some_and(|plan| has_member_of(plan, &cluster.members))
            || has_inventory(&state, request)
    };
    let own = stored.into_iter().rfind(|id| !is_known(id) && is_related(id));
    own.or(last).ok_or_else(|| {
        let help = "runs of earlier releases are only stored on the machine that started them";
        Failure::input(
            "neither this control node nor the hosts know of a run on this cluster",
            help.to_owned(),
        )
    })
}

/// Empty if the run isn't stored here.
pub fn stored_after(run: &str, runs: &RunsDir) -> Vec<String> {
    let all = runs.list().unwrap_or_default().into_iter();
    all.skip_while(|id| id != run).skip(1).collect()
}

pub fn has_member_of(plan: &Plan, members: &BTreeMap<HostName, MemberSpec>) -> bool {
    plan.members.iter().any(|(host, spec)| {
        members.get(host).is_some_and(|other| {
            other.cluster == spec.cluster && other.client_url() == spec.client_url()
        })
    })
}

/// Without `--group`, a run on other hosts of the same inventory is meant, too.
fn has_inventory(state: &RunState, request: &RunHosts) -> bool {
    let given = request.inventory.iter().map(|name| absolute_inventory(name));
    let given: Vec<_> = given.collect();
    let recorded = state.connections.as_deref();
    request.group.is_none() && recorded.is_some_and(|recorded| recorded.inventory == given)
}
