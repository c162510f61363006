//! `runbook exec`.

mod checkout;
mod fleet;
mod format;
mod saved_plan;
mod single_use;
mod start_at;

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use runbook_model::history::UnfinishedRun;
use runbook_model::plan::PlanItem;
use runbook_plan::PlanFile;
use runbook_report::plan::{human, preamble, refused, summarize};
use runbook_report::review::Footer;
use runbook_report::run::Verbosity;
use runbook_report::text::escape;
use runbook_run::{RunOptions, execute};

use super::{CommandResult, check};
use crate::args::{Format, ProgressFormat, RunbookArgs};
use crate::backup_status::record_attempt;
use crate::command_line::{exec_saved, footer, unstored_flags};
use crate::discovery::allow_host_certificate;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::print_advice;
use crate::operator::{ask_steps, check_can_ask_steps, confirm_with};
use crate::output::{print_json, print_plan, print_unfinished};
use crate::plan_file;
use crate::planning::{Inputs, unreachable_failure};
use crate::progress::ProgressOptions;
use crate::real_hosts::{PlannedRun, exit_code, make_plan};
use crate::reconnect::connection_record;
use crate::runner::{self, run_with_progress};
use crate::stored_runs::runs_dir;

pub use fleet::{ExecFleetArgs, print_review as print_fleet_review, progress as fleet_progress};
pub use format::ExecFormat;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook exec deploy.etcdrb -i prod.inv
  runbook exec backup.etcdrb -i prod.inv
  runbook exec restore.etcdrb -i prod.inv --dry-run
  runbook exec restore.etcdrb --help         # its parameters and overrides
  runbook exec change.plan --digest HEX      # a plan that `runbook plan ... -o change.plan` saved

A saved plan includes its inventory and parameters. It can run only once, before it expires, and
only if the runbooks, inventory, files and hosts haven't changed since (exit code 8 otherwise).")]
pub struct ExecArgs {
    #[command(flatten)]
    pub common: RunbookArgs,
    #[command(flatten)]
    pub fleet: ExecFleetArgs,
    /// Show the plan without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Don't ask about irreversible steps or a host's certificate
    #[arg(short, long)]
    pub yes: bool,
    /// Output format; markdown, json and html need -C
    #[arg(long, value_enum, default_value_t = ExecFormat::Human)]
    pub format: ExecFormat,
    /// Ask before each step; `no` stops the run, `resume` continues it
    #[arg(long, conflicts_with = "dry_run")]
    pub step: bool,
    /// Start at this step; all earlier steps must already be done
    #[arg(long, value_name = "STEP", hide_short_help = true)]
    pub start_at_step: Option<String>,
    /// List the hosts of each target and exit
    #[arg(long, hide_short_help = true)]
    pub list_hosts: bool,
    /// Same as `runbook check`
    #[arg(long, hide_short_help = true)]
    pub syntax_check: bool,
    /// Digest of the saved plan, as it was approved
    #[arg(long, value_name = "SHA256")]
    pub digest: Option<String>,
    /// Older name of --format for human, quiet, plain and jsonl
    #[arg(
        long,
        value_enum,
        value_name = "FORMAT",
        hide_possible_values = true,
        hide_short_help = true
    )]
    pub output: Option<ProgressFormat>,
    /// Same as `--format quiet`
    #[arg(short, long, conflicts_with = "output")]
    pub quiet: bool,
}

impl ExecArgs {
    /// As if no other option were given.
    pub fn new(common: RunbookArgs) -> Self {
        Self {
            common,
            fleet: ExecFleetArgs::default(),
            dry_run: false,
            yes: false,
            format: ExecFormat::Human,
            step: false,
            start_at_step: None,
            list_hosts: false,
            syntax_check: false,
            digest: None,
            output: None,
            quiet: false,
        }
    }
}

pub fn run(args: &ExecArgs, environment: &Environment) -> CommandResult {
    if args.syntax_check {
        let files = vec![args.common.runbook.clone()];
        return check::run(
            &check::CheckArgs {
                files,
                format: Format::Table,
            },
            environment,
        );
    }
    args.check_format()?;
    if args.yes {
        allow_host_certificate(environment);
    }
    check_can_ask_steps(args.step, environment)?;
    if let Some(file) = plan_file::read_if_fleet_plan(&args.common.runbook)? {
        return fleet::run_saved(args, file, environment);
    }
    let is_for_fleet = args.fleet.is_used()?;
    if is_for_fleet {
        plan_file::refuse_plan(&args.common)?;
    }
    if let Some(file) = plan_file::read_if_plan(&args.common.runbook)? {
        return saved_plan::run(args, &file, environment);
    }
    if args.digest.is_some() {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("`{}` isn't a saved plan, so it has no digest", args.common.runbook),
            "save a plan with `runbook plan ... -o FILE`, then run it with `runbook exec FILE --digest ...`"
                .to_owned(),
        ));
    }
    if is_for_fleet {
        return fleet::run(args, environment);
    }
    if args.list_hosts {
        return list_hosts(&args.common, environment);
    }
    plan_and_run(args, environment, |_| Ok(()))
}

/// `check` may refuse the plan.
fn plan_and_run(
    args: &ExecArgs,
    environment: &Environment,
    check: impl FnOnce(&PlannedRun) -> Result<(), Failure>,
) -> CommandResult {
    let inputs = Inputs::read(&args.common, args.dry_run, environment)?;
    let result = runner::block_on(async {
        let planned = make_plan(&args.common.connection, &inputs, environment).await?;
        check(&planned)?;
        show_or_run(args, planned, None, environment).await
    });
    // Other runbooks that save a backup can fail for reasons that have nothing to do with it.
    if inputs.checked.name() == "backup"
        && !args.dry_run
        && let Some(store) = inputs.files.store_of_new_backup()
    {
        record_attempt(store, matches!(result, Ok(exit::OK)), environment);
    }
    result
}

fn list_hosts(args: &RunbookArgs, environment: &Environment) -> CommandResult {
    let inputs = Inputs::read_offline(args, true, environment)?;
    let prepared = inputs.prepare()?;
    let hosts = Vec::from_iter(prepared.hosts().cloned());
    print_advice(&inputs.inventory, &hosts, &args.connection, environment);
    print_json(&serde_json::json!(prepared.targets()))?;
    Ok(exit::OK)
}

/// Shows or runs a plan, which may be that of a file.
pub(super) async fn show_or_run(
    args: &ExecArgs,
    planned: PlannedRun,
    saved: Option<&PlanFile>,
    environment: &Environment,
) -> CommandResult {
    let unfinished = planned.unfinished_run(&args.common).await;
    if args.dry_run {
        let footer = dry_run_footer(args, &planned, saved);
        print_plan(
            &planned.plan,
            args.plan_format(),
            args.common.diff,
            &footer,
            environment,
        )?;
        start_at::check(&planned.plan, args.start_at_step.as_deref())?;
        return dry_run_result(&planned, unfinished, environment);
    }
    if let Some(run) = &unfinished {
        print_unfinished(run, environment);
    }
    let code = exit_code(&planned);
    if code != exit::OK {
        eprint!("{}", refused(&planned.plan, environment.stderr));
        return Err(refusal_failure(&planned, code));
    }
    if let Some(reason) = &planned.plan.converged {
        eprintln!("{} {reason}", environment.stderr.good("Nothing to do:"));
        return Ok(exit::OK);
    }
    start_at::check(&planned.plan, args.start_at_step.as_deref())?;
    if args.progress_format() == ProgressFormat::Human {
        eprint!(
            "{}",
            human(&planned.plan, environment.stderr, args.common.diff)
        );
        eprintln!();
    } else {
        eprint!(
            "{}",
            preamble(&planned.plan, &planned.view, environment.stderr)
        );
    }
    // Boxed because the compiler fails on futures nested more deeply.
    let digest = saved.map(|file| file.digest.as_str());
    Box::pin(start_run(args, planned, digest, environment)).await
}

/// How the run would end before it changes anything.
fn dry_run_result(
    planned: &PlannedRun,
    unfinished: Option<UnfinishedRun>,
    environment: &Environment,
) -> CommandResult {
    let code = exit_code(planned);
    let Some(run) = unfinished else {
        return Ok(code);
    };
    if run.lock.is_none() || planned.plan.converged.is_some() {
        print_unfinished(&run, environment);
        return Ok(code);
    }
    Err(Failure::with_message(
        if code == exit::OK { exit::LOCKED } else { code },
        escape(&format!("the cluster is {}", run.describe())),
        escape(&run.advice()),
    ))
}

/// The footer of a dry run: the command that runs it.
fn dry_run_footer(args: &ExecArgs, planned: &PlannedRun, saved: Option<&PlanFile>) -> Footer {
    let inventory = &args.common.inventory;
    let Some(PlanFile { saved, digest }) = saved else {
        return Footer {
            origin: planned.origin(inventory, None),
            ..footer(&args.common, &planned.plan)
        };
    };
    Footer {
        command: exec_saved(
            &args.common.runbook,
            digest,
            &saved.asked.secrets,
            &args.common,
        ),
        digest: Some(digest.clone()),
        origin: planned.origin(inventory, Some((&saved.operator, saved.made_s))),
    }
}

pub(super) async fn start_run(
    args: &ExecArgs,
    planned: PlannedRun,
    saved: Option<&str>,
    environment: &Environment,
) -> CommandResult {
    let PlannedRun { plan, access, .. } = planned;
    let world = Arc::clone(&access.world);
    let needs_confirmation = plan
        .items
        .iter()
        .any(|item| matches!(item, PlanItem::Confirm { .. }));
    // The question of one cluster in a fleet wouldn't be seen.
    let can_ask = environment.can_ask && crate::capture::current().is_none();
    if needs_confirmation && !args.yes && !can_ask {
        return Err(Failure::with_message(
            exit::USAGE,
            "this run needs confirmation, but there is no terminal to ask on",
            "read the plan with --dry-run, then pass --yes".to_owned(),
        ));
    }
    let runs = runs_dir(environment);
    if let Some(digest) = saved {
        let forks = args.common.connection.forks;
        single_use::check_not_started(&plan, &world, forks).await?;
        // A cluster of a fleet has no state but that on its hosts.
        if !args.fleet.is_part {
            single_use::mark_used(&runs, digest, &plan, environment)?;
        }
    }
    let saved = saved.map(str::to_owned);
    let journal = runs
        .create(&plan.run)
        .map_err(|error| Failure::journal(&error))?;
    let cluster = plan.cluster.clone();
    let connection = connection_record(&args.common, &access);
    let progress_options = ProgressOptions {
        format: args.progress_format(),
        verbosity: Verbosity::of(args.common.connection.verbose),
        // The journal records how to reach the same hosts.
        connection_flags: unstored_flags(&args.common.inventory.variables, &args.common.connection),
    };
    run_with_progress(
        progress_options,
        environment,
        &[],
        move |events, stop, progress| {
            let options = RunOptions {
                operator: environment.operator.clone(),
                forks: args.common.connection.forks,
                confirm: confirm_with(args.yes, &cluster, progress.clone()),
                events,
                stop,
                local_lock: Some(runs),
                repeat_unknown: false,
                plan_digest: saved,
                connections: Some(Box::new(connection)),
                ask_step: ask_steps(args.step, progress),
                overrides: BTreeMap::new(),
            };
            execute(world, Box::new(journal), plan, options)
        },
    )
    .await
}

fn refusal_failure(planned: &PlannedRun, code: u8) -> Failure {
    if code == exit::UNREACHABLE {
        return unreachable_failure(&planned.view);
    }
    let refusing = summarize(&planned.plan).refusing.join(", ");
    Failure::with_message(
        code,
        format!("refused by {refusing}; nothing was changed"),
        "--dry-run shows the whole plan".to_owned(),
    )
}
