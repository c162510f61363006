//! A runbook requires at its top that the hosts' programs can restore its snapshot. If the run
//! installs those programs, that can only be checked afterwards.

use runbook_model::action::Action;
use runbook_model::guard::Guard;
use runbook_model::plan::{PlanItem, PlanStep, PlannedGuard};

use super::PlanBuilder;

impl PlanBuilder<'_> {
    /// Moves the guards that need a missing program to the first step that restores, if they will hold by then.
    pub(super) fn defer_program_guards(&mut self, requires: &mut Vec<PlannedGuard>) {
        let has = |step: &PlanStep, fits: fn(&Action) -> bool| {
            let mut actions = step.work.iter().flat_map(|work| &work.actions);
            actions.any(|planned| fits(&planned.action))
        };
        let steps = self.items.iter_mut().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step),
            _ => None,
        });
        let mut later = steps.skip_while(|step| !has(step, installs)).skip(1);
        let Some(step) = later.find(|step| has(step, |a| matches!(a, Action::TrialRestore { .. })))
        else {
            return;
        };
        step.requires.extend(requires.extract_if(.., |planned| {
            let is_open = is_about_programs(planned) && !planned.verdict.holds();
            if is_open {
                planned.verdict = planned.verdict_on(&self.prediction.view).predicted();
            }
            is_open && planned.verdict.holds()
        }));
    }
}

pub(super) fn is_about_programs(planned: &PlannedGuard) -> bool {
    planned.demands(|guard| matches!(guard, Guard::SnapshotFits { .. }))
}

const fn installs(action: &Action) -> bool {
    matches!(
        action,
        Action::InstallArchive { .. } | Action::InstallPackages { .. } | Action::CopyBinary { .. }
    )
}
