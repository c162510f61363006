//! What must be observed before a guard can be evaluated.

use std::collections::BTreeMap;

use super::version_change::may_drop_v2;
use super::{Guard, ReplacedFile};
use crate::client_path::client_ports;
use crate::cluster::MemberQuery;
use crate::facts::{Endpoint, FileQuery, ProbeRequest, ServiceQuery, V2Query};
use crate::host::{HostName, MemberSpec};
use crate::snapshot::RestoredSnapshot;
use crate::stored::DiskReading;
use crate::view::Needs;
use crate::votes::VoteReading;

/// Milliseconds before a member counts as not answering; etcdctl's default.
pub const MEMBER_TIMEOUT_MS: u64 = 5_000;

/// Bytes that are read of an environment file.
const CONFIG_LIMIT: u64 = 256 * 1024;

/// kubeadm's manifest of the API server.
pub const API_SERVER: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

/// What must be observed to evaluate a guard.
// One arm per guard.
#[allow(clippy::too_many_lines)]
pub fn needs(guard: &Guard, specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    // Adds what the members themselves report.
    let and_members = |mut needs: Needs, members: &[HostName]| {
        needs.merge(of_members(members, specs, None));
        needs
    };
    let with_disks = |members: &[HostName]| Needs {
        disks: DiskReading::All,
        disks_of_replicas: true,
        ..and_members(of_hosts(members, specs), members)
    };
    let all = || specs.keys().cloned().collect::<Vec<_>>();
    match guard {
        Guard::Reachable { hosts }
        | Guard::ClocksAgree { hosts }
        | Guard::RunsAsRoot { hosts, .. }
        | Guard::NoStopHook { members: hosts } => hosts_only(hosts),
        Guard::SnapshotVerified { path, sha256 } => snapshot(path, sha256.clone()),
        Guard::SnapshotHashed { path } | Guard::MembersStartable { path, .. } => {
            snapshot(path, None)
        }
        Guard::RoomToDefragment { members } => and_members(disk(members, None, specs), members),
        Guard::DiskFree { hosts, path, .. } => disk(hosts, path.as_deref(), specs),
        Guard::SnapshotFits { members, path } => {
            let mut needs = of_hosts_with(members, specs, tools_probe);
            needs.merge(snapshot(path, None));
            needs
        }
        Guard::SnapshotUncorrupted { snapshot: restored }
        | Guard::SnapshotWithinQuota { snapshot: restored, .. } => match restored {
            RestoredSnapshot::File { path } => snapshot(path, None),
            RestoredSnapshot::Member { host } => {
                of_members(std::slice::from_ref(host), specs, None)
            }
        },
        Guard::SnapshotGrantsAccess { members, path, .. } => {
            and_members(snapshot(path, None), members)
        }
        Guard::RestoredFrom { members, path } | Guard::SnapshotOwned { members, path } => {
            let mut needs = and_members(of_hosts(members, specs), members);
            needs.merge(snapshot(path, None));
            needs
        }
        Guard::AllStopped { members } | Guard::PortsFree { members } => {
            of_hosts_with(members, specs, running_probe)
        }
        Guard::InstallationMatches { members, .. } | Guard::SafeToRestart { members } => {
            of_hosts_with(members, specs, installation_probe)
        }
        Guard::ForeignFilesKept { files } => replaced_files(files),
        Guard::FitsSize { members, .. } => of_hosts_with(members, specs, hardware_probe),
        Guard::FsyncWithin { members, run, .. } => disk_measurements(members, run, specs),
        Guard::ToolsPresent { members, .. } => of_hosts_with(members, specs, tools_probe),
        Guard::NoKnownFaults { members } => {
            and_members(of_hosts_with(members, specs, tools_probe), members)
        }
        Guard::Upgradable { members, .. } | Guard::Downgradable { members, .. } => {
            let drops_v2 =
                matches!(guard, Guard::Upgradable { path, .. } if may_drop_v2(&path.versions));
            let probe = |spec: &MemberSpec| ProbeRequest {
                services: vec![service(spec)],
                v2_store: (drops_v2 && spec.platform().has_own_host()).then(|| V2Query::of(spec)),
                ..tools_probe(spec)
            };
            and_members(of_hosts_with(members, specs, probe), members)
        }
        Guard::CertsValid { members, .. } | Guard::CertificatesUsable { members } => {
            and_members(of_hosts_with(members, specs, certificates_probe), members)
        }
        Guard::Condition { .. } => {
            let of_guards = guard.built_ins().into_iter().map(|part| needs(part, specs));
            let of_values = guard.readings().map(|reading| reading.needs(specs));
            let mut merged = Needs::default();
            of_guards.chain(of_values).for_each(|part| merged.merge(part));
            merged
        }
        Guard::Succeeds { programs } => super::programs::needs(programs),
        Guard::DataDirEmpty { members } | Guard::DataPresent { members } => {
            of_hosts(members, specs)
        }
        Guard::DataReadable { members } => with_disks(members),
        Guard::FurthestAhead { members, chosen } => with_disks(&[&members[..], chosen].concat()),
        Guard::DataKept { stake } => stake.needs(specs),
        Guard::BelowQuota { members } => {
            and_members(of_hosts_with(members, specs, installation_probe), members)
        }
        Guard::LatencyFits { members } => peer_routes(members, specs),
        Guard::PeersReachable { members } => peer_connections(members, specs),
        Guard::EtcdServersMatch { apis, members } => api_servers(apis, members, specs),
        Guard::QuorumLost { members, .. } => {
            let probe = |spec: &MemberSpec| ProbeRequest {
                data_dirs: spec.data_dirs(),
                ..running_probe(spec)
            };
            // If no member answers, only their disks say who the voters are.
            Needs {
                disks: DiskReading::Headers,
                votes: VoteReading::Complete,
                ..and_members(of_hosts_with(members, specs, probe), members)
            }
        }
        Guard::OldVotersStopped { members } => Needs {
            disks: DiskReading::Headers,
            further_answers: true,
            ..and_members(of_hosts(members, specs), &all())
        },
        // These judge the whole member list, whichever hosts they name.
        Guard::ClusterFormed { members } => and_members(of_hosts(members, specs), &all()),
        Guard::CertsRenewable { members } => {
            and_members(of_hosts_with(members, specs, certificates_probe), &all())
        }
        Guard::MembershipSettled { .. } | Guard::InventoryMatches { .. } => {
            of_members(&all(), specs, None)
        }
        Guard::ClusterAbsent { members } => {
            Needs { further_answers: true, ..and_members(of_hosts(members, specs), members) }
        }
        Guard::Restartable { members } => Needs {
            inspected: members.iter().cloned().collect(),
            ignores_test_cache: true,
            ..of_members(members, specs, None)
        },
        Guard::SameHash { members } => of_members(members, specs, Some(0)),
        Guard::ClusterHealthy { members }
        | Guard::NoAlarm { members }
        | Guard::AnyServing { members }
        | Guard::RevisionAtLeast { members, .. }
        | Guard::AllServing { members }
        | Guard::NoCorruption { members }
        | Guard::SameVersion { members }
        | Guard::VersionRuns { members, .. }
        | Guard::DataFits { members, .. }
        | Guard::CertificatesServed { members }
        | Guard::OneCluster { members }
        | Guard::AccessGranted { members } => of_members(members, specs, None),
        // These are about the whole cluster, whichever hosts they name.
        Guard::AllUnlisted { .. } | Guard::QuorumSafe { .. } | Guard::RemovalSafe { .. } => Needs {
            votes: VoteReading::Complete,
            peer_reports: matches!(guard, Guard::RemovalSafe { .. }),
            ..of_members(&all(), specs, None)
        },
        Guard::Writable { .. }
        | Guard::Chosen { .. }
        | Guard::DefinitionKept { .. }
        | Guard::Harmless { .. }
        | Guard::RevisionBumps { .. }
        | Guard::FilesUsable { .. } => Needs::default(),
    }
}

fn disk_measurements(
    members: &[HostName],
    run: &str,
    specs: &BTreeMap<HostName, MemberSpec>,
) -> Needs {
    of_hosts_with(members, specs, |spec| ProbeRequest {
        measured_by: Some(run.to_owned()),
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    })
}

fn peer_routes(members: &[HostName], specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    of_hosts_with(members, specs, |spec| ProbeRequest {
        routes: peers(spec, members, specs).map(|(_, endpoint)| endpoint).collect(),
        ..running_probe(spec)
    })
}

fn peer_connections(members: &[HostName], specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    of_hosts_with(members, specs, |spec| ProbeRequest {
        endpoints: peers(spec, members, specs).map(|(_, endpoint)| endpoint).collect(),
        client_ports: client_ports(spec, members, specs).map(|(_, endpoint)| endpoint).collect(),
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    })
}

/// The other members, each with its address as seen from a member's host.
pub fn peers<'a>(
    spec: &'a MemberSpec,
    members: &'a [HostName],
    specs: &'a BTreeMap<HostName, MemberSpec>,
) -> impl Iterator<Item = (&'a HostName, Endpoint)> {
    let others = members.iter().filter(|host| **host != spec.host);
    others.filter_map(|host| {
        // A container's peer URL may only mean something within its network, and a maintenance pod
        // isn't subject to its member's network policies.
        let other = specs
            .get(host)
            .filter(|other| other.container_port.is_none() && other.platform().has_own_host())?;
        Some((host, other.peer_endpoint()))
    })
}

/// Without API servers there is nothing to compare with the members.
fn api_servers(
    apis: &[HostName],
    members: &[HostName],
    specs: &BTreeMap<HostName, MemberSpec>,
) -> Needs {
    if apis.is_empty() {
        return Needs::default();
    }
    let mut needs = hosts_only(apis);
    for request in needs.hosts.values_mut() {
        request.api_server = Some(API_SERVER.to_owned());
    }
    needs.merge(of_members(members, specs, None));
    needs
}

/// Everything that a member's host can report about it.
pub fn member_probe(spec: &MemberSpec) -> ProbeRequest {
    ProbeRequest {
        disks: spec.data_dirs(),
        ports: vec![spec.client_port, spec.peer_port],
        services: vec![service(spec)],
        tools: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        users: vec![spec.user.clone()],
        data_dirs: spec.data_dirs(),
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

/// Whether a member's process is running.
pub fn running_probe(spec: &MemberSpec) -> ProbeRequest {
    ProbeRequest {
        ports: vec![spec.client_port, spec.peer_port],
        services: vec![service(spec)],
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

fn replaced_files(files: &[ReplacedFile]) -> Needs {
    let mut needs = Needs::default();
    for file in files {
        let request = needs.hosts.entry(file.host.clone()).or_default();
        request.files.push(FileQuery { path: file.path.clone(), content_limit: CONFIG_LIMIT });
    }
    needs
}

/// How a member was started, and how it will be started next time.
pub fn installation_probe(spec: &MemberSpec) -> ProbeRequest {
    let config = FileQuery { path: spec.config.clone(), content_limit: CONFIG_LIMIT };
    ProbeRequest {
        // systemd reports which files a unit reads; for a plain process they have to be read.
        files: if spec.manager.is_runbook() { vec![config] } else { Vec::new() },
        data_dirs: spec.data_dirs().into_iter().filter(|_| spec.has_maintenance_pod).collect(),
        pod_obstacles: spec.has_maintenance_pod,
        services: vec![service(spec)],
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

fn tools_probe(spec: &MemberSpec) -> ProbeRequest {
    ProbeRequest {
        tools: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

fn certificates_probe(spec: &MemberSpec) -> ProbeRequest {
    let files = spec.certificate_files().into_iter();
    ProbeRequest {
        certificates: files.map(|(_, path)| path).collect(),
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

fn hardware_probe(spec: &MemberSpec) -> ProbeRequest {
    ProbeRequest {
        disks: vec![spec.data_dir.clone()],
        media: vec![spec.log_dir().to_owned()],
        links: vec![spec.interface_address()],
        cluster: Some(spec.cluster.clone()),
        ..ProbeRequest::default()
    }
}

pub fn service(spec: &MemberSpec) -> ServiceQuery {
    ServiceQuery {
        unit: spec.unit.clone(),
        manager: spec.manager,
        run_dir: spec.manager.is_runbook().then(|| spec.run_dir()),
    }
}

fn hosts_only(hosts: &[HostName]) -> Needs {
    Needs {
        hosts: hosts.iter().map(|h| (h.clone(), ProbeRequest::default())).collect(),
        ..Needs::default()
    }
}

fn of_hosts(members: &[HostName], specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    of_hosts_with(members, specs, member_probe)
}

fn of_hosts_with(
    members: &[HostName],
    specs: &BTreeMap<HostName, MemberSpec>,
    probe: impl Fn(&MemberSpec) -> ProbeRequest,
) -> Needs {
    Needs {
        hosts: members
            .iter()
            .map(|h| (h.clone(), specs.get(h).map(&probe).unwrap_or_default()))
            .collect(),
        ..Needs::default()
    }
}

fn of_members(
    members: &[HostName],
    specs: &BTreeMap<HostName, MemberSpec>,
    hash_at: Option<i64>,
) -> Needs {
    Needs {
        members: members
            .iter()
            .filter_map(|h| specs.get(h).map(|spec| (h.clone(), spec.clone())))
            .collect(),
        query: MemberQuery { hash_at, hash_up_to: None, timeout_ms: MEMBER_TIMEOUT_MS },
        ..Needs::default()
    }
}

fn snapshot(path: &str, sha256: Option<String>) -> Needs {
    Needs { snapshots: BTreeMap::from([(path.into(), sha256)]), ..Needs::default() }
}

fn disk(hosts: &[HostName], path: Option<&str>, specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    let mut needs = hosts_only(hosts);
    for (host, request) in &mut needs.hosts {
        request.disks.extend(disk_path(host, path, specs).map(str::to_owned));
    }
    needs
}

/// The path where a guard checks free disk space on a host.
pub(super) fn disk_path<'a>(
    host: &HostName,
    path: Option<&'a str>,
    specs: &'a BTreeMap<HostName, MemberSpec>,
) -> Option<&'a str> {
    path.or_else(|| specs.get(host).map(|spec| spec.data_dir.as_str()))
}
