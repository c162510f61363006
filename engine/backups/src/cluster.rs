//! The cluster that uses a store, and the stores that it refuses.

use std::collections::BTreeSet;

use crate::backup::{Backup, Unusable};
use crate::error::BackupError;
use crate::manifest::Manifest;
use crate::store::Store;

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

    /// Refuses a store with backups of another name, or on other hosts. Hosts can be replaced one
    /// after the other, so only the newest backup must have one of them. If all addresses have
    /// changed, the inventory is still the same.
    pub(crate) fn check_store(&self, store: &Store, backups: &[Backup]) -> Result<(), BackupError> {
        // A manifest says `etcd` until the inventory sets the name that the cluster already had.
        let has_name = |m: &Manifest| {
            m.cluster == self.name
                || m.notes
                    .as_ref()
                    .is_some_and(|notes| notes.name == self.name)
                || m.cluster == "etcd"
                    && store.place().ends_with(&self.name)
                    && self.has_inventory_of(m)
        };
        let other_hosts = |b: &&Backup| {
            !self.has_host_of(&b.manifest)
                && !backups.iter().any(|b| self.has_inventory_of(&b.manifest))
        };
        let other = backups.iter().find(|b| !has_name(&b.manifest));
        let Some(other) = other.or_else(|| backups.first().filter(other_hosts)) else {
            return Ok(());
        };
        let describe = |name: &str, hosts: &[String]| format!("`{name}` on {}", hosts.join(", "));
        Err(BackupError::OtherCluster {
            store: store.place().to_owned(),
            id: other.id.clone(),
            other: describe(&other.manifest.cluster, &other.manifest.hosts),
            wanted: describe(&self.name, &self.hosts),
        })
    }

    /// The same key may sign the backups of several clusters with the same name. Removes each backup
    /// that has neither this inventory nor a host in common with later ones.
    pub(crate) fn take_unrelated(&self, backups: &mut Vec<Backup>) -> Vec<Unusable> {
        let mut hosts: BTreeSet<String> = self.hosts.iter().cloned().collect();
        let unrelated = backups.extract_if(.., |backup| {
            let own = &backup.manifest.hosts;
            let is_related = own.is_empty()
                || own.iter().any(|host| hosts.contains(host))
                || self.has_inventory_of(&backup.manifest);
            if is_related {
                hosts.extend(own.iter().cloned());
            }
            !is_related
        });
        let unusable = |backup: Backup| {
            let hosts = backup.manifest.hosts.join(", ");
            Unusable::new(&backup.id, format!("it's of another cluster, on {hosts}"))
        };
        unrelated.map(unusable).collect()
    }
}
