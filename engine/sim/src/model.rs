//! The state of the simulation: hosts with their files, services and data, and the files on the
//! control host.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::Settings;
use runbook_model::action::ProcessSpec;
use runbook_model::auth::AuthState;
use runbook_model::facts::{DataDirOrigin, LockFacts, Tool};
use runbook_model::history::RunSummary;
use runbook_model::host::HostName;
use runbook_model::view::SnapshotFacts;

use crate::cluster::{LogPosition, MemberData, MemberKey};
use crate::disk::SlowDisk;
use crate::locks::StoredRun;
use crate::maintenance::nospace_alarm;
use crate::programs::Programs;
use crate::receipts::{ReceiptKey, StoredReceipt};
use crate::service;
use crate::store::Store;
use crate::system::{self, FormerVersions};

/// Digest of corrupt files.
const CORRUPT_DIGEST: &str = "damaged";

#[derive(Clone, Debug, Default)]
pub struct Model {
    pub hosts: BTreeMap<HostName, SimHost>,
    /// Files on the control host, by path.
    pub control: BTreeMap<String, ControlFile>,
    /// The leader's host, by cluster id.
    pub leaders: BTreeMap<u64, HostName>,
    /// Users and roles, by cluster id. No simulated call asks for a login.
    pub auth: BTreeMap<u64, AuthState>,
    /// Actions that were carried out, in order.
    pub log: Vec<AppliedAction>,
    /// Second clusters that were bootstrapped while the members' own cluster was running. This must
    /// never happen.
    pub second_clusters: Vec<String>,
    /// Members whose listed peer URL can't be reached by a running member.
    pub unreachable_peers: Vec<String>,
    /// Losses of quorum, in order.
    pub quorum_losses: Vec<QuorumLoss>,
    pub(crate) with_quorum: BTreeSet<u64>,
    /// The order whose action is being applied.
    pub(crate) current_order: Option<OrderContext>,
    /// Simulated milliseconds.
    pub(crate) now_ms: i64,
    /// When a fault last took a member down, in simulated milliseconds.
    pub(crate) last_fault_ms: Option<i64>,
    /// The last log entry of each member.
    pub(crate) raft: BTreeMap<MemberKey, LogPosition>,
    /// The last log entry that the leader knows each member has (Raft's match index).
    pub(crate) matched: BTreeMap<MemberKey, u64>,
    /// Until when new members still receive the existing data, in simulated milliseconds.
    pub(crate) syncing: BTreeMap<MemberKey, i64>,
    /// Since when members are connected without interruption.
    pub(crate) connected_since: BTreeMap<HostName, Connectivity>,
    /// The processes that have started to serve clients.
    pub(crate) ready_members: BTreeMap<HostName, ProcessRun>,
    /// The last compaction of each member, as long as its process runs.
    pub(crate) compactions: BTreeMap<HostName, LastCompaction>,
    /// Until when members are being defragmented, in simulated milliseconds.
    pub(crate) busy_until: BTreeMap<HostName, i64>,
    /// The members whose disks are too slow for them to respond.
    pub(crate) slow_disks: BTreeMap<HostName, SlowDisk>,
    /// Members that are listed as voters but have no vote, because of a bug in etcd: updating a
    /// learner does this.
    pub(crate) voteless: BTreeSet<MemberKey>,
    /// Members that a CORRUPT alarm names. Only a starting state raises one.
    pub(crate) corrupt_alarms: BTreeSet<MemberKey>,
    /// Members that were removed.
    pub(crate) removed: BTreeSet<MemberKey>,
    /// The minor version that an enabled downgrade leads to, by cluster id.
    pub(crate) downgrades: BTreeMap<u64, (u32, u32)>,
}

/// One run of a host's etcd process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcessRun {
    /// The host's boot number.
    pub(crate) boot: u32,
    /// Number of starts of the service.
    pub(crate) start: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Connectivity {
    pub(crate) process: ProcessRun,
    /// Simulated milliseconds.
    pub(crate) since_ms: i64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LastCompaction {
    pub(crate) process: ProcessRun,
    pub(crate) revision: i64,
    /// HashKV at that revision before the compaction.
    pub(crate) hash: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumLoss {
    pub cluster: u64,
    /// The order that caused it; none: a fault did.
    pub by: Option<OrderContext>,
    /// A fault took a member down after the order's run had last checked the members.
    pub unforeseen: bool,
}

/// An order, and when its run last checked the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderContext {
    pub host: HostName,
    pub step: usize,
    pub undo: bool,
    /// When the members were checked just before the order was sent; if they weren't, when it was
    /// sent. Simulated milliseconds.
    pub since_ms: i64,
}

/// An action that was carried out on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedAction {
    pub host: HostName,
    pub step: usize,
    /// The attempt of its order.
    pub attempt: u32,
    pub undo: bool,
    pub action: usize,
    pub changed: bool,
    /// The host's boot number at that time.
    pub boot: u32,
}

#[derive(Clone, Debug)]
pub struct SimHost {
    /// The control host can reach it.
    pub reachable: bool,
    pub powered: bool,
    /// Its members can't reach the other hosts.
    pub isolated: bool,
    /// The address of its member.
    pub address: String,
    /// Hosts whose firewalls drop its packets.
    pub dropped_by: BTreeSet<HostName>,
    /// The etcd endpoints of its API server; none: it has no API server.
    pub etcd_servers: Option<Vec<String>>,
    /// Number of boots.
    pub boot: u32,
    /// One-way network latency in milliseconds.
    pub latency_ms: u64,
    /// Host clock minus control clock, in milliseconds.
    pub clock_offset_ms: i64,
    /// Free bytes.
    pub disk_free: u64,
    pub files: BTreeMap<String, File>,
    /// Owners of directories, by path.
    pub dirs: BTreeMap<String, String>,
    pub users: BTreeSet<String>,
    pub packages: BTreeMap<String, String>,
    /// Kernel settings that don't have their default value.
    pub sysctls: BTreeMap<String, String>,
    /// The versions that packages had before a step: by run, step and the name in the runbook.
    pub(crate) former_packages: BTreeMap<(String, usize, String), FormerVersions>,
    /// What a step has found in a directory: by run, step and path.
    pub(crate) kept_trees: BTreeMap<(String, usize, String), crate::trees::Tree>,
    /// Reboots that happened: by run, step, whether it was an undo, and action.
    pub(crate) reboots: BTreeSet<(String, usize, bool, usize)>,
    pub tools: Vec<Tool>,
    pub services: BTreeMap<String, Service>,
    /// Data directories by path, including backup copies.
    pub data: BTreeMap<String, DataDir>,
    pub locks: BTreeMap<String, LockFacts>,
    /// By run.
    pub runs: BTreeMap<String, StoredRun>,
    /// The lines about runs, in the order of writing.
    pub history: Vec<RunSummary>,
    /// Microseconds that a small write and fsync take.
    pub fsync_us: u64,
    pub programs: Programs,
    pub(crate) measured_by: BTreeSet<String>,
    /// Backups of what a step replaced, for its undo: by run, step and path.
    pub(crate) backups: BTreeMap<(String, usize, String), FileBackup>,
    pub(crate) receipts: BTreeMap<ReceiptKey, StoredReceipt>,
}

impl Default for SimHost {
    fn default() -> Self {
        Self {
            reachable: true,
            powered: true,
            isolated: false,
            address: String::new(),
            dropped_by: BTreeSet::new(),
            etcd_servers: None,
            boot: 1,
            latency_ms: 1,
            clock_offset_ms: 0,
            disk_free: 40 << 30,
            files: BTreeMap::new(),
            dirs: BTreeMap::new(),
            users: BTreeSet::new(),
            packages: system::base_packages(),
            sysctls: BTreeMap::new(),
            former_packages: BTreeMap::new(),
            kept_trees: BTreeMap::new(),
            reboots: BTreeSet::new(),
            tools: Vec::new(),
            services: BTreeMap::new(),
            data: BTreeMap::new(),
            locks: BTreeMap::new(),
            runs: BTreeMap::new(),
            history: Vec::new(),
            fsync_us: 900,
            programs: Programs::default(),
            measured_by: BTreeSet::new(),
            backups: BTreeMap::new(),
            receipts: BTreeMap::new(),
        }
    }
}

/// A regular file or a symbolic link on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct File {
    /// The content, if it is text.
    pub content: Option<String>,
    /// Where it leads, if it is a symbolic link.
    pub target: Option<String>,
    /// Lower-case hex.
    pub sha256: String,
    /// Bytes.
    pub size: u64,
    pub mode: u32,
    pub owner: String,
    /// The content, if it is a snapshot.
    pub snapshot: Option<Store>,
}

/// What was at a path before a step: a file, one of etcd's binaries, or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileBackup {
    pub(crate) file: Option<File>,
    pub(crate) tool: Option<Tool>,
}

/// A file on the control host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ControlFile {
    /// Lower-case hex.
    pub sha256: String,
    /// Bytes.
    pub size: u64,
    /// The content, if it is a real text file.
    pub text: Option<String>,
    /// The content, if it is a valid snapshot.
    pub snapshot: Option<Store>,
    /// Why the snapshot reader refuses it; empty: it doesn't.
    pub refused: Vec<String>,
    /// The snapshot reader's result, if the file really exists.
    pub facts: Option<SnapshotFacts>,
}

impl ControlFile {
    /// The snapshot reader's result.
    pub fn facts(&self) -> SnapshotFacts {
        if let Some(facts) = &self.facts {
            return facts.clone();
        }
        let store = self.snapshot.clone().unwrap_or_default();
        let mut refused = self.refused.clone();
        if self.snapshot.is_none() && refused.is_empty() {
            refused.push("it is not a snapshot".to_owned());
        }
        SnapshotFacts {
            refused,
            size: self.size,
            sha256: self.sha256.clone(),
            hash: store.hash(),
            revision: store.revision,
            total_keys: store.keys.len() as u64,
            live_keys: store.keys.len() as u64,
            has_hash: true,
            alarms: store.saved_alarms.iter().copied().map(nospace_alarm).collect(),
            ..SnapshotFacts::default()
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub running: bool,
    pub enabled: bool,
    pub starts: u32,
    /// It has reported that it is ready.
    pub active: bool,
    /// It was running when its host lost power, or couldn't start at boot, and hasn't started
    /// since.
    pub failed: bool,
    /// How it is started without systemd.
    pub process: Option<ProcessSpec>,
    /// Its settings, if it is etcd.
    pub etcd: Option<RunningEtcd>,
}

/// Settings of an etcd process that is running or ran last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningEtcd {
    pub data_dir: String,
    pub client_port: u16,
    pub peer_port: u16,
    pub version: String,
    pub name: String,
    /// Its URL for clients.
    pub client_url: String,
    /// Quota of the database in bytes; zero: etcd's default.
    pub quota_bytes: u64,
    /// The environment that it was started with.
    pub settings: Settings,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DataDir {
    pub owner: String,
    /// The member's data; none: the directory is empty.
    pub member: Option<MemberData>,
    /// The restore that created it.
    pub origin: Option<DataDirOrigin>,
}

impl Model {
    /// Turns a host off. Its services stop, and its orders are interrupted.
    pub fn power_off(&mut self, name: &HostName) {
        self.last_fault_ms = Some(self.now_ms);
        self.shut_down(name);
    }

    /// Turns a host off, without counting that as a fault.
    pub(crate) fn shut_down(&mut self, name: &HostName) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.reachable = false;
            host.powered = false;
            host.boot += 1;
            for service in host.services.values_mut() {
                service.failed |= service.running;
                service.running = false;
                service.active = false;
            }
        }
        self.converge();
    }

    /// Turns a host on again, and starts the enabled services if they can start.
    pub fn power_on(&mut self, name: &HostName) {
        let Some(host) = self.hosts.get_mut(name).filter(|h| !h.powered) else {
            return;
        };
        host.reachable = true;
        host.powered = true;
        let services = host.services.iter().filter(|(_, s)| s.enabled);
        for unit in services.map(|(unit, _)| unit.clone()).collect::<Vec<_>>() {
            service::start_at_boot(self, name, &unit);
        }
        self.converge();
    }

    /// Disconnects a host from the others, and from the control host, too, if `from_control` is
    /// set.
    pub fn disconnect(&mut self, name: &HostName, from_control: bool) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.isolated = true;
            host.reachable &= !from_control;
        }
        self.last_fault_ms = Some(self.now_ms);
        self.converge();
    }

    /// Connects a host to the others again.
    pub fn reconnect(&mut self, name: &HostName) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.isolated = false;
            host.reachable = host.powered;
        }
        self.converge();
    }

    /// Corrupts a file on a host.
    pub fn corrupt_file(&mut self, name: &HostName, path: &str) {
        let file = self.hosts.get_mut(name).and_then(|h| h.files.get_mut(path));
        if let Some(file) = file {
            file.sha256 = CORRUPT_DIGEST.to_owned();
            file.content = None;
            file.snapshot = None;
        }
    }

    /// Corrupts a file on the control host.
    pub fn corrupt_control_file(&mut self, path: &str) {
        if let Some(file) = self.control.get_mut(path) {
            file.sha256 = CORRUPT_DIGEST.to_owned();
            file.snapshot = None;
            file.facts = None;
        }
    }

    /// Starts a unit, as `systemctl start` does.
    ///
    /// # Errors
    /// The error message with which it exits.
    pub fn start(&mut self, name: &HostName, unit: &str) -> Result<(), String> {
        let started = service::start_unit(self, name, unit, None);
        self.converge();
        started
    }

    pub fn stop(&mut self, name: &HostName, unit: &str) {
        service::set_running(self, name, unit, false);
        self.converge();
    }

    /// Starts the services that were running when the host lost power and haven't started since, as
    /// systemd or an operator would.
    pub fn restart_failed_units(&mut self, name: &HostName) {
        let Some(host) = self.hosts.get(name).filter(|h| h.powered) else {
            return;
        };
        let failed = host.services.iter().filter(|(_, s)| s.failed);
        for unit in failed.map(|(unit, _)| unit.clone()).collect::<Vec<_>>() {
            service::start_at_boot(self, name, &unit);
        }
        self.converge();
    }

    /// Everything on the hosts except receipts and counters, to compare two states.
    pub fn image(&self) -> BTreeMap<HostName, HostImage> {
        self.hosts
            .iter()
            .map(|(name, host)| {
                let image = HostImage {
                    files: host.files.clone(),
                    dirs: host.dirs.clone(),
                    system: system::image(host).into_iter().chain(host.programs.image()).collect(),
                    services: host
                        .services
                        .iter()
                        .map(|(unit, service)| {
                            let flags =
                                ServiceFlags { running: service.running, enabled: service.enabled };
                            (unit.clone(), flags)
                        })
                        .collect(),
                    data: host.data.clone(),
                    locks: host.locks.clone(),
                };
                (name.clone(), image)
            })
            .collect()
    }
}

/// A host in [`Model::image`].
#[derive(Clone, Debug, PartialEq)]
pub struct HostImage {
    pub(crate) files: BTreeMap<String, File>,
    pub(crate) dirs: BTreeMap<String, String>,
    /// Packages, kernel settings, and the effects of programs.
    pub(crate) system: BTreeMap<String, String>,
    /// Services by unit.
    pub(crate) services: BTreeMap<String, ServiceFlags>,
    pub(crate) data: BTreeMap<String, DataDir>,
    pub(crate) locks: BTreeMap<String, LockFacts>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceFlags {
    pub(crate) running: bool,
    /// It starts at boot.
    pub(crate) enabled: bool,
}
