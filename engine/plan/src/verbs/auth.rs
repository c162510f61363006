//! `etcd-role`, `etcd-user` and `auth`.

use runbook_model::action::Action;
use runbook_model::auth::{AuthChange, AuthFacts, AuthState, KeyRange, Password, Permission, ROOT};
use runbook_model::change::ClusterChange;
use runbook_model::host::{MemberSpec, Scheme};
use runbook_model::secret::SecretText;

use super::{
    ActionDraft, VerbCall, VerbContext, Work, api_server_users, changes, cluster, refuse, unchanged,
};
use crate::error::{PlanResult, closest_match, quoted};
use crate::value::Value;

/// The user and the password of an `etcd-user` line. Only a login shows whether they match.
pub(crate) fn login(call: &VerbCall<'_>) -> Option<(String, SecretText)> {
    match call.arguments.get("password")? {
        Value::Secret(secret) => Some((call.text("name").ok()??, secret.text.clone())),
        _ => None,
    }
}

/// The name, and whether the line deletes it.
fn subject(call: &VerbCall<'_>) -> PlanResult<(String, bool)> {
    let name = call.required_text("name")?;
    let is_absent = call.arguments.contains_key("state");
    if name.is_empty() || name.contains(char::is_control) {
        return refuse(
            format!("{} can't be the name of a user or a role", quoted(&name)),
            "use printable characters",
        );
    }
    if is_absent && call.arguments.len() > 2 {
        return refuse(
            format!("`absent` deletes `{name}` as a whole"),
            "remove either `absent` or what follows it",
        );
    }
    Ok((name, is_absent))
}

pub(super) fn role(context: &VerbContext<'_>) -> PlanResult<Work> {
    let (role, is_absent) = subject(&context.call)?;
    if is_absent {
        return plan(context, vec![AuthChange::DeleteRole { role }]);
    }
    let mut wanted = vec![AuthChange::AddRole { role: role.clone() }];
    let mut seen = Vec::new();
    for permission in Permission::ALL.map(Some).into_iter().chain([None]) {
        let Some(prefix) = context.call.prefix(permission.map_or("revoke", Permission::as_str))?
        else {
            continue;
        };
        if seen.contains(&prefix) {
            return refuse(
                format!("a role has only one permission for `{prefix}`"),
                "name the prefix once; `readwrite` allows both",
            );
        }
        let keys = if !context.call.arguments.contains_key("exact") {
            KeyRange::of_prefix(&prefix.0)
        } else if prefix.0.is_empty() {
            return refuse("a key can't be empty", "for all keys, remove `exact`");
        } else {
            KeyRange::single(prefix.clone())
        };
        wanted.push(AuthChange::SetPermission { role: role.clone(), keys, permission });
        seen.push(prefix);
    }
    plan(context, wanted)
}

pub(super) fn user(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let (user, is_absent) = subject(call)?;
    if is_absent {
        return plan(context, vec![AuthChange::DeleteUser { user }]);
    }
    let password = match call.arguments.get("password") {
        // etcd hashes passwords with bcrypt, which reads no more.
        Some(Value::Secret(secret)) if !(1..=72).contains(&secret.text.expose().len()) => {
            return refuse(
                format!("`{}` is empty or too long for a password", secret.name),
                "use 1 to 72 bytes",
            );
        }
        Some(Value::Secret(secret)) => Some(Password {
            secret: secret.describe(call.run.cluster),
            text: Some(secret.text.clone()),
        }),
        _ => call.known_text("password").map(|_| None)?,
    };
    let mut wanted = vec![AuthChange::AddUser { user: user.clone(), password: password.clone() }];
    wanted
        .extend(password.map(|password| AuthChange::SetPassword { user: user.clone(), password }));
    wanted.extend(
        call.known_text("role")?.map(|role| AuthChange::GrantRole { user: user.clone(), role }),
    );
    wanted.extend(call.known_text("revoke")?.map(|role| AuthChange::RevokeRole { user, role }));
    plan(context, wanted)
}

pub(super) fn switch(context: &VerbContext<'_>) -> PlanResult<Work> {
    if context.call.required_text("state")? != "enabled" {
        return plan(context, vec![AuthChange::Disable]);
    }
    let mut wanted = match &context.view.auth {
        Some(Ok(auth)) if !auth.state.is_enabled => {
            api_server_users::missing(context, &auth.state)?
        }
        _ => Vec::new(),
    };
    let note = (!wanted.is_empty()).then(|| {
        "Kubernetes' API servers get a user for their certificate, with the role `root`".to_owned()
    });
    wanted.push(AuthChange::Enable);
    let mut work = plan(context, wanted)?;
    work.notes.extend(note);
    Ok(work)
}

fn plan(context: &VerbContext<'_>, wanted: Vec<AuthChange>) -> PlanResult<Work> {
    context.check_single_host("change the same users")?;
    let all = match &context.view.auth {
        Some(Ok(auth)) if !context.is_new_cluster() => auth,
        Some(Err(why)) if !context.is_new_cluster() => {
            return context.without_answer(format!("the cluster's users can't be read: {why}"));
        }
        _ => {
            return refuse(
                "an earlier step creates or restores the cluster, so its users can't be read yet",
                "change them in a run of their own afterwards",
            );
        }
    };
    let mut logins = vec![ROOT];
    logins.extend(all.login.as_ref().map(|(user, _)| user.as_str()));
    logins.extend(context.view.client_name.as_deref());
    let mut auth =
        AuthFacts { state: all.state.excerpt(&wanted, &logins), login: all.login.clone() };
    let action = |auth| Action::ChangeCluster {
        change: ClusterChange::Auth { auth },
        cluster_id: cluster::cluster_id(context),
        through: cluster::members_to_call(context, &[]),
    };
    let mut work = Work::default();
    for change in wanted {
        let before = auth.clone();
        let (effect, undo) = if auth.state.apply(&change) {
            check_possible(&all.state, &auth.state, &change)?;
            // If this machine gets in by other means, such as a proxy, nothing shows what it needs.
            if has_access(context, &before) && !has_access(context, &auth) {
                return locked_out(&auth, &change);
            }
            (changes(describe(&before.state, &change)), before.state.undo(&change))
        } else if matches!(change, AuthChange::SetPassword { .. }) {
            // Setting the same password again would end the user's sessions.
            continue;
        } else {
            (unchanged("already so"), Vec::new())
        };
        work.actions.push(ActionDraft {
            summary: change.to_string(),
            change: effect,
            undo: undo.into_iter().map(action).collect(),
            action: action(change),
        });
    }
    Ok(work)
}

fn describe(before: &AuthState, change: &AuthChange) -> String {
    let text = match change {
        AuthChange::AddUser { password: None, .. } => "absent -> user without a password",
        AuthChange::AddUser { .. } => "absent -> user with a password",
        AuthChange::SetPassword { .. } if before.is_enabled => "another password",
        AuthChange::SetPassword { .. } => {
            "the old one can't be compared while authentication is off"
        }
        AuthChange::AddRole { .. } => "absent -> role",
        AuthChange::DeleteUser { .. } | AuthChange::DeleteRole { .. } => "present -> absent",
        AuthChange::GrantRole { .. } => "not granted -> granted",
        AuthChange::RevokeRole { .. } => "granted -> not granted",
        AuthChange::SetPermission { role, keys, permission } => {
            return [before.permission(role, keys), *permission]
                .map(|one| one.map_or("none", Permission::as_str))
                .join(" -> ");
        }
        AuthChange::Enable => "off -> on",
        AuthChange::Disable => "on -> off",
    };
    text.to_owned()
}

/// Refuses what etcd would refuse halfway through the run. `after` is only an excerpt of `all`.
fn check_possible(all: &AuthState, after: &AuthState, change: &AuthChange) -> PlanResult<()> {
    if let AuthChange::GrantRole { role, .. } = change
        && role != ROOT
        && !after.roles.contains_key(role)
    {
        let help = match closest_match(role, all.roles.keys().map(String::as_str)) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("write `etcd-role {role:?}` above this line"),
        };
        return refuse(format!("etcd has no role {}", quoted(role)), help);
    }
    if after.is_enabled && !after.is_root(ROOT) {
        return refuse(
            "with authentication, etcd needs the user `root` with the role `root`",
            match change {
                AuthChange::Enable => {
                    "write `etcd-user root password SECRET role root` above this line"
                }
                _ => "remove this line, or write `auth disabled` above it",
            },
        );
    }
    Ok(())
}

/// Whether this machine is surely allowed to do everything.
fn has_access(context: &VerbContext<'_>, AuthFacts { state, login }: &AuthFacts) -> bool {
    let by_password = login.as_ref().is_some_and(|(user, password)| {
        state.is_root(user) && (password.is_none() || state.users[user].password == *password)
    });
    let by_certificate = context.view.client_name.as_ref().is_some_and(|name| state.is_root(name))
        && !context.call.run.members.iter().any(|spec| ignores_certificates(context, spec));
    !state.is_enabled || by_password || by_certificate
}

/// Whether a member is known to take no client certificate for a user.
pub(super) fn ignores_certificates(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let installation = context.view.installation_on_host(&spec.host);
    let settings = installation.and_then(|found| found.current_settings());
    spec.scheme == Scheme::Http
        || settings.is_some_and(|settings| !settings.is_on("client-cert-auth"))
}

fn locked_out(after: &AuthFacts, change: &AuthChange) -> PlanResult<Work> {
    let why = match &after.login {
        None => {
            "it has no password, and no certificate that etcd takes for a user with the role `root`"
                .to_owned()
        }
        Some((user, _)) if after.state.is_root(user) => {
            format!("its password isn't known to be the one that `{user}` has by then")
        }
        Some((user, _)) => format!("it logs in as `{user}`, who wouldn't have the role `root`"),
    };
    refuse(
        format!("this would lock runbook out: {why}"),
        match change {
            AuthChange::Enable => {
                "give `root` a password in this run, and set ETCDCTL_USER=root and ETCDCTL_PASSWORD to that password"
            }
            _ => {
                "log in as another user with the role `root`: set ETCDCTL_USER and ETCDCTL_PASSWORD"
            }
        },
    )
}
