//! Rehearses a restore next to the running cluster, and cleans up afterward.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::checked::CheckedRunbook;
use runbook_model::advice::command::EXEC;
use runbook_model::advice::command::{REHEARSE, RESUME, SHOW};
use runbook_model::event::{Record, RunEnd};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::last_check::Initiator;
use runbook_model::plan::Plan;
use runbook_model::view::View;
use runbook_plan::{
    Observer, PreparedRequest, RehearseError, plan_cluster, rehearsal_cluster, rehearse,
    without_restore_records,
};
use runbook_report::rehearsal::{RehearsalTimes, rehearsal_times};
use runbook_run::RunState;

use super::resume::undo_rehearsal;
use super::start::{StartOptions, start_plan};
use super::unlock::unlock;
use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::command_line::connection_flags;
use crate::inputs::inventories;
use crate::inputs::request::{RunHosts, RunRequest, RunbookRequest, VariableOptions};
use crate::inputs::stored_runs::runs_dir;
use crate::plan::planning::{Inputs, run_id};
use crate::plan::real_hosts::{PlannedRun, RealHosts};

pub struct Rehearsal {
    pub end: RunEnd,
    /// None if it never started.
    pub times: Option<RehearsalTimes>,
}

/// The plan for a dry run.
pub fn plan_rehearsal(request: &RunbookRequest, context: &Context) -> Result<PlannedRun, Failure> {
    let inputs = Inputs::read(request, true, context)?;
    check_rehearsable(&inputs.checked, request)?;
    context.block_on(derive_plan(request, &inputs, context))
}

/// Removes all files of the rehearsal, however it ends.
pub fn run_rehearsal(request: &RunbookRequest, context: &Context) -> Result<Rehearsal, Failure> {
    let mut inputs = Inputs::read(request, false, context)?;
    check_rehearsable(&inputs.checked, request)?;
    inputs.run = run_id(&format!("rehearse-{}", inputs.checked.name()), context);
    let cluster =
        inputs.prepare()?.members().first().map(|member| rehearsal_cluster(&member.cluster));
    clean_up(request, context, |plan| cluster.as_ref() == Some(&plan.cluster))?;
    let planned = context.block_on(derive_plan(request, &inputs, context))?;
    let end = start_plan(planned, StartOptions::UNATTENDED, context);
    let times = finish(request, &inputs.run, context);
    Ok(Rehearsal { end: end?, times: times? })
}

fn finish(
    request: &RunbookRequest,
    run: &str,
    context: &Context,
) -> Result<Option<RehearsalTimes>, Failure> {
    // A rehearsal that was refused has no journal.
    let Ok(records) = runs_dir(context).read(run) else {
        return Ok(None);
    };
    if needs_cleaning(&records) {
        context.ui.notify(Notice::CleaningUp { earlier: None });
        if remove_leftovers(request, run, &records, context)? != exit::OK {
            let again = connection_flags(
                &request.inventory.inventory,
                &request.inventory.variables,
                &request.connection,
            );
            context.inform(format!(
                "not everything could be removed; try again with {rehearse}",
                rehearse = REHEARSE.with(&format!("--clean{again}"))
            ));
        }
    }
    Ok(rehearsal_times(&records))
}

pub(crate) fn check_rehearsable(
    runbook: &CheckedRunbook,
    request: &RunbookRequest,
) -> Result<(), Failure> {
    match runbook.restores_data() {
        true => Ok(()),
        false => Err(nothing_to_rehearse(runbook.name(), request)),
    }
}

fn nothing_to_rehearse(runbook: &str, request: &RunbookRequest) -> Failure {
    let again = connection_flags(
        &request.inventory.inventory,
        &request.inventory.variables,
        &request.connection,
    );
    Failure::input(
        format!("`{runbook}` has nothing to rehearse: it doesn't restore a data directory"),
        format!(
            "only runbooks that restore data, such as `restore.etcdrb`, can be rehearsed; to see what this one would change, use `{}`",
            EXEC.on(again).operand(&request.runbook).flag("--dry-run")
        ),
    )
}

/// Plans the real run, and makes a rehearsal of it.
async fn derive_plan(
    request: &RunbookRequest,
    inputs: &Inputs,
    context: &Context,
) -> Result<PlannedRun, Failure> {
    let mut hosts = RehearsalHosts {
        real: RealHosts::new(&request.connection, inputs, context),
        view: View::default(),
    };
    let real = plan_cluster(&inputs.request(), &mut hosts).await?.plan;
    let plan = rehearse(&real, &hosts.view).map_err(|error| match error {
        RehearseError::NothingToRestore { runbook } => nothing_to_rehearse(&runbook, request),
        RehearseError::Pod { .. } => Failure::with_message(exit::REFUSED, error, None),
        RehearseError::Id { .. } => Failure::input(error, None),
    })?;
    Ok(PlannedRun {
        offer: None,
        initiator: Initiator::Operator,
        plan,
        view: hosts.view,
        request: request.clone(),
        access: hosts.real.into_access()?,
    })
}

/// Hides earlier restores from the planner, which would find nothing to do after one.
struct RehearsalHosts<'a> {
    real: RealHosts<'a>,
    /// What was really observed.
    view: View,
}

impl Observer for RehearsalHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        self.view = self.real.observe(prepared).await?;
        check_not_locked(&self.view)?;
        Ok(without_restore_records(&self.view))
    }

    async fn run_probes(&mut self, prepared: &PreparedRequest<'_>, _: View) -> View {
        self.view = self.real.run_probes(prepared, std::mem::take(&mut self.view)).await;
        without_restore_records(&self.view)
    }

    async fn discover(&mut self, _: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        self.real.discover(&self.view).await
    }
}

/// Another run would distort the times. One that starts later isn't blocked by a rehearsal.
fn check_not_locked(view: &View) -> Result<(), Failure> {
    let facts = view.hosts.iter().filter_map(|(h, f)| Some((h, f.as_ref().ok()?)));
    let locked = facts.filter_map(|(host, f)| Some((host, f.lock.as_ref()?)));
    match locked.into_iter().next() {
        None => Ok(()),
        Some((host, lock)) => Err(Failure::with_message(
            exit::LOCKED,
            format!(
                "run `{}` of `{}` has been running on `{host}` since {}, which would distort the measured times",
                lock.run, lock.holder, lock.since
            ),
            format!(
                "wait for it to finish; if its process is dead, use {RESUME}, `rollback` or `unlock`"
            ),
        )),
    }
}

/// Whether a run may have left something on a host.
fn needs_cleaning(records: &[Record]) -> bool {
    let state = RunState::fold(records);
    !state.is_over()
        && (state.touched_anything() || !state.unresolved().is_empty() || !state.locked.is_empty())
}

/// Cleans up after killed rehearsals, and returns their number: for every cluster whose members are
/// in the inventory, or `only` for one.
pub fn clean_rehearsals(
    request: &RunbookRequest,
    only: Option<&str>,
    context: &Context,
) -> Result<usize, Failure> {
    let inventory =
        inventories::read_with(&request.inventory, Some(&Default::default()), context)?.0;
    let hosts: BTreeSet<&HostName> = inventory.hosts().iter().collect();
    let in_inventory = |plan: &Plan| {
        // The inventories of a fleet may use the same names for different hosts.
        let is_own = only.is_none_or(|cluster| plan.cluster == rehearsal_cluster(cluster));
        is_own && plan.members.keys().all(|host| hosts.contains(host))
    };
    clean_up(request, context, in_inventory)
}

/// Cleans up unfinished rehearsals that match, and returns their number.
fn clean_up(
    request: &RunbookRequest,
    context: &Context,
    matches: impl Fn(&Plan) -> bool,
) -> Result<usize, Failure> {
    let runs = runs_dir(context);
    let all = runs.list().map_err(|e| Failure::journal(&e))?;
    let mut found = 0;
    for run in all {
        // In a fleet, this is called for each cluster, and most journals are those of backups.
        let records = Some(&run).filter(|run| run.contains("-rehearse-"));
        let Some(Ok(records)) = records.map(|run| runs.read(run)) else {
            continue;
        };
        let plan = RunState::fold(&records).plan;
        let is_selected = plan.is_some_and(|p| p.is_rehearsal() && matches(&p));
        if !is_selected || !needs_cleaning(&records) {
            continue;
        }
        found += 1;
        context.ui.notify(Notice::CleaningUp { earlier: Some(&run) });
        let code = remove_leftovers(request, &run, &records, context)?;
        if code != exit::OK {
            return Err(Failure::with_message(
                code,
                format!("not everything that `{run}` left behind could be removed"),
                format!(
                    "{show} shows what failed; run the same command again to retry",
                    show = SHOW.with(&run)
                ),
            ));
        }
    }
    Ok(found)
}

/// Undoes a rehearsal, or only releases its locks if it did nothing. Returns an exit code.
fn remove_leftovers(
    request: &RunbookRequest,
    run: &str,
    records: &[Record],
    context: &Context,
) -> Result<u8, Failure> {
    let hosts = RunHosts {
        variables: VariableOptions { extra: Vec::new(), ..request.inventory.variables.clone() },
        inventory: request.inventory.inventory.clone(),
        group: request.group.clone(),
        connection: request.connection.clone(),
    };
    let request = RunRequest::confirmed(run, hosts);
    let state = RunState::fold(records);
    if !state.touched_anything() && state.unresolved().is_empty() {
        return unlock(&request, context).map(|()| exit::OK);
    }
    Ok(match undo_rehearsal(&request, context)?.exit_code() {
        exit::ROLLED_BACK => exit::OK,
        code => code,
    })
}
