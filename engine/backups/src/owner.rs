//! Which backups in a store are a cluster's own, as far as manifests and the inventory show.
//!
//! No host is asked here. Before a restore, a guard compares the chosen backup with the hosts.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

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
        manifest.is_of_inventory(self.inventory.as_deref())
    }

    fn has_path_of(&self, manifest: &Manifest) -> bool {
        self.inventory.is_some() && manifest.inventory == self.inventory
    }

    fn has_host_of(&self, manifest: &Manifest) -> bool {
        manifest.hosts.iter().any(|host| self.hosts.contains(host))
    }

    /// Removes the backups of other clusters. If none was taken with this inventory, all stay.
    ///
    /// A disaster can take the checkout and all machines at once, so a cluster may have several
    /// lines of backups. They follow each other: lines that overlap in time are of two clusters.
    pub(crate) fn take_others(
        &self,
        store: &Store,
        backups: &mut Vec<Backup>,
    ) -> Result<Vec<Backup>, BackupError> {
        let mut lines = Line::all(backups);
        lines.retain(|line| line.has(|m| self.has_inventory_of(m)));
        let find = |fits: fn(&Self, &Manifest) -> bool| {
            lines.iter().find(|line| line.has(|m| fits(self, m)))
        };
        let Some(own) = find(Self::has_path_of)
            .or(find(Self::has_host_of))
            .or(lines.first())
        else {
            return Ok(Vec::new());
        };
        let rival = |line: &Line<'_>| lines.iter().find(|other| line.overlaps(other));
        let is_here = |line: &Line<'_>| line.has(|m| self.has_host_of(m));
        if let Some(rival) = rival(own).filter(|rival| is_here(rival) || !is_here(own))
            && !own.has(|m| self.has_path_of(m))
        {
            return Err(self.shared_store(store, rival.backups[0]));
        }
        let mut others = own.unconnected.clone();
        for line in lines.iter().filter(|line| rival(line).is_none()) {
            let continues = is_here(line) && line.has(|m| m.was_restored);
            if line.time().end() < own.time().start() || continues {
                others.retain(|id| line.unconnected.contains(id));
            }
        }
        Ok(backups.extract_if(.., |b| others.contains(&b.id)).collect())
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

    /// The backups that `prune` must leave alone: those of earlier lines, until a restore shows that
    /// this cluster has taken their place. Refuses if it's unknown which ones are this cluster's.
    pub(crate) fn unclaimed(
        &self,
        store: &Store,
        backups: &[Backup],
    ) -> Result<BTreeSet<String>, BackupError> {
        let lines = Line::all(backups);
        match lines.as_slice() {
            [newest, other, ..] if !newest.has(|m| self.has_inventory_of(m)) => {
                Err(self.shared_store(store, other.backups[0]))
            }
            [newest, ..]
                if !newest
                    .has(|m| self.has_path_of(m) || self.has_host_of(m) || m.hosts.is_empty()) =>
            {
                Ok(backups.iter().map(|backup| backup.id.clone()).collect())
            }
            [newest, ..] if !newest.has(|m| m.was_restored) => Ok(newest.unconnected.clone()),
            _ => Ok(BTreeSet::new()),
        }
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

/// Backups that a chain of shared inventory paths or machines connects.
struct Line<'a> {
    /// The newest first. Never empty.
    backups: Vec<&'a Backup>,
    unconnected: BTreeSet<String>,
}

impl<'a> Line<'a> {
    /// The line with the newest backup comes first.
    fn all(backups: &'a [Backup]) -> Vec<Self> {
        let mut rest = Vec::from_iter(backups.iter().filter(|b| !marks(&b.manifest).is_empty()));
        let mut lines = Vec::new();
        while let Some(newest) = rest.first() {
            let unconnected = unconnected(&newest.manifest, backups);
            let backups = rest
                .extract_if(.., |b| !unconnected.contains(&b.id))
                .collect();
            lines.push(Self {
                backups,
                unconnected,
            });
        }
        lines
    }

    fn has(&self, fits: impl Fn(&Manifest) -> bool) -> bool {
        self.backups.iter().any(|backup| fits(&backup.manifest))
    }

    fn time(&self) -> RangeInclusive<i64> {
        let position = |at: usize| self.backups[at].manifest.position();
        position(self.backups.len() - 1)..=position(0)
    }

    fn overlaps(&self, other: &Line<'_>) -> bool {
        let (own, theirs) = (self.time(), other.time());
        self.backups[0].id != other.backups[0].id
            && own.start() <= theirs.end()
            && theirs.start() <= own.end()
    }
}

/// Whether the backups are of more than one line.
pub(crate) fn has_several_lines(backups: &[Backup]) -> bool {
    Line::all(backups).len() > 1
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
