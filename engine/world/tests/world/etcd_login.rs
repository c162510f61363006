//! Real clusters whose authentication is enabled.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::etcd as support;

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use etcd_client::Client;
use runbook_backups::BackupKeys;
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery, MemberStatus, SilentCause};
use runbook_model::host::{MemberSpec, Scheme};
use runbook_run::ChangeTarget;
use runbook_world::etcd::{
    CredentialFiles, Destination, EtcdUser, Members, NoForward, SourceCluster,
};
use support::{ClusterOptions, TestCluster};
use tokio::time::Instant;

/// The last one reports its state only to users.
const VERSIONS: [&str; 3] = ["3.4.23", "3.5.16", "3.5.36"];
const STRICT: &str = "3.5.36";
const LIMIT: Duration = Duration::from_secs(30);
const PASSWORD: &str = "correct horse";

/// A cluster without TLS, with the users `root` and `reader`.
fn start(version: &str, members: usize, flags: &[&str]) -> TestCluster {
    let cluster =
        TestCluster::start(&ClusterOptions { version, members, scheme: Scheme::Http, flags });
    enable_authentication(&cluster);
    cluster
}

fn enable_authentication(cluster: &TestCluster) {
    cluster.etcdctl(0, &["put", "a", "1"]);
    for user in ["root", "reader"] {
        cluster.etcdctl(0, &["user", "add", &format!("{user}:{PASSWORD}")]);
    }
    // The role `root` exists already, or comes with the user.
    cluster.etcdctl(0, &["user", "grant-role", "root", "root"]);
    cluster.etcdctl(0, &["auth", "enable"]);
}

fn members(user: Option<(&str, &str)>) -> Members<NoForward> {
    let user = user.map(|(name, password)| EtcdUser {
        name: name.to_owned(),
        password: password.to_owned().into(),
    });
    Members::new(NoForward, CredentialFiles::default()).with_user(user)
}

fn root() -> Members<NoForward> {
    members(Some(("root", PASSWORD)))
}

async fn probe(members: &Members<NoForward>, spec: &MemberSpec) -> MemberProbe {
    let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 5000 };
    members.probe(spec, query).await
}

async fn status(members: &Members<NoForward>, spec: &MemberSpec) -> MemberStatus {
    match probe(members, spec).await {
        MemberProbe::Serving(status) => *status,
        silent => panic!("{silent:?}"),
    }
}

/// What a member reports that denies access.
async fn denial(members: &Members<NoForward>, spec: &MemberSpec) -> String {
    match probe(members, spec).await {
        MemberProbe::Silent { cause: SilentCause::Denied, detail } => detail,
        MemberProbe::Serving(status) => status.denied.expect("denied"),
        silent @ MemberProbe::Silent { .. } => panic!("{silent:?}"),
    }
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn explains_a_missing_login() {
    for version in VERSIONS {
        let cluster = start(version, 1, &[]);
        let spec = cluster.specs().remove(0);
        let about = "authentication is enabled in etcd: ";
        let missing = denial(&members(None), &spec).await;
        assert!(missing.starts_with(about) && missing.ends_with("user name is empty"), "{missing}");
        assert_eq!(
            denial(&members(Some(("root", "wrong"))), &spec).await,
            format!(
                "{about}etcd user `root` can't log in: etcdserver: authentication failed, invalid user ID or password"
            )
        );
        let reader = denial(&members(Some(("reader", PASSWORD))), &spec).await;
        assert!(reader.ends_with("permission denied"), "{reader}");
        assert_eq!(status(&root(), &spec).await.denied, None);
    }
}

#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn reads_the_password_from_a_file() {
    let cluster = start(STRICT, 1, &[]);
    let mut spec = cluster.specs().remove(0);
    let file = cluster.dir.path().join("password");
    fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    spec.password_file = Some(file.display().to_string());
    assert_eq!(status(&members(None), &spec).await.denied, None);

    fs::write(&file, "\n").unwrap();
    let empty = denial(&members(None), &spec).await;
    assert!(
        empty.starts_with("cannot read the password file `")
            && empty.ends_with("`: its first line is empty"),
        "{empty}"
    );
}

/// Members forget tokens when they restart. A learner accepts no login, but those of voters.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn changes_a_cluster() {
    for version in VERSIONS {
        let mut cluster = start(version, 3, &[]);
        let members = root();
        let first = status(&members, &cluster.specs()[0]).await;
        let id = format!("{:x}", first.cluster_id);
        let new = cluster.prepare_member();
        let specs = cluster.specs();
        let by_host: BTreeMap<_, _> = specs.iter().map(|s| (s.host.clone(), s.clone())).collect();
        let through: Vec<_> = specs[..3].iter().map(|s| s.host.clone()).collect();
        let change = async |change| {
            let target =
                ChangeTarget { id: Some(&id), through: &through, deadline: Instant::now() + LIMIT };
            members.change(&by_host, target, &change).await.unwrap()
        };
        let spec = &specs[new];
        assert!(
            change(ClusterChange::AddMember {
                name: spec.name.clone(),
                peer_urls: vec![spec.peer_url()],
                learner: true,
            })
            .await
        );
        cluster.start_member(new, "existing");
        assert!(
            change(ClusterChange::PromoteMember {
                member: spec.host.clone(),
                peer_urls: vec![spec.peer_url()],
                lag: 100,
            })
            .await
        );

        cluster.kill(1);
        cluster.start_member(1, "existing");
        cluster.wait_healthy();
        assert_eq!(status(&members, &specs[1]).await.denied, None);
        let written = members.write_probe(&specs, LIMIT).await.unwrap();
        assert!(written.contains("read back from"), "{written}");

        let out = tempfile::tempdir().unwrap();
        let to = Destination {
            path: &out.path().join("backup.db"),
            source: &SourceCluster::default(),
            keys: &BackupKeys::default(),
            run: "r1",
            replace: false,
            idle: LIMIT,
            held: None,
        };
        let saved = members.save_snapshot(&specs[0], to, &mut |_, _| {}).await;
        let manifest = saved.unwrap().manifest;
        assert_eq!((manifest.auth_enabled, manifest.proven_by_member), (true, Some(true)));
    }
}

/// Calls on an open connection log in again, too: a snapshot may take longer than its token lasts.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn replaces_expired_tokens() {
    let keys = tempfile::tempdir().unwrap();
    let key = keys.path().join("jwt.key").display().to_string();
    let public = keys.path().join("jwt.pub").display().to_string();
    for words in
        [&["genrsa", "-out", &key, "2048"][..], &["rsa", "-in", &key, "-pubout", "-out", &public]]
    {
        let made = Command::new("openssl").args(words).output().unwrap();
        assert!(made.status.success(), "{made:?}");
    }
    let jwt = format!("--auth-token=jwt,pub-key={public},priv-key={key},sign-method=RS256,ttl=1s");
    for flag in ["--auth-token-ttl=1", &jwt] {
        let cluster = start(STRICT, 1, &[flag]);
        let spec = cluster.specs().remove(0);
        let members = root();
        let credentials = members.credentials(&spec).unwrap();
        let connecting = members.routes().connect(&spec, &credentials, LIMIT);
        let connection = connecting.await.unwrap();
        let get = |mut client: Client| async move { client.get("a", None).await };
        connection.call("get", LIMIT, get).await.unwrap();
        tokio::time::sleep(Duration::from_secs(3)).await;
        connection.call("get", LIMIT, get).await.unwrap();
    }
}

/// Without a leader no one can log in, so later versions don't report their state.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn knows_that_quorum_is_lost() {
    let mut cluster = start(STRICT, 3, &[]);
    let specs = cluster.specs();
    cluster.kill(0);
    cluster.kill(1);
    let deadline = Instant::now() + LIMIT;
    for members in [root(), members(None)] {
        loop {
            match probe(&members, &specs[2]).await {
                MemberProbe::Silent { cause: SilentCause::NoLeader, detail } => {
                    assert_eq!(detail, "it has no leader, and without one no etcd user can log in");
                    break;
                }
                other => assert!(Instant::now() < deadline, "{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

/// runbook's own client certificate is issued to `root`.
#[runbook_test::needs(server, etcd_3_4)]
#[tokio::test]
async fn accepts_the_name_in_a_certificate() {
    for version in VERSIONS {
        let cluster = TestCluster::start(&ClusterOptions { version, ..ClusterOptions::default() });
        enable_authentication(&cluster);
        let spec = cluster.specs().remove(0);
        let members = members(None);
        assert_eq!(status(&members, &spec).await.denied, None);
        members.write_probe(&[spec], LIMIT).await.unwrap();
    }
}
