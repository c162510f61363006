//! Plans like those of the planner, and functions to run them and check the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::action::{Access, Action, ServiceState};
use runbook_model::event::{Event, Record};
use runbook_model::guard::{Guard, PlannedVerdict, Verdict};
use runbook_model::host::{HostName, MemberSpec, ServiceManager};
use runbook_model::last_check::Initiator;
use runbook_model::plan::{
    Change, HostWork, OnFailure, OnUnreachable, Place, Plan, PlanItem, PlanStep, PlannedAction,
    PlannedGuard, Strategy,
};
use runbook_model::quorum::Quorum;
use runbook_run::{
    FinishedRun, RunError, RunOptions, StopSender, execute, resume, rollback, stop_channel,
};
use runbook_sim::{MemoryJournal, Model, SimWorld, Store, config_text, member_spec, unit_text};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

pub const RUN: &str = "r1";
pub const SNAPSHOT: &str = "backup.db";
pub const UPLOADED: &str = "/var/tmp/runbook-r1/snapshot.db";

pub fn host(number: usize) -> HostName {
    HostName::new(format!("etcd{number}"))
}

pub fn specs(n: usize) -> BTreeMap<HostName, MemberSpec> {
    (1..=n).map(|i| (host(i), member_spec(i))).collect()
}

/// A store with one key.
pub fn store() -> Store {
    let mut store = Store::empty();
    store.put("colour", "green");
    store
}

/// A cluster with one more write than its snapshot.
pub fn cluster(n: usize) -> Model {
    let mut model = Model::formed(&specs(n), &store());
    model.put_snapshot(SNAPSHOT, store());
    assert!(model.put(&host(1), "colour", "red"));
    model
}

pub fn action(action: Action, undo: Vec<Action>) -> PlannedAction {
    PlannedAction {
        summary: format!("{action:?}").chars().take(20).collect(),
        action,
        change: Change::Changes { summary: String::new(), diff: None, unstored_diff: None },
        undo,
        place: Place::default(),
    }
}

pub fn read_only(reading: Action) -> PlannedAction {
    PlannedAction { change: Change::Reads, ..action(reading, vec![]) }
}

pub fn step(number: usize, title: &str, strategy: Strategy, work: Vec<HostWork>) -> PlanStep {
    PlanStep {
        number,
        title: title.to_owned(),
        place: Place::default(),
        strategy,
        leader_last: false,
        timeout_ms: 60_000,
        retries: 0,
        retry_pause_ms: 1_000,
        on_unreachable: OnUnreachable::Fail,
        undo_on_failure: false,
        role: Default::default(),
        requires: vec![],
        ensures: vec![],
        work,
        skipped: None,
        quorum_after: Quorum { voters: 0, healthy: 0, unknown: 0 },
    }
}

pub fn guard(text: &str, guard: Guard, within_ms: Option<u64>) -> PlannedGuard {
    PlannedGuard {
        guard,
        negated: false,
        text: text.to_owned(),
        verdict: PlannedVerdict::observed(Verdict::unknown(String::new())),
        otherwise: None,
        override_name: None,
        overridden: None,
        warn_only: false,
        within_ms,
        place: Place::default(),
    }
}

pub fn plan(specs: &BTreeMap<HostName, MemberSpec>, items: Vec<PlanItem>) -> Plan {
    Plan {
        version: 1,
        tool: "0.1.0".to_owned(),
        run: RUN.to_owned(),
        runbook: "test".to_owned(),
        about: String::new(),
        sources: vec![],
        cluster: "prod".to_owned(),
        parameters: vec![],
        targets: BTreeMap::new(),
        members: specs.clone(),
        quorum_before: Quorum { voters: specs.len(), healthy: specs.len(), unknown: 0 },
        locks: BTreeMap::new(),
        converged: None,
        requires: vec![],
        items,
        on_failure: OnFailure::Rollback,
        load_ms: 0,
        losses: Vec::new(),
        forecast: Default::default(),
        failure_steps: Vec::new(),
        then: Vec::new(),
        programs_run: Vec::new(),
        warnings: vec![],
        details: vec![],
    }
}

pub fn service(state: ServiceState) -> Action {
    Action::Service {
        unit: "etcd".to_owned(),
        manager: ServiceManager::Systemd,
        process: None,
        state,
        enabled: None,
        wait_s: 30,
    }
}

pub fn members(specs: &BTreeMap<HostName, MemberSpec>) -> Vec<HostName> {
    specs.keys().cloned().collect()
}

pub fn healthy(specs: &BTreeMap<HostName, MemberSpec>, within_s: u64) -> PlannedGuard {
    let members = members(specs);
    guard("cluster-healthy(members)", Guard::ClusterHealthy { members }, Some(within_s * 1000))
}

pub fn on_each(
    specs: &BTreeMap<HostName, MemberSpec>,
    actions: impl Fn(&MemberSpec) -> Vec<PlannedAction>,
) -> Vec<HostWork> {
    specs
        .values()
        .map(|spec| HostWork { host: spec.host.clone(), actions: actions(spec) })
        .collect()
}

/// Restarts the members, the leader last.
pub fn restart_plan(specs: &BTreeMap<HostName, MemberSpec>, strategy: Strategy) -> Plan {
    let work = on_each(specs, |_| vec![action(service(ServiceState::Restarted), vec![])]);
    let mut restart = step(1, "Restart etcd", strategy, work);
    restart.leader_last = true;
    restart.ensures.push(healthy(specs, 60));
    plan(specs, vec![PlanItem::Step(Box::new(restart))])
}

/// Writes each member's configuration and restarts it, one at a time.
pub fn change_plan(specs: &BTreeMap<HostName, MemberSpec>) -> Plan {
    let work = on_each(specs, |spec| {
        let path = spec.config.clone();
        let content = config_text(spec, &initial_cluster(specs), "prod-r1", "existing");
        let write = Action::WriteFile {
            path: path.clone(),
            content: content.into(),
            access: access(0o644),
        };
        let restart = || service(ServiceState::Restarted);
        vec![action(write, vec![Action::PutBack { path }]), action(restart(), vec![restart()])]
    });
    let change = step(1, "Change", Strategy::Rolling { batch: 1 }, work);
    plan(specs, vec![PlanItem::Step(Box::new(change))])
}

pub fn initial_cluster(specs: &BTreeMap<HostName, MemberSpec>) -> String {
    let pairs: Vec<_> = specs.values().map(|s| format!("{}={}", s.name, s.peer_url())).collect();
    pairs.join(",")
}

pub fn access(mode: u32) -> Access {
    Access { mode, ..Access::default() }
}

/// Bootstraps a cluster, all members at once.
pub fn deploy_plan(specs: &BTreeMap<HostName, MemberSpec>) -> Plan {
    let initial = initial_cluster(specs);
    let configure = on_each(specs, |s| {
        let write = |path: &str, content: String| {
            let made = Action::WriteFile {
                path: path.to_owned(),
                content: content.into(),
                access: access(0o644),
            };
            let undo = Action::PutBack { path: path.to_owned() };
            action(made, vec![undo])
        };
        vec![
            write("/etc/systemd/system/etcd.service", unit_text(s)),
            write(&s.config, config_text(s, &initial, "prod-r1", "new")),
        ]
    });
    let start = on_each(specs, |_| {
        let undo = vec![service(ServiceState::Stopped)];
        vec![action(service(ServiceState::Running), undo)]
    });
    let mut start = step(2, "Start etcd", Strategy::Parallel, start);
    start.ensures.push(healthy(specs, 60));
    start.ensures.push(guard(
        "writable(members)",
        Guard::Writable { members: members(specs) },
        Some(30_000),
    ));
    let items = vec![
        PlanItem::Step(Box::new(step(1, "Configure", Strategy::Parallel, configure))),
        PlanItem::Step(Box::new(start)),
    ];
    plan(specs, items)
}

/// Options for a run, and the other ends of their channels.
pub struct RunSetup {
    pub options: RunOptions,
    pub stop: StopSender,
    pub events: UnboundedReceiver<(i64, Event)>,
}

pub fn run_setup() -> RunSetup {
    let (stop, signal) = stop_channel();
    let (sender, events) = unbounded_channel();
    let options = RunOptions {
        operator: "root@ops1".to_owned(),
        initiator: Initiator::Operator,
        forks: 10,
        confirm: Arc::new(|_| true),
        events: sender,
        stop: signal,
        local_lock: None,
        repeat_unknown: false,
        plan_digest: None,
        connections: None,
        ask_step: None,
        pause_at: None,
        ask_to_continue: None,
        overrides: [].into(),
    };
    RunSetup { options, stop, events }
}

pub async fn run_plan(
    world: &SimWorld,
    journal: &MemoryJournal,
    plan: &Plan,
) -> Result<FinishedRun, RunError> {
    let journal = Box::new(journal.clone());
    execute(Arc::new(world.clone()), journal, plan.clone(), run_setup().options).await
}

pub async fn resume_run(
    world: &SimWorld,
    journal: &MemoryJournal,
) -> Result<FinishedRun, RunError> {
    resume_with(world, journal, run_setup().options).await
}

pub async fn resume_with(
    world: &SimWorld,
    journal: &MemoryJournal,
    options: RunOptions,
) -> Result<FinishedRun, RunError> {
    let records: Vec<Record> = journal.records();
    let ledger = Box::new(journal.clone());
    resume(Arc::new(world.clone()), ledger, &records, options).await
}

pub async fn roll_back(world: &SimWorld, journal: &MemoryJournal) -> Result<FinishedRun, RunError> {
    let records: Vec<Record> = journal.records();
    let ledger = Box::new(journal.clone());
    rollback(Arc::new(world.clone()), ledger, &records, run_setup().options).await
}

/// Checks that each action was carried out at most once.
pub fn assert_nothing_twice(model: &Model) {
    let mut seen = std::collections::BTreeSet::new();
    for effect in &model.log {
        let key = (&effect.host, effect.step, effect.undo, effect.action);
        assert!(seen.insert(key), "carried out twice: {effect:?}");
    }
}

pub fn assert_no_locks(model: &Model) {
    for (name, host) in &model.hosts {
        assert!(host.locks.is_empty(), "`{name}` is still locked");
    }
}

/// Checks that all members have the same data and files as before the run.
pub fn assert_unchanged(model: &Model, before: &Model) {
    for name in before.hosts.keys() {
        let now = model.running_member(name);
        let then = before.running_member(name);
        assert_eq!(now, then, "`{name}`");
        let files = |m: &Model| m.hosts[name].files.clone();
        assert_eq!(files(model), files(before), "files of `{name}`");
    }
    assert_eq!(model.second_clusters, Vec::<String>::new());
}
