//! The cluster that uses a store.

use crate::manifest::Manifest;

/// The owner of backups.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub name: String,
    /// Addresses of its hosts in the inventory. Two clusters can have the same name.
    pub hosts: Vec<String>,
    /// The paths of its inventory. Two clusters can have the same addresses, too.
    pub inventory: Option<String>,
}

impl Cluster {
    pub(crate) fn has_inventory_of(&self, manifest: &Manifest) -> bool {
        manifest.is_of_inventory(self.inventory.as_deref())
    }

    /// True if the manifest has no addresses.
    pub(crate) fn has_host_of(&self, manifest: &Manifest) -> bool {
        manifest.hosts.is_empty() || manifest.hosts.iter().any(|host| self.hosts.contains(host))
    }
}
