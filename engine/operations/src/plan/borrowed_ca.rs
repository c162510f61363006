//! Reads another tool's CA key from a member's host, and keeps it in memory until the command ends.
//! A plan only looks for the key. It is read once that plan is to run.

use runbook_model::facts::{FileKind, FileQuery, ProbeRequest};
use runbook_model::host::MemberSpec;
use runbook_model::view::View;
use runbook_pki::layout::Layout;
use runbook_pki::{BorrowedKey, hide_from_git, import_ca};
use runbook_plan::{PlanError, PlanErrorKind};
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, observe_all};
use crate::context::{Context, Failure};
use crate::inputs::local_files::{LocalFiles, UnreadCaKey};
use crate::inputs::request::ClusterRequest;

const MOST_KEY_BYTES: u64 = 64 * 1024;

/// A CA whose key is on a member's host, and not on the control node.
pub(crate) struct CaOnHost<'a> {
    spec: &'a MemberSpec,
    certificate: &'a str,
    key_path: String,
    world: &'a RealWorld,
}

/// Whether a plan has failed because it can't issue certificates.
pub(super) fn is_about_certificates(failure: &Failure) -> bool {
    let reports = failure.reports.iter();
    let mut errors = reports.filter_map(|report| report.downcast_ref::<PlanError>());
    errors.any(|error| matches!(error.kind(), PlanErrorKind::Pki { .. }))
}

/// Reads the key that plans with these files count on, if there is one.
pub(crate) fn borrow_expected(
    cluster: &ClusterRequest,
    files: &LocalFiles,
    is_confirmed: bool,
    context: &Context,
) -> Result<(), Failure> {
    let Some(unread) = files.unread_ca_key() else {
        return Ok(());
    };
    let borrowed = with_ca_on_host(cluster, context, |ca| ca.borrow(is_confirmed, context));
    if borrowed.transpose()? == Some(true) {
        return Ok(());
    }
    Err(Failure::input(
        "the run needs the CA's key; nothing was changed",
        escape(&format!(
            "pass --yes to read it from {}, or copy the CA's certificate and key to {} and {}",
            unread.place,
            unread.ca_file.display(),
            unread.ca_file.with_extension("key").display()
        )),
    ))
}

/// Lets plans with these files count on the key that their run would borrow. False if there is none.
pub(crate) fn expect_for_plan(
    cluster: &ClusterRequest,
    files: &LocalFiles,
    context: &Context,
) -> bool {
    let unread = with_ca_on_host(cluster, context, |ca| UnreadCaKey {
        key: BorrowedKey::unread(ca.certificate),
        place: ca.place(),
        ca_file: Layout::new(&ca.spec.control_pki_dir).ca().cert,
    });
    unread.is_some_and(|unread| files.expected_ca_key.set(unread).is_ok())
}

/// What the reviewer of such a plan has to know.
pub(super) fn warning(files: &LocalFiles) -> Option<String> {
    let place = &files.unread_ca_key()?.place;
    Some(format!(
        "the run borrows the CA's key, {place}, which this plan hasn't read: it asks first, and needs `--yes` without a terminal"
    ))
}

fn with_ca_on_host<T>(
    cluster: &ClusterRequest,
    context: &Context,
    work: impl FnOnce(&CaOnHost<'_>) -> T,
) -> Option<T> {
    // The plan's own error says more than a failure to look for the key.
    let observed = context.block_on(observe_all(cluster, Inquiry::default(), None, context));
    let observed = observed.ok()?;
    CaOnHost::find(&observed.view, &observed.world, context).map(|ca| work(&ca))
}

impl<'a> CaOnHost<'a> {
    /// Reads no key yet.
    pub fn find(view: &'a View, world: &'a RealWorld, context: &Context) -> Option<Self> {
        if context.cluster.ca_key.get().is_some() {
            return None;
        }
        view.specs.values().find_map(|spec| {
            let certificate = view.facts(&spec.host)?.certificates.get(&spec.pki_file("ca.crt"))?;
            let layout = Layout::new(&spec.control_pki_dir);
            let has_other_ca =
                layout.read_ca().is_some_and(|own| !BorrowedKey::fits(certificate, &own));
            if has_other_ca || layout.ca().key.symlink_metadata().is_ok() {
                return None;
            }
            let ca = Self { spec, certificate, key_path: spec.ca_key_file()?, world };
            let (kind, _) = ca.probe_key(0, context)?;
            (kind != FileKind::Absent).then_some(ca)
        })
    }

    /// The key's place, as `HOST:/PATH`.
    pub fn place(&self) -> String {
        format!("{}:{}", self.spec.host, self.key_path)
    }

    /// False if the operator says no, or can't be asked.
    pub fn borrow(&self, is_confirmed: bool, context: &Context) -> Result<bool, Failure> {
        let layout = Layout::new(&self.spec.control_pki_dir);
        let place = escape(&self.place());
        let purpose = format!(
            "New certificates need the CA's key, {place}.\nIt's only kept in memory, until this command ends."
        );
        if is_confirmed {
            context.inform(purpose);
        } else if !context.ui.can_confirm()
            || !context.ui.confirm(&format!("{purpose} Read the key?"))
        {
            return Ok(false);
        }
        let Some((_, Some(key))) = self.probe_key(MOST_KEY_BYTES, context) else {
            return Err(Failure::input(
                format!("cannot read {place}"),
                "only root may read it: add `--become`".to_owned(),
            ));
        };
        let key = BorrowedKey::new(self.certificate, key.into()).map_err(|fault| {
            Failure::input(
                format!("cannot sign with {place}: the CA {}", escape(&fault.to_string())),
                format!(
                    "copy the CA's ca.crt and its unencrypted ca.key into {}",
                    layout.dir().display()
                ),
            )
        })?;

        // The CA's certificate is no secret, and new members get it from this directory.
        import_ca(layout.dir(), self.certificate)
            .and_then(|()| hide_from_git(layout.dir()))
            .map_err(|error| {
                Failure::input(
                    error.to_string(),
                    "set `pki_dir` to a directory that you can write to".to_owned(),
                )
            })?;
        Ok(context.cluster.ca_key.set(key).is_ok())
    }

    fn probe_key(
        &self,
        content_limit: u64,
        context: &Context,
    ) -> Option<(FileKind, Option<String>)> {
        let request = ProbeRequest {
            files: vec![FileQuery { path: self.key_path.clone(), content_limit }],
            ..ProbeRequest::default()
        };
        let answer =
            context.block_on(async { Ok(self.world.probe(&self.spec.host, &request).await) });
        let file = answer.ok()?.ok()?.files.remove(&self.key_path)?;
        Some((file.kind, file.content))
    }
}
