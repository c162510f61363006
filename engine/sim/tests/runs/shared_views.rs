//! Conditions that follow each other share a view, but never one from before a change or a wait.

use std::sync::Arc;

use runbook_model::action::ServiceState;
use runbook_model::event::RunEnd;
use runbook_model::guard::Guard;
use runbook_model::plan::{OnFailure, PlanItem, Strategy};
use runbook_run::execute;
use runbook_sim::{MemoryJournal, SimWorld, run};

use super::plans::*;

/// Checks that the cluster is healthy before and after `between`, and expects that it no longer is.
fn assert_noticed(between: PlanItem) {
    run(async {
        let world = SimWorld::new(cluster(3));
        let specs = specs(3);
        let ensure = PlanItem::Ensure(Box::new(healthy(&specs, 0)));
        let mut plan = plan(&specs, vec![ensure.clone(), between, ensure]);
        plan.on_failure = OnFailure::Pause;
        let mut setup = run_setup();
        let asked = world.clone();
        setup.options.confirm = Arc::new(move |_| {
            asked.edit(|model| model.stop(&host(3), "etcd"));
            true
        });
        let journal = Box::new(MemoryJournal::new());
        let ended = execute(Arc::new(world), journal, plan, setup.options).await;
        let end = ended.unwrap().end;
        assert!(!matches!(end, RunEnd::Done { .. }), "{end:?}");
        assert!(format!("{end:?}").contains("cluster-healthy"), "{end:?}");
    });
}

#[test]
fn a_condition_after_an_order_looks_again() {
    let mut work = on_each(&specs(3), |_| vec![action(service(ServiceState::Stopped), Vec::new())]);
    let stop = step(1, "Stop one", Strategy::Parallel, work.split_off(2));
    assert_noticed(PlanItem::Step(Box::new(stop)));
}

#[test]
fn a_condition_after_a_question_looks_again() {
    let prompt = "Go on?".to_owned();
    assert_noticed(PlanItem::Confirm { prompt });
}

#[test]
fn conditions_in_a_row_ask_each_member_once() {
    run(async {
        let world = SimWorld::new(cluster(3));
        let specs = specs(3);
        let ensure = |guard| PlanItem::Ensure(Box::new(guard));
        let members = members(&specs);
        let same_hash = guard("same-hash(members)", Guard::SameHash { members }, None);
        let plan = plan(&specs, vec![ensure(healthy(&specs, 0)), ensure(same_hash)]);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await;
        assert_eq!(done.unwrap().end, RunEnd::Done { changed: false });
        assert_eq!(world.member_queries(), 3);
    });
}
