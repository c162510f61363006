//! Finds the programs whose outputs are secret, so that the journal lacks them.

use runbook_model::action::Action;
use runbook_model::plan::{Plan, PlanStep};
use runbook_model::program_values::{InputVariable, LateValues};
use runbook_model::secret::MASK;

use crate::state::RunState;

/// An earlier release stored outputs with their secrets masked. No program may get such a value.
pub(crate) fn seems_masked(value: &str, late: &LateValues) -> bool {
    !late.secrets.is_empty() && value.contains(MASK)
}

/// The program that has given this value, if the value is secret.
pub(crate) fn secret_giver<'p>(
    plan: &'p Plan,
    state: &RunState,
    input: &InputVariable,
) -> Option<(&'p PlanStep, &'p Action)> {
    let host = state.steps.get(&input.step)?.hosts.get(&input.host)?;
    let step = plan.all_steps().find(|step| step.number == input.step)?;
    let work = step.work.iter().find(|work| work.host == input.host)?;
    work.actions.iter().find_map(|planned| {
        let late = planned.action.late_values()?;
        let name = late.gives.as_ref().filter(|name| **name == input.name)?;
        let is_secret = host.withheld.contains(name)
            || host.given.get(name).is_some_and(|value| seems_masked(value, late));
        is_secret.then_some((step, &planned.action))
    })
}

/// Adds the steps whose programs may run again, because these steps or an undo need their outputs.
pub fn with_secret_givers(plan: &Plan, state: &RunState, mut steps: Vec<usize>) -> Vec<usize> {
    let all: Vec<_> = plan.all_steps().collect();
    for step in all.into_iter().rev() {
        let may_run = steps.contains(&step.number);
        let planned = step.work.iter().flat_map(|work| &work.actions);
        let actions = planned
            .flat_map(|planned| planned.undo.iter().chain(may_run.then_some(&planned.action)));
        let inputs = actions.filter_map(Action::late_values).flat_map(|late| &late.inputs);
        steps.extend(inputs.filter_map(|input| Some(secret_giver(plan, state, input)?.0.number)));
    }
    steps
}
