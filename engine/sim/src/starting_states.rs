//! Starting states of a simulation: bare hosts, healthy clusters and damaged ones.

use std::collections::BTreeMap;

use runbook_model::host::{HostName, Install, MemberSpec, Scheme, peers_over_tls};
use runbook_model::quorum::quorum;

use crate::cluster::Store;
use crate::model::{ControlFile, Model, Service};

/// What all starting states have in common.
#[derive(Clone, Debug, Default)]
pub struct StartingConditions {
    pub members: BTreeMap<HostName, MemberSpec>,
    /// Units other than etcd that run on each host, including hosts without a member.
    pub units: BTreeMap<HostName, Vec<String>>,
    /// Files on the control host, by path.
    pub control: BTreeMap<String, ControlFile>,
    /// Paths on the control host that contain a snapshot of the cluster.
    pub snapshots: Vec<String>,
}

/// The data of the cluster when its snapshot is taken.
fn snapshot_store() -> Store {
    let mut store = Store::empty();
    for key in 0..4 {
        store.put(&format!("registry/{key}"), "as in the snapshot");
    }
    store
}

/// The same data, some writes later.
fn current_store() -> Store {
    let mut store = snapshot_store();
    store.put("registry/1", "written after the snapshot");
    store.put("registry/4", "written after the snapshot");
    store
}

/// Starting states by name.
pub fn starting_states(conditions: &StartingConditions) -> Vec<(&'static str, Model)> {
    let specs = &conditions.members;
    let mut states = vec![("fresh hosts", fresh_hosts(specs))];
    if !specs.is_empty() {
        let healthy = Model::formed(specs, &current_store());
        let lost = specs.len() - quorum(specs.len()) + 1;
        states.push(("a healthy cluster", healthy.clone()));
        if lost > 1 {
            states.push(("one member down", with_members_down(&healthy, specs, 1)));
        }
        if lost < specs.len() {
            states.push(("a majority down", with_members_down(&healthy, specs, lost)));
        }
        states.push(("every member down", with_members_down(&healthy, specs, specs.len())));
        if specs.len() > 1 {
            states.push(("a host that isn't a member yet", with_bare_host(specs)));
            states.push(("a member of a former cluster", with_former_member(&healthy, specs)));
        }
        states.push(("a database over its quota", over_quota(specs)));
        states.push(("members of an older minor version", with_older_version(&healthy)));
        if peers_over_tls(specs.values()) {
            states.push(("members that use http between peers", with_http_peers(specs)));
        }
    }
    for (_, model) in &mut states {
        add_conditions(model, conditions);
    }
    states
}

/// Hosts without members. etcd is only installed if the inventory says so.
pub(crate) fn fresh_hosts(specs: &BTreeMap<HostName, MemberSpec>) -> Model {
    let mut model = Model::bare(specs);
    for (name, spec) in specs {
        if let Some(host) = model.hosts.get_mut(name)
            && spec.install != Install::Present
        {
            host.tools.clear();
            host.users.clear();
        }
    }
    model
}

/// The last `down` members are stopped, and don't start at boot.
fn with_members_down(model: &Model, specs: &BTreeMap<HostName, MemberSpec>, down: usize) -> Model {
    let mut model = model.clone();
    for (name, spec) in specs.iter().rev().take(down) {
        let host = model.hosts.get_mut(name);
        if let Some(service) = host.and_then(|h| h.services.get_mut(&spec.unit)) {
            service.running = false;
            service.enabled = false;
        }
    }
    model.converge();
    model.quorum_losses.clear();
    model
}

/// The last host has no member; the others are a cluster.
fn with_bare_host(specs: &BTreeMap<HostName, MemberSpec>) -> Model {
    let mut others = specs.clone();
    let Some((name, spec)) = others.pop_last() else {
        return Model::default();
    };
    let mut model = Model::formed(&others, &current_store());
    let bare = fresh_hosts(&BTreeMap::from([(name, spec)]));
    model.hosts.extend(bare.hosts);
    model
}

/// The last host's member still runs in a cluster that no longer exists; the others are a cluster
/// that doesn't list it.
fn with_former_member(before: &Model, specs: &BTreeMap<HostName, MemberSpec>) -> Model {
    let mut model = with_bare_host(specs);
    if let Some((name, host)) = before.hosts.last_key_value() {
        model.hosts.insert(name.clone(), host.clone());
    }
    model.converge();
    model
}

/// The members still run the older version that they were started with: the binaries were replaced
/// since.
fn with_older_version(model: &Model) -> Model {
    let mut model = model.clone();
    let services = model.hosts.values_mut().flat_map(|h| h.services.values_mut());
    for etcd in services.filter_map(|s| s.etcd.as_mut()) {
        "3.4.23".clone_into(&mut etcd.version);
    }
    model
}

/// Every member's database has reached its quota, with overwritten values.
fn over_quota(specs: &BTreeMap<HostName, MemberSpec>) -> Model {
    over_quota_with(specs, &current_store())
}

/// The same, with this data.
pub(crate) fn over_quota_with(specs: &BTreeMap<HostName, MemberSpec>, store: &Store) -> Model {
    const QUOTA: u64 = 256 << 10;
    const VALUE: usize = 40_000;
    let mut specs = specs.clone();
    for spec in specs.values_mut() {
        spec.quota_bytes = Some(QUOTA);
    }
    let mut model = Model::formed(&specs, store);
    // Only the member that takes the write raises an alarm. Steps tend to choose the first one.
    if let Some(through) = specs.keys().next_back() {
        while model.put(through, "registry/0", &"7".repeat(VALUE)) {}
    }
    model
}

/// The inventory says https between peers, but the members still use http.
fn with_http_peers(specs: &BTreeMap<HostName, MemberSpec>) -> Model {
    let mut specs = specs.clone();
    for spec in specs.values_mut() {
        spec.peer_scheme = Some(Scheme::Http);
    }
    Model::formed(&specs, &current_store())
}

pub(crate) fn add_conditions(model: &mut Model, conditions: &StartingConditions) {
    const DIRS: [&str; 8] = [
        "/etc",
        "/etc/systemd/system",
        "/opt",
        "/usr/bin",
        "/usr/local/bin",
        "/var/lib",
        "/var/tmp",
        "/tmp",
    ];
    for (name, units) in &conditions.units {
        let host = model.hosts.entry(name.clone()).or_default();
        for unit in units {
            let service = Service { running: true, enabled: true, starts: 1, ..Service::default() };
            host.services.insert(unit.clone(), service);
        }
    }
    for host in model.hosts.values_mut() {
        let dirs = DIRS.map(|dir| (dir.to_owned(), "root".to_owned()));
        host.dirs.extend(dirs);
    }
    model.control.extend(conditions.control.clone());
    for path in &conditions.snapshots {
        model.put_snapshot(path, snapshot_store());
    }
}
