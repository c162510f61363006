//! Shows the steps that a plan has folded in the same way during and after its run.

use runbook_model::event::StepEnd;
use runbook_model::plan::{Plan, PlanStep};

use super::tracker::Tracker;
use crate::plan::{Shown, fold_idle, shown_numbers};

/// The series of steps that have nothing to change, according to the plan.
pub(super) fn idle_series(plan: &Plan) -> Vec<Vec<usize>> {
    let items = fold_idle(plan, plan.items.iter().map(Shown::Item).collect(), |_| true);
    let series = items.into_iter().filter_map(|shown| match shown {
        Shown::Idle(steps) => Some(steps),
        Shown::Item(_) | Shown::Repeat { .. } => None,
    });
    series.collect()
}

impl Tracker {
    /// The plan's items, without the steps that had nothing to change, as planned.
    pub(crate) fn folded_items<'p>(&self, plan: &'p Plan) -> Vec<Shown<'p>> {
        let items = plan.items.iter().map(Shown::Item).collect();
        let has_stayed_idle = |step: &PlanStep| {
            !self.steps.contains_key(&step.number) || self.has_ended_unchanged(step.number)
        };
        fold_idle(plan, items, has_stayed_idle)
    }

    fn has_ended_unchanged(&self, step: usize) -> bool {
        let end = self.steps.get(&step).and_then(|view| view.end);
        matches!(end, Some(StepEnd::Unchanged | StepEnd::Skipped))
    }

    /// Whether the plan gives this step no line of its own.
    pub(super) fn is_folded(&self, step: usize) -> bool {
        !self.is_verbose && self.idle_series.iter().any(|steps| steps.contains(&step))
    }

    /// Whether the end of this step gets a line of its own.
    pub fn shows_end(&self, step: usize, end: StepEnd) -> bool {
        match end {
            StepEnd::Skipped => false,
            StepEnd::Unchanged => !self.is_folded(step),
            _ => true,
        }
    }

    /// The numbers of the folded steps whose line is due when this step has ended: after the last of
    /// a series, or before one that does something after all.
    pub(super) fn finished_fold(&self, step: usize) -> Option<String> {
        if !self.is_folded(step) {
            return None;
        }
        let series = self.idle_series.iter().find(|all| all.contains(&step))?;
        let end = if !self.has_ended_unchanged(step) {
            series.iter().position(|other| *other == step)?
        } else if series.last() == Some(&step) {
            series.len()
        } else {
            return None;
        };
        let mut parts = series[..end].rsplit(|other| !self.has_ended_unchanged(*other));
        let steps = parts.next().filter(|steps| !steps.is_empty())?;
        Some(shown_numbers(self.plan.as_ref()?, steps))
    }
}
