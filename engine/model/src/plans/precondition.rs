//! What an action needs from its host. A run asks for these before its first stop, so that it doesn't
//! begin what it can't finish. A host only denies a precondition if the action is certain to fail.
//!
//! ```text
//! plan  --later_actions-->  LaterAction  --preconditions-->  Precondition  --check.sh-->  Answer
//! ```
//!
//! This module derives the preconditions from the resources that an action touches, and drops those
//! that an earlier action may still fulfill. In `engine/run`, `preconditions.rs` finds the actions
//! that nothing unknown precedes, and `execute/check_ahead.rs` asks their hosts, before the first
//! stop and before each point of no return. The checks aren't steps, so they are in no plan or
//! journal.
//!
//! On the host, `precondition/check.sh` in `engine/host` calls the `can_*` functions with which the
//! actions themselves begin. A check therefore can't be stricter than its action.
//!
//! Right before the point of no return, `execute/first_starts.rs` in `engine/run` also tests the
//! members that the run starts for the first time. etcd's user must be able to enter every
//! directory above the data. A restored member on a host that had no data already has its
//! configuration by then, so it must also pass the tests of its next start (`inspection/`).

#![deny(clippy::wildcard_enum_match_arm)]

use crate::action::{
    Action, DataDirChange, FileContent, FileState, Resource, ServiceState, SystemChange,
};
use crate::change::ClusterChange;
use crate::container::Container;
use crate::endpoint_url::EndpointUrl;
use crate::facts::Endpoint;
use crate::host::ServiceManager;
use crate::installation::{Installation, Runtime};
use crate::tree::is_within;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The file can be created, replaced or removed, unless it already has this digest.
    File { path: String, sha256: Option<String> },
    /// The disk of this file isn't completely full.
    Room { path: String },
    /// The directory exists, or can be created.
    Directory { path: String },
    /// The data directory can be moved away.
    Movable { data_dir: String },
    /// The data directory has no member's data.
    NoData { data_dir: String },
    /// The user exists, or can be created.
    User { name: String },
    /// systemd runs, and answers.
    Systemd,
    /// systemd can bring the unit into this state.
    Unit {
        name: String,
        state: ServiceState,
        /// It has to start at boot afterward.
        is_enabled: bool,
    },
    /// The unit's first command exists, unless it's among the files that the run writes until then.
    FirstCommand { unit: String, written: Vec<String> },
    /// The kubelet runs, so that it can start a static pod.
    Kubelet,
    /// The engine answers, and has the container.
    Container(Container),
    /// No other program listens there.
    Port {
        endpoint: Endpoint,
        /// An etcd that listens there may be the member's own, which the run stops first.
        spares_etcd: bool,
    },
    /// The member's etcd starts.
    Trial(StartTrial),
}

/// A start of etcd as a cluster of its own, on loopback, with a scratch directory on the data's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartTrial {
    /// An absolute path, or `ENGINE:IMAGE:PROGRAM`.
    pub etcd: String,
    /// Empty for the user that runbook works as.
    pub user: String,
    /// The data directory, and the WAL's if that is outside of it.
    pub dirs: Vec<String>,
    /// The probe has asked it for its version, and got none.
    pub lacks_version: bool,
    /// A trial restore has already written the member's WAL, so a disk without room for another one
    /// proves nothing.
    pub has_wal: bool,
}

/// The preconditions of an action, without those that one of the `earlier` changes on its host may
/// still fulfill.
pub fn preconditions(action: &Action, earlier: &[&Action]) -> Vec<Precondition> {
    let mut all = runtime_preconditions(action);
    all.extend(action.resources().flat_map(resource_preconditions));
    if let Action::InstallArchive { bin_dir, .. } = action {
        all.push(Precondition::File { path: format!("{bin_dir}/etcd"), sha256: None });
    }
    if let Action::CopyBinary { dest, sha256, .. } = action {
        all.push(Precondition::File { path: dest.clone(), sha256: Some(sha256.clone()) });
    }
    all.retain(|precondition| !precondition.is_touched_by(earlier));
    all
}

fn runtime_preconditions(action: &Action) -> Vec<Precondition> {
    if let Action::Service { unit, manager: ServiceManager::Systemd, state, enabled, .. } = action {
        let unit = Precondition::Unit {
            name: unit.clone(),
            state: *state,
            is_enabled: *enabled == Some(true),
        };
        return vec![Precondition::Systemd, unit];
    }
    if let Action::StaticPod { manifest, aside, state, .. } = action {
        let mut all = vec![Precondition::File { path: manifest.clone(), sha256: None }];
        if *state != ServiceState::Running {
            let path = aside.clone();
            all.push(Precondition::Directory { path });
        }
        if *state != ServiceState::Stopped {
            all.push(Precondition::Kubelet);
        }
        return all;
    }
    if let Action::Container { container, .. } = action {
        return vec![Precondition::Container(container.clone())];
    }
    if *action == Action::DaemonReload {
        return vec![Precondition::Systemd];
    }
    Vec::new()
}

fn resource_preconditions(resource: Resource<'_>) -> Vec<Precondition> {
    match resource {
        Resource::File { path, state } => file_preconditions(path, state),
        Resource::DataDir { path, change, .. } => {
            let data_dir = path.to_owned();
            match change {
                DataDirChange::Archived => vec![Precondition::Movable { data_dir }],
                DataDirChange::MovedTo(to) => vec![
                    Precondition::Movable { data_dir },
                    Precondition::Directory { path: to.into() },
                ],
                // A trial restore has written to the same place.
                DataDirChange::Restored(_) | DataDirChange::Reinstated => Vec::new(),
            }
        }
        Resource::System(SystemChange::User(name)) => {
            vec![Precondition::User { name: name.into() }]
        }
        Resource::Service { .. }
        | Resource::Scratch { .. }
        | Resource::LocalFile { .. }
        | Resource::System(_)
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => Vec::new(),
    }
}

fn file_preconditions(path: &str, state: FileState<'_>) -> Vec<Precondition> {
    let path = path.to_owned();
    let sha256 = match state {
        FileState::Directory(_) => return vec![Precondition::Directory { path }],
        FileState::Absent => return vec![Precondition::File { path, sha256: None }],
        FileState::NewAccess(_) | FileState::AsBefore => return Vec::new(),
        // A digest could reveal a short secret.
        FileState::Written { content: FileContent::Secret(_), .. }
        | FileState::Line { .. }
        | FileState::Copied
        | FileState::SafetyCopy => None,
        FileState::Written { content, .. } => content.facts().sha256,
        FileState::Uploaded { sha256, .. } => sha256.map(str::to_owned),
    };
    let room = Precondition::Room { path: path.clone() };
    vec![Precondition::File { path, sha256 }, room]
}

/// What a member needs for its first start with new data.
pub fn start_preconditions(
    installation: &Installation<'_>,
    is_restored: bool,
    earlier: &[&Action],
) -> Vec<Precondition> {
    let spec = installation.spec;
    let spares_etcd = earlier.iter().any(|action| stopped(action).is_some());
    let ports = listen_endpoints(installation).into_iter();
    let mut all: Vec<_> =
        ports.map(|endpoint| Precondition::Port { endpoint, spares_etcd }).collect();
    // Another service that stops may be the one that has the port.
    if earlier.iter().filter_map(|action| stopped(action)).any(|name| name != spec.unit) {
        all.clear();
    }

    if installation.runtime == Runtime::Unit && spec.manager == ServiceManager::Systemd {
        let resources = earlier.iter().flat_map(|action| action.resources());
        all.push(Precondition::FirstCommand {
            unit: spec.unit.clone(),
            written: resources.filter_map(file_path).collect(),
        });
    }
    if let Some(etcd) = binary(installation) {
        all.push(Precondition::Trial(StartTrial {
            etcd: etcd.to_owned(),
            user: user(installation).to_owned(),
            dirs: spec.data_dirs(),
            lacks_version: (installation.facts.tool("etcd"))
                .is_some_and(|tool| tool.path == etcd && tool.version.is_empty()),
            has_wal: is_restored,
        }));
    }
    all.retain(|precondition| !precondition.is_touched_by(earlier));
    all
}

fn file_path(resource: Resource<'_>) -> Option<String> {
    let Resource::File { path, .. } = resource else {
        return None;
    };
    Some(path.to_owned())
}

fn stopped(action: &Action) -> Option<&str> {
    let (name, state) = action.service_state()?;
    (state == ServiceState::Stopped).then_some(name)
}

fn binary<'a>(installation: &Installation<'a>) -> Option<&'a str> {
    let found = installation.facts.tool("etcd");
    let found = found.map(|tool| tool.path.as_str());
    installation.unit_program().or(found)
}

fn user<'a>(installation: &Installation<'a>) -> &'a str {
    match installation.runtime {
        // Such a user only exists while its unit runs.
        Runtime::Unit if installation.has_dynamic_user() => "",
        Runtime::Unit => match installation.next_start() {
            Some(next) => &next.user,
            None => &installation.spec.user,
        },
        // Only root can reach the binaries in an image, and a maintenance pod has the member's user.
        Runtime::Process
        | Runtime::StaticPod(_)
        | Runtime::Container(_)
        | Runtime::Pod(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => "",
    }
}

/// Where the member will listen on its host's network. A proxy may have its advertised address, so
/// only its settings can tell.
fn listen_endpoints(installation: &Installation<'_>) -> Vec<Endpoint> {
    let spec = installation.spec;
    if spec.platform().is_isolated() {
        return Vec::new();
    }
    let (clients, peers) = match spec.listen_address {
        Some(listener) => {
            let peers = spec.peer_listener(spec.peer_address(), &installation.facts.addresses);
            (listener.to_string(), peers.to_string())
        }
        None => (spec.address.clone(), spec.peer_address().to_owned()),
    };
    let ports = [
        ("listen-client-urls", clients, spec.client_port),
        ("listen-peer-urls", peers, spec.peer_port),
    ];
    let settings = installation.start_settings();
    let mut endpoints = Vec::new();
    for (flag, address, port) in ports {
        if installation.settings.is_ours() {
            endpoints.push(Endpoint { address, port });
        } else {
            let urls = settings.list(flag).filter_map(EndpointUrl::parse);
            let kept = urls.filter(|url| url.port == port);
            endpoints.extend(kept.map(|url| Endpoint::from(&url)));
        }
    }
    endpoints
}

impl Precondition {
    /// Whether one of these actions may change the host's answer.
    pub fn is_touched_by(&self, actions: &[&Action]) -> bool {
        let mut resources = actions.iter().flat_map(|action| action.resources());
        match self {
            Self::File { path, .. }
            | Self::Directory { path }
            | Self::Movable { data_dir: path }
            | Self::NoData { data_dir: path } => resources.any(|other| changes_place(other, path)),
            Self::Room { .. } => resources.any(may_free_space),
            Self::Unit { .. } | Self::FirstCommand { .. } => resources.any(may_define_unit),
            Self::Trial(trial) => resources.any(|other| {
                may_define_unit(other)
                    || may_free_space(other)
                    || matches!(other, Resource::System(SystemChange::User(_)))
                    || matches!(other, Resource::File { path, .. } if is_within(&trial.etcd, path))
            }),
            Self::User { .. }
            | Self::Systemd
            | Self::Kubelet
            | Self::Container(_)
            | Self::Port { .. } => false,
        }
    }
}

/// Whether the path or a directory above it is changed. Writing a file shows nothing new about the
/// next write, so that doesn't count.
fn changes_place(resource: Resource<'_>, place: &str) -> bool {
    if let Resource::DataDir { path, .. } = resource {
        return is_within(place, path);
    }
    let Resource::File { path, state } = resource else {
        return false;
    };
    let changes_access = matches!(
        state,
        FileState::Directory(_)
            | FileState::NewAccess(_)
            | FileState::Absent
            | FileState::Written { content: FileContent::Link { .. }, .. }
    );
    changes_access && is_within(place, path)
}

fn may_free_space(resource: Resource<'_>) -> bool {
    matches!(
        resource,
        Resource::File { state: FileState::Absent, .. }
            | Resource::Cluster(ClusterChange::Defragment { .. })
    )
}

/// A patch only changes etcd's settings in a unit.
fn may_define_unit(resource: Resource<'_>) -> bool {
    if let Resource::File { path, state } = resource {
        let is_patch = matches!(state, FileState::Written { content: FileContent::Patched(_), .. });
        return path.contains("/systemd/") && !is_patch;
    }
    matches!(resource, Resource::System(SystemChange::Etcd { .. }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Access;

    fn write(path: &str) -> Action {
        Action::WriteFile {
            path: path.to_owned(),
            content: "text".into(),
            access: Access::default(),
        }
    }

    fn start() -> Action {
        Action::Service {
            unit: "etcd".to_owned(),
            manager: ServiceManager::Systemd,
            process: None,
            state: ServiceState::Running,
            enabled: Some(true),
            wait_s: 10,
        }
    }

    #[test]
    fn a_file_is_checked_unless_its_place_changes_first() {
        let directory =
            |path: &str| Action::Directory { path: path.to_owned(), access: Access::default() };
        let is_checked = |earlier: Action| {
            let all = preconditions(&write("/etc/etcd/etcd.conf"), &[&earlier]);
            all.iter().any(|one| matches!(one, Precondition::File { .. }))
        };
        assert!(is_checked(write("/etc/etcd/ca.crt")));
        assert!(is_checked(directory("/etc/etcd/pki")));
        assert!(!is_checked(directory("/etc/etcd")));
    }

    #[test]
    fn a_full_disk_only_counts_if_nothing_is_removed_first() {
        let removal = Action::RemoveFile { path: "/var/log/large".to_owned(), keeps_nothing: true };
        let needs_room = |earlier: &[&Action]| {
            let all = preconditions(&write("/etc/file"), earlier);
            all.iter().any(|one| matches!(one, Precondition::Room { .. }))
        };
        assert!(needs_room(&[]));
        assert!(!needs_room(&[&removal]));
    }

    #[test]
    fn a_unit_that_the_run_writes_only_needs_systemd() {
        assert_eq!(preconditions(&start(), &[]).len(), 2);
        assert_eq!(
            preconditions(&start(), &[&write("/etc/systemd/system/etcd.service")]),
            [Precondition::Systemd]
        );
    }
}
