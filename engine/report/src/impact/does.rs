//! What a run does, in one sentence. Actions that only serve a larger change aren't named.

use std::collections::BTreeSet;

use jiff::Timestamp;
use runbook_model::action::{Action, DataDirChange, LocalUse, Resource, SystemChange};
use runbook_model::change::ClusterChange;
use runbook_model::data::{Kept, Stake};
use runbook_model::forecast::RestoredBackup;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::Plan;
use runbook_model::quorum::{Quorum, fault_tolerance};
use runbook_model::units::age;
use runbook_model::version::Version;

use super::clauses::{certificates_phrase, changes_settings, clauses};
use super::{NOTHING, PlacedAction, Work, and_list, counted};
use crate::plan::{SIMULATED_DIR, creates_cluster, host_list, is_temporary};

const DEPLOYED_SETTINGS: &str = "the old settings are those that `deploy` writes";

/// Whether the sentence names the cluster and its hosts. Without names, it fits other clusters, too.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    Named,
    Anonymous,
}

impl Naming {
    fn cluster(self, plan: &Plan) -> &str {
        match self {
            Self::Named => &plan.cluster,
            Self::Anonymous => "the cluster",
        }
    }
}

pub(super) fn describe(work: &Work<'_>, naming: Naming) -> String {
    let plan = work.plan;
    if plan.is_rehearsal() {
        let backup = plan.forecast.backup.as_ref();
        let backup = backup.map_or("a snapshot".to_owned(), backup_with_keys);
        return format!("starts and removes a temporary copy of {backup}");
    }
    let restore = restore(work, naming);
    let access = plan.forecast.open_access.filter(|_| restore.is_some());
    let with_certificates = |urls: String| match plan.forecast.certificates {
        Some(_) => format!("{urls}; {}", certificates_phrase(plan)),
        None => urls,
    };
    let main = restore
        .or_else(|| membership(work, naming))
        .or_else(|| version(work, naming))
        .or_else(|| new_urls(work, naming).map(with_certificates));
    let is_named = |one: &&PlacedAction<'_>| match main {
        Some(_) => {
            changes_other_service(plan, one)
                || !one.planned.action.resources().all(may_serve_larger_change)
        }
        None => !is_temporary(plan, &one.planned.action),
    };
    let others = clauses(plan, work.actions.iter().filter(is_named), naming);
    let access = access.map(|access| access.to_string());
    let guess = main.is_none().then(|| guess_about_others(work)).flatten();
    let mut all: Vec<_> = main.into_iter().chain(access).chain(others).collect();
    if let Some(last) = all.last_mut() {
        last.extend(guess.map(|guess| assuming(plan, &guess)));
        all.splice(1..1, lost_tolerance(work));
    }
    match all.join("; ") {
        text if !text.is_empty() => text,
        _ if plan.converged.is_some() => NOTHING.to_owned(),
        _ if work.actions.is_empty() => "changes nothing".to_owned(),
        _ => "makes no lasting change".to_owned(),
    }
}

/// A note for a clause that rests on a guess. Empty unless the plan is simulated.
fn assuming(plan: &Plan, guess: &str) -> String {
    if plan.is_simulated() { format!(" (assuming that {guess})") } else { String::new() }
}

/// Which members are started, and which old settings are shown, follows from the simulated state.
fn guess_about_others(work: &Work<'_>) -> Option<String> {
    let plan = work.plan;
    let before = plan.quorum_before;
    let changes_members =
        work.steps_with_work(|one| plan.planned_member_change(one.work).is_some());
    if before.healthy < before.voters && changes_members.is_some() {
        return plan.forecast.main_assumption.clone();
    }
    changes_settings(plan, &work.actions).then(|| DEPLOYED_SETTINGS.to_owned())
}

/// A run may cause no outage, and still leave a cluster that the next failure takes down.
fn lost_tolerance(work: &Work<'_>) -> Option<String> {
    let plan = work.plan;
    work.steps_with_work(|one| plan.member_change_in(one.step, one.work).is_some())
        .or_else(|| work.steps_with(|one| one.planned.action.removed_member().is_some()))?;
    fewer_failures(plan.quorum_before, plan.steps().last()?.quorum_after)
}

/// None unless the cluster has quorum afterward, and survives fewer failures than before.
fn fewer_failures(before: Quorum, after: Quorum) -> Option<String> {
    let by_size = [before, after].map(|state| fault_tolerance(state.voters));
    let by_health = [before, after].map(Quorum::can_lose);
    let [old, new] = if by_size[1] < by_size[0] {
        by_size
    } else if by_health[1] < by_health[0] && after.unknown == 0 {
        by_health
    } else {
        return None;
    };
    after.holds().then(|| match new {
        0 => "the cluster then can't survive the failure of a member".to_owned(),
        _ => format!(
            "the cluster then survives {} instead of {old}",
            counted(new as u64, "failed member")
        ),
    })
}

/// No change of etcd goes without saying for another service, such as an API server.
fn changes_other_service(plan: &Plan, one: &PlacedAction<'_>) -> bool {
    let own = plan.members.get(&one.work.host).map(|spec| &*spec.unit);
    let service = one.planned.action.service_state();
    service.is_some_and(|(unit, _)| Some(unit) != own)
}

/// Whether restores, changes of the membership and upgrades touch such resources on their way.
#[deny(clippy::wildcard_enum_match_arm)]
const fn may_serve_larger_change(resource: Resource<'_>) -> bool {
    match resource {
        Resource::LocalFile { usage: LocalUse::Downloaded(_), .. }
        | Resource::DataDir { change: DataDirChange::MovedTo(_), .. }
        | Resource::System(
            SystemChange::Sysctl { .. } | SystemChange::Package { .. } | SystemChange::Reboot,
        )
        | Resource::Cluster(ClusterChange::Compact { .. } | ClusterChange::Defragment { .. })
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => false,
        Resource::File { .. }
        | Resource::Scratch { .. }
        | Resource::LocalFile { .. }
        | Resource::Service { .. }
        | Resource::DataDir { .. }
        | Resource::System(SystemChange::User(_) | SystemChange::Etcd { .. })
        | Resource::Cluster(_) => true,
    }
}

fn voters_afterwards(plan: &Plan) -> usize {
    let last = plan.steps().last();
    last.map_or(0, |step| step.quorum_after.voters)
}

fn cluster_afterwards(plan: &Plan, naming: Naming) -> String {
    let members = counted(voters_afterwards(plan) as u64, "member");
    format!("{} ({members})", naming.cluster(plan))
}

fn cluster_with_change_of_size(plan: &Plan, naming: Naming) -> String {
    let before = plan.quorum_before.voters;
    let after = voters_afterwards(plan);
    if before == after || before == 0 {
        return cluster_afterwards(plan, naming);
    }
    let after = counted(after as u64, "member");
    format!("{} ({before} -> {after})", naming.cluster(plan))
}

fn restore(work: &Work<'_>, naming: Naming) -> Option<String> {
    work.steps_touching(|resource| {
        matches!(resource, Resource::DataDir { change: DataDirChange::Restored(_), .. })
    })?;
    let plan = work.plan;
    let cluster = cluster_with_change_of_size(plan, naming);
    Some(match (Stake::of(plan).map(|stake| stake.kept), &plan.forecast.backup) {
        (Some(Kept::Survivor { host, .. }), _) => {
            let note = assuming(plan, &format!("{host} has the newest data"));
            format!("rebuilds {cluster} from the data of {host}{note}")
        }
        (_, Some(backup)) if restores_other_cluster(plan) => format!(
            "replaces the data of {cluster} with another cluster's: {}",
            backup_with_keys(backup)
        ),
        (_, Some(backup)) => format!("restores {cluster} to {}", backup_with_keys(backup)),
        (Some(Kept::Snapshot { path: Some(path) }), _)
            if plan.is_simulated() && path.starts_with(SIMULATED_DIR) =>
        {
            format!("restores {cluster} to a backup (only the real plan shows which)")
        }
        (Some(Kept::Snapshot { path: Some(path) }), _) => {
            format!("restores {cluster} to {path}")
        }
        _ => format!("restores {cluster} to a snapshot"),
    })
}

/// Whether the snapshot is known to be from another cluster.
pub(super) fn restores_other_cluster(plan: &Plan) -> bool {
    plan.guards().any(|planned| {
        matches!(planned.guard, Guard::SnapshotOwned { .. })
            && matches!(*planned.verdict, Verdict::Violated { .. })
    })
}

fn backup_with_keys(backup: &RestoredBackup) -> String {
    format!("{}, with {}", backup_name(backup), counted(backup.keys, "key"))
}

pub(super) fn backup_name(backup: &RestoredBackup) -> String {
    let taken = backup.taken_s.and_then(|seconds| Timestamp::from_second(seconds).ok());
    let name = match taken.zip(backup.age_s) {
        Some((taken, age_s)) => format!(
            "the backup of {} UTC, {} old",
            taken.strftime(if age_s < 86_400 { "%R" } else { "%F %R" }),
            age(age_s)
        ),
        None => "a snapshot of unknown age".to_owned(),
    };
    match backup.earlier_revision {
        Some(revision) => format!("revision {revision} of {name}"),
        None => name,
    }
}

fn membership(work: &Work<'_>, naming: Naming) -> Option<String> {
    let mut added = Vec::new();
    let mut removed = Vec::new();
    let mut new_urls = Vec::new();
    let mut old_urls = Vec::new();
    let actions = work.actions.iter().map(|one| &one.planned.action);
    for resource in actions.flat_map(|action| action.resources()) {
        if let Resource::Cluster(ClusterChange::AddMember { name, peer_urls, .. }) = resource {
            added.push(name.clone());
            new_urls.extend_from_slice(peer_urls);
        } else if let Resource::Cluster(ClusterChange::RemoveMember { name, peer_urls, .. }) =
            resource
        {
            removed.push(name.clone());
            old_urls.extend_from_slice(peer_urls);
        }
    }
    let plan = work.plan;
    let new = and_list(&added);
    let old = and_list(&removed);
    let cluster = cluster_with_change_of_size(plan, naming);
    let starts = plan.steps().any(|step| step.quorum_after.healthy > 0);
    Some(match (added.is_empty(), removed.is_empty()) {
        _ if creates_cluster(plan) && starts => format!("creates {cluster}"),
        (true, true) => return None,
        (false, true) => {
            let note = assuming(plan, &format!("the member list lacks only {new}"));
            format!("adds {new} to {cluster}{note}")
        }
        (true, false) => format!("removes {old} from {cluster}"),
        // The same name doesn't show that it is the same host.
        _ if new == old && !old_urls.iter().any(|url| new_urls.contains(url)) => format!(
            "replaces {old} at {} in {cluster} with a new member at {}",
            old_urls.join(","),
            new_urls.join(",")
        ),
        _ if new == old => {
            format!("replaces {old} in {cluster} with a new member on the same host")
        }
        _ => format!("replaces {old} in {cluster} with {new}"),
    })
}

/// Archives, packages and images are installed by different actions, so the guards name the version.
fn version(work: &Work<'_>, naming: Naming) -> Option<String> {
    let plan = work.plan;
    let restarted =
        work.first_actions().filter(|one| plan.planned_member_change(one.work).is_some());
    let mut hosts: BTreeSet<_> = restarted.map(|one| &one.work.host).collect();
    let ensured = plan.guards().filter(|guard| guard.within_ms.is_some() && !guard.negated);
    let mut versions = Vec::from_iter(ensured.filter_map(|planned| match &planned.guard {
        Guard::VersionRuns { version, .. } => Some(version.clone()),
        _ => None,
    }));
    versions.dedup();
    let new = versions.pop()?;
    // The plans of earlier releases don't have the old versions.
    let before = &plan.forecast.versions;
    hosts.retain(|host| before.get(*host) != Some(&new));
    let hosts: Vec<_> = hosts.into_iter().collect();
    let members = match naming {
        _ if hosts.is_empty() => return None,
        Naming::Named => host_list(&hosts),
        Naming::Anonymous => counted(hosts.len() as u64, "member"),
    };
    let old: BTreeSet<_> =
        hosts.iter().filter_map(|host| Version::parse(before.get(*host)?)).collect();
    let from = and_list(&old.iter().map(Version::to_string).collect::<Vec<_>>());
    let mut text = match old.last() {
        None => format!("restarts {members} with etcd {new}"),
        Some(old) if Some(*old) > Version::parse(&new) => {
            format!("downgrades {members} from etcd {from} to {new}")
        }
        Some(_) => format!("upgrades {members} from etcd {from} to {new}"),
    };
    if !versions.is_empty() {
        text += &format!(", by way of {}", and_list(&versions));
    }
    if !old.is_empty() {
        text += &assuming(plan, &format!("{from} runs now"));
    }
    Some(text)
}

/// The old and the new URLs of each member that moves.
fn new_urls(work: &Work<'_>, naming: Naming) -> Option<String> {
    if naming == Naming::Anonymous {
        return None;
    }
    let mut moves = Vec::new();
    for (host, member) in &work.plan.members {
        let own = || work.actions.iter().filter(|one| one.work.host == *host);
        let mut works = work.first_actions().filter(|one| one.work.host == *host);
        let is_restarted = works.any(|one| work.plan.planned_member_change(one.work).is_some());
        if member.switches_to_tls && is_restarted {
            let cluster = cluster_afterwards(work.plan, naming);
            return Some(format!("switches {cluster} from http to https"));
        }
        let mut urls = Vec::new();
        if let Some(old) = member.before_move()
            && member.may_move
            && is_restarted
        {
            urls.push(format!("client URL {} -> {}", old.client_url(), member.client_url()));
        }
        for one in own() {
            let old = one.planned.undo.iter().find_map(peer_urls);
            urls.extend(
                old.zip(peer_urls(&one.planned.action))
                    .map(|(old, new)| format!("peer URL {old} -> {new}")),
            );
        }
        if !urls.is_empty() {
            moves.push(format!("{host} ({})", urls.join(", ")));
        }
    }
    let note = assuming(work.plan, "these are the old URLs");
    (!moves.is_empty()).then(|| format!("moves {}{note}", and_list(&moves)))
}

fn peer_urls(action: &Action) -> Option<String> {
    match action {
        Action::ChangeCluster { change: ClusterChange::UpdateMember { peer_urls, .. }, .. } => {
            Some(peer_urls.join(","))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::{Quorum, fewer_failures};

    #[test]
    fn says_when_the_cluster_survives_fewer_failures() {
        let text = |before: (usize, usize), after| {
            let [before, after] =
                [before, after].map(|(healthy, voters)| Quorum { voters, healthy, unknown: 0 });
            fewer_failures(before, after).unwrap_or_default()
        };
        assert!(text((3, 3), (1, 1)).contains("can't survive"));
        assert!(text((3, 3), (2, 3)).contains("can't survive"));
        assert!(text((0, 3), (1, 1)).contains("can't survive"));
        assert!(text((5, 5), (3, 3)).ends_with("1 failed member instead of 2"));
        for (before, after) in [((4, 4), (3, 3)), ((2, 3), (3, 3)), ((3, 3), (0, 3))] {
            assert_eq!(text(before, after), "");
        }
    }
}
