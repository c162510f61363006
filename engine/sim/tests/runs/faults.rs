//! What happens after each single fault.

use runbook_model::event::RunEnd;
use runbook_model::plan::{OnFailure, OnUnreachable, Plan, PlanItem, PlanStep};
use runbook_model::reasons::StopReason;
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, Trigger, run};

use super::plans::*;
use super::restore::restore_plan;

fn restore(change: impl Fn(&mut PlanStep)) -> (SimWorld, Plan) {
    let before = cluster(3);
    let mut plan = restore_plan(&specs(3), &before);
    plan.on_failure = OnFailure::Pause;
    for item in &mut plan.items {
        if let PlanItem::Step(step) = item {
            change(step);
        }
    }
    (SimWorld::new(before), plan)
}

fn order(number: usize, step: usize) -> OrderRef {
    OrderRef { host: host(number), step, undo: false }
}

/// F01 to F03: the run finishes all the same, with nothing done twice.
#[test]
fn a_lost_connection_does_no_harm() {
    for fault in [Fault::LostBefore, Fault::LostDuring, Fault::LostAfter] {
        for step in 1..=7 {
            run(async {
                let (world, plan) = restore(|_| {});
                world.inject(order(2, step), fault.clone());
                let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
                assert_eq!(done.end, RunEnd::Done { changed: true }, "{fault:?} in step {step}");
                assert_nothing_twice(&world.model());
            });
        }
    }
}

#[test]
fn each_fault_has_its_exit_code() {
    let skip = |s: &mut PlanStep| s.on_unreachable = OnUnreachable::Skip;
    let wait = |s: &mut PlanStep| s.on_unreachable = OnUnreachable::Wait { limit_ms: 30_000 };
    let retry = |s: &mut PlanStep| s.retries = 2;
    let none = |_: &mut PlanStep| {};
    type Case<'c> = (&'c str, &'c dyn Fn(&mut PlanStep), Vec<Fault>, u8);
    let fails = || Fault::Fails { action: 0 };
    let cases: [Case<'_>; 9] = [
        ("unreachable", &none, vec![Fault::NotReached], 4),
        ("unreachable, waited for", &wait, vec![Fault::NotReached; 3], 0),
        ("unreachable for too long", &wait, vec![Fault::NotReached; 30], 4),
        ("unreachable, skipped", &skip, vec![Fault::NotReached], 0),
        ("fails", &none, vec![fails()], 2),
        ("fails, retried", &retry, vec![fails(), fails()], 0),
        ("fails too often", &retry, vec![fails(), fails(), fails()], 2),
        ("never reaches the host", &none, vec![Fault::LostBefore; 9], 4),
        ("power cut", &none, vec![Fault::PowerOff { action: 0 }], 6),
    ];
    for (name, change, faults, code) in cases {
        run(async {
            let (world, plan) = restore(change);
            for fault in faults {
                world.inject(order(2, 2), fault);
            }
            let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
            assert_eq!(done.end.exit_code(), code, "{name}: {:?}", done.end);
        });
    }
}

#[test]
fn a_skipped_host_is_reported() {
    run(async {
        let (world, plan) = restore(|s| s.on_unreachable = OnUnreachable::Skip);
        world.inject(order(2, 2), Fault::NotReached);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let mut skipped = Vec::new();
        for (number, step) in &done.state.steps {
            let hosts = step.hosts.iter().filter(|(_, h)| h.skipped.is_some());
            skipped.extend(hosts.map(|(name, _)| (*number, name.clone())));
        }
        assert_eq!(skipped, [(2, host(2))]);
    });
}

/// F05: after a power cut, the host doesn't know the outcome either. Once the host is back, `resume`
/// repeats the work.
#[test]
fn an_outcome_stays_unknown_after_a_power_cut_until_the_host_is_back() {
    run(async {
        let (world, plan) = restore(|_| {});
        world.inject(order(2, 5), Fault::PowerOff { action: 1 });
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(done.end.exit_code(), 6, "{:?}", done.end);
        assert_eq!(world.model().hosts[&host(1)].locks.len(), 1, "the lock stays");
        let still = resume_run(&world, &journal).await.unwrap();
        assert_eq!(still.end.exit_code(), 6, "unreachable: {:?}", still.end);
        world.edit(|m| m.power_on(&host(2)));
        world.edit(|m| {
            m.hosts.get_mut(&host(2)).unwrap().services.get_mut("etcd").unwrap().running = false
        });
        let done = resume_run(&world, &journal).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_no_locks(&world.model());
    });
}

/// F08: if the first record can't be written, no host is touched.
#[test]
fn without_a_journal_no_host_is_touched() {
    run(async {
        let (world, plan) = restore(|_| {});
        let before = world.model();
        let full = MemoryJournal::new().killed_at(0, false);
        run_plan(&world, &full, &plan).await.unwrap_err();
        assert_eq!(world.model().image(), before.image());
    });
}

/// F11: the others wait for a slow host before the next step starts.
#[test]
fn all_hosts_finish_a_step_before_the_next_one() {
    run(async {
        let (world, plan) = restore(|_| {});
        world.inject(order(2, 4), Fault::Slow { ms: 30_000 });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        let steps: Vec<_> = world.model().log.iter().map(|e| e.step).collect();
        assert!(steps.is_sorted(), "{steps:?}");
    });
}

/// F12: if an order doesn't end within its time limit, its outcome is unknown, not failed.
#[test]
fn the_outcome_of_a_hung_command_is_unknown() {
    run(async {
        let (world, plan) = restore(|_| {});
        world.inject(order(2, 4), Fault::Slow { ms: 3_600_000 });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end.exit_code(), 6, "{:?}", done.end);
    });
}

/// F17: the guard of the step notices a member that started after the plan was made.
#[test]
fn a_guard_is_checked_right_before_the_change() {
    run(async {
        let (world, plan) = restore(|_| {});
        let stopped = order(3, 3);
        world.on(Trigger::OrderEnds(stopped), |model| {
            let services = &mut model.hosts.get_mut(&host(2)).unwrap().services;
            services.get_mut("etcd").unwrap().running = true;
        });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let RunEnd::Failed { reason: StopReason::Failure(reason) } = &done.end else {
            panic!("{:?}", done.end)
        };
        assert!(
            reason.starts_with("`all-stopped(members)`: `etcd` still runs on `etcd2`"),
            "{reason}"
        );
        assert!(world.model().log.iter().all(|e| e.step < 4), "nothing was moved");
    });
}
