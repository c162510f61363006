//! Runs the steps of `finally` when a run ends early, and reports failures that don't end a run.

use runbook_model::advice::command::{RESUME, ROLLBACK};
use runbook_model::event::{Event, RunEnd};
use runbook_model::plan::{HostWork, PlanStep};
use runbook_model::step_role::WITHOUT_HOOKS;

use super::{Executor, RunError};
use crate::cleanup::{due_cleanups, steps_to_reopen};
use crate::failure::RunFailure;

impl Executor {
    /// An interrupted run stays as it is, because the operator is there to resume it or roll it back.
    pub(super) async fn clean_up_after(&mut self, end: &RunEnd) -> Result<(), RunError> {
        match end {
            RunEnd::Locked { .. } | RunEnd::LockLost { .. } => return Ok(()),
            RunEnd::Interrupted => {}
            _ => {
                // The undo may have brought back what a cleanup has missed.
                if self.state.rollback.is_some() {
                    self.failed_steps.clear();
                }
                self.run_due_cleanups().await?;
            }
        }
        let plan = self.plan.clone();
        let commands = match (&self.state.rollback, self.state.points_of_no_return) {
            (Some(_), _) => ROLLBACK.to_string(),
            (None, 0) if !matches!(end, RunEnd::Done { .. }) => {
                format!("{RESUME} or {ROLLBACK}")
            }
            (None, _) => RESUME.to_string(),
        };
        for step in due_cleanups(&plan, &self.state) {
            self.warn_about(step, &format!("still has to clean up: {commands} runs it"))?;
        }
        Ok(())
    }

    /// Prepares a resumed run that has cleaned up already, or had begun to.
    pub(super) async fn reopen_cleanups(&mut self) -> Result<(), RunError> {
        if self.state.rollback.is_some() || steps_to_reopen(&self.plan, &self.state).is_empty() {
            return Ok(());
        }
        self.run_due_cleanups().await?;
        self.failed_steps.clear();
        let steps = steps_to_reopen(&self.plan, &self.state);
        self.record(vec![Event::StepsReopened { steps }])
    }

    async fn run_due_cleanups(&mut self) -> Result<(), RunError> {
        let plan = self.plan.clone();
        self.run_cleanups(&due_cleanups(&plan, &self.state)).await
    }

    pub(super) async fn run_cleanups(&mut self, steps: &[&PlanStep]) -> Result<(), RunError> {
        for step in steps {
            if !self.has_failed(step) && !self.stop_requested()? && self.confirm_step(step).await? {
                Box::pin(self.run_step(step)).await?;
            }
        }
        Ok(())
    }

    pub(super) fn has_failed(&self, step: &PlanStep) -> bool {
        self.failed_steps.contains(&step.number)
    }

    pub(super) fn is_left_out(&self, step: &PlanStep) -> bool {
        step.skipped.is_some()
            || step.role.hook.is_some() && self.options.overrides.contains_key(WITHOUT_HOOKS)
    }

    /// Returns the failure of a step that has ended, unless the run goes on in spite of it.
    pub(super) fn weigh_failure(
        &mut self,
        step: &PlanStep,
        failure: RunFailure,
    ) -> Result<Option<RunFailure>, RunError> {
        self.failed_steps.insert(step.number);
        match (&failure, &step.role.hook) {
            (
                RunFailure::Failed(why) | RunFailure::Unreachable(why) | RunFailure::Unknown(why),
                _,
            ) if self.state.is_passed(step.number) => {
                self.warn_about(step, &format!("failed, and the run went on: {why}"))?;
                let untried = self.untried_hosts(step);
                if !untried.is_empty() {
                    let hosts = untried.join(", ");
                    self.warn_about(step, &format!("never ran on {hosts}"))?;
                }
                return Ok(None);
            }
            (RunFailure::Interrupted | RunFailure::Locked(_), _) | (_, None) => {}
            (_, Some(hook)) => {
                let advice = format!(
                    "belongs to the hook `{hook}`; to continue without hooks, add `--override {WITHOUT_HOOKS} --reason TEXT`"
                );
                self.warn_about(step, &advice)?;
            }
        }
        Ok(Some(failure))
    }

    /// The hosts whose turn a failure in an earlier batch has prevented.
    fn untried_hosts<'s>(&self, step: &'s PlanStep) -> Vec<&'s str> {
        let is_untried = |work: &&HostWork| {
            let progress = self.state.steps.get(&step.number);
            let progress = progress.map(|s| s.host(&work.host)).unwrap_or_default();
            progress.forward.outcomes.is_empty()
                && progress.skipped.is_none()
                && !self.nothing_to_do(work)
        };
        let untried = step.work.iter().filter(is_untried);
        untried.map(|work| work.host.as_str()).collect()
    }

    fn warn_about(&mut self, step: &PlanStep, what: &str) -> Result<(), RunError> {
        let warning = step.work.first().map(|work| Event::Warning {
            step: step.number,
            host: work.host.clone(),
            text: format!("step {} \"{}\" {what}", self.plan.shown_number(step.number), step.title),
        });
        self.record(warning.into_iter().collect())
    }
}
