//! Observations that tell a reviewer what a run will cost. They decide no action, so they never make
//! a saved plan stale.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::data::UserLoss;
use crate::host::HostName;
use crate::keys::KeyName;
use crate::plan::Place;

/// What a plan's summary needs besides the actions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Forecast {
    /// Hosts that the run stops or restarts, and whose member already doesn't count toward quorum.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub not_voting: BTreeSet<HostName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<RestoredBackup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyCount>,
    /// The same count for backups, and for members with another history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_copies: Vec<CountedCopy>,
    #[serde(default, skip_serializing_if = "UserLoss::is_empty")]
    pub users: UserLoss,
    /// Set if clients need no login after the run, although they may have needed one before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_access: Option<OpenAccess>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<RehearsedOutage>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub side_effects: Vec<SideEffect>,
    /// The programs that stop no member, as their author says with `leaves etcd`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leave_etcd: Vec<Place>,
    /// The hosts that have no room for an undo copy. They keep the original until the run succeeds.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_undo_copies: BTreeSet<HostName>,
    /// Whether the run deletes a pod that has no PVC, and that pod's data with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_pod_data: bool,
    /// The hosts whose API server only uses members that the run removes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stranded_api_servers: BTreeSet<HostName>,
    /// In a run that changes etcd's version: what each member runs before it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<HostName, String>,
    /// Whether a step's guard will stop the run, before any point of no return. It only decides how
    /// a dry run exits, so it isn't stored.
    #[serde(skip)]
    pub is_certain_to_stop: bool,
    /// Whether no host has a member, before or after the run. It only changes the wording of the
    /// plan, so it isn't stored.
    #[serde(skip)]
    pub has_no_cluster: bool,
    /// The versions of etcd that the hosts have, if the inventory says that it is installed already.
    /// Like `has_no_cluster`, it isn't stored.
    #[serde(skip)]
    pub present_versions: BTreeSet<String>,
    /// It depends on the day, and a stored plan doesn't.
    #[serde(skip)]
    pub certificates: Option<NewCertificates>,
    /// Only an offline plan has any: what it assumes instead of observing. It is never stored.
    #[serde(skip)]
    pub assumptions: Vec<String>,
    /// The assumption on which the summary of such a plan depends most.
    #[serde(skip)]
    pub main_assumption: Option<String>,
}

/// How the certificates that a run installs for members differ from those that they have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewCertificates {
    /// When the first of them expires, in seconds since the epoch.
    pub until_s: i64,
    /// The same for the certificates that they replace.
    pub old_until_s: Option<i64>,
    pub new_names: BTreeSet<String>,
}

/// A step changes something that a running member depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SideEffect {
    pub step: usize,
    pub host: HostName,
    pub reach: Reach,
}

/// What a change does to a member that depends on the changed thing. The most serious comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Reach {
    /// It had stopped with a service, which starts again.
    Starts,
    /// Its kernel or packages change, which rarely matters to it.
    Surroundings,
    /// It keeps running, but only a check shows whether it still works.
    Affects,
    Restarts,
    Stops,
}

impl Forecast {
    pub fn is_empty(&self) -> bool {
        let nothing_stored = Self {
            is_certain_to_stop: self.is_certain_to_stop,
            has_no_cluster: self.has_no_cluster,
            present_versions: self.present_versions.clone(),
            certificates: self.certificates.clone(),
            assumptions: self.assumptions.clone(),
            main_assumption: self.main_assumption.clone(),
            ..Self::default()
        };
        *self == nothing_stored
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CountedCopy {
    /// Such as `the backup ID`.
    pub name: String,
    pub keys: KeyCount,
}

/// What shows that a cluster required logins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum OpenAccess {
    /// A copy that is given up has authentication on.
    WasEnabled,
    /// No member's data shows it, but the inventory has a user.
    InventoryLogsIn,
}

impl fmt::Display for OpenAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WasEnabled => "turns authentication off",
            Self::InventoryLogsIn => {
                "leaves authentication off, although the inventory sets `etcd_username`"
            }
        })
    }
}

/// The snapshot that a run takes its data from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredBackup {
    pub path: String,
    /// Seconds since the epoch, if it has a manifest.
    pub taken_s: Option<i64>,
    /// Its age in seconds when the plan was made.
    pub age_s: Option<i64>,
    /// Set if the run restores an earlier revision than the snapshot's last one.
    pub earlier_revision: Option<i64>,
    /// The keys that a cluster has after a restore.
    pub keys: u64,
    /// The restore removes the leases of up to this many seconds, unless they are still held.
    pub without_leases_s: Option<u64>,
    /// Bytes.
    pub size: u64,
}

/// How long a rehearsal took to restore and start the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RehearsedOutage {
    /// Seconds since the epoch.
    pub at_s: i64,
    pub took_ms: u64,
    /// Bytes of the snapshot that was rehearsed.
    pub size: u64,
}

/// How the cluster's keys differ from those that a restore leaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "count", rename_all = "kebab-case")]
pub enum KeyCount {
    Counted(KeyLoss),
    Unknown {
        why: String,
        /// How many keys the cluster has, if that much is known.
        total: Option<u64>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct KeyLoss {
    /// Keys that only the cluster has.
    pub new: u64,
    /// The prefixes with the most new keys, the largest first.
    pub prefixes: Vec<PrefixCount>,
    /// Keys that were written again.
    pub changed: u64,
    /// Keys that both have, and that the restore removes with their leases.
    pub leased: u64,
    /// Keys that only the snapshot has. They come back.
    pub deleted: u64,
    /// Why more may be lost than was counted.
    pub incomplete: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PrefixCount {
    pub prefix: String,
    pub keys: u64,
}

/// The three prefixes that have the most of these keys.
pub fn largest_prefixes<'k>(keys: impl Iterator<Item = &'k [u8]>) -> Vec<PrefixCount> {
    let mut counts: BTreeMap<&[u8], u64> = BTreeMap::new();
    for prefix in keys.filter_map(prefix_of) {
        *counts.entry(prefix).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, keys)| Reverse(*keys));
    let named = counts
        .into_iter()
        .map(|(prefix, keys)| PrefixCount { prefix: KeyName(prefix.to_vec()).to_string(), keys });
    named.take(3).collect()
}

/// A key's first directory. All keys of Kubernetes share theirs, so they get the second one, too.
fn prefix_of(key: &[u8]) -> Option<&[u8]> {
    const MAX_LENGTH: usize = 60;
    let depth = if key.starts_with(b"/registry/") { 2 } else { 1 };
    let slashes = (1..key.len().min(MAX_LENGTH)).filter(|at| key[*at] == b'/');
    slashes.take(depth).last().map(|at| &key[..=at])
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_directories_and_never_whole_keys() {
        let keys = ["token", "/b/1/x", "/b/2/x", "/registry/pods/a/b", "\x1b/a"];
        let found = super::largest_prefixes(keys.iter().map(|key| key.as_bytes()));
        let found = Vec::from_iter(found.iter().map(|one| (one.prefix.as_str(), one.keys)));
        assert_eq!(found, [("/b/", 2), (r"\x1b/", 1), ("/registry/pods/", 1)]);
    }
}
