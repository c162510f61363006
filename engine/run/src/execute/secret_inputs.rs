//! Passes secret outputs to later programs. Only this process has them, so a resumed run has to run
//! their programs again.

use std::collections::BTreeMap;

use runbook_model::action::{Action, Outcome};
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use runbook_model::program_values::{InputVariable, SecretVariable};
use runbook_model::secret::{SecretText, SecretUse};

use super::deliver::{Mode, OrderEnd, deliver};
use super::messages::Messages;
use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::secret_outputs::secret_giver;
use crate::stop::Stop;
use crate::world::Order;

/// By step, host and name.
pub(super) type SecretOutputs = BTreeMap<(usize, HostName, String), SecretText>;

/// The attempts of a step's own work stay below this number.
const FIRST_EXTRA_ATTEMPT: u32 = 1_000_000;

impl Executor {
    pub(super) fn secret_variable(&self, input: &InputVariable) -> Option<SecretVariable> {
        let key = (input.step, input.host.clone(), input.name.clone());
        Some(SecretVariable {
            variable: input.variable.clone(),
            secret: SecretUse {
                parameter: format!("{} of step {}", input.name, input.step),
                fingerprint: String::new(),
            },
            text: Some(self.secret_outputs.get(&key)?.clone()),
        })
    }

    /// Gets the secret outputs that a batch needs, and that this process lacks.
    pub(super) async fn regain_for_batch(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
        undo: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let tasks = hosts.iter().filter_map(|host| self.task(step, host, undo));
        let actions: Vec<_> = tasks.flat_map(|task| task.order.actions).collect();
        Ok(match self.regain_inputs(&actions).await? {
            Some(RunFailure::Failed(why)) if !step.role.may_fail => {
                Some(RunFailure::SecretLost(why))
            }
            other => other,
        })
    }

    async fn regain_inputs(&mut self, actions: &[Action]) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        for input in actions.iter().filter_map(Action::late_values).flat_map(|late| &late.inputs) {
            if self.secret_variable(input).is_none()
                && let Some((step, action)) = secret_giver(&plan, &self.state, input)
                && let Some(failure) = Box::pin(self.regain(input, step, action.clone())).await?
            {
                return Ok(Some(failure));
            }
        }
        Ok(None)
    }

    async fn regain(
        &mut self,
        input: &InputVariable,
        step: &PlanStep,
        mut action: Action,
    ) -> Result<Option<RunFailure>, RunError> {
        let host = &input.host;
        let number = self.plan.shown_number(step.number);
        let lost = format!("`{}` is secret, so it wasn't stored", input.name);
        if !matches!(action, Action::Shell { read_only: true, .. }) && !self.options.repeat_unknown
        {
            return Ok(Some(RunFailure::Failed(format!(
                "{lost}, and its shell command in step {number} isn't marked `changes nothing`; to run that program again, resume with `--repeat-unknown`"
            ))));
        }
        if let Some(failure) = self.regain_inputs(std::slice::from_ref(&action)).await? {
            return Ok(Some(failure));
        }
        self.add_inputs(&mut action);
        let text = format!("{lost}: its shell command in step {number} runs again on `{host}`");
        self.record(vec![Event::Warning { step: step.number, host: host.clone(), text }])?;
        let order = Order {
            run: self.plan.run.clone(),
            cluster: self.plan.cluster.clone(),
            step: step.number,
            // A host runs each attempt only once. The journal has just grown, so this number is new.
            attempt: FIRST_EXTRA_ATTEMPT.saturating_add(self.ledger.text().lines().count() as u32),
            undo: false,
            actions: vec![action],
            timeout_ms: step.timeout_ms,
            journal: self.copies.update_for(host),
            verified_next: None,
            empties_listed_member: false,
        };
        let events = tokio::sync::mpsc::unbounded_channel().0;
        let mut stop = self.options.stop.clone();
        let end = tokio::select! {
            result = deliver(self.world.clone(), host.clone(), order.clone(), Mode::Send, Messages::default(), events) => result.end,
            () = stop.at_least(Stop::Now) => return Ok(Some(RunFailure::Interrupted)),
        };
        let records = self.program_records(host, &order, &[]);
        if !records.is_empty() {
            self.record(records)?;
        }
        let is_lost = self.secret_variable(input).is_none()
            && secret_giver(&self.plan, &self.state, input).is_some();
        Ok(is_lost.then(|| {
            RunFailure::Failed(format!(
                "{lost}, and step {number} didn't give it again on `{host}`: {}",
                reason(&end)
            ))
        }))
    }
}

fn reason(end: &OrderEnd) -> String {
    match end {
        OrderEnd::Unreachable(error) | OrderEnd::Unanswered(error) => error.to_string(),
        OrderEnd::Reported(outcomes) => match outcomes.first() {
            Some(Outcome::Failed { reason, output, .. }) => match output.lines().last() {
                Some(line) => format!("{reason}: {line}"),
                None => reason.clone(),
            },
            _ => "no text arrived".to_owned(),
        },
        OrderEnd::NeverStarted => "the program didn't start".to_owned(),
    }
}
