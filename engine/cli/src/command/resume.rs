//! `runbook resume`, and what it has in common with `runbook rollback`.

use clap::Args;
use runbook_inventory::inline_pairs;
use runbook_model::event::{Event, Record};
use runbook_plan::supply_secrets;
use runbook_report::rehearsal::{rehearsal_times, table};
use runbook_report::run::Verbosity;
use runbook_run::{RunOptions, RunState, resume, rollback};

use super::CommandResult;
use crate::args::RunArgs;
use crate::backups::unlock_keys;
use crate::command_line::{connection_flags, is_secret};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::operator::{ask_steps, check_can_ask_steps, confirm_with};
use crate::output::print;
use crate::progress::ProgressOptions;
use crate::reconnect::Reconnection;
use crate::runner::{self, run_with_progress};
use crate::stored_runs::{plan_of, runs_dir, unreadable};
use crate::takeover::{OpenRun, open_run};

#[derive(Args, Clone, Debug)]
pub struct ResumeArgs {
    #[command(flatten)]
    pub run: RunArgs,
    /// Repeat actions whose outcome the hosts can't report (as after a power failure)
    #[arg(long)]
    pub repeat_unknown: bool,
    /// Ask before each step; answering no stops the run again
    #[arg(long)]
    pub step: bool,
}

pub fn run(args: &ResumeArgs, environment: &Environment) -> CommandResult {
    let repeat = args.repeat_unknown;
    let step = args.step;
    check_can_ask_steps(step, environment)?;
    let mut run = args.run.clone();
    run.hosts.variables.has_parameters = true;
    continue_run(&run, environment, Continuation::Resume { repeat, step })
}

/// What to do with an interrupted run.
#[derive(Clone, Copy)]
pub(super) enum Continuation {
    /// `repeat` repeats actions with an unknown outcome, `step` asks before each step.
    Resume {
        repeat: bool,
        step: bool,
    },
    Rollback,
}

/// Resumes an interrupted run, or rolls it back.
pub(super) fn continue_run(
    args: &RunArgs,
    environment: &Environment,
    continuation: Continuation,
) -> CommandResult {
    runner::block_on(Box::pin(async {
        let is_rollback = matches!(continuation, Continuation::Rollback);
        let mut run = open_run(args, is_rollback, environment).await?;
        let plan = plan_of(&run.records)?;
        if !is_rollback {
            add_secrets(&mut run.records, &args.hosts.variables.extra, &run.hosts)?;
            unlock_keys(&plan, &run.hosts.world.settings().backup_keys)?;
        }
        let code = carry_on(run, &plan.cluster, args, continuation, environment).await?;
        if plan.is_rehearsal() && !is_rollback {
            let records = runs_dir(environment).read(&plan.run).map_err(unreadable)?;
            let times = rehearsal_times(&records).map(|r| table(&r, environment.stdout));
            print(&times.unwrap_or_default())?;
        }
        Ok(code)
    }))
}

async fn carry_on(
    run: OpenRun,
    cluster: &str,
    args: &RunArgs,
    continuation: Continuation,
    environment: &Environment,
) -> CommandResult {
    let OpenRun {
        journal,
        records,
        hosts,
        fetched: _kept_until_the_end,
    } = run;
    let connection = &args.hosts.connection;
    let progress_options = ProgressOptions {
        format: args.progress_format(),
        verbosity: Verbosity::of(connection.verbose),
        connection_flags: connection_flags(
            &args.hosts.inventory,
            &args.hosts.variables,
            connection,
        ),
    };
    let (repeat_unknown, step) = match continuation {
        Continuation::Resume { repeat, step } => (repeat, step),
        Continuation::Rollback => (false, false),
    };
    let (records, world, journal) = (&records, hosts.world, Box::new(journal));
    run_with_progress(
        progress_options,
        environment,
        records,
        |events, stop, progress| async move {
            let options = RunOptions {
                operator: environment.operator.clone(),
                forks: connection.forks,
                confirm: confirm_with(args.yes, cluster, progress.clone()),
                events,
                stop,
                local_lock: Some(runs_dir(environment)),
                repeat_unknown,
                plan_digest: None,
                connections: None,
                ask_step: ask_steps(step, progress),
                overrides: args.override_reasons(),
            };
            match continuation {
                Continuation::Rollback => rollback(world, journal, records, options).await,
                Continuation::Resume { .. } => resume(world, journal, records, options).await,
            }
        },
    )
    .await
}

/// Gives the journal's plan the secrets that its remaining steps need.
fn add_secrets(
    records: &mut [Record],
    extra: &[String],
    hosts: &Reconnection,
) -> Result<(), Failure> {
    let state = RunState::fold(&*records);
    let Some(Event::RunStarted { plan, .. }) = records.first_mut().map(|r| &mut r.event) else {
        return Ok(());
    };
    // The file that the run was started with may have other parameters, too.
    let mut named = extra
        .iter()
        .filter_map(|text| inline_pairs(text).into_iter().next());
    if let Some((name, _)) =
        named.find(|(name, _)| hosts.arguments.contains_key(name) && !is_secret(name, plan))
    {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("`{name}` isn't a secret of this run"),
            format!("omit `-e {name}=...`: a run keeps the parameters that it was started with"),
        ));
    }
    if state.rollback.is_some() {
        return Ok(());
    }
    supply_secrets(plan, state.cursor, &hosts.arguments, &hosts.inventory)
        .map_err(|error| Failure::new(exit::BAD_INPUT, error))
}
