use insta::assert_snapshot;
use runbook_model::action::Outcome;
use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::reasons::StopReason;
use runbook_report::plan::Detail;
use runbook_report::rehearsal::{rehearsal_times, table};
use runbook_report::review::{markdown, review_run};

use crate::support::{TERMINAL, failed, host, is_start_of, journal, work};

fn rehearsal() -> Vec<Record> {
    journal("rehearsal", |_| false, vec![])
}

fn render(records: &[Record]) -> String {
    table(&rehearsal_times(records).unwrap(), TERMINAL)
}

#[test]
fn finished_rehearsal() {
    assert_snapshot!(render(&rehearsal()));
    let json = serde_json::to_string_pretty(&rehearsal_times(&rehearsal())).unwrap();
    assert_snapshot!("rehearsal_json", json);
}

#[test]
fn only_rehearsals_have_times() {
    assert_eq!(rehearsal_times(&journal("restore", |_| false, vec![])), None);
    assert_eq!(rehearsal_times(&[]), None);
}

#[test]
fn slowest_host_counts() {
    let mut records = rehearsal();
    for record in &mut records {
        if let Event::WorkEnded { step: 6, host, took_ms, .. } = &mut record.event {
            *took_ms = if host.as_str() == "etcd2" { 61_000 } else { 9_000 };
        }
    }
    let times = rehearsal_times(&records).unwrap();
    let restore = &times.phases[2];
    assert_eq!((restore.counts_ms, restore.hosts_ms[&host("etcd1")]), (61_000, 9_000));
    let all: u64 = times.phases.iter().map(|p| p.counts_ms).sum();
    assert_eq!(times.estimate_ms, Some(all + times.checks_ms));
}

#[test]
fn failed_read_back_gives_no_recovery_time() {
    let reason = "the copy has 6 keys at revision 3, but the snapshot has 7";
    let mut after = vec![Event::StepStarted { step: 8 }];
    after.extend(work(8, "etcd1", false, vec![failed(reason, "")]));
    after.push(Event::RollbackStarted { reason: StopReason::Failure(reason.to_owned()) });
    after.extend(work(7, "etcd1", true, vec![Outcome::Done { changed: true }]));
    after.push(Event::RunEnded {
        end: RunEnd::RolledBack {
            reason: StopReason::Failure(reason.to_owned()),
            except: Vec::new(),
        },
    });
    let records = journal("rehearsal", is_start_of(8), after);
    let times = rehearsal_times(&records).unwrap();
    assert!(!times.done && times.estimate_ms.is_none());
    assert_snapshot!(table(&times, TERMINAL));
}

#[test]
fn resumed_rehearsal_gives_no_recovery_time() {
    let mut records = rehearsal();
    // A resumed run takes its locks again.
    let is_locked = |r: &&Record| matches!(r.event, Event::Locked { .. });
    let locked = records.iter().find(is_locked).unwrap().clone();
    records.insert(records.len() - 2, locked);
    let times = rehearsal_times(&records).unwrap();
    assert!(times.done && times.estimate_ms.is_none());
    assert!(table(&times, TERMINAL).contains("No recovery time: it was interrupted"));
}

#[test]
fn review_of_rehearsal_replaces_no_data() {
    let page = markdown(&review_run(&rehearsal(), Detail::BRIEF, "").unwrap(), None);
    assert!(!page.contains("replaces data"), "{page}");
    assert!(page.contains("Start the copy"), "{page}");
}
