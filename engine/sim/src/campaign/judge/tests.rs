//! Each rule reports what breaks it, and nothing else.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::action::{Access, Action, ServiceState};
use runbook_model::event::RunEnd;
use runbook_model::facts::LockFacts;
use runbook_model::host::ServiceManager;
use runbook_model::plan::{
    Change, HostWork, OnFailure, OnUnreachable, Place, Plan, PlanItem, PlanStep, PlannedAction,
    Strategy,
};
use runbook_model::quorum::Quorum;

use super::{SafetyRule, judge};
use crate::campaign::Start;
use crate::campaign::operator::{ScheduleEnd, ScheduleRun, run_schedule};
use crate::campaign::schedule::Schedule;
use crate::campaign::scheduled_fault::ScheduledFault;
use crate::cluster::Store;
use crate::faults::{Fault, OrderRef};
use crate::model::{AppliedAction, Model, OrderContext, QuorumLoss, SimHost};
use crate::setup::member_spec;

const NO_FAULTS: Schedule =
    Schedule { id: 0, start: 0, faults: Vec::new(), rolls_back: false, gives_up: true };

/// Three members, and a plan that does nothing.
fn start() -> Start {
    let specs: BTreeMap<_, _> = (1..=3).map(member_spec).map(|s| (s.host.clone(), s)).collect();
    let mut store = Store::empty();
    store.put("colour", "green");
    Start {
        name: "a healthy cluster".to_owned(),
        model: Model::formed(&specs, &store),
        plan: Arc::new(Plan {
            version: 1,
            tool: String::new(),
            run: "r1".to_owned(),
            runbook: "idle".to_owned(),
            about: String::new(),
            sources: Vec::new(),
            cluster: "prod".to_owned(),
            parameters: Vec::new(),
            targets: BTreeMap::new(),
            members: specs,
            quorum_before: Quorum { voters: 3, healthy: 3, unknown: 0 },
            locks: BTreeMap::new(),
            converged: None,
            requires: Vec::new(),
            items: Vec::new(),
            on_failure: OnFailure::Rollback,
            load_ms: 0,
            losses: Vec::new(),
            forecast: Default::default(),
            failure_steps: Vec::new(),
            then: Vec::new(),
            programs_run: Vec::new(),
            warnings: Vec::new(),
            details: Vec::new(),
        }),
    }
}

/// The rules that are broken if the result of a good run is changed.
fn broken(change: impl FnOnce(&mut ScheduleRun)) -> Vec<SafetyRule> {
    let start = start();
    let mut result = run_schedule(&start, &NO_FAULTS);
    change(&mut result);
    let breaches = judge(&start, &NO_FAULTS, &result);
    breaches.into_iter().map(|b| b.rule).collect()
}

fn applied_action(attempt: u32, boot: u32) -> AppliedAction {
    AppliedAction {
        host: member_spec(1).host,
        step: 1,
        attempt,
        undo: false,
        action: 0,
        changed: true,
        boot,
    }
}

#[test]
fn a_good_run_breaks_no_rule() {
    assert_eq!(broken(|_| {}), []);
}

#[test]
fn finds_an_order_that_was_carried_out_twice() {
    let repeated = |result: &mut ScheduleRun| {
        result.model.log = vec![applied_action(1, 1), applied_action(1, 1)]
    };
    assert_eq!(broken(repeated), [SafetyRule::Twice]);
}

#[test]
fn allows_a_repeated_change_only_after_a_restart() {
    let repeated_after_boot = |boot| {
        move |result: &mut ScheduleRun| {
            result.model.log = vec![applied_action(1, 1), applied_action(2, boot)]
        }
    };
    assert_eq!(broken(repeated_after_boot(1)), [SafetyRule::Twice]);
    assert_eq!(broken(repeated_after_boot(2)), []);
}

#[test]
fn allows_a_repeated_change_after_its_undo() {
    let undone = |result: &mut ScheduleRun| {
        let undo = AppliedAction { undo: true, ..applied_action(1, 1) };
        result.model.log = vec![applied_action(1, 1), undo, applied_action(2, 1)];
    };
    assert_eq!(broken(undone), []);
}

#[test]
fn finds_lost_writes() {
    let lost = |result: &mut ScheduleRun| {
        for host in result.model.hosts.values_mut() {
            for dir in host.data.values_mut() {
                dir.member.as_mut().unwrap().store.keys.clear();
            }
        }
    };
    assert_eq!(broken(lost), [SafetyRule::Writes]);
    // If a single member lags behind, nothing is lost.
    let lagging = |result: &mut ScheduleRun| {
        let host = result.model.hosts.get_mut(&member_spec(3).host).unwrap();
        let data = host.data.get_mut("/var/lib/etcd").unwrap();
        data.member.as_mut().unwrap().store = Store::empty();
    };
    assert_eq!(broken(lagging), []);
}

#[test]
fn finds_a_foreseeable_loss_of_quorum() {
    let loss = |unforeseen, by: bool| {
        move |result: &mut ScheduleRun| {
            let cluster = result.model.running_member(&member_spec(1).host).unwrap().cluster_id;
            let order =
                OrderContext { host: member_spec(1).host, step: 1, undo: false, since_ms: 0 };
            result.model.quorum_losses.push(QuorumLoss {
                cluster,
                by: by.then_some(order),
                unforeseen,
            });
        }
    };
    assert_eq!(broken(loss(false, true)), [SafetyRule::Quorum]);
    assert_eq!(broken(loss(true, true)), [], "a fault came after the last check");
    assert_eq!(broken(loss(false, false)), [], "a fault caused it");
}

#[test]
fn finds_leftover_locks() {
    let held = |result: &mut ScheduleRun| {
        let lock = LockFacts { run: "r1".to_owned(), holder: String::new(), since: String::new() };
        let host = result.model.hosts.get_mut(&member_spec(2).host).unwrap();
        host.locks.insert("prod".to_owned(), lock);
    };
    assert_eq!(broken(held), [SafetyRule::Locks]);
}

#[test]
fn finds_runs_that_never_finish() {
    let never = |result: &mut ScheduleRun| result.end = ScheduleEnd::NeverFinished(None);
    assert_eq!(broken(never), [SafetyRule::End]);
    let stuck = |result: &mut ScheduleRun| {
        result.end = ScheduleEnd::Run(RunEnd::Stuck { reason: String::new() });
    };
    assert!(broken(stuck).contains(&SafetyRule::End));
}

#[test]
fn finds_changes_that_the_run_did_not_report() {
    let changed = |result: &mut ScheduleRun| {
        result.end = ScheduleEnd::Run(RunEnd::Refused {
            reason: runbook_model::reasons::StopReason::Failure(String::new()),
        });
        let host = result.model.hosts.get_mut(&member_spec(2).host).unwrap();
        host.files.remove("/etc/etcd/etcd.conf");
    };
    assert_eq!(broken(changed), [SafetyRule::Outcome]);
}

#[test]
fn finds_conditions_that_fail_after_the_run() {
    let failed_conditions = |result: &mut ScheduleRun| {
        result.failed_conditions.push("`cluster-healthy(members)`".to_owned())
    };
    assert_eq!(broken(failed_conditions), [SafetyRule::Outcome]);
}

#[test]
fn reports_a_second_cluster_first() {
    let second = |result: &mut ScheduleRun| {
        result.model.second_clusters.push("a second one".to_owned());
        result.end = ScheduleEnd::NeverFinished(None);
    };
    assert_eq!(broken(second), [SafetyRule::SecondCluster, SafetyRule::End]);
}

/// A plan with one step on the first host. Nothing in it can be undone.
fn start_with(actions: Vec<Action>) -> Start {
    let mut start = start();
    let planned = |action| PlannedAction {
        action,
        summary: String::new(),
        change: Change::Opaque,
        undo: Vec::new(),
        place: Place::default(),
    };
    let step = PlanStep {
        number: 1,
        title: "Prepare".to_owned(),
        place: Place::default(),
        strategy: Strategy::Parallel,
        leader_last: false,
        timeout_ms: 60_000,
        retries: 0,
        retry_pause_ms: 0,
        on_unreachable: OnUnreachable::Fail,
        undo_on_failure: false,
        role: Default::default(),
        requires: Vec::new(),
        ensures: Vec::new(),
        work: vec![HostWork {
            host: member_spec(1).host,
            actions: actions.into_iter().map(planned).collect(),
        }],
        skipped: None,
        quorum_after: start.plan.quorum_before,
    };
    let mut plan = (*start.plan).clone();
    plan.items.push(PlanItem::Step(Box::new(step)));
    start.plan = Arc::new(plan);
    start
}

#[test]
fn finds_differences_from_the_plan() {
    let access = Access { mode: 0o755, ..Access::default() };
    let start = start_with(vec![
        Action::User { name: "backup".to_owned(), home: "/srv".to_owned() },
        Action::Directory { path: "/srv/etcd".to_owned(), access: access.clone() },
        Action::WriteFile { path: "/srv/etcd/note".to_owned(), content: "new".into(), access },
        Action::CopyFile { path: "/srv/etcd/note".to_owned(), copy: "/srv/etcd/copy".to_owned() },
        Action::Service {
            unit: "etcd".to_owned(),
            manager: ServiceManager::Systemd,
            process: None,
            state: ServiceState::Running,
            enabled: Some(false),
            wait_s: 0,
        },
    ]);
    let observed = |change: fn(&mut SimHost)| {
        let mut result = run_schedule(&start, &NO_FAULTS);
        change(result.model.hosts.get_mut(&member_spec(1).host).unwrap());
        let breaches = judge(&start, &NO_FAULTS, &result);
        breaches.into_iter().map(|b| b.observed).collect::<String>()
    };
    assert_eq!(observed(|_| {}), "");
    let expect = |change: fn(&mut SimHost), difference: &str| {
        let expected = format!("it reports done, but etcd1: {difference}");
        assert_eq!(observed(change), expected);
    };
    expect(|h| assert!(h.users.remove("backup")), "there is no user backup");
    expect(|h| drop(h.dirs.remove("/srv/etcd")), "there is no directory /srv/etcd");
    let copy = "/srv/etcd/copy doesn't have the planned content";
    expect(|h| drop(h.files.remove("/srv/etcd/copy")), copy);
    expect(|h| h.services.get_mut("etcd").unwrap().enabled = true, "etcd starts at boot");
}

/// No one can undo a command, and the run reports that.
#[test]
fn allows_what_a_command_created() {
    let command = Action::Shell {
        script: "touch /srv/created".to_owned(),
        env: Vec::new(),
        creates: Some("/srv/created".to_owned()),
        check: None,
        read_only: false,
        late: Default::default(),
    };
    let start = start_with(vec![command, Action::DaemonReload]);
    let fault = ScheduledFault::Order {
        order: OrderRef { host: member_spec(1).host, step: 1, undo: false },
        fault: Fault::Fails { action: 1 },
    };
    let schedule = Schedule { faults: vec![fault], ..NO_FAULTS };
    let result = run_schedule(&start, &schedule);
    let rolled_back = matches!(result.end, ScheduleEnd::Run(RunEnd::RolledBack { .. }));
    assert!(rolled_back, "{:?}", result.end);
    assert_eq!(judge(&start, &schedule, &result), []);
}
