//! A parsed inventory: hosts, groups, and each host's variables with their origins.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use indexmap::{IndexMap, IndexSet};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::secret::SecretText;

use crate::context::Context;
use crate::facts::Facts;
use crate::load::{Group, Host, InventoryBuilder, VarsFile};
use crate::problem::{Errors, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::secret_flow::SecretFlow;
use crate::text::printable;
use crate::value::{Origin, Var, Vars};
use crate::vault::VaultError;

/// Hosts, groups and variables, merged from all sources. Clones share what is large.
#[derive(Clone, Debug)]
pub struct Inventory {
    pub(crate) groups: Arc<IndexMap<String, Group>>,
    pub(crate) hosts: Arc<IndexMap<String, Host>>,
    /// In Ansible's order.
    host_names: Arc<[HostName]>,
    pub(crate) warnings: Arc<Vec<Problem>>,
    /// The group that runbooks call [`MEMBER_GROUP`], if it has a different name.
    member_group: Option<String>,
    pub(crate) installed: BTreeMap<HostName, MemberSpec>,
    /// See [`Inventory::add_member_names`].
    member_names: BTreeMap<String, HostName>,
    sources: Vec<PathBuf>,
    pub(crate) defaults: Defaults,
    pub(crate) context: Arc<Context>,
    /// The variables that any host or group sets. None if a vault hides some.
    variable_names: Option<Arc<HashSet<String>>>,
    /// From `-e`.
    pub(crate) extra: Arc<Vars>,
    /// See [`Inventory::inherit_secrets`].
    pub(crate) inherited_secrets: Vec<String>,
    pub(crate) facts: Arc<BTreeMap<HostName, Facts>>,
    /// Single values by their encrypted text: deriving a key is slow on purpose.
    decrypted: Arc<Mutex<HashMap<String, Result<SecretText, VaultError>>>>,
    pub(crate) secret_flow: Arc<Mutex<SecretFlow>>,
    /// A variable that has used up its budget isn't evaluated again for each host.
    pub(crate) too_costly: Arc<Mutex<Vec<(Attempt, Problem)>>>,
    /// See [`Inventory::shared_hosts_of`].
    group_hosts: Arc<Mutex<HashMap<String, Arc<IndexSet<String>>>>>,
}

/// A variable's name and place, and whether it was only traced.
type Attempt = (String, Location, bool);

/// Some of the variables of a host.
pub(crate) enum VarsLayer<'a> {
    Vars(&'a Vars),
    File(&'a VarsFile),
}

/// Defaults that depend on what is next to the inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaults {
    /// The name of the cluster of the group `etcd`, if it isn't `etcd`.
    pub cluster: Option<String>,
    /// Set while the hosts have yet to show whether the cluster has this name, or `etcd`.
    pub disputed_cluster: Option<String>,
    /// The directory for certificates, with a directory for each cluster in it. None: `pki` next to
    /// the inventory.
    pub pki_root: Option<PathBuf>,
}

/// The name that runbooks use for the group of members.
pub(crate) const MEMBER_GROUP: &str = "etcd";

/// Two unrelated groups of a host that set one variable to different values. In Ansible, the deeper
/// group wins, then the one with the higher `ansible_group_priority`, then the later name.
#[derive(Clone, Debug, PartialEq)]
pub struct Disagreement {
    /// The variable.
    pub name: String,
    /// Where the winning value was written.
    pub winner: Origin,
    /// Where the other value was written.
    pub other: Origin,
}

impl Inventory {
    pub(crate) fn new(
        builder: InventoryBuilder,
        warnings: Vec<Problem>,
        context: Arc<Context>,
    ) -> Self {
        let mut inventory = Self {
            groups: Arc::new(builder.groups),
            hosts: Arc::new(builder.hosts),
            host_names: Arc::default(),
            warnings: Arc::new(warnings),
            member_group: None,
            installed: BTreeMap::new(),
            member_names: BTreeMap::new(),
            sources: builder.sources,
            defaults: Defaults::default(),
            context,
            variable_names: None,
            extra: Arc::default(),
            inherited_secrets: Vec::new(),
            facts: Arc::default(),
            decrypted: Arc::default(),
            secret_flow: Arc::default(),
            too_costly: Arc::default(),
            group_hosts: Arc::default(),
        };
        inventory.host_names =
            inventory.hosts_below("all").into_iter().map(HostName::new).collect();
        if !inventory.all_files().any(VarsFile::is_vault) {
            let names = inventory.all_vars().flat_map(Vars::keys).cloned();
            inventory.variable_names = Some(Arc::new(names.collect()));
        }
        inventory
    }

    pub fn context(&self) -> &Context {
        &self.context
    }

    pub fn set_facts(&mut self, host: HostName, facts: Facts) {
        Arc::make_mut(&mut self.facts).insert(host, facts);
        self.secret_flow().forget_hosts();
    }

    /// Makes `etcd` in runbooks refer to this group.
    pub fn set_member_group(&mut self, group: &str) {
        self.member_group = Some(group.to_owned());
    }

    pub const fn defaults(&self) -> &Defaults {
        &self.defaults
    }

    pub fn set_defaults(&mut self, defaults: Defaults) {
        self.defaults = defaults;
    }

    /// The name of a group's cluster, unless `etcd_cluster` is set.
    pub(crate) fn cluster_of<'a>(&'a self, group: &'a str) -> &'a str {
        let own_name = self.defaults.cluster.as_deref();
        own_name.filter(|_| group == MEMBER_GROUP).unwrap_or(group)
    }

    /// The name of a member's cluster in its backups. Unlike [`Defaults::cluster`], it is the same
    /// for every copy of the inventory, so that all of them can use one store.
    pub fn backup_name<'a>(&self, spec: &'a MemberSpec) -> &'a str {
        let is_declared = self.names_cluster(&spec.host)
            || self.defaults.cluster.as_ref() != Some(&spec.cluster)
                && self.groups.contains_key(&spec.cluster);
        match is_declared {
            true => &spec.cluster,
            false => MEMBER_GROUP,
        }
    }

    /// Replaces the members' defaults by what was found on their hosts.
    pub fn set_installed_members(&mut self, members: BTreeMap<HostName, MemberSpec>) {
        self.installed = members;
    }

    /// Records which hosts some names or IDs of members stand for, as the cluster has reported it.
    pub fn add_member_names(&mut self, names: BTreeMap<String, HostName>) {
        self.member_names.extend(names);
    }

    pub fn host_of_member(&self, name_or_id: &str) -> Option<&HostName> {
        self.member_names.get(name_or_id)
    }

    /// The group that a runbook means by this name: see [`Inventory::set_member_group`].
    pub fn resolve_group<'a>(&'a self, group: &'a str) -> &'a str {
        match &self.member_group {
            Some(member_group) if group == MEMBER_GROUP => member_group,
            _ => group,
        }
    }

    /// All hosts, in Ansible's order: those of the groups under `all`, group by group.
    pub fn hosts(&self) -> &[HostName] {
        &self.host_names
    }

    /// All groups in order of first appearance, always including `all` and `ungrouped`.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str)
    }

    /// The hosts of a group and its child groups; `None` if there is no such group.
    pub fn hosts_of(&self, group: &str) -> Option<Vec<HostName>> {
        self.groups
            .contains_key(group)
            .then(|| self.hosts_below(group).into_iter().map(HostName::new).collect())
    }

    /// The same hosts, collected only once: a template may ask for them on each host.
    pub(crate) fn shared_hosts_of(&self, group: &str) -> Option<Arc<IndexSet<String>>> {
        self.groups.get(group)?;
        let mut known = self.group_hosts.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let collect = || Arc::new(self.hosts_below(group).into_iter().map(str::to_owned).collect());
        Some(Arc::clone(known.entry(group.to_owned()).or_insert_with(collect)))
    }

    /// The groups of a host, including inherited ones: `all` first, then in order of increasing
    /// precedence.
    pub fn groups_of(&self, host: &HostName) -> impl Iterator<Item = &str> {
        self.hosts.get(host.as_str()).into_iter().flat_map(|h| h.groups.iter().map(String::as_str))
    }

    pub fn has_host(&self, host: &HostName) -> bool {
        self.hosts.contains_key(host.as_str())
    }

    /// Where the host first appears.
    pub fn location_of(&self, host: &HostName) -> Option<&Location> {
        self.hosts.get(host.as_str()).map(|h| &h.location)
    }

    /// The absolute directory of the source in which the host first appears. Relative paths start
    /// there.
    pub fn dir_of(&self, host: &HostName) -> Option<&Path> {
        self.hosts.get(host.as_str()).map(|h| h.dir.as_path())
    }

    /// The absolute paths of the files, directories and scripts that `-i` named.
    pub fn sources(&self) -> &[PathBuf] {
        &self.sources
    }

    /// Warnings from reading the sources.
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }

    /// One variable of a host, after precedence, as it was written. See [`Inventory::value`].
    pub fn var(&self, host: &HostName, name: &str) -> Option<&Var> {
        // Each host is asked for dozens of variables that no one sets.
        let names = self.variable_names.as_ref();
        if names.is_some_and(|names| !names.contains(name)) && !self.extra.contains_key(name) {
            return None;
        }
        let mut layers = self.layers(host).into_iter().rev();
        layers.find_map(|layer| self.open(layer).ok()?.get(name))
    }

    /// All variables of a host, after precedence.
    pub fn vars(&self, host: &HostName) -> BTreeMap<&str, &Var> {
        let layers = self.layers(host).into_iter();
        let vars = layers.filter_map(|layer| self.open(layer).ok()).flatten();
        vars.map(|(name, var)| (name.as_str(), var)).collect()
    }

    /// The variables of all groups, hosts and files.
    pub(crate) fn all_vars(&self) -> impl Iterator<Item = &Vars> {
        let groups = self.groups.values().map(|g| &g.vars);
        let files = self.all_files().filter_map(|file| file.vars(&self.context.vaults).ok());
        groups.chain(self.hosts.values().map(|h| &h.vars)).chain([&*self.extra]).chain(files)
    }

    fn all_files(&self) -> impl Iterator<Item = &VarsFile> {
        let of_groups = self.groups.values().flat_map(|g| g.files.iter().flatten());
        of_groups.chain(self.hosts.values().flat_map(|h| &h.files)).map(|file| &**file)
    }

    /// A host's variables in Ansible's order of precedence, the lowest first: groups by depth,
    /// priority and name; `group_vars` of `all`; `group_vars` of other groups, directory by
    /// directory; the host's own; `host_vars`; `-e`.
    pub(crate) fn layers(&self, host: &HostName) -> Vec<VarsLayer<'_>> {
        let Some(host) = self.hosts.get(host.as_str()) else {
            return Vec::new();
        };
        let groups: Vec<&Group> = host.groups.iter().filter_map(|g| self.groups.get(g)).collect();
        let mut layers: Vec<_> = groups.iter().map(|g| VarsLayer::Vars(&g.vars)).collect();
        // `all` is first in the host's groups.
        let (all, others) = groups.split_at(groups.len().min(1));
        for groups in [all, others] {
            for dir in 0..groups.iter().map(|g| g.files.len()).max().unwrap_or(0) {
                let files = groups.iter().filter_map(|g| g.files.get(dir)).flatten();
                layers.extend(files.map(|file| VarsLayer::File(file)));
            }
        }
        layers.push(VarsLayer::Vars(&host.vars));
        layers.extend(host.files.iter().map(|file| VarsLayer::File(file)));
        layers.push(VarsLayer::Vars(&self.extra));
        layers
    }

    pub(crate) fn open<'a>(&self, layer: VarsLayer<'a>) -> Result<&'a Vars, &'a Problem> {
        match layer {
            VarsLayer::Vars(vars) => Ok(vars),
            VarsLayer::File(file) => file.vars(&self.context.vaults),
        }
    }

    /// # Errors
    /// A file in `group_vars` or `host_vars` for one of these hosts is invalid.
    pub fn check_files(&self, hosts: &[HostName]) -> Result<(), Errors> {
        self.trace_secrets(hosts);
        let problems = hosts.iter().flat_map(|host| self.file_problems(host).1);
        Errors::unless_empty(problems.collect(), ())
    }

    pub(crate) fn decrypt(&self, text: &str) -> Result<String, VaultError> {
        let mut known = self.decrypted.lock().unwrap_or_else(PoisonError::into_inner);
        let open = || self.context.vaults.open_text(text).map(SecretText::new);
        let result = known.entry(text.to_owned()).or_insert_with(open).clone();
        result.map(|plain| plain.expose().to_owned())
    }

    /// Variables of a host that two unrelated groups set differently, and that nothing closer to
    /// the host overrides.
    pub fn disagreements(&self, host: &HostName) -> Vec<Disagreement> {
        let mut found = Vec::new();
        for (name, var) in self.vars(host) {
            let Some(winner) = var.origin.layer.group() else {
                continue;
            };
            let rivals: Vec<&Var> =
                self.groups_of(host).filter_map(|g| self.group_var(g, name)).collect();
            for rival in &rivals {
                let Some(group) = rival.origin.layer.group() else {
                    continue;
                };
                let is_same_or_ancestor = |a: &str, b: &str| a == b || self.is_ancestor(a, b);
                let is_unambiguous = is_same_or_ancestor(group, winner)
                    || is_same_or_ancestor(winner, group)
                    || self.priority(group) != self.priority(winner)
                    || rivals
                        .iter()
                        .filter_map(|r| r.origin.layer.group())
                        .any(|r| r != group && self.is_ancestor(group, r));
                if !is_unambiguous && rival.value != var.value {
                    found.push(Disagreement {
                        name: name.to_owned(),
                        winner: var.origin.clone(),
                        other: rival.origin.clone(),
                    });
                }
            }
        }
        found
    }

    /// The value that the group itself sets: `group_vars` override the inventory.
    fn group_var(&self, group: &str, name: &str) -> Option<&Var> {
        let g = self.groups.get(group)?;
        let mut files = g.files.iter().flatten().rev();
        files
            .find_map(|file| file.vars(&self.context.vaults).ok()?.get(name))
            .or_else(|| g.vars.get(name))
    }

    fn priority(&self, group: &str) -> i64 {
        self.groups.get(group).map_or(1, |g| g.priority)
    }

    fn is_ancestor(&self, ancestor: &str, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| {
            let mut parents = group.parents.iter();
            parents.any(|parent| parent == ancestor || self.is_ancestor(ancestor, parent))
        })
    }

    /// The hosts of a group and its child groups, breadth first.
    pub(crate) fn hosts_below(&self, group: &str) -> IndexSet<&str> {
        let mut groups: IndexSet<&str> = IndexSet::new();
        groups.extend(self.groups.get_key_value(group).map(|(k, _)| k.as_str()));
        let mut hosts: IndexSet<&str> = IndexSet::new();
        let mut next = 0;
        while let Some(&name) = groups.get_index(next) {
            next += 1;
            let Some(group) = self.groups.get(name) else {
                continue;
            };
            hosts.extend(group.hosts.iter().map(String::as_str));
            groups.extend(group.children.iter().map(String::as_str));
        }
        hosts
    }
}

pub(crate) fn unknown_host(host: &HostName) -> Problem {
    let kind = ProblemKind::HostName {
        name: printable(host.as_str()),
        reason: "it isn't in the inventory",
    };
    Problem::new(kind, Location::without_text("the inventory"))
}
