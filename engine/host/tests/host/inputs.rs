//! The host, the member and the probe that all tests share.

use std::path::{Path, PathBuf};

use runbook_host::{JournalRecords, ProgramContext};
use runbook_model::data::{CopyQuery, CopySearch};
use runbook_model::facts::{
    Endpoint, EvidenceQuery, FileQuery, ProbeRequest, ServiceQuery, V2Query,
};
use runbook_model::host::{HostName, MemberSpec, ServiceManager};
use runbook_model::program::Program;

pub const NONCE: &str = "0123456789abcdef0123456789abcdef";

/// The files below a directory of this crate that have this extension, sorted.
pub fn files_in(dir: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir)).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_in(&path, extension));
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

pub fn texts<const N: usize>(words: [&str; N]) -> Vec<String> {
    words.map(str::to_owned).to_vec()
}

pub fn context(spec: &MemberSpec) -> ProgramContext<'_> {
    ProgramContext {
        nonce: NONCE,
        state_root: None,
        search_path: None,
        cluster: &spec.cluster,
        host: spec.host.as_str(),
        run: "",
        data_dir: &spec.data_dir,
        member: Some(spec),
        etcd_login: None,
        container: "",
        empties_listed_member: false,
        is_local: false,
        journal: JournalRecords::default(),
    }
}

pub fn member(host: &str, data_dir: &str) -> MemberSpec {
    MemberSpec {
        host: HostName::new(host),
        name: host.to_owned(),
        cluster: "etcd".to_owned(),
        address: "198.18.0.11".to_owned(),
        client_port: 2379,
        peer_port: 2380,
        data_dir: data_dir.to_owned(),
        pki_dir: "/etc/etcd/pki".to_owned(),
        unit: "etcd".to_owned(),
        user: "etcd".to_owned(),
        ..MemberSpec::default()
    }
}

/// Asks something of every topic. Frames name what they answer by its index, so add to the end of a
/// list: the recorded answers then stay valid.
pub fn everything(spec: &MemberSpec) -> ProbeRequest {
    let unit = |name: &str| ServiceQuery {
        unit: name.to_owned(),
        manager: ServiceManager::Systemd,
        run_dir: None,
    };
    let process = ServiceQuery {
        manager: ServiceManager::Process,
        run_dir: Some("/run/plain".to_owned()),
        ..unit("plain")
    };
    let file = |path: &str| FileQuery { path: path.to_owned(), content_limit: 4096 };
    let peer = |port| Endpoint { address: "198.18.0.12".to_owned(), port };
    ProbeRequest {
        files: vec![file("/etc/hostname"), file("/etc/etcd/etcd.conf")],
        unread_files: texts(["/etc/os-release"]),
        trees: texts(["/etc/apt/sources.list.d", "/etc/skel"]),
        room: true,
        dirs: texts(["/etc/skel", "/var/run", "/etc/passwd/below"]),
        disks: texts([&spec.data_dir]),
        ports: vec![spec.client_port, spec.peer_port],
        services: vec![unit(&spec.unit), unit("kube-apiserver"), process],
        dependents_of: texts(["network.target", &spec.unit]),
        log_of: Some(spec.unit.clone()),
        evidence: Some(EvidenceQuery {
            service: unit(&spec.unit),
            is_static_pod: false,
            data_dir: spec.data_dir.clone(),
            pid: None,
            log_output: String::new(),
            user: spec.user.clone(),
            peer_port: spec.peer_port,
            files: texts(["/etc/hostname"]),
        }),
        tools: true,
        etcdutl_version: true,
        users: texts(["root", "etcd", "nobody-else"]),
        groups: texts(["root", "nobody-else"]),
        certificates: texts(["/etc/etcd/pki/ca.crt", "/etc/kubernetes/pki/etcd/ca.crt"]),
        api_clients: true,
        data_dirs: texts([&spec.data_dir]),
        copies: Some(CopyQuery::new(spec, CopySearch::Quick)),
        v2_store: Some(V2Query::of(spec)),
        cluster: Some(spec.cluster.clone()),
        packages: texts(["sudo", "etcd-server"]),
        upgrades: true,
        sysctls: texts(["net.ipv4.ip_local_port_range"]),
        media: texts([&spec.data_dir]),
        links: texts([&spec.address]),
        measured_by: Some("r1".to_owned()),
        endpoints: vec![peer(spec.peer_port), peer(1)],
        routes: vec![peer(spec.peer_port)],
        api_server: Some("/etc/kubernetes/manifests/kube-apiserver.yaml".to_owned()),
        programs: vec![Program {
            script: "echo $WORD".to_owned(),
            env: vec![("WORD".to_owned(), "hello".to_owned())],
        }],
        ..ProbeRequest::default()
    }
}
