//! The modes and owners that `template` and `upload` give a file if the runbook names none.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::process::Command;

use flate2::write::GzEncoder;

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
fn a_new_file_is_only_public_if_its_content_may_be() {
    let uploads = ["note", "key", "etcd.db", "etcd.db.gz", "der", "p12", "crt"];
    let templates = ["note.j2", "key.j2"];
    let upload = |name| format!("upload \"{{dir}}/{name}\" to \"{{dir}}/out/{name}\"\n");
    let template = |name| format!("template \"{name}\" to \"{{dir}}/out/{name}\"\n");
    let fixture = with_step(&(uploads.map(upload).concat() + &templates.map(template).concat()));

    let sandbox = &fixture.sandbox;
    let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&sandbox.write_snapshot("etcd.db")).unwrap();
    sandbox.write("etcd.db.gz", &packed.finish().unwrap());
    let script = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=a -keyout pem -out pem.crt
        openssl pkey -in pem -outform DER -out der
        openssl pkcs12 -export -inkey pem -in pem.crt -passout pass: -out p12
        openssl x509 -in pem.crt -outform DER -out crt";
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(sandbox.path());
    assert!(shell.output().unwrap().status.success());
    sandbox.write("note", b"hello\n");
    sandbox.write("key", KEY);
    sandbox.write("templates/note.j2", b"hello\n");
    sandbox.write("templates/key.j2", KEY);

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);
    let written = |name| mode(&fixture, &format!("out/{name}"));
    assert_eq!(uploads.map(written), [0o644, 0o600, 0o600, 0o600, 0o600, 0o600, 0o644]);
    assert_eq!(templates.map(written), [0o644, 0o600]);
}
