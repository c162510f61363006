//! Rehearsals while the cluster is running: whatever happens, every host must be as it was.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::event::RunEnd;
use runbook_model::plan::{Plan, Strategy};
use runbook_model::view::View;
use runbook_plan::rehearse;
use runbook_run::RunError;
use runbook_sim::{Fault, MemoryJournal, Model, OrderRef, SimWorld, run};

use super::crash::survives_every_kill;
use super::plans::*;
use super::restore::restore_plan;

/// Steps 1 and 2: push the snapshot, test the restore. Steps 5 to 8: restore, start, read back,
/// remove. Last step: remove the pushed snapshot.
fn rehearsal(before: &Model) -> Plan {
    let specs = specs(3);
    let real = restore_plan(&specs, before);
    let facts = before.control[SNAPSHOT].facts();
    let view = View {
        specs,
        snapshots: BTreeMap::from([(SNAPSHOT.to_owned(), facts)]),
        ..View::default()
    };
    rehearse(&real, &view).unwrap()
}

fn order(number: usize, step: usize) -> OrderRef {
    OrderRef { host: host(number), step, undo: false }
}

fn assert_nothing_left(after: &Model, before: &Model, context: &str) {
    assert!(after.image() == before.image(), "{context}: something is left");
    assert_unchanged(after, before);
}

#[test]
fn a_rehearsal_leaves_every_host_as_it_was() {
    run(async {
        let before = cluster(3);
        let world = SimWorld::new(before.clone());
        let plan = rehearsal(&before);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_nothing_left(&world.model(), &before, "done");
        let copies = world.model().log.iter().filter(|e| e.step == 6).count();
        assert_eq!(copies, 3, "a copy was started on each host");
    });
}

#[test]
fn a_rehearsal_can_be_resumed_after_a_kill_at_any_record() {
    let before = cluster(3);
    survives_every_kill(&before, &rehearsal(&before));
}

/// What `rehearse --clean` does.
#[test]
fn a_killed_rehearsal_can_be_cleaned_up() {
    let before = cluster(3);
    let plan = rehearsal(&before);
    let records = run(async {
        let journal = MemoryJournal::new();
        let world = SimWorld::new(before.clone());
        run_plan(&world, &journal, &plan).await.unwrap();
        journal.records().len()
    });
    for kill_at in 1..records {
        run(async {
            let world = SimWorld::new(before.clone());
            let journal = MemoryJournal::new();
            let killed = run_plan(&world, &journal.killed_at(kill_at, true), &plan).await;
            assert!(matches!(killed, Err(RunError::Journal(_))), "at {kill_at}");
            match roll_back(&world, &journal.reopen()).await {
                Ok(done) => assert!(matches!(done.end, RunEnd::RolledBack { .. }), "at {kill_at}"),
                // Nothing was started yet: only the locks have to be released.
                Err(RunError::AlreadyEnded { .. }) => {
                    let world = Arc::new(world.clone());
                    assert_eq!(runbook_run::unlock(world.clone(), &plan).await.len(), 3);
                }
                Err(other) => panic!("at {kill_at}: {other}"),
            }
            assert_nothing_left(&world.model(), &before, &format!("killed at {kill_at}"));
        });
    }
}

#[test]
fn a_failed_rehearsal_cleans_up() {
    let before = cluster(3);
    let plan = rehearsal(&before);
    let steps = plan.steps().filter(|s| s.skipped.is_none());
    for step in steps.filter(|s| s.number < 8) {
        for number in 1..=3 {
            for action in 0..step.work[0].actions.len() {
                run(async {
                    let world = SimWorld::new(before.clone());
                    world.inject(order(number, step.number), Fault::Fails { action });
                    let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
                    let context = format!("step {}, host {number}, action {action}", step.number);
                    assert!(matches!(done.end.exit_code(), 2 | 5), "{context}: {:?}", done.end);
                    assert_nothing_left(&world.model(), &before, &context);
                });
            }
        }
    }
}

#[test]
fn a_lost_connection_leaves_nothing_behind() {
    let before = cluster(3);
    let plan = rehearsal(&before);
    for fault in [Fault::LostBefore, Fault::LostDuring, Fault::LostAfter] {
        for step in [5, 6, 7, 8] {
            run(async {
                let world = SimWorld::new(before.clone());
                world.inject(order(2, step), fault.clone());
                let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
                assert_eq!(done.end, RunEnd::Done { changed: true }, "{fault:?} in step {step}");
                assert_nothing_left(&world.model(), &before, &format!("{fault:?} in step {step}"));
            });
        }
    }
}

/// Another run can start while a rehearsal is running, or has left its lock behind.
#[test]
fn a_rehearsal_never_blocks_another_run() {
    run(async {
        let before = cluster(3);
        let plan = rehearsal(&before);
        let world = SimWorld::new(before.clone());
        let killed = MemoryJournal::new().killed_at(20, true);
        assert!(run_plan(&world, &killed, &plan).await.is_err());
        assert!(world.model().hosts[&host(1)].locks.contains_key(&plan.cluster));
        let real = restart_plan(&specs(3), Strategy::RollingQuorumSafe);
        let mut other = real.clone();
        other.run = "r2".to_owned();
        let done = run_plan(&world, &MemoryJournal::new(), &other).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
    });
}
