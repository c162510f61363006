//! A rebuild keeps the writes that the old cluster acknowledges until it stops, or it is rolled back.

use std::sync::{Arc, Mutex};

use runbook_model::event::RunEnd;
use runbook_sim::{SimWorld, run};

use crate::commands::Command;
use crate::refusals::cluster_states::{case, host};
use crate::refusals::exec::{check_shipped, execute_plan};

/// Rebuilds from etcd1 while a client writes through the last member, and checks every write.
fn rebuild(members: usize, overrides: &[&str], loses_link: bool) -> RunEnd {
    let cluster = case(members, members, |_| {});
    let checked = check_shipped("recover-majority");
    let command = Command {
        arguments: [("survivor".to_owned(), "etcd1".into())].into(),
        overrides: overrides.iter().map(|name| ((*name).to_owned(), "a test".to_owned())).collect(),
        ..Command::new(&checked, &cluster.inventory)
    };
    run(async {
        let world = Arc::new(SimWorld::new(cluster.model.clone()));
        let plan = command.plan(&world).await.unwrap();
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let keys = Arc::clone(&acknowledged);
        let mut has_begun = false;
        world.on_every_trigger(move |trigger, model| {
            if loses_link && !has_begun && matches!(trigger, runbook_sim::Trigger::OrderStarts(_)) {
                has_begun = true;
                model.move_leader(&host(2));
                model.hosts.get_mut(&host(1)).unwrap().isolated = true;
            }
            let mut keys = keys.lock().unwrap();
            let key = format!("late/{}", keys.len());
            if model.put(&host(members), &key, "x") {
                keys.push(key);
            }
        });

        let end = execute_plan(&world, plan).await;
        let model = world.model();
        let kept = &model.running_member(&host(members)).unwrap().store.keys;
        let acknowledged = acknowledged.lock().unwrap();
        assert!(
            acknowledged.len() > 2
                && acknowledged.iter().all(|key| kept.contains_key(key.as_str())),
            "{end:?}"
        );
        end
    })
}

#[test]
fn a_rebuild_of_a_working_cluster_loses_no_write() {
    for members in [1, 3] {
        for overrides in [&["attested-dead"][..], &["attested-dead", "discard-data"]] {
            assert_eq!(rebuild(members, overrides, false), RunEnd::Done { changed: true });
        }
    }
}

#[test]
fn no_override_covers_the_writes_that_a_survivor_misses_after_the_plan() {
    let end = rebuild(3, &["attested-dead", "discard-data", "behind-another"], true);
    assert!(matches!(end, RunEnd::RolledBack { .. }), "{end:?}");
}
