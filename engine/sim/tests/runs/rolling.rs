//! The order of hosts in rolling steps, which must never cost quorum.

use proptest::prelude::*;
use runbook_model::event::RunEnd;
use runbook_model::plan::{OnFailure, Strategy as Order};
use runbook_model::reasons::StopReason;
use runbook_sim::{MemoryJournal, OrderRef, SimWorld, Trigger, run};

use super::plans::*;

fn restart_order(world: &SimWorld) -> Vec<String> {
    world.model().log.iter().map(|e| e.host.to_string()).collect()
}

#[test]
fn restarts_the_leader_last() {
    run(async {
        let mut before = cluster(3);
        before.move_leader(&host(1));
        let world = SimWorld::new(before);
        let plan = restart_plan(&specs(3), Order::Rolling { batch: 1 });
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_eq!(restart_order(&world), ["etcd2", "etcd3", "etcd1"]);
        assert_eq!(world.model().quorum_losses, vec![]);
    });
}

/// F17: if another member becomes the leader during the step, that one is restarted last.
#[test]
fn finds_the_current_leader_before_each_batch() {
    run(async {
        let mut before = cluster(5);
        before.move_leader(&host(1));
        let world = SimWorld::new(before);
        let order = OrderRef { host: host(2), step: 1, undo: false };
        world.on(Trigger::OrderEnds(order), |model| model.move_leader(&host(4)));
        let plan = restart_plan(&specs(5), Order::Rolling { batch: 1 });
        run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(restart_order(&world), ["etcd2", "etcd1", "etcd3", "etcd5", "etcd4"]);
    });
}

/// If no voter can be spared, the step waits until its time limit, then refuses. The cluster isn't
/// touched.
#[test]
fn stops_nothing_if_no_voter_can_be_spared() {
    run(async {
        let mut before = cluster(3);
        before.hosts.get_mut(&host(3)).unwrap().services.get_mut("etcd").unwrap().running = false;
        let world = SimWorld::new(before.clone());
        let mut plan = restart_plan(&specs(3), Order::RollingQuorumSafe);
        let runbook_model::plan::PlanItem::Step(step) = &mut plan.items[0] else { unreachable!() };
        step.work.truncate(2);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let RunEnd::Refused { reason: StopReason::Failure(reason) } = done.end else {
            panic!("{:?}", done.end)
        };
        assert_eq!(reason, "`rolling quorum-safe`: 2 of 3 voters are healthy, none may stop");
        assert_eq!(world.model().image(), before.image());
    });
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// Whichever members are down or unreachable: if the cluster has quorum, the run doesn't cost
    /// it.
    #[runbook_test::needs(time)]
    #[test]
    fn a_rolling_restart_never_costs_quorum(
        n in 1usize..8,
        down in prop::collection::vec(0u8..8, 7),
        leader in 1usize..8,
    ) {
        run(async {
            let mut before = cluster(n);
            for number in 1..=n {
                let found = before.hosts.get_mut(&host(number)).unwrap();
                match down[number - 1] {
                    0 => found.services.get_mut("etcd").unwrap().running = false,
                    1 => found.reachable = false,
                    _ => {}
                }
            }
            before.move_leader(&host(leader.min(n)));
            let world = SimWorld::new(before);
            let had_quorum = world.model().leaders.len() == 1;
            let mut plan = restart_plan(&specs(n), Order::RollingQuorumSafe);
            plan.on_failure = OnFailure::Pause;
            let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
            if had_quorum {
                prop_assert_eq!(&world.model().quorum_losses, &vec![], "{:?}", done.end);
            }
            if down[..n].iter().all(|d| *d > 1) && n > 2 {
                prop_assert_eq!(done.end, RunEnd::Done { changed: true });
            }
            Ok(())
        })?;
    }
}
