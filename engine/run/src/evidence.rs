//! Gathers what a diagnosis needs beyond the view that guards have.
//!
//! A fault that a restore or a restart has just ended must not be reported. So a problem that a
//! member's read or metrics show only counts if a second sample, 1.5 s later, shows it too.
//! Likewise, if a serving member has just logged that it rejects or can't dial a peer, this waits
//! up to 7 s for etcd to log that again.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::client_path::client_ports;
use runbook_model::cluster::MemberProbe;
use runbook_model::data::CopySearch;
use runbook_model::data::found_data::may_need_rebuild;
use runbook_model::facts::{HostError, HostFacts, ProbeRequest};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::peer_tls::peer_checks;
use runbook_model::stored::DiskReading;
use runbook_model::view::{EvidenceQuestions, Needs, View};
use runbook_model::vitals::{RaftRead, Vitals};
use runbook_model::votes::VoteReading;
use tokio::task::JoinSet;

use crate::inspect::{PendingInspection, test_failed_members};
use crate::observe::read_votes;
use crate::observe_again::{align_indexes, read_indexes};
use crate::observe_data::read_copies;
use crate::world::Observe;

const FIRST_READ_MS: u64 = 1_000;
/// etcdctl's own default.
const SECOND_READ_MS: u64 = 5_000;
/// Between the two samples: long enough for a slow sync to end.
const PAUSE_MS: u64 = 1_500;
/// A member is only slow if this many reads in a row are.
const SLOW_READS: usize = 3;

/// Adds to a view what a diagnosis needs: logs, the paths between members, and data on disks. Unless
/// `is_deep`, it only inspects a healthy cluster's members, and leaves out large databases.
pub async fn gather_evidence<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    questions: EvidenceQuestions,
    is_deep: bool,
) {
    let needs = |view: &View| Needs {
        // With quorum, a large database isn't worth copying: the log says why a member doesn't start.
        disks: if is_deep && may_need_rebuild(view) {
            DiskReading::All
        } else {
            DiskReading::Quick
        },
        compared_bytes: if is_deep {
            u64::MAX
        } else if may_need_rebuild(view) {
            DiskReading::SMALL_DATABASE_BYTES
        } else {
            DiskReading::QUICK_BYTES
        },
        backups: view.backups.clone(),
        copies: if is_deep || may_need_rebuild(view) {
            CopySearch::Complete
        } else {
            CopySearch::Quick
        },
        ..Needs::default()
    };
    Box::pin(gather(world, view, questions, is_deep, &needs)).await;
}

/// Like a deep [`gather_evidence`], but it fetches no member's database, and only knows the backups'
/// manifests.
pub async fn gather_headers<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    questions: EvidenceQuestions,
) {
    let needs = |_: &View| Needs {
        disks: DiskReading::Headers,
        copies: CopySearch::Complete,
        ..Needs::default()
    };
    let backups = std::mem::take(&mut view.backups);
    Box::pin(gather(world, view, questions, true, &needs)).await;
    view.backups = backups;
}

async fn gather<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    questions: EvidenceQuestions,
    is_deep: bool,
    needs: &(dyn Fn(&View) -> Needs + Sync),
) {
    let votes = if is_deep { VoteReading::Complete } else { VoteReading::Quick };
    read_votes(&**world, view, votes).await;
    // `status` shows any lag, however small.
    align_indexes(world, view, 0).await;
    let led = view.specs.keys().filter(|host| view.is_led(host));
    // Nothing can be tried in a pod, so every status would say the same.
    let on_hosts = led.filter(|host| !view.lacks_own_host(host));
    let inspection = PendingInspection::start(world, view, on_hosts.cloned().collect(), is_deep);
    second_samples(world, view, is_deep).await;
    Box::pin(read_indexes(world, view)).await;
    let probes = start_probes(world, (questions.for_hosts)(view, is_deep));
    let needs = needs(view);
    Box::pin(read_copies(world, view, &needs)).await;
    add_answers(probes, view).await;
    check_peer_certificates(&**world, view, true);
    inspection.finish(&**world, view).await;
    try_client_ports(world, view).await;
    test_failed_members(world, (questions.failed_members)(view), view).await;
    confirm_complaints(world, view, questions, is_deep).await;
}

/// Adds to a view what the hosts' logs and the paths between members show. Unlike [`gather_evidence`],
/// it reads no data and tests no start, so a run may be changing the hosts meanwhile.
pub async fn gather_logs<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    questions: EvidenceQuestions,
) {
    add_answers(start_probes(world, (questions.for_hosts)(view, true)), view).await;
    check_peer_certificates(&**world, view, true);
    confirm_complaints(world, view, questions, true).await;
}

/// Has the members' hosts connect to the client ports that the control node only reaches through SSH.
async fn try_client_ports<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    let tunneled = view.cluster.serving().filter(|(_, one)| one.is_tunneled);
    let tunneled: Vec<_> = tunneled.map(|(host, _)| host.clone()).collect();
    let mut requests = BTreeMap::new();
    for (host, spec) in &view.specs {
        let ports = client_ports(spec, &tunneled, &view.specs).map(|(_, endpoint)| endpoint);
        let request = ProbeRequest { client_ports: ports.collect(), ..ProbeRequest::default() };
        if view.facts(host).is_some() && !request.client_ports.is_empty() {
            requests.insert(host.clone(), request);
        }
    }
    try_endpoints(world, requests, view).await;
}

/// Adds to the hosts' facts which of the connections in these requests they can make.
pub(crate) async fn try_endpoints<W: Observe + ?Sized>(
    world: &Arc<W>,
    requests: BTreeMap<HostName, ProbeRequest>,
    view: &mut View,
) {
    for (answer, host) in start_probes(world, requests).join_all().await {
        if let (Ok(answer), Some(Ok(facts))) = (answer, view.hosts.get_mut(&host)) {
            facts.endpoints.extend(answer.endpoints);
        }
    }
}

/// Reads the logs again, until etcd has repeated its complaints about peers, or they are too old to
/// count. A line from a few seconds ago may describe a fault that a run has just ended. For example,
/// a member that is stopping for a restore logs that it doesn't know its own peers.
async fn confirm_complaints<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    questions: EvidenceQuestions,
    is_deep: bool,
) {
    let mut waited_s = 0;
    while (questions.complaint_age_s)(view).is_some_and(|age_s| age_s >= waited_s) {
        world.sleep(1_000).await;
        waited_s += 1;
        let mut requests = (questions.for_hosts)(view, is_deep);
        requests.retain(|host, _| view.is_led(host));
        for request in requests.values_mut() {
            // The paths between the members are known, and a blocked one takes seconds to test.
            request.endpoints.clear();
        }
        add_answers(start_probes(world, requests), view).await;
    }
}

type Probes = JoinSet<(Result<HostFacts, HostError>, HostName)>;

fn start_probes<W: Observe + ?Sized>(
    world: &Arc<W>,
    requests: BTreeMap<HostName, ProbeRequest>,
) -> Probes {
    let mut probes = JoinSet::new();
    for (host, request) in requests {
        let world = world.clone();
        probes.spawn(async move { (world.probe(&host, &request).await, host) });
    }
    probes
}

async fn add_answers(probes: Probes, view: &mut View) {
    for (answer, host) in probes.join_all().await {
        let Some(Ok(facts)) = view.hosts.get_mut(&host) else {
            continue;
        };
        facts.log.unread = answer.as_ref().err().map(ToString::to_string);
        if let Ok(answer) = answer {
            facts.log = answer.log;
            facts.endpoints.extend(answer.endpoints);
            facts.services.extend(answer.services);
            facts.certificates.extend(answer.certificates);
            facts.add_pod_evidence(answer.pod);
        }
    }
}

/// Adds to a view the member lists on the disks.
pub async fn gather_member_lists<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    let needs = Needs {
        disks: DiskReading::Headers,
        copies: if view.serves_data() && view.quorum().voters > 1 {
            CopySearch::None
        } else {
            CopySearch::Quick
        },
        ..Needs::default()
    };
    Box::pin(read_copies(world, view, &needs)).await;
}

pub(crate) fn check_peer_certificates(
    world: &(impl Observe + ?Sized),
    view: &mut View,
    is_complete: bool,
) {
    view.refused_certificates =
        peer_checks(view, is_complete).iter().filter_map(|check| world.refusal(check)).collect();
}

/// Only a voter that knows a leader can read through Raft.
pub(crate) async fn first_sample(
    world: &(impl Observe + ?Sized),
    spec: &MemberSpec,
    probe: Option<&MemberProbe>,
) -> Option<Box<Vitals>> {
    probe.filter(|probe| matches!(probe, MemberProbe::Serving(status) if status.leader != 0 && !status.is_learner))?;
    let first = Box::pin(world.sample(spec, FIRST_READ_MS)).await?;
    Some(Box::new(Vitals { first, first_at_ms: world.now_ms(), second: None }))
}

async fn second_samples<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View, is_deep: bool) {
    let suspects = view.specs.values().filter(|spec| view.needs_second_sample(&spec.host, is_deep));
    let mut suspects: Vec<_> = suspects.cloned().collect();
    let vitals = suspects.iter().filter_map(|spec| view.vitals.get(&spec.host));
    if let Some(first_at_ms) = vitals.map(|vitals| vitals.first_at_ms).max() {
        world.sleep(pause_left_ms(first_at_ms, world.now_ms())).await;
    }
    for _ in 0..SLOW_READS {
        let mut tasks = JoinSet::new();
        for spec in suspects.drain(..) {
            let world = world.clone();
            tasks.spawn(async move { Some((world.sample(&spec, SECOND_READ_MS).await?, spec)) });
        }
        for (sample, spec) in tasks.join_all().await.into_iter().flatten() {
            let is_late = matches!(sample.read, RaftRead::Answered { .. })
                && view.is_slow_read(&spec.host, &sample.read);
            view.vitals.entry(spec.host.clone()).and_modify(|vitals| vitals.second = Some(sample));
            suspects.extend(is_late.then_some(spec));
        }
    }
}

/// The logins and probes since the first sample count toward the pause.
fn pause_left_ms(first_at_ms: i64, now_ms: i64) -> u64 {
    let passed_ms = u64::try_from(now_ms - first_at_ms).unwrap_or(0);
    PAUSE_MS.saturating_sub(passed_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_are_a_whole_pause_apart_even_if_the_clock_goes_back() {
        for (now_ms, left_ms) in [(5_000, 1_500), (6_200, 300), (9_000, 0), (1_000, 1_500)] {
            assert_eq!(pause_left_ms(5_000, now_ms), left_ms);
        }
    }
}
