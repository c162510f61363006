//! Tries the credentials that a scheduled backup will have. It lacks the operator's environment, and a
//! CronJob also lacks the control node's `pki_dir`.

use std::collections::BTreeMap;
use std::sync::Arc;

use miette::MietteDiagnostic;
use runbook_model::cluster::MemberProbe;
use runbook_model::silence::lacks_certificates;
use runbook_model::view::View;
use runbook_report::text::escape;
use runbook_world::etcd::CredentialFiles;
use secrecy::{ExposeSecret as _, SecretString};

use super::observe::{denial, observe_as_root};
use crate::context::{Context, Failure, exit};
use crate::inputs::request::ClusterRequest;

/// The variables that a job gets from its Secret.
pub type JobVariables = BTreeMap<String, SecretString>;

/// Fails if etcd denies the credentials. Returns a warning if no member could be asked.
pub fn try_credentials(
    request: &ClusterRequest,
    variables: &JobVariables,
    context: &Context,
) -> Result<Option<String>, Failure> {
    let mut request = request.clone();
    let extra = &mut request.inventory.variables.extra;
    extra.push("pki_dir=/nonexistent".to_owned());

    warning(observe_as_root(&request, &job_context(variables, context)))
}

/// Fails if a timer's backup could never log in. A cluster that is down may be back by then.
pub fn try_timer_credentials(request: &ClusterRequest, context: &Context) -> Result<(), Failure> {
    let view = match observe_as_root(request, &job_context(&JobVariables::new(), context)) {
        Ok(view) => view,
        Err(failure) if failure.code == exit::INTERRUPTED => return Err(failure),
        Err(_) => return Ok(()),
    };
    let lacking = view.specs.keys().find_map(|host| lacks_certificates(&view, host));
    let (why, help) = match (lacking, denial(&view)) {
        (Some(why), _) if view.cluster.serving().next().is_none() => (
            escape(&why),
            "a timer lacks your environment variables, and can't ask. Put a client certificate into `pki_dir`, or set `etcd_client_cert` and `etcd_client_key`; or add `--yes` to the command, so that it uses one from a member's host".to_owned(),
        ),
        (_, Some(MietteDiagnostic { message, help, .. })) => (message, help.unwrap_or_default()),
        (_, None) => return Ok(()),
    };
    let message = format!("this schedule's backups would fail: {why}");
    Err(Failure::with_message(exit::REFUSED, message, help))
}

fn job_context(variables: &JobVariables, context: &Context) -> Context {
    let mut context = context.without_output();
    let environment = Arc::make_mut(&mut context.environment);
    environment.access = CredentialFiles::default();
    environment.read_etcd_login(|name| Some(variables.get(name)?.expose_secret().to_owned()));
    context
}

/// The job may reach members that the control node can't, so only a denial shows that it would fail.
fn warning(observed: Result<View, Failure>) -> Result<Option<String>, Failure> {
    let reasons: Vec<_> = match observed {
        Ok(view) => {
            if let Some(MietteDiagnostic { message, help, .. }) = denial(&view) {
                let message = format!("this CronJob's backups would fail: {message}");
                return Err(Failure::with_message(exit::REFUSED, message, help));
            }
            if view.cluster.serving().next().is_some() {
                return Ok(None);
            }
            let probes = view.cluster.members.iter();
            let silent = probes.filter_map(|(host, probe)| match probe {
                MemberProbe::Silent { detail, .. } => Some(format!("{host}: {detail}")),
                MemberProbe::Serving(_) => None,
            });
            silent.collect()
        }
        Err(failure) if failure.code == exit::INTERRUPTED => return Err(failure),
        Err(failure) => failure.reports.iter().map(ToString::to_string).collect(),
    };
    Ok(Some(format!(
        "no member has accepted this CronJob's credentials, so its backups may fail: {}",
        escape(&reasons.join("; "))
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_fails_is_a_warning_unless_it_was_interrupted() {
        let failed = Failure::input("kubectl got no response", None);
        let text = warning(Err(failed)).ok().flatten().unwrap();
        assert!(text.ends_with("may fail: kubectl got no response"));
        let interrupted = Failure::with_message(exit::INTERRUPTED, "interrupted", None);
        assert!(warning(Err(interrupted)).is_err());
    }

    #[test]
    fn no_answer_is_no_pass() {
        assert!(warning(Ok(View::default())).ok().flatten().is_some());
    }
}
