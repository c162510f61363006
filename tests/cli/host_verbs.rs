//! `package`, `reboot`, `file`, `line` and `sysctl`. These tests only plan and simulate, because their
//! host is this machine. `tests/lab/scenarios/authoring` has the real runs.

use std::os::unix::fs::PermissionsExt;

use crate::support::{CommandOutput, Sandbox};

const AUTHORING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/authoring");

/// Plans a step with these lines, the first of which is line 7.
fn plan(sandbox: &Sandbox, lines: &str, format: &str) -> CommandOutput {
    let runbook = format!(
        "runbook own {{\nabout \"x\"\nedition 1\ntarget all = group(web)\noutage \"x\" {{\nstep \"x\" on all {{\n{lines}\n}}\n}}\n}}\n"
    );
    sandbox.write("own.etcdrb", runbook.as_bytes());
    sandbox.write("web.inv", b"[web]\nh1 ansible_connection=local\n");
    sandbox.runbook(&["plan", "own.etcdrb", "-i", "web.inv", "--format", format])
}

#[test]
fn tests_of_the_authoring_runbooks_pass() {
    let files = std::fs::read_dir(AUTHORING).unwrap();
    let mut files: Vec<_> = files.map(|f| f.unwrap().path().display().to_string()).collect();
    files.retain(|file| file.ends_with(".etcdrb"));
    assert!(files.len() >= 3);
    for file in files {
        let output = Sandbox::new().runbook(&["test", &file]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
        assert!(!output.stderr.contains("opaque_shell"), "{file}");
    }
}

#[test]
fn the_verbs_survive_simulated_faults() {
    let sandbox = Sandbox::new();
    sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
    for name in ["patch", "sysctl", "everyday", "weekly-backup"] {
        let file = format!("{AUTHORING}/{name}.etcdrb");
        let output = sandbox.runbook(&["simulate", &file, "-i", "three.inv", "--faults", "25"]);
        assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    }
}

#[test]
fn mistakes_are_reported_at_their_line() {
    let sandbox = Sandbox::new();
    for (line, message) in [
        ("reboot", "`h1` is the control node"),
        ("package etcd-server latest", "write `install etcd`"),
        (r#"package "curl vim""#, "one line per package"),
        (r#"package "curl-""#, "isn't a package name"),
        (r#"package "*" absent"#, "isn't a package name"),
        (r#"package curl version ">= 7""#, "isn't a package version"),
        (r#"package curl absent version "7""#, "can't have a version"),
        ("sysctl net.core.nothing = 1", "no setting `net.core.nothing`"),
        (r#"sysctl "../../etc/passwd" = 1"#, "write it with dots"),
        (r#"service "var.mount" stopped"#, "is a mount unit"),
        (r#"file "/etc" absent"#, "isn't a regular file"),
        (r#"directory "/var" absent"#, "belongs to the system"),
        (r#"directory "/etc/passwd" absent"#, "isn't a directory"),
        (r#"directory "/etc/x" recursive"#, "a mode or an owner"),
        (r#"copy "motd" to "/etc/x""#, "`upload`"),
        (r#"copy "/etc/none" to "/etc/x""#, "has no file"),
        (r#"file "/etc/x""#, "needs either `absent`"),
        (r#"file "/etc/x" keep nothing"#, "`absent` before `keep"),
        (r#"file "/etc/x" absent mode 0600"#, "has more than one"),
        (r#"file "/etc/none" mode 0600"#, "`file` creates nothing"),
        (r#"file "/etc/*.key" mode 0600"#, "takes no patterns"),
        (r#"file "/proc/mounts" mode 0600"#, "is a symbolic link"),
        (r#"file "/etc" owner no-one"#, "has no user `no-one`"),
        (r#"file "/etc" group no-one"#, "has no group `no-one`"),
        (r#"line "a\nb" in "/etc/x""#, "has a line break"),
        (r#"line "a" in "/etc/x" matching "(""#, "regular expression"),
        (r#"line "a" in "/proc/mounts""#, "is a symbolic link"),
    ] {
        plan(&sandbox, line, "human").assert_stderr(10, &[message, "own.etcdrb:7:1"]);
    }
}

#[test]
fn plans_show_diffs_only_of_files_that_everyone_can_read() {
    let sandbox = Sandbox::new();
    sandbox.write("file", b"token=hunter2\nport=1\n");
    let path = sandbox.path().join("file");
    let edit = format!("line \"port=2\" in {path:?} matching \"^port=\"");
    for (lines, diff) in [(edit, r"-port=1\n+port=2"), (format!("file {path:?} absent"), "-port=1")]
    {
        for (mode, is_shown) in [(0o644, true), (0o640, false)] {
            std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
            let json = plan(&sandbox, &lines, "json").stdout;
            assert!(json.contains("put-back"), "{json}");
            assert!(!json.contains("hunter2"), "{json}");
            let with_diff = ["plan", "own.etcdrb", "-i", "web.inv", "--format=json", "-D"];
            let json = sandbox.runbook(&with_diff).stdout;
            assert_eq!(json.contains(diff), is_shown, "{json}");
            let is_removed = lines.ends_with("absent");
            assert_eq!(json.contains("hunter2"), is_shown && is_removed, "{json}");
        }
    }
}

#[test]
fn an_undo_can_use_the_verbs() {
    let lines = r#"shell "true" creates "/nowhere" undo { sysctl net.core.somaxconn = 77 }"#;
    let output = plan(&Sandbox::new(), lines, "json");
    assert!(output.stdout.contains("zz-runbook.conf"), "{}", output.stderr);
}
