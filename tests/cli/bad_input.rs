//! Bad input: the exit code, and messages that say where the mistake is and how to fix it. Nothing
//! is changed.

use crate::support::{INVENTORY, Sandbox};

/// Asserts that a command exits with 10 and these messages, and writes nothing.
#[track_caller]
fn assert_refused(sandbox: &Sandbox, args: &[&str], messages: &[&str]) {
    let before = sandbox.tree();
    sandbox.runbook(args).assert_stderr(10, messages);
    assert_eq!(sandbox.tree(), before, "something was written");
}

#[test]
fn suggests_a_similar_runbook() {
    assert_refused(
        &Sandbox::new(),
        &["exec", "restor", "-i", "local.inv"],
        &["no runbook `restor`", "did you mean `restore.etcdrb`"],
    );
}

#[test]
fn reports_missing_unknown_and_invalid_parameters() {
    let sandbox = Sandbox::new();
    let restore = ["exec", "restore", "-i", "local.inv"];
    assert_refused(
        &sandbox,
        &["exec", "upgrade", "-i", "local.inv"],
        &["`version` has no value", "-e version=VERSION"],
    );
    assert_refused(&sandbox, &restore, &["there is no backup in", "-e snapshot=FILE"]);
    let with = |e| [&restore[..], &["-e", e]].concat();
    assert_refused(
        &sandbox,
        &with("snapshto=x"),
        &["no parameter `snapshto`", "did you mean `snapshot`"],
    );
    let deploy = ["exec", "deploy", "-i", "local.inv", "-e", "cert_days=soon"];
    assert_refused(&sandbox, &deploy, &["cert_days", "soon"]);
}

#[test]
fn reports_where_an_inventory_is_invalid() {
    let sandbox = Sandbox::new();
    assert_refused(&sandbox, &["exec", "deploy", "-i", "absent.inv"], &["absent.inv"]);
    sandbox.write("cycle.inv", b"[a:children]\nb\n[b:children]\na\n");
    assert_refused(&sandbox, &["exec", "deploy", "-i", "cycle.inv"], &["cycle.inv"]);
    sandbox.write("other.inv", b"[web]\nh1\n");
    assert_refused(&sandbox, &["exec", "deploy", "-i", "other.inv"], &["etcd"]);
    sandbox.write("port.inv", INVENTORY.replace("9179", "many").as_bytes());
    assert_refused(
        &sandbox,
        &["exec", "deploy", "-i", "port.inv"],
        &["port.inv:2", "etcd_client_port", "many"],
    );
    sandbox.write("root.inv", INVENTORY.replace("one/data", "/").as_bytes());
    assert_refused(
        &sandbox,
        &["exec", "deploy", "-i", "root.inv"],
        &["root.inv:2", "etcd_data_dir"],
    );
}

#[test]
fn never_runs_code_from_inventory_values() {
    for value in
        ["$(touch owned)", "'; touch owned; '", "`touch owned`", "{{ 7*7 }}", "a\u{1b}]0;x\u{7}b"]
    {
        for variable in [
            "etcd_data_dir",
            "etcd_config",
            "etcd_name",
            "etcd_cluster",
            "etcd_user",
            "etcd_unit",
            "ansible_host",
        ] {
            let sandbox = Sandbox::new();
            let quoted = serde_json::to_string(value).unwrap();
            sandbox.write("bad.yml", format!("etcd:\n  hosts:\n    h1:\n      ansible_connection: local\n      {variable}: {quoted}\n").as_bytes());
            let output = sandbox.runbook(&["plan", "deploy", "-i", "bad.yml"]);
            assert!(!sandbox.path().join("owned").exists(), "{variable}={value} ran");
            assert!(
                !output.stdout.contains('\u{1b}') && !output.stderr.contains('\u{1b}'),
                "{variable}={value} reached the terminal"
            );
            assert!([0, 3, 4, 10].contains(&output.code), "{}: {}", output.code, output.stderr);
        }
    }
}

#[test]
fn refuses_a_bad_snapshot_before_contacting_hosts() {
    let sandbox = Sandbox::new();
    let whole = sandbox.write_snapshot("good.db");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let cases: [(&str, &[u8], &str); 6] = [
        ("empty", b"", "empty"),
        ("truncated", &whole[..whole.len() - 4096], "snapshot"),
        ("flipped", &flipped, "SHA-256"),
        ("appended", &[&whole[..], b"more"].concat(), "snapshot"),
        ("hashless", &whole[..whole.len() - 32], "SHA-256"),
        ("garbage", &[7; 40_000], "snapshot"),
    ];
    for (name, bytes, message) in cases {
        sandbox.write("bad.db", bytes);
        let output = sandbox.runbook(&["snapshot", "verify", "bad.db"]);
        assert_eq!(output.code, 10, "{name}: {}", output.stderr);
        assert_refused(
            &sandbox,
            &["exec", "restore", "-i", "local.inv", "-e", "snapshot=bad.db"],
            &["isn't a valid snapshot", message, "no host was contacted"],
        );
    }
    assert_refused(
        &sandbox,
        &["exec", "restore", "-i", "local.inv", "-e", "snapshot=absent.db"],
        &["absent.db"],
    );
    let other = format!("sha256={}", "0".repeat(64));
    assert_refused(
        &sandbox,
        &["exec", "restore", "-i", "local.inv", "-e", "snapshot=good.db", "-e", &other],
        &["SHA-256"],
    );
}

#[test]
fn usage_errors_exit_with_64() {
    let sandbox = Sandbox::new();
    for words in [
        &["frobnicate"][..],
        &["exec"],
        &["exec", "deploy", "-e"],
        &["exec", "deploy", "-i", "local.inv", "-e", "novalue"],
    ] {
        assert_eq!(sandbox.runbook(words).code, 64, "{words:?}");
    }
    sandbox.runbook(&["exec", "deploy"]).assert_stderr(64, &["no inventory given", "-i prod.inv"]);
    sandbox
        .runbook(&["exec", "deploy", "-i", "local.inv", "--override", "x"])
        .assert_stderr(64, &["--reason"]);
}

#[test]
fn reports_several_mistakes_at_once() {
    let sandbox = Sandbox::new();
    sandbox.write(
        "bad.etcdrb",
        b"runbook bad {\n  about \"x\"\n  edition 1\n  target members = group(etcd) expect 3\n  step \"a\" on membrs parallel {\n    servce etcd stopped\n  }\n  requre reachable(members)\n}\n",
    );
    let output = sandbox.runbook(&["check", "bad.etcdrb"]);
    output.assert_stderr(10, &["requre"]);
    sandbox.write(
        "bad.etcdrb",
        b"runbook bad {\n  about \"x\"\n  edition 1\n  target members = group(etcd) expect 3\n  step \"a\" on membrs parallel {\n    servce etcd stopped\n  }\n}\n",
    );
    let output = sandbox.runbook(&["check", "bad.etcdrb"]);
    output.assert_stderr(
        10,
        &[
            "membrs",
            "did you mean `members`",
            "servce",
            "did you mean `service`",
            "bad.etcdrb:5",
            "bad.etcdrb:6",
        ],
    );
}

#[test]
fn suggests_what_to_type_after_common_mistakes() {
    let sandbox = Sandbox::new();
    sandbox
        .runbook(&["deploy.etcdrb", "-i", "local.inv"])
        .assert_stderr(64, &["`deploy.etcdrb` is a runbook", "runbook exec deploy.etcdrb"]);
    sandbox
        .runbook(&["exce", "deploy", "-i", "local.inv"])
        .assert_stderr(64, &["a similar subcommand exists: 'exec'"]);
    let deploy = |inventory| sandbox.runbook(&["exec", "deploy", "-i", inventory]);
    for path in ["inventoris/local.inv", "prod.yml"] {
        let messages = [path, "relative paths start at the current directory"];
        deploy(path).assert_stderr(10, &messages);
    }
    deploy("etcd7")
        .assert_stderr(10, &["to pass a list of hosts, end it with a comma: `-i etcd7,`"]);
    deploy("lokal.inv").assert_stderr(10, &["did you mean `local.inv`"]);
    sandbox
        .runbook(&["resume", "lst"])
        .assert_stderr(10, &["there is no run `lst` here", "no runs are stored here"]);
    sandbox
        .runbook(&["show", "last"])
        .assert_stderr(10, &["no runs are stored here", "RUNBOOK_STATE_DIR"]);
    sandbox.runbook(&["resume", "../x"]).assert_stderr(10, &["`../x` is not a run id"]);
}

#[test]
fn problems_of_this_machine_are_not_blamed_on_hosts() {
    let sandbox = Sandbox::new();
    let status = ["status", "-i", "127.0.0.1,"];
    sandbox
        .runbook_with(&[("PATH", "/nowhere")], &status)
        .assert_stderr(10, &["no `ssh`", "apt install openssh-client"]);
    sandbox
        .runbook_with(&[("XDG_RUNTIME_DIR", "/dev/null")], &status)
        .assert_stderr(10, &["/dev/null/runbook", "set XDG_RUNTIME_DIR"]);
}

#[test]
fn schedules_take_no_secrets() {
    let runbook =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/authoring/rotate-credentials.etcdrb");
    let schedule = ["schedule", "--on-calendar", "daily", "-C"];
    let exec = ["exec", runbook, "-e", "password=canary"];
    let output = Sandbox::new().runbook(&[schedule, exec].concat());
    output.assert_stderr(64, &["`password` is a secret", "-e @FILE"]);
    assert!(!(output.stdout + &output.stderr).contains("canary"));

    let exec = ["exec", "backup", "-e", "to=https://ann:canary@host"];
    let output = Sandbox::new().runbook(&[schedule, exec].concat());
    output.assert_stderr(64, &["`to` is a secret"]);
    assert!(!(output.stdout + &output.stderr).contains("canary"));
}

#[test]
fn names_the_setting_of_a_bucket_that_is_invalid() {
    let sandbox = Sandbox::new();
    // Nothing listens there.
    let valid = [
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:9"),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", "hunter2"),
        ("AZURE_STORAGE_ENDPOINT", "http://127.0.0.1:9"),
        ("AZURE_STORAGE_ACCOUNT", "account"),
        ("AZURE_STORAGE_KEY", "aHVudGVyMg=="),
    ];
    let list = |store: &str, change: (&str, &str)| {
        let inventory = format!("{INVENTORY}backup_store={store}\n");
        sandbox.write("bucket.inv", inventory.as_bytes());
        let environment = [&valid[..], &[change]].concat();
        sandbox.runbook_with(&environment, &["backups", "-i", "bucket.inv"])
    };
    for (scheme, variable, value) in [
        ("s3", "AWS_ENDPOINT_URL", "127.0.0.1:9"),
        ("s3", "AWS_ENDPOINT_URL", "localhost:9"),
        ("s3", "AWS_ENDPOINT_URL", ""),
        ("s3", "AWS_ENDPOINT_URL", "http://127.0.0.1:9\r"),
        ("s3", "AWS_ENDPOINT_URL", "http://127.0.0.1:99999"),
        ("s3", "AWS_ENDPOINT_URL_S3", "\"http://127.0.0.1:9\""),
        ("s3", "AWS_REGION", "EU (Frankfurt)"),
        ("s3", "AWS_DEFAULT_REGION", "eu-west-1\n"),
        ("s3", "AWS_ACCESS_KEY_ID", "key\n"),
        ("s3", "AWS_SECRET_ACCESS_KEY", "hunter2\n"),
        ("s3", "AWS_SESSION_TOKEN", "hunter2\r"),
        ("az", "AZURE_STORAGE_ENDPOINT", "localhost:9"),
        ("az", "AZURE_STORAGE_ACCOUNT", "account\n"),
        ("az", "AZURE_STORAGE_TOKEN", "hunter2\n"),
        ("gs", "GOOGLE_BASE_URL", "127.0.0.1:9"),
    ] {
        let refused = list(&format!("{scheme}://lab/etcd"), (variable, value));
        refused.assert_stderr(10, &[variable, "is invalid"]);
        assert!(!refused.stderr.contains("hunter2"), "{}", refused.stderr);
    }
    list("s3://my lab/etcd", valid[0]).assert_stderr(10, &["isn't the URL of a bucket"]);
}
