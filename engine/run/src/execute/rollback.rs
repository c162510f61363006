//! Undoes each step of a rollback inside the hooks, setup and cleanup that surrounded it.

use runbook_model::advice::command::ROLLBACK;
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use runbook_model::step_role::WITHOUT_SETUP;

use super::{Executor, RunError};
use crate::blocks::Block;
use crate::cleanup::due_cleanups;
use crate::failure::RunFailure;
use crate::undo::undone_before_start;

impl Executor {
    /// Undoes the step on the next of these hosts, or prepares for that. After any preparation the
    /// hosts are chosen again, because the cluster may have changed in the meantime.
    pub(super) async fn roll_back_step(
        &mut self,
        step: &PlanStep,
        hosts: Vec<HostName>,
    ) -> Result<Option<RunFailure>, RunError> {
        let hosts = match self.next_undo_batch(step, hosts).await? {
            Ok(hosts) => hosts,
            Err(failure) => return Ok(Some(failure)),
        };
        let plan = self.plan.clone();
        let blocks = Block::around_undo(&plan, step, &hosts, &self.state);
        let is_behind = |cleanup: &&PlanStep| {
            cleanup.role.cleans_up_from > Some(step.number)
                && !blocks.iter().any(|block| block.has_step(cleanup.number))
        };
        let due = due_cleanups(&plan, &self.state);
        let behind: Vec<_> = due.into_iter().filter(is_behind).collect();
        if let Some(cleanup) = behind.iter().find(|step| !self.has_failed(step)) {
            self.run_step(cleanup).await?;
            return Ok(None);
        }
        if self.options.overrides.contains_key(WITHOUT_SETUP) {
            return self.undo_within(&blocks, step, hosts).await;
        }
        for block in &blocks {
            if block.is_closed(&self.state) {
                self.reopen_block(block).await?;
                return Ok(None);
            }
            let mut set_ups = block.set_ups.iter();
            if let Some(set_up) = set_ups.find(|step| !self.state.is_passed(step.number)) {
                return self.set_up_again(set_up, &behind).await;
            }
        }
        self.undo_within(&blocks, step, hosts).await
    }

    /// Undoes the step, or first an earlier one whose files it would start a service with.
    async fn undo_within(
        &mut self,
        open: &[Block<'_>],
        step: &PlanStep,
        hosts: Vec<HostName>,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let is_open = |step: &PlanStep| open.iter().any(|block| block.has_step(step.number));
        let earlier =
            undone_before_start(&plan, step, &hosts, &self.state).filter(|(earlier, hosts)| {
                let needed = Block::around_undo(&plan, earlier, hosts, &self.state);
                needed.iter().flat_map(Block::steps).all(is_open)
            });
        let (step, hosts) = match earlier {
            Some((earlier, hosts)) => match Box::pin(self.next_undo_batch(earlier, hosts)).await? {
                Ok(hosts) => (earlier, hosts),
                Err(failure) => return Ok(Some(failure)),
            },
            None => (step, hosts),
        };
        self.undo_batch(step, hosts).await
    }

    /// The rest of a cleanup may need values that the next setup replaces, so it's tried first.
    async fn reopen_block(&mut self, block: &Block<'_>) -> Result<(), RunError> {
        let plan = self.plan.clone();
        let mut rest = due_cleanups(&plan, &self.state);
        rest.retain(|step| block.has_step(step.number));
        self.run_cleanups(&rest).await?;
        if self.stop_requested()? {
            return Ok(());
        }
        self.failed_steps.retain(|number| !block.has_step(*number));
        let steps = block.steps().map(|step| step.number).collect();
        self.record(vec![Event::StepsReopened { steps }])
    }

    /// As in the run itself, no setup follows a cleanup that has `failed`: a loop must not drain a
    /// second host while the first one is still drained.
    async fn set_up_again(
        &mut self,
        set_up: &PlanStep,
        failed: &[&PlanStep],
    ) -> Result<Option<RunFailure>, RunError> {
        let blocking = failed.iter().find(|cleanup| !cleanup.role.may_fail);
        let why = match blocking.filter(|_| !self.is_left_out(set_up)) {
            Some(cleanup) => format!("the cleanup `{}` has to succeed first", cleanup.title),
            // Its guards are for the work, and may ask for the state that the undo brings back.
            None => match self.run_step(&without_requires(set_up)).await? {
                Some(
                    RunFailure::Failed(why)
                    | RunFailure::Unreachable(why)
                    | RunFailure::Refused(why)
                    | RunFailure::NotEnsured(why),
                ) => why,
                other => return Ok(other),
            },
        };
        Ok(Some(RunFailure::Stuck(format!(
            "the undo needs the step `{}` again: {why}; to undo without setup steps, add `--override {WITHOUT_SETUP} --reason TEXT` to {ROLLBACK}",
            set_up.title
        ))))
    }
}

fn without_requires(step: &PlanStep) -> PlanStep {
    PlanStep { requires: Vec::new(), ..step.clone() }
}
