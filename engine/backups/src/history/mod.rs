//! What a store's manifests say about one cluster: which backups are its own, and where it has lost
//! data. `latest`, `status`, `repair` and `prune` all ask [`History`].
//!
//! `ownership.rs` decides whose each backup is, and `succession.rs` whether a new backup continues the
//! one before it.
//!
//! Only `History::new` interprets the manifests. `prune` can't read most snapshots, so `record.rs`
//! notes in each new manifest whether its backup continues the previous one. `legacy.rs` handles
//! the manifests from before those notes.
//!
//! A whole store counts as another cluster's if none of its backups was taken with this inventory,
//! and the newest has none of the inventory's addresses.

pub(crate) mod content;
pub(crate) mod legacy;
pub(crate) mod lines;
mod losses;
pub(crate) mod node_job;
pub(crate) mod ownership;
pub(crate) mod record;
pub(crate) mod roster;
mod succession;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::data::{DataCopy, Gap};

use self::lines::Line;
use self::ownership::{Identity, LineChoice, Machines, Ownership};
use self::timeline::Timeline;
use crate::backup::Backup;
use crate::cluster::Cluster;
use crate::manifest::Manifest;

/// What a backup is to the cluster. The closest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relation {
    /// Of its machines, or of those that they replaced at the same addresses.
    Own,
    /// Of machines that it has replaced so recently that they may still be in use.
    JustReplaced,
    /// It may be restored, but nothing proves that it is the cluster's to remove.
    Inherited,
    /// The last one of other machines that had this inventory. It can only make `latest` suspect.
    MaybeEarlier,
    Other,
    /// It is signed, but shares no host with the cluster. One key may sign for several clusters.
    Planted,
}

impl From<Ownership> for Relation {
    fn from(ownership: Ownership) -> Self {
        match ownership {
            Ownership::Own(_) | Ownership::ReplacedInPlace => Self::Own,
            Ownership::JustReplacedInPlace => Self::JustReplaced,
            Ownership::HostsAreNew | Ownership::FromOtherAddresses | Ownership::Predecessor => {
                Self::Inherited
            }
            Ownership::EarlierWithSameInventory => Self::MaybeEarlier,
            Ownership::OfClone | Ownership::OtherMachines | Ownership::Undecided => Self::Other,
            Ownership::SignedForOtherCluster => Self::Planted,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct StoreKind {
    /// Its path ends with the cluster's name.
    pub is_named: bool,
    pub is_signed: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// By backup.
    pub ownership: BTreeMap<String, Ownership>,
    /// By backup: the earlier backups whose keys or values it is shown to have lost.
    losses: BTreeMap<String, BTreeSet<String>>,
    /// If several lines fit equally well: the last backup of each, with its addresses.
    pub choices: Vec<(String, Vec<String>)>,
    /// The hosts aren't needed to find its line.
    pub is_certain: bool,
    /// Some backups may be other clusters', so a part of the store isn't enough to judge.
    pub has_strangers: bool,
    /// A backup which shows that the whole store is another cluster's.
    pub intruder: Option<Manifest>,
}

impl History {
    /// `backups` start with the newest. `machines` are the digests of the hosts that have responded,
    /// or None if the hosts weren't queried.
    pub fn new(
        backups: &[Backup],
        cluster: &Cluster,
        machines: Option<&[String]>,
        store: StoreKind,
    ) -> Self {
        let machines = match machines {
            None => Machines::NotQueried,
            Some([]) => Machines::NoneResponded,
            Some(known) => Machines::Known(known),
        };
        let identity = Identity { cluster, machines };
        let lines = Line::all(backups.iter());
        let choice = identity.choose_line(&lines);
        let is_certain = identity.is_certain(&choice);
        let mut history = Self {
            ownership: identity.judge(&lines, &choice),
            is_certain,
            has_strangers: match &lines[..] {
                [] => false,
                [only] => !is_certain && !only.has(|manifest| looks_like(manifest, cluster)),
                _ => true,
            },
            ..Self::default()
        };
        if let LineChoice::Undecided(fitting) = choice {
            history.choices =
                fitting.iter().map(|line| (line.last().id(), line.last().hosts.clone())).collect();
        }
        let (own, others): (Vec<_>, Vec<_>) =
            backups.iter().partition(|backup| history.relation(backup) <= Relation::Inherited);
        history.find_losses(&Timeline::split(&own, |_, _| false));
        history.intruder =
            intruder(if own.is_empty() { &others } else { &own }, cluster, store).cloned();
        if store.is_signed {
            for backup in identity.planted(&own) {
                history.ownership.insert(backup.id.clone(), Ownership::SignedForOtherCluster);
                history.has_strangers = true;
            }
        }
        history
    }

    pub fn relation(&self, backup: &Backup) -> Relation {
        let ownership = self.ownership.get(&backup.id).copied();
        ownership.map_or(Relation::Other, Relation::from)
    }

    pub fn is_of_these_machines(&self, backup: &Backup) -> bool {
        self.relation(backup) <= Relation::JustReplaced
    }

    pub fn losses(&self, id: &str) -> impl Iterator<Item = &String> {
        self.losses.get(id).into_iter().flatten()
    }

    /// The backup with the highest revision whose writes `later` is shown to lack, although no restore
    /// has given them up. `backups` start with the newest.
    pub fn fell_from<'a>(&self, later: &Manifest, backups: &'a [Backup]) -> Option<&'a Backup> {
        let new = later.known();
        let has_lost = |earlier: &&Backup| {
            let old = earlier.manifest.known();
            let gap = Gap::between(&DataCopy::of_backup(&new), &DataCopy::of_backup(&old));
            let lacks_writes = old.position < new.position
                && gap.is_some_and(|gap| gap.needs_consent && !gap.is_unknown());
            lacks_writes || self.losses(&new.id).any(|id| *id == earlier.id)
        };
        let related = backups.iter().rev().filter(|b| self.relation(b) <= Relation::MaybeEarlier);
        related.filter(has_lost).max_by_key(|earlier| earlier.manifest.revision)
    }

    /// A loss holds for all later backups, until a run restores the cluster.
    fn find_losses(&mut self, timelines: &[Timeline<'_>]) {
        let mut lost = BTreeSet::new();
        let mut before = None::<&Backup>;
        for timeline in timelines.iter().rev() {
            let first = &timeline.first().manifest;
            if before.is_some_and(|before| first.is_restored_since(&before.manifest)) {
                lost.clear();
            } else if let Some(before) =
                before.filter(|before| legacy::contradicts(first, &before.manifest))
            {
                lost.insert(before.id.clone());
            }
            for backup in timeline.backups.iter().rev() {
                if let Some(notes) = &backup.manifest.notes {
                    lost.clone_from(&notes.lost);
                }
                // A value that has changed on a disk is lost, too. The next backup's notes have it.
                lost.extend(backup.manifest.differs_from().cloned());
                self.losses.insert(backup.id.clone(), lost.clone());
            }
            before = Some(timeline.last());
        }
    }
}

/// Whether it has one of the cluster's addresses, and no other inventory.
fn looks_like(manifest: &Manifest, cluster: &Cluster) -> bool {
    let has_other_inventory = manifest.inventory.is_some() && !cluster.has_inventory_of(manifest);
    cluster.has_host_of(manifest) && !has_other_inventory
}

/// A backup which shows that the whole store is another cluster's. `backups` start with the newest.
fn intruder<'a>(
    backups: &[&'a Backup],
    cluster: &Cluster,
    store: StoreKind,
) -> Option<&'a Manifest> {
    let manifests = || backups.iter().map(|backup| &backup.manifest);
    if let Some(other) = manifests().find(|manifest| !has_name(manifest, cluster, store)) {
        return Some(other);
    }
    if manifests().any(|manifest| cluster.has_inventory_of(manifest)) {
        return None;
    }
    // Hosts can be replaced one after the other, so only the newest backup has to share one.
    manifests().next().filter(|newest| !cluster.has_host_of(newest))
}

fn has_name(manifest: &Manifest, cluster: &Cluster, store: StoreKind) -> bool {
    let is_noted = manifest.notes.as_ref().is_some_and(|notes| notes.name == cluster.name);
    // A manifest says `etcd` until the inventory sets the name that the cluster already had.
    let was_unnamed =
        manifest.cluster == "etcd" && store.is_named && cluster.has_inventory_of(manifest);
    manifest.cluster == cluster.name || is_noted || was_unnamed
}
