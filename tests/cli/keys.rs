//! `runbook keys`, on snapshots of a real member.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;
use crate::support::{CommandOutput, Sandbox};

/// Deploys one member without TLS.
pub fn plain_member(variables: &str) -> LocalCluster {
    let cluster = LocalCluster::prepare(1, &format!("etcd_scheme=http\n{variables}"));
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "--yes", "-q"]);
    cluster
}

/// Runs etcdctl on that member, with this standard input.
pub fn etcdctl<W: AsRef<OsStr>>(cluster: &LocalCluster, words: &[W], input: &[u8]) -> String {
    let mut command = pinned_etcd::etcdctl();
    command.arg(format!("--endpoints=127.0.0.1:{}", cluster.ports[0].0));
    let piped = command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = piped.spawn().unwrap();
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), input).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Returns the revision.
pub fn put(cluster: &LocalCluster, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> i64 {
    let words = [b"put", &b"-wjson"[..], key.as_ref()].map(OsStr::from_bytes);
    let answer: Value = serde_json::from_str(&etcdctl(cluster, &words, value.as_ref())).unwrap();
    answer["header"]["revision"].as_i64().unwrap()
}

/// Runs `runbook` with the words of a line.
pub fn run(sandbox: &Sandbox, line: &str) -> CommandOutput {
    sandbox.runbook(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
pub fn stdout(sandbox: &Sandbox, line: &str) -> String {
    let output = run(sandbox, line);
    assert_eq!(output.code, 0, "{line}: {}{}", output.stdout, output.stderr);
    output.stdout
}

#[track_caller]
fn json_of(sandbox: &Sandbox, line: &str) -> Value {
    serde_json::from_str(&stdout(sandbox, &format!("{line} --format json"))).unwrap()
}

/// One field of each item.
fn column(items: &Value, name: &str) -> Value {
    items.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

#[runbook_test::needs(server)]
#[test]
fn shows_what_a_backup_has_and_what_happened_since() {
    let cluster = plain_member("");
    let sandbox = &cluster.sandbox;
    put(&cluster, "/app/a", "one");
    let second = put(&cluster, "/app/a", "two");
    put(&cluster, "/app/b", "kept");
    put(&cluster, "/app/c", "old");
    put(&cluster, "/other", "x".repeat(5_000));
    stdout(sandbox, "exec backup -i 1.inv --yes -q");
    etcdctl(&cluster, &["del", "/app/a"], b"");
    put(&cluster, "/app/b", "kept");
    put(&cluster, "/app/c", "new");
    let last = put(&cluster, "/app/d", "added");

    let listed = json_of(sandbox, "keys list /app/ -i 1.inv");
    assert_eq!(column(&listed, "key"), json!(["/app/a", "/app/b", "/app/c"]));
    assert_eq!((&listed[0]["mod_revision"], &listed[0]["version"]), (&json!(second), &json!(2)));
    assert_eq!(stdout(sandbox, "keys get /app/a -i 1.inv"), "two\n");
    let earlier = format!("keys get /app/a -i 1.inv --format raw --revision {}", second - 1);
    assert_eq!(stdout(sandbox, &earlier), "one");

    let log = json_of(sandbox, "keys log /app/a --from live -i 1.inv");
    assert_eq!(column(&log, "event"), json!(["created", "changed", "deleted"]));
    let deleted = json_of(sandbox, "keys list /app/ --deleted --from live -i 1.inv");
    assert_eq!(column(&deleted, "deleted_revision"), json!([last - 3]));
    let advice = format!("it was deleted at revision {}: add `--revision {}`", last - 3, last - 4);
    run(sandbox, "keys get /app/a --from live -i 1.inv").assert_stderr(10, &[&advice]);

    assert_eq!(stdout(sandbox, "keys diff -i 1.inv"), "- /app/a\n~ /app/c\n+ /app/d\n");
    assert!(stdout(sandbox, "keys diff /app/c --values -i 1.inv").contains("    -old\n    +new\n"));

    let top = json_of(sandbox, "keys top / -i 1.inv --lines 2");
    assert_eq!(column(&top["groups"], "name"), json!(["/other", "/app/"]));
    let app =
        json!({"name": "/app/", "keys": 3, "live_bytes": 28, "history_bytes": 9, "writes": 4});
    assert_eq!(top["groups"][1], app);

    etcdctl(&cluster, &["compact", "--physical", &last.to_string()], b"");
    let oldest = format!("revision 2 was compacted: the oldest one in the snapshot is {last}");
    run(sandbox, "keys list --from live --revision 2 -i 1.inv").assert_stderr(10, &[&oldest]);
    run(sandbox, "keys list /none/ -i 1.inv").assert_stderr(0, &["has no key under `/none/`"]);

    stdout(sandbox, &format!("backups get latest -i 1.inv -o cut.db --revision {}", second - 1));
    stdout(sandbox, "snapshot verify cut.db");
    assert_eq!(
        column(&json_of(sandbox, "keys list /app/ --from cut.db"), "key"),
        json!(["/app/a"])
    );
    let future = run(sandbox, "backups get latest -i 1.inv -o no.db --revision 999");
    future.assert_stderr(10, &["has revision 999; the nearest one before it is"]);
    assert!(!sandbox.tree().keys().any(|path| path.ends_with("no.db") || path.ends_with(".part")));
}

#[runbook_test::needs(server)]
#[test]
fn keys_and_values_never_reach_the_terminal_as_they_are() {
    let cluster = plain_member("");
    let sandbox = &cluster.sandbox;
    put(&cluster, b"/k\xff\x1b[2J\n", b"\x00\xfe\x1b[2J");
    put(&cluster, "/text", "a\u{1b}]0;title\u{7}\u{9b}\u{202e}b");
    etcdctl(&cluster, &["snapshot", "save", sandbox.path().join("s.db").to_str().unwrap()], b"");
    let name = r"/k\xff\x1b[2J\x0a";
    assert_eq!(json_of(sandbox, "keys list /k --from s.db")[0]["key"], name);
    assert_eq!(
        json_of(sandbox, &format!("keys get {name} --from s.db"))["value_base64"],
        "AP4bWzJK"
    );
    let text = json_of(sandbox, "keys get /text --from s.db");
    assert_eq!(text["value"], "a\u{1b}]0;title\u{7}\u{9b}\u{202e}b");
    let get = format!("get {name}");
    let diff = "diff --revision 1 --to s.db --values";
    for command in ["list", &get, "get /text", "log / --prefix", "top --by key", diff] {
        for format in ["", " --format json"] {
            let output = stdout(sandbox, &format!("keys {command} --from s.db{format}"));
            let is_safe = |c: char| c == '\n' || (' '..='~').contains(&c);
            assert!(output.len() > 5 && output.chars().all(is_safe), "{command}: {output:?}");
        }
    }
    let raw = ["keys", "get", "/text", "--from", "s.db", "--format", "raw"];
    let (code, output) = sandbox.on_terminal(&[], &raw).wait();
    assert!(code == 64 && output.contains("redirect the output"), "{output}");
}

#[test]
fn a_corrupt_file_is_read_but_is_no_success() {
    let sandbox = Sandbox::new();
    let mut bytes = sandbox.write_snapshot("good.db");
    let good = run(&sandbox, "keys list --from good.db");
    assert_eq!((good.code, good.stderr.as_str()), (0, ""));
    *bytes.last_mut().unwrap() ^= 1;
    sandbox.write("bad.db", &bytes);
    sandbox.write("copy.db", &bytes[..bytes.len() - 32]);
    for (file, code, warning) in
        [("bad.db", 10, "is corrupt"), ("copy.db", 0, "has no trailing SHA-256")]
    {
        let output = run(&sandbox, &format!("keys list --from {file}"));
        output.assert_stderr(code, &[warning]);
        assert!(output.stdout == good.stdout && good.stdout.lines().count() > 1);
    }
    for line in [
        "keys top --from bad.db",
        "keys log --prefix / --from bad.db",
        "keys diff --from good.db --to bad.db",
        "keys diff --from bad.db --to good.db",
    ] {
        run(&sandbox, line).assert_stderr(10, &["`bad.db` is corrupt"]);
    }
}

#[test]
fn a_salvage_only_succeeds_if_it_is_complete() {
    let sandbox = Sandbox::new();
    let mut bytes = sandbox.write_snapshot("good.db");
    *bytes.last_mut().unwrap() ^= 1;
    sandbox.write("bad.db", &bytes);
    for (name, code, verdict) in [("good", 0, ": complete"), ("bad", 10, "NOT proven complete")] {
        let output = run(&sandbox, &format!("snapshot salvage {name}.db -o {name}.new"));
        output.assert_stderr(code, &[]);
        assert!(output.stdout.contains(verdict), "{}", output.stdout);
        run(&sandbox, &format!("snapshot verify {name}.new")).assert_stderr(0, &[]);
    }
}

#[test]
fn files_and_arguments_that_are_wrong_are_named() {
    let sandbox = Sandbox::new();
    sandbox.write_snapshot("good.db");
    sandbox.write(
        "bad.yaml",
        b"resources:\n- providers:\n  - aescbc: {keys: [{name: k, secret: c2hvcnQ=}]}\n",
    );
    fs::create_dir(sandbox.path().join("taken")).unwrap();
    for (line, code, message) in [
        ("list --from missing.db", 10, "cannot open `missing.db`"),
        ("list --from local.inv", 10, "it is text"),
        ("list --from new", 64, "`new` isn't a backup"),
        ("list -i local.inv", 10, "there is no backup"),
        ("list --from good.db --revision 0", 10, "there is no revision 0"),
        (r"get a\b --from good.db", 64, "a backslash in a key"),
        ("get nothing --from good.db", 10, "has no key `nothing`"),
        (
            "list --from good.db --encryption-config bad.yaml",
            10,
            "the aescbc key `k` isn't base64 of",
        ),
        ("export -n shop --from good.db -o taken", 10, "`taken` already exists"),
        ("export -n shop --from good.db -o shop", 10, "no trace of it"),
    ] {
        let output = run(&sandbox, &format!("keys {line}"));
        output.assert_stderr(code, &[message]);
        assert!(!output.stderr.contains("c2hvcnQ"));
    }
}
