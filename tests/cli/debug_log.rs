//! `RUNBOOK_LOG`: what the log says, and what it must never contain.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::Sandbox;

#[test]
fn only_the_owner_can_read_the_log() {
    let sandbox = Sandbox::new();
    sandbox.write("old.log", b"earlier\n");
    let old = sandbox.path().join("old.log");
    fs::set_permissions(&old, fs::Permissions::from_mode(0o644)).unwrap();

    for name in ["new.log", "old.log"] {
        let output = sandbox.runbook_with(&[("RUNBOOK_LOG", name)], &["check", "backup.etcdrb"]);
        output.assert_stderr(0, &[]);

        let mode = fs::metadata(sandbox.path().join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let text = fs::read_to_string(old).unwrap();
    assert!(text.starts_with("earlier\n"), "{text}");
    assert!(text.contains(env!("CARGO_PKG_VERSION")), "{text}");
    assert!(text.ends_with("exit code=0\n"), "{text}");
}

#[test]
fn a_log_that_cannot_be_written_stops_no_command() {
    let log = [("RUNBOOK_LOG", "missing/runbook.log")];
    Sandbox::new()
        .runbook_with(&log, &["check", "backup.etcdrb"])
        .assert_stderr(0, &["cannot write the log `missing/runbook.log`"]);
}

#[test]
fn a_level_instead_of_a_file_gets_a_warning() {
    Sandbox::new()
        .runbook_with(&[("RUNBOOK_LOG", "debug")], &["check", "backup.etcdrb"])
        .assert_stderr(0, &["the log goes to `./debug`"]);
}

#[runbook_test::needs(server)]
#[test]
fn the_log_explains_a_diagnosis_and_has_no_secret() {
    use base64::Engine as _;

    const VALUE: &str = "planted-value-of-a-key";
    const PASSWORD: &str = "planted-password-of-root";
    const IN_CONFIG: &str = "planted-token-in-a-file";
    let cluster = crate::local_cluster::LocalCluster::prepare(3, "");
    let path = |name: &str| cluster.sandbox.path().join(name);
    let environment =
        [("RUNBOOK_LOG", "runbook.log"), ("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", PASSWORD)];
    let run = |words: &[&str]| {
        let words = [words, &["-i", "3.inv"]].concat();
        cluster.sandbox.runbook_with(&environment, &words)
    };

    run(&["exec", "deploy", "--yes"]).assert_stderr(0, &[]);
    cluster.etcdctl(&["put", "/planted", VALUE]);
    let own = r#"runbook own {
      about "Reads a key and a file."
      edition 1
      require (key("/planted") or "") != "other"
      step "Read" on group(etcd) { shell "cat {member.config}" changes nothing }
    }"#;
    cluster.sandbox.write("own.etcdrb", own.as_bytes());
    let config = fs::read_to_string(path("e2/etcd.conf")).unwrap();
    let with_token = format!("{config}CLOUD_TOKEN={IN_CONFIG}\n");
    fs::write(path("e2/etcd.conf"), with_token).unwrap();
    run(&["exec", "own.etcdrb"]).assert_stderr(0, &[]);
    let password = format!("root_password={PASSWORD}");
    run(&["exec", "enable-auth", "--yes", "-e", &password]).assert_stderr(0, &[]);
    run(&["exec", "backup"]).assert_stderr(0, &[]);

    cluster.kill(2);
    assert!(run(&["status"]).stdout.contains("2 of 3 members healthy"));
    let until_status = fs::read_to_string(path("runbook.log")).unwrap();
    run(&["repair", "--yes"]).assert_stderr(0, &[]);
    fs::write(path("e2/etcd.conf"), config).unwrap();
    let over_live = ["--override", "restore-over-live", "--reason", "a test"];
    run(&[&["exec", "restore", "--yes"][..], &over_live].concat()).assert_stderr(0, &[]);

    assert_explains_stopped_member(&until_status);

    run(&["exec", "restore", "--yes", "-e", "again=true"]).assert_stderr(3, &[]);
    let log = fs::read_to_string(path("runbook.log")).unwrap();
    let refusal = r#"refused_by="quorum-lost""#;
    for entry in [" script ", " answer ", " etcd ", " order ", refusal] {
        assert!(log.contains(entry), "no `{entry}` in the log");
    }
    let keys = cluster.sandbox.tree_where(|name| name.ends_with(".key"));
    let keys: Vec<_> = keys.values().map(|pem| String::from_utf8_lossy(pem)).collect();
    let key_lines: Vec<_> = keys.iter().filter_map(|pem| pem.lines().nth(2)).collect();
    assert!(key_lines.len() > 6, "the private keys weren't found");
    for secret in [VALUE, PASSWORD, IN_CONFIG].into_iter().chain(key_lines) {
        let in_base64 = base64::engine::general_purpose::STANDARD_NO_PAD.encode(secret);
        let as_numbers = format!("{:?}", secret.as_bytes());
        for form in [secret, &in_base64, as_numbers.trim_matches(['[', ']'])] {
            assert!(!log.contains(form), "the log has `{form}`");
        }
    }
}

/// The last command in the log is `status`: what it saw of etcd2 and its host, and what it concluded.
fn assert_explains_stopped_member(log: &str) {
    let (_, status) = log.rsplit_once(" start version=").unwrap();
    let has_line = |words: &[&str]| {
        let mut lines = status.lines();
        lines.any(|line| words.iter().all(|word| line.contains(word)))
    };
    let etcd2 = r#""host":"etcd2""#;
    assert!(has_line(&[" member ms=", etcd2, "refuses connections"]), "{status}");
    assert!(has_line(&[" probe ms=", etcd2, r#""active":"inactive""#]), "{status}");
    assert!(has_line(&[" diagnosis ms=", etcd2, r#""healthy":2"#]), "{status}");

    assert!(has_line(&[" disk ms=", etcd2, r#""damage":null"#, r#""revision":"#]), "{status}");
    assert!(has_line(&[r#" command name="status""#]), "{status}");
}
