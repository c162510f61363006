//! F07: Ctrl-C in every phase of a run.

use std::sync::{Arc, Mutex};

use runbook_model::event::RunEnd;
use runbook_run::{Stop, execute};
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, Trigger, run};

use super::plans::*;
use super::restore::restore_plan;

fn order(number: usize, step: usize) -> OrderRef {
    OrderRef { host: host(number), step, undo: false }
}

#[test]
fn the_first_request_lets_running_work_finish() {
    for step in 1..=7 {
        run(async {
            let before = cluster(3);
            let world = SimWorld::new(before.clone());
            let setup = run_setup();
            let stop = setup.stop.clone();
            world.on(Trigger::OrderStarts(order(2, step)), move |_| {
                stop.request();
            });
            let journal = MemoryJournal::new();
            let plan = restore_plan(&specs(3), &before);
            let ledger = Box::new(journal.clone());
            let done = execute(Arc::new(world.clone()), ledger, plan, setup.options).await.unwrap();
            assert_eq!(done.end, RunEnd::Interrupted, "step {step}");
            assert_eq!(done.state.unresolved(), [], "all outcomes are known");
            assert!(world.model().log.iter().all(|e| e.step <= step));
            assert_no_locks(&world.model());
            let done = resume_run(&world, &journal).await.unwrap();
            assert_eq!(done.end, RunEnd::Done { changed: true }, "step {step}");
            assert_nothing_twice(&world.model());
        });
    }
}

#[test]
fn the_second_request_stops_at_once() {
    for step in 1..=7 {
        run(async {
            let before = cluster(3);
            let world = SimWorld::new(before.clone());
            world.inject(order(2, step), Fault::Slow { ms: 20_000 });
            let setup = run_setup();
            let stop = setup.stop.clone();
            world.on(Trigger::OrderStarts(order(2, step)), move |_| {
                stop.request();
                assert_eq!(stop.request(), Stop::Now);
            });
            let journal = MemoryJournal::new();
            let plan = restore_plan(&specs(3), &before);
            let ledger = Box::new(journal.clone());
            let started = tokio::time::Instant::now();
            let done = execute(Arc::new(world.clone()), ledger, plan, setup.options).await.unwrap();
            assert!(started.elapsed().as_secs() < 10, "it did not wait");
            assert_eq!(done.end.exit_code(), 6, "step {step}: {:?}", done.end);
            assert_eq!(world.model().hosts[&host(2)].locks.len(), 1, "the lock stays");
            // The host has continued its work: nothing is lost, and nothing is done again.
            let done = resume_run(&world, &journal).await.unwrap();
            assert_eq!(done.end, RunEnd::Done { changed: true }, "step {step}");
            assert_nothing_twice(&world.model());
        });
    }
}

#[test]
fn a_request_interrupts_a_wait() {
    run(async {
        let mut before = cluster(3);
        before.hosts.get_mut(&host(3)).unwrap().isolated = true;
        let world = SimWorld::new(before);
        let setup = run_setup();
        let stop = setup.stop.clone();
        world.on(Trigger::MembersQueried(9), move |_| {
            stop.request();
        });
        let mut plan = restart_plan(&specs(3), runbook_model::plan::Strategy::Rolling { batch: 1 });
        let runbook_model::plan::PlanItem::Step(step) = &mut plan.items[0] else { unreachable!() };
        step.work.truncate(1);
        let journal = MemoryJournal::new();
        let started = tokio::time::Instant::now();
        let ledger = Box::new(journal.clone());
        let done = execute(Arc::new(world.clone()), ledger, plan, setup.options).await.unwrap();
        assert_eq!(done.end, RunEnd::Interrupted);
        assert!(started.elapsed().as_secs() < 40);
        world.edit(|m| m.hosts.get_mut(&host(3)).unwrap().isolated = false);
        let done = resume_run(&world, &journal).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_nothing_twice(&world.model());
    });
}

/// Before the run starts, and while it asks the operator.
#[test]
fn a_request_before_the_first_change_leaves_nothing_behind() {
    for asked in [false, true] {
        run(async {
            let before = cluster(3);
            let world = SimWorld::new(before.clone());
            let mut setup = run_setup();
            let mut plan = restore_plan(&specs(3), &before);
            plan.items.drain(..2);
            let stop = setup.stop.clone();
            if asked {
                setup.options.confirm = Arc::new(move |_| {
                    stop.request();
                    // An interrupted prompt means no.
                    false
                });
            } else {
                stop.request();
            }
            let ledger = Box::new(MemoryJournal::new());
            let done = execute(Arc::new(world.clone()), ledger, plan, setup.options).await.unwrap();
            assert_eq!(done.end, RunEnd::Interrupted);
            assert_eq!(world.model().image(), before.image());
        });
    }
}

/// `--step`: if the operator says no, the run stops before that step. Earlier steps stay done, and
/// the run can be resumed.
#[test]
fn stops_if_the_operator_declines_a_step() {
    for refused in 1..=7 {
        run(async {
            let before = cluster(3);
            let world = SimWorld::new(before.clone());
            let asked = Arc::new(Mutex::new(Vec::new()));
            let seen = Arc::clone(&asked);
            let mut options = run_setup().options;
            options.ask_step = Some(Arc::new(move |step| {
                seen.lock().unwrap().push(step.number);
                step.number < refused
            }));
            let journal = MemoryJournal::new();
            let plan = restore_plan(&specs(3), &before);
            let ledger = Box::new(journal.clone());
            let done = execute(Arc::new(world.clone()), ledger, plan, options).await.unwrap();
            assert_eq!(done.end, RunEnd::Interrupted, "step {refused}");
            assert!(done.state.stop_requested);
            let all: Vec<_> = (1..=refused).collect();
            assert_eq!(*asked.lock().unwrap(), all, "each once, in order");
            assert!(world.model().log.iter().all(|e| e.step < refused));
            assert_no_locks(&world.model());
            let done = resume_run(&world, &journal).await.unwrap();
            assert_eq!(done.end, RunEnd::Done { changed: true }, "step {refused}");
            assert_nothing_twice(&world.model());
        });
    }
}
