//! `restore-keys.etcdrb`, and restores of an earlier revision, on a real member. `tests/lab/scenarios/keys`
//! has the large cases, with clients and killed runs.

use serde_json::Value;

use crate::keys::{etcdctl, plain_member, put, run, stdout};
use crate::local_cluster::LocalCluster;

const RESTORE: &str = "exec restore-keys -i 1.inv --yes";

/// Each key with its value, as `key=value`.
fn keys(cluster: &LocalCluster) -> Vec<String> {
    let text = etcdctl(cluster, &["get", "--prefix", "/"], b"");
    let lines: Vec<_> = text.lines().collect();
    lines.chunks(2).map(|pair| pair.join("=")).collect()
}

/// Takes a backup, then deletes and changes keys. Returns the revision before that.
fn damage(cluster: &LocalCluster) -> i64 {
    for key in ["/app/changed", "/app/gone", "/app/same", "/app0"] {
        put(cluster, key, "old-value");
    }
    let lease = etcdctl(cluster, &["lease", "grant", "600"], b"");
    etcdctl(cluster, &["put", "/app/lock", "x", "--lease", lease.split(' ').nth(1).unwrap()], b"");
    stdout(&cluster.sandbox, "exec backup -i 1.inv --yes -q -e to=good.db");
    let first = put(cluster, "/app/changed", "new");
    put(cluster, "/app/extra", "new");
    for key in ["/app/gone", "/app/lock", "/app0"] {
        etcdctl(cluster, &["del", key], b"");
    }
    first - 1
}

#[runbook_test::needs(server)]
#[test]
fn writes_only_what_it_was_asked_to() {
    // Less than one transaction needs.
    let cluster = plain_member("etcd_extra={\"ETCD_MAX_TXN_OPS\":\"1\"}\n");
    let sandbox = &cluster.sandbox;
    let before = damage(&cluster);
    let plan = stdout(sandbox, "plan restore-keys -i 1.inv -e prefix=/app/ -e snapshot=good.db");
    let listed = [
        "+ /app/gone\n",
        "= /app/changed  (changed since",
        "= /app/extra  (new since",
        "= /app/lock  (with a lease",
    ];
    assert!(listed.iter().all(|line| plan.contains(line)) && !plan.contains("/app/same"), "{plan}");

    stdout(sandbox, &format!("{RESTORE} -e prefix=/app/ -e snapshot=good.db"));
    let expected =
        ["/app/changed=new", "/app/extra=new", "/app/gone=old-value", "/app/same=old-value"];
    assert_eq!(keys(&cluster), expected);

    let exactly = format!(
        "-e prefix=/app/ -e snapshot=live -e revision={before} -e changed=overwrite -e extra=delete"
    );
    stdout(sandbox, &format!("plan restore-keys -i 1.inv {exactly} -o keys.plan"));
    stdout(sandbox, "exec keys.plan --yes");
    assert_eq!(
        keys(&cluster),
        ["/app/changed=old-value", "/app/gone=old-value", "/app/same=old-value"]
    );
    let stored = sandbox.tree_where(|path| path.ends_with(".plan") || path.ends_with(".jsonl"));
    assert!(
        stored.len() > 2
            && !stored.iter().any(|(_, text)| String::from_utf8_lossy(text).contains("old-value"))
    );
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "ends_as_planned_or_as_before_and_keeps_every_write_of_a_client, an_undo_needs_no_source_survives_prune_and_spares_keys_that_were_created_again"
    )
)]
#[test]
fn a_rollback_keeps_what_clients_wrote_after_the_run() {
    let cluster = plain_member("");
    let sandbox = &cluster.sandbox;
    damage(&cluster);
    let before = keys(&cluster);
    let client =
        format!("etcdctl --endpoints=127.0.0.1:{} put /app/gone client; false", cluster.ports[0].0);
    let step = format!(
        "step \"Fail\" on members {{ shell \"{client}\" changes nothing }}\n  on failure {{"
    );
    let text = stdout(sandbox, "view restore-keys").replace("on failure {", &step);
    sandbox.write("own.etcdrb", text.as_bytes());
    let output = run(
        sandbox,
        "exec own.etcdrb -i 1.inv --yes -e prefix=/app/ -e snapshot=good.db -e changed=overwrite -e extra=delete",
    );
    output.assert_stderr(5, &["so the undo left them alone: `/app/gone`"]);
    let mut expected = [before, vec!["/app/gone=client".to_owned()]].concat();
    expected.sort();
    assert_eq!(keys(&cluster), expected);
}

#[runbook_test::needs(server)]
#[test]
fn a_compaction_after_the_plan_fails_the_run_and_changes_nothing() {
    let cluster = plain_member("");
    let sandbox = &cluster.sandbox;
    let before = damage(&cluster);
    let state = keys(&cluster);
    let port = cluster.ports[0].0;
    let compact = format!("etcdctl --endpoints=127.0.0.1:{port} compact --physical {}", before + 1);
    let steps = format!(
        "step \"Compact\" on members {{ shell \"sh {}/compact\" changes nothing }}\n  step \"Save",
        sandbox.path().display()
    );
    sandbox.write("compact", compact.as_bytes());
    let text = stdout(sandbox, "view restore-keys").replace("step \"Save", &steps);
    sandbox.write("own.etcdrb", text.as_bytes());
    let line = format!(
        "exec own.etcdrb -i 1.inv --yes -e prefix=/app/ -e snapshot=live -e revision={before}"
    );
    run(sandbox, &line).assert_stderr(5, &[&format!("revision {before} was compacted")]);
    assert_eq!(keys(&cluster), state);
}

#[runbook_test::needs(server)]
#[test]
fn refuses_what_it_cannot_restore() {
    let cluster = plain_member("etcd_quota_bytes=3MiB\n");
    let sandbox = &cluster.sandbox;
    put(
        &cluster,
        "/k8s/example.com/widgets/a",
        r#"{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"uid":"1"}}"#,
    );
    put(&cluster, "/kms/secrets/a/b", "k8s:enc:kms:v2:vault:sealed");
    put(&cluster, "/large/a", "x".repeat(1_200_000));
    let before = damage(&cluster);
    etcdctl(&cluster, &["del", "/large/a"], b"");
    etcdctl(&cluster, &["compact", &before.to_string()], b"");
    let state = keys(&cluster);
    let oldest = format!("its oldest one is {before}");
    for (more, message) in [
        ("prefix=/k8s/ -e snapshot=good.db", "runbook keys export --namespace"),
        ("prefix=/kms/ -e snapshot=good.db", "holds an object of Kubernetes"),
        ("prefix=/none/ -e snapshot=good.db", "has no key under `/none/`"),
        ("prefix= -e snapshot=good.db", "the prefix is empty"),
        ("prefix=/large/ -e snapshot=good.db", "of its quota of 3.0 MiB"),
        ("prefix=/app/ -e snapshot=good.db -e revision=999", "there is no revision 999"),
        ("prefix=/app/ -e snapshot=live", "`live` needs the revision"),
        ("prefix=/app/ -e snapshot=live -e revision=2", &oldest),
    ] {
        run(sandbox, &format!("{RESTORE} -e {more}")).assert_stderr(10, &[message]);
    }
    assert_eq!(keys(&cluster), state);
    let kms = run(sandbox, "keys get /kms/secrets/a/b --from good.db");
    kms.assert_stderr(10, &["the kms provider `vault`", "only an API server can read it"]);
}

#[runbook_test::needs(server)]
#[test]
fn restores_the_cluster_to_a_revision_of_a_backup() {
    // An inventory's variable of this name is about something else.
    let cluster = plain_member("revision=2\n");
    let sandbox = &cluster.sandbox;
    let before = damage(&cluster);
    stdout(sandbox, "exec backup -i 1.inv --yes -q");
    let restore = "restore -i 1.inv -e leases=keep --override restore-over-live --reason test";
    assert!(!stdout(sandbox, &format!("plan {restore}")).contains("/revision="));
    run(sandbox, &format!("plan {restore} -e revision=999"))
        .assert_stderr(10, &["has revision 999; the nearest one before it"]);

    let backups: Value =
        serde_json::from_str(&stdout(sandbox, "backups -i 1.inv --format json")).unwrap();
    let sha256 = backups["backups"][0]["manifest"]["sha256"].as_str().unwrap();
    stdout(
        sandbox,
        &format!("plan {restore} -e revision={before} -e sha256={sha256} -o back.plan"),
    );
    stdout(sandbox, "exec back.plan --yes");
    let expected = [
        "/app/changed=old-value",
        "/app/gone=old-value",
        "/app/lock=x",
        "/app/same=old-value",
        "/app0=old-value",
    ];
    assert_eq!(keys(&cluster), expected);
}

fn check_default_source(runbooks: &[&str]) {
    let cluster = plain_member("backup_keep=daily 14d\n");
    let sandbox = &cluster.sandbox;
    let text = stdout(sandbox, "view restore-keys").replace("runbook restore-keys", "runbook own");
    sandbox.write("own.etcdrb", text.as_bytes());
    put(&cluster, "/app/a", "good");
    stdout(sandbox, "exec backup -i 1.inv --yes -q");
    for runbook in runbooks {
        etcdctl(&cluster, &["del", "/app/a"], b"");
        put(&cluster, "/app/junk", "x");
        stdout(sandbox, &format!("exec {runbook} -i 1.inv --yes -e prefix=/app/"));
        stdout(sandbox, "backups prune -i 1.inv");
        stdout(sandbox, &format!("{RESTORE} -e prefix=/app/ -e extra=delete"));
        assert_eq!(keys(&cluster), ["/app/a=good"], "{runbook}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_users_safety_backup_is_not_the_source() {
    check_default_source(&["own.etcdrb"]);
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_users_safety_backup_is_not_the_source"))]
#[test]
fn a_safety_backup_is_never_the_default_source() {
    check_default_source(&["restore-keys", "own.etcdrb"]);
}

const EXACTLY: &str = "-e prefix=/app/ -e snapshot=good.db -e changed=overwrite -e extra=delete";

#[runbook_test::needs(server)]
#[test]
fn an_undo_needs_no_source_survives_prune_and_spares_keys_that_were_created_again() {
    let cluster = plain_member("backup_keep=daily 1d\n");
    let sandbox = &cluster.sandbox;
    damage(&cluster);
    let mut expected = keys(&cluster);
    stdout(sandbox, &format!("{RESTORE} {EXACTLY}"));
    let id = key_run(&cluster);
    etcdctl(&cluster, &["del", "/app/gone"], b"");
    put(&cluster, "/app/gone", "old-value");
    std::fs::remove_file(sandbox.path().join("good.db")).unwrap();
    // Backups of the same second are kept together.
    std::thread::sleep(std::time::Duration::from_secs(1));
    stdout(sandbox, "exec backup -i 1.inv --yes -q");
    stdout(sandbox, "backups prune -i 1.inv");
    let output = run(sandbox, &format!("rollback {id} -i 1.inv --yes"));
    expected.insert(2, "/app/gone=old-value".to_owned());
    assert_eq!(keys(&cluster), expected, "{}", output.stderr);
}

/// The ID of the only run that restored keys.
fn key_run(cluster: &LocalCluster) -> String {
    let runs = stdout(&cluster.sandbox, "runs");
    let id = runs.split_whitespace().find(|word| word.contains("Z-restore-keys-"));
    id.unwrap().to_owned()
}

#[runbook_test::needs(server)]
#[test]
fn an_undo_is_refused_until_it_fits_into_the_quota() {
    let cluster = plain_member("etcd_quota_bytes=16MiB\n");
    let sandbox = &cluster.sandbox;
    damage(&cluster);
    for n in 0..9 {
        put(&cluster, format!("/app/large{n}"), "x".repeat(900_000));
    }
    let plan = stdout(sandbox, &format!("plan restore-keys -i 1.inv {EXACTLY}"));
    assert!(plan.contains("an undo is refused"), "{plan}");
    stdout(sandbox, &format!("{RESTORE} {EXACTLY}"));
    let restored = keys(&cluster);
    let rollback = "rollback last -i 1.inv --yes";
    run(sandbox, rollback).assert_stderr(3, &["of its quota of 16", "set-quota"]);
    assert_eq!(keys(&cluster), restored);

    // Only the values that the undo would write count.
    for n in 1..9 {
        put(&cluster, format!("/app/large{n}"), "client");
    }
    let output = run(sandbox, rollback);
    let large = etcdctl(&cluster, &["get", "/app/large0"], b"");
    assert!(large.len() > 900_000, "{}", output.stderr);
    assert_eq!(etcdctl(&cluster, &["alarm", "list"], b""), "");
}

#[runbook_test::needs(server)]
#[test]
fn saved_plans_and_resumed_runs_lose_only_what_the_plan_showed() {
    let cluster = plain_member("");
    let sandbox = &cluster.sandbox;
    damage(&cluster);
    stdout(sandbox, &format!("plan restore-keys -i 1.inv {EXACTLY} -o keys.plan"));
    put(&cluster, "/app/changed", "after the review");
    let before = keys(&cluster);
    assert_eq!(run(sandbox, "exec keys.plan --yes").code, 8);
    assert_eq!(keys(&cluster), before);

    let steps = format!(
        "step \"Wait\" on members {{ shell \"test -e {}/go\" changes nothing }}\n  step \"Restore",
        sandbox.path().display()
    );
    let text = stdout(sandbox, "view restore-keys").replace("step \"Restore", &steps);
    sandbox.write("own.etcdrb", text.replace("{ rollback }", "{ pause }").as_bytes());
    run(sandbox, &format!("exec own.etcdrb -i 1.inv --yes {EXACTLY}")).assert_stderr(2, &[]);
    for key in ["/app/changed", "/app/extra", "/app/newer", "/app/same"] {
        put(&cluster, key, "later");
    }
    let mut expected = keys(&cluster);
    sandbox.write("go", b"");
    stdout(sandbox, "resume last -i 1.inv --yes");
    expected.insert(2, "/app/gone=old-value".to_owned());
    assert_eq!(keys(&cluster), expected);
}
