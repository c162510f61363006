//! `runbook exec` for many clusters.

mod backups;
mod display;
mod rollout;
mod saved;
mod standing;
mod tasks;

use clap::Args;

use super::ExecArgs;
use crate::args::PlanFormat;
use crate::command::CommandResult;
use crate::command::plan::{FleetRequest, WaveArgs};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{FleetArgs, SkipArgs, only_saves_snapshots, seconds};
use crate::runbooks;

pub use saved::{print_review, progress, run as run_saved};

/// A plan that isn't saved ends with its process, which may take long.
const UNSAVED_VALID_MS: u64 = 7 * 86_400_000;

#[derive(Args, Clone, Debug, Default)]
pub struct ExecFleetArgs {
    #[command(flatten)]
    pub clusters: FleetArgs,
    /// Start the backups of a fleet at different times within this duration
    #[arg(long, value_name = "DURATION", hide_short_help = true, value_parser = seconds)]
    pub spread: Option<u64>,
    /// Only run this wave of a fleet's plan
    #[arg(long, value_name = "N", hide_short_help = true, value_parser = clap::value_parser!(u16).range(1..))]
    pub wave: Option<u16>,
    /// The --cluster patterns of all workers; refuses a plan with a cluster that none of them runs
    #[arg(long, value_name = "PATTERNS", hide_short_help = true)]
    pub workers: Vec<String>,
    /// Exit with 11 instead of waiting while a wave bakes
    #[arg(long, hide_short_help = true)]
    pub no_wait: bool,
    #[command(flatten)]
    pub skip: SkipArgs,
    /// This command runs one cluster's part of a fleet's plan.
    #[arg(skip)]
    pub is_part: bool,
    /// That plan was just made from this command line, so `-e` still has its parameters.
    #[arg(skip)]
    pub is_unsaved: bool,
}

impl ExecFleetArgs {
    /// For a runbook, or the saved plan of one cluster.
    pub fn is_used(&self) -> Result<bool, Failure> {
        let for_saved = [
            ("--wave", self.wave.is_some()),
            ("--no-wait", self.no_wait),
            ("--workers", !self.workers.is_empty()),
        ];
        if let Some((option, _)) = for_saved.iter().find(|(_, is_given)| *is_given) {
            return Err(usage(
                format!("`{option}` is for the saved plan of a fleet"),
                "save one with `runbook plan RUNBOOK --fleet PATTERN -o FILE`",
            ));
        }
        let given = [
            ("--spread", self.spread.is_some()),
            ("--skip", !self.skip.skip.is_empty()),
        ];
        self.clusters.is_used_with(&given)?;
        self.clusters.is_used()
    }
}

fn usage(message: impl std::fmt::Display, help: &str) -> Failure {
    Failure::with_message(exit::USAGE, message, help.to_owned())
}

fn check_options(args: &ExecArgs) -> Result<(), Failure> {
    let for_one = [
        ("--step", args.step),
        ("--start-at-step", args.start_at_step.is_some()),
        ("--list-hosts", args.list_hosts),
        ("--override", !args.common.overrides.is_empty()),
    ];
    match for_one.iter().find(|(_, is_given)| *is_given) {
        Some((option, _)) => Err(usage(
            format!("`{option}` is for one cluster, not for a fleet"),
            "run that cluster on its own, with `-i INV`",
        )),
        None => Ok(()),
    }
}

/// Runs a runbook on the clusters that the command line names.
pub fn run(args: &ExecArgs, environment: &Environment) -> CommandResult {
    check_options(args)?;
    let checked = runbooks::read(&args.common.runbook, environment)?;
    if only_saves_snapshots(&checked) && !args.dry_run {
        return backups::run(args, environment);
    }
    if args.fleet.spread.is_some() && !args.dry_run {
        return Err(usage(
            "only backups can be spread over time",
            "omit --spread",
        ));
    }
    let waves = WaveArgs {
        skip: args.fleet.skip.clone(),
        ..WaveArgs::default()
    };
    let request = FleetRequest {
        runbook: &args.common,
        fleet: &args.fleet.clusters,
        waves: &waves,
        valid_ms: (!args.dry_run).then_some(UNSAVED_VALID_MS),
    };
    let mut planned = request.plan(environment)?;
    planned.plan.expires_s = 0;
    if args.dry_run {
        planned.print_review(args.plan_format(), args.common.diff, None, environment)?;
        return planned.check_not_refused().map(|_| exit::OK);
    }
    eprintln!(
        "{}",
        planned.review(PlanFormat::Human, args.common.diff, None, environment)?
    );
    let mut planned = planned.check_not_refused()?;
    // No one has reviewed this plan yet.
    planned.plan.needs_confirmation = true;
    let mut args = args.clone();
    // All of these are in the plan now.
    args.fleet = ExecFleetArgs::default();
    args.common.group = None;
    args.common.inventory.inventory.clear();
    let mut args = saved::for_clusters(&args, environment)?;
    args.fleet.is_unsaved = true;
    let tasks = tasks::Tasks::new(&planned.plan, &planned.saved_plans, &args, environment)?;
    rollout::roll_out(&tasks, &args, environment)
}
