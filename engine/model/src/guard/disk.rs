//! Guards about free disk space.

use super::Verdict;
use super::check::{CheckResult, combine, holds, why_unknown};
use super::members::{serving, silent};
use super::needs::disk_path;
use crate::data::kept;
use crate::host::HostName;
use crate::units;
use crate::view::View;

/// Size of an etcd WAL file: a new one may be created during a defragmentation.
const WAL_FILE: u64 = 64 << 20;

pub(super) fn free(hosts: &[HostName], bytes: u64, path: Option<&str>, view: &View) -> Verdict {
    let mut least = None;
    let mut results = Vec::new();
    let mut short = Vec::new();
    for host in hosts {
        let disk = disk_path(host, path, &view.specs)
            .and_then(|path| view.facts(host).and_then(|facts| facts.disks.get(path)));
        results.push(match disk {
            None => CheckResult::unknown(why_unknown(host, view)),
            Some(disk) if disk.available < bytes => {
                short.push((host, disk.mount.as_str()));
                CheckResult::Failed(format!(
                    "`{host}` has {} free on {}, {} needed",
                    units::bytes(disk.available),
                    disk.mount,
                    units::bytes(bytes)
                ))
            }
            Some(disk) => {
                least = Some(least.unwrap_or(u64::MAX).min(disk.available));
                CheckResult::Passed
            }
        });
    }
    match combine(results, "hosts have enough space") {
        Verdict::Holds { observed } => match least {
            Some(least) => holds(format!(
                "at least {} free, {} needed",
                units::bytes(least),
                units::bytes(bytes)
            )),
            None => holds(observed),
        },
        other => with_old_data(other, &short, view),
    }
}

/// Old data directories are the likeliest reason why these file systems are `short` of space.
fn with_old_data(verdict: Verdict, short: &[(&HostName, &str)], view: &View) -> Verdict {
    match (verdict, kept::size_table(short, view)) {
        (Verdict::Violated { observed, .. }, Some(table)) => Verdict::Violated {
            observed: format!("{observed}\n{table}"),
            help: Some(kept::DELETE_HELP.to_owned()),
        },
        (verdict, _) => verdict,
    }
}

/// Defragmenting writes the data in use into a second file. The member stops if there is no space
/// for its WAL meanwhile.
pub(super) fn room_to_defragment(members: &[HostName], view: &View) -> Verdict {
    let mut short = Vec::new();
    let check = |host| {
        let Some(status) = serving(host, view) else {
            return silent(host, view);
        };
        let Ok(in_use) = u64::try_from(status.db_size_in_use) else {
            return CheckResult::unknown(format!(
                "how much space `{host}` uses is known only after compaction"
            ));
        };
        let path = disk_path(host, None, &view.specs);
        let disk = path.and_then(|path| view.facts(host)?.disks.get(path));
        let needed = in_use.saturating_add(WAL_FILE);
        match disk {
            None => CheckResult::unknown(why_unknown(host, view)),
            Some(disk) if disk.available < needed => {
                short.push((host, disk.mount.as_str()));
                CheckResult::Failed(format!(
                    "`{host}` has {} free on {}, and needs {} for a second database file next to its WAL",
                    units::bytes(disk.available),
                    disk.mount,
                    units::bytes(needed)
                ))
            }
            Some(_) => CheckResult::Passed,
        }
    };
    let results = members.iter().map(check).collect();
    with_old_data(combine(results, "members have enough space"), &short, view)
}
