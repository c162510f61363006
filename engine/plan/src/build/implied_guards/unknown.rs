//! Refuses a run before its first change if it depends on a guard that stays unknown.
//!
//! The plan fixes a guard's arguments, and the run doesn't read them again. So if one is unknown,
//! such as a checksum from a host that is off, the guard can never hold, with or without `not`.

use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_model::plan::{Change, PlanItem, PlanStep, PlannedGuard};

/// The refusal for an unknown `when`. The plan decides what runs, so the run can't make up for it.
pub(super) fn undecided_refusal(when: PlannedGuard) -> PlannedGuard {
    if !when.verdict.is_checked_later() {
        return when;
    }
    let why = "only a run can test this, and the plan has to decide a `when`";
    refusal(&when, why, "write `require` or `ensure` instead of `when`")
}

/// The refusal for the first guard that would stop the run, because the plan lacks one of its values.
pub(super) fn missing_value_refusal(
    requires: &[PlannedGuard],
    items: &[PlanItem],
) -> Option<PlannedGuard> {
    let later = items.iter().flat_map(|item| match item {
        PlanItem::Step(step) => checked_guards(step),
        PlanItem::Ensure(guard) => vec![&**guard],
        PlanItem::OutageBegins { .. }
        | PlanItem::OutageEnds
        | PlanItem::Confirm { .. }
        | PlanItem::Irreversible { .. } => Vec::new(),
    });
    let mut binding = requires.iter().chain(later).filter(|guard| guard.is_binding());
    binding.find_map(|guard| {
        let help = "the plan reads this value, and the run doesn't read it again. Make it readable, and start again";
        Some(refusal(guard, guard.missing_value()?, help))
    })
}

/// The guards of a step that can stop the run.
fn checked_guards(step: &PlanStep) -> Vec<&PlannedGuard> {
    if step.skipped.is_some() || step.role.may_fail {
        return Vec::new();
    }
    // If no host has anything to do, the run goes straight to the step's `ensure`.
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    let has_work = actions.any(|planned| !matches!(planned.change, Change::None { .. }));
    if has_work || step.work.is_empty() {
        step.requires.iter().chain(&step.ensures).collect()
    } else {
        step.ensures.iter().collect()
    }
}

fn refusal(guard: &PlannedGuard, why: &str, help: &str) -> PlannedGuard {
    PlannedGuard {
        verdict: PlannedVerdict::observed(Verdict::Unknown {
            why: why.to_owned(),
            help: Some(help.to_owned()),
        }),
        within_ms: None,
        ..guard.clone()
    }
}
