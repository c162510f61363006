//! What an operation is asked to work on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use runbook_inventory::inline_pairs;
use serde_json::Value as Json;

/// Used if neither `-i` nor RUNBOOK_INVENTORY names an inventory.
pub const DEFAULT_INVENTORY: &str = "/etc/runbook/inventory";

/// The group of the members, unless `--group` names another.
pub const MEMBER_GROUP: &str = "etcd";

#[derive(Clone, Debug, Default)]
pub struct InventoryRequest {
    /// Files, directories, scripts or lists of hosts. Empty for the default inventory.
    pub inventory: Vec<String>,
    /// A pattern of hosts.
    pub limit: Option<String>,
    pub variables: VariableOptions,
}

impl InventoryRequest {
    pub fn new(inventory: Vec<String>, variables: &VariableOptions) -> Self {
        Self { inventory, limit: None, variables: variables.clone() }
    }

    /// Whether `-i` was given, and not only RUNBOOK_INVENTORY.
    pub fn is_on_command_line(&self) -> bool {
        let variable = std::env::var("RUNBOOK_INVENTORY").ok();
        !self.inventory.is_empty() && variable != Some(self.inventory.join("\u{1f}"))
    }
}

/// What gives the inventory's variables their values, besides its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct VariableOptions {
    /// As for Ansible's `-e`: pairs, JSON, or `@FILE`.
    pub extra: Vec<String>,
    /// Those of `extra` that are on the command line. Commands add others.
    pub typed: Vec<String>,
    pub ask_vault_pass: bool,
    pub vault_password_file: Vec<String>,
    pub vault_id: Vec<String>,
    pub playbook_dir: Option<String>,
    /// The working directory of the run or plan that this command continues.
    pub directory: Option<PathBuf>,
    /// Whether `extra` may set the parameters of a run that isn't known yet.
    pub has_parameters: bool,
    /// The `secret` parameters of the other runbooks in a sequence of runs.
    pub inherited_secrets: BTreeSet<String>,
    pub stateful_set: Option<StatefulSetFlags>,
}

/// `--statefulset` stands for a list of pods and a value of `-e`. Printed commands repeat the flags.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatefulSetFlags {
    /// Quoted for a shell.
    pub flags: String,
    pub extra: String,
}

impl VariableOptions {
    /// The values of `-e` that a printed command has to repeat.
    pub(super) fn printed_extra(&self) -> impl Iterator<Item = &String> {
        let implied = self.stateful_set.as_ref().map(|set| &set.extra);
        self.extra.iter().filter(move |value| Some(*value) != implied)
    }

    /// Removes the texts with these names from `-e`, and returns them. Files aren't read.
    pub fn take(&mut self, names: &[&str]) -> BTreeMap<String, String> {
        let taken = self.extract(|name, value| names.contains(&name) && value.is_string());
        let texts =
            taken.into_iter().filter_map(|(name, value)| Some((name, value.as_str()?.to_owned())));
        texts.collect()
    }

    /// Removes the values with these names from `-e`, whatever their types.
    pub fn remove(&mut self, names: &[&str]) {
        self.extract(|name, _| names.contains(&name));
    }

    fn extract(&mut self, is_wanted: impl Fn(&str, &Json) -> bool) -> Vec<(String, Json)> {
        let mut taken = Vec::new();
        self.extra.retain_mut(|text| {
            let (own, rest): (Vec<_>, Vec<_>) =
                inline_pairs(text).into_iter().partition(|(name, value)| is_wanted(name, value));
            if own.is_empty() {
                return true;
            }
            taken.extend(own);
            *text = rest.iter().cloned().collect::<Json>().to_string();
            !rest.is_empty()
        });
        taken
    }
}

/// How to log in to hosts. Each option overrides the inventory, and means the same as in Ansible.
#[derive(Clone, Debug, Default)]
pub struct ConnectionOptions {
    pub user: Option<String>,
    pub private_key: Option<String>,
    pub ask_pass: bool,
    pub connection_password_file: Option<PathBuf>,
    pub ssh_common_args: Option<String>,
    pub ssh_extra_args: Option<String>,
    /// `ssh` or `local`.
    pub transport: Option<String>,
    /// In seconds.
    pub timeout: Option<u32>,
    pub r#become: bool,
    pub ask_become_pass: bool,
    pub become_password_file: Option<PathBuf>,
    pub become_user: Option<String>,
    pub forks: usize,
    /// Whether the operator is told about each connection.
    pub is_logged: bool,
}

/// A cluster, without a runbook.
#[derive(Clone, Debug)]
pub struct ClusterRequest {
    pub inventory: InventoryRequest,
    pub connection: ConnectionOptions,
    /// The group of the members.
    pub group: String,
}

impl ClusterRequest {
    /// For work that contacts no host.
    pub fn offline(inventory: InventoryRequest, group: &str) -> Self {
        Self { inventory, connection: ConnectionOptions::default(), group: group.to_owned() }
    }

    /// The same request for a list of hosts.
    pub(crate) fn with_hosts(&self, hosts: impl IntoIterator<Item = impl ToString>) -> Self {
        let mut request = self.clone();
        request.inventory.inventory =
            vec![hosts.into_iter().map(|host| host.to_string() + ",").collect()];
        request
    }

    /// A runbook for this cluster, without overrides.
    pub fn with_runbook(&self, runbook: String) -> RunbookRequest {
        RunbookRequest {
            runbook,
            inventory: self.inventory.clone(),
            group: Some(self.group.clone()).filter(|group| group != MEMBER_GROUP),
            connection: self.connection.clone(),
            overrides: Vec::new(),
            reason: None,
        }
    }
}

/// A runbook, and everything that goes into its plan.
#[derive(Clone, Debug)]
pub struct RunbookRequest {
    /// A path or a name; for a saved plan, its file.
    pub runbook: String,
    pub inventory: InventoryRequest,
    /// The group to use where the runbook says `etcd`.
    pub group: Option<String>,
    pub connection: ConnectionOptions,
    pub overrides: Vec<String>,
    pub reason: Option<String>,
}

impl RunbookRequest {
    pub fn cluster(&self) -> ClusterRequest {
        let mut inventory = self.inventory.clone();
        inventory.variables.has_parameters = true;
        ClusterRequest {
            inventory,
            connection: self.connection.clone(),
            group: self.group.as_deref().unwrap_or(MEMBER_GROUP).to_owned(),
        }
    }
}

/// Where to look for runs, besides this machine.
#[derive(Clone, Debug)]
pub struct RunHosts {
    /// Replaces the inventory that a run has recorded.
    pub inventory: Vec<String>,
    pub group: Option<String>,
    pub connection: ConnectionOptions,
    pub variables: VariableOptions,
}

impl RunHosts {
    /// The inventory for a run that wasn't started here, and so has none of its own.
    pub fn inventory_or_default(&self) -> InventoryRequest {
        let variable = std::env::var("RUNBOOK_INVENTORY").ok();
        let variable = variable.filter(|name| !name.is_empty());
        let inventory = match self.inventory.as_slice() {
            [] => variable.into_iter().collect(),
            given => given.to_vec(),
        };
        InventoryRequest::new(inventory, &self.variables)
    }

    pub fn cluster(&self) -> ClusterRequest {
        ClusterRequest {
            inventory: self.inventory_or_default(),
            connection: self.connection.clone(),
            group: self.group.as_deref().unwrap_or(MEMBER_GROUP).to_owned(),
        }
    }
}

/// An earlier run to resume, roll back or unlock.
#[derive(Clone, Debug)]
pub struct RunRequest {
    /// Its ID, or `last`.
    pub run: String,
    pub hosts: RunHosts,
    /// The operator has confirmed a takeover, and irreversible steps.
    pub yes: bool,
    /// Reasons by the name of the override.
    pub overrides: BTreeMap<String, String>,
}

impl RunRequest {
    /// For a run that is part of something that the operator has already confirmed.
    pub fn confirmed(run: &str, hosts: RunHosts) -> Self {
        Self { run: run.to_owned(), hosts, yes: true, overrides: BTreeMap::new() }
    }
}
