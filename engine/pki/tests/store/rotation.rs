//! Replaces the CA.

use super::*;

/// Whether OpenSSL trusts a certificate with this `ca.crt`, by the strict rules of X.509.
fn is_trusted(ca: &Path, cert: &Path) -> bool {
    let out = Command::new("openssl")
        .args(["verify", "-x509_strict", "-attime", &NOW.to_string()])
        .arg("-CAfile")
        .args([ca, cert])
        .output();
    out.expect("openssl").status.success()
}

/// Checks what is trusted and issued in each state, and that each is reached only once.
#[test]
fn rotates_the_ca_without_an_outage() {
    let root = tempfile::tempdir().expect("temp dir");
    let dir = root.path().join("pki");
    let backup_dir = root.path().join("pki.r1");
    let members = members();
    let base = spec(&dir, &members);
    ensure(&base, NOW).expect("ensure");
    let rotation = PkiSpec { backup_dir: Some(&backup_dir), ..base };
    let layout = Layout::new(&dir);
    let ca = layout.ca();
    let server = layout.server("e1").cert;
    let old = root.path().join("old.crt");
    fs::copy(&ca.cert, &old).expect("copy");
    let old_leaf = root.path().join("leaf.crt");
    fs::copy(&server, &old_leaf).expect("copy");

    for early in [Rotation::Switch, Rotation::Drop] {
        let before = snapshot(&dir);
        let refused = rotate(&rotation, early, NOW);
        assert!(early == Rotation::Drop && refused.as_ref().is_ok_and(|c| !c) || refused.is_err());
        assert_eq!(snapshot(&dir), before);
    }
    let reach = |to: Rotation| {
        let planned = plan_rotation(&rotation, to, NOW).expect("plan");
        assert!(planned.is_some(), "{to:?}");
        assert!(rotate(&rotation, to, NOW).expect("rotate"));
        let after = snapshot(&dir);
        assert!(!rotate(&rotation, to, NOW).expect("again"), "{to:?} twice");
        assert_eq!(snapshot(&dir), after);
    };

    reach(Rotation::Add);
    assert_eq!(mode(&layout.next_key()), 0o600);
    assert!(is_trusted(&ca.cert, &old_leaf));
    // The old CA, which everyone trusts, still issues certificates.
    assert_eq!(ensure(&rotation, NOW).expect("ensure"), Vec::new());
    let error = rotate(&rotation, Rotation::Drop, NOW).expect_err("early");
    assert!(matches!(error, PkiError::NotSwitched { .. }));

    reach(Rotation::Switch);
    assert!(!layout.next_key().exists());
    let error = rotate(&rotation, Rotation::Drop, NOW).expect_err("leaves of the old one");
    assert!(matches!(error, PkiError::OldCaInUse { .. }), "{error}");
    assert_eq!(ensure(&rotation, NOW).expect("ensure").len(), 5);
    assert!(is_trusted(&ca.cert, &server) && is_trusted(&ca.cert, &old_leaf));
    assert!(!is_trusted(&old, &server));
    // Already past this state, so a new run can continue from here.
    assert!(!rotate(&rotation, Rotation::Add, NOW).expect("already added"));

    reach(Rotation::Drop);
    assert!(is_trusted(&ca.cert, &server) && !is_trusted(&ca.cert, &old_leaf));
    for (purpose, cert) in [
        ("sslserver", layout.server("e2").cert),
        ("sslclient", layout.peer("e1").cert),
        ("sslclient", layout.client().cert),
    ] {
        openssl_verify(&dir, purpose, &cert);
    }
    let subject = inspect(&read(&ca.cert)).expect("inspect").subject;
    assert_eq!(subject, "O=runbook, CN=blue etcd CA 2027-01-15T08:00:00Z");
    assert_eq!(read(&backup_dir.join("ca.crt")), read(&old));
    assert_eq!(mode(&backup_dir.join("ca.key")), 0o600);
    assert_eq!(ensure(&rotation, NOW).expect("ensure"), Vec::new());
}

/// The rotation is interrupted between any two of its files.
#[test]
fn resumes_an_interrupted_rotation() {
    let members = members();
    let key = |path: &Path| PrivateKey::from_pem(&read(path)).expect("key");
    for interruption in
        ["next key alone", "key switched", "certificates switched", "half rolled back"]
    {
        let root = tempfile::tempdir().expect("temp dir");
        let spec = spec(root.path(), &members);
        ensure(&spec, NOW).expect("ensure");
        let layout = Layout::new(root.path());
        let ca = layout.ca();
        let alone = read(&ca.cert);
        let old_key = read(&ca.key);
        rotate(&spec, Rotation::Add, NOW).expect("add");
        let next = read(&layout.next_key());
        match interruption {
            "next key alone" => fs::write(&ca.cert, &alone).expect("write"),
            "key switched" => fs::write(&ca.key, &next).expect("write"),
            "certificates switched" => {
                rotate(&spec, Rotation::Switch, NOW).expect("switch");
                fs::write(layout.next_key(), &next).expect("write");
            }
            _ => {
                rotate(&spec, Rotation::Switch, NOW).expect("switch");
                fs::write(&ca.key, &old_key).expect("write");
            }
        }
        rotate(&spec, Rotation::Add, NOW).expect(interruption);
        rotate(&spec, Rotation::Switch, NOW).expect(interruption);
        ensure(&spec, NOW).expect(interruption);
        assert!(rotate(&spec, Rotation::Drop, NOW).expect(interruption), "{interruption}");
        assert!(!layout.next_key().exists());
        assert_eq!(read(&ca.cert).matches("BEGIN").count(), 1);
        CertificateAuthority::load(&read(&ca.cert), &read(&ca.key)).expect(interruption);
        let expected = if interruption == "half rolled back" { old_key } else { next };
        assert_eq!(key(&ca.key).pem(), expected, "{interruption}");
        assert_eq!(ensure(&spec, NOW).expect(interruption), Vec::new());
    }
}

#[test]
fn replaces_another_tools_ca_without_its_key() {
    let root = tempfile::tempdir().expect("temp dir");
    sh(
        root.path(),
        "new='-x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 100'
        openssl req $new -subj /CN=etcd-ca -keyout old.key -out old.crt
        mkdir pki
        openssl req $new -subj /CN=admin -CA old.crt -CAkey old.key -addext basicConstraints=CA:FALSE \
            -keyout pki/client.key -out pki/client.crt",
    );
    let dir = root.path().join("pki");
    let old = read(&root.path().join("old.crt"));
    let layout = Layout::new(&dir);
    let client = || inspect(&read(&layout.client().cert)).expect("inspect");
    let now = client().not_before;
    let members = members();
    let spec = spec(&dir, &members);
    runbook_pki::import_ca(&dir, &old).expect("import");
    let trusted = || read(&layout.ca().cert).matches("BEGIN").count();
    for to in [Rotation::Add, Rotation::Switch] {
        assert!(rotate(&spec, to, now).expect("rotate"), "{to:?}");
        assert!(!rotate(&spec, to, now).expect("again"), "{to:?}");
        assert!(!rotate(&spec, Rotation::Add, now).expect("a new run"));
        assert_eq!(trusted(), 2);
    }
    let error = rotate(&spec, Rotation::Drop, now).expect_err("the client has the old CA");
    assert!(matches!(error, PkiError::OldCaInUse { .. }), "{error}");
    ensure(&spec, now).expect("reissue");
    assert!(rotate(&spec, Rotation::Drop, now).expect("drop"));
    assert!(trusted() == 1 && !read(&layout.ca().cert).contains(&old));
    assert!(!layout.former_ca().exists());

    // The common name may be an etcd user, so it outlasts later renewals, too.
    let first = client().serial;
    let renewal = PkiSpec { renew_s: Some(36_500 * 86_400), ..spec };
    ensure(&renewal, now).expect("renew");
    assert_ne!(client().serial, first);
    assert_eq!(client().common_name.as_deref(), Some("admin"));
}
