//! Checks a member that starts with another version of etcd than its data or its cluster has,
//! whichever runbook starts it. What etcd can't survive is refused, and the rest gets a warning.
//!
//! These starts are refused:
//!
//! - an older minor version than that of the member's data, or of the cluster that it joins
//! - a minor version that runbook doesn't know, unless the data already has it (`unknown_version.rs`)
//! - a version that lacks one of the member's command-line flags
//! - etcd 3.6 or later in a cluster that has keys of the v2 API, or a member with 3.4
//! - a new member with 3.6 or later, if the others' databases have an outdated member list, as
//!   after a promotion on etcd before 3.5.20
//!
//! After a shell command, which may have converted the data, they only get a warning. Nothing is
//! known about a binary that a runbook uploads as a file, or about the data while no member
//! responds.

use runbook_dsl::catalogue::{GuardName, Verb};
use runbook_dsl::checked::CheckedRunbook;
use runbook_etcd::{flags, releases};
use runbook_model::cluster::Member;
use runbook_model::facts::V2Query;
use runbook_model::guard::{listed_member, member_text, upgrade_obstacles};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::stored::{DiskReading, StoredData};
use runbook_model::version::Version;
use runbook_model::view::{Needs, View};

use super::version::WITHOUT_V2;
use super::{RunContext, VerbContext, joining_version, refuse, unknown_version};
use crate::error::PlanResult;
use crate::{member, walk};

/// Why etcd wouldn't work, and what to do instead.
pub(super) struct Fault {
    pub(super) why: String,
    pub(super) help: String,
}

/// The members' v2 stores and databases, if the run may bring the first version without a v2 store.
/// Reading them takes seconds, so other runs do without.
pub(crate) fn needs_after(run: RunContext<'_>, view: &View) -> Needs {
    let mut needs = unknown_version::needs_after(run, view);
    let Some(cluster) = joining_version::oldest_serving(view) else {
        return needs;
    };
    let may_cross = |spec: &MemberSpec| {
        let available =
            view.facts(&spec.host).map(|facts| joining_version::available(spec, facts, run.files));
        available.into_iter().flatten().any(|version| drops_v2(cluster, version))
    };
    let adds_members = walk::adds_members(run.checked);
    let upgrades = walk::installs_version(run.checked) && !checks_upgrade(run.checked);
    if !(adds_members || upgrades) || !run.members.iter().any(may_cross) {
        return needs;
    }

    for spec in view.specs.values().filter(|spec| spec.platform().has_own_host()) {
        let request = needs.hosts.entry(spec.host.clone()).or_default();
        request.v2_store = Some(V2Query::of(spec));
        request.data_dirs = spec.data_dirs();
    }
    if adds_members {
        needs.disks = DiskReading::Headers;
        needs.disks_of_replicas = true;
    }
    needs
}

/// For a verb that gives the member a new process. Returns warnings.
pub(super) fn check(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Vec<String>> {
    let Some(version) = installed(spec, context.view) else {
        let facts = context.view.facts(&spec.host);
        let why = facts.and_then(|facts| member::why_version_is_unknown(spec, facts));
        let note = why.map(|why| format!("the version of etcd isn't checked: {why}"));
        return Ok(note.into_iter().collect());
    };
    let mut notes = Vec::new();
    let fault = if let Some(fault) = unknown_version::fault(context, spec, version, &mut notes) {
        Some(fault)
    } else if is_joining(context, spec) {
        fault_of_join(context, spec, version, &mut notes)
    } else {
        fault_of_restart(context, spec, version, &mut notes)
    };
    match fault.or_else(|| crashing_peer(context, spec, version)) {
        // The command may install another etcd, or convert the data.
        Some(Fault { why, .. }) if context.follows_program => {
            notes.push(format!("unless an earlier shell command prevents it, {why}"))
        }
        Some(Fault { why, help }) => return refuse(why, help),
        None => {}
    }
    Ok(notes)
}

/// For `install etcd version`. The running etcd survives it, and another run may convert the data.
pub(super) fn note_on_install(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    version: Version,
) -> Option<String> {
    let runbook = context.call.run.checked;
    if walk::uses(runbook, Verb::EnableDowngrade) || walk::uses(runbook, Verb::Archive) {
        return None;
    }
    let Fault { why, help } = newer_data(context, spec, version)?;
    Some(format!("{why}, so that member won't survive its next restart; {help}"))
}

pub(super) fn installed(spec: &MemberSpec, view: &View) -> Option<Version> {
    Version::parse(&member::installed_version(spec, view.facts(&spec.host)?)?)
}

/// A member gets its name in the list when it first starts.
pub(super) fn is_joining(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    listed_member(&spec.host, context.view).is_some_and(|member| member.name.is_empty())
}

pub(super) fn checks_upgrade(runbook: &CheckedRunbook) -> bool {
    walk::has_guard(runbook, GuardName::Upgradable)
}

fn drops_v2(from: Version, to: Version) -> bool {
    from.series() < WITHOUT_V2 && to.series() >= WITHOUT_V2
}

fn fault_of_join(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    version: Version,
    notes: &mut Vec<String>,
) -> Option<Fault> {
    let cluster = joining_version::of_cluster(context)?;
    if version.series() == cluster.series() {
        return None;
    }
    let host = &spec.host;
    let fault = |why: String, other_way: &str| Fault {
        why: format!("`{host}` can't join with etcd {version}: {why}"),
        help: format!("install etcd {cluster} on `{host}`, as on the other members{other_way}"),
    };
    if version.series() < cluster.series() {
        return Some(fault(format!("the cluster runs {cluster}"), ""));
    }
    if let Some(why) = removed_flag(context, spec, cluster, version) {
        return Some(fault(why, ", or remove that flag"));
    }

    notes.extend(upgrade_notes(context, spec, cluster, version));
    if !drops_v2(cluster, version) {
        return None;
    }
    let observed = context.observed;
    let staying = observed.cluster.serving().filter(|(other, _)| context.view.is_led(other));
    for (other, status) in staying {
        if let Some(why) = v2_keys(observed, other, notes) {
            return Some(fault(why, ""));
        }
        let stored = observed.stored_data(other).filter(|stored| stored.sound_database().is_some());
        let Some(stored) = stored else {
            notes.push(format!("it wasn't checked whether the database of `{other}` has an outdated member list, which etcd {version} would use"));
            continue;
        };
        let Some(before) = &status.members else {
            continue;
        };
        if let Some(entry) = outdated_entry(stored, before, context.view.cluster.membership()?) {
            let why = format!(
                "it would take its member list from the database of `{other}`, which {entry}"
            );
            return Some(fault(
                why,
                &format!(
                    "; to move on, upgrade the cluster to {} first",
                    releases::newest(cluster)
                ),
            ));
        }
    }
    None
}

fn fault_of_restart(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    version: Version,
    notes: &mut Vec<String>,
) -> Option<Fault> {
    let host = &spec.host;
    let status =
        [context.view, context.at_start].into_iter().find_map(|view| view.cluster.status(host));
    let ran = status.and_then(|status| Version::parse(&status.version));
    let before = ran.or_else(|| installed(spec, context.at_start))?;
    if version == before || !keeps_data(context, spec) {
        return None;
    }
    if version.series() < before.series() {
        return newer_data(context, spec, version);
    }
    if checks_upgrade(context.call.run.checked) {
        return None;
    }

    let oldest = joining_version::of_cluster(context).map_or(before, |cluster| cluster.min(before));
    notes.extend(upgrade_notes(context, spec, oldest, version));
    let mut why = removed_flag(context, spec, before, version);
    if drops_v2(before, version) {
        why = why.or_else(|| v2_keys(context.observed, host, notes));
    }
    Some(Fault {
        why: format!("etcd {version} wouldn't start on `{host}`: {}", why?),
        help:
            "prepare the members as \"Upgrade and downgrade etcd\" in the documentation describes"
                .to_owned(),
    })
}

/// Since 3.6, a member announces itself with a request on which every member with 3.4 panics.
fn crashing_peer(context: &VerbContext<'_>, spec: &MemberSpec, version: Version) -> Option<Fault> {
    if version.series() < WITHOUT_V2 {
        return None;
    }
    let mut others =
        context.view.cluster.serving().filter(|(other, _)| {
            **other != spec.host && listed_member(other, context.view).is_some()
        });
    let (other, _) = others.find(|(_, status)| {
        Version::parse(&status.version).is_some_and(|theirs| theirs.series() <= (3, 4))
    })?;
    Some(Fault {
        why: format!("etcd {version} on `{}` would crash the etcd 3.4 on `{other}`", spec.host),
        help: "upgrade all members to 3.5 first".to_owned(),
    })
}

/// `snapshot-fits` judges data that the run has restored.
pub(super) fn keeps_data(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    context.facts.data_dirs.get(&spec.data_dir).is_some_and(|dir| {
        dir.has_member && dir.origin.as_ref().is_none_or(|origin| origin.run != context.call.run.id)
    })
}

/// etcd refuses data of a later minor version, unless a downgrade has converted it.
fn newer_data(context: &VerbContext<'_>, spec: &MemberSpec, version: Version) -> Option<Fault> {
    let in_view = |view: &View| {
        let versions =
            view.cluster.serving().filter_map(|(_, status)| view.cluster.data_version(status));
        versions.min()
    };
    // Members that the run has stopped no longer show whether it has converted their data, or
    // whether they have held the cluster at an older version.
    let now = in_view(context.view);
    if !keeps_data(context, spec)
        || (now.is_none() && walk::uses(context.call.run.checked, Verb::EnableDowngrade))
    {
        return None;
    }
    let data = now.into_iter().chain(in_view(context.at_start)).min()?;
    (version.series() < data.series()).then(|| Fault {
        why: format!("etcd {version} can't start with the data of `{}`, which has version {}.{}", spec.host, data.major, data.minor),
        help: "`downgrade.etcdrb` converts the data first, one minor version at a time and as far back as 3.5".to_owned(),
    })
}

fn upgrade_notes(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    from: Version,
    to: Version,
) -> Vec<String> {
    let obstacles = upgrade_obstacles(std::slice::from_ref(&spec.host), from, to, context.view);
    obstacles
        .iter()
        .map(|verdict| format!("an upgrade to etcd {to} would be refused: {}", verdict.headline()))
        .collect()
}

/// etcd ignores a variable that it doesn't know, but it exits on such a flag.
fn removed_flag(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    from: Version,
    to: Version,
) -> Option<String> {
    let next = context.installation(spec).next_start()?;
    let mut removed = next
        .settings
        .iter()
        .filter(|(flag, setting)| flags::removal(flag, &setting.value, from, to).is_some());
    removed.find_map(|(flag, _)| {
        let has_flag = |path: &&String| {
            let text = context.facts.files.get(*path).and_then(|file| file.content.as_deref());
            let mut lines =
                text.unwrap_or_default().lines().filter(|line| !line.trim_start().starts_with('#'));
            lines.any(|line| line.contains(&format!("--{flag}")))
        };
        let path = next.launch_files.iter().find(has_flag)?;
        Some(format!("that version doesn't accept `--{flag}`, which {path} passes"))
    })
}

fn v2_keys(view: &View, host: &HostName, notes: &mut Vec<String>) -> Option<String> {
    match view.facts(host).and_then(|facts| facts.has_v2_keys) {
        Some(true) => return Some(format!("`{host}` has keys of the v2 API, on which that version crashes")),
        Some(false) => {}
        None => notes.push("it wasn't checked whether the cluster has keys of the v2 API, on which etcd 3.6 crashes".to_owned()),
    }
    None
}

/// etcd 3.5 keeps the member list in its v2 store, and early releases let the copy in the database
/// fall behind (etcd-io/etcd#19557). `before` is the real list before the run, and `now` at the join.
fn outdated_entry(stored: &StoredData, before: &[Member], now: &[Member]) -> Option<String> {
    // As long as the WAL is complete, a new member replays it, and gets no database.
    if stored.log.as_ref().is_some_and(|log| log.base_index == 0 && log.snapshot_index == 0) {
        return None;
    }
    let database = stored.sound_database()?;
    database.members.iter().find_map(|entry| {
        let name = member_text(entry, None);
        let is_in = |list: &[Member]| list.iter().any(|member| member.id == entry.id);
        if !is_in(before) {
            return Some(format!("still has the removed member {name}"));
        }
        (database.stale_learners.contains(&entry.id) && is_in(now))
            .then(|| format!("still has the voter {name} as a learner"))
    })
}

#[cfg(test)]
mod tests {
    use runbook_model::stored::{StoredDatabase, StoredLog};

    use super::*;

    /// Each letter is a member, and those whose promotion wasn't stored are in upper case.
    fn list(letters: &str) -> Vec<Member> {
        let member = |letter: char| Member {
            id: letter.to_ascii_lowercase().into(),
            name: letter.to_lowercase().collect(),
            ..Member::default()
        };
        letters.chars().map(member).collect()
    }

    #[test]
    fn only_entries_that_reach_the_new_member_are_outdated() {
        for (database, snapshot_index, before, now, expected) in [
            ("abc", 9, "abc", "ab", None),
            ("aBc", 9, "abc", "ab", Some("still has the voter `b` as a learner")),
            ("abcd", 9, "abc", "ab", Some("still has the removed member `d`")),
            ("abC", 9, "abc", "ab", None),
            ("aBc", 0, "abc", "ab", None),
        ] {
            let stored = StoredData {
                database: Some(Ok(StoredDatabase {
                    members: list(database),
                    stale_learners: list(&database.replace(char::is_lowercase, ""))
                        .iter()
                        .map(|member| member.id)
                        .collect(),
                    ..StoredDatabase::default()
                })),
                log: Some(StoredLog { snapshot_index, ..StoredLog::default() }),
                ..StoredData::default()
            };
            let found = outdated_entry(&stored, &list(before), &list(now));
            assert_eq!(found.as_deref(), expected, "{database} {before} {now}");
        }
    }
}
