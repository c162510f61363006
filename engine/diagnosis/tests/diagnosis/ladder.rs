//! The members' states choose the repair, whatever etcd has printed.

use runbook_diagnosis::{Cause, Doubt, Remedies, Remedy, diagnose, remedies};
use runbook_model::cluster::{Member, SilentCause};
use runbook_model::data::KeyEvidence;
use runbook_model::data::reading::unproven_pairs;
use runbook_model::facts::{Connect, DiskFacts, HostError, StartEnd, UnitStart};
use runbook_model::stored::{StoredData, StoredDatabase, StoredLog};
use runbook_model::view::View;

use crate::findings::{backup_at, candidates};
use crate::support::*;

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Runs,
    Hangs,
    Stopped,
    /// systemd keeps starting it, and it prints this.
    Loops(&'static str),
    GivenUp,
    Wiped,
    FullDisk,
    Unreachable,
}
use State::*;

const UNKNOWN: State = Loops("panic: the moon is full");
const STATES: [State; 11] = [
    Runs,
    Hangs,
    Stopped,
    UNKNOWN,
    Loops(""),
    Loops("panic: crc mismatch"),
    Loops("panic: permission denied"),
    GivenUp,
    Wiped,
    FullDisk,
    Unreachable,
];

fn fail(view: &mut View, n: usize, active: &str, line: &str) {
    stop(view, n);
    let start =
        UnitStart { lasted_ms: 50, end: StartEnd::Failed("code=exited, status=2".to_owned()) };
    let facts = facts(view, n);
    (facts.log.starts, facts.log.notable) = (vec![start; 2], vec![line.to_owned()]);
    facts.services.get_mut("etcd").unwrap().active = active.to_owned();
}

fn cluster(states: [State; 3]) -> View {
    let mut view = healthy_cluster(3);
    let has_quorum = states.iter().filter(|state| **state == Runs).count() > 1;
    for (n, state) in (1..).zip(states) {
        match state {
            Runs if has_quorum => continue,
            Runs => silence(&mut view, n, SilentCause::NoLeader),
            Hangs => silence(&mut view, n, SilentCause::Timeout),
            Stopped => stop(&mut view, n),
            Loops(line) => fail(&mut view, n, "activating", line),
            GivenUp => fail(&mut view, n, "failed", ""),
            Wiped => wipe(&mut view, n),
            FullDisk => {
                fail(&mut view, n, "activating", "");
                facts(&mut view, n).disks.insert(DATA.into(), DiskFacts::default());
            }
            Unreachable => cut_off(&mut view, n),
        }
        if ![Wiped, Unreachable].contains(&state) {
            let database = StoredDatabase { revision: 5, ..StoredDatabase::default() };
            let stored = StoredData {
                database: Some(Ok(database)),
                log: Some(StoredLog::default()),
                ..StoredData::default()
            };
            view.stored.insert(host(n), Ok(stored));
        }
    }
    for pair in unproven_pairs(&view, u64::MAX).into_keys() {
        view.compared.insert(pair, Ok(KeyEvidence::default()));
    }
    view
}

fn first_run(states: [State; 3]) -> Option<String> {
    candidates(&cluster(states)).into_iter().next()
}

fn advice(view: &View) -> Remedies {
    remedies(view, &diagnose(view), &[])
}

#[test]
fn a_readable_copy_always_leads_to_a_run_or_a_specific_task() {
    let count = STATES.len();
    for number in 0..count.pow(3) {
        let states = [1, count, count * count].map(|unit| STATES[number / unit % count]);
        let view = cluster(states);
        let found = advice(&view);
        let findings = diagnose(&view);
        let has_task = findings.iter().any(|one| {
            one.task.is_some()
                && ![Cause::Crashes, Cause::NoLeader, Cause::NoAnswer].contains(&one.cause)
        });
        assert!(
            view.stored.is_empty()
                || has_task
                || found.task.is_some()
                || !found.candidates.is_empty()
                || !found.choices.is_empty(),
            "{states:?}: {found:?}"
        );
    }
}

#[test]
fn a_member_that_keeps_failing_on_its_data_is_lost_even_if_the_cause_is_unknown() {
    let stray_file = r#"{"level":"fatal","msg":"remove /data/member/snap/db.tmp: not empty"}"#;
    for failing in [UNKNOWN, Loops(stray_file)] {
        assert_eq!(first_run([Runs, Runs, failing]).unwrap(), "replace.etcdrb member=etcd3");
        assert!(first_run([failing, failing, Wiped]).unwrap().starts_with("recover-majority"));
    }
}

#[test]
fn no_run_starts_that_would_fail_on_a_full_disk() {
    assert_eq!(first_run([Runs, Runs, FullDisk]), None);
    assert_eq!(first_run([FullDisk, Wiped, Wiped]), None);
    assert_eq!(first_run([FullDisk, Stopped, Stopped]).unwrap(), "start.etcdrb only=etcd2,etcd3");
}

#[test]
fn members_that_may_only_be_slow_get_no_run() {
    for states in [[Runs, Runs, Hangs], [Runs, Hangs, Hangs]] {
        let found = advice(&cluster(states));
        assert_eq!((found.candidates, found.choices), (vec![], vec![]));
    }
}

#[test]
fn new_data_is_only_a_choice_if_nothing_blames_the_old() {
    let refused = r#"{"level":"fatal","msg":"failed to open WAL","error":"file too large"}"#;
    for failing in [Loops(""), Loops(refused), Loops("panic: out of memory")] {
        for (states, runbook) in [
            ([Runs, Runs, failing], "replace.etcdrb"),
            ([failing, failing, Wiped], "recover-majority.etcdrb"),
        ] {
            let found = advice(&cluster(states));
            assert_eq!(found.candidates, [], "{states:?}");
            assert_eq!(found.choices[0][0].job.runbook(), runbook);
            assert_eq!(found.doubt, Some(Doubt::UnknownCause));
        }
    }
}

#[test]
fn an_error_that_the_data_contradicts_is_tested_with_a_start() {
    let view = cluster([Runs, Runs, Loops("panic: crc mismatch")]);
    let findings = diagnose(&view);
    assert_eq!(findings[0].cause, Cause::Crashes);

    let start = remedies(&view, &findings, &[]).candidates.remove(0);
    assert_eq!(start.job.runbook(), "start.etcdrb");
    let after_failure = remedies(&view, &findings, &[start]).candidates.remove(0);
    assert_eq!(after_failure.job.runbook(), "replace.etcdrb");
}

#[test]
fn a_run_that_has_just_failed_leads_to_the_next() {
    let mut view = cluster([GivenUp, GivenUp, Wiped]);
    for n in 1..=2 {
        facts(&mut view, n).log.notable = vec!["panic: the moon is full".to_owned()];
    }
    let mut tried = Vec::new();
    for expected in ["start.etcdrb", "recover-majority.etcdrb"] {
        let next = remedies(&view, &diagnose(&view), &tried).candidates.remove(0);
        assert_eq!(next.job.runbook(), expected);
        tried.push(next);
    }
    let last = remedies(&view, &diagnose(&view), &tried);
    assert!(
        last.candidates.is_empty() && last.choices.len() == 1,
        "the other survivor is left: {last:?}"
    );
}

#[test]
fn a_member_that_has_failed_is_only_started_with_others_if_quorum_needs_it() {
    for (states, hosts) in [
        ([Stopped, Stopped, GivenUp], "etcd1,etcd2"),
        ([Runs, Stopped, GivenUp], "etcd2"),
        ([Stopped, GivenUp, Wiped], "etcd1,etcd2"),
    ] {
        assert_eq!(first_run(states), Some(format!("start.etcdrb only={hosts}")));
    }
}

#[test]
fn a_rebuild_that_waits_for_a_person_is_named() {
    let found = advice(&cluster([FullDisk, Wiped, Wiped]));
    let is_named = |(runbook, why): &(String, String)| {
        runbook == "recover-majority.etcdrb" && why.contains("manual task")
    };
    assert!(found.not_chosen.iter().any(is_named), "{found:?}");
}

/// Each way in which a dead host shows to etcd's client, while SSH times out.
fn with_dead_hosts(states: [State; 3]) -> [View; 4] {
    use SilentCause::{HostUnreachable, NoCertificate, Refused, Timeout};
    [Timeout, Refused, HostUnreachable, NoCertificate].map(|cause| {
        let mut view = cluster(states);
        for (n, _) in (1..).zip(states).filter(|(_, state)| *state == Unreachable) {
            let error = HostError::Timeout { host: host(n), limit_s: 10 };
            view.hosts.insert(host(n), Err(error));
            silence(&mut view, n, cause);
        }
        view
    })
}

#[test]
fn only_a_person_removes_the_member_of_a_dead_host() {
    for view in with_dead_hosts([Runs, Runs, Unreachable]) {
        let found = advice(&view);
        assert_eq!(found.candidates, []);
        assert_eq!(found.choices[0][0].effect, "removes etcd3 from the cluster");
        assert_eq!(found.doubt, Some(Doubt::MayComeBack("etcd3".to_owned())));
    }
}

#[test]
fn a_rebuild_without_a_dead_host_needs_an_answer() {
    for states in [[Runs, Unreachable, Unreachable], [Stopped, Wiped, Unreachable]] {
        for view in with_dead_hosts(states) {
            let rebuild = &advice(&view).candidates[0];
            assert_eq!(rebuild.job.runbook(), "recover-majority.etcdrb");
            assert!(rebuild.gives_up_hosts);
        }
    }
}

#[test]
fn a_member_that_serves_is_not_rebuilt_because_the_inventory_lacks_its_peers() {
    let mut view = healthy_cluster(3);
    for n in 2..=3 {
        view.specs.remove(&host(n));
        view.hosts.remove(&host(n));
        view.cluster.members.remove(&host(n));
    }
    assert_eq!(remedies(&view, &diagnose(&view), &[]), Remedies::default());
}

#[test]
fn a_rebuild_beside_voters_that_listen_says_that_it_splits_the_cluster() {
    let mut view = after(1, |view| stop_with(view, 1, &[1, 2, 3], "ab"));
    for n in 2..=3 {
        let endpoint = spec(n).peer_endpoint().to_string();
        let tried = &mut facts(&mut view, 1).endpoints;
        tried.insert(endpoint, Connect::Accepted);
    }
    let stored = view.stored.get_mut(&host(1)).unwrap().as_mut().unwrap();
    (stored.database, stored.log) = (None, None);
    wipe(&mut view, 1);
    view.backups.push(backup_at(2));

    let found = advice(&view);
    let rebuild = &found.candidates[0];
    assert_eq!(rebuild.job.runbook(), "restore.etcdrb");
    let listening = Doubt::MayStillServe("`etcd2`, `etcd3`".to_owned());
    assert_eq!(rebuild.doubt, Some(listening));
    let mut overrides = rebuild.may_override.iter();
    let (_, risk) = overrides.find(|(name, _)| *name == "attested-dead").unwrap();
    assert!(risk.contains("two clusters take writes"), "{risk}");
}

#[test]
fn a_wrong_member_list_gets_a_warning_and_costs_no_member() {
    let view = three(|view| {
        for member in &mut status(view, 3).members.as_mut().unwrap()[..2] {
            member.is_learner = true;
        }
    });
    assert_eq!(remedies(&view, &diagnose(&view), &[]), Remedies::default());
    let warnings = runbook_diagnosis::warnings(&view, &[]);
    assert!(
        warnings
            .iter()
            .any(|found| found.cause == Cause::WrongMemberList && found.host == Some(host(3)))
    );
}

#[test]
fn a_member_that_may_be_replaced_is_only_removed_by_choice() {
    for state in [Wiped, UNKNOWN] {
        let found = advice(&cluster([Runs, Runs, state]));
        let runbooks = |remedies: &[Remedy]| -> Vec<_> {
            remedies.iter().map(|remedy| remedy.job.runbook()).collect()
        };
        let candidates = runbooks(&found.candidates);
        assert!(candidates.contains(&"replace.etcdrb"), "{state:?}: {candidates:?}");
        assert!(!candidates.contains(&"scale-down.etcdrb"), "{state:?}");
        assert_eq!(runbooks(&found.choices.concat()), ["scale-down.etcdrb"]);
    }
}

#[test]
fn hosts_on_which_a_package_has_started_etcd_join_the_one_with_data() {
    const DEFAULT_ID: u64 = 0x8e9e_05c5_2164_694d;
    let mut view = healthy_cluster(3);
    for (n, revision) in [(1, 10), (2, 1), (3, 1)] {
        let own = status(&mut view, n);
        own.member_id = DEFAULT_ID;
        own.leader = DEFAULT_ID;
        own.revision = revision;
        own.raft_applied_index = 20;
        own.members = Some(vec![Member {
            id: DEFAULT_ID,
            name: "default".to_owned(),
            peer_urls: vec!["http://localhost:2380".to_owned()],
            ..Member::default()
        }]);
    }
    let task = advice(&view).task.unwrap();
    assert!(task.contains("as root on etcd2, etcd3;"), "{task}");
    assert_eq!(candidates(&view), [""; 0]);
}
