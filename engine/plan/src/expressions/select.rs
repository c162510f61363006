//! Functions that select some hosts of a target, such as `leader(members)`.

use std::cmp::Reverse;

use runbook_model::action::{Action, DownloadSource};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberStatus};
use runbook_model::data::copies::newest_to_recover;
use runbook_model::facts::HostFacts;
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;
use runbook_model::hostless::{MayBeOnHost, lost_members};
use runbook_model::installation::Runtime;
use runbook_model::installation::api_server_link;
use runbook_model::quorum::quorum;
use runbook_model::saved_plan::SavedPlan;
use runbook_model::stored::StoredData;
use runbook_model::view::View;
use runbook_model::votes::MAX_LAG_ENTRIES;

use crate::error::{PlanErrorKind, PlanResult};
use crate::etcd_packages::ETCD_PACKAGES;

/// Whether `name` is such a function.
pub(crate) fn is_selector(name: &str) -> bool {
    name == "first" || needs_view(name)
}

/// Whether the result depends on the observed state.
pub(crate) fn needs_view(name: &str) -> bool {
    matches!(
        name,
        "leader"
            | "followers"
            | "gone"
            | LOST
            | "best"
            | "furthest"
            | "listed"
            | "unlisted"
            | "moved"
            | "remaining"
            | "blank"
            | "unready"
            | "writing"
            | "limited"
            | "unpatched"
            | API_SERVERS
    )
}

/// The groups of kubespray and kubeasz whose hosts may have an API server.
pub(crate) const CONTROL_PLANE_GROUPS: [&str; 2] = ["kube_control_plane", "kube_master"];

/// The function that finds API servers.
pub(crate) const API_SERVERS: &str = "api-servers";

/// The function that finds members without a host. Only its result can be unknown.
pub(crate) const LOST: &str = "lost";

pub(crate) fn lost(view: &View) -> PlanResult<Vec<HostName>> {
    lost_members(view).map_err(|MayBeOnHost { member, host, why }| {
        let unknown = PlanErrorKind::UnknownSelection {
            selector: LOST,
            host: member.to_string(),
            why: format!("it may be on `{host}`, which can't be examined: {why}"),
            help: format!(
                "wait until `{host}` responds, or set its `etcd_peer_address`; if it is gone for good, remove it from the inventory"
            ),
        };
        unknown.into()
    })
}

/// The hosts that a function selects; without a view, all that it might select. None: there is no
/// such function.
pub(crate) fn select(
    name: &str,
    hosts: Vec<HostName>,
    view: Option<&View>,
) -> Option<Vec<HostName>> {
    if !is_selector(name) {
        return None;
    }
    let Some(view) = view else {
        return Some(match name {
            "first" => hosts.into_iter().take(1).collect(),
            _ => hosts,
        });
    };
    Some(match name {
        "first" => hosts.into_iter().take(1).collect(),
        "leader" => leader(&hosts, view).into_iter().collect(),
        "followers" => {
            let leader_host = leader(&hosts, view);
            hosts
                .into_iter()
                .filter(|h| status(h, view).is_some() && Some(h) != leader_host.as_ref())
                .collect()
        }
        "gone" => hosts.into_iter().filter(|h| is_gone(h, view)).collect(),
        "remaining" if hosts.iter().all(|h| is_gone(h, view)) || has_unseen_voters(view) => hosts,
        "remaining" => {
            hosts.into_iter().filter(|h| !is_gone(h, view) || status(h, view).is_some()).collect()
        }
        "blank" => hosts
            .into_iter()
            .filter(|h| view.installation(h).is_some_and(|found| found.is_blank()))
            .collect(),
        "limited" => hosts,
        "unready" => hosts.into_iter().filter(|h| is_unready(h, view)).collect(),
        "writing" => hosts
            .into_iter()
            .filter(|h| may_write(h, view) && has_data_after_stop(h, view))
            .collect(),
        "listed" if view.cluster.membership().is_none() => hosts,
        "listed" => hosts.into_iter().filter(|h| listed_member(h, view).is_some()).collect(),
        "unlisted" if view.cluster.membership().is_none() => Vec::new(),
        "unlisted" => hosts.into_iter().filter(|h| listed_member(h, view).is_none()).collect(),
        "moved" => hosts
            .into_iter()
            .filter(|h| view.specs.get(h).is_some_and(|m| !m.former_addresses.is_empty()))
            .collect(),
        API_SERVERS => hosts.into_iter().filter(|h| has_api_server(h, view)).collect(),
        "unpatched" => {
            hosts.into_iter().filter(|h| view.facts(h).is_none_or(has_upgrades)).collect()
        }
        "furthest" => furthest(&hosts, view).into_iter().collect(),
        _ => best(&hosts, view).into_iter().collect(),
    })
}

fn is_unready(host: &HostName, view: &View) -> bool {
    let is_wanted = view.is_meant_to_run(host);
    let database = view.stored_data(host).and_then(StoredData::sound_database);
    let is_compacting = database.is_some_and(|database| database.is_compacting);
    is_wanted && (view.cluster.status(host).is_none() || is_compacting && !view.is_led(host))
}

/// Members without a leader count, too: over a link that flaps, they elect one now and then.
fn may_write(host: &HostName, view: &View) -> bool {
    let runs = |host: &HostName| {
        view.is_meant_to_run(host)
            && !view.cluster.members.get(host).is_some_and(MemberProbe::is_down)
    };
    let running = view.specs.keys().filter(|other| runs(other)).count();
    runs(host) && (view.is_led(host) || running >= quorum(view.quorum().voters))
}

/// A running member may serve from a database that was deleted, or have a WAL without its end.
/// Such a survivor can't be stopped before its snapshot is saved, so a recovery may lose the writes
/// that it acknowledges afterward, and needs `discard-data`.
fn has_data_after_stop(host: &HostName, view: &View) -> bool {
    if view.runtime(host).is_some_and(Runtime::loses_data_on_stop) {
        return false;
    }
    let is_complete = |stored: &StoredData| {
        let both = stored.log.as_ref().zip(stored.sound_database());
        both.is_some_and(|(log, database)| log.damage.is_none() && log.continues(database))
    };
    view.stored_data(host).map_or_else(|| view.is_read_in_run(host), is_complete)
}

/// True if that is unknown: a host must not be passed over silently.
fn has_upgrades(facts: &HostFacts) -> bool {
    let is_newer = |(name, new): (&String, &String)| {
        !ETCD_PACKAGES.contains(&name.as_str())
            && matches!(facts.packages.get(name), Some(Some(old)) if old != new)
    };
    facts.upgrades.as_ref().is_none_or(|all| all.iter().any(is_newer))
}

fn is_gone(host: &HostName, view: &View) -> bool {
    host.is_hostless() || matches!(view.hosts.get(host), Some(Err(error)) if error.is_unreachable())
}

/// Whether a member has a leader that the members that answer can't have elected by themselves.
fn has_unseen_voters(view: &View) -> bool {
    let answering = || view.cluster.serving().map(|(_, status)| status);
    answering().filter(|led| led.leader != 0).any(|led| {
        let answers = |id| answering().any(|status| status.member_id == id);
        let voters = led.members.iter().flatten().filter(|m| !m.is_learner);
        let (seen, unseen): (Vec<_>, Vec<_>) = voters.partition(|m| answers(m.id));
        !answers(led.leader) || !unseen.is_empty() && seen.len() <= unseen.len()
    })
}

/// A host that can't be reached may have one.
pub(crate) fn may_have_api_server(host: &HostName, view: Option<&View>) -> bool {
    view.is_none_or(|view| view.facts(host).is_none() || has_api_server(host, view))
}

fn has_api_server(host: &HostName, view: &View) -> bool {
    api_server_link(host, view).is_some()
}

fn status<'a>(host: &HostName, view: &'a View) -> Option<&'a MemberStatus> {
    view.cluster.status(host)
}

/// The host whose member reports that it is the leader; the highest term wins.
pub(crate) fn leader(hosts: &[HostName], view: &View) -> Option<HostName> {
    hosts
        .iter()
        .filter_map(|h| status(h, view).map(|s| (h, s)))
        .filter(|(_, s)| s.leader != 0 && s.leader == s.member_id)
        .max_by_key(|(_, s)| s.raft_term)
        .map(|(h, _)| h.clone())
}

/// Prepares a view for making a saved plan again. Elections and writes change which member a plan
/// prefers, and they may happen during any run. So the saved choices stand while they are sound.
pub fn keep_earlier_choices(view: &mut View, saved: &SavedPlan) {
    let hosts: Vec<_> = view.cluster.members.keys().cloned().collect();
    let Some(leader_now) = leader(&hosts, view) else {
        return;
    };
    let index_of = |host: &HostName| status(host, view).map_or(0, |s| s.raft_applied_index);
    let keeps_up = |host: &HostName| {
        status(host, view).is_some_and(|s| s.leader != 0 && !s.is_learner)
            && index_of(&leader_now).saturating_sub(index_of(host)) <= MAX_LAG_ENTRIES
    };
    let snapshot_source = saved
        .plan
        .actions()
        .find_map(|planned| match &planned.action {
            Action::SaveSnapshot { member, .. } => Some(member.clone()).filter(keeps_up),
            _ => None,
        })
        .or_else(|| only_host(saved).filter(keeps_up));
    let earlier_leader = saved.facts.leader.as_ref().filter(|host| keeps_up(host));
    if let Some(id) = earlier_leader.and_then(|h| Some(status(h, view)?.member_id)) {
        for probe in view.cluster.members.values_mut() {
            match probe {
                MemberProbe::Serving(status) if status.leader != 0 => status.leader = id,
                _ => {}
            }
        }
    }
    view.earlier_source = snapshot_source;
}

/// The host through which a plan changes users, puts keys, or takes a partial snapshot.
fn only_host(saved: &SavedPlan) -> Option<HostName> {
    let is_once = |action: &Action| {
        matches!(
            action,
            Action::ChangeCluster { change: ClusterChange::Auth { .. }, .. }
                | Action::Download { source: DownloadSource::SnapshotWithout(_), .. }
                | Action::RestoreKeys { .. }
        )
    };
    let mut work = saved.plan.steps().flat_map(|step| &step.work);
    Some(
        work.find(|work| work.actions.iter().any(|planned| is_once(&planned.action)))?.host.clone(),
    )
}

/// The serving member that is furthest ahead, preferably a follower that has the majority's data; if
/// equal, the first in inventory order.
fn best(hosts: &[HostName], view: &View) -> Option<HostName> {
    let leader_host = leader(hosts, view);
    hosts
        .iter()
        .enumerate()
        .filter_map(|(at, h)| status(h, view).map(|s| (at, h, s)))
        .max_by_key(|(at, h, s)| {
            (
                !view.cluster.is_default_instance(s),
                !view.cluster.is_in_minority(h),
                // A member that is cut off may have the highest term, and stale data.
                s.leader != 0,
                Some(*h) == view.earlier_source.as_ref(),
                Some(*h) != leader_host.as_ref() && !s.is_learner,
                !s.is_learner,
                s.raft_term,
                s.raft_applied_index,
                Reverse(*at),
            )
        })
        .map(|(_, h, _)| h.clone())
}

/// The member with the newest data, leader or not; if equal, the first in inventory order.
fn furthest(hosts: &[HostName], view: &View) -> Option<HostName> {
    let ranked = newest_to_recover(view, hosts);
    ranked.first()?.disk_host().cloned()
}

#[cfg(test)]
mod tests {
    use runbook_model::facts::HostError;

    use super::*;

    #[test]
    fn only_unreachable_hosts_are_gone() {
        let host = |name: &str| HostName::new(name);
        let mut view = View::default();
        let unreachable =
            HostError::Unreachable { host: host("etcd1"), detail: "no route to host".to_owned() };
        let running = HostError::SudoPassword { host: host("etcd2") };
        view.hosts.insert(host("etcd1"), Err(unreachable));
        view.hosts.insert(host("etcd2"), Err(running));
        let hosts = vec![host("etcd1"), host("etcd2"), host("etcd3")];
        let gone = select("gone", hosts.clone(), Some(&view));
        assert_eq!(gone, Some(vec![host("etcd1")]));
        // Without a view, any of them may be gone.
        assert_eq!(select("gone", hosts.clone(), None), Some(hosts));
    }
}
