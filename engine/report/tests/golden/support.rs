//! Recorded runs, which tests can change.

use runbook_model::action::Outcome;
use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_report::run::{Tracker, summary};
use runbook_report::style::Style;
use serde::Deserialize;

/// Every golden screen is rendered for it, so that `width.rs` can check them all.
pub const TERMINAL: Style = Style { color: false, width: 80 };

/// A line of `--format jsonl`.
#[derive(Deserialize)]
pub struct TimedEvent {
    pub at_ms: i64,
    pub event: Event,
}

/// The events of a recorded run: `deploy`, `restore` or `rehearsal`.
pub fn recorded_events(name: &str) -> Vec<TimedEvent> {
    let path = format!("{}/tests/fixtures/{name}.jsonl", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The plan of a recorded run.
pub fn plan(name: &str) -> Plan {
    match recorded_events(name).swap_remove(0).event {
        Event::RunStarted { plan, .. } => *plan,
        other => panic!("the run starts with {other:?}"),
    }
}

pub fn host(name: &str) -> HostName {
    HostName::new(name)
}

/// The summary of the recorded restore up to the first event that matches `until`, followed by the
/// events `after` and the `end`.
pub fn summary_after(until: impl Fn(&Event) -> bool, after: Vec<Event>, end: RunEnd) -> String {
    let mut tracker = Tracker::default();
    let mut now = 0;
    for timed in recorded_events("restore").into_iter().take_while(|timed| !until(&timed.event)) {
        now = timed.at_ms;
        tracker.apply(now, &timed.event);
    }
    for event in after.into_iter().chain([Event::RunEnded { end }]) {
        tracker.apply(now, &event);
    }
    summary(&tracker, now + 1_000, TERMINAL, " -i prod.inv")
}

/// Matches the start of this step.
pub fn is_start_of(step: usize) -> impl Fn(&Event) -> bool {
    move |event| matches!(event, Event::StepStarted { step: s } if *s == step)
}

/// The events of a step's work on a host.
pub fn work(step: usize, name: &str, undo: bool, outcomes: Vec<Outcome>) -> [Event; 2] {
    [
        Event::WorkIntended { step, host: host(name), attempt: 1, undo },
        Event::WorkEnded { step, host: host(name), attempt: 1, undo, outcomes, took_ms: 120 },
    ]
}

pub fn done() -> Outcome {
    Outcome::Done { changed: true }
}

pub fn failed(reason: &str, output: &str) -> Outcome {
    Outcome::Failed { status: Some(1), reason: reason.to_owned(), output: output.to_owned() }
}

pub fn step_ended(step: usize, end: StepEnd) -> Event {
    Event::StepEnded { step, end }
}

/// A plan from one of `engine/plan`'s test cases.
pub fn fixture_plan(name: &str) -> Plan {
    let path = format!("{}/tests/fixtures/plans/{name}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// The journal of a recorded run up to the first event that matches `until`, followed by the events
/// `after`.
pub fn journal(name: &str, until: impl Fn(&Event) -> bool, after: Vec<Event>) -> Vec<Record> {
    let mut records: Vec<Record> = Vec::new();
    for timed in recorded_events(name) {
        if until(&timed.event) {
            break;
        }
        if timed.event.is_durable() {
            let seq = records.len() as u64;
            records.push(Record { seq, at_ms: timed.at_ms, event: timed.event });
        }
    }
    for event in after {
        let seq = records.len() as u64;
        let at_ms = records.last().map_or(0, |r| r.at_ms) + 150;
        records.push(Record { seq, at_ms, event });
    }
    records
}
