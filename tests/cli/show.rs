//! `runbook show`.

use crate::support::Sandbox;

const RUNBOOK: &str = r#"runbook greet {
  about "Says hello on every host."
  edition 1
  target hosts = group(shown) expect any
  step "Say it" on hosts parallel { shell "echo hello" changes nothing }
}
"#;

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("greet.etcdrb", RUNBOOK.as_bytes());
    sandbox.write("shown.inv", b"[shown]\nh1\nh2\n[shown:vars]\nansible_connection=local\n");
    sandbox
}

#[test]
fn shows_a_finished_run_in_every_format() {
    let sandbox = sandbox();
    let output = sandbox.runbook(&["exec", "greet.etcdrb", "-i", "shown.inv", "--yes", "-q"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    for (format, words) in [
        ("table", vec!["run done", "step 1/1 Say it"]),
        ("json", vec!["run-ended", "work-ended"]),
        (
            "markdown",
            vec!["## DONE: `greet`", "1 of 1 steps done", "**Say it**: done in", "runbook show "],
        ),
        ("html", vec!["<!doctype html>", "Timeline, as it ran", "1 of 1 steps done", "h2"]),
    ] {
        let output = sandbox.runbook(&["show", "last", "--format", format]);
        assert_eq!(output.code, 0, "{format}: {}", output.stderr);
        for word in words {
            assert!(output.stdout.contains(word), "{format}: no {word} in {}", output.stdout);
        }
    }
    sandbox
        .runbook(&["show", "lst"])
        .assert_stderr(10, &["`runbook runs` lists the runs stored here"]);
}

#[test]
fn reports_an_unknown_run_in_every_format() {
    let sandbox = sandbox();
    for format in ["table", "markdown", "html"] {
        sandbox
            .runbook(&["show", "20260101T000000Z-greet-000000", "--format", format])
            .assert_stderr(10, &["no runs are stored here"]);
    }
}

#[test]
fn shows_a_saved_plan_without_its_inventory_or_runbook() {
    let sandbox = sandbox();
    let asking = RUNBOOK.replace("  step ", "  confirm \"Greet?\"\n  step ");
    sandbox.write("greet.etcdrb", asking.as_bytes());
    let save = ["plan", "greet.etcdrb", "-i", "shown.inv", "-o", "a.plan"];
    sandbox.runbook(&save).assert_stderr(0, &[]);
    let page = sandbox.runbook(&["show", "a.plan", "--format", "markdown"]);

    // The review's command works without a terminal.
    let mut lines = page.stdout.lines();
    let command = lines.find_map(|line| line.strip_prefix("runbook "));
    let words: Vec<_> = command.unwrap().split(' ').collect();
    sandbox.runbook(&words).assert_stderr(0, &["greet done"]);

    for file in ["shown.inv", "greet.etcdrb"] {
        std::fs::remove_file(sandbox.path().join(file)).unwrap();
    }
    for format in ["table", "json", "markdown", "html"] {
        let output = sandbox.runbook(&["show", "a.plan", "--format", format]);
        output.assert_stderr(0, &["valid until"]);
        assert!(output.stdout.contains("Say it"), "{}", output.stdout);
    }
}
