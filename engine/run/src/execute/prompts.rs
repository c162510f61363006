//! Asks the operator during a run. At each prompt, Ctrl-C has the same effect on the hosts as "no".

use runbook_model::event::{Event, RunEnd};
use runbook_model::plan::{PlanItem, PlanStep};
use runbook_model::reasons::StopReason;

use super::gate::Gate;
use super::{Executor, FinishedRun, Flow, RunError};
use crate::failure::RunFailure;
use crate::stop::Stop;

impl Executor {
    /// False if Ctrl-C comes before the answer.
    async fn wait_for_answer(&mut self, question: impl FnOnce() -> bool + Send + 'static) -> bool {
        self.last_view = None;
        self.gate = Gate::default();
        let mut stop = self.options.stop.clone();
        tokio::select! {
            answer = tokio::task::spawn_blocking(question) => answer.unwrap_or(false),
            () = stop.at_least(Stop::Finish) => false,
        }
    }

    /// For a question whose "no" pauses the run. None if Ctrl-C has already paused it.
    pub(super) async fn ask(
        &mut self,
        question: impl FnOnce() -> bool + Send + 'static,
    ) -> Result<Option<bool>, RunError> {
        let answer = self.wait_for_answer(question).await;
        Ok((!self.stop_requested()?).then_some(answer))
    }

    /// Whether the operator lets a step start. "No" stops the run: later steps depend on this one.
    pub(super) async fn confirm_step(&mut self, step: &PlanStep) -> Result<bool, RunError> {
        let ask = self.options.ask_step.clone();
        let Some(ask) = ask.filter(|_| step.skipped.is_none()) else {
            return Ok(true);
        };
        let step = step.clone();
        match self.ask(move || ask(&step)).await? {
            Some(true) => Ok(true),
            Some(false) => {
                self.record(vec![Event::StopRequested])?;
                Ok(false)
            }
            None => Ok(false),
        }
    }

    pub(super) async fn confirm(&mut self, prompt: &str) -> Result<Flow, RunError> {
        // A Ctrl-C from before the prompt is no answer to it.
        if self.stop_requested()? {
            return Ok(Flow::Failed(RunFailure::Interrupted));
        }
        if self.options.pause_at == Some(self.state.cursor) {
            let prompt = prompt.to_owned();
            let reason = StopReason::NewCa { prompt };
            return Ok(Flow::End(RunEnd::Failed { reason }));
        }
        let prompts = self.adjacent_prompts();
        let prompt = prompts.join(" ");
        let ask = self.options.confirm.clone();
        let text = prompt.clone();
        if self.wait_for_answer(move || ask(&text)).await {
            let confirmed = prompts.into_iter();
            self.record(confirmed.map(|prompt| Event::Confirmed { prompt }).collect())?;
            return Ok(Flow::Continue);
        }

        // Ctrl-C was the answer, so only another one stops the cleanup.
        if self.options.stop.take() {
            self.is_prompt_interrupted = true;
            // The abandoned prompt still reads the terminal, and would take the next answer.
            self.options.ask_step = None;
            if let Some(ask) = &mut self.options.ask_to_continue {
                *ask = std::sync::Arc::new(|_| false);
            }
        }
        Ok(Flow::Failed(RunFailure::Declined { prompt }))
    }

    /// The next prompt, and those right after it. The operator answers them together.
    fn adjacent_prompts(&self) -> Vec<String> {
        let items = self.plan.items.iter().skip(self.state.cursor);
        let prompts = items.map_while(|item| match item {
            PlanItem::Confirm { prompt } => Some(prompt.clone()),
            _ => None,
        });
        prompts.collect()
    }

    /// The journal says what became of the run, while the command ends as after any Ctrl-C.
    pub(super) async fn finish_after_interrupted_prompt(
        mut self,
        mut end: RunEnd,
    ) -> Result<FinishedRun, RunError> {
        if matches!(end, RunEnd::Failed { .. }) {
            end = RunEnd::Interrupted;
        }
        self.delete_set_aside(&end).await?;
        let mut finished = self.finish(end).await?;
        if finished.end.is_declined() {
            finished.end = RunEnd::Interrupted;
        }
        Ok(finished)
    }
}
