//! We accept exactly the certificates that `etcdctl` accepts. `openssl` makes them, and a real
//! member serves them.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::etcd;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use etcd::{ClusterOptions, TestCluster};
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_world::etcd::{CredentialFiles, Credentials, NoForward, Routes, member_probe};

/// `root NAME [EXTENSION...]` and `issue NAME ISSUER [EXTENSION...]` write `NAME.crt` and
/// `NAME.key`. Without extensions, a certificate has version 1. `KEY` and `SIGN` are options for
/// `openssl genpkey` and `openssl x509`.
const FUNCTIONS: &str = r#"
set -e
KEY='EC -pkeyopt ec_paramgen_curve:P-256' SIGN='-days 30' CA=basicConstraints=critical,CA:TRUE
IP=subjectAltName=IP:$ADDRESS
make() {
  name=$1 signer=$2; shift 2
  [ -e $name.key ] || openssl genpkey -algorithm $KEY -out $name.key
  printf '%s\n' "$@" >extensions
  openssl req -new -key $name.key -subj /CN=$name -out request
  openssl x509 -req -in request $signer $SIGN ${1:+-extfile extensions} -out $name.crt
}
root() { name=$1; shift; make $name "-key $name.key" "$@"; }
issue() { name=$1 ca=$2; shift 2; make $name "-CA $ca.crt -CAkey $ca.key" "$@"; }
leaves() { issue server $1 $IP; issue client $1 extendedKeyUsage=clientAuth; }
usual() { root ca $CA; leaves ca; }
for_all() { for name in server client; do cp ca.crt $name.crt; cp ca.key $name.key; done; }
by_middle() { leaves middle; cat middle.crt >>server.crt; cat middle.crt >>client.crt; }
"#;

const ACCEPTED: [&str; 14] = [
    "root ca $CA; issue server ca $IP; issue client ca",
    "root ca; leaves ca",
    "root ca $CA $IP; for_all",
    "root ca $IP; for_all",
    "KEY='EC -pkeyopt ec_paramgen_curve:P-521'; usual",
    "KEY='EC -pkeyopt ec_paramgen_curve:P-384'; usual",
    "SIGN=\"$SIGN -sha512\"; usual",
    "KEY=ed25519; usual",
    "KEY='RSA -pkeyopt rsa_keygen_bits:1024'; usual",
    "KEY=RSA SIGN=\"$SIGN -sha384 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest\"; usual",
    "openssl ecparam -name secp521r1 -genkey -out client.key; usual",
    "usual; openssl ec -in client.key -no_public -out new; mv new client.key",
    "root ca $CA; issue middle ca $CA,pathlen:0; by_middle",
    "root ca $CA \"nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0\"; leaves ca",
];

/// In all of these, it's the server's certificate that is wrong.
const REFUSED: [&str; 13] = [
    "usual; issue server ca subjectAltName=IP:198.18.0.9",
    "usual; issue server ca $IP extendedKeyUsage=clientAuth",
    "usual; issue server ca $IP 1.2.3.4=critical,DER:0500",
    "usual; root server $CA $IP",
    "usual; SIGN=\"$SIGN -sha1\"; issue server ca $IP",
    "usual; issue server client $IP; cat client.crt >>server.crt",
    "usual; issue middle ca; issue server middle $IP; cat middle.crt >>server.crt",
    "usual; cp ca.crt real.crt; rm ca.key; root ca $CA; issue server ca $IP; mv real.crt ca.crt",
    "usual; SIGN='-days -1'; root ca $CA",
    "root ca $CA keyUsage=digitalSignature; leaves ca",
    "root ca $CA,pathlen:0; issue middle ca $CA; by_middle",
    "root ca $CA extendedKeyUsage=clientAuth; leaves ca",
    "root ca $CA \"nameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0\"; leaves ca",
];

/// Serves the certificates that a script makes. Returns whether `etcdctl` gets an answer, and what
/// we get.
async fn ask(script: &str, flags: &[&str]) -> (bool, MemberProbe) {
    let mut cluster = TestCluster::prepare(&ClusterOptions { flags, ..ClusterOptions::default() });
    let spec = cluster.specs().remove(0);
    let pki = cluster.pki();
    std::fs::create_dir_all(pki.join("e1")).unwrap();
    let install = "for end in crt key; do cp server.$end e1/; cp server.$end e1/peer.$end; done";
    let made = Command::new("sh")
        .args(["-c", &format!("{FUNCTIONS}\n{script}\n{install}")])
        .env("ADDRESS", &spec.address)
        .current_dir(&pki)
        .output()
        .unwrap();
    assert!(made.status.success(), "{script}: {made:?}");
    cluster.start_member(0, "new");
    cluster.wait_healthy();
    let credentials = Credentials::load(&spec, &CredentialFiles::default()).unwrap();
    let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: 30_000 };
    let routes = Routes::new(NoForward);
    let ours = member_probe(&routes, &spec, &Arc::new(credentials), query).await;
    // etcdctl tries again until its time is over, so it gets little time if it's likely to fail.
    let limit = Duration::from_secs(if is_serving(&ours) { 30 } else { 1 });
    (etcdctl_works(&cluster, &pki, limit), ours)
}

fn etcdctl_works(cluster: &TestCluster, pki: &Path, limit: Duration) -> bool {
    let asked = Command::new(cluster.bin.join("etcdctl"))
        .args(["--endpoints", &cluster.specs()[0].client_url()])
        .args(["--cacert=ca.crt", "--cert=client.crt", "--key=client.key"])
        .arg(format!("--command-timeout={}s", limit.as_secs()))
        .args(["get", "key"])
        .current_dir(pki)
        .output();
    asked.unwrap().status.success()
}

fn is_serving(probe: &MemberProbe) -> bool {
    matches!(probe, MemberProbe::Serving(_))
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn accepts_what_etcdctl_accepts() {
    for script in ACCEPTED {
        let (etcdctl_works, ours) = ask(script, &[]).await;
        assert!(is_serving(&ours), "{script}: {ours:?}");
        assert!(etcdctl_works, "{script}");
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn accepts_unusual_keys_with_tls_1_2() {
    for script in ACCEPTED.iter().filter(|script| script.starts_with("KEY=")) {
        let (_, ours) = ask(script, &["--tls-max-version", "TLS1.2"]).await;
        assert!(is_serving(&ours), "{script}: {ours:?}");
    }
}

#[runbook_test::needs(server)]
#[tokio::test]
async fn refuses_what_etcdctl_refuses() {
    for script in REFUSED {
        let (etcdctl_works, ours) = ask(script, &[]).await;
        let is_refused = matches!(&ours, MemberProbe::Silent { detail, .. } if detail.starts_with("the certificate of"));
        assert!(is_refused, "{script}: {ours:?}");
        assert!(!etcdctl_works, "{script}");
    }
}
