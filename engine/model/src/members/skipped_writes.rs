//! Members that serve reads, but skip every write.
//!
//! A database records the index of the last Raft entry that it has applied, and etcd skips all entries
//! up to that index. If the WAL loses its end, new entries reuse those indexes, and their clients time
//! out. etcd reports nothing, so only the database file shows it.
//!
//! So if a member has applied no put since it started, the last applied index in that file is
//! compared with the leader's Raft index. That isn't possible in a pod without a shell.

use crate::host::HostName;
use crate::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Indexes {
    /// The last entry that the member's database has applied.
    pub database: u64,
    /// The last entry that its leader had committed after that database was read.
    pub committed: u64,
}

/// Set if the member's database is ahead of the cluster's log.
pub fn skipped_writes(view: &View, host: &HostName) -> Option<Indexes> {
    let indexes = *view.indexes.get(host)?.as_ref().ok()?;
    (indexes.database > indexes.committed).then_some(indexes)
}

/// The members whose database is worth reading. One put since its start proves that a member skips
/// nothing, so a cluster that is in use costs no round trip.
pub fn members_in_doubt(view: &View) -> Vec<&HostName> {
    let is_in_doubt = |host: &HostName| {
        let Some(vitals) = view.vitals.get(host) else {
            return false;
        };
        let may_be_idle = vitals.metrics().is_none_or(|metrics| metrics.puts == Some(0.0));
        let has_files = view.data_dir(host).is_some_and(|dir| dir.has_member || dir.is_unreadable);
        may_be_idle && has_files && !view.is_read_in_run(host)
    };
    let serving = view.cluster.serving();
    serving
        .filter(|(host, status)| status.leader != 0 && status.revision > 1 && is_in_doubt(host))
        .map(|(host, _)| host)
        .collect()
}
