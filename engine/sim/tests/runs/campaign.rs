//! Campaigns find broken rules, and find them again; they find nothing in good plans.

use std::sync::Arc;

use runbook_model::action::Action;
use runbook_model::plan::{OnFailure, Plan, PlanItem, PlanStep, Strategy};
use runbook_sim::campaign::{
    Campaign, HostFault, Report, SafetyRule, Schedule, ScheduledFault, Start,
};
use runbook_sim::{Fault, Model, OrderRef, Trigger};

use super::plans::*;
use super::restore::restore_plan;

fn start(name: &str, model: Model, plan: Plan) -> Start {
    Start { name: name.to_owned(), model, plan: Arc::new(plan) }
}

/// A restore like the shipped one: stopped members don't start at boot, and the start of the new
/// members isn't undone.
fn safe_restore(before: &Model) -> Plan {
    let mut plan = restore_plan(&specs(3), before);
    plan.on_failure = OnFailure::RollbackBeforeIrreversible;
    for item in &mut plan.items {
        match item {
            PlanItem::Step(step) if step.number == 3 => set_enabled(step, false),
            PlanItem::Step(step) if step.number == 6 => set_enabled(step, true),
            _ => {}
        }
    }
    let at =
        plan.items.iter().position(|i| matches!(i, PlanItem::Step(s) if s.number == 6)).unwrap();
    let prompt = "a new cluster starts".to_owned();
    plan.items.insert(at, PlanItem::Irreversible { prompt });
    plan
}

/// A bootstrap like the shipped one: a rollback moves the new data away.
fn safe_deploy() -> Plan {
    let mut plan = deploy_plan(&specs(3));
    if let PlanItem::Step(configure) = &mut plan.items[0] {
        for action in configure.work.iter_mut().map(|w| &mut w.actions[1]) {
            action.undo.push(Action::ArchiveDataDir {
                data_dir: "/var/lib/etcd".to_owned(),
                aside: format!("/var/lib/etcd.{RUN}.failed"),
            });
        }
    }
    plan
}

fn set_enabled(step: &mut PlanStep, enabled_after: bool) {
    for action in step.work.iter_mut().flat_map(|w| &mut w.actions) {
        let undo = action.undo.iter_mut().map(|a| (a, !enabled_after));
        for (action, enabled_after) in undo.chain([(&mut action.action, enabled_after)]) {
            if let Action::Service { enabled, .. } = action {
                *enabled = Some(enabled_after);
            }
        }
    }
}

/// A restore that asks its question last. If it fails before that, no one has accepted the loss.
fn unsafe_restore() -> Campaign {
    let before = cluster(3);
    let mut plan = restore_plan(&specs(3), &before);
    plan.items.sort_by_key(|item| matches!(item, PlanItem::Confirm { .. }));
    Campaign::new(vec![start("a healthy cluster", before, plan)])
}

fn on_threads(campaign: &Campaign, ids: &[u64], threads: usize) -> Report {
    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
    pool.build().unwrap().install(|| campaign.run(ids))
}

fn order(number: usize, step: usize) -> OrderRef {
    OrderRef { host: host(number), step, undo: false }
}

fn schedule(faults: Vec<ScheduledFault>) -> Schedule {
    Schedule { id: 77, start: 0, faults, rolls_back: false, gives_up: true }
}

fn broken_rules(campaign: &Campaign, faults: Vec<ScheduledFault>) -> Vec<SafetyRule> {
    let breaches = campaign.breaches(&schedule(faults));
    breaches.into_iter().map(|b| b.rule).collect()
}

fn off(number: usize, at: Trigger) -> ScheduledFault {
    ScheduledFault::Host { at, host: host(number), fault: HostFault::PowerLoss { back_ms: None } }
}

#[runbook_test::needs(time)]
#[test]
fn good_plans_break_no_rule() {
    let before = cluster(3);
    let restart = restart_plan(&specs(3), Strategy::RollingQuorumSafe);
    let plan = safe_restore(&before);
    let campaign = Campaign::new(vec![
        start("restore", before.clone(), plan),
        start("restart", before, restart),
        start("deploy", Model::bare(&specs(3)), safe_deploy()),
    ]);
    let report = campaign.run(&campaign.ids(1, 500));
    assert_eq!(report.failed, 0, "{:#?}", report.counterexamples);
    assert_eq!(report.counterexamples, []);
    let happened = |kind: &str| report.faults[kind].happened;
    for kind in [
        "corrupt disk",
        "dropped connection",
        "failing action",
        "host death",
        "unreachable host",
        "host restart",
        "killed runbook",
        "leader change",
        "partition",
        "slow host",
    ] {
        assert!(happened(kind) > 0, "{kind}: {:?}", report.faults);
    }
    assert!(report.resumes > 50 && report.writes > 500, "{report:?}");
    let ends = |index: usize| &report.starts[index].ends;
    assert!(ends(0)["done"] > 0 && ends(0)["rolled back"] > 0, "{report:?}");
}

#[runbook_test::needs(time)]
#[test]
fn the_same_seed_gives_the_same_report_on_any_number_of_threads() {
    let campaign = unsafe_restore();
    let ids = campaign.ids(7, 120);
    let one = on_threads(&campaign, &ids, 1);
    assert!(one.failed > 0 && !one.counterexamples.is_empty());
    assert_eq!(one, on_threads(&campaign, &ids, 5));
    // Again with a new campaign.
    assert_eq!(one, on_threads(&unsafe_restore(), &ids, 2));
    assert_ne!(campaign.ids(7, 9), campaign.ids(8, 9));
}

#[test]
fn a_counterexample_can_be_repeated_by_its_id() {
    let campaign = unsafe_restore();
    let report = campaign.run(&campaign.ids(7, 120));
    assert!(!report.counterexamples.is_empty());
    for counterexample in &report.counterexamples {
        let again = unsafe_restore().run(&[counterexample.id]);
        assert_eq!(again.failed, 1);
        assert!(again.counterexamples.contains(counterexample), "{:?}", again.counterexamples);
    }
}

#[test]
fn a_restore_without_a_point_of_no_return_is_not_undone_over_new_writes() {
    let before = cluster(3);
    let plan = restore_plan(&specs(3), &before);
    let campaign = Campaign::new(vec![start("a healthy cluster", before, plan)]);
    let mut found = campaign.run(&campaign.ids(7, 120)).counterexamples;
    found.retain(|example| example.breach.rule == SafetyRule::Writes);
    assert_eq!(found, []);
}

/// Only one of five faults breaks the rule.
#[test]
fn shrinks_a_schedule_to_the_fault_that_matters() {
    let campaign = unsafe_restore();
    let needle = ScheduledFault::Order { order: order(3, 7), fault: Fault::Fails { action: 0 } };
    let irrelevant =
        |number, step, fault| ScheduledFault::Order { order: order(number, step), fault };
    let haystack = schedule(vec![
        irrelevant(1, 1, Fault::LostAfter),
        irrelevant(2, 4, Fault::LostDuring),
        needle.clone(),
        ScheduledFault::Host {
            at: Trigger::OrderStarts(order(1, 5)),
            host: host(2),
            fault: HostFault::SlowNetwork { ms: 300 },
        },
        ScheduledFault::Kill { record: 12, written: true },
    ]);
    let without: Vec<_> = haystack.faults.iter().filter(|s| **s != needle).cloned().collect();
    assert_eq!(broken_rules(&campaign, without), []);
    let counterexample = campaign.counterexample(SafetyRule::Writes, &haystack).unwrap();
    assert_eq!(counterexample.shrunk.faults, [needle]);
    assert_eq!(counterexample.id, 77);
    assert_eq!(
        counterexample.faults[0],
        "step 7 \"Remove the pushed snapshot\" on etcd3: `RemoveUpload { path:` fails"
    );
    assert!(counterexample.breach.observed.contains("was acknowledged for client/"));
}

#[test]
fn restarting_all_members_at_once_loses_quorum() {
    let before = cluster(3);
    let parallel = restart_plan(&specs(3), Strategy::Parallel);
    let campaign = Campaign::new(vec![start("a healthy cluster", before, parallel)]);
    assert_eq!(broken_rules(&campaign, vec![]), [SafetyRule::Quorum]);
}

#[test]
fn a_declared_outage_may_lose_quorum() {
    let mut plan = restart_plan(&specs(3), Strategy::Parallel);
    let reason = "all at once".to_owned();
    plan.items.insert(0, PlanItem::OutageBegins { reason });
    plan.items.push(PlanItem::OutageEnds);
    let campaign = Campaign::new(vec![start("a healthy cluster", cluster(3), plan)]);
    assert_eq!(broken_rules(&campaign, vec![]), []);
}

/// The run isn't responsible for a fault that happens between its last check of the members and its
/// next action, but for one that it could have seen.
#[test]
fn a_run_is_responsible_for_faults_that_it_could_see() {
    let rolling = restart_plan(&specs(3), Strategy::Rolling { batch: 1 });
    let campaign = Campaign::new(vec![start("a healthy cluster", cluster(3), rolling)]);
    let late_fault = off(2, Trigger::OrderStarts(order(1, 1)));
    assert_eq!(broken_rules(&campaign, vec![late_fault]), []);
    let both = vec![off(2, Trigger::MembersQueried(1)), off(3, Trigger::MembersQueried(1))];
    assert_eq!(broken_rules(&campaign, both), [], "the run didn't cause the failure of two hosts");

    // One member is down, but the plan doesn't check that.
    let mut one_down = cluster(3);
    let services = &mut one_down.hosts.get_mut(&host(3)).unwrap().services;
    services.get_mut("etcd").unwrap().running = false;
    let mut careless = restart_plan(&specs(3), Strategy::Rolling { batch: 1 });
    if let PlanItem::Step(step) = &mut careless.items[0] {
        step.work.truncate(1);
        step.ensures.clear();
    }
    let campaign = Campaign::new(vec![start("one member down", one_down, careless)]);
    assert_eq!(broken_rules(&campaign, vec![]), [SafetyRule::Quorum]);
}

#[test]
fn excludes_starts_from_which_the_run_is_refused() {
    let mut plan = restart_plan(&specs(3), Strategy::Rolling { batch: 1 });
    let lost = runbook_model::guard::Guard::QuorumLost {
        ignores_unlisted: false,
        members: members(&specs(3)),
    };
    plan.requires.push(guard("quorum-lost(members)", lost, None));
    let campaign = Campaign::new(vec![start("a healthy cluster", cluster(3), plan)]);
    assert!(campaign.is_empty());
    assert!(campaign.excluded()[0].reason.contains("quorum-lost"));
}
