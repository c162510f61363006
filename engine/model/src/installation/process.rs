//! Which of the etcds that run on a host is the member.

use super::differences::{address_difference, client_urls};
use crate::cluster::MemberStatus;
use crate::facts::{EtcdProcess, HostFacts, Launcher};
use crate::host::{
    DEFAULT_CLIENT_PORT, DEFAULT_DATA_DIR, DEFAULT_UNIT, HostName, MemberSpec, ServiceManager,
};
use crate::view::View;

/// The running etcd that is this host's member, or that would collide with it. None if several
/// could be.
pub(crate) fn own_process<'a>(
    spec: &MemberSpec,
    facts: &'a HostFacts,
    view: &View,
) -> Option<&'a EtcdProcess> {
    match candidates(spec, facts, view)[..] {
        [process] => Some(process),
        _ => None,
    }
}

/// Says how to choose if several running etcds could be the member.
pub(crate) fn several_etcds(spec: &MemberSpec, facts: &HostFacts, view: &View) -> Option<String> {
    let found = candidates(spec, facts, view).into_iter();
    let dirs: Vec<_> = found.filter_map(|p| p.data_dir.as_deref()).collect();
    (dirs.len() > 1).then(|| {
        format!(
            "several etcds are running, with data in {}: set `etcd_data_dir` to that of the member",
            dirs.join(" and ")
        )
    })
}

/// The running etcds that could be this host's member. Next to the member's unit, an etcd with its
/// own unit, data directory and ports isn't one.
fn candidates<'a>(spec: &MemberSpec, facts: &'a HostFacts, view: &View) -> Vec<&'a EtcdProcess> {
    let service = facts.services.get(&spec.unit);
    let main_pid = service.map_or(0, |service| service.pid);
    let same_dir = |p: &&EtcdProcess| p.data_dir.as_ref() == Some(&spec.data_dir);
    let same_service = |p: &&EtcdProcess| {
        (main_pid != 0 && p.pid == main_pid) || p.launcher == Launcher::Unit(spec.unit.clone())
    };
    let same_port = |p: &&EtcdProcess| {
        let urls = client_urls(&p.settings);
        p.shows("listen-client-urls") && urls.iter().any(|url| url.port == spec.client_port)
    };
    let mut others_here = view.specs.values().filter(|other| {
        let machine = |host| view.facts(host).map(|f: &HostFacts| &f.machine_id);
        other.host != spec.host && machine(&other.host) == Some(&facts.machine_id)
    });
    let all = || facts.etcd_processes.iter();
    if facts.container.is_some() || spec.container.is_some() {
        // Other containers may have the same ports.
        return all()
            .find(|p| main_pid != 0 && p.pid == main_pid)
            .or_else(|| all().find(same_dir))
            .into_iter()
            .collect();
    }
    let systemd = spec.manager == ServiceManager::Systemd;
    let same_address = |p: &&EtcdProcess| address_difference(spec, &p.settings).is_none();
    // A second etcd with the member's directory only waits for its lock, or is about to exit.
    let found = all()
        .filter(same_dir)
        .find(same_service)
        .or_else(|| all().find(same_dir))
        .or_else(|| all().find(same_service).filter(|_| systemd))
        .or_else(|| all().filter(same_port).find(same_address))
        .or_else(|| all().find(same_port));
    let has_unit = service.is_some_and(|service| service.exists);
    if found.is_none() && systemd && !has_unit && others_here.next().is_none() {
        let others = all().filter(|p| p.data_dir.is_some() && !is_neighbor(spec, p));
        return others.collect();
    }
    found.into_iter().collect()
}

/// Whether an etcd with another data directory and client port belongs to another cluster, as for
/// Kubernetes' events. That takes an inventory that chose all three: a default may just be wrong.
fn is_neighbor(spec: &MemberSpec, process: &EtcdProcess) -> bool {
    let is_chosen = spec.unit != DEFAULT_UNIT
        && spec.data_dir != DEFAULT_DATA_DIR
        && spec.client_port != DEFAULT_CLIENT_PORT;
    is_chosen && matches!(process.launcher, Launcher::Unit(_) | Launcher::Pod)
}

impl View {
    /// The etcd that runs on a member's host and is this member, or would collide with it.
    pub fn member_process(&self, host: &HostName) -> Option<&EtcdProcess> {
        if let Some(pod) = self.pod(host) {
            return pod.started_s.map(|_| &pod.etcd);
        }
        own_process(self.specs.get(host)?, self.facts(host)?, self)
    }

    /// A member's quota in bytes: as it reports it (since 3.6), as it was started, or as the
    /// inventory sets it. None if all of them leave it to etcd.
    pub fn quota(&self, host: &HostName) -> Option<u64> {
        let reported = self.status_of(host).and_then(|status| status.quota);
        let started_with = || {
            let settings = &self.member_process(host)?.settings;
            let quota = settings.get("quota-backend-bytes")?.parse().ok();
            quota.filter(|bytes| *bytes > 0)
        };
        reported.or_else(started_with).or_else(|| self.specs.get(host)?.quota_bytes)
    }

    /// What a member reports, if it answers.
    pub(super) fn status_of(&self, host: &HostName) -> Option<&MemberStatus> {
        let mut serving = self.cluster.serving();
        serving.find_map(|(other, status)| (other == host).then_some(status))
    }
}
