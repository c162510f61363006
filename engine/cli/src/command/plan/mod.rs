//! `runbook plan`.

mod diff;
mod failure_page;

use std::path::PathBuf;

use clap::builder::ArgPredicate;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use runbook_model::advice::command::{Command, PLAN};
use runbook_model::plan::Plan;
use runbook_operations::cluster::observe::with_all_members;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::fleet::planning::{FleetRequest, save_fleet_plan};
use runbook_operations::inputs::command_line::footer;
use runbook_operations::inputs::plan_file;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::plan::attempts::{Purpose, plan_request};
use runbook_operations::plan::planning::Inputs;
use runbook_operations::plan::real_hosts::dry_run_exit_code;
use runbook_operations::plan::save;
use runbook_report::plan::Detail;
use runbook_text::literal::duration;

pub(super) use self::failure_page::FailurePage;
use super::CommandResult;
use super::offline::{self, OfflineArgs};
use super::refusal::Refusals;
use crate::args::RunbookArgs;
use crate::args::fleet::{FleetArgs, WaveArgs};
use crate::ui::PlanFormat;
use crate::ui::notices::describe_unfinished;
use crate::ui::output::{print, stderr_style};
use crate::ui::plans::{fleet_review, print_plan, print_saved};

const DEFAULT_VALIDITY: &str = "24h";

#[derive(Args, Clone, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    after_help = "\
Examples:
  runbook plan deploy.etcdrb -i prod.inv --diff
  runbook plan scale-down.etcdrb -i prod.inv -e member=etcd3 --offline --given 'etcd2 is down'
  runbook plan restore.etcdrb -i prod.inv -e snapshot=backup.db -o change.plan
  runbook plan restore.etcdrb -i prod.inv -e snapshot=backup.db --format markdown > change.md
  runbook plan restore.etcdrb -i prod.inv -e snapshot=backup.db --format html > change.html
  runbook plan upgrade.etcdrb --fleet 'inventory/*' -e version=3.6.17 --bake 2h -o upgrade.plan"
)]
pub struct PlanArgs {
    #[command(subcommand)]
    pub command: Option<PlanCommand>,
    #[command(flatten)]
    pub common: OptionalRunbook,
    #[command(flatten)]
    pub fleet: FleetArgs,
    #[command(flatten)]
    pub waves: WaveArgs,
    #[command(flatten)]
    pub offline: OfflineArgs,
    /// Save the plan to a file that `runbook exec FILE` can run
    #[arg(short = 'o', long, value_name = "FILE", conflicts_with = "offline")]
    pub out: Option<PathBuf>,
    /// How long the saved plan can be run; for a fleet 7d
    #[arg(
        long,
        value_name = "DURATION",
        default_value = DEFAULT_VALIDITY,
        default_value_if("fleet", ArgPredicate::IsPresent, "7d"),
        default_value_if("fleet_groups", ArgPredicate::IsPresent, "7d"),
        requires = "out"
    )]
    pub valid_for: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = PlanFormat::Human)]
    pub format: PlanFormat,
    /// Exit with 20 if anything would change, 0 if nothing would
    #[arg(long)]
    pub detailed_exitcode: bool,
    /// Use a client certificate from a member's host without asking
    #[arg(short, long, hide_short_help = true, overrides_with = "yes")]
    pub yes: bool,
}

/// The runbook to plan; none if a subcommand is given. clap's derive can't make a flattened group
/// optional.
#[derive(Clone, Debug)]
pub struct OptionalRunbook(pub Option<RunbookArgs>);

impl FromArgMatches for OptionalRunbook {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = matches.contains_id("runbook");
        let runbook = given.then(|| RunbookArgs::from_arg_matches(matches));
        runbook.transpose().map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for OptionalRunbook {
    fn augment_args(command: clap::Command) -> clap::Command {
        RunbookArgs::augment_args(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        RunbookArgs::augment_args_for_update(command)
    }
}

#[derive(Clone, Debug, Subcommand)]
pub enum PlanCommand {
    /// Compare two saved plans; exits with 0 if they are the same, 20 if not
    #[command(after_help = "Examples:\n  runbook plan diff monday.plan tuesday.plan")]
    Diff(diff::DiffArgs),
}

pub fn run(args: &PlanArgs, context: &Context) -> CommandResult {
    match (&args.command, &args.common.0) {
        (Some(PlanCommand::Diff(args)), _) => diff::run(args),
        (None, Some(runbook)) => plan(args, runbook, context),
        // INVARIANT: clap requires one of the two.
        (None, None) => Ok(exit::USAGE),
    }
}

/// Prints the plan, and saves it if asked to.
fn plan(args: &PlanArgs, runbook: &RunbookArgs, context: &Context) -> CommandResult {
    let detail = runbook.detail();
    let runbook = &runbook.request();
    plan_file::refuse_plan(&runbook.runbook)?;
    args.fleet.is_used_with(&args.waves.given())?;
    if args.yes {
        context.allow_host_certificate();
    }
    if args.fleet.is_used()? {
        return plan_fleet(args, runbook, detail, context);
    }
    if args.offline.offline {
        let (plan, code) = offline::show(runbook, &args.offline, args.format, detail, context)?;
        return Ok(args.exit_code(&plan, code));
    }
    let valid_ms = valid_ms(&args.valid_for)?;
    let page = args.failure_page(runbook);
    let runbook = &page.unless_ok(with_all_members(runbook, context))?;
    let runbook = match &args.out {
        Some(_) => &page.unless_ok(save::with_absolute_paths(runbook, context))?,
        None => runbook,
    };
    let refusals = Refusals { request: runbook, command: args.command(), context };
    refusals.advise_on(|| page.unless_ok(plan_hosts(args, valid_ms, detail, &refusals)))
}

fn plan_hosts(
    args: &PlanArgs,
    valid_ms: u64,
    detail: Detail,
    refusals: &Refusals<'_>,
) -> CommandResult {
    let Refusals { request: runbook, context, .. } = refusals;
    let inputs = Inputs::read(runbook, args.out.is_none(), context)?;
    let planned = plan_request(runbook, &inputs, Purpose::Review, context)?;
    if args.format != PlanFormat::Json {
        planned.check_reached()?;
    }
    let saved = match &args.out {
        Some(file) => Some(save::save(file, valid_ms, &inputs, &planned, context)?),
        None => None,
    };
    let mut footer = saved
        .as_ref()
        .map_or_else(|| footer(runbook, &planned.plan, context), save::SavedFile::footer);
    let now = saved.as_ref().map(|_| (&*context.environment.operator, planned.view.now));
    footer.origin = planned.origin(now, context);
    if args.format != PlanFormat::Human || !refusals.replaces(&planned.plan) {
        print_plan(&planned.plan, args.format, detail, &footer)?;
    }
    if let Some(saved) = &saved {
        print_saved(saved, &footer.origin);
    }
    if let Some(run) = planned.unfinished_run(context)? {
        eprint!("{}", describe_unfinished(&run, stderr_style()));
    }
    if args.format == PlanFormat::Human {
        refusals.advise(&planned)?;
    }
    Ok(args.exit_code(&planned.plan, dry_run_exit_code(&planned)))
}

impl PlanArgs {
    /// This command without its request.
    pub(super) fn command(&self) -> Command {
        let mut command = PLAN.on("");
        if let Some(file) = &self.out {
            command = command.option("-o", file.to_string_lossy());
            if self.valid_for != DEFAULT_VALIDITY {
                command = command.option("--valid-for", &self.valid_for);
            }
        }
        if self.detailed_exitcode {
            command = command.flag("--detailed-exitcode");
        }
        if self.yes {
            command = command.flag("--yes");
        }
        command
    }

    fn failure_page<'a>(&self, request: &'a RunbookRequest) -> FailurePage<'a> {
        FailurePage { runbook: &request.runbook, format: self.format }
    }

    /// `code` is that of a dry run.
    fn exit_code(&self, plan: &Plan, code: u8) -> u8 {
        let mut steps = plan.steps();
        let may_change = steps.any(|step| step.changing_hosts().next().is_some());
        if code == exit::OK && self.detailed_exitcode && may_change {
            exit::WOULD_CHANGE
        } else {
            code
        }
    }
}

fn plan_fleet(
    args: &PlanArgs,
    runbook: &RunbookRequest,
    detail: Detail,
    context: &Context,
) -> CommandResult {
    let valid_ms = valid_ms(&args.valid_for)?;
    let request = FleetRequest {
        runbook,
        fleet: &args.fleet.selection(),
        waves: &args.waves.options(),
        valid_ms: args.out.is_some().then_some(valid_ms),
    };
    let mut planned = args.failure_page(runbook).unless_ok(request.plan(context))?;
    let file = args.out.as_deref().filter(|_| planned.refused.is_empty());
    let saved = file.map(|file| save_fleet_plan(file, &planned, runbook, context)).transpose()?;
    let footer = saved.as_ref().map(save::SavedFile::footer);
    if footer.is_none() {
        planned.plan.expires_s = 0;
    }
    print(&fleet_review(&planned, args.format, detail, footer.as_ref())?)?;
    let planned = planned.check_not_refused()?;
    if let Some(saved) = &saved {
        print_saved(saved, &[]);
    }
    let would_change = planned.plan.clusters.iter().any(|cluster| cluster.changes);
    Ok(match args.detailed_exitcode && would_change {
        true => exit::WOULD_CHANGE,
        false => exit::OK,
    })
}

/// Milliseconds of `--valid-for`.
fn valid_ms(text: &str) -> Result<u64, Failure> {
    duration(text).filter(|ms| *ms >= 1000).ok_or_else(|| {
        Failure::with_message(
            exit::USAGE,
            format!("`--valid-for {text}` isn't a valid duration"),
            "use a duration such as `8h`, `30m` or `2d`".to_owned(),
        )
    })
}
