//! How hosts and members answer probes.

use runbook_model::cluster::{HashKv, MemberProbe, MemberQuery, MemberStatus, SilentCause};
use runbook_model::facts::{
    BlockDevice, Connect, DataDirFacts, DirFacts, DiskFacts, Endpoint, EtcdProcess, EtcdServers,
    EtcdServersError, FileFacts, FileKind, FileQuery, FsyncFacts, HostFacts, Launcher, LinkFacts,
    Listener, ProbeRequest, ServiceFacts, ServiceQuery, StaticPodFacts,
};
use runbook_model::host::{HostName, MemberSpec, ServiceManager};

use crate::cluster::MemberData;
use crate::model::{DataDir, File, Model, RunningEtcd, Service, SimHost};

/// The kubelet's directory.
const MANIFESTS: &str = "/etc/kubernetes/manifests";

/// All simulated hosts are close to each other.
fn add_routes(request: &ProbeRequest, facts: &mut HostFacts) {
    for end in &request.routes {
        facts.routes.entry(end.to_string()).or_default().round_trip_ms = Some(1);
    }
}

fn add_files(host: &SimHost, request: &ProbeRequest, facts: &mut HostFacts) {
    for query in &request.files {
        facts.files.insert(query.path.clone(), host.file_facts(&query.path));
    }
    for path in &request.trees {
        facts.trees.insert(path.clone(), crate::trees::facts(host, path));
    }
    for path in &request.unread_files {
        let dir = host.dir_facts(path);
        let found = if dir.exists {
            FileFacts {
                kind: FileKind::Dir,
                mode: dir.mode,
                owner: dir.owner,
                group: dir.group,
                ..FileFacts::default()
            }
        } else {
            FileFacts { sha256: None, content: None, ..host.file_facts(path) }
        };
        facts.files.entry(path.clone()).or_insert(found);
    }
}

impl Model {
    pub(crate) fn facts(&self, name: &HostName, request: &ProbeRequest) -> Option<HostFacts> {
        let host = self.hosts.get(name)?;
        let mut facts = HostFacts {
            machine_id: format!("machine-{name}"),
            boot_id: format!("boot-{}", host.boot),
            hostname: name.to_string(),
            os: "debian 12".to_owned(),
            arch: "x86_64".to_owned(),
            kernel: "6.1.0".to_owned(),
            cores: 4,
            programs: request
                .programs
                .iter()
                .map(|p| (p.clone(), host.programs.end_of(&p.script)))
                .collect(),
            memory_bytes: 8 << 30,
            clock_offset_ms: host.clock_offset_ms,
            user: "root".to_owned(),
            has_systemd: true,
            tools: host.tools.clone(),
            ..HostFacts::default()
        };
        add_files(host, request, &mut facts);
        // Each simulated user has a group of the same name.
        let groups =
            request.groups.iter().filter(|group| *group == "root" || host.users.contains(*group));
        facts.groups = groups.cloned().collect();
        for path in &request.dirs {
            facts.dirs.insert(path.clone(), host.dir_facts(path));
        }
        for path in &request.disks {
            let disk =
                DiskFacts { available: host.disk_free, total: 64 << 30, mount: "/".to_owned() };
            facts.disks.insert(path.clone(), disk);
        }
        for port in &request.ports {
            facts.ports.insert(*port, host.listener(*port));
        }
        for query in &request.services {
            let service = host.service_facts(&query.unit);
            facts.services.insert(query.unit.clone(), service);
        }
        for path in &request.data_dirs {
            facts.data_dirs.insert(path.clone(), host.data_facts(path));
        }
        for user in &request.users {
            let exists = host.users.contains(user);
            facts.users.insert(user.clone(), exists);
        }
        crate::system::add_facts(host, request, &mut facts);
        host.hardware(request, &mut facts);
        add_routes(request, &mut facts);
        for end in request.all_endpoints() {
            let seen = self.connect(name, end);
            facts.endpoints.insert(end.to_string(), seen);
        }
        facts.api_server = request.api_server.as_ref().map(|manifest| EtcdServers {
            overrides: Default::default(),
            earlier_files: Vec::new(),
            files: Default::default(),
            source: manifest.clone(),
            endpoints: host.etcd_servers.clone().ok_or(EtcdServersError::Absent),
        });
        facts.etcd_processes = host.processes();
        if request.log_of.is_some() && self.running_member(name).is_some() && !self.is_ready(name) {
            facts.log.leaderless = facts.etcd_processes.iter().map(|p| p.pid).collect();
        }
        if let Some(query) = &request.evidence {
            self.add_evidence(name, query, &mut facts.log);
        }
        facts.lock = request.cluster.as_ref().and_then(|cluster| host.locks.get(cluster).cloned());
        facts.last_run = request.cluster.as_ref().and(host.history.last().cloned().map(Box::new));
        Some(facts)
    }

    /// The facts about all files, directories, users, services and data directories of a host.
    pub(crate) fn all_facts(&self, name: &HostName) -> Option<HostFacts> {
        let host = self.hosts.get(name)?;
        let files =
            host.files.keys().map(|path| FileQuery { path: path.clone(), content_limit: 0 });
        let services = host.services.keys().map(|unit| ServiceQuery {
            unit: unit.clone(),
            manager: ServiceManager::Systemd,
            run_dir: None,
        });
        let everything = ProbeRequest {
            files: files.collect(),
            dirs: host.dirs.keys().chain(host.data.keys()).cloned().collect(),
            users: host.users.iter().cloned().collect(),
            services: services.collect(),
            data_dirs: host.data.keys().cloned().collect(),
            ..ProbeRequest::default()
        };
        self.facts(name, &everything)
    }

    /// The result of connecting from a host to an endpoint.
    fn connect(&self, from: &HostName, end: &Endpoint) -> Connect {
        let silent = Connect::Silent { limit_s: 2 };
        let own = self.hosts.get(from);
        let other = self.hosts.iter().find(|(_, h)| h.address == end.address);
        let (Some(own), Some((to, other))) = (own, other) else {
            return silent;
        };
        let disconnected = own.isolated || other.isolated || !other.powered;
        if to != from && (disconnected || own.dropped_by.contains(to)) {
            silent
        } else if other.listener(end.port).is_some() {
            Connect::Accepted
        } else {
            Connect::Refused
        }
    }

    pub(crate) fn probe_member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        self.probe_host(&spec.host, Some(spec.client_port), query)
    }

    /// The answer of the member on a host, at a port or wherever it listens.
    pub(crate) fn probe_host(
        &self,
        name: &HostName,
        port: Option<u16>,
        query: MemberQuery,
    ) -> MemberProbe {
        let silent = |cause, detail: &str| MemberProbe::Silent { cause, detail: detail.to_owned() };
        let Some(host) = self.hosts.get(name).filter(|h| h.reachable) else {
            return silent(SilentCause::HostUnreachable, "the host doesn't respond");
        };
        let listens = port.is_none_or(|port| host.listener(port).is_some());
        let Some(member) = self.running_member(name).filter(|_| listens) else {
            return silent(SilentCause::Refused, "connection refused");
        };
        if self.is_paused(name) || self.slow_disk(name).is_some() || !self.is_ready(name) {
            return silent(SilentCause::Timeout, "it accepted the request but didn't respond");
        }
        MemberProbe::Serving(Box::new(self.status(name, member, query)))
    }

    fn status(&self, name: &HostName, member: &MemberData, query: MemberQuery) -> MemberStatus {
        let leader =
            self.leader_of(name).and_then(|l| self.running_member(l)).map_or(0, |l| l.member_id);
        let progress = self.log_position(member);
        let learner = member.is_learner();
        let bytes = |size: u64| i64::try_from(size).unwrap_or(i64::MAX);
        let etcd = self.running_etcd(name);
        let latency_ms = self.hosts.get(name).map_or(0, |h| h.latency_ms);
        MemberStatus {
            cluster_id: member.cluster_id,
            member_id: member.member_id,
            version: etcd.map(|e| e.version.clone()).unwrap_or_default(),
            leader,
            raft_term: progress.term,
            raft_index: progress.index,
            raft_applied_index: progress.index,
            db_size: bytes(member.size()),
            db_size_in_use: bytes(member.in_use()),
            is_learner: learner,
            revision: member.store.revision,
            errors: if leader == 0 { vec!["etcdserver: no leader".to_owned()] } else { Vec::new() },
            // Its own member list, with or without a leader.
            members: (!learner).then(|| member.members.clone()),
            alarms: self.alarms(member),
            denied: None,
            // As in a real probe, this alarm always gets the hashes compared.
            hash: query
                .hash_at
                .or(self.has_corrupt_alarm(member.cluster_id).then_some(0))
                .filter(|_| !learner)
                .and_then(|at| self.hash(name, member, at)),
            certificate_not_after: None,
            // Certificates aren't simulated: every member serves the right one.
            certificate_serial: Some(String::new()),
            certificate_issued: Some(String::new()),
            has_other_ca: false,
            is_tunneled: false,
            loaded_cas: Vec::new(),
            missing_names: Vec::new(),
            storage_version: self.storage_version(name),
            downgrade_to: self
                .downgrade_target(member.cluster_id)
                .map(|(major, minor)| format!("{major}.{minor}.0")),
            quota: None,
            latency_us: latency_ms * 2_000,
        }
    }

    fn hash(&self, name: &HostName, member: &MemberData, at: i64) -> Option<HashKv> {
        let store = &member.store;
        let version = self.version_of(name);
        // Up to 3.5.5, there is no hash at the compacted revision itself. From 3.5.5 on, the hash
        // from before the compaction is remembered.
        let since = i64::from(version < vec![3, 5, 6]);
        let remembered = self.compactions.get(name).filter(|compaction| {
            version >= vec![3, 5, 5]
                && compaction.revision == at
                && self.process_of(name) == Some(compaction.process)
        });
        Some(HashKv {
            hash: match remembered {
                Some(compaction) => compaction.hash,
                None => store.hash_at(at, since)?,
            },
            revision: if at == 0 { store.revision } else { at },
            compact_revision: if store.compacted == 0 { -1 } else { store.compacted },
        })
    }
}

impl SimHost {
    fn running(&self) -> impl Iterator<Item = (&Service, &RunningEtcd)> {
        self.services.values().filter(|s| s.running).filter_map(|s| Some((s, s.etcd.as_ref()?)))
    }

    /// The process that listens on a port.
    pub(crate) fn listener(&self, port: u16) -> Option<Listener> {
        self.running()
            .find(|(_, e)| e.client_port == port || e.peer_port == port)
            .map(|(service, _)| Listener { command: "etcd".to_owned(), pid: 100 + service.starts })
    }

    /// Facts about disks and network, and measured fsync times.
    fn hardware(&self, request: &ProbeRequest, facts: &mut HostFacts) {
        for path in &request.media {
            let flash = BlockDevice { name: "nvme0n1".to_owned(), rotational: Some(false) };
            facts.media.insert(path.clone(), vec![flash]);
        }
        for address in &request.links {
            let link = LinkFacts { interface: "eth0".to_owned(), mbit: Some(10_000) };
            facts.links.insert(address.clone(), link);
        }
        let requested = request.measured_by.as_ref();
        facts.fsync = requested.filter(|run| self.measured_by.contains(*run)).map(|_| FsyncFacts {
            dir: "/var/lib".to_owned(),
            count: 500,
            p99_us: self.fsync_us,
            max_us: 2 * self.fsync_us,
        });
    }

    fn processes(&self) -> Vec<EtcdProcess> {
        self.running()
            .map(|(service, etcd)| EtcdProcess {
                pid: 100 + service.starts,
                data_dir: Some(etcd.data_dir.clone()),
                settings: etcd.settings.clone(),
                launcher: Launcher::Other,
                has_hidden_settings: false,
            })
            .collect()
    }

    fn file_facts(&self, path: &str) -> FileFacts {
        let Some(file) = self.files.get(path) else {
            let tool = self.tools.iter().find(|tool| tool.path == path);
            return tool.map_or_else(FileFacts::default, |tool| FileFacts {
                kind: FileKind::File,
                mode: 0o755,
                size: 20 << 20,
                sha256: Some(runbook_model::facts::sha256(
                    format!("{} {}", tool.name, tool.version).as_bytes(),
                )),
                ..FileFacts::default()
            });
        };
        let File { content, target, sha256, size, mode, owner, .. } = file.clone();
        FileFacts {
            kind: match target {
                Some(_) => FileKind::Link,
                None => FileKind::File,
            },
            mode,
            group: owner.clone(),
            owner,
            size,
            sha256: target.is_none().then_some(sha256),
            content,
            target,
            ours: true,
            ..FileFacts::default()
        }
    }

    fn dir_facts(&self, path: &str) -> DirFacts {
        let data = self.data.get(path).map(|d| d.owner.clone());
        match data.or_else(|| self.dirs.get(path).cloned()) {
            None => DirFacts::default(),
            Some(owner) => DirFacts {
                exists: true,
                mode: 0o755,
                group: owner.clone(),
                owner,
                ..DirFacts::default()
            },
        }
    }

    fn static_pod(&self, name: &str) -> Option<StaticPodFacts> {
        let file = format!("/{name}.yaml");
        let mut manifests = self.files.keys().filter(|path| path.ends_with(&file));
        let found = manifests.rfind(|path| path.starts_with(MANIFESTS))?;
        let dir = found.strip_suffix(&file)?;
        Some(StaticPodFacts {
            manifest: format!("{MANIFESTS}{file}"),
            moved_to: (dir != MANIFESTS).then(|| dir.to_owned()),
            ..StaticPodFacts::default()
        })
    }

    fn service_facts(&self, unit: &str) -> ServiceFacts {
        if let Some(pod) = self.static_pod(unit) {
            let is_active = pod.moved_to.is_none();
            return ServiceFacts {
                exists: true,
                enabled: is_active,
                active: if is_active { "active" } else { "inactive" }.to_owned(),
                static_pod: Some(pod),
                ..ServiceFacts::default()
            };
        }
        let exists = self.files.contains_key(&unit_path(unit));
        match self.services.get(unit) {
            None => {
                ServiceFacts { exists, active: "inactive".to_owned(), ..ServiceFacts::default() }
            }
            Some(service) => ServiceFacts {
                data_outside_volumes: None,
                has_dynamic_user: false,
                exists: true,
                enabled: service.enabled,
                lacks_reload: false,
                active: if service.running { "active" } else { "inactive" }.to_owned(),
                pid: if service.running { 100 + service.starts } else { 0 },
                restarts: 0,
                sources: Vec::new(),
                removed_file: None,
                unloaded_files: Vec::new(),
                next_start: None,
                problem: None,
                static_pod: None,
            },
        }
    }

    fn data_facts(&self, path: &str) -> DataDirFacts {
        let prefix = format!("{path}.");
        let mut aside: Vec<_> =
            self.data.keys().filter(|p| p.starts_with(&prefix)).cloned().collect();
        aside.reverse();
        let Some(DataDir { owner, member, origin }) = self.data.get(path) else {
            return DataDirFacts { aside, ..DataDirFacts::default() };
        };
        DataDirFacts {
            exists: true,
            empty: member.is_none(),
            has_member: member.is_some(),
            bytes: member.as_ref().map_or(0, MemberData::size),
            owner: owner.clone(),
            origin: origin.clone(),
            aside,
            ..DataDirFacts::default()
        }
    }
}

/// The path of a unit file that an administrator installed.
pub(crate) fn unit_path(unit: &str) -> String {
    format!("/etc/systemd/system/{}", runbook_model::systemd::unit_name(unit))
}
