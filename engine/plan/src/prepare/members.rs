//! The members that a run is about, the hosts that it locks, and the effect of `--limit`.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Function;
use runbook_model::host::{HostName, MemberSpec};

use super::{PreparedRequest, in_inventory_order, member_group, scope_before_probe, target_hosts};
use crate::error::{PlanErrorKind, SpannedError};
use crate::eval::{eval, eval_hosts};
use crate::targets::join_names;
use crate::value::Value;
use crate::verbs::{self};
use crate::{hosts, walk};

pub(super) fn resolve_members(
    prepared: &mut PreparedRequest<'_>,
    problems: &mut Vec<SpannedError>,
) {
    let request = prepared.request;
    let scope = scope_before_probe(prepared, "");
    let mut chosen = BTreeSet::new();
    let behind_loops = walk::members_behind_loops(request.checked);
    for node in walk::member_targets(&prepared.runbook).into_iter().chain(behind_loops) {
        // A loop whose values aren't known yet may be about any member.
        let hosts = match eval(&scope, node) {
            Ok(Value::Unknown(_)) => hosts::in_group(request.inventory, prepared.group()),
            _ => eval_hosts(&scope, node),
        };
        match hosts {
            Ok(hosts) => chosen.extend(hosts),
            Err(problem) => problems.push(problem),
        }
    }
    let group = member_group(&request);
    // Only the inventory says whether these hosts have members.
    let hosts_of = |nodes: Vec<_>| -> BTreeSet<HostName> {
        nodes.into_iter().flat_map(|node| eval_hosts(&scope, node).unwrap_or_default()).collect()
    };
    let installing = hosts_of(walk::install_targets(&prepared.runbook));
    let in_templates = hosts_of(walk::template_targets(&prepared.runbook));
    let in_group = request.inventory.hosts_of(group).unwrap_or_default();
    chosen.extend(installing.union(&in_templates).filter(|host| in_group.contains(host)).cloned());
    if chosen.is_empty() && !walk::arguments_of(&prepared.runbook, Function::Key).is_empty() {
        chosen.extend(in_group);
    }
    for host in installing.difference(&chosen) {
        match request.inventory.member_spec(host, group, request.connection) {
            Ok(spec) => prepared.installations.push(spec),
            Err(errors) => problems.extend(hosts::to_problems(errors)),
        }
    }
    let chosen = in_inventory_order(&request, &chosen);
    if chosen.is_empty() {
        request.checked.name().clone_into(&mut prepared.cluster);
        return;
    }
    let members = match hosts::members(request.inventory, group, &chosen, request.connection) {
        Ok(members) => members,
        Err(more) => {
            problems.extend(more);
            Vec::new()
        }
    };
    problems.extend(members.iter().filter_map(|m| verbs::check_values(m).err()));
    let clusters: BTreeSet<&str> = members.iter().map(|m| m.cluster.as_str()).collect();
    if clusters.len() > 1 {
        problems.push(
            PlanErrorKind::SeveralClusters {
                clusters: clusters.iter().copied().collect::<Vec<_>>().join(", "),
            }
            .into(),
        );
    }
    prepared.cluster =
        clusters.first().map_or_else(|| request.checked.name().to_owned(), |c| (*c).to_owned());
    prepared.members = members;
}

/// The runbook's members and the others of their cluster. A runbook without members gets the cluster
/// that it may disturb, if the inventory describes one.
pub(super) fn whole_cluster(
    prepared: &PreparedRequest<'_>,
    watched: &[HostName],
) -> Vec<MemberSpec> {
    let request = prepared.request;
    let mut all =
        request.inventory.members_of(prepared.group(), request.connection).unwrap_or_default();
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let mut hosts = walk::disturbed_hosts(&prepared.runbook)
        .into_iter()
        .flat_map(|node| eval_hosts(&scope, node).unwrap_or_default())
        .filter(|host| prepared.is_allowed(host))
        .chain(watched.iter().cloned());
    let disturbed = hosts.find_map(|host| all.iter().find(|member| member.host == host));
    let cluster = prepared
        .members
        .first()
        .or(disturbed)
        .or_else(|| member_of_only_cluster(prepared, &all))
        .map(|member| member.cluster.clone());
    all.retain(|member| Some(&member.cluster) == cluster.as_ref());
    match prepared.members.iter().all(|member| all.contains(member)) {
        true => all,
        false => prepared.members.clone(),
    }
}

/// A runbook that only works on the control node doesn't say which hosts its shell commands reach. So
/// it's watched with the inventory's cluster, unless there are several.
fn member_of_only_cluster<'m>(
    prepared: &PreparedRequest<'_>,
    all: &'m [MemberSpec],
) -> Option<&'m MemberSpec> {
    let steps = walk::all_steps(&prepared.runbook);
    if !walk::has_local_program(&prepared.runbook) || !steps.iter().all(|step| step.is_here()) {
        return None;
    }
    let mut allowed = all.iter().filter(|spec| prepared.is_allowed(&spec.host));
    let first = allowed.next()?;
    allowed.all(|spec| spec.cluster == first.cluster).then_some(first)
}

/// Work on a member's host is work on its cluster, even if the runbook doesn't mention etcd. So the
/// run takes the locks of all clusters whose hosts it works on, on every host of theirs.
///
/// A runbook without members gets the name of the only cluster that it works on. If there is none
/// or several, it keeps its own name.
pub(super) fn resolve_locks(prepared: &mut PreparedRequest<'_>) {
    let request = prepared.request;
    let group = prepared.group().to_owned();
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let steps = walk::all_steps(&prepared.runbook);
    let worked_on = steps.iter().filter_map(|step| eval_hosts(&scope, &step.on).ok());
    let worked_on: BTreeSet<HostName> =
        worked_on.flatten().filter(|host| prepared.is_allowed(host)).collect();
    let clusters_on = |host| request.inventory.clusters_on(host, &group);
    let touched: BTreeSet<String> = worked_on.iter().flat_map(clusters_on).collect();
    let only_cluster = touched.first().filter(|_| touched.len() == 1).cloned();
    if let Some(cluster) = only_cluster.filter(|_| prepared.members.is_empty()) {
        prepared.cluster = cluster;
    }
    let takes_own_lock = |host| worked_on.contains(host) || prepared.member(host).is_some();
    let mut locks = BTreeMap::new();
    for host in request.inventory.hosts() {
        let mut clusters = clusters_on(host);
        clusters.retain(|name| {
            touched.contains(name) && (*name != prepared.cluster || !takes_own_lock(host))
        });
        if !clusters.is_empty() {
            locks.insert(host.clone(), clusters);
        }
    }
    prepared.locks = locks;
}

pub(super) fn apply_limit(prepared: &mut PreparedRequest<'_>, problems: &mut Vec<SpannedError>) {
    let request = prepared.request;
    let Some(pattern) = request.limit else {
        return;
    };
    let hosts = target_hosts(&request, &prepared.values);
    match hosts::apply_limit(request.inventory, pattern, &hosts) {
        Ok(allowed) if allowed.is_empty() => problems.push(
            PlanErrorKind::LimitEmpty { pattern: pattern.to_owned(), hosts: join_names(&hosts) }
                .into(),
        ),
        Ok(mut allowed) => {
            // `--limit etcd2` chooses members. Only an exclusion can be meant for a hook's hosts.
            if !pattern.contains('!') {
                let mut own = prepared.values.clone();
                own.retain(|name, _| !request.checked.is_of_hook(name));
                let own = target_hosts(&request, &own);
                allowed.extend(hosts.into_iter().filter(|host| !own.contains(host)));
            }
            prepared.limit = Some(allowed.into_iter().collect());
        }
        Err(problem) => problems.push(problem),
    }
}
