//! Resumes an interrupted run, or rolls it back.

use std::collections::BTreeMap;

use runbook_inventory::inline_pairs;
use runbook_model::event::{Event, RunEnd};
use runbook_model::plan::{Plan, PlanStep};
use runbook_model::step_role::{WITHOUT_HOOKS, WITHOUT_SETUP};
use runbook_plan::supply_secrets;
use runbook_report::rehearsal::{RehearsalTimes, rehearsal_times};
use runbook_run::{RunState, check_resume, check_rollback, steps_that_may_run, with_secret_givers};

use super::consent::{Consent, ask_to_continue};
use super::later_runs::{Origin, leave_to_operator};
use super::new_backups::record_planned;
use super::reconnect::Reconnection;
use super::sequence::{LastRun, continue_sequence};
use super::start::StartOptions;
use super::supervise::{Questions, Supervision, Work, failure};
use super::takeover::{OpenRun, StoredRun, open_run};
use crate::context::{Context, Failure, RunStart, exit};
use crate::inputs::backups::unlock_keys;
use crate::inputs::command_line::continuation_flags;
use crate::inputs::command_line::{connection_flags, is_secret};
use crate::inputs::local_files::LocalFiles;
use crate::inputs::request::RunRequest;
use crate::inputs::stored_runs;
use crate::inputs::stored_runs::{plan_of, runs_dir};

#[derive(Clone, Copy, Debug, Default)]
pub struct ResumeOptions {
    /// Repeats shell commands whose outcome the hosts can't report.
    pub repeat_unknown: bool,
    pub asks_before_each_step: bool,
}

pub struct ResumedRun {
    pub end: RunEnd,
    /// What it has measured, if it is a rehearsal.
    pub times: Option<RehearsalTimes>,
    /// Set if it has continued with its `then run` lines.
    pub last: Option<LastRun>,
}

pub fn resume_run(
    request: &RunRequest,
    options: ResumeOptions,
    context: &Context,
) -> Result<ResumedRun, Failure> {
    let mut request = request.clone();
    request.hosts.variables.has_parameters = true;
    let mut run = context.block_on(open_run(&request, false, context))?;
    let plan = plan_of(&run.records)?;
    check_arguments(&plan, &request.hosts.variables.extra, &run.hosts)?;
    add_secrets(&mut run, &request, false)?;
    unlock_keys(&plan, &run.hosts.world.settings().backup_keys)?;
    super::ca_key::borrow_again(&run, &plan, &request, context)?;

    // A run that is only resumed to retry a cleanup has dealt with its later runs.
    let mut events = run.records.iter().map(|record| &record.event);
    let was_done =
        events.any(|event| matches!(event, Event::RunEnded { end: RunEnd::Done { .. } }));
    let origin = if was_done { None } else { Origin::from_resumed(&plan, &run.hosts, context) };
    let continues = match &origin {
        Some(origin) => may_start_later_runs(&run, origin)?,
        None => false,
    };
    if continues {
        // The run may still finish after Ctrl-C, and the next one must not start then.
        context.watch_interrupt()?;
    }

    let before = RunState::fold(&run.records);
    if !request.yes && !run.is_takeover && !options.asks_before_each_step {
        ask_to_continue(&plan, &before, false, context)?;
    }
    let cluster = run.hosts.cluster_request();
    let result = carry_on(run, &request, Continuation::Resume(options), context);
    record_planned(&plan, &before, &result, &cluster, context);
    let end = result?;
    let last = match origin {
        Some(origin) if continues && matches!(end, RunEnd::Done { .. }) => {
            if request.yes {
                context.allow_host_certificate();
            }
            let options = StartOptions {
                questions: Questions {
                    before_changes: !request.yes,
                    before_each_step: options.asks_before_each_step,
                },
                first_step: None,
            };
            Some(continue_sequence(origin, end.clone(), options)?)
        }
        origin => {
            leave_to_operator(origin, &end)?;
            None
        }
    };

    let times = match plan.is_rehearsal() {
        true => {
            rehearsal_times(&runs_dir(context).read(&plan.run).map_err(stored_runs::unreadable)?)
        }
        false => None,
    };
    Ok(ResumedRun { end, times, last })
}

/// The review of a saved plan didn't cover its later runs. And a journal from the hosts isn't trusted
/// with the paths and variables that they would be planned from.
fn may_start_later_runs(run: &OpenRun, origin: &Origin) -> Result<bool, Failure> {
    let was_saved = RunState::fold(&run.records).plan_digest.is_some();
    Ok(!was_saved && !run.is_adopted && origin.has_all_inputs(&run.hosts.arguments)?)
}

pub fn roll_back(request: &RunRequest, context: &Context) -> Result<RunEnd, Failure> {
    let mut request = request.clone();
    request.hosts.variables.has_parameters = true;
    let mut run = context.block_on(open_run(&request, true, context))?;
    add_secrets(&mut run, &request, true)?;
    if !request.yes && !run.is_takeover {
        let plan = plan_of(&run.records)?;
        let state = RunState::fold(&run.records);
        ask_to_continue(&plan, &state, true, context)?;
    }
    carry_on(run, &request, Continuation::Rollback, context)
}

/// For a dry run: the plan and the state from which `resume` or `rollback` would start.
pub fn preview(
    request: &RunRequest,
    is_rollback: bool,
    context: &Context,
) -> Result<(Plan, RunState, Consent), Failure> {
    let mut request = request.clone();
    request.hosts.variables.has_parameters = true;
    let stored = context.block_on(StoredRun::open(&request, context))?;
    let (newest, _) = context.block_on(stored.newest_copy(&request, is_rollback, context))?;
    let plan = plan_of(&newest.records)?;
    let check = if is_rollback { check_rollback } else { check_resume };
    check(&plan, &newest.state).map_err(failure)?;
    let consent = if stored.is_takeover() {
        Consent::Always
    } else {
        Consent::for_continuation(&plan, &newest.state, is_rollback)
    };
    Ok((plan, newest.state, consent))
}

/// A rollback that the operator hasn't asked for, and needn't watch.
pub(super) fn undo_rehearsal(request: &RunRequest, context: &Context) -> Result<RunEnd, Failure> {
    let run = context.block_on(open_run(request, true, context))?;
    carry_on(run, request, Continuation::Cleanup, context)
}

#[derive(Clone, Copy)]
enum Continuation {
    Resume(ResumeOptions),
    Rollback,
    Cleanup,
}

fn carry_on(
    run: OpenRun,
    request: &RunRequest,
    continuation: Continuation,
    context: &Context,
) -> Result<RunEnd, Failure> {
    let OpenRun {
        journal,
        records,
        hosts,
        fetched: _kept_until_the_end,
        is_adopted: _,
        is_takeover: _,
    } = run;
    let (work, before_each_step) = match continuation {
        Continuation::Resume(options) => (
            Work::Resume { records: &records, repeat_unknown: options.repeat_unknown },
            options.asks_before_each_step,
        ),
        Continuation::Rollback | Continuation::Cleanup => (Work::Rollback(&records), false),
    };
    let given = &request.hosts;
    let plan = plan_of(&records)?;
    let reach = connection_flags(&given.inventory, &given.variables, &given.connection);
    let supervision = Supervision {
        world: hosts.world.clone(),
        journal,
        start: RunStart {
            earlier: &records,
            flags: continuation_flags(reach, &given.variables, &plan, context),
            cluster_flags: hosts.cluster_request().flags(context),
            is_cleanup: matches!(continuation, Continuation::Cleanup),
        },
        cluster: plan.cluster.clone(),
        forks: given.connection.forks,
        questions: Questions { before_changes: !request.yes, before_each_step },
        overrides: request.overrides.clone(),
    };
    let end = supervision.run(work, context)?;
    super::results::show_kubernetes_keys(&plan, context);
    super::results::warn_of_held_backups(&plan, &end, &hosts.world, context);
    if matches!(end, RunEnd::Done { .. }) {
        super::results::show(&plan, &hosts.world, &BTreeMap::new(), context);
    }
    Ok(end)
}

fn check_arguments(plan: &Plan, extra: &[String], hosts: &Reconnection) -> Result<(), Failure> {
    // The file that the run was started with may have other parameters, too.
    let mut named = extra.iter().filter_map(|text| inline_pairs(text).into_iter().next());
    if let Some((name, _)) =
        named.find(|(name, _)| hosts.arguments.contains_key(name) && !is_secret(name, plan))
    {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("`{name}` isn't a secret of this run"),
            format!("omit `-e {name}=...`: a run keeps the parameters that it was started with"),
        ));
    }
    Ok(())
}

/// Gives the journal's plan the secrets that its remaining steps need.
fn add_secrets(run: &mut OpenRun, request: &RunRequest, is_rollback: bool) -> Result<(), Failure> {
    let state = RunState::fold(&run.records);
    let Some(Event::RunStarted { plan, .. }) = run.records.first_mut().map(|r| &mut r.event) else {
        return Ok(());
    };
    let left = with_secret_givers(plan, &state, steps_that_may_run(plan, &state, is_rollback));
    let has_hooks = !request.overrides.contains_key(WITHOUT_HOOKS);
    let skips_set_ups = is_rollback && request.overrides.contains_key(WITHOUT_SETUP);
    let may_run = |step: &PlanStep| {
        left.contains(&step.number)
            && (has_hooks || step.role.hook.is_none())
            && !(skips_set_ups && step.role.taken_back_by.is_some())
    };
    supply_secrets(
        plan,
        may_run,
        &run.hosts.arguments,
        &run.hosts.inventory,
        &LocalFiles::default(),
    )
    .map_err(|error| Failure::new(exit::BAD_INPUT, error))
}
