//! Backups on a real S3 server, and in the gate on a fake one.

#[allow(dead_code, reason = "the tests of `runbook-backups` use the rest")]
#[path = "../support/fake_s3.rs"]
mod fake_s3;
mod logins;
mod production;
mod strict_proxy;

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::s3::S3Server;
use crate::stalling_proxy::StallingProxy;
use crate::support::{INVENTORY, Sandbox};

const BACKUP: [&str; 4] = ["exec", "backup.etcdrb", "-i", "1.inv"];

/// A cluster of one, whose backups are in the bucket `lab`.
fn cluster(server: &S3Server) -> LocalCluster {
    let cluster = LocalCluster::prepare(1, "backup_store=s3://lab/etcd/prod\n");
    server.write_config(&cluster.sandbox.path().join(".aws/config"));
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "--yes"]);
    cluster
}

#[runbook_test::needs(server, full_run(same_rule_as = "uses_a_bucket_and_notices_refusals"))]
#[test]
fn restores_from_a_bucket() {
    let server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    cluster.etcdctl(&["put", "key", "old"]);
    cluster.succeeds(&BACKUP);
    cluster.etcdctl(&["put", "key", "new"]);
    let listed = cluster.succeeds(&["backups", "-i", "1.inv", "--format", "json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed.stdout).unwrap();
    let url = listed["backups"][0]["file"].as_str().unwrap();
    assert!(url.starts_with("s3://lab/etcd/prod/20"), "{url}");
    cluster.succeeds(&["backups", "verify", "--all", "-i", "1.inv"]);

    let restore = [
        &["exec", "restore.etcdrb", "-i", "1.inv", "--yes"][..],
        &["--override", "restore-over-live", "--reason", "test"],
    ]
    .concat();
    let plan = cluster.succeeds(&[&restore[..], &["-C"]].concat()).stdout;
    assert!(plan.contains(url), "{plan}");
    cluster.succeeds(&restore);
    let value = || cluster.etcdctl(&["get", "key", "--print-value-only"]);
    assert_eq!(value().trim(), "old");

    // Any other object, as other tools write them.
    let bucket = server.bucket("lab");
    let plain = bucket.join("other.db");
    let zip = bucket.join("k3s.zip");
    for (snapshot, pack) in [
        ("s3://lab/other.db", "true"),
        ("s3://lab/other.db.gz", "gzip other.db"),
        ("s3://lab/all.tgz/other.db", "tar -czf all.tgz other.db*"),
        ("s3://lab/k3s.zip", "python3 -m zipfile -c k3s.zip other.db"),
        (zip.to_str().unwrap(), "python3 -m zipfile -c k3s.zip other.db"),
    ] {
        cluster.etcdctl(&["put", "key", snapshot]);
        cluster.etcdctl(&["snapshot", "save", plain.to_str().unwrap()]);
        let packed = Command::new("sh").args(["-c", pack]).current_dir(&bucket).status();
        assert!(packed.unwrap().success());
        cluster.etcdctl(&["put", "key", "lost"]);
        cluster.succeeds(&["snapshot", "verify", snapshot]);
        cluster.succeeds(&[&restore[..], &["-e", &format!("snapshot={snapshot}")]].concat());
        assert_eq!(value().trim(), snapshot);
    }
    let nothing = [&restore[..], &["-e", "snapshot=s3://lab/nothing.db"]].concat();
    let nothing = cluster.sandbox.runbook(&nothing);
    nothing.assert_stderr(10, &["cannot read `s3://lab/nothing.db`"]);
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "a_failed_upload_leaves_no_backup, uses_a_bucket_and_notices_refusals"
    )
)]
#[test]
fn explains_what_is_wrong_with_a_bucket() {
    let server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    let inventory = fs::read_to_string(cluster.sandbox.path().join("1.inv")).unwrap();
    let missing = inventory.replace("s3://lab", "s3://missing");
    cluster.sandbox.write("missing.inv", missing.as_bytes());
    let other = inventory.replace("s3://lab", "ftp://lab");
    cluster.sandbox.write("other.inv", other.as_bytes());

    type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a [&'a str]);
    let cases: [Case<'_>; 6] = [
        (
            "1.inv",
            &[("AWS_CONFIG_FILE", "/dev/null")],
            &["there are no credentials", "set `AWS_ACCESS_KEY_ID`"],
        ),
        (
            "1.inv",
            &[("AWS_ACCESS_KEY_ID", "labkey"), ("AWS_SECRET_ACCESS_KEY", "no")],
            &["SignatureDoesNotMatch", "check the credentials"],
        ),
        (
            "1.inv",
            &[("AWS_ENDPOINT_URL", "http://127.0.0.1:1")],
            &["Connection refused", "check `AWS_ENDPOINT_URL`"],
        ),
        ("1.inv", &[("AWS_REGION", "eu-west-1")], &["set `AWS_REGION` to the bucket's region"]),
        ("missing.inv", &[], &["NoSuchBucket", "create the bucket"]),
        ("other.inv", &[], &["a bucket such as `s3://bucket/path`"]),
    ];
    for (inventory, environment, texts) in cases {
        for runbook in ["backup.etcdrb", "restore.etcdrb"] {
            let command = ["exec", runbook, "-i", inventory, "--yes"];
            let refused = cluster.sandbox.runbook_with(environment, &command);
            refused.assert_stderr(10, texts);
            assert!(!refused.stderr.contains(crate::s3::SECRET_KEY));
        }
    }
    assert!(!server.bucket("lab").join("etcd").exists());
}

#[runbook_test::needs(server, full_run(only_checks = "when the instance's role is requested"))]
#[test]
fn asks_for_the_role_of_the_instance_unless_that_is_disabled() {
    let sandbox = Sandbox::new();
    let inventory = format!("{INVENTORY}backup_store=s3://lab/etcd\n");
    sandbox.write("bucket.inv", inventory.as_bytes());
    for (disabled, is_asked) in [("true", false), ("TRUE", false), ("false", true)] {
        let metadata = TcpListener::bind("127.0.0.1:0").unwrap();
        metadata.set_nonblocking(true).unwrap();
        let url = format!("http://{}", metadata.local_addr().unwrap());
        let environment = [
            ("AWS_METADATA_ENDPOINT", url.as_str()),
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
            ("AWS_EC2_METADATA_DISABLED", disabled),
        ];
        let listed = sandbox.runbook_with(&environment, &["backups", "-i", "bucket.inv"]);
        listed.assert_stderr(10, &["there are no credentials"]);
        assert_eq!(metadata.accept().is_ok(), is_asked, "{disabled}");
    }
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "refuses_a_server_with_an_unknown_certificate")
)]
#[test]
fn checks_the_certificate_of_the_server() {
    let mut server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    let root = cluster.sandbox.path();
    // Any certificate for this address.
    server.kill();
    server.certificates = Some(root.join("pki/etcd1"));
    server.run();
    let config = root.join(".aws/config");
    server.write_config(&config);
    let unknown = cluster.sandbox.runbook(&BACKUP);
    unknown.assert_stderr(10, &["UnknownIssuer", "set `AWS_CA_BUNDLE`"]);
    let ca = root.join("pki/ca.crt");
    let known = format!("{}ca_bundle = {}\n", fs::read_to_string(&config).unwrap(), ca.display());
    fs::write(&config, known).unwrap();
    cluster.succeeds(&BACKUP);
    cluster.succeeds(&["backups", "verify", "-i", "1.inv"]);
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "a_failed_upload_leaves_no_backup, a_bucket_prunes_only_what_is_old")
)]
#[test]
fn lists_only_complete_backups_if_an_upload_stalls_or_runbook_is_killed() {
    let server = S3Server::start(&["lab"]);
    let cluster = cluster(&server);
    cluster.put_random_megabytes(1);
    cluster.succeeds(&BACKUP);
    let valid = || {
        let verified = cluster.succeeds(&["backups", "verify", "--all", "-i", "1.inv"]);
        verified.stdout.lines().count()
    };
    let proxy = StallingProxy::to(server.port);
    let start = || {
        let quiet = [&BACKUP[..], &["-q"]].concat();
        cluster.sandbox.on_terminal(&[("AWS_ENDPOINT_URL", &proxy.url)], &quiet)
    };

    // Other revisions, so that each backup has a name of its own.
    cluster.etcdctl(&["put", "key", "slow"]);
    let slow = start();
    let stall = proxy.next_stall();
    assert_eq!(valid(), 1);
    stall.send(()).unwrap();
    let (code, screen) = slow.wait();
    assert_eq!((code, valid()), (0, 2), "{screen}");

    cluster.etcdctl(&["put", "key", "killed"]);
    let killed = start();
    let stall = proxy.next_stall();
    killed.kill();
    drop(stall);
    assert_eq!(valid(), 2);
    let runs = cluster.succeeds(&["runs"]).stdout;
    let unfinished = runs.lines().find(|line| line.ends_with("not finished"));
    let run = unfinished.unwrap().split(' ').next().unwrap();
    // It doesn't block the next one.
    cluster.succeeds(&BACKUP);
    cluster.etcdctl(&["put", "key", "resumed"]);
    cluster.succeeds(&["resume", run]);
    assert_eq!(valid(), 4);
}
