//! The reported quorum is the one after the last change, however the run ended.

use runbook_model::action::ServiceState;
use runbook_model::event::RunEnd;
use runbook_model::plan::{OnFailure, Plan, PlanItem, Strategy};
use runbook_model::quorum::Quorum;
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, Trigger, run};

use super::plans::*;

/// Stops the third member, without any condition afterwards.
fn stop_plan() -> Plan {
    let specs = specs(3);
    let mut work = on_each(&specs, |_| {
        let undo = vec![service(ServiceState::Running)];
        vec![action(service(ServiceState::Stopped), undo)]
    });
    let work = work.split_off(2);
    let stop = step(1, "Stop one", Strategy::Parallel, work);
    let mut plan = plan(&specs, vec![PlanItem::Step(Box::new(stop))]);
    plan.on_failure = OnFailure::Pause;
    plan
}

fn order(number: usize) -> OrderRef {
    OrderRef { host: host(number), step: 1, undo: false }
}

fn quorum(healthy: usize, unknown: usize) -> Option<Quorum> {
    Some(Quorum { voters: 3, healthy, unknown })
}

#[test]
fn a_stopped_member_is_missing_until_the_rollback() {
    run(async {
        let world = SimWorld::new(cluster(3));
        let journal = MemoryJournal::new();
        let mut plan = stop_plan();
        plan.requires = vec![healthy(&specs(3), 0)];
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_eq!(done.state.quorum, quorum(2, 0));
        let undone = roll_back(&world, &journal).await.unwrap();
        assert_eq!(undone.end.exit_code(), 5);
        assert_eq!(undone.state.quorum, quorum(3, 0));
    });
}

#[test]
fn the_final_quorum_includes_members_that_failed_during_the_run() {
    run(async {
        let world = SimWorld::new(cluster(3));
        world.inject(order(3), Fault::Fails { action: 0 });
        world.on(Trigger::OrderEnds(order(3)), |model| model.stop(&host(2), "etcd"));
        let mut plan = stop_plan();
        plan.requires = vec![healthy(&specs(3), 0)];
        let failed = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(failed.end.exit_code(), 2);
        assert_eq!(failed.state.quorum, quorum(2, 0));
    });
}

/// Without power, a host can't tell whether its member is down.
#[test]
fn a_member_on_an_unreachable_host_is_unknown() {
    run(async {
        let world = SimWorld::new(cluster(3));
        world.inject(order(3), Fault::PowerOff { action: 0 });
        let unknown = run_plan(&world, &MemoryJournal::new(), &stop_plan()).await;
        let unknown = unknown.unwrap();
        assert_eq!(unknown.end.exit_code(), 6);
        assert_eq!(unknown.state.quorum, quorum(2, 1));
    });
}
