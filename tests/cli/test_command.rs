//! `runbook test`.

use serde_json::Value;

use crate::support::{CommandOutput, Sandbox};

/// A runbook that can pass, fail and be rolled back.
const RUNBOOK: &str = r#"runbook renew {
  about   "Sends a file and restarts the members, then sets their old data aside."
  edition 1

  param file: path                 "a file"
  param room: bytes = 1MiB         "room on every host"
  param runs: version = "3.5.16"   "what the members run"

  target members = group(etcd)     expect 1 | 3 | 5
  target others  = group(node)     expect any

  require reachable(members)
  require disk-free(members, room)
  require cluster-healthy(members)
    override sick
  warn version-runs(members, runs)

  step "Send" on members parallel {
    upload file to "/var/tmp/{run.id}.txt"
  }
  step "Restart etcd" on members rolling 1 {
    require quorum-safe(members)
    service etcd restarted
    ensure cluster-healthy(members) within 1m
  }
  step "Restart nodes" on others parallel {
    service kubelet restarted
  }

  on failure { rollback }
}

"#;

/// Tests of that runbook, and whether they pass. Most passing tests have a failing counterpart.
const TESTS: &[(&str, bool)] = &[
    ("given cluster of 3\n  expect done\n  expect cluster-healthy(members)", true),
    ("given cluster of 3\n  expect failed", false),
    ("given cluster of 3\n  expect not cluster-healthy(members)", false),
    ("given cluster of 3\n  expect nothing changed", false),
    ("given cluster of 2\n  expect bad input\n  expect nothing changed", true),
    ("given cluster of 2\n  expect done", false),
    ("given cluster of 2\n  expect cluster-healthy(members)", false),
    (
        "given cluster of 3\n  given param room = 900GiB\n  expect refused by disk-free\n  expect nothing changed",
        true,
    ),
    ("given cluster of 3\n  given param room = 900MiB\n  expect refused by disk-free", false),
    ("given cluster of 3\n  given param room = 1B\n  expect bad input", false),
    ("given cluster of 3\n  given etcd1 is down\n  expect refused by cluster-healthy", true),
    ("given cluster of 3\n  given etcd1 is down\n  expect refused by disk-free", false),
    (
        "given cluster of 3\n  given etcd1 is dead\n  expect refused by reachable\n  expect unreachable",
        true,
    ),
    ("given cluster of 3\n  given etcd1 is unreachable\n  expect refused\n", false),
    ("given cluster of 3\n  given etcd3 is a learner\n  expect done", false),
    (
        "given cluster of 3\n  given alarm nospace\n  expect refused by cluster-healthy\n  expect not no-alarm(members)",
        true,
    ),
    ("given cluster of 3\n  given version \"3.4.23\"\n  expect version-runs(members, runs)", false),
    (
        "given cluster of 3\n  given version \"3.4.23\"\n  given param runs = \"3.4.23\"\n  given param room = 900GiB\n  expect version-runs(members, runs)",
        true,
    ),
    ("given cluster of 3\n  given file is missing\n  expect bad input", true),
    ("given cluster of 3\n  given etcd1 is down\n  given override sick\n  expect done", true),
    ("given cluster of 3\n  when etcd2 fails in \"Restart etcd\"\n  expect rolled back", true),
    (
        "given cluster of 3\n  when etcd2 fails in \"Restart etcd\"\n  expect nothing changed\n  expect done",
        false,
    ),
    (
        "given cluster of 3\n  when connection to etcd2 drops in \"Restart etcd\"\n  expect done",
        true,
    ),
    ("given cluster of 3\n  when runbook is killed after \"Send\"\n  expect interrupted", true),
    (
        "given cluster of 3\n  when runbook is killed after \"Send\"\n  when operator resumes\n  expect done",
        true,
    ),
    (
        "given cluster of 3\n  when runbook is killed before \"Restart etcd\"\n  when operator rolls back\n  expect rolled back\n  expect nothing changed",
        true,
    ),
    (
        "given cluster of 3\n  when runbook is killed before \"Restart etcd\"\n  when operator rolls back\n  expect interrupted",
        false,
    ),
    // These events never happen: the first host isn't in that step, and the second run never
    // starts.
    (
        "given cluster of 3\n  given group node of 1\n  when node1 fails in \"Send\"\n  expect done",
        false,
    ),
    (
        "given cluster of 3\n  given param room = 900GiB\n  when etcd1 is dead after \"Send\"\n  expect refused by disk-free",
        false,
    ),
    (
        "given cluster of 3\n  given group node of 2\n  when node1 and node2 are unreachable before \"Restart nodes\"\n  expect rolled back",
        true,
    ),
    ("given cluster of 3\n  when etcd1 is down in \"Send\"\n  expect refused", false),
    ("given cluster of 3\n  given var etcd_client_port = 12379\n  expect done", true),
    ("given cluster of 3\n  given var etcd_client_port = \"none\"\n  expect bad input", true),
];

fn run_tests(sandbox: &Sandbox, words: &[&str]) -> CommandOutput {
    sandbox.runbook(&[&["test"], words].concat())
}

#[track_caller]
fn report(output: &CommandOutput) -> Value {
    serde_json::from_str(&output.stdout)
        .unwrap_or_else(|e| panic!("{e}: {}{}", output.stdout, output.stderr))
}

fn read(path: &str) -> String {
    let path = format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn every_expectation_can_pass_and_fail() {
    let sandbox = Sandbox::new();
    let mut text = RUNBOOK.to_owned();
    for (number, (lines, _)) in TESTS.iter().enumerate() {
        text += &format!("test \"{number}\" {{\n  {lines}\n}}\n");
    }
    sandbox.write("renew.etcdrb", text.as_bytes());
    let output = run_tests(&sandbox, &["renew.etcdrb", "--format", "json"]);
    let report = report(&output);
    let tests = report["files"][0]["tests"].as_array().unwrap();
    assert_eq!(tests.len(), TESTS.len());
    let mut wrong = Vec::new();
    for (test, (lines, passes)) in tests.iter().zip(TESTS) {
        if test["passed"] != *passes {
            wrong.push(format!("{lines}\n{:#}", test["unmet"]));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(output.code, 2);
}

/// As in a real run: an unreachable host is reported as the reason only if a guard needs it.
#[test]
fn ignores_unreachable_hosts_that_no_guard_needs() {
    let sandbox = Sandbox::new();
    let runbook = r#"runbook visit {
  about "Visits hosts, if they answer."
  edition 1

  target members = group(etcd)   expect 3
  target others  = group(node)   expect any

  require disk-free(members, 900GiB)

  step "Visit" on others parallel on unreachable skip {
    shell "uptime" changes nothing
  }
}

test "refuses" {
  given cluster of 3
  given group node of 2
  given node1 is unreachable
  expect refused by disk-free
}
"#;
    sandbox.write("visit.etcdrb", runbook.as_bytes());
    let output = run_tests(&sandbox, &["visit.etcdrb"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}

#[test]
fn a_leftover_user_counts_as_a_change() {
    let sandbox = Sandbox::new();
    let runbook = r#"runbook own {
  about "x"
  edition 1
  step "User" on group(etcd) { user zed }
  step "Fail" on group(etcd) { shell "false" changes nothing }
  on failure { rollback }
}
test "t" {
  given cluster of 3
  given program "false" fails
  expect rolled back
  expect nothing changed
}
"#;
    sandbox.write("own.etcdrb", runbook.as_bytes());
    let output = run_tests(&sandbox, &["own.etcdrb"]);
    let text = format!("{}{}", output.stdout, output.stderr);
    assert!(output.code != 0 && text.contains("a new user zed"), "{text}");
}

#[test]
fn shows_failures_at_their_lines() {
    let sandbox = Sandbox::new();
    let test = "test \"survives\" {\n  given cluster of 3\n  when etcd2 fails in \"Restart etcd\"\n  when etcd1 is dead after \"Restart nodes\"\n  expect done\n  expect not cluster-healthy(members)\n}\n";
    sandbox.write("renew.etcdrb", format!("{RUNBOOK}{test}").as_bytes());
    let output = run_tests(&sandbox, &["renew.etcdrb"]);
    assert_eq!(output.code, 2, "{}", output.stderr);
    assert!(output.stdout.contains("FAILED  survives"), "{}", output.stdout);
    assert!(output.stdout.ends_with("1 of 1 tests failed.\n"), "{}", output.stdout);
    insta::assert_snapshot!(output.stderr);
}

#[test]
fn writes_junit_and_json_reports() {
    let sandbox = Sandbox::new();
    let tests = "test \"is <done> & well\" {\n  given cluster of 3\n  expect done\n}\ntest \"fails\" {\n  given cluster of 3\n  expect stuck\n}\n";
    sandbox.write("renew.etcdrb", format!("{RUNBOOK}{tests}").as_bytes());
    let output = run_tests(&sandbox, &["renew.etcdrb", "--format", "junit"]);
    assert_eq!(output.code, 2);
    for part in [
        "<testsuites tests=\"2\" failures=\"1\">",
        "name=\"is &lt;done&gt; &amp; well\"",
        "<failure message=\"`fails`: not true at the end\">renew.etcdrb:39: the run is done",
    ] {
        assert!(output.stdout.contains(part), "{part}: {}", output.stdout);
    }
    let output = run_tests(&sandbox, &["renew.etcdrb", "--name", "DONE", "--format", "json"]);
    let report = report(&output);
    assert_eq!((output.code, &report["tests"]), (0, &Value::from(1)));
    assert_eq!(report["files"][0]["tests"][0]["name"], "is <done> & well");
    run_tests(&sandbox, &["renew.etcdrb", "--name", "nobody"])
        .assert_stderr(10, &["no test name contains `nobody`", "`fails`"]);
}

#[test]
fn reports_files_without_tests_and_bad_files() {
    let sandbox = Sandbox::new();
    sandbox.write("renew.etcdrb", RUNBOOK.as_bytes());
    let output = run_tests(&sandbox, &["renew.etcdrb", "lib/members.etcdrb"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.contains("renew.etcdrb: no tests"), "{}", output.stdout);
    assert!(output.stdout.contains("members.etcdrb: no tests"), "{}", output.stdout);
    run_tests(&sandbox, &["nowhere.etcdrb"]).assert_stderr(10, &["there is no runbook"]);
    let test = "test \"x\" {\n  given cluster of 3\n  given var etcd_schema = \"http\"\n  expect done\n}\n";
    sandbox.write("renew.etcdrb", format!("{RUNBOOK}{test}").as_bytes());
    let words = ["`etcd_schema` isn't an inventory variable", "did you mean `etcd_scheme`?"];
    run_tests(&sandbox, &["renew.etcdrb"]).assert_stderr(10, &words);
    sandbox.write("renew.etcdrb", format!("{RUNBOOK}test \"x\" {{}}").as_bytes());
    run_tests(&sandbox, &["renew.etcdrb"]).assert_stderr(10, &["runbook::check::empty_test"]);
}

#[test]
fn ignores_files_of_this_machine() {
    let sandbox = Sandbox::new();
    let test = "test \"restores\" {\n  given cluster of 3\n  given etcd2 and etcd3 are down\n  given param snapshot = \"backup.db\"\n  expect done\n}\n";
    let text = read("playbooks/restore.etcdrb") + "\n" + test;
    sandbox.write("own.etcdrb", text.as_bytes());
    sandbox.write("backup.db", b"not a snapshot at all");
    let before = sandbox.tree();
    let output = run_tests(&sandbox, &["own.etcdrb", "--name", "restores"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert_eq!(sandbox.tree(), before);
}

#[test]
fn tests_of_shipped_runbooks_pass() {
    let sandbox = Sandbox::new();
    let names: Vec<String> =
        std::fs::read_dir(format!("{}/../../playbooks", env!("CARGO_MANIFEST_DIR")))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.ends_with(".etcdrb"))
            .map(|name| format!("embedded:{name}"))
            .collect();
    let mut words: Vec<&str> = names.iter().map(String::as_str).collect();
    words.extend(["--format", "json"]);
    let output = run_tests(&sandbox, &words);
    let report = report(&output);
    assert_eq!(output.code, 0, "{report:#}");
    for name in names {
        let text = read(&name.replace("embedded:", "playbooks/"));
        assert!(text.contains("\n  expect done\n"), "{name} has no test of its success");
    }
}

#[test]
fn a_test_sets_a_parameter_that_starts_like_a_members_variable() {
    let sandbox = Sandbox::new();
    let text = r#"runbook own {
        about "A test."
        edition 1
        param etcd_safeguard: bool = false
        step "Work" on group(etcd) {
          require not chosen(etcd_safeguard)
          print "x"
        }
    }
    test "protected" {
        given cluster of 3
        given var NAME = true
        expect refused
    }"#;
    let run = |name| {
        sandbox.write("own.etcdrb", text.replace("NAME", name).as_bytes());
        run_tests(&sandbox, &["own.etcdrb"])
    };
    run("etcd_safeguard").assert_stderr(0, &[]);
    run("etcd_safegard").assert_stderr(10, &["did you mean `etcd_safeguard`?"]);
}

#[test]
fn new_runbooks_are_valid_and_pass_their_tests() {
    let sandbox = Sandbox::new();
    let output = sandbox.runbook(&["new", "my-own"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    for words in [&["check", "my-own.etcdrb"][..], &["fmt", "--check", "my-own.etcdrb"]] {
        let output = sandbox.runbook(words);
        assert_eq!(output.code, 0, "{words:?}: {}", output.stderr);
    }
    let output = run_tests(&sandbox, &["my-own.etcdrb"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(output.stdout.ends_with("2 tests passed.\n"), "{}", output.stdout);
    let before = sandbox.tree();
    sandbox
        .runbook(&["new", "my-own.etcdrb"])
        .assert_stderr(10, &["`my-own.etcdrb` already exists"]);
    sandbox.runbook(&["new", "1st"]).assert_stderr(10, &["`1st` isn't a valid runbook name"]);
    assert_eq!(sandbox.tree(), before);
}

#[test]
fn examples_in_the_reference_pass() {
    let sandbox = Sandbox::new();
    let pages = [
        "docs/reference/language.md",
        "docs/guides/tutorial.md",
        "docs/guides/write-runbooks.md",
        "docs/guides/test-runbooks.md",
    ];
    let page = pages.map(read).concat();
    let files = crate::advice::files("docs/examples", "etcdrb");
    let blocks = page.split("```etcdrb\n").skip(1);
    let blocks: Vec<&str> = blocks
        .map(|block| block.split_once("```").unwrap().0)
        .chain(files.values().map(String::as_str))
        .filter(|block| block.contains("\ntest \""))
        .collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        sandbox.write("example.etcdrb", block.as_bytes());
        let output = run_tests(&sandbox, &["example.etcdrb"]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    }
}
