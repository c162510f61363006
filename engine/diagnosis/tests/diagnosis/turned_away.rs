//! A cluster isn't healthy just because its members serve.

use runbook_diagnosis::{Cause, QUESTIONS, diagnose, not_checked, split_brain, warnings};
use runbook_model::facts::{LogLine, Speaker};
use runbook_model::view::View;

use crate::support::*;

fn called(members: usize, callers: &[&str], age_s: i64) -> View {
    let mut view = healthy_cluster(members);
    for id in callers {
        facts(&mut view, 1).log.lines.push(LogLine {
            speaker: Speaker::Etcd,
            age_s,
            text: format!(
                r#"{{"msg":"request cluster ID mismatch","remote-peer-server-name":"{id}"}}"#
            ),
        });
    }
    view
}

fn verdict(view: &View) -> &'static str {
    let findings = diagnose(view);
    if findings.iter().any(|found| found.cause == Cause::SplitBrain) {
        "finding"
    } else if warnings(view, &findings).iter().any(|found| found.cause == Cause::SplitBrain) {
        "warning"
    } else {
        "nothing"
    }
}

#[test]
fn rejected_peers_show_a_split_brain() {
    assert_eq!(verdict(&called(1, &["aa"], 0)), "finding");
    assert_eq!(verdict(&called(3, &["aa", "bb"], 0)), "finding");
    assert_eq!(verdict(&called(3, &["aa", "aa"], 0)), "warning", "one stray peer");
    assert_eq!(verdict(&called(1, &["aa", "bb"], 60)), "nothing", "they have stopped");
    assert_eq!(verdict(&called(3, &["2"], 0)), "nothing", "a known member");
}

#[test]
fn a_log_that_was_not_read_is_reported() {
    let mut view = healthy_cluster(1);
    assert!(!not_checked(&view).concat().contains("split brain"));
    facts(&mut view, 1).log.unread = Some("etcd writes it to /dev/null".to_owned());
    assert!(not_checked(&view).concat().contains("etcd writes it to /dev/null"));
}

#[test]
fn each_caller_has_to_call_again() {
    let age_s = |calls: &[(&str, i64)]| {
        let mut view = healthy_cluster(3);
        for (id, age_s) in calls {
            let lines = facts(&mut called(3, &[id], *age_s), 1).log.lines.clone();
            facts(&mut view, 1).log.lines.extend(lines);
        }
        (QUESTIONS.complaint_age_s)(&view)
    };
    assert_eq!(age_s(&[("aa", 5), ("aa", 0)]), Some(0));
    assert_eq!(age_s(&[("bb", 5), ("aa", 0)]), Some(5));
    assert_eq!(age_s(&[("bb", 7), ("aa", 0)]), Some(0), "too old to count");
    assert_eq!(age_s(&[("2", 3)]), None, "a known member");
}

#[test]
fn only_unknown_addresses_are_named() {
    let mut view = called(3, &["aa"], 0);
    let [own, other, loopback] =
        ["10.9.0.2", "10.9.0.7", "127.0.0.1"].map(|ip| ip.parse().unwrap());
    facts(&mut view, 2).addresses.push(own);
    facts(&mut view, 1).log.peer_callers = [own, other, loopback].into();
    assert_eq!(split_brain(&view).unwrap().addresses, ["10.9.0.7"]);
}
