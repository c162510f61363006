//! `runbook plan`.

mod diff;
mod fleet;
mod save;

use std::path::PathBuf;

use clap::builder::ArgPredicate;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};

use super::CommandResult;
use crate::args::{PlanFormat, RunbookArgs};
use crate::command_line::footer;
use crate::environment::Environment;
use crate::exit;
use crate::fleet::FleetArgs;
use crate::output::{print_plan, print_unfinished};
use crate::plan_file;
use crate::planning::Inputs;
use crate::real_hosts::{exit_code, make_plan};
use crate::runner;

pub use fleet::{FleetRequest, WaveArgs};

#[derive(Args, Clone, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    disable_help_subcommand = true,
    after_help = "\
Examples:
  runbook plan deploy.etcdrb -i prod.inv --diff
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
    /// Save the plan to a file that `runbook exec FILE` can run
    #[arg(short = 'o', long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// How long the saved plan can be run; for a fleet 7d
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "24h",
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

pub fn run(args: &PlanArgs, environment: &Environment) -> CommandResult {
    match (&args.command, &args.common.0) {
        (Some(PlanCommand::Diff(args)), _) => diff::run(args, environment),
        (None, Some(runbook)) => plan(args, runbook, environment),
        // INVARIANT: clap requires one of the two.
        (None, None) => Ok(exit::USAGE),
    }
}

/// Prints the plan, and saves it if asked to.
fn plan(args: &PlanArgs, runbook: &RunbookArgs, environment: &Environment) -> CommandResult {
    plan_file::refuse_plan(runbook)?;
    args.fleet.is_used_with(&args.waves.given())?;
    if args.fleet.is_used()? {
        return fleet::run(args, runbook, environment);
    }
    let valid_ms = save::valid_ms(&args.valid_for)?;
    let runbook = match &args.out {
        Some(_) => &save::with_absolute_paths(runbook, environment)?,
        None => runbook,
    };
    runner::block_on(async {
        let inputs = Inputs::read(runbook, args.out.is_none(), environment)?;
        let planned = make_plan(&runbook.connection, &inputs, environment).await?;
        let saved = match &args.out {
            Some(file) => Some(save::save(
                file,
                valid_ms,
                runbook,
                &inputs,
                &planned,
                environment,
            )?),
            None => None,
        };
        let mut footer = saved
            .as_ref()
            .map_or_else(|| footer(runbook, &planned.plan), save::SavedFile::footer);
        let now = saved
            .as_ref()
            .map(|_| (&*environment.operator, planned.view.now));
        footer.origin = planned.origin(&runbook.inventory, now);
        print_plan(
            &planned.plan,
            args.format,
            runbook.diff,
            &footer,
            environment,
        )?;
        if let Some(saved) = &saved {
            saved.print_summary(&footer.origin, environment);
        }
        if let Some(run) = planned.unfinished_run(runbook).await {
            print_unfinished(&run, environment);
        }
        let code = exit_code(&planned);
        let mut steps = planned.plan.steps();
        let may_change = steps.any(|step| step.changing_hosts().next().is_some());
        Ok(
            if code == exit::OK && args.detailed_exitcode && may_change {
                exit::WOULD_CHANGE
            } else {
                code
            },
        )
    })
}
