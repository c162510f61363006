//! Collects groups and hosts while the sources are read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use serde_json::Value;

use super::vars_files::VarsFile;
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::text::printable;
use crate::value::{Layer, Origin, Var, VarValue, Vars};

pub const MAX_HOSTS: usize = 100_000;

#[derive(Clone, Debug, Default)]
pub struct Group {
    pub hosts: IndexSet<String>,
    pub children: IndexSet<String>,
    pub parents: IndexSet<String>,
    /// Set in inventories.
    pub vars: Vars,
    /// Its files in each `group_vars`: `files[0]` are from the directory next to the first source.
    pub files: Vec<Vec<Arc<VarsFile>>>,
    /// Length of the longest path from `all`.
    pub depth: usize,
    pub priority: i64,
}

#[derive(Clone, Debug)]
pub struct Host {
    pub location: Location,
    /// Absolute directory of the source in which the host first appears.
    pub dir: PathBuf,
    /// Absolute path of that source, unless it's a list of hosts.
    pub file: Option<Arc<Path>>,
    pub vars: Vars,
    /// Its files in all `host_vars`; later ones win.
    pub files: Vec<Arc<VarsFile>>,
    /// All its groups, including inherited ones, in order of precedence; `all` first.
    pub groups: Vec<String>,
}

/// Everything read so far. Groups and hosts are in order of first appearance.
#[derive(Clone, Debug)]
pub struct InventoryBuilder {
    pub groups: IndexMap<String, Group>,
    pub hosts: IndexMap<String, Host>,
    pub problems: Vec<Problem>,
    /// Absolute paths of the sources that aren't lists of hosts.
    pub sources: Vec<PathBuf>,
    /// Absolute directory of the source that is being read.
    pub dir: PathBuf,
    pub file: Option<Arc<Path>>,
}

impl Default for InventoryBuilder {
    fn default() -> Self {
        let mut builder = Self {
            groups: IndexMap::new(),
            hosts: IndexMap::new(),
            problems: Vec::new(),
            sources: Vec::new(),
            dir: PathBuf::new(),
            file: None,
        };
        builder.add_group("all");
        builder.add_group("ungrouped");
        builder.link("all", "ungrouped");
        builder
    }
}

impl InventoryBuilder {
    pub fn report(&mut self, kind: ProblemKind, location: Location) {
        self.problems.push(Problem::new(kind, location));
    }

    /// Whether it has reported that there are too many hosts. Reading more is pointless then.
    pub fn is_full(&self) -> bool {
        let last = self.problems.last();
        last.is_some_and(|problem| *problem.kind == ProblemKind::TooManyHosts)
    }

    /// Returns the group. Creates it if it's new.
    pub fn add_group(&mut self, name: &str) -> &mut Group {
        if !self.groups.contains_key(name) {
            self.groups.insert(name.to_owned(), Group { priority: 1, ..Group::default() });
        }
        &mut self.groups[name]
    }

    /// Puts all hosts into a group.
    pub fn group_all_hosts(&mut self, name: &str) {
        let hosts: Vec<String> = self.hosts.keys().cloned().collect();
        self.link("all", name);
        self.add_group(name).hosts.extend(hosts);
    }

    /// Adds a host to a group. Like Ansible, ignores the port if the host already exists.
    pub fn add_host(&mut self, name: &str, group: &str, port: Option<u64>, location: &Location) {
        if let Some(reason) = invalid_name(name) {
            self.report(ProblemKind::HostName { name: printable(name), reason }, location.clone());
            return;
        }
        if self.is_full() {
            return;
        }
        if self.hosts.len() == MAX_HOSTS && !self.hosts.contains_key(name) {
            return self.report(ProblemKind::TooManyHosts, location.clone());
        }
        if let Some(host) = self.hosts.get(name) {
            let is_same = |v: &Var| v.value.as_u64() == port;
            if port.is_some() && !host.vars.get("ansible_port").is_some_and(is_same) {
                self.report(ProblemKind::IgnoredPort { host: name.to_owned() }, location.clone());
            }
        } else {
            let mut vars = Vars::new();
            if let Some(port) = port.filter(|p| *p > 0) {
                vars.insert(
                    "ansible_port".into(),
                    Var::new(Value::from(port).into(), host_origin(location)),
                );
            }
            self.hosts.insert(
                name.to_owned(),
                Host {
                    location: location.clone(),
                    dir: self.dir.clone(),
                    file: self.file.clone(),
                    vars,
                    files: Vec::new(),
                    groups: Vec::new(),
                },
            );
        }
        self.add_group(group).hosts.insert(name.to_owned());
    }

    /// Sets a variable of a host. If a group has the same name, sets it for the group: that's where
    /// Ansible looks first.
    pub fn set_host_var(&mut self, host: &str, name: &str, value: VarValue, location: &Location) {
        if self.groups.contains_key(host) {
            return self.set_group_var(host, name, value, location);
        }
        if let Some(h) = self.hosts.get_mut(host) {
            h.vars.insert(name.to_owned(), Var::new(value, host_origin(location)));
        }
    }

    /// Sets a variable of a group. `ansible_group_priority` isn't a variable, but sets the group's
    /// priority.
    pub fn set_group_var(&mut self, group: &str, name: &str, value: VarValue, location: &Location) {
        if name == "ansible_group_priority" {
            match priority(&value.typed) {
                Some(p) => self.add_group(group).priority = p,
                None => self.report(ProblemKind::Priority, location.clone()),
            }
            return;
        }
        let origin = Origin { layer: Layer::Group(group.to_owned()), location: location.clone() };
        self.add_group(group).vars.insert(name.to_owned(), Var::new(value, origin));
    }

    /// Makes one existing group a child of another.
    pub fn add_child(&mut self, parent: &str, child: &str, location: &Location) {
        if parent == child || self.is_ancestor(child, parent) {
            let kind = ProblemKind::Cycle { parent: parent.to_owned(), child: child.to_owned() };
            return self.report(kind, location.clone());
        }
        self.link(parent, child);
    }

    fn link(&mut self, parent: &str, child: &str) {
        self.add_group(parent).children.insert(child.to_owned());
        self.add_group(child).parents.insert(parent.to_owned());
    }

    fn is_ancestor(&self, ancestor: &str, group: &str) -> bool {
        let mut seen: IndexSet<&str> = IndexSet::new();
        let mut todo = vec![group];
        while let Some(name) = todo.pop() {
            let Some(group) = self.groups.get(name) else {
                continue;
            };
            for parent in &group.parents {
                if parent == ancestor {
                    return true;
                }
                if seen.insert(parent) {
                    todo.push(parent);
                }
            }
        }
        false
    }
}

fn host_origin(location: &Location) -> Origin {
    Origin { layer: Layer::Host, location: location.clone() }
}

/// Why the name is invalid, if it is.
fn invalid_name(name: &str) -> Option<&'static str> {
    if name.is_empty() {
        Some("it is empty")
    } else if name.chars().any(char::is_control) {
        Some("it has a control character")
    } else {
        None
    }
}

fn priority(value: &Value) -> Option<i64> {
    match value {
        Value::Number(n) => n.as_i64().or_else(|| n.as_f64().map(|f| f as i64)),
        Value::Bool(b) => Some(i64::from(*b)),
        Value::String(s) => s.trim().parse().ok(),
        _ => None,
    }
}
