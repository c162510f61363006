//! The last line of `--format jsonl`, which tells a calling program how the command has ended.
//!
//! A process has one such line, whichever part of it fails, so the line is collected in a static.

use std::sync::Mutex;

use runbook_model::advice::{NextSteps, Suggestion, Task};
use runbook_model::event::RunEnd;
use runbook_model::guard::Verdict;
use runbook_model::plan::Plan;
use runbook_operations::context::threads::lock;
use runbook_report::run::{Tracker, next_commands};
use runbook_text::url::mask_passwords;
use serde_json::{Value as Json, json};

use super::output::print;

/// None unless the command prints JSON lines.
static LINE: Mutex<Option<ExitLine>> = Mutex::new(None);

#[derive(Default)]
struct ExitLine {
    /// The event `run-ended`. Callers read it from the last line, so that line is held back.
    held: Option<Json>,
    run: Option<String>,
    has_changed: bool,
    refused_by: Vec<Json>,
    error: Option<String>,
    steps: NextSteps,
    later_runs: Vec<Suggestion>,
}

fn update(change: impl FnOnce(&mut ExitLine)) {
    if let Some(line) = lock(&LINE).as_mut() {
        change(line);
    }
}

/// From now on, the process ends with the line.
pub fn enable() {
    *lock(&LINE) = Some(ExitLine::default());
}

/// Prints an event's line. The command goes on even if no one reads its events.
pub(super) fn print_event(line: Json, is_end_of_run: bool) {
    update(|exit| {
        if let Some(earlier) = exit.held.take() {
            let _ = print(&format!("{earlier}\n"));
        }
        if is_end_of_run {
            exit.held = Some(line);
        } else {
            let _ = print(&format!("{line}\n"));
        }
    });
}

/// For every run, also that of one cluster in a fleet.
pub(super) fn note_outcome(tracker: &Tracker) {
    let has_changed = match tracker.end {
        Some(RunEnd::Done { changed }) => changed,
        // Work that has failed, or whose outcome is unknown, may have changed something.
        _ => tracker.steps.values().any(|step| !step.hosts.is_empty()),
    };
    if has_changed {
        note_change();
    }
    if !matches!(tracker.end, None | Some(RunEnd::Done { .. }))
        && let Some(guard) = &tracker.failed_guard
    {
        update(|exit| exit.refused_by.push(refusal(&guard.text, &guard.verdict)));
    }
}

pub fn note_change() {
    update(|exit| exit.has_changed = true);
}

/// For the command's own run.
pub(super) fn note_run(tracker: &Tracker, flags: &str) {
    let (Some(plan), Some(end)) = (&tracker.plan, &tracker.end) else {
        return;
    };
    update(|exit| {
        exit.run = Some(plan.run.clone());
        exit.steps = next_commands(end, tracker, plan, flags);
        if !matches!(end, RunEnd::Done { .. }) {
            exit.error = Some(runbook_report::run::describe_run_end(end));
        }
    });
}

pub(super) fn note_refused_plan(plan: &Plan) {
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    for guard in refusing {
        update(|exit| {
            exit.refused_by.push(refusal(&guard.text, &guard.verdict));
            // A diagnosis may replace this with better advice.
            let help = guard.verdict.help().or(guard.otherwise.as_deref());
            exit.steps.tasks.extend(help.map(Task::from));
        });
    }
}

fn refusal(guard: &str, verdict: &Verdict) -> Json {
    json!({ "guard": guard, "reason": verdict.headline() })
}

/// `help` says what a person can do about it.
pub fn note_error(message: String, help: Option<String>) {
    update(|exit| {
        exit.error = Some(message);
        if !exit.steps.has_way() {
            exit.steps.tasks.extend(help.map(Task::from));
        }
    });
}

pub(super) fn note_task(task: &str) {
    update(|exit| exit.steps.tasks.push(task.into()));
}

pub fn note_next_steps(steps: NextSteps) {
    update(|exit| exit.steps = steps);
}

/// The line is about the last run, so the end of the one before is an ordinary event.
pub fn begin_later_run() {
    update(|exit| {
        if let Some(earlier) = exit.held.take() {
            let _ = print(&format!("{earlier}\n"));
        }
        *exit = ExitLine { has_changed: exit.has_changed, ..ExitLine::default() };
    });
}

/// The commands of the `then run` lines that are left.
pub fn note_later_runs(commands: Vec<Suggestion>) {
    update(|exit| {
        if exit.error.is_none() && !commands.is_empty() {
            exit.error = Some("`then run` lines are left to run".to_owned());
        }
        exit.later_runs = commands;
    });
}

/// Prints the line, if the command has one.
pub fn finish(code: u8) {
    let Some(exit) = lock(&LINE).take() else {
        return;
    };
    // A program would run `next` without reading it, and an override needs a person's decision.
    let next = exit.steps.next.iter().find(|next| !next.has_override());
    let tasks = exit.steps.tasks.iter();
    let to_do: Vec<_> = tasks.map(|task| mask_passwords(&task.text)).collect();
    let mut line = exit.held.unwrap_or_else(|| {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        json!({ "at_ms": now_ms, "event": { "event": "exited" } })
    });
    line["exit"] = json!({
        "code": code,
        "changed": exit.has_changed,
        "run": exit.run,
        "refused_by": exit.refused_by,
        "error": exit.error.as_deref().map(mask_passwords),
        "to_do": to_do,
        "next": next.map(ToString::to_string),
    });
    if !exit.later_runs.is_empty() {
        let later = exit.later_runs.iter();
        let later = later.map(|run| json!({ "command": run.to_string(), "note": run.effect }));
        line["exit"]["then"] = later.collect();
    }
    let _ = print(&format!("{line}\n"));
}
