//! Which of the etcds that run on a host is the member.

use super::differences::{address_difference, client_urls};
use super::has_member_settings;
use crate::cluster::MemberStatus;
use crate::endpoint_url::EndpointUrl;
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
        let others = all().filter(|p| p.data_dir.is_some() && !is_neighbor(spec, p, view));
        return others.collect();
    }
    found.into_iter().collect()
}

/// Whether an etcd with another unit, data directory and client port belongs to another cluster, as
/// for Kubernetes' events. Defaults may just be wrong, so that takes an inventory that chose all
/// three, or evidence from the other members.
fn is_neighbor(spec: &MemberSpec, process: &EtcdProcess, view: &View) -> bool {
    let is_chosen = spec.unit != DEFAULT_UNIT
        && spec.data_dir != DEFAULT_DATA_DIR
        && spec.client_port != DEFAULT_CLIENT_PORT;
    matches!(process.launcher, Launcher::Unit(_) | Launcher::Pod)
        && (is_chosen || has_unlisted_port(process, view) || runs_beside_a_member(process, view))
}

/// Whether the member list is known, and no member has this etcd's peer port.
fn has_unlisted_port(process: &EtcdProcess, view: &View) -> bool {
    let port = |url: &str| EndpointUrl::parse(url).map(|url| url.port);
    let own: Vec<_> = process.settings.list("initial-advertise-peer-urls").map(port).collect();
    view.cluster.membership().is_some_and(|listed| {
        let mut urls = listed.iter().flat_map(|member| &member.peer_urls);
        !own.is_empty() && !urls.any(|url| own.contains(&port(url)))
    })
}

/// Whether the same unit runs on another host, where the member has a unit of its own.
fn runs_beside_a_member(process: &EtcdProcess, view: &View) -> bool {
    let Launcher::Unit(unit) = &process.launcher else {
        return false;
    };
    let hosts = view.specs.values().filter_map(|spec| Some((spec, view.facts(&spec.host)?)));
    hosts.filter(|(spec, _)| spec.unit != *unit).any(|(spec, facts)| {
        let next = facts.services.get(&spec.unit).and_then(|own| own.next_start.as_ref());
        let is_beside = |other: &EtcdProcess| {
            other.launcher == process.launcher && other.data_dir.as_ref() != Some(&spec.data_dir)
        };
        next.is_some_and(|next| has_member_settings(&next.settings))
            && facts.etcd_processes.iter().any(is_beside)
    })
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
