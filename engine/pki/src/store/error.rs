//! Why a cluster's certificates can't be created or used, and what to do about it.

use runbook_text::command::{CSR, EXEC};
use std::path::{Path, PathBuf};

use crate::fault::{CertificateFault, Rfc3339};

/// Never contains key material.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A file of the user's own isn't valid.
    #[error("`{}` {fault}", path.display())]
    Invalid { path: PathBuf, fault: CertificateFault },
    /// A certificate without its key.
    #[error("`{}` has no private key next to it", path.display())]
    NoKey { path: PathBuf },
    /// A certificate must be issued, but there is no CA key.
    #[error("`{}` is missing, and runbook can't issue it without `ca.key`", path.display())]
    NoCaKey { path: PathBuf },
    /// There is a certificate, but no CA to check it against.
    #[error("`{}` exists, but the `ca.crt` that issued it is missing", path.display())]
    NoCa { path: PathBuf },
    /// A certificate expires soon and can't be renewed here.
    #[error(
        "`{}` expires on {}, and {}",
        path.display(),
        Rfc3339(*not_after),
        if *own { "runbook never replaces your own certificates" } else { "runbook can't renew it without `ca.key`" }
    )]
    CannotRenew {
        path: PathBuf,
        /// Whether it is the user's own, not issued here.
        own: bool,
        /// Seconds since the epoch.
        not_after: i64,
    },
    /// Certificates can't outlast the CA, and it expires soon.
    #[error("`{}` expires on {}, and its certificates can't be valid any longer than that", path.display(), Rfc3339(*not_after))]
    CaExpiresSoon {
        path: PathBuf,
        /// Seconds since the epoch.
        not_after: i64,
    },
    /// The CA expired, so every certificate that it issued is invalid too.
    #[error("`{}` expired on {}, so none of its certificates are valid", path.display(), Rfc3339(*not_after))]
    CaExpired {
        path: PathBuf,
        /// Seconds since the epoch.
        not_after: i64,
    },
    #[error("there is no CA in `{}` to replace", path.display())]
    NothingToReplace { path: PathBuf },
    /// A certificate is the user's own, so a rotation can't reissue it.
    #[error("`{}` is your own: runbook can't reissue it with a new CA", path.display())]
    OwnLeaf { path: PathBuf },
    /// The directory of a new CA lacks a file.
    #[error("the new CA needs `{}`, which doesn't exist", path.display())]
    IncompleteCa { path: PathBuf },
    #[error("the CA `{}` can't issue what etcd needs: a trial certificate for `{name}` {fault}", path.display())]
    FailedTrial { path: PathBuf, name: String, fault: CertificateFault },
    #[error("`{}` has a negative serial number, which etcd rejects if it is built with Go 1.23 or later", path.display())]
    NegativeSerial { path: PathBuf },
    /// There is no new CA to switch to.
    #[error("`{}` contains no new CA to switch to", path.display())]
    NoNewCa { path: PathBuf },
    /// The new CA doesn't issue certificates yet.
    #[error("the new CA in `{}` doesn't issue certificates yet", path.display())]
    NotSwitched { path: PathBuf },
    #[error("the old CA can't be dropped yet: a client still has `{}` from it", path.display())]
    OldClient { path: PathBuf },
    /// A certificate still depends on the old CA.
    #[error("the old CA can't be dropped yet: `{}` {fault}", path.display())]
    OldCaInUse {
        path: PathBuf,
        /// What would be wrong with it without the old CA.
        fault: CertificateFault,
    },
    #[error("`{name}` can't be used as the name of a member's certificate directory")]
    BadName { name: String },
    /// A file could not be read or written.
    #[error("cannot {doing} `{}`: {source}", path.display())]
    File {
        /// `read`, `write`, `create`.
        doing: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
}

impl PkiError {
    pub(crate) fn invalid(path: &Path, fault: CertificateFault) -> Self {
        PkiError::Invalid { path: path.to_owned(), fault }
    }

    /// What to do about it.
    pub fn help(&self) -> String {
        match self {
            PkiError::Invalid { fault, .. } => help_for(fault),
            PkiError::NoKey { .. } => {
                "add the key, or remove the certificate so that runbook creates a new pair"
            }
            PkiError::NoCaKey { .. } => {
                return format!(
                    "{CSR} writes signing requests for your CA, with `--renew` also for members that have certificates; or add `ca.key` so that runbook can issue certificates. If that key is lost, `rotate-ca.etcdrb` replaces the CA"
                )
            }
            PkiError::NoCa { .. } => {
                "add the CA certificate, or remove the other certificates so that runbook creates all of them"
            }
            PkiError::CannotRenew { .. } => {
                return format!(
                    "replace it with a new certificate and key, which runbook then installs; {csr} writes the signing request",
                    csr = CSR.with("--renew")
                )
            }
            PkiError::CaExpiresSoon { .. } => {
                return format!(
                    "{exec} replaces it and all its certificates",
                    exec = EXEC.with("rotate-ca.etcdrb")
                )
            }
            PkiError::CaExpired { .. } => {
                return format!(
                    "move its directory away so that runbook creates a new CA, or put your own new CA there; then run {exec}, and restart every member while it waits: see `docs/guides/certificates.md`",
                    exec = EXEC.with("rotate-certs.etcdrb")
                )
            }
            PkiError::NothingToReplace { .. } => {
                return format!("{exec} creates one", exec = EXEC.with("deploy.etcdrb"))
            }
            PkiError::OwnLeaf { .. } => {
                "remove it and its key, so that runbook issues one; or name a directory with your own CA and certificates: `-e ca=DIR`"
            }
            PkiError::IncompleteCa { .. } => {
                return format!(
                    "put ca.crt and ca.key into the new CA's directory. Without ca.key, have the requests signed that {csr} writes",
                    csr = CSR.with("--out DIR")
                )
            }
            PkiError::FailedTrial { .. } => {
                return format!(
                    "check `etcd_cert_names`, and use a CA that is valid now, allows serverAuth and clientAuth, and whose name constraints permit the members' names and `localhost`; or leave its key out, and have your own certificates signed ({csr})",
                    csr = CSR.with("--out DIR")
                )
            }
            PkiError::NegativeSerial { .. } => {
                "have the CA's certificate issued again with a positive serial number; its key can stay"
            }
            PkiError::File { source, .. } if source.kind() == std::io::ErrorKind::InvalidData => {
                "it must be PEM text: convert DER with `openssl x509 -inform der -in OLD -out NEW` (`openssl pkey` for a key), and UTF-16 with `iconv -f utf-16 -t ascii OLD >NEW`"
            }
            PkiError::NoNewCa { .. } => "run `rotate-ca add` first",
            PkiError::NotSwitched { .. } => {
                "run `rotate-ca switch` first, then `issue-certificates` and `install-certificates`"
            }
            PkiError::OldClient { .. } => {
                "run the runbook that gave the client its certificate again; if that client is gone, delete the file"
            }
            PkiError::OldCaInUse { .. } => {
                "run `issue-certificates` and `install-certificates` first"
            }
            PkiError::BadName { .. } => "use letters, digits, `.`, `_` and `-` in member names",
            PkiError::File { .. } => "check that the directory exists and that you own it",
        }.to_owned()
    }
}

const fn help_for(fault: &CertificateFault) -> &'static str {
    match fault {
        CertificateFault::Expired { .. } | CertificateFault::NotYetValid { .. } => {
            "replace it with a valid certificate, or check the control node's clock"
        }
        CertificateFault::WrongName { .. } => {
            "reissue it with these subject alternative names, or change the addresses in the inventory"
        }
        CertificateFault::UnknownIssuer { .. } => {
            "put the CA that issued it into `ca.crt`, or reissue it with the CA that is there"
        }
        CertificateFault::WrongUsage { .. } => {
            "server and peer certificates need serverAuth and clientAuth; client certificates need clientAuth"
        }
        CertificateFault::KeyMismatch => "replace them with a certificate and its matching key",
        CertificateFault::EncryptedKey => {
            "remove the passphrase: `openssl pkcs8 -topk8 -nocrypt -in OLD -out NEW`"
        }
        _ => "replace it with a valid PEM file, or remove it so that runbook creates one",
    }
}
