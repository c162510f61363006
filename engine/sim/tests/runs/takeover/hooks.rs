//! A run with a hook and `finally` is taken over at every record.

use std::collections::BTreeMap;

use runbook_dsl::checked::SourceText;
use runbook_inventory::Overrides;
use runbook_plan::{Request, prepare};
use runbook_run::observe;

use super::*;
use crate::refusals::cluster_states::case;
use crate::refusals::exec::{NoFiles, Playbooks};

const RUNBOOK: &str = r#"runbook own {
  about "Restart with a mark."
  edition 1
  step "Mark" on first(group(etcd)) { shell "mark" leaves etcd }
  run "rolling-restart.etcdrb"
  finally { step "Unmark" on first(group(etcd)) { shell "unmark" leaves etcd } }
}"#;

const HOOKS: &str = r#"edition 1
procedure quiet(etcd: target) around run {
  step "Silence" on first(etcd) { shell "silence" leaves etcd gives id }
  finally { step "Expire" on first(etcd) { shell "expire" leaves etcd with id = id } }
}"#;

fn planned() -> (Model, Plan) {
    let cluster = case(3, 3, |_| {});
    let source =
        |name: &str, text: &str| SourceText { name: name.to_owned(), text: text.to_owned() };
    let site = runbook_dsl::Site {
        hooks: &[source("site", HOOKS)],
        has_single_member: false,
        given: None,
    };
    let checked = runbook_dsl::check_for_site(source("own", RUNBOOK), site, &Playbooks);
    let request = Request {
        checked: &checked.unwrap().0,
        inventory: &cluster.inventory,
        connection: &Overrides::default(),
        arguments: &BTreeMap::new(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: RUN,
        tool: "0.0.0",
        files: &NoFiles,
        now: 1_767_225_600,
    };
    run(async {
        let world = Arc::new(SimWorld::new(cluster.model.clone()));
        let prepared = prepare(&request).unwrap();
        let view = observe(&world, prepared.needs(), &cluster.specs, 50).await;
        (world.model(), runbook_plan::plan(&prepared, &view).unwrap())
    })
}

#[runbook_test::needs(time)]
#[test]
fn each_cleanup_runs_once() {
    let (before, plan) = planned();
    let (_, records) = run_without_crash(&before, &plan);
    for (at, way) in (1..records).flat_map(|at| [(at, Way::Forward), (at, Way::Back)]) {
        run(async {
            let world = SimWorld::new(before.clone());
            let _ann = start(&world, &plan, at).await;
            tokio::time::sleep(Duration::from_secs(SILENCE_LIMIT_S + 1)).await;
            let end = take_over(&world, &plan, Takeover::default(), way).await.unwrap();
            let after = world.model();
            let ran = after.hosts[&host(1)].programs.started.join(" ");
            match (way, &end, ran.as_str()) {
                (Way::Forward, RunEnd::Done { .. }, "silence mark unmark expire")
                | (
                    Way::Back,
                    RunEnd::RolledBack { .. },
                    "" | "silence expire" | "silence mark unmark expire",
                ) => {}
                other => panic!("at {at}: {other:?}"),
            }
            assert_nothing_twice(&after);
            assert_no_locks(&after);
        });
    }
}
