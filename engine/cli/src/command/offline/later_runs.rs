//! Plans the `then run` lines, each on the simulated hosts as the runs before it leave them.

use runbook_model::event::RunEnd;
use runbook_model::plan::Plan;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::run::later_runs::request_after;
use runbook_report::plan::Detail;
use runbook_sim::scenario::ScenarioEnd;

use super::{OfflinePlan, plan_offline};
use crate::command::simulated::cluster::{Earlier, Simulator};
use crate::command::simulated::inputs::SimulationInputs;
use crate::command::simulated::sequence::SimulatedSequence;
use crate::command::simulated::states::{Figures, State};

/// Returns the exit code of the first plan that is refused, or else 0.
pub(super) fn plan_all(
    mut inputs: SimulationInputs,
    mut last: OfflinePlan,
    detail: Detail,
    print: &dyn Fn(&RunbookRequest, &Plan) -> Result<(), Failure>,
    context: &Context,
) -> Result<u8, Failure> {
    let mut sequence = SimulatedSequence::default();
    let mut earlier = None;
    // The request of each plan so far, by its run.
    let mut requests = std::collections::BTreeMap::new();
    while last.code == exit::OK {
        let simulator = Simulator::new(&inputs, earlier.as_ref(), context)?;
        let left = carry_out(&simulator, last.state, &mut sequence)?;
        requests.insert(inputs.run.clone(), inputs.command_line.clone());
        let Some(line) = sequence.next_line(&left.usual)? else {
            break;
        };

        let first = requests.get(&line.plan.run).unwrap_or(&inputs.command_line);
        let request = request_after(first, &line.plan, &line.later, context)?;
        inputs = inputs.read_later(&request, requests.len() + 1, context)?;
        // So far, the runs say nothing about the cluster, so the next one chooses its state.
        if earlier.is_some() || !last.shown.members.is_empty() {
            earlier = Some(left);
        }
        last = plan_offline(&Simulator::new(&inputs, earlier.as_ref(), context)?, detail)?;
        print(&request, &last.shown)?;
    }
    Ok(last.code)
}

/// Runs the simulator's runbook, and adds its later runs to `sequence`.
fn carry_out(
    simulator: &Simulator<'_>,
    mut state: State,
    sequence: &mut SimulatedSequence,
) -> Result<Earlier, Failure> {
    let varied = State { figures: Figures::OTHER, ..state.clone() };
    let other = simulator.run(&varied)?.model;
    let usual = simulator.run(&state)?;
    if !matches!(usual.result.end, ScenarioEnd::Run(RunEnd::Done { .. })) {
        return Err(Failure::with_message(
            exit::FAILED,
            format!(
                "`{}` doesn't finish on the simulated hosts, so the runs after it can't be planned",
                usual.plan.runbook
            ),
            "a test shows where it stops: see `runbook explain test`".to_owned(),
        ));
    }
    sequence.add(&simulator.inputs.checked, &usual.plan, &usual.result.records);

    state.blank.retain(|host| usual.model.running_member(host).is_none());
    state.flaw = None;
    Ok(Earlier { state, usual: usual.model, other })
}
