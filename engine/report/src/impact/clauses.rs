//! The clauses of `Does`: one for each kind of change, with its hosts.

#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeSet;

use runbook_model::action::{
    CertificateChange, DataDirChange, DownloadSource, FileState, LocalUse, Resource, ServiceState,
    SystemChange,
};
use runbook_model::auth::AuthChange;
use runbook_model::change::ClusterChange;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::key_restore::KeyRestore;
use runbook_model::plan::{Change, Plan, PlannedAction};
use runbook_model::units::day;

use super::does::{Naming, backup_name};
use super::{PlacedAction, and_list, counted};
use crate::plan::{changed_settings, host_list, with_host_placeholder};

const MAX_CLAUSES: usize = 4;
const SETTINGS: &str = "changes etcd's settings";
const CERTIFICATES: &str = "installs certificates";
/// Longer changes are left to the steps.
const MAX_VALUES_LENGTH: usize = 120;

/// What a change of a file is to a reviewer.
enum FileEffect {
    Settings,
    Certificates,
    Content,
    Access,
    Removal,
}

/// Clauses that follow each other share their hosts.
pub(super) fn clauses<'a>(
    plan: &'a Plan,
    actions: impl Iterator<Item = &'a PlacedAction<'a>>,
    naming: Naming,
) -> Vec<String> {
    let mut kinds: Vec<(String, BTreeSet<&HostName>, &str)> = Vec::new();
    let actions = Vec::from_iter(actions);
    let writes = key_writes(actions.iter().copied());
    for one in actions.iter().copied() {
        let phrase = |resource| match stop_and_start(&actions, one) {
            Some(text) => Some((text, Some(&one.work.host))),
            None => phrase(plan, one, resource, &writes, naming),
        };
        // A round of a loop may work on this machine, for another host.
        let preposition = if one.work.host.is_here() { "for" } else { "on" };
        for (text, host) in one.planned.action.resources().filter_map(phrase) {
            match kinds.iter_mut().find(|(known, ..)| *known == text) {
                Some((_, hosts, _)) => hosts.extend(host),
                None => kinds.push((text, host.into_iter().collect(), preposition)),
            }
        }
    }
    let groups = kinds.chunk_by(|a, b| (&a.1, a.2) == (&b.1, b.2)).map(|group| {
        let texts: Vec<_> = group.iter().map(|(text, ..)| text.clone()).collect();
        let hosts: Vec<_> = group[0].1.iter().copied().collect();
        let text = and_list(&texts);
        let preposition = group[0].2;
        match naming {
            _ if hosts.is_empty() => text,
            Naming::Named => format!("{text} {preposition} {}", host_list(&hosts)),
            Naming::Anonymous => {
                format!("{text} {preposition} {}", counted(hosts.len() as u64, "host"))
            }
        }
    });
    let mut groups: Vec<_> = groups.collect();
    if groups.len() > MAX_CLAUSES + 1 {
        groups.truncate(MAX_CLAUSES);
        groups.push("and more, as the steps show".to_owned());
    }
    groups
}

/// One phrase for the stop and the later start of a service, if `one` is either of them.
fn stop_and_start(all: &[&PlacedAction<'_>], one: &PlacedAction<'_>) -> Option<String> {
    let (name, _) = one.planned.action.service_state()?;
    let on_host = all.iter().filter(|other| other.work.host == one.work.host);
    let states: Vec<_> = on_host
        .filter_map(|other| {
            let (unit, state) = other.planned.action.service_state()?;
            (unit == name).then_some((other.step.number, state))
        })
        .collect();
    let [(first, ServiceState::Stopped), .., (last, end)] = states[..] else {
        return None;
    };
    match end {
        ServiceState::Stopped | ServiceState::Reloaded => None,
        ServiceState::Running | ServiceState::Restarted if first == last => {
            Some(format!("restarts {name}"))
        }
        ServiceState::Running | ServiceState::Restarted => {
            Some(format!("stops and later starts {name}"))
        }
    }
}

/// What happens to a resource, and the host that this is about.
fn phrase<'a>(
    plan: &'a Plan,
    one: &'a PlacedAction<'a>,
    resource: Resource<'_>,
    writes: &[&KeyRestore],
    naming: Naming,
) -> Option<(String, Option<&'a HostName>)> {
    let host = &one.work.host;
    let text = match resource {
        Resource::File { path, state } => {
            let is_named = naming == Naming::Named;
            match file_effect(path, state, plan.members.get(host))? {
                FileEffect::Settings => match changed_values(one.planned) {
                    Some(values) if is_named => format!("{SETTINGS} ({values})"),
                    Some(_) | None => SETTINGS.to_owned(),
                },
                FileEffect::Certificates if is_named => certificates_phrase(plan),
                FileEffect::Certificates => CERTIFICATES.to_owned(),
                FileEffect::Content => "changes files".to_owned(),
                FileEffect::Access => "changes modes or owners".to_owned(),
                FileEffect::Removal => "removes files".to_owned(),
            }
        }
        Resource::Service { name, state, .. } => {
            format!("{} {name}", service_verb(one.planned, state))
        }
        Resource::DataDir { change, .. } => match change {
            DataDirChange::Archived => "moves the data away".to_owned(),
            DataDirChange::Reinstated => "puts the old data back".to_owned(),
            DataDirChange::Restored(_) => "restores the data".to_owned(),
            DataDirChange::MovedTo(to) => format!("moves the data to {to}"),
        },
        Resource::System(change) => system_phrase(change).to_owned(),
        Resource::Cluster(change @ ClusterChange::Defragment { .. }) => {
            cluster_phrase(change).to_owned()
        }
        Resource::Cluster(change) => return Some((cluster_phrase(change).to_owned(), None)),
        Resource::Auth(change) => return Some((auth_phrase(change).to_owned(), None)),
        Resource::Keys { restore, .. } => return Some((keys_phrase(plan, restore, writes), None)),
        Resource::LocalFile { usage, .. } => {
            return Some((local_phrase(plan, usage, naming)?, None));
        }
        Resource::Unknown if plan.is_authors_program(one.planned) => {
            return Some(program_phrase(plan, one));
        }
        // Built-in programs and temporary files only prepare other changes.
        Resource::Unknown | Resource::Scratch { .. } => return None,
    };
    Some((text, Some(host)))
}

/// Only its step's title says what a program does. The rounds of a loop over hosts share a clause.
fn program_phrase<'a>(plan: &'a Plan, one: &'a PlacedAction<'a>) -> (String, Option<&'a HostName>) {
    let title = &one.step.title;
    let host = &one.work.host;
    let hosts = plan.targets.values().flatten().chain(plan.members.keys());
    let mut titles = hosts.map(|named| (with_host_placeholder(title, named), named));
    match titles.find(|(general, _)| general != title) {
        Some((general, named)) if host.is_here() || named == host => {
            (format!("runs \"{general}\""), Some(named))
        }
        Some(_) | None => (format!("runs \"{title}\""), Some(host).filter(|host| !host.is_here())),
    }
}

/// Whether a clause shows the old and the new values of etcd's settings.
pub(super) fn changes_settings(plan: &Plan, actions: &[PlacedAction<'_>]) -> bool {
    actions.iter().any(|one| {
        let member = plan.members.get(&one.work.host);
        let is_of_settings = |resource| {
            matches!(resource, Resource::File { path, state }
                if matches!(file_effect(path, state, member), Some(FileEffect::Settings)))
        };
        one.planned.action.resources().any(is_of_settings) && changed_values(one.planned).is_some()
    })
}

fn changed_values(planned: &PlannedAction) -> Option<String> {
    let Change::Changes { diff: Some(diff), .. } = &planned.change else {
        return None;
    };
    changed_settings(diff).filter(|text| text.len() <= MAX_VALUES_LENGTH)
}

pub(super) fn certificates_phrase(plan: &Plan) -> String {
    let Some(new) = &plan.forecast.certificates else {
        return CERTIFICATES.to_owned();
    };
    let mut details = format!("valid until {}", day(new.until_s));
    if let Some(old) = new.old_until_s.map(day)
        && old != day(new.until_s)
    {
        details += &format!(" instead of {old}");
    }
    if !new.new_names.is_empty() {
        let names: Vec<_> = new.new_names.iter().cloned().collect();
        details += &format!(", also for {}", and_list(&names));
    }
    format!("{CERTIFICATES} ({details})")
}

/// A run edits a static pod's manifest in `DIR.runbook-RUN`, while the pod is stopped.
fn is_held_manifest(path: &str, manifest: &str) -> bool {
    manifest.rsplit_once('/').is_some_and(|(dir, name)| {
        path.starts_with(&format!("{dir}.runbook-")) && path.ends_with(&format!("/{name}"))
    })
}

fn file_effect(
    path: &str,
    state: FileState<'_>,
    member: Option<&MemberSpec>,
) -> Option<FileEffect> {
    let has_settings = |member: &MemberSpec| {
        let mut files = member.settings_files.iter();
        member.config == path || files.any(|file| file == path || is_held_manifest(path, file))
    };
    let has_certificate = |member: &MemberSpec| {
        path.starts_with(&member.pki_dir) || member.pki_files.values().any(|file| file == path)
    };
    Some(match state {
        FileState::Written { .. } | FileState::Line { .. } if member.is_some_and(has_settings) => {
            FileEffect::Settings
        }
        FileState::Uploaded { .. } if member.is_some_and(has_certificate) => {
            FileEffect::Certificates
        }
        FileState::Directory(_)
        | FileState::Written { .. }
        | FileState::Line { .. }
        | FileState::Copied
        | FileState::Uploaded { .. } => FileEffect::Content,
        FileState::NewAccess(_) => FileEffect::Access,
        FileState::Absent => FileEffect::Removal,
        FileState::SafetyCopy | FileState::AsBefore => return None,
    })
}

/// An undo that leads to the same state only reverts whether the service starts at boot.
fn service_verb(planned: &PlannedAction, state: ServiceState) -> &'static str {
    let mut undone = planned.undo.iter().flat_map(|undo| undo.resources());
    let started_at_boot = undone.find_map(|resource| {
        let Resource::Service { state: before, at_boot, .. } = resource else {
            return None;
        };
        at_boot.filter(|_| before == state)
    });
    match (state, started_at_boot) {
        (ServiceState::Restarted, _) => "restarts",
        (ServiceState::Reloaded, _) => "reloads",
        (ServiceState::Running | ServiceState::Stopped, Some(true)) => "disables",
        (ServiceState::Running | ServiceState::Stopped, Some(false)) => "enables",
        (ServiceState::Running, None) => "starts",
        (ServiceState::Stopped, None) => "stops",
    }
}

const fn system_phrase(change: SystemChange<'_>) -> &'static str {
    match change {
        SystemChange::User(_) => "creates a user",
        SystemChange::Sysctl { .. } => "changes kernel settings",
        SystemChange::Package { .. } => "changes packages",
        SystemChange::Etcd { .. } => "installs etcd",
        SystemChange::Reboot => "reboots",
    }
}

fn local_phrase(plan: &Plan, usage: LocalUse<'_>, naming: Naming) -> Option<String> {
    let text = match usage {
        LocalUse::SavedBackup if naming == Naming::Named => {
            return Some(format!("saves a backup of {}", plan.cluster));
        }
        LocalUse::SavedBackup => "saves a backup",
        LocalUse::Downloaded(DownloadSource::File(_)) => "downloads files",
        LocalUse::Downloaded(DownloadSource::SnapshotWithout(_)) => {
            "saves a partial copy of the data"
        }
        LocalUse::Certificates(CertificateChange::Issued | CertificateChange::Renewed) => {
            "issues certificates"
        }
        LocalUse::Certificates(CertificateChange::NewCa) => "replaces the CA",
        LocalUse::Certificates(CertificateChange::FromBackup) => "restores secrets",
        LocalUse::Certificates(CertificateChange::AsBefore)
        | LocalUse::StoredBackup
        | LocalUse::ReadBackup => return None,
    };
    Some(text.to_owned())
}

pub(super) fn key_writes<'a>(
    actions: impl Iterator<Item = &'a PlacedAction<'a>>,
) -> Vec<&'a KeyRestore> {
    let mut writes = Vec::new();
    for resource in actions.flat_map(|one| one.planned.action.resources()) {
        if let Resource::Keys { restore, .. } = resource {
            writes.push(restore);
        }
    }
    writes
}

/// Writes of the same kind share one phrase, which counts the keys of all of them.
fn keys_phrase(plan: &Plan, restore: &KeyRestore, writes: &[&KeyRestore]) -> String {
    let alike = writes.iter().filter(|other| {
        (other.put.is_some(), &other.source, other.revision)
            == (restore.put.is_some(), &restore.source, restore.revision)
    });
    let keys = counted(alike.map(|other| other.keys.len() as u64).sum(), "key");
    if restore.put.is_some() {
        return format!("puts {keys}");
    }
    if plan.is_simulated() {
        let verb = if restore.only_deletes() { "deletes" } else { "resets" };
        return format!("{verb} keys");
    }
    if restore.only_deletes() {
        return format!("deletes {keys}");
    }
    let backup = plan.forecast.backup.as_ref();
    let backup = backup.filter(|backup| backup.path == restore.source);
    let backup = backup.map(|backup| format!(" of {}", backup_name(backup)));
    let revision = restore.revision;
    let backup = backup.unwrap_or_default();
    format!("resets {keys} to revision {revision}{backup}")
}

const fn cluster_phrase(change: &ClusterChange) -> &'static str {
    match change {
        ClusterChange::AddMember { .. } => "adds a member",
        ClusterChange::RemoveMember { .. } => "removes a member",
        ClusterChange::PromoteMember { .. } => "promotes a learner",
        ClusterChange::UpdateMember { .. } => "changes peer URLs",
        ClusterChange::MoveLeader { .. } | ClusterChange::MoveLeaderTo { .. } => "moves leadership",
        ClusterChange::Compact { .. } => "compacts the history",
        ClusterChange::Defragment { .. } => "defragments etcd",
        ClusterChange::DisarmNospace { .. }
        | ClusterChange::DisarmCorrupt
        | ClusterChange::DisarmRestored { .. } => "clears alarms",
        ClusterChange::EnableDowngrade { .. } => "enables a downgrade",
        ClusterChange::CancelDowngrade => "cancels the downgrade",
        ClusterChange::Auth { auth } => auth_phrase(auth),
    }
}

const fn auth_phrase(change: &AuthChange) -> &'static str {
    match change {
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
    }
}
