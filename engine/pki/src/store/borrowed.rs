//! A CA's key that belongs to another machine, and is never written to this one.

use secrecy::{ExposeSecret as _, SecretString};

use super::{PkiError, PkiSpec, files};
use crate::ca::CertificateAuthority;
use crate::fault::CertificateFault;
use crate::layout::Layout;
use crate::trust::certificates;

/// Signs certificates in place of a missing `ca.key`.
#[derive(Debug)]
pub struct BorrowedKey {
    /// The CA file next to the key.
    ca: String,
    key: SecretString,
}

impl BorrowedKey {
    /// # Errors
    /// If the key can't sign for any of the certificates in `ca`.
    pub fn new(ca: &str, key: SecretString) -> Result<Self, CertificateFault> {
        CertificateAuthority::load(ca, key.expose_secret())?;
        Ok(Self {
            ca: ca.to_owned(),
            key,
        })
    }

    /// Whether the key of the CA file `theirs` is the one that signs for the CA file `own`. A
    /// rotation appends its new CA, and moves it to the front when the old one stops signing.
    pub fn fits(theirs: &str, own: &str) -> bool {
        matches!((certificates(theirs), certificates(own)), (Ok(theirs), Ok(own)) if own.starts_with(&theirs))
    }
}

/// The key that issues certificates, as PEM. The directory's own key comes first.
pub(super) fn ca_key(spec: &PkiSpec<'_>) -> Result<Option<String>, PkiError> {
    let layout = Layout::new(spec.dir);
    Ok(files::read(&layout.ca().key)?.or_else(|| {
        let borrowed = spec.borrowed_key?;
        BorrowedKey::fits(&borrowed.ca, &layout.read_ca()?)
            .then(|| borrowed.key.expose_secret().to_owned())
    }))
}
