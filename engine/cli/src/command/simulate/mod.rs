//! `runbook simulate`: the real planner and executor in a simulated world.

mod inputs;
mod local_files;
mod report;

use std::sync::Arc;

use clap::{Args, ValueEnum};
use miette::Diagnostic as _;
use runbook_model::advice::command::SIMULATE;
use runbook_model::guard::Guard;
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::program::ProgramEnd;
use runbook_model::view::View;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::command_line::with_runbook;
use runbook_operations::plan::observation::{members, other_units, plan_simulated};
use runbook_plan::{PlanError, PreparedRequest, Request, evaluate_guards};
use runbook_report::plan::summarize;
use runbook_sim::campaign::{Campaign, Start};
use runbook_sim::{Model, SimWorld, StartingConditions, starting_states};

use self::inputs::SimulationInputs;
use self::report::SimulationReport;
use super::CommandResult;
use crate::args::RunbookArgs;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook simulate deploy.etcdrb -i prod.inv
  runbook simulate restore.etcdrb -i prod.inv --faults 10000 --seed 7
  runbook simulate restore.etcdrb -i prod.inv --schedule 5c0d3a8e91f2b764   # repeat one schedule

Uses the real planner and executor with simulated hosts. Nothing is written, and missing files are
simulated. Exit codes: 0 no schedule broke a rule, 10 one did, 3 guards refused every start.")]
pub struct SimulateArgs {
    #[command(flatten)]
    pub common: RunbookArgs,
    /// Number of fault schedules to run
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=10_000_000))]
    pub faults: usize,
    /// Random seed; the same seed gives the same faults
    #[arg(long, value_name = "S", default_value_t = 1)]
    pub seed: u64,
    /// Run only this schedule, by the ID shown in a finding
    #[arg(long, value_name = "ID", value_parser = schedule_id, conflicts_with_all = ["faults", "seed"])]
    pub schedule: Option<u64>,
    /// Output format
    #[arg(long, value_enum, default_value_t = SimulateFormat::Human)]
    pub format: SimulateFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SimulateFormat {
    /// Text for a terminal
    #[value(alias = "table")]
    Human,
    /// JSON for scripts
    Json,
}

fn schedule_id(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16)
        .map_err(|_| "a schedule ID is a hexadecimal number, such as 5c0d3a8e91f2b764".to_owned())
}

pub fn run(args: &SimulateArgs, context: &Context) -> CommandResult {
    let given = args.common.request();
    let inputs = SimulationInputs::read(&given, context)?;
    let prepared = inputs.prepare(&given)?;
    let conditions = starting_conditions(&inputs, &prepared, context)?;
    let (mut starts, mut skipped) = (Vec::new(), Vec::new());
    for (name, mut model) in starting_states(&conditions) {
        match plan_start(&inputs.request(&given), &mut model) {
            Ok(plan) => starts.push(Start {
                name: name.to_owned(),
                model,
                plan: Arc::new(plan),
            }),
            Err(why) => skipped.push((name.to_owned(), why)),
        }
    }
    let plan = starts.first().map(|start| start.plan.clone());
    let campaign = Campaign::new(starts);
    skipped.extend(campaign.excluded().iter().map(|start| {
        let why = format!("ends without faults: {}", start.reason);
        (start.name.clone(), why)
    }));
    let Some(plan) = plan.filter(|_| !campaign.is_empty()) else {
        return Err(no_start(&skipped));
    };
    let ids = match args.schedule {
        Some(id) => vec![id],
        None => campaign.ids(args.seed, args.faults),
    };
    let report = SimulationReport {
        args,
        command: with_runbook(SIMULATE.on(""), &given, &plan, context).to_string(),
        plan: &plan,
        skipped: &skipped,
        notes: inputs.notes(),
        campaign: campaign.run(&ids),
    };
    match args.format {
        SimulateFormat::Human => print(&report.human(stdout_style()))?,
        SimulateFormat::Json => print_json(&report.json())?,
    }
    Ok(if report.campaign.failed == 0 {
        exit::OK
    } else {
        exit::BAD_INPUT
    })
}

/// The simulated world, from the inventory, the runbook and this machine's files.
fn starting_conditions(
    inputs: &SimulationInputs,
    prepared: &PreparedRequest<'_>,
    context: &Context,
) -> Result<StartingConditions, Failure> {
    let units = other_units(prepared, Model::default());
    let control = inputs.control_files(prepared, context)?;
    Ok(StartingConditions {
        members: members(prepared),
        units,
        control: control.files,
        snapshots: control.snapshots,
    })
}

/// The plan for a starting state, or why a run can't start there.
fn plan_start(request: &Request<'_>, model: &mut Model) -> Result<Plan, String> {
    let is_not_done =
        |prepared: &PreparedRequest<'_>, view: &mut View| fail_programs(request, prepared, view);
    let planned = runbook_sim::run(async {
        plan_simulated(request, &SimWorld::new(model.clone()), is_not_done).await
    });
    let plan = planned.map_err(|errors| planning_error(&errors))?.plan;
    if let Some(reason) = &plan.converged {
        return Err(format!("nothing to do: {reason}"));
    }
    let refusing = summarize(&plan).refusing;
    if refusing.is_empty() {
        model.declare_undos(&plan);
        return Ok(plan);
    }
    let mut guards = plan.requires.iter().filter(|g| refusing.contains(&g.text));
    let first = guards.next().map_or("", |g| g.verdict.headline());
    Err(format!("refused by {}: {first}", refusing.join(", ")))
}

/// Simulated programs succeed. Those in `done when` must not, or there would be nothing to do.
pub(super) fn fail_programs(
    request: &Request<'_>,
    prepared: &PreparedRequest<'_>,
    view: &mut View,
) {
    let done_when =
        evaluate_guards(prepared, view, request.checked.done_when()).unwrap_or_default();
    for guard in done_when.iter().flat_map(PlannedGuard::demanded) {
        let Guard::Succeeds { programs } = guard else {
            continue;
        };
        for (host, program) in programs {
            if let Some(Ok(facts)) = view.hosts.get_mut(host) {
                let failed = ProgramEnd::Failed {
                    status: 1,
                    error: String::new(),
                };
                facts.programs.retain(|(known, _)| known != program);
                facts.programs.push((program.clone(), failed));
            }
        }
    }
}

fn planning_error(errors: &[PlanError]) -> String {
    let first = errors.first().map(|error| {
        let help = error.help().map(|h| format!(" ({h})")).unwrap_or_default();
        format!("{error}{help}")
    });
    format!("no plan: {}", first.unwrap_or_default())
}

fn no_start(skipped: &[(String, String)]) -> Failure {
    let starts: Vec<_> = skipped
        .iter()
        .map(|(name, why)| format!("{name}: {why}"))
        .collect();
    Failure::with_message(
        exit::REFUSED,
        format!(
            "this run can't start from any starting state:\n{}",
            starts.join("\n")
        ),
        "if the runbook allows it, override a guard with `--override NAME --reason TEXT`"
            .to_owned(),
    )
}
