//! Faults of a member's host: its disks, ports and clock.

use runbook_model::facts::HostFacts;
use runbook_model::guard::CLOCK_LIMIT_MS;
use runbook_model::units::{bytes, duration};

use super::Member;
use crate::log::{RECENT_S, recent_slow_syncs};
use crate::performance::FASTER_DISK;
use crate::{Cause, Finding};

/// etcd keeps a second log file of 64 MB ready, and stops if it can't create the next one.
const LEAST_FREE_BYTES: u64 = 128 << 20;
/// etcd logs each sync that takes over a second. A single one may be chance.
const SLOW_SYNCS: usize = 3;

impl Member<'_> {
    pub(super) fn unmounted(&self) -> Option<Finding> {
        let mount = self.view.missing_mount(&self.spec.host)?;
        let summary = format!("the volume for its data isn't mounted on {mount}");
        let task = format!(
            "stop etcd, run `mount {mount}`, and start etcd again; if any member serves, do that on \
             one host at a time, and look again after each, because the volume may lack its newer \
             writes; if the volume is gone for good, remove it from /etc/fstab, or remove its mount \
             unit"
        );
        Some(Finding::new(Cause::NotMounted, summary).with_task(task))
    }

    pub(super) fn taken_port(&self, facts: &HostFacts) -> Option<Finding> {
        let ports = [self.spec.client_port, self.spec.peer_port].into_iter();
        let mut listeners =
            ports.filter_map(|port| Some((port, facts.ports.get(&port)?.as_ref()?)));
        let (port, other) = listeners
            .find(|(_, found)| !found.command.is_empty() && !found.command.contains("etcd"))?;
        let summary = format!("can't start: another program has its port {port}");
        let task =
            format!("stop `{}` (process {}), or move it to another port", other.command, other.pid);
        Some(Finding::new(Cause::PortTaken, summary).with_task(task))
    }

    pub(super) fn full_disk(&self, facts: &HostFacts) -> Option<Finding> {
        if facts.log.lacks_inodes {
            return Some(Finding::new(Cause::DiskFull, "its disk has no inodes left").with_task("delete small files on that disk, but nothing in the data directory; `du --inodes` finds them"));
        }
        let mut disks = self.spec.data_dirs().into_iter().filter_map(|dir| facts.disks.get(&dir));
        let disk = disks.find(|disk| disk.available < LEAST_FREE_BYTES)?;
        let state = if disk.available < LEAST_FREE_BYTES / 8 { "full" } else { "almost full" };
        let summary =
            format!("its disk is {state}: {} are free on {}", bytes(disk.available), disk.mount);
        // The member needs room to catch up, and must then still be above the limit.
        let task = format!(
            "free at least {} on {}, or enlarge it; don't delete anything in the data directory",
            bytes(2 * LEAST_FREE_BYTES - disk.available),
            disk.mount
        );
        Some(Finding::new(Cause::DiskFull, summary).with_task(task))
    }

    pub(super) fn slow_disk(&self, facts: &HostFacts) -> Option<Finding> {
        let count = recent_slow_syncs(&facts.log, self.view.now);
        (count >= SLOW_SYNCS).then(|| {
            Finding::new(Cause::SlowDisk, "its disk is slow")
                .shown_by([format!(
                    "{count} writes to its WAL took over a second in the last {} minutes",
                    RECENT_S / 60
                )])
                .with_task(FASTER_DISK)
        })
    }
}

pub(super) fn clock(facts: &HostFacts) -> Option<Finding> {
    let offset = facts.clock_offset_ms;
    let way = if offset > 0 { "ahead of" } else { "behind" };
    (offset.abs() > CLOCK_LIMIT_MS).then(|| {
        let summary =
            format!("its clock is {} {way} the control node's", duration(offset.unsigned_abs()));
        Finding::new(Cause::ClockSkew, summary)
            .with_task("set the clock that is wrong, and keep it right with NTP")
    })
}
