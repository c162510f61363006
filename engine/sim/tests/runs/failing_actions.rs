//! Each action of each shipped runbook fails for good. The run, or its rollback, has to leave as many
//! working voters as there were before.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep};
use runbook_model::reasons::StopReason;
use runbook_pki::{CertificateAuthority, PrivateKey};
use runbook_sim::{Fault, MemoryJournal, Model, OrderRef, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::composition::{SHIPPED, Shipped, Start};
use crate::plans::{host, roll_back, run_plan};
use crate::refusals::exec::check_shipped;

/// The steps in which a failure can cost a voter, each with the reason why no order prevents that.
#[rustfmt::skip] // a row a line
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    ("replace", "Remove it", "the removal may have arrived, although it was reported as failed"),
    ("replace", "Join", "on the same host, etcd only adds a member once the old one is removed, and only then is its configuration known"),
    ("restore", "Start etcd", "clients may have written to the members that did start"),
    ("recover-majority", "Start it", "clients may have written to the new cluster"),
    ("recover-majority", "Store the backup", "only an injected fault fails it: a store that doesn't work is a warning"),
    ("recover-majority", "Join", "the other members can only join a cluster that runs"),
];

/// These runbooks also run on a healthy cluster, which has the most voters to lose.
const ON_HEALTHY: &[(&str, &[&str])] = &[
    ("replace", &[]),
    ("restore", &["restore-over-live"]),
    ("recover-majority", &["attested-dead"]),
];

struct Job {
    shipped: &'static Shipped,
    start: Start,
    overrides: &'static [&'static str],
}

impl Job {
    fn all() -> Vec<Self> {
        let usual =
            SHIPPED.iter().map(|shipped| Self { shipped, start: shipped.start, overrides: &[] });
        let on_healthy = ON_HEALTHY.iter().map(|(name, _)| Self::on_healthy(name));
        usual.chain(on_healthy).collect()
    }

    fn on_healthy(name: &str) -> Self {
        let (_, overrides) = ON_HEALTHY.iter().find(|(own, _)| *own == name).unwrap();
        Self { shipped: Shipped::named(name), start: Start::Healthy, overrides }
    }

    /// The state before the run, and the plan.
    fn plan(&self) -> (Model, Plan) {
        let (mut inventory, model) = self.shipped.build(self.start);
        let pki = tempfile::tempdir().unwrap();
        if self.shipped.name == "rotate-ca" {
            write_ca(pki.path());
            inventory = (self.start).inventory(&format!("pki_dir={}", pki.path().display()));
        }
        let checked = check_shipped(self.shipped.name);
        let with_reason = |name: &&str| ((*name).to_owned(), "a test".to_owned());
        let command = Command {
            arguments: self.shipped.arguments(),
            overrides: self.overrides.iter().map(with_reason).collect(),
            ..Command::new(&checked, &inventory)
        };
        run(async {
            let world = SimWorld::new(model);
            let plan = command.plan(&world).await.unwrap();
            (world.model(), plan)
        })
    }
}

fn write_ca(dir: &Path) {
    let key = PrivateKey::generate().unwrap();
    fs::write(dir.join("ca.key"), key.pem()).unwrap();
    let ca = CertificateAuthority::create("prod", key, 1_767_225_600).unwrap();
    fs::write(dir.join("ca.crt"), ca.pem()).unwrap();
}

/// An alarm stops writes, but no vote.
pub fn working_voters(model: &Model) -> usize {
    let works = |host: &&HostName| {
        let member = model.running_member(host);
        member.is_some_and(|data| !data.is_learner()) && model.leader_of(host).is_some()
    };
    model.hosts.keys().filter(works).count()
}

/// Runs the plan, and then its rollback if that is possible.
pub fn ending(model: &Model, plan: &Plan, prepare: impl FnOnce(&SimWorld)) -> (RunEnd, Model) {
    run(async {
        let world = SimWorld::new(model.clone());
        prepare(&world);
        let journal = MemoryJournal::new();
        let mut end = run_plan(&world, &journal, plan).await.unwrap().end;
        if !matches!(end, RunEnd::Done { .. })
            && let Ok(undone) = roll_back(&world, &journal).await
        {
            end = undone.end;
        }
        (end, world.model())
    })
}

pub fn fail_for_good(world: &SimWorld, step: &PlanStep, host: &HostName, action: usize) {
    let order = OrderRef { host: host.clone(), step: step.number, undo: false };
    for _ in 0..=step.retries {
        world.inject(order.clone(), Fault::Fails { action });
    }
}

#[runbook_test::needs(time)]
#[test]
fn a_failed_action_costs_no_voter() {
    let mut costly = BTreeSet::new();
    let mut details = Vec::new();
    let mut tried = 0;
    for job in Job::all() {
        let (model, plan) = job.plan();
        // `scale-down` and `retire` are meant to leave fewer.
        let (_, finished) = ending(&model, &plan, |_| {});
        let expected = working_voters(&model).min(working_voters(&finished));

        for step in plan.steps().filter(|step| step.skipped.is_none()) {
            for work in &step.work {
                for (at, planned) in work.actions.iter().enumerate() {
                    let fail = |world: &SimWorld| fail_for_good(world, step, &work.host, at);
                    let (end, after) = ending(&model, &plan, fail);
                    tried += 1;
                    if working_voters(&after) < expected {
                        let name = job.shipped.name;
                        costly.insert((name, step.title.clone()));
                        details.push(format!(
                            "{name}, {}: {} on {}: {end:?}",
                            step.title, planned.summary, work.host
                        ));
                    }
                }
            }
        }
    }

    let listed = EXCEPTIONS.iter();
    let listed = listed.map(|(name, title, _)| (*name, (*title).to_owned()));
    assert_eq!(costly, listed.collect(), "{}", details.join("\n"));
    assert!(tried > 300, "only {tried} actions were tried");
}

/// What a host can tell in advance never gets as far as the exceptions.
#[test]
fn an_obstacle_on_a_host_stops_no_member() {
    for (name, _) in ON_HEALTHY {
        let (model, plan) = Job::on_healthy(name).plan();
        let (end, after) = ending(&model, &plan, |world| world.obstruct(&host(3)));
        let (RunEnd::Refused { reason: StopReason::Failure(reason) }
        | RunEnd::RolledBack { reason: StopReason::Failure(reason), .. }) = &end
        else {
            panic!("{name}: {end:?}");
        };
        assert!(reason.contains("would fail on `etcd3`"), "{name}: {reason}");
        assert_eq!(after.quorum_losses.len(), 0, "{name}");
        assert_eq!(working_voters(&after), 3, "{name}");
        let stop = plan.steps().find(|step| step.title.starts_with("Stop"));
        let first_stop = stop.unwrap().number;
        assert!(after.log.iter().all(|done| done.step < first_stop), "{name}");
    }
}

#[test]
fn a_users_runbook_is_checked_as_far_as_nothing_unknown_comes_first() {
    let end_with = |before_write: &str, head: &str| {
        let lines = format!(
            r#"param one: host(etcd) = "etcd1" "is restarted"
            param three: host(etcd) = "etcd3" "has an obstacle"
            step "Restart" on one rolling 1 {{
              require quorum-safe(group(etcd))
              service etcd restarted
            }}
            {before_write}
            step "Write" on three {head} {{ line "level=1" in "/etc/tuning.conf" }}"#
        );
        let checked = check_lines(&lines, "", 3).unwrap();
        let (inventory, model) = Start::Healthy.build();
        run(async {
            let world = SimWorld::new(model);
            let plan = Command::new(&checked, &inventory).plan(&world).await;
            world.obstruct(&host(3));
            let finished = run_plan(&world, &MemoryJournal::new(), &plan.unwrap()).await;
            finished.unwrap().end
        })
    };
    let done = RunEnd::Done { changed: true };
    let remount = |on| format!(r#"step "Remount" on {on} {{ shell "remount" leaves etcd }}"#);

    assert!(matches!(end_with("", ""), RunEnd::Refused { .. }));
    let elsewhere = end_with(&remount("one"), "");
    assert!(matches!(elsewhere, RunEnd::Refused { .. }));
    assert_eq!(end_with(&remount("three"), ""), done);
    assert_eq!(end_with(&remount("here"), ""), done);
    assert_eq!(end_with("", "on failure warn"), done);
}

#[test]
fn a_removal_that_its_guard_refuses_is_rolled_back() {
    let (model, plan) = Job::on_healthy("replace").plan();
    let moves = plan.steps().find(|step| step.title == "Move its data away");
    let moved = runbook_sim::Trigger::OrderEnds(OrderRef {
        host: host(3),
        step: moves.unwrap().number,
        undo: false,
    });
    let (end, after) = ending(&model, &plan, |world| {
        world.on(moved, |model| model.stop(&host(2), "etcd"));
    });
    assert!(matches!(end, RunEnd::RolledBack { .. }), "{end:?}");
    assert_eq!(working_voters(&after), 2);
}
