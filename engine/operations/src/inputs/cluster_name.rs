//! Names a cluster after its inventory if it would share the name `etcd`, and so its CA and its
//! backups, with a cluster next to it.
//!
//! Releases disagree about a cluster that is alone in a directory such as `inventories/prod`. Such a
//! cluster keeps the name that its records show.
//!
//! A cluster's name is the first of these:
//!
//! 1. `etcd_cluster`
//! 2. the name of the members' group, unless that is `etcd`
//! 3. `etcd`, if the cluster already has certificates or backups under that name
//! 4. the name that its last backup records, if `backup_store` is a directory
//! 5. the name of the inventory's directory, if that is in one of the `INVENTORY_ROOTS`
//! 6. the inventory's name, if another cluster's inventory is next to it. A copy of an inventory
//!    with other addresses counts as another cluster.
//! 7. `etcd`
//!
//! The records that settle rule 5 for a cluster that is alone are its last run, its CA and its last
//! backup. Without those, it's `etcd` if it sets `backup_store` or `pki_dir`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use runbook_backups::{BackupNotes, is_same_inventory};
use runbook_inventory::{
    FileError, Inventory, InventoryFiles, InventorySpec, PathKind, ScriptOutput, StdFiles, load_in,
};
use runbook_model::backup_name::is_id;
use runbook_model::host::MemberSpec;
use runbook_pki::inspect;
use runbook_pki::layout::Layout;
use runbook_run::RunState;
use serde::Deserialize;

use super::backups::inventory_paths;
use super::places::{Places, is_generic, is_project};
use super::request::MEMBER_GROUP;
use super::stored_runs::runs_dir;
use crate::context::Context;

/// Bytes of a file that is tried as a neighbor's inventory.
const NEIGHBOR_LIMIT: u64 = 1 << 20;
/// How many of a store's newest backups are asked whose they are.
const MANIFESTS_TO_READ: usize = 20;
/// How many of this machine's newest runs are searched for one on the cluster.
const RUNS_TO_READ: usize = 200;

/// Directories that have one directory for each cluster.
const INVENTORY_ROOTS: [&str; 4] = ["inventory", "inventories", "environments", "clusters"];

/// The name of a cluster's inventory.
pub struct OwnName {
    pub name: String,
    /// Whether the cluster has this name, according to this machine. Otherwise it's called `etcd`.
    pub is_used: bool,
    /// Whether releases disagree, so that the hosts have the last word.
    pub is_disputed: bool,
}

/// None if the cluster has another name than its inventory's.
pub fn own_name(inventory: &Inventory, context: &Context) -> Option<OwnName> {
    let source = inventory.sources().first()?;
    let own = Cluster::of(inventory)?;
    let places = Places::of_members(inventory)?;
    let has_name = |spec: &MemberSpec| spec.origins.get("etcd_cluster").is_some();
    if own.members.iter().any(has_name) || own.uses(&places, MEMBER_GROUP) {
        return None;
    }
    let dir = match source.is_dir() {
        true => Some(source.as_path()),
        false => source.parent().filter(|_| is_generic(source)),
    };
    let name = dir.map_or(source.file_stem(), Path::file_name);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let name = name?.to_str().filter(|name| name.chars().all(is_plain))?;
    if name.starts_with(['.', '-']) || name == MEMBER_GROUP {
        return None;
    }
    // Files that no one else claims may be this cluster's, such as a copied client certificate.
    let is_taken = [&places.pki, &places.backups].map(|place| place.join(MEMBER_GROUP).exists());
    let root = dir.filter(|dir| !is_project(dir)).and_then(Path::parent);
    let is_one_of_many =
        root.is_some_and(|root| INVENTORY_ROOTS.iter().any(|name| root.ends_with(name)));
    let named = |is_used, is_disputed| OwnName { name: name.to_owned(), is_used, is_disputed };
    let is_free = is_one_of_many && is_taken == [false; 2];
    let has_place = places.pki.join(name).exists() || places.backups.join(name).exists();
    if is_free && has_place || own.uses(&places, name) {
        return Some(named(true, false));
    }
    let recorded = own.last_in_own_store(inventory).and_then(|owner| owner.notes);
    if let Some(notes) =
        recorded.filter(|notes| [name, MEMBER_GROUP].contains(&notes.name.as_str()))
    {
        return Some(named(notes.name == name, is_free));
    }
    let paths = neighbors(source).into_iter();
    let paths = paths.filter(|path| !inventory.sources().contains(path));
    let mut others =
        paths.filter_map(|path| Cluster::read(&path)).filter(|other| own.differs(other));
    let has_rival = others.any(|other| is_taken == [false; 2] || other.uses(&places, MEMBER_GROUP));
    if has_rival {
        return Some(named(true, false));
    }
    is_free.then(|| named(own.is_called(name, inventory, context), true))
}

/// What could be other clusters' inventories, by the way that this one is named.
fn neighbors(source: &Path) -> Vec<PathBuf> {
    let entries = |dir: Option<&Path>| -> Vec<PathBuf> {
        // In a directory such as /tmp, files have nothing to do with each other.
        let is_shared =
            |dir: &&Path| dir.metadata().is_ok_and(|m| m.permissions().mode() & 0o1000 != 0);
        let entries = dir.filter(|dir| !is_shared(dir)).and_then(|dir| dir.read_dir().ok());
        let entries = entries.into_iter().flatten().flatten();
        let visible = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
        visible.map(|entry| entry.path()).collect()
    };
    let is_small =
        |path: &PathBuf| path.metadata().is_ok_and(|m| m.is_file() && m.len() <= NEIGHBOR_LIMIT);
    let dir = match source.parent() {
        _ if source.is_dir() => source,
        Some(dir) if is_generic(source) => dir,
        dir => {
            let same_kind =
                entries(dir).into_iter().filter(|path| path.extension() == source.extension());
            return same_kind.filter(is_small).collect();
        }
    };
    if is_project(dir) {
        return Vec::new();
    }
    let own_files = entries(Some(dir));
    let is_like_own = |file: &PathBuf| {
        let is_same =
            |own: &PathBuf| own.file_name() == file.file_name() && (own == source || source == dir);
        is_generic(file) || own_files.iter().any(is_same)
    };
    let dirs = entries(dir.parent()).into_iter().filter(|other| other != dir && !is_project(other));
    let files = dirs.flat_map(|other| entries(Some(&other)));
    files.filter(is_like_own).filter(is_small).collect()
}

struct Cluster {
    members: Vec<MemberSpec>,
    /// The addresses that the members' hosts are reached at.
    hosts: Vec<String>,
    /// As in manifests.
    inventory: Option<String>,
    source: PathBuf,
}

/// The part of a manifest that says whose backup it is.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Owner {
    cluster: String,
    hosts: Vec<String>,
    inventory: Option<String>,
    notes: Option<BackupNotes>,
}

impl Cluster {
    fn of(inventory: &Inventory) -> Option<Self> {
        let (members, hosts): (Vec<_>, _) = inventory.outline(MEMBER_GROUP).into_iter().unzip();
        Some(Self {
            hosts,
            inventory: inventory_paths(inventory),
            source: inventory.sources().first()?.canonicalize().ok()?,
            members: Some(members).filter(|members| !members.is_empty())?,
        })
    }

    fn read(path: &Path) -> Option<Self> {
        let spec = InventorySpec::new(path.to_str()?);
        Self::of(&load_in(&[spec], &WithoutScripts(StdFiles::default()), Default::default()).ok()?)
    }

    /// Whether they have no member in common. A file that only adds variables names its hosts without
    /// their addresses.
    fn differs(&self, other: &Self) -> bool {
        let lacks_address = |m: &MemberSpec| m.address == m.host.as_str();
        let is_same = |a: &MemberSpec, b: &MemberSpec| {
            (&a.address, a.client_port) == (&b.address, b.client_port)
                || a.host == b.host && lacks_address(a) != lacks_address(b)
        };
        let mut members = self.members.iter();
        !members.any(|a| other.members.iter().any(|b| is_same(a, b)))
    }

    /// Whether the certificates or the backups under this name are this cluster's.
    fn uses(&self, places: &Places, name: &str) -> bool {
        let layout = Layout::new(places.pki.join(name));
        let has_certificate = |spec: &MemberSpec| {
            let pem = std::fs::read_to_string(layout.server(&spec.name).cert);
            pem.is_ok_and(|pem| inspect(&pem).is_ok_and(|info| info.sans.contains(&spec.address)))
        };
        self.members.iter().any(has_certificate)
            || self.last_backup(&places.backups.join(name)).is_some()
    }

    /// Whether the cluster is called `name`, rather than `etcd`.
    fn is_called(&self, name: &str, inventory: &Inventory, context: &Context) -> bool {
        let hosts = inventory.hosts_of(MEMBER_GROUP).unwrap_or_default();
        let verdict =
            |found: String| (found == name || found == MEMBER_GROUP).then_some(found == name);
        let in_backups = || Some(self.last_in_own_store(inventory)?.cluster);
        let is_set = |variable| hosts.iter().any(|host| inventory.var(host, variable).is_some());
        // Runs come before backups, because a manifest also says `etcd` for a name that wasn't set.
        self.name_in_ca()
            .and_then(verdict)
            .or_else(|| self.name_in_runs(context).and_then(verdict))
            .or_else(|| in_backups().and_then(verdict))
            // The default places would show earlier use, but a bucket or another tool's CA can't.
            .unwrap_or_else(|| !is_set("backup_store") && !is_set("pki_dir"))
    }

    fn name_in_ca(&self) -> Option<String> {
        let layout = Layout::new(&self.members.first()?.control_pki_dir);
        let ca = inspect(&std::fs::read_to_string(layout.ca().cert).ok()?).ok()?;
        Some(ca.common_name?.split_once(" etcd CA")?.0.to_owned())
    }

    fn name_in_runs(&self, context: &Context) -> Option<String> {
        let runs = runs_dir(context);
        runs.list().ok()?.iter().rev().take(RUNS_TO_READ).find_map(|run| {
            let state = RunState::fold(&runs.read(run).ok()?);
            let recorded = state.connections.filter(|recorded| recorded.group == MEMBER_GROUP)?;
            let source = Path::new(recorded.inventory.first()?).canonicalize().ok()?;
            let name = state.plan?.members.values().next()?.cluster.clone();
            (self.source.starts_with(&source) || source.starts_with(&self.source)).then_some(name)
        })
    }

    fn last_in_own_store(&self, inventory: &Inventory) -> Option<Owner> {
        let hosts = inventory.hosts_of(MEMBER_GROUP).unwrap_or_default();
        // Reading the settings may open a vault.
        inventory.var(hosts.first()?, "backup_store")?;
        self.last_backup(inventory.backup_settings(&hosts).ok()?.store.as_ref()?)
    }

    fn last_backup(&self, store: &Path) -> Option<Owner> {
        let entries = store.read_dir().into_iter().flatten().flatten();
        let mut ids: Vec<_> = entries.filter_map(|e| e.file_name().into_string().ok()).collect();
        ids.retain(|id| is_id(id));
        ids.sort();
        let owners = ids.iter().rev().take(MANIFESTS_TO_READ).filter_map(|id| {
            let text = std::fs::read(store.join(id).join("manifest.json")).ok()?;
            serde_json::from_slice::<Owner>(&text).ok()
        });
        owners.into_iter().find(|owner| {
            let first = owner.inventory.as_deref().and_then(|names| names.split(", ").next());
            let both = owner.inventory.as_deref().zip(self.inventory.as_deref());
            match first.map(Path::new) {
                _ if both
                    .is_some_and(|(recorded, own)| is_same_inventory(recorded, own, false)) =>
                {
                    true
                }
                // Clusters on one machine have the same hosts.
                Some(first) if first.exists() => {
                    self.source.starts_with(first) || first.starts_with(&self.source)
                }
                _ => owner.hosts.iter().any(|host| self.hosts.contains(host)),
            }
        })
    }
}

/// No one has asked for a neighbor's programs to be run.
struct WithoutScripts(StdFiles);

impl InventoryFiles for WithoutScripts {
    fn kind(&self, path: &Path) -> Option<PathKind> {
        self.0.kind(path)
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        self.0.read(path)
    }

    fn list_dir(&self, path: &Path) -> Result<Vec<String>, FileError> {
        self.0.list_dir(path)
    }

    fn is_executable(&self, _: &Path) -> bool {
        false
    }

    fn run_script(&self, _: &Path, _: &[&str]) -> Result<ScriptOutput, FileError> {
        Err(FileError("it isn't run".to_owned()))
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.0.absolute(path)
    }
}
