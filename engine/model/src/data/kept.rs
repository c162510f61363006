//! The old data directories that runs have moved away, which are the way back from a wrong restore.
//!
//! A run gives the directories of all hosts the same suffix. No single one need have every
//! acknowledged write: a follower may have been stopped first, or been down for days. But Raft
//! guarantees that the newest WAL among a majority has them all, so that one is restored, whichever
//! host the operator names.

use std::collections::{BTreeMap, BTreeSet};

use crate::action::aside_within;
use crate::host::{HostName, MemberSpec};
use crate::snapshot_name::SnapshotName;
use crate::stored::{LoggedWrite, StoredData, StoredLog};
use crate::units::bytes;
use crate::view::View;

/// A restore needs room for three times its snapshot, and for a WAL file.
const COPIES_IN_RESTORE: u64 = 3;
const WAL_FILE: u64 = 64 << 20;

pub const DELETE_HELP: &str = "delete the old data directories that you no longer need; the newest is the way back from the last restore";

/// The member as it would be if `path` were its data directory. A WAL directory of its own was moved
/// along with the data, and the present one belongs to another cluster.
pub fn member_in(spec: &MemberSpec, path: &str, view: &View) -> MemberSpec {
    let mut member = spec.in_directory(path);
    member.data_copy = None;
    if let [_, wal_dir] = &spec.data_dirs()[..] {
        let suffix = suffix(&spec.data_dir, path);
        member.wal_dir = suffix.and_then(|suffix| moved_to(&spec.host, wal_dir, suffix, view));
    }
    member
}

/// What the same run has kept on the other hosts. `path` is on the host of `spec`.
pub fn siblings(spec: &MemberSpec, path: &str, view: &View) -> Vec<MemberSpec> {
    let Some(suffix) = suffix(&spec.data_dir, path) else {
        return Vec::new();
    };
    let others = view.specs.values().filter(|other| other.host != spec.host);
    let sibling = |other: &MemberSpec| {
        let path = moved_to(&other.host, &other.data_dir, suffix, view)?;
        Some(member_in(other, &path, view))
    };
    others.filter_map(sibling).collect()
}

/// Whether the snapshot is an old data directory beside a member's own, and so of this cluster's past.
pub fn is_kept(snapshot: &SnapshotName, view: &View) -> bool {
    snapshot.on_host().is_some_and(|named| {
        let path = named.path.trim_end_matches('/');
        let dir = view.data_dir(&HostName::new(&named.host));
        dir.is_some_and(|dir| dir.aside.iter().any(|kept| kept == path))
    })
}

/// The run's ID, if `path` is where a run has moved `dir`.
fn suffix<'p>(dir: &str, path: &'p str) -> Option<&'p str> {
    let beside = format!("{dir}.");
    let within = aside_within(dir, &beside);
    path.strip_prefix(&beside).or(path.strip_prefix(&within))
}

fn moved_to(host: &HostName, dir: &str, run: &str, view: &View) -> Option<String> {
    let mut kept = view.facts(host)?.data_dirs.get(dir)?.aside.iter();
    kept.find(|path| suffix(dir, path) == Some(run)).cloned()
}

/// The directory's WAL if it leads from the database to the member's last write, or else why not.
pub fn usable_log(stored: &StoredData) -> Result<&StoredLog, String> {
    let database = match &stored.database {
        Some(Ok(database)) => database,
        Some(Err(damage)) => return Err(format!("its database is corrupt: {damage}")),
        None => return Err("it has no database".to_owned()),
    };
    match &stored.log {
        None => Err("it has no WAL".to_owned()),
        Some(StoredLog { damage: Some(damage), .. }) => {
            Err(format!("its WAL is corrupt: {damage}"))
        }
        Some(log) if log.continues(database) => Ok(log),
        Some(_) => Err("its WAL doesn't continue its database".to_owned()),
    }
}

/// Raft's order of the WALs of one cluster: the later term wins, and then the longer WAL.
pub const fn recency(log: &StoredLog) -> (u64, u64) {
    (log.last_term, log.last_index)
}

/// A WAL that continues this one has this write, too. Cluster IDs prove nothing, because members that
/// start empty get their old ones.
pub fn last_committed_write(log: &StoredLog) -> Option<LoggedWrite> {
    let mut writes = log.writes.iter();
    writes.rfind(|write| write.index <= log.commit_index).copied()
}

/// The hosts on which old data directories take more than is free, or leave no room for a restore.
pub fn crowded_hosts(view: &View) -> Vec<&HostName> {
    let databases = view.cluster.serving().map(|(_, status)| status.db_size);
    let database = databases.max().unwrap_or(0).unsigned_abs();
    let for_restore = COPIES_IN_RESTORE * database + WAL_FILE;
    let is_crowded = |spec: &&MemberSpec| {
        let disk = (view.facts(&spec.host)).and_then(|facts| facts.disks.get(&spec.data_dir));
        disk.is_some_and(|disk| {
            let kept: u64 = sizes_on(&spec.host, &disk.mount, view).values().sum();
            kept > 0 && disk.available < kept.max(for_restore)
        })
    };
    let crowded = view.specs.values().filter(is_crowded);
    crowded.map(|spec| &spec.host).collect()
}

/// The size of each old data directory on one of a host's file systems.
fn sizes_on<'v>(host: &HostName, mount: &str, view: &'v View) -> BTreeMap<&'v str, u64> {
    let mut sizes = BTreeMap::new();
    let Some(facts) = view.facts(host) else {
        return sizes;
    };
    for (dir, found) in &facts.data_dirs {
        if facts.disks.get(dir).is_none_or(|disk| disk.mount != mount) {
            continue;
        }
        // What lies beside a mount point is on another file system.
        let within = aside_within(dir, "");
        let all = found.aside_bytes.iter();
        let on_disk = all.filter(|(path, _)| !found.mount_point || path.starts_with(&within));
        sizes.extend(on_disk.map(|(path, size)| (path.as_str(), *size)));
    }
    sizes
}

/// The old data directories on these file systems, with a column of sizes for each host. The names
/// that runs give them begin with the time, so the oldest comes first. None if there are none.
pub fn size_table(disks: &[(&HostName, &str)], view: &View) -> Option<String> {
    let sizes = disks.iter().map(|(host, mount)| (*host, sizes_on(host, mount, view)));
    let sizes: Vec<_> = sizes.filter(|(_, own)| !own.is_empty()).collect();
    let paths: BTreeSet<_> = sizes.iter().flat_map(|(_, own)| own.keys()).collect();
    if paths.is_empty() {
        return None;
    }

    let mut rows = vec![vec!["OLD DATA DIRECTORY".to_owned()]];
    rows[0].extend(sizes.iter().map(|(host, _)| host.to_string()));
    for path in paths {
        let cell = |own: &BTreeMap<&str, u64>| own.get(path).map_or("-".into(), |n| bytes(*n));
        let cells = sizes.iter().map(|(_, own)| cell(own));
        rows.push(std::iter::once((*path).to_owned()).chain(cells).collect());
    }
    Some(runbook_text::table::lines(&rows).join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_known_by_its_suffix_also_within_a_mount_point() {
        let run = |path| suffix("/var/lib/etcd", path);
        assert_eq!(run("/var/lib/etcd.r1"), Some("r1"));
        assert_eq!(run("/var/lib/etcd/.runbook-aside-etcd.r1"), Some("r1"));
        assert_eq!(run("/var/lib/etcd"), None);
        assert_eq!(run("/backup/etcd.r1"), None);
    }

    #[test]
    fn a_deposed_leader_is_behind_although_its_wal_is_longer() {
        let log =
            |last_term, last_index| StoredLog { last_term, last_index, ..StoredLog::default() };
        assert!(recency(&log(2, 90)) < recency(&log(3, 80)));
        assert!(recency(&log(3, 80)) < recency(&log(3, 81)));
    }

    #[test]
    fn an_uncommitted_write_says_nothing_about_the_history() {
        let write = |index| LoggedWrite { index, term: 2, request: index };
        let log = StoredLog {
            commit_index: 8,
            writes: [write(7), write(9)].into(),
            ..StoredLog::default()
        };
        assert_eq!(last_committed_write(&log), Some(write(7)));
    }
}
