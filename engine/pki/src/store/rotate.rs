//! Replaces the CA, in three steps. The files show which step was reached, so that an interrupted
//! run can be resumed:
//!
//! - added: `ca.crt` has the old and the new CA, `ca.key` is the old key, `ca.next.key` the new
//!   one;
//! - switched: `ca.crt` has the new and the old CA, `ca.key` is the new key;
//! - dropped: `ca.crt` has only the new CA.
//!
//! A CA that wasn't created here is replaced, too, and so is one without its key. Until it is dropped,
//! `ca.former.crt` has it, and its certificates count as if they were issued here.

use std::path::Path;

use runbook_model::action::Rotation;
use secrecy::{ExposeSecret, SecretString};

use super::error::PkiError;
use super::survey::{self, is_ours};
use super::{PkiSpec, backup, files};
use crate::ca::{CertificateAuthority, find_issuer, pem_blocks};
use crate::inspect::{CertificateInfo, inspect};
use crate::key::PrivateKey;
use crate::layout::Layout;
use crate::trust::Trust;

/// Describes what [`rotate`] would do; `None` if nothing. Writes nothing.
///
/// # Errors
/// Why the CA can't be replaced.
pub fn plan_rotation(
    spec: &PkiSpec<'_>,
    to: Rotation,
    now: i64,
) -> Result<Option<String>, PkiError> {
    let found = CaFiles::read(spec)?;
    let change = found.change(spec, to, now)?;
    Ok(change.map(|change| match change {
        CaChange::Add => format!("a new CA next to `{}`", found.current().subject),
        CaChange::Switch { .. } => "the new CA issues certificates from now on".to_owned(),
        CaChange::Drop { .. } => format!("only `{}` is trusted", found.current().subject),
    }))
}

/// Stores the members' CA file as `ca.crt`, unless there is one.
///
/// # Errors
/// The file can't be read or written.
pub fn import_ca(dir: &Path, pem: &str) -> Result<(), PkiError> {
    let path = Layout::new(dir).ca().cert;
    match files::read(&path)? {
        Some(_) => Ok(()),
        None => files::write(&path, pem, 0o644),
    }
}

/// Brings the CA to a state. Returns false if it was already there.
///
/// # Errors
/// Why the CA can't be replaced.
pub fn rotate(spec: &PkiSpec<'_>, to: Rotation, now: i64) -> Result<bool, PkiError> {
    let found = CaFiles::read(spec)?;
    let Some(change) = found.change(spec, to, now)? else {
        return Ok(false);
    };
    let ca = found.layout.ca();
    let next_key = found.layout.next_key();
    let former_ca = found.layout.former_ca();
    backup::back_up(spec, &ca.cert)?;
    match change {
        CaChange::Add => {
            if !found.is_issuer_ours() {
                files::write(&former_ca, &found.blocks.concat(), 0o644)?;
            }
            let key = match &found.next_key {
                Some(pem) => PrivateKey::from_pem(pem.expose_secret()),
                None => PrivateKey::generate(),
            };
            let key = key.map_err(|fault| PkiError::invalid(&next_key, fault))?;
            if found.next_key.is_none() {
                files::write(&next_key, key.pem(), 0o600)?;
            }
            let created = CertificateAuthority::create_successor(spec.cluster, key, now)
                .map_err(|fault| PkiError::invalid(&ca.cert, fault))?;
            let mut bundle = found.blocks;
            bundle.push(created.pem().to_owned());
            files::write(&ca.cert, &bundle.concat(), 0o644)?;
        }
        CaChange::Switch { key, bundle } => {
            backup::back_up(spec, &ca.key)?;
            files::write(&ca.key, key.expose_secret(), 0o600)?;
            files::write(&ca.cert, &bundle, 0o644)?;
            files::remove(&next_key)?;
        }
        CaChange::Drop { bundle } => {
            files::write(&ca.cert, &bundle, 0o644)?;
            files::remove(&former_ca)?;
        }
    }
    Ok(true)
}

/// What a step of the rotation writes. `bundle` is the new content of `ca.crt`.
enum CaChange {
    Add,
    Switch { key: SecretString, bundle: String },
    Drop { bundle: String },
}

/// The CA and the new CA, as found in the directory.
struct CaFiles {
    layout: Layout,
    /// The certificates in `ca.crt`, as PEM.
    blocks: Vec<String>,
    /// The same certificates, parsed.
    infos: Vec<CertificateInfo>,
    /// Position of the certificate that `ca.key` belongs to, if there is that file.
    issuer: Option<usize>,
    /// The certificates in `ca.former.crt`, as PEM.
    former: Vec<String>,
    /// The content of `ca.next.key`.
    next_key: Option<SecretString>,
}

impl CaFiles {
    fn read(spec: &PkiSpec<'_>) -> Result<Self, PkiError> {
        let layout = Layout::new(spec.dir);
        let ca = layout.ca();
        let absent = || PkiError::NothingToReplace { path: ca.cert.clone() };
        let cert = files::read(&ca.cert)?.ok_or_else(absent)?;
        let blocks = pem_blocks(&cert);
        let invalid = |fault| PkiError::invalid(&ca.cert, fault);
        let infos = blocks
            .iter()
            .map(|block| inspect(block))
            .collect::<Result<Vec<_>, _>>()
            .map_err(invalid)?;
        infos.first().ok_or_else(absent)?;
        let former = pem_blocks(&files::read(&layout.former_ca())?.unwrap_or_default());
        let key = files::read(&ca.key)?;
        let issuer = key.map(|key| find_issuer(&blocks, &key));
        let issuer = issuer.transpose().map_err(invalid)?;
        let next_key = files::read(&layout.next_key())?.map(SecretString::from);
        Ok(Self { layout, blocks, infos, issuer, former, next_key })
    }

    fn current(&self) -> &CertificateInfo {
        &self.infos[self.issuer.unwrap_or_default()]
    }

    fn is_issuer_ours(&self) -> bool {
        self.issuer.is_some() && is_ours(self.current())
    }

    /// Whether the rotation drops the certificate at this position.
    fn is_former(&self, at: usize) -> bool {
        Some(at) != self.issuer
            && (is_ours(&self.infos[at]) || self.former.contains(&self.blocks[at]))
    }

    /// Position of the new CA's certificate.
    fn successor(&self) -> Option<usize> {
        find_issuer(&self.blocks, self.next_key.as_ref()?.expose_secret()).ok()
    }

    /// Whether the new CA issues certificates, and the old one is still trusted.
    fn has_former_ca(&self) -> bool {
        self.is_issuer_ours() && (0..self.blocks.len()).any(|at| self.is_former(at))
    }

    /// The change that brings the CA to a state; `None` if it is there, or past it.
    fn change(
        &self,
        spec: &PkiSpec<'_>,
        to: Rotation,
        now: i64,
    ) -> Result<Option<CaChange>, PkiError> {
        let path = || self.layout.ca().cert;
        match (to, &self.next_key, self.successor()) {
            (Rotation::Add, Some(_), Some(_)) => Ok(None),
            // Already in progress, and past this state.
            (Rotation::Add, None, _) if self.has_former_ca() => Ok(None),
            (Rotation::Add, _, None) | (Rotation::Add, None, Some(_)) => {
                if self.is_issuer_ours() {
                    survey::check_all_ours(&self.layout, spec)?;
                }
                Ok(Some(CaChange::Add))
            }
            (Rotation::Switch, Some(key), Some(successor)) => {
                Ok(Some(CaChange::Switch { key: key.clone(), bundle: self.with_first(successor) }))
            }
            (Rotation::Switch, None, _) if self.has_former_ca() => Ok(None),
            (Rotation::Switch, ..) => Err(PkiError::NoNewCa { path: path() }),
            (Rotation::Drop, Some(_), _) => Err(PkiError::NotSwitched { path: path() }),
            (Rotation::Drop, None, _) if !self.has_former_ca() => Ok(None),
            (Rotation::Drop, None, _) => {
                let bundle = self.without_former_ca();
                let trust =
                    Trust::from_pem(&bundle).map_err(|fault| PkiError::invalid(&path(), fault))?;
                survey::check_all_trusted(&self.layout, spec, &trust, now)?;
                Ok(Some(CaChange::Drop { bundle }))
            }
        }
    }

    /// All certificates, this one first: some tools read only the first.
    fn with_first(&self, first: usize) -> String {
        let others = self.blocks.iter().enumerate().filter(|(i, _)| *i != first);
        let others = others.map(|(_, block)| block.as_str());
        std::iter::once(self.blocks[first].as_str()).chain(others).collect()
    }

    /// The issuer, and the certificates that the user added.
    fn without_former_ca(&self) -> String {
        let all = self.blocks.iter().enumerate();
        all.filter(|(at, _)| !self.is_former(*at)).map(|(_, block)| block.as_str()).collect()
    }
}
