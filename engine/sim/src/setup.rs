//! Builds initial clusters.

use std::collections::BTreeMap;

use runbook_etcd::variable_of;
use runbook_model::action::{Access, ProcessSpec};
use runbook_model::host::{HostName, Install, MemberSpec, Scheme, ServiceManager};
use runbook_snapshot::ids;

use crate::actions::{add_tools, text_file};
use crate::cluster::MemberData;
use crate::data::{parse_initial_cluster, snapshot_file};
use crate::model::{DataDir, File, Model, RunningEtcd, Service, SimHost};
use crate::probe::unit_path;
use crate::service::process_settings;
use crate::store::Store;

/// Initial cluster token.
const TOKEN: &str = "first";

/// A member on host `etcdN` that uses http and systemd.
pub fn member_spec(number: usize) -> MemberSpec {
    let name = format!("etcd{number}");
    MemberSpec {
        host: HostName::new(name.clone()),
        name,
        cluster: "prod".to_owned(),
        address: format!("198.18.0.{number}"),
        scheme: Scheme::Http,
        peer_scheme: None,
        client_port: 2379,
        peer_port: 2380,
        data_dir: "/var/lib/etcd".to_owned(),
        pki_dir: "/etc/etcd/pki".to_owned(),
        config: "/etc/etcd/etcd.conf".to_owned(),
        unit: "etcd".to_owned(),
        manager: ServiceManager::Systemd,
        bin_dir: None,
        user: "etcd".to_owned(),
        install: Install::Present,
        quota_bytes: None,
        extra: Vec::new(),
        control_pki_dir: "pki".to_owned(),
        ..MemberSpec::default()
    }
}

/// A member's environment file.
pub fn config_text(spec: &MemberSpec, initial_cluster: &str, token: &str, state: &str) -> String {
    let mut settings = vec![
        ("name", spec.name.clone()),
        ("data-dir", spec.data_dir.clone()),
        ("listen-client-urls", spec.client_url()),
        ("listen-peer-urls", spec.peer_url()),
        ("initial-advertise-peer-urls", spec.peer_url()),
        ("initial-cluster", initial_cluster.to_owned()),
        ("initial-cluster-token", token.to_owned()),
        ("initial-cluster-state", state.to_owned()),
    ];
    let path = |name: &str| format!("{}/{name}", spec.pki_dir);
    if spec.scheme == Scheme::Https {
        settings.extend([
            ("client-cert-auth", "true".to_owned()),
            ("trusted-ca-file", path("ca.crt")),
            ("cert-file", path("server.crt")),
            ("key-file", path("server.key")),
        ]);
    }
    if spec.peer_scheme() == Scheme::Https {
        settings.extend([
            ("peer-client-cert-auth", "true".to_owned()),
            ("peer-trusted-ca-file", path("ca.crt")),
            ("peer-cert-file", path("peer.crt")),
            ("peer-key-file", path("peer.key")),
        ]);
    }
    let lines = settings.iter();
    let lines = lines.map(|(flag, value)| format!("{}={value}\n", variable_of(flag)));
    lines.collect()
}

/// A member's unit file.
pub fn unit_text(spec: &MemberSpec) -> String {
    format!(
        "[Service]\nUser={}\nEnvironmentFile={}\nExecStart={}/etcd\n",
        spec.user,
        spec.config,
        bin_dir(spec)
    )
}

fn process_spec(spec: &MemberSpec) -> ProcessSpec {
    ProcessSpec {
        binary: format!("{}/etcd", bin_dir(spec)),
        config: spec.config.clone(),
        run_dir: spec.run_dir(),
    }
}

fn bin_dir(spec: &MemberSpec) -> &str {
    spec.bin_dir.as_deref().unwrap_or("/usr/bin")
}

/// Creates the parent directories of all files and data directories.
fn add_parents(host: &mut SimHost) {
    let paths = host.files.keys().chain(host.data.keys());
    let parents =
        paths.flat_map(|path| path.rmatch_indices('/').map(|(end, _)| path.split_at(end).0));
    let parents = parents.filter(|dir| !dir.is_empty()).map(str::to_owned);
    let parents: Vec<String> = parents.collect();
    for dir in parents {
        host.dirs.entry(dir).or_insert_with(|| "root".to_owned());
    }
}

/// Creates the certificates that a member with TLS reads when it starts.
fn add_certificates(host: &mut SimHost, spec: &MemberSpec) {
    let mut files = vec![("ca.crt", 0o644)];
    if spec.scheme == Scheme::Https {
        files.extend([("server.crt", 0o644), ("server.key", 0o600)]);
    }
    if spec.peer_scheme() == Scheme::Https {
        files.extend([("peer.crt", 0o644), ("peer.key", 0o600)]);
    }
    host.dirs.insert(spec.pki_dir.clone(), "root".to_owned());
    for (name, mode) in files {
        let file = text_file(&format!("{name} of {}", spec.name), mode, &spec.user);
        let file = File { content: None, ..file };
        host.files.insert(format!("{}/{name}", spec.pki_dir), file);
    }
}

impl SimHost {
    /// Creates a text file of root, and its directory.
    pub fn put_file(&mut self, path: &str, text: &str) {
        self.files.insert(path.to_owned(), text_file(text, 0o644, "root"));
        add_parents(self);
    }
}

impl Model {
    /// Before a run: replaces a file on a member's host. The member runs with the new settings.
    pub fn replace_file(&mut self, spec: &MemberSpec, path: &str, text: &str, access: &Access) {
        let Some(host) = self.hosts.get_mut(&spec.host) else {
            return;
        };
        let owner = access.owner.as_deref().unwrap_or("root");
        let file = text_file(text, access.mode, owner);
        host.files.insert(path.to_owned(), file);
        let service = host.services.get_mut(&spec.unit);
        if let Some(etcd) = service.and_then(|service| service.etcd.as_mut())
            && path == spec.config
        {
            etcd.settings = process_settings(text);
        }
    }

    /// Gives a host etcd's binaries in this directory.
    pub fn install_binaries(&mut self, name: &HostName, dir: &str, version: &str) {
        if let Some(host) = self.hosts.get_mut(name) {
            add_tools(host, dir, version);
        }
    }

    /// Hosts for these members with only etcd's binaries and user.
    pub fn bare(specs: &BTreeMap<HostName, MemberSpec>) -> Self {
        let mut model = Self::default();
        for (name, spec) in specs {
            let mut host = SimHost { address: spec.address.clone(), ..SimHost::default() };
            add_tools(&mut host, bin_dir(spec), "3.5.16");
            host.users.insert(spec.user.clone());
            model.hosts.insert(name.clone(), host);
        }
        model
    }

    /// A healthy running cluster of these members, with this data.
    pub fn formed(specs: &BTreeMap<HostName, MemberSpec>, store: &Store) -> Self {
        let specs = &specs.iter().map(|(host, spec)| (host.clone(), spec.before_tls())).collect();
        let mut model = Self::bare(specs);
        let initial: Vec<_> =
            specs.values().map(|s| format!("{}={}", s.name, s.peer_url())).collect();
        let initial = initial.join(",");
        let mut members = parse_initial_cluster(&initial, TOKEN).unwrap_or_default();
        for member in &mut members {
            member.is_learner = specs.values().any(|s| s.is_learner && s.name == member.name);
        }
        let cluster_id = ids::cluster_id(TOKEN, &initial).unwrap_or_default();
        for (name, spec) in specs {
            let Some(host) = model.hosts.get_mut(name) else {
                continue;
            };
            let config = config_text(spec, &initial, TOKEN, "existing");
            host.files.insert(spec.config.clone(), text_file(&config, 0o644, "root"));
            let systemd = spec.manager == ServiceManager::Systemd;
            if systemd {
                let unit = text_file(&unit_text(spec), 0o644, "root");
                host.files.insert(unit_path(&spec.unit), unit);
            }
            if spec.scheme == Scheme::Https || spec.peer_scheme() == Scheme::Https {
                add_certificates(host, spec);
            }
            let id = members.iter().find(|m| m.name == spec.name).map(|m| m.id);
            let dir = DataDir {
                owner: spec.user.clone(),
                member: Some(MemberData {
                    cluster_id,
                    member_id: id.unwrap_or_default(),
                    members: members.clone(),
                    store: store.clone(),
                    ..MemberData::default()
                }),
                origin: None,
            };
            host.data.insert(spec.data_dir.clone(), dir);
            add_parents(host);
            let service = Service {
                running: true,
                // A plain process isn't started at boot.
                enabled: systemd,
                starts: 1,
                active: true,
                failed: false,
                process: (!systemd).then(|| process_spec(spec)),
                etcd: Some(RunningEtcd {
                    data_dir: spec.data_dir.clone(),
                    client_port: spec.client_port,
                    peer_port: spec.peer_port,
                    version: "3.5.16".to_owned(),
                    name: spec.name.clone(),
                    client_url: spec.client_url(),
                    quota_bytes: spec.quota_bytes.unwrap_or_default(),
                    settings: process_settings(&config),
                }),
            };
            host.services.insert(spec.unit.clone(), service);
        }
        model.converge();
        model
    }

    /// Creates a valid snapshot file on the control host, and returns its SHA-256.
    pub fn put_snapshot(&mut self, path: &str, store: Store) -> String {
        let file = snapshot_file(store);
        let sha256 = file.sha256.clone();
        self.control.insert(path.to_owned(), file);
        sha256
    }
}
