//! Turns the frames of a probe into facts.

mod api_server;
mod containers;
mod copies;
mod dependencies;
mod distribution;
mod etcd;
mod hardware;
mod host;
mod lock;
mod logs;
mod mounts;
mod network;
mod paths;
mod ports;
mod programs;
mod redaction;
mod room;
mod services;
mod static_pods;
mod tree;

pub use logs::is_leaderless;

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::redaction::LogFilter;
use runbook_model::facts::{ApiClient, HostFacts, Obstacle, ProbeRequest, ServiceFacts, Tool};
use runbook_pki::file_not_after;

use super::names::normalize_path;
use super::{ContainerQuery, ProbedMember};
use crate::frame::Frame;
use containers::ContainerFrames;
use etcd::EtcdFrames;
use hardware::parse_fsync;
use host::parse_os;
pub use lock::parse_lock;
use network::parse_addresses;
use paths::Stat;
use ports::{parse_proc_net, parse_ss};

/// A host's etcd tools at the last probe, by name: a fingerprint of the file (`INODE SIZE MTIME
/// PATH`), and what running the tool showed.
pub type KnownTools = BTreeMap<String, (String, Tool)>;

/// Collects the frames of one probe.
pub struct ProbeAnswers<'a> {
    member: Option<ProbedMember<'a>>,
    containers: ContainerFrames,
    request: &'a ProbeRequest,
    facts: HostFacts,
    stats: BTreeMap<String, Stat>,
    hashes: BTreeMap<String, String>,
    /// Targets of symbolic links, by path.
    targets: BTreeMap<String, String>,
    /// Path and SHA-256 of the files that runbook wrote.
    written: BTreeSet<(String, String)>,
    /// Paths of the files that the first release wrote.
    unlisted: BTreeSet<String>,
    contents: BTreeMap<usize, Vec<u8>>,
    /// Paths to which runbook has written secrets.
    secret_files: Vec<String>,
    /// Of the program whose end comes next.
    program_output: Vec<u8>,
    /// The tools found by this probe.
    tools: KnownTools,
    etcd: EtcdFrames,
    /// The manifests of static pods, in the order in which they arrived.
    manifests: Vec<static_pods::FoundManifest>,
    /// The host's clock when it answered, in milliseconds since the epoch.
    host_ms: Option<i64>,
    is_complete: bool,
    log_filter: LogFilter,
}

impl<'a> ProbeAnswers<'a> {
    pub fn new(request: &'a ProbeRequest, member: Option<ProbedMember<'a>>) -> Self {
        Self {
            member,
            containers: ContainerFrames::default(),
            request,
            facts: HostFacts::default(),
            stats: BTreeMap::new(),
            hashes: BTreeMap::new(),
            targets: BTreeMap::new(),
            written: BTreeSet::new(),
            unlisted: BTreeSet::new(),
            contents: BTreeMap::new(),
            secret_files: Vec::new(),
            program_output: Vec::new(),
            tools: KnownTools::new(),
            etcd: EtcdFrames::default(),
            manifests: Vec::new(),
            host_ms: None,
            is_complete: false,
            log_filter: LogFilter::default(),
        }
    }

    /// Whether the last frame has arrived.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    fn read_certificate(&mut self, frame: &Frame) {
        let found = frame
            .number(0)
            .and_then(|at| self.request.certificates.get(at));
        if let (Some(path), false) = (found, frame.payload.is_empty()) {
            let text = frame.text();
            let ends = &mut self.facts.certificate_ends;
            ends.extend(file_not_after(&text).map(|end| (path.clone(), end)));
            self.facts.certificates.insert(path.clone(), text);
        }
    }

    fn read_api_client(&mut self, frame: &Frame) {
        let text = frame.text();
        let (path, pem) = text.split_once('\n').unwrap_or_default();
        if let (Ok(path), Some(not_after)) = (normalize_path(path), file_not_after(pem)) {
            self.facts.api_clients.push(ApiClient {
                path,
                not_after,
                is_used_here: frame.number(0) == Some(1),
                has_ca_key: frame.number(1) == Some(1),
            });
        }
    }

    fn read_tree(&mut self, frame: &Frame) {
        let path = frame.number(0).and_then(|at| self.request.trees.get(at));
        self.facts
            .trees
            .extend(path.cloned().zip(tree::parse(&frame.text())));
    }

    /// Processes a frame. `known_tools` are tools from an earlier probe.
    pub fn read(&mut self, frame: &Frame, known_tools: &KnownTools) {
        self.note_variables(frame);
        match frame.tag() {
            "clock" => self.host_ms = clock_ms(frame),
            "base" => self.read_base(&frame.text()),
            "coreutils" | "systemd" => self.read_version(frame),
            "os" => self.facts.os = parse_os(&frame.text()),
            "tool" => self.read_tool(&frame.text(), known_tools),
            "missing-programs" | "etcd-files" | "etcdutl-version" => self.read_binaries(frame),
            "stats" => self.read_stats(&frame.payload),
            "targets" => self.read_targets(frame),
            "real-paths" => self.read_real_paths(frame),
            "start-files" => self.read_start_files(&frame.text()),
            "account" => self.read_account(frame),
            "stop-with" | "stop-at-start" | "start-after" => self.read_dependents(frame),
            "hashes" => self.read_hashes(&frame.payload),
            "written" => self.read_written(&frame.text()),
            "notable-lines" | "last-lines" | "no-log" | "foreign-file" => self.read_evidence(frame),
            "said" | "file-ages" | "process-state" | "no-journal" | "inodes" | "peer-callers"
            | "paused-supervisor" => self.read_surroundings(frame),
            "api-client" => self.read_api_client(frame),
            "unlisted" => self.unlisted = frame.text().lines().map(str::to_owned).collect(),
            "contents" => self.read_contents(frame),
            "secret-files" => self.read_secret_files(&frame.text()),
            "program-output" => self.program_output.clone_from(&frame.payload),
            "program-end" => self.read_program_end(frame),
            "broken-link" => self.read_obstacle(frame, Obstacle::BrokenLink),
            "not-a-dir" => self.read_obstacle(frame, Obstacle::File),
            "linked-dir" => self.facts.dirs.entry(frame.text()).or_default().is_linked = true,
            "names" => self.read_names(frame),
            "certificate" => self.read_certificate(frame),
            "used" | "data-dir" | "origin" | "aside" | "old-trial" | "unreadable-dir"
            | "locked-dir" | "mounts-within" | "missing-mount" => self.read_data_dir(frame),
            "copies" => self.facts.copies = copies::parse_copies(&frame.text()),
            "v2-keys" => self.facts.has_v2_keys = frame.number(0).map(|found| found == 1),
            "disks" => self.read_disks(&frame.text()),
            "media" => self.read_media(frame),
            "card" => self.read_card(frame),
            "rooms" => self.facts.rooms = room::parse(&frame.text(), self.request),
            "tree" => self.read_tree(frame),
            "route" => self.read_route(frame),
            "connect" => self.read_connect(frame),
            "connects-none" => self.add_untried_endpoints("the host has no `bash` or no `timeout`"),
            "api-manifest" | "api-unreadable" | "api-unit" => self.read_api_server(frame),
            "fsync" => self.facts.fsync = parse_fsync(&frame.text()),
            "ss" => self.read_ports(parse_ss(&frame.text())),
            "proc-net" => self.read_ports(parse_proc_net(&frame.text())),
            "units" => self.read_units(&frame.text()),
            "at-boot" => self.read_enabled(&frame.text()),
            "process" => self.read_process(frame),
            "static-pod" => self.read_static_pod(frame),
            "moved-manifest" => self.read_moved_manifest(frame),
            "installation-trace" => self.facts.installation_trace = Some(frame.text()),
            "other-manifest" => self.read_other_manifest(frame),
            "unloaded-files" => self.read_unloaded_files(frame),
            "addresses" => self.facts.addresses = parse_addresses(&frame.text()),
            "kubelet" => self.facts.static_pod_dir = Some(frame.text()),
            "node-name" => self.facts.node_name = static_pods::node_name(&frame.text()),
            "users" => self.read_users(&frame.payload),
            "groups" => self.facts.groups = frame.text().lines().map(str::to_owned).collect(),
            "packages" => self.read_packages(&frame.text()),
            "upgrades" => self.read_upgrades(&frame.text()),
            "sysctl" => self.read_sysctl(frame),
            "offered-packages" => self.read_offered_packages(&frame.text()),
            "etcd" => self.read_etcd_process(frame),
            "distribution" => self.read_distribution(frame),
            "distribution-config" => self.read_distribution_config(frame),
            "etcd-mounts" => self.read_etcd_mounts(&frame.text()),
            "etcd-network" => self.read_etcd_network(&frame.text()),
            "etcd-config" => self.read_etcd_config(&frame.text()),
            "denied" | "unreadable-file" | "unreadable-manifest" => self.read_unreadable(frame),
            "removed-file" => self.etcd.removed.push(frame.text().to_string()),
            "settings-file" => self.read_settings_file(&frame.text()),
            "unit-starts" => self.read_unit_starts(frame),
            "election" => self.read_election(frame),
            "lock" => self.facts.lock = parse_lock(&frame.text()),
            "last-run" => self.read_last_run(frame),
            "end" => self.is_complete = true,
            _ => self.read_container_frame(frame),
        }
    }

    fn read_secret_files(&mut self, text: &str) {
        self.secret_files.extend(text.lines().map(str::to_owned));
    }

    /// Returns the facts, the tools, and what a complete probe reads about containers. `started_ms` and
    /// `ended_ms` are the control host's clock before and after the round trip that read the host's clock.
    pub fn finish(
        mut self,
        started_ms: i64,
        ended_ms: i64,
    ) -> (HostFacts, KnownTools, Option<ContainerQuery>) {
        if let Some(host_ms) = self.host_ms {
            self.facts.clock_offset_ms = super::clock::offset(host_ms, started_ms, ended_ms);
        }
        self.add_next_starts();
        self.add_static_pods();
        self.add_files();
        self.add_dirs();
        self.add_mount_points();
        self.add_missing();
        self.add_moved_pods();
        let containers = self.add_container();
        self.add_paths_on_host();
        self.drop_strangers();
        self.add_pod_processes();
        self.facts.tools = super::probe::TOOLS
            .iter()
            .filter_map(|t| self.tools.get(*t))
            .map(|(_, t)| t.clone())
            .collect();
        (self.facts, self.tools, containers)
    }

    /// Adds everything that was requested but not found.
    fn add_missing(&mut self) {
        self.add_untried_endpoints("it wasn't tried");
        for port in &self.request.ports {
            self.facts.ports.entry(*port).or_insert(None);
        }
        for user in &self.request.users {
            self.facts.users.entry(user.clone()).or_insert(false);
        }
        for package in &self.request.packages {
            self.facts.packages.entry(package.clone()).or_insert(None);
        }
        for query in &self.request.services {
            self.facts
                .services
                .entry(query.unit.clone())
                .or_insert_with(|| ServiceFacts {
                    active: "inactive".to_owned(),
                    ..ServiceFacts::default()
                });
        }
    }
}

/// The host's clock, from a frame whose first argument is in nanoseconds since the epoch.
fn clock_ms(frame: &Frame) -> Option<i64> {
    Some(frame.head.get(1)?.parse::<i64>().ok()? / 1_000_000)
}
