//! `runbook simulate`: the real planner and executor in a simulated world.

mod report;
mod snapshots;

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::{Args, ValueEnum};
use miette::Diagnostic as _;
use runbook_model::advice::command::SIMULATE;
use runbook_model::plan::Plan;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::command_line::with_runbook;
use runbook_operations::plan::observation::{members, other_units};
use runbook_plan::{PlanError, prepare};
use runbook_report::plan::{SIMULATED_DIR, summarize};
use runbook_sim::campaign::{Campaign, Start};
use runbook_sim::{Model, StartingConditions, starting_states};

use self::report::SimulationReport;
use self::snapshots::Snapshots;
use super::CommandResult;
use super::simulated::cluster::Simulator;
use super::simulated::files::AssumedFiles;
use super::simulated::inputs::SimulationInputs;
use super::simulated::states;
use crate::args::RunbookArgs;
use crate::ui::output::{print, print_json, stdout_style};

/// Fixed ID of simulated runs.
const RUN: &str = "simulated";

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
    /// Start from the state that this `given` line of a test describes, such as 'key "/a" = "b"'
    #[arg(long, value_name = "FACT", hide_short_help = true)]
    pub given: Vec<String>,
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
    let mut inputs = SimulationInputs::read(&given, &args.given, context)?;
    RUN.clone_into(&mut inputs.run);
    let files = AssumedFiles::default();
    let prepared = prepare(&inputs.request(&files))?;
    let snapshots = Snapshots::read(&prepared, context)?;
    let mut simulator = Simulator::new(&inputs, None, context)?;
    simulator.real_snapshots = snapshots.real;
    let conditions = StartingConditions {
        members: members(&prepared),
        units: other_units(&prepared, Model::default()),
        control: BTreeMap::new(),
        snapshots: snapshots.simulated,
    };

    let mut skipped = Vec::new();
    let usual = args.given.is_empty().then(|| starting_states(&conditions));
    let usual = usual.into_iter().flatten();
    let usual = usual.map(|(name, hosts)| (name.to_owned(), simulator.start_from(&hosts)));
    let usual: Vec<_> = usual.collect();
    let mut plans = usual.iter().filter_map(|(_, planned)| planned.as_ref().ok());
    let has_work = plans.any(|(_, plan)| plan.steps().any(|step| !step.work.is_empty()));
    let mut started = campaign_from(usual, &mut skipped);
    // A further state would change what the ID of a schedule means, so it is only the last resort.
    if started.is_none() || !has_work {
        let (state, _) = states::choose(&simulator);
        let further = (state.name(&simulator), simulator.start_in(&state));
        started = campaign_from([further], &mut skipped).or(started);
    }
    let Some((campaign, plan)) = started else {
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
        later_runs: inputs.checked.then().iter().map(|then| then.runbook.name()).collect(),
        skipped: &skipped,
        notes: stand_ins(&simulator, &conditions.snapshots, &plan),
        campaign: campaign.run(&ids),
    };
    match args.format {
        SimulateFormat::Human => print(&report.human(stdout_style()))?,
        SimulateFormat::Json => print_json(&report.json())?,
    }
    Ok(if report.campaign.failed == 0 { exit::OK } else { exit::BAD_INPUT })
}

/// The hosts in a starting state, with the plan for them.
type Planned = Result<(Model, Plan), Vec<PlanError>>;

/// A campaign with the states in which the run has work, and the first one's plan. Adds the other states
/// to `skipped`, each with the reason.
fn campaign_from(
    states: impl IntoIterator<Item = (String, Planned)>,
    skipped: &mut Vec<(String, String)>,
) -> Option<(Campaign, Arc<Plan>)> {
    let mut starts = Vec::new();
    for (name, planned) in states {
        match start(&name, planned) {
            Ok(start) => starts.push(start),
            Err(why) => skipped.push((name, why)),
        }
    }
    let plan = starts.first()?.plan.clone();
    let campaign = Campaign::new(starts);
    skipped.extend(campaign.excluded().iter().map(|start| {
        let why = format!("ends without faults: {}", start.reason);
        (start.name.clone(), why)
    }));
    (!campaign.is_empty()).then_some((campaign, plan))
}

/// The error says why a run can't start there.
fn start(name: &str, planned: Planned) -> Result<Start, String> {
    let (mut model, plan) = planned.map_err(|errors| planning_error(&errors))?;
    if let Some(reason) = &plan.converged {
        return Err(format!("nothing to do: {reason}"));
    }
    let refusing = summarize(&plan).refusing;
    if !refusing.is_empty() {
        let mut guards = plan.requires.iter().filter(|g| refusing.contains(&g.text));
        let first = guards.next().map_or("", |g| g.verdict.headline());
        return Err(format!("refused by {}: {first}", refusing.join(", ")));
    }
    model.declare_undos(&plan);
    Ok(Start { name: name.to_owned(), model, plan: Arc::new(plan) })
}

/// A note for each file that is simulated in place of the operator's own.
fn stand_ins(simulator: &Simulator<'_>, snapshots: &[String], plan: &Plan) -> Vec<String> {
    let missing = simulator.missing_files.borrow();
    let mut simulated: BTreeMap<&str, &str> = BTreeMap::new();
    simulated.extend(missing.iter().map(|path| (&**path, "a simulated file")));
    simulated.extend(snapshots.iter().map(|path| (&**path, "a snapshot of the simulated cluster")));

    let mut notes = Vec::new();
    for parameter in &plan.parameters {
        let name = &parameter.name;
        let path = parameter.value.as_str();
        if path.starts_with(SIMULATED_DIR) {
            notes.push(match simulated.remove(path) {
                Some(what) => format!("`{name}` isn't set: using {what}"),
                None => format!("`{name}` isn't set: using {path}, without writing to it"),
            });
        }
    }
    let others = simulated.into_iter();
    notes.extend(others.map(|(path, what)| format!("there is no `{path}`: using {what}")));
    notes
}

fn planning_error(errors: &[PlanError]) -> String {
    let first = errors.first().map(|error| {
        let help = error.help().map(|h| format!(" ({h})")).unwrap_or_default();
        format!("{error}{help}")
    });
    format!("no plan: {}", first.unwrap_or_default())
}

fn no_start(skipped: &[(String, String)]) -> Failure {
    let starts: Vec<_> = skipped.iter().map(|(name, why)| format!("{name}: {why}")).collect();
    Failure::with_message(
        exit::REFUSED,
        format!(
            "this run can't start from any starting state:\n{}",
            starts.join("\n")
        ),
        r#"describe the state that it needs as a test would, such as `--given 'key "/a" = "b"'`; if the runbook allows it, lift a guard with `--override NAME --reason TEXT`"#
            .to_owned(),
    )
}
