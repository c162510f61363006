//! A member in a container of Docker or Podman. Runs change its data, and never its definition.

use runbook_etcd::ContainerNetwork;
use serde::{Deserialize, Serialize};

/// A container, and what starts it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Container {
    /// `docker` or `podman`.
    pub engine: String,
    pub name: String,
    /// The unit that starts it, without `.service`; none: the engine does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The units that run `compose up` for its project, without `.service`. They start other
    /// containers, too, so a run keeps them from reacting instead of stopping them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compose_units: Vec<String>,
}

/// The member's container. Its settings and whether it runs are in the facts of the member's service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerFacts {
    pub container: Container,
    /// Completes "the container", as in `has exited with code 1`.
    pub state: String,
    /// A run has stopped it in a way that outlasts a reboot.
    pub is_held: bool,
    /// Its user's number on the host isn't known, so new data gets the owner of its directory.
    pub keeps_owner: bool,
    pub network: ContainerNetwork,
    /// The options of `run` for another container with its mounts, its etcd and its settings.
    pub twin_options: Vec<String>,
    pub image: String,
    /// A script starts etcd, so only a running member shows its settings.
    pub has_script: bool,
    /// Whether the member's data directory is a directory of the host.
    pub has_data_on_host: bool,
    /// How ordinary work with the container would delete the data.
    pub data_risk: Option<ContainerProblem>,
    /// Why a stop would do harm.
    pub stop_problem: Option<ContainerProblem>,
    /// Why a stop can't outlast a reboot.
    pub hold_problem: Option<ContainerProblem>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerProblem {
    pub what: String,
    pub help: String,
}

/// Why the member's container is unknown, or can't be changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerObstacle {
    pub what: String,
    pub help: String,
    /// Whether it explains a member that doesn't answer, or leaves the member's state unknown.
    pub explains_silence: bool,
}

/// A temporary container that joins the cluster in place of an empty member. With its own settings,
/// the member would found another cluster; once it has data, etcd ignores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct JoiningTwin {
    /// The arguments of the engine's `create`, up to the image.
    pub arguments: Vec<String>,
    /// The arguments of `network connect` for each further network.
    pub other_networks: Vec<Vec<String>>,
    /// Who gets the new data. Empty: the owner of the data directory.
    pub owner: String,
    pub wal_dir: Option<String>,
}
