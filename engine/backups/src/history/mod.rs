//! What a store's manifests say about one cluster: which backups are its own, and where it has lost
//! data. `latest`, `status`, `repair` and `prune` all ask [`History`].
//!
//! Only machines connect backups with each other. Addresses and the inventory then help to find the
//! cluster's machines if its hosts weren't asked, or are new.

pub(crate) mod legacy;
pub(crate) mod lines;
pub(crate) mod record;
pub(crate) mod timeline;
mod witnesses;

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::data::{DataCopy, Gap};

use self::lines::{Line, shares};
use self::timeline::Timeline;
use crate::backup::Backup;
use crate::cluster::Cluster;
use crate::manifest::Manifest;

/// For so long, machines at a cluster's addresses may only be a drill in a network of its own.
const DRILL_S: i64 = 7 * 86_400;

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

#[derive(Clone, Copy)]
pub(crate) struct StoreKind {
    /// Its path ends with the cluster's name.
    pub is_named: bool,
    pub is_signed: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    relations: BTreeMap<String, Relation>,
    /// By backup: the earlier backups whose keys it is shown to have lost.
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
    /// `backups` start with the newest. `machines` are the digests of the hosts that have answered.
    pub fn new(
        backups: &[Backup],
        cluster: &Cluster,
        machines: &[String],
        store: StoreKind,
    ) -> Self {
        let lines = Line::all(backups.iter());
        let (fitting, is_certain) = fitting_lines(&lines, cluster, machines);
        let is_near = |m: &Manifest| {
            cluster.has_host_of(m) && (m.inventory.is_none() || cluster.has_inventory_of(m))
        };
        let mut history = Self {
            is_certain,
            has_strangers: lines.len() > 1 || !is_certain && !lines[0].has(is_near),
            ..Self::default()
        };
        if let [own] = fitting[..] {
            let may_be_here =
                machines.is_empty() || own.machines.is_empty() || shares(&own.machines, machines);
            history.relate(own, &lines, cluster, may_be_here);
        } else {
            history.choices = fitting
                .iter()
                .map(|line| (line.last().id(), line.last().hosts.clone()))
                .collect();
        }
        let own: Vec<_> = backups
            .iter()
            .filter(|backup| history.relation(backup) <= Relation::Inherited)
            .collect();
        history.find_losses(&Timeline::split(&own, |_, _| false));
        let candidates = if own.is_empty() {
            backups.iter().collect()
        } else {
            own.clone()
        };
        history.intruder = intruder(&candidates, cluster, store).cloned();
        let mut hosts = cluster.hosts.clone();
        for Backup { id, manifest, .. } in own.into_iter().filter(|_| store.is_signed) {
            if cluster.has_inventory_of(manifest)
                || manifest.hosts.is_empty()
                || shares(&manifest.hosts, &hosts)
            {
                hosts.retain(|host| !manifest.hosts.contains(host));
                hosts.extend(manifest.hosts.iter().cloned());
            } else {
                history.relations.insert(id.clone(), Relation::Planted);
                history.has_strangers = true;
            }
        }
        history
    }

    pub fn relation(&self, backup: &Backup) -> Relation {
        self.relations
            .get(&backup.id)
            .copied()
            .unwrap_or(Relation::Other)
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
            old.position < new.position
                && gap.is_some_and(|gap| gap.needs_consent && !gap.is_unknown())
                || self.losses(&new.id).any(|id| *id == earlier.id)
        };
        let related = backups
            .iter()
            .rev()
            .filter(|b| self.relation(b) <= Relation::MaybeEarlier);
        related
            .filter(has_lost)
            .max_by_key(|earlier| earlier.manifest.revision)
    }

    fn relate(&mut self, own: &Line<'_>, lines: &[Line<'_>], cluster: &Cluster, may_be_here: bool) {
        let ends = lines.iter().map(Line::last).filter(|last| {
            last.position() < own.first().position() && cluster.has_inventory_of(last)
        });
        self.relations
            .extend(ends.map(|last| (last.id(), Relation::MaybeEarlier)));
        let at_addresses = at_addresses(own, &cluster.hosts);
        let last_own = own
            .backups
            .iter()
            .position(|b| at_addresses.contains(&*b.id))
            .unwrap_or(0);
        for (at, Backup { id, manifest, .. }) in own.backups.iter().enumerate() {
            let is_of_clone = at < last_own
                && manifest.timeline_id() != own.backups[last_own].manifest.timeline_id()
                && manifest.inventory.is_some()
                && !cluster.has_inventory_of(manifest);
            if may_be_here && at_addresses.contains(&**id) {
                self.relations.insert(id.clone(), Relation::Own);
            } else if !is_of_clone {
                self.relations.insert(id.clone(), Relation::Inherited);
            }
        }
        let mut later = Some(own).filter(|own| self.relation(own.backups[0]) == Relation::Own);
        for line in own.with_predecessors(lines).into_iter().skip(1) {
            let successor =
                later.take_if(|later| later.is_in_place_of(line) && later.has(|m| m.was_restored));
            let relation = match successor {
                Some(next) if own.last().position() - next.began() > DRILL_S => Relation::Own,
                Some(_) => Relation::JustReplaced,
                None => Relation::Inherited,
            };
            later = later.or(successor.and(Some(line)));
            self.relations
                .extend(line.backups.iter().map(|b| (b.id.clone(), relation)));
        }
    }

    /// A loss holds for all later backups, until a run restores the cluster.
    fn find_losses(&mut self, timelines: &[Timeline<'_>]) {
        let (mut lost, mut before) = (BTreeSet::new(), None::<&Backup>);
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
                self.losses.insert(backup.id.clone(), lost.clone());
            }
            before = Some(timeline.last());
        }
    }
}

/// The lines that fit best, and whether that would stay so if the hosts were asked. Machines count
/// most, then addresses, then which line came later, and then the inventory.
fn fitting_lines<'l, 'a>(
    lines: &'l [Line<'a>],
    cluster: &Cluster,
    machines: &[String],
) -> (Vec<&'l Line<'a>>, bool) {
    let mut fitting: Vec<_> = lines.iter().collect();
    let is_proven = narrow(&mut fitting, |line| shares(&line.machines, machines));
    let is_at_address = narrow(&mut fitting, |line| {
        line.current().any(|m| cluster.has_host_of(m))
    });
    let has_path = |m: &Manifest| m.inventory == cluster.inventory;
    let is_obvious = matches!(fitting[..], [only] if shares(&only.last().hosts, &cluster.hosts) && (only.machines.is_empty() || only.has(has_path)));
    let rivals = fitting.clone();
    narrow(&mut fitting, |line| {
        !rivals.iter().any(|later| later.follows(line))
    });
    // A line that has taken another's place also inherits its inventory.
    let had = |line: &Line<'_>, fits: &dyn Fn(&Manifest) -> bool| {
        line.with_predecessors(lines)
            .iter()
            .any(|line| line.has(fits))
    };
    narrow(&mut fitting, |line| {
        had(line, &|m| cluster.has_inventory_of(m))
    });
    narrow(&mut fitting, |line| {
        is_at_address && cluster.inventory.is_some() && had(line, &has_path)
    });
    if is_proven {
        fitting.truncate(1);
    }
    (
        fitting,
        lines.is_empty() || is_proven || is_obvious && machines.is_empty(),
    )
}

/// A backup with another name, or else the newest if it is from other hosts and another inventory. Hosts
/// can be replaced one after the other, so older backups may have none of the cluster's.
fn intruder<'a>(
    backups: &[&'a Backup],
    cluster: &Cluster,
    store: StoreKind,
) -> Option<&'a Manifest> {
    let mut all = backups.iter().map(|backup| &backup.manifest);
    let is_elsewhere = !all.clone().any(|m| cluster.has_inventory_of(m));
    let newest = all
        .clone()
        .next()
        .filter(|m| is_elsewhere && !cluster.has_host_of(m));
    // A manifest says `etcd` until the inventory sets the name that the cluster already had.
    let has_name = |m: &Manifest| {
        m.cluster == cluster.name
            || m.notes
                .as_ref()
                .is_some_and(|notes| notes.name == cluster.name)
            || m.cluster == "etcd" && store.is_named && cluster.has_inventory_of(m)
    };
    all.find(|m| !has_name(m)).or(newest)
}

/// Keeps the lines that fit, unless none does. Returns whether any does.
fn narrow(lines: &mut Vec<&Line<'_>>, fits: impl Fn(&Line<'_>) -> bool) -> bool {
    let has_any = lines.iter().any(|line| fits(line));
    lines.retain(|line| !has_any || fits(line));
    has_any
}

/// Follows the inventory's addresses back through a line. Clones of a machine have its digest,
/// but neither its address nor its timeline.
fn at_addresses<'a>(line: &Line<'a>, hosts: &[String]) -> BTreeSet<&'a str> {
    let mut known: BTreeSet<&str> = hosts.iter().map(String::as_str).collect();
    let mut own = BTreeSet::new();
    for Backup { id, manifest, .. } in &line.backups {
        let marks = manifest
            .hosts
            .iter()
            .map(String::as_str)
            .chain(manifest.timeline_id());
        if manifest.hosts.is_empty() || marks.clone().any(|mark| known.contains(mark)) {
            known.extend(marks);
            own.insert(id.as_str());
        }
    }
    own
}
