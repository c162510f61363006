//! Which backups in a store are a cluster's own.
//!
//! Only machines connect backups with each other. Addresses and the inventory then help to find the
//! cluster's machines if its hosts weren't asked, or are new.

use std::cmp::Reverse;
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
        manifest.is_of_inventory(self.inventory.as_deref())
    }

    fn has_path_of(&self, manifest: &Manifest) -> bool {
        self.inventory.is_some() && manifest.inventory == self.inventory
    }

    fn has_host_of(&self, manifest: &Manifest) -> bool {
        manifest.hosts.iter().any(|host| self.hosts.contains(host))
    }

    /// Whether it was taken at one of these addresses, and with this inventory if it names one.
    pub(crate) fn may_own(&self, manifest: &Manifest) -> bool {
        (manifest.hosts.is_empty() || self.has_host_of(manifest))
            && (manifest.inventory.is_none() || self.has_inventory_of(manifest))
    }

    /// `machines` are the digests of the hosts that have answered.
    pub(crate) fn ownership(&self, backups: &[Backup], machines: &[String]) -> Ownership {
        let lines = Line::all(backups.iter());
        let is_here = |line: &Line<'_>| shares(&line.machines, machines);
        let has_address = |line: &Line<'_>| {
            line.current()
                .any(|m| self.has_host_of(m) || m.hosts.is_empty())
        };
        let mut fitting: Vec<_> = lines.iter().collect();
        let is_proven = narrow(&mut fitting, is_here);
        let is_at_address = narrow(&mut fitting, has_address);
        let is_obvious = matches!(fitting[..], [only] if self.has_host_of(only.last()) && (only.last().machines.is_empty() || only.has(|m| m.inventory == self.inventory)));
        // A line that has taken another's place also inherits its inventory.
        let rivals = fitting.clone();
        narrow(&mut fitting, |line| {
            !rivals.iter().any(|later| later.follows(line))
        });
        let has = |line: &Line<'_>, fits: fn(&Self, &Manifest) -> bool| {
            line.with_predecessors(&lines)
                .iter()
                .any(|line| line.has(|m| fits(self, m)))
        };
        narrow(&mut fitting, |line| has(line, Self::has_inventory_of));
        if is_at_address {
            narrow(&mut fitting, |line| has(line, Self::has_path_of));
        }
        if is_proven {
            fitting.truncate(1);
        }
        let mut found = Ownership {
            is_certain: lines.is_empty() || is_proven || is_obvious && machines.is_empty(),
            has_several_lines: lines.len() > 1,
            ..Ownership::default()
        };
        let [own] = fitting[..] else {
            found.choices = fitting
                .iter()
                .map(|line| (line.last().id(), line.last().hosts.clone()))
                .collect();
            return found;
        };
        let at_addresses = self.at_addresses(own);
        let clones = self.taken_from_clones(own, &at_addresses);
        if is_proven || machines.is_empty() || own.machines.is_empty() {
            found.of_machines = at_addresses;
        }
        let began = own.backups[own.backups.len() - 1].manifest.position();
        let ends = lines
            .iter()
            .map(Line::last)
            .filter(|last| last.position() < began && self.has_inventory_of(last));
        found.maybe_earlier = ends.map(Manifest::id).collect();
        let family = own.with_predecessors(&lines);
        found.restorable = family
            .iter()
            .flat_map(|line| &line.backups)
            .filter(|b| !clones.contains(&b.id))
            .map(|b| b.id.clone())
            .collect();
        found
    }

    /// The backups that another inventory has taken of another timeline since the last one at these addresses.
    fn taken_from_clones(&self, line: &Line<'_>, own: &BTreeSet<String>) -> BTreeSet<String> {
        let last_own = line.backups.iter().position(|b| own.contains(&b.id));
        let (later, rest) = line.backups.split_at(last_own.unwrap_or(0));
        let is_from_clone = |manifest: &Manifest| {
            manifest.timeline_id() != rest[0].manifest.timeline_id()
                && manifest.inventory.is_some()
                && !self.has_inventory_of(manifest)
        };
        let clones = later.iter().filter(|b| is_from_clone(&b.manifest));
        clones.map(|b| b.id.clone()).collect()
    }

    /// Follows the inventory's addresses back through a line. Clones of a machine have its digest,
    /// but neither its address nor its timeline.
    fn at_addresses(&self, line: &Line<'_>) -> BTreeSet<String> {
        let mut known: BTreeSet<&str> = self.hosts.iter().map(String::as_str).collect();
        let mut own = BTreeSet::new();
        for Backup { id, manifest, .. } in &line.backups {
            let marks = manifest
                .hosts
                .iter()
                .map(String::as_str)
                .chain(manifest.timeline_id());
            if manifest.hosts.is_empty() || marks.clone().any(|mark| known.contains(mark)) {
                known.extend(marks);
                own.insert(id.clone());
            }
        }
        own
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

/// How the backups in a store relate to one cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ownership {
    /// The backups of its machines, as they were replaced one by one.
    pub of_machines: BTreeSet<String>,
    /// Also the backups of the machines that it had before a disaster.
    pub restorable: BTreeSet<String>,
    /// The last backups of other machines that had this inventory before. They may be of this cluster,
    /// if it was deployed again after a disaster, so they are never chosen but can make `latest` suspect.
    pub maybe_earlier: BTreeSet<String>,
    /// If several lines fit equally well: the last backup of each, with its addresses.
    pub choices: Vec<(String, Vec<String>)>,
    /// The hosts aren't needed to find its line.
    pub is_certain: bool,
    pub has_several_lines: bool,
}

/// Keeps the lines that fit, unless none does. Returns whether any does.
fn narrow(lines: &mut Vec<&Line<'_>>, fits: impl Fn(&Line<'_>) -> bool) -> bool {
    let has_any = lines.iter().any(|line| fits(line));
    lines.retain(|line| !has_any || fits(line));
    has_any
}

pub(crate) fn shares(some: &[String], others: &[String]) -> bool {
    some.iter().any(|one| others.contains(one))
}

/// The backups of one set of machines, whose members were replaced one by one.
#[derive(Default)]
pub(crate) struct Line<'a> {
    /// The newest first. Never empty.
    pub backups: Vec<&'a Backup>,
    /// The last members. A machine that has left may serve another cluster by now.
    machines: Vec<String>,
}

impl<'a> Line<'a> {
    /// The line with the newest backup comes first.
    pub(crate) fn all(backups: impl Iterator<Item = &'a Backup>) -> Vec<Self> {
        let mut backups: Vec<_> = backups.collect();
        backups.sort_by_cached_key(|backup| backup.manifest.position());
        let (old, named): (Vec<_>, Vec<_>) = backups
            .into_iter()
            .partition(|b| b.manifest.machines.is_empty());
        let mut lines: Vec<Self> = Vec::new();
        for backup in named {
            let new = &backup.manifest;
            let of_timeline = |line: &Self| {
                new.timeline.is_some()
                    && line.backups.last().and_then(|b| b.manifest.timeline_id())
                        == new.timeline_id()
            };
            let found = lines.iter().rposition(of_timeline).or_else(|| {
                lines
                    .iter()
                    .rposition(|line| shares(&line.machines, &new.machines))
            });
            let mut line = found.map(|at| lines.remove(at)).unwrap_or_default();
            // A host that didn't answer is still a member.
            line.machines.retain(|machine| {
                new.machines.len() < new.hosts.len() && !new.machines.contains(machine)
            });
            line.machines.extend(new.machines.iter().cloned());
            line.backups.push(backup);
            lines.push(line);
        }
        // The first release recorded only a cluster id and addresses.
        for backup in old.into_iter().rev() {
            let old = &backup.manifest;
            let by_id = lines
                .iter()
                .position(|line| line.has(|m| m.cluster_id == old.cluster_id));
            let by_address = || {
                lines.iter().position(|line| {
                    line.has(|m| old.hosts.is_empty() || shares(&m.hosts, &old.hosts))
                })
            };
            match by_id.or_else(by_address) {
                Some(at) => lines[at].backups.push(backup),
                None => lines.push(Self {
                    backups: vec![backup],
                    machines: Vec::new(),
                }),
            }
        }
        for line in &mut lines {
            line.backups
                .sort_by_cached_key(|b| Reverse((b.manifest.position(), &b.id)));
        }
        lines.sort_by_key(|line| Reverse(line.last().position()));
        lines
    }

    fn last(&self) -> &'a Manifest {
        &self.backups[0].manifest
    }

    fn has(&self, fits: impl Fn(&Manifest) -> bool) -> bool {
        self.backups.iter().any(|backup| fits(&backup.manifest))
    }

    /// The manifests that name no former member.
    fn current(&self) -> impl Iterator<Item = &Manifest> {
        let all = self.backups.iter().map(|backup| &backup.manifest);
        all.filter(|m| {
            m.machines
                .iter()
                .all(|machine| self.machines.contains(machine))
        })
    }

    /// `all` starts with the newest.
    fn with_predecessors<'l>(&'l self, all: &'l [Self]) -> Vec<&'l Self> {
        let mut family = vec![self];
        for line in all {
            if family.iter().any(|later| later.follows(line)) {
                family.push(line);
            }
        }
        family
    }

    /// Whether these machines took the place of the earlier ones: they were restored from their backup,
    /// or reinstalled at their addresses. If the earlier ones went on, it was only a drill.
    fn follows(&self, earlier: &Line<'_>) -> bool {
        let (first, last) = (
            &self.backups[self.backups.len() - 1].manifest,
            earlier.last(),
        );
        let has_same_inventory = || last.is_of_inventory(first.inventory.as_deref());
        let is_restored = || match &first.timeline {
            Some(record) => earlier.has(|m| Some(&m.sha256) == record.restored_from.as_ref()),
            None => first.was_restored && has_same_inventory(),
        };
        last.position() < first.position()
            && (is_restored() || shares(&first.hosts, &last.hosts) && has_same_inventory())
    }
}
