//! The order of `replace`: a healthy member stays until its successor has a vote.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use runbook_inventory::{Inventory, Overrides};
use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_sim::scenario::{HostEvent, InitialState};
use runbook_sim::{Model, OrderRef, SimWorld, Trigger, run};
use serde_json::json;

use crate::commands::Command;
use crate::failing_actions::{ending, fail_for_good, working_voters};
use crate::plans::host;
use crate::refusals::cluster_states::inventory_with;
use crate::refusals::exec::check_shipped;

/// A cluster, and one more host, which has no etcd.
struct Site {
    inventory: Inventory,
    model: Model,
    new: HostName,
}

impl Site {
    fn new(members: usize, events: &[(usize, HostEvent)]) -> Self {
        let inventory = inventory_with(members + 1, "");
        let specs = inventory.members_of("etcd", &Overrides::default()).unwrap();
        let (fresh, old) = (specs.into_iter())
            .map(|spec| (spec.host.clone(), spec))
            .partition(|(name, _)| *name == host(members + 1));
        let events = events.iter().map(|(n, event)| (host(*n), *event));
        let state = InitialState {
            members: old,
            fresh,
            host_events: events.collect(),
            ..InitialState::default()
        };
        let mut model = state.model();
        let new = host(members + 1);
        let blank = model.hosts.get_mut(&new).unwrap();
        blank.tools.clear();
        blank.users.clear();
        Self { inventory, model, new }
    }

    fn plan(&self, member: usize, also: &[usize]) -> Plan {
        let also: Vec<_> = also.iter().map(|n| host(*n)).collect();
        let mut arguments = json!({"member": host(member), "with": self.new});
        if !also.is_empty() {
            arguments["also"] = json!(also);
        }
        let checked = check_shipped("replace");
        let command = Command {
            arguments: serde_json::from_value(arguments).unwrap(),
            ..Command::new(&checked, &self.inventory)
        };
        let world = SimWorld::new(self.model.clone());
        run(async { command.plan(&world).await.unwrap() })
    }

    /// The changes of the member list, after a run has shown that they work.
    fn order(&self, member: usize, also: &[usize]) -> String {
        let plan = self.plan(member, also);
        let (end, _) = ending(&self.model, &plan, |_| {});
        assert_eq!(end, RunEnd::Done { changed: true });
        let changes = plan.actions().filter_map(|planned| match &planned.action {
            Action::ChangeCluster { change, .. } => match change {
                ClusterChange::AddMember { .. } => Some("add".to_owned()),
                ClusterChange::PromoteMember { .. } => Some("promote".to_owned()),
                ClusterChange::RemoveMember { name, .. } => Some(format!("remove {name}")),
                _ => None,
            },
            _ => None,
        });
        changes.collect::<Vec<_>>().join(", ")
    }
}

#[test]
fn only_a_healthy_member_waits_for_its_successor() {
    let healthy = Site::new(3, &[]);
    // One of them leads.
    for n in 1..=3 {
        let expected = format!("add, promote, remove etcd{n}");
        assert_eq!(healthy.order(n, &[]), expected);
    }
    let single = Site::new(1, &[]);
    assert_eq!(single.order(1, &[]), "add, promote, remove etcd1");

    let failed = Site::new(3, &[(3, HostEvent::EtcdStops)]);
    assert_eq!(failed.order(3, &[]), "remove etcd3, add, promote");

    let beside_failed = Site::new(5, &[(5, HostEvent::EtcdStops)]);
    let expected = "remove etcd5, add, promote, remove etcd4";
    assert_eq!(beside_failed.order(4, &[5]), expected);
}

#[test]
fn no_failure_on_the_new_host_costs_a_voter() {
    for (members, old) in [(3, 1), (3, 3), (1, 1)] {
        let site = Site::new(members, &[]);
        let plan = site.plan(old, &[]);
        let mut rollbacks = 0;
        // By then, the successor has a vote, and only the old member's removal goes through it.
        for step in plan.steps().filter(|step| step.title != "Remove the old member") {
            let work = step.work.iter().filter(|work| work.host == site.new);
            let actions = work.flat_map(|work| work.actions.iter().enumerate());
            for (at, planned) in actions.filter(|(_, planned)| planned.may_change()) {
                let fewest = Arc::new(AtomicUsize::new(members));
                let (end, after) = ending(&site.model, &plan, |world| {
                    fail_for_good(world, step, &site.new, at);
                    let fewest = Arc::clone(&fewest);
                    world.on_every_trigger(move |_, model| {
                        fewest.fetch_min(working_voters(model), Ordering::Relaxed);
                    });
                });

                let what = format!("{}: {}: {end:?}", step.title, planned.summary);
                assert_eq!(fewest.load(Ordering::Relaxed), members, "{what}");
                assert_eq!(working_voters(&after), members, "{what}");
                assert_eq!(after.quorum_losses.len(), 0, "{what}");
                if step.title != "Update the member lists" {
                    assert!(matches!(end, RunEnd::RolledBack { .. }), "{what}");
                    assert_eq!(listed(&after, old), listed(&site.model, old), "{what}");
                    assert_eq!(after.hosts[&site.new].tools, [], "{what}");
                    rollbacks += 1;
                }
            }
        }
        assert!(rollbacks > 10, "only {rollbacks} actions were tried");
    }
}

#[test]
fn the_death_of_the_old_host_never_leaves_four_voters() {
    let site = Site::new(3, &[]);
    let plan = site.plan(1, &[]);
    let mut has_joined = false;
    for step in plan.steps().filter(|step| step.changing_hosts().next().is_some()) {
        let work = &step.work[0];
        let order = OrderRef { host: work.host.clone(), step: step.number, undo: false };
        let (end, after) = ending(&site.model, &plan, |world| {
            world.on(Trigger::OrderEnds(order), |model| model.power_off(&host(1)));
        });
        has_joined |= step.title == "Join";

        let what = format!("{}: {end:?}", step.title);
        let names: Vec<_> = listed(&after, 2).into_iter().map(|member| member.name).collect();
        assert_eq!(names.len(), 3, "{what}");
        assert_eq!(names.contains(&"etcd4".to_owned()), has_joined, "{what}");
        match end {
            RunEnd::RolledBack { reason, .. } => {
                assert!(!has_joined && reason.to_string().contains("`etcd1`"), "{what}");
            }
            // Its own answer was lost.
            RunEnd::Unknown { .. } => assert_eq!(work.host, host(1), "{what}"),
            end => assert_eq!(end, RunEnd::Done { changed: true }, "{what}"),
        }
    }
    assert!(has_joined);
}

/// The member list, as this member reports it.
fn listed(model: &Model, member: usize) -> Vec<runbook_model::cluster::Member> {
    let inventory = inventory_with(member, "");
    let specs = inventory.members_of("etcd", &Overrides::default()).unwrap();
    let specs = specs.into_iter().map(|spec| (spec.host.clone(), spec));
    let needs = runbook_model::view::Needs { members: specs.collect(), ..Default::default() };
    let world = Arc::new(SimWorld::new(model.clone()));
    let view = run(async { runbook_run::observe(&world, &needs, &needs.members, 1).await });
    view.cluster.membership().unwrap().to_vec()
}
