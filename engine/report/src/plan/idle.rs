//! Steps that find nothing to change. A plan leaves them out, and in the progress and the report, each
//! series of them shares a line. They keep their numbers, because a run may find work in them after all.

use std::collections::BTreeSet;

use runbook_model::plan::{Change, Plan, PlanItem, PlanStep};

use super::{Detail, Shown};
use crate::impact::and_list;

pub(crate) const NOTHING_TO_CHANGE: &str = "nothing to change";

/// Whether the plan has nothing to show for a step that runs.
pub(crate) fn is_idle(plan: &Plan, step: &PlanStep) -> bool {
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    let mut guards = step.requires.iter().chain(&step.ensures);
    step.skipped.is_none()
        && actions.all(|planned| {
            matches!(planned.change, Change::None { .. })
                && !Detail::BRIEF.shows_action(plan, planned)
        })
        && !guards.any(|guard| Detail::BRIEF.shows_guard(guard))
}

/// Replaces each series of idle steps with one item. A run passes `has_stayed_idle`.
pub(crate) fn fold_idle<'p>(
    plan: &Plan,
    items: Vec<Shown<'p>>,
    has_stayed_idle: impl Fn(&PlanStep) -> bool,
) -> Vec<Shown<'p>> {
    let mut folded = Vec::new();
    for shown in items {
        match shown {
            Shown::Item(PlanItem::Step(step)) if !Detail::BRIEF.shows_step(step) => {}
            Shown::Item(PlanItem::Ensure(guard)) if !Detail::BRIEF.shows_guard(guard) => {}
            Shown::Item(PlanItem::Step(step)) if is_idle(plan, step) && has_stayed_idle(step) => {
                match folded.last_mut() {
                    Some(Shown::Idle(steps)) => steps.push(step.number),
                    _ => folded.push(Shown::Idle(vec![step.number])),
                }
            }
            Shown::Item(_) | Shown::Repeat { .. } | Shown::Idle(_) => folded.push(shown),
        }
    }
    folded
}

/// Removes the idle steps, and returns a note that explains the gaps in the numbers. If there are no
/// other steps, they stay, because they show why there is nothing to do.
pub(crate) fn leave_out_idle(plan: &Plan, items: &mut Vec<Shown<'_>>) -> Option<String> {
    let is_step = |shown: &Shown<'_>| matches!(shown, Shown::Item(PlanItem::Step(_)));
    if !items.iter().any(is_step) {
        return None;
    }

    let mut numbers = Vec::new();
    let mut count = 0;
    items.retain(|shown| {
        let Shown::Idle(steps) = shown else {
            return true;
        };
        numbers.push(shown_numbers(plan, steps));
        count += steps.len();
        false
    });
    let numbers = and_list(&numbers);
    match count {
        0 => None,
        1 => Some(format!("step {numbers}, which changes nothing")),
        _ => Some(format!("steps {numbers}, which change nothing")),
    }
}

/// `nothing to change in "Stop etcd" (stopped)`: which steps are idle, and what they have found.
pub(crate) fn describe_idle(plan: &Plan, steps: &[usize]) -> String {
    let idle = plan.steps().filter(|step| steps.contains(&step.number));
    let names: Vec<_> = idle.map(title_with_reason).collect();
    format!("{NOTHING_TO_CHANGE} in {}", names.join(", "))
}

/// Several different reasons would be as long as the step itself, which `-v` shows.
fn title_with_reason(step: &PlanStep) -> String {
    let mut reasons = BTreeSet::new();
    for planned in step.work.iter().flat_map(|work| &work.actions) {
        if let Change::None { found } = &planned.change {
            reasons.insert(found);
        }
    }

    match reasons.first() {
        Some(only) if reasons.len() == 1 && !only.is_empty() => {
            format!("\"{}\" ({only})", step.title)
        }
        _ => format!("\"{}\"", step.title),
    }
}

/// `4`, or `4-7`.
pub(crate) fn shown_numbers(plan: &Plan, steps: &[usize]) -> String {
    match steps {
        [] => String::new(),
        [only] => plan.shown_number(*only).to_string(),
        [first, .., last] => format!("{}-{}", plan.shown_number(*first), plan.shown_number(*last)),
    }
}
