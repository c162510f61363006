//! Records what a runbook's programs print, and passes the values that they give to later ones.

use runbook_model::action::Action;
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, PlanStep};
use runbook_model::program_values::{InputVariable, ProgramReport};

use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::secret_outputs::{secret_giver, seems_masked};
use crate::world::Order;

impl Executor {
    /// The records that go before the outcomes of an order.
    pub(super) fn program_records(
        &mut self,
        host: &HostName,
        order: &Order,
        messages: &[ProgramReport],
    ) -> Vec<Event> {
        let step = order.step;
        let mut records = Vec::new();
        let mut reports = self.world.take_reports(host, order);
        reports.extend_from_slice(messages);
        reports.sort_by_key(|report| report.action);
        for report in reports {
            let kept = report.kept.filter(|_| !order.undo);
            records.extend(kept.map(|path| Event::DataKept {
                step,
                host: host.clone(),
                action: report.action,
                path,
            }));
            let Some(Action::Shell { late, .. }) = order.actions.get(report.action) else {
                continue;
            };
            let output = report.output;
            let mut gave = None;
            let mut withheld = None;
            if let Some(name) = late.gives.clone() {
                let key = (step, host.clone(), name.clone());
                self.secret_outputs.remove(&key);
                match report.value {
                    Some(value)
                        if report.is_secret
                            || late.gives_secret
                            || seems_masked(value.expose(), late) =>
                    {
                        self.secret_outputs.insert(key, value);
                        withheld = Some(name);
                    }
                    Some(value) => gave = Some((name, value.expose().to_owned())),
                    None => withheld = report.is_secret.then_some(name),
                }
            }
            if !output.trim().is_empty() || gave.is_some() || withheld.is_some() {
                records.push(Event::ProgramPrinted {
                    step,
                    host: host.clone(),
                    output,
                    gave,
                    withheld,
                    is_message: late.is_message,
                });
            }
        }
        records
    }

    fn value_of(&self, input: &InputVariable) -> Option<&String> {
        self.state.steps.get(&input.step)?.hosts.get(&input.host)?.given.get(&input.name)
    }

    pub(super) fn add_inputs(&self, action: &mut Action) {
        if let Action::Shell { env, late, .. } = action {
            for input in &late.inputs {
                if let Some(secret) = self.secret_variable(input) {
                    late.secrets.push(secret);
                } else if let Some(value) = self.value_of(input) {
                    env.push((input.variable.clone(), value.clone()));
                }
            }
        }
    }

    /// Why an earlier program has given no value that this work needs.
    fn missing_input(&self, work: &HostWork) -> Option<String> {
        let missing = inputs(work).find(|input| {
            self.value_of(input).is_none() && secret_giver(&self.plan, &self.state, input).is_none()
        })?;
        let mut steps = self.plan.all_steps();
        Some(match steps.find(|giver| giver.number == missing.step && giver.skipped.is_none()) {
            Some(giver) => format!(
                "step {} gave no text for `{}`",
                self.plan.shown_number(giver.number),
                missing.name
            ),
            None => format!("the step that gives `{}` was skipped", missing.name),
        })
    }

    /// No program runs without one of its values. A cleanup then has nothing to take back.
    pub(super) fn check_inputs(&mut self, step: &PlanStep) -> Result<Option<RunFailure>, RunError> {
        for work in &step.work {
            if self.state.left_behind.contains(&work.host) {
                continue;
            }
            let Some(reason) = self.missing_input(work) else {
                continue;
            };
            if !step.role.is_cleanup() {
                return Ok(Some(RunFailure::Failed(reason)));
            }
            let text = format!(
                "step {} \"{}\" was left out on `{}`: {reason}",
                self.plan.shown_number(step.number),
                step.title,
                work.host
            );
            let step = step.number;
            let host = work.host.clone();
            self.record(vec![
                Event::HostSkipped { step, host: host.clone(), reason },
                Event::Warning { step, host, text },
            ])?;
        }
        Ok(None)
    }

    /// Whether work is sent again if no one knows how it ended.
    pub(super) fn repeats_unknown(&self, step: &PlanStep, work: &HostWork) -> bool {
        let is_idempotent = work.actions.iter().all(|planned| {
            matches!(&planned.action, Action::Shell { creates, check, read_only, .. } if creates.is_some() || check.is_some() || *read_only)
        });
        // `rollback` has no option to repeat work, and the control machine keeps no receipts.
        let is_later_rollback = self.started_ms.is_some() && self.state.rollback.is_some();
        self.options.repeat_unknown
            || step.role.is_beside_work() && is_later_rollback
            || step.role.is_cleanup() && work.host.is_here()
            || work.host.is_here() && is_idempotent
    }
}

/// Also those of the undo, which mustn't find one missing later.
fn inputs(work: &HostWork) -> impl Iterator<Item = &InputVariable> {
    let actions =
        work.actions.iter().flat_map(|planned| planned.undo.iter().chain([&planned.action]));
    actions.flat_map(|action| match action {
        Action::Shell { late, .. } => late.inputs.as_slice(),
        _ => &[],
    })
}
