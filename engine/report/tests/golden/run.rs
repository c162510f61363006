use insta::assert_snapshot;
use runbook_model::action::{Action, Outcome};
use runbook_model::event::{Event, RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::installation::BECOME_HELP;
use runbook_model::plan::PlanItem;
use runbook_model::reasons::StopReason;
use runbook_report::run::{Tracker, finished_step, json_line, plain_line, summary};

use crate::support::{
    TERMINAL, done, failed, is_start_of, recorded_events, step_ended, summary_after, work,
};

#[test]
fn run_in_plain_lines() {
    let mut tracker = Tracker::default();
    let mut out = String::new();
    for timed in recorded_events("restore") {
        tracker.apply(timed.at_ms, &timed.event);
        if let Some(line) = plain_line(timed.at_ms, &timed.event, &tracker) {
            out += &format!("{line}\n");
        }
    }
    out += &summary(&tracker, tracker.started_ms + 4_100, TERMINAL, " -i prod.inv");
    assert_snapshot!(out);
}

#[test]
fn run_with_one_line_per_step() {
    let mut tracker = Tracker::default();
    let mut out = String::new();
    for timed in recorded_events("deploy") {
        tracker.apply(timed.at_ms, &timed.event);
        if let Event::StepEnded { step, end } = timed.event {
            out += &format!("{}\n", finished_step(step, end, &tracker));
        }
    }
    assert_snapshot!(out);
}

#[test]
fn json_lines_round_trip() {
    for timed in recorded_events("restore") {
        let line = json_line(timed.at_ms, &timed.event).to_string();
        assert!(!line.contains('\n'));
        let parsed: crate::support::TimedEvent = serde_json::from_str(&line).unwrap();
        assert_eq!((parsed.at_ms, parsed.event), (timed.at_ms, timed.event));
    }
}

const NO_ROOM: &str = "cp: error writing '/srv/etcd2/data.part': No space left on device";

#[test]
fn step_failed_on_one_host() {
    let mut events = vec![Event::StepStarted { step: 6 }];
    events.extend(work(6, "etcd1", false, vec![done(), done()]));
    let out = vec![failed("exit status 1", NO_ROOM), Outcome::NotStarted];
    events.extend(work(6, "etcd2", false, out));
    events.push(step_ended(6, StepEnd::Failed));
    let reason = "step 6 failed on `etcd2`: exit status 1".to_owned();
    assert_snapshot!(summary_after(
        is_start_of(6),
        events,
        RunEnd::Failed { reason: StopReason::Failure(reason) }
    ));
}

#[test]
fn reports_same_failure_once() {
    let mut events = vec![Event::StepStarted { step: 1 }];
    for host in ["etcd1", "etcd2", "etcd3"] {
        let out = vec![done(), failed("no room on the device", "")];
        events.extend(work(1, host, false, out));
    }
    events.push(step_ended(1, StepEnd::Failed));
    let reason = "no room on the device".to_owned();
    let text = summary_after(
        is_start_of(1),
        events,
        RunEnd::Failed { reason: StopReason::Failure(reason) },
    );
    assert_eq!(text.matches("no room").count(), 1, "{text}");
    assert_snapshot!(text);
}

#[test]
fn step_with_unknown_outcome() {
    let mut events = vec![Event::StepStarted { step: 5 }];
    let lost = Outcome::Unknown { reason: "the connection was lost".to_owned() };
    events.extend(work(5, "etcd1", false, vec![lost]));
    events.push(step_ended(5, StepEnd::Unknown));
    let reason = "the connection to `etcd1` was lost".to_owned();
    assert_snapshot!(summary_after(is_start_of(5), events, RunEnd::Unknown { reason }));
}

fn violated_guard(step: Option<usize>, text: &str) -> Event {
    Event::GuardChecked {
        step,
        host: None,
        text: text.to_owned(),
        verdict: Verdict::Violated {
            observed: "1 of 3 runs still: `etcd2`".to_owned(),
            help: None,
        },
        overridden: None,
    }
}

/// Steps 5 and 6 both have `all-stopped(members)`. The summary must show the one in step 6.
#[test]
fn guard_refused_in_step() {
    let events = vec![
        Event::StepStarted { step: 6 },
        violated_guard(Some(6), "all-stopped(members)"),
        step_ended(6, StepEnd::Refused),
    ];
    let reason = "all-stopped(members): 1 of 3 runs still: `etcd2`".to_owned();
    let text = summary_after(
        is_start_of(6),
        events,
        RunEnd::Failed { reason: StopReason::Failure(reason) },
    );
    assert!(!text.contains("step \"Restore\""), "shipped source: {text}");
    assert_snapshot!(text);
}

#[test]
fn guard_refused_at_start() {
    let events = vec![violated_guard(None, "clocks-agree(members)")];
    let reason = "clocks-agree(members)".to_owned();
    let first = |event: &Event| matches!(event, Event::GuardChecked { .. });
    assert_snapshot!(summary_after(
        first,
        events,
        RunEnd::Refused { reason: StopReason::Failure(reason) }
    ));
}

/// The guard didn't hold at first, but that isn't why the run stopped.
#[test]
fn does_not_blame_a_guard_that_held_in_time() {
    let mut events =
        vec![Event::StepStarted { step: 7 }, violated_guard(Some(7), "cluster-healthy(members)")];
    let out = vec![failed("exit status 1", "")];
    events.extend(work(7, "etcd1", false, out));
    events.push(step_ended(7, StepEnd::Failed));
    let reason = "exit status 1".to_owned();
    let text = summary_after(
        is_start_of(7),
        events,
        RunEnd::Failed { reason: StopReason::Failure(reason) },
    );
    assert!(!text.contains("doesn't hold"), "{text}");
    assert!(text.contains("Undo   not possible"), "{text}");
    assert!(!text.contains("runbook rollback"), "{text}");
}

/// The same command would be refused: runs don't overwrite files.
#[test]
fn rolled_back_run_needs_another_file_for_its_snapshot() {
    let mut events = recorded_events("restore");
    let Event::RunStarted { plan, .. } = &mut events[0].event else {
        panic!("the run starts with something else");
    };
    let steps = plan.items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step),
        _ => None,
    });
    let step = steps.min_by_key(|step| step.number).unwrap();
    let number = step.number;
    let work = &mut step.work[0];
    work.actions[0].action = Action::SaveSnapshot {
        keys: runbook_model::key_coverage::PlannedKeys::default(),
        faults: Vec::new(),
        is_held: false,
        purpose: Default::default(),
        from_disk_with: None,
        onto: None,
        secrets: None,
        member: work.host.clone(),
        dest: "/srv/before.db".to_owned(),
    };
    let host = work.host.to_string();
    let mut tracker = Tracker::default();
    tracker.apply(0, &events[0].event);
    for event in crate::support::work(number, &host, false, vec![done()]) {
        tracker.apply(0, &event);
    }
    let reason = "no leader".to_owned();
    let except = Vec::new();
    let end = RunEnd::RolledBack { reason: StopReason::Failure(reason), except };
    tracker.apply(0, &Event::RunEnded { end });
    let text = summary(&tracker, 0, TERMINAL, "");
    let advice = "to do: fix the cause, then run the same command with another file than\n  `/srv/before.db`";
    assert!(text.contains(advice), "{text}");
}

/// Step 5 fails, and step 4 is undone. `outcome` is that of the undo on etcd2.
fn undone(outcome: Outcome) -> Vec<Event> {
    let mut events = vec![Event::StepStarted { step: 5 }];
    events.extend(work(
        5,
        "etcd1",
        false,
        vec![failed("exit status 1", "mv: Device or resource busy")],
    ));
    events.push(step_ended(5, StepEnd::Failed));
    events.push(Event::RollbackStarted { reason: StopReason::Failure("exit status 1".to_owned()) });
    for host in ["etcd1", "etcd2", "etcd3"] {
        let out = if host == "etcd2" { outcome.clone() } else { done() };
        events.extend(work(4, host, true, vec![out]));
    }
    events
}

#[test]
fn rolled_back_run() {
    let reason = "exit status 1".to_owned();
    assert_snapshot!(summary_after(
        is_start_of(5),
        undone(done()),
        RunEnd::RolledBack { reason: StopReason::Failure(reason.clone()), except: Vec::new() }
    ));
    assert_snapshot!(summary_after(
        is_start_of(5),
        undone(done()),
        RunEnd::RolledBack {
            reason: StopReason::Failure(reason),
            except: vec!["create user etcd on etcd1, etcd2".to_owned()]
        }
    ));
}

#[test]
fn stuck_run() {
    let events = undone(failed("etcd did not start", "bind: address already in use"));
    let reason = "undo of step 4 failed on `etcd2`".to_owned();
    assert_snapshot!(summary_after(is_start_of(5), events, RunEnd::Stuck { reason }));
}

#[test]
fn locked_cluster() {
    let holder = "ops2@control, run 20261123T060000Z-deploy-00aa11, since 06:00".to_owned();
    let first = |event: &Event| matches!(event, Event::Locked { .. });
    assert_snapshot!(summary_after(first, vec![], RunEnd::Locked { holder }));
}

#[test]
fn interrupted_run() {
    let events = vec![Event::StopRequested];
    assert_snapshot!(summary_after(is_start_of(5), events, RunEnd::Interrupted));
}

#[test]
fn unreachable_host() {
    let events = vec![Event::StepStarted { step: 4 }, step_ended(4, StepEnd::Unreachable)];
    let reason = "`etcd2` didn't respond within 10 s".to_owned();
    assert_snapshot!(summary_after(is_start_of(4), events, RunEnd::Unreachable { reason }));
}

#[test]
fn a_failure_ends_with_the_warning_about_root() {
    let mut events = recorded_events("restore");
    let Event::RunStarted { plan, .. } = &mut events[0].event else {
        panic!("the run starts with something else");
    };
    plan.warnings.push(format!("only root may stop services; {BECOME_HELP}"));
    let end = RunEnd::RolledBack {
        reason: StopReason::Failure("Permission denied".to_owned()),
        except: Vec::new(),
    };
    let mut tracker = Tracker::default();
    tracker.apply(0, &events[0].event);
    tracker.apply(0, &Event::RunEnded { end });

    let screen = summary(&tracker, 0, TERMINAL, "");
    let (_, task) = screen.rsplit_once("to do:").unwrap();
    assert!(task.contains("--become"), "{screen}");
}
