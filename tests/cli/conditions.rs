//! Conditions, and guards of one's own.

use crate::support::{Fixture, Sandbox};

#[test]
fn ensure_reads_a_value_again() {
    let fixture = Fixture::with_lines(
        "conditions",
        r#"step "Write" on first(web) {
             shell "echo ready > {dir}/phase" leaves etcd
             ensure output("cat {dir}/phase") == "ready" within 10s
           }"#,
    );
    fixture.sandbox.write("phase", b"starting");

    fixture.own("exec", &["-y"]).assert_stderr(0, &[]);
}

#[test]
fn a_verdict_masks_a_secret_in_a_value() {
    let fixture = Fixture::with_lines(
        "conditions",
        r#"param password: secret
           warn output("cat {dir}/phase") == "ready" on web
           step "Log in" on first(web) { shell "true" leaves etcd with PASSWORD = password }"#,
    );
    fixture.sandbox.write("phase", b"token=hunter2-hunter2");
    fixture.sandbox.write("vars.yml", b"password: hunter2-hunter2");

    let output = fixture.own("exec", &["-y", "-v", "-e", "@vars.yml"]);

    output.assert_stderr(0, &["h1 has output("]);
    assert!(!(output.stdout + &output.stderr).contains("hunter2"));
    for (path, bytes) in fixture.sandbox.tree() {
        let has_secret = String::from_utf8_lossy(&bytes).contains("hunter2");
        assert_eq!(has_secret, path.ends_with("phase") || path.ends_with("vars.yml"), "{path}");
    }
}

const LIBRARY: &str = r#"edition 1

# Nobody has asked for quiet.
guard no-freeze() = (key("/ops/freeze") or "off") == "off"
  else "Ask the release manager."

guard has-room(hosts: target, percent: int = 80) =
  100 * member.db_size < percent * member.quota on hosts
"#;

const RUNBOOK: &str = r#"import "lib/policy.etcdrb"

runbook own {
  about "A test."
  edition 1
  target members = group(etcd)
  require has-room(members)
  step "Restart" on members rolling 1 {
    require quorum-safe
    require no-freeze()
      override during-freeze
    service etcd restarted
    ensure cluster-healthy within 1m
  }
}
"#;

fn sandbox_with_library(tests: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("lib/policy.etcdrb", LIBRARY.as_bytes());
    sandbox.write("own.etcdrb", format!("{RUNBOOK}{tests}").as_bytes());
    sandbox
}

#[test]
fn tests_set_the_values_that_guards_read() {
    for (lines, passes) in [
        ("expect done\nexpect no-freeze() and has-room(members)", true),
        ("expect refused by no-freeze", false),
        ("given key \"/ops/freeze\" = \"on\"\nexpect refused by no-freeze", true),
        ("given key \"/ops/freeze\" = \"on\"\nexpect refused by has-room", false),
        ("given member.db_size = 1900MiB on etcd2\nexpect refused by has-room", true),
        ("given member.db_size = 1900MiB\ngiven member.quota = 8GiB\nexpect done", true),
        ("when key \"/ops/freeze\" = \"on\" in \"Restart\"\nexpect failed", true),
    ] {
        let test = format!("test \"t\" {{\ngiven cluster of 3\n{lines}\n}}\n");

        let output = sandbox_with_library(&test).runbook(&["test", "own.etcdrb"]);

        let printed = output.stdout + &output.stderr;
        assert_eq!(output.code == 0, passes, "{lines}\n{printed}");
        assert!(!printed.contains("runbook::check"), "{lines}\n{printed}");
    }
}

#[test]
fn explain_and_help_know_an_imported_guard() {
    let sandbox = sandbox_with_library("");

    let explanation = sandbox.runbook(&["explain", "no-freeze"]).stdout;
    let help = sandbox.runbook(&["exec", "own.etcdrb", "--help"]).stdout;

    assert!(explanation.contains("Ask the release manager."), "{explanation}");
    assert!(help.contains("during-freeze") && help.contains("no-freeze"), "{help}");
}
