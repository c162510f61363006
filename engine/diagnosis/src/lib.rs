//! What is wrong with a cluster, and what would help.
//!
//! [`evidence_requests`] says what to ask hosts beyond the usual view, [`diagnose`] names the causes,
//! and [`remedies`] lists the runs that could repair them, the least harmful first. All are pure
//! functions. A remedy isn't advice yet: [`advice`] has it planned first, and drops it if a
//! guard refuses.
//!
//! ```text
//! View with evidence  --diagnose-->  Findings  --remedies-->  candidates  --plan-->  Advice
//! ```
//!
//! A repair is chosen in this order:
//!
//! 1. `log.rs` finds the last error in each member's log. The table of known lines is in
//!    `etcd_log/` of `engine/model`, because the host's probe also uses it to select the lines to
//!    send.
//! 2. `last_error.rs` weighs that error against what the host shows now.
//! 3. `situation.rs` assigns each member a state. A known cause only narrows that state.
//! 4. `ladder.rs` uses the states to choose between a task for a person, a start, a replacement and
//!    a rebuild. `unexplained.rs` has what is left for members that fail for no known cause.
//! 5. `dead_hosts.rs` offers the rebuilds that leave out an unreachable host, whose plans ask for
//!    `attested-dead`. If the cluster has quorum, it offers the member's removal as a choice, but
//!    never recommends it.
//!
//! Each candidate is a `Remedy` with a `Job`, which names a shipped runbook and its parameters.
//! `repair` executes the recommended plan as an ordinary run. For k3s, RKE2 and k0s,
//! `distribution/` takes the place of the ladder.
//!
//! If no member responds, the member list comes from the members' disks, or else from their
//! configuration (`member_list.rs` in `engine/model`). `status`, `repair`, `adopt` and the guards
//! all get that list from the view. The logs and failures of a second etcd on a host never count as
//! the member's.
//!
//! The diagnosis also runs beside the executor while a run waits for members (`run/waiting.rs` in
//! `engine/operations`). `waiting.rs` in this crate then drops the findings that the run causes
//! itself.

pub mod advice;
mod by_hand;
mod clues;
mod cluster;
mod container;
pub mod control_plane;
mod cures;
mod dead_hosts;
pub mod distribution;
pub mod explain;
mod finding;
mod harmless_start;
mod health;
pub mod kubernetes;
mod ladder;
mod last_error;
mod log;
mod member;
mod peers;
mod performance;
mod pod;
mod pod_remedies;
mod rebuild;
mod remedy;
mod situation;
mod split_brain;
mod supervisors;
mod unexplained;
mod unjoined;
mod unseen;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

pub use clues::public_settings;
pub use dead_hosts::HOSTS_ARE_GONE;
pub use finding::{Cause, Finding};
pub use harmless_start::{StartDoubt, databases_to_check, start_doubt};
pub use health::Health;
pub use ladder::{prevent_any_run, remedies};
pub use performance::earlier_slow_writes;
pub use pod::is_starting;
pub use pod::rollout::pending_rollout;
pub use rebuild::{DISCARD, WRITES_SINCE_BACKUP, pass_snapshot};
pub use remedy::{Doubt, Override, Remedies, Remedy, Rival, Unfit};
pub use split_brain::{SplitBrain, split_brain};
pub use unseen::{not_checked, unchecked_data};
pub use waiting::obstacles;

use runbook_model::cluster::MemberProbe;
use runbook_model::etcd_log::log_output;
use runbook_model::facts::{EvidenceQuery, ProbeRequest, ServiceQuery};
use runbook_model::guard::{peers, service};
use runbook_model::host::{HostName, MemberSpec, ServiceManager};
use runbook_model::inspection::{Defect, Subject};
use runbook_model::installation::Runtime;
use runbook_model::peer_tls::PEER_FILES;
use runbook_model::view::{EvidenceQuestions, View};
use runbook_model::vitals::RaftRead;

use self::supervisors::Supervisors;

/// What [`diagnose`] needs to know beyond the usual view.
pub const QUESTIONS: EvidenceQuestions = EvidenceQuestions {
    for_hosts: evidence_requests,
    failed_members: supervisors::failed_members,
    complaint_age_s,
};

const KUBELET: &str = "kubelet";

/// Everything that is wrong: first with each member, then with the cluster. Empty if it is healthy.
pub fn diagnose(view: &View) -> Vec<Finding> {
    if let Some(twice) = cluster::listed_twice(view) {
        return vec![twice];
    }

    let members = view.specs.values();
    let mut findings: Vec<_> = members.flat_map(|spec| member::findings(spec, view)).collect();
    findings.extend(view.specs.values().filter_map(|spec| member::missing_vote(spec, view)));
    findings.extend(cluster::findings(view));
    findings.extend(by_hand::better_copies(view));
    if let Some(split) = split_brain(view)
        && split.is_serious
    {
        findings.push(split.finding);
    }
    // Then no one has to search for the reason.
    if findings.iter().any(|found| matches!(found.cause, Cause::PeerRefused | Cause::CutOff)) {
        for found in findings
            .iter_mut()
            .filter(|found| matches!(found.cause, Cause::NoLeader | Cause::CannotServe))
        {
            found.task = None;
        }
    }
    findings.into_iter().map(|found| pod::adapt_task(found, view)).collect()
}

/// What deserves a look, but keeps no member from serving. No cause of the `findings` is repeated.
pub fn warnings(view: &View, findings: &[Finding]) -> Vec<Finding> {
    let of_member = |spec: &MemberSpec| {
        let facts = view.facts(&spec.host).filter(|_| view.is_led(&spec.host));
        let restarts = facts.and_then(|facts| match view.runtime(&spec.host)? {
            Runtime::Pod(pod) => pod::restarts(pod, view.now),
            Runtime::Unit
            | Runtime::Process
            | Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => Supervisors { spec, facts }.restarts(),
        });
        let risk = facts.and_then(container::data_risk);
        let all = performance::warnings(&spec.host, view)
            .into_iter()
            .chain(risk)
            .chain(restarts)
            .chain(member::wrong_list(spec, view))
            .chain(facts.and_then(|_| not_restartable(&spec.host, view)))
            .chain(by_hand::unsupervised(&spec.host, view))
            .chain(peers::refusal(spec, view));
        Vec::from_iter(all.map(|found| pod::adapt_task(found.on(&spec.host), view)))
    };
    let all = view
        .specs
        .values()
        .flat_map(of_member)
        .chain(performance::elections(view))
        .chain(peers::closed_to_clients(view))
        .chain(pending_rollout(view))
        .chain(split_brain(view).map(|split| split.finding))
        .chain(kubernetes::expired_certificates(view))
        .chain(by_hand::unused_copies(view));
    all.filter(|new| {
        !findings.iter().any(|known| (known.cause, &known.host) == (new.cause, &new.host))
    })
    .collect()
}

/// The members that won't start after a reboot, because their units are disabled. A run also disables
/// a unit to keep its member from starting, so this only lists members that serve or are stopped.
pub fn disabled_units<'a>(view: &'a View, findings: &[Finding]) -> Vec<&'a MemberSpec> {
    let is_disabled = |spec: &&MemberSpec| {
        let mut own = findings.iter().filter(|found| found.host.as_ref() == Some(&spec.host));
        let facts = view.facts(&spec.host);
        own.all(|found| found.cause == Cause::Stopped)
            && facts.is_some_and(|facts| Supervisors { spec, facts }.is_disabled())
    };
    view.specs.values().filter(is_disabled).collect()
}

/// See [`EvidenceQuestions::complaint_age_s`].
fn complaint_age_s(view: &View) -> Option<i64> {
    let serving = view.specs.values().filter(|spec| view.is_led(&spec.host));
    serving
        .filter_map(|spec| peers::refusal(spec, view))
        .chain(split_brain(view).map(|split| split.finding))
        .filter_map(|finding| finding.log_age_s)
        .max()
}

fn not_restartable(host: &HostName, view: &View) -> Option<Finding> {
    let defects = view.inspection.as_ref()?.defects();
    let defects: Vec<_> = defects.filter(|defect| defect.host == host).collect();
    if defects.is_empty() {
        return None;
    }

    // The cause of a failed connection is usually not on the host that has tried it.
    let is_path = |defect: &Defect<'_>| matches!(defect.subject, Subject::PathTo(_));
    let task = if defects.iter().all(is_path) {
        "before any member restarts, check that peer's address, its `listen-peer-urls`, and the firewalls"
    } else {
        "correct that before any member restarts"
    };
    let evidence: BTreeSet<_> = defects.iter().map(|defect| defect.what.to_owned()).collect();
    let summary = "it runs, but may not serve after its next start";
    let finding = Finding::new(Cause::NotRestartable, summary);
    Some(finding.shown_by(evidence).with_task(task))
}

/// The files that say how the member runs.
fn files_of(spec: &MemberSpec, view: &View) -> Option<Vec<String>> {
    let installation = view.installation_on_host(&spec.host)?;
    let settings = installation.start_settings();
    let sources = settings.iter().filter_map(|(_, setting)| setting.source.split(':').next());
    let mut all = BTreeSet::from_iter(
        sources.chain(settings.files()).chain(installation.unit_program()).map(str::to_owned),
    );
    if let Some(service) = installation.service() {
        all.extend(service.sources.iter().cloned().chain(service.runtime().manifest_path()));
    }
    Some(all.into_iter().filter(|path| path.starts_with('/')).collect())
}

/// Whether a member that serves may have a recent past that only its host knows.
fn has_history(spec: &MemberSpec, view: &View) -> bool {
    if !performance::has_just_started(&spec.host, view) {
        return performance::witness_of_elections(view).is_some_and(|(host, _)| *host == spec.host);
    }
    let service = view.installation_on_host(&spec.host).and_then(|found| found.service());
    service.is_some_and(|service| service.restarts > 0 || service.runtime().is_started_by_kubelet())
}

/// What else to ask of each host. Unless `is_deep`, that is nothing if all members work well.
pub fn evidence_requests(view: &View, is_deep: bool) -> BTreeMap<HostName, ProbeRequest> {
    let answering = view.specs.keys().filter(|host| view.facts(host).is_some());
    let answering: Vec<_> = answering.cloned().collect();
    let is_leaderless = view.cluster.members.values().any(MemberProbe::has_no_leader);
    let is_stuck = view
        .vitals
        .values()
        .any(|vitals| matches!(vitals.latest().read, RaftRead::TimedOut { .. }));
    let tries_peers = is_deep || is_stuck || is_leaderless || !view.quorum().holds();
    let terms = || view.cluster.serving().map(|(_, status)| status.raft_term);
    let is_electing = terms().min() != terms().max();
    let request = |spec: &MemberSpec| {
        let is_healthy = view.is_led(&spec.host);
        let installation = view.installation_on_host(&spec.host);
        let settings = installation.as_ref().and_then(|found| found.running_settings());
        let current = installation.as_ref().and_then(|found| found.current_settings());
        let peers = peers(spec, &answering, &view.specs).filter(|_| tries_peers);
        let is_needed = view.facts(&spec.host).is_some()
            && (!is_healthy
                || tries_peers
                || is_electing
                || pod::rollout::has_several_templates(view)
                || !view.refused_certificates.is_empty()
                || has_history(spec, view)
                || split_brain::is_at_risk(&spec.host, view)
                || performance::has_shaky_paths(view)
                || performance::is_any_slow(view));
        is_needed.then(|| ProbeRequest {
            endpoints: peers.map(|(_, endpoint)| endpoint).collect(),
            services: vec![ServiceQuery {
                unit: KUBELET.to_owned(),
                manager: ServiceManager::Systemd,
                run_dir: None,
            }],
            certificates: PEER_FILES
                .iter()
                .filter_map(|flag| Some(settings?.get(flag)?.to_owned()))
                .collect(),
            pod_obstacles: spec.is_pod && !is_healthy,
            log_of: (!is_healthy).then(|| spec.unit.clone()),
            evidence: Some(EvidenceQuery {
                service: service(spec),
                is_static_pod: installation
                    .is_some_and(|found| matches!(found.runtime, Runtime::StaticPod(_))),
                data_dir: container::own_part_of_volume(spec)
                    .unwrap_or_else(|| spec.data_dir.clone()),
                pid: view.member_process(&spec.host).map(|process| process.pid),
                log_output: current.map_or("stderr", log_output).to_owned(),
                // A distribution starts as root, and gives the data to etcd's user itself.
                user: match view.runtime(&spec.host) {
                    Some(Runtime::Embedded(_)) => "root".to_owned(),
                    Some(
                        Runtime::Unit
                        | Runtime::Process
                        | Runtime::StaticPod(_)
                        | Runtime::Container(_)
                        | Runtime::Pod(_)
                        | Runtime::Unmanaged(_),
                    )
                    | None => spec.user.clone(),
                },
                peer_port: spec.peer_port,
                files: files_of(spec, view).unwrap_or_default(),
            }),
            ..ProbeRequest::default()
        })
    };
    let specs = view.specs.iter();
    specs.filter_map(|(host, spec)| Some((host.clone(), request(spec)?))).collect()
}

/// Members that answer, or that run with a certificate which no one accepts.
pub(crate) fn running_members(member: &HostName, view: &View) -> usize {
    let runs = |(host, probe): &(&HostName, &MemberProbe)| {
        probe.has_no_leader()
            || matches!(probe, MemberProbe::Serving(_))
            || view.refused_certificates.iter().any(|refused| refused.owner == **host)
    };
    let may_vote = |(host, _): &(&HostName, &MemberProbe)| {
        view.cluster.status(host).is_none_or(|status| view.votes.has_vote(status))
    };
    // Members of different clusters don't vote for each other.
    let own_id = view.cluster.status(member).map(|status| status.cluster_id);
    let is_foreign = |host| {
        let id = view.cluster.status(host).map(|status| status.cluster_id);
        id.zip(own_id).is_some_and(|(id, own)| id != own)
    };
    let members = view.cluster.members.iter().filter(runs).filter(may_vote);
    members.filter(|(host, _)| !is_foreign(host)).count()
}
