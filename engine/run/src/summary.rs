//! A run in one line.

use runbook_model::event::Record;
use runbook_model::history::RunSummary;
use runbook_model::plan::{Plan, PlanItem};

use crate::state::RunState;

/// None if the journal has no plan.
pub fn summarize(records: &[Record]) -> Option<RunSummary> {
    RunState::fold(records).summary(records.first()?.at_ms)
}

impl RunState {
    pub(crate) fn summary(&self, started_ms: i64) -> Option<RunSummary> {
        let plan = self.plan.as_deref()?;
        let of_guards = plan.guards().filter_map(|guard| {
            let name = guard.override_name.clone()?;
            Some((name, guard.overridden.clone()?))
        });
        let is_half_done = self.touched_anything() && !self.is_over();
        Some(RunSummary {
            run: plan.run.clone(),
            runbook: plan.runbook.clone(),
            cluster: plan.cluster.clone(),
            operator: self.operator.clone(),
            started_ms,
            overrides: of_guards.chain(self.later_overrides.clone()).collect(),
            continued_by: self.continued_by.clone(),
            position: self.position(plan),
            is_half_done,
            can_roll_back: is_half_done && self.points_of_no_return == 0,
            end: self.ended.clone(),
            unlocked_by: None,
        })
    }

    fn position(&self, plan: &Plan) -> String {
        if self.rollback.is_some() {
            return "in its rollback".to_owned();
        }
        let mut left = plan.items.iter().skip(self.cursor);
        let next = left.find_map(|item| match item {
            PlanItem::Step(step) if step.skipped.is_none() => Some(step),
            _ => None,
        });
        let Some(step) = next else {
            return "after its last step".to_owned();
        };
        let word = match self.steps.contains_key(&step.number) {
            true => "at",
            false => "before",
        };
        let number = plan.shown_number(step.number);
        let count = plan.shown_count();
        format!("{word} step {number} of {count} ({})", step.title)
    }
}
