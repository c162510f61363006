//! What the plan can say about conditions that read values later in the run.

use runbook_model::action::{Action, Resource};
use runbook_model::condition::Reading;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::{PlanItem, PlanStep, PlannedAction, PlannedGuard};

use super::PlanBuilder;

impl PlanBuilder<'_> {
    /// Whether a value that the guard reads may be another one by now. The plan doesn't predict
    /// values, so it only relies on those that nothing before has a way of changing.
    pub(super) fn may_change_values(&self, guard: &Guard) -> bool {
        if guard.readings().next().is_none() {
            return false;
        }
        let reads_hosts = guard.readings().any(|reading| !matches!(reading, Reading::Key(_)));
        let may_write = |planned: &PlannedAction| {
            let writes_keys = planned.action.resources().any(|resource| {
                matches!(resource, Resource::Keys { .. } | Resource::DataDir { .. })
            });
            // Even a shell command that changes nothing may wait until someone else has.
            matches!(planned.action, Action::Shell { .. })
                || (planned.may_change() && (reads_hosts || writes_keys))
        };
        let waits = |planned: &PlannedGuard| {
            let is_own = matches!(planned.guard, Guard::Condition { .. } | Guard::Succeeds { .. });
            planned.within_ms.is_some() && (is_own || reads_hosts)
        };
        self.items.iter().any(|item| match item {
            PlanItem::Step(step) => {
                let mut actions = step.work.iter().flat_map(|work| &work.actions);
                actions.any(may_write) || step.ensures.iter().any(waits)
            }
            PlanItem::Ensure(planned) => waits(planned),
            // The operator may have been asked to change it.
            PlanItem::Confirm { .. } => true,
            PlanItem::OutageBegins { .. }
            | PlanItem::OutageEnds
            | PlanItem::Irreversible { .. } => false,
        })
    }

    /// Warns about a step's conditions that are violated now for any of its hosts, but that may hold
    /// when it is that host's turn.
    pub(super) fn warn_about_values(&mut self, step: &PlanStep) {
        for planned in &step.requires {
            let is_open = !matches!(*planned.verdict, Verdict::Violated { .. })
                && planned.is_binding()
                && planned.guard.readings().next().is_some()
                && !planned.guard.runs_programs();
            if !is_open {
                continue;
            }
            let mut for_all = planned.clone();
            for_all.guard.edit_next_hosts(|next, all| *next = all);
            // Only the values count here: the built-in guards have been predicted.
            let verdict = for_all.evaluate_by(self.observed, &|_| Verdict::unknown(""));
            if let Verdict::Violated { observed, .. } = verdict {
                let text = &planned.text;
                let title = &step.title;
                self.warn(format!(
                    "`{text}` doesn't hold now, and stops the run at `{title}` unless that changes: {observed}"
                ));
            }
        }
    }
}
