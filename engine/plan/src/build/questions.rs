//! Places a runbook's question before the run's first lasting change, so that "no" changes nothing.
//!
//! A runbook asks before its own work, but it can't know about the steps of its callers and of hooks.

use runbook_dsl::span::Span;
use runbook_model::plan::{PlanItem, PlanStep, PlannedAction, shown_number};

use super::PlanBuilder;

impl PlanBuilder<'_> {
    /// Adds the question of the `confirm` at `line`.
    pub(super) fn add_question(&mut self, prompt: String, line: Span) {
        if !self.is_opening_question(line) {
            self.note_wait();
            self.items.push(PlanItem::Confirm { prompt });
            return;
        }
        let earlier = self.before_change_by_others();
        let position = earlier.unwrap_or(self.items.len());
        // A shipped runbook may prepare its work on the hosts, such as by installing etcd there.
        let run = self.prepared.request.run;
        let preparation = self.items[..position].iter().position(
            |item| matches!(item, PlanItem::Step(step) if step.changes_members_or_hosts(run)),
        );
        let position = preparation.unwrap_or(position);
        let written = prompt.clone();
        let prompt = if earlier.is_some() { self.with_its_time(prompt) } else { prompt };
        if self.calls.first_step.is_none() {
            self.items.insert(position, PlanItem::Confirm { prompt });
            return;
        }

        // The operator answers once for all called runbooks.
        let known = self.calls.questions.join(" ");
        let asked = self.items.iter_mut().find_map(|item| match item {
            PlanItem::Confirm { prompt } if *prompt == known => Some(prompt),
            _ => None,
        });
        if self.calls.written_questions.insert(written) {
            self.calls.questions.push(prompt);
        }
        let prompt = self.calls.questions.join(" ");
        match asked {
            Some(asked) => *asked = prompt,
            None => self.items.insert(position, PlanItem::Confirm { prompt }),
        }
    }

    /// A question that is asked early must not sound as if its work came first.
    fn with_its_time(&self, prompt: String) -> String {
        let changes =
            |step: &&PlanStep| step.skipped.is_none() && step.changing_hosts().next().is_some();
        let Some(step) = self.earlier_steps().rfind(changes) else {
            return prompt;
        };
        let number = shown_number(self.earlier_steps(), step.number);
        format!("{prompt} This happens later in the run, after step {number} ({}).", step.title)
    }

    /// Whether the question is about its runbook as a whole. One that an author has put after a step
    /// may be about that step's result.
    ///
    /// Shipped runbooks also ask after steps that only prepare their work, such as a trial restore.
    fn is_opening_question(&self, line: Span) -> bool {
        let controls_service = |step: &PlanStep| {
            let mut actions = step.work.iter().flat_map(|work| &work.actions);
            actions.any(|planned| planned.action.service_state().is_some())
        };
        let mut own = self.earlier_steps().filter(|step| self.is_own_step(step));
        if self.is_shipped(line) { !own.any(controls_service) } else { own.next().is_none() }
    }

    /// Whether the step belongs to the current runbook, or to one that it has called.
    fn is_own_step(&self, step: &PlanStep) -> bool {
        step.role.hook.is_none() && step.number >= self.calls.first_step.unwrap_or(0)
    }

    /// The last index for a question, if a caller or a hook has made a lasting change by now.
    fn before_change_by_others(&self) -> Option<usize> {
        let run = self.prepared.request.run;
        let lasts =
            |planned: &PlannedAction| planned.may_change() && !planned.action.is_scratch_work(run);
        let change = self.items.iter().position(|item| match item {
            PlanItem::Step(step) if !self.is_own_step(step) => {
                step.work.iter().flat_map(|work| &work.actions).any(lasts)
            }
            _ => false,
        })?;
        let commits = |item: &PlanItem| {
            matches!(item, PlanItem::Irreversible { .. } | PlanItem::OutageBegins { .. })
        };
        self.items[..change].iter().position(commits).or(Some(change))
    }
}
