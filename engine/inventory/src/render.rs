//! Inventories as text and JSON, in the formats of `ansible-inventory`.

use indexmap::IndexSet;
use runbook_model::host::HostName;
use runbook_model::secret::MASK;
use serde_json::{Map, Value, json};

use crate::connection;
use crate::inventory::Inventory;
use crate::secret_flow::{SecretFlow, item_name, looks_secret};
use crate::value::{Secrecy, Var};

/// Variables that Ansible leaves out of its own listing.
const INTERNAL: [&str; 31] = [
    "ansible_async_path",
    "ansible_collection_name",
    "ansible_config_file",
    "ansible_dependent_role_names",
    "ansible_diff_mode",
    "ansible_facts",
    "ansible_forks",
    "ansible_inventory_sources",
    "ansible_limit",
    "ansible_play_batch",
    "ansible_play_hosts",
    "ansible_play_hosts_all",
    "ansible_play_role_names",
    "ansible_playbook_python",
    "ansible_role_name",
    "ansible_role_names",
    "ansible_run_tags",
    "ansible_skip_tags",
    "ansible_verbosity",
    "ansible_version",
    "inventory_dir",
    "inventory_file",
    "inventory_hostname",
    "inventory_hostname_short",
    "groups",
    "group_names",
    "hostvars",
    "playbook_dir",
    "play_hosts",
    "role_name",
    "role_names",
];

/// Whether secrets are shown: what comes from a vault, private keys, variables with names such as
/// `db_password`, and what those are made from. Ansible always shows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Secrets {
    /// Printed as `********`.
    #[default]
    Masked,
    Shown,
}

impl Secrets {
    /// The value as it is printed.
    fn render(self, name: &str, var: &Var, flow: &SecretFlow) -> Value {
        match self {
            Self::Shown => var.value.clone(),
            Self::Masked if var.secrecy != Secrecy::Public => json!(MASK),
            Self::Masked => masked(name, &var.value, flow),
        }
    }
}

fn masked(name: &str, value: &Value, flow: &SecretFlow) -> Value {
    let inner = |key: &str, item| masked(&item_name(name, key), item, flow);
    match value {
        Value::Null | Value::Bool(_) => value.clone(),
        _ if looks_secret(name, value)
            || flow.secrecy_at(name, value.as_str()) != Secrecy::Public =>
        {
            json!(MASK)
        }
        Value::Array(items) => {
            items.iter().enumerate().map(|(at, item)| inner(&at.to_string(), item)).collect()
        }
        Value::Object(fields) => fields.iter().map(|(k, v)| (k.clone(), inner(k, v))).collect(),
        other => other.clone(),
    }
}

/// What `ansible-inventory --list` prints, optionally limited to some hosts.
pub fn list_json(inventory: &Inventory, limit: Option<&[HostName]>, secrets: Secrets) -> Value {
    inventory.trace_secrets(inventory.hosts());
    let selected: IndexSet<&str> =
        limit.unwrap_or(inventory.hosts()).iter().map(HostName::as_str).collect();
    let mut out = Map::new();
    let mut hostvars = Map::new();
    for host in inventory.hosts().iter().filter(|h| selected.contains(h.as_str())) {
        let vars: Map<String, Value> = inventory
            .vars(host)
            .into_iter()
            .filter(|(name, _)| !INTERNAL.contains(name))
            .map(|(name, var)| {
                (name.to_owned(), secrets.render(name, var, &inventory.secret_flow()))
            })
            .collect();
        if !vars.is_empty() {
            hostvars.insert(host.to_string(), Value::Object(vars));
        }
    }
    out.insert("_meta".into(), json!({ "hostvars": hostvars, "profile": "inventory_legacy" }));
    for (name, group) in inventory.groups.iter() {
        let mut body = Map::new();
        let hosts: Vec<&String> =
            group.hosts.iter().filter(|h| name != "all" && selected.contains(h.as_str())).collect();
        for (key, members) in [("children", group.children.iter().collect()), ("hosts", hosts)] {
            if !members.is_empty() {
                body.insert(key.into(), json!(members));
            }
        }
        if !body.is_empty() {
            out.insert(name.clone(), Value::Object(body));
        }
    }
    out.sort_keys();
    Value::Object(out)
}

/// What `ansible-inventory --graph` prints, starting at a group; `None` if there is no such group.
pub fn graph(inventory: &Inventory, from: &str) -> Option<String> {
    inventory.groups.contains_key(from).then(|| {
        let mut out = String::new();
        graph_group(inventory, from, 0, &mut out);
        out
    })
}

fn graph_group(inventory: &Inventory, name: &str, depth: usize, out: &mut String) {
    graph_line(&format!("@{name}:"), depth, out);
    let Some(group) = inventory.groups.get(name) else {
        return;
    };
    for child in &group.children {
        graph_group(inventory, child, depth + 1, out);
    }
    if name != "all" {
        for host in &group.hosts {
            graph_line(host, depth + 1, out);
        }
    }
}

fn graph_line(text: &str, depth: usize, out: &mut String) {
    if depth > 0 {
        out.push_str(&"  |".repeat(depth));
        out.push_str("--");
    }
    out.push_str(text);
    out.push('\n');
}

/// A variable of a host, ready to print.
#[derive(Clone, Debug, PartialEq)]
pub struct VarLine {
    pub name: String,
    /// Secrets are masked unless [`Secrets::Shown`] was given.
    pub value: Value,
    /// `FILE:LINE:COLUMN (group `x`)`.
    pub origin: String,
    /// Why the value is shown as it was written, if it can't be evaluated.
    pub problem: Option<String>,
}

/// All variables of a host, evaluated and sorted by name. Ansible's settings are among them, unless
/// a variable overrides them.
pub fn vars(inventory: &Inventory, host: &HostName, secrets: Secrets) -> Vec<VarLine> {
    // A variable of this host may be the password of another.
    inventory.trace_secrets(inventory.hosts());
    let mut vars = inventory.vars(host);
    for (name, var) in &inventory.context.config.defaults {
        if !connection::aliases(name).any(|alias| vars.contains_key(alias)) {
            vars.insert(name, var);
        }
    }
    let line = |(name, var): (&str, &Var)| {
        let evaluated = inventory.value(host, name);
        let shown = evaluated
            .as_ref()
            .ok()
            .and_then(Option::as_ref)
            // Without templates, only the secret parts of a value are masked.
            .filter(|_| var.unevaluated.is_some())
            .unwrap_or(var);
        VarLine {
            name: name.to_owned(),
            value: secrets.render(name, shown, &inventory.secret_flow()),
            origin: var.origin.to_string(),
            problem: evaluated.as_ref().err().map(|problem| problem.kind.to_string()),
        }
    };
    vars.into_iter().map(line).collect()
}
