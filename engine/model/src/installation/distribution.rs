//! Kubernetes distributions that run etcd themselves.

use std::net::IpAddr;

use runbook_etcd::{CONFIG_FILE, Settings};
use serde::{Deserialize, Serialize};

use super::{Installation, Runtime, has_member_settings};
use crate::facts::{EtcdProcess, HostFacts, Launcher};
use crate::host::{DEFAULT_CLIENT_PORT, MemberSpec};

/// A distribution that writes etcd's settings again at each start, so that no one else can change
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Distribution {
    /// Runs etcd in its own process.
    K3s,
    /// Runs etcd in a static pod.
    Rke2,
    /// Runs etcd as a child process.
    K0s,
}

/// Where a server keeps Kubernetes' data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Datastore {
    Etcd,
    Sqlite,
    /// On other servers, or in a database that the distribution doesn't manage.
    External,
}

/// A distribution's server on a host, as its unit and its files describe it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    pub distribution: Distribution,
    pub datastore: Datastore,
    pub has_etcd_data: bool,
    /// The distribution's data directory, such as `/var/lib/rancher/k3s`.
    pub home: String,
    /// Its configuration file, which need not exist.
    pub config: String,
    pub unit_file: String,
    /// The unit's command line, without the `secret_flags`. Each flag is one word, with its value.
    pub command: Vec<String>,
    pub secret_flags: Vec<String>,
    pub environment_files: Vec<String>,
    /// The option `server`. The first server of a cluster usually has none.
    pub join_url: Option<String>,
    pub api_port: Option<u16>,
    /// Only for k0s, which writes no configuration file for etcd.
    pub peer_address: Option<IpAddr>,
    /// The name of the key under `/bootstrap/` that its token can decrypt.
    pub token_digest: Option<String>,
    /// A join needs that: the file `server/token` alone isn't enough.
    pub is_token_configured: bool,
    pub uses_s3: bool,
    /// `db/reset-flag` exists, which blocks another reset.
    pub was_just_reset: bool,
    /// A file that the user can't read, so that the other fields may be wrong.
    pub unreadable: Option<String>,
    /// The settings with which it last started etcd.
    pub etcd: Settings,
}

impl Server {
    /// etcd's data directory.
    pub fn data_dir(&self) -> String {
        match self.distribution {
            Distribution::K3s | Distribution::Rke2 => format!("{}/server/db/etcd", self.home),
            Distribution::K0s => format!("{}/etcd", self.home),
        }
    }

    /// Whether its etcd is this member, and not a neighbor of it.
    fn runs(&self, spec: &MemberSpec, facts: &HostFacts) -> bool {
        if self.datastore != Datastore::Etcd {
            return false;
        }
        if spec.unit == self.distribution.unit() || spec.data_dir == self.data_dir() {
            return true;
        }
        // People install etcd's package only to get etcdctl. Its unit has no member's settings.
        let next_start = facts.services.get(&spec.unit).and_then(|unit| unit.next_start.as_ref());
        let has_own_unit = next_start.is_some_and(|next| has_member_settings(&next.settings));
        !has_own_unit && spec.client_port == DEFAULT_CLIENT_PORT
    }
}

impl Distribution {
    pub const fn name(self) -> &'static str {
        match self {
            Self::K3s => "k3s",
            Self::Rke2 => "rke2",
            Self::K0s => "k0s",
        }
    }

    pub const fn unit(self) -> &'static str {
        match self {
            Self::K3s => "k3s",
            Self::Rke2 => "rke2-server",
            Self::K0s => "k0scontroller",
        }
    }

    pub fn from_unit(unit: &str) -> Option<Self> {
        [Self::K3s, Self::Rke2, Self::K0s].into_iter().find(|known| known.unit() == unit)
    }

    /// The distribution that a member belongs to, if any.
    pub(super) fn from_member(
        spec: &MemberSpec,
        facts: &HostFacts,
        process: Option<&EtcdProcess>,
    ) -> Option<Self> {
        let running_in = process.and_then(|process| process.data_dir.as_ref());
        match (&facts.server, running_in) {
            (Some(server), Some(dir)) if *dir == server.data_dir() => Some(server.distribution),
            (Some(server), None) if server.runs(spec, facts) => Some(server.distribution),
            _ => Self::from_process(process?),
        }
    }

    /// For a server whose unit has another name.
    fn from_process(process: &EtcdProcess) -> Option<Self> {
        let config = process.settings.get(CONFIG_FILE)?;
        // Both have an option for another data directory.
        let is_theirs = config.ends_with("/server/db/etcd/config");
        is_theirs.then_some(match process.launcher {
            Launcher::Pod => Self::Rke2,
            _ => Self::K3s,
        })
    }
}

impl MemberSpec {
    /// Whether the member's unit runs a whole distribution, of which etcd is only a part.
    pub(crate) fn shares_unit(&self) -> bool {
        Distribution::from_unit(&self.unit).is_some()
    }
}

impl<'a> Installation<'a> {
    pub const fn distribution(&self) -> Option<Distribution> {
        if let Runtime::Embedded(distribution) = self.runtime { Some(distribution) } else { None }
    }

    /// The server that runs this member, if its files could be read.
    pub fn server(&self) -> Option<&'a Server> {
        self.distribution()?;
        self.facts.server.as_ref().filter(|server| server.unreadable.is_none())
    }

    /// The file with the token that encrypts the cluster's CAs within etcd.
    pub fn token_file(&self) -> Option<String> {
        self.distribution()?;
        Some(format!("{}/token", self.spec.data_dir.strip_suffix("/db/etcd")?))
    }

    /// Why the host has no etcd, if a distribution there keeps its data elsewhere.
    pub fn other_datastore(&self) -> Option<String> {
        if self.exists() {
            return None;
        }
        let server = self.facts.server.as_ref()?;
        let name = server.distribution.name();
        match server.datastore {
            Datastore::Sqlite => Some(format!("its {name} keeps its data in SQLite, not in etcd")),
            Datastore::Etcd | Datastore::External => None,
        }
    }
}
