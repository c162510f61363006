//! What an old error, a missing fact or an unknown cause may not lead to.

use std::collections::BTreeSet;

use runbook_diagnosis::advice::why_run_is_futile;
use runbook_diagnosis::{Cause, Doubt, diagnose, not_checked, remedies};
use runbook_model::cluster::SilentCause;
use runbook_model::facts::{LogLine, OtherUnit, Speaker};
use runbook_model::view::View;

use crate::findings::{candidates, causes};
use crate::support::*;

/// The third member has failed with this error, so many seconds ago.
fn failed(error: &str, age_s: i64) -> View {
    three(|view| {
        stop(view, 3);
        let at = jiff::Timestamp::from_second(view.now - age_s).unwrap();
        let line = serde_json::json!({"level": "fatal", "ts": at.to_string(), "msg": error});
        facts(view, 3).log.notable = vec![line.to_string()];
    })
}

#[test]
fn only_a_recent_error_names_a_cause() {
    let error = "Was the raft log corrupted, truncated, or lost?";
    assert_eq!(causes(&failed(error, 30)), [Cause::OutdatedData]);

    let old = failed(error, 7_200);
    assert_eq!(causes(&old), [Cause::Crashes]);
    assert_eq!(candidates(&old), ["start.etcdrb only=etcd3"]);
}

#[test]
fn an_address_that_is_back_only_needs_a_start() {
    let mut view = failed("listen tcp 10.0.0.3:2380: bind: cannot assign requested address", 5);
    facts(&mut view, 3).addresses = vec![[10, 0, 0, 9].into()];
    assert_eq!(causes(&view), [Cause::AddressChanged]);

    facts(&mut view, 3).addresses = vec![[10, 0, 0, 3].into()];
    assert_eq!(causes(&view), [Cause::Crashes]);
    assert_eq!(candidates(&view), ["start.etcdrb only=etcd3"]);
}

#[test]
fn an_unknown_error_gets_the_meaning_that_explain_has() {
    let finding = &diagnose(&failed("conflicting environment variable", 5))[0];
    assert!(finding.evidence[1].contains("both as a flag and as an environment variable"));
}

#[test]
fn a_unit_with_another_name_may_be_the_member() {
    let mut view = healthy_cluster(1);
    wipe(&mut view, 1);
    let host_facts = facts(&mut view, 1);
    host_facts.has_systemd = true;
    host_facts.services.get_mut("etcd").unwrap().exists = false;
    host_facts.log.other_units =
        vec![OtherUnit { name: "snap.etcd.etcd".to_owned(), state: "failed".to_owned() }];

    assert_eq!(causes(&view), [Cause::NoAnswer]);
    assert!(diagnose(&view)[0].summary.contains("snap.etcd.etcd.service"));
    assert!(candidates(&view).is_empty());
}

#[test]
fn a_host_without_a_login_is_listed_although_its_member_serves() {
    let view = three(|view| {
        let error = runbook_model::facts::HostError::SudoPassword { host: host(2) };
        view.hosts.insert(host(2), Err(error));
    });
    assert_eq!(
        not_checked(&view),
        ["disks, clock and logs on etcd2: sudo needs a password on `etcd2`"]
    );
}

#[test]
fn a_running_member_is_only_replaced_by_choice_after_a_restart() {
    let offered = |age_ms| {
        let view = three(|view| {
            silence(view, 3, SilentCause::NoLeader);
            let pid = view.member_process(&host(3)).unwrap().pid;
            let host_facts = facts(view, 3);
            host_facts.process_ages_ms.insert(pid, age_ms);
            host_facts.log.lines.push(LogLine {
                speaker: Speaker::Etcd,
                age_s: 3,
                text: "failed to publish local member to cluster through raft".to_owned(),
            });
        });
        remedies(&view, &diagnose(&view), &[])
    };

    let early = offered(30_000);
    assert!(early.candidates.is_empty() && early.choices.is_empty());
    let late = offered(200_000);
    assert!(late.candidates.is_empty());
    assert_eq!(late.doubt, Some(Doubt::UnknownCause));
}

#[test]
fn a_run_is_futile_if_it_waits_for_a_member_without_data() {
    let findings = diagnose(&three(|view| wipe(view, 3)));
    let why = |n| why_run_is_futile(&BTreeSet::from([host(n)]), &findings);
    assert!(why(3).is_some() && why(2).is_none());
}

#[test]
fn data_without_a_unit_is_no_reason_to_set_a_host_up() {
    let mut view = three(|view| stop(view, 3));
    for n in 1..=3 {
        facts(&mut view, n).services.get_mut("etcd").unwrap().exists = false;
    }
    let findings = diagnose(&view);
    assert!(findings[0].summary.contains("can't tell what starts it"), "{findings:?}");
    assert_eq!(candidates(&view), [""; 0]);
}
