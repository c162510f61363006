//! Observes everything that is needed: all hosts and members at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::cluster::{ClusterView, MemberProbe, MemberQuery};
use runbook_model::facts::{HostError, HostFacts, ProbeRequest};
use runbook_model::guard::{Guard, SETTLED_LAG, installation_probe};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::hostless::{PeerReports, is_accounted_for};
use runbook_model::plan::PlannedGuard;
use runbook_model::silence::{may_crash_soon, question_for_host};
use runbook_model::stored::DiskReading;
use runbook_model::view::{Needs, SnapshotFacts, View};
use runbook_model::vitals::Vitals;
use runbook_model::votes::VoteReading;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::evidence::{check_peer_certificates, first_sample};
use crate::further_answers::further_answers;
use crate::inspect::PendingInspection;
use crate::observe_again::align_indexes;
use crate::observe_data::read_copies;
use crate::world::{Observe, World};

/// Together three seconds: etcd's election timeout is one to two by default.
const STALE_LEADER_POLLS: usize = 15;
const STALE_LEADER_POLL_MS: u64 = 200;
/// Together five seconds, for a member that has just started to crash or to keep running.
const CRASH_POLLS: usize = 5;
const CRASH_POLL_MS: u64 = 1_000;

enum QueryResult {
    Host(HostName, Box<Result<HostFacts, HostError>>),
    Member(HostName, MemberProbe, Option<Box<Vitals>>),
    Snapshot(String, Box<SnapshotFacts>),
}

/// Observes what is needed, at most `forks` queries at a time. If a host or member doesn't answer,
/// the view has the reason.
///
/// Stops querying when dropped.
pub async fn observe<W: Observe + ?Sized>(
    world: &Arc<W>,
    needs: &Needs,
    specs: &BTreeMap<HostName, MemberSpec>,
    forks: usize,
) -> View {
    let semaphore = Arc::new(Semaphore::new(forks.max(1)));
    let mut view = query_all(world, needs, specs, &semaphore).await;

    // Only now: asking a member may have fetched the certificate from its host.
    describe_client_certificate(&**world, needs, &mut view);
    explain_silences(world, needs, &mut view, &semaphore).await;
    read_votes(&**world, &mut view, needs.votes).await;
    // Boxed, because it holds a query of a member, which is a large future.
    Box::pin(await_election_timeout(world, needs, &mut view)).await;
    align_indexes(world, &mut view, SETTLED_LAG).await;
    align_hashes(world, needs.query, &mut view).await;
    check_peer_certificates(&**world, &mut view, false);
    // The hosts' tests don't depend on the data, so they run while it is read.
    let inspection = (!needs.inspected.is_empty()).then(|| {
        let hosts = needs.inspected.iter().cloned().collect();
        PendingInspection::start(world, &view, hosts, needs.ignores_test_cache)
    });
    read_contents(world, needs, &mut view).await;
    Box::pin(read_copies(world, &mut view, needs)).await;
    let mut listed = view.cluster.membership().into_iter().flatten();
    if needs.peer_reports && !listed.all(|member| is_accounted_for(member, &view)) {
        view.peer_reports = Box::pin(peer_reports(&**world, &view)).await;
    }
    if needs.further_answers {
        view.further_answers = Box::pin(further_answers(world, &view)).await;
    }
    if let Some(inspection) = inspection {
        inspection.finish(&**world, &mut view).await;
    }
    view
}

/// The first round: probes the hosts, queries the members and reads the snapshots, all at once.
async fn query_all<W: Observe + ?Sized>(
    world: &Arc<W>,
    needs: &Needs,
    specs: &BTreeMap<HostName, MemberSpec>,
    semaphore: &Arc<Semaphore>,
) -> View {
    let mut tasks = JoinSet::new();
    for (host, request) in host_requests(&**world, needs, specs) {
        let world = world.clone();
        let semaphore = semaphore.clone();
        tasks.spawn(async move {
            let _permit = semaphore.acquire_owned().await;
            let facts = world.probe(&host, &request).await;
            QueryResult::Host(host, Box::new(facts))
        });
    }
    for (host, spec) in needs.members.clone() {
        let world = world.clone();
        let semaphore = semaphore.clone();
        let query = needs.query;
        let is_sampled = needs.vitals.contains(&host);
        tasks.spawn(async move {
            let _permit = semaphore.acquire_owned().await;
            let probe = world.member(&spec, query).await;
            let vitals = first_sample(&*world, &spec, is_sampled.then_some(&probe)).await;
            QueryResult::Member(host, probe, vitals)
        });
    }
    for (path, sha256) in needs.snapshots.clone() {
        let world = world.clone();
        tasks.spawn(async move {
            let facts = world.snapshot(&path, sha256.as_deref()).await;
            QueryResult::Snapshot(path.into(), Box::new(facts))
        });
    }

    let mut view = View {
        specs: specs.clone(),
        cluster: ClusterView::default(),
        now: world.now_ms().div_euclid(1000),
        ..View::default()
    };
    while let Some(result) = tasks.join_next().await {
        match result {
            Ok(QueryResult::Host(host, facts)) => {
                view.hosts.insert(host, *facts);
            }
            Ok(QueryResult::Member(host, probe, vitals)) => {
                view.vitals.extend(vitals.map(|vitals| (host.clone(), *vitals)));
                view.cluster.members.insert(host, probe);
            }
            Ok(QueryResult::Snapshot(path, facts)) => {
                view.snapshots.insert(path, *facts);
            }
            // A panic in a probe is a bug in runbook: don't hide it.
            Err(error) => {
                if let Ok(panic) = error.try_into_panic() {
                    std::panic::resume_unwind(panic);
                }
            }
        }
    }
    view
}

async fn peer_reports(world: &(impl Observe + ?Sized), view: &View) -> PeerReports {
    let mut all = PeerReports::new();
    for (host, _) in view.cluster.serving() {
        if let Some(spec) = view.specs.get(host) {
            all.insert(host.clone(), world.peer_report(spec).await);
        }
    }
    all
}

fn describe_client_certificate(world: &(impl Observe + ?Sized), needs: &Needs, view: &mut View) {
    let members = needs.members.values();
    view.client_not_after = members.filter_map(|spec| world.client_not_after(spec)).min();
    view.client_name = needs.members.values().find_map(|spec| world.client_name(spec));
}

pub(crate) async fn read_votes(
    world: &(impl Observe + ?Sized),
    view: &mut View,
    reading: VoteReading,
) {
    view.votes = Box::pin(world.votes(&view.cluster, reading)).await;
    if !view.quorum().is_lost() {
        return;
    }
    // A learner never starts an election, so it keeps reporting a leader that is gone.
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe
            && view.votes.voteless.contains(&status.member_id)
        {
            status.leader = 0;
        }
    }
}

fn host_requests(
    world: &(impl Observe + ?Sized),
    needs: &Needs,
    specs: &BTreeMap<HostName, MemberSpec>,
) -> BTreeMap<HostName, ProbeRequest> {
    let mut requests = needs.hosts.clone();
    let inspected = needs.inspected.iter().filter_map(|host| specs.get(host));
    for spec in inspected.filter(|spec| world.can_test_members() && spec.platform().has_own_host())
    {
        requests.entry(spec.host.clone()).or_default().merge(&installation_probe(spec));
    }
    requests
}

async fn read_contents<W: Observe + ?Sized>(world: &Arc<W>, needs: &Needs, view: &mut View) {
    let serving = view.cluster.serving().filter(|(_, status)| !status.is_learner);
    let voters: Vec<_> = serving.filter_map(|(host, _)| view.specs.get(host).cloned()).collect();
    if !needs.keys.is_empty() || !needs.programs().is_empty() {
        view.secrets = world.known_secrets();
    }
    for query in &needs.keys {
        let keys = Box::pin(world.keys(query, &voters)).await;
        view.keys.insert(query.clone(), keys.map(Arc::new));
    }
    if let Some(logins) = &needs.auth {
        let mut auth = Err("no voter responds".to_owned());
        for voter in &voters {
            auth = Box::pin(world.auth(voter, logins)).await;
            if auth.is_ok() {
                break;
            }
        }
        view.auth = Some(auth);
    }
}

/// Asks again if clients wrote between the members' answers.
async fn align_hashes<W: Observe + ?Sized>(world: &Arc<W>, query: MemberQuery, view: &mut View) {
    let Some(revision) = view.cluster.common_revision() else {
        return;
    };
    let query = MemberQuery { hash_at: Some(revision), ..query };
    let mut tasks = JoinSet::new();
    for (host, status) in view.cluster.serving() {
        let is_ahead = status.hash.is_some_and(|hash| hash.revision > revision);
        if let Some(spec) = view.specs.get(host).filter(|_| is_ahead).cloned() {
            let world = world.clone();
            tasks.spawn(async move { (world.member(&spec, query).await, spec.host) });
        }
    }
    for (probe, host) in tasks.join_all().await {
        if let (MemberProbe::Serving(again), Some(MemberProbe::Serving(status))) =
            (probe, view.cluster.members.get_mut(&host))
        {
            status.hash = again.hash.or(status.hash);
        }
    }
}

/// Asks the hosts of members that didn't answer why that is.
async fn explain_silences<W: Observe + ?Sized>(
    world: &Arc<W>,
    needs: &Needs,
    view: &mut View,
    forks: &Arc<Semaphore>,
) {
    // Only a recovery depends on whether a member that has just started stays up.
    let may_recover = needs.disks != DiskReading::None && !view.quorum().holds();

    let mut tasks = JoinSet::new();
    let hosts: Vec<_> = view.cluster.members.keys().cloned().collect();
    for host in hosts {
        let Some(request) = question_for_host(view, &host) else {
            view.explain_silence(&host, None);
            continue;
        };
        let world = world.clone();
        let forks = forks.clone();
        tasks.spawn(async move {
            let _permit = forks.acquire_owned().await;
            let answer = world.probe(&host, &request).await;
            (host, request, answer)
        });
    }

    for (host, request, mut answer) in tasks.join_all().await {
        let mut polls_left = if may_recover { CRASH_POLLS } else { 0 };
        while polls_left > 0
            && answer.as_ref().is_ok_and(|facts| may_crash_soon(view, &host, facts))
        {
            polls_left -= 1;
            world.sleep(CRASH_POLL_MS).await;
            answer = Box::pin(world.probe(&host, &request)).await;
        }
        view.explain_silence(&host, answer.ok().as_ref());
    }
}

/// A member notices the loss of quorum only after its election timeout, and reports a leader until
/// then. Asks such a member again.
async fn await_election_timeout<W: Observe + ?Sized>(
    world: &Arc<W>,
    needs: &Needs,
    view: &mut View,
) {
    // An answer is as old as the wait for the silent members. While quorum is unknown, the leader
    // may be real, so each member is asked only once more.
    for host in view.unconfirmed_led_members() {
        if let Some(spec) = needs.members.get(&host) {
            let probe = world.member(spec, needs.query).await;
            view.cluster.members.insert(host, probe);
        }
    }
    for _ in 0..STALE_LEADER_POLLS {
        let led = view.cluster.led_member();
        let led = led.filter(|_| view.has_stale_leader());
        let Some(spec) = led.and_then(|host| needs.members.get(host)) else {
            return;
        };
        world.sleep(STALE_LEADER_POLL_MS).await;
        let probe = world.member(spec, needs.query).await;
        view.cluster.members.insert(spec.host.clone(), probe);
    }
}

/// Observes what guards need, including a write test for each list of members that they name.
pub async fn observe_guards<W: World + ?Sized>(
    world: &Arc<W>,
    guards: &[&PlannedGuard],
    more: Needs,
    specs: &BTreeMap<HostName, MemberSpec>,
    forks: usize,
) -> View {
    let mut needs = more;
    for guard in guards {
        needs.merge(runbook_model::guard::needs(&guard.guard, specs));
    }
    let mut view = observe(world, &needs, specs, forks).await;
    let built_ins = guards.iter().flat_map(|planned| planned.guard.built_ins());
    for guard in built_ins {
        let Guard::Writable { members } = guard else {
            continue;
        };
        if view.written.contains_key(members) {
            continue;
        }

        // A learner neither takes writes nor reads with quorum. If no other member is named, all are used.
        let voters = |hosts: &mut dyn Iterator<Item = &HostName>| -> Vec<_> {
            hosts
                .filter_map(|host| specs.get(host))
                .filter(|spec| !spec.is_learner)
                .cloned()
                .collect()
        };
        let tested = match voters(&mut members.iter()) {
            none if none.is_empty() && !members.is_empty() => voters(&mut specs.keys()),
            named => named,
        };
        let result = world.write_probe(&tested).await;
        view.written.insert(members.clone(), result);
    }
    view
}
