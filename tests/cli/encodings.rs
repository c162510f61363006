//! A file as Windows saves it gives the same result as plain UTF-8, or a message about its encoding.

use std::fs;

use runbook_plan::{read_plan_file, source_file, write_plan_file};

use crate::support::{Fixture, install_fake_sudo};

type Encode = fn(&str) -> Vec<u8>;

const ENCODINGS: [Encode; 3] = [
    |text| format!("\u{feff}{text}").into_bytes(),
    |text| utf16(text, u16::to_le_bytes),
    |text| utf16(text, u16::to_be_bytes),
];

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    marked.encode_utf16().flat_map(unit).collect()
}

const RUNBOOK: &str = r#"import "lib.etcdrb"
runbook NAME {
  about "Writes a note."
  edition 1
  param dir: path = "."
  param a: string
  param b: string
  param c: string
  param d: string
  target web = group(web)
  require always
  step "Write" on web { template "etcd.conf.j2" to "{dir}/note" }
}
"#;

/// The template replaces a shipped one.
const FILES: [(&str, &str); 7] = [
    ("ansible.cfg", "[defaults]\ninventory = web.inv\n"),
    ("web.inv", "[web]\nh1 ansible_connection=local a=á\n"),
    ("group_vars/web.yml", "b: é\n"),
    ("host_vars/h1.yml", "c: í\n"),
    ("extra.json", r#"{"d": "ó"}"#),
    ("lib.etcdrb", "edition 1\nguard always() = true\n"),
    ("templates/etcd.conf.j2", "ú {{ a }}{{ b }}{{ c }}{{ d }}\n"),
];
const PLAN: [&str; 6] = ["plan", "own.etcdrb", "-e", "@extra.json", "-o", "a.plan"];

fn project() -> Fixture {
    let fixture = Fixture::new("encodings", RUNBOOK, "");
    for (name, text) in FILES {
        fixture.sandbox.write(name, text.as_bytes());
    }
    fixture
}

fn file_names() -> impl Iterator<Item = &'static str> {
    FILES.iter().map(|(name, _)| *name).chain(["own.etcdrb"])
}

fn save_again(fixture: &Fixture, name: &str, encode: Encode) {
    fixture.sandbox.write(name, &encode(&fixture.text_of(name)));
}

#[track_caller]
fn assert_plan_writes_the_note(fixture: &Fixture) {
    let output = fixture.sandbox.runbook(&["exec", "a.plan"]);
    output.assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("note"), "ú áéíó\n");
}

#[test]
fn a_project_and_its_saved_plan_may_have_byte_order_marks() {
    for encode in ENCODINGS {
        let fixture = project();
        file_names().for_each(|name| save_again(&fixture, name, encode));
        fixture.sandbox.runbook(&PLAN).assert_stderr(0, &[]);

        save_again(&fixture, "a.plan", encode);
        assert_plan_writes_the_note(&fixture);
    }
}

#[test]
fn a_file_in_latin_1_is_refused_with_its_name_and_line() {
    for name in file_names() {
        let fixture = project();
        save_again(&fixture, name, |text| [b"\n# caf\xe9\n", text.as_bytes()].concat());

        let output = fixture.sandbox.runbook(&PLAN);
        output.assert_stderr(10, &[name, "line 2 isn't UTF-8 text"]);
    }
}

#[test]
fn a_saved_plan_runs_if_its_runbook_was_stored_with_the_mark() {
    let fixture = project();
    save_again(&fixture, "own.etcdrb", ENCODINGS[0]);
    fixture.sandbox.runbook(&PLAN).assert_stderr(0, &[]);

    let mut saved = read_plan_file(&fixture.text_of("a.plan")).unwrap().saved;
    saved.plan.tool = "0.7.0".to_owned();
    let runbook = &mut saved.plan.sources[0];
    *runbook = source_file(&runbook.name, &fixture.text_of("own.etcdrb"));
    let (text, _) = write_plan_file(&saved).unwrap();
    fixture.sandbox.write("a.plan", text.as_bytes());

    assert_plan_writes_the_note(&fixture);
}

#[test]
fn an_upload_keeps_its_bytes() {
    let step = r#"step "Copy" on web { upload "{dir}/source" to "{dir}/{host.name}" }"#;
    let fixture = Fixture::with_lines("encodings", step);
    for encode in ENCODINGS {
        fixture.sandbox.write("source", &encode("é\n"));
        fixture.own("exec", &[]).assert_stderr(0, &[]);

        let uploaded = fs::read(fixture.sandbox.path().join("h1")).unwrap();
        assert_eq!(uploaded, encode("é\n"));
    }
}

#[test]
fn the_password_for_sudo_is_decoded() {
    let fixture = Fixture::with_lines("encodings", r#"step "Make" on web { directory "{dir}/a" }"#);
    let path = install_fake_sudo(&fixture.sandbox);
    let line = "exec own.etcdrb -i web.inv -vvv -b --become-password-file sudo.txt";
    let words: Vec<_> = line.split(' ').collect();
    for encode in ENCODINGS {
        fixture.sandbox.write("sudo.txt", &encode("canary-5d1\r\n"));

        let output = fixture.sandbox.runbook_with(&[("PATH", &path)], &words);
        output.assert_stderr(0, &["sudo to root, with a password"]);
    }
}

#[test]
fn a_vault_is_decoded_but_its_password_is_not() {
    let fixture = Fixture::with_lines("encodings", "");
    let sandbox = &fixture.sandbox;
    let line = "vars h1 -i web.inv --vault-password-file password";
    let words: Vec<_> = line.split(' ').collect();
    for encode in ENCODINGS {
        let vault = include_str!("../fixtures/vaults/store.yml");
        sandbox.write("group_vars/web.yml", &encode(vault));

        sandbox.write("password", b"right password\n");
        let output = sandbox.runbook(&words);
        assert!(output.stdout.contains("backup_store"), "{}", output.stderr);

        sandbox.write("password", &encode("right password\n"));
        let output = sandbox.runbook(&words);
        output.assert_stderr(10, &["is wrong", "byte order mark"]);
    }
}

#[test]
fn a_lookup_never_returns_a_byte_order_mark() {
    let fixture = project();
    let variables = "b: \"{{ lookup('file', 'word', errors='ignore') }}\"\n";
    fixture.sandbox.write("group_vars/web.yml", variables.as_bytes());
    fixture.sandbox.write("word", &ENCODINGS[0]("é"));

    let output = fixture.sandbox.runbook(&PLAN);
    output.assert_stderr(10, &["`word`", "byte order mark"]);
}
