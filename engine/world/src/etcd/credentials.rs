//! The control host's credentials for a cluster's members.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use runbook_model::cluster::SilentCause;
use runbook_model::host::{MemberSpec, Scheme};
use runbook_pki::layout::Layout;
use runbook_pki::{CertificateFault, SigningKey, Trust, certificates, inspect_der};
use runbook_text::limited;
use rustls::pki_types::CertificateDer;
use secrecy::{ExposeSecret as _, SecretString};

use super::login::{EtcdUser, Login};

/// Files to use instead of those in `pki_dir`. The command line reads them from `ETCDCTL_CACERT`,
/// `ETCDCTL_CERT` and `ETCDCTL_KEY`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CredentialFiles {
    /// The CA that members' certificates are checked with.
    pub cacert: Option<PathBuf>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The name that the member's certificate must be valid for. Default: the member's address.
    pub server_name: Option<String>,
}

/// How to authenticate to members: not at all over plain HTTP, or with a CA and usually a client
/// certificate. If etcd's authentication is enabled, it may ask for a login as well. `Debug` shows no
/// key and no password.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub(crate) tls: Option<Arc<TlsCredentials>>,
    pub(crate) login: Option<Arc<Login>>,
}

pub(crate) struct TlsCredentials {
    pub(crate) ca: PathBuf,
    pub(crate) trust: Trust,
    pub(crate) identity: Option<Identity>,
    pub(crate) server_name: Option<String>,
}

impl std::fmt::Debug for TlsCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsCredentials")
            .field("trust", &self.trust.subject())
            .field("identity", &self.identity.as_ref().map(|i| &i.path))
            .field("server_name", &self.server_name)
            .finish()
    }
}

/// A CA, a client certificate and its key, as PEM text.
#[derive(Debug)]
pub struct ClientPem {
    pub ca: String,
    pub cert: String,
    pub key: SecretString,
}

/// A client certificate and its key.
pub(crate) struct Identity {
    pub(crate) path: PathBuf,
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: SigningKey,
}

#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("cannot read `{}`: {source}", path.display())]
    File { path: PathBuf, source: std::io::Error },
    #[error("`{}` {fault}", path.display())]
    Invalid { path: PathBuf, fault: CertificateFault },
    /// A certificate without its key, or a key without its certificate.
    #[error("`{}` exists, but `{}` doesn't", present.display(), absent.display())]
    Incomplete { present: PathBuf, absent: PathBuf },
    #[error("cannot read the password file `{}`: {source}", path.display())]
    PasswordFile { path: PathBuf, source: std::io::Error },
}

impl CredentialsError {
    /// How to fix it.
    pub fn help(&self) -> &'static str {
        match self {
            CredentialsError::File { .. } => {
                "set `pki_dir` in the inventory to the directory with ca.crt, client.crt and client.key, or set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY"
            }
            CredentialsError::Invalid { .. } => {
                "replace it with a valid certificate from the cluster's CA, or check the control node's clock"
            }
            CredentialsError::Incomplete { .. } => "a client needs both a certificate and its key",
            CredentialsError::PasswordFile { .. } => {
                "set `etcd_password_file` to a file on the control node with the password of `etcd_username`"
            }
        }
    }

    /// The cause that a probe reports.
    pub(crate) fn cause(&self) -> SilentCause {
        match self {
            CredentialsError::PasswordFile { .. } => SilentCause::Denied,
            _ => SilentCause::NoCertificate,
        }
    }
}

impl Credentials {
    /// For members whose scheme is http.
    pub fn plain() -> Self {
        Self { tls: None, login: None }
    }

    fn with_tls(tls: TlsCredentials) -> Self {
        Self { tls: Some(Arc::new(tls)), login: None }
    }

    /// Loads the credentials for a member: the given files, and `ca.crt`, `client.crt` and
    /// `client.key` in its `pki_dir` on the control host for the rest.
    pub fn load(spec: &MemberSpec, files: &CredentialFiles) -> Result<Self, CredentialsError> {
        if spec.scheme == Scheme::Http {
            return Ok(Self::plain());
        }
        let layout = Layout::new(&spec.control_pki_dir);
        let file_or = |file: &Option<PathBuf>, default: PathBuf| file.clone().unwrap_or(default);
        let ca = file_or(&files.cacert, layout.ca().cert);
        let cert = file_or(&files.cert, layout.client().cert);
        let key = file_or(&files.key, layout.client().key);
        let trust = Trust::from_pem(&read(&ca)?).map_err(|fault| invalid(&ca, fault))?;
        Ok(Self::with_tls(TlsCredentials {
            ca,
            trust,
            identity: load_identity(cert, &key)?,
            server_name: files.server_name.clone(),
        }))
    }

    /// Uses a client certificate from a member's host, in memory only. `source` names where it is,
    /// for messages.
    pub fn from_host(source: &str, pem: &ClientPem) -> Result<Self, CredentialsError> {
        let path = PathBuf::from(source);
        let trust = Trust::from_pem(&pem.ca).map_err(|fault| invalid(&path, fault))?;
        Ok(Self::with_tls(TlsCredentials {
            ca: path.clone(),
            trust,
            identity: Some(identity(path, &pem.cert, pem.key.expose_secret())?),
            server_name: None,
        }))
    }

    /// Like [`Self::from_host`], without a client certificate.
    pub fn from_ca(source: &str, pem: &str) -> Result<Self, CredentialsError> {
        let ca = PathBuf::from(source);
        let trust = Trust::from_pem(pem).map_err(|fault| invalid(&ca, fault))?;
        Ok(Self::with_tls(TlsCredentials { ca, trust, identity: None, server_name: None }))
    }

    /// For a member with `auto-tls`, whose certificate was read from its host.
    pub fn pinned(source: &str, pem: &str) -> Result<Self, CredentialsError> {
        let ca = PathBuf::from(source);
        let trust = Trust::from_pem(pem).map_err(|fault| invalid(&ca, fault))?.pinned();
        Ok(Self::with_tls(TlsCredentials { ca, trust, identity: None, server_name: None }))
    }

    /// Checks what can be checked locally at `now` (seconds since the epoch): both certificates are
    /// currently valid, and the client certificate is for clients and was issued by the CA.
    pub fn check(&self, now: i64) -> Result<(), CredentialsError> {
        let Some(tls) = &self.tls else {
            return Ok(());
        };
        tls.trust.check_validity(now).map_err(|fault| invalid(&tls.ca, fault))?;
        match &tls.identity {
            Some(identity) => tls
                .trust
                .verify_client(&identity.chain, now)
                .map_err(|fault| invalid(&identity.path, fault)),
            None => Ok(()),
        }
    }

    /// Whether both trust the same members, and are the same client to them.
    pub(crate) fn is_same_client(&self, other: &Self) -> bool {
        let is_same_tls = match (&self.tls, &other.tls) {
            (Some(a), Some(b)) => {
                let chains = [a, b].map(|tls| tls.identity.as_ref().map(|own| &own.chain));
                a.trust == b.trust && a.server_name == b.server_name && chains[0] == chains[1]
            }
            (a, b) => a.is_none() && b.is_none(),
        };
        is_same_tls && self.login.as_ref().map(Arc::as_ptr) == other.login.as_ref().map(Arc::as_ptr)
    }

    /// Whether there is only a CA.
    pub(crate) fn lacks_client_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.identity.is_none())
    }

    /// When the client certificate expires, in seconds since the epoch, if there is one.
    pub fn client_not_after(&self) -> Option<i64> {
        let identity = self.tls.as_ref()?.identity.as_ref()?;
        let leaf = inspect_der(identity.chain.first()?).ok()?;
        Some(leaf.not_after)
    }

    /// The common name of the client certificate, if there is one.
    pub fn client_name(&self) -> Option<String> {
        let identity = self.tls.as_ref()?.identity.as_ref()?;
        inspect_der(identity.chain.first()?).ok()?.common_name
    }
}

/// The user that the inventory names, if its password is in a file.
pub(crate) fn inventory_user(spec: &MemberSpec) -> Result<Option<EtcdUser>, CredentialsError> {
    let Some(file) = &spec.password_file else {
        return Ok(None);
    };
    let unreadable = |source| CredentialsError::PasswordFile { path: PathBuf::from(file), source };
    let text = limited::read_text(Path::new(file), limited::SMALL_FILE).map_err(unreadable)?;
    let password = text.lines().next().unwrap_or_default();
    if password.is_empty() {
        return Err(unreadable(std::io::Error::other("its first line is empty")));
    }
    Ok(Some(EtcdUser {
        name: spec.username.clone().unwrap_or_else(|| "root".to_owned()),
        password: SecretString::from(password),
    }))
}

/// None if neither file exists: members don't have to require client certificates.
fn load_identity(cert: PathBuf, key: &Path) -> Result<Option<Identity>, CredentialsError> {
    match (cert.exists(), key.exists()) {
        (false, false) => return Ok(None),
        (true, true) => {}
        (true, false) => {
            return Err(CredentialsError::Incomplete { present: cert, absent: key.to_owned() });
        }
        (false, true) => {
            return Err(CredentialsError::Incomplete { present: key.to_owned(), absent: cert });
        }
    }
    let cert_pem = read(&cert)?;
    let key_pem = read(key)?;
    identity(cert, &cert_pem, &key_pem).map(Some).map_err(|error| match error {
        // The certificate was fine.
        CredentialsError::Invalid {
            fault:
                fault @ (CertificateFault::EncryptedKey
                | CertificateFault::NoKey
                | CertificateFault::UnusableKey),
            ..
        } => invalid(key, fault),
        error => error,
    })
}

fn identity(path: PathBuf, cert: &str, key: &str) -> Result<Identity, CredentialsError> {
    let chain = certificates(cert).map_err(|fault| invalid(&path, fault))?;
    let leaf = chain.first().ok_or(CertificateFault::NoCertificate);
    match leaf.and_then(|leaf| SigningKey::of_certificate(leaf, key)) {
        Ok(key) => Ok(Identity { path, chain, key }),
        Err(fault) => Err(invalid(&path, fault)),
    }
}

fn invalid(path: &Path, fault: CertificateFault) -> CredentialsError {
    CredentialsError::Invalid { path: path.to_owned(), fault }
}

fn read(path: &Path) -> Result<String, CredentialsError> {
    std::fs::read_to_string(path)
        .map_err(|source| CredentialsError::File { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret as _;

    use super::{MemberSpec, inventory_user};

    #[test]
    fn a_byte_order_mark_is_not_part_of_the_password() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let spec = MemberSpec {
            password_file: Some(file.path().display().to_string()),
            ..MemberSpec::default()
        };
        for bytes in [&b"\xef\xbb\xbfp\xc3\xa9\r\n"[..], b"\xff\xfep\0\xe9\0\r\0\n\0"] {
            std::fs::write(&file, bytes).unwrap();
            let user = inventory_user(&spec).unwrap().unwrap();
            assert_eq!(user.password.expose_secret(), "pé");
        }
    }
}
