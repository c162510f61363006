//! Clients need time during a rotation of the CA. They can't trust a CA before it exists, and can't
//! have a certificate from it before it issues them. So `--yes` doesn't answer the first question
//! after either step, and the run pauses there. A runbook that lacks such a question gets one.

use crate::action::{Action, Rotation};
use crate::plan::{Plan, PlanItem};

impl PlanItem {
    fn rotates_ca(&self, wanted: Rotation) -> bool {
        let Self::Step(step) = self else {
            return false;
        };
        let mut actions = step.work.iter().flat_map(|work| &work.actions);
        actions.any(|planned| {
            planned.may_change()
                && matches!(planned.action, Action::RotateCa { to, .. } if to == wanted)
        })
    }

    const fn is_question(&self) -> bool {
        matches!(self, Self::Confirm { .. })
    }
}

impl Plan {
    /// The indexes of the questions at which the run pauses, each with the step that it follows.
    pub fn questions_about_ca(&self) -> impl Iterator<Item = (usize, Rotation)> {
        [Rotation::Add, Rotation::Switch].into_iter().filter_map(|rotation| {
            let step = self.items.iter().position(|item| item.rotates_ca(rotation))?;
            let offset = self.items[step..].iter().position(PlanItem::is_question)?;
            Some((step + offset, rotation))
        })
    }

    /// Adds a question before each step that would otherwise leave clients no time.
    pub fn ask_about_ca(&mut self) {
        for (earlier, later, prompt) in [
            (Rotation::Add, Rotation::Switch, "Do all other clients trust the new CA?"),
            (Rotation::Switch, Rotation::Drop, "Do all clients have certificates of the new CA?"),
        ] {
            let position = |wanted| self.items.iter().position(|item| item.rotates_ca(wanted));
            if let (Some(from), Some(to)) = (position(earlier), position(later))
                && from < to
                && !self.items[from..to].iter().any(PlanItem::is_question)
            {
                self.items.insert(to, PlanItem::Confirm { prompt: prompt.to_owned() });
            }
        }
    }
}
