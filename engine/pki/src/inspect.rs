//! Reads the fields of a certificate.

use std::net::IpAddr;

use runbook_model::action::CertificateNames;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{
    AttributeTypeAndValue, FromDer as _, GeneralName, ParsedExtension, X509Certificate, X509Name,
};

use crate::ca::{INHERITED, ORGANIZATION};
use crate::chain::parse;
use crate::fault::CertificateFault;
use crate::names::matches_host;
use crate::signature::is_signed_by;
use crate::trust::certificates;

/// The fields of a certificate. Nothing is verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateInfo {
    /// Distinguished name, `CN=e1, O=...`.
    pub subject: String,
    /// The subject's organization, if it has one.
    pub organization: Option<String>,
    /// The subject's common name, if it has one.
    pub common_name: Option<String>,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// Whether the issuer is a CA that runbook didn't create.
    pub has_other_ca: bool,
    /// Whether another tool chose its names. A replacement must keep them.
    pub has_other_names: bool,
    /// Serial number, lower-case hex.
    pub serial: String,
    /// DNS names and addresses from the subject alternative names, in the certificate's order.
    pub sans: Vec<String>,
    /// Seconds since the epoch.
    pub not_before: i64,
    /// Seconds since the epoch.
    pub not_after: i64,
    /// Extended key usages by their RFC 5280 names. Empty means that any use is allowed.
    pub usages: Vec<String>,
    /// Whether the basic constraints allow it to issue certificates.
    pub is_ca: bool,
    /// SHA-256 of the DER, lower-case hex.
    pub fingerprint: String,
}

impl CertificateInfo {
    pub fn names(self) -> CertificateNames {
        CertificateNames { common_name: self.common_name, sans: self.sans }
    }
}

/// Reads the first certificate of a PEM text.
pub fn inspect(pem: &str) -> Result<CertificateInfo, CertificateFault> {
    let all = certificates(pem)?;
    let first = all.first().ok_or(CertificateFault::NoCertificate)?;
    inspect_der(first)
}

/// Reads all valid certificates of a PEM text.
pub fn inspect_all(pem: &str) -> Vec<CertificateInfo> {
    let all = certificates(pem).unwrap_or_default();
    all.iter().filter_map(|der| inspect_der(der).ok()).collect()
}

/// When a certificate file expires. A chain expires with its first certificate, a CA bundle with
/// the one that expires last.
pub fn file_not_after(pem: &str) -> Option<i64> {
    let infos = inspect_all(pem);
    let leaf = infos.iter().find(|info| !info.is_ca);
    leaf.or_else(|| infos.iter().max_by_key(|info| info.not_after)).map(|info| info.not_after)
}

/// Reads one certificate from DER.
pub fn inspect_der(der: &[u8]) -> Result<CertificateInfo, CertificateFault> {
    let cert = parse(der)?;
    let has_other_ca =
        first_text(cert.issuer().iter_organization()).as_deref() != Some(ORGANIZATION);
    let unit = first_text(cert.subject().iter_organizational_unit());
    Ok(CertificateInfo {
        subject: printable(&cert.subject().to_string()),
        organization: first_text(cert.subject().iter_organization()),
        common_name: first_text(cert.subject().iter_common_name()),
        issuer: printable(&cert.issuer().to_string()),
        has_other_ca,
        has_other_names: has_other_ca || unit.as_deref() == Some(INHERITED),
        serial: hex::encode(cert.raw_serial()),
        sans: sans(&cert),
        not_before: cert.validity().not_before.timestamp(),
        not_after: cert.validity().not_after.timestamp(),
        usages: usages(&cert),
        is_ca: cert.is_ca(),
        fingerprint: hex::encode(Sha256::digest(der)),
    })
}

/// A distinguished name in DER, written as in [`CertificateInfo::subject`].
pub fn subject_text(der: &[u8]) -> Option<String> {
    Some(printable(&X509Name::from_der(der).ok()?.1.to_string()))
}

fn first_text<'a>(
    mut attributes: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Option<String> {
    attributes.next()?.as_str().ok().map(printable)
}

/// Whether a CA in `ca_pem` signed a certificate of the chain in `pem`, even if it has expired.
pub fn is_issued_by(pem: &str, ca_pem: &str) -> bool {
    let (Ok(chain), Ok(cas)) = (certificates(pem), certificates(ca_pem)) else {
        return false;
    };
    let is_signed = |cert: &[u8], ca: &[u8]| matches!((parse(cert), parse(ca)), (Ok(cert), Ok(ca)) if is_signed_by(&cert, &ca));
    chain.iter().any(|cert| cas.iter().any(|ca| is_signed(cert, ca)))
}

/// The names that a certificate should have, but doesn't. Addresses are compared as addresses, DNS
/// names without regard to case, and wildcards count.
pub fn missing_names(sans: &[String], expected: &[String]) -> Vec<String> {
    let is_missing = |name: &&String| !sans.iter().any(|san| is_same_name(san, name));
    expected.iter().filter(is_missing).cloned().collect()
}

fn is_same_name(a: &str, b: &str) -> bool {
    match (a.parse::<IpAddr>(), b.parse::<IpAddr>()) {
        (Ok(a), Ok(b)) => a == b,
        (Err(_), Err(_)) => matches_host(a, b),
        _ => false,
    }
}

pub(crate) fn sans(cert: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(extension)) = cert.subject_alternative_name() else {
        return Vec::new();
    };
    let names = extension.value.general_names.iter();
    names
        .filter_map(|name| match name {
            GeneralName::DNSName(dns) => Some(printable(dns)),
            GeneralName::IPAddress(bytes) => address(bytes).map(|ip| ip.to_string()),
            _ => None,
        })
        .collect()
}

pub(crate) fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::from(four));
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}

fn usages(cert: &X509Certificate<'_>) -> Vec<String> {
    let mut found = Vec::new();
    for extension in cert.extensions() {
        let ParsedExtension::ExtendedKeyUsage(usage) = extension.parsed_extension() else {
            continue;
        };
        let known = [
            (usage.any, "anyExtendedKeyUsage"),
            (usage.server_auth, "serverAuth"),
            (usage.client_auth, "clientAuth"),
            (usage.code_signing, "codeSigning"),
            (usage.email_protection, "emailProtection"),
            (usage.time_stamping, "timeStamping"),
            (usage.ocsp_signing, "OCSPSigning"),
        ];
        found.extend(known.iter().filter(|(set, _)| *set).map(|(_, n)| (*n).to_owned()));
        found.extend(usage.other.iter().map(ToString::to_string));
    }
    found
}

/// Certificates are untrusted text: control characters must never reach a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}
