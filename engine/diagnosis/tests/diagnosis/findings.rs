//! Findings and remedies where little is known, or where the obvious remedy would do harm.

use runbook_diagnosis::{Cause, diagnose, evidence_requests, remedies, warnings};
use runbook_model::cluster::{Alarm, SilentCause};
use runbook_model::data::KeyEvidence;
use runbook_model::data::reading::unproven_pairs;
use runbook_model::facts::Launcher;
use runbook_model::guard::Guard;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{StoredData, StoredDatabase, StoredLog};
use runbook_model::view::{Coverage, View};
use runbook_model::vitals::{Durations, Metrics, RaftRead, Sample, Vitals};

use crate::support::*;

/// Each remedy with its arguments.
pub fn candidates(view: &View) -> Vec<String> {
    let found = remedies(view, &diagnose(view), &[]).candidates.into_iter();
    found
        .map(|remedy| {
            [vec![remedy.job.runbook().to_owned()], remedy.job.arguments()].concat().join(" ")
        })
        .collect()
}

fn task(view: &View) -> String {
    remedies(view, &diagnose(view), &[]).task.unwrap_or_default()
}

pub fn causes(view: &View) -> Vec<Cause> {
    diagnose(view).iter().map(|finding| finding.cause).collect()
}

/// A member that is down, with a damaged log and a database at this revision.
fn damage_log(view: &mut View, n: usize, revision: i64) {
    stop(view, n);
    let database = StoredDatabase {
        revision,
        applied_index: revision.unsigned_abs(),
        ..StoredDatabase::default()
    };
    let log = StoredLog {
        damage: Some("a record doesn't match its checksum".to_owned()),
        ..StoredLog::default()
    };
    let database = Some(Ok(database));
    let log = Some(log);
    view.stored.insert(host(n), Ok(StoredData { database, log, ..StoredData::default() }));
}

pub fn backup_at(revision: i64) -> KnownBackup {
    KnownBackup { id: "b".to_owned(), revision, is_latest: true, ..KnownBackup::default() }
}

#[test]
fn the_last_good_backup_is_reported_until_a_restore() {
    let mut view = healthy_cluster(3);
    let latest =
        KnownBackup { cluster_id: view.cluster.main_cluster_id().unwrap(), ..backup_at(0) };
    let last_good = KnownBackup { is_last_good: true, is_latest: false, ..latest.clone() };
    view.backups = vec![latest];
    assert_eq!(causes(&view), []);
    view.backups.push(last_good);
    assert_eq!(causes(&view), [Cause::BehindBackup]);
    assert_eq!(candidates(&view), ["restore.etcdrb snapshot=b"]);
    view.backups[0].cluster_id += 1;
    assert_eq!(causes(&view), []);
}

/// Every comparison of keys that is needed finds no difference.
fn compare_keys(view: &mut View) {
    for pair in unproven_pairs(view, u64::MAX).into_keys() {
        view.compared.insert(pair, Ok(KeyEvidence::default()));
    }
}

fn set_hash(view: &mut View, n: usize, hash: u32) {
    status(view, n).hash.as_mut().unwrap().hash = hash;
}

#[test]
fn a_healthy_cluster_costs_no_further_round_trip() {
    let view = healthy_cluster(3);
    assert_eq!(causes(&view), []);
    assert!(evidence_requests(&view, false).is_empty());
}

#[test]
fn an_unknown_complaint_is_quoted_and_not_explained() {
    let view = three(|view| {
        stop(view, 2);
        let now = jiff::Timestamp::from_second(view.now).unwrap().to_string();
        let line = serde_json::json!({"level": "fatal", "ts": now, "msg": "the moon is full"});
        facts(view, 2).log.notable = vec![line.to_string()];
    });
    let finding = &diagnose(&view)[0];
    assert_eq!(finding.summary, "can't run: the cause is unknown");
    assert_eq!(finding.evidence[0], "etcd says \"the moon is full\"");
    assert!(finding.task.is_some());
}

#[test]
fn a_log_that_cannot_be_read_is_named() {
    let finding = &diagnose(&three(|view| stop(view, 2)))[0];
    assert_eq!(finding.cause, Cause::Stopped);
    assert_eq!(finding.evidence[0], "the journal has nothing from etcd, or can't be read");
}

#[test]
fn a_complaint_from_before_a_good_start_is_over() {
    let view = three(|view| {
        stop(view, 2);
        let lines = ["panic: walpb: crc mismatch", "ready to serve client requests"];
        facts(view, 2).log.notable = lines.map(str::to_owned).into();
    });
    assert_eq!(candidates(&view), ["start.etcdrb only=etcd2"]);
}

#[test]
fn a_silent_host_is_left_to_a_person() {
    let view = three(|view| cut_off(view, 3));
    assert_eq!(causes(&view), [Cause::HostUnreachable]);
    assert!(candidates(&view).is_empty());
}

#[test]
fn the_minority_is_replaced_even_if_it_leads() {
    let mut view = three(|view| set_hash(view, 1, 8));
    let alarm = Alarm { member_id: 2, kind: "CORRUPT".to_owned() };
    status(&mut view, 1).alarms.push(alarm);
    assert_eq!(candidates(&view), ["replace.etcdrb member=etcd1"]);
}

#[test]
fn without_a_majority_of_hashes_no_member_is_rebuilt() {
    let view = three(|view| {
        set_hash(view, 1, 8);
        wipe(view, 3);
    });
    assert_eq!(causes(&view), [Cause::NoData, Cause::DataDiffers]);
    assert!(candidates(&view).is_empty());
}

#[test]
fn the_newest_of_disks_and_backup_is_chosen() {
    let mut view = three(|view| {
        damage_log(view, 1, 20);
        damage_log(view, 2, 30);
        wipe(view, 3);
    });
    view.backups = vec![backup_at(30)];
    assert!(candidates(&view).is_empty(), "revisions prove nothing");
    compare_keys(&mut view);
    assert_eq!(candidates(&view), ["recover-majority.etcdrb survivor=etcd2"]);
    view.backups = vec![backup_at(31)];
    view.backups[0].database = Some(StoredDatabase { revision: 31, ..StoredDatabase::default() });
    compare_keys(&mut view);
    assert_eq!(candidates(&view), ["restore.etcdrb"]);
}

#[test]
fn a_disk_that_cannot_be_read_may_have_the_newest_data() {
    let mut view = three(|view| {
        damage_log(view, 1, 20);
        stop(view, 2);
        wipe(view, 3);
    });
    view.stored.insert(host(2), Err("input/output error".to_owned()));
    assert!(candidates(&view).is_empty());
    assert_eq!(task(&view), "make the data of etcd2 readable: it may be the newest");
}

#[test]
fn without_data_and_backup_nothing_is_advised() {
    let view = three(|view| (1..=3).for_each(|n| wipe(view, n)));
    assert!(candidates(&view).is_empty());
    assert!(task(&view).contains("no backup was found"), "{}", task(&view));
}

#[test]
fn another_clusters_etcd_is_not_the_member_if_the_inventory_chose_other_places() {
    let is_member = |client_port| {
        let view = after(1, |view| {
            facts(view, 1).etcd_processes[0].launcher = Launcher::Unit("etcd".to_owned());
            let spec = view.specs.get_mut(&host(1)).unwrap();
            (spec.unit, spec.data_dir) = ("events".to_owned(), "/srv/events".to_owned());
            spec.client_port = client_port;
        });
        view.member_process(&host(1)).is_some()
    };
    assert!(!is_member(2383));
    assert!(is_member(2379));
}

#[test]
fn a_person_decides_between_disks_that_contradict_each_other() {
    // The second disk's hash at revision 7, its compact revision, and whether it contradicts the first.
    for (hash, compact_revision, differs) in [(1, 0, false), (2, 0, true), (2, 5, false)] {
        let mut view = three(|view| wipe(view, 3));
        view.stored.insert(host(3), Ok(StoredData::default()));
        for (n, revision, hash, compacted) in [(1, 9, 1, 0), (2, 7, hash, compact_revision)] {
            damage_log(&mut view, n, revision);
            let stored = view.stored.get_mut(&host(n)).unwrap().as_mut().unwrap();
            let database = stored.database.as_mut().unwrap().as_mut().unwrap();
            database.compact_revision = compacted;
            database.found.hashes.insert(7, hash);
        }
        compare_keys(&mut view);
        let findings = diagnose(&view);
        assert_eq!(causes(&view).contains(&Cause::DataDiffers), differs);
        let found = remedies(&view, &findings, &[]);
        assert_eq!((found.task.is_some(), found.candidates.is_empty()), (differs, differs));
        let guard = Guard::FurthestAhead { members: all(3), chosen: vec![host(1)] };
        let text = verdict(&guard, &view).1;
        assert_eq!(text.contains("have the hash"), differs);
        assert_eq!(text.contains("couldn't be compared"), compact_revision != 0);
    }
}

#[test]
fn separate_clusters_list_none_of_each_others_members() {
    let mut view = three(|view| status(view, 3).cluster_id += 1);
    assert!(!view.cluster.has_separate_clusters());
    status(&mut view, 3).members.as_mut().unwrap().drain(..2);
    assert!(!view.cluster.has_separate_clusters());
    for n in [1, 2] {
        status(&mut view, n).members.as_mut().unwrap().pop();
    }
    assert!(view.cluster.has_separate_clusters());
}

#[test]
fn a_warning_that_the_member_outlived_or_that_is_about_another_is_no_cause() {
    let line = |time: &str, error: &str| {
        format!(r#"{{"level":"warn","ts":"2026-01-01T{time}Z","msg":"x","error":"{error}"}}"#)
    };
    for (time, error, cause) in [
        ("10:00:00", "input/output error", Cause::Stopped),
        ("11:59:59", "input/output error", Cause::DiskFault),
        ("11:59:59", "auth: permission denied", Cause::Stopped),
        ("11:59:59", "cluster ID mismatch", Cause::Stopped),
    ] {
        let view = three(|view| {
            (1..=3).for_each(|n| stop(view, n));
            facts(view, 1).log.notable = vec![line(time, error)];
            facts(view, 1).log.tail = vec![line("12:00:00", "")];
        });
        assert_eq!(causes(&view)[0], cause, "{time} {error}");
    }
}

fn sampled(first: (RaftRead, f64), second: (RaftRead, f64)) -> View {
    let sample = |(read, slow), count| Sample {
        read,
        metrics: Ok(Metrics {
            syncs: Some(Durations { count, total_s: slow, slow }),
            ..Metrics::default()
        }),
    };
    let vitals =
        Vitals { first_at_ms: 0, first: sample(first, 100.0), second: Some(sample(second, 103.0)) };
    three(|view| view.vitals = (1..=3).map(|n| (host(n), vitals.clone())).collect())
}

const FAST: RaftRead = RaftRead::Answered { ms: 1 };
const STUCK: RaftRead = RaftRead::TimedOut { ms: 5000 };

#[test]
fn only_trouble_that_lasts_is_reported() {
    let over = sampled((STUCK, 50.0), (FAST, 50.0));
    assert_eq!((diagnose(&over), warnings(&over, &[])), (vec![], vec![]));
    let slow = sampled((FAST, 50.0), (FAST, 53.0));
    assert_eq!(warnings(&slow, &[])[0].cause, Cause::SlowDisk);
    assert_eq!((causes(&slow), slow.has_working_quorum()), (vec![], Some(true)));
}

#[test]
fn slow_writes_that_the_samples_miss_are_counted() {
    let lines =
        |before, now| runbook_diagnosis::earlier_slow_writes(&sampled((FAST, before), (FAST, now)));
    let missed = lines(50.0, 50.0);
    assert!(missed[0].contains("50 of 103 syncs of the WAL took over 0.5 s"), "{missed:?}");
    assert!(lines(50.0, 53.0).is_empty());
    assert!(lines(1.0, 1.0).is_empty());
}

#[test]
fn an_overloaded_cluster_is_neither_healthy_nor_rebuilt() {
    let view = sampled((STUCK, 0.0), (STUCK, 0.0));
    assert_eq!(causes(&view), [Cause::CannotServe; 3]);
    assert_eq!(view.has_working_quorum(), Some(false));
    assert!(candidates(&view).is_empty());
}

#[test]
fn a_member_that_the_limit_leaves_out_is_no_stranger() {
    let mut view = healthy_cluster(3);
    view.specs.remove(&host(3));
    view.cluster.members.remove(&host(3));
    assert!(causes(&view).contains(&Cause::NotInInventory));
    view.coverage = Coverage::SomeMembers;
    assert!(!causes(&view).contains(&Cause::NotInInventory));
}

#[test]
fn a_stranger_that_never_started_can_only_be_removed_with_quorum() {
    let task = |view: &View| {
        let mut findings = diagnose(view).into_iter();
        let stranger = findings.find(|found| found.cause == Cause::NotInInventory);
        stranger.unwrap().task.unwrap()
    };
    let mut view = healthy_cluster(3);
    view.specs.remove(&host(3));
    view.cluster.members.remove(&host(3));
    for n in [1, 2] {
        let listed = status(&mut view, n).members.as_mut().unwrap();
        listed[2].name.clear();
    }
    assert!(task(&view).contains("scale-down"), "{}", task(&view));

    silence(&mut view, 2, SilentCause::Down);
    let text = task(&view);
    assert!(text.ends_with("once quorum is back"), "{text}");
}

#[test]
fn a_cluster_that_lacks_its_backups_writes_gets_no_new_member_before_the_restore() {
    let view = three(|view| {
        wipe(view, 3);
        view.backups = vec![backup_at(100_000)];
    });
    assert_eq!(candidates(&view), ["restore.etcdrb", "replace.etcdrb member=etcd3"]);
}
