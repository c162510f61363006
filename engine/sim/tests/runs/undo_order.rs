//! A rollback reverts a host's files before it starts a service there, whichever steps changed them.

use runbook_model::action::{Action, ServiceState};
use runbook_model::event::RunEnd;
use runbook_model::host::MemberSpec;
use runbook_model::plan::{Plan, PlanItem, PlannedAction, Strategy};
use runbook_run::RunError;
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, run};

use self::Line::{BadUnit, GoodFile, Restart, Start, Stop};
use super::plans::*;

const ROLLING: Strategy = Strategy::Rolling { batch: 1 };

#[derive(Clone, Copy, Debug)]
enum Line {
    BadUnit,
    GoodFile,
    Restart,
    Stop,
    Start,
}

fn planned(line: Line, spec: &MemberSpec) -> PlannedAction {
    let write = |path: String| {
        let write = Action::WriteFile {
            path: path.clone(),
            content: "ExecStart=/missing/etcd".into(),
            access: access(0o644),
        };
        action(write, vec![Action::PutBack { path }])
    };
    let change = |to, back| action(service(to), vec![service(back)]);
    match line {
        BadUnit => write(spec.unit_file()),
        GoodFile => write("/etc/etcd/notes".to_owned()),
        Restart => change(ServiceState::Restarted, ServiceState::Restarted),
        Stop => change(ServiceState::Stopped, ServiceState::Running),
        Start => change(ServiceState::Running, ServiceState::Stopped),
    }
}

fn plan_of(size: usize, strategy: Strategy, steps: &[&[Line]]) -> Plan {
    let specs = specs(size);
    let items = steps.iter().zip(1..).map(|(lines, number)| {
        let work = on_each(&specs, |spec| lines.iter().map(|line| planned(*line, spec)).collect());
        PlanItem::Step(Box::new(step(number, "Change", strategy, work)))
    });
    plan(&specs, items.collect())
}

/// Kills the run at each of its records in turn, until it ends by itself.
fn check_rollback(size: usize, strategy: Strategy, steps: &[&[Line]]) {
    let before = cluster(size);
    let plan = plan_of(size, strategy, steps);
    let ends_before = |kill_at| {
        run(async {
            let world = SimWorld::new(before.clone());
            let journal = MemoryJournal::new();
            let first = run_plan(&world, &journal.killed_at(kill_at, true), &plan).await;
            let has_ended = first.is_ok();
            let end = match first {
                Ok(done) => done.end,
                Err(_) => match roll_back(&world, &journal).await {
                    Err(RunError::AlreadyEnded { end, .. }) => end,
                    other => other.unwrap().end,
                },
            };
            assert!(
                matches!(end, RunEnd::RolledBack { .. }),
                "{size} members, {steps:?}, record {kill_at}: {end:?}"
            );
            assert_unchanged(&world.model(), &before);
            has_ended
        })
    };
    assert!((12..200).any(ends_before));
}

#[test]
fn a_restart_waits_for_the_undo_of_earlier_steps() {
    for size in [1, 3] {
        check_rollback(size, ROLLING, &[&[BadUnit], &[Restart]]);
        check_rollback(size, ROLLING, &[&[BadUnit], &[GoodFile], &[Restart]]);
        check_rollback(size, ROLLING, &[&[BadUnit], &[BadUnit, Restart]]);
    }
}

#[test]
fn members_that_failed_together_restart_together() {
    check_rollback(3, Strategy::Parallel, &[&[BadUnit], &[Restart]]);
    check_rollback(3, Strategy::Parallel, &[&[BadUnit, Restart]]);
}

#[test]
fn a_stopped_member_starts_with_its_old_files() {
    check_rollback(3, ROLLING, &[&[BadUnit, Stop, Start]]);
    check_rollback(3, ROLLING, &[&[BadUnit], &[Stop, Start]]);
    check_rollback(3, Strategy::Parallel, &[&[BadUnit], &[GoodFile], &[Stop], &[Start]]);
}

#[test]
fn a_member_restarts_once_for_several_steps() {
    run(async {
        let before = cluster(3);
        let world = SimWorld::new(before.clone());
        let last = OrderRef { host: host(3), step: 3, undo: false };
        world.inject(last, Fault::Fails { action: 0 });
        let plan = plan_of(3, ROLLING, &[&[GoodFile], &[GoodFile], &[Restart]]);
        run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();

        let after = world.model();
        assert_unchanged(&after, &before);
        let [old, new] =
            [&before, &after].map(|model| model.hosts[&host(1)].services["etcd"].starts);
        assert_eq!(new - old, 2, "once in the run, and once in its rollback");
    });
}
