//! `runbook exec`.

mod fleet;
mod format;

use std::collections::BTreeMap;

use clap::Args;
use runbook_model::advice::command::{Command, EXEC, PLAN};
use runbook_model::host::HostName;
use runbook_operations::cluster::observe::with_all_members;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::command_line::{exec_saved, footer};
use runbook_operations::inputs::inventories::{self, matching_hosts, warn_about_hosts};
use runbook_operations::inputs::plan_file;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::attempts::{Purpose, plan_request};
use runbook_operations::plan::planning::Inputs;
use runbook_operations::plan::real_hosts::PlannedRun;
use runbook_operations::run::consent::Consent;
use runbook_operations::run::saved_plan::{PlanOrigin, SavedRun};
use runbook_operations::run::sequence::run_sequence;
use runbook_operations::run::start::{StartOptions, dry_run_result};
use runbook_operations::run::supervise::Questions;
use runbook_plan::PlanFile;
use runbook_report::review::Footer;

use super::offline::{self, OfflineArgs};
use super::plan::FailurePage;
use super::refusal::Refusals;
use super::{CommandResult, check};
use crate::args::stateful_set::StatefulSetArgs;
use crate::args::{Format, RunbookArgs};
use crate::ui::PlanFormat;
use crate::ui::input::check_can_ask_steps;
use crate::ui::output::print_json;
use crate::ui::plans::print_plan;

pub use fleet::ExecFleetArgs;
pub use format::ExecFormat;

#[derive(Args, Clone, Debug)]
#[command(after_help = format!("\
Examples:
  runbook exec deploy.etcdrb -i prod.inv
  runbook exec backup.etcdrb -i prod.inv
  runbook exec restore.etcdrb -i prod.inv --dry-run
  runbook exec restore.etcdrb --help         # its parameters and overrides
  runbook exec change.plan --digest HEX      # a plan that {plan} saved

A saved plan includes its inventory and parameters. It can run only once, before it expires, and
only if the runbooks, inventory, files and hosts haven't changed since (exit code 8 otherwise).", plan = PLAN.with("... -o change.plan")))]
#[command(mut_arg("statefulset", |arg| arg.conflicts_with_all(["fleet", "fleet_groups", "digest"])))]
#[command(mut_arg("offline", |arg| arg.requires("dry_run").conflicts_with_all(["statefulset", "digest"])))]
pub struct ExecArgs {
    #[command(flatten)]
    pub common: RunbookArgs,
    #[command(flatten)]
    pub stateful_set: StatefulSetArgs,
    #[command(flatten)]
    pub fleet: ExecFleetArgs,
    #[command(flatten)]
    pub offline: OfflineArgs,
    /// Show the plan without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Don't ask before changes, or about a host's certificate
    #[arg(short, long, overrides_with = "yes")]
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
    /// List the hosts of each target, within --limit, and exit
    #[arg(long, hide_short_help = true)]
    pub list_hosts: bool,
    /// Same as `runbook check`
    #[arg(long, hide_short_help = true)]
    pub syntax_check: bool,
    /// Digest of the saved plan, as it was approved
    #[arg(long, value_name = "SHA256")]
    pub digest: Option<String>,
    /// Same as `--format quiet`
    #[arg(short, long)]
    pub quiet: bool,
}

impl ExecArgs {
    pub fn request(&self, context: &Context) -> Result<RunbookRequest, Failure> {
        let mut request = self.common.request();
        if self.stateful_set.is_given() {
            request.inventory = self.stateful_set.request(request.cluster(), context)?.inventory;
            request.inventory.variables.has_parameters = false;
        }
        Ok(request)
    }

    /// This command without its request. Whatever limits the run has to stay in a suggestion.
    pub(super) fn command(&self) -> Command {
        let mut command = EXEC.on("");
        for (flag, is_given) in [("--dry-run", self.dry_run), ("--step", self.step)] {
            if is_given {
                command = command.flag(flag);
            }
        }
        match &self.start_at_step {
            Some(step) => command.option("--start-at-step", step),
            None => command,
        }
    }

    fn failure_page<'a>(&self, request: &'a RunbookRequest) -> FailurePage<'a> {
        FailurePage { runbook: &request.runbook, format: self.plan_format() }
    }

    fn start_options(&self) -> StartOptions<'_> {
        StartOptions {
            questions: Questions { before_changes: !self.yes, before_each_step: self.step },
            first_step: self.start_at_step.as_deref(),
        }
    }
}

pub fn run(args: &ExecArgs, context: &Context) -> CommandResult {
    if args.syntax_check {
        return check::check_files(
            std::slice::from_ref(&args.common.runbook),
            Format::Table,
            context,
        );
    }
    args.check_format()?;
    if args.offline.offline {
        let format = args.plan_format();
        let detail = args.common.detail();
        let request = args.common.request();
        return Ok(offline::show(&request, &args.offline, format, detail, context)?.1);
    }
    if args.yes {
        context.allow_host_certificate();
    }
    check_can_ask_steps(args.step)?;
    if let Some(file) = plan_file::read_if_fleet_plan(&args.common.runbook)? {
        return fleet::run_saved(args, file, context);
    }
    let is_for_fleet = args.fleet.is_used()?;
    if is_for_fleet {
        plan_file::refuse_plan(&args.common.runbook)?;
    }
    if let Some(file) = plan_file::read_if_plan(&args.common.runbook)? {
        return run_saved(args, file, context);
    }
    if args.digest.is_some() {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("`{}` isn't a saved plan, so it has no digest", args.common.runbook),
            format!(
                "save a plan with {plan}, then run it with {exec}",
                plan = PLAN.with("... -o FILE"),
                exec = EXEC.with("FILE --digest ...")
            ),
        ));
    }
    if is_for_fleet {
        return fleet::run(args, context);
    }
    let request = args.request(context)?;
    if args.list_hosts {
        return list_hosts(&request, context);
    }
    if !args.dry_run {
        return run_runbook(args, &request, context);
    }

    let refusals = Refusals {
        request: &args.failure_page(&request).unless_ok(with_all_members(&request, context))?,
        command: args.command(),
        context,
    };
    refusals.advise_on(|| dry_run(args, &refusals))
}

fn run_runbook(args: &ExecArgs, request: &RunbookRequest, context: &Context) -> CommandResult {
    let mut last = run_sequence(request, args.start_options(), context)?;
    if !args.yes
        && !last.is_later
        && let Err(failure) = &last.result
        && let Some(accepted) = super::refusal::ask_to_accept(failure, &last.request)
    {
        last = run_sequence(&accepted, args.start_options(), context)?;
    }

    // Advice repeats the command of the run that was refused.
    let mut args = args.clone();
    if last.is_later {
        args.start_at_step = None;
    }
    let refusals =
        Refusals { request: &last.request, command: args.command(), context: &last.context };
    refusals.advise_on(|| Ok(last.result?.exit_code()))
}

fn dry_run(args: &ExecArgs, refusals: &Refusals<'_>) -> CommandResult {
    let Refusals { request, context, .. } = refusals;
    let page = args.failure_page(request);
    let inputs = page.unless_ok(Inputs::read(request, true, context))?;
    let planned = page.unless_ok(plan_request(request, &inputs, Purpose::Review, context))?;
    if args.plan_format() != PlanFormat::Json {
        page.unless_ok(planned.check_reached())?;
    }
    let footer =
        Footer { origin: planned.origin(None, context), ..footer(request, &planned.plan, context) };
    if args.plan_format() != PlanFormat::Human {
        return show_dry_run(args, &planned, &footer, context);
    }
    let code = if refusals.replaces(&planned.plan) {
        dry_run_result(&planned, args.start_at_step.as_deref(), context)?
    } else {
        show_dry_run(args, &planned, &footer, context)?
    };
    refusals.advise(&planned)?;
    Ok(code)
}

fn run_saved(args: &ExecArgs, file: PlanFile, context: &Context) -> CommandResult {
    plan_file::check_digest(args.digest.as_deref(), &file.digest)?;
    let run = SavedRun::open(&args.request(context)?, file, PlanOrigin::File, context)?;
    let PlanFile { saved, digest } = &run.file;
    if args.list_hosts {
        let mut targets = saved.plan.targets.clone();
        if let Some(limit) = &saved.asked.limit {
            let inventory = inventories::read(&run.request.inventory, context)?;
            targets = within(targets, &matching_hosts(&inventory, Some(limit))?);
        }
        print_json(&serde_json::json!(targets))?;
        return Ok(exit::OK);
    }
    if !args.dry_run {
        return Ok(run.start(args.start_options(), context)?.exit_code());
    }
    let planned = run.plan(context)?;
    let footer = Footer {
        command: exec_saved(
            &args.common.runbook,
            digest,
            &saved.asked.secrets,
            &run.request,
            context,
        ),
        digest: Some(digest.clone()),
        origin: planned.origin(Some((&saved.operator, saved.made_s)), context),
    };
    show_dry_run(args, &planned, &footer, context)
}

fn show_dry_run(
    args: &ExecArgs,
    planned: &PlannedRun,
    footer: &Footer,
    context: &Context,
) -> CommandResult {
    if args.plan_format() != PlanFormat::Json {
        planned.check_reached()?;
    }
    print_plan(&planned.plan, args.plan_format(), args.common.detail(), footer)?;
    let code = dry_run_result(planned, args.start_at_step.as_deref(), context)?;

    let plan = &planned.plan;
    if code == exit::OK && args.plan_format() == PlanFormat::Human && plan.converged.is_none() {
        let starts_later_runs = footer.digest.is_none() && !plan.then.is_empty();
        let consent = Consent::for_start(plan, starts_later_runs);
        // Standard output has only the plan, as with `plan`.
        eprintln!("\n{}", consent.describe());
        if starts_later_runs && consent != Consent::Always {
            eprintln!("Its later runs aren't planned yet, and may need it.");
        }
    }
    Ok(code)
}

fn list_hosts(request: &RunbookRequest, context: &Context) -> CommandResult {
    let inputs = Inputs::read_offline(request, true, context)?;
    let prepared = inputs.prepare()?;
    let hosts = Vec::from_iter(prepared.hosts().cloned());
    warn_about_hosts(&inputs.inventory, &hosts, &request.connection, context);
    let limit = request.inventory.limit.as_deref();
    let targets = within(prepared.targets(), &matching_hosts(&inputs.inventory, limit)?);
    print_json(&serde_json::json!(targets))?;
    Ok(exit::OK)
}

/// A target keeps the hosts that `--limit` excludes, because guards still look at them.
fn within(
    mut targets: BTreeMap<String, Vec<HostName>>,
    allowed: &[HostName],
) -> BTreeMap<String, Vec<HostName>> {
    for hosts in targets.values_mut() {
        hosts.retain(|host| host.is_here() || allowed.contains(host));
    }
    targets
}
