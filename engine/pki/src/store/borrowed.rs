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
    /// None in a plan, which only knows that its run will get the key.
    key: Option<SecretString>,
}

impl BorrowedKey {
    /// # Errors
    /// If the key can't sign for any of the certificates in `ca`.
    pub fn new(ca: &str, key: SecretString) -> Result<Self, CertificateFault> {
        CertificateAuthority::load(ca, key.expose_secret())?;
        Ok(Self { ca: ca.to_owned(), key: Some(key) })
    }

    /// For a plan: it shows what the key would sign, and signs nothing.
    pub fn unread(ca: &str) -> Self {
        Self { ca: ca.to_owned(), key: None }
    }

    /// The CA file of an [unread](Self::unread) key. The run copies it to a directory that has none.
    pub fn ca_to_import(&self) -> Option<&str> {
        self.key.is_none().then_some(&self.ca)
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
        let key = borrowed.key.as_ref()?;
        BorrowedKey::fits(&borrowed.ca, &layout.read_ca()?).then(|| key.expose_secret().to_owned())
    }))
}
