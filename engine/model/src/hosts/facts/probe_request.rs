//! What a read-only probe asks of a host.

use std::collections::HashSet;
use std::hash::Hash;

use serde::{Deserialize, Serialize};

use crate::data::CopyQuery;
use crate::program::Program;

/// What to ask of one host. Everything named here comes back in [`super::HostFacts`] under the same key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// Paths to report kind, mode, owner and size of; content up to `content_limit` for regular
    /// files.
    pub files: Vec<FileQuery>,
    /// Paths that are reported like `files`, but not read: they may be large, and may keep changing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unread_files: Vec<String>,
    /// Directories to walk through.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trees: Vec<String>,
    /// Whether to fill [`super::HostFacts::rooms`] for `files`, `unread_files` and `trees`.
    #[serde(skip)]
    pub room: bool,
    /// Directories to look into: existence, owner, entries, bytes used.
    pub dirs: Vec<String>,
    /// Paths to report free disk space for (of the nearest existing parent).
    pub disks: Vec<String>,
    /// TCP ports to look for listeners on.
    pub ports: Vec<u16>,
    /// Services to look at.
    pub services: Vec<ServiceQuery>,
    /// Units to fill [`super::HostFacts::dependents`] for.
    #[serde(skip)]
    pub dependents_of: Vec<String>,
    /// A member's unit: fills [`super::HostFacts::log`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_of: Option<String>,
    /// Fills the rest of [`super::HostFacts::log`].
    #[serde(skip)]
    pub evidence: Option<EvidenceQuery>,
    /// Whether to look for `etcd`, `etcdctl` and `etcdutl`: each unknown binary is run to see its
    /// version, which takes a while.
    pub tools: bool,
    /// Where to look for them besides PATH.
    pub bin_dirs: Vec<String>,
    /// Whether to ask etcdutl for its version, too.
    #[serde(default)]
    pub etcdutl_version: bool,
    /// Users to check for.
    pub users: Vec<String>,
    /// Groups to check for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// Certificate files to report as PEM (public material only).
    pub certificates: Vec<String>,
    /// Whether to fill [`super::HostFacts::api_clients`] for the host's member.
    #[serde(skip)]
    pub api_clients: bool,
    /// Members' data dirs: fills [`super::HostFacts::data_dirs`].
    pub data_dirs: Vec<String>,
    /// Fills [`super::HostFacts::copies`].
    #[serde(skip)]
    pub copies: Option<CopyQuery>,
    /// Where to look for keys of the v2 store: fills [`super::HostFacts::has_v2_keys`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub v2_store: Option<V2Query>,
    /// Cluster whose lock to read.
    pub cluster: Option<String>,
    /// Distribution packages to report the installed version of, and those in the package lists.
    pub packages: Vec<String>,
    /// Whether to report all packages that can be upgraded, too.
    #[serde(default)]
    pub upgrades: bool,
    /// Whether to answer both from the newest package lists, without changing the host's own.
    #[serde(skip)]
    pub fresh_packages: bool,
    /// Kernel settings to read.
    #[serde(default)]
    pub sysctls: Vec<String>,
    /// Paths to report the disks of (of the nearest existing parent).
    #[serde(default)]
    pub media: Vec<String>,
    /// Addresses to report the network interface of.
    #[serde(default)]
    pub links: Vec<String>,
    /// Run to report the disk measurement of.
    #[serde(default)]
    pub measured_by: Option<String>,
    /// Endpoints to try to connect to from there.
    #[serde(default)]
    pub endpoints: Vec<Endpoint>,
    /// Like `endpoints`, but tried after them. A host counts its ICMP errors together, so a firewall
    /// that rejects one of these could make a closed port among `endpoints` look blocked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub client_ports: Vec<Endpoint>,
    /// Endpoints to resolve, and to measure the way to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Endpoint>,
    /// Manifest of the static pod to read `--etcd-servers` from; if it is absent, the systemd unit
    /// of that name is read.
    #[serde(default)]
    pub api_server: Option<String>,
    /// Whether to report that API server's TLS files for etcd, too, which takes a second round trip.
    #[serde(default)]
    pub api_server_files: bool,
    /// Those of `files` that may hold secrets.
    #[serde(default)]
    pub secret_files: Vec<String>,
    /// Programs of the runbook to run.
    #[serde(default)]
    pub programs: Vec<Program>,
    /// Whether to fill [`crate::pod::PodFacts::obstacles`], which takes more rights than a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pod_obstacles: bool,
}

impl ProbeRequest {
    /// Asks for the owners and digests of files and their directories, and for any certificates in
    /// them. Keys aren't read.
    pub fn tls_files(paths: Vec<String>) -> Self {
        let digest = |path: &String| FileQuery { path: path.clone(), content_limit: 0 };
        let dirs = paths.iter().filter_map(|path| path.rsplit_once('/'));
        Self {
            files: paths.iter().map(digest).collect(),
            dirs: dirs.map(|(dir, _)| dir.to_owned()).collect(),
            certificates: paths,
            ..Self::default()
        }
    }

    /// The request for the second round trip of `api_server_files`, after the first one's answer.
    pub fn with_api_server_files(&self, facts: &super::HostFacts) -> Option<Self> {
        let api_server = facts.api_server.as_ref().filter(|_| self.api_server_files)?;
        let paths = api_server.tls_files().into_iter().flatten().cloned();
        let mut request = self.clone();
        request.merge(&Self::tls_files(paths.collect()));
        (request != *self).then_some(request)
    }

    pub fn all_endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints.iter().chain(&self.client_ports)
    }

    /// Adds what `other` asks for.
    pub fn merge(&mut self, other: &ProbeRequest) {
        self.merge_all(std::slice::from_ref(other));
    }

    /// Adds what all of `others` ask for. Each call goes through all that is asked for so far, so many
    /// requests should be merged at once.
    pub fn merge_all(&mut self, others: &[ProbeRequest]) {
        add(&mut self.files, others, |other| &other.files);
        add(&mut self.unread_files, others, |other| &other.unread_files);
        add(&mut self.groups, others, |other| &other.groups);
        add(&mut self.dirs, others, |other| &other.dirs);
        add(&mut self.disks, others, |other| &other.disks);
        add(&mut self.ports, others, |other| &other.ports);
        add(&mut self.services, others, |other| &other.services);
        add(&mut self.dependents_of, others, |other| &other.dependents_of);
        add(&mut self.bin_dirs, others, |other| &other.bin_dirs);
        add(&mut self.users, others, |other| &other.users);
        add(&mut self.certificates, others, |other| &other.certificates);
        add(&mut self.data_dirs, others, |other| &other.data_dirs);
        add(&mut self.packages, others, |other| &other.packages);
        add(&mut self.sysctls, others, |other| &other.sysctls);
        add(&mut self.media, others, |other| &other.media);
        add(&mut self.links, others, |other| &other.links);
        add(&mut self.secret_files, others, |other| &other.secret_files);
        add(&mut self.programs, others, |other| &other.programs);
        add(&mut self.endpoints, others, |other| &other.endpoints);
        add(&mut self.client_ports, others, |other| &other.client_ports);
        add(&mut self.trees, others, |other| &other.trees);
        add(&mut self.routes, others, |other| &other.routes);
        for other in others {
            self.merge_single_values(other);
        }
    }

    fn merge_single_values(&mut self, other: &ProbeRequest) {
        self.room |= other.room;
        self.api_clients |= other.api_clients;
        self.tools |= other.tools;
        self.pod_obstacles |= other.pod_obstacles;
        self.etcdutl_version |= other.etcdutl_version;
        self.upgrades |= other.upgrades;
        self.fresh_packages |= other.fresh_packages;
        if self.api_server.is_none() {
            self.api_server.clone_from(&other.api_server);
        }
        self.api_server_files |= other.api_server_files;
        if self.copies.is_none() {
            self.copies.clone_from(&other.copies);
        }
        if self.v2_store.is_none() {
            self.v2_store.clone_from(&other.v2_store);
        }
        if self.measured_by.is_none() {
            self.measured_by.clone_from(&other.measured_by);
        }
        if self.evidence.is_none() {
            self.evidence.clone_from(&other.evidence);
        }
        if self.log_of.is_none() {
            self.log_of.clone_from(&other.log_of);
        }
        if self.cluster.is_none() {
            self.cluster.clone_from(&other.cluster);
        }
    }
}

/// Appends the items of the others' lists that `mine` lacks, in order.
fn add<T: Clone + Eq + Hash>(
    mine: &mut Vec<T>,
    others: &[ProbeRequest],
    list: fn(&ProbeRequest) -> &Vec<T>,
) {
    if others.iter().all(|other| list(other).is_empty()) {
        return;
    }
    let mut known: HashSet<&T> = mine.iter().collect();
    let new = others.iter().flat_map(list).filter(|item| known.insert(*item));
    let new: Vec<_> = new.cloned().collect();
    mine.extend(new);
}

/// Where something listens, or should.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Endpoint {
    /// A name or an address, without brackets.
    pub address: String,
    /// TCP port.
    pub port: u16,
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.address.contains(':') {
            write!(f, "[{}]:{}", self.address, self.port)
        } else {
            write!(f, "{}:{}", self.address, self.port)
        }
    }
}

/// The files of a member's v2 store: its last saved state, and the log of the writes since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct V2Query {
    pub snap_dir: String,
    pub wal_dir: String,
}

impl V2Query {
    pub fn of(spec: &crate::host::MemberSpec) -> Self {
        let member = format!("{}/member", spec.data_dir);
        let default = || format!("{member}/wal");
        Self {
            snap_dir: format!("{member}/snap"),
            wal_dir: spec.wal_dir.clone().unwrap_or_else(default),
        }
    }
}

/// Where to look for the reason why a member doesn't run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvidenceQuery {
    pub service: ServiceQuery,
    /// A host may have both a unit and a static pod of that name, and only one is the member.
    pub is_static_pod: bool,
    pub data_dir: String,
    /// The member's process, if it runs.
    pub pid: Option<u32>,
    /// See [`crate::etcd_log::log_output`].
    pub log_output: String,
    /// Who has to own the data.
    pub user: String,
    pub peer_port: u16,
    /// The files whose ages are wanted.
    pub files: Vec<String>,
}

/// One file to look at.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileQuery {
    /// Absolute path.
    pub path: String,
    /// Return the text, up to this many bytes; zero returns only the SHA-256. Never used for keys.
    pub content_limit: u64,
}

/// One service to look at.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceQuery {
    /// Unit name without `.service`, or the key of a plain process.
    pub unit: String,
    /// systemd, or runbook for a plain process.
    pub manager: crate::host::ServiceManager,
    /// For a plain process: the directory of its pid file and log.
    pub run_dir: Option<String>,
}
