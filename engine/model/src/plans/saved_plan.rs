//! A saved plan: what was reviewed, and everything that it depends on.
//!
//! Facts are stored as text by name (`file /etc/etcd/etcd.conf`, `sha256`, ...), so that later
//! differences can be reported, and a reviewer can read them in the file. Values that change all
//! the time (process ids, revisions, database sizes, free space, the leader) are left out: guards
//! check them, at plan time and again before each change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::host::HostName;
use crate::plan::Plan;

/// The value of the `kind` field, the first in a plan file.
pub const SAVED_PLAN_KIND: &str = "runbook plan";

/// What comes before the path of a script in [`Facts::control`].
pub const LOCAL_SCRIPT: &str = "script ";

/// Properties of one resource: `mode` -> `0644`.
pub type Properties = BTreeMap<String, String>;

/// Properties by resource: `file /etc/etcd/etcd.conf`.
pub type Resources = BTreeMap<String, Properties>;

/// The content of a plan file. Contains no secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedPlan {
    /// When it was created, seconds since the epoch.
    pub made_s: i64,
    /// When it expires, seconds since the epoch.
    pub expires_s: i64,
    /// `user@host` of whoever created it.
    pub operator: String,
    /// The command line: enough to plan again.
    pub asked: PlanRequest,
    pub facts: Facts,
    /// Its run id is reserved for the one run that carries it out: the id is part of paths and of
    /// the cluster token, and exactly what was reviewed must be done.
    pub plan: Plan,
}

/// The command line of a plan, independent of the working directory.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// Path from the root, or `embedded:restore.etcdrb`.
    pub runbook: String,
    /// `-i`: paths from the root, or lists `h1,h2,`.
    pub inventory: Vec<String>,
    /// `--limit`.
    pub limit: Option<String>,
    /// `--group`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `-e`, paths from the root; never of `secret` parameters.
    pub arguments: BTreeMap<String, Json>,
    /// The inventory variables that `-e` set, except for secrets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, Json>,
    /// Names of `secret` parameters that were set: they must be given again.
    pub secrets: Vec<String>,
    /// `--override`: reason by name.
    pub overrides: BTreeMap<String, String>,
    /// Connection options of the command line.
    pub login: Login,
}

/// How a run's hosts are reached: enough for `resume`, `rollback` and `unlock` to find them again.
/// Contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunConnections {
    /// `-i`: paths from the root, or lists `h1,h2,`.
    pub inventory: Vec<String>,
    /// Inventory group of the members.
    pub group: String,
    /// Connection options of the command line.
    pub login: Login,
    /// The inventory's connection settings, by host.
    pub hosts: BTreeMap<HostName, Properties>,
    /// The inventory variables that `-e` set, except for secrets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, Json>,
}

/// Connection options of the command line; they override the inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// `-u`.
    pub user: Option<String>,
    /// `--private-key`, from the root.
    pub private_key: Option<String>,
    /// `-b`.
    pub r#become: bool,
    /// `-K`: ask for sudo's password.
    pub ask_become_pass: bool,
    /// `--become-user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub become_user: Option<String>,
    /// `-c`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transport: Option<String>,
    /// The working directory, if its `ansible.cfg`, `group_vars` or `host_vars` were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// Options whose values may contain secrets, and so have to be passed again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_stored: Vec<String>,
}

/// What a plan depended on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Facts {
    /// On the control host: the resolved inventory, snapshots, files to upload, scripts.
    pub control: Resources,
    /// The cluster as a whole: its member list.
    pub cluster: Resources,
    /// Each host, and the member on it.
    pub hosts: BTreeMap<HostName, Resources>,
    /// The leader. A change isn't drift by itself: it is reported only if the plan changes.
    pub leader: Option<HostName>,
}
