//! The lines that `-v` adds, and the questions of `--step`.

use insta::assert_snapshot;
use runbook_model::action::Outcome;
use runbook_model::event::{Event, StepEnd};
use runbook_report::run::{Details, Tracker, Verbosity, plain_line, step_question};

use crate::support::{TimedEvent, done, failed, is_start_of, recorded_events, step_ended, work};

/// The events in plain lines, with the details of `count` times `-v`.
fn render(count: u8, events: impl IntoIterator<Item = TimedEvent>) -> String {
    let mut tracker = Tracker::default();
    let mut details = Details::new(Verbosity::of(count));
    let mut out = String::new();
    for timed in events {
        tracker.apply(timed.at_ms, &timed.event);
        let plain = plain_line(timed.at_ms, &timed.event, &tracker);
        let more = details.lines(timed.at_ms, &timed.event, &tracker);
        for text in plain.into_iter().chain(more) {
            out += &format!("{text}\n");
        }
    }
    out
}

#[test]
fn shows_result_of_each_action() {
    assert_snapshot!(render(1, recorded_events("restore")));
}

#[test]
fn shows_commands_output_and_durations() {
    assert_snapshot!(render(2, recorded_events("restore")));
}

#[test]
fn connections_add_no_lines() {
    let output = |count| render(count, recorded_events("restore"));
    assert_eq!(output(3), output(2));
    assert_eq!(output(9), output(2));
    assert!(output(0).lines().all(|line| !line.starts_with("      ")));
}

#[test]
fn shows_why_actions_failed() {
    let mut events = vec![Event::StepStarted { step: 5 }];
    events.extend(work(5, "etcd1", false, vec![done()]));
    let gone = "No space left on device";
    events.extend(work(5, "etcd2", false, vec![failed(gone, ""), Outcome::NotStarted]));
    events.push(step_ended(5, StepEnd::Failed));
    events.extend(work(5, "etcd1", true, vec![done()]));
    let mut run = recorded_events("restore");
    let start = run.iter().position(|e| is_start_of(5)(&e.event)).unwrap();
    run.truncate(start);
    let at_ms = run.last().unwrap().at_ms;
    run.extend(events.into_iter().map(|event| TimedEvent { at_ms, event }));
    let all = render(1, run);
    let before = render(1, recorded_events("restore").into_iter().take(start));
    assert_snapshot!(all.strip_prefix(&before).unwrap());
}

#[test]
fn step_questions() {
    let mut tracker = Tracker::default();
    let mut questions = Vec::new();
    for timed in recorded_events("restore") {
        if let Event::StepStarted { step } = timed.event {
            questions.push(step_question(&tracker, step));
        }
        tracker.apply(timed.at_ms, &timed.event);
    }
    assert_snapshot!(questions.join("\n"));
}
