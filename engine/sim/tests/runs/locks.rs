//! F14, F15: one run per cluster.

use std::sync::Arc;

use runbook_model::event::RunEnd;
use runbook_model::facts::LockFacts;
use runbook_model::plan::{Change, PlanItem};
use runbook_run::{RunState, RunsDir, execute, resume, unlock};
use runbook_sim::{MemoryJournal, OrderRef, SimWorld, Trigger, run};

use super::plans::*;
use super::restore::restore_plan;

fn other_run() -> LockFacts {
    LockFacts {
        run: "r0".to_owned(),
        holder: "eve@ops2".to_owned(),
        since: "2026-01-01T00:00:00Z".to_owned(),
    }
}

#[test]
fn releases_all_locks_if_one_host_is_locked() {
    for number in 1..=3 {
        run(async {
            let mut before = cluster(3);
            let plan = restore_plan(&specs(3), &before);
            before
                .hosts
                .get_mut(&host(number))
                .unwrap()
                .locks
                .insert("prod".to_owned(), other_run());
            let world = SimWorld::new(before.clone());
            let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
            let holder = "run `r0` of eve@ops2 since 2026-01-01T00:00:00Z".to_owned();
            assert_eq!(done.end, RunEnd::Locked { holder });
            assert_eq!(done.end.exit_code(), 7);
            assert_eq!(world.model().image(), before.image());
        });
    }
}

/// A host may have members of clusters that the runbook doesn't mention.
#[test]
fn locks_other_clusters_on_the_same_hosts() {
    run(async {
        let mut before = cluster(3);
        let mut plan = restart_plan(&specs(3), runbook_model::plan::Strategy::Parallel);
        plan.locks = [(host(2), ["events".to_owned()].into())].into();
        let world = SimWorld::new(before.clone());
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_no_locks(&world.model());

        let held = before.hosts.get_mut(&host(2)).unwrap();
        held.locks.insert("events".to_owned(), other_run());
        let world = SimWorld::new(before.clone());
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end.exit_code(), 7);
        assert_eq!(world.model().image(), before.image());
    });
}

/// Nothing is sent to any host, so no lock is needed.
#[test]
fn a_run_that_changes_nothing_takes_no_lock() {
    run(async {
        let mut before = cluster(3);
        let mut plan = restore_plan(&specs(3), &before);
        plan.requires.clear();
        for item in &mut plan.items {
            if let PlanItem::Step(step) = item {
                step.requires.clear();
                step.ensures.clear();
                let actions = step.work.iter_mut().flat_map(|w| &mut w.actions);
                actions.for_each(|a| a.change = Change::None { found: "so".to_owned() });
            }
        }
        plan.items.retain(|item| matches!(item, PlanItem::Step(_)));
        let held = before.hosts.get_mut(&host(1)).unwrap();
        held.locks.insert("prod".to_owned(), other_run());
        let world = SimWorld::new(before.clone());
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: false });
        assert!(done.state.locked.is_empty());
        assert_eq!(world.model().image(), before.image());
    });
}

#[test]
fn only_one_of_two_simultaneous_runs_continues() {
    run(async {
        let before = cluster(3);
        let first = restore_plan(&specs(3), &before);
        let mut second = first.clone();
        second.run = "r2".to_owned();
        let world = SimWorld::new(before);
        let one = MemoryJournal::new();
        let two = MemoryJournal::new();
        let (a, b) = tokio::join!(run_plan(&world, &one, &first), run_plan(&world, &two, &second));
        let mut codes = [a.unwrap().end.exit_code(), b.unwrap().end.exit_code()];
        codes.sort_unstable();
        assert_eq!(codes, [0, 7]);
        assert_nothing_twice(&world.model());
    });
}

/// A killed run keeps its lock: it can be resumed, but other runs are refused.
#[test]
fn a_killed_run_keeps_its_lock_until_it_is_resumed() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let journal = MemoryJournal::new();
        run_plan(&world, &journal.killed_at(30, true), &plan).await.unwrap_err();
        let mut second = plan.clone();
        second.run = "r2".to_owned();
        let refused = run_plan(&world, &MemoryJournal::new(), &second).await.unwrap();
        assert_eq!(refused.end.exit_code(), 7);
        let done = resume_run(&world, &journal).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_no_locks(&world.model());
    });
}

/// If another run has taken over the lock, the hosts refuse this run's orders. It doesn't undo
/// anything, since the other run is at work.
#[test]
fn a_run_that_loses_its_lock_stops_without_undo() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let when = OrderRef { host: host(1), step: 1, undo: false };
        world.on(Trigger::OrderEnds(when), |model| {
            for host in model.hosts.values_mut() {
                host.locks.insert("prod".to_owned(), other_run());
            }
        });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        // Not `Locked`, which says that the run never started.
        assert!(matches!(done.end, RunEnd::LockLost { .. }), "{:?}", done.end);
        assert_eq!(done.end.exit_code(), 7);
        assert!(world.model().log.iter().all(|e| e.step == 1 && !e.undo));
    });
}

/// A host that couldn't be locked at the start is locked before anything is sent to it.
#[test]
fn locks_a_host_that_is_reachable_again() {
    run(async {
        let mut before = cluster(3);
        let mut plan = restore_plan(&specs(3), &before);
        plan.requires.clear();
        before.hosts.get_mut(&host(2)).unwrap().reachable = false;
        let world = SimWorld::new(before);
        for item in &mut plan.items {
            if let runbook_model::plan::PlanItem::Step(step) = item {
                step.on_unreachable = runbook_model::plan::OnUnreachable::Wait { limit_ms: 60_000 };
            }
        }
        let when = OrderRef { host: host(1), step: 1, undo: false };
        world.on(Trigger::OrderEnds(when), |model| {
            model.hosts.get_mut(&host(2)).unwrap().reachable = true
        });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
    });
}

/// On one machine, the second run is refused before any host is contacted.
#[test]
fn refuses_a_second_run_on_this_machine_at_once() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let runs = RunsDir::new(dir.path());
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before.clone());
        let held = runs.lock("prod", &other_run()).unwrap();
        let mut options = run_setup().options;
        options.local_lock = Some(runs.clone());
        let ledger = Box::new(runs.create(RUN).unwrap());
        let refused =
            execute(Arc::new(world.clone()), ledger, plan, options.clone()).await.unwrap();
        assert_eq!(refused.end.exit_code(), 7);
        assert_eq!(world.model().image(), before.image());
        drop(held);
        let (journal, records) = runs.open(RUN).unwrap();
        let done = resume(Arc::new(world), Box::new(journal), &records, options).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        // The journal on disk gives the same state.
        assert_eq!(RunState::fold(&runs.read(RUN).unwrap()), done.state);
    });
}

/// F15: `unlock` only releases the locks of the run that was named.
#[test]
fn unlock_releases_only_the_locks_of_the_named_run() {
    run(async {
        let mut before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        before.hosts.get_mut(&host(3)).unwrap().locks.insert("prod".to_owned(), other_run());
        let world = SimWorld::new(before);
        let journal = MemoryJournal::new();
        let mut stale = plan.clone();
        stale.run = "r0".to_owned();
        assert_eq!(run_plan(&world, &journal, &plan).await.unwrap().end.exit_code(), 7);
        unlock(Arc::new(world.clone()), &plan).await;
        assert_eq!(world.model().hosts[&host(3)].locks.len(), 1, "another run's lock");
        unlock(Arc::new(world.clone()), &stale).await;
        assert_no_locks(&world.model());
    });
}
