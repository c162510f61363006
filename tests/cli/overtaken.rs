//! Runs that were unlocked, or after which another run has changed the hosts.

use std::fs;

use crate::support::{CommandOutput, Fixture, Sandbox};

const ANYWAY: [&str; 4] = ["--override", "overtaken", "--reason", "INC-7"];

const PARAM: &str = r#"param value: string = "ann""#;

/// Sets a value, and then fails unless the file `go` exists.
const STEPS: &str = r#"step "Set" on web parallel {
  line "value={value}" in "{dir}/{host.name}.conf" matching "^value="
}
step "Check" on web parallel {
  shell "test -e {dir}/go" changes nothing
}
on failure { pause }"#;

/// Runs a command on another machine.
fn bob(sandbox: &Sandbox, words: &[&str]) -> CommandOutput {
    let state = sandbox.path().join("bob").display().to_string();
    sandbox.runbook_with(&[("RUNBOOK_STATE_DIR", &state)], words)
}

fn last_run(sandbox: &Sandbox) -> String {
    let runs = sandbox.runbook(&["runs"]).stdout;
    let line = runs.lines().rfind(|line| !line.starts_with(' ')).unwrap();
    line.split(' ').next().unwrap().to_owned()
}

/// A run that has stopped halfway, and could go on.
fn stopped() -> Fixture {
    let fixture = Fixture::with_lines("later", &format!("{PARAM}\n{STEPS}"));
    fixture.own("exec", &[]).assert_stderr(2, &[]);
    fixture.sandbox.write("go", b"");
    fixture
}

fn bob_sets(fixture: &Fixture, value: &str) {
    let words = ["exec", "own.etcdrb", "-i", "web.inv", "-e", value];
    bob(&fixture.sandbox, &words).assert_stderr(0, &[]);
}

#[test]
fn a_later_change_stops_resume_and_rollback() {
    let fixture = stopped();
    let sandbox = &fixture.sandbox;
    let run = last_run(&fixture.sandbox);
    bob_sets(&fixture, "value=bob");
    for verb in ["resume", "rollback"] {
        let output = sandbox.runbook(&[verb, "last"]);
        output.assert_stderr(3, &["has changed the cluster since", "overtaken --reason"]);
    }
    assert_eq!(fixture.text_of("h1.conf"), "value=bob\n");
    let page = sandbox.runbook(&["show", &run, "-i", "web.inv", "--format=markdown"]).stdout;
    assert!(page.contains("cluster since") && !page.contains("runbook resume"), "{page}");

    let words = [&["resume", "last"], &ANYWAY[..]].concat();
    sandbox.runbook(&words).assert_stderr(0, &[]);
    assert!(sandbox.runbook(&["runs"]).stdout.contains("override overtaken: INC-7"));
    // Now the other run is the earlier one.
    bob(sandbox, &["rollback", "last"]).assert_stderr(3, &["is overtaken"]);
}

#[test]
fn runs_that_leave_no_change_do_not_count() {
    let fixture = stopped();
    bob_sets(&fixture, "value=ann");
    bob_sets(&fixture, "value=bob");
    bob(&fixture.sandbox, &["rollback", "last"]).assert_stderr(5, &[]);
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[]);
}

#[test]
fn an_unlocked_run_needs_the_override_once() {
    let fixture = stopped();
    let sandbox = &fixture.sandbox;
    bob_sets(&fixture, "value=ann");
    bob(sandbox, &["unlock", &last_run(sandbox), "-i", "web.inv"]).assert_stderr(0, &[]);
    for verb in ["resume", "rollback"] {
        sandbox.runbook(&[verb, "last"]).assert_stderr(3, &["has unlocked it"]);
    }
    fs::remove_file(sandbox.path().join("go")).unwrap();
    let words = [&["resume", "last"], &ANYWAY[..]].concat();
    sandbox.runbook(&words).assert_stderr(2, &[]);
    sandbox.runbook(&["rollback", "last"]).assert_stderr(5, &[]);
}

#[test]
fn a_run_can_be_overtaken_while_its_question_waits() {
    let fixture = stopped();
    let sandbox = &fixture.sandbox;
    let state = sandbox.path().join("eve").display().to_string();
    let words = ["rollback", &last_run(sandbox), "-i", "web.inv"];
    let mut eve = sandbox.on_terminal(&[("RUNBOOK_STATE_DIR", &state)], &words);
    eve.wait_for("Take the run over?");
    bob_sets(&fixture, "value=bob");
    eve.type_line("y");
    let (code, screen) = eve.wait();
    assert!(code == 3 && screen.contains("is overtaken"), "{screen}");
    assert_eq!(fixture.text_of("h1.conf"), "value=bob\n");
    // The refusal has left no lock.
    bob_sets(&fixture, "value=again");
}

#[test]
fn a_run_that_never_got_the_lock_is_only_overtaken_by_later_runs() {
    let fixture = Fixture::with_lines("later", &format!("{PARAM}\n{STEPS}"));
    let sandbox = &fixture.sandbox;
    sandbox.write("go", b"");
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    let locked_out = |value: &str| {
        let words = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "value=x", "--step"];
        let mut holder = sandbox.on_terminal(&[], &words);
        holder.wait_for("(N)o");
        fixture.own("exec", &["-e", value]).assert_stderr(7, &[]);
        holder.type_line("n");
        holder.wait();
    };
    locked_out("value=second");
    sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("h1.conf"), "value=second\n");

    locked_out("value=third");
    bob_sets(&fixture, "value=bob");
    sandbox.runbook(&["resume", "last"]).assert_stderr(3, &["no record of it"]);
}

mod cluster {
    use std::path::{Path, PathBuf};

    use serde_json::Value as Json;

    use super::{PARAM, STEPS, bob, fs, last_run};
    use crate::local_cluster::LocalCluster;
    use crate::support::remove_receipts;

    const SET: [&str; 4] = ["exec", "set.etcdrb", "-i", "1.inv"];

    fn deployed() -> LocalCluster {
        let cluster = LocalCluster::new(1, 1);
        let head =
            "about \"A test.\"\nedition 1\nparam dir: path = \".\"\ntarget web = group(etcd)";
        let text =
            format!("runbook set {{\n{head}\n{PARAM}\nrequire cluster-healthy(web)\n{STEPS}\n}}\n");
        cluster.sandbox.write("set.etcdrb", text.as_bytes());
        cluster
    }

    /// Makes the runs under this name look as if their operator's clock had shown 1970.
    fn set_clock_back(home: &Path, name: &str) {
        let roots = [PathBuf::from("/var/lib"), home.join(".local/state")];
        let dirs = roots.map(|root| root.join(format!("runbook/{name}/etcd1")));
        let dir = dirs.iter().find(|dir| dir.exists()).unwrap();
        for path in ["history", "last"].map(|file| dir.join(file)) {
            let mut text = String::new();
            for line in fs::read_to_string(&path).unwrap().lines() {
                let mut line: Json = serde_json::from_str(line).unwrap();
                line["started_ms"] = 1.into();
                text += &format!("{line}\n");
            }
            fs::write(path, text).unwrap();
        }
    }

    #[runbook_test::needs(server)]
    #[test]
    fn last_is_the_last_run_of_the_cluster() {
        let cluster = deployed();
        let sandbox = &cluster.sandbox;
        let shown = || cluster.succeeds(&["show", "last", "-i", "1.inv"]).stdout;
        cluster.succeeds(&["exec", "backup", "-i", "1.inv"]);
        assert!(shown().contains("Z-backup-"));
        bob(sandbox, &SET).assert_stderr(2, &[]);
        assert!(shown().contains("Z-set-"));
        cluster.succeeds(&["exec", "backup", "-i", "1.inv"]);

        let rollback = ["rollback", "last", "-i", "1.inv"];
        sandbox.runbook(&rollback).assert_stderr(64, &["started this set"]);
        let accepted = ["-y", "--override=discard-data", "--reason=INC-8"];
        sandbox.runbook(&[&rollback[..], &accepted].concat()).assert_stderr(5, &[]);
        assert!(!sandbox.path().join("etcd1.conf").exists());
        let history = cluster.succeeds(&["runs", "-i", "1.inv"]).stdout;
        assert!(history.contains("override discard-data: INC-8"), "{history}");
        cluster.etcdctl(&["put", "still", "serving"]);
    }

    #[runbook_test::needs(server)]
    #[test]
    fn neither_names_nor_clocks_hide_a_later_run() {
        let cluster = deployed();
        let sandbox = &cluster.sandbox;
        let deploy = last_run(&cluster.sandbox);
        let offers_resume = || {
            let status = sandbox.runbook(&["status", "-i", "1.inv"]);
            (status.stdout + &status.stderr).contains("resume")
        };
        sandbox.runbook(&SET).assert_stderr(2, &[]);
        assert!(offers_resume());
        sandbox.write("go", b"");
        let name = sandbox.unique_name("alias");
        let variables = ["-e", &format!("etcd_cluster={name}"), "-e", "value=bob"];
        bob(sandbox, &[&SET[..], &variables].concat()).assert_stderr(0, &[]);
        set_clock_back(sandbox.path(), &name);

        assert!(!offers_resume());
        for words in [["resume", "last"], ["rollback", &deploy]] {
            sandbox.runbook(&words).assert_stderr(3, &["is overtaken"]);
        }
        let runs = cluster.succeeds(&["runs", "-i", "1.inv", "--format=json"]);
        let runs: Json = serde_json::from_str(&runs.stdout).unwrap();
        assert_eq!(runs[1]["can_roll_back"], false);
        assert_eq!(runs[2]["cluster"], name);
        cluster.etcdctl(&["put", "still", "serving"]);
        remove_receipts(&name);
    }

    #[runbook_test::needs(server)]
    #[test]
    fn a_run_that_only_saved_a_snapshot_does_not_count() {
        let cluster = deployed();
        let sandbox = &cluster.sandbox;
        let text = fs::read_to_string(sandbox.path().join("set.etcdrb")).unwrap();
        let save = "step \"Save\" on first(web) parallel {\nsave-snapshot to \"{dir}/a.db\"\n}\nstep \"Set\"";
        sandbox.write("save.etcdrb", text.replace("step \"Set\"", save).as_bytes());
        sandbox.runbook(&SET).assert_stderr(2, &[]);
        bob(sandbox, &["exec", "save.etcdrb", "-i", "1.inv"]).assert_stderr(2, &[]);
        assert!(sandbox.path().join("a.db").exists());
        sandbox.write("go", b"");
        cluster.succeeds(&["resume", "last"]);
    }
}
