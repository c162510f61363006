//! `runbook keys` on a snapshot of a real API server, taken after the namespace `shop` was deleted.
//! `tests/lab/scenarios/objects` wrote it, and compares these results with a running cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;

use crate::keys::{run, stdout};
use crate::support::Sandbox;

const SOURCE: &str = "--from k8s.db.gz --encryption-config keys.yaml";
/// The password of the Secret `db`, as text and in base64.
const PASSWORD: [&str; 2] = ["correct-horse", "Y29ycmVjdC1ob3JzZQ"];

/// Writes `k8s.db.gz` and `keys.yaml`.
pub fn write_fixture(sandbox: &Sandbox) {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/kubernetes");
    for (from, to) in [("deleted.db.gz", "k8s.db.gz"), ("encryption.yaml", "keys.yaml")] {
        sandbox.write(to, &fs::read(format!("{dir}/{from}")).unwrap());
    }
}

/// Also returns the last revision before the deletion.
fn sandbox() -> (Sandbox, i64) {
    let sandbox = Sandbox::new();
    write_fixture(&sandbox);
    let log = stdout(&sandbox, "keys log /registry/namespaces/shop --from k8s.db.gz --format json");
    let log: Value = serde_json::from_str(&log).unwrap();
    (sandbox, log[1]["mod_revision"].as_i64().unwrap() - 1)
}

#[test]
fn decrypts_with_each_provider_and_names_the_key_that_is_missing() {
    let (sandbox, before) = sandbox();
    let keys = fs::read_to_string(sandbox.path().join("keys.yaml")).unwrap();
    sandbox.write("renamed.yaml", keys.replace("key1", "key2").as_bytes());
    sandbox.write("wrong.yaml", keys.replace("LS0t", "AAAA").as_bytes());
    for (key, provider, kind) in [
        ("secrets/shop/db", "aescbc", "Secret"),
        ("configmaps/shop/settings", "aesgcm", "ConfigMap"),
        ("serviceaccounts/shop/robot", "secretbox", "ServiceAccount"),
    ] {
        let get = format!("keys get /registry/{key} --revision {before} --from k8s.db.gz");
        let with = |file| run(&sandbox, &format!("{get} --encryption-config {file}"));
        assert!(with("keys.yaml").stdout.contains(&format!("\nkind: {kind}\n")), "{key}");
        let name = format!("{provider} key `key1`");
        run(&sandbox, &get).assert_stderr(10, &[&name, "--encryption-config FILE"]);
        with("renamed.yaml").assert_stderr(10, &[&name, "the configuration lacks"]);
        with("wrong.yaml").assert_stderr(10, &[&name, "doesn't decrypt it"]);
    }
}

#[test]
fn secrets_are_only_shown_on_request() {
    let (sandbox, before) = sandbox();
    let get = format!("keys get /registry/secrets/shop/db --revision {before} {SOURCE}");
    let diff = format!(
        "keys diff /registry/secrets/ --revision {before} --to k8s.db.gz --values {SOURCE}"
    );
    let has_password = |text: &str| PASSWORD.iter().any(|password| text.contains(password));
    for command in [&get, &diff] {
        for format in ["", " --format json"] {
            let hidden = stdout(&sandbox, &format!("{command}{format}"));
            assert!(hidden.contains("(hidden)") && !has_password(&hidden), "{hidden}");
            assert!(has_password(&stdout(&sandbox, &format!("{command}{format} --show-secrets"))));
        }
    }
    let raw = run(&sandbox, &format!("{get} --format raw"));
    raw.assert_stderr(10, &["is a Secret", "--show-secrets"]);
    assert_eq!(raw.stdout, "");
}

#[test]
fn finds_the_namespace_of_encrypted_objects_without_their_key() {
    let (sandbox, before) = sandbox();
    let list = format!("keys list --namespace shop --revision {before}");
    let listed = stdout(&sandbox, &format!("{list} {SOURCE}"));
    for key in ["namespaces/shop", "secrets/shop/db", "example.com/widgets/shop/big"] {
        assert!(listed.contains(&format!(" /registry/{key}\n")), "{listed}");
    }
    assert_eq!(stdout(&sandbox, &format!("{list} --from k8s.db.gz")), listed);
}

#[test]
fn exports_a_namespace_as_it_was_before_its_deletion() {
    let (sandbox, before) = sandbox();
    let export = |more: &str| run(&sandbox, &format!("keys export -n shop -o shop {more}"));
    export(SOURCE).assert_stderr(10, &["it was deleted at revision", "use --before-deletion"]);
    export(&format!("{SOURCE} --revision {}", before + 1)).assert_stderr(10, &["is being deleted"]);
    export("--from k8s.db.gz --before-deletion")
        .assert_stderr(10, &["--encryption-config", "--skip-unreadable"]);
    let other =
        run(&sandbox, &format!("keys export -n default -o shop --before-deletion {SOURCE}"));
    other.assert_stderr(10, &["it wasn't deleted"]);

    let output = export(&format!("{SOURCE} --before-deletion"));
    output.assert_stderr(0, &[&format!("as of revision {before}"), "ConfigMap/kube-root-ca.crt"]);
    let root = format!("{}/shop/", sandbox.path().display());
    let mut names = String::new();
    for (path, content) in sandbox.tree() {
        if let Some(name) = path.strip_prefix(&root).filter(|name| *name != ".gitignore") {
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{path}");
            let text = String::from_utf8(content).unwrap();
            let old =
                ["\n  uid:", "\nstatus:", "ownerReferences:", "controller-uid", "bind-completed"];
            assert!(!old.iter().any(|old| text.contains(old)), "{path}: {text}");
            names += &format!("{name}\n");
        }
    }
    insta::assert_snapshot!(format!("{}\n{}", names.trim_start(), output.stdout));
}
