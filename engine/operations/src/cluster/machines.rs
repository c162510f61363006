//! Asks the hosts which machines they are, if a backup store can't tell from their addresses.

use runbook_backups::Backups;

use super::observe::observe_cluster;
use crate::context::Context;
use crate::inputs::request::ClusterRequest;

/// Observing the cluster leaves its machines in the memory of its backups. If no host answers, the
/// store decides by addresses.
pub(crate) fn identify(backups: &Backups, cluster: &ClusterRequest, context: &Context) {
    if backups.needs_machines() {
        // Inputs are read both inside and outside of a runtime, so this has a thread of its own.
        std::thread::scope(|scope| {
            scope.spawn(|| drop(observe_cluster(cluster, context)));
        });
    }
}
