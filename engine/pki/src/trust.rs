//! Checks certificates against a CA, as etcd and its clients do.

use std::cell::Cell;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::X509Certificate;

use crate::chain::{Purpose, Search, check_alone, check_dates, parse};
use crate::fault::CertificateFault;
use crate::inspect::{CertificateInfo, inspect_der, printable};
use crate::names::check_name;
use crate::signing_key::SigningKey;

/// The certificates in a PEM text, in order; other blocks are skipped.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, CertificateFault> {
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|e| CertificateFault::Malformed(e.to_string()))?;
    if found.is_empty() {
        return Err(CertificateFault::NoCertificate);
    }
    Ok(found)
}

/// The certificates that a cluster trusts: one CA, or several during a rotation. A certificate that
/// isn't a CA stands only for itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trust {
    roots: Vec<CertificateDer<'static>>,
    ca_certificates: Vec<CertificateInfo>,
    is_pinned: bool,
}

impl Trust {
    /// Reads a CA file: one certificate or a bundle.
    pub fn from_pem(pem: &str) -> Result<Self, CertificateFault> {
        let roots = certificates(pem)?;
        let infos = roots.iter().map(|der| inspect_der(der));
        Ok(Self { ca_certificates: infos.collect::<Result<_, _>>()?, roots, is_pinned: false })
    }

    /// Accepts a server with exactly this certificate, whatever its names and dates.
    #[must_use]
    pub fn pinned(self) -> Self {
        Self { is_pinned: true, ..self }
    }

    /// Skips malformed blocks, as Go does. None if no certificate is left.
    pub(crate) fn from_readable_blocks(pem: &str) -> Option<Self> {
        let blocks = pem.split_inclusive("-----END CERTIFICATE-----");
        blocks.filter_map(|block| Self::from_pem(block).ok()).reduce(|mut all, next| {
            all.roots.extend(next.roots);
            all.ca_certificates.extend(next.ca_certificates);
            all
        })
    }

    /// The certificates in the CA file.
    pub fn ca_certificates(&self) -> &[CertificateInfo] {
        &self.ca_certificates
    }

    /// The CAs' subjects, for messages.
    pub fn subject(&self) -> String {
        let subjects: Vec<_> = self.ca_certificates.iter().map(|ca| ca.subject.as_str()).collect();
        subjects.join("`, `")
    }

    /// Checks that one of the CAs is valid now.
    pub fn check_validity(&self, now: i64) -> Result<(), CertificateFault> {
        if self.is_pinned {
            return Ok(());
        }
        let mut result = Err(CertificateFault::NoCertificate);
        for root in parse_all(&self.roots)? {
            result = result.or_else(|_| check_dates(&root, now));
        }
        result
    }

    /// Checks a server's certificate chain (leaf first) for this name.
    pub fn verify_server(
        &self,
        chain: &[CertificateDer<'_>],
        name: &str,
        now: i64,
    ) -> Result<(), CertificateFault> {
        if self.is_pinned && chain.first() == self.roots.first() {
            return Ok(());
        }
        let chain = parse_all(chain)?;
        self.verify(&chain, Purpose::Server, now)?;
        check_name(chain.first().ok_or(CertificateFault::NoCertificate)?, name)
    }

    /// Checks a client's certificate chain (leaf first).
    pub fn verify_client(
        &self,
        chain: &[CertificateDer<'_>],
        now: i64,
    ) -> Result<(), CertificateFault> {
        self.verify(&parse_all(chain)?, Purpose::Client, now)
    }

    fn verify(
        &self,
        chain: &[X509Certificate<'_>],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), CertificateFault> {
        let (leaf, intermediates) = chain.split_first().ok_or(CertificateFault::NoCertificate)?;
        check_alone(leaf, now)?;
        let search = Search {
            roots: &parse_all(&self.roots)?,
            intermediates,
            purpose,
            now,
            signature_checks: Cell::new(0),
        };
        search.run(leaf).map_err(|fault| {
            fault.unwrap_or_else(|| CertificateFault::UnknownIssuer {
                issuer: printable(&leaf.issuer().to_string()),
                ca: self.subject(),
            })
        })
    }
}

fn parse_all<'a>(
    all: &'a [CertificateDer<'_>],
) -> Result<Vec<X509Certificate<'a>>, CertificateFault> {
    all.iter().map(|der| parse(der)).collect()
}

/// Reads the private key of the first certificate of a PEM text, and checks that it belongs to it.
pub(crate) fn key_of(cert_pem: &str, key_pem: &str) -> Result<SigningKey, CertificateFault> {
    let all = certificates(cert_pem)?;
    SigningKey::of_certificate(all.first().ok_or(CertificateFault::NoCertificate)?, key_pem)
}
