//! A cluster's certificates as files on the control host.
//!
//! [`plan`] reads, [`ensure`] writes. The user's own certificates (anything not issued here) are
//! checked and used. Only a rotation of their CA replaces them.

mod backup;
mod borrowed;
mod change;
mod error;
mod files;
mod given_ca;
mod rotate;
mod survey;
pub mod transfer;

use std::path::{Path, PathBuf};

use runbook_model::action::CertificateRequest;
use secrecy::SecretString;

use crate::ca::{CertificateAuthority, Leaf};
use crate::fault::CertificateFault;
use crate::inspect::file_not_after;
use crate::key::PrivateKey;
use crate::layout::{Layout, Pair};
use survey::{Finding, Survey};

pub use backup::reinstate;
pub use borrowed::BorrowedKey;
pub use change::{CertificateAction, CertificateChange, CertificateId};
pub use error::PkiError;
pub use files::hide_from_git;
pub use given_ca::GivenCa;
pub use rotate::{import_ca, plan_rotation, rotate};
pub use survey::CLIENT;

/// The certificates that a cluster needs.
#[derive(Clone, Copy, Debug)]
pub struct PkiSpec<'a> {
    /// Directory on the control host.
    pub dir: &'a Path,
    /// The cluster's name, for the CA's common name.
    pub cluster: &'a str,
    /// Members that need server and peer certificates.
    pub members: &'a [CertificateRequest],
    /// Days that new certificates are valid.
    pub days: u32,
    /// Certificates that expire within this many seconds are renewed; `None` means a day.
    pub renew_s: Option<u64>,
    /// This run's directory for copies of replaced files; `None` means that no copies are kept.
    pub backup_dir: Option<&'a Path>,
    /// Signs if the directory has its CA, but no `ca.key`.
    pub borrowed_key: Option<&'a BorrowedKey>,
}

/// What [`ensure`] would change and keep, in order. Writes nothing.
pub fn plan(spec: &PkiSpec<'_>, now: i64) -> Result<Vec<CertificateChange>, PkiError> {
    let survey = Survey::take(spec, now)?;
    survey.try_issuing(spec, now)?;
    Ok(survey.changes())
}

/// The certificate in `ca.crt` that the CA's key belongs to, as PEM.
pub fn issuer(spec: &PkiSpec<'_>) -> Option<String> {
    let cert = files::read(&Layout::new(spec.dir).ca().cert).ok()??;
    let ca = CertificateAuthority::load(&cert, &borrowed::ca_key(spec).ok()??);
    Some(ca.ok()?.pem().to_owned())
}

/// The names and addresses that each certificate gets if it is issued for `spec`.
pub fn issued_names(spec: &PkiSpec<'_>) -> Result<Vec<(CertificateId, Vec<String>)>, PkiError> {
    let leaves = survey::leaves(spec)?.into_iter();
    Ok(leaves.map(|(id, leaf)| (id, [leaf.sans, leaf.extra_sans].concat())).collect())
}

/// The certificates that the CA issues for `spec`.
pub fn certificate_ids(spec: &PkiSpec<'_>) -> Result<Vec<CertificateId>, PkiError> {
    let leaves = survey::leaves(spec)?;
    Ok(leaves.into_iter().map(|(id, _)| id).collect())
}

/// Creates missing certificates, and reissues invalid ones that were issued here. Returns the
/// changes.
pub fn ensure(spec: &PkiSpec<'_>, now: i64) -> Result<Vec<CertificateChange>, PkiError> {
    let survey = Survey::take(spec, now)?;
    let mut done = Vec::new();
    let mut ca = survey.ca;
    for finding in survey.findings {
        if matches!(finding.change.action, CertificateAction::Keep { .. }) {
            continue;
        }
        let key = key_for(&finding)?;
        match &finding.leaf {
            None => {
                let created = CertificateAuthority::create(spec.cluster, key.key, now)
                    .map_err(|fault| PkiError::invalid(&finding.pair.cert, fault))?;
                files::write_pair(&finding.pair, key.to_write.as_ref(), created.pem())?;
                ca = Some(created);
            }
            Some(leaf) => {
                let ca = ca
                    .as_ref()
                    .ok_or_else(|| PkiError::NoCaKey { path: finding.pair.cert.clone() })?;
                backup::back_up_pair(spec, &finding.pair)?;
                issue(ca, &finding.pair, leaf, &key, spec.days, now)?;
            }
        }
        done.push(finding.change);
    }
    Ok(done)
}

/// Writes signing requests for missing certificates, next to where the signed ones belong, such as
/// `NAME/server.csr`. With `renew_s`, also for those that expire by then. Each missing key is created.
/// Returns the requests' paths.
pub fn request(spec: &PkiSpec<'_>, now: i64) -> Result<Vec<PathBuf>, PkiError> {
    let layout = Layout::new(spec.dir);
    let mut requests = Vec::new();
    for (certificate, leaf) in survey::leaves(spec)? {
        let pair = certificate.pair(&layout);
        let stored = files::read(&pair.cert)?.and_then(|pem| file_not_after(&pem));
        let is_due =
            |not_after| spec.renew_s.is_some_and(|s| not_after < now.saturating_add_unsigned(s));
        if !stored.is_none_or(is_due) {
            continue;
        }
        let invalid = |fault| PkiError::invalid(&pair.key, fault);
        let key = match files::read(&pair.key)? {
            Some(pem) => PrivateKey::from_pem(&pem).map_err(invalid)?,
            None => {
                let key = PrivateKey::generate().map_err(invalid)?;
                files::write(&pair.key, key.pem(), 0o600)?;
                key
            }
        };
        let path = pair.cert.with_extension("csr");
        files::write(&path, &leaf.request(&key).map_err(invalid)?, 0o644)?;
        requests.push(path);
    }
    Ok(requests)
}

/// The key for a new certificate.
struct PairKey {
    key: PrivateKey,
    /// `None` if the file already exists.
    to_write: Option<SecretString>,
}

/// A key without a certificate is from an interrupted run or from the user: it is used, not
/// replaced.
fn key_for(finding: &Finding) -> Result<PairKey, PkiError> {
    let existing = match &finding.change.action {
        CertificateAction::Create => files::read(&finding.pair.key)?,
        _ => None,
    };
    let key = match &existing {
        Some(pem) => PrivateKey::from_pem(pem),
        None => PrivateKey::generate(),
    };
    let key = key.map_err(|fault| PkiError::invalid(&finding.pair.key, fault))?;
    let is_new = existing.is_none();
    let to_write = is_new.then(|| SecretString::from(key.pem()));
    Ok(PairKey { key, to_write })
}

fn issue(
    ca: &CertificateAuthority,
    pair: &Pair,
    leaf: &Leaf,
    key: &PairKey,
    days: u32,
    now: i64,
) -> Result<(), PkiError> {
    let invalid = |fault: CertificateFault| PkiError::invalid(&pair.cert, fault);
    let pem = ca.issue(leaf, &key.key, days, now).map_err(invalid)?;
    // The user's CA may have constraints that forbid this certificate: find out before anything is
    // written.
    survey::check_leaf(ca.trust(), &pem, leaf, now).map_err(invalid)?;
    files::write_pair(pair, key.to_write.as_ref(), &pem)
}
