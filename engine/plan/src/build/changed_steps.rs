//! Decides `when changed("TITLE")` from the steps that are planned so far.

use runbook_dsl::catalogue::GuardName;
use runbook_dsl::checked::{GuardUse, Step};
use runbook_model::guard::Verdict;
use runbook_model::plan::{Change, PlanItem, PlanStep, PlannedGuard};

use super::PlanBuilder;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, closest_match, quoted, to_place};
use crate::walk;

impl PlanBuilder<'_> {
    /// Gives the guard `changed` its verdict. Any other guard stays as it is.
    pub(super) fn decide_changed(
        &self,
        step: &Step,
        used: &GuardUse,
        planned: PlannedGuard,
    ) -> PlanResult<PlannedGuard> {
        let (GuardName::Changed, Some(written)) = (used.name, used.arguments.get("step")) else {
            return Ok(planned);
        };
        let title = self.eval_text(written)?;
        let earlier: Vec<&PlanStep> = (self.items.iter())
            .filter_map(|item| match item {
                PlanItem::Step(step) => Some(step.as_ref()),
                _ => None,
            })
            .collect();
        // A loop repeats titles. Those that this step has seen in an earlier round don't count.
        let from_last = earlier
            .iter()
            .rev()
            .skip_while(|other| other.title != title);
        let since_own_turn = from_last.take_while(|other| other.place != to_place(step.span));
        let named: Vec<_> = since_own_turn
            .filter(|other| other.title == title)
            .collect();
        // A loop without values, or a runbook with nothing to do, leaves its steps out.
        let above = walk::all_steps(self.prepared.request.checked).into_iter();
        let is_left_out = above
            .take_while(|other| other.span != step.span)
            .any(|other| other.title == *written);
        if named.is_empty() && !is_left_out {
            let why = format!("no earlier step has the title {}", quoted(&title));
            let help = match closest_match(&title, earlier.iter().map(|other| other.title.as_str()))
            {
                Some(near) => format!("did you mean {}?", quoted(&near)),
                None => "write the title of a step above this one, as the plan shows it".to_owned(),
            };
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(written.span));
        }
        let mut actions = named
            .iter()
            .flat_map(|other| &other.work)
            .flat_map(|work| &work.actions);
        let changes =
            actions.any(|action| !matches!(action.change, Change::None { .. } | Change::Reads));
        let observed = format!(
            "that step {}",
            if changes {
                "may change something"
            } else {
                "changes nothing"
            }
        );
        let verdict = if changes == used.negated {
            Verdict::Violated {
                observed,
                help: None,
            }
        } else {
            Verdict::Holds { observed }
        };
        Ok(PlannedGuard { verdict, ..planned })
    }
}
