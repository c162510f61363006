//! A host loses its power during a run. Once it is back, the recommended command finishes the run.

use runbook_model::advice::command::{RESUME, Subcommand};
use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::impasse::Impasse;
use runbook_model::plan::Plan;
use runbook_pki::{CertificateAuthority, PrivateKey};
use runbook_run::FinishedRun;
use runbook_sim::{Fault, MemoryJournal, Model, OrderRef, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::composition::{SHIPPED, Shipped, Start};
use crate::plans::{host, resume_run, resume_with, roll_back, run_plan, run_setup};
use crate::refusals::exec::check_shipped;

/// The state before the run, and the plan.
fn plan_shipped(shipped: &Shipped) -> (Model, Plan) {
    let (mut inventory, model) = shipped.build(shipped.start);
    let pki = tempfile::tempdir().unwrap();
    if shipped.name == "rotate-ca" {
        let key = PrivateKey::generate().unwrap();
        std::fs::write(pki.path().join("ca.key"), key.pem()).unwrap();
        let ca = CertificateAuthority::create("prod", key, 1_767_225_600).unwrap();
        std::fs::write(pki.path().join("ca.crt"), ca.pem()).unwrap();
        inventory = (shipped.start).inventory(&format!("pki_dir={}", pki.path().display()));
    }
    let checked = check_shipped(shipped.name);
    let command = Command { arguments: shipped.arguments(), ..Command::new(&checked, &inventory) };
    run(async {
        let world = SimWorld::new(model);
        let plan = command.plan(&world).await.unwrap();
        (world.model(), plan)
    })
}

fn serving_members(model: &Model) -> usize {
    let hosts = model.hosts.keys();
    hosts
        .filter(|host| model.running_member(host).is_some() && model.leader_of(host).is_some())
        .count()
}

fn cut_power(world: &SimWorld, host: &HostName, step: usize, action: usize, undo: bool) {
    let host = host.clone();
    world.inject(OrderRef { host, step, undo }, Fault::PowerOff { action });
}

fn impasse(finished: &FinishedRun) -> Option<Impasse> {
    let plan = finished.state.plan.as_deref().unwrap();
    finished.state.headway.impasse(plan, &finished.end)
}

/// None if the run has ended in another way than with an unknown outcome.
fn resumed(
    model: &Model,
    plan: &Plan,
    host: &HostName,
    step: usize,
    action: usize,
) -> Option<(RunEnd, usize)> {
    run(async {
        let world = SimWorld::new(model.clone());
        cut_power(&world, host, step, action, false);
        let journal = MemoryJournal::new();
        let end = run_plan(&world, &journal, plan).await.unwrap().end;
        if !matches!(end, RunEnd::Unknown { .. }) {
            return None;
        }
        world.edit(|model| model.power_on(host));
        let end = resume_run(&world, &journal).await.unwrap().end;
        Some((end, serving_members(&world.model())))
    })
}

/// The boot may start a member that was down. If that brings quorum back, a rebuild is no longer needed.
fn is_over((end, serving): &(RunEnd, usize), planned_members: usize) -> bool {
    match end {
        RunEnd::Done { .. } => *serving == planned_members,
        RunEnd::RolledBack { reason, .. } => {
            format!("{reason:?}").contains("quorum-lost") && *serving == 2
        }
        _ => false,
    }
}

#[runbook_test::needs(time)]
#[test]
fn resume_finishes_each_shipped_runbook_after_a_power_cut_in_any_action() {
    let mut unfinished = Vec::new();
    let mut tried = 0;
    for shipped in SHIPPED {
        let (model, plan) = plan_shipped(shipped);
        let planned_members = run(async {
            let world = SimWorld::new(model.clone());
            let finished = run_plan(&world, &MemoryJournal::new(), &plan).await;
            assert!(matches!(finished.unwrap().end, RunEnd::Done { .. }));
            serving_members(&world.model())
        });

        for step in plan.steps().filter(|step| step.skipped.is_none()) {
            for work in step.work.iter().filter(|work| !work.host.is_here()) {
                for (at, planned) in work.actions.iter().enumerate() {
                    let found = resumed(&model, &plan, &work.host, step.number, at);
                    tried += usize::from(found.is_some());
                    if let Some(found) = found.filter(|found| !is_over(found, planned_members)) {
                        unfinished.push(format!(
                            "{}, {}: {} on {}: {found:?}",
                            shipped.name, step.title, planned.summary, work.host
                        ));
                    }
                }
            }
        }
    }
    assert!(unfinished.is_empty(), "{}", unfinished.join("\n"));
    assert!(tried > 200, "only {tried} actions were tried");
}

/// A step on etcd3 with these lines.
async fn planned(lines: &str) -> (SimWorld, Plan) {
    let lines = format!(
        r#"param three: host(etcd) = "etcd3" "loses its power"
        step "Tune" on three rolling 1 {{
          {lines}
        }}"#
    );
    let checked = check_lines(&lines, "", 3).unwrap();
    let (inventory, model) = Start::Healthy.build();
    let world = SimWorld::new(model);
    let plan = Command::new(&checked, &inventory).plan(&world).await;
    (world, plan.unwrap())
}

const WRITE: &str = r#"line "level=1" in "/etc/tuning.conf""#;

#[test]
fn only_the_operator_repeats_a_shell_command() {
    // The command is cut off, or it has ended and would run again with the rest of its step.
    for action in [0, 1] {
        run(async {
            let (world, plan) = planned(&format!("shell \"tune\" leaves etcd\n{WRITE}")).await;
            cut_power(&world, &host(3), 1, action, false);
            let journal = MemoryJournal::new();
            let first = run_plan(&world, &journal, &plan).await.unwrap();
            assert_eq!((first.end.exit_code(), impasse(&first)), (6, None));

            let still_off = resume_run(&world, &journal).await.unwrap();
            let missing = Impasse::Unreachable(vec![host(3)]);
            assert_eq!(impasse(&still_off), Some(missing));

            world.edit(|model| model.power_on(&host(3)));
            let asked = resume_run(&world, &journal).await.unwrap();
            assert_eq!(asked.end.exit_code(), 6);
            let command = |subcommand: Subcommand| subcommand.on("");
            let steps = impasse(&asked).unwrap().next_steps(&command, true);
            assert_eq!(steps.next, None);
            let repeat = RESUME.on("").flag("--repeat-unknown");
            assert_eq!(steps.choices[0].command, Some(repeat));

            let mut options = run_setup().options;
            options.repeat_unknown = true;
            let done = resume_with(&world, &journal, options).await.unwrap();
            assert_eq!(done.end, RunEnd::Done { changed: true });
        });
    }
}

#[test]
fn rollback_repeats_an_undo_that_was_cut_off() {
    run(async {
        let (world, plan) = planned(WRITE).await;
        let journal = MemoryJournal::new();
        run_plan(&world, &journal, &plan).await.unwrap();
        cut_power(&world, &host(3), 1, 0, true);
        let cut = roll_back(&world, &journal).await.unwrap();
        assert_eq!(cut.end.exit_code(), 6, "{:?}", cut.end);

        world.edit(|model| model.power_on(&host(3)));
        let end = roll_back(&world, &journal).await.unwrap().end;
        assert!(matches!(end, RunEnd::RolledBack { .. }), "{end:?}");
    });
}

#[test]
fn a_restart_is_only_repeated_while_quorum_is_safe() {
    run(async {
        let (world, plan) =
            planned("require quorum-safe(group(etcd))\nservice etcd restarted").await;
        cut_power(&world, &host(3), 1, 0, false);
        let journal = MemoryJournal::new();
        run_plan(&world, &journal, &plan).await.unwrap();
        world.edit(|model| model.power_on(&host(3)));
        world.edit(|model| model.stop(&host(2), "etcd"));

        let end = resume_run(&world, &journal).await.unwrap().end;
        assert!(format!("{end:?}").contains("quorum-safe"), "{end:?}");
        assert_eq!(serving_members(&world.model()), 2);
    });
}
