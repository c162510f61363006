//! How to recover the etcd of k3s, RKE2 or k0s. runbook only prints those commands.
//!
//! For these clusters, this module takes the place of `ladder.rs`: it chooses a `Recovery`, and
//! writes the commands that the operator runs. `health/distribution.rs` in `engine/operations`
//! verifies the snapshot and its token before those commands are shown.

mod commands;

use runbook_model::advice::command::REPAIR;
use runbook_model::data::copies::newest_data;
use runbook_model::data::copy_list::unread_copies;
use runbook_model::data::{DataCopy, Kept, Source, Stake, found};
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;
use runbook_model::installation::Server;
use runbook_model::quorum::quorum;
use runbook_model::view::View;

pub use self::commands::{ManualStep, Procedure, SnapshotPlace};
use crate::rebuild::{histories, reading_task};
use crate::situation::{MemberState, Need, Situation, is_only_unqueried};
use crate::{Cause, Finding};

/// What a cluster of servers needs next.
#[derive(Debug)]
pub enum Recovery<'a> {
    /// None of the distribution's commands would help.
    Nothing,
    /// The operator has to do this before any data can be chosen.
    Task(String),
    Start(Vec<&'a HostName>),
    /// These servers lose their data, and copy it from the one that serves.
    Rejoin {
        hosts: Vec<&'a HostName>,
        through: &'a HostName,
    },
    /// The cluster is rebuilt from the first of these that passes its checks.
    Rebuild(Vec<DataCopy<'a>>),
}

pub fn server<'a>(host: &HostName, view: &'a View) -> Option<&'a Server> {
    view.installation(host)?.server()
}

/// For a server with SQLite, "it has no data" would be a false alarm.
pub(crate) fn without_etcd(host: &HostName, view: &View) -> Option<Finding> {
    let why = view.installation_on_host(host)?.other_datastore()?;
    if view.data_dir(host)?.has_member || view.entry_of(host).is_some() {
        return None;
    }
    Some(
        Finding::new(Cause::NotAMember, why).with_task(
            "use the distribution's own backup and restore: runbook can't work on SQLite",
        ),
    )
}

/// None if the members don't belong to a distribution.
pub fn recovery<'a>(view: &'a View, findings: &'a [Finding]) -> Option<Recovery<'a>> {
    let servers: Vec<_> = view.specs.keys().filter(|host| server(host, view).is_some()).collect();
    if servers.is_empty() {
        let has_no_etcd = view.specs.keys().all(|host| without_etcd(host, view).is_some());
        return has_no_etcd.then_some(Recovery::Nothing);
    }
    if view.has_named_backup() {
        return Some(Recovery::Rebuild(view.backup_copies().collect()));
    }
    let situation = Situation { view, findings, tried: &[] };
    let has_quorum = view.quorum().holds();
    // A member that runbook can't query may be serving, or may have been reset.
    if !has_quorum && servers.iter().any(|host| is_only_unqueried(host, view)) {
        return Some(Recovery::Nothing);
    }
    if view.other_cluster.is_some() {
        return Some(Recovery::Task(
            "list all servers in `-i`, so that their data can be compared".to_owned(),
        ));
    }
    if situation.has(Cause::UniqueData) || !has_quorum && situation.has(Cause::DataDiffers) {
        return Some(Recovery::Task(format!(
            "the servers have different data, so decide whose data is right. On each other server, run {}. Then run {REPAIR} again, with all servers in `-i`",
            commands::give_up_data(view)
        )));
    }
    // A server also fails for reasons that have nothing to do with etcd. So only what its data shows
    // counts as a loss, and a crash doesn't.
    let outsiders = situation.hosts(|cause| cause == Cause::NotAMember);
    let (lost, intact): (Vec<_>, Vec<_>) = servers
        .into_iter()
        .partition(|host| situation.needs(host, Need::NewData) || outsiders.contains(host));
    let mut stopped = situation.in_state(MemberState::Stopped);
    stopped.retain(|host| intact.contains(host));
    let start = Stake { hosts: stopped.iter().copied().cloned().collect(), kept: Kept::Elected };
    let can_have_quorum =
        has_quorum || intact.len() >= quorum(view.quorum().voters) && start.gaps(view).is_empty();
    let serving =
        intact.iter().find(|host| view.is_led(host) && listed_member(host, view).is_some());
    Some(match serving {
        _ if view.is_empty_cluster() && situation.has(Cause::BehindBackup) => rebuild(view, &[]),
        _ if !can_have_quorum => rebuild(view, &intact),
        _ if !stopped.is_empty() => Recovery::Start(stopped),
        Some(through) if !lost.is_empty() => Recovery::Rejoin { hosts: lost, through },
        _ => Recovery::Nothing,
    })
}

/// A reset keeps the server's last writes, so only a snapshot that has more comes before it.
fn rebuild<'a>(view: &'a View, intact: &[&'a HostName]) -> Recovery<'a> {
    let unseen = view.specs.keys().find(|host| match view.hosts.get(*host) {
        Some(Err(error)) => !error.is_unreachable(),
        _ => view
            .installation_on_host(host)
            .is_some_and(|found| found.unreadable_settings().is_some()),
    });
    let unseen =
        unseen.map(|host| format!("let runbook read {host} as root: its data may be the newest"));
    if let Some(task) =
        unseen.or_else(|| view.specs.keys().find_map(|host| reading_task(host, view)))
    {
        return Recovery::Task(task);
    }
    let mut members = histories(newest_data(view, intact.iter().copied()).into_iter());
    members.retain(|copy| !copy.is_blank());
    let is_trusted = |copy: &DataCopy<'_>| {
        found::origin(view, copy).is_some_and(|origin| origin.untrusted_writer.is_none())
    };
    let files = found::of_cluster(view)
        .filter(|copy| matches!(copy.source, Source::File(..)) && is_trusted(copy));
    let mut snapshots: Vec<_> = files.chain(view.backup_copies()).collect();
    snapshots.retain(|snapshot| {
        members.iter().all(|member| snapshot.replaces(member) && !member.replaces(snapshot))
    });
    // A restore lowers the revision, so a snapshot from before one can have the highest.
    snapshots.sort_by_key(|copy| std::cmp::Reverse((view.written_s(copy), copy.database.revision)));
    let mut sources = histories(snapshots.iter().cloned());
    snapshots.retain(|copy| sources.iter().all(|newest| newest.source != copy.source));
    sources.extend(snapshots.into_iter().chain(members));
    Recovery::Rebuild(sources)
}

/// The data that a rebuild from `source` leaves behind, and the hosts that it has to do without.
pub fn risks(source: &DataCopy<'_>, view: &View) -> Vec<String> {
    let members = view.specs.keys().filter_map(|host| view.usable_data(host));
    let others = histories(members.chain(found::of_cluster(view)).chain(view.backup_copies()));
    let lacked =
        others.iter().filter(|other| other.source != source.source && !source.replaces(other));
    let mut risks: Vec<_> = lacked
        .map(|other| {
            let way = if other.base.is_some() || other.directory().is_some() {
                "; to keep them, copy that data directory to the control node, run `runbook snapshot salvage DIR -o FILE`, and repair with `-e snapshot=FILE`"
            } else {
                ""
            };
            format!(
                "{} is at {}, and may have writes that this loses{way}",
                other.source,
                other.position()
            )
        })
        .collect();
    if source.host().is_none() {
        let newer = unread_copies(view, view.written_s(source)).into_iter();
        risks.extend(
            newer.map(|copy| format!("{} is newer, but isn't used: {}", copy.path, copy.why)),
        );
    }
    let unreachable =
        view.specs.keys().filter(|host| view.facts(host).is_none()).map(HostName::as_str);
    let missing: Vec<_> =
        unreachable.chain(view.unqueried_voters().map(|member| member.name.as_str())).collect();
    if !missing.is_empty() {
        risks.push(format!("bring {} back instead if you can (recommended): an unreachable server may have newer data. After these commands, only bring back one server at a time, and repair again after each: old servers that start together form a second cluster", missing.join(", ")));
    }
    risks
}
