//! Plans for a fleet of running clusters, and their rollout.

use std::fs;
use std::process::Stdio;

use serde_json::Value as Json;

use super::{LocalFleet, row};
use crate::support::CommandOutput;

/// Appends its cluster's name to the file `log`. It fails, or hangs, while a file with that name
/// and the ending `.fails` or `.hangs` exists.
pub const MARK: &str = r#"runbook mark {
  about   "Leaves a mark."
  edition 1
  param dir: path = "."
  target members = group(etcd)
  require cluster-healthy(members)
  step "Mark" on members parallel {
    shell """
      cd "$folder" && [ ! -e "$name.fails" ] || exit 1
      echo "$name" >>log
      while [ -e "$name.hangs" ]; do sleep 0.1; done
      """ with folder = dir, name = cluster
  }
  on failure { pause }
}
"#;

impl LocalFleet {
    /// Saves the plan of `MARK` as `p.plan`.
    fn planned(names: &[&str], options: &[&str]) -> Self {
        let fleet = Self::new(names, "");
        fleet.sandbox().write("mark.etcdrb", MARK.as_bytes());
        let output = fleet.all(&[&["plan", "mark.etcdrb", "-o", "p.plan"], options].concat());
        output.assert_stderr(0, &["Saved p.plan"]);
        fleet
    }

    /// Runs the plan on a machine that shares no state with the others.
    fn exec_on(&self, machine: &str, options: &[&str]) -> CommandOutput {
        let state = self.sandbox().path().join(machine);
        let variables = [("RUNBOOK_STATE_DIR", state.to_str().unwrap())];
        let words = [&["exec", "p.plan", "--yes"], options].concat();
        self.sandbox().runbook_with(&variables, &words)
    }

    /// The first letters of the clusters that have changed, in order.
    fn marks(&self) -> String {
        let log = fs::read_to_string(self.sandbox().path().join("log")).unwrap_or_default();
        log.lines().map(|name| &name[..1]).collect()
    }

    fn set_flag(&self, at: usize, ending: &str, is_set: bool) {
        let path = self.sandbox().path().join(format!("{}.{ending}", self.names[at]));
        match is_set {
            true => fs::write(path, "").unwrap(),
            false => fs::remove_file(path).unwrap(),
        }
    }
}

#[runbook_test::needs(server)]
#[test]
fn continues_from_any_machine() {
    let fleet = LocalFleet::planned(&["a", "b", "c"], &["--waves", "1,rest"]);
    let [a, b, c] = &fleet.names[..] else { panic!() };
    let output = fleet.exec_on("ann", &["--wave", "2"]);
    output.assert_stderr(11, &["wave 1 isn't finished"]);

    fleet.set_flag(1, "fails", true);
    let output = fleet.exec_on("ann", &[]);
    output.assert_stderr(2, &[&format!("stopped by {b}"), &format!("--skip {b} --reason")]);
    assert_eq!(fleet.marks(), "a");
    let shown = fleet.succeeds(&["show", "p.plan"]);
    assert_eq!(row(&shown, a), format!("{a} 1 done"));
    assert!(row(&shown, b).starts_with(&format!("{b} 2 failed ")));
    assert_eq!(row(&shown, c), format!("{c} 2 waiting after {b}"));

    fleet.set_flag(1, "fails", false);
    let output = fleet.exec_on("bob", &[]);
    assert!(output.stdout.ends_with("3 clusters: 3 done\n"), "{}", output.stderr);
    assert_eq!(fleet.exec_on("ann", &[]).code, 0);
    assert_eq!(fleet.marks(), "abc");
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "a_few_hundred_rollouts_keep_the_rules, only_one_of_two_machines_can_run_the_same_plan"
    )
)]
#[test]
fn two_operators_change_each_cluster_once() {
    let fleet = LocalFleet::planned(&["a", "b", "c"], &[]);
    std::thread::scope(|scope| {
        for machine in ["ann", "bob", "bob"] {
            let fleet = &fleet;
            scope.spawn(move || fleet.exec_on(machine, &[]).assert_stderr(0, &[]));
        }
    });
    assert_eq!(fleet.marks(), "abc");
}

#[runbook_test::needs(server, full_run(only_checks = "the pace of a rollout"))]
#[test]
fn a_wave_must_stay_healthy_while_it_bakes() {
    let fleet = LocalFleet::planned(&["a", "b"], &["--bake", "1h"]);
    let output = fleet.exec_on("ci", &["--no-wait"]);
    output.assert_stderr(11, &["wave 1 isn't finished"]);
    assert!(row(&output, &fleet.names[0]).contains("baking"), "{}", output.stdout);

    fleet.kill(0);
    let output = fleet.exec_on("ci", &[]);
    assert!(row(&output, &fleet.names[0]).contains("unhealthy"), "{}", output.stdout);
    assert_eq!(output.code, 2);

    fleet.succeeds(&["exec", "start", "-i", &fleet.inventory(0)]);
    let output = fleet.exec_on("ci", &["--no-wait"]);
    assert!(output.stdout.contains("since the member on etcd1 restarted"), "{}", output.stdout);
    assert_eq!((output.code, fleet.marks().as_str()), (11, "a"));
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_few_hundred_rollouts_keep_the_rules"))]
#[test]
fn the_next_cluster_replaces_a_skipped_canary() {
    let check = "echo \"$RUNBOOK_CLUSTER is slow\"; test -e \"$RUNBOOK_INVENTORY\" && test -e good";
    let fleet =
        LocalFleet::planned(&["a", "b", "c"], &["--waves", "1,rest", "--bake-check", check]);
    let skip = ["--skip", "a-*", "--reason", "frozen"];
    let output = fleet.exec_on("ci", &skip);
    output.assert_stderr(2, &["frozen", &format!("{} is slow", fleet.names[1])]);
    assert_eq!(fleet.marks(), "b");
    fleet.sandbox().write("good", b"");
    fleet.exec_on("ci", &skip).assert_stderr(0, &[]);
    assert_eq!(fleet.marks(), "bc");
}

#[runbook_test::needs(
    server,
    full_run(only_checks = "the options and the review of a fleet's plan")
)]
#[test]
fn refuses_what_was_not_reviewed() {
    let fleet = LocalFleet::planned(&["a", "b"], &[]);
    for (options, code, message) in [
        (&["--digest", "abc"][..], 8, "not abc"),
        (&["-e", "dir=/tmp"], 64, "its own parameters"),
        (&["--parallel", "11"], 64, "made for 10 clusters at once"),
        (&["--skip", "z", "--reason", "x"], 10, "matches no cluster"),
        (&["-i", "x.inv"], 64, "its own inventories"),
    ] {
        fleet.exec_on("ci", options).assert_stderr(code, &[message]);
    }
    assert_eq!(fleet.exec_on("ci", &["-C"]).code, 0);
    fleet.kill(1);
    assert_eq!(fleet.exec_on("ci", &["-C"]).code, 8);
    fleet.exec_on("ci", &[]).assert_stderr(8, &["stale", "--fleet PATTERN"]);
    assert_eq!(fleet.marks(), "a");

    let plan = ["plan", "mark.etcdrb", "-o", "new.plan", "--format", "json"];
    fleet.all(&plan).assert_stderr(3, &[&format!("--skip {}", fleet.names[1])]);
    assert!(!fleet.sandbox().path().join("new.plan").exists());
    let output = fleet.all(&[&plan[..], &["--skip", "b-*", "--reason", "down"]].concat());
    let json: Json = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(json["skipped"][0]["reason"], "down");
    let valid_s = json["expires_s"].as_i64().unwrap() - json["made_s"].as_i64().unwrap();
    assert_eq!(valid_s, 7 * 86_400);

    let unsaved = ["exec", "mark.etcdrb", "-e", "dir=.", "--cluster", "a-*"];
    fleet.all(&unsaved).assert_stderr(64, &["--yes"]);
    fleet.all(&[&unsaved[..], &["--yes"]].concat()).assert_stderr(0, &[]);
    assert_eq!(fleet.marks(), "aa");
}

#[runbook_test::needs(server, full_run(only_checks = "the display of a rollout, and Ctrl-C"))]
#[test]
fn shows_waves_live_and_stops_at_ctrl_c() {
    let fleet = LocalFleet::planned(&["a", "b"], &[]);
    fleet.set_flag(0, "hangs", true);
    let mut terminal = fleet.sandbox().on_terminal(&[("TERM", "xterm")], &["exec", "p.plan"]);
    terminal.wait_for("Run mark on 2 clusters, without further questions? (y/N) ");
    terminal.type_line("y");
    terminal.wait_for("running  step 1/1 Mark");
    terminal.wait_for("wave 2  ░");
    terminal.interrupt();
    fleet.set_flag(0, "hangs", false);
    assert_eq!(terminal.wait().0, 130);
    assert!(!fleet.marks().contains('b'));
    fleet.exec_on("bob", &[]).assert_stderr(0, &[]);
    assert_eq!(fleet.marks(), "ab");
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "a_few_hundred_rollouts_keep_the_rules, continues_from_any_machine")
)]
#[test]
fn takes_over_from_a_process_that_was_killed() {
    let fleet = LocalFleet::planned(&["a", "b"], &[]);
    fleet.set_flag(1, "hangs", true);
    let mut command = fleet.sandbox().command(".", &[], &["exec", "p.plan", "--yes"]);
    let mut ann = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    while fleet.marks() != "ab" {
        assert_eq!(ann.try_wait().unwrap(), None);
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    ann.kill().unwrap();
    ann.wait().unwrap();
    fleet.set_flag(1, "hangs", false);
    fleet.exec_on("bob", &[]).assert_stderr(0, &["continuing its run"]);
    assert_eq!(fleet.marks(), "ab");
}

#[runbook_test::needs(server, full_run(only_checks = "that a rollout notices a reverted setting"))]
#[test]
fn stops_while_the_canary_lacks_its_change() {
    let fleet = LocalFleet::with_size(&["a", "b"], 3, "");
    fleet.deploy();
    (0..2).for_each(|at| fleet.append(at, "etcd_quota_bytes=4000000000\n"));
    let path = |n: usize| fleet.sandbox().path().join(format!("e{n}/etcd.conf"));
    let settings = |n| fs::read_to_string(path(n)).unwrap();
    let before = settings(1);
    fleet.all(&["plan", "set-quota", "-o", "p.plan"]).assert_stderr(0, &[]);
    fleet.exec_on("ci", &["--wave", "1"]).assert_stderr(0, &[]);
    let changed = settings(1);

    fs::write(path(1), before).unwrap();
    let output = fleet.exec_on("ci", &[]);
    output.assert_stderr(2, &[]);
    assert!(row(&output, &fleet.names[0]).contains("no longer in effect"));
    assert!(!settings(4).contains("4000000000"));

    fs::write(path(1), changed + "ETCD_SNAPSHOT_COUNT=5000\n").unwrap();
    fleet.exec_on("ci", &[]).assert_stderr(0, &[]);
    assert!(settings(4).contains("4000000000"));
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "notices_each_change_of_users_that_was_taken_back")
)]
#[test]
fn stops_after_the_canary_has_turned_authentication_off() {
    let fleet = LocalFleet::new(&["a", "b"], "");
    let password = ["-e", "root_password=sesame"];
    let plan = [&["plan", "enable-auth", "-o", "p.plan"][..], &password].concat();
    fleet.all(&plan).assert_stderr(0, &[]);
    let first_wave = [&["--wave", "1"][..], &password].concat();
    fleet.exec_on("ci", &first_wave).assert_stderr(0, &[]);
    let lines = "about \"Off.\"\nedition 1\nstep \"Off\" on group(etcd) { auth disabled }";
    let off = format!("runbook off {{\n{lines}\n}}\n");
    fleet.sandbox().write("off.etcdrb", off.as_bytes());
    fleet.succeeds(&["exec", "off.etcdrb", "-yi", &fleet.inventory(0)]);

    let output = fleet.exec_on("ci", &password);
    output.assert_stderr(2, &[]);
    assert!(row(&output, &fleet.names[0]).contains("no longer in effect"));
    assert!(!row(&output, &fleet.names[1]).contains("done"));
}

#[runbook_test::needs(server, full_run(only_checks = "that a rollout notices a downgraded canary"))]
#[test]
fn stops_after_the_canary_was_downgraded() {
    let archives = tempfile::tempdir().unwrap();
    crate::versions::fill(archives.path(), &["3.5.16"]);
    let dir = archives.path().display();
    let install = format!("etcd_install=archive\netcd_archive={dir}\n");
    let fleet = LocalFleet::with_size(&["a", "b"], 3, &install);
    fleet.deploy();
    crate::versions::fill(archives.path(), &["3.5.16", "3.5.36"]);
    let plan = ["plan", "upgrade", "-e", "version=3.5.36", "-o", "p.plan"];
    fleet.all(&plan).assert_stderr(0, &[]);
    fleet.exec_on("ci", &["--wave", "1"]).assert_stderr(0, &[]);
    let canary = fleet.inventory(0);
    fleet.succeeds(&["exec", "downgrade", "-yi", &canary, "-e", "version=3.5.16"]);

    let output = fleet.exec_on("ci", &[]);
    output.assert_stderr(2, &[]);
    assert!(row(&output, &fleet.names[0]).contains("runs 3.5.16"));
    assert!(row(&fleet.all(&["status"]), &fleet.names[1]).contains("3.5.16"));
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_later_change_stops_resume_and_rollback"))]
#[test]
fn does_not_continue_an_overtaken_run() {
    let fleet = LocalFleet::planned(&["a", "b"], &[]);
    fleet.set_flag(0, "fails", true);
    fleet.exec_on("ci", &[]).assert_stderr(2, &[]);
    fleet.set_flag(0, "fails", false);
    fleet.succeeds(&["exec", "mark.etcdrb", "-yi", &fleet.inventory(0)]);
    let output = fleet.exec_on("ci", &[]);
    assert!(row(&output, &fleet.names[0]).contains("overtaken"));
    assert_eq!((output.code, fleet.marks().as_str()), (2, "a"));
}

const FILES: &str = r#"runbook files {
  about   "Changes files in several ways."
  edition 1
  param dir: path = "."
  target members = group(etcd)
  require cluster-healthy(members)
  step "Work with a temporary file" on members parallel {
    line "x" in "{dir}/temporary"
    shell "rm {dir}/temporary"
  }
  step "Change" on members parallel {
    line "a=1" in "{dir}/set" matching "^a="
    line "a=2" in "{dir}/set" matching "^a="
    line "old" absent in "{dir}/cleaned"
    upload "{dir}/source" to "{dir}/sent"
    file "{dir}/removed" absent
  }
}
"#;

#[runbook_test::needs(server, full_run(only_checks = "how a rollout reports reverted files"))]
#[test]
fn shows_each_file_that_was_put_back() {
    let fleet = LocalFleet::new(&["a"], "");
    let sandbox = fleet.sandbox();
    sandbox.write("files.etcdrb", FILES.as_bytes());
    sandbox.write("source", b"new\n");
    for name in ["set", "cleaned", "removed"] {
        sandbox.write(name, b"old\n");
    }
    fleet.all(&["plan", "files.etcdrb", "-o", "p.plan"]).assert_stderr(0, &[]);
    fleet.exec_on("ci", &[]).assert_stderr(0, &[]);
    for name in ["set", "cleaned", "sent", "removed"] {
        let changed = fs::read(sandbox.path().join(name)).unwrap_or_default();
        sandbox.write(name, b"old\n");
        let shown = fleet.succeeds(&["show", "p.plan", "--format=json"]).stdout;
        assert!(
            shown.contains("no longer in effect") && shown.contains(&format!("/{name} ")),
            "{shown}"
        );
        sandbox.write(name, &changed);
    }
}
