//! Probes real members, healthy and broken.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::{etcd as support, time_limit};

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client};
use runbook_model::cluster::{MemberProbe, MemberQuery, MemberStatus, SilentCause};
use runbook_model::host::{MemberSpec, Scheme};
use runbook_world::etcd::{CredentialFiles, Credentials, NoForward, Routes, member_probe};
use support::{ClusterOptions, TestCluster, unique_address, versions};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

fn query(timeout_ms: u64) -> MemberQuery {
    MemberQuery { hash_at: None, hash_up_to: None, timeout_ms }
}

fn credentials(spec: &MemberSpec) -> Arc<Credentials> {
    Arc::new(Credentials::load(spec, &CredentialFiles::default()).unwrap())
}

async fn probe(spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
    member_probe(&Routes::new(NoForward), spec, &credentials(spec), query).await
}

fn serving(probe: MemberProbe) -> MemberStatus {
    match probe {
        MemberProbe::Serving(status) => *status,
        silent => panic!("{silent:?}"),
    }
}

fn silent(probe: MemberProbe) -> (SilentCause, String) {
    match probe {
        MemberProbe::Silent { cause, detail } => (cause, detail),
        serving => panic!("{serving:?}"),
    }
}

/// The cause and message of a failed probe, with placeholders for the member's address and without
/// the test's directory.
async fn probe_error(spec: &MemberSpec, timeout_ms: u64) -> (SilentCause, String) {
    let (cause, detail) = silent(probe(spec, query(timeout_ms)).await);
    (cause, normalize(spec, &detail))
}

fn normalize(spec: &MemberSpec, detail: &str) -> String {
    detail
        .replace(&format!("{}:{}", spec.address, spec.client_port), "MEMBER")
        .replace(&format!("{}/", spec.control_pki_dir), "")
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reads_healthy_members() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        cluster.etcdctl(0, &["put", "a", "1"]);
        let mut all = Vec::new();
        for spec in cluster.specs() {
            let query = MemberQuery { hash_at: Some(2), hash_up_to: None, timeout_ms: 5000 };
            all.push(serving(probe(&spec, query).await));
        }
        let first = &all[0];
        for status in &all {
            assert!(status.version == version || version == "sid");
            assert_eq!(status.cluster_id, first.cluster_id);
            assert_eq!(status.leader, first.leader);
            assert_ne!(status.leader, 0);
            assert_eq!(status.revision, 2);
            let hash = status.hash.unwrap();
            assert_eq!(hash.hash, first.hash.unwrap().hash);
            assert_eq!((hash.revision, hash.compact_revision), (2, -1));
            assert!(status.db_size > 0 && status.db_size_in_use > 0);
            assert!(status.raft_term > 0 && status.raft_index >= status.raft_applied_index);
            assert!(!status.is_learner);
            assert_eq!((&status.errors[..], &status.alarms[..]), (&[][..], &[][..]));
            let days = (status.certificate_not_after.unwrap() - support::now()) / 86_400;
            // Issued for thirty days, possibly within the last second.
            assert!((29..=30).contains(&days), "{days}");
            let mut names: Vec<_> =
                status.members.as_ref().unwrap().iter().map(|m| m.name.as_str()).collect();
            names.sort_unstable();
            assert_eq!(names, ["e1", "e2", "e3"]);
            assert!(status.latency_us > 0);
        }
        // A revision that the member doesn't have yet, or no longer, has no hash. Later versions of
        // 3.5 keep the hash from the last compaction.
        cluster.etcdctl(0, &["put", "a", "2"]);
        cluster.etcdctl(0, &["compact", "2"]);
        let forgets = version.starts_with("3.4") || version == "3.5.1";
        let kept = (!forgets).then_some((2, -1));
        let newest = Some((3, 2));
        for (revision, hash) in [(99, None), (1, None), (2, kept), (3, newest), (0, newest)] {
            let query = MemberQuery { hash_at: Some(revision), hash_up_to: None, timeout_ms: 5000 };
            let found = serving(probe(&cluster.specs()[0], query).await).hash;
            assert_eq!(found.map(|h| (h.revision, h.compact_revision)), hash, "{revision}");
        }
        // etcdctl prints the ids in decimal in JSON.
        let json = cluster.etcdctl(0, &["endpoint", "status", "-w", "json"]);
        assert!(json.contains(&first.cluster_id.to_string()), "{json}");
        assert!(json.contains(&first.member_id.to_string()), "{json}");
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reads_members_over_http() {
    let cluster =
        TestCluster::start(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    let mut spec = cluster.specs().remove(0);
    let status = serving(probe(&spec, query(5000)).await);
    assert_eq!(status.certificate_not_after, None);
    assert_eq!(status.leader, status.member_id);

    // Over TLS, the message says which scheme is wrong.
    cluster.issue_certificates(support::now());
    spec.scheme = Scheme::Https;
    let (cause, detail) = probe_error(&spec, 5000).await;
    assert_eq!(
        (cause, detail.as_str()),
        (
            SilentCause::Scheme,
            "`MEMBER` closes the connection instead of using TLS: does it need http?"
        )
    );
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_http_to_a_tls_port() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let mut spec = cluster.specs().remove(0);
    spec.scheme = Scheme::Http;
    let (cause, detail) = probe_error(&spec, 5000).await;
    assert_eq!(
        (cause, detail.as_str()),
        (SilentCause::Scheme, "`MEMBER` closes the connection immediately: does it need https?")
    );
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_stopped_members_and_lost_quorum() {
    for version in versions() {
        let mut cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            members: 3,
            ..ClusterOptions::default()
        });
        let specs = cluster.specs();
        let routes = Routes::new(NoForward);
        let ask = |i: usize, ms| {
            let spec = &specs[i];
            let routes = &routes;
            async move { member_probe(routes, spec, &credentials(spec), query(ms)).await }
        };
        serving(ask(1, 5000).await);

        cluster.kill(0);
        let (cause, detail) = silent(ask(0, 5000).await);
        assert_eq!(cause, SilentCause::Refused);
        assert_eq!(normalize(&specs[0], &detail), "`MEMBER` refuses connections");

        // The kernel accepts connections for a stopped process.
        cluster.signal(1, "STOP");
        let started = Instant::now();
        let (cause, detail) = silent(ask(1, 700).await);
        time_limit::time_limit(started, 1500);
        cluster.signal(1, "CONT");
        assert_eq!(cause, SilentCause::Timeout);
        assert_eq!(
            normalize(&specs[1], &detail),
            "`MEMBER` accepts connections but didn't respond within 0.7 s: the process is paused or hangs"
        );

        cluster.kill(1);
        cluster.wait_for(2, "/metrics", |m| m.contains("etcd_server_has_leader 0"));
        let status = serving(ask(2, 3000).await);
        assert_eq!(status.leader, 0);
        assert_eq!(status.errors, ["etcdserver: no leader"]);
        // The member's own list, even though 3.5 refuses a linearizable one.
        assert_eq!(status.members.map(|m| m.len()), Some(3));
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_a_stopped_process_over_http() {
    let cluster =
        TestCluster::start(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    let spec = cluster.specs().remove(0);
    cluster.signal(0, "STOP");
    let started = Instant::now();
    let (cause, detail) = probe_error(&spec, 700).await;
    cluster.signal(0, "CONT");
    time_limit::time_limit(started, 1500);
    assert_eq!(
        (cause, detail.as_str()),
        (SilentCause::Timeout, "`MEMBER` accepted the request but didn't respond within 700 ms")
    );
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn reports_a_nospace_alarm() {
    for version in versions() {
        let cluster = TestCluster::start(&ClusterOptions {
            version: &version,
            flags: &["--quota-backend-bytes", "16777216"],
            ..ClusterOptions::default()
        });
        let spec = cluster.specs().remove(0);
        let routes = Routes::new(NoForward);
        let connection =
            routes.connect(&spec, &credentials(&spec), Duration::from_secs(5)).await.unwrap();
        let limit = Duration::from_secs(10);
        let full = loop {
            let put = |mut client: Client| async move {
                client.put("big", vec![7_u8; 1_000_000], None).await
            };
            if let Err(error) = connection.call("put", limit, put).await {
                break error;
            }
        };
        assert_eq!(full.to_string(), "etcdserver: mvcc: database space exceeded");
        let status = serving(probe(&spec, query(5000)).await);
        assert_eq!(status.errors, [""; 0]);
        assert_eq!(status.alarms.len(), 1);
        assert_eq!(status.alarms[0].kind, "NOSPACE");
        assert_eq!(status.alarms[0].member_id, status.member_id);
    }
}

/// With this alarm, etcd accepts no writes, and freeing space doesn't clear it.
#[runbook_test::needs(server)]
#[tokio::test]
async fn reports_a_corrupt_alarm() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let limit = Duration::from_secs(5);
        let routes = Routes::new(NoForward);
        let connection = routes.connect(&spec, &credentials(&spec), limit).await.unwrap();
        let well = serving(probe(&spec, query(5000)).await);
        let mut options = AlarmOptions::new();
        options.with_member(well.member_id);
        let mut client = connection.client();
        client.alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(options)).await.unwrap();
        let put = connection
            .call("put", limit, |mut client| async move { client.put("a", "b", None).await })
            .await;
        assert_eq!(put.unwrap_err().to_string(), "etcdserver: corrupt cluster");
        let status = serving(probe(&spec, query(5000)).await);
        assert_eq!(status.errors, [""; 0]);
        assert_eq!(status.alarms.len(), 1);
        assert_eq!(status.alarms[0].kind, "CORRUPT");
        assert_eq!(status.alarms[0].member_id, status.member_id);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn recognizes_learners() {
    let mut cluster = TestCluster::start(&ClusterOptions::default());
    let new = cluster.prepare_member();
    let peer = format!("--peer-urls={}", cluster.members[new].spec.peer_url());
    cluster.etcdctl(0, &["member", "add", "e2", "--learner", &peer]);
    let before = serving(probe(&cluster.specs()[0], query(5000)).await);
    let unstarted = before.members.unwrap();
    assert!(unstarted.iter().any(|m| m.is_learner && m.name.is_empty()));
    cluster.start_member(new, "existing");
    cluster.wait_for(new, "/metrics", |m| m.contains("etcd_server_is_learner 1"));
    cluster.wait_for(new, "/metrics", |m| m.contains("etcd_server_has_leader 1"));
    let status = serving(probe(&cluster.specs()[new], query(5000)).await);
    assert!(status.is_learner);
    assert_eq!(status.members, None, "learners list no members");
    assert_eq!(status.leader, before.member_id);
}

/// Programs that aren't etcd.
#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_other_programs_on_the_port() {
    let cluster = TestCluster::prepare(&ClusterOptions::default());
    cluster.issue_certificates(support::now());
    let mut spec = cluster.specs().remove(0);
    spec.address = unique_address();
    for (answer, scheme, cause, detail) in [
        (
            None,
            Scheme::Https,
            SilentCause::Timeout,
            "`MEMBER` accepts connections but didn't respond within 0.5 s: the process is paused or hangs",
        ),
        (
            None,
            Scheme::Http,
            SilentCause::Timeout,
            "`MEMBER` accepted the request but didn't respond within 500 ms",
        ),
        (
            Some(""),
            Scheme::Https,
            SilentCause::Scheme,
            "`MEMBER` closes the connection instead of using TLS: does it need http?",
        ),
        (
            Some(""),
            Scheme::Http,
            SilentCause::Scheme,
            "`MEMBER` closes the connection immediately: does it need https?",
        ),
        (
            Some("SSH-2.0-OpenSSH_9.2p1 Debian\r\n"),
            Scheme::Https,
            SilentCause::Scheme,
            "`MEMBER` doesn't use TLS: does it need http?",
        ),
        (
            Some("SSH-2.0-OpenSSH_9.2p1 Debian\r\n"),
            Scheme::Http,
            SilentCause::Error,
            "`MEMBER` answers, but not like etcd: is this the client port?",
        ),
    ] {
        let listener = TcpListener::bind((spec.address.as_str(), 0)).await.unwrap();
        spec.client_port = listener.local_addr().unwrap().port();
        spec.scheme = scheme;
        let program = tokio::spawn(async move {
            let mut kept = Vec::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                match answer {
                    None => kept.push(stream),
                    Some("") => drop(stream),
                    Some(text) => {
                        stream.write_all(text.as_bytes()).await.unwrap();
                        kept.push(stream);
                    }
                }
            }
        });
        let started = Instant::now();
        let seen = probe_error(&spec, 500).await;
        time_limit::time_limit(started, 1500);
        assert_eq!(seen, (cause, detail.to_owned()), "{answer:?} {scheme}");
        program.abort();
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_an_unknown_host() {
    let cluster =
        TestCluster::prepare(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    let mut spec = cluster.specs().remove(0);
    spec.address = "no-such-host.invalid".to_owned();
    let (cause, detail) = probe_error(&spec, 5000).await;
    assert_eq!(cause, SilentCause::HostUnreachable);
    assert!(detail.starts_with("no connection to `MEMBER`: "), "{detail}");
}

/// With a full accept queue, the kernel drops further connections, as a firewall does.
#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_dropped_packets() {
    let cluster =
        TestCluster::prepare(&ClusterOptions { scheme: Scheme::Http, ..ClusterOptions::default() });
    let mut spec = cluster.specs().remove(0);
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(format!("{}:0", spec.address).parse().unwrap()).unwrap();
    spec.client_port = socket.local_addr().unwrap().port();
    let _listener = socket.listen(1).unwrap();
    let target = (spec.address.as_str(), spec.client_port);
    let mut kept = Vec::new();
    while let Ok(Ok(stream)) =
        tokio::time::timeout(Duration::from_millis(200), tokio::net::TcpStream::connect(target))
            .await
    {
        kept.push(stream);
    }
    let (cause, detail) = probe_error(&spec, 500).await;
    assert_eq!(
        (cause, detail.as_str()),
        (
            SilentCause::Timeout,
            "no connection to `MEMBER` within 0.5 s: the host is down or the network drops packets"
        )
    );
}

/// The local ports of this machine's connections to a member.
fn connections_to(spec: &MemberSpec) -> Vec<String> {
    let member = format!("{}:{}", spec.address, spec.client_port);
    let words = ["-Htnp", "state", "established", "dst", &member];
    let listed = std::process::Command::new("ss").args(words).output();
    let listed = String::from_utf8(listed.unwrap().stdout).unwrap();
    let own = format!("pid={},", std::process::id());
    let lines = listed.lines().filter(|line| line.contains(&own));
    let ports = lines.map(|line| line.split_whitespace().nth(2).unwrap().to_owned());
    ports.collect()
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn a_kept_connection_is_reused_and_hides_nothing() {
    let mut cluster =
        TestCluster::start(&ClusterOptions { members: 1, ..ClusterOptions::default() });
    let spec = cluster.specs().remove(0);
    let routes = Routes::new(NoForward);
    let look = async || member_probe(&routes, &spec, &credentials(&spec), query(5_000)).await;
    let first = serving(look().await);
    let kept = connections_to(&spec);
    serving(look().await);
    assert_eq!((kept.len(), &kept), (1, &connections_to(&spec)));

    cluster.signal(0, "STOP");
    assert_eq!(silent(look().await).0, SilentCause::Timeout);
    cluster.signal(0, "CONT");
    serving(look().await);

    cluster.kill(0);
    assert_eq!(silent(look().await).0, SilentCause::Refused);
    cluster.start_member(0, "existing");
    cluster.wait_healthy();
    serving(look().await);

    // The new process knows nothing of the connection.
    cluster.kill(0);
    cluster.start_member(0, "existing");
    cluster.wait_healthy();
    assert!(serving(look().await).raft_term > first.raft_term);

    // Another CA, which doesn't know the member's certificate.
    let stranger = TestCluster::prepare(&ClusterOptions::default());
    stranger.issue_certificates(support::now());
    let untrusting = credentials(&stranger.specs()[0]);
    let refused = member_probe(&routes, &spec, &untrusting, query(5_000)).await;
    assert_eq!(silent(refused).0, SilentCause::CertificateUntrusted);
}
