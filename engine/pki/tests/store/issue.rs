//! Creates the certificates of a cluster, and issues new ones for those that are no longer valid.

use super::*;

#[test]
fn creates_everything_once() {
    let root = tempfile::tempdir().expect("temp dir");
    let dir = root.path().join("deep/pki");
    let members = members();
    let spec = spec(&dir, &members);

    let planned = plan(&spec, NOW).expect("plan");
    assert!(!dir.exists(), "plan writes nothing");
    assert!(planned.iter().all(|c| c.action == CertificateAction::Create));
    assert_eq!(ensure(&spec, NOW).expect("ensure"), planned);
    assert_eq!(ensure(&spec, NOW + DAY).expect("again"), Vec::new());

    let layout = Layout::new(&dir);
    for pair in [layout.ca(), layout.client(), layout.server("e1"), layout.peer("e2")] {
        assert_eq!(mode(&pair.key), 0o600, "{}", pair.key.display());
        assert_eq!(mode(&pair.cert), 0o644);
        assert_eq!(mode(pair.key.parent().expect("parent")), 0o700);
    }
    let left: Vec<_> =
        fs::read_dir(dir.join("e1")).expect("dir").map(|e| e.expect("entry").file_name()).collect();
    assert_eq!(left.len(), 4, "{left:?}");
}

#[test]
fn openssl_accepts_the_certificates() {
    let dir = tempfile::tempdir().expect("temp dir");
    let members = members();
    ensure(&spec(dir.path(), &members), NOW).expect("ensure");
    let layout = Layout::new(dir.path());
    for (purpose, cert) in [
        ("sslserver", layout.server("e1").cert),
        ("sslclient", layout.server("e1").cert),
        ("sslserver", layout.peer("e2").cert),
        ("sslclient", layout.peer("e2").cert),
        ("sslclient", layout.client().cert),
    ] {
        openssl_verify(dir.path(), purpose, &cert);
    }
    let out = Command::new("openssl")
        .args(["x509", "-noout", "-text", "-in"])
        .arg(layout.server("e1").cert)
        .output()
        .expect("openssl");
    let text = String::from_utf8(out.stdout).expect("utf-8");
    for part in [
        "O = runbook, CN = e1",
        "DNS:e1.example, IP Address:198.18.0.1, IP Address:FD00:0:0:0:0:0:0:1, DNS:localhost, IP Address:127.0.0.1, IP Address:0:0:0:0:0:0:0:1",
        "X509v3 Authority Key Identifier",
        "X509v3 Subject Key Identifier",
        "CA:FALSE",
        "prime256v1",
        "TLS Web Server Authentication, TLS Web Client Authentication",
    ] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
}

#[test]
fn inspects_certificates() {
    let dir = tempfile::tempdir().expect("temp dir");
    let members = members();
    ensure(&spec(dir.path(), &members), NOW).expect("ensure");
    let layout = Layout::new(dir.path());
    let ca = inspect(&fs::read_to_string(layout.ca().cert).expect("read")).expect("inspect");
    assert!(ca.is_ca);
    assert_eq!(ca.subject, "O=runbook, CN=blue etcd CA");
    assert_eq!(ca.not_before, NOW - 300);
    assert_eq!(ca.not_after, NOW + 3653 * DAY);
    let peer =
        inspect(&fs::read_to_string(layout.peer("e2").cert).expect("read")).expect("inspect");
    assert_eq!(peer.issuer, ca.subject);
    assert_eq!(peer.sans, ["e2.example", "198.18.0.2", "fd00::2"]);
    assert_eq!(peer.usages, ["serverAuth", "clientAuth"]);
    assert_eq!(peer.not_after, NOW + 365 * DAY);
    let client =
        inspect(&fs::read_to_string(layout.client().cert).expect("read")).expect("inspect");
    assert_eq!(client.subject, "O=runbook, CN=root");
    assert_eq!(client.usages, ["clientAuth"]);
}

#[test]
fn reissues_only_invalid_certificates() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut members = members();
    ensure(&spec(dir.path(), &members), NOW).expect("ensure");
    let layout = Layout::new(dir.path());
    let ca = fs::read(layout.ca().cert).expect("read");
    let e2 = fs::read(layout.server("e2").cert).expect("read");

    members[0].ips.push("198.18.0.9".to_owned());
    let changed = ensure(&spec(dir.path(), &members), NOW).expect("ensure");
    let items: Vec<_> = changed.iter().map(|c| &c.certificate).collect();
    assert_eq!(
        items,
        [&CertificateId::Server("e1".to_owned()), &CertificateId::Peer("e1".to_owned())]
    );
    assert_eq!(
        changed[0].to_string(),
        "reissue `e1/server.crt`: the current one is not valid for `198.18.0.9`: it names `e1.example`, `198.18.0.1`, `fd00::1`, `localhost`, `127.0.0.1`, `::1`"
    );
    assert_eq!(fs::read(layout.server("e2").cert).expect("read"), e2);

    let near = NOW + 365 * DAY - 3600;
    let changed = ensure(&spec(dir.path(), &members), near).expect("ensure");
    assert_eq!(changed.len(), 5);
    assert!(changed.iter().all(|c| matches!(c.action, CertificateAction::Renew { .. })));
    assert_eq!(fs::read(layout.ca().cert).expect("read"), ca);

    let late = NOW + 3000 * DAY;
    let changed = ensure(&spec(dir.path(), &members), late).expect("ensure");
    assert!(changed.iter().all(|c| matches!(
        c.action,
        CertificateAction::Reissue { why: CertificateFault::Expired { .. } }
    )));
    // No leaf outlives the CA.
    let last = NOW + 3653 * DAY - 100 * DAY;
    ensure(&spec(dir.path(), &members), last + 50 * DAY).expect("ensure");
    let leaf = inspect(&fs::read_to_string(layout.client().cert).expect("read")).expect("inspect");
    assert_eq!(leaf.not_after, NOW + 3653 * DAY);
}

#[test]
fn repairs_what_an_interrupted_run_left() {
    let dir = tempfile::tempdir().expect("temp dir");
    let members = members();
    let spec = spec(dir.path(), &members);
    let layout = Layout::new(dir.path());
    let key = PrivateKey::generate().expect("key");
    fs::write(layout.ca().key, key.pem()).expect("write");
    ensure(&spec, NOW).expect("a lone key gets a certificate");
    assert_eq!(fs::read_to_string(layout.ca().key).expect("read"), key.pem());
    // The key is new, the certificate still the old one.
    fs::write(layout.peer("e1").key, PrivateKey::generate().expect("key").pem()).expect("write");
    fs::remove_file(layout.server("e2").cert).expect("remove");
    fs::remove_file(layout.client().key).expect("remove");
    let changed = ensure(&spec, NOW).expect("ensure");
    let texts: Vec<_> = changed.iter().map(ToString::to_string).collect();
    assert_eq!(
        texts,
        [
            "reissue `client.crt`: the current one contains no PEM private key, or has a byte order mark before it",
            "reissue `e1/peer.crt`: the current one does not match the private key next to it",
            "create `e2/server.crt`",
        ]
    );
    assert_eq!(ensure(&spec, NOW).expect("ensure"), Vec::new());
}

#[test]
fn compares_addresses_as_addresses() {
    let dir = tempfile::tempdir().expect("temp dir");
    let mut members = members();
    ensure(&spec(dir.path(), &members), NOW).expect("ensure");
    members[0].ips[1] = "FD00:0::1".to_owned();
    assert!(members[0].ips[1].parse::<IpAddr>().is_ok());
    assert_eq!(ensure(&spec(dir.path(), &members), NOW).expect("ensure"), Vec::new());
}

#[test]
fn refuses_member_names_that_lead_outside() {
    let dir = tempfile::tempdir().expect("temp dir");
    for name in ["../e1", "/etc", "", "..", "a/b", "a\0b"] {
        let mut members = members();
        members[1].name = name.to_owned();
        let error = ensure(&spec(dir.path(), &members), NOW).expect_err("refused");
        assert!(matches!(error, PkiError::BadName { .. }), "{error}");
    }
    assert_eq!(fs::read_dir(dir.path()).expect("dir").count(), 0);
}
