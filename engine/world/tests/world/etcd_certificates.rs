//! Finds the causes of TLS failures of real members. etcd's own tools report all of them as
//! `context deadline exceeded`.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::etcd as support;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::BackupKeys;
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::host::MemberSpec;
use runbook_pki::CertificateUsage::{Client, Server};
use runbook_pki::layout::{Layout, Pair};
use runbook_pki::{CertificateAuthority, CertificateUsage, Leaf, PrivateKey};
use runbook_world::etcd::{
    CredentialFiles, Credentials, CredentialsError, Destination, NoForward, Routes, SourceCluster,
    member_probe, save_snapshot, write_probe,
};
use support::{ClusterOptions, TestCluster, now, versions};

const DAY: i64 = 86_400;
const VALID_DAYS: u32 = 10;

static NO_KEYS: std::sync::LazyLock<BackupKeys> = std::sync::LazyLock::new(BackupKeys::default);

fn credentials(spec: &MemberSpec) -> Arc<Credentials> {
    Arc::new(Credentials::load(spec, &CredentialFiles::default()).unwrap())
}

/// The cause and message of a failed probe, with placeholders for the member's address and without
/// the directory.
async fn probe_error(spec: &MemberSpec) -> (SilentCause, String) {
    probe_error_with(spec, &credentials(spec)).await
}

async fn probe_error_with(
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
) -> (SilentCause, String) {
    let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 5000 };
    match member_probe(&Routes::new(NoForward), spec, credentials, query).await {
        MemberProbe::Silent { cause, detail } => (
            cause,
            detail
                .replace(&format!("{}:{}", spec.address, spec.client_port), "MEMBER")
                .replace(&spec.address, "ADDRESS")
                .replace(&format!("{}/", spec.control_pki_dir), ""),
        ),
        serving => panic!("{serving:?}"),
    }
}

fn authority(cluster: &TestCluster) -> CertificateAuthority {
    let ca = Layout::new(cluster.pki()).ca();
    let read = |path: &Path| fs::read_to_string(path).unwrap();
    CertificateAuthority::load(&read(&ca.cert), &read(&ca.key)).unwrap()
}

/// Replaces a certificate and its key. The new one is valid from `start` for [`VALID_DAYS`].
fn issue(
    pair: &Pair,
    authority: &CertificateAuthority,
    usage: CertificateUsage,
    sans: &[&str],
    start: i64,
) {
    let key = PrivateKey::generate().unwrap();
    let leaf = Leaf {
        usage,
        common_name: "e1".to_owned(),
        sans: sans.iter().map(|s| (*s).to_owned()).collect(),
        extra_sans: Vec::new(),
        inherits: false,
    };
    fs::write(&pair.cert, authority.issue(&leaf, &key, VALID_DAYS, start).unwrap()).unwrap();
    fs::write(&pair.key, key.pem()).unwrap();
}

fn rfc3339(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).unwrap().to_string()
}

/// etcd reads its certificate again for every handshake, so one member is enough.
#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_invalid_server_certificates() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let server = Layout::new(cluster.pki()).server("e1");
        let ca = authority(&cluster);
        let at = now();
        let sans = [spec.address.as_str(), "localhost", "127.0.0.1"];

        issue(&server, &ca, Server, &sans, at - 20 * DAY);
        let expired = format!("the certificate of `MEMBER` expired on {}", rfc3339(at - 10 * DAY));
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateExpired, expired));

        issue(&server, &ca, Server, &sans, at + 20 * DAY);
        let early = format!(
            "the certificate of `MEMBER` is not valid before {}",
            rfc3339(at + 20 * DAY - 300)
        );
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateUntrusted, early));

        issue(&server, &ca, Server, &["e9.example", "198.18.0.9"], at);
        let named = "the certificate of `MEMBER` is not valid for `ADDRESS`: it names `e9.example`, `198.18.0.9`";
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateUntrusted, named.to_owned()));

        let other =
            CertificateAuthority::create("other", PrivateKey::generate().unwrap(), at).unwrap();
        issue(&server, &other, Server, &sans, at);
        let foreign = "the certificate of `MEMBER` was not issued by the CA `O=runbook, CN=test etcd CA`: its issuer is `O=runbook, CN=other etcd CA`";
        assert_eq!(
            probe_error(&spec).await,
            (SilentCause::CertificateUntrusted, foreign.to_owned())
        );

        issue(&server, &ca, Client, &sans, at);
        let usage = "the certificate of `MEMBER` does not allow serverAuth";
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateUntrusted, usage.to_owned()));

        issue(&server, &ca, Server, &sans, at);
        let limit = Duration::from_secs(5);
        let connected =
            Routes::new(NoForward).connect(&spec, &credentials(&spec), limit).await.unwrap();
        assert_eq!(connected.certificate().unwrap().not_after, at + 10 * DAY);
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_rejected_client_certificates() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let client = Layout::new(cluster.pki()).client();
        let ca = authority(&cluster);
        let at = now();

        issue(&client, &ca, Client, &[], at - 20 * DAY);
        let expired =
            format!("`MEMBER` rejects `client.crt`, which expired on {}", rfc3339(at - 10 * DAY));
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateExpired, expired));

        issue(&client, &ca, Client, &[], at + 20 * DAY);
        let early = format!(
            "`MEMBER` rejects `client.crt`, which is not valid before {}",
            rfc3339(at + 20 * DAY - 300)
        );
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateRefused, early));

        let other =
            CertificateAuthority::create("other", PrivateKey::generate().unwrap(), at).unwrap();
        issue(&client, &other, Client, &[], at);
        let foreign = "`MEMBER` rejects `client.crt`, which was not issued by the CA `O=runbook, CN=test etcd CA`: its issuer is `O=runbook, CN=other etcd CA`";
        assert_eq!(probe_error(&spec).await, (SilentCause::CertificateRefused, foreign.to_owned()));

        fs::remove_file(&client.key).unwrap();
        let half = Credentials::load(&spec, &CredentialFiles::default()).unwrap_err();
        assert!(matches!(half, CredentialsError::Incomplete { .. }), "{half}");
        fs::remove_file(&client.cert).unwrap();
        let none = "`MEMBER` requires a client certificate, but none is configured";
        assert_eq!(probe_error(&spec).await, (SilentCause::NoCertificate, none.to_owned()));
    }
}

/// Our certificate is valid for our CA, but the member trusts another one.
#[runbook_test::needs(server)]
#[tokio::test]
async fn explains_a_member_with_another_ca() {
    let cluster = TestCluster::start(&ClusterOptions::default());
    let spec = cluster.specs().remove(0);
    let at = now();
    let server_ca = cluster.pki().join("ca.crt");
    let both = cluster.dir.path().join("both.crt");
    let other = CertificateAuthority::create("other", PrivateKey::generate().unwrap(), at).unwrap();
    let old = fs::read_to_string(&server_ca).unwrap();
    fs::write(&both, format!("{old}{}", other.pem())).unwrap();
    let own =
        Pair { cert: cluster.dir.path().join("own.crt"), key: cluster.dir.path().join("own.key") };
    issue(&own, &other, Client, &[], at);
    let files = CredentialFiles {
        cacert: Some(both),
        cert: Some(own.cert),
        key: Some(own.key),
        server_name: None,
    };
    let credentials = Arc::new(Credentials::load(&spec, &files).unwrap());
    let (cause, detail) = probe_error_with(&spec, &credentials).await;
    assert_eq!(cause, SilentCause::CertificateRefused);
    assert!(
        detail.starts_with("`MEMBER` rejects `") && detail.contains("it trusts another CA"),
        "{detail}"
    );
}

/// Checks that need no member.
#[runbook_test::needs(server)]
#[tokio::test]
async fn checks_certificates_locally() {
    let cluster = TestCluster::prepare(&ClusterOptions::default());
    let at = now();
    cluster.issue_certificates(at);
    let spec = cluster.specs().remove(0);
    let root = format!("{}/", spec.control_pki_dir);
    let said = |at: i64| {
        let error = credentials(&spec).check(at).unwrap_err().to_string();
        error.replace(&root, "")
    };
    credentials(&spec).check(at).unwrap();
    assert_eq!(credentials(&spec).client_not_after(), Some(at + 30 * DAY));
    let ended = rfc3339(at + 30 * DAY);
    assert_eq!(said(at + 31 * DAY), format!("`client.crt` expired on {ended}"));
    let begins = rfc3339(at - 300);
    assert_eq!(said(at - DAY), format!("`ca.crt` is not valid before {begins}"));
    fs::remove_file(cluster.pki().join("ca.crt")).unwrap();
    let gone = Credentials::load(&spec, &CredentialFiles::default()).unwrap_err();
    assert!(gone.to_string().ends_with("ca.crt`: No such file or directory (os error 2)"));
    assert!(gone.help().contains("pki_dir"));
}

/// A restored snapshot may enable authentication. The common name of our client certificate is
/// etcd's root user.
#[runbook_test::needs(server)]
#[tokio::test]
async fn works_with_authentication() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        cluster.etcdctl(0, &["user", "add", "root:secret"]);
        cluster.etcdctl(0, &["role", "add", "root"]);
        cluster.etcdctl(0, &["user", "grant-role", "root", "root"]);
        cluster.etcdctl(0, &["auth", "enable"]);
        let spec = cluster.specs().remove(0);
        let routes = Routes::new(NoForward);
        let query = MemberQuery { hash_at: Some(0), hash_up_to: None, timeout_ms: 5000 };
        let MemberProbe::Serving(status) =
            member_probe(&routes, &spec, &credentials(&spec), query).await
        else {
            panic!("serving");
        };
        assert_eq!(status.members.map(|m| m.len()), Some(1));
        assert!(status.hash.is_some());
        let members = [(spec.clone(), credentials(&spec))];
        let limit = Duration::from_secs(10);
        write_probe(&routes, &members, "r", limit).await.unwrap();
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("backup.db");
        let destination = Destination {
            path: &file,
            source: &SourceCluster::default(),
            run: "r",
            keys: &NO_KEYS,
            replace: false,
            idle: limit,
            held: None,
        };
        let saved = save_snapshot(
            &routes,
            &spec,
            &credentials(&spec),
            destination,
            Default::default(),
            &mut |_, _| {},
        )
        .await
        .unwrap();
        assert!(saved.manifest.auth_enabled);
    }
}

/// Authentication is enabled, and the client certificate's user has no role. The member is up, but
/// doesn't answer everything.
#[runbook_test::needs(server)]
#[tokio::test]
async fn reports_missing_permissions() {
    for version in versions() {
        let cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        cluster.etcdctl(0, &["user", "add", "root:secret"]);
        cluster.etcdctl(0, &["user", "add", "e1:secret"]);
        cluster.etcdctl(0, &["role", "add", "root"]);
        cluster.etcdctl(0, &["user", "grant-role", "root", "root"]);
        cluster.etcdctl(0, &["auth", "enable"]);
        let spec = cluster.specs().remove(0);
        let client = Layout::new(cluster.pki()).client();
        let at = now();
        issue(&client, &authority(&cluster), Client, &[], at);
        let query = MemberQuery { hash_at: Some(0), hash_up_to: None, timeout_ms: 5000 };
        let routes = Routes::new(NoForward);
        let MemberProbe::Serving(status) =
            member_probe(&routes, &spec, &credentials(&spec), query).await
        else {
            panic!("serving");
        };
        assert!(status.denied.is_some(), "{version}: {status:?}");
    }
}

/// Keys must not get into logs.
#[runbook_test::needs(server)]
#[tokio::test]
async fn debug_output_contains_no_key() {
    let cluster = TestCluster::prepare(&ClusterOptions::default());
    cluster.issue_certificates(now());
    let spec = cluster.specs().remove(0);
    let shown = format!("{:?}", credentials(&spec));
    let key = fs::read_to_string(Layout::new(cluster.pki()).client().key).unwrap();
    let body = key.lines().nth(1).unwrap();
    assert!(!shown.contains(body) && !shown.contains("PRIVATE"), "{shown}");
    assert!(shown.contains("client.crt"), "{shown}");
    fs::write(Layout::new(cluster.pki()).client().key, format!("garbage {body}")).unwrap();
    let error = Credentials::load(&spec, &CredentialFiles::default()).unwrap_err();
    assert!(!format!("{error} {error:?}").contains(body));
    assert!(
        error.to_string().ends_with(
            "client.key` contains no PEM private key, or has a byte order mark before it"
        )
    );
}

/// The rotation of certificates relies on this: etcd reads its certificate and key for every
/// connection, on both of its ports, but its CA file only when it starts.
#[runbook_test::needs(server)]
#[tokio::test]
async fn etcd_reloads_certificates_but_not_the_ca_file() {
    for version in versions() {
        let mut cluster =
            TestCluster::start(&ClusterOptions { version: &version, ..ClusterOptions::default() });
        let spec = cluster.specs().remove(0);
        let layout = Layout::new(cluster.pki());
        let sans = [spec.address.as_str(), "localhost", "127.0.0.1"];
        let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 5000 };
        let read_serials = || async {
            match member_probe(&Routes::new(NoForward), &spec, &credentials(&spec), query).await {
                MemberProbe::Serving(status) => {
                    (status.certificate_serial, status.certificate_issued)
                }
                silent => panic!("{version}: {silent:?}"),
            }
        };
        let old = authority(&cluster);
        let (first, issued) = read_serials().await;
        assert!(first.is_some() && first == issued);
        issue(&layout.server("e1"), &old, Server, &sans, now());
        let (second, issued) = read_serials().await;
        assert!(second == issued && second != first, "{version}: {second:?}");

        // A CA file with a second CA: we trust it immediately, the member after a restart.
        let new =
            CertificateAuthority::create_successor("test", PrivateKey::generate().unwrap(), now())
                .unwrap();
        fs::write(layout.ca().cert, format!("{}{}", old.pem(), new.pem())).unwrap();
        issue(&layout.server("e1"), &new, Server, &sans, now());
        assert_eq!(
            read_serials().await.0,
            read_serials().await.1,
            "{version}: served by the new CA"
        );
        issue(&layout.client(), &new, Client, &[], now());
        let (cause, text) = probe_error(&spec).await;
        assert_eq!(cause, SilentCause::CertificateRefused, "{version}: {text}");
        assert!(text.contains("MEMBER` rejects `client.crt`"), "{text}");
        cluster.kill(0);
        cluster.start_member(0, "existing");
        cluster.wait_healthy();
        assert!(read_serials().await.0.is_some(), "{version}: both are trusted");

        // After a restart without the old CA, the member rejects certificates of the old CA.
        issue(&layout.client(), &old, Client, &[], now());
        read_serials().await;
        fs::write(layout.ca().cert, new.pem()).unwrap();
        read_serials().await;
        cluster.kill(0);
        cluster.start_member(0, "existing");
        cluster.wait_healthy();
        let (cause, text) = probe_error(&spec).await;
        assert_eq!(cause, SilentCause::CertificateRefused, "{version}: {text}");
        assert!(text.contains("rejects `client.crt`, which was not issued by"), "{text}");
    }
}
