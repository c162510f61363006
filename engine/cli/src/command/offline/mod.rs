//! `--offline`: plans for a simulated cluster that is built from the inventory.
//!
//! `simulated` chooses the cluster's state, and builds its hosts. `figures.rs` removes from the plan what
//! only the simulation knows. `later_runs.rs` carries a plan out on those hosts, and plans its
//! `then run` lines there.
//!
//! The runbook is planned in one simulated state after the other, until a plan passes its guards
//! and changes something. That state is then planned again with other sizes and revisions, and each
//! word that differs between the two plans is replaced.

mod figures;
mod later_runs;

use clap::Args;
use runbook_model::plan::Plan;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::command_line::footer;
use runbook_operations::inputs::plan_file;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_plan::PlannedCluster;
use runbook_report::plan::Detail;
use runbook_run::refusal;

use super::plan::FailurePage;
use super::simulated::cluster::Simulator;
use super::simulated::inputs::SimulationInputs;
use super::simulated::states::{self, Figures, State};
use crate::ui::plans::print_plan;
use crate::ui::{PlanFormat, output};

#[derive(Args, Clone, Debug)]
pub struct OfflineArgs {
    /// Plan for a simulated cluster, without contacting any host
    #[arg(long, conflicts_with_all = ["fleet", "fleet_groups"])]
    pub offline: bool,
    /// With --offline: a `given` line of a test, such as "etcd2 is down"
    #[arg(long, value_name = "FACT", requires = "offline", hide_short_help = true)]
    pub given: Vec<String>,
}

/// Prints the plan and those of its later runs. Returns the first one, and the exit code of a dry run.
pub(super) fn show(
    request: &RunbookRequest,
    args: &OfflineArgs,
    format: PlanFormat,
    detail: Detail,
    context: &Context,
) -> Result<(Plan, u8), Failure> {
    plan_file::refuse_plan(&request.runbook)?;
    let print = |request: &RunbookRequest, plan: &Plan| {
        let mut footer = footer(request, plan, context);
        footer.command += " --dry-run";
        print_plan(plan, format, detail, &footer)
    };
    let page = FailurePage { runbook: &request.runbook, format };
    let inputs = page.unless_ok(SimulationInputs::read(request, &args.given, context))?;
    let simulator = page.unless_ok(Simulator::new(&inputs, None, context))?;
    let first = page.unless_ok(plan_offline(&simulator, detail))?;
    drop(simulator);
    print(request, &first.shown)?;
    if first.shown.then.is_empty() {
        return Ok((first.shown, first.code));
    }

    // The other formats are single documents.
    let is_printed = matches!(format, PlanFormat::Human | PlanFormat::Markdown);
    let print_later = |request: &RunbookRequest, plan: &Plan| {
        if !is_printed {
            return Ok(());
        }
        output::print("\n")?;
        print(request, plan)
    };
    let plan = first.shown.clone();
    let code = later_runs::plan_all(inputs, first, detail, &print_later, context)?;
    Ok((plan, code))
}

struct OfflinePlan {
    /// Without the figures of the simulation.
    shown: Plan,
    /// That of a dry run.
    code: u8,
    state: State,
}

fn plan_offline(simulator: &Simulator<'_>, detail: Detail) -> Result<OfflinePlan, Failure> {
    let (state, planned) = match simulator.earlier {
        Some(earlier) => (earlier.state.clone(), simulator.plan(&earlier.state, true)),
        None => states::choose(simulator),
    };
    let assumptions = match simulator.earlier {
        Some(_) => {
            vec!["the hosts are as the simulated runs before this one leave them".to_owned()]
        }
        None => state.describe(simulator),
    };
    let PlannedCluster { mut plan, view } = planned.map_err(|errors| {
        let mut failure = Failure::from(errors);
        let assumed = [assumptions.clone(), simulator.describe_control_node(true)];
        let assumed = assumed.concat().join("\n- ");
        failure.reports.push(miette::miette!(
            severity = miette::Severity::Advice,
            "the simulation assumes:\n- {assumed}"
        ));
        failure
    })?;

    let code = match refusal(&plan, &view) {
        Some(end) => end.exit_code(),
        None if plan.forecast.is_certain_to_stop => exit::REFUSED,
        None => exit::OK,
    };
    plan.forecast.assumptions = assumptions;
    if simulator.earlier.is_none() {
        plan.forecast.main_assumption = state.main_assumption(simulator);
    }
    let mut serving = view.cluster.serving();
    if let Some((leader, _)) = serving.find(|(_, status)| status.leader == status.member_id) {
        plan.forecast.assumptions[0] += &format!("; {leader} leads");
    }
    let of_control_node = simulator.describe_control_node(!plan.programs_run.is_empty());
    plan.forecast.assumptions.extend(of_control_node);
    let varied = State { figures: Figures::OTHER, ..state.clone() };
    let other = simulator.plan(&varied, true)?.plan;
    let shown = figures::remove(&detail.shown_plan(&plan), &detail.shown_plan(&other))
        .map_err(|error| Failure::with_message(exit::INTERNAL, error, None))?;
    Ok(OfflinePlan { shown, code, state })
}
