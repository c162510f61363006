//! Reads an old data directory on a member's host as a snapshot, with the writes in its WAL.
//!
//! `data/kept.rs` in `runbook_model` says why another host's directory may be read instead.

use std::cmp::Reverse;
use std::path::Path;

use runbook_backups::BackupKeys;
use runbook_model::data::kept;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot_name::HostPath;
use runbook_model::stored::{DiskQuery, StoredLog};
use runbook_model::view::View;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use super::RealWorld;
use crate::context::{Context, Failure};

/// Afterwards, `keys` open `name` like a snapshot. Does nothing for the member's present data
/// directory, which may be in use, or for one without a WAL: only their databases can be read.
pub(super) async fn fetch(
    name: &HostPath,
    host: &HostName,
    view: &View,
    world: &RealWorld,
    keys: &BackupKeys,
    context: &Context,
) -> Result<(), Failure> {
    let path = name.path.trim_end_matches('/');
    let Some(spec) = view.specs.get(host).filter(|spec| spec.data_dir != path) else {
        return Ok(());
    };
    let named = kept::member_in(spec, path, view);
    let stored = world.stored_data(&named, DiskQuery::Header).await;
    let stored = stored.map_err(|why| unusable(&named, &why, None))?;
    if stored.log.is_none() {
        return Ok(());
    }

    let others = usable_siblings(spec, path, view, world, context).await;
    let instead = others.first().map(|(other, _)| other);
    let log = kept::usable_log(&stored).map_err(|why| unusable(&named, &why, instead))?;
    let (source, log) = newest(&named, log, &others, world, context).await;
    if log.has_unclean_end {
        context.warn_once(&escape(&format!(
            "the WAL in {} ends as after a power cut, so its last writes may be missing",
            place(source)
        )));
    }

    let etcd = view.facts(&source.host).and_then(|f| f.tool("etcd"));
    let etcd = etcd.map_or("etcd", |tool| &tool.path);
    let snapshot = world.snapshot_of_directory(source, etcd).await;
    let snapshot = snapshot.map_err(|error| {
        // Naming a directory that is behind would only lead to this one again.
        let mut equal =
            others.iter().filter(|(_, other)| kept::recency(other) == kept::recency(log));
        let instead = equal.find(|(other, _)| other.host != source.host);
        unusable(source, &error.to_string(), instead.map(|(other, _)| other))
    })?;
    let origin = if source.host == *host { name.to_string() } else { place(source) };
    Ok(snapshot.found_at(name.to_string().as_ref(), Path::new(&origin), keys)?)
}

/// The directories that the same run has kept on the other hosts, the newest WAL first.
async fn usable_siblings(
    spec: &MemberSpec,
    path: &str,
    view: &View,
    world: &RealWorld,
    context: &Context,
) -> Vec<(MemberSpec, StoredLog)> {
    let warn = |what: String, why: &str| {
        context.warn_once(&escape(&format!(
            "{what} may have later writes, but wasn't compared: {why}"
        )));
    };
    for host in view.specs.keys().filter(|host| view.facts(host).is_none()) {
        warn(format!("the old data on {host}"), "the host is unreachable");
    }

    let mut usable = Vec::new();
    for other in kept::siblings(spec, path, view) {
        let stored = world.stored_data(&other, DiskQuery::Header).await;
        match stored.and_then(|stored| kept::usable_log(&stored).cloned()) {
            Ok(log) => usable.push((other, log)),
            Err(why) => warn(place(&other), &why),
        }
    }
    usable.sort_by_key(|(_, log)| Reverse(kept::recency(log)));
    usable
}

/// The newest directory that continues the named one.
async fn newest<'a>(
    named: &'a MemberSpec,
    own: &'a StoredLog,
    others: &'a [(MemberSpec, StoredLog)],
    world: &RealWorld,
    context: &Context,
) -> (&'a MemberSpec, &'a StoredLog) {
    for (other, log) in others {
        if kept::recency(log) <= kept::recency(own) {
            break;
        }
        if continues(other, log, own, world).await {
            return (other, log);
        }
        context.warn_once(&escape(&format!(
            "{} has a newer WAL, but nothing shows that it continues this one; name it to restore it instead",
            place(other)
        )));
    }
    (named, own)
}

async fn continues(
    other: &MemberSpec,
    log: &StoredLog,
    earlier: &StoredLog,
    world: &RealWorld,
) -> bool {
    if log.cluster_id != earlier.cluster_id {
        return false;
    }
    let Some(write) = kept::last_committed_write(earlier) else {
        return true;
    };
    if let Some(has_it) = log.has(write) {
        return has_it;
    }

    // Only the last file of its WAL was read.
    let query = DiskQuery::Entries(write.index, write.index);
    let older = world.stored_data(other, query).await;
    older.is_ok_and(|stored| stored.log.and_then(|log| log.has(write)) == Some(true))
}

fn place(member: &MemberSpec) -> String {
    format!("{}:{}", member.host, member.data_dir)
}

fn unusable(member: &MemberSpec, why: &str, instead: Option<&MemberSpec>) -> Failure {
    let name = place(member);
    let help = match instead {
        Some(other) => format!("name the directory of another member: `{}`", place(other)),
        None => format!(
            "`{name}/member/snap/db` names only its database, which lacks the last writes; a restore of that needs `--override without-hash`"
        ),
    };
    Failure::input(
        escape(&format!("`{name}` can't be read with all its writes: {why}")),
        escape(&format!("nothing was changed; {help}")),
    )
}
