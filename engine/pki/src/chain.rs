//! Finds a valid chain from a certificate to a CA, by the rules of Go's `crypto/x509`.
//!
//! etcd and its clients use Go, so those rules decide what works in a cluster. The rules of the web,
//! which rustls follows, differ both ways: they refuse version 1 and a CA's own certificate on a
//! server, but accept a CA that has expired. Where this module is simpler than Go, it refuses.

use std::cell::Cell;

use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Version};

use crate::fault::CertificateFault;
use crate::inspect::printable;
use crate::names::check_constraints;
use crate::signature::{PublicKey, is_signed_by, scheme_of};

/// Go's limit. It keeps a server with many certificates from taking all our time.
const MAX_SIGNATURE_CHECKS: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateFault> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err(CertificateFault::Malformed("data follows the certificate".to_owned())),
        Err(error) => Err(CertificateFault::Malformed(printable(&error.to_string()))),
    }
}

/// The search for one certificate's chain.
pub(crate) struct Search<'a> {
    pub(crate) roots: &'a [X509Certificate<'a>],
    pub(crate) intermediates: &'a [X509Certificate<'a>],
    pub(crate) purpose: Purpose,
    /// Seconds since the epoch.
    pub(crate) now: i64,
    pub(crate) signature_checks: Cell<usize>,
}

impl<'a> Search<'a> {
    /// Succeeds if there is a valid chain. Fails with none if no CA issued the certificate at all.
    /// The certificate itself must have passed [`check_alone`].
    pub(crate) fn run(
        &self,
        leaf: &'a X509Certificate<'a>,
    ) -> Result<(), Option<CertificateFault>> {
        if self.roots.iter().any(|root| root.as_raw() == leaf.as_raw()) {
            return Ok(self.check_purpose(&[leaf])?);
        }
        self.extend(&[leaf])
    }

    fn extend(&self, chain: &[&'a X509Certificate<'a>]) -> Result<(), Option<CertificateFault>> {
        let child = chain.last().ok_or(None)?;
        if scheme_of(&child.signature_algorithm).is_none() {
            let why =
                "a signature in its chain uses SHA-1 or another algorithm that etcd doesn't accept";
            return Err(Some(refused(why)));
        }
        let roots = self.roots.iter().map(|root| (root, true));
        let candidates = roots.chain(self.intermediates.iter().map(|other| (other, false)));
        let mut fault = None;
        for (issuer, is_root) in candidates {
            let is_used = chain.iter().any(|used| used.as_raw() == issuer.as_raw());
            if issuer.subject().as_raw() != child.issuer().as_raw() || is_used {
                continue;
            }
            let checks = self.signature_checks.get() + 1;
            self.signature_checks.set(checks);
            if checks > MAX_SIGNATURE_CHECKS {
                return Err(Some(refused("it comes with too many other certificates")));
            }
            match self.try_issuer(chain, issuer, is_root) {
                Ok(()) => return Ok(()),
                Err(why) => fault = fault.or(why),
            }
        }
        Err(fault)
    }

    fn try_issuer(
        &self,
        chain: &[&'a X509Certificate<'a>],
        issuer: &'a X509Certificate<'a>,
        is_root: bool,
    ) -> Result<(), Option<CertificateFault>> {
        let of_issuer = |fault| CertificateFault::Issuer {
            issuer: printable(&issuer.subject().to_string()),
            fault: Box::new(fault),
        };
        if PublicKey::of(issuer).is_none() {
            return Err(Some(of_issuer(CertificateFault::UnusableKey)));
        }
        // The right name with a wrong signature means another CA of the same name.
        if !chain.last().is_some_and(|child| is_signed_by(child, issuer)) {
            return Err(None);
        }
        check_alone(issuer, self.now)
            .and_then(|()| check_issuer(issuer, chain, is_root))
            .map_err(of_issuer)?;
        let chain = [chain, &[issuer]].concat();
        if is_root { Ok(self.check_purpose(&chain)?) } else { self.extend(&chain) }
    }

    /// Every certificate of a chain that names its purposes must name this one.
    fn check_purpose(&self, chain: &[&X509Certificate<'_>]) -> Result<(), CertificateFault> {
        let usages = chain.iter().filter_map(|c| c.extended_key_usage().ok()?);
        for usage in usages.map(|extension| extension.value) {
            let (is_allowed, name) = match self.purpose {
                Purpose::Server => (usage.server_auth, "serverAuth"),
                Purpose::Client => (usage.client_auth, "clientAuth"),
            };
            if !is_allowed && !usage.any {
                return Err(CertificateFault::WrongUsage { usage: name });
            }
        }
        Ok(())
    }
}

/// What every certificate of a chain must meet, whatever its place.
pub(crate) fn check_alone(
    certificate: &X509Certificate<'_>,
    now: i64,
) -> Result<(), CertificateFault> {
    check_dates(certificate, now)?;
    let malformed = |why: &str| Err(CertificateFault::Malformed(why.to_owned()));
    if certificate.signature_algorithm != certificate.signature {
        return malformed("it names two signature algorithms");
    }
    if certificate.extensions_map().is_err() {
        return malformed("it has an extension twice");
    }
    if certificate.version() != X509Version::V3 && !certificate.extensions().is_empty() {
        return malformed("only version 3 may have extensions");
    }
    for extension in certificate.extensions() {
        let oid = extension.oid.to_id_string();
        let is_checked = CHECKED_EXTENSIONS.contains(&oid.as_str());
        if is_checked && extension.parsed_extension().error().is_some() {
            return malformed(&format!("its extension {oid} is corrupt"));
        }
        if extension.critical && !is_checked {
            return Err(refused(&format!("its critical extension {oid} is unknown")));
        }
    }
    Ok(())
}

/// The extensions that may be critical: key usage, alternative names, basic constraints, name
/// constraints, CRL distribution points, the four about policies, and extended key usage.
const CHECKED_EXTENSIONS: [&str; 10] = [
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.30",
    "2.5.29.31",
    "2.5.29.32",
    "2.5.29.33",
    "2.5.29.36",
    "2.5.29.54",
    "2.5.29.37",
];

pub(crate) fn check_dates(
    certificate: &X509Certificate<'_>,
    now: i64,
) -> Result<(), CertificateFault> {
    let not_before = certificate.validity().not_before.timestamp();
    let not_after = certificate.validity().not_after.timestamp();
    if now > not_after {
        Err(CertificateFault::Expired { not_after })
    } else if now < not_before {
        Err(CertificateFault::NotYetValid { not_before })
    } else {
        Ok(())
    }
}

/// Whether a certificate in a CA file may issue others. Version 1 can't say so, and needn't.
pub(crate) fn may_issue(certificate: &X509Certificate<'_>) -> bool {
    let usage = certificate.key_usage().ok().flatten();
    (certificate.is_ca() || certificate.version() != X509Version::V3)
        && usage.is_none_or(|usage| usage.value.flags == 0 || usage.value.key_cert_sign())
}

/// Whether an issuer may stand above a chain.
fn check_issuer(
    issuer: &X509Certificate<'_>,
    chain: &[&X509Certificate<'_>],
    is_root: bool,
) -> Result<(), CertificateFault> {
    if !may_issue(issuer) || !(is_root || issuer.is_ca()) {
        return Err(CertificateFault::NotACa);
    }
    for extension in issuer.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(basic)
                if basic
                    .path_len_constraint
                    .is_some_and(|most| chain.len() - 1 > most as usize) =>
            {
                return Err(refused("it may not have that many CAs below it"));
            }
            ParsedExtension::NameConstraints(constraints) => {
                for below in chain {
                    check_constraints(constraints, extension.critical, below)?;
                }
            }
            _ => {}
        }
    }
    // Go ignores the policies of a root.
    if is_root { chain.iter().try_for_each(|below| check_policies(below)) } else { Ok(()) }
}

/// Policies can invalidate a chain in only these two ways.
fn check_policies(certificate: &X509Certificate<'_>) -> Result<(), CertificateFault> {
    const ANY_POLICY: &str = "2.5.29.32.0";
    let restricts = |extension: &ParsedExtension<'_>| match extension {
        ParsedExtension::PolicyConstraints(policy) => policy.require_explicit_policy.is_some(),
        ParsedExtension::PolicyMappings(all) => all.mappings.iter().any(|mapping| {
            let policies = [&mapping.issuer_domain_policy, &mapping.subject_domain_policy];
            policies.iter().any(|oid| oid.to_id_string() == ANY_POLICY)
        }),
        _ => false,
    };
    if certificate.extensions().iter().any(|e| restricts(e.parsed_extension())) {
        return Err(refused("a certificate below it requires policies, which runbook can't check"));
    }
    Ok(())
}

fn refused(why: &str) -> CertificateFault {
    CertificateFault::Refused(why.to_owned())
}
