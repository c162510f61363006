//! What can be wrong with a certificate or a key.

use std::fmt;

use jiff::Timestamp;

/// What is wrong with a certificate or key. The message follows a file name: "`ca.crt` expired on
/// ...".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFault {
    /// No `CERTIFICATE` block.
    #[error("contains no PEM certificate, or has a byte order mark before it")]
    NoCertificate,
    /// No private key block.
    #[error("contains no PEM private key, or has a byte order mark before it")]
    NoKey,
    /// A key with a passphrase.
    #[error("contains a private key with a passphrase, which etcd can't read")]
    EncryptedKey,
    /// A key of a kind that is not supported.
    #[error("contains no EC P-256, P-384 or P-521, RSA or Ed25519 key")]
    UnusableKey,
    /// A key that can be used with an existing certificate at most.
    #[error(
        "contains no key that runbook can put into a certificate or a request (EC P-256 or P-384, RSA of 2048 to 4096 bits, Ed25519): \
         move it away, and a new key is created"
    )]
    UncertifiableKey,
    /// Not X.509.
    #[error("cannot be decoded: {0}")]
    Malformed(String),
    #[error("expired on {}", Rfc3339(*not_after))]
    Expired {
        /// Seconds since the epoch.
        not_after: i64,
    },
    #[error("is not valid before {}", Rfc3339(*not_before))]
    NotYetValid {
        /// Seconds since the epoch.
        not_before: i64,
    },
    /// Subject alternative names are missing.
    #[error("is not valid for {}: it names {}", Names(missing), Names(present))]
    WrongName { missing: Vec<String>, present: Vec<String> },
    /// No chain to the CA.
    #[error("was not issued by the CA `{ca}`: its issuer is `{issuer}`")]
    UnknownIssuer {
        /// The certificate's issuer.
        issuer: String,
        /// The CA's subject.
        ca: String,
    },
    /// A CA in its chain has a fault.
    #[error("was issued by `{issuer}`, which {fault}")]
    Issuer {
        /// The CA's subject.
        issuer: String,
        fault: Box<CertificateFault>,
    },
    /// The extended key usage doesn't allow it.
    #[error("does not allow {usage}")]
    WrongUsage {
        /// `serverAuth` or `clientAuth`.
        usage: &'static str,
    },
    /// The public keys differ.
    #[error("does not match the private key next to it")]
    KeyMismatch,
    /// The basic constraints don't allow it.
    #[error("is not a CA")]
    NotACa,
    /// Any other reason.
    #[error("is refused: {0}")]
    Refused(String),
}

impl CertificateFault {
    /// Whether the certificate, or a CA in its chain, has expired.
    pub fn is_expired(&self) -> bool {
        match self {
            CertificateFault::Issuer { fault, .. } => fault.is_expired(),
            fault => matches!(fault, CertificateFault::Expired { .. }),
        }
    }
}

/// Seconds since the epoch as RFC 3339.
pub struct Rfc3339(pub i64);

impl fmt::Display for Rfc3339 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Timestamp::from_second(self.0) {
            Ok(time) => write!(f, "{time}"),
            Err(_) => write!(f, "second {}", self.0),
        }
    }
}

struct Names<'a>(&'a [String]);

impl fmt::Display for Names<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("nothing");
        }
        for (i, name) in self.0.iter().enumerate() {
            if i > 0 {
                f.write_str(", ")?;
            }
            write!(f, "`{name}`")?;
        }
        Ok(())
    }
}
