//! etcd's users and roles. The planner, the executor and the simulator all use [`AuthState::apply`]
//! to see what a change does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::keys::KeyName;
use crate::secret::{SecretText, SecretUse};

/// The user and the role that etcd needs for authentication. The role may do everything.
pub const ROOT: &str = "root";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthState {
    pub is_enabled: bool,
    pub users: BTreeMap<String, AuthUser>,
    pub roles: BTreeMap<String, BTreeMap<KeyRange, Permission>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthUser {
    pub roles: BTreeSet<String>,
    /// Only known if a login with it has worked, or if the run has set it.
    pub password: Option<SecretText>,
}

/// Users, each with a password to try.
pub type Logins = Vec<(String, SecretText)>;

/// A cluster's users and roles, and who this machine is to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthFacts {
    pub state: AuthState,
    /// The user that this machine logs in as. In a simulation, it has no password and needs none.
    pub login: Option<(String, Option<SecretText>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyRange {
    #[cfg_attr(test, schemars(with = "String"))]
    pub start: KeyName,
    /// The first key after the range; empty for a single key.
    #[cfg_attr(test, schemars(with = "String"))]
    pub end: KeyName,
}

impl KeyRange {
    pub const fn single(key: KeyName) -> Self {
        Self { start: key, end: KeyName(Vec::new()) }
    }

    /// As `etcdctl --prefix` computes it. To etcd, a zero byte means "no limit".
    pub fn of_prefix(prefix: &[u8]) -> Self {
        let end = match prefix.iter().rposition(|byte| *byte < 0xff) {
            Some(at) => [&prefix[..at], &[prefix[at] + 1]].concat(),
            None => vec![0],
        };
        let start = if prefix.is_empty() { &[0] } else { prefix };
        Self { start: KeyName(start.to_vec()), end: KeyName(end) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    Read,
    Write,
    ReadWrite,
}

impl Permission {
    pub const ALL: [Self; 3] = [Self::Read, Self::Write, Self::ReadWrite];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::ReadWrite => "readwrite",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Password {
    pub secret: SecretUse,
    /// None in a plan that was read from a file or a journal.
    #[serde(skip)]
    pub text: Option<SecretText>,
}

/// One call to etcd's API for users and roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "call", rename_all = "kebab-case")]
pub enum AuthChange {
    AddUser {
        user: String,
        password: Option<Password>,
    },
    SetPassword {
        user: String,
        password: Password,
    },
    DeleteUser {
        user: String,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        role: String,
    },
    DeleteRole {
        role: String,
    },
    /// Without a permission, the role loses the one that it has for these keys.
    SetPermission {
        role: String,
        keys: KeyRange,
        permission: Option<Permission>,
    },
    Enable,
    Disable,
}

impl AuthChange {
    /// The user that it names.
    pub fn user(&self) -> Option<&str> {
        match self {
            Self::AddUser { user, .. }
            | Self::SetPassword { user, .. }
            | Self::DeleteUser { user }
            | Self::GrantRole { user, .. }
            | Self::RevokeRole { user, .. } => Some(user),
            Self::AddRole { .. }
            | Self::DeleteRole { .. }
            | Self::SetPermission { .. }
            | Self::Enable
            | Self::Disable => None,
        }
    }

    /// The role that it names.
    pub fn role(&self) -> Option<&str> {
        match self {
            Self::GrantRole { role, .. }
            | Self::RevokeRole { role, .. }
            | Self::AddRole { role }
            | Self::DeleteRole { role }
            | Self::SetPermission { role, .. } => Some(role),
            Self::AddUser { .. }
            | Self::SetPassword { .. }
            | Self::DeleteUser { .. }
            | Self::Enable
            | Self::Disable => None,
        }
    }

    pub const fn password_mut(&mut self) -> Option<&mut Password> {
        match self {
            Self::AddUser { password, .. } => password.as_mut(),
            Self::SetPassword { password, .. } => Some(password),
            _ => None,
        }
    }
}

impl fmt::Display for AuthChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddUser { user, .. } => write!(f, "create etcd user {user}"),
            Self::SetPassword { user, .. } => write!(f, "set the password of etcd user {user}"),
            Self::DeleteUser { user } => write!(f, "delete etcd user {user}"),
            Self::GrantRole { user, role } => write!(f, "grant role {role} to {user}"),
            Self::RevokeRole { user, role } => write!(f, "revoke role {role} from {user}"),
            Self::AddRole { role } => write!(f, "create role {role}"),
            Self::DeleteRole { role } => write!(f, "delete role {role}"),
            Self::SetPermission { role, keys, permission } => {
                let keys = if *keys == KeyRange::of_prefix(b"") {
                    "all keys".to_owned()
                } else if keys.end.0.is_empty() {
                    format!("the key `{}`", keys.start)
                } else {
                    format!("`{}`", keys.start)
                };
                match permission {
                    Some(_) => write!(f, "grant {keys} to role {role}"),
                    None => write!(f, "revoke {keys} from role {role}"),
                }
            }
            Self::Enable => f.write_str("enable authentication"),
            Self::Disable => f.write_str("disable authentication"),
        }
    }
}

impl AuthState {
    pub fn is_root(&self, user: &str) -> bool {
        self.users.get(user).is_some_and(|found| found.roles.contains(ROOT))
    }

    pub fn permission(&self, role: &str, keys: &KeyRange) -> Option<Permission> {
        self.roles.get(role)?.get(keys).copied()
    }

    /// The part that decides what these changes do, how they are undone, and whether `logins` have the
    /// role `root`. A loop over thousands of users can't copy all of them for each change.
    pub fn excerpt(&self, changes: &[AuthChange], logins: &[&str]) -> Self {
        let mut part = Self { is_enabled: self.is_enabled, ..Self::default() };
        let mut users = logins.to_vec();
        for change in changes {
            users.extend(change.user());
            if let Some((role, all)) = change.role().and_then(|role| self.roles.get_key_value(role))
            {
                let permissions = part.roles.entry(role.clone()).or_default();
                if let AuthChange::SetPermission { keys, .. } = change {
                    permissions.extend(all.get(keys).map(|found| (keys.clone(), *found)));
                } else if let AuthChange::DeleteRole { .. } = change {
                    permissions.clone_from(all);
                    let holders = self.users.iter().filter(|(_, user)| user.roles.contains(role));
                    users.extend(holders.map(|(name, _)| name.as_str()));
                }
            }
        }
        for (name, user) in users.into_iter().filter_map(|name| self.users.get_key_value(name)) {
            let named = changes.iter().filter_map(AuthChange::role).chain([ROOT]);
            let roles = named.filter_map(|role| user.roles.get(role)).cloned().collect();
            let password = user.password.clone();
            part.users.insert(name.clone(), AuthUser { roles, password });
        }
        part
    }

    /// Returns whether anything changes.
    pub fn apply(&mut self, change: &AuthChange) -> bool {
        match change.clone() {
            AuthChange::AddUser { user, .. } if self.users.contains_key(&user) => false,
            AuthChange::AddUser { user, password } => {
                self.user(user).password = password.and_then(|password| password.text);
                true
            }
            AuthChange::SetPassword { user, password } => {
                let old = std::mem::replace(&mut self.user(user).password, password.text.clone());
                old.is_none() || old != password.text
            }
            AuthChange::DeleteUser { user } => self.users.remove(&user).is_some(),
            AuthChange::GrantRole { user, role } => self.user(user).roles.insert(role),
            AuthChange::RevokeRole { user, role } => {
                self.users.get_mut(&user).is_some_and(|found| found.roles.remove(&role))
            }
            AuthChange::AddRole { role } if self.roles.contains_key(&role) => false,
            AuthChange::AddRole { role } => self.roles.insert(role, BTreeMap::new()).is_none(),
            AuthChange::DeleteRole { role } if !self.roles.contains_key(&role) => false,
            AuthChange::DeleteRole { role } => {
                for user in self.users.values_mut() {
                    user.roles.remove(&role);
                }
                self.roles.remove(&role).is_some()
            }
            AuthChange::SetPermission { role, keys, permission } => {
                permission
                    != match permission {
                        Some(new) => self.roles.entry(role).or_default().insert(keys, new),
                        None => self.roles.get_mut(&role).and_then(|all| all.remove(&keys)),
                    }
            }
            AuthChange::Enable => !std::mem::replace(&mut self.is_enabled, true),
            AuthChange::Disable => std::mem::take(&mut self.is_enabled),
        }
    }

    fn user(&mut self, name: String) -> &mut AuthUser {
        self.users.entry(name).or_default()
    }

    /// The changes that lead back to this state. etcd never reveals a password, so nothing brings back
    /// an old one, or its user.
    pub fn undo(&self, change: &AuthChange) -> Vec<AuthChange> {
        vec![match change.clone() {
            AuthChange::SetPassword { .. } | AuthChange::DeleteUser { .. } => return Vec::new(),
            AuthChange::DeleteRole { role } => return self.recreate(&role),
            AuthChange::AddUser { user, .. } => AuthChange::DeleteUser { user },
            AuthChange::GrantRole { user, role } => AuthChange::RevokeRole { user, role },
            AuthChange::RevokeRole { user, role } => AuthChange::GrantRole { user, role },
            AuthChange::AddRole { role } => AuthChange::DeleteRole { role },
            AuthChange::SetPermission { role, keys, .. } => {
                AuthChange::SetPermission { permission: self.permission(&role, &keys), role, keys }
            }
            AuthChange::Enable => AuthChange::Disable,
            AuthChange::Disable => AuthChange::Enable,
        }]
    }

    fn recreate(&self, role: &str) -> Vec<AuthChange> {
        let mut changes = vec![AuthChange::AddRole { role: role.to_owned() }];
        for (keys, permission) in self.roles.get(role).into_iter().flatten() {
            changes.push(AuthChange::SetPermission {
                role: role.to_owned(),
                keys: keys.clone(),
                permission: Some(*permission),
            });
        }
        for (user, _) in self.users.iter().filter(|(_, user)| user.roles.contains(role)) {
            changes.push(AuthChange::GrantRole { user: user.clone(), role: role.to_owned() });
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_judges_and_undoes_each_change_like_the_whole_state() {
        let mut changes = vec![AuthChange::Enable];
        for name in ["a", ROOT] {
            let user = || name.to_owned();
            let role = || name.to_owned();
            let permission = |permission| AuthChange::SetPermission {
                role: role(),
                keys: KeyRange::of_prefix(b"/"),
                permission,
            };
            changes.extend([
                AuthChange::AddUser { user: user(), password: None },
                AuthChange::AddRole { role: role() },
                permission(Some(Permission::Read)),
                AuthChange::GrantRole { user: user(), role: role() },
                AuthChange::GrantRole { user: "b".to_owned(), role: role() },
                AuthChange::RevokeRole { user: user(), role: role() },
                permission(None),
                AuthChange::DeleteRole { role: role() },
                AuthChange::DeleteUser { user: user() },
            ]);
        }
        let mut state = AuthState::default();
        for next in &changes {
            state.apply(next);
            for change in &changes {
                let mut whole = state.clone();
                let mut part = state.excerpt(std::slice::from_ref(change), &["b"]);
                assert_eq!(part.undo(change), whole.undo(change), "{change}");
                assert_eq!(part.apply(change), whole.apply(change), "{change}");
                assert_eq!(part.is_root("b"), whole.is_root("b"), "{change}");
            }
        }
    }
}
