//! A CA's key that is only in memory.

use runbook_pki::store::issuer;
use runbook_pki::{BorrowedKey, import_ca};

use super::*;

#[test]
fn a_borrowed_key_signs_until_the_ca_is_switched() {
    let dir = tempfile::tempdir().unwrap();
    let key = PrivateKey::generate().unwrap();
    let pem = key.pem().to_owned();
    let ca = CertificateAuthority::create("theirs", key, NOW).unwrap();
    let other = PrivateKey::generate().unwrap();
    BorrowedKey::new(ca.pem(), other.pem().into()).unwrap_err();
    let borrowed = BorrowedKey::new(ca.pem(), pem.into()).unwrap();
    import_ca(dir.path(), ca.pem()).unwrap();

    let members = members();
    let spec = PkiSpec { borrowed_key: Some(&borrowed), ..spec(dir.path(), &members) };
    let key_file = dir.path().join("ca.key");
    ensure(&spec, NOW).unwrap();
    rotate(&spec, Rotation::Add, NOW).unwrap();
    assert_eq!(issuer(&spec).unwrap(), ca.pem());
    assert!(!key_file.exists());

    rotate(&spec, Rotation::Switch, NOW).unwrap();
    assert_ne!(issuer(&spec).unwrap(), ca.pem());
    // A company's CA comes without its key. The old CA must not sign in its place.
    fs::remove_file(key_file).unwrap();
    assert_eq!(issuer(&spec), None);
}
