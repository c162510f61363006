//! Plans work for hosts that are off, if a step with `on unreachable wait` waits for them.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{OnUnreachable, Step};
use runbook_model::facts::{HostError, HostFacts};
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;

use super::PlanBuilder;
use crate::error::PlanResult;
use crate::host_values;

impl PlanBuilder<'_> {
    /// Whether the step waits for one of these hosts, which is off.
    pub(super) fn waits_for_host(&self, step: &Step, hosts: &[HostName]) -> bool {
        let mut facts = hosts.iter().filter_map(|host| self.observed.hosts.get(host));
        matches!(step.on_unreachable, OnUnreachable::Wait(_))
            && facts.any(|facts| facts.as_ref().is_err_and(HostError::is_unreachable))
    }

    /// Plans the step's work, also on awaited hosts if it needs no facts of them. An earlier step may
    /// be what turns them on, so the plan can't wait for them.
    pub(super) fn plan_work_with_awaited_hosts(
        &mut self,
        step: &Step,
        hosts: &[HostName],
        planned: &mut PlanStep,
    ) -> PlanResult<()> {
        let mut unseen = Vec::new();
        for host in hosts {
            let is_off =
                |facts: &&mut Result<_, _>| facts.as_ref().is_err_and(HostError::is_unreachable);
            let Some(facts) = self.prediction.view.hosts.get_mut(host).filter(is_off) else {
                continue;
            };
            if matches!(step.on_unreachable, OnUnreachable::Wait(_)) {
                self.awaited.insert(host.clone());
            }
            if self.awaited.contains(host) && needs_no_facts(step) {
                let error = std::mem::replace(facts, Ok(HostFacts::default()));
                unseen.push((host.clone(), error));
            }
        }
        let result = self.plan_work(step, hosts, planned);
        for (host, error) in unseen {
            self.warn(format!("`{host}` is unreachable now: the run waits for it"));
            self.prediction.view.hosts.insert(host, error);
        }
        result
    }
}

/// Only a program does the same whatever its host looks like.
fn needs_no_facts(step: &Step) -> bool {
    let undo = step.calls.iter().flat_map(|call| call.undo.iter().flatten());
    let mut calls = step.calls.iter().chain(undo);
    calls.all(|call| call.verb == Verb::Shell) && !host_values::are_used_by(step)
}
