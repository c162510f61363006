//! Plants a unique string in every uploaded and replaced file, and searches everything that commands
//! print and store.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use crate::support::Fixture;

const MARKER: &str = "Plum7Quince";
/// Ordinary files, with `@` for the password.
const TEXTS: [&str; 6] = [
    "scope: orders\netcd3:\n  password: @\n",
    "users:\n- user:\n    token: @\n",
    "[Service]\nExecStart=/bin/app --password @\n",
    "db:5432:orders:app:@\n",
    "{\"auth\": \"@\"}\n",
    "# the password is @\n",
];
const REPLACE: [&str; 4] = ["--override", "replace-files", "--reason", "test"];

fn plant(fixture: &Fixture, name: &str, text: &str) {
    let text = text.replace('@', &format!("{MARKER}-{name}"));
    fixture.sandbox.write(name, text.as_bytes());
    let mode = fs::Permissions::from_mode(0o644);
    fs::set_permissions(fixture.sandbox.path().join(name), mode).unwrap();
}

fn fixture() -> Fixture {
    let lines = r#"
step "Install" on web {
  for n in [0, 1, 2, 3, 4, 5] {
    upload "{dir}/source/{n}" to "{dir}/host/new{n}"
    upload "{dir}/source/{n}" to "{dir}/host/uploaded{n}"
    copy "{dir}/host/edited{n}" to "{dir}/host/copied{n}"
    template "page.j2" to "{dir}/host/rendered{n}"
    line absent in "{dir}/host/edited{n}" matching "Plum"
    file "{dir}/host/removed{n}" absent
  }
}"#;
    let fixture = Fixture::with_lines("contents", lines);
    fixture.sandbox.write("web.inv", b"[web]\nh1 ansible_connection=local\n");
    fixture.sandbox.write("templates/page.j2", b"nothing to hide\n");
    for (n, text) in TEXTS.iter().enumerate() {
        plant(&fixture, &format!("source/{n}"), text);
        for name in ["uploaded", "copied", "rendered", "edited", "removed"] {
            plant(&fixture, &format!("host/{name}{n}"), text);
        }
    }
    fixture
}

/// Leaves out the files themselves, and the host's undo copies.
#[track_caller]
fn assert_nothing_is_stored(fixture: &Fixture) {
    let found = Command::new("grep")
        .args(["-rls", MARKER])
        .args(["source", "host", "kept"].map(|dir| format!("--exclude-dir={dir}")))
        .arg(fixture.sandbox.path())
        .arg(format!("/var/lib/runbook/{}", fixture.name))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "");
}

#[test]
fn only_diff_shows_the_content_in_any_format() {
    let fixture = fixture();
    for format in ["human", "markdown", "html", "json"] {
        let plain = fixture.own("plan", &["--format", format, "-v"]);
        assert_eq!(plain.code, 3, "{}", plain.stderr);
        let printed = plain.stdout + &plain.stderr;
        assert!(!printed.contains(MARKER), "{printed}");
        let shown = fixture.own("plan", &["--format", format, "--diff"]).stdout;
        for side in ["source", "host"] {
            assert!(shown.contains(&format!("{MARKER}-{side}")), "{shown}");
        }
    }
}

#[test]
fn no_content_is_stored_even_with_diff() {
    let fixture = fixture();
    let saved = fixture.own("plan", &[&REPLACE[..], &["--diff", "-o", "saved.plan"]].concat());
    assert_eq!(saved.code, 0, "{}", saved.stderr);
    let run = fixture.sandbox.runbook(&["exec", "saved.plan", "--diff", "--yes"]);
    run.assert_stderr(0, &[&format!("{MARKER}-source/0")]);
    assert_eq!(fixture.text_of("host/uploaded0"), fixture.text_of("source/0"));
    assert_nothing_is_stored(&fixture);

    // A file that runbook has uploaded counts as its own, but its text isn't from a runbook.
    let replacing = fixture
        .text_of("own.etcdrb")
        .replace("upload \"{dir}/source/{n}\"", "template \"page.j2\"");
    fixture.sandbox.write("own.etcdrb", replacing.as_bytes());
    let run = fixture.own("exec", &["--yes", "--format", "jsonl"]);
    assert_eq!(run.code, 0, "{}", run.stderr);
    assert!(!run.stdout.contains(MARKER));
    assert_eq!(fixture.text_of("host/uploaded0"), "nothing to hide\n");
    assert_nothing_is_stored(&fixture);
}
