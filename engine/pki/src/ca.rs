//! The CA, and the certificates that it issues.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyUsagePurpose, date_time_ymd,
};
use runbook_model::action::CertificateNames;

use crate::chain::{may_issue, parse};
use crate::fault::{CertificateFault, Rfc3339};
use crate::inspect::inspect;
use crate::key::PrivateKey;
use crate::signer::Signer;
use crate::trust::{Trust, certificates, key_of};

/// Organization in the subject of every certificate issued here. It tells them apart from the
/// user's own, which are never reissued.
pub(crate) const ORGANIZATION: &str = "runbook";

/// Organizational unit that marks a certificate whose names were copied from another tool's
/// certificate. Renewals keep those names.
pub(crate) const INHERITED: &str = "inherited names";

/// Host clocks differ, so certificates are valid from five minutes before they are issued.
pub const BACKDATE_S: i64 = 5 * 60;
pub(crate) const DAY_S: i64 = 24 * 60 * 60;
/// Days that a CA is valid.
pub(crate) const CA_DAYS: i64 = 3653;

/// What a certificate is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateUsage {
    /// etcd's client port. Also `clientAuth`: etcd's own gateway logs in to the member with it.
    Server,
    /// etcd's peer port, which is both client and server.
    Peer,
    /// A client of the client port.
    Client,
}

impl CertificateUsage {
    /// Whether it needs `serverAuth`. All of them need `clientAuth`.
    pub fn is_server(self) -> bool {
        self != CertificateUsage::Client
    }
}

/// A certificate to issue, without its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    pub usage: CertificateUsage,
    /// Common name. If etcd's authentication is on, it is the client's etcd user.
    pub common_name: String,
    /// DNS names and addresses at which others reach it.
    pub sans: Vec<String>,
    /// More names and addresses, such as `localhost`. A certificate without them is valid.
    pub extra_sans: Vec<String>,
    /// Whether it has the names of the certificate that it replaces.
    pub inherits: bool,
}

impl Leaf {
    /// Takes the names of the certificate that this one replaces: clients may connect to any of
    /// them, and etcd may check the common name.
    pub(crate) fn inherit(&mut self, names: CertificateNames) {
        self.inherits = true;
        if let Some(name) = names.common_name {
            self.common_name = name;
        }
        for name in names.sans {
            if !self.sans.contains(&name) && !self.extra_sans.contains(&name) {
                self.extra_sans.push(name);
            }
        }
    }

    /// A signing request for another CA, as PEM.
    pub fn request(&self, key: &PrivateKey) -> Result<String, CertificateFault> {
        let request = self.params(None)?.serialize_request(key.pair());
        request.and_then(|r| r.pem()).map_err(refused)
    }

    fn params(&self, organization: Option<&str>) -> Result<CertificateParams, CertificateFault> {
        let names = [&self.sans[..], &self.extra_sans].concat();
        let mut params = subject(organization, &self.common_name, names)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if self.usage.is_server() {
            params.extended_key_usages.insert(0, ExtendedKeyUsagePurpose::ServerAuth);
        }
        Ok(params)
    }
}

/// A CA with its key. `Debug` never shows the key.
pub struct CertificateAuthority {
    pem: String,
    trust: Trust,
    not_after: i64,
    signer: Signer,
}

impl CertificateAuthority {
    /// A new CA for a cluster, valid for ten years.
    pub fn create(cluster: &str, key: PrivateKey, now: i64) -> Result<Self, CertificateFault> {
        Self::self_signed(&format!("{cluster} etcd CA"), key, now)
    }

    /// A new CA that replaces another one. The date in its name tells the two apart.
    pub fn create_successor(
        cluster: &str,
        key: PrivateKey,
        now: i64,
    ) -> Result<Self, CertificateFault> {
        Self::self_signed(&format!("{cluster} etcd CA {}", Rfc3339(now)), key, now)
    }

    fn self_signed(common_name: &str, key: PrivateKey, now: i64) -> Result<Self, CertificateFault> {
        let mut params = subject(Some(ORGANIZATION), common_name, Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        validity(&mut params, now - BACKDATE_S, now + CA_DAYS * DAY_S);
        let certificate = params.self_signed(key.pair()).map_err(refused)?;
        Self::new(certificate.pem(), key.pem())
    }

    /// Reads a CA from its files. Of several certificates, it uses the one that matches the key.
    pub fn load(cert_pem: &str, key_pem: &str) -> Result<Self, CertificateFault> {
        let mut all = pem_blocks(cert_pem);
        if all.is_empty() {
            return Err(CertificateFault::NoCertificate);
        }
        let own = all.swap_remove(find_issuer(&all, key_pem)?);
        Self::new(own, key_pem)
    }

    fn new(pem: String, key_pem: &str) -> Result<Self, CertificateFault> {
        let trust = Trust::from_pem(&pem)?;
        let ders = certificates(&pem)?;
        let first = ders.first().ok_or(CertificateFault::NoCertificate)?;
        if !may_issue(&parse(first)?) {
            return Err(CertificateFault::NotACa);
        }
        Ok(Self {
            not_after: inspect(&pem)?.not_after,
            signer: Signer::new(&parse(first)?, key_of(&pem, key_pem)?),
            pem,
            trust,
        })
    }

    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Checks certificates that this CA issued.
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Issues a certificate for a key, as PEM. It is valid for `days` from now, but no longer than
    /// the CA.
    pub fn issue(
        &self,
        leaf: &Leaf,
        key: &PrivateKey,
        days: u32,
        now: i64,
    ) -> Result<String, CertificateFault> {
        let mut params = leaf.params(Some(ORGANIZATION))?;
        if leaf.inherits {
            let subject = &mut params.distinguished_name;
            subject.push(DnType::OrganizationalUnitName, INHERITED);
        }
        // Writes CA:FALSE. Without it, rcgen leaves out the subject key identifier.
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        let not_after = (now + i64::from(days) * DAY_S).min(self.not_after);
        validity(&mut params, now - BACKDATE_S, not_after);
        self.signer.sign(&params, key)
    }
}

/// The certificates in a PEM text, each as written there.
pub fn pem_blocks(pem: &str) -> Vec<String> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let parts = pem.split(BEGIN).skip(1);
    parts
        .filter_map(|part| part.split_once(END))
        .map(|(body, _)| format!("{BEGIN}{body}{END}\n"))
        .collect()
}

/// The position of the certificate that matches the key. If there is none, what is wrong with the
/// first one.
pub(crate) fn find_issuer(blocks: &[String], key_pem: &str) -> Result<usize, CertificateFault> {
    let mut first = None;
    for (i, block) in blocks.iter().enumerate() {
        match key_of(block, key_pem) {
            Ok(_) => return Ok(i),
            Err(fault) => {
                first.get_or_insert(fault);
            }
        }
    }
    Err(first.unwrap_or(CertificateFault::NoCertificate))
}

impl std::fmt::Debug for CertificateAuthority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CertificateAuthority")
            .field("subject", &self.trust.subject())
            .finish_non_exhaustive()
    }
}

fn subject(
    organization: Option<&str>,
    common_name: &str,
    sans: Vec<String>,
) -> Result<CertificateParams, CertificateFault> {
    let mut params = CertificateParams::new(sans).map_err(refused)?;
    let mut name = DistinguishedName::new();
    if let Some(organization) = organization {
        name.push(DnType::OrganizationName, organization);
    }
    if !common_name.is_empty() {
        name.push(DnType::CommonName, common_name);
    }
    params.distinguished_name = name;
    Ok(params)
}

fn validity(params: &mut CertificateParams, not_before: i64, not_after: i64) {
    let at = |s: i64| {
        date_time_ymd(1970, 1, 1) + Duration::from_secs(u64::try_from(s).unwrap_or_default())
    };
    params.not_before = at(not_before);
    params.not_after = at(not_after);
}

pub(crate) fn refused(error: rcgen::Error) -> CertificateFault {
    CertificateFault::Refused(error.to_string())
}
