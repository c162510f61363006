//! What is wrong with a cluster, and what would help.
//!
//! [`evidence_requests`] says what to ask hosts beyond the usual view, [`diagnose`] names the causes,
//! and [`remedies`] lists the runs that could repair them, the least harmful first. All are pure
//! functions. A remedy isn't advice yet: the caller plans it first, and drops it if a guard refuses.

mod cluster;
mod finding;
mod last_words;
mod log;
mod member;
mod rebuild;
mod remedy;
mod restored_alone;

use std::collections::BTreeMap;

pub use finding::{Cause, Finding};
pub use last_words::last_words;
pub use log::log_patterns;
pub use remedy::{Override, Remedies, Remedy, remedies};

use crate::cluster::MemberProbe;
use crate::facts::{EvidenceQuery, ProbeRequest, ServiceQuery};
use crate::guard::{peers, service};
use crate::host::{HostName, MemberSpec, ServiceManager};
use crate::view::View;

const KUBELET: &str = "kubelet";

/// Everything that is wrong: first with each member, then with the cluster. Empty if it is healthy.
pub fn diagnose(view: &View) -> Vec<Finding> {
    let members = view.specs.values();
    let mut findings: Vec<_> = members
        .flat_map(|spec| member::findings(spec, view))
        .collect();
    findings.extend(cluster::findings(view));
    findings
}

/// What else to ask of each host. Unless `is_deep`, that is nothing if all members serve.
pub fn evidence_requests(view: &View, is_deep: bool) -> BTreeMap<HostName, ProbeRequest> {
    let answering = view.specs.keys().filter(|host| view.facts(host).is_some());
    let answering: Vec<_> = answering.cloned().collect();
    let is_leaderless = view
        .cluster
        .members
        .values()
        .any(MemberProbe::has_no_leader);
    let tries_peers = is_deep || is_leaderless || !view.quorum().holds();
    let terms = || view.cluster.serving().map(|(_, status)| status.raft_term);
    let is_electing = terms().min() != terms().max();
    let request = |spec: &MemberSpec| {
        let is_healthy = view
            .cluster
            .status(&spec.host)
            .is_some_and(|s| s.leader != 0);
        let peers = peers(spec, &answering, &view.specs).filter(|_| tries_peers);
        let is_needed =
            view.facts(&spec.host).is_some() && (!is_healthy || tries_peers || is_electing);
        is_needed.then(|| ProbeRequest {
            endpoints: peers.map(|(_, endpoint)| endpoint).collect(),
            services: vec![ServiceQuery {
                unit: KUBELET.to_owned(),
                manager: ServiceManager::Systemd,
                run_dir: None,
            }],
            log_of: (!is_healthy).then(|| spec.unit.clone()),
            evidence: Some(EvidenceQuery {
                service: service(spec),
                data_dir: spec.data_dir.clone(),
                user: spec.user.clone(),
            }),
            ..ProbeRequest::default()
        })
    };
    let specs = view.specs.iter();
    specs
        .filter_map(|(host, spec)| Some((host.clone(), request(spec)?)))
        .collect()
}

impl View {
    /// Whether no proper cluster works, so that disks and backups are worth reading whole.
    pub fn may_need_rebuild(&self) -> bool {
        !self.quorum().holds() || restored_alone::is_scattered(self)
    }
}
