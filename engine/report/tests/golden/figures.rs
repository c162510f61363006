//! Quorum and times, from plans and from journals with known times.

use runbook_model::data::{Loss, Mark};
use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::forecast::{KeyCount, KeyLoss};
use runbook_model::guard::{Guard, Harm};
use runbook_model::plan::PlanItem;
use runbook_model::quorum::Quorum;
use runbook_model::reasons::StopReason;
use runbook_report::impact::Impact;
use runbook_report::plan::{Detail, human, markdown};
use runbook_report::run::{Tracker, finished_step, replay};
use runbook_report::style::Style;

use crate::support::{done, failed, host, is_start_of, journal, plan, step_ended, work};

const fn quorum(healthy: usize, voters: usize) -> Quorum {
    Quorum { voters, healthy, unknown: 0 }
}

fn stop_step() -> usize {
    plan("restore").steps().find(|step| step.title == "Stop etcd").unwrap().number
}

/// The restore until it has stopped these members one after another. Events are 150 ms apart.
fn stopped(hosts: &[&str], then: Vec<Event>) -> Vec<Record> {
    let step = stop_step();
    let mut events = vec![Event::StepStarted { step }];
    events.extend(hosts.iter().flat_map(|host| work(step, host, false, vec![done()])));
    journal("restore", is_start_of(step), [events, then].concat())
}

#[test]
fn a_stopped_member_is_not_healthy() {
    let health = |hosts| Tracker::fold(&stopped(hosts, Vec::new())).health().unwrap();
    assert_eq!(health(&["etcd1"]), "2/3 healthy, can lose 0");
    assert_eq!(health(&["etcd1", "etcd1"]), "2/3 healthy, can lose 0");
    assert!(health(&["etcd1", "etcd2"]).contains("NO QUORUM"));
}

#[test]
fn a_step_takes_as_long_as_all_its_batches() {
    let step = stop_step();
    let end = StepEnd::Changed;
    let records = stopped(&["etcd1", "etcd2", "etcd3"], vec![step_ended(step, end)]);
    let line = finished_step(step, end, &Tracker::fold(&records));
    assert!(line.ends_with("done in 1.0 s"), "{line}");
}

#[test]
fn an_outage_lasts_from_the_loss_of_quorum_until_it_is_seen_again() {
    let seen = [0, 2, 3].map(|healthy| Event::QuorumSeen { quorum: quorum(healthy, 3) });
    let records = stopped(&["etcd1", "etcd2", "etcd3"], seen.to_vec());
    assert_eq!(Impact::of_journal(&records).unwrap().outage_ms, Some(600));
    let open = Impact::of_journal(&records[..records.len() - 2]).unwrap();
    assert_eq!(open.outage_ms, None);
    assert!(open.down.text.contains("still down"), "{open:?}");
}

#[test]
fn a_change_of_size_is_no_loss_of_quorum() {
    for (before, after) in [(1, 3), (3, 1)] {
        let mut plan = plan("restore");
        let mut step = plan.steps().next().unwrap().clone();
        (plan.quorum_before, step.quorum_after) = (quorum(before, before), quorum(after, after));
        plan.items = vec![PlanItem::Step(step.into())];
        assert!(!markdown(&plan, Detail::BRIEF, None).contains("NO QUORUM"));
        assert_eq!(Impact::of_plan(&plan).down.text, "not at all");
    }
}

#[test]
fn a_loss_of_quorum_outside_an_outage_is_never_green() {
    let mut plan = plan("restore");
    plan.items.retain(|item| !matches!(item, PlanItem::OutageBegins { .. } | PlanItem::OutageEnds));
    assert!(markdown(&plan, Detail::BRIEF, None).starts_with("## RISKY"));
    assert!(human(&plan, Style::PLAIN, Detail::BRIEF).contains("NO QUORUM outside an outage"));
}

#[test]
fn later_writes_are_shown_whenever_the_run_would_discard_them() {
    let shows_later_writes = |healthy, until| {
        let mut plan = plan("restore");
        plan.quorum_before = quorum(healthy, 3);
        plan.forecast.keys = Some(KeyCount::Counted(KeyLoss::default()));
        plan.losses = vec![Loss { host: host("etcd1"), lacks: None, until, is_read_in_run: false }];
        let loses = Impact::of_plan(&plan).loses.text;
        loses.contains("any write after this plan")
    };
    assert!(shows_later_writes(3, None));
    assert!(shows_later_writes(0, None));
    assert!(!shows_later_writes(0, Some(Mark::default())));
}

#[test]
fn a_loss_beside_the_counted_keys_is_never_called_nothing() {
    let mut plan = plan("restore");
    plan.quorum_before = quorum(0, 3);
    plan.forecast.keys = Some(KeyCount::Counted(KeyLoss::default()));
    plan.losses.clear();
    assert_eq!(Impact::of_plan(&plan).loses.text, "nothing");

    let mut with_v2 = plan.clone();
    let hosts = vec![host("etcd1")];
    with_v2.requires[0].guard = Guard::Harmless { harm: Harm::V2Keys { hosts } };
    assert_eq!(Impact::of_plan(&with_v2).loses.text, "all keys of the v2 API");

    plan.quorum_before = quorum(0, 4);
    assert_eq!(
        Impact::of_plan(&plan).loses.text,
        "any writes that are only on 1 member that this run leaves out"
    );
}

#[test]
fn a_cluster_without_a_serving_member_is_down_unless_none_was_checked() {
    let down = |unknown| {
        let mut plan = plan("restore");
        plan.quorum_before = Quorum { unknown, ..quorum(0, 3) };
        Impact::of_plan(&plan).down.text
    };
    let expected =
        "now, unless the 2 members that couldn't be checked still serve; back after step";
    assert!(down(2).starts_with(expected), "{}", down(2));
    assert!(!down(3).starts_with("now"), "{}", down(3));
}

#[test]
fn a_failed_step_gives_its_duration_before_its_reason() {
    let step = stop_step();
    let end = StepEnd::NotEnsured;
    let records = stopped(&["etcd1", "etcd2", "etcd3"], vec![step_ended(step, end)]);
    let line = finished_step(step, end, &Tracker::fold(&records));
    assert!(line.contains("FAILED after 1.0 s: an `ensure`"), "{line}");
}

#[test]
fn a_repair_accounts_for_every_step_number() {
    let mut tracker = Tracker::fold(&stopped(&["etcd1"], Vec::new()));
    tracker.is_brief = true;
    assert!(tracker.shows_end(stop_step(), StepEnd::Unchanged));
}

#[test]
fn an_action_that_failed_is_not_listed_as_done() {
    let plan = plan("restore");
    let step = stop_step();
    let stop = plan.steps().find(|one| one.number == step).unwrap();
    let change = format!("{} on etcd1", stop.work[0].actions[0].summary);
    let lines = |outcome| {
        let end = RunEnd::RolledBack {
            reason: StopReason::Failure("exit status 1".to_owned()),
            except: vec![change.clone()],
        };
        let mut events = work(step, "etcd1", false, vec![outcome]).to_vec();
        events.push(Event::RunEnded { end });
        replay(&stopped(&[], events))
    };
    assert!(lines(done()).contains(&format!("not undone: {change}")));
    let label = "failed, and may have left changes";
    assert!(lines(failed("no", "")).contains(&format!("{label}: {change}")));
}

#[test]
fn the_journal_of_a_run_on_hosts_without_etcd_misses_no_quorum() {
    let seen = Event::QuorumSeen { quorum: quorum(0, 3) };
    let mut records = journal("deploy", is_start_of(1), vec![seen]);
    let Event::RunStarted { plan, .. } = &mut records[0].event else {
        panic!("the run starts with something else");
    };
    // Like a preflight, it requires free ports, and starts no member.
    plan.items.truncate(1);
    let text = replay(&records);
    assert!(text.contains("quorum: no member is running"), "{text}");
    let down = Impact::of_journal(&records).unwrap().down.text;
    assert_eq!(down, "not at all: no member is running");
}
