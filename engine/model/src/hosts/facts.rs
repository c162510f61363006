//! What a read-only probe of a host reports, in one round trip.

mod api_client;
mod binaries;
mod dependents;
mod host_error;
mod log;
mod probe_request;
mod static_pod;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use runbook_etcd::{NextStart, Settings};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::action::Access;
use crate::container::{ContainerFacts, ContainerObstacle};
use crate::data::SearchResult;
use crate::history::RunSummary;
use crate::host::HostName;
use crate::installation::Server;
use crate::package::PackageManager;
use crate::program::{Program, ProgramEnd};
use crate::room::Rooms;
use crate::tree::TreeFacts;

pub use api_client::ApiClient;
pub use binaries::{BinaryFacts, HELPERS, PATH_DIRS, WRAPPER_HELP};
pub use dependents::{Account, Dependents};
pub use host_error::{HostError, SudoFailure};
pub use log::{LogFacts, LogLine, OtherUnit, ProcessState, Speaker, StartEnd, UnitStart};
pub use probe_request::{Endpoint, EvidenceQuery, FileQuery, ProbeRequest, ServiceQuery, V2Query};
pub use static_pod::{MovedManifest, StaticPodFacts};
pub use volumes::{DataOutsideVolumes, Volume};

/// The state of a host at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostFacts {
    /// `/etc/machine-id`.
    pub machine_id: String,
    /// `/proc/sys/kernel/random/boot_id`: changes with every boot.
    pub boot_id: String,
    /// `hostname`.
    pub hostname: String,
    /// `ID` and `VERSION_ID` of /etc/os-release, as `debian 12`.
    pub os: String,
    /// `uname -m`.
    pub arch: String,
    /// `uname -r`.
    pub kernel: String,
    /// Logical processors.
    pub cores: u32,
    /// MemTotal, bytes.
    pub memory_bytes: u64,
    /// Host clock minus control clock, milliseconds: the smallest value that the round trip allows,
    /// so that a slow host doesn't look like a wrong clock.
    pub clock_offset_ms: i64,
    /// User that runbook works as, after become.
    pub user: String,
    /// Whether a reachable systemd is PID 1.
    pub has_systemd: bool,
    /// The addresses that a program can listen on; empty if that is unknown, or any address.
    pub addresses: Vec<IpAddr>,
    /// As 252; known only if services were requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub systemd_version: Option<u32>,
    /// The first line of `stat --version`; known only if services were requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub coreutils: Option<String>,
    /// etcd's binaries found, first match first.
    pub tools: Vec<Tool>,
    pub binaries: BinaryFacts,
    /// By unit.
    pub services: BTreeMap<String, ServiceFacts>,
    /// By path.
    pub files: BTreeMap<String, FileFacts>,
    /// By path.
    pub dirs: BTreeMap<String, DirFacts>,
    /// By requested path.
    pub disks: BTreeMap<String, DiskFacts>,
    /// By port: the listener, if any.
    pub ports: BTreeMap<u16, Option<Listener>>,
    /// By name: whether the user exists.
    pub users: BTreeMap<String, bool>,
    /// Those of the requested groups that exist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// By path: PEM text of certificates (no entry for absent files).
    pub certificates: BTreeMap<String, String>,
    /// By path of a certificate file: when it expires, seconds since the epoch; if it has several
    /// CAs, the last one counts.
    pub certificate_ends: BTreeMap<String, i64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub api_clients: Vec<ApiClient>,
    /// By path.
    pub data_dirs: BTreeMap<String, DataDirFacts>,
    #[serde(skip_serializing_if = "SearchResult::is_empty")]
    pub copies: SearchResult,
    /// Whether the member's data shows keys in the v2 store; none: not requested, or it couldn't be
    /// read in time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_v2_keys: Option<bool>,
    /// Every process named etcd on the host.
    pub etcd_processes: Vec<EtcdProcess>,
    /// By process id: whom each of them acts as. Known only if users and paths were requested.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub accounts: BTreeMap<u32, Account>,
    /// Where requested paths and those in their settings lead, if a symbolic link is on the way.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub real_paths: BTreeMap<String, String>,
    /// The programs, units and environment files of the running etcds. Known only if paths were
    /// requested.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub start_files: BTreeSet<String>,
    /// By requested unit. Known only if an etcd is running.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub dependents: BTreeMap<String, Dependents>,
    /// The member's container, if it has one.
    pub container: Option<Box<ContainerFacts>>,
    pub container_obstacle: Option<ContainerObstacle>,
    /// Set if no container has etcd, but the host shows that one had.
    pub container_trace: Option<ContainerObstacle>,
    /// The containers with etcd, if none of them was taken for the member.
    pub other_containers: Vec<String>,
    /// The names of all containers with etcd, grouped by the clusters that their settings describe.
    pub container_clusters: Vec<Vec<String>>,
    /// Requested paths that the user isn't allowed to read. The other facts about them prove nothing.
    pub unreadable: BTreeSet<String>,
    /// Requested directories in which the user can't create anything. For one that doesn't exist, the
    /// nearest directory above it counts.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unwritable: BTreeSet<String>,
    /// The user isn't root, and there is no polkit that could let it change units. Known only if
    /// services were requested.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub units_need_root: bool,
    /// By unit or static pod: a file with its settings that the user isn't allowed to read.
    pub unreadable_settings: BTreeMap<String, String>,
    /// What the logs say about the member, if requested.
    pub log: LogFacts,
    /// The cluster's lock on this host, if held.
    pub lock: Option<LockFacts>,
    /// The last run that locked this host, if the lock was requested.
    pub last_run: Option<Box<RunSummary>>,
    /// By package name: installed version, if installed.
    pub packages: BTreeMap<String, Option<String>>,
    /// By package name: the versions in the host's package lists; no entry if it has no lists yet.
    pub offered_packages: BTreeMap<String, Vec<String>>,
    /// By package name: the version that it can be upgraded to; none without package lists.
    pub upgrades: Option<BTreeMap<String, String>>,
    /// Known only if packages or tools were requested.
    pub package_manager: Option<PackageManager>,
    /// The member's configuration file, if it is as its package installed it, and the host has no
    /// data. Known only if that file was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unused_config: Option<String>,
    /// Where the kubelet looks for manifests, if one is running.
    pub static_pod_dir: Option<String>,
    /// The name of that kubelet's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// By name: the other pods of the control plane whose manifests a person has moved away.
    pub moved_pods: BTreeMap<String, StaticPodFacts>,
    /// A file that shows that another tool has installed etcd here.
    pub installation_trace: Option<String>,
    /// The host's server of k3s, RKE2 or k0s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<Server>,
    /// By name: the value, with single spaces; no entry if the kernel has no such setting.
    pub sysctls: BTreeMap<String, String>,
    /// By requested path: the block devices under its file system, at the bottom of the stack; no
    /// entry if none are visible.
    pub media: BTreeMap<String, Vec<BlockDevice>>,
    /// By requested address; no entry if no interface is known to have it.
    pub links: BTreeMap<String, LinkFacts>,
    /// The measurement of the requested run.
    pub fsync: Option<FsyncFacts>,
    /// By requested endpoint, as written: the result of connecting to it.
    pub endpoints: BTreeMap<String, Connect>,
    /// By requested endpoint, as written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, RouteFacts>,
    /// Only for directories that exist and could be read.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub trees: BTreeMap<String, TreeFacts>,
    /// None if it wasn't requested, or couldn't be measured.
    #[serde(skip)]
    pub rooms: Option<Rooms>,
    /// How long each etcd has been running, by process id.
    #[serde(default, skip_serializing)]
    pub process_ages_ms: BTreeMap<u32, i64>,
    /// The API server's etcd settings on this host, if requested.
    pub api_server: Option<EtcdServers>,
    pub programs: Vec<(Program, ProgramEnd)>,
    /// Set if the host is a pod. Most other facts are then unknown.
    pub pod: Option<Box<crate::pod::PodFacts>>,
}

impl HostFacts {
    /// The `etcd`, `etcdctl` or `etcdutl` that was found first.
    pub fn tool(&self, name: &str) -> Option<&Tool> {
        self.tools.iter().find(|tool| tool.name == name)
    }

    /// The tool that restores snapshots: preferably one that can bump revisions, and then preferably
    /// etcdutl. An etcdctl of 3.6 can't restore.
    pub fn restore_tool(&self) -> Option<&Tool> {
        let rank = |tool: &&Tool| (tool.restore_bump, tool.name == "etcdutl");
        let candidates = self.tools.iter().filter(|t| t.can_restore);
        // If several are equal, the first one wins: `max_by_key` returns the last.
        candidates.rev().max_by_key(rank)
    }

    /// Why it's unknown whether the host can restore snapshots: a script may be its only tool for that.
    pub fn why_restore_tool_is_unknown(&self, host: &HostName) -> Option<String> {
        if self.restore_tool().is_some() {
            return None;
        }
        let clients = self.tools.iter().filter(|tool| tool.name != "etcd");
        self.binaries.why_unknown(clients, host)
    }

    /// Whether the host has one of etcd's tools, by name or path, or one of the [`HELPERS`].
    pub fn has_program(&self, program: &str) -> bool {
        let is_helper = HELPERS.contains(&program) && !self.binaries.missing.contains(program);
        is_helper || self.tools.iter().any(|t| t.name == program || t.path == program)
    }

    /// Whether a file has only a package's default settings, on which no etcd depends.
    pub fn is_unused_default(&self, path: &str) -> bool {
        self.unused_config.as_deref() == Some(path) && self.etcd_processes.is_empty()
    }

    /// The host's API server. The field `api_server` is also set if the probe has found none.
    pub fn installed_api_server(&self) -> Option<&EtcdServers> {
        let probed = self.api_server.as_ref();
        probed.filter(|found| found.endpoints != Err(EtcdServersError::Absent))
    }

    /// The image of a static pod that runs etcd.
    pub fn pod_image(&self, name: &str) -> Option<&str> {
        let next_start = self.services.get(name)?.next_start.as_ref()?;
        next_start.image.as_deref()
    }
}

/// The way from a host to an endpoint. A field is None if the host can't tell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteFacts {
    /// What the endpoint's name resolves to.
    pub address: Option<std::net::IpAddr>,
    /// The address that the host's connections come from.
    pub source: Option<std::net::IpAddr>,
    /// The fastest of three connection attempts.
    pub round_trip_ms: Option<u64>,
}

/// Result of connecting to an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "connect", rename_all = "kebab-case")]
pub enum Connect {
    /// Something listens.
    Accepted,
    /// Reset: nothing listens. A firewall that answers with resets looks the same.
    Refused,
    /// An ICMP error that means the same as a reset: sent by a firewall, since a closed port sends
    /// none.
    Rejected,
    /// No answer in this time.
    Silent { limit_s: u32 },
    /// The name has no address, or no name server has answered.
    Unresolved,
    /// The kernel's error, such as no route, or prohibited.
    Failed {
        /// Escaped.
        why: String,
    },
    /// Nothing was sent.
    NotTried { why: String },
}

/// An API server's `--etcd-servers`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EtcdServers {
    /// Where its flags are: the manifest's path or the unit's name.
    pub source: String,
    /// Endpoints in the order of the flag, as written.
    pub endpoints: Result<Vec<String>, EtcdServersError>,
    /// `--etcd-servers-overrides`: the endpoints by resource, such as `/events`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub overrides: BTreeMap<String, Vec<String>>,
    /// By flag, such as `etcd-cafile`: the absolute path on the host that it names last.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The other paths of flags that name several, each after its flag.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_files: Vec<(String, String)>,
}

impl EtcdServers {
    /// The flags that name its CA file, certificate and key for etcd.
    pub const TLS_FLAGS: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

    /// The paths that [`Self::TLS_FLAGS`] name.
    pub fn tls_files(&self) -> [Option<&String>; 3] {
        Self::TLS_FLAGS.map(|flag| self.files.get(flag))
    }
}

/// Why an API server's `--etcd-servers` is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "why", rename_all = "kebab-case")]
pub enum EtcdServersError {
    /// Neither a manifest nor a unit.
    #[error("there is neither a manifest here nor a unit with this name")]
    Absent,
    /// The manifest cannot be read.
    #[error("it cannot be read")]
    Unreadable,
    /// The manifest is too long to be one.
    #[error("it is longer than {limit} bytes")]
    TooLong {
        /// Bytes that are read.
        limit: usize,
    },
    /// Not a YAML document.
    #[error("it is not YAML: {detail}")]
    NotYaml {
        /// The parser's message, escaped.
        detail: String,
    },
    /// No container of that name.
    #[error("it has no container `kube-apiserver` with a command")]
    NoContainer,
    /// The flag is inside a shell script.
    #[error("a shell starts it, so its flags are unknown")]
    Shell,
    /// The value comes from variables.
    #[error("its flags come from variables, which runbook doesn't read")]
    Variables,
    /// The flag isn't set.
    #[error("it has no `--etcd-servers`")]
    NoFlag,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockDevice {
    /// Kernel's name, as `nvme0n1`.
    pub name: String,
    /// Whether the kernel reports a spinning disk; none: it doesn't say.
    pub rotational: Option<bool>,
}

/// A network interface.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFacts {
    /// Kernel's name, as `eth0`.
    pub interface: String,
    /// Megabits per second; none: virtual or down.
    pub mbit: Option<u32>,
}

/// Durations of writes of 2300 bytes each, every one synced before the next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FsyncFacts {
    /// Directory whose file system was written to.
    pub dir: String,
    /// Number of writes.
    pub count: u32,
    /// 99 of 100 took at most this, microseconds.
    pub p99_us: u64,
    /// The longest, microseconds.
    pub max_us: u64,
}

impl FsyncFacts {
    /// From the duration of each write; none if there were no writes.
    pub fn from_seconds(dir: &str, seconds: &[f64]) -> Option<Self> {
        let mut us: Vec<u64> = seconds
            .iter()
            .filter(|s| s.is_finite() && **s >= 0.0)
            .map(|s| {
                std::time::Duration::try_from_secs_f64(*s)
                    .map_or(u64::MAX, |d| u64::try_from(d.as_micros()).unwrap_or(u64::MAX))
            })
            .collect();
        us.sort_unstable();
        let max_us = *us.last()?;
        // The smallest time that at least 99 of 100 don't exceed.
        let rank = (us.len() * 99).div_ceil(100).max(1);
        Some(Self {
            dir: dir.to_owned(),
            count: u32::try_from(us.len()).unwrap_or(u32::MAX),
            p99_us: us[rank - 1],
            max_us,
        })
    }
}

/// One of etcd's binaries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tool {
    /// `etcd`, `etcdctl` or `etcdutl`.
    pub name: String,
    /// Absolute path, or `ENGINE:IMAGE:PROGRAM` for a tool in the image of the member's container.
    pub path: String,
    /// As it prints itself, `3.5.16`. Empty if it is unknown.
    pub version: String,
    /// Whether `snapshot restore` takes `--bump-revision` and `--mark-compacted`.
    pub restore_bump: bool,
    /// Whether it can restore a snapshot at all (3.6's etcdctl cannot).
    pub can_restore: bool,
}

/// A service as its manager sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceFacts {
    /// A unit file (or a pid file's directory) exists.
    pub exists: bool,
    /// Starts at boot.
    pub enabled: bool,
    /// systemd's `is-active` word: active, inactive, failed, activating...
    pub active: String,
    /// Main process, zero if none.
    pub pid: u32,
    /// systemd's `NRestarts`.
    pub restarts: u32,
    /// systemd's `CanReload=no`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_reload: bool,
    /// systemd's `DynamicUser=yes`: its user may only exist while it runs.
    #[serde(default)]
    pub has_dynamic_user: bool,
    /// The unit file and drop-ins that systemd loaded (`FragmentPath`, `DropInPaths`).
    pub sources: Vec<String>,
    /// Only in predictions: the unit file that the run has removed by then. Another directory may have
    /// a unit of the same name, so the service may still exist.
    #[serde(skip)]
    pub removed_file: Option<String>,
    /// The files of the unit that have changed since systemd loaded it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unloaded_files: Vec<String>,
    /// For a unit or a static pod that starts etcd: how it will be started next time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_start: Option<NextStart>,
    /// Why etcd wouldn't start, or why it is unknown how it would.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Set if it isn't a unit but a static pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub static_pod: Option<StaticPodFacts>,
    /// Set if it is a static pod or a container, and no volume holds etcd's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_outside_volumes: Option<DataOutsideVolumes>,
}

impl ServiceFacts {
    /// Whether the service runs or is about to.
    pub fn is_running(&self) -> bool {
        matches!(self.active.as_str(), "active" | "activating" | "reloading")
    }
}

/// The start of a file from one of runbook's templates.
pub const SIGNATURE: &str = "# Written by runbook";

/// A path on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFacts {
    /// What is there.
    pub kind: FileKind,
    /// Permission bits, as 0o644.
    pub mode: u32,
    /// Owner's name (or number where it has none).
    pub owner: String,
    /// Group's name.
    pub group: String,
    /// Bytes.
    pub size: u64,
    /// Lower-case hex, for regular files.
    pub sha256: Option<String>,
    /// Text, where asked, short enough and UTF-8.
    pub content: Option<String>,
    /// Where a symbolic link leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Whether runbook wrote the file: by its own records, or by its name in the file.
    #[serde(default)]
    pub ours: bool,
    /// Whether it has runbook's name, but not the content that runbook wrote.
    #[serde(default)]
    pub edited: bool,
    /// It may hold secrets: it has no `content`, and its digest must not be shown or stored.
    #[serde(default)]
    pub secret: bool,
    /// When a secret file was last written, seconds since the epoch.
    #[serde(default)]
    pub modified_s: Option<i64>,
    /// Only in predictions.
    #[serde(skip)]
    pub lines: Option<Box<crate::line::LineIndex>>,
}

impl FileFacts {
    /// Its mode, and its owner and group as far as they are known.
    pub fn access(&self) -> Access {
        let known = |name: &String| (!name.is_empty()).then(|| name.clone());
        Access { mode: self.mode, owner: known(&self.owner), group: known(&self.group) }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    #[default]
    Absent,
    /// A regular file.
    File,
    Dir,
    /// A symbolic link (not followed).
    Link,
    Other,
}

/// A SHA-256 as [`FileFacts::sha256`] has it.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// A directory on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirFacts {
    /// Whether it is there.
    pub exists: bool,
    pub mode: u32,
    /// Owner's name.
    pub owner: String,
    /// Group's name.
    pub group: String,
    /// Names in it, at most 64.
    pub entries: Vec<String>,
    /// The path is a symbolic link to a directory. `exists` is then false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_linked: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
}

/// What takes the place of a directory, or of one of its parents, with its path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    File(String),
    BrokenLink(String),
}

/// A file system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFacts {
    /// Bytes available to the user after become.
    pub available: u64,
    /// Total bytes.
    pub total: u64,
    pub mount: String,
}

/// Who listens on a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listener {
    /// Process name, where it can be seen.
    pub command: String,
    /// Process id, zero where it cannot be seen.
    pub pid: u32,
}

/// A member's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDirFacts {
    /// Whether the directory exists.
    pub exists: bool,
    /// Whether it has no entries.
    pub empty: bool,
    /// `member/` is in it.
    pub has_member: bool,
    /// Bytes used.
    pub bytes: u64,
    /// The size of `member/snap/db`. None if there is none.
    #[serde(skip)]
    pub database_bytes: Option<u64>,
    /// Owner's name.
    pub owner: String,
    /// The receipt next to the directory, from the restore or deploy that created it.
    pub origin: Option<DataDirOrigin>,
    /// Old data directories that runs moved away, newest first.
    pub aside: Vec<String>,
    /// The bytes that each of them uses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aside_bytes: BTreeMap<String, u64>,
    /// The results that the trial restores of interrupted runs have left.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub old_trials: BTreeSet<String>,
    /// Whether it is a mount point or in a container's volume (then only its content can be moved).
    pub mount_point: bool,
    /// When the receipt was written, in seconds since the epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_s: Option<i64>,
    /// A process holds the lock on its database, as every running etcd does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_locked: bool,
    /// It can't be listed, so `has_member` says nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unreadable: bool,
    /// The mount point of a volume that should hold it, but isn't mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_mount: Option<String>,
    /// The relative paths in it where something is mounted, or will be after a boot.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub mounts_below: BTreeSet<String>,
    /// The size of etcd's entries, if its content shows that other programs use it, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_bytes: Option<u64>,
}

/// Where a data directory came from: written next to it (`<data-dir>.runbook.json`) by the run that
/// created it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DataDirOrigin {
    pub run: String,
    /// SHA-256 of the snapshot file it was restored from. Empty if a deployment has given up the old data.
    pub snapshot_sha256: String,
    pub token: String,
    /// Cluster id as predicted from token and peer URLs, as hex without padding.
    pub cluster_id: String,
    /// Revision right after the restore.
    pub revision: i64,
    /// The copies that the restore gave up. Earlier releases didn't record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given_up: Option<Box<crate::data::GivenUp>>,
}

impl DataDirOrigin {
    /// Whether this restore created the cluster that has this id and revision. A receipt outlives
    /// its data, and a member that starts empty keeps the token, and so gets the same id again.
    pub fn is_of(&self, cluster_id: u64, revision: i64) -> bool {
        self.cluster_id == format!("{cluster_id:x}") && self.revision <= revision
    }
}

/// A running etcd.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EtcdProcess {
    pub pid: u32,
    /// Its data directory; none: hidden, because the process belongs to another user.
    pub data_dir: Option<String>,
    /// The settings it was started with, by flag name; empty if they can't be read.
    #[serde(skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings,
    /// Its environment or its configuration file couldn't be read, so a missing flag isn't a default.
    pub has_hidden_settings: bool,
    /// What started it.
    pub launcher: Launcher,
}

/// What started a process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Launcher {
    /// A shell, or something unknown.
    #[default]
    Other,
    /// A systemd unit, by its name without `.service`.
    Unit(String),
    /// A kubelet.
    Pod,
    /// Docker, Podman or another container engine, with the container's name or short id if it is known.
    Container(Option<String>),
    /// An engine of an ordinary user.
    RootlessContainer,
}

impl fmt::Display for Launcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Other => f.write_str("without a service"),
            Self::Unit(unit) => write!(f, "in {unit}.service"),
            Self::Pod => f.write_str("in a static pod"),
            Self::Container(Some(id)) => write!(f, "in the container {id}"),
            Self::RootlessContainer => f.write_str("in a rootless container"),
            Self::Container(None) => f.write_str("in a container"),
        }
    }
}

/// A held lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockFacts {
    /// The run that holds it.
    pub run: String,
    /// `user@host` of the operator.
    pub holder: String,
    /// RFC 3339, by the control host's clock.
    pub since: String,
}
