//! The modes and owners that `template` and `upload` give a file if the runbook names none.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use crate::support::Fixture;

const KEY: &[u8] = b"-----BEGIN PRIVATE KEY-----\nexample\n-----END PRIVATE KEY-----\n";
const REPLACE: [&str; 5] = ["--yes", "--override", "replace-files", "--reason", "a test"];

fn with_step(lines: &str) -> Fixture {
    let step = format!("step \"Write\" on first(web) {{\n{lines}\n}}");
    Fixture::with_lines("modes", &step)
}

fn mode(fixture: &Fixture, name: &str) -> u32 {
    let found = fs::metadata(fixture.sandbox.path().join(name)).unwrap();
    found.mode() & 0o7777
}

#[test]
fn a_replaced_file_keeps_its_mode_unless_the_runbook_names_one() {
    let fixture = with_step(
        r#"template "text.j2" to "{dir}/a"
        upload "{dir}/templates/text.j2" to "{dir}/b"
        template "text.j2" to "{dir}/c" mode 0644"#,
    );
    fixture.sandbox.write("templates/text.j2", b"new\n");
    for (name, mode) in [("a", 0o600), ("b", 0o750), ("c", 0o600)] {
        fixture.sandbox.write(name, b"old\n");
        let path = fixture.sandbox.path().join(name);
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    fixture.own("exec", &REPLACE).assert_stderr(0, &[]);
    let found = ["a", "b", "c"].map(|name| (fixture.text_of(name), mode(&fixture, name)));
    assert_eq!(found, [0o600, 0o750, 0o644].map(|mode| ("new\n".to_owned(), mode)));
}

#[test]
fn a_new_file_is_no_more_public_than_its_source() {
    let uploads = [("note", 0o644), ("script", 0o755), ("bucket.env", 0o600), ("shared", 0o640)];
    let templates = [("note.j2", 0o644), ("private.j2", 0o600), ("key.j2", 0o644)];
    let upload = |(name, _)| format!("upload \"{{dir}}/{name}\" to \"{{dir}}/out/{name}\"\n");
    let template = |(name, _)| format!("template \"{name}\" to \"{{dir}}/out/{name}\"\n");
    let fixture = with_step(&(uploads.map(upload).concat() + &templates.map(template).concat()));

    let in_folder = templates.map(|(name, mode)| (format!("templates/{name}"), mode));
    let sources = uploads.map(|(name, mode)| (name.to_owned(), mode));
    for (name, mode) in sources.into_iter().chain(in_folder) {
        fixture.sandbox.write(&name, if name.ends_with("key.j2") { KEY } else { b"hello\n" });
        let path = fixture.sandbox.path().join(name);
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);
    let written = |(name, _)| mode(&fixture, &format!("out/{name}"));
    assert_eq!(uploads.map(written), [0o644, 0o644, 0o600, 0o600]);
    assert_eq!(templates.map(written), [0o644, 0o600, 0o600]);
}
