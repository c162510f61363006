//! Clients can't trust a CA before it exists. So `--yes` can't answer whether they trust one that the
//! same command has created, and the run pauses at that question.

use crate::action::{Action, Rotation};
use crate::plan::{Plan, PlanItem, PlannedAction};

impl Plan {
    /// The index of the first question after the step that creates a CA to rotate to.
    pub fn question_after_new_ca(&self) -> Option<usize> {
        let creates_ca = |planned: &PlannedAction| {
            planned.may_change()
                && matches!(planned.action, Action::RotateCa { to: Rotation::Add, from: None, .. })
        };
        let created = self.items.iter().position(|item| {
            matches!(item, PlanItem::Step(step)
                if step.work.iter().flat_map(|work| &work.actions).any(creates_ca))
        })?;
        let mut later = self.items.iter().enumerate().skip(created);
        let (index, _) = later.find(|(_, item)| matches!(item, PlanItem::Confirm { .. }))?;
        Some(index)
    }
}
