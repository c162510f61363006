//! Replaces the CA with one that the operator brings, in the same three steps as [`super::rotate`].
//! `ca.former.crt` lists the CAs that the last step drops.

use std::path::{Path, PathBuf};

use runbook_model::action::Rotation;

use super::survey::{self, Survey, is_ours};
use super::{PkiError, PkiSpec, backup, certificate_ids, files, issuer};
use crate::ca::pem_blocks;
use crate::chain::parse;
use crate::fault::CertificateFault;
use crate::inspect::inspect;
use crate::layout::Layout;
use crate::trust::{Trust, certificates};

/// A directory with a CA's certificate, and either its key or all certificates for the cluster. It
/// is only read.
pub struct GivenCa {
    layout: Layout,
    /// The certificates in its `ca.crt`, as PEM.
    blocks: Vec<String>,
}

impl GivenCa {
    /// Checks that the directory can supply every certificate of `spec`.
    pub fn read(dir: &Path, spec: &PkiSpec<'_>, now: i64) -> Result<Self, PkiError> {
        let layout = Layout::new(dir);
        let incomplete = |path| PkiError::IncompleteCa { path };
        let pem = files::read(&layout.ca().cert)?.ok_or_else(|| incomplete(layout.ca().cert))?;
        let spec = PkiSpec { dir, backup_dir: None, borrowed_key: None, ..*spec };
        let tried = Survey::take(&spec, now).and_then(|survey| {
            check_bundle(&layout.ca().cert, &pem)?;
            survey.try_issuing(&spec, now)
        });
        match tried {
            Ok(()) => Ok(Self { layout, blocks: pem_blocks(&pem) }),
            Err(PkiError::NoCaKey { path }) => Err(incomplete(path)),
            Err(PkiError::CaExpired { path, not_after }) => {
                Err(PkiError::invalid(&path, CertificateFault::Expired { not_after }))
            }
            Err(error) => Err(error),
        }
    }

    pub fn pem(&self) -> String {
        self.blocks.concat()
    }

    /// The files that the switch replaces, each with its source. It removes a file whose source
    /// doesn't exist.
    pub fn replaced_files(&self, spec: &PkiSpec<'_>) -> Result<Vec<(PathBuf, PathBuf)>, PkiError> {
        let own = Layout::new(spec.dir);
        let mut all = vec![(own.ca().key, self.layout.ca().key)];
        if !self.layout.ca().key.exists() {
            for id in certificate_ids(spec)? {
                let to = id.pair(&own);
                let from = id.pair(&self.layout);
                all.extend([(to.key, from.key), (to.cert, from.cert)]);
            }
        }
        Ok(all)
    }

    /// Brings the cluster's directory to a state. Returns false if it was already there.
    pub fn rotate(&self, spec: &PkiSpec<'_>, to: Rotation, now: i64) -> Result<bool, PkiError> {
        let own = Layout::new(spec.dir);
        let path = own.ca().cert;
        let former_path = own.former_ca();
        let trusted = pem_blocks(&files::read(&path)?.unwrap_or_default());
        let others = without(&trusted, &self.blocks);
        let new = without(&self.blocks, &trusted);
        let former = files::read(&former_path)?;
        let mut writes = Vec::new();
        match to {
            Rotation::Add => {
                writes.push((former_path, former.or_else(|| Some(to_drop(spec, others).concat()))));
                writes.push((path, Some([trusted, new].concat().concat())));
            }
            Rotation::Switch | Rotation::Drop if !new.is_empty() => {
                return Err(PkiError::NoNewCa { path });
            }
            Rotation::Switch => {
                for (file, source) in self.replaced_files(spec)? {
                    writes.push((file, files::read(&source)?));
                }
                // Some tools read only the first certificate.
                writes.push((path, Some(self.pem() + &others.concat())));
            }
            Rotation::Drop => {
                let bundle = self.pem()
                    + &without(&others, &pem_blocks(&former.unwrap_or_default())).concat();
                let trust =
                    Trust::from_pem(&bundle).map_err(|fault| PkiError::invalid(&path, fault))?;
                survey::check_all_trusted(&own, spec, &trust, now)?;
                writes.extend([(path, Some(bundle)), (former_path, None)]);
            }
        }
        writes.iter().try_fold(false, |changed, (path, text)| {
            Ok(replace(spec, path, text.as_deref())? || changed)
        })
    }
}

/// etcd loads every certificate of its CA file, and doesn't start if it can't parse one.
fn check_bundle(path: &Path, pem: &str) -> Result<(), PkiError> {
    let invalid = |fault| PkiError::invalid(path, fault);
    for der in certificates(pem).map_err(invalid)? {
        let serial = parse(&der).map_err(invalid)?.tbs_certificate.raw_serial().to_vec();
        if serial.first().is_some_and(|byte| byte & 0x80 != 0) {
            return Err(PkiError::NegativeSerial { path: path.to_owned() });
        }
    }
    Ok(())
}

/// Next to a CA of runbook's, the CAs that the user added stay, as in any rotation.
fn to_drop(spec: &PkiSpec<'_>, mut trusted: Vec<String>) -> Vec<String> {
    let is_own = |pem: &String| inspect(pem).is_ok_and(|ca| is_ours(&ca));
    if issuer(spec).as_ref().is_some_and(is_own) {
        trusted.retain(is_own);
    }
    trusted
}

/// Two files may wrap the same certificate's lines differently.
fn without(all: &[String], others: &[String]) -> Vec<String> {
    let is_kept =
        |pem: &&String| others.iter().all(|other| certificates(other) != certificates(pem));
    all.iter().filter(is_kept).cloned().collect()
}

fn replace(spec: &PkiSpec<'_>, path: &Path, text: Option<&str>) -> Result<bool, PkiError> {
    if files::read(path)?.as_deref() == text {
        return Ok(false);
    }
    backup::back_up(spec, path)?;
    match text {
        Some(text) => files::write(path, text, backup::mode(path))?,
        None => files::remove(path)?,
    }
    Ok(true)
}
