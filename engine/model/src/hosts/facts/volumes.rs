//! A data directory that exists only inside a pod or a container.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataOutsideVolumes {
    /// The path inside the pod or container.
    pub data_dir: String,
    /// The volumes that it does have. One of them may be meant for the data.
    pub volumes: Vec<Volume>,
}

/// A directory of the host in a pod or a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub on_host: String,
    pub mounted_at: String,
}
