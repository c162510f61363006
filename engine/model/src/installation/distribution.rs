//! Kubernetes distributions that run etcd themselves.

use runbook_etcd::CONFIG_FILE;

use crate::facts::{EtcdProcess, Launcher};

/// A distribution that writes etcd's settings again at each start, so that no one else can change
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// Runs etcd in its own process.
    K3s,
    /// Runs etcd in a static pod.
    Rke2,
}

impl Distribution {
    /// The distribution that an etcd belongs to, if any.
    pub(super) fn of(process: &EtcdProcess) -> Option<Self> {
        let config = process.settings.get(CONFIG_FILE)?;
        // Both have an option for another data directory.
        let is_theirs = config.ends_with("/server/db/etcd/config");
        is_theirs.then_some(match process.launcher {
            Launcher::Pod => Self::Rke2,
            _ => Self::K3s,
        })
    }
}
