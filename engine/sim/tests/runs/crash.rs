//! F06: `runbook` is killed at each record of its journal. A resumed run must end like one that
//! wasn't killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use runbook_model::event::{Event, RunEnd};
use runbook_model::guard::Guard;
use runbook_model::plan::{Plan, PlanItem};
use runbook_run::{RunError, RunState};
use runbook_sim::{Fault, MemoryJournal, Model, OrderRef, SimWorld, Trigger, run};

use super::plans::*;
use super::restore::restore_plan;

/// The final state of a run that isn't killed, and its number of records.
pub fn run_without_crash(before: &Model, plan: &Plan) -> (Model, usize) {
    run(async {
        let world = SimWorld::new(before.clone());
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        (world.model(), journal.records().len())
    })
}

/// Runs until the process is killed at record `kill_at`, then resumes until the end.
pub async fn kill_and_resume(
    world: &SimWorld,
    plan: &Plan,
    kill_at: usize,
    written: bool,
) -> MemoryJournal {
    let journal = MemoryJournal::new();
    let killed = run_plan(world, &journal.killed_at(kill_at, written), plan).await;
    assert!(matches!(killed, Err(RunError::Journal(_))), "at {kill_at}");
    if journal.records().is_empty() {
        assert!(world.model().log.is_empty(), "touched a host without a journal");
        run_plan(world, &journal, plan).await.unwrap();
        return journal;
    }
    match resume_run(world, &journal).await {
        Ok(done) => assert_eq!(done.end, RunEnd::Done { changed: true }, "at {kill_at}"),
        // It was killed after its last record.
        Err(RunError::AlreadyEnded { .. }) => assert!(written),
        Err(other) => panic!("at {kill_at}: {other}"),
    }
    journal
}

pub fn survives_every_kill(before: &Model, plan: &Plan) {
    let (expected, records) = run_without_crash(before, plan);
    for kill_at in 0..records {
        for written in [false, true] {
            run(async {
                let world = SimWorld::new(before.clone());
                let journal = kill_and_resume(&world, plan, kill_at, written).await;
                let after = world.model();
                assert_nothing_twice(&without_repeated_trials(&after, plan));
                assert!(after.image() == expected.image(), "killed at {kill_at}, {written}");
                assert_eq!(after.second_clusters, Vec::<String>::new());
                let state = RunState::fold(&journal.records());
                assert_eq!(state.ended, Some(RunEnd::Done { changed: true }));
            });
        }
    }
}

#[test]
fn a_restore_can_be_resumed_after_a_kill_at_any_record() {
    let before = cluster(3);
    survives_every_kill(&before, &restore_plan(&specs(3), &before));
}

#[test]
fn a_bootstrap_can_be_resumed_after_a_kill_at_any_record() {
    let specs = specs(3);
    let mut plan = deploy_plan(&specs);
    // A repeated write probe would leave another revision.
    if let PlanItem::Step(start) = &mut plan.items[1] {
        start.ensures.truncate(1);
    }
    // After a resume, this is no longer true for the members that the step itself has started.
    if let PlanItem::Step(start) = &mut plan.items[1] {
        let absent = Guard::ClusterAbsent { members: members(&specs) };
        start.requires.push(guard("cluster-absent(members)", absent, None));
    }
    survives_every_kill(&Model::bare(&specs), &plan);
}

#[test]
fn a_rolling_restart_can_be_resumed_after_a_kill_at_any_record() {
    let plan = restart_plan(&specs(3), runbook_model::plan::Strategy::RollingQuorumSafe);
    survives_every_kill(&cluster(3), &plan);
}

/// Killed, resumed, killed again later, resumed again.
#[runbook_test::needs(time)]
#[test]
fn a_restore_can_be_killed_and_resumed_twice() {
    let before = cluster(3);
    let plan = restore_plan(&specs(3), &before);
    let (expected, records) = run_without_crash(&before, &plan);
    for first in (1..records).step_by(3) {
        for second in (first + 1..records + 4).step_by(5) {
            run(async {
                let world = SimWorld::new(before.clone());
                let journal = MemoryJournal::new();
                let killed = run_plan(&world, &journal.killed_at(first, true), &plan).await;
                assert!(killed.is_err());
                if resume_run(&world, &journal.killed_at(second, true)).await.is_err() {
                    match resume_run(&world, &journal.reopen()).await {
                        Ok(_) | Err(RunError::AlreadyEnded { .. }) => {}
                        Err(other) => panic!("killed at {first} and {second}: {other}"),
                    }
                }
                assert_nothing_twice(&world.model());
                assert_eq!(
                    world.model().image(),
                    expected.image(),
                    "killed at {first} and {second}"
                );
            });
        }
    }
}

/// F01 to F03: the connection breaks before, during or after an order, and `runbook` is killed,
/// too.
#[runbook_test::needs(time)]
#[test]
fn nothing_is_done_twice_after_a_lost_connection_and_a_kill() {
    let before = cluster(3);
    let plan = restore_plan(&specs(3), &before);
    let (expected, records) = run_without_crash(&before, &plan);
    for step in 1..=7 {
        for fault in [Fault::LostBefore, Fault::LostDuring, Fault::LostAfter] {
            for kill_at in (1..records).step_by(4) {
                run(async {
                    let world = SimWorld::new(before.clone());
                    let when = OrderRef { host: host(2), step, undo: false };
                    world.inject(when, fault.clone());
                    let journal = MemoryJournal::new();
                    if run_plan(&world, &journal.killed_at(kill_at, true), &plan).await.is_err() {
                        let _ = resume_run(&world, &journal).await;
                    }
                    assert_nothing_twice(&world.model());
                    assert_eq!(
                        world.model().image(),
                        expected.image(),
                        "{fault:?} in step {step}, killed at {kill_at}"
                    );
                });
            }
        }
    }
}

/// A rollback can be killed anywhere, too, and continues where it was.
#[test]
fn a_rollback_can_be_resumed_after_a_kill_at_any_record() {
    let before = cluster(3);
    let plan = restore_plan(&specs(3), &before);
    let inject_failure = |world: &SimWorld| {
        let when = OrderRef { host: host(2), step: 5, undo: false };
        world.inject(when, Fault::Fails { action: 1 });
    };
    let records = run(async {
        let world = SimWorld::new(before.clone());
        inject_failure(&world);
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
        journal.records().len()
    });
    for kill_at in 1..records {
        run(async {
            let world = SimWorld::new(before.clone());
            inject_failure(&world);
            let journal = MemoryJournal::new();
            assert!(run_plan(&world, &journal.killed_at(kill_at, true), &plan).await.is_err());
            match resume_run(&world, &journal).await {
                Err(RunError::AlreadyEnded { end: RunEnd::RolledBack { .. }, .. }) => {}
                // Killed after the failure, but before the decision to undo: the resumed run tries
                // again, and succeeds.
                Ok(done) if done.end == (RunEnd::Done { changed: true }) => return,
                Ok(done) => {
                    assert_eq!(done.end.exit_code(), 5, "killed at {kill_at}: {:?}", done.end)
                }
                Err(other) => panic!("killed at {kill_at}: {other}"),
            }
            assert_nothing_twice(&world.model());
            assert_unchanged(&world.model(), &before);
            assert_no_locks(&world.model());
        });
    }
}

/// J1: when a host starts an order or an undo, the intent is in the journal.
#[test]
fn the_intent_is_recorded_before_the_work_starts() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let journal = MemoryJournal::new();
        world.inject(OrderRef { host: host(3), step: 6, undo: false }, Fault::Fails { action: 0 });
        let triggered = Arc::new(AtomicUsize::new(0));
        for number in 1..=3 {
            for step in 1..=6 {
                for undo in [false, true] {
                    let shared_journal = journal.clone();
                    let triggered = triggered.clone();
                    let host = host(number);
                    let trigger = Trigger::OrderStarts(OrderRef { host: host.clone(), step, undo });
                    world.on(trigger, move |_| {
                        let intent = Event::WorkIntended { step, host, attempt: 1, undo };
                        let last =
                            shared_journal.records().into_iter().rfind(|r| r.event == intent);
                        assert!(last.is_some(), "{intent:?}");
                        triggered.fetch_add(1, Ordering::Relaxed);
                    });
                }
            }
        }
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
        assert_eq!(triggered.load(Ordering::Relaxed), 18 + 15, "trials are not undone");
    });
}

/// A resumed run repeats its trial restores on purpose. That must change nothing.
fn without_repeated_trials(model: &Model, plan: &Plan) -> Model {
    let is_trial = |number| {
        let work = plan.steps().filter(|step| step.number == number).flat_map(|step| &step.work);
        work.flat_map(|work| &work.actions).all(|planned| planned.action.is_kept_trial())
    };
    let mut model = model.clone();
    model.log.retain(|applied| applied.attempt == 1 || applied.changed || !is_trial(applied.step));
    model
}
