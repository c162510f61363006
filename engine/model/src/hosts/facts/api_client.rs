//! The certificates with which Kubernetes' API servers connect to a member.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiClient {
    pub path: String,
    /// Seconds since the epoch.
    pub not_after: i64,
    /// Whether this host's API server names the file. Otherwise, it may be a copy for another host.
    pub is_used_here: bool,
    /// Whether the host has the key of etcd's CA.
    pub has_ca_key: bool,
}
