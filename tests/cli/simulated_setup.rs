//! `test`, `--offline` and `simulate` accept the same runbooks, in the same states.

use crate::support::{CommandOutput, Sandbox};

const OFFLINE: &[&str] = &["plan", "own.etcdrb", "-i", "three.inv", "--offline"];
const SIMULATE: &[&str] = &["simulate", "own.etcdrb", "-i", "three.inv", "--faults", "3"];
const TEST: &[&str] = &["test", "own.etcdrb"];

/// A runbook with these lines, and a test with those.
fn sandbox(lines: &str, test: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let runbook = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\n{lines}\n}}\n\
         test \"t\" {{\ngiven cluster of 3\n{test}\n}}\n"
    );
    sandbox.write("own.etcdrb", runbook.as_bytes());
    sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
    sandbox
}

#[track_caller]
fn succeeds(sandbox: &Sandbox, words: &[&str]) -> CommandOutput {
    let output = sandbox.runbook(words);
    assert_eq!(output.code, 0, "{words:?}: {}{}", output.stdout, output.stderr);
    output
}

#[test]
fn each_saves_a_backup_in_a_loop() {
    let lines = r#"param safety: backup = new
        for m in group(etcd) {
          step "Save before {m.name}" on best(group(etcd)) { save-snapshot to safety }
          ensure snapshot-verified(safety)
        }"#;
    let sandbox = sandbox(lines, "expect done");
    for words in [TEST, OFFLINE, SIMULATE] {
        succeeds(&sandbox, words);
    }
}

#[test]
fn each_takes_a_members_value_in_a_called_runbooks_list() {
    let lines = r#"let quota = 2 * max(group(etcd), member.quota)
        run "configure.etcdrb" with set = ["quota-backend-bytes={quota}"]"#;
    let sandbox = sandbox(lines, "expect done\nexpect member.quota == 4GiB on group(etcd)");
    succeeds(&sandbox, TEST);
    succeeds(&sandbox, SIMULATE);
    let plan = succeeds(&sandbox, OFFLINE).stdout;
    assert!(plan.contains("4294967296"), "{plan}");
}

#[test]
fn simulate_finds_a_state_for_a_downgrade_and_for_a_corrupt_alarm() {
    for (lines, state) in [
        ("run \"downgrade.etcdrb\" with version = \"3.5.16\"", "a healthy cluster"),
        ("run \"recover-corrupt.etcdrb\"", "CORRUPT alarm"),
    ] {
        let sandbox = sandbox(lines, "expect done");
        sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n[etcd:vars]\netcd_version=3.6.17\n");
        let report = succeeds(&sandbox, SIMULATE).stdout;
        let is_tried = |line: &str| line.contains(state) && line.contains("schedules: done");
        assert!(report.lines().any(is_tried), "{report}");
    }
}

#[test]
fn simulate_names_the_later_runs_that_it_leaves_out() {
    let lines = "step \"Note\" on group(etcd) { directory \"/srv/a\" }\nthen run \"backup.etcdrb\"";
    let report = succeeds(&sandbox(lines, "expect done"), SIMULATE).stdout;
    assert!(report.contains("The later run `backup` wasn't simulated"), "{report}");
}

#[test]
fn given_sets_one_members_alarm() {
    for alarm in ["nospace", "corrupt"] {
        let lines = format!(
            r#"target alarmed = group(etcd) where member.alarm == "{alarm}"
            step "Say" on alarmed {{ shell "report {{host.name}}" changes nothing }}"#
        );
        let fact = format!("member.alarm = \"{alarm}\" on etcd2");
        let test = format!(
            "given {fact}\nexpect done\nexpect program \"report\" ran on etcd2\n\
             expect program \"report\" never ran on etcd1\nexpect not writable"
        );
        let sandbox = sandbox(&lines, &test);
        succeeds(&sandbox, TEST);
        let plan = succeeds(&sandbox, &[OFFLINE, &["--given", &fact]].concat()).stdout;
        assert!(plan.contains("Say  on etcd2;"), "{plan}");
    }
}

#[test]
fn a_given_corrupt_alarm_can_be_cleared() {
    let test =
        "given member.alarm = \"corrupt\" on etcd2\nexpect done\nexpect no-alarm\nexpect writable";
    succeeds(&sandbox("run \"recover-corrupt.etcdrb\"", test), TEST);
}

#[test]
fn given_sets_one_members_size_in_use() {
    let lines = r#"target large = group(etcd) where member.db_size_in_use == 1GiB
        step "Say" on large {
          shell "report {host.name}" changes nothing
        }"#;
    let fact = "member.db_size_in_use = 1GiB on etcd2";
    let test = format!("given {fact}\nexpect program \"report\" ran on etcd2");
    let sandbox = sandbox(lines, &test);
    succeeds(&sandbox, TEST);
    let plan = succeeds(&sandbox, &[OFFLINE, &["--given", fact]].concat()).stdout;
    assert!(plan.contains("Say  on etcd2;"), "{plan}");
}

#[test]
fn a_runbook_that_is_done_without_its_key_starts_from_a_given_one() {
    let lines = r#"let old = key("/a") or ""
        done when (key("/a") or "") == ""
        step "Note" on first(group(etcd)) { line old in "/etc/motd" }"#;
    let sandbox = sandbox(lines, "expect done");
    let plan = succeeds(&sandbox, OFFLINE).stdout;
    assert!(!plan.contains("are down"), "{plan}");
    sandbox.runbook(SIMULATE).assert_stderr(3, &["--given"]);
    succeeds(&sandbox, &[SIMULATE, &["--given", r#"key "/a" = "b""#]].concat());
}

#[test]
fn a_plan_says_if_it_leaves_writes_blocked() {
    for (lines, says_so) in [
        (r#"step "Say" on group(etcd) { print "{member.name}" }"#, true),
        (r#"run "recover-nospace.etcdrb""#, false),
    ] {
        let words = [OFFLINE, &["--given", "alarm nospace"]].concat();
        let plan = succeeds(&sandbox(lines, "expect done"), &words).stdout;
        assert_eq!(plan.contains("which this run doesn't clear"), says_so, "{plan}");
    }
}

#[test]
fn a_new_backup_is_no_path_for_a_shell_command() {
    let lines = r#"param safety: backup = new
        step "Save" on best(group(etcd)) { save-snapshot to safety }
        step "Look" on here { shell "ls {safety}" changes nothing }"#;
    let sandbox = sandbox(lines, "expect done");
    sandbox.runbook(OFFLINE).assert_stderr(10, &["has no file"]);
    succeeds(&sandbox, &[OFFLINE, &["-e", "safety=a.db"]].concat());
}
