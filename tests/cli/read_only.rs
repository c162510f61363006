//! Plans and status: commands that only read write nothing.

use crate::support::Sandbox;

#[runbook_test::needs(tools)]
#[test]
fn reading_commands_write_nothing() {
    let sandbox = Sandbox::new();
    sandbox.write_snapshot("good.db");
    let before = sandbox.tree();
    let i = ["-i", "local.inv"];
    for (words, code) in [
        (vec!["plan", "deploy"], 0),
        (vec!["exec", "deploy", "--dry-run"], 0),
        (vec!["exec", "deploy", "-C", "--diff"], 0),
        (vec!["plan", "deploy", "--format", "markdown"], 0),
        (vec!["plan", "deploy", "--format", "json"], 0),
        (vec!["plan", "deploy", "--format", "html"], 0),
        (vec!["plan", "deploy", "--detailed-exitcode"], 20),
        (vec!["exec", "deploy", "--list-hosts"], 0),
        (vec!["status"], 3),
        (vec!["inventory", "list"], 0),
        (vec!["inventory", "graph"], 0),
        (vec!["inventory", "hosts"], 0),
        (vec!["vars", "etcd1"], 0),
        (vec!["plan", "backup", "-e", "to=new.db"], 3),
    ] {
        let output = sandbox.runbook(&[&words[..], &i].concat());
        assert_eq!(output.code, code, "{words:?}: {}{}", output.stdout, output.stderr);
        let mut after = sandbox.tree();
        // Only control sockets of ssh connections may come and go.
        after.retain(|path, _| !path.contains("/runbook-"));
        assert_eq!(after, before, "{words:?} wrote something");
    }
}

#[test]
fn plans_are_reproducible() {
    let sandbox = Sandbox::new();
    let plan = || {
        let output =
            sandbox.runbook(&["plan", "deploy", "-i", "local.inv", "--format", "markdown"]);
        // Without what is measured each time.
        output
            .stdout
            .lines()
            .filter(|l| !l.contains("clocks-agree") && !l.contains("disk-free"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    let first = plan();
    assert!(first.contains("etcd.conf"), "{first}");
    assert_eq!(first, plan());
}

#[runbook_test::needs(tools)]
#[test]
fn plans_for_review_include_the_command_that_runs_them() {
    let sandbox = Sandbox::new();
    let words = ["deploy", "-i", "local.inv", "-e", "cert_days=90"];
    for format in ["markdown", "html"] {
        let output = sandbox.runbook(&[&["plan"], &words[..], &["--format", format]].concat());
        assert_eq!(output.code, 0, "{}", output.stderr);
        let command = "runbook exec deploy -i local.inv -e cert_days=90";
        assert!(output.stdout.contains(command), "{}", output.stdout);
    }
}

#[test]
fn plans_show_what_will_be_written() {
    let sandbox = Sandbox::new();
    let output =
        sandbox.runbook(&["exec", "deploy", "-i", "local.inv", "--dry-run", "--diff", "-v"]);
    for words in [
        "+ETCD_NAME=etcd1",
        "+ETCD_INITIAL_CLUSTER_STATE=new",
        "require reachable(members)",
        "On failure:",
        "Plan:",
    ] {
        assert!(output.stdout.contains(words), "`{words}` is not in:\n{}", output.stdout);
    }
    assert!(!output.stdout.contains("PRIVATE KEY"));
}

#[test]
fn refuses_a_limit_that_matches_no_host() {
    let sandbox = Sandbox::new();
    sandbox
        .runbook(&["plan", "deploy", "-i", "local.inv", "-l", "etcd9"])
        .assert_stderr(10, &["etcd9"]);
}

#[test]
fn status_reports_that_no_member_runs() {
    let sandbox = Sandbox::new();
    let output = sandbox.runbook(&["status", "-i", "local.inv"]);
    assert!(output.stdout.contains("Writes fail: NO QUORUM (0 of 3"), "{}", output.stdout);
    let output = sandbox.runbook(&["status", "-i", "local.inv", "--format", "json"]);
    let json: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(json["quorum"]["needed"], 2);
    assert_eq!(json["members"].as_array().unwrap().len(), 3);
}

#[runbook_test::needs(tools)]
#[test]
fn accepts_a_size_as_quota() {
    let sandbox = Sandbox::new();
    let sized = |quota: &str| {
        let inventory = format!("{}etcd_quota_bytes={quota}\n", crate::support::INVENTORY);
        sandbox.write("sized.inv", inventory.as_bytes());
        sandbox.runbook(&["exec", "deploy", "-i", "sized.inv", "-C", "--diff"])
    };
    let output = sized("4GiB");
    let line = "ETCD_QUOTA_BACKEND_BYTES=4294967296";
    assert!(output.code == 0 && output.stdout.contains(line), "{}{}", output.stdout, output.stderr);
    sized("4G").assert_stderr(10, &["etcd_quota_bytes", "a size such as `4GiB`", "it is `4G`"]);
}
