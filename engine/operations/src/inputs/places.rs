//! Where a cluster's certificates and backups are kept, unless the inventory says so.
//!
//! They are next to the inventory. Ansible reads every file in an inventory directory, except for
//! hidden ones, so there they are in `.runbook`. A place that is already in use stays.

use std::path::{Path, PathBuf};

use runbook_inventory::Inventory;

use super::request::MEMBER_GROUP;

const HIDDEN: &str = ".runbook";

/// The default places of an inventory. Each has a directory for every cluster.
pub struct Places {
    pub pki: PathBuf,
    pub backups: PathBuf,
}

impl Places {
    /// None if the inventory has no hosts.
    pub fn of(inventory: &Inventory, group: &str) -> Option<Self> {
        let members = inventory.hosts_of(group).unwrap_or_default();
        let dir = inventory.dir_of(members.first().or(inventory.hosts().first())?)?;
        let sources = inventory.sources();
        let as_dir = sources.iter().find(|s| s.is_dir() && dir.starts_with(s));
        let is_hosts_file = |source: &PathBuf| source.parent() == Some(dir) && is_generic(source);
        let is_hidden = as_dir.is_some() || sources.iter().any(is_hosts_file) && !is_project(dir);
        let place = |name: &str, others: Vec<PathBuf>| {
            let hidden = dir.join(HIDDEN).join(name);
            let visible = dir.join(name);
            let all = [vec![hidden.clone()], others, vec![visible.clone()]].concat();
            let in_use = all.into_iter().find(|place| place.exists());
            in_use.unwrap_or(if is_hidden { hidden } else { visible })
        };
        // The backups of a directory that `-i` names are next to that directory.
        let outside = as_dir.map_or(dir, PathBuf::as_path).with_file_name("backups");
        let has_own = dir.file_name().is_some_and(|name| outside.join(name).exists());
        let is_outside = as_dir.is_some() || is_hidden && has_own;
        let backups = place("backups", Vec::from_iter(is_outside.then(|| outside.clone())));
        Some(Self {
            pki: place("pki", Vec::new()),
            backups: match as_dir.is_some() && !backups.exists() {
                true => outside,
                false => backups,
            },
        })
    }

    pub fn of_members(inventory: &Inventory) -> Option<Self> {
        Self::of(inventory, MEMBER_GROUP)
    }

    /// The place for certificates, unless it is `pki` next to the inventory.
    pub fn unusual_pki(self) -> Option<PathBuf> {
        let is_hidden = self.pki.parent()?.ends_with(HIDDEN);
        is_hidden.then_some(self.pki)
    }
}

/// Whether a file's name says nothing about its cluster, so that its directory does: `hosts`,
/// `hosts.ini`, `inventory.yml`.
pub fn is_generic(file: &Path) -> bool {
    match file.file_stem().and_then(|stem| stem.to_str()) {
        Some("hosts") => true,
        Some("inventory") => file.extension().is_some(),
        _ => false,
    }
}

/// Whether a directory is the top of a project, which has much more than an inventory in it.
pub fn is_project(dir: &Path) -> bool {
    [".git", "ansible.cfg"].iter().any(|f| dir.join(f).exists())
}
