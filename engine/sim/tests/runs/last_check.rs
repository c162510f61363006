//! The executor's last check alone: no diagnosis, every override, and a plan without its guards.

use std::collections::BTreeSet;
use std::sync::Arc;

use runbook_dsl::checked::CheckedRunbook;
use runbook_model::event::RunEnd;
use runbook_model::last_check::Initiator;
use runbook_model::plan::{Plan, PlanItem};
use runbook_run::{RunOptions, execute};
use runbook_sim::scenario::HostEvent;
use runbook_sim::{MemoryJournal, Model, SimWorld, Store, run};
use serde_json::{Value as Json, json};

use crate::commands::Command;
use crate::refusals::cluster_states::{ClusterCase, case, host};
use crate::refusals::exec::{check_shipped, run_options};

type Damage = fn(&mut Model);

const BACKUP: &str = "/home/ops/backup.db";

/// None if there is no plan at all. Also returns whether the planner would have refused.
async fn unguarded_plan(
    checked: &CheckedRunbook,
    arguments: &Json,
    cluster: &ClusterCase,
    world: &SimWorld,
) -> Option<(Plan, bool)> {
    let overrides = runbook_plan::override_names(checked).into_iter();
    let command = Command {
        arguments: serde_json::from_value(arguments.clone()).unwrap(),
        overrides: overrides.map(|name| (name, "a test".to_owned())).collect(),
        ..Command::new(checked, &cluster.inventory)
    };
    let mut plan = command.planned(world).await.ok()?.plan;
    let is_refused = plan.requires.iter().any(|guard| guard.refuses());
    plan.requires.retain(|guard| !guard.refuses());
    for item in &mut plan.items {
        if let PlanItem::Step(step) = item {
            step.requires.clear();
        }
    }
    world.edit(|model| model.declare_undos(&plan));
    Some((plan, is_refused))
}

async fn start(world: &Arc<SimWorld>, plan: Plan, initiator: Initiator) -> RunEnd {
    let options = RunOptions { initiator, ..run_options() };
    execute(world.clone(), Box::new(MemoryJournal::new()), plan, options).await.unwrap().end
}

fn world_of(cluster: &ClusterCase) -> Arc<SimWorld> {
    let world = Arc::new(SimWorld::new(cluster.model.clone()));
    world.edit(|model| model.put_snapshot(BACKUP, Store::default()));
    world.edit(cluster.damage);
    world
}

fn clusters_that_take_writes(mut model: Model) -> usize {
    let mut hosts: Vec<_> = model.hosts.keys().cloned().collect();
    hosts.retain(|host| model.put(host, "probe", "x"));
    let ids: BTreeSet<_> =
        hosts.iter().map(|host| model.running_member(host).unwrap().cluster_id).collect();
    ids.len()
}

#[runbook_test::needs(time)]
#[test]
fn a_short_inventory_never_leaves_two_clusters() {
    let faults: [(&str, Damage); 5] = [
        ("healthy", |_| {}),
        ("etcd1 is stopped", |model| model.apply_event(&host(1), HostEvent::EtcdStops)),
        ("etcd1 is cut off from its peers", |model| {
            model.hosts.get_mut(&host(1)).unwrap().isolated = true
        }),
        ("etcd2 serves out of reach", |model| {
            model.hosts.get_mut(&host(2)).unwrap().reachable = false
        }),
        ("etcd3 is off", |model| model.apply_event(&host(3), HostEvent::PowerLoss)),
    ];
    let mut refused_splits = 0;
    for (name, arguments) in [
        ("restore", json!({ "snapshot": BACKUP })),
        ("recover-majority", json!({ "survivor": "etcd1" })),
        ("replace", json!({ "member": "etcd1" })),
        ("scale-down", json!({ "member": ["etcd1"] })),
        ("retire", json!({})),
    ] {
        let checked = check_shipped(name);
        for (members, hosts) in [(3, 1), (3, 2), (4, 2), (5, 1), (5, 2), (5, 3)] {
            for (fault, damage) in faults {
                let cluster = case(members, hosts, damage);
                run(async {
                    let world = world_of(&cluster);
                    let Some((plan, is_refused)) =
                        unguarded_plan(&checked, &arguments, &cluster, &world).await
                    else {
                        return;
                    };
                    let end = start(&world, plan, Initiator::Operator).await;
                    let draw = format!("{name} on {hosts} of {members}, {fault}: {end:?}");
                    assert!(clusters_that_take_writes(world.model()) < 2, "{draw}");
                    if draw.contains("split the cluster") {
                        assert!(is_refused, "the plan passes: {draw}");
                        assert_eq!(clusters_that_take_writes(world.model()), 1, "{draw}");
                        refused_splits += 1;
                    }
                });
            }
        }
    }
    assert!(refused_splits >= 30, "only {refused_splits} runs got as far as the check");
}

#[test]
fn members_that_return_after_the_plan_stop_a_rebuild() {
    let cluster =
        case(3, 3, |model| (2..=3).for_each(|n| model.apply_event(&host(n), HostEvent::PowerLoss)));
    run(async {
        let world = world_of(&cluster);
        let (plan, is_refused) =
            unguarded_plan(&check_shipped("recover-majority"), &json!({}), &cluster, &world)
                .await
                .unwrap();
        assert!(!is_refused);

        world.edit(|model| (2..=3).for_each(|n| model.apply_event(&host(n), HostEvent::Recovery)));
        let end = start(&world, plan, Initiator::Operator).await;
        assert_eq!(clusters_that_take_writes(world.model()), 1, "{end:?}");
        assert!(world.model().put(&host(1), "probe", "x"), "{end:?}");
    });
}

#[test]
fn only_an_operator_removes_a_working_leader() {
    let cluster = case(3, 3, |model| model.move_leader(&host(1)));
    for (name, member) in [("replace", json!("etcd1")), ("scale-down", json!(["etcd1"]))] {
        for initiator in [Initiator::Operator, Initiator::Repair] {
            run(async {
                let world = world_of(&cluster);
                let id = || world.model().running_member(&host(1)).map(|data| data.member_id);
                let before = id();
                let (plan, _) = unguarded_plan(
                    &check_shipped(name),
                    &json!({ "member": member }),
                    &cluster,
                    &world,
                )
                .await
                .unwrap();
                let end = start(&world, plan, initiator).await;
                assert_eq!(id() != before, initiator == Initiator::Operator, "{name}: {end:?}");
            });
        }
    }
}
