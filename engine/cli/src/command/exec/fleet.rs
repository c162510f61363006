//! `runbook exec` for many clusters.

use clap::Args;
use runbook_fleet::{FleetFile, Phase};
use runbook_model::advice::command::PLAN;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::fleet::backups::{FleetBackups, back_up_fleet};
use runbook_operations::fleet::planning::{FleetRequest, WaveOptions};
use runbook_operations::fleet::rollout::{
    Comparison, RolloutEnd, RolloutRequest, compare_rollout, consent_of, roll_out,
};
use runbook_operations::fleet::runbook_kind::only_saves_snapshots;
use runbook_operations::inputs::plan_file::check_digest;
use runbook_operations::inputs::runbooks;
use runbook_operations::run::consent::Consent;
use runbook_operations::run::saved_plan::PlanOrigin;
use runbook_report::fleet::progress_table;

use super::ExecArgs;
use crate::args::fleet::{FleetArgs, SkipArgs, inventories_are_saved, seconds};
use crate::command::CommandResult;
use crate::ui::input::can_ask;
use crate::ui::outcomes::{ClusterRow, Outcomes};
use crate::ui::output::{print, stdout_style};
use crate::ui::plans::{fleet_review, print_fleet_file, print_fleet_impact};
use crate::ui::{PlanFormat, ProgressFormat};

/// A plan that isn't saved ends with its process, which may take long.
const UNSAVED_VALID_MS: u64 = 7 * 86_400_000;

#[derive(Args, Clone, Debug)]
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
            return Err(Failure::usage(
                format!("`{option}` is for the saved plan of a fleet"),
                &format!(
                    "save one with {plan}",
                    plan = PLAN.with("RUNBOOK --fleet PATTERN -o FILE")
                ),
            ));
        }
        let given = [("--spread", self.spread.is_some()), ("--skip", !self.skip.skip.is_empty())];
        self.clusters.is_used_with(&given)?;
        self.clusters.is_used()
    }
}

fn check_options(args: &ExecArgs) -> Result<(), Failure> {
    let for_one = [
        ("--step", args.step),
        ("--start-at-step", args.start_at_step.is_some()),
        ("--list-hosts", args.list_hosts),
        ("--override", !args.common.overrides.is_empty()),
    ];
    match for_one.iter().find(|(_, is_given)| *is_given) {
        Some((option, _)) => Err(Failure::usage(
            format!("`{option}` is for one cluster, not for a fleet"),
            "run that cluster on its own, with `-i INV`",
        )),
        None => Ok(()),
    }
}

/// Runs a runbook on the clusters that the command line names.
pub fn run(args: &ExecArgs, context: &Context) -> CommandResult {
    check_options(args)?;
    let checked = runbooks::read(&args.common.runbook, context)?;
    if only_saves_snapshots(&checked) && !args.dry_run {
        return back_up(args, context);
    }
    if !args.dry_run {
        refuse_spread(args)?;
    }
    let mut given = args.common.request();
    let request = FleetRequest {
        runbook: &given,
        fleet: &args.fleet.clusters.selection(),
        waves: &WaveOptions { skip: args.fleet.skip.skip.clone(), ..WaveOptions::default() },
        valid_ms: (!args.dry_run).then_some(UNSAVED_VALID_MS),
    };
    let mut planned = request.plan(context)?;
    planned.plan.expires_s = 0;
    let review = fleet_review(&planned, args.plan_format(), args.common.detail(), None)?;
    if args.dry_run {
        print(&review)?;
        let planned = planned.check_not_refused()?;
        if args.plan_format() == PlanFormat::Human && !planned.plan.clusters.is_empty() {
            let text = match consent_of(&planned.plan, &planned.saved_plans)? {
                consent if only_saves_snapshots(&checked) => consent.describe(),
                Consent::NotNeeded => "Without a terminal, the run needs `--yes`.",
                Consent::OnTerminal | Consent::Always => Consent::Always.describe(),
            };
            eprintln!("\n{text}");
        }
        return Ok(exit::OK);
    }
    eprintln!("{review}");
    let mut planned = planned.check_not_refused()?;
    // No one has reviewed this plan yet.
    planned.plan.needs_confirmation = true;
    // The group is in the plan now, and so is the choice of clusters.
    given.group = None;
    let request = RolloutRequest {
        origin: PlanOrigin::UnsavedFleet,
        yes: args.yes,
        ..RolloutRequest::new(&planned.plan, &planned.saved_plans, given)
    };
    run_rollout(args, &request, context)
}

pub fn run_saved(args: &ExecArgs, file: FleetFile, context: &Context) -> CommandResult {
    check_options(args)?;
    check_digest(args.digest.as_deref(), &file.digest)?;
    let given = args.common.request();
    if args.dry_run && args.plan_format() != PlanFormat::Human {
        print_fleet_file(file, &given, args.plan_format(), args.common.detail(), context)?;
        return Ok(exit::OK);
    }
    if given.inventory.is_on_command_line() || args.fleet.clusters.names_a_fleet() {
        return Err(inventories_are_saved());
    }
    refuse_spread(args)?;
    let consent = consent_of(&file.plan, &file.saved_plans)?;
    let is_asked = file.plan.needs_confirmation || can_ask() && consent != Consent::NotNeeded;
    if is_asked && !args.yes && !args.dry_run {
        print_fleet_impact(file.clone())?;
    }
    let request = RolloutRequest {
        selection: args.fleet.clusters.selection(),
        wave: args.fleet.wave,
        skip: args.fleet.skip.skip.clone(),
        workers: args.fleet.workers.clone(),
        no_wait: args.fleet.no_wait,
        yes: args.yes,
        ..RolloutRequest::new(&file.plan, &file.saved_plans, given)
    };
    if !args.dry_run {
        return run_rollout(args, &request, context);
    }
    let comparisons = compare_rollout(&request, context)?;
    let code = Outcomes::new(comparisons, comparison_row).print_table(&[])?;
    if code == exit::OK {
        eprintln!("\n{}", consent.describe());
    }
    Ok(code)
}

fn refuse_spread(args: &ExecArgs) -> Result<(), Failure> {
    match args.fleet.spread {
        Some(_) => Err(Failure::usage("only backups can be spread over time", "omit --spread")),
        None => Ok(()),
    }
}

fn comparison_row(comparison: Comparison) -> ClusterRow {
    match comparison {
        Comparison::AsPlanned(exit::OK) => ClusterRow::new(exit::OK, "as planned"),
        Comparison::AsPlanned(code) => ClusterRow::new(code, "a guard refuses it"),
        Comparison::NotCompared(cluster) => match cluster.phase {
            Phase::Unknown => ClusterRow::new(exit::UNREACHABLE, cluster.note),
            Phase::Failed => ClusterRow::new(exit::FAILED, cluster.note),
            phase => ClusterRow::new(exit::OK, phase.word()),
        },
    }
}

fn run_rollout(args: &ExecArgs, request: &RolloutRequest<'_>, context: &Context) -> CommandResult {
    let Some(ended) = roll_out(request, context)? else {
        return Ok(exit::OK);
    };
    if args.progress_format() != ProgressFormat::Jsonl {
        print(&progress_table(&ended.progress, stdout_style()))?;
    }
    match ended.end {
        RolloutEnd::Done => Ok(exit::OK),
        RolloutEnd::Waiting { wave, again } => {
            eprintln!("wave {wave} isn't finished yet; {again}");
            Ok(exit::WAITING)
        }
        RolloutEnd::Stopped(failure) => Err(failure),
    }
}

fn back_up(args: &ExecArgs, context: &Context) -> CommandResult {
    let request = FleetBackups {
        runbook: &args.common.request(),
        selection: &args.fleet.clusters.selection(),
        skip: &args.fleet.skip.skip,
        spread_s: args.fleet.spread.unwrap_or(0),
        options: args.start_options(),
    };
    let outcomes = Outcomes::new(back_up_fleet(&request, context)?, |backup| {
        match backup.end.exit_code() {
            exit::OK => ClusterRow::new(exit::OK, format!("saved in {}", backup.stores.join(", "))),
            // A backup that has found a fault is saved all the same.
            code => ClusterRow::new(code, "the backup failed"),
        }
    });
    match args.progress_format() {
        ProgressFormat::Jsonl => outcomes.print_lines(),
        _ => outcomes.print_table(&[]),
    }
}
