//! Decides which backups in a store are this cluster's. A wrong yes lets `prune` delete another
//! cluster's backups, and `latest` restore them.
//!
//! A [`Line`] has the backups of one set of machines. A machine is a digest of a host's machine ID
//! and data directory, so it changes when the host is reinstalled. One line *follows* another if it
//! began after the other's last backup, and was restored from one of its backups or is *in its place*:
//! at one of its addresses, with the same inventory.
//!
//! After machines are replaced, a single backup may be the only link between the new line and the
//! old ones. `prune` therefore keeps that backup until the older ones expire.
//!
//! The result is an [`Ownership`], which `backups -v` prints for each backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::lines::{Line, shares};
use crate::backup::Backup;
use crate::cluster::Cluster;
use crate::manifest::Manifest;

/// For so long, machines at a cluster's addresses may only be a drill in a network of its own.
const DRILL_S: i64 = 7 * 86_400;

/// What is known about the cluster that asks.
#[derive(Clone, Copy)]
pub(super) struct Identity<'a> {
    /// Its addresses, and the path of its inventory.
    pub cluster: &'a Cluster,
    pub machines: Machines<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Machines<'a> {
    NotQueried,
    NoneResponded,
    /// Never empty.
    Known(&'a [String]),
}

pub(super) enum LineChoice<'l, 'a> {
    Own(&'l Line<'a>, LineReason),
    /// These fit equally well, so the operator has to name a backup. Empty for an empty store.
    Undecided(Vec<&'l Line<'a>>),
}

/// The rule that has left only one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineReason {
    SameMachines,
    SameAddresses,
    NoRival,
    SameInventory,
    SameInventoryPath,
}

/// Why a backup is, or isn't, the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    // `latest` may choose these, and `prune` thins them.
    Own(LineReason),
    ReplacedInPlace,
    /// `prune` still keeps what the former machines' own retention policy would.
    JustReplacedInPlace,

    // `latest` may choose these, but `prune` leaves them alone.
    HostsAreNew,
    FromOtherAddresses,
    Predecessor,

    // These are only used by name.
    /// It can still make `latest` suspect.
    EarlierWithSameInventory,
    OfClone,
    OtherMachines,
    Undecided,

    /// It can't be used at all.
    SignedForOtherCluster,
}

impl Identity<'_> {
    /// `lines` start with the newest. Each rule keeps the lines that it fits. A rule that fits no line
    /// is skipped, as the first two are after a move to new hosts.
    pub fn choose_line<'l, 'a>(self, lines: &'l [Line<'a>]) -> LineChoice<'l, 'a> {
        use LineReason::{NoRival, SameAddresses, SameInventory, SameInventoryPath, SameMachines};
        let mut left: Vec<_> = lines.iter().collect();
        for rule in [SameMachines, SameAddresses, NoRival, SameInventory, SameInventoryPath] {
            let fitting: Vec<_> =
                left.iter().copied().filter(|line| self.fits(rule, line, &left, lines)).collect();
            match fitting[..] {
                [] => {}
                [only] => return LineChoice::Own(only, rule),
                _ => left = fitting,
            }
        }
        match left.first() {
            // The cluster has machines of several lines, and continues the newest.
            Some(newest) if self.has_machine_of(newest) => LineChoice::Own(newest, SameMachines),
            Some(_) | None => LineChoice::Undecided(left),
        }
    }

    fn fits(self, rule: LineReason, line: &Line<'_>, left: &[&Line<'_>], all: &[Line<'_>]) -> bool {
        let is_at_address = || line.current().any(|manifest| self.cluster.has_host_of(manifest));
        // A line that follows another also inherits its inventory.
        let family = || line.with_predecessors(all).into_iter();
        match rule {
            LineReason::SameMachines => self.has_machine_of(line),
            LineReason::SameAddresses => is_at_address(),
            // After a disaster recovery, the old machines' line has ended. This also fits the only line
            // of a store.
            LineReason::NoRival => !left.iter().any(|later| later.follows(line)),
            // Two sites may use the same private addresses. Any checkout of the inventory counts.
            LineReason::SameInventory => {
                family().any(|line| line.has(|manifest| self.cluster.has_inventory_of(manifest)))
            }
            // Two sites may also use the same repository, each in its own directory.
            LineReason::SameInventoryPath => {
                self.cluster.inventory.is_some()
                    && is_at_address()
                    && family().any(|line| self.has_path_of(line))
            }
        }
    }

    /// Whether the choice needs no query of the hosts, or has been proven by one.
    pub fn is_certain(self, choice: &LineChoice<'_, '_>) -> bool {
        match (choice, self.machines) {
            (LineChoice::Undecided(lines), _) => lines.is_empty(),
            (LineChoice::Own(line, _), Machines::Known(_)) => self.has_machine_of(line),
            (LineChoice::Own(line, reason), Machines::NotQueried | Machines::NoneResponded) => {
                let is_alone_here = *reason == LineReason::SameAddresses
                    && shares(&line.last().hosts, &self.cluster.hosts);
                // The first release recorded no machines, so a query couldn't add anything.
                is_alone_here && (line.machines.is_empty() || self.has_path_of(line))
            }
        }
    }

    /// The ownership of every backup in `lines`, by its ID.
    pub fn judge(
        self,
        lines: &[Line<'_>],
        choice: &LineChoice<'_, '_>,
    ) -> BTreeMap<String, Ownership> {
        let every = lines.iter().flat_map(|line| &line.backups);
        let LineChoice::Own(own, reason) = *choice else {
            return every.map(|backup| (backup.id.clone(), Ownership::Undecided)).collect();
        };
        let mut all: BTreeMap<_, _> =
            every.map(|backup| (backup.id.clone(), Ownership::OtherMachines)).collect();
        // Someone may have deployed an empty cluster on new hosts, instead of restoring this one.
        for last in lines.iter().map(Line::last) {
            if own.starts_after(last) && self.cluster.has_inventory_of(last) {
                all.insert(last.id(), Ownership::EarlierWithSameInventory);
            }
        }
        let of_line = self.judge_own_line(own, reason);
        let is_in_use = matches!(of_line[0], (_, Ownership::Own(_)));
        all.extend(of_line);
        all.extend(judge_predecessors(own, is_in_use, lines));
        all
    }

    /// The newest comes first.
    fn judge_own_line(self, own: &Line<'_>, reason: LineReason) -> Vec<(String, Ownership)> {
        let here = at_addresses(own, &self.cluster.hosts);
        let newest_here =
            own.backups.iter().position(|backup| here.contains(&*backup.id)).unwrap_or(0);
        let own_timeline = own.backups[newest_here].manifest.timeline_id();
        let are_hosts_new = matches!(self.machines, Machines::Known(_))
            && !own.machines.is_empty()
            && !self.has_machine_of(own);
        let judge = |index: usize, Backup { id, manifest, .. }: &Backup| {
            if here.contains(&**id) {
                // New hosts may be a drill, which must not prune the backups of production.
                return if are_hosts_new { Ownership::HostsAreNew } else { Ownership::Own(reason) };
            }
            // A cloned VM has the same machine, but takes later backups with another inventory.
            let has_other_inventory =
                manifest.inventory.is_some() && !self.cluster.has_inventory_of(manifest);
            if index < newest_here && has_other_inventory && manifest.timeline_id() != own_timeline
            {
                Ownership::OfClone
            } else {
                Ownership::FromOtherAddresses
            }
        };
        own.backups
            .iter()
            .enumerate()
            .map(|(index, backup)| (backup.id.clone(), judge(index, backup)))
            .collect()
    }

    /// Of the cluster's signed backups, the newest first: those that no address connects with the
    /// cluster. One key may sign for several clusters, so anyone could have copied them here.
    pub fn planted<'b>(self, own: &[&'b Backup]) -> Vec<&'b Backup> {
        let mut known: BTreeSet<_> = self.cluster.hosts.iter().collect();
        let mut planted = Vec::new();
        for backup in own {
            let hosts = &backup.manifest.hosts;
            let is_connected = hosts.is_empty() || hosts.iter().any(|host| known.contains(host));
            if is_connected || self.cluster.has_inventory_of(&backup.manifest) {
                known.extend(hosts);
            } else {
                planted.push(*backup);
            }
        }
        planted
    }

    fn has_machine_of(self, line: &Line<'_>) -> bool {
        matches!(self.machines, Machines::Known(own) if shares(&line.machines, own))
    }

    fn has_path_of(self, line: &Line<'_>) -> bool {
        line.has(|manifest: &Manifest| manifest.inventory == self.cluster.inventory)
    }
}

/// The cluster only takes over its predecessors' backups through an unbroken chain of restores onto
/// reinstalled hosts. `is_in_use` says whether the newest backup of `own` is [`Ownership::Own`].
fn judge_predecessors(
    own: &Line<'_>,
    is_in_use: bool,
    lines: &[Line<'_>],
) -> Vec<(String, Ownership)> {
    let mut all = Vec::new();
    let mut successor = own;
    for line in own.with_predecessors(lines).into_iter().skip(1) {
        let was_restored_in_place =
            successor.is_in_place_of(line) && successor.has(|manifest| manifest.was_restored);
        let ownership = if is_in_use && was_restored_in_place {
            let seconds_since = own.last().position() - successor.began();
            successor = line;
            if seconds_since > DRILL_S {
                Ownership::ReplacedInPlace
            } else {
                Ownership::JustReplacedInPlace
            }
        } else {
            Ownership::Predecessor
        };
        all.extend(line.backups.iter().map(|backup| (backup.id.clone(), ownership)));
    }
    all
}

/// Follows the inventory's addresses back through a line. Clones of a machine have its digest,
/// but neither its address nor its timeline.
fn at_addresses<'a>(line: &Line<'a>, hosts: &[String]) -> BTreeSet<&'a str> {
    let mut known: BTreeSet<&str> = hosts.iter().map(String::as_str).collect();
    let mut own = BTreeSet::new();
    for Backup { id, manifest, .. } in &line.backups {
        let marks = manifest.hosts.iter().map(String::as_str).chain(manifest.timeline_id());
        if manifest.hosts.is_empty() || marks.clone().any(|mark| known.contains(mark)) {
            known.extend(marks);
            own.insert(id.as_str());
        }
    }
    own
}

impl fmt::Display for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Own(LineReason::SameMachines) => "this cluster's: it has the same machines",
            Self::Own(LineReason::SameAddresses) => "this cluster's: no other cluster in the store has these addresses",
            Self::Own(LineReason::NoRival) => "this cluster's: no other cluster that fits is still in use",
            Self::Own(LineReason::SameInventory) => "this cluster's: it has the same inventory",
            Self::Own(LineReason::SameInventoryPath) => "this cluster's: its inventory has the same path",
            Self::ReplacedInPlace => "this cluster's, from before its hosts were reinstalled",
            Self::JustReplacedInPlace => "this cluster's, from before its hosts were reinstalled; the former retention policy still applies",
            Self::HostsAreNew => "restorable, but not pruned: the hosts are other machines now",
            Self::FromOtherAddresses => "restorable, but not pruned: it was taken at other addresses",
            Self::Predecessor => "restorable, but not pruned: it is from the cluster that this one follows",
            Self::EarlierWithSameInventory => "from earlier machines with the same inventory",
            Self::OfClone => "from a clone of this cluster's machines",
            Self::OtherMachines => "from other machines",
            Self::Undecided => "several clusters in the store could be this one",
            Self::SignedForOtherCluster => "signed, but for a cluster on other hosts",
        })
    }
}
