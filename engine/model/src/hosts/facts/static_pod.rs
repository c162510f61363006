//! Where the manifests of static pods are.

use serde::{Deserialize, Serialize};

/// The manifest of a static pod. The kubelet runs the pod while the manifest is in its directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaticPodFacts {
    /// Its path in the kubelet's directory, even if it isn't there now.
    pub manifest: String,
    /// The directory to which a run or a person moved it, to stop the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
    /// Other files in the kubelet's directory that define the same pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<String>,
    /// If a person moved it: the files that define the pod, each with different content. The other
    /// facts describe the first file.
    #[serde(default)]
    pub moved_by_hand: Vec<MovedManifest>,
    /// No process has the pod's name, as while the kubelet waits to start it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedManifest {
    pub path: String,
    /// When it was last edited, in seconds since the epoch.
    pub modified_s: i64,
    pub sha256: String,
    /// The data directory on the host, if the pod runs etcd.
    pub data_dir: Option<String>,
}

impl StaticPodFacts {
    /// Where the manifest is now.
    pub fn path(&self) -> String {
        let name = self.manifest.rsplit('/').next().unwrap_or_default();
        match (self.moved_by_hand.first(), &self.moved_to) {
            (Some(file), _) => file.path.clone(),
            (None, Some(dir)) => format!("{dir}/{name}"),
            (None, None) => self.manifest.clone(),
        }
    }

    /// How to choose one of several moved manifests. The command doesn't start the pod: its data may
    /// not be in place yet.
    pub fn how_to_choose(&self) -> String {
        let (dir, name) = self.manifest.rsplit_once('/').unwrap_or_default();
        format!(
            "choose the right manifest, and run `install -D -m 600 FILE {dir}.chosen/{name}` on that host"
        )
    }
}
