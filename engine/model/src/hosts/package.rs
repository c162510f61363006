//! Changes to a host's packages.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PackageManager {
    Apt,
    Dnf,
    Zypper,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum PackageChange {
    /// Installs these packages with their dependencies. A version may end in `*`.
    Install(Vec<(String, Option<String>)>),
    /// Installs the upgrades that the host's package lists have by then.
    Upgrade {
        /// Packages that stay as they are.
        except: Vec<String>,
    },
    /// Updates the host's package lists.
    Refresh,
    /// Removes the package, but not its configuration. Fails if others depend on it.
    Remove,
    /// Reverts what this step's change of the same name did, as the host recorded it. Undo only.
    Restore,
}

/// Whether a version is the wanted one, which may end in `*`. None: any version will do.
pub fn version_matches(found: &str, wanted: Option<&str>) -> bool {
    wanted.is_none_or(|wanted| match wanted.strip_suffix('*') {
        Some(start) => found.starts_with(start),
        None => found == wanted,
    })
}
