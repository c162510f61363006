//! When a run is resumed, the hosts are asked about unfinished work: it is never skipped, and only
//! repeated if it has ended and is safe to repeat.

use runbook_model::action::Outcome;
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use tokio::task::JoinSet;

use super::deliver::{Mode, OrderEnd, fill_outcomes};
use super::orders::Task;
use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::state::WorkPhase;
use crate::world::Receipt;

impl Executor {
    /// Asks each host with unfinished work once. Work that is still running is left to its step,
    /// together with the other hosts' orders: members that start together wait for each other.
    pub(super) async fn reconcile(&mut self) -> Result<(), RunError> {
        let mut queries = JoinSet::new();
        for task in self.unresolved_tasks() {
            let world = self.world.clone();
            queries.spawn(async move {
                let receipt = world.receipt(&task.host, &task.order).await;
                (task, receipt)
            });
        }
        let mut answers = queries.join_all().await;
        answers.sort_by(|(a, _), (b, _)| (a.order.step, &a.host).cmp(&(b.order.step, &b.host)));
        for (Task { host, order, .. }, receipt) in answers {
            let outcomes = match receipt {
                Ok(Receipt::Ended(outcomes)) => fill_outcomes(&order, outcomes),
                Ok(Receipt::Never) => vec![Outcome::NotStarted; order.actions.len().max(1)],
                Ok(Receipt::Running) | Err(_) => continue,
            };
            let key = (order.step, host.clone(), order.undo);
            self.ended_attempts.insert(key, order.attempt);
            let mut records = self.program_records(&host, &order, &[]);
            records.push(Event::WorkEnded {
                step: order.step,
                host,
                attempt: order.attempt,
                undo: order.undo,
                outcomes,
                took_ms: 0,
            });
            self.record(records)?;
        }
        Ok(())
    }

    /// Whether this work was cut off, as by a power failure, and is sent again without the operator's
    /// request. Its host must have said that it no longer runs, or two attempts could overlap.
    pub(super) fn repeats_cut_off(&self, step: &PlanStep, host: &HostName, undo: bool) -> bool {
        let state = self.state.steps.get(&step.number);
        let work = step.work.iter().find(|work| work.host == *host);
        let Some((progress, work)) = state.and_then(|state| state.hosts.get(host)).zip(work) else {
            return false;
        };
        let attempts = if undo { &progress.undo } else { &progress.forward };
        let ended = self.ended_attempts.get(&(step.number, host.clone(), undo));
        if attempts.phase() != WorkPhase::Unknown || ended != Some(&attempts.last()) {
            return false;
        }

        if undo {
            return self.plan.may_repeat_undo(work);
        }
        let outcomes = attempts.outcomes.get(&attempts.last());
        outcomes
            .and_then(Option::as_ref)
            .is_some_and(|outcomes| self.plan.may_repeat(work, outcomes))
    }

    pub(super) fn reopen_steps(&mut self) -> Result<(), RunError> {
        let repeated = crate::steps_to_repeat(&self.plan, &self.state);
        let steps: Vec<_> = repeated.iter().map(|step| step.number).collect();
        if steps.is_empty() {
            return Ok(());
        }
        self.record(vec![Event::StepsReopened { steps }])
    }

    /// Waits for everything that was started to end, before anything is undone. If a host doesn't
    /// know an outcome, the work is undone as if it had been done; if a host can't be asked, the
    /// run stops.
    pub(super) async fn finish_started_work(&mut self) -> Result<Option<RunFailure>, RunError> {
        let mut tasks = self.unresolved_tasks();
        tasks.retain(|task| !task.order.undo);
        let count = tasks.len();
        let ends = self.send(tasks).await?;
        if ends.len() < count {
            return Ok(Some(RunFailure::Interrupted));
        }
        Ok(ends.into_iter().find_map(|(host, end)| match end {
            OrderEnd::Unanswered(error) => Some(RunFailure::Unknown(format!(
                "can't tell what was started on `{host}`: {error}"
            ))),
            _ => None,
        }))
    }

    /// Follows the last attempt of all work with an unknown outcome.
    fn unresolved_tasks(&self) -> Vec<Task> {
        let unresolved = self.state.unresolved().into_iter();
        let tasks = unresolved.filter_map(|work| {
            let step = self.plan.steps().find(|s| s.number == work.step)?;
            let mut task = self.task(step, &work.host, work.undo)?;
            let state = self.state.steps.get(&work.step)?.host(&work.host);
            let attempts = if work.undo { &state.undo } else { &state.forward };
            task.order.attempt = attempts.last();
            task.mode = Mode::Follow;
            Some(task)
        });
        tasks.collect()
    }
}
