//! Users, roles, passwords and whether logins are required. They are data, too, and have a revision
//! of their own.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::auth::AuthState;
use crate::keys::KeyName;

/// A checksum for each name. None if only the name is known.
pub type Checksums = BTreeMap<KeyName, Option<u32>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredUsers {
    pub is_enabled: bool,
    /// Each change raises it, except for turning authentication on. None if it is unknown.
    pub revision: Option<u64>,
    /// Each user's roles.
    pub users: Checksums,
    /// In etcd 3.4, each member hashes a password with its own salt, so these can differ.
    pub passwords: Checksums,
    /// Each role's permissions.
    pub roles: Checksums,
}

impl From<&AuthState> for StoredUsers {
    /// etcd's API shows no passwords.
    fn from(state: &AuthState) -> Self {
        let unknown = |name: &String| (KeyName(name.clone().into_bytes()), None);
        Self {
            is_enabled: state.is_enabled,
            revision: None,
            users: state.users.keys().map(unknown).collect(),
            passwords: state.users.keys().map(unknown).collect(),
            roles: state.roles.keys().map(unknown).collect(),
        }
    }
}

impl StoredUsers {
    pub fn is_empty(&self) -> bool {
        self.users.is_empty() && self.roles.is_empty()
    }

    /// Within one history, a later state has a higher position.
    pub(super) fn position(&self) -> Option<(u64, bool)> {
        Some((self.revision?, self.is_enabled))
    }
}

/// What happens to users and roles if one copy replaces others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UserLoss {
    /// Users that the remaining data lacks.
    pub users: BTreeSet<String>,
    /// Roles that the remaining data lacks.
    pub roles: BTreeSet<String>,
    /// Users whose password or roles may differ.
    pub changed_users: BTreeSet<String>,
    /// Roles whose permissions may differ.
    pub changed_roles: BTreeSet<String>,
    /// Users that only the remaining data has. They come back.
    pub deleted_users: BTreeSet<String>,
    /// The copies whose users couldn't be read.
    pub unread: BTreeSet<String>,
}

impl UserLoss {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn add(&mut self, kept: &StoredUsers, given_up: &StoredUsers) {
        self.users.extend(only_in(&given_up.users, &kept.users));
        self.roles.extend(only_in(&given_up.roles, &kept.roles));
        self.deleted_users.extend(only_in(&kept.users, &given_up.users));
        self.changed_users.extend(differing(&kept.users, &given_up.users));
        self.changed_roles.extend(differing(&kept.roles, &given_up.roles));
        if kept.revision != given_up.revision {
            self.changed_users.extend(differing(&kept.passwords, &given_up.passwords));
        }
    }
}

fn only_in(own: &Checksums, other: &Checksums) -> impl Iterator<Item = String> {
    own.keys().filter(|name| !other.contains_key(name)).map(KeyName::to_string)
}

fn differing(own: &Checksums, other: &Checksums) -> impl Iterator<Item = String> {
    let names = own.keys();
    names
        .filter(|name| other.get(name).is_some_and(|sum| *sum != own[*name]))
        .map(KeyName::to_string)
}
