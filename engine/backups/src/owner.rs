//! Which backups in a store are a cluster's own, as far as manifests and the inventory show.
//!
//! No host is asked here. Before a restore, a guard compares the chosen backup with the hosts.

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
    fn has_inventory_of(&self, manifest: &Manifest) -> bool {
        self.inventory.is_some() && manifest.inventory == self.inventory
    }

    /// Removes the backups that nothing connects with those that were taken with this inventory. If
    /// none was, all stay.
    pub(crate) fn take_others(&self, backups: &mut Vec<Backup>) -> Vec<Backup> {
        let mut manifests = backups.iter().map(|backup| &backup.manifest);
        let Some(own) = manifests.find(|manifest| self.has_inventory_of(manifest)) else {
            return Vec::new();
        };
        let others = unconnected(own, backups);
        backups.extract_if(.., |b| others.contains(&b.id)).collect()
    }

    /// Refuses a store with backups of another name, or on other hosts. Hosts can be replaced one
    /// after the other, so only the newest backup must have one of them. If all addresses have
    /// changed, the inventory is still the same.
    pub(crate) fn check_store(&self, store: &Store, backups: &[Backup]) -> Result<(), BackupError> {
        let other_name = |b: &&Backup| b.manifest.cluster != self.name;
        let other_hosts = |b: &&Backup| {
            let hosts = &b.manifest.hosts;
            !hosts.is_empty()
                && !hosts.iter().any(|host| self.hosts.contains(host))
                && !backups.iter().any(|b| self.has_inventory_of(&b.manifest))
        };
        let other = backups.iter().find(other_name);
        let other = other.or_else(|| backups.first().filter(other_hosts));
        other.map_or(Ok(()), |other| Err(self.shared_store(store, other)))
    }

    /// Refuses backups of several clusters, if it's unknown which ones are this cluster's.
    pub(crate) fn check_one_owner(
        &self,
        store: &Store,
        backups: &[Backup],
    ) -> Result<(), BackupError> {
        let Some(newest) = backups.iter().find(|b| !marks(&b.manifest).is_empty()) else {
            return Ok(());
        };
        let others = unconnected(&newest.manifest, backups);
        let other = backups.iter().find(|backup| others.contains(&backup.id));
        other.map_or(Ok(()), |other| Err(self.shared_store(store, other)))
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

    fn shared_store(&self, store: &Store, other: &Backup) -> BackupError {
        let describe = |name: &str, hosts: &[String]| format!("`{name}` on {}", hosts.join(", "));
        BackupError::OtherCluster {
            store: store.place().to_owned(),
            id: other.id.clone(),
            other: describe(&other.manifest.cluster, &other.manifest.hosts),
            wanted: describe(&self.name, &self.hosts),
        }
    }
}

/// What the backups of one cluster have in common, from one to the next.
fn marks(manifest: &Manifest) -> Vec<&String> {
    manifest
        .inventory
        .iter()
        .chain(&manifest.machines)
        .collect()
}

/// The names of the backups that no chain of shared inventories or machines connects with `start`.
fn unconnected<'a>(start: &'a Manifest, backups: &'a [Backup]) -> BTreeSet<String> {
    let (old, mut rest): (Vec<_>, Vec<_>) =
        backups.iter().partition(|b| marks(&b.manifest).is_empty());
    let mut known: BTreeSet<_> = marks(start).into_iter().collect();
    let mut own_ids = BTreeSet::new();
    loop {
        // Each one is learned from at once, or a long chain would take a round for each link.
        let is_connected = |backup: &mut &'a Backup| {
            let own = marks(&backup.manifest);
            let is_connected = own.iter().any(|mark| known.contains(mark));
            known.extend(own.into_iter().filter(|_| is_connected));
            is_connected
        };
        let connected: Vec<_> = rest.extract_if(.., is_connected).collect();
        if connected.is_empty() {
            break;
        }
        own_ids.extend(connected.iter().map(|b| &b.manifest.cluster_id));
    }
    // Manifests of earlier releases have only a cluster id.
    let other_ids: BTreeSet<_> = rest.iter().map(|b| &b.manifest.cluster_id).collect();
    let old = old.into_iter().filter(|backup| {
        let id = &backup.manifest.cluster_id;
        other_ids.contains(id) && !own_ids.contains(id)
    });
    old.chain(rest).map(|backup| backup.id.clone()).collect()
}
