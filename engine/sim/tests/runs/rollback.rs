//! Rollbacks, and failures that need an operator.

use runbook_model::action::{Action, ServiceState};
use runbook_model::event::RunEnd;
use runbook_model::plan::{OnFailure, PlanItem, Strategy};
use runbook_model::reasons::StopReason;
use runbook_run::RunError;
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, run};

use super::plans::*;
use super::restore::restore_plan;

fn order(number: usize, step: usize, undo: bool) -> OrderRef {
    OrderRef { host: host(number), step, undo }
}

/// Whichever action fails on whichever host, the cluster is as before.
#[test]
fn undoes_a_failure_of_any_action() {
    for step in 1..=6 {
        for number in 1..=3 {
            for action in 0..=usize::from(step == 5) {
                run(async {
                    let before = cluster(3);
                    let plan = restore_plan(&specs(3), &before);
                    let world = SimWorld::new(before.clone());
                    world.inject(order(number, step, false), Fault::Fails { action });
                    let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
                    let touched = step > 1 || world.model().log.iter().any(|e| e.changed);
                    let code = if touched { 5 } else { 2 };
                    assert_eq!(
                        done.end.exit_code(),
                        code,
                        "step {step}, host {number}: {:?}",
                        done.end
                    );
                    assert_nothing_twice(&world.model());
                    assert_unchanged(&world.model(), &before);
                    assert_no_locks(&world.model());
                });
            }
        }
    }
}

#[test]
fn undoes_the_last_step_first() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        world.inject(order(1, 6, false), Fault::Fails { action: 0 });
        run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let undone: Vec<_> =
            world.model().log.into_iter().filter(|e| e.undo).map(|e| e.step).collect();
        assert!(undone.iter().rev().is_sorted(), "{undone:?}");
        assert!(!undone.contains(&2), "a trial restore changed nothing");
    });
}

/// After a failed undo, the lock is kept. Once the cause is fixed, the operator can repeat the same
/// undo.
#[test]
fn a_failed_undo_can_be_repeated() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before.clone());
        world.inject(order(1, 5, false), Fault::Fails { action: 1 });
        world.inject(order(3, 4, true), Fault::Fails { action: 0 });
        let journal = MemoryJournal::new();
        let stuck = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(stuck.end.exit_code(), 9, "{:?}", stuck.end);
        assert_eq!(world.model().hosts[&host(2)].locks.len(), 1);
        let done = roll_back(&world, &journal).await.unwrap();
        assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
        assert_unchanged(&world.model(), &before);
        assert_no_locks(&world.model());
    });
}

#[test]
fn a_paused_run_can_be_rolled_back() {
    run(async {
        let before = cluster(3);
        let mut plan = restore_plan(&specs(3), &before);
        plan.on_failure = OnFailure::Pause;
        let world = SimWorld::new(before.clone());
        world.inject(order(1, 6, false), Fault::Fails { action: 0 });
        let journal = MemoryJournal::new();
        let failed = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(failed.end.exit_code(), 2);
        let done = roll_back(&world, &journal).await.unwrap();
        assert_eq!(
            done.end,
            RunEnd::RolledBack {
                reason: StopReason::Requested { operator: "root@ops1".to_owned() },
                except: Vec::new(),
            }
        );
        assert_unchanged(&world.model(), &before);
        let over = roll_back(&world, &journal).await.unwrap_err();
        assert!(matches!(over, RunError::AlreadyEnded { .. }));
    });
}

/// A killed run can be rolled back as well as resumed.
#[test]
fn a_run_killed_at_any_record_can_be_rolled_back() {
    let before = cluster(3);
    let mut plan = restore_plan(&specs(3), &before);
    plan.on_failure = OnFailure::Pause;
    for kill_at in 5..75 {
        run(async {
            let world = SimWorld::new(before.clone());
            let journal = MemoryJournal::new();
            if run_plan(&world, &journal.killed_at(kill_at, true), &plan).await.is_ok() {
                return;
            }
            match roll_back(&world, &journal).await {
                Ok(done) => {
                    assert_eq!(done.end.exit_code(), 5, "killed at {kill_at}: {:?}", done.end)
                }
                Err(RunError::AlreadyEnded { .. }) => {}
                Err(other) => panic!("killed at {kill_at}: {other}"),
            }
            assert_unchanged(&world.model(), &before);
        });
    }
}

#[test]
fn undoes_nothing_after_an_irreversible_step() {
    for (on_failure, passed) in [
        (OnFailure::RollbackBeforeIrreversible, false),
        (OnFailure::RollbackBeforeIrreversible, true),
        (OnFailure::Rollback, true),
        (OnFailure::Pause, true),
    ] {
        run(async {
            let before = cluster(3);
            let mut plan = restore_plan(&specs(3), &before);
            plan.on_failure = on_failure;
            let irreversible = PlanItem::Irreversible { prompt: "clients write".to_owned() };
            let start = plan
                .items
                .iter()
                .position(|i| matches!(i, PlanItem::Step(s) if s.number == 6))
                .unwrap();
            plan.items.insert(if passed { start } else { start + 1 }, irreversible);
            let world = SimWorld::new(before.clone());
            world.inject(order(1, 6, false), Fault::Fails { action: 0 });
            let journal = MemoryJournal::new();
            let done = run_plan(&world, &journal, &plan).await.unwrap();
            assert_eq!(done.end.exit_code(), if passed { 2 } else { 5 }, "{:?}", done.end);
            if passed {
                let refused = roll_back(&world, &journal).await.unwrap_err();
                assert!(matches!(refused, RunError::Irreversible { .. }));
                let resumed = resume_run(&world, &journal).await.unwrap();
                assert_eq!(resumed.end, RunEnd::Done { changed: true });
            } else {
                assert_unchanged(&world.model(), &before);
            }
        });
    }
}

/// If the host itself doesn't know the outcome, the work is undone as if it had been done.
#[test]
fn undoes_work_with_an_unknown_outcome() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before.clone());
        world.inject(order(2, 5, false), Fault::PowerOff { action: 1 });
        let journal = MemoryJournal::new();
        let unknown = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(unknown.end.exit_code(), 6, "{:?}", unknown.end);
        let silent = roll_back(&world, &journal).await.unwrap();
        assert_eq!(silent.end.exit_code(), 6, "a host that cannot be asked: {:?}", silent.end);
        world.edit(|m| m.power_on(&host(2)));
        // systemd has started the enabled service: the restored member.
        world.edit(|m| {
            m.hosts.get_mut(&host(2)).unwrap().services.get_mut("etcd").unwrap().running = false
        });
        let done = roll_back(&world, &journal).await.unwrap();
        assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
        assert_unchanged(&world.model(), &before);
        assert_no_locks(&world.model());
    });
}

/// If a host reboots during the outage, its enabled etcd starts. Its data isn't moved then: the
/// operator has to decide.
#[test]
fn does_not_move_the_data_of_a_running_member() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before.clone());
        world.inject(order(2, 5, false), Fault::PowerOff { action: 1 });
        let journal = MemoryJournal::new();
        run_plan(&world, &journal, &plan).await.unwrap();
        world.edit(|m| m.power_on(&host(2)));
        let running = world.model().running_member(&host(2)).cloned();
        let stuck = roll_back(&world, &journal).await.unwrap();
        let RunEnd::Stuck { reason } = stuck.end else { panic!("{:?}", stuck.end) };
        assert_eq!(
            reason,
            "undo of step `Restore` failed: `etcd2`: an etcd still uses `/var/lib/etcd`"
        );
        assert_eq!(world.model().running_member(&host(2)), running.as_ref());
    });
}

/// Members that were restarted with a new configuration are restarted again with the old one, one
/// at a time.
#[test]
fn restarts_members_again_after_their_configuration_is_undone() {
    run(async {
        let specs = specs(3);
        let before = cluster(3);
        let plan = change_plan(&specs);
        let world = SimWorld::new(before.clone());
        world.inject(order(3, 1, false), Fault::Fails { action: 1 });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let RunEnd::RolledBack { except, .. } = done.end else {
            panic!("{:?}", done.end);
        };
        assert_eq!(except, Vec::<String>::new());
        let model = world.model();
        assert_unchanged(&model, &before);
        assert_eq!(model.quorum_losses, vec![]);
        let undone = model.log.iter().filter(|effect| effect.undo);
        let undone: Vec<_> = undone.map(|e| (e.host.as_str(), e.action)).collect();
        assert_eq!(undone.len(), 6, "{undone:?}");
        for pair in undone.chunks(2) {
            assert_eq!((pair[0].0, pair[0].1, pair[1].1), (pair[1].0, 0, 1));
        }
    });
}

/// Changes without an undo are listed in the result.
#[test]
fn reports_changes_that_cannot_be_undone() {
    run(async {
        let specs = specs(3);
        let user = |_: &_| {
            let name = "etcd2".to_owned();
            let home = "/nonexistent".to_owned();
            vec![action(Action::User { name, home }, vec![])]
        };
        let users = step(1, "Users", Strategy::Parallel, on_each(&specs, user));
        let stop = on_each(&specs, |_| {
            let undo = vec![service(ServiceState::Running)];
            vec![action(service(ServiceState::Stopped), undo)]
        });
        let stop = step(2, "Stop", Strategy::Parallel, stop);
        let items = [users, stop].map(|step| PlanItem::Step(Box::new(step)));
        let world = SimWorld::new(cluster(3));
        world.inject(order(2, 2, false), Fault::Fails { action: 0 });
        let plan = plan(&specs, items.to_vec());
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let RunEnd::RolledBack { except, .. } = done.end else {
            panic!("{:?}", done.end);
        };
        assert_eq!(except.len(), 1);
        assert!(except[0].ends_with(" on etcd1, etcd2, etcd3"), "{except:?}");
    });
}
