//! Incidents from public bug reports, with real members.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use runbook_pki::layout::{Layout, Pair};
use runbook_pki::{CertificateAuthority, CertificateUsage, Leaf, PrivateKey};

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;

const DAY: i64 = 86_400;

fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(since.as_secs()).unwrap()
}

/// Replaces a certificate by one from the same CA that expired a week ago.
fn expire(pki: &Path, pair: &Pair, usage: CertificateUsage, name: &str) {
    let ca = Layout::new(pki).ca();
    let read = |path| fs::read_to_string(path).unwrap();
    let authority = CertificateAuthority::load(&read(&ca.cert), &read(&ca.key)).unwrap();
    let leaf = Leaf {
        usage,
        common_name: name.to_owned(),
        sans: vec!["127.0.0.1".to_owned()],
        extra_sans: Vec::new(),
        inherits: false,
    };
    let key = PrivateKey::generate().unwrap();
    let expired = authority.issue(&leaf, &key, 30, now() - 37 * DAY).unwrap();
    fs::write(&pair.cert, expired).unwrap();
    fs::write(&pair.key, key.pem()).unwrap();
}

/// Replaces all certificates by expired ones, here and on the members' hosts.
fn expire_all(cluster: &LocalCluster) {
    let root = cluster.sandbox.path();
    let pki = root.join("pki");
    let layout = Layout::new(&pki);
    expire(&pki, &layout.client(), CertificateUsage::Client, "root");
    for n in 1..=3 {
        let name = format!("etcd{n}");
        expire(&pki, &layout.server(&name), CertificateUsage::Server, &name);
        expire(&pki, &layout.peer(&name), CertificateUsage::Peer, &name);
        for file in ["server.crt", "server.key", "peer.crt", "peer.key"] {
            fs::copy(pki.join(&name).join(file), root.join(format!("e{n}/pki/{file}"))).unwrap();
        }
    }
}

/// Starts a member with the settings of its environment file, without runbook.
pub fn start(cluster: &LocalCluster, n: usize) {
    let root = cluster.sandbox.path();
    let pinned = pinned_etcd::bin_dir().display();
    let script = format!(
        "set -a; . e{n}/etcd.conf; set +a; PATH=$PWD/e{n}/bin:{pinned}:$PATH; setsid etcd >>e{n}/etcd.log 2>&1 </dev/null & \
         echo \"$! $(cut -d' ' -f22 /proc/$!/stat)\" >e{n}/etcd.pid"
    );
    let mut shell = Command::new("sh");
    let shell = shell.args(["-c", &script]).current_dir(root);
    assert!(shell.status().unwrap().success());
}

/// Waits until all members are healthy.
fn wait_until_healthy(cluster: &LocalCluster) {
    let status = || cluster.sandbox.runbook(&["status", "-i", "3.inv"]).stdout;
    let deadline = Instant::now() + Duration::from_secs(20);
    while !status().contains("3 of 3 members healthy") {
        assert!(Instant::now() < deadline, "{}", status());
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Writes an inventory with additional variables of the members.
fn write_inventory(cluster: &LocalCluster, name: &str, variables: &str) {
    let text = fs::read_to_string(cluster.sandbox.path().join("3.inv")).unwrap();
    let text = format!("{text}{variables}\n");
    cluster.sandbox.write(name, text.as_bytes());
}

#[runbook_test::needs(
    server,
    full_run(same_rule_as = "replaces_expired_certificates_in_parallel, fidelity::archive-3.7")
)]
#[test]
fn renews_expired_certificates() {
    let cluster = LocalCluster::new(3, 3);
    cluster.etcdctl(&["put", "key", "kept"]);
    let pids = || (1..=3).map(|n| cluster.pid(n)).collect::<Vec<_>>();
    let rotate = ["exec", "rotate-certs", "-i", "3.inv", "--yes"];

    // The members keep running on their open connections, and aren't restarted.
    let before = pids();
    expire_all(&cluster);
    let status = cluster.sandbox.runbook(&["status", "-i", "3.inv"]);
    let expired = "certificates of `etcd1`, `etcd2`, `etcd3` expired on 20";
    let text = status.stdout.replace("\n  ", " ");
    assert!(text.contains(expired), "{text}");
    assert!(text.contains("renews the certificates"), "{text}");
    cluster.succeeds(&rotate);
    assert_eq!(pids(), before);

    // The members can't connect to each other any more, and one is down.
    expire_all(&cluster);
    cluster.kill(2);
    cluster.succeeds(&rotate);
    assert_eq!(cluster.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
    assert_eq!((pids()[0].clone(), pids()[2].clone()), (before[0].clone(), before[2].clone()));

    // Only the client certificate of this machine has expired.
    let pki = cluster.sandbox.path().join("pki");
    expire(&pki, &Layout::new(&pki).client(), CertificateUsage::Client, "root");
    let output = cluster.succeeds(&rotate);
    let why = "client certificate of the control node expired on 20";
    assert!(format!("{}{}", output.stdout, output.stderr).contains(why));
    let again = cluster.succeeds(&rotate);
    assert!(again.stderr.contains("Nothing to do"), "{}", again.stderr);
}

#[runbook_test::needs(server)]
#[test]
fn refuses_to_restore_if_the_inventory_has_wrong_ports() {
    let cluster = LocalCluster::new(3, 3);
    cluster.succeeds(&["exec", "backup", "-i", "3.inv", "-e", "to=backup.db"]);
    cluster.etcdctl(&["put", "after", "backup"]);
    let inventory = fs::read_to_string(cluster.sandbox.path().join("3.inv")).unwrap();
    let mut wrong = inventory.clone();
    for (n, (client, _)) in cluster.ports.iter().enumerate() {
        let port = |port: u16| format!("etcd_client_port={port}");
        wrong = wrong.replace(&port(*client), &port(u16::try_from(n + 1).unwrap()));
    }
    cluster.sandbox.write("wrong.inv", wrong.as_bytes());
    let restore = ["exec", "restore", "-i", "wrong.inv", "--yes"];
    let restore = [&restore[..], &["-e", "snapshot=backup.db"]].concat();
    let why = "etcd is running, but not on";
    cluster.assert_refuses(3, &restore, &[why, "check `etcd_client_port`"]);
    let value = cluster.etcdctl(&["get", "after", "--print-value-only"]);
    assert_eq!(value, "backup\n");
}

/// Only a copied `member/snap/db` is left.
#[runbook_test::needs(server)]
#[test]
fn restores_a_copied_database_with_an_override() {
    let cluster = LocalCluster::new(3, 3);
    cluster.etcdctl(&["put", "key", "kept"]);
    // This writes everything to the file that is copied.
    cluster.etcdctl(&["defrag"]);
    let root = cluster.sandbox.path();
    fs::copy(root.join("e1/data/member/snap/db"), root.join("copy.db")).unwrap();
    for n in 1..=3 {
        cluster.kill(n);
        fs::remove_dir_all(root.join(format!("e{n}/data"))).unwrap();
    }
    let restore = ["exec", "restore", "-i", "3.inv", "--yes", "-e"];
    let restore = [&restore[..], &["snapshot=copy.db"]].concat();
    let refused = cluster.sandbox.runbook(&restore);
    refused.assert_stderr(10, &["copied database file", "--override without-hash"]);
    let may = ["--override", "without-hash", "--reason", "nothing else is left"];
    cluster.succeeds(&[&restore[..], &may].concat());
    let value = cluster.etcdctl(&["get", "key", "--print-value-only"]);
    assert_eq!(value, "kept\n");
}

#[runbook_test::needs(
    server,
    full_run(
        same_rule_as = "every_flag_in_an_environment_file_is_kept_or_refused, settings_added_to_our_own_file_are_not_dropped_for_those_of_the_inventory"
    )
)]
#[test]
fn keeps_settings_of_other_tools() {
    let cluster = LocalCluster::new(3, 3);
    let root = cluster.sandbox.path().to_owned();
    write_inventory(&cluster, "quota.inv", "etcd_quota_bytes=1GiB");
    let quota = ["exec", "set-quota", "-i", "quota.inv", "--yes"];

    // The WAL is in a separate directory.
    cluster.kill(1);
    let data = root.join("e1/data/member/wal");
    let log = root.join("e1/wal");
    fs::rename(data, &log).unwrap();
    let config = root.join("e1/etcd.conf");
    let text = fs::read_to_string(&config).unwrap();
    fs::write(&config, format!("{text}ETCD_WAL_DIR={}\n", log.display())).unwrap();
    start(&cluster, 1);
    wait_until_healthy(&cluster);
    cluster.succeeds(&quota);
    let text = fs::read_to_string(&config).unwrap();
    let setting = format!("ETCD_WAL_DIR={}\n", log.display());
    assert!(text.contains(&setting), "{text}");

    // Another tool's file uses certificates in another directory.
    for n in 2..=3 {
        cluster.kill(n);
        let dir = root.join(format!("e{n}"));
        let mut copy = Command::new("cp");
        let copy = copy.arg("-a").args([dir.join("pki"), dir.join("ssl")]);
        assert!(copy.status().unwrap().success());
        let config = dir.join("etcd.conf");
        let text = fs::read_to_string(&config).unwrap();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let lines: Vec<_> = lines.map(|line| line.replace("/pki/", "/ssl/")).collect();
        let text = lines.join("\n") + "\nETCD_AUTO_COMPACTION_RETENTION=8\n";
        fs::write(&config, text).unwrap();
        start(&cluster, n);
    }
    wait_until_healthy(&cluster);
    let lost = "ETCD_AUTO_COMPACTION_RETENTION=8";
    cluster.assert_refuses(3, &[&quota[..], &["-l", "etcd2,etcd3"]].concat(), &[lost]);
    wait_until_healthy(&cluster);
}

#[runbook_test::needs(server)]
#[test]
fn rollback_starts_a_member_that_a_bad_setting_stopped() {
    let cluster = LocalCluster::new(3, 3);
    write_inventory(&cluster, "bad.inv", r#"etcd_extra={"ETCD_HEARTBEAT_INTERVAL": "abc"}"#);
    let patience = ["-e", "patience=10s"];
    let quota = ["exec", "set-quota", "-i", "bad.inv", "-e", "etcd_quota_bytes=3GiB", "--yes"];
    let failed = cluster.sandbox.runbook(&[&quota[..], &patience].concat());
    let text = format!("{}{}", failed.stdout, failed.stderr);
    assert_eq!(failed.code, 2, "{text}");
    let (_, now) = text.split_once("cluster now:").unwrap();
    assert!(now.contains("2/3 healthy"), "{now}");
    let undone = cluster.sandbox.runbook(&["rollback", "last", "--yes"]);
    assert_eq!(undone.code, 5, "{}{}", undone.stdout, undone.stderr);
    wait_until_healthy(&cluster);
}

#[runbook_test::needs(server)]
#[test]
fn status_says_what_to_do_about_a_mistyped_peer_url() {
    let cluster = LocalCluster::new(3, 3);
    let status = || {
        // On a busy machine, other warnings may take the room of the short screen.
        let text = cluster.sandbox.runbook(&["status", "-vi", "3.inv"]).stdout;
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let wrong = format!("127.0.0.1:{}", crate::ports::free_port("127.0.0.1"));

    // In `member add`.
    let url = format!("--peer-urls=https://{wrong}");
    let added = cluster.etcdctl(&["member", "add", "typo", "--learner", &url]);
    let id = added.split_whitespace().nth(1).unwrap();
    let member = format!("member={id}");
    let advice = format!("remove the member with `runbook exec scale-down.etcdrb -e {member}`");
    let text = status();
    assert!(text.contains(&advice) && !text.contains("etcd_name"), "{text}");
    cluster.succeeds(&["exec", "scale-down.etcdrb", "-e", &member, "-yi", "3.inv"]);
    assert!(!cluster.etcdctl(&["member", "list"]).contains(id));

    // In a member's configuration.
    cluster.kill(2);
    let config = cluster.sandbox.path().join("e2/etcd.conf");
    let listens = |address: &str| format!("LISTEN_PEER_URLS=https://{address}");
    let right = listens(&format!("127.0.0.1:{}", cluster.ports[1].1));
    let text = fs::read_to_string(&config).unwrap();
    assert!(text.contains(&right), "{text}");
    fs::write(&config, text.replace(&right, &listens(&wrong))).unwrap();
    start(&cluster, 2);
    wait_until_healthy(&cluster);
    let text = status();
    assert!(text.contains("its `listen-peer-urls`"), "{text}");
}
