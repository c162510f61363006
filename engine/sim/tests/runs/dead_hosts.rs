//! A host without a member dies during a user's runbook.

use std::sync::Arc;

use runbook_model::event::{Event, RunEnd};
use runbook_model::host::{ATTESTED_DEAD, HostName};
use runbook_run::{RunOptions, RunState, rollback};
use runbook_sim::{Fault, MemoryJournal, OrderRef, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::plans::{host, resume_run, resume_with, run_plan, run_setup};
use crate::refusals::cluster_states::case;

const TWO_STEPS: &str = r#"
step "Prepare" on group(etcd) parallel { line "a" in "/srv/first" }
step "Finish" on group(etcd) parallel { line "b" in "/srv/second" }
ensure reachable(group(etcd)) within 10s"#;

fn attested() -> RunOptions {
    RunOptions {
        overrides: [(ATTESTED_DEAD.to_owned(), "gone".to_owned())].into(),
        ..run_setup().options
    }
}

fn order(host: HostName, step: usize) -> OrderRef {
    OrderRef { host, step, undo: false }
}

/// Runs these lines on three hosts with this many members, while `fault` hits the first step.
async fn start(
    members: usize,
    lines: &str,
    (victim, fault): (usize, Fault),
) -> (SimWorld, MemoryJournal, RunEnd) {
    let cluster = case(members, 3, |_| {});
    let world = SimWorld::new(cluster.model);
    let checked = check_lines(lines, "", 3).unwrap();
    let plan = Command::new(&checked, &cluster.inventory).plan(&world).await.unwrap();
    world.inject(order(host(victim), 1), fault);
    let journal = MemoryJournal::new();
    let end = run_plan(&world, &journal, &plan).await.unwrap().end;
    (world, journal, end)
}

const DEATH: (usize, Fault) = (3, Fault::PowerOff { action: 0 });

fn warnings(journal: &MemoryJournal) -> String {
    let texts = journal.records().into_iter().filter_map(|record| {
        let Event::Warning { text, .. } = record.event else {
            return None;
        };
        Some(text + "\n")
    });
    texts.collect()
}

fn has_file(world: &SimWorld, number: usize, path: &str) -> bool {
    world.model().hosts[&host(number)].files.contains_key(path)
}

#[test]
fn only_an_attestation_resumes_a_run_without_it() {
    run(async {
        let (world, journal, end) = start(0, TWO_STEPS, DEATH).await;
        assert!(matches!(end, RunEnd::Unknown { .. }), "{end:?}");
        let end = resume_run(&world, &journal).await.unwrap().end;
        assert!(matches!(end, RunEnd::Unknown { .. }), "{end:?}");

        let end = resume_with(&world, &journal, attested()).await.unwrap().end;
        assert_eq!(end, RunEnd::Done { changed: true });
        for living in 1..=2 {
            assert!(has_file(&world, living, "/srv/second"));
            assert!(world.model().hosts[&host(living)].locks.is_empty());
        }
        assert!(warnings(&journal).contains("left `etcd3` behind"));
        assert_eq!(RunState::fold(&journal.records()).unresolved(), []);
    });
}

#[test]
fn a_rollback_names_what_stays_on_it() {
    run(async {
        let (world, journal, _) = start(0, TWO_STEPS, DEATH).await;
        let ledger = Box::new(journal.clone());
        let records = journal.records();
        let undone = rollback(Arc::new(world.clone()), ledger, &records, attested()).await;
        let RunEnd::RolledBack { except, .. } = undone.unwrap().end else {
            panic!("it wasn't rolled back");
        };
        assert!(!has_file(&world, 1, "/srv/first"));
        let stays = ["create directory /srv on etcd3", "set `a` in /srv/first on etcd3"];
        assert_eq!(except, stays);
    });
}

#[test]
fn a_member_is_never_left_behind() {
    run(async {
        let lines = format!("require cluster-healthy(group(etcd))\n{TWO_STEPS}");
        let (world, journal, _) = start(3, &lines, DEATH).await;
        let end = resume_with(&world, &journal, attested()).await.unwrap().end;
        assert!(matches!(end, RunEnd::Unknown { .. }), "{end:?}");
    });
}

#[test]
fn a_step_that_may_fail_names_the_hosts_that_it_never_reached() {
    run(async {
        let lines =
            r#"step "Try" on group(etcd) rolling 1 on failure warn { line "a" in "/srv/first" }"#;
        let (_, journal, end) = start(0, lines, (1, Fault::Fails { action: 0 })).await;
        assert!(matches!(end, RunEnd::Done { .. }), "{end:?}");
        assert!(warnings(&journal).contains("never ran on etcd2, etcd3\n"));
    });
}
