//! Groups backups by their machines.

use std::cmp::Reverse;

use super::legacy;
use super::node_job::NodeRecord;
use crate::backup::Backup;
use crate::manifest::Manifest;

pub(crate) fn shares(some: &[String], others: &[String]) -> bool {
    some.iter().any(|one| others.contains(one))
}

/// The backups of one set of machines, whose members were replaced one by one.
#[derive(Default)]
pub(crate) struct Line<'a> {
    /// The newest first. Never empty.
    pub backups: Vec<&'a Backup>,
    /// The last members. A machine that has left may serve another cluster by now.
    pub machines: Vec<String>,
    /// The last backup that a job on one of these machines has taken.
    of_node_job: Option<&'a Manifest>,
}

impl<'a> Line<'a> {
    /// The line with the newest backup comes first.
    pub(crate) fn all(backups: impl Iterator<Item = &'a Backup>) -> Vec<Self> {
        let mut backups: Vec<_> = backups.collect();
        backups.sort_by_cached_key(|backup| backup.manifest.position());
        let (old, named): (Vec<_>, Vec<_>) =
            backups.into_iter().partition(|b| b.manifest.machines.is_empty());
        let mut lines: Vec<Self> = Vec::new();
        for backup in named {
            let new = &backup.manifest;
            let of_timeline = |line: &Self| {
                new.timeline.is_some()
                    && line.backups.last().and_then(|b| b.manifest.timeline_id())
                        == new.timeline_id()
            };
            let found = lines.iter().rposition(of_timeline);
            let found = found.or_else(|| Self::position_by_machines(&lines, new));
            let mut line = found.map(|at| lines.remove(at)).unwrap_or_default();
            // A host that didn't answer is still a member. A job lists several addresses for one host.
            let lacks_machines = new.node.is_none() && new.machines.len() < new.hosts.len();
            line.machines.retain(|machine| lacks_machines && !new.machines.contains(machine));
            if new.node.is_some() {
                line.of_node_job = Some(new);
            }
            line.machines.extend(new.machines.iter().cloned());
            line.backups.push(backup);
            lines.push(line);
        }
        legacy::add_by_address(&mut lines, old);
        for line in &mut lines {
            line.backups.sort_by_cached_key(|b| Reverse((b.manifest.position(), &b.id)));
        }
        lines.sort_by_key(|line| Reverse(line.last().position()));
        lines
    }

    /// The last of these lines that a backup joins because of its machines.
    pub(super) fn position_by_machines(lines: &[Self], new: &Manifest) -> Option<usize> {
        let has_machine = |line: &Self| shares(&line.machines, &new.machines);
        let here = lines.iter().rposition(|line| has_machine(line) && !line.has_job_elsewhere(new));
        if here.is_some() || new.node.is_some() {
            return here;
        }
        // A control node may reach the machines by names that their job doesn't know.
        lines.iter().rposition(has_machine)
    }

    /// A cloned VM may keep its machine's digest, and its job has the original's inventory. Then only
    /// the addresses differ.
    pub(super) fn has_job_elsewhere(&self, new: &Manifest) -> bool {
        self.of_node_job.is_some_and(|last| !shares(&last.hosts, &new.hosts))
    }

    pub(super) fn last_of_node_job(&self) -> Option<(&'a Manifest, &'a NodeRecord)> {
        let last = self.of_node_job?;
        Some((last, last.node.as_ref()?))
    }

    pub(super) fn without_machines(backup: &'a Backup) -> Self {
        Self { backups: vec![backup], ..Self::default() }
    }

    pub fn last(&self) -> &'a Manifest {
        &self.backups[0].manifest
    }

    pub fn has(&self, fits: impl Fn(&Manifest) -> bool) -> bool {
        self.backups.iter().any(|backup| fits(&backup.manifest))
    }

    /// The manifests that name no former member.
    pub fn current(&self) -> impl Iterator<Item = &Manifest> {
        let all = self.backups.iter().map(|backup| &backup.manifest);
        all.filter(|m| m.machines.iter().all(|machine| self.machines.contains(machine)))
    }

    /// `all` starts with the newest.
    pub fn with_predecessors<'l>(&'l self, all: &'l [Self]) -> Vec<&'l Self> {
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
    pub fn follows(&self, earlier: &Line<'_>) -> bool {
        self.starts_after(earlier.last())
            && (self.is_restored_from(earlier) || self.is_in_place_of(earlier))
    }

    /// Whether its first backup came after `other`. That one may be pruned, but its timeline has its time.
    pub fn starts_after(&self, other: &Manifest) -> bool {
        let first = self.first();
        let started = first.timeline.iter().map(|record| record.started);
        other.position() < started.fold(first.position(), i64::min)
    }

    pub fn first(&self) -> &'a Manifest {
        &self.backups[self.backups.len() - 1].manifest
    }

    /// Unlike the time of its first backup, this outlasts a `prune`.
    pub fn began(&self) -> i64 {
        // A backup of an earlier release only has its own time, so all backups are asked. It also makes
        // the next one begin a timeline, although nothing broke.
        let starts = self.backups.iter().flat_map(|Backup { manifest, .. }| {
            let started = manifest.timeline.as_ref().map(|record| record.started);
            let unbroken = manifest.notes.as_ref().and_then(|notes| notes.unbroken_since);
            started.into_iter().chain(unbroken)
        });
        starts.fold(self.first().position(), i64::min)
    }

    fn is_restored_from(&self, earlier: &Line<'_>) -> bool {
        match &self.first().timeline {
            Some(record) => earlier.has(|m| Some(&m.sha256) == record.restored_from.as_ref()),
            None => legacy::may_be_restored_from(self.first(), earlier.last()),
        }
    }

    pub fn is_in_place_of(&self, earlier: &Line<'_>) -> bool {
        let first = self.first();
        let last = earlier.last();
        shares(&first.hosts, &last.hosts) && last.is_of_inventory(first.inventory.as_deref())
    }
}
