//! Steps in `on failure`.

use crate::support::Fixture;

/// A run that fails unless the file `go` exists. The first step after a failure fails, too.
fn fixture(policy: &str) -> Fixture {
    let lines = r#"
        step "Work" on first(web) {
          directory "{dir}/work"
          shell "test -e {dir}/go" changes nothing
        }
        on failure {
          POLICY
          step "Page" on web { shell "exit 7" changes nothing }
          step "Log" on hosts("h2") { shell "test -e {dir}/work; echo $? >> {dir}/log" }
        }"#;
    Fixture::with_lines("failure", &lines.replace("POLICY", policy))
}

#[test]
fn run_after_the_rollback_and_keep_the_exit_code() {
    let fixture = fixture("rollback");
    fixture.own("exec", &[]).assert_stderr(
        64,
        &["Run the shell command of step 3?", "On failure: roll back; then: 2. Page"],
    );
    let review = fixture.own("plan", &["--format", "markdown"]).stdout;
    assert!(review.contains("Only after a failure") && review.contains("exit 7"), "{review}");
    fixture.own("exec", &["-y", "-v"]).assert_stderr(5, &["FAILED 2. Page", "done 3. Log"]);
    assert_eq!(fixture.text_of("log"), "1\n");
}

#[test]
fn are_not_repeated_by_resume() {
    let fixture = fixture("pause");
    fixture.own("exec", &["-y"]).assert_stderr(2, &[]);
    let resume = || fixture.sandbox.runbook(&["resume", "last"]);
    resume().assert_stderr(2, &[]);
    fixture.sandbox.write("go", b"");
    resume().assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "0\n");
}

#[test]
fn do_not_run_without_a_failure() {
    let fixture = fixture("rollback");
    fixture.sandbox.write("go", b"");
    fixture.own("exec", &["-y"]).assert_stderr(0, &[]);
    fixture.sandbox.runbook(&["rollback", "last"]).assert_stderr(5, &[]);
    assert!(!fixture.has_file("log"));
}
