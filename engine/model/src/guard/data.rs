//! Guards about the members' data: whether it is there, whose is the newest, and whether it fits.

use super::Verdict;
use super::check::{
    CheckResult, combine, holds, list, unknown_help, violated, violated_help, why_unknown,
};
use super::members::{serving, silent};
use crate::cluster::DEFAULT_QUOTA;
use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec};
use crate::stored::{SETTLE_CONTRADICTION, UsableData};
use crate::units::bytes;
use crate::view::View;

pub(super) fn present(spec: &MemberSpec, facts: &HostFacts) -> CheckResult {
    let (host, dir) = (&spec.host, &spec.data_dir);
    match facts.data_dirs.get(dir) {
        Some(found) if found.has_member => CheckResult::Passed,
        Some(_) => CheckResult::Failed(format!("`{host}` has no data in {dir}")),
        None => CheckResult::unknown(format!("{dir} on `{host}` wasn't checked")),
    }
}

pub(super) fn readable(members: &[HostName], view: &View) -> Verdict {
    if members.is_empty() {
        return violated("no member answers or has a sound database");
    }
    let results = members.iter().map(|host| check_readable(host, view));
    combine(results.collect(), "members have readable data")
}

fn check_readable(host: &HostName, view: &View) -> CheckResult {
    match view.stored.get(host) {
        _ if view.usable_data(host).is_some() => CheckResult::Passed,
        Some(Ok(stored)) => CheckResult::Failed(match &stored.database {
            Some(Err(damage)) => format!("the database of `{host}` is damaged: {damage}"),
            _ => format!("`{host}` has no database"),
        }),
        Some(Err(why)) => CheckResult::unknown(format!("`{host}`: {why}")),
        None if view.hosts.get(host).is_some_and(Result::is_err) => {
            CheckResult::unknown(why_unknown(host, view))
        }
        None => silent(host, view),
    }
}

/// Writes that only another member has would be lost.
pub(super) fn furthest_ahead(members: &[HostName], chosen: &[HostName], view: &View) -> Verdict {
    let ranked = view.newest_data(members.iter().chain(chosen));
    let Some((recency, own)) = ranked.iter().find(|(_, data)| chosen.contains(data.host)) else {
        return readable(chosen, view);
    };
    let host = own.host;
    if let Some((_, newer)) = ranked.first().filter(|(newest, _)| newest > recency) {
        let lost = match newer.database.revision - own.database.revision {
            _ if own.pending + newer.pending > 0 => "its last writes".to_owned(),
            ..=0 => "its last entries".to_owned(),
            1 => "the revision after it".to_owned(),
            count => format!("the {count} revisions after it"),
        };
        let (own, other, at) = (own.position(), newer.host, newer.position());
        return violated_help(
            format!("`{host}` is at {own}, `{other}` at {at}: {lost} would be lost"),
            format!("choose `{other}`"),
        );
    }
    let contradictions = view.contradictions(host);
    if !contradictions.is_empty() {
        return violated_help(list(&contradictions), SETTLE_CONTRADICTION);
    }
    let unread = members
        .iter()
        .filter(|other| serving(other, view).is_none());
    let unread = unread.filter_map(|other| {
        let why = view.stored.get(other)?.as_ref().err()?;
        Some(format!("`{other}` may have newer data: {why}"))
    });
    let unread: Vec<_> = unread.collect();
    if !unread.is_empty() {
        return unknown_help(list(&unread), Some("make its data directory readable"));
    }
    let others = match view.stored.is_empty() {
        true => "all that answer",
        false => "all that could be read",
    };
    let mut text = format!("`{host}` is at {}, the newest of {others}", own.position());
    for note in members
        .iter()
        .filter_map(|other| unusable_entries(other, own, view))
    {
        text += &format!("; {note}");
    }
    for other in view.uncompared(host) {
        text += &format!("; its keys couldn't be compared with the keys of `{other}`");
    }
    holds(text)
}

/// Entries that are only in the log of a member without a usable database.
fn unusable_entries(host: &HostName, chosen: &UsableData<'_>, view: &View) -> Option<String> {
    let log = view.stored_data(host)?.log.as_ref()?;
    let is_same_cluster = chosen.log?.cluster_id == log.cluster_id;
    let later = log.last_index.saturating_sub(chosen.index());
    (later > 0 && is_same_cluster && view.usable_data(host).is_none()).then(|| {
        format!("the log of `{host}` is longer by {later}, but can't be used without its database")
    })
}

/// A member's database size and its quota, if less than a tenth of that is left.
pub(crate) fn quota_use(host: &HostName, view: &View) -> Option<String> {
    let size = serving(host, view)?.db_size.unsigned_abs();
    let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
    (size > quota - quota / 10).then(|| format!("{} of its quota of {}", bytes(size), bytes(quota)))
}

pub(super) fn below_quota(members: &[HostName], view: &View) -> Verdict {
    let check = |host: &HostName| match (serving(host, view), quota_use(host, view)) {
        (None, _) => silent(host, view),
        (_, Some(used)) => CheckResult::Failed(format!("`{host}` uses {used}")),
        (_, None) => CheckResult::Passed,
    };
    match combine(members.iter().map(check).collect(), "members have room") {
        Verdict::Violated { observed, .. } => violated_help(
            observed,
            "delete keys that you don't need, or raise `etcd_quota_bytes` in the inventory; `runbook status` then shows the next step",
        ),
        other => other,
    }
}
