//! The clusters of a fleet. Each has an inventory of its own, or a group: they are never merged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use runbook_inventory::{Inventory, matches_glob};
use runbook_model::host::Connection;
use runbook_report::text::escape;

use super::pattern;
use super::selection::{FleetSelection, matching};
use super::workers::Workers;
use crate::cluster::passwords;
use crate::context::{Context, Failure, Outcome, exit, summary_of};
use crate::inputs::inventories::{connections, group_hosts, read};
use crate::inputs::places::is_generic;
use crate::inputs::request::{ClusterRequest, InventoryRequest, MEMBER_GROUP, RunbookRequest};
use crate::inputs::{ansible, backups};

#[derive(Clone, Debug)]
pub struct FleetCluster {
    /// As in locks and metrics. If the inventory is broken, it is that of its file or group.
    pub name: String,
    /// What an ordinary command would be given for this cluster.
    pub request: ClusterRequest,
    /// The machines of its members, as [`FleetCluster::machine`] names them.
    pub machines: BTreeSet<String>,
    /// Why its inventory can't be used, in one line.
    pub problem: Option<String>,
    store: Option<PathBuf>,
}

impl FleetCluster {
    /// The same for all inventories, whatever they call a host.
    pub fn machine(connection: &Connection) -> String {
        connection.machine()
    }

    /// The request for a runbook, for this cluster.
    pub fn runbook_request(&self, common: &RunbookRequest) -> RunbookRequest {
        let mut request = common.clone();
        request.inventory.inventory.clone_from(&self.request.inventory.inventory);
        request.group = Some(self.request.group.clone()).filter(|group| group != MEMBER_GROUP);
        request
    }

    fn place(&self, context: &Context) -> String {
        let sources = escape(&self.request.inventory.sources(context).join(", "));
        match self.request.group.as_str() {
            MEMBER_GROUP => format!("`{sources}`"),
            group => format!("the group `{}` in `{sources}`", escape(group)),
        }
    }

    fn read(request: ClusterRequest, context: &Context) -> Self {
        let mut cluster = Self {
            name: fallback_name(&request, context),
            request,
            machines: BTreeSet::new(),
            problem: None,
            store: None,
        };
        cluster.problem = cluster.read_inventory(context).err().map(|f| summary_of(&f));
        cluster
    }

    fn read_inventory(&mut self, context: &Context) -> Result<(), Failure> {
        let ClusterRequest { inventory: sources, connection, group } = &self.request;
        let inventory = read(sources, context)?;
        let hosts = group_hosts(&inventory, group)?;
        self.name = cluster_name(&inventory, group)?;
        let connections = connections(&inventory, &hosts, connection)?;
        self.machines = connections.values().map(Self::machine).collect();
        // Commands that need the store report what is wrong with it.
        let backups =
            backups::of_group(&sources.sources(context), &inventory, group, connection, context);
        self.store = backups.ok().flatten().map(|(backups, _)| {
            let place = backups.store().place();
            place.canonicalize().unwrap_or_else(|_| place.to_owned())
        });
        Ok(())
    }
}

fn cluster_name(inventory: &Inventory, group: &str) -> Result<String, Failure> {
    let members = inventory.outline(group).into_iter();
    let names: BTreeSet<_> = members.map(|(spec, _)| spec.cluster).collect();
    let message = match Vec::from_iter(names).as_slice() {
        [name] => return Ok(name.clone()),
        [] => format!("the group `{group}` has no hosts"),
        names => format!(
            "the group `{group}` has members of several clusters ({}): give each cluster a group, and use --fleet-groups",
            names.join(", ")
        ),
    };
    Err(Failure::input(message, None))
}

fn fallback_name(request: &ClusterRequest, context: &Context) -> String {
    let sources = request.inventory.sources(context);
    let path = Path::new(sources.first().map_or("", String::as_str));
    let name = match is_generic(path) {
        true => path.parent().and_then(Path::file_name),
        false => path.file_stem(),
    };
    match name.filter(|_| request.group == MEMBER_GROUP) {
        Some(name) => name.to_string_lossy().into_owned(),
        None => request.group.clone(),
    }
}

/// The selected clusters, sorted by name.
pub struct Fleet {
    pub clusters: Vec<FleetCluster>,
    pub workers: Workers,
}

impl Fleet {
    /// Reads the inventories. No host is contacted. `given` is what the command line says besides.
    pub fn read(
        selection: &FleetSelection,
        given: &ClusterRequest,
        context: &Context,
    ) -> Result<Self, Failure> {
        check_options(selection, given)?;
        // Errors of the whole command must not become a row for each cluster.
        ansible::read_settings(&given.inventory.variables, context)?;
        passwords::ask_in_advance(&given.connection, context)?;
        let sources = sources(selection, given, context)?;
        let readers = Workers::new(None, 0, context)?;
        let mut clusters =
            readers.map(&sources, |request| FleetCluster::read(request.clone(), context));
        clusters.sort_by(|a, b| a.name.cmp(&b.name));
        check_distinct(&clusters, context)?;
        let names: Vec<_> = clusters.iter().map(|c| c.name.as_str()).collect();
        let mut selected = selection.select(&names)?.into_iter();
        clusters.retain(|_| selected.next() == Some(true));
        let hosts = clusters.iter().map(|cluster| cluster.machines.len()).max();
        let workers = Workers::new(selection.parallel, hosts.unwrap_or(0), context)?;
        Ok(Self { clusters, workers })
    }

    /// The same for a command with a runbook.
    pub fn for_runbook(
        selection: &FleetSelection,
        common: &RunbookRequest,
        context: &Context,
    ) -> Result<Self, Failure> {
        Self::read(selection, &common.cluster(), context)
    }

    /// Leaves out the clusters that match these patterns, and returns their names.
    pub(crate) fn skip(&mut self, patterns: &[String]) -> Result<Vec<String>, Failure> {
        let names: Vec<_> = self.clusters.iter().map(|c| c.name.as_str()).collect();
        let skipped = matching("--skip", patterns, &names)?.into_iter();
        let skipped: Vec<_> = skipped.map(|at| names[at].to_owned()).collect();
        self.clusters.retain(|cluster| !skipped.contains(&cluster.name));
        Ok(skipped)
    }

    /// Does the work for each cluster whose inventory can be read.
    pub fn each<T: Send>(
        &self,
        work: impl Fn(&FleetCluster, &Context) -> Result<T, Failure> + Sync,
    ) -> Vec<Outcome<T>> {
        self.workers
            .map(&self.clusters, |cluster| self.work_on(cluster, |context| work(cluster, context)))
    }

    pub fn work_on<T>(
        &self,
        cluster: &FleetCluster,
        work: impl FnOnce(&Context) -> Result<T, Failure>,
    ) -> Outcome<T> {
        let _turn = self.workers.wait_for(&cluster.machines);
        self.workers.run(&cluster.name, |context| {
            let broken = |problem| Err(Failure::input(problem, None));
            cluster.problem.as_ref().map_or_else(|| work(context), broken)
        })
    }
}

fn check_options(selection: &FleetSelection, given: &ClusterRequest) -> Result<(), Failure> {
    let has_files = !selection.inventories.is_empty();
    let (message, help) = if has_files && given.inventory.is_on_command_line() {
        (
            "`--fleet` names the inventories, so `-i` can't be used with it",
            "omit -i; for clusters that are groups of one inventory, use `-i INV --fleet-groups PATTERN`",
        )
    } else if given.inventory.limit.is_some() {
        (
            "`--limit` selects hosts of one cluster, so it can't be used for a fleet",
            "select clusters with `--cluster PATTERN`",
        )
    } else if !selection.groups.is_empty() && given.group != MEMBER_GROUP {
        ("`--fleet-groups` names the groups, so `--group` can't be used with it", "omit --group")
    } else {
        return Ok(());
    };
    Err(Failure::with_message(exit::USAGE, message, help.to_owned()))
}

/// The inventory and the group of each cluster.
fn sources(
    selection: &FleetSelection,
    given: &ClusterRequest,
    context: &Context,
) -> Result<Vec<ClusterRequest>, Failure> {
    // That would merge the inventories in it, and mix up their hosts.
    if let [only] = selection.inventories.as_slice()
        && Path::new(only).is_dir()
    {
        let dir = escape(only.trim_end_matches('/'));
        return Err(Failure::with_message(
            exit::USAGE,
            format!("`--fleet {dir}` names one directory, which would be a single inventory"),
            format!(
                "for the inventories in it, use `--fleet '{dir}/*'`; for one cluster, use `-i {dir}`"
            ),
        ));
    }
    let mut paths = BTreeSet::new();
    for pattern in &selection.inventories {
        paths.extend(pattern::inventories(pattern)?);
    }
    let with_path = |path| ClusterRequest {
        inventory: InventoryRequest::new(vec![path], &given.inventory.variables),
        ..given.clone()
    };
    if selection.groups.is_empty() {
        return Ok(paths.into_iter().map(with_path).collect());
    }
    if !paths.is_empty() {
        return Err(Failure::with_message(
            exit::USAGE,
            "`--fleet` and `--fleet-groups` can't be combined",
            "`--fleet PATTERN --group GROUP` uses that group of each inventory".to_owned(),
        ));
    }
    let with_group = |group| ClusterRequest { group, ..given.clone() };
    let groups = matching_groups(&read(&given.inventory, context)?, &selection.groups)?;
    Ok(groups.into_iter().map(with_group).collect())
}

fn matching_groups(
    inventory: &Inventory,
    patterns: &[String],
) -> Result<BTreeSet<String>, Failure> {
    let mut all: Vec<_> = inventory.groups().collect();
    all.retain(|group| !["all", "ungrouped"].contains(group));
    let mut found = BTreeSet::new();
    for pattern in patterns.iter().flat_map(|list| list.split(',')) {
        let matching = all.iter().filter(|group| matches_glob(pattern, group));
        let matching: Vec<_> = matching.map(|group| (*group).to_owned()).collect();
        if matching.is_empty() {
            let groups = runbook_report::fleet::name_list(&all, 20);
            return Err(Failure::input(
                format!("`--fleet-groups {}` matches no group", escape(pattern)),
                format!("the inventory's groups are {}", escape(&groups)),
            ));
        }
        found.extend(matching);
    }
    Ok(found)
}

/// Two items with the same key.
fn first_duplicate<K: Ord, T>(items: impl IntoIterator<Item = (K, T)>) -> Option<(K, T, T)> {
    let mut seen = BTreeMap::new();
    for (key, item) in items {
        if let Some(earlier) = seen.remove(&key) {
            return Some((key, earlier, item));
        }
        seen.insert(key, item);
    }
    None
}

fn check_distinct(clusters: &[FleetCluster], context: &Context) -> Result<(), Failure> {
    let both = |a: &FleetCluster, b: &FleetCluster| {
        format!("{} and {}", a.place(context), b.place(context))
    };
    let readable = || clusters.iter().filter(|cluster| cluster.problem.is_none());
    if let Some((name, a, b)) = first_duplicate(readable().map(|c| (&c.name, c))) {
        return Err(Failure::input(
            format!("two clusters are called `{}`: {}", escape(name), both(a, b)),
            "give each its own name with `etcd_cluster`, or choose a pattern that matches only one of them".to_owned(),
        ));
    }
    let stores = readable().filter_map(|c| Some((c.store.as_ref()?, c)));
    match first_duplicate(stores) {
        Some((store, a, b)) => Err(Failure::input(
            format!(
                "two clusters keep their backups in `{}`: {}",
                escape(&store.display().to_string()),
                both(a, b)
            ),
            "give each its own `backup_store`".to_owned(),
        )),
        None => Ok(()),
    }
}
