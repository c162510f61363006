//! Decides whether stopped members may be started before their databases have been fetched.
//!
//! Fetching and verifying a large database takes long on a slow link, and the cluster is down meanwhile.
//! A start can only destroy data in these ways, each of which shows in something small:
//!
//! | etcd would | ruled out by |
//! |---|---|
//! | cut off a torn WAL, or one with a hole | each WAL ends cleanly, and has its database's last put |
//! | overwrite newer data beside an empty or outdated majority | one member has every write of the others, and the usual rules choose a start |
//! | write into a corrupt database | etcd's tool accepts each database on its host |
//! | replace a member's database by the leader's | each member is within reach of every WAL |
//!
//! etcd's tool misses most flipped bits in values. Members at the same index must therefore have the same
//! hash. Otherwise, such a member is found when `repair` compares the running members, and the other
//! members' databases are still there to replace it. That is why a single database is always fetched.
//!
//! Any doubt only costs time: the databases are then fetched, as they are after a start that has failed.

use std::collections::BTreeMap;

use runbook_model::advice::Job;
use runbook_model::data::{Comparison, compare};
use runbook_model::host::HostName;
use runbook_model::stored::{DiskReading, StoredDatabase, StoredLog};
use runbook_model::view::View;

use crate::{Cause, diagnose, remedies};

/// The stopped members whose databases are worth checking on their hosts. Empty if fetching them is as
/// fast, or if a start can't be all that the cluster needs.
pub fn databases_to_check(view: &View) -> Vec<&HostName> {
    let is_named = view.has_named_backup() || view.specs.values().any(|s| s.data_copy.is_some());
    if view.quorum().holds() || is_named {
        return Vec::new();
    }
    let mut stopped = Vec::new();
    let mut is_large = false;
    for host in view.specs.keys() {
        if view.cluster.status(host).is_some() || view.facts(host).is_none() {
            continue;
        }
        let dir = view.data_dir(host).filter(|dir| !dir.is_locked);
        let Some(bytes) = dir.and_then(|dir| dir.database_bytes) else {
            return Vec::new();
        };
        is_large |= bytes > DiskReading::SMALL_DATABASE_BYTES;
        stopped.push(host);
    }
    if is_large && stopped.len() > 1 { stopped } else { Vec::new() }
}

/// Why the databases have to be fetched before the members start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartDoubt {
    #[error("a start may not be all that the cluster needs")]
    OtherFault,
    #[error("etcd's tool hasn't accepted the database of {0}")]
    Unchecked(HostName),
    #[error("the end of the WAL of {0} isn't clean, or doesn't have its database's last put")]
    Log(HostName),
    #[error("no member is known to have every write of the others")]
    Diverged,
    #[error("{0} is so far behind that it may get the leader's database")]
    Behind(HostName),
    #[error("the databases of {0} and {1} are at the same index, but differ")]
    Differ(HostName, HostName),
}

/// `view` has the headers of the disks. `hashes` has the databases that etcd's tool has accepted.
pub fn start_doubt(view: &View, hashes: &BTreeMap<HostName, String>) -> Option<StartDoubt> {
    if !needs_only_start(view) {
        return Some(StartDoubt::OtherFault);
    }
    let mut stopped = databases_to_check(view).into_iter();
    if let Some(host) = stopped.find(|host| !hashes.contains_key(*host)) {
        return Some(StartDoubt::Unchecked(host.clone()));
    }

    let mut disks = Vec::new();
    for host in view.specs.keys().filter(|host| view.facts(host).is_some()) {
        let Some((database, log)) = clean_disk(view, host) else {
            return Some(StartDoubt::Log(host.clone()));
        };
        disks.push((host, database, log));
    }

    let copies: Vec<_> = view.held_copies().collect();
    let has_all = |own| (copies.iter()).all(|other| compare(own, other) == Comparison::Contains);
    if !copies.iter().any(has_all) {
        return Some(StartDoubt::Diverged);
    }

    for (host, database, log) in &disks {
        for (other, their_database, their_log) in &disks {
            // A leader keeps the entries after its last snapshot, which may be in a file that wasn't read.
            if log.last_index < their_log.snapshot_index.max(their_log.base_index) {
                return Some(StartDoubt::Behind((*host).clone()));
            }
            let both = hashes.get(*host).zip(hashes.get(*other));
            if database.applied_index == their_database.applied_index
                && both.is_some_and(|(own, theirs)| own != theirs)
            {
                return Some(StartDoubt::Differ((*host).clone(), (*other).clone()));
            }
        }
    }
    None
}

fn needs_only_start(view: &View) -> bool {
    let findings = diagnose(view);
    let is_plain =
        |cause| matches!(cause, Cause::Stopped | Cause::WaitsForQuorum | Cause::HostUnreachable);
    let found = remedies(view, &findings, &[]);
    findings.iter().all(|finding| is_plain(finding.cause))
        && matches!(&found.candidates[..], [only] if matches!(only.job, Job::Start { .. }))
        && found.choices.is_empty()
        && found.task.is_none()
}

fn clean_disk<'v>(view: &'v View, host: &HostName) -> Option<(&'v StoredDatabase, &'v StoredLog)> {
    let stored = view.stored_data(host)?;
    let (database, log) = stored.sound_database().zip(stored.log.as_ref())?;
    (stored.has_whole_log() && log.vouches_for(database)).then_some((database, log))
}
