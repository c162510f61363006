//! A saved plan can run only once. Receipts and locks on the hosts show whether it was started,
//! from whichever machine.

use std::sync::Arc;

use runbook_model::event::RunEnd;
use runbook_model::facts::LockFacts;
use runbook_run::{RunError, RunOptions, execute, started_hosts};
use runbook_sim::{MemoryJournal, SimWorld, run};

use super::plans::*;
use super::restore::restore_plan;

#[test]
fn finds_hosts_on_which_the_plan_was_started() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before.clone());
        let shared = Arc::new(world.clone());
        assert_eq!(started_hosts(&shared, &plan, 10).await, []);
        assert_eq!(world.model().image(), before.image(), "asking changes nothing");
        run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let hosts: Vec<_> = (1..=3).map(host).collect();
        assert_eq!(started_hosts(&shared, &plan, 10).await, hosts);
        let mut other = plan.clone();
        "another".clone_into(&mut other.run);
        assert_eq!(started_hosts(&shared, &other, 10).await, []);
    });
}

fn saved_plan_options() -> RunOptions {
    RunOptions { plan_digest: Some("ab".repeat(32)), ..run_setup().options }
}

/// The lock belongs to a run id, and two processes with the same plan share that id.
#[test]
fn only_one_of_two_machines_can_run_the_same_plan() {
    run(async {
        let mut before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let other = LockFacts {
            run: plan.run.clone(),
            holder: "eve@ops2".to_owned(),
            since: "2026-01-01T00:00:00.000Z".to_owned(),
        };
        let locks = &mut before.hosts.get_mut(&host(1)).unwrap().locks;
        locks.insert("prod".to_owned(), other);
        let world = SimWorld::new(before.clone());
        let journal = MemoryJournal::new();
        let ledger = Box::new(journal.clone());
        let done =
            execute(Arc::new(world.clone()), ledger, plan.clone(), saved_plan_options()).await;
        let RunEnd::Locked { holder } = done.unwrap().end else {
            panic!("it began");
        };
        assert!(holder.contains("eve@ops2"), "{holder}");
        // The other process keeps its lock, and nothing else was changed.
        assert_eq!(world.model().image(), before.image());
        // After the other process is done, there is nothing to resume here.
        world.edit(|model| model.hosts.get_mut(&host(1)).unwrap().locks.clear());
        let refused = resume_run(&world, &journal).await;
        assert!(matches!(refused, Err(RunError::AlreadyEnded { .. })), "{refused:?}");
    });
}

#[test]
fn records_the_digest_of_a_saved_plan() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let journal = MemoryJournal::new();
        let ledger = Box::new(journal.clone());
        let done = execute(Arc::new(world.clone()), ledger, plan, saved_plan_options()).await;
        let done = done.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_eq!(done.state.plan_digest, saved_plan_options().plan_digest);
        assert_no_locks(&world.model());
        assert_nothing_twice(&world.model());
    });
}
