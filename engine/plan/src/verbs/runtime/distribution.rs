//! Members that a Kubernetes distribution runs.

use runbook_model::installation::Distribution;

use crate::verbs::VerbContext;

/// What a new host would need besides the backup of a distribution's etcd.
pub(in crate::verbs) fn missing_for_new_host(
    context: &VerbContext<'_>,
    has_secrets: bool,
) -> Option<String> {
    let installation = context.observed.installation(context.call.host)?;
    match installation.distribution()? {
        Distribution::K0s => Some(
            "this backup lacks the CAs of k0s, which a new host needs: also run `k0s backup`"
                .to_owned(),
        ),
        Distribution::K3s | Distribution::Rke2 if has_secrets => None,
        Distribution::K3s | Distribution::Rke2 => Some(format!(
            "a new host can only restore this backup with the server's token: keep a copy of {}, or set `backup_secrets=true`",
            installation.token_file()?
        )),
    }
}
