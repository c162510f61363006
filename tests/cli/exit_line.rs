//! With `--format jsonl`, every exit ends with one line for the calling program.

use serde_json::{Value, json};

use crate::fleet::LocalFleet;
use crate::support::{CommandOutput, Fixture};

const WRITE: &str = r#"step "Write" on web { directory "{dir}/{host.name}" }"#;
const JSONL: [&str; 2] = ["--format", "jsonl"];

/// Only the last line has the field `exit`, and its code is that of the process.
fn last_line(output: &CommandOutput) -> Value {
    let lines = output.stdout.lines();
    let mut lines: Vec<Value> = lines.map(|line| line.parse().unwrap()).collect();
    assert!(!lines.is_empty(), "{}", output.stderr);
    let last = lines.pop().unwrap();
    assert!(lines.iter().all(|line| line.get("exit").is_none()));
    assert_eq!(last["exit"]["code"], output.code, "{}", output.stderr);
    last
}

#[test]
fn a_run_ends_with_its_last_event_and_says_whether_it_changed_anything() {
    let fixture = Fixture::with_lines("exit-done", WRITE);
    let first = last_line(&fixture.own("exec", &JSONL));
    assert_eq!(first["event"]["event"], "run-ended");
    assert_eq!(first["exit"]["changed"], true);
    assert_eq!(first["exit"]["error"], Value::Null);

    let second = last_line(&fixture.own("exec", &JSONL));
    assert_eq!(second["exit"]["changed"], false);
}

#[test]
fn a_refusal_names_its_guards() {
    let lines =
        format!("let window = \"closed\"\nrequire window == \"open\" else \"Wait.\"\n{WRITE}");
    let fixture = Fixture::with_lines("exit-refused", &lines);
    let exit = &last_line(&fixture.own("exec", &JSONL))["exit"];
    assert_eq!((&exit["code"], &exit["changed"]), (&json!(3), &json!(false)));
    assert_eq!(exit["refused_by"][0]["guard"], "window == \"open\"");
    assert_eq!(exit["to_do"], json!(["Wait."]));
}

#[test]
fn the_next_command_of_a_failed_run_finishes_it() {
    let check = r#"step "Check" on web { shell "test -e {dir}/go" changes nothing }"#;
    let lines = format!("{WRITE}\n{check}\non failure {{ pause }}");
    let fixture = Fixture::with_lines("exit-failed", &lines);
    let exit = &last_line(&fixture.own("exec", &JSONL))["exit"];
    assert_eq!((&exit["code"], &exit["changed"]), (&json!(2), &json!(true)));

    std::fs::write(fixture.sandbox.path().join("go"), "").unwrap();
    let next = exit["next"].as_str().unwrap().split(' ').skip(1);
    let words: Vec<_> = next.chain(JSONL).collect();
    let resumed = last_line(&fixture.sandbox.runbook(&words));
    assert_eq!(resumed["exit"]["code"], 0);
    assert_eq!(resumed["exit"]["run"], exit["run"]);
}

#[test]
fn bad_input_and_a_wrong_command_line_have_the_line_too() {
    let fixture = Fixture::with_lines("exit-input", WRITE);
    for (words, code, error) in [
        (&["--format", "jsonl", "-e", "dri=x"][..], 10, "dri"),
        (&["--format=jsonl", "--no-such-flag"], 64, "--no-such-flag"),
        (&["--format", "jsonl", "-C"], 64, "a dry run has no events"),
    ] {
        let exit = &last_line(&fixture.own("exec", words))["exit"];
        assert_eq!(exit["code"], code);
        assert!(exit["error"].as_str().unwrap().contains(error), "{exit}");
    }
    for command in ["resume", "rollback", "unlock"] {
        let output = (fixture.sandbox).runbook(&[command, "nothing", "--format", "jsonl"]);
        assert_eq!(last_line(&output)["exit"]["changed"], false);
    }
}

#[test]
fn a_lock_has_the_line_too() {
    let later = r#"step "Touch" on web { shell "true" leaves etcd }"#;
    let lines = format!("{WRITE}\nconfirm \"Go on?\"\n{later}");
    let fixture = Fixture::with_lines("exit-locked", &lines);
    let words = ["exec", "own.etcdrb", "-i", "web.inv"];
    let mut holder = fixture.sandbox.on_terminal(&[], &words);
    holder.wait_for("(y/N) ");
    holder.type_line("y");
    holder.wait_for("anything else to stop: ");

    let second = fixture.own("exec", &[&JSONL[..], &["--yes"]].concat());
    holder.type_line(&fixture.name);
    assert_eq!(holder.wait().0, 0);
    let exit = &last_line(&second)["exit"];
    assert_eq!(exit["code"], 7, "{exit}");
    assert_eq!(exit["changed"], false);
}

#[runbook_test::needs(server)]
#[test]
fn a_fleet_has_one_line_for_all_of_its_clusters() {
    let fleet = LocalFleet::new(&["a", "b"], "");
    let exec = |lines: &str| {
        let head =
            "about \"A test.\"\nedition 1\nparam dir: path = \".\"\ntarget web = group(etcd)";
        let text = format!("runbook own {{\n{head}\n{lines}\n}}\n");
        fleet.sandbox().write("own.etcdrb", text.as_bytes());
        let output = fleet.all(&["exec", "own.etcdrb", "--yes", "--format", "jsonl"]);
        let last = last_line(&output);
        assert_eq!(last["event"]["event"], "exited");
        let exit = last["exit"].clone();
        assert_eq!(exit["run"], Value::Null);
        assert_eq!(exit["error"].is_null(), output.code == 0, "{exit}");
        (json!([exit["code"], exit["changed"]]), exit)
    };
    let write = WRITE.replace("host.name", "cluster");

    let (result, exit) = exec(&format!("require cluster == \"other\"\n{write}"));
    assert_eq!(result, json!([3, false]), "{exit}");
    assert_eq!(exit["refused_by"][0]["guard"], "cluster == \"other\"", "{exit}");

    assert_eq!(exec(&write).0, json!([0, true]));
    assert_eq!(exec(&write).0, json!([0, false]));

    let (result, exit) = exec(
        "step \"Fail\" on web { shell \"test -d {dir}\"\nensure data-dir-empty(web) }\non failure { pause }",
    );
    assert_eq!(result, json!([2, true]), "{exit}");
    assert_eq!(exit["refused_by"][0]["guard"], "data-dir-empty(web)", "{exit}");
}
