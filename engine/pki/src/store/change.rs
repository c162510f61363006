//! Planned changes to a cluster's certificates.

use std::fmt;

use crate::fault::{CertificateFault, Rfc3339};
use crate::layout::{Layout, Pair};

/// One of a cluster's certificates, with its key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateId {
    Ca,
    /// The client certificate of the control host.
    Client,
    /// A member's server certificate.
    Server(String),
    /// A member's peer certificate.
    Peer(String),
    /// The certificate of a client on a host.
    HostClient(String),
}

impl fmt::Display for CertificateId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CertificateId::Ca => f.write_str("ca.crt"),
            CertificateId::Client => f.write_str("client.crt"),
            CertificateId::Server(member) => write!(f, "{member}/server.crt"),
            CertificateId::Peer(member) => write!(f, "{member}/peer.crt"),
            CertificateId::HostClient(name) => write!(f, "clients/{name}.crt"),
        }
    }
}

impl CertificateId {
    pub fn pair(&self, layout: &Layout) -> Pair {
        match self {
            CertificateId::Ca => layout.ca(),
            CertificateId::Client => layout.client(),
            CertificateId::Server(member) => layout.server(member),
            CertificateId::Peer(member) => layout.peer(member),
            CertificateId::HostClient(name) => layout.host_client(name),
        }
    }
}

/// What happens to one certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateChange {
    pub certificate: CertificateId,
    pub action: CertificateAction,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateAction {
    /// It is missing and will be created.
    Create,
    /// It was issued here and is no longer valid: a new key and certificate replace it.
    Reissue { why: CertificateFault },
    /// It was issued here and expires within a day: a new key and certificate replace it.
    Renew {
        /// Seconds since the epoch.
        not_after: i64,
    },
    /// It stays as it is.
    Keep {
        /// Whether it is the user's own, not issued here.
        own: bool,
        /// Seconds since the epoch.
        not_after: i64,
    },
}

impl fmt::Display for CertificateChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.action {
            CertificateAction::Create => write!(f, "create `{}`", self.certificate),
            CertificateAction::Reissue { why } => {
                write!(f, "reissue `{}`: the current one {why}", self.certificate)
            }
            CertificateAction::Renew { not_after } => {
                write!(f, "renew `{}`, which expires on {}", self.certificate, Rfc3339(*not_after))
            }
            CertificateAction::Keep { own: true, .. } => {
                write!(f, "keep `{}`, which is your own", self.certificate)
            }
            CertificateAction::Keep { own: false, .. } => write!(f, "keep `{}`", self.certificate),
        }
    }
}
