//! Reads and changes users and roles on real members.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{Client, Error, PermissionType, RoleRevokePermissionOptions, UserAddOptions};
use futures_util::future::try_join_all;
use runbook_model::auth::{
    AuthChange, AuthFacts, AuthState, AuthUser, KeyRange, Logins, Password, Permission,
};
use runbook_model::host::MemberSpec;
use runbook_model::keys::KeyName;
use runbook_model::secret::SecretText;
use secrecy::ExposeSecret as _;

use super::connection::MemberConnection;
use super::error::CallError;
use super::members::Members;
use super::route::Forward;

const CONNECT_LIMIT: Duration = Duration::from_secs(3);
const READ_LIMIT: Duration = Duration::from_secs(60);
/// Each user and each role takes a call of its own. This many share a round trip.
const CALLS_AT_ONCE: usize = 64;

impl<F: Forward> Members<F> {
    pub(crate) async fn auth(
        &self,
        spec: &MemberSpec,
        logins: &Logins,
    ) -> Result<AuthFacts, String> {
        let credentials = self.credentials(spec).map_err(|e| e.to_string())?;
        let own = self.user(spec).map_err(|e| e.to_string())?;
        let own =
            own.map(|user| (user.name, SecretText::new(user.password.expose_secret().to_owned())));
        let connection = self
            .routes()
            .connect(spec, &credentials, CONNECT_LIMIT)
            .await
            .map_err(|e| e.to_string())?;
        let logins = Logins::from_iter(logins.iter().chain(&own).cloned());
        Ok(AuthFacts {
            state: read_state(&connection, &logins).await.map_err(|e| e.to_string())?,
            login: own.map(|(name, password)| (name, Some(password))),
        })
    }
}

async fn read_state(
    connection: &MemberConnection,
    logins: &Logins,
) -> Result<AuthState, CallError> {
    connection.call("user list", READ_LIMIT, |client| read(client, logins)).await
}

/// Reads the one user or role that a change is about, or else whether authentication is on.
pub(super) async fn read_subject(
    connection: &MemberConnection,
    change: &AuthChange,
) -> Result<AuthState, CallError> {
    let read = |client: Client| async move {
        let mut state = AuthState::default();
        if let Some(name) = change.user() {
            state.users.extend(read_user(&client, name).await?);
        } else if let Some(name) = change.role() {
            state.roles.extend(read_role(&client, name).await?);
        } else {
            state.is_enabled = is_enabled(&client).await?;
        }
        Ok(state)
    };
    connection.call("auth", READ_LIMIT, read).await
}

/// None if there is no such user.
async fn read_user(client: &Client, name: &str) -> Result<Option<(String, AuthUser)>, Error> {
    let roles = match client.auth_client().user_get(name).await {
        Ok(found) => found.roles().iter().cloned().collect(),
        Err(error) if error.to_string().contains("user name not found") => return Ok(None),
        Err(error) => return Err(error),
    };
    let password = None;
    Ok(Some((name.to_owned(), AuthUser { roles, password })))
}

/// None if there is no such role.
async fn read_role(
    client: &Client,
    name: &str,
) -> Result<Option<(String, BTreeMap<KeyRange, Permission>)>, Error> {
    let permissions = match client.auth_client().role_get(name).await {
        Ok(found) => found.permissions(),
        Err(error) if error.to_string().contains("role name not found") => return Ok(None),
        Err(error) => return Err(error),
    };
    let permissions = permissions.iter().filter_map(read_permission).collect();
    Ok(Some((name.to_owned(), permissions)))
}

/// etcd 3.4 has no call for this, but every version's answer to a login shows it.
async fn is_enabled(client: &Client) -> Result<bool, Error> {
    Ok(accepts(client, "", "").await?.is_some())
}

async fn read(client: Client, logins: &Logins) -> Result<AuthState, Error> {
    let mut auth = client.auth_client();
    let mut state = AuthState::default();
    let users = auth.user_list().await?;
    for names in users.users().chunks(CALLS_AT_ONCE) {
        let calls: Vec<_> = names.iter().map(|name| read_user(&client, name)).collect();
        state.users.extend(try_join_all(calls).await?.into_iter().flatten());
    }
    let roles = auth.role_list().await?;
    for names in roles.roles().chunks(CALLS_AT_ONCE) {
        let calls: Vec<_> = names.iter().map(|name| read_role(&client, name)).collect();
        state.roles.extend(try_join_all(calls).await?.into_iter().flatten());
    }
    state.is_enabled = is_enabled(&client).await?;
    for (name, password) in logins {
        if let Some(user) = state.users.get_mut(name).filter(|user| user.password.is_none())
            && accepts(&client, name, password.expose()).await? == Some(true)
        {
            user.password = Some(password.clone());
        }
    }
    Ok(state)
}

/// None while authentication is off.
async fn accepts(client: &Client, user: &str, password: &str) -> Result<Option<bool>, Error> {
    match client.auth_client().authenticate(user.to_owned(), password.to_owned()).await {
        Ok(_) => Ok(Some(true)),
        Err(error) if error.to_string().contains("authentication failed") => Ok(Some(false)),
        Err(error) if error.to_string().contains("authentication is not enabled") => Ok(None),
        Err(error) => Err(error),
    }
}

const fn type_of(permission: Permission) -> PermissionType {
    match permission {
        Permission::Read => PermissionType::Read,
        Permission::Write => PermissionType::Write,
        Permission::ReadWrite => PermissionType::Readwrite,
    }
}

fn read_permission(found: &etcd_client::Permission) -> Option<(KeyRange, Permission)> {
    let keys =
        KeyRange { start: KeyName(found.key().to_vec()), end: KeyName(found.range_end().to_vec()) };
    let permission =
        Permission::ALL.into_iter().find(|one| type_of(*one) as i32 == found.get_type())?;
    Some((keys, permission))
}

fn text_of(password: &Password) -> Result<&str, Error> {
    let missing =
        || Error::InvalidArgs(format!("the secret `{}` wasn't given", password.secret.parameter));
    password.text.as_ref().map(SecretText::expose).ok_or_else(missing)
}

pub(super) async fn send(client: Client, change: &AuthChange) -> Result<(), Error> {
    let mut auth = client.auth_client();
    match change {
        AuthChange::AddUser { user, password } => {
            let options = password.is_none().then(|| UserAddOptions::new().with_no_pwd());
            let password = password.as_ref().map_or(Ok(""), text_of)?;
            auth.user_add(user, password, options).await.map(drop)
        }
        AuthChange::SetPassword { user, password } => {
            auth.user_change_password(user, text_of(password)?).await.map(drop)
        }
        AuthChange::DeleteUser { user } => auth.user_delete(user).await.map(drop),
        AuthChange::GrantRole { user, role } => auth.user_grant_role(user, role).await.map(drop),
        AuthChange::RevokeRole { user, role } => auth.user_revoke_role(user, role).await.map(drop),
        AuthChange::AddRole { role } => auth.role_add(role).await.map(drop),
        AuthChange::DeleteRole { role } => auth.role_delete(role).await.map(drop),
        AuthChange::SetPermission { role, keys, permission } => {
            let start = keys.start.0.clone();
            let end = keys.end.0.clone();
            let Some(permission) = permission else {
                let options = RoleRevokePermissionOptions::new().with_range_end(end);
                return auth.role_revoke_permission(role, start, Some(options)).await.map(drop);
            };
            let granted =
                etcd_client::Permission::new(type_of(*permission), start).with_range_end(end);
            auth.role_grant_permission(role, granted).await.map(drop)
        }
        AuthChange::Enable => auth.auth_enable().await.map(drop),
        AuthChange::Disable => auth.auth_disable().await.map(drop),
    }
}
