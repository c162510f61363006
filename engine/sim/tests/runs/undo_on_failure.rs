//! `on failure undo`: a host where a step fails is undone at once.

use runbook_model::event::RunEnd;
use runbook_model::plan::{OnFailure, Plan, PlanItem};
use runbook_model::reasons::StopReason;
use runbook_run::FinishedRun;
use runbook_sim::{Fault, MemoryJournal, Model, OrderRef, SimWorld, Trigger, run};

use super::plans::*;

fn undoing_plan() -> Plan {
    let specs = specs(3);
    let mut plan = change_plan(&specs);
    plan.on_failure = OnFailure::Pause;
    if let Some(PlanItem::Step(step)) = plan.items.first_mut() {
        step.undo_on_failure = true;
        step.ensures.push(healthy(&specs, 60));
    }
    plan
}

fn order(number: usize) -> OrderRef {
    OrderRef { host: host(number), step: 1, undo: false }
}

/// The hosts with a changed configuration.
fn changed(model: &Model, before: &Model) -> Vec<usize> {
    let files = |model: &Model, n| model.hosts[&host(n)].files.clone();
    (1..=3).filter(|n| files(model, *n) != files(before, *n)).collect()
}

fn assert_all_healthy(done: &FinishedRun) {
    let quorum = done.state.quorum.unwrap();
    assert_eq!((quorum.healthy, quorum.voters), (3, 3), "{:?}", done.end);
}

fn failure(done: &FinishedRun) -> &str {
    match &done.end {
        RunEnd::Failed { reason: StopReason::Failure(reason) } => reason,
        end => panic!("{end:?}"),
    }
}

#[test]
fn undoes_only_the_host_that_failed_and_resumes_with_it() {
    run(async {
        let before = cluster(3);
        let world = SimWorld::new(before.clone());
        world.inject(order(2), Fault::Fails { action: 1 });
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, &undoing_plan()).await.unwrap();
        let reason = failure(&done);
        assert!(reason.starts_with("`etcd2` failed and was rolled back: "), "{reason}");
        assert_all_healthy(&done);
        assert_eq!(changed(&world.model(), &before), [1]);
        assert_no_locks(&world.model());

        let done = resume_run(&world, &journal).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_eq!(changed(&world.model(), &before), [1, 2, 3]);

        // The second attempt can be undone, too.
        let world = SimWorld::new(before.clone());
        world.inject(order(2), Fault::Fails { action: 1 });
        let journal = MemoryJournal::new();
        run_plan(&world, &journal, &undoing_plan()).await.unwrap();
        world.inject(order(3), Fault::Fails { action: 1 });
        let done = resume_run(&world, &journal).await.unwrap();
        assert!(failure(&done).starts_with("`etcd3` failed"));
        assert_eq!(changed(&world.model(), &before), [1, 2]);
        let done = roll_back(&world, &journal).await.unwrap();
        assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
        assert_unchanged(&world.model(), &before);
    });
}

#[test]
fn undoes_a_member_that_stops_after_its_step() {
    run(async {
        let before = cluster(3);
        let world = SimWorld::new(before.clone());
        let stop = |model: &mut Model| model.stop(&host(2), "etcd");
        world.on(Trigger::OrderEnds(order(2)), stop);
        let done = run_plan(&world, &MemoryJournal::new(), &undoing_plan()).await.unwrap();
        let reason = failure(&done);
        assert!(reason.contains("`etcd2` failed and was rolled back: `cluster-healthy"));
        assert_all_healthy(&done);
        assert_eq!(changed(&world.model(), &before), [1]);
    });
}

#[test]
fn leaves_a_serving_member_alone_when_another_one_fails() {
    run(async {
        let before = cluster(3);
        let world = SimWorld::new(before.clone());
        let stop = |model: &mut Model| model.stop(&host(3), "etcd");
        world.on(Trigger::OrderEnds(order(1)), stop);
        let done = run_plan(&world, &MemoryJournal::new(), &undoing_plan()).await.unwrap();
        assert!(failure(&done).starts_with("`cluster-healthy"));
        assert_eq!(changed(&world.model(), &before), [1]);
        assert!(world.model().log.iter().all(|effect| !effect.undo));
    });
}

/// Wherever the run is killed, resuming it undoes the failed host, and then tries it again.
#[test]
fn can_be_killed_at_any_record() {
    check_kills(|world| world.inject(order(2), Fault::Fails { action: 1 }));
    check_kills(|world| {
        let stop = |model: &mut Model| model.stop(&host(2), "etcd");
        world.on(Trigger::OrderEnds(order(2)), stop);
    });
}

fn check_kills(prepare: impl Fn(&SimWorld)) {
    let before = cluster(3);
    let mut kills = 0;
    for kill_at in 1..60 {
        run(async {
            let world = SimWorld::new(before.clone());
            prepare(&world);
            let journal = MemoryJournal::new();
            let killed = journal.killed_at(kill_at, true);
            if run_plan(&world, &killed, &undoing_plan()).await.is_ok() {
                return;
            }
            kills += 1;
            let mut done = resume_run(&world, &journal).await;
            if matches!(&done, Ok(run) if run.end.exit_code() == 2) {
                assert_all_healthy(done.as_ref().unwrap());
                done = resume_run(&world, &journal).await;
            }
            match done {
                Ok(done) => {
                    assert_eq!(done.end.exit_code(), 0, "killed at {kill_at}: {:?}", done.end);
                    assert_eq!(changed(&world.model(), &before), [1, 2, 3]);
                }
                Err(error) => assert!(kill_at < 3, "killed at {kill_at}: {error}"),
            }
        });
    }
    assert!(kills > 10, "only {kills} kills");
}
