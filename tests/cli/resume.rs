//! `resume`, `rollback` and `unlock`: they reach the same hosts as the run did, without `-i`.

use std::fs;

use crate::support::{Fixture, install_fake_sudo};

const RUNBOOK: &str = "\
runbook NAME {
  about \"Writes twice, where it may.\"
  edition 1

  param dir: path \"where\"

  target hosts = group(web)

  step \"First\" on hosts parallel {
    template \"first.j2\" to \"{dir}/{host.name}.first\" mode 0644
  }
  step \"Second\" on hosts parallel {
    shell \"test -e {dir}/go && echo x >> {dir}/{host.name}.second\"\n      check \"test -e {dir}/{host.name}.second\"
  }
}
";

const HOSTS: &str = "[web]\nh1\nh2\n\n[web:vars]\nansible_connection=local\n";

/// Starts a run that fails in its second step, because the file `go` is missing.
fn failed_run(inventory: &[&str], hosts: &str) -> Fixture {
    let fixture = Fixture::new("again", RUNBOOK, hosts);
    fs::create_dir(fixture.sandbox.path().join("templates")).unwrap();
    fixture.sandbox.write("templates/first.j2", b"one\n");
    fixture.sandbox.write("vars.inv", HOSTS.as_bytes());
    fs::create_dir(fixture.sandbox.path().join("away")).unwrap();
    let words = ["exec", "own.etcdrb", "-e", "dir=.", "-q"];
    let output = fixture.sandbox.runbook(&[&words[..], inventory].concat());
    assert_eq!(output.code, 2, "{}{}", output.stdout, output.stderr);
    assert!(fixture.has_file("h1.first") && !fixture.has_file("h1.second"));
    // The suggested command works without changes.
    let run = run_id(&fixture);
    let next = format!("runbook resume {run}\n");
    assert!(output.stderr.contains(&next), "{}", output.stderr);
    fixture
}

fn run_id(fixture: &Fixture) -> String {
    let output = fixture.sandbox.runbook(&["runs", "--format", "json"]);
    let runs: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    runs[0]["run"].as_str().unwrap().to_owned()
}

fn journal(fixture: &Fixture) -> String {
    let path = format!("state/runs/{}/journal.jsonl", run_id(fixture));
    fs::read_to_string(fixture.sandbox.path().join(path)).unwrap()
}

#[test]
fn resumes_from_any_directory_without_an_inventory() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.write("go", b"");
    fixture.sandbox.write("other.inv", b"[web]\nh9\n");
    let other = fixture.sandbox.path().join("other.inv");
    // The run's own inventory takes precedence over RUNBOOK_INVENTORY.
    let environment = [("RUNBOOK_INVENTORY", other.to_str().unwrap())];
    let output =
        fixture.sandbox.runbook_with(&environment, &["resume", "last", "--format", "plain"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(fixture.has_file("h1.second") && fixture.has_file("h2.second"));

    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.write("go", b"");
    let output = fixture.sandbox.runbook_in("away", &["resume", "last"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}

#[test]
fn remembers_host_lists_and_several_inventories() {
    let fixture = failed_run(&["-i", "h1,", "-i", "vars.inv", "-l", "h1"], HOSTS);
    let recorded = journal(&fixture);
    let vars = fixture.sandbox.path().join("vars.inv").canonicalize().unwrap();
    let sources = format!("\"inventory\":[\"h1,\",\"{}\"]", vars.display());
    assert!(recorded.contains(&sources), "{recorded}");
    fixture.sandbox.write("go", b"");
    let output = fixture.sandbox.runbook_in("away", &["resume", "last"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(fixture.has_file("h1.second") && !fixture.has_file("h2.second"));
}

#[test]
fn rolls_back_and_unlocks_without_an_inventory() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    let output = fixture.sandbox.runbook_in("away", &["unlock", "last"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let words = ["rollback", "last", "--override=overtaken", "--reason=test"];
    let output = fixture.sandbox.runbook_in("away", &words);
    // The second step's shell command failed and has no undo. The first step's files are removed.
    assert_eq!(output.code, 5, "{}{}", output.stdout, output.stderr);
    assert!(!fixture.has_file("h1.first") && !fixture.has_file("h2.first"));
}

#[test]
fn asks_for_a_moved_inventory() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.write("go", b"");
    let path = fixture.sandbox.path();
    fs::rename(path.join("web.inv"), path.join("away/moved.inv")).unwrap();
    for verb in ["resume", "rollback", "unlock"] {
        let output = fixture.sandbox.runbook(&[verb, "last"]);
        let inventory = path.canonicalize().unwrap().join("web.inv");
        let shown = format!("the inventory `{}`", inventory.display());
        output.assert_stderr(10, &[&shown, "No such file", "`-i INV`"]);
    }
    assert!(!fixture.has_file("h1.second"));
    let output = fixture.sandbox.runbook_in("away", &["resume", "last", "-i", "moved.inv"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}

#[test]
fn refuses_a_changed_inventory_unless_passed() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.write("go", b"");
    let edited = HOSTS.replace("h2\n", "h2 ansible_user=ann\n");
    fixture.sandbox.write("web.inv", edited.as_bytes());
    let before = journal(&fixture);
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(
        8,
        &[
            "h2",
            "connection: user not set -> ann",
            "the run's inventory has changed",
            "run the same command with -i /",
        ],
    );
    assert_eq!(journal(&fixture), before, "nothing was started");
    // If it's passed with -i, the differences are only shown.
    let output = fixture.sandbox.runbook(&["resume", "last", "-i", "web.inv"]);
    output.assert_stderr(0, &["connection: user not set -> ann"]);
    assert!(fixture.has_file("h2.second"));
}

#[test]
fn a_host_that_has_left_the_inventory_counts_as_unreachable() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.write("go", b"");
    fixture.sandbox.write("web.inv", HOSTS.replace("h1\nh2\n", "other\n").as_bytes());
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(10, &["h2"]);

    fixture.sandbox.write("web.inv", HOSTS.replace("h2\n", "").as_bytes());
    let output = fixture.sandbox.runbook(&["resume", "last"]);
    output.assert_stderr(4, &["`h2` has left the inventory", "--override attested-dead"]);
    let words = ["resume", "last", "--override=attested-dead", "--reason=test"];
    fixture.sandbox.runbook(&words).assert_stderr(0, &[]);
    assert!(fixture.has_file("h1.second") && !fixture.has_file("h2.second"));
}

#[test]
fn a_damaged_journal_is_continued_from_the_hosts_copies() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    let path = format!("state/runs/{}/journal.jsonl", run_id(&fixture));
    let mut damaged = journal(&fixture).into_bytes();
    let end = damaged.len() - 100;
    damaged[end - 512..end].fill(0);
    fixture.sandbox.write(&path, &damaged);
    fixture.sandbox.write("go", b"");

    fixture.sandbox.runbook(&["show", "last"]).assert_stderr(10, &["damaged", "`-i INV`"]);
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &["using the hosts' copies"]);
    assert_eq!(fixture.text_of("h1.second"), "x\n");
    assert_eq!(fixture.sandbox.runbook(&["show", "last"]).code, 0);
}

#[test]
fn refuses_a_limit() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    fixture.sandbox.runbook(&["resume", "last", "-l", "h1"]).assert_stderr(64, &["-l"]);
}

#[test]
fn asks_for_the_password_again_and_never_stores_it() {
    let fixture = Fixture::new("again", RUNBOOK, HOSTS);
    fs::create_dir(fixture.sandbox.path().join("templates")).unwrap();
    fixture.sandbox.write("templates/first.j2", b"one\n");
    let path = install_fake_sudo(&fixture.sandbox);
    let environment = [("PATH", path.as_str())];
    let words = ["exec", "own.etcdrb", "-i", "web.inv", "-e", "dir=."];
    let more = ["-b", "-K", "--yes", "--format", "plain"];
    let mut terminal = fixture.sandbox.on_terminal(&environment, &[&words[..], &more].concat());
    terminal.wait_for("sudo password: ");
    terminal.type_line("canary-5d1");
    let (code, output) = terminal.wait();
    assert_eq!(code, 2, "{output}");
    assert!(fixture.has_file("h1.first"), "{output}");
    fixture.sandbox.write("go", b"");
    fixture
        .sandbox
        .runbook_with(&environment, &["resume", "last"])
        .assert_stderr(64, &["started with -K", "the journal doesn't store passwords"]);
    let mut terminal = fixture.sandbox.on_terminal(&environment, &["resume", "last", "--yes"]);
    terminal.wait_for("sudo password: ");
    terminal.type_line("canary-5d1");
    let (code, output) = terminal.wait();
    assert_eq!(code, 0, "{output}");
    assert!(fixture.has_file("h1.second"));
    for (path, bytes) in fixture.sandbox.tree() {
        let has_password = String::from_utf8_lossy(&bytes).contains("canary-5d1");
        assert!(!has_password || path.ends_with("bin/sudo"), "{path}");
    }
}

#[test]
fn last_is_the_unfinished_run_behind_one_that_left_nothing() {
    let fixture = failed_run(&["-i", "web.inv"], HOSTS);
    let first = run_id(&fixture);

    // The same runbook, but it fails at once and rolls back.
    let text = fixture.text_of("own.etcdrb");
    let (head, _) = text.split_once("  step ").unwrap();
    let steps = "step \"Try\" on hosts parallel {\nshell \"touch {dir}/{host.name}.try; false\" undo { shell \"rm {dir}/{host.name}.try\" }\n}";
    let second = format!("{head}{steps}\non failure {{ rollback }}\n}}\n");
    fixture.sandbox.write("own.etcdrb", second.as_bytes());
    fixture.own("exec", &["-e", "dir=.", "--yes"]).assert_stderr(5, &[]);

    fixture.sandbox.runbook(&["rollback", "last", "--dry-run"]).assert_stderr(0, &[&first]);
    fixture.sandbox.write("go", b"");
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[&first]);
    assert!(fixture.has_file("h1.second"));
    fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(3, &["has already ended"]);
}

#[test]
fn a_resume_that_gets_no_further_is_not_recommended_again() {
    let lines = r#"step "Work" on web { directory "{dir}/{host.name}.done" }
        step "First" on web { shell "test -e {dir}/first" changes nothing }
        step "Second" on web { shell "test -e {dir}/second" changes nothing }"#;
    let fixture = Fixture::with_lines("stalled", lines);
    let resume = || fixture.sandbox.runbook(&["resume", "last"]);
    let failed = fixture.own("exec", &["-e", "dir=."]);
    failed.assert_stderr(2, &["next: runbook resume"]);

    let advice = ["next: runbook rollback", "alternative: runbook resume"];
    resume().assert_stderr(2, &advice);
    let shown = fixture.sandbox.runbook(&["show", "last"]).stdout;
    assert!(!shown.contains("next: runbook resume"), "{shown}");

    // This one fails too, but at a later step.
    fixture.sandbox.write("first", b"");
    resume().assert_stderr(2, &["next: runbook resume"]);
}
