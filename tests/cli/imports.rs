//! Runbooks that import procedures.

use std::fs;

use serde_json::Value;

use crate::support::{CommandOutput, Sandbox, remove_receipts};

const RUNBOOK: &str = "\
import \"lib/own.etcdrb\"

runbook NAME {
  about \"Writes a note.\"
  edition 1

  target hosts = group(web)

  note(hosts, \"first\")

  on failure { pause }
}
";

const LIBRARY: &str = "\
edition 1

procedure note(hosts: target, text: string) \"Writes a note on every host.\" {
  step \"Write {text}\" on hosts parallel {
    shell \"echo {text} > {host.name}.note\" leaves etcd
  }
}
";

/// A sandbox with a runbook that imports a library. Its name is unique, as in `Fixture`.
struct ImportFixture {
    sandbox: Sandbox,
    name: String,
}

impl Drop for ImportFixture {
    fn drop(&mut self) {
        remove_receipts(&self.name);
    }
}

impl ImportFixture {
    fn new() -> Self {
        let sandbox = Sandbox::new();
        let name = sandbox.unique_name("imports");
        fs::create_dir_all(sandbox.path().join("lib")).unwrap();
        let text = RUNBOOK.replace("NAME", &name);
        sandbox.write("own.etcdrb", text.as_bytes());
        sandbox.write("lib/own.etcdrb", LIBRARY.as_bytes());
        sandbox.write("web.inv", b"[web]\nh1\nh2\n\n[web:vars]\nansible_connection=local\n");
        Self { sandbox, name }
    }

    fn write_library(&self, text: &str) {
        self.sandbox.write("lib/own.etcdrb", text.as_bytes());
    }

    fn runbook(&self, args: &[&str]) -> CommandOutput {
        self.sandbox.runbook(args)
    }

    fn read_file(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.sandbox.path().join(name)).ok()
    }
}

#[test]
fn check_and_fmt_read_libraries() {
    let fixture = ImportFixture::new();
    for file in ["own.etcdrb", "lib/own.etcdrb"] {
        let output = fixture.runbook(&["check", file]);
        assert!(output.code == 0 && output.stderr.contains("good"), "{}", output.stderr);
    }
    fixture.write_library(&LIBRARY.replace("  step", "step").replace("target,", "target  ,"));
    assert_eq!(fixture.runbook(&["fmt", "--check", "lib/own.etcdrb"]).code, 10);
    assert_eq!(fixture.runbook(&["fmt", "lib/own.etcdrb"]).code, 0);
    assert_eq!(fixture.read_file("lib/own.etcdrb").unwrap(), LIBRARY);
}

#[test]
fn shows_errors_in_the_library_file() {
    let fixture = ImportFixture::new();
    fixture.write_library(&LIBRARY.replace("shell", "shel"));
    let output = fixture.runbook(&["check", "own.etcdrb"]);
    output.assert_stderr(10, &["lib/own.etcdrb:5:5", "did you mean `shell`?", "1 error"]);
    let output = fixture.runbook(&["exec", "own.etcdrb", "-i", "web.inv"]);
    output.assert_stderr(10, &["lib/own.etcdrb:5:5"]);

    // An error that only this call causes is shown with both places, also in JSON.
    fixture.write_library(&LIBRARY.replace(
        "shell \"echo {text} > {host.name}.note\" leaves etcd",
        "service \"{text}\" stopped",
    ));
    let own = fixture.read_file("own.etcdrb").unwrap();
    fixture.sandbox.write("own.etcdrb", own.replace("first", "etcd").as_bytes());
    let output = fixture.runbook(&["check", "own.etcdrb"]);
    output.assert_stderr(
        10,
        &["members stop outside an outage", "lib/own.etcdrb:5:5", "called here", "own.etcdrb:9:3"],
    );
    let output = fixture.runbook(&["check", "own.etcdrb", "--format", "json"]);
    let found: Value = serde_json::from_str(&output.stdout).unwrap();
    let files: Vec<&str> =
        found[0]["labels"].as_array().unwrap().iter().filter_map(|l| l["file"].as_str()).collect();
    assert_eq!(files, ["lib/own.etcdrb", "lib/own.etcdrb", "own.etcdrb"]);
}

#[test]
fn refuses_imports_from_outside_and_lists_searched_places() {
    let fixture = ImportFixture::new();
    for (path, says) in [
        ("../secret.etcdrb", "leaves the directory"),
        ("/etc/passwd.etcdrb", "starts outside the directory"),
        ("lib", "runbook files end in `.etcdrb`"),
        ("lib/none.etcdrb", "not found in"),
    ] {
        let text = RUNBOOK.replace("lib/own.etcdrb", path);
        fixture.sandbox.write("other.etcdrb", text.as_bytes());
        fixture.runbook(&["check", "other.etcdrb"]).assert_stderr(10, &[path, says]);
    }
    let output = fixture.runbook(&["check", "other.etcdrb"]);
    output.assert_stderr(10, &["the shipped files (lib/members.etcdrb"]);
    // Reading a pipe might never end.
    let pipe = fixture.sandbox.path().join("lib/none.etcdrb");
    let status = std::process::Command::new("mkfifo").arg(pipe).status();
    assert!(status.unwrap().success());
    fixture.runbook(&["check", "other.etcdrb"]).assert_stderr(10, &["not found in"]);
}

#[test]
fn refuses_to_run_a_library() {
    let fixture = ImportFixture::new();
    let output = fixture.runbook(&["exec", "lib/own.etcdrb", "-i", "web.inv"]);
    output.assert_stderr(10, &["the file is a library", "import it into a runbook"]);
}

#[test]
fn finds_the_shipped_library_from_any_directory() {
    let fixture = ImportFixture::new();
    let text = RUNBOOK
        .replace("lib/own.etcdrb", "lib/members.etcdrb")
        .replace("note(hosts, \"first\")", "verify-members(hosts)");
    fixture.sandbox.write("other.etcdrb", text.as_bytes());
    assert_eq!(fixture.runbook(&["check", "other.etcdrb"]).code, 0);
    let output = fixture.runbook(&["view"]);
    assert!(output.stdout.contains("restart-rolling, verify-members"), "{}", output.stdout);
    // A file with the same path next to the runbook takes precedence.
    fixture.sandbox.write("lib/members.etcdrb", LIBRARY.as_bytes());
    fixture
        .runbook(&["check", "other.etcdrb"])
        .assert_stderr(10, &["no procedure is named `verify-members`"]);
}

#[test]
fn runs_imported_procedures() {
    let fixture = ImportFixture::new();
    let output = fixture.runbook(&["exec", "own.etcdrb", "-i", "web.inv", "--yes"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert_eq!(fixture.read_file("h2.note").as_deref(), Some("first\n"));
}

#[test]
fn failures_point_to_the_line_in_the_library() {
    let fixture = ImportFixture::new();
    fixture.write_library(&LIBRARY.replace("echo {text} >", "exit 7; echo {text} >"));
    let output = fixture.runbook(&["exec", "own.etcdrb", "-i", "web.inv", "--yes"]);
    output.assert_stderr(2, &["lib/own.etcdrb:5: ", "exit 7"]);
    let page = fixture.runbook(&["show", "last", "--format", "markdown"]);
    assert!(page.stdout.contains("lib/own.etcdrb:5"), "{}", page.stdout);
}

#[test]
fn saved_plans_are_stale_after_an_import_changed() {
    let fixture = ImportFixture::new();
    let save = |fixture: &ImportFixture| {
        let output = fixture.runbook(&["plan", "own.etcdrb", "-i", "web.inv", "-o", "a.plan"]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    };
    save(&fixture);
    fixture.write_library(&format!("# edited\n{LIBRARY}"));
    let output = fixture.runbook(&["exec", "a.plan", "--yes"]);
    output.assert_stderr(8, &["import", "lib/own.etcdrb: sha256", "+# edited", "stale"]);
    fixture.write_library("this does not even parse");
    fixture.runbook(&["exec", "a.plan", "--yes"]).assert_stderr(8, &["lib/own.etcdrb: sha256"]);
    fs::remove_file(fixture.sandbox.path().join("lib/own.etcdrb")).unwrap();
    fixture.runbook(&["exec", "a.plan", "--yes"]).assert_stderr(8, &["lib/own.etcdrb"]);
    assert_eq!(fixture.read_file("h1.note"), None);

    fixture.write_library(LIBRARY);
    save(&fixture);
    let output = fixture.runbook(&["exec", "a.plan", "--yes"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert_eq!(fixture.read_file("h1.note").as_deref(), Some("first\n"));
}

#[test]
fn saved_plans_of_shipped_runbooks_include_their_library() {
    let fixture = ImportFixture::new();
    let output = fixture.runbook(&["plan", "rolling-restart", "-i", "local.inv", "-o", "a.plan"]);
    assert_eq!(output.code, 3, "no members are running: {}", output.stderr);
    let plan = fixture.read_file("a.plan").unwrap();
    assert!(plan.contains("embedded:lib/members.etcdrb"), "{plan}");
    let output = fixture.runbook(&["exec", "a.plan", "-C"]);
    assert!(!output.stderr.contains("sha256"), "no source has changed: {}", output.stderr);
}

#[test]
fn arguments_with_defaults_can_be_left_out() {
    let fixture = ImportFixture::new();
    let sandbox = &fixture.sandbox;
    // `line` is also the name of a verb.
    let library = LIBRARY.replace("text: string", "text: enum(plain, hosts) = hosts");
    let library = library.replace("note(", "line(");
    sandbox.write("lib/own.etcdrb", library.as_bytes());
    let runbook = RUNBOOK.replace("note(hosts, \"first\")", "line(hosts)\n  line(hosts, plain)");
    sandbox.write("own.etcdrb", runbook.as_bytes());
    let plan = sandbox.runbook(&["plan", "own.etcdrb", "-i", "web.inv"]).stdout;
    assert!(plan.contains("Write hosts") && plan.contains("Write plain"), "{plan}");
    sandbox.runbook(&["fmt", "lib/own.etcdrb"]).assert_stderr(0, &[]);
    let formatted = fs::read_to_string(sandbox.path().join("lib/own.etcdrb")).unwrap();
    assert!(formatted.contains("enum(plain, hosts) = hosts)"), "{formatted}");

    for (parameters, message) in [
        ("text: int = \"x\"", "expected"),
        ("text: int = 1, more: int", "follows a parameter with one"),
    ] {
        let library = LIBRARY.replace("text: string", parameters);
        sandbox.write("lib/own.etcdrb", library.as_bytes());
        let checked = sandbox.runbook(&["check", "lib/own.etcdrb"]);
        checked.assert_stderr(10, &[message]);
    }
}
