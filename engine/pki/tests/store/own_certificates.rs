//! The user's own CA and certificates: accepted if they are valid, and never replaced.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use runbook_model::action::CertificateNames;
use runbook_pki::{is_issued_by, request};

use super::*;

/// The user's own CA, without its key, and certificates that it issued.
struct OwnCertificates {
    dir: tempfile::TempDir,
    ca: CertificateAuthority,
}

impl OwnCertificates {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let ca = CertificateAuthority::create("corp", PrivateKey::generate().expect("key"), NOW)
            .expect("ca");
        fs::write(dir.path().join("ca.crt"), ca.pem()).expect("write");
        let own = Self { dir, ca };
        let members = members();
        own.issue(&Layout::new(own.dir.path()).client(), CertificateUsage::Client, &[]);
        for m in &members {
            let layout = Layout::new(own.dir.path());
            fs::create_dir(own.dir.path().join(&m.name)).expect("dir");
            let sans: Vec<&str> = m.dns.iter().chain(&m.ips).map(String::as_str).collect();
            own.issue(&layout.peer(&m.name), CertificateUsage::Peer, &sans);
            own.issue(&layout.server(&m.name), CertificateUsage::Server, &sans);
        }
        own
    }

    fn issue(&self, pair: &runbook_pki::layout::Pair, usage: CertificateUsage, sans: &[&str]) {
        let key = PrivateKey::generate().expect("key");
        let leaf = Leaf {
            usage,
            common_name: "own".to_owned(),
            sans: sans.iter().map(|s| (*s).to_owned()).collect(),
            extra_sans: Vec::new(),
            inherits: false,
        };
        let pem = self.ca.issue(&leaf, &key, 30, NOW).expect("issue");
        fs::write(&pair.cert, pem).expect("write");
        fs::write(&pair.key, key.pem()).expect("write");
    }

    fn refusal(&self, now: i64) -> String {
        let members = members();
        let spec = spec(self.dir.path(), &members);
        let before = snapshot(self.dir.path());
        let error = ensure(&spec, now).expect_err("refused");
        assert_eq!(plan(&spec, now).expect_err("refused").to_string(), error.to_string());
        assert_eq!(snapshot(self.dir.path()), before, "nothing is written");
        assert!(!error.help().is_empty());
        assert!(!format!("{error:?} {error}").contains("PRIVATE"));
        let root = format!("{}/", self.dir.path().display());
        error.to_string().replace(&root, "")
    }
}

#[test]
fn accepts_the_users_own_certificates() {
    let own = OwnCertificates::new();
    let members = members();
    let spec = spec(own.dir.path(), &members);
    let before = snapshot(own.dir.path());
    assert_eq!(ensure(&spec, NOW).expect("ensure"), Vec::new());
    assert_eq!(snapshot(own.dir.path()), before);
}

/// The CA signs the requests with `openssl`, on another machine.
#[test]
fn certificates_can_be_requested() {
    let dir = || tempfile::tempdir().expect("temp dir");
    let here = dir();
    let there = dir();
    // `openssl` uses the real time.
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = i64::try_from(now.expect("time").as_secs()).expect("time");
    let key = PrivateKey::generate().expect("key");
    fs::write(there.path().join("ca.key"), key.pem()).expect("write");
    let ca = CertificateAuthority::create("corp", key, now).expect("ca");
    for dir in [&here, &there] {
        fs::write(dir.path().join("ca.crt"), ca.pem()).expect("write");
    }
    let members = members();
    let spec = spec(here.path(), &members);
    let error = ensure(&spec, now).expect_err("no key of the CA");
    assert!(error.help().contains("runbook csr"), "{error}");

    let requests = request(&spec, 0).expect("requests");
    let count = 1 + 2 * members.len();
    assert_eq!(requests.len(), count, "{requests:?}");
    // Again: the keys stay the same.
    let before = snapshot(here.path());
    request(&spec, 0).expect("requests");
    let keys = |mut files: Vec<(String, Vec<u8>)>| {
        files.retain(|(path, _)| path.ends_with(".key"));
        files
    };
    assert_eq!(keys(snapshot(here.path())), keys(before));

    for path in &requests {
        let signed = Command::new("openssl")
            .args(["x509", "-req", "-copy_extensions", "copy", "-days", "365"])
            .args(["-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial"])
            .arg("-in")
            .arg(path)
            .arg("-out")
            .arg(path.with_extension("crt"))
            .current_dir(there.path())
            .output()
            .expect("openssl");
        assert!(signed.status.success(), "{signed:?}");
    }
    assert_eq!(request(&spec, 0).expect("requests"), Vec::<PathBuf>::new());
    assert_eq!(ensure(&spec, now + 60).expect("ensure"), Vec::new());
}

/// Clients may connect to any name of the other tool's certificate, also after later renewals.
#[test]
fn renewals_keep_the_names_of_another_cas_certificates() {
    let root = tempfile::tempdir().expect("temp dir");
    sh(
        root.path(),
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ca.key -out ca.crt -days 3650 -subj /CN=etcd-ca",
    );
    let ca = read(&root.path().join("ca.crt"));
    let now = inspect(&ca).expect("inspect").not_before;
    let plain = members();
    let mut first = members();
    first[0].server_names = Some(CertificateNames {
        common_name: Some("etcd-member-1".to_owned()),
        sans: vec!["lb.example".to_owned(), "localhost".to_owned()],
    });
    let mut serials = Vec::new();
    for members in [&first, &plain] {
        let renewal = PkiSpec { renew_s: Some(u64::MAX / 2), ..spec(root.path(), members) };
        ensure(&renewal, now).expect("ensure");
        let pem = read(&root.path().join("e1/server.crt"));
        let info = inspect(&pem).expect("inspect");
        assert_eq!(info.common_name.as_deref(), Some("etcd-member-1"));
        let expected = "e1.example 198.18.0.1 fd00::1 localhost 127.0.0.1 ::1 lb.example";
        assert_eq!(info.sans.join(" "), expected);
        assert!(is_issued_by(&pem, &ca));
        assert!(!is_issued_by(&pem, OwnCertificates::new().ca.pem()));
        serials.push(info.serial);
    }
    assert_ne!(serials[0], serials[1]);
}

#[test]
fn refuses_invalid_certificates_of_the_user() {
    let own = OwnCertificates::new();
    let layout = Layout::new(own.dir.path());
    own.issue(&layout.peer("e1"), CertificateUsage::Client, &["e1.example"]);
    assert_eq!(
        own.refusal(NOW),
        "`e1/peer.crt` is not valid for `198.18.0.1`, `fd00::1`: it names `e1.example`",
    );
    own.issue(
        &layout.peer("e1"),
        CertificateUsage::Client,
        &["e1.example", "198.18.0.1", "fd00::1"],
    );
    assert_eq!(own.refusal(NOW), "`e1/peer.crt` does not allow serverAuth");
    assert_eq!(own.refusal(NOW + 31 * DAY), "`client.crt` expired on 2027-02-14T08:00:00Z",);
    assert_eq!(own.refusal(NOW - DAY), "`ca.crt` is not valid before 2027-01-15T07:55:00Z",);
    fs::write(layout.client().key, PrivateKey::generate().expect("key").pem()).expect("write");
    assert_eq!(own.refusal(NOW), "`client.crt` does not match the private key next to it",);
    fs::remove_file(layout.client().key).expect("remove");
    assert_eq!(own.refusal(NOW), "`client.crt` has no private key next to it",);
    fs::remove_file(layout.client().cert).expect("remove");
    assert_eq!(
        own.refusal(NOW),
        "`client.crt` is missing, and runbook can't issue it without `ca.key`",
    );
    fs::remove_file(layout.ca().cert).expect("remove");
    own.issue(&layout.client(), CertificateUsage::Client, &[]);
    assert_eq!(own.refusal(NOW), "`client.crt` exists, but the `ca.crt` that issued it is missing",);
}

#[test]
fn refuses_certificates_of_another_ca() {
    let own = OwnCertificates::new();
    let other = CertificateAuthority::create("other", PrivateKey::generate().expect("key"), NOW)
        .expect("ca");
    fs::write(own.dir.path().join("ca.crt"), other.pem()).expect("write");
    assert_eq!(
        own.refusal(NOW),
        "`client.crt` was not issued by the CA `O=runbook, CN=other etcd CA`: its issuer is `O=runbook, CN=corp etcd CA`",
    );
    let same_name = CertificateAuthority::create("corp", PrivateKey::generate().expect("key"), NOW)
        .expect("ca");
    fs::write(own.dir.path().join("ca.crt"), same_name.pem()).expect("write");
    assert!(own.refusal(NOW).starts_with("`client.crt` was not issued by the CA"));
    let leaf = fs::read_to_string(own.dir.path().join("client.crt")).expect("read");
    fs::write(own.dir.path().join("ca.crt"), leaf).expect("write");
    assert_eq!(own.refusal(NOW), "`ca.crt` is not a CA");
    fs::write(own.dir.path().join("ca.crt"), "hello").expect("write");
    assert_eq!(
        own.refusal(NOW),
        "`ca.crt` contains no PEM certificate, or has a byte order mark before it"
    );
}

/// In the formats of OpenSSL, cfssl and kubeadm.
#[test]
fn issues_certificates_with_the_users_ca() {
    for (make, header) in [
        (
            "openssl ecparam -name prime256v1 -genkey -noout -out ca.key",
            "-----BEGIN EC PRIVATE KEY-----",
        ),
        (
            "openssl ecparam -name secp384r1 -genkey -noout -out ca.key",
            "-----BEGIN EC PRIVATE KEY-----",
        ),
        ("openssl ecparam -name secp521r1 -genkey -out ca.key", "-----BEGIN EC PRIVATE KEY-----"),
        ("openssl genrsa -out ca.key 1024", "-----BEGIN PRIVATE KEY-----"),
        ("openssl genrsa -traditional -out ca.key 2048", "-----BEGIN RSA PRIVATE KEY-----"),
        ("openssl genpkey -algorithm RSA -out ca.key", "-----BEGIN PRIVATE KEY-----"),
        ("openssl genpkey -algorithm ed25519 -out ca.key", "-----BEGIN PRIVATE KEY-----"),
    ] {
        let dir = tempfile::tempdir().expect("temp dir");
        sh(
            dir.path(),
            &format!(
                "{make}
                openssl req -x509 -new -key ca.key -subj '/C=DE/O=Corp/CN=Corp Root' -days 30 -out ca.crt"
            ),
        );
        let key = fs::read_to_string(dir.path().join("ca.key")).expect("read");
        assert!(key.contains(header), "{make}");
        let members = members();
        let now = inspect(&fs::read_to_string(dir.path().join("ca.crt")).expect("read"))
            .expect("inspect")
            .not_before;
        let spec = spec(dir.path(), &members);
        let planned = plan(&spec, now).expect("plan");
        assert_eq!(planned[0].to_string(), "keep `ca.crt`, which is your own");
        assert_eq!(ensure(&spec, now).expect(make).len(), 5);
        assert_eq!(ensure(&spec, now).expect(make), Vec::new());
        sh(dir.path(), "openssl verify -CAfile ca.crt e1/server.crt e2/peer.crt client.crt");
        assert_eq!(fs::read_to_string(dir.path().join("ca.key")).expect("read"), key);
    }
}

#[test]
fn refuses_unusable_ca_keys() {
    let dir = tempfile::tempdir().expect("temp dir");
    let members = members();
    let refusal = |make: &str| {
        sh(dir.path(), make);
        let now = inspect(&fs::read_to_string(dir.path().join("ca.crt")).expect("read"))
            .expect("inspect")
            .not_before;
        let error = ensure(&spec(dir.path(), &members), now).expect_err("refused");
        error.to_string().replace(&format!("{}/", dir.path().display()), "")
    };
    assert_eq!(
        refusal(
            "openssl ecparam -name secp256k1 -genkey -noout -out ca.key
             openssl req -x509 -new -key ca.key -subj /CN=Root -days 30 -out ca.crt",
        ),
        "`ca.key` contains no EC P-256, P-384 or P-521, RSA or Ed25519 key",
    );
    assert_eq!(
        refusal(
            "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -aes256 -pass pass:x -out ca.key
             openssl req -x509 -new -key ca.key -passin pass:x -subj /CN=Root -days 30 -out ca.crt",
        ),
        "`ca.key` contains a private key with a passphrase, which etcd can't read",
    );
    assert_eq!(
        refusal(
            "openssl ecparam -name prime256v1 -genkey -noout -out other.key
             openssl req -x509 -new -key other.key -subj /CN=Root -days 30 -out ca.crt
             openssl ecparam -name prime256v1 -genkey -noout -out ca.key",
        ),
        "`ca.crt` does not match the private key next to it",
    );
}

#[test]
fn never_renews_the_users_own_certificates() {
    let root = tempfile::tempdir().expect("temp dir");
    let members = members();
    let plain = spec(root.path(), &members);
    sh(
        root.path(),
        "openssl ecparam -name prime256v1 -genkey -noout -out ca.key
        openssl req -x509 -new -key ca.key -subj '/O=Corp/CN=Corp Root' -days 100 -out ca.crt",
    );
    let now = inspect(&read(&root.path().join("ca.crt"))).expect("inspect").not_before;
    ensure(&plain, now).expect("ensure");
    let refused = |to: Rotation| {
        let before = snapshot(root.path());
        let error = rotate(&plain, to, now).expect_err("own");
        assert_eq!(snapshot(root.path()), before);
        error
    };
    fs::remove_file(root.path().join("ca.crt")).expect("remove");
    fs::remove_dir_all(root.path().join("e1")).expect("remove");
    fs::remove_dir_all(root.path().join("e2")).expect("remove");
    fs::remove_file(root.path().join("client.crt")).expect("remove");
    ensure(&plain, now).expect("a new CA");
    sh(
        root.path(),
        "openssl req -new -key client.key -subj '/O=Corp/CN=root' -out client.csr
        echo extendedKeyUsage=clientAuth > client.ext
        openssl x509 -req -in client.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 20 -extfile client.ext -out client.crt",
    );
    // OpenSSL uses the system clock, which may be a second ahead.
    let now = inspect(&read(&root.path().join("client.crt"))).expect("inspect").not_before;
    assert!(matches!(refused(Rotation::Add), PkiError::OwnLeaf { .. }));
    let before = snapshot(root.path());
    let renewal = PkiSpec { renew_s: Some(30 * 86_400), ..plain };
    let error = ensure(&renewal, now).expect_err("own");
    assert!(matches!(error, PkiError::CannotRenew { own: true, .. }), "{error}");
    assert!(error.to_string().contains("runbook never replaces your own certificates"));
    assert!(error.help().contains("replace it with a new certificate and key"));
    assert_eq!(snapshot(root.path()), before);
    // It is still valid: without a request to renew it, it is fine.
    assert_eq!(ensure(&plain, now).expect("ensure"), Vec::new());
}
