//! An undo runs inside the hooks, setup and cleanup of its block.

use std::sync::Arc;

use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::step_role::WITHOUT_SETUP;
use runbook_sim::{MemoryJournal, SimWorld, run};

use super::commands::{Command, check_lines};
use super::plans::*;
use super::refusals::cluster_states::case;

const DRAIN: &str = r#"for m in group(etcd) {
  step "Drain {m}" on here { shell "drain {m.name}" leaves etcd }
  finally { step "Uncordon {m}" on here { shell "uncordon {m.name}" leaves etcd } }
  step "Patch {m}" on m {
    require quorum-safe(group(etcd))
    WORK
    ensure cluster-healthy(group(etcd)) within 1m
  }
}"#;

const TUNE: &str = r#"line "level=1" in "/etc/tuning.conf""#;

const PAUSE: &str = r#"procedure pause() around outage {
  step "Pause" on here on failure warn { shell "pause" leaves etcd }
  finally { step "Resume" on here on failure warn { shell "resume" leaves etcd } }
}"#;

const OUTAGE: &str = r#"outage "storage" {
  step "Stop" on group(etcd) { service etcd stopped }
  step "Work" on here { shell "work" leaves etcd }
  step "Start" on group(etcd) { service etcd running }
}"#;

/// A run that the operator may continue.
struct Trial {
    world: SimWorld,
    journal: MemoryJournal,
    plan: Plan,
    /// How many of the simulator's actions were reported.
    seen: usize,
}

impl Trial {
    async fn plan(lines: &str, hooks: &str) -> Self {
        Self::plan_for(3, lines, hooks).await
    }

    async fn plan_for(members: usize, lines: &str, hooks: &str) -> Self {
        let cluster = case(members, members, |_| {});
        let world = SimWorld::new(cluster.model);
        let checked = check_lines(lines, hooks, members).unwrap();
        let command = Command::new(&checked, &cluster.inventory);
        Self {
            plan: command.plan(&world).await.unwrap(),
            journal: MemoryJournal::new(),
            world,
            seen: 0,
        }
    }

    /// From now on, only these programs fail.
    fn fail(&self, programs: &[&str]) {
        self.world.edit(|model| {
            let here = model.hosts.get_mut(&HostName::here()).unwrap();
            here.programs.given = programs.iter().map(|p| ((*p).to_owned(), None)).collect();
        });
    }

    async fn start(&self) -> RunEnd {
        let run = run_plan(&self.world, &self.journal, &self.plan).await;
        run.unwrap().end
    }

    async fn roll_back(&self) -> RunEnd {
        roll_back(&self.world, &self.journal).await.unwrap().end
    }

    /// The steps that hosts have carried out since the last call; `-` marks an undo.
    fn steps(&mut self) -> String {
        let log = self.world.model().log;
        let steps = log[self.seen..].iter().map(|applied| {
            let mut steps = self.plan.steps();
            let step = steps.find(|step| step.number == applied.step).unwrap();
            format!("{}{}", if applied.undo { "-" } else { "" }, step.title)
        });
        let mut steps: Vec<_> = steps.collect();
        steps.dedup();
        self.seen = log.len();
        steps.join(", ")
    }
}

fn drain(work: &str) -> String {
    DRAIN.replace("WORK", work)
}

#[test]
fn each_host_is_drained_for_its_undo() {
    run(async {
        let mut trial = Trial::plan(&drain(&format!("{TUNE}\nreboot if changed")), "").await;
        assert_eq!(trial.start().await, RunEnd::Done { changed: true });
        trial.steps();
        assert!(matches!(trial.roll_back().await, RunEnd::RolledBack { .. }));
        let rounds = [3, 2, 1].map(|n| format!("Drain etcd{n}, -Patch etcd{n}, Uncordon etcd{n}"));
        assert_eq!(trial.steps(), rounds.join(", "));
    });
}

#[test]
fn a_reboot_for_an_earlier_step_is_drained_too() {
    run(async {
        let lines = format!("step \"Tune\" on group(etcd) {{ {TUNE} }}\n{}", drain("reboot"));
        let mut trial = Trial::plan(&lines, "").await;
        assert_eq!(trial.start().await, RunEnd::Done { changed: true });
        trial.steps();
        let before = trial.world.model();
        assert!(matches!(trial.roll_back().await, RunEnd::RolledBack { .. }));
        let steps = trial.steps();
        let after = trial.world.model();
        for n in 1..=3 {
            assert_eq!(after.hosts[&host(n)].boot, before.hosts[&host(n)].boot + 1);
            let round = format!("Drain etcd{n}, -Tune, Uncordon etcd{n}");
            assert!(steps.contains(&round), "{steps}");
        }
    });
}

#[test]
fn no_host_is_undone_without_its_setup_unless_the_operator_says_so() {
    run(async {
        let mut trial = Trial::plan(&drain(TUNE), "").await;
        trial.start().await;
        trial.fail(&["drain"]);
        trial.steps();
        let RunEnd::Stuck { reason } = trial.roll_back().await else {
            panic!("{}", trial.steps());
        };
        assert!(reason.contains("--override without-setup"), "{reason}");
        assert!(!trial.steps().contains('-'));

        let mut options = run_setup().options;
        options.overrides = [(WITHOUT_SETUP.to_owned(), "a test".to_owned())].into();
        let world = Arc::new(trial.world.clone());
        let journal = trial.journal.clone();
        let records = journal.records();
        let run = runbook_run::rollback(world, Box::new(journal), &records, options).await;
        assert!(matches!(run.unwrap().end, RunEnd::RolledBack { .. }));
        assert_eq!(trial.steps(), "-Patch etcd3, -Patch etcd2, -Patch etcd1");
    });
}

#[test]
fn no_host_is_drained_while_another_one_still_is() {
    run(async {
        let mut trial = Trial::plan(&drain(TUNE), "").await;
        trial.start().await;
        trial.fail(&["uncordon"]);
        trial.steps();
        assert!(matches!(trial.roll_back().await, RunEnd::Stuck { .. }));
        assert!(!trial.steps().contains("etcd2"));
        trial.fail(&[]);
        assert!(matches!(trial.roll_back().await, RunEnd::RolledBack { .. }));
        assert!(trial.steps().starts_with("Uncordon etcd3, Drain etcd2"));
    });
}

#[test]
fn a_hook_that_has_cleaned_up_surrounds_the_undo() {
    run(async {
        let mut trial = Trial::plan(OUTAGE, PAUSE).await;
        trial.fail(&["work"]);
        assert!(matches!(trial.start().await, RunEnd::Failed { .. }));
        assert!(trial.steps().ends_with("Resume"));
        trial.roll_back().await;
        assert_eq!(trial.steps(), "Pause, -Stop, Resume");
    });
}

#[test]
fn the_restart_of_a_single_member_is_an_outage() {
    run(async {
        let lines = r#"run "configure.etcdrb" with set = ["snapshot-count=5000"]"#;
        for (members, steps) in
            [(1, "Pause, Change the settings, Resume"), (3, "Change the settings")]
        {
            let mut trial = Trial::plan_for(members, lines, PAUSE).await;
            let asks = matches!(trial.plan.items[0], PlanItem::Confirm { .. });
            assert_eq!(asks, members == 1);
            assert_eq!(trial.start().await, RunEnd::Done { changed: true });
            assert_eq!(trial.steps(), steps);
        }
    });
}

#[test]
fn a_cleanup_that_only_warned_is_tried_after_the_undo() {
    run(async {
        let mut trial = Trial::plan(OUTAGE, PAUSE).await;
        trial.fail(&["work", "resume"]);
        assert!(matches!(trial.start().await, RunEnd::Failed { .. }));
        trial.fail(&[]);
        trial.steps();
        trial.roll_back().await;
        assert_eq!(trial.steps(), "-Stop, Resume");
    });
}

#[test]
fn a_run_that_is_done_can_be_resumed_until_its_cleanup_succeeds() {
    run(async {
        let mut trial = Trial::plan(OUTAGE, PAUSE).await;
        trial.fail(&["resume"]);
        assert_eq!(trial.start().await, RunEnd::Done { changed: true });
        resume_run(&trial.world, &trial.journal).await.unwrap();
        trial.fail(&[]);
        trial.steps();
        resume_run(&trial.world, &trial.journal).await.unwrap();
        assert_eq!(trial.steps(), "Resume");
        assert!(resume_run(&trial.world, &trial.journal).await.is_err());
        assert_no_locks(&trial.world.model());
    });
}
