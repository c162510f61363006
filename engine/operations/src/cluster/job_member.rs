//! Chooses the member that a CronJob on a control plane node saves.
//!
//! The scheduler doesn't know which members work, and may put every attempt beside a broken one. So the
//! job also queries the others. It never probes its host, which is only a pod.
//!
//! Their addresses may come from old records, and a clone of the cluster has the same records. So another
//! member only counts if its cluster is this node's.

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;

use runbook_backups::{Backups, FoundMembers, KnownMembers, MemberMachine, NodeJob};
use runbook_model::advice::command::STATUS;
use runbook_model::cluster::{Member, MemberProbe, MemberQuery, MemberStatus};
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::host::MemberSpec;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;
use serde_json::json;
use tokio::task::JoinSet;

use super::RealWorld;
use super::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories::{self, overrides};
use crate::inputs::node_job;
use crate::inputs::request::{ClusterRequest, RunbookRequest};

/// Members don't answer at the same moment, so a difference of this many entries shows no lag.
const LAG_TOLERANCE: u64 = 100;

/// A member that could be saved.
struct Candidate<'a> {
    spec: &'a MemberSpec,
    status: &'a MemberStatus,
    /// The member on this node, if the candidate is another one.
    bypassed: Option<MemberMachine>,
}

/// The request, with the address of the member to save. Fails if no member can be saved.
pub(crate) fn choose(
    request: &RunbookRequest,
    job: &NodeJob,
    backups: &Backups,
    context: &Context,
) -> Result<RunbookRequest, Failure> {
    let (own_spec, world) = open(&request.cluster(), backups, context)?;
    let first = query(&world, vec![own_spec.clone()], context)?;
    let own = first.first().and_then(|(_, probe)| probe.status());
    let listed = own.iter().flat_map(|status| other_members(status));
    let mut urls: Vec<_> = listed.flat_map(|m| m.client_urls.clone()).collect();

    // A member that has lost its data may have started a cluster of its own.
    let mut known = vec![job.scheduled_members()];
    if urls.is_empty() || !own.is_some_and(is_working) {
        // The newest come first. The run reports a store that can't be read.
        known.splice(..0, job.recorded_members(backups).unwrap_or_default());
        urls.extend(known.iter().flat_map(|one| one.client_urls.clone()));
    }

    // The node's own member is queried again, so that all answers are of the same moment.
    let answers = query(&world, specs_for(&own_spec, &urls), context)?;
    let candidates = answers.iter().filter_map(|(spec, probe)| {
        let status = probe.status().filter(|status| !status.is_learner)?;
        let bypassed = if *spec == own_spec {
            None
        } else {
            Some(own_member(status, &job.machine, &known, is_local)?)
        };
        Some(Candidate { spec, status, bypassed })
    });
    let Some(chosen) = best(candidates.collect()) else {
        return Err(no_member(&answers));
    };

    let mut request = request.clone();
    if chosen.bypassed.is_some() {
        let own_answer = answers.iter().find(|(spec, _)| *spec == own_spec);
        let why = own_answer.and_then(|(_, probe)| fault(probe));
        context.warn(escape(&format!(
            "saving the member at {} instead of this node's: {}",
            chosen.spec.client_url(),
            why.unwrap_or("it lacks data that the others have")
        )));
        let place = json!({"etcd_address": chosen.spec.address, "etcd_client_port": chosen.spec.client_port});
        request.inventory.variables.extra.push(place.to_string());
    }
    let listed = chosen.status.members.iter().flatten();
    let found = FoundMembers {
        bypassed: chosen.bypassed,
        client_urls: listed.flat_map(|m| m.client_urls.clone()).collect(),
    };
    node_job::remember(found, context);
    Ok(request)
}

/// The job's inventory has one host, its node.
fn open(
    request: &ClusterRequest,
    backups: &Backups,
    context: &Context,
) -> Result<(MemberSpec, Arc<RealWorld>), Failure> {
    let inventory = inventories::read(&request.inventory, context)?;
    let hosts = inventories::group_hosts(&inventory, &request.group)?;
    let specs = inventory.members_of(&request.group, &overrides(&request.connection));
    let Some(spec) = specs.map_err(inventories::failure)?.into_iter().next() else {
        return Err(Failure::input("the job's inventory has no member", None));
    };
    let target = Target {
        inventory: &inventory,
        hosts: &hosts,
        members: [(spec.host.clone(), spec.clone())].into(),
        needs_login: true,
        backup_keys: backups.keys().clone(),
    };
    let world = Cluster::open(target, &request.connection, context)?.world;
    Ok((spec, world))
}

/// `own`, and a spec for each other URL.
fn specs_for(own: &MemberSpec, urls: &[String]) -> Vec<MemberSpec> {
    let urls = urls.iter().filter_map(|url| EndpointUrl::parse(url));
    let others =
        urls.map(|url| MemberSpec { address: url.host, client_port: url.port, ..own.clone() });
    let all = others.chain([own.clone()]);
    let by_url: BTreeMap<_, _> = all.map(|spec| (spec.client_url(), spec)).collect();
    by_url.into_values().collect()
}

fn query(
    world: &Arc<RealWorld>,
    specs: Vec<MemberSpec>,
    context: &Context,
) -> Result<Vec<(MemberSpec, MemberProbe)>, Failure> {
    let query = MemberQuery { timeout_ms: MEMBER_TIMEOUT_MS, ..MemberQuery::default() };
    context.block_on(async {
        let mut queries = JoinSet::new();
        for spec in specs {
            let world = Arc::clone(world);
            queries.spawn(async move {
                let probe = world.member(&spec, query).await;
                (spec, probe)
            });
        }
        let mut answers = queries.join_all().await;
        answers.sort_by_cached_key(|(spec, _)| spec.client_url());
        Ok(answers)
    })
}

fn other_members(status: &MemberStatus) -> impl Iterator<Item = &Member> {
    let listed = status.members.iter().flatten();
    listed.filter(|member| member.id != status.member_id)
}

fn status_fault(status: &MemberStatus) -> Option<&'static str> {
    let mut alarms = status.alarms.iter();
    if status.is_learner {
        Some("it is a learner")
    } else if status.leader == 0 {
        Some("it has no leader")
    } else if alarms.any(|alarm| alarm.kind == "CORRUPT" && alarm.member_id == status.member_id) {
        Some("it has the alarm CORRUPT")
    } else {
        None
    }
}

fn is_working(status: &MemberStatus) -> bool {
    status_fault(status).is_none()
}

fn fault(probe: &MemberProbe) -> Option<&str> {
    match probe {
        MemberProbe::Serving(status) => status_fault(status),
        MemberProbe::Silent { detail, .. } => Some(detail),
    }
}

/// The member on this node, as the cluster of `other` has it. None if that isn't this node's cluster.
fn own_member(
    other: &MemberStatus,
    machine: &str,
    known: &[KnownMembers],
    is_local: impl Fn(&str) -> bool,
) -> Option<MemberMachine> {
    let is_here = |member: &MemberMachine| member.addresses().iter().any(|host| is_local(host));
    let listed = other.members.iter().flatten().map(|member| {
        // A member that has never started has no client URL. With its ID, the URL that it publishes
        // later could look like a clone's.
        let (id, client_urls) = if member.client_urls.is_empty() {
            (String::new(), member.peer_urls.clone())
        } else {
            (format!("{:x}", member.id), member.client_urls.clone())
        };
        MemberMachine {
            id,
            peer_urls: member.peer_urls.clone(),
            client_urls,
            machine: machine.to_owned(),
            hosts: Vec::new(),
        }
    });

    // The member may have been removed, or advertise an address that its node doesn't have.
    let cluster_id = format!("{:x}", other.cluster_id);
    let rosters = known.iter().map(|one| &one.roster);
    let earlier = rosters
        .filter(|roster| roster.cluster_id == cluster_id)
        .flat_map(|roster| &roster.members)
        .filter(|member| member.machine == machine);
    listed.chain(earlier.cloned()).find(is_here)
}

/// Whether the node has this address. Connecting a UDP socket sends nothing. Binding one would prove
/// nothing, because nodes with keepalived may bind any address.
fn is_local(host: &str) -> bool {
    let Ok(address) = host.parse::<IpAddr>() else {
        return false;
    };
    let any = if address.is_ipv4() { "0.0.0.0" } else { "::" };
    let source = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect((address, 1))?;
        socket.local_addr()
    });
    source.is_ok_and(|source| source.ip() == address)
}

/// The node's own member, unless another one has better data. Reading the whole store would slow the
/// leader down, so a follower comes next.
fn best(candidates: Vec<Candidate<'_>>) -> Option<Candidate<'_>> {
    let mut members = BTreeMap::new();
    for candidate in &candidates {
        let status = candidate.status;
        members.insert((status.cluster_id, status.member_id), status);
    }
    let own = candidates.iter().find(|one| one.bypassed.is_none());
    let own_id = own.map(|own| (own.status.cluster_id, own.status.member_id));

    // The node's own member may also respond at the address that it advertises.
    let distinct = candidates.into_iter().filter(|one| {
        one.bypassed.is_none() || own_id != Some((one.status.cluster_id, one.status.member_id))
    });
    distinct.max_by_key(|candidate| {
        let status = candidate.status;
        let peers = members.values();
        let peers = peers.filter(|peer| peer.cluster_id == status.cluster_id && is_working(peer));
        let furthest = peers.clone().map(|peer| peer.raft_applied_index).max();
        (
            is_working(status),
            peers.count(),
            furthest <= Some(status.raft_applied_index + LAG_TOLERANCE),
            candidate.bypassed.is_none(),
            status.leader != status.member_id,
        )
    })
}

fn no_member(answers: &[(MemberSpec, MemberProbe)]) -> Failure {
    let mut lines = vec!["no member can be saved, so no backup was taken".to_owned()];
    lines.extend(answers.iter().map(|(spec, probe)| {
        let why = fault(probe).unwrap_or("this node isn't part of its cluster");
        escape(&format!("{}: {why}", spec.client_url()))
    }));
    Failure::with_message(
        exit::REFUSED,
        lines.join("\n"),
        format!("a pod can't examine the hosts; run {STATUS} on a control node"),
    )
}

#[cfg(test)]
mod tests {
    use runbook_backups::Roster;

    use super::*;

    fn status(cluster_id: u64, member_id: u64, leader: u64, applied: u64) -> MemberStatus {
        MemberStatus {
            cluster_id,
            member_id,
            leader,
            raft_applied_index: applied,
            ..MemberStatus::default()
        }
    }

    fn machine(id: &str, address: &str) -> MemberMachine {
        MemberMachine {
            id: id.to_owned(),
            peer_urls: Vec::new(),
            client_urls: vec![format!("https://{address}:2379")],
            machine: "this".to_owned(),
            hosts: Vec::new(),
        }
    }

    #[test]
    fn the_own_member_is_saved_unless_another_has_better_data() {
        let spec = MemberSpec::default();
        let others = [status(7, 2, 2, 900), status(7, 3, 2, 900)];
        for (situation, own, expected) in [
            ("it works", Some(status(7, 1, 2, 890)), 1),
            ("it is down", None, 3),
            ("it is cut off", Some(status(7, 1, 0, 900)), 3),
            ("it is behind", Some(status(7, 1, 2, 500)), 3),
            ("it began a new cluster", Some(status(8, 1, 1, 4)), 3),
        ] {
            let candidate = |status, bypassed| Candidate { spec: &spec, status, bypassed };
            let others = others.iter().map(|s| candidate(s, Some(machine("1", "a"))));
            let all = others.chain(own.iter().map(|own| candidate(own, None)));
            let chosen = best(all.collect()).unwrap();
            assert_eq!(chosen.status.member_id, expected, "{situation}");
        }
    }

    #[test]
    fn another_member_only_counts_if_this_node_is_part_of_its_cluster() {
        let roster = Roster { cluster_id: "7".to_owned(), members: vec![machine("1", "old")] };
        let known = [KnownMembers { roster, client_urls: Vec::new() }];
        let member = |id, client_urls: &[&str], peer: &str| Member {
            id,
            client_urls: client_urls.iter().map(ToString::to_string).collect(),
            peer_urls: vec![format!("https://{peer}:2380")],
            ..Member::default()
        };
        let members =
            vec![member(2, &["https://listed:2379"], "listed"), member(3, &[], "joining")];
        for (situation, cluster_id, address, expected) in [
            ("it is listed, also after a restore", 8, "listed", Some("2")),
            ("its member never started", 7, "joining", Some("")),
            ("its member was removed", 7, "old", Some("1")),
            ("another cluster has the address", 8, "old", None),
            ("a clone has reached the original", 7, "elsewhere", None),
        ] {
            let other =
                MemberStatus { members: Some(members.clone()), ..status(cluster_id, 9, 9, 1) };
            let own = own_member(&other, "this", &known, |host| host == address);
            assert_eq!(own.map(|own| own.id).as_deref(), expected, "{situation}");
        }
    }
}
