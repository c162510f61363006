//! Input past the limits of `docs/reference/limits.md`. `tests/bench/growth` measures what is below.

use std::fmt::Write as _;
use std::fs::File;
use std::io::Write as _;
use std::process::Command;

use crate::support::{INVENTORY, Sandbox};

fn runbook(lines: &str) -> String {
    format!(
        "runbook own {{\n  about \"A test.\"\n  edition 1\n  target servers = group(local)\n{lines}\n}}\n"
    )
}

fn sandbox(lines: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    let inventory =
        format!("{INVENTORY}[local]\nhere ansible_connection=local ansible_become=false\n");
    sandbox.write("own.inv", inventory.as_bytes());
    sandbox.write("own.etcdrb", runbook(lines).as_bytes());
    sandbox
}

const PLAN: [&str; 4] = ["plan", "own.etcdrb", "-i", "own.inv"];
const STEP: &str = r#"step "Nothing" on servers { shell "true" changes nothing }"#;

#[test]
fn a_huge_file_is_refused_without_being_read() {
    let sandbox = sandbox(STEP);
    for name in ["huge", "huge.etcdrb", "huge.plan", "huge.json"] {
        // More than any machine's memory, but no space on the disk.
        let mut file = File::create(sandbox.path().join(name)).unwrap();
        if name.ends_with("plan") {
            file.write_all(b"{\n  \"what\": \"runbook plan\",").unwrap();
        }
        file.set_len(1 << 40).unwrap();
    }
    let cases: [(&[&str], &str); 6] = [
        (&["inventory", "list", "-i", "huge"], "larger than 64 MiB"),
        (&["check", "huge.etcdrb"], "larger than 16 MiB"),
        (&["fmt", "huge.etcdrb"], "larger than 16 MiB"),
        (&["exec", "huge.plan"], "larger than 256 MiB"),
        (&[&PLAN[..], &["-e", "@huge.json"]].concat(), "larger than 64 MiB"),
        (&["snapshot", "verify", "huge"], "more than the limit"),
    ];
    for (command, error) in cases {
        sandbox.runbook(command).assert_stderr(10, &[error]);
    }
}

#[test]
fn a_log_as_an_inventory_shows_its_first_errors() {
    let sandbox = Sandbox::new();
    let line = format!("2026-01-01 some words {}\n", "x ".repeat(5000));
    sandbox.write("log", line.repeat(1000).as_bytes());
    let refused = sandbox.runbook(&["inventory", "list", "-i", "log"]);
    refused.assert_stderr(10, &["isn't an inventory", "errors that aren't shown"]);
    assert!(refused.stderr.len() < 50_000, "{}", refused.stderr.len());
}

#[test]
fn a_first_line_of_plain_text_decides_against_yaml_only_without_a_key() {
    let sandbox = Sandbox::new();
    for text in [
        "h1:2222 note=a:b\n",
        "# all: none\n\nh1\n",
        "all: {hosts: {h1: }}\n",
        "all\t:\r\n  hosts:\r\n    h1:\r\n",
    ] {
        sandbox.write("hosts", text.as_bytes());
        let listed = sandbox.runbook(&["inventory", "list", "-i", "hosts"]);
        assert_eq!(listed.code, 0, "{text:?}: {}", listed.stderr);
        assert!(listed.stdout.contains("h1"), "{text:?}: {}", listed.stdout);
    }
}

#[test]
fn what_a_small_input_expands_to_is_limited() {
    let mut doubled = "let a0 = \"0123456789\"\n".to_owned();
    for n in 1..=40 {
        writeln!(doubled, "let a{n} = \"{{a{0}}}{{a{0}}}\"", n - 1).unwrap();
    }
    let sandbox = sandbox(&(doubled + &STEP.replace("true", "echo {a40}")));
    sandbox.runbook(&PLAN).assert_stderr(10, &["16 MiB"]);

    let ranges = (0..200).map(|n| format!("rack{n}node[0:99998]\n"));
    sandbox.write("ranges", String::from_iter(ranges).as_bytes());
    sandbox.runbook(&["inventory", "list", "-i", "ranges"]).assert_stderr(10, &["hosts"]);

    let script = "head -c 100M /dev/zero | gzip -1 >zeros.db.gz";
    let packed = Command::new("sh").args(["-c", script]).current_dir(sandbox.path()).status();
    assert!(packed.unwrap().success());
    let refused = sandbox.runbook(&["snapshot", "verify", "zeros.db.gz"]);
    refused.assert_stderr(10, &["isn't a snapshot"]);
}

#[test]
fn a_long_template_expression_is_refused() {
    let sandbox = sandbox(r#"step "Write" on servers { template "page.j2" to "/nonexistent" }"#);
    let cases = [
        (format!("{{% if a %}}{}{{% endif %}}", "{% elif a %}".repeat(20_000)), "100 branches"),
        (format!("{{{{ 1{} }}}}", " + 1".repeat(20_000)), "300 operators"),
    ];
    for (template, error) in cases {
        sandbox.write("templates/page.j2", template.as_bytes());
        sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(10, &[error]);
    }
}

#[test]
fn a_large_template_is_refused_for_its_size() {
    let sandbox = sandbox(r#"step "Write" on servers { template "page.j2" to "/nonexistent" }"#);
    sandbox.write("templates/page.j2", &vec![b'x'; (16 << 20) + 1]);
    let refused = sandbox.runbook(&["check", "own.etcdrb"]);
    refused.assert_stderr(10, &["too_large", "larger than 16 MiB", "`upload`"]);
}

#[test]
fn a_long_loop_is_refused() {
    let sandbox = sandbox(&format!(
        "param names: list(string) \"Any.\"\nfor name in names {{ {} }}",
        STEP.replace("Nothing", "{name}")
    ));
    let names: Vec<_> = (0..10_001).map(|n| format!("n{n}")).collect();
    sandbox.write("names.json", format!("{{\"names\": {names:?}}}").as_bytes());
    let refused = sandbox.runbook(&[&PLAN[..], &["-e", "@names.json"]].concat());
    refused.assert_stderr(10, &["this loop has 10001 rounds", "at most 10000"]);
}

#[test]
fn the_texts_of_a_plan_are_limited_together() {
    let names: Vec<_> = (0..40).map(|n| format!("n{n}")).collect();
    for verb in [r#"template "page.j2" to "/nonexistent/{name}""#, r#"print "{name}{text}""#] {
        let mut lets = "let a0 = \"0123456789\"\n".to_owned();
        for n in 1..=20 {
            writeln!(lets, "let a{n} = \"{{a{0}}}{{a{0}}}\"", n - 1).unwrap();
        }
        let step = format!("step \"Write\" on servers {{ for name in {names:?} {{ {verb} }} }}");
        let sandbox = sandbox(&(lets + &step.replace("{text}", "{a20}")));
        sandbox.write("templates/page.j2", b"{{ a20 }}");
        sandbox.runbook(&PLAN).assert_stderr(10, &["256 MiB"]);
    }
}

#[test]
fn a_large_file_within_the_limit_is_planned_with_its_content() {
    let sandbox = sandbox(r#"step "Write" on servers { template "page.j2" to "/nonexistent" }"#);
    sandbox.write("templates/page.j2", b"{{ 'x' * 1048576 }}");
    let planned = sandbox.runbook(&PLAN);
    assert!(planned.stdout.contains("1.0 MiB"), "{}", planned.stdout);
}

#[test]
fn the_simulated_members_are_limited_in_any_group() {
    let sandbox = sandbox(&format!("require cluster-healthy(servers)\n{STEP}"));
    sandbox.write("own.inv", b"[local]\nnode[1:31]\n");
    for command in [&["simulate"][..], &["plan", "--offline"]] {
        let refused = sandbox.runbook(&[command, &PLAN[1..]].concat());
        refused.assert_stderr(10, &["at most 30 members", "has 31"]);
    }
}

#[test]
fn a_newline_in_a_value_starts_no_line_of_a_plan() {
    let sandbox =
        sandbox(&format!("param text: string \"Any.\"\n{}", STEP.replace("Nothing", "{text}")));
    let planned = sandbox.runbook(&[&PLAN[..], &["-e", "text=x\n 2. Marker"]].concat());
    assert!(planned.stdout.contains("x\\n 2. Marker"), "{}", planned.stdout);
    assert!(!planned.stdout.contains("\n 2. Marker"), "{}", planned.stdout);
}

#[test]
fn a_refusal_is_short_whatever_it_is_about() {
    let long = "x".repeat(300_000);
    let sandbox = sandbox(&format!("let a = {long}\n{STEP}"));
    sandbox.write("dump.json", format!("{{\"key\": \"{long}\"}},").as_bytes());
    for (command, place) in [
        (&["check", "dump.json"][..], "dump.json:1:1"),
        (&["check", "own.etcdrb"], "own.etcdrb:5:"),
        (&["inventory", "list", "-i", "dump.json"], "dump.json:1:"),
    ] {
        let refused = sandbox.runbook(command);
        assert!(refused.stderr.len() < 5_000, "{command:?}: {}", refused.stderr.len());
        refused.assert_stderr(10, &[place]);
    }
}

#[test]
fn aliases_count_with_their_text_and_their_depth() {
    let sandbox = Sandbox::new();
    for (count, uses, error) in [(6, 9, "16 MiB"), (200, 1, "nested too deeply")] {
        let mut text = format!("a0: &a0 {}\n", "x".repeat(20_000));
        for n in 0..count {
            writeln!(text, "a{0}: &a{0} [{1}]", n + 1, format!("*a{n},").repeat(uses)).unwrap();
        }
        sandbox.write("group_vars/all", text.as_bytes());
        sandbox.runbook(&["vars", "etcd1", "-i", "local.inv"]).assert_stderr(10, &[error]);
    }
}

#[test]
fn values_that_are_made_from_each_other_share_a_budget() {
    let chain = |keyword: &str, first: &str, next: &str, count: usize| {
        let line = |n| format!("{keyword} a{} = {}\n", n + 1, next.replace('X', &format!("a{n}")));
        let step = match keyword {
            "let" => STEP.replace("true", &format!("echo {{a{count}}}")),
            _ => STEP.replace("servers", &format!("a{count}")),
        };
        let lines = String::from_iter((0..count).map(line));
        sandbox(&format!("{keyword} a0 = {first}\n{lines}{step}")).runbook(&PLAN)
    };
    chain("let", "host.cores", "X + X", 40).assert_stderr(0, &[]);
    chain("target", "servers", "X union X", 60).assert_stderr(0, &[]);
    chain("let", "host.cores", "X + 1", 400).assert_stderr(10, &["300 operations"]);
    chain("let", &format!("\"{}\"", "x".repeat(300_000)), "\"{X}\"", 400)
        .assert_stderr(10, &["128 MiB"]);
}
