//! Buckets as careful teams set them up, and after years of use.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use super::fake_s3::{self, FakeS3};
use super::strict_proxy::{Request, Rule, StrictProxy};
use super::{BACKUP, cluster};
use crate::local_cluster::LocalCluster;
use crate::s3::{S3Server, SECRET_KEY};

const RESTORE: [&str; 9] = [
    "exec",
    "restore.etcdrb",
    "-i",
    "1.inv",
    "--yes",
    "--override",
    "restore-over-live",
    "--reason",
    "test",
];
const METRICS: [&str; 5] = ["status", "-i", "1.inv", "--format", "prometheus"];

/// A cluster that reaches its bucket through the proxy.
fn behind_proxy(server: &S3Server) -> (LocalCluster, StrictProxy) {
    let cluster = cluster(server);
    let proxy = StrictProxy::before(server);
    let own = format!("http://127.0.0.1:{}", server.port);
    edit(&cluster, ".aws/config", |text| text.replace(&own, &proxy.url));
    (cluster, proxy)
}

fn edit(cluster: &LocalCluster, file: &str, change: impl FnOnce(String) -> String) {
    let text = fs::read_to_string(cluster.sandbox.path().join(file)).unwrap();
    cluster.sandbox.write(file, change(text).as_bytes());
}

fn listed(cluster: &LocalCluster) -> Value {
    let listed = cluster.succeeds(&["backups", "-i", "1.inv", "--format", "json"]);
    serde_json::from_str(&listed.stdout).unwrap()
}

fn newest(cluster: &LocalCluster) -> String {
    listed(cluster)["backups"][0]["id"].as_str().unwrap().to_owned()
}

fn back_up(cluster: &LocalCluster, value: &str) {
    cluster.etcdctl(&["put", "key", value]);
    cluster.succeeds(&BACKUP);
}

fn assert_restores(cluster: &LocalCluster, value: &str) {
    cluster.etcdctl(&["put", "key", "lost"]);
    cluster.succeeds(&RESTORE);
    assert_eq!(cluster.etcdctl(&["get", "key", "--print-value-only"]).trim(), value);
}

#[runbook_test::needs(server)]
#[test]
fn uses_a_bucket_and_notices_refusals() {
    let server = FakeS3::start();
    let cluster = LocalCluster::prepare(1, "backup_store=s3://lab/etcd/prod\n");
    server.write_config(&cluster.sandbox.path().join(".aws/config"));
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "--yes"]);

    server.enforce(&[fake_s3::Rule::Denies("PUT", "")]);
    cluster.assert_refuses(10, &["exec", "retire", "-i", "1.inv", "--yes"], &["AccessDenied"]);

    server.enforce(&[fake_s3::Rule::Denies("DELETE", "")]);
    back_up(&cluster, "saved");
    assert_restores(&cluster, "saved");

    server.enforce(&[fake_s3::Rule::Denies("GET", "")]);
    let status = cluster.succeeds(&["status", "-i", "1.inv"]).stdout;
    assert!(status.contains("the backups can't be read: "), "{status}");
    assert!(!status.contains(fake_s3::SECRET_KEY), "{status}");
}

#[runbook_test::needs(server, full_run(same_rule_as = "uses_a_bucket_and_notices_refusals"))]
#[test]
fn retire_stops_nothing_for_a_user_who_cannot_write() {
    let server = S3Server::start(&["lab"]);
    server.add_user("reader", &["s3:GetObject", "s3:ListBucket"]);
    let cluster = cluster(&server);
    edit(&cluster, ".aws/config", |text| text.replace("labkey", "reader"));
    let retire = ["exec", "retire", "-i", "1.inv", "--yes"];
    cluster.assert_refuses(10, &retire, &["AccessDenied"]);
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "uses_a_bucket_and_notices_refusals, a_bucket_overwrites_no_backup")
)]
#[test]
fn a_user_who_cannot_delete_restores_200_mb_from_a_locked_bucket() {
    let server = S3Server::with_object_lock();
    server.add_user("writer", &["s3:PutObject", "s3:GetObject", "s3:ListBucket"]);
    let cluster = cluster(&server);
    edit(&cluster, ".aws/config", |text| text.replace("labkey", "writer"));
    cluster.put_random_megabytes(200);
    back_up(&cluster, "saved");
    let object = format!("lab/etcd/prod/{}/snapshot.db.zst", newest(&cluster));
    assert!(server.bucket(&object).metadata().unwrap().len() > 200_000_000);
    let manifest = object.replace("snapshot.db.zst", "manifest.json");
    let answer = server.call("GET", &manifest, "", &[]).unwrap();
    let header = answer.lines().find(|line| line.to_lowercase().starts_with("x-amz-version-id: "));
    assert!(header.is_some(), "{answer}");
    let version = header.unwrap().split(' ').nth(1);
    let removed =
        server.call("DELETE", &format!("{manifest}?versionId={}", version.unwrap()), "", &[]);
    assert!(removed.unwrap_err().contains("protected"));
    back_up(&cluster, "newer");
    assert_restores(&cluster, "newer");

    edit(&cluster, "1.inv", |text| text + "backup_keep=monthly 1m\n");
    let pruned = cluster.sandbox.runbook(&["backups", "prune", "-i", "1.inv"]);
    pruned.assert_stderr(10, &["AccessDenied"]);
    assert!(!pruned.stderr.contains(SECRET_KEY));
    assert_eq!(listed(&cluster)["backups"].as_array().unwrap().len(), 2);
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "a_bucket_overwrites_no_backup, uses_a_bucket_and_notices_refusals")
)]
#[test]
fn follows_the_rules_of_providers_and_writes_no_name_twice() {
    let server = S3Server::start(&["lab"]);
    let (cluster, proxy) = behind_proxy(&server);
    // First in one request, then in parts.
    for megabytes in [0, 11] {
        cluster.put_random_megabytes(megabytes);
        for rule in [Rule::NeedsChecksums, Rule::NeedsConditions, Rule::NeverOverwrites] {
            proxy.enforce(rule.clone());
            back_up(&cluster, &format!("{rule:?}"));
        }
    }
    let mut names = BTreeSet::new();
    for request in proxy.requests() {
        assert_ne!(request.method, "DELETE", "{request:?}");
        let is_backup = request.creates() && !request.key.ends_with("/conditional-writes");
        assert!(!is_backup || names.insert(request.key.clone()), "{request:?}");
    }
    assert_eq!(listed(&cluster)["backups"].as_array().unwrap().len(), 6);
    assert_restores(&cluster, "NeverOverwrites");
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_bucket_overwrites_no_backup"))]
#[test]
fn a_server_without_conditional_writes_needs_a_setting() {
    let server = S3Server::start(&["lab"]);
    let (cluster, proxy) = behind_proxy(&server);
    let cases =
        [(Rule::RefusesConditions, "doesn't support"), (Rule::IgnoresConditions, "ignores")];
    for (rule, what) in cases.clone() {
        proxy.enforce(rule);
        let refused = cluster.sandbox.runbook(&BACKUP);
        refused.assert_stderr(2, &[what, "`backup_conditional_writes=false`"]);
    }
    edit(&cluster, "1.inv", |text| text + "backup_conditional_writes=false\n");
    cluster.put_random_megabytes(6);
    for (rule, what) in cases {
        proxy.enforce(rule);
        back_up(&cluster, what);
    }
    assert_restores(&cluster, "ignores");
}

#[runbook_test::needs(server, full_run(same_rule_as = "an_archived_backup_is_not_skipped"))]
#[test]
fn an_archived_backup_blocks_no_other() {
    let server = S3Server::start(&["lab"]);
    let (cluster, proxy) = behind_proxy(&server);
    back_up(&cluster, "old");
    let old = newest(&cluster);
    proxy.enforce(Rule::Archived(old.clone()));
    back_up(&cluster, "new");
    let table = cluster.succeeds(&["backups", "-i", "1.inv"]).stdout;
    assert!(table.contains(&format!("{old} can't be restored: it is archived")), "{table}");
    let by_name =
        cluster.sandbox.runbook(&[&RESTORE[..], &["-e", &format!("snapshot={old}")]].concat());
    by_name.assert_stderr(10, &["it is archived", "back from the archive"]);

    // An older backup never silently takes the place of an archived one.
    proxy.enforce(Rule::Archived(newest(&cluster)));
    cluster.sandbox.runbook(&RESTORE).assert_stderr(10, &["it is archived"]);
    proxy.enforce(Rule::Archived(old));
    assert_restores(&cluster, "new");
}

#[runbook_test::needs(server, full_run(only_checks = "the number of requests"))]
#[test]
fn a_store_with_100_000_backups_takes_at_most_20_requests() {
    let server = S3Server::start(&["lab"]);
    let (cluster, proxy) = behind_proxy(&server);
    for value in ["one", "two", "three"] {
        back_up(&cluster, value);
    }
    proxy.enforce(Rule::OlderNames(100_000));
    proxy.requests();
    let assert_few_requests = || {
        let (pages, others): (Vec<_>, Vec<_>) =
            proxy.requests().into_iter().partition(Request::is_listing);
        assert_eq!(pages.len(), 101);
        assert!(others.len() <= 20, "{others:#?}");
    };
    back_up(&cluster, "new");
    assert_few_requests();
    let metrics = cluster.succeeds(&METRICS).stdout;
    assert!(metrics.contains("\nrunbook_etcd_backup_timestamp_seconds{"), "{metrics}");
    assert_few_requests();
    assert_restores(&cluster, "new");
    assert_few_requests();
}

#[runbook_test::needs(server, full_run(same_rule_as = "uses_a_bucket_and_notices_refusals"))]
#[test]
fn status_reports_a_bucket_that_cannot_be_read() {
    let mut server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    cluster.succeeds(&BACKUP);
    let readable = || {
        let metrics = cluster.succeeds(&METRICS).stdout;
        let line =
            metrics.lines().find(|line| line.starts_with("runbook_etcd_backup_store_readable"));
        line.unwrap().ends_with(" 1")
    };
    assert!(readable());
    edit(&cluster, ".aws/config", |text| text.replace(SECRET_KEY, "rotated"));
    assert!(!readable());
    let status = cluster.succeeds(&["status", "-i", "1.inv"]).stdout;
    assert!(
        status.contains("the backups can't be read: ") && status.contains("SignatureDoesNotMatch"),
        "{status}"
    );
    server.kill();
    assert!(!readable());
}

#[runbook_test::needs(server, full_run(same_rule_as = "a_bucket_needs_temporary_space_too"))]
#[test]
fn a_backup_needs_room_for_one_snapshot_and_checks_that_first() {
    let server = S3Server::start(&["lab"]);
    let (cluster, proxy) = behind_proxy(&server);
    cluster.put_random_megabytes(20);
    let with_room = |megabytes: u32| {
        let script = format!(
            "mkdir -p small && mount -t tmpfs -o size={megabytes}m none small && TMPDIR=$PWD/small exec \"$@\""
        );
        let inner = cluster.sandbox.command("", &[], &BACKUP);
        let mut command = std::process::Command::new("unshare");
        command.args(["--mount", "sh", "-c", &script, "sh"]);
        command.arg(inner.get_program()).args(inner.get_args()).env_clear();
        command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.current_dir(cluster.sandbox.path()).output().unwrap()
    };
    let refused = with_room(10);
    let text = format!("{refused:?}");
    assert!(
        !refused.status.success() && text.contains("free") && !text.contains("No space"),
        "{text}"
    );
    assert!(proxy.requests().iter().all(|request| !request.key.contains("snapshot")));
    let saved = with_room(30);
    assert!(saved.status.success(), "{saved:?}");
}

#[runbook_test::needs(server, full_run(only_checks = "the progress display"))]
#[test]
fn a_slow_upload_shows_its_progress() {
    let server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    cluster.put_random_megabytes(1);
    let proxy = crate::stalling_proxy::StallingProxy::to(server.port);
    let plain = [&BACKUP[..], &["--format", "plain"]].concat();
    for (value, command) in [("live", &BACKUP[..]), ("plain", &plain)] {
        cluster.etcdctl(&["put", "key", value]);
        let mut terminal = cluster
            .sandbox
            .on_terminal(&[("AWS_ENDPOINT_URL", &proxy.url), ("TERM", "xterm")], command);
        let stall = proxy.next_stall();
        terminal.wait_for("storing the backup: ");
        terminal.wait_for("B/s");
        stall.send(()).unwrap();
        let (code, screen) = terminal.wait();
        assert_eq!(code, 0, "{screen}");
    }
}
