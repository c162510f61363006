//! Steps with their actions and diffs, and the items between them.

use runbook_model::action::Resource;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, ShownNumbers};
use runbook_model::units::duration;
use serde::Serialize;

use super::Tone;
use crate::plan::{
    ActionLine, Detail, Shown, action_lines, change_sign, describe_idle, describe_order,
    fold_repeats, leave_out_idle, shown_numbers, without_known_script, without_made_up_id,
    without_repeated_script,
};
use crate::run::{StepStatus, Tracker, host_results};

#[derive(Clone, Debug, Serialize)]
#[serde(tag = "entry", rename_all = "lowercase")]
pub enum ReviewEntry {
    Step(Box<StepRow>),
    /// An outage, a confirmation, a point of no return or an `ensure` between steps.
    Mark {
        tone: Tone,
        /// `Outage begins`.
        title: String,
        text: String,
    },
}

#[derive(Clone, Debug, Serialize)]
pub struct StepRow {
    /// None if it is skipped.
    pub number: Option<usize>,
    pub title: String,
    /// Hosts and strategy.
    pub order: String,
    /// Why the plan skips it.
    pub skipped: Option<String>,
    /// Guards checked before each change.
    pub requires: Vec<String>,
    /// Actions; the same action on several hosts is one line.
    pub lines: Vec<ActionRow>,
    /// Guards that must hold after it.
    pub ensures: Vec<String>,
    pub ended: Option<StepResult>,
}

#[derive(Clone, Debug, Serialize)]
pub struct StepResult {
    pub tone: Tone,
    /// `done`, `FAILED`, `not run`...
    pub word: String,
    /// From its start to its end, with its checks.
    pub took: Option<String>,
    pub hosts: String,
}

/// An action on one or more hosts.
#[derive(Clone, Debug, Serialize)]
pub struct ActionRow {
    pub sign: &'static str,
    pub tone: Tone,
    /// What is done; `{host}` is the host's name.
    pub what: String,
    pub effect: String,
    /// The program of a `shell`, if `what` doesn't show all of it.
    pub program: Option<String>,
    /// The undo that the runbook's author wrote.
    pub undo: Option<String>,
    /// Its hosts if they aren't all of the step's, and whether it lacks an undo. May be empty.
    pub note: String,
    /// Whether the diff is a list of keys.
    pub lists_keys: bool,
    /// One diff if it's the same on all hosts.
    pub diffs: Vec<DiffRow>,
}

#[derive(Clone, Debug, Serialize)]
pub struct DiffRow {
    /// None if it's the same on all hosts.
    pub host: Option<String>,
    /// `+3 -1`.
    pub size: String,
    pub text: String,
}

/// `tracker` is None for a plan.
pub(super) fn entries(plan: &Plan, detail: Detail, tracker: Option<&Tracker>) -> Vec<ReviewEntry> {
    let mark = |tone, title: &str, text: &str| ReviewEntry::Mark {
        tone,
        title: title.to_owned(),
        text: text.to_owned(),
    };
    let heading = plan.failure_steps.first().map(|_| mark(Tone::Warn, "Only after a failure", ""));
    let numbers = plan.shown_numbers();
    let entry = |step: &PlanStep| {
        Some(ReviewEntry::Step(Box::new(step_row(plan, &numbers, step, detail, tracker)?)))
    };
    let failure_steps = plan.failure_steps.iter().filter_map(entry);
    // Each round of a run has a result of its own.
    let mut items = match tracker {
        Some(_) if detail.verbose => plan.items.iter().map(Shown::Item).collect(),
        Some(tracker) => tracker.folded_items(plan),
        None => fold_repeats(plan, detail),
    };
    let left_out = match tracker {
        Some(_) => None,
        None => leave_out_idle(plan, &mut items),
    };
    items
        .into_iter()
        .filter_map(|shown| {
            let item = match shown {
                Shown::Item(item) => item,
                Shown::Repeat { numbers, text } => {
                    return Some(mark(Tone::Plain, &format!("Repeated as {numbers}"), &text));
                }
                Shown::Idle(steps) => {
                    let noun = if steps.len() == 1 { "Step" } else { "Steps" };
                    let title = format!("{noun} {}", shown_numbers(plan, &steps));
                    return Some(mark(Tone::Plain, &title, &describe_idle(plan, &steps)));
                }
            };
            Some(match item {
                PlanItem::Step(step) => entry(step)?,
                PlanItem::OutageBegins { reason } => mark(Tone::Warn, "Outage begins", reason),
                PlanItem::OutageEnds => mark(Tone::Warn, "Outage ends", ""),
                PlanItem::Confirm { prompt } => mark(Tone::Warn, "Confirmation", prompt),
                PlanItem::Irreversible { prompt } => mark(Tone::Bad, "Point of no return", prompt),
                PlanItem::Ensure(guard) if !detail.shows_guard(guard) => return None,
                PlanItem::Ensure(guard) => {
                    mark(Tone::Plain, "Must hold", &with_time_limit(&guard.text, guard.within_ms))
                }
            })
        })
        .chain(left_out.map(|steps| mark(Tone::Plain, "Not shown", &steps)))
        .chain(heading)
        .chain(failure_steps)
        .collect()
}

fn with_time_limit(text: &str, limit_ms: Option<u64>) -> String {
    match limit_ms {
        Some(ms) => format!("{text} within {}", duration(ms)),
        None => text.to_owned(),
    }
}

/// A step as every format shows it. None if it is left out.
pub(crate) fn step_row(
    plan: &Plan,
    numbers: &ShownNumbers,
    step: &PlanStep,
    detail: Detail,
    tracker: Option<&Tracker>,
) -> Option<StepRow> {
    detail.shows_step(step).then(|| StepRow {
        number: step.skipped.is_none().then(|| numbers.get(step.number)),
        title: step.title.clone(),
        order: describe_order(plan, step, detail),
        skipped: step.skipped.as_ref().map(ToString::to_string),
        requires: step
            .requires
            .iter()
            .filter(|g| detail.shows_guard(g))
            .map(|g| g.text.clone())
            .collect(),
        lines: action_rows(plan, step, detail),
        ensures: step
            .ensures
            .iter()
            .filter(|g| detail.shows_guard(g))
            .map(|g| with_time_limit(&g.text, g.within_ms))
            .collect(),
        ended: tracker.filter(|_| step.skipped.is_none()).map(|tracker| step_result(step, tracker)),
    })
}

fn step_result(step: &PlanStep, tracker: &Tracker) -> StepResult {
    let status = StepStatus::new(step, tracker);
    let view = tracker.steps.get(&step.number);
    let ended = view.filter(|view| view.end.is_some());
    let hosts = view.map(|view| host_results(view, tracker.is_read_only(step.number)));
    StepResult {
        tone: status.tone(),
        word: status.as_str().to_owned(),
        took: ended.map(|view| duration(view.took_ms)),
        hosts: hosts.unwrap_or_default(),
    }
}

pub(super) const fn change_tone(change: &Change) -> Tone {
    match change {
        Change::None { .. } | Change::Reads => Tone::Plain,
        Change::Changes { .. } => Tone::Warn,
        Change::Unknown { .. } | Change::Opaque => Tone::Bad,
    }
}

fn action_rows(plan: &Plan, step: &PlanStep, detail: Detail) -> Vec<ActionRow> {
    let lines = action_lines(plan, step, detail);
    let row = |(at, line): (usize, &ActionLine<'_>)| {
        let mut row = action_row(plan, step, line);
        if !detail.verbose {
            let action = &line.action.action;
            row.program = row
                .program
                .map(|text| without_known_script(plan, step, action, text))
                .map(|text| without_repeated_script(&lines[..at], action, text));
        }
        row
    };
    lines.iter().enumerate().map(row).collect()
}

fn action_row(plan: &Plan, step: &PlanStep, line: &ActionLine<'_>) -> ActionRow {
    let action = &line.action.action;
    ActionRow {
        sign: change_sign(&line.action.change),
        tone: change_tone(&line.action.change),
        what: line.what.clone(),
        effect: line.effect.clone(),
        program: line.program.clone(),
        undo: line.undo.clone(),
        note: line.note(plan, step),
        lists_keys: action.resources().any(|one| matches!(one, Resource::Keys { .. })),
        diffs: diff_rows(plan, &line.diffs),
    }
}

/// One diff if it's the same on all hosts, else one per host.
fn diff_rows(plan: &Plan, diffs: &[(&HostName, &str)]) -> Vec<DiffRow> {
    let all_equal = diffs.windows(2).all(|pair| pair[0].1 == pair[1].1);
    let shown = if all_equal { diffs.len().min(1) } else { diffs.len() };
    diffs[..shown]
        .iter()
        .map(|(host, text)| DiffRow {
            host: (!all_equal || diffs.len() == 1).then(|| host.to_string()),
            size: diff_size(text),
            text: without_made_up_id(plan, text),
        })
        .collect()
}

/// `+3 -1`: added and removed lines.
pub(crate) fn diff_size(diff: &str) -> String {
    let count = |sign: char, head: &str| {
        let lines = diff.lines();
        lines.filter(|l| l.starts_with(sign) && !l.starts_with(head)).count()
    };
    format!("+{} -{}", count('+', "+++ "), count('-', "--- "))
}
