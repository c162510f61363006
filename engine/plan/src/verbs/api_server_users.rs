//! Keeps Kubernetes' API servers in when `auth enabled` requires logins. An API server has no password:
//! etcd takes the common name of its client certificate for its user.

use runbook_model::advice::{Job, Offer};
use runbook_model::auth::{AuthChange, AuthState, Permission, ROOT};
use runbook_model::facts::{EtcdServers, HostFacts, ProbeRequest};
use runbook_model::guard::API_SERVER;
use runbook_model::host::HostName;
use runbook_model::installation::{api_server_link, may_lead_to_member};
use runbook_model::key_restore::KeyQuery;
use runbook_model::keys::KeyName;
use runbook_model::view::Needs;
use runbook_pki::inspect;

use super::auth::ignores_certificates;
use super::{VerbContext, refuse};
use crate::error::refuse_with_offer;
use crate::error::{PlanResult, quoted};

/// Every Kubernetes cluster has this key, unless its API servers use another prefix.
const KUBERNETES_KEY: &str = "/registry/namespaces/kube-system";

fn kubernetes_key() -> KeyQuery {
    KeyQuery {
        prefix: KeyName(KUBERNETES_KEY.into()),
        is_exact: true,
        snapshot: None,
        revision: None,
    }
}

/// `hosts` may have an API server.
pub(crate) fn needs(hosts: Vec<HostName>) -> Needs {
    let request = ProbeRequest {
        api_server: Some(API_SERVER.to_owned()),
        api_server_files: true,
        ..ProbeRequest::default()
    };
    Needs {
        hosts: hosts.into_iter().map(|host| (host, request.clone())).collect(),
        keys: [kubernetes_key()].into(),
        ..Needs::default()
    }
}

/// The users that the cluster's API servers lack. They get the role `root`, because an API server also
/// compacts the history and asks for the members' status.
pub(super) fn missing(context: &VerbContext<'_>, state: &AuthState) -> PlanResult<Vec<AuthChange>> {
    let view = context.observed;
    let members = context.call.run.members;
    let keys = view.keys.get(&kubernetes_key());
    let has_objects = matches!(keys, Some(Ok(keys)) if !keys.live.is_empty());
    let mut names = Vec::new();
    let mut unknown = None;
    for (host, facts) in view.hosts.keys().filter_map(|host| Some((host, view.facts(host)?))) {
        let link = api_server_link(host, view).filter(|link| {
            let all = link.endpoints();
            has_objects || all.is_empty() || all.iter().any(|end| may_lead_to_member(end, view))
        });
        let Some(found) = link.map(|link| link.server) else {
            continue;
        };
        if members.iter().any(|spec| ignores_certificates(context, spec)) {
            return refuse_with_offer(
                format!(
                    "this would lock the API server on `{host}` out: it can only log in with a certificate, and etcd doesn't ask for one"
                ),
                "turn on TLS first; if etcd has it, set `client-cert-auth`",
                Offer::Job(Job::EnableTls),
            );
        }
        match certificate_name(found, facts) {
            Some(name) if names.contains(&name) => {}
            Some(name) => names.push(name),
            None => {
                unknown = Some(format!(
                    "the client certificate of the API server on `{host}` can't be read"
                ))
            }
        }
    }
    let unfound = "the cluster has Kubernetes' objects, but no API server was found";
    let unknown = unknown.or_else(|| (has_objects && names.is_empty()).then(|| unfound.to_owned()));
    let has_other_user = state.users.keys().any(|user| user != ROOT && is_let_in(state, user));
    if let Some(why) = unknown.filter(|_| !has_other_user) {
        return refuse(
            format!("this may lock Kubernetes' API servers out: {why}"),
            "list their hosts in the group `apiserver`; or, above this line, write `etcd-user NAME role root` with the common name of their `--etcd-certfile`",
        );
    }
    let mut changes = Vec::new();
    for user in names.into_iter().filter(|user| !is_let_in(state, user)) {
        if state.users.contains_key(&user) {
            return refuse(
                format!(
                    "this would lock the API servers out: their user {} may not write Kubernetes' keys",
                    quoted(&user)
                ),
                format!("write `etcd-user {user:?} role root` above this line"),
            );
        }
        let password = None;
        let role = ROOT.to_owned();
        changes.push(AuthChange::AddUser { user: user.clone(), password });
        changes.push(AuthChange::GrantRole { user, role });
    }
    Ok(changes)
}

fn certificate_name(found: &EtcdServers, facts: &HostFacts) -> Option<String> {
    let [_, certificate, _] = found.tls_files();
    inspect(facts.certificates.get(certificate?)?).ok()?.common_name
}

/// Whether a user may read and write Kubernetes' keys.
fn is_let_in(state: &AuthState, user: &str) -> bool {
    let roles = state.users.get(user).into_iter().flat_map(|found| &found.roles);
    let mut grants = roles.filter_map(|role| state.roles.get(role)).flatten();
    let key = KUBERNETES_KEY.as_bytes();
    state.is_root(user)
        || grants.any(|(keys, permission)| {
            let has_key = keys.start.0.as_slice() <= key
                && (keys.end.0 == [0] || key < keys.end.0.as_slice());
            has_key && *permission == Permission::ReadWrite
        })
}
