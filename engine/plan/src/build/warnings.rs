//! Warnings for the reviewer of a plan.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{GuardName, Verb};
use runbook_model::action::{Action, ServiceState};
use runbook_model::advice::command::{REPAIR, STATUS};
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::guard::listed_member;
use runbook_model::host::{HostName, MemberSpec, ServiceManager};
use runbook_model::installation::missing::{hosts_without_etcd, setup_task};
use runbook_model::installation::{BECOME_HELP, Hazard};
use runbook_model::plan::{PlanItem, PlannedAction};
use runbook_model::quorum::{MAX_VOTERS, fault_tolerance, quorum};
use runbook_model::view::View;

use super::snapshot_warnings;
use crate::prepare::PreparedRequest;
use crate::targets;
use crate::value::Value;
use crate::verbs::certificates::self_signed_renewal;
use crate::walk;

/// Warnings about the cluster and the snapshots. `afterwards` is the predicted state after the run.
pub(super) fn collect(
    prepared: &PreparedRequest<'_>,
    view: &View,
    afterwards: &View,
    values: &BTreeMap<String, Value>,
) -> Vec<String> {
    let mut out: Vec<_> = prepared.parameters.ignored.values().cloned().collect();
    let removed = prepared.request.inventory.hooks_removed_by_arguments(prepared.group());
    out.extend(removed.iter().map(|file| {
        format!(
            "this run skips the hooks in {}: the inventory's `etcd_hooks` names that file, but `-e` has removed it",
            crate::error::quoted(file)
        )
    }));
    out.extend(voting_learners(afterwards));
    let mut conditions = prepared.request.checked.done_when().iter();
    if conditions.any(|used| used.mentions(GuardName::CertsValid.as_str())) {
        let advice = view.specs.values().find_map(self_signed_renewal);
        out.extend(advice.map(|advice| format!("the certificates that etcd has made with `auto-tls` are neither checked nor renewed: {advice}")));
    }
    out.extend(member_warnings(prepared, view));
    if prepared.request.checked.restores_data() {
        out.extend(incomplete_hosts(view));
    }
    let skipped = prepared.request.files.skipped_backups().into_iter();
    out.extend(skipped.map(|backup| format!("a newer backup can't be used, {backup}")));
    out.extend(snapshot_warnings::uncompared_backups(&prepared.request));
    for value in values.values() {
        if let Value::Snapshot(path) = value {
            out.extend(snapshot_warnings::of_file(path, view));
        }
    }
    out.extend(snapshot_warnings::of_run(prepared, view, afterwards));
    out
}

/// That the number of voters is even, or too large.
pub(super) enum SizeRemark {
    /// The run chooses the members.
    Chosen(String),
    /// The run has no say in it.
    Unchanged(String),
}

pub(super) fn size(view: &View, afterwards: &View) -> Option<SizeRemark> {
    match (voter_count(view), voter_count(afterwards)) {
        (now, Some(then)) if now.unwrap_or(view.specs.len()) != then => {
            poor_size(then, "members afterwards").map(SizeRemark::Chosen)
        }
        // The inventory has both the hosts that leave and those that take their place.
        (_, Some(then)) if changes_hosts(view, afterwards) => {
            poor_size(then, "members").map(SizeRemark::Chosen)
        }
        // The inventory may lack members.
        (now, _) => {
            let hosts = view.specs.keys();
            let voters = hosts.filter(|host| !view.is_permanent_learner(host));
            poor_size(voters.count().max(now.unwrap_or(0)), "members").map(SizeRemark::Unchanged)
        }
    }
}

/// etcd can't take a vote away, and every member of a new or restored cluster has one.
fn voting_learners(afterwards: &View) -> impl Iterator<Item = String> {
    let declared = afterwards.specs.values().filter(|spec| spec.is_learner);
    let voting = declared.filter(|spec| {
        listed_member(&spec.host, afterwards).is_some_and(|member| !member.is_learner)
    });
    voting.map(|MemberSpec { host, .. }| {
        format!("`{host}` has `etcd_learner`, but will be a voter after this run; `replace.etcdrb -e member={host}` makes it a learner")
    })
}

/// What a restore leaves undone on hosts where someone has moved or removed things.
fn incomplete_hosts(view: &View) -> Vec<String> {
    let has_moved_pods =
        |host: &&HostName| view.facts(host).is_some_and(|facts| !facts.moved_pods.is_empty());
    let moved: Vec<_> = view.specs.keys().filter(has_moved_pods).cloned().collect();
    let pods = (!moved.is_empty()).then(|| format!("manifests of the control plane were moved away on {}: {REPAIR} puts them back after this run", targets::join_names(&moved)));
    let missing = hosts_without_etcd(view);
    let hosts = missing.iter().filter(|_| missing.len() < view.specs.len()).filter_map(|host| {
        Some(format!("etcd isn't set up on `{host}`, but {REPAIR} can bring the other members back without it; {}", setup_task(view, host)?))
    });
    pods.into_iter().chain(hosts).collect()
}

/// For a run that changes members: settings that runbook doesn't know, and hazards that don't refuse
/// this run, but wait for the next restart.
pub(super) fn settings(view: &View, items: &[PlanItem], refused: &[Hazard]) -> Vec<String> {
    let changes_member = |item: &PlanItem| match item {
        PlanItem::Step(step) => step.work.iter().any(|work| {
            view.specs.contains_key(&work.host)
                && work.actions.iter().any(PlannedAction::changes_host)
        }),
        _ => false,
    };
    let hosts = view.specs.keys().filter(|_| items.iter().any(changes_member));
    let mut out = Vec::new();
    let mut unknown = BTreeMap::<_, Vec<_>>::new();
    for installation in hosts.filter_map(|host| view.installation_on_host(host)) {
        let hazards = installation.hazards().into_iter();
        for Hazard { host, what, help, .. } in hazards.filter(|hazard| !refused.contains(hazard)) {
            out.push(format!("`{host}`: {what}; {help}"));
        }
        for setting in installation.unknown_settings() {
            let hosts = unknown.entry(setting).or_default();
            hosts.push(installation.spec.host.clone());
        }
    }
    out.extend(unknown.into_iter().map(|(setting, hosts)| {
        let hosts = targets::join_names(&hosts);
        format!(
            "the setting {setting} of {hosts} is unknown: it is kept, but its effect wasn't checked"
        )
    }));
    out
}

pub(super) fn unreachable(hosts: &BTreeSet<HostName>) -> Option<String> {
    let hosts: Vec<HostName> = hosts.iter().cloned().collect();
    (!hosts.is_empty())
        .then(|| format!("{} unreachable: no work is planned there", targets::join_names(&hosts)))
}

/// The member list and the inventory should be the same.
fn member_warnings(prepared: &PreparedRequest<'_>, view: &View) -> Vec<String> {
    let Some(listed) = view.cluster.membership() else {
        return Vec::new();
    };
    // One member is enough for a backup, and a node's job only describes the way to its own.
    let mut calls = walk::all_steps(prepared.request.checked).into_iter().flat_map(|s| &s.calls);
    let only_saves = walk::uses(prepared.request.checked, Verb::SaveSnapshot)
        && calls.all(|call| call.verb == Verb::SaveSnapshot);
    if only_saves || prepared.request.files.is_node_job() {
        return Vec::new();
    }
    let mut out = Vec::new();
    for member in listed {
        // The name of a member that is down may be unknown on its host.
        let mut specs = prepared.members().iter();
        let by_name = specs.clone().find(|spec| spec.name == member.name);
        let has_url = |spec: &&MemberSpec| member.peer_urls.contains(&spec.peer_url());
        let known = by_name.or_else(|| specs.find(|spec| has_url(spec) && !member.name.is_empty()));
        match known {
            None if member.name.is_empty() => out.push(format!(
                "the cluster has a member at {} that never started",
                member.peer_urls.join(",")
            )),
            None => out.push(format!(
                "the cluster has a member `{}` that isn't in the inventory",
                member.name
            )),
            Some(spec) if !member.peer_urls.contains(&spec.peer_url()) => out.push(format!(
                "the cluster reaches `{}` at {}, the inventory says {}",
                member.name,
                member.peer_urls.join(","),
                spec.peer_url()
            )),
            Some(_) => {}
        }
    }
    out
}

/// Whether a host has a member only before the run, or only afterwards.
fn changes_hosts(view: &View, afterwards: &View) -> bool {
    let mut hosts = view.specs.keys();
    hosts.any(|host| {
        listed_member(host, view).is_some() != listed_member(host, afterwards).is_some()
    })
}

fn voter_count(view: &View) -> Option<usize> {
    let members = view.cluster.membership()?;
    Some(members.iter().filter(|m| !m.is_learner).count())
}

fn poor_size(members: usize, of: &str) -> Option<String> {
    if members > MAX_VOTERS {
        return Some(format!(
            "{members} {of}: every write waits for {} of them; {MAX_VOTERS} are enough for any cluster",
            quorum(members)
        ));
    }
    (members > 0 && members.is_multiple_of(2)).then(|| {
        format!(
            "{members} {of} tolerate the loss of {}, as {} would: an even number adds no safety",
            fault_tolerance(members),
            members - 1
        )
    })
}

/// An etcd beside such a server may be the start of a migration, so it isn't refused.
pub(super) fn other_datastores(view: &View) -> impl Iterator<Item = String> {
    view.specs.keys().filter_map(|host| {
        let why = view.installation_on_host(host)?.other_datastore()?;
        Some(format!("`{host}`: {why}, and wouldn't use an etcd that this run sets up"))
    })
}

/// polkit may allow it, so this is no refusal.
pub(super) fn services_without_root(view: &View, items: &[PlanItem]) -> Option<String> {
    let needs_root = |planned: &PlannedAction| {
        planned.may_change()
            && matches!(planned.action, Action::Service { manager: ServiceManager::Systemd, .. })
    };
    let steps = items.iter().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step),
        _ => None,
    });
    let hosts: BTreeSet<_> = steps
        .flat_map(|step| &step.work)
        .filter(|work| work.actions.iter().any(needs_root))
        .filter(|work| view.facts(&work.host).is_some_and(|facts| facts.user != "root"))
        .map(|work| work.host.clone())
        .collect();
    let hosts: Vec<_> = hosts.into_iter().collect();
    (!hosts.is_empty()).then(|| {
        format!(
            "the run will probably fail halfway, because only root may start and stop services on {}; {BECOME_HELP}",
            targets::join_names(&hosts)
        )
    })
}

/// Starting a service that already runs changes nothing, but the step still waits until it is
/// ready. Without quorum, a member may only be waiting for the others.
pub(super) fn futile_starts(view: &View, items: &[PlanItem]) -> Option<String> {
    if !view.quorum().holds() {
        return None;
    }
    let is_stuck = |host: &HostName| {
        matches!(
            view.cluster.members.get(host),
            Some(MemberProbe::Silent {
                cause: SilentCause::Down
                    | SilentCause::Refused
                    | SilentCause::Timeout
                    | SilentCause::NoLeader,
                ..
            })
        )
    };

    let mut hosts = Vec::new();
    for (host, spec) in view.specs.iter().filter(|(host, _)| is_stuck(host)) {
        let steps = items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step),
            _ => None,
        });
        let work = steps.flat_map(|step| &step.work).filter(|work| &work.host == host);
        let actions: Vec<_> = work.flat_map(|work| &work.actions).collect();
        let of_unit: Vec<_> = actions
            .iter()
            .filter(|planned| matches!(&planned.action, Action::Service { unit, .. } if *unit == spec.unit))
            .collect();
        let only_finds_it_running = !of_unit.is_empty()
            && of_unit.iter().all(|planned| {
                !planned.may_change()
                    && matches!(
                        planned.action,
                        Action::Service { state: ServiceState::Running, .. }
                    )
            });
        if only_finds_it_running && actions.iter().any(|planned| planned.may_change()) {
            hosts.push(host.clone());
        }
    }
    (!hosts.is_empty()).then(|| {
        format!(
            "etcd doesn't respond on {}, and no step restarts it, so the run will probably wait for it and fail; {STATUS} shows the cause",
            targets::join_names(&hosts)
        )
    })
}
