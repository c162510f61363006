//! The commands for a fleet's saved plan: `exec FILE`, its dry run, and `show FILE`.

use runbook_fleet::{FleetFile, Phase, Progress, Scope};
use runbook_report::review::Footer;

use super::rollout::{look, new_rollout, roll_out};
use super::tasks::Tasks;
use super::{check_options, usage};
use crate::args::PlanFormat;
use crate::command::CommandResult;
use crate::command::exec::ExecArgs;
use crate::command_line::exec_saved;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{Outcomes, PlannedFleet};
use crate::passwords::ask_in_advance;
use crate::plan_file::check_digest;

pub fn run(args: &ExecArgs, file: FleetFile, environment: &Environment) -> CommandResult {
    check_options(args)?;
    check_digest(args.digest.as_deref(), &file.digest)?;
    if args.dry_run && args.plan_format() != PlanFormat::Human {
        print_review(args, file, args.plan_format(), environment)?;
        return Ok(exit::OK);
    }
    let args = &for_clusters(args, environment)?;
    let tasks = Tasks::new(&file.plan, &file.saved_plans, args, environment)?;
    match args.dry_run {
        true => compare(&tasks, args, environment),
        false => roll_out(&tasks, args, environment),
    }
}

/// The command line as it applies to each cluster.
pub(super) fn for_clusters(
    args: &ExecArgs,
    environment: &Environment,
) -> Result<ExecArgs, Failure> {
    if args.common.inventory.is_on_command_line() || args.fleet.clusters.names_a_fleet() {
        return Err(usage(
            "a fleet's plan includes its own inventories: omit -i, --fleet and --fleet-groups",
            "in another checkout, run it from the top directory; `--cluster PATTERN` selects clusters",
        ));
    }
    if args.fleet.spread.is_some() {
        return Err(usage(
            "only backups can be spread over time",
            "omit --spread",
        ));
    }
    ask_in_advance(&args.common.connection, environment)?;
    let mut args = args.clone();
    args.common.inventory.inventory.clear();
    args.fleet.is_part = true;
    Ok(args)
}

/// Compares the clusters that haven't started with their plans.
fn compare(tasks: &Tasks<'_>, args: &ExecArgs, environment: &Environment) -> CommandResult {
    let mut rollout = new_rollout(tasks, args)?;
    let mut progress: Vec<_> = look(tasks, &mut rollout).into_iter().enumerate().collect();
    progress.retain(|(at, _)| rollout.scope(*at) == Scope::Own);
    let outcomes = tasks.workers.map(&progress, |(at, cluster)| {
        let _turn = tasks.workers.wait_for(&tasks.plan.clusters[*at].occupies);
        tasks
            .workers
            .run(&cluster.name, |environment| match cluster.phase {
                Phase::Waiting => Ok(match tasks.exec(*at, environment)? {
                    exit::OK => (exit::OK, "as planned".to_owned()),
                    code => (code, "a guard refuses it".to_owned()),
                }),
                Phase::Unknown => Ok((exit::UNREACHABLE, cluster.note.clone())),
                Phase::Failed => Ok((exit::FAILED, cluster.note.clone())),
                phase => Ok((exit::OK, phase.word().to_owned())),
            })
    });
    Outcomes(outcomes).print_table(&["NOTE"], environment)
}

/// Asks the hosts where each cluster stands. Changes nothing.
pub fn progress(
    args: &ExecArgs,
    file: &FleetFile,
    environment: &Environment,
) -> Result<Vec<Progress>, Failure> {
    let args = &for_clusters(args, environment)?;
    let tasks = Tasks::new(&file.plan, &file.saved_plans, args, environment)?;
    Ok(look(&tasks, &mut new_rollout(&tasks, args)?))
}

/// No host is contacted.
pub fn print_review(
    args: &ExecArgs,
    file: FleetFile,
    format: PlanFormat,
    environment: &Environment,
) -> Result<(), Failure> {
    let digest = file.digest.clone();
    let planned = PlannedFleet::of_file(file)?;
    let footer = Footer {
        command: exec_saved(
            &args.common.runbook,
            &digest,
            &planned.secrets()?,
            &args.common,
        ),
        digest: Some(digest),
        origin: Vec::new(),
    };
    planned.print_review(format, args.common.diff, Some(&footer), environment)
}
