//! What the journal stores, and which damage it detects.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;

use runbook_model::event::{Event, RunEnd};
use runbook_model::facts::{LockFacts, sha256};
use runbook_model::host::HostName;
use runbook_run::{JournalError, Ledger, LocalLockError, RunsDir};

fn events() -> Vec<Event> {
    let host = HostName::new("etcd1");
    let mut events = vec![Event::Locked { hosts: vec![host.clone()] }];
    for step in 1..4 {
        events.push(Event::StepStarted { step });
        events.push(Event::WorkIntended { step, host: host.clone(), attempt: 1, undo: false });
    }
    events.push(Event::RunEnded { end: RunEnd::Done { changed: true } });
    events
}

fn sample_run() -> (tempfile::TempDir, RunsDir) {
    let dir = tempfile::tempdir().unwrap();
    let runs = RunsDir::new(dir.path().join("runs"));
    let mut journal = runs.create("r1").unwrap();
    for event in events() {
        journal.append(&[event], 7).unwrap();
    }
    (dir, runs)
}

#[test]
fn reads_back_what_was_appended() {
    let (_dir, runs) = sample_run();
    let records = runs.read("r1").unwrap();
    let read: Vec<_> = records.iter().map(|r| r.event.clone()).collect();
    assert_eq!(read, events());
    assert_eq!(records[3].seq, 3);
    let path = runs.path("r1").unwrap();
    let mode = |p: &std::path::Path| fs::metadata(p).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&path), 0o600);
    assert_eq!(mode(path.parent().unwrap()), 0o700);
    assert_eq!(runs.list().unwrap(), ["r1"]);
}

#[test]
fn live_events_are_not_stored() {
    let (_dir, runs) = sample_run();
    let (mut journal, before) = runs.open("r1").unwrap();
    let live = Event::ActionStarted { step: 1, host: HostName::new("etcd1"), action: 0 };
    journal.append(&[live], 8).unwrap();
    assert_eq!(runs.read("r1").unwrap(), before);
}

/// F06, F45: after a cut at any byte, the complete records are left, and the journal can be
/// continued.
#[test]
fn drops_an_incomplete_last_line() {
    let (_dir, runs) = sample_run();
    let path = runs.path("r1").unwrap();
    let text = fs::read(&path).unwrap();
    for cut in 0..=text.len() {
        fs::write(&path, &text[..cut]).unwrap();
        let complete = text[..cut].iter().filter(|b| **b == b'\n').count();
        assert_eq!(runs.read("r1").unwrap().len(), complete, "cut at {cut}");
        let (mut journal, records) = runs.open("r1").unwrap();
        assert_eq!(records.len(), complete);
        journal.append(&[Event::StopRequested], 9).unwrap();
        let records = runs.read("r1").unwrap();
        assert_eq!(records.len(), complete + 1, "appended after a cut at {cut}");
    }
}

#[test]
fn finds_the_record_of_every_flipped_byte() {
    let (_dir, runs) = sample_run();
    let path = runs.path("r1").unwrap();
    let text = fs::read(&path).unwrap();
    // Without its newline, the last line is incomplete, not damaged.
    for at in 0..text.len() - 1 {
        let mut bad = text.clone();
        bad[at] ^= 0x01;
        fs::write(&path, &bad).unwrap();
        let line = text[..at].iter().filter(|b| **b == b'\n').count() as u64;
        match runs.read("r1") {
            Err(JournalError::Corrupt { record, .. }) => assert_eq!(record, line, "byte {at}"),
            other => panic!("byte {at}: {other:?}"),
        }
    }
}

#[test]
fn finds_missing_and_swapped_lines() {
    let (_dir, runs) = sample_run();
    let path = runs.path("r1").unwrap();
    let text = fs::read_to_string(&path).unwrap();
    let lines: Vec<_> = text.lines().collect();
    let mut without = lines.clone();
    without.remove(2);
    let mut swapped = lines.clone();
    swapped.swap(2, 3);
    for bad in [without, swapped] {
        fs::write(&path, bad.join("\n") + "\n").unwrap();
        let error = runs.read("r1").unwrap_err();
        assert!(matches!(error, JournalError::Corrupt { record: 2, .. }), "{error}");
    }
}

/// F08: a full disk (simulated by a file where the runs directory should be) is reported with the
/// path, before anything else.
#[test]
fn an_error_names_the_journal_that_cannot_be_created() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("runs"), "").unwrap();
    let error = RunsDir::new(dir.path().join("runs")).create("r1").unwrap_err();
    assert!(error.to_string().contains("runs/r1/journal.jsonl"), "{error}");
}

#[test]
fn a_run_id_is_unique_and_a_plain_name() {
    let (_dir, runs) = sample_run();
    assert!(matches!(runs.create("r1").unwrap_err(), JournalError::Exists { .. }));
    for bad in ["", "..", "../x", "a/b", "-x", "a\nb", ".locks"] {
        let error = runs.create(bad).unwrap_err();
        assert!(matches!(error, JournalError::RunId { .. }), "{bad:?}");
    }
}

#[test]
fn a_cluster_has_one_lock_that_names_its_holder() {
    let dir = tempfile::tempdir().unwrap();
    let runs = RunsDir::new(dir.path());
    let facts = LockFacts {
        run: "r1".to_owned(),
        holder: "root@ops1".to_owned(),
        since: "2026-11-23T06:00:00Z".to_owned(),
    };
    let held = runs.lock("prod/../x", &facts).unwrap();
    match runs.lock("prod/../x", &facts) {
        Err(LocalLockError::Held(by)) => assert_eq!(by, facts),
        other => panic!("{other:?}"),
    }
    runs.lock("prod", &facts).unwrap();
    drop(held);
    runs.lock("prod/../x", &facts).unwrap();
}

#[test]
fn only_one_process_can_continue_a_run() {
    let (_dir, runs) = sample_run();
    let (mut journal, _) = runs.open("r1").unwrap();
    assert!(matches!(runs.open("r1").unwrap_err(), JournalError::Busy { .. }));
    journal.append(&[Event::StopRequested], 9).unwrap();
    assert_eq!(runs.read("r1").unwrap().last().unwrap().event, Event::StopRequested);
    drop(journal);
    runs.open("r1").unwrap();
}

/// Journals from before plans could be saved are still readable, and a run without a saved plan
/// still writes the same bytes.
#[test]
fn the_format_of_runs_without_a_saved_plan_is_unchanged() {
    let plan = r#"{"version":1,"tool":"0","run":"r1","runbook":"x","about":"","sources":[],"cluster":"c","parameters":[],"targets":{},"members":{},"quorum_before":{"voters":0,"healthy":0},"converged":null,"requires":[],"items":[],"on_failure":"pause","warnings":[]}"#;
    let old = format!(r#"{{"event":"run-started","plan":{plan},"operator":"ann@ops1"}}"#);
    let read: Event = serde_json::from_str(&old).unwrap();
    assert!(matches!(&read, Event::RunStarted { saved: None, .. }));
    assert_eq!(serde_json::to_string(&read).unwrap(), old);
}

/// The id of a saved plan's run is older than the run.
#[test]
fn lists_runs_in_the_order_of_their_start() {
    let (dir, runs) = sample_run();
    for run in ["20260102T000000Z-b", "20260101T000000Z-a"] {
        runs.create(run).unwrap();
    }
    // Set the modification times instead of sleeping.
    for (run, day) in [("r1", 1), ("20260102T000000Z-b", 2)] {
        let started =
            std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(day * 86_400);
        let file = fs::File::open(dir.path().join("runs").join(run)).unwrap();
        file.set_modified(started).unwrap();
    }
    let order = ["r1", "20260102T000000Z-b", "20260101T000000Z-a"];
    assert_eq!(runs.list().unwrap(), order);
}

/// Journals on operators' machines have these names.
const STORED_EVENTS: &str = r#"{"event":"locked","hosts":["a"]}
{"event":"guard-checked","step":1,"host":"a","text":"g()","verdict":{"verdict":"violated","observed":"x","help":"y"},"overridden":"z"}
{"event":"step-started","step":1}
{"event":"work-intended","step":1,"host":"a","attempt":1,"undo":true}
{"event":"work-ended","step":1,"host":"a","attempt":1,"undo":true,"outcomes":[{"outcome":"done","changed":true},{"outcome":"failed","status":1,"reason":"x","output":"y"},{"outcome":"unknown","reason":"x"},{"outcome":"not-started"}],"took_ms":1}
{"event":"host-skipped","step":1,"host":"a","reason":"x"}
{"event":"quorum-seen","quorum":{"voters":3,"healthy":1,"unknown":1}}
{"event":"confirmed","prompt":"x"}
{"event":"irreversible-passed"}
{"event":"stop-requested"}
{"event":"rollback-started","reason":"x"}
{"event":"unlocked","hosts":["a"]}
{"event":"run-ended","end":{"end":"done","changed":true}}
{"event":"run-ended","end":{"end":"rolled-back","reason":"x","except":["y"]}}
{"event":"run-ended","end":{"end":"locked","holder":"x"}}
{"event":"run-ended","end":{"end":"interrupted"}}"#;

/// Reads a journal with these records, and valid checksums.
fn read_records(records: &[String]) -> Result<Vec<Event>, JournalError> {
    let (_dir, runs) = sample_run();
    let mut chain = "runbook-journal-1".to_owned();
    let mut text = String::new();
    for (seq, fields) in records.iter().enumerate() {
        let open = format!(r#"{{"seq":{seq},"at_ms":1,{fields}"#);
        chain = sha256(format!("{chain}{open}}}").as_bytes())[..16].to_owned();
        text += &format!("{open},\"chain\":\"{chain}\"}}\n");
    }
    let path = runs.path("r1").unwrap();
    // An incomplete last line is only cut off in a journal that is understood.
    fs::write(&path, format!("{text}{{")).unwrap();
    let opened = runs.open("r1");
    assert_eq!(fs::read_to_string(path).unwrap() == text, opened.is_ok());
    Ok(opened?.1.into_iter().map(|record| record.event).collect())
}

#[test]
fn events_keep_their_stored_names() {
    let step_ends =
        "unchanged changed skipped refused failed unreachable unknown not-ensured interrupted";
    let step_ends = step_ends.split(' ');
    let step_ends =
        step_ends.map(|end| format!(r#"{{"event":"step-ended","step":1,"end":"{end}"}}"#));
    let run_ends = "refused failed unreachable unknown lock-lost stuck".split(' ');
    let run_ends = run_ends
        .map(|end| format!(r#"{{"event":"run-ended","end":{{"end":"{end}","reason":"x"}}}}"#));
    let events = STORED_EVENTS.lines().map(str::to_owned);
    for stored in events.chain(step_ends).chain(run_ends) {
        let read = read_records(&[format!(r#""event":{stored}"#)]).unwrap();
        assert_eq!(serde_json::to_string(&read[0]).unwrap(), stored);
    }
}

#[test]
fn refuses_what_a_newer_release_wrote() {
    for (record, reason) in [
        (r#""format":99,"event":7"#, "its format is 99"),
        (r#""event":{"plan":{"version":99}}"#, "its plan's format is 99"),
        (r#""event":{"event":"later"}"#, "doesn't know `later`"),
        (r#""event":{"event":"step-started","step":1,"later":true}"#, "doesn't know `later`"),
    ] {
        let error = read_records(&[record.to_owned()]).unwrap_err().to_string();
        assert!(error.contains("written by a newer runbook"), "{error}");
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_copy_replaces_what_a_journal_has_lost() {
    let (_dir, runs) = sample_run();
    let path = runs.path("r1").unwrap();
    let copy = fs::read_to_string(&path).unwrap();
    let mut damaged = copy.clone().into_bytes();
    damaged[copy.len() / 2..][..20].fill(0);
    fs::write(&path, &damaged).unwrap();

    let (mut journal, records) = runs.open_intact_part("r1").unwrap();
    assert!(journal.damage().is_some() && (1..events().len()).contains(&records.len()));
    assert_eq!(fs::read(&path).unwrap(), damaged);
    assert!(!runs.is_idle("r1"));
    journal.adopt(&copy).unwrap();
    assert_eq!(runs.read("r1").unwrap().len(), events().len());

    assert!(journal.continue_in_memory());
    journal.append(&[Event::StopRequested], 8).unwrap();
    let copy = journal.text().to_owned();
    drop(journal);
    assert!(runs.is_idle("r1"));
    assert!(matches!(runs.read("r1"), Err(JournalError::Incomplete { .. })));
    runs.open_intact_part("r1").unwrap().0.adopt(&copy).unwrap();
    assert_eq!(runs.read("r1").unwrap().len(), events().len() + 1);
}
