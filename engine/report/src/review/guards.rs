//! Guards as table rows.

use runbook_model::guard::{CHECKED_LATER, Verdict};
use runbook_model::plan::{Plan, PlanItem, PlannedGuard};
use runbook_model::units::duration;
use serde::Serialize;

use super::Tone;
use crate::plan::without_made_up_id;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GuardCheckRow {
    /// `before the start`, `before step 4`, `after step 7`, `at the end`.
    pub when: String,
    /// As written, with its arguments.
    pub text: String,
    pub tone: Tone,
    /// `holds`, `REFUSES`, `expected to hold`...
    pub word: String,
    /// Whether the values are predicted, not observed.
    pub predicted: bool,
    /// Observed or predicted values, or why it's unknown. Empty if only the run can check it.
    pub observed: String,
    /// Time limit, reason of an override, help.
    pub notes: Vec<String>,
}

/// A guard and when it's checked.
#[derive(Clone, Copy)]
pub(super) struct PlacedGuard<'a> {
    /// None for a guard outside steps.
    pub(super) step: Option<usize>,
    /// The shown number of its step, or else of the last step before it, or 0.
    last_step: usize,
    /// Whether it's a `require`, which is checked before the step. An `ensure` is checked after it.
    is_require: bool,
    pub(super) guard: &'a PlannedGuard,
}

impl PlacedGuard<'_> {
    /// Whether it's checked before anything starts.
    pub(super) fn is_at_start(&self) -> bool {
        self.step.is_none() && self.is_require
    }

    pub(super) fn when(&self) -> String {
        match (self.step, self.is_require) {
            (None, true) => "before the start".to_owned(),
            (Some(_), true) => format!("before step {}", self.last_step),
            (_, false) => format!("after step {}", self.last_step),
        }
    }
}

/// All guards of the plan, in order.
pub(super) fn placed_guards(plan: &Plan) -> Vec<PlacedGuard<'_>> {
    let at = |step, last_step, is_require| {
        move |guard| PlacedGuard { step, last_step, is_require, guard }
    };
    let mut out: Vec<_> = plan.requires.iter().map(at(None, 0, true)).collect();
    let mut last = 0;
    for item in &plan.items {
        match item {
            PlanItem::Step(step) if step.skipped.is_none() => {
                last = plan.shown_number(step.number);
                let number = Some(step.number);
                out.extend(step.requires.iter().map(at(number, last, true)));
                out.extend(step.ensures.iter().map(at(number, last, false)));
            }
            PlanItem::Ensure(guard) => out.push(at(None, last, false)(guard)),
            _ => {}
        }
    }
    out
}

/// The guards with the verdicts that the plan expects.
pub(super) fn planned_guards(plan: &Plan) -> Vec<GuardCheckRow> {
    let mut rows: Vec<_> = placed_guards(plan).iter().map(planned_row).collect();
    for row in &mut rows {
        row.text = without_made_up_id(plan, &row.text);
    }
    rows
}

fn planned_row(placed: &PlacedGuard<'_>) -> GuardCheckRow {
    let guard = placed.guard;
    let prediction = guard.verdict.prediction();
    let observed = match prediction {
        Some(predicted) => predicted,
        // The word says so.
        None if guard.verdict.is_checked_later() => "",
        None => guard.verdict.headline(),
    };
    let at_start = placed.is_at_start();
    let (tone, word) = if at_start { verdict_now(guard) } else { expected_verdict(guard) };
    GuardCheckRow {
        when: placed.when(),
        text: guard.text.clone(),
        tone,
        word: word.to_owned(),
        predicted: prediction.is_some(),
        observed: observed.to_owned(),
        notes: notes(guard, at_start),
    }
}

/// The verdict of a guard that is checked before anything starts.
fn verdict_now(guard: &PlannedGuard) -> (Tone, &'static str) {
    match &*guard.verdict {
        Verdict::Holds { .. } => (Tone::Good, "holds"),
        _ if guard.overridden.is_some() => (Tone::Warn, "OVERRIDDEN"),
        Verdict::Violated { .. } if guard.warn_only => (Tone::Warn, "warns"),
        Verdict::Unknown { .. } if guard.warn_only => (Tone::Warn, "unknown, only warns"),
        Verdict::Violated { .. } => (Tone::Bad, "REFUSES"),
        Verdict::Unknown { .. } => (Tone::Bad, "UNKNOWN, refuses"),
    }
}

/// The expected verdict of a guard that is checked during the run.
fn expected_verdict(guard: &PlannedGuard) -> (Tone, &'static str) {
    match &*guard.verdict {
        Verdict::Holds { .. } if guard.verdict.prediction().is_some() => {
            (Tone::Plain, "expected to hold")
        }
        Verdict::Holds { .. } => (Tone::Good, "holds now"),
        Verdict::Unknown { .. } => (Tone::Plain, CHECKED_LATER),
        Verdict::Violated { .. } if guard.overridden.is_some() => (Tone::Warn, "OVERRIDDEN"),
        Verdict::Violated { .. } if guard.warn_only => (Tone::Warn, "would warn"),
        Verdict::Violated { .. } => (Tone::Bad, "would STOP the run there"),
    }
}

fn notes(guard: &PlannedGuard, at_start: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(ms) = guard.within_ms {
        notes.push(format!("must hold within {}", duration(ms)));
    }
    if let Some(reason) = &guard.overridden {
        notes.push(format!("because: {reason}"));
    } else if at_start && guard.warn_only && !guard.verdict.holds() {
        // For guards that refuse, the help is at the top of the page.
        notes.extend(help(guard));
    }
    notes
}

/// Help for a guard that refuses.
pub(super) fn help(guard: &PlannedGuard) -> Vec<String> {
    let texts = [guard.otherwise_for(&guard.verdict), guard.verdict.help()];
    let mut out: Vec<String> = texts.into_iter().flatten().map(str::to_owned).collect();
    if let Some(name) = &guard.override_name {
        out.push(format!("to continue anyway: --override {name} --reason TEXT"));
    }
    out
}
