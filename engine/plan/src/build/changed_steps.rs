//! `when changed("TITLE")`: whether a step runs, and when it's undone.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::GuardName;
use runbook_dsl::checked::{GuardUse, Step};
use runbook_dsl::condition::BuiltInGuard;
use runbook_dsl::expr::Expr;
use runbook_dsl::span::{Node, Span};
use runbook_model::action::{Action, Resource, ServiceState, SystemChange};
use runbook_model::plan::{Change, PlanItem, PlanStep, PlannedAction};

use super::PlanBuilder;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, closest_match, quoted, to_place};
use crate::walk;

impl PlanBuilder<'_> {
    /// The result of each `changed` after a step's `when`, by the span of its title.
    pub(super) fn decide_changed(&self, step: &Step) -> PlanResult<BTreeMap<Span, bool>> {
        let guards = step.when.iter().flat_map(GuardUse::built_ins);
        guards
            .filter_map(title_of)
            .map(|title| Ok((title.span, !self.changed_steps(step, title)?.is_empty())))
            .collect()
    }

    /// The step that a rollback has to undo before this one, so that the readers of a change see the
    /// old state again.
    pub(super) fn cause_of(&self, step: &Step, planned: &PlanStep) -> PlanResult<Option<usize>> {
        let mut causes = Vec::new();
        let reacting =
            step.when.iter().filter(|used| !matches!(used.as_built_in(), Some((_, true))));
        for title in reacting.flat_map(GuardUse::built_ins).filter_map(title_of) {
            causes.extend(self.changed_steps(step, title)?);
        }
        causes.retain(|cause| actions(cause).any(|action| !action.undo.is_empty()));
        let Some(first) = causes.iter().map(|cause| cause.number).min() else {
            return Ok(None);
        };
        // Two changes of the same file have to be undone in reverse order.
        let paths = |step: &PlanStep| -> Vec<_> {
            let of_host = step.work.iter().flat_map(|work| {
                let undo = work.actions.iter().flat_map(|action| &action.undo);
                undo.filter_map(restored_item).map(|item| (work.host.clone(), item.to_owned()))
            });
            of_host.collect()
        };
        let own = paths(planned);
        let mut between = self.earlier_steps().rev().take_while(|other| other.number >= first);
        let collides = between.any(|other| paths(other).iter().any(|path| own.contains(path)));
        let has_undo = actions(planned).any(|action| !action.undo.is_empty());
        Ok((has_undo && !collides && !self.is_beside_work).then_some(first))
    }

    pub(super) fn earlier_steps(&self) -> impl DoubleEndedIterator<Item = &PlanStep> {
        self.items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step.as_ref()),
            _ => None,
        })
    }

    /// Those of the steps that a guard names that may change something.
    fn changed_steps(&self, step: &Step, written: &Node<Expr>) -> PlanResult<Vec<&PlanStep>> {
        let title = self.eval_text(written)?;
        // A loop repeats titles. Those that this step has seen in an earlier round don't count.
        let from_last = self.earlier_steps().rev().skip_while(|other| other.title != title);
        let since_own_turn = from_last.take_while(|other| other.place != to_place(step.span));
        let mut named: Vec<_> = since_own_turn.filter(|other| other.title == title).collect();
        // A loop without values, or a runbook with nothing to do, leaves its steps out.
        let is_left_out = || {
            let all = walk::all_steps(self.prepared.request.checked).into_iter();
            let mut above = all.take_while(|other| other.span != step.span);
            above.any(|other| other.title == *written)
        };
        if named.is_empty() && !is_left_out() {
            let why = format!("no earlier step has the title {}", quoted(&title));
            let help =
                match closest_match(&title, self.earlier_steps().map(|other| other.title.as_str()))
                {
                    Some(near) => format!("did you mean {}?", quoted(&near)),
                    None => {
                        "write the title of a step above this one, as the plan shows it".to_owned()
                    }
                };
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(written.span));
        }
        named.retain(|other| {
            actions(other)
                .any(|action| !matches!(action.change, Change::None { .. } | Change::Reads))
        });
        Ok(named)
    }
}

/// The argument of `changed`. None for any other guard.
fn title_of(guard: &BuiltInGuard) -> Option<&Node<Expr>> {
    if guard.name != GuardName::Changed {
        return None;
    }
    guard.arguments.get("step")
}

fn actions(step: &PlanStep) -> impl Iterator<Item = &PlannedAction> {
    step.work.iter().flat_map(|work| &work.actions)
}

/// The file, setting, package or service whose earlier state an undo brings back. A restart has none.
fn restored_item(undo: &Action) -> Option<&str> {
    undo.resources().find_map(|resource| match resource {
        Resource::Service {
            state: ServiceState::Restarted | ServiceState::Reloaded,
            at_boot: None,
            ..
        } => None,
        Resource::File { path: name, .. }
        | Resource::DataDir { path: name, .. }
        | Resource::Service { name, .. }
        | Resource::System(
            SystemChange::Sysctl { name, .. } | SystemChange::Package { name, .. },
        ) => Some(name),
        Resource::System(_)
        | Resource::Scratch { .. }
        | Resource::LocalFile { .. }
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => None,
    })
}
