//! Reads another tool's CA from a member's host, for the duration of a command.

use std::collections::BTreeMap;
use std::path::PathBuf;

use runbook_model::advice::Job;
use runbook_model::facts::{FileKind, FileQuery, ProbeRequest};
use runbook_model::host::MemberSpec;
use runbook_model::view::View;
use runbook_pki::layout::Layout;
use runbook_pki::store::transfer::write_all;
use runbook_pki::{certificates, hide_from_git};
use runbook_plan::CERTIFICATES_CODE;
use runbook_report::status::Advice;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use super::examination::Examination;
use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, observe_all};
use crate::context::{Context, Failure};
use crate::inputs::request::ClusterRequest;

const MOST_KEY_BYTES: u64 = 64 * 1024;

/// A CA whose key is on a member's host, and not on the control node.
pub(crate) struct CaOnHost<'a> {
    spec: &'a MemberSpec,
    certificate: &'a str,
    key_path: String,
    world: &'a RealWorld,
}

/// Deletes the control node's copy of the key when it is dropped.
pub(crate) struct BorrowedKey {
    path: PathBuf,
    context: Context,
}

/// The CA that it takes to renew certificates, if the repair can't go on without that.
pub(crate) fn missing_ca<'a>(
    advice: &Advice,
    examination: &'a Examination,
    context: &Context,
) -> Option<CaOnHost<'a>> {
    let mut refused = advice.not_chosen.iter();
    if advice.run.is_some() || !refused.any(|run| run.runbook == Job::RotateCerts.runbook()) {
        return None;
    }
    CaOnHost::find(&examination.view, &examination.world, context)
}

/// Whether a plan has failed because it can't issue certificates.
pub(crate) fn is_about_certificates(failure: &Failure) -> bool {
    let mut codes = failure.reports.iter().filter_map(|report| report.code());
    codes.any(|code| code.to_string() == CERTIFICATES_CODE)
}

/// None if no member's host has the key, or the operator doesn't allow it.
pub(crate) fn borrow_for_run(
    cluster: &ClusterRequest,
    is_confirmed: bool,
    context: &Context,
) -> Result<Option<BorrowedKey>, Failure> {
    // The plan's own error says more than a failure to look for the key.
    let Ok(observed) = context.block_on(observe_all(cluster, Inquiry::default(), None, context))
    else {
        return Ok(None);
    };
    match CaOnHost::find(&observed.view, &observed.world, context) {
        Some(ca) => ca.borrow(is_confirmed, context),
        None => Ok(None),
    }
}

impl<'a> CaOnHost<'a> {
    /// Reads no key yet.
    fn find(view: &'a View, world: &'a RealWorld, context: &Context) -> Option<Self> {
        view.specs.values().find_map(|spec| {
            let certificate = view
                .facts(&spec.host)?
                .certificates
                .get(&spec.pki_file("ca.crt"))?;
            let layout = Layout::new(&spec.control_pki_dir);
            let has_other_ca = layout
                .read_ca()
                .is_some_and(|own| certificates(&own).ok() != certificates(certificate).ok());
            if has_other_ca || layout.ca().key.symlink_metadata().is_ok() {
                return None;
            }
            let ca = Self {
                spec,
                certificate,
                key_path: spec.ca_key_file()?,
                world,
            };
            let (kind, _) = ca.probe_key(0, context)?;
            (kind != FileKind::Absent).then_some(ca)
        })
    }

    /// The key's place, as `HOST:/PATH`.
    pub fn place(&self) -> String {
        format!("{}:{}", self.spec.host, self.key_path)
    }

    /// None if the operator says no, or can't be asked.
    pub fn borrow(
        &self,
        is_confirmed: bool,
        context: &Context,
    ) -> Result<Option<BorrowedKey>, Failure> {
        let layout = Layout::new(&self.spec.control_pki_dir);
        let path = layout.ca().key;
        let place = escape(&self.place());
        let purpose = format!(
            "New certificates need the CA's key, {place}.\nA copy stays in {} until this command ends.",
            path.display()
        );
        if is_confirmed {
            context.inform(purpose);
        } else if !context.ui.can_confirm()
            || !context.ui.confirm(&format!("{purpose} Read the key?"))
        {
            return Ok(None);
        }
        let Some((_, Some(key))) = self.probe_key(MOST_KEY_BYTES, context) else {
            return Err(Failure::input(
                format!("cannot read {place}"),
                "only root may read it: add `--become`".to_owned(),
            ));
        };
        let mut files = BTreeMap::from([("ca.key".to_owned(), key.into())]);
        if layout.read_ca().is_none() {
            files.insert("ca.crt".to_owned(), self.certificate.into());
        }
        let unwritable = |error: &dyn std::fmt::Display| {
            Failure::input(
                error.to_string(),
                "set `pki_dir` to a directory that you can write to".to_owned(),
            )
        };
        // No file is replaced, so there is nothing to undo.
        let undo_dir = tempfile::tempdir().map_err(|error| unwritable(&error))?;
        write_all(layout.dir(), undo_dir.path(), &files).map_err(|error| unwritable(&error))?;
        let key = BorrowedKey {
            path,
            context: context.clone(),
        };
        hide_from_git(layout.dir()).map_err(|error| unwritable(&error))?;
        Ok(Some(key))
    }

    fn probe_key(
        &self,
        content_limit: u64,
        context: &Context,
    ) -> Option<(FileKind, Option<String>)> {
        let request = ProbeRequest {
            files: vec![FileQuery {
                path: self.key_path.clone(),
                content_limit,
            }],
            ..ProbeRequest::default()
        };
        let answer =
            context.block_on(async { Ok(self.world.probe(&self.spec.host, &request).await) });
        let file = answer.ok()?.ok()?.files.remove(&self.key_path)?;
        Some((file.kind, file.content))
    }
}

impl Drop for BorrowedKey {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            self.context.warn_once(&format!(
                "cannot delete the copy of the CA's key, {}: {error}",
                self.path.display()
            ));
        }
    }
}
