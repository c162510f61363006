//! Whether a member accepts a peer's certificate with the CA file on its disk.

use runbook_model::host::HostName;
use runbook_model::peer_tls::PeerCheck;
use runbook_pki::peer_refusal;

use super::*;

#[test]
fn a_ca_that_etcd_cannot_read_accepts_nothing() {
    let dir = tempfile::tempdir().unwrap();
    ensure(&spec(dir.path(), &members()), NOW).unwrap();
    let ca = read(&dir.path().join("ca.crt"));
    let certificate = read(&dir.path().join("e1/peer.crt"));
    let accepts = |trusted: &str| {
        let check = PeerCheck {
            verifier: &HostName::new("e2"),
            trusted,
            owner: &HostName::new("e1"),
            file: "peer.crt",
            certificate: &certificate,
            dialed: "198.18.0.1".to_owned(),
            is_for_dialing: true,
            allowed_names: Vec::new(),
        };
        peer_refusal(&check, NOW).is_none()
    };
    assert!(accepts(&ca));
    assert!(accepts(&format!("\u{feff}a comment\n{ca}")));
    assert!(!accepts(&format!("\u{feff}{ca}")));
    assert!(!accepts(""));
}
