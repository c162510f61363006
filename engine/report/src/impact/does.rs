//! What a run does, in one sentence. Actions that only serve a larger change aren't named.

use std::collections::BTreeSet;

use jiff::Timestamp;
use runbook_model::action::{Action, DownloadSource, ServiceState};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::data::{Kept, Stake};
use runbook_model::forecast::RestoredBackup;
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::units::age;

use super::{NOTHING, PlacedAction, Work, and_list, counted};
use crate::plan::{change_effect, creates_cluster, host_list, is_authors_program, is_temporary};

const MAX_CLAUSES: usize = 4;

pub(super) fn describe(work: &Work<'_>) -> String {
    let plan = work.plan;
    if plan.is_rehearsal() {
        let backup = plan.forecast.backup.as_ref();
        let backup = backup.map_or("a snapshot".to_owned(), backup_with_keys);
        return format!("starts and removes a temporary copy of {backup}");
    }
    let main = restore(work)
        .or_else(|| membership(work))
        .or_else(|| version(work));
    let is_named = |one: &&PlacedAction<'_>| match main {
        Some(_) => is_authors_program(one.planned) || one.planned.action.is_reboot(),
        None => !is_temporary(plan, &one.planned.action),
    };
    let access = restore(work)
        .and(plan.forecast.open_access)
        .map(|access| access.to_string());
    let others = clauses(plan, work.actions.iter().filter(is_named));
    match Vec::from_iter(main.into_iter().chain(access).chain(others)).join("; ") {
        text if !text.is_empty() => text,
        _ if plan.converged.is_some() => NOTHING.to_owned(),
        _ if work.actions.is_empty() => "changes nothing".to_owned(),
        _ => "makes no lasting change".to_owned(),
    }
}

fn cluster_afterwards(plan: &Plan) -> String {
    let voters = plan
        .steps()
        .last()
        .map_or(0, |step| step.quorum_after.voters);
    format!("{} ({})", plan.cluster, counted(voters as u64, "member"))
}

fn restore(work: &Work<'_>) -> Option<String> {
    work.steps_with(|one| matches!(one.planned.action, Action::RestoreDataDir { .. }))?;
    let (plan, cluster) = (work.plan, cluster_afterwards(work.plan));
    Some(
        match (
            Stake::of(plan).map(|stake| stake.kept),
            &plan.forecast.backup,
        ) {
            (Some(Kept::Survivor { host, .. }), _) => {
                format!("rebuilds {cluster} from the data of {host}")
            }
            (_, Some(backup)) => format!("restores {cluster} to {}", backup_with_keys(backup)),
            (Some(Kept::Snapshot { path: Some(path) }), _) => {
                format!("restores {cluster} to {path}")
            }
            _ => format!("restores {cluster} to a snapshot"),
        },
    )
}

fn backup_with_keys(backup: &RestoredBackup) -> String {
    format!(
        "{}, with {}",
        backup_name(backup),
        counted(backup.keys, "key")
    )
}

fn backup_name(backup: &RestoredBackup) -> String {
    let taken = backup
        .taken_s
        .and_then(|seconds| Timestamp::from_second(seconds).ok());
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

fn membership(work: &Work<'_>) -> Option<String> {
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for one in &work.actions {
        match &one.planned.action {
            Action::ChangeCluster {
                change: ClusterChange::AddMember { name, .. },
                ..
            } => added.push(name.clone()),
            Action::ChangeCluster {
                change: ClusterChange::RemoveMember { name, .. },
                ..
            } => removed.push(name.clone()),
            _ => {}
        }
    }
    let (plan, new, old) = (work.plan, and_list(&added), and_list(&removed));
    let (name, voters) = (&plan.cluster, plan.steps().last()?.quorum_after.voters);
    let cluster = match plan.quorum_before.voters {
        before if before == voters || before == 0 => cluster_afterwards(plan),
        before => format!("{name} ({before} -> {voters} members)"),
    };
    let starts = plan.steps().any(|step| step.quorum_after.healthy > 0);
    Some(match (added.is_empty(), removed.is_empty()) {
        _ if creates_cluster(plan) && starts => format!("creates {cluster}"),
        (true, true) => return None,
        (false, true) => format!("adds {new} to {cluster}"),
        (true, false) => format!("removes {old} from {cluster}"),
        _ if new == old => {
            format!("replaces {old} in {cluster} with a new member on the same host")
        }
        _ => format!("replaces {old} in {cluster} with {new}"),
    })
}

/// Archives, packages and images are installed by different actions, so the guards name the version.
fn version(work: &Work<'_>) -> Option<String> {
    let plan = work.plan;
    work.steps_with(|one| plan.planned_member_change(one.work).is_some())?;
    work.steps_with(|one| {
        matches!(
            one.planned.action,
            Action::InstallArchive { .. }
                | Action::InstallPackages { .. }
                | Action::WriteFile { .. }
        )
    })?;
    let ensured = plan
        .guards()
        .filter(|guard| guard.within_ms.is_some() && !guard.negated);
    let mut versions = Vec::from_iter(ensured.filter_map(|planned| match &planned.guard {
        Guard::VersionRuns { version, .. } => Some(version.clone()),
        _ => None,
    }));
    versions.dedup();
    let text = format!(
        "moves {} to etcd {}",
        cluster_afterwards(plan),
        versions.pop()?
    );
    Some(match versions.is_empty() {
        true => text,
        false => format!("{text}, by way of {}", and_list(&versions)),
    })
}

/// One clause for each kind of change. Clauses that follow each other share their hosts.
fn clauses<'a>(plan: &Plan, actions: impl Iterator<Item = &'a PlacedAction<'a>>) -> Vec<String> {
    let mut kinds: Vec<(String, BTreeSet<&HostName>)> = Vec::new();
    for one in actions {
        let Some(text) = phrase(plan, one) else {
            continue;
        };
        let has_host = match &one.planned.action {
            Action::ChangeCluster { change, .. } => {
                matches!(change, ClusterChange::Defragment { .. })
            }
            action => action.is_on_host(),
        };
        let host = has_host.then_some(&one.work.host);
        match kinds.iter_mut().find(|(known, _)| *known == text) {
            Some((_, hosts)) => hosts.extend(host),
            None => kinds.push((text, host.into_iter().collect())),
        }
    }
    let groups = kinds.chunk_by(|a, b| a.1 == b.1).map(|group| {
        let text = and_list(&Vec::from_iter(group.iter().map(|(text, _)| text.clone())));
        match Vec::from_iter(group[0].1.iter().copied()) {
            hosts if hosts.is_empty() => text,
            hosts => format!("{text} on {}", host_list(&hosts)),
        }
    });
    let mut groups = Vec::from_iter(groups);
    if groups.len() > MAX_CLAUSES + 1 {
        groups.truncate(MAX_CLAUSES);
        groups.push("and more, as the steps show".to_owned());
    }
    groups
}

fn phrase(plan: &Plan, one: &PlacedAction<'_>) -> Option<String> {
    let action = &one.planned.action;
    if let Some((unit, state)) = action.service_state() {
        let effect = change_effect(&one.planned.change);
        return Some(match state {
            _ if effect.starts_with("no longer starts at boot") => format!("disables {unit}"),
            _ if effect.starts_with("starts at boot") => format!("enables {unit}"),
            ServiceState::Running => format!("starts {unit}"),
            ServiceState::Stopped => format!("stops {unit}"),
            ServiceState::Restarted => format!("restarts {unit}"),
            ServiceState::Reloaded => format!("reloads {unit}"),
        });
    }
    let member = plan.members.get(&one.work.host);
    let text = match action {
        Action::WriteFile { path, .. } | Action::Line { path, .. }
            if member.is_some_and(|member| {
                member.config == *path || member.settings_files.contains(path)
            }) =>
        {
            "changes etcd's settings"
        }
        Action::Upload { dest, .. }
            if member.is_some_and(|member| dest.starts_with(&member.pki_dir)) =>
        {
            "installs certificates"
        }
        Action::WriteFile { .. }
        | Action::Line { .. }
        | Action::Upload { .. }
        | Action::Directory { .. } => "changes files",
        Action::RemoveFile { .. } => "removes files",
        Action::User { .. } => "creates a user",
        Action::Sysctl { .. } => "changes kernel settings",
        Action::Package { .. } => "changes packages",
        Action::Reboot { .. } => "reboots",
        Action::InstallPackages { .. } | Action::InstallArchive { .. } => "installs etcd",
        Action::IssueCertificates { .. } => "issues certificates",
        Action::RestoreSecrets { .. } => "restores secrets",
        Action::RotateCa { .. } => "replaces the CA",
        Action::ArchiveDataDir { .. } => "moves the data away",
        Action::SaveSnapshot { .. } => return Some(format!("saves a backup of {}", plan.cluster)),
        Action::Shell { .. } if is_authors_program(one.planned) => "runs a program",
        Action::ChangeCluster { change, .. } => cluster_phrase(change),
        Action::MoveDataDir { to, .. } => return Some(format!("moves the data to {to}")),
        Action::Download {
            source: DownloadSource::File(_),
            ..
        } => "downloads files",
        Action::Download { .. } => "saves a partial copy of the data",
        Action::RestoreKeys { restore, .. } if restore.only_deletes() => {
            return Some(format!(
                "deletes {}",
                counted(restore.keys.len() as u64, "key")
            ));
        }
        Action::RestoreKeys { restore, .. } => {
            let backup = plan
                .forecast
                .backup
                .as_ref()
                .filter(|backup| backup.path == restore.source);
            let backup = backup.map(|backup| format!(" of {}", backup_name(backup)));
            let keys = counted(restore.keys.len() as u64, "key");
            return Some(format!(
                "resets {keys} to revision {}{}",
                restore.revision,
                backup.unwrap_or_default()
            ));
        }
        Action::CopyFile { .. } | Action::Shell { .. } => return None,
        _ if action.needs_no_undo() => return None,
        _ => &one.planned.summary,
    };
    Some(text.to_owned())
}

const fn cluster_phrase(change: &ClusterChange) -> &'static str {
    match change {
        ClusterChange::AddMember { .. } => "adds a member",
        ClusterChange::RemoveMember { .. } => "removes a member",
        ClusterChange::PromoteMember { .. } => "promotes a learner",
        ClusterChange::UpdateMember { .. } => "changes peer URLs",
        ClusterChange::MoveLeader { .. } => "moves leadership",
        ClusterChange::Compact { .. } => "compacts the history",
        ClusterChange::Defragment { .. } => "defragments etcd",
        ClusterChange::DisarmNospace { .. }
        | ClusterChange::DisarmCorrupt
        | ClusterChange::DisarmRestored { .. } => "clears alarms",
        ClusterChange::EnableDowngrade { .. } => "enables a downgrade",
        ClusterChange::CancelDowngrade => "cancels the downgrade",
        ClusterChange::Auth { auth } => match auth {
            AuthChange::Enable => "enables authentication",
            AuthChange::Disable => "disables authentication",
            AuthChange::AddUser { .. } => "creates etcd users",
            AuthChange::DeleteUser { .. } => "deletes etcd users",
            AuthChange::SetPassword { .. } => "sets passwords",
            AuthChange::AddRole { .. } => "creates roles",
            AuthChange::DeleteRole { .. } => "deletes roles",
            AuthChange::GrantRole { .. }
            | AuthChange::RevokeRole { .. }
            | AuthChange::SetPermission { .. } => "changes permissions",
        },
    }
}
