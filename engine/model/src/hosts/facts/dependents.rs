//! What a running etcd has to do with the rest of its host.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The services that depend on a unit, directly or not, as systemd has loaded them. Their names have
/// no `.service`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependents {
    /// systemd stops or restarts them together with the unit.
    pub stop_with: BTreeSet<String>,
    /// They conflict with the unit, so systemd stops them when it starts.
    pub stop_at_start: BTreeSet<String>,
    /// They want the unit, or are ordered after it.
    pub start_after: BTreeSet<String>,
}

/// Whom a process acts as.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    /// Its name, and its number if that is known.
    pub user: Vec<String>,
    /// The same for each of its groups. None if they are unknown.
    pub groups: Option<Vec<String>>,
    /// It has a capability with which no mode keeps it out.
    pub overrides_modes: bool,
}

impl Account {
    /// A user whose groups are unknown.
    pub fn named(user: &str) -> Self {
        Self {
            user: vec![user.to_owned()],
            groups: None,
            overrides_modes: ["root", "0"].contains(&user),
        }
    }

    /// Whether it surely lacks some of these rights: 4 to read, 2 to write, 1 to enter or run. An empty
    /// `group` is that of the owner.
    pub fn lacks(&self, rights: u32, (owner, group, mode): (&str, &str, u32)) -> bool {
        let group = if group.is_empty() && owner == "root" { "root" } else { group };
        let granted = match &self.groups {
            _ if self.overrides_modes => return false,
            _ if self.user.iter().any(|name| name == owner) => mode >> 6,
            Some(groups) if groups.iter().any(|name| name == group) => mode >> 3,
            Some(_) if !group.is_empty() => mode,
            None if group == "root" => mode,
            Some(_) | None => mode >> 3 | mode,
        };
        granted & rights != rights
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_lack_of_rights_counts() {
        let names = |all: &[&str]| all.iter().map(|name| (*name).to_owned()).collect();
        let measured = Account {
            user: names(&["etcd", "998"]),
            groups: Some(names(&["etcd", "997", "ssl-cert", "110"])),
            overrides_modes: false,
        };
        // What the measured account and the one with unknown groups lack.
        for (access, expected) in [
            (("etcd", "root", 0o400), (false, false)),
            (("etcd", "etcd", 0o044), (true, true)),
            (("root", "", 0o640), (true, true)),
            (("root", "ssl-cert", 0o640), (false, false)),
            (("root", "110", 0o640), (false, false)),
            (("root", "adm", 0o640), (true, false)),
            (("app", "", 0o640), (false, false)),
            (("root", "root", 0o644), (false, false)),
        ] {
            let lacks = |account: &Account| account.lacks(4, access);
            assert_eq!((lacks(&measured), lacks(&Account::named("etcd"))), expected, "{access:?}");
            assert!(!lacks(&Account::named("root")));
        }
    }
}
