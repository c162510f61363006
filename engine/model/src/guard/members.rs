//! Guards about what members report.

use std::collections::BTreeSet;

use super::Verdict;
use super::check::{
    CheckResult, combine, holds, list, unknown, unknown_help, violated, violated_help,
};
use super::{hints, listed_member, member_text, membership, voters};
use crate::cluster::{Alarm, Member, MemberProbe, MemberStatus, SilentCause};
use crate::host::HostName;
use crate::identity::is_blank_namesake;
use crate::member_list::{outdated_peer_url, voters_elsewhere};
use crate::quorum::{Quorum, quorum};
use crate::view::View;

/// The member's status, if it answered.
pub(super) fn serving<'a>(host: &HostName, view: &'a View) -> Option<&'a MemberStatus> {
    view.cluster.status(host)
}

/// Why a member didn't answer. It counts as down only if its host shows that.
pub(super) fn silent(host: &HostName, view: &View) -> CheckResult {
    match view.cluster.members.get(host) {
        Some(MemberProbe::Silent { cause: SilentCause::Down, detail }) => {
            CheckResult::Failed(format!("`{host}` is down: {detail}"))
        }
        Some(MemberProbe::Silent { cause: SilentCause::Elsewhere, detail }) => {
            CheckResult::unknown(format!("`{host}`: {detail}"))
        }
        Some(MemberProbe::Silent { cause, detail }) => CheckResult::Unknown {
            why: format!("`{host}` couldn't be queried: {detail}"),
            help: cause.help(),
        },
        _ => CheckResult::unknown(format!("`{host}` wasn't queried")),
    }
}

fn count(quorum: Quorum) -> String {
    voters::count(quorum, "members healthy")
}

/// For a member that answers, but leaves something out. `what`: `... returned no hash`.
fn incomplete(what: &str, status: &MemberStatus) -> CheckResult {
    match &status.denied {
        Some(why) => {
            CheckResult::Unknown { why: format!("{what}: {why}"), help: SilentCause::Denied.help() }
        }
        None => CheckResult::unknown(what),
    }
}

/// An alarm, and which member raised it.
pub fn alarm_text(alarm: &Alarm, view: &View) -> String {
    let mut serving = view.cluster.serving();
    let own = serving.find(|(_, status)| status.member_id == alarm.member_id);
    let listed = || {
        let mut members = view.cluster.membership()?.iter();
        members.find(|m| m.id == alarm.member_id && !m.name.is_empty())
    };
    let member = match (own, listed()) {
        (Some((host, _)), _) => format!("`{host}`"),
        (None, Some(member)) => format!("`{}`", member.name),
        (None, None) if alarm.member_id == 0 => "no member in particular".to_owned(),
        (None, None) => format!("member {:x}", alarm.member_id),
    };
    format!("alarm {} is active on {member}", alarm.kind)
}

fn cluster_ids(members: &[HostName], view: &View) -> BTreeSet<u64> {
    members.iter().filter_map(|h| serving(h, view)).map(|s| s.cluster_id).collect()
}

/// A program on this machine may stop any one member, so `here` counts as a healthy voter.
pub(super) fn quorum_safe(members: &[HostName], stopping: &[HostName], view: &View) -> Verdict {
    if cluster_ids(members, view).len() > 1 {
        return violated("the members belong to different clusters");
    }
    let seen = view.quorum();
    let lost = stopping
        .iter()
        .filter(|h| h.is_here() || serving(h, view).is_some_and(|s| view.votes.is_healthy_voter(s)))
        .count();
    if seen.survives_stop(lost) {
        return holds(format!("{}, {} may stop", count(seen), seen.can_lose()));
    }
    let name = |host: &HostName| {
        if host.is_here() { "a member".to_owned() } else { format!("`{host}`") }
    };
    let names: Vec<_> = stopping.iter().map(name).collect();
    if seen.healthy + seen.unknown >= quorum(seen.voters) + lost {
        let unknown = voters::unknown(view).join(", ");
        return unknown_help(
            format!("{}: {unknown} couldn't be queried", count(seen)),
            voters::query_help(view).or(Some(hints::REPAIR)),
        );
    }
    if seen.is_lost() {
        return violated_help(format!("quorum is already lost: {}", count(seen)), hints::REPAIR);
    }
    let risk = format!("{}: stopping {} would lose quorum", count(seen), names.join(", "));
    if !view.votes.voteless.is_empty() {
        return violated_help(
            format!("{risk}, because not every listed voter has a vote"),
            hints::REPAIR,
        );
    }
    violated_help(risk, if seen.voters == 1 { hints::SINGLE_MEMBER } else { hints::REPAIR })
}

/// Unreachable isn't down: a member counts as lost only if its host shows it. Having no leader isn't
/// lost either: running members may be about to elect one, as they do for a second whenever a leader
/// fails.
pub(super) fn quorum_lost(members: &[HostName], ignores_unlisted: bool, view: &View) -> Verdict {
    let seen = view.quorum();
    if seen.holds() {
        return violated(count(seen));
    }
    if let Some(host) = view.cluster.led_member() {
        return violated(format!("{}, but `{host}` reports a leader", count(seen)));
    }
    let probe = |host: &HostName| view.cluster.members.get(host);
    let is_down = |host: &HostName| probe(host).is_some_and(MemberProbe::is_down);
    let is_learner = |host: &HostName| serving(host, view).is_some_and(|s| !view.votes.has_vote(s));
    let (mut electing, undecided): (Vec<_>, Vec<_>) = members
        .iter()
        .filter(|host| !is_down(host) && !is_learner(host))
        .partition(|host| probe(host).is_some_and(MemberProbe::has_no_leader));
    let strangers = running_strangers(ignores_unlisted, view);
    // A single member that can be dialed is enough for the others to connect.
    if strangers.is_empty()
        && undecided.is_empty()
        && electing.iter().all(|host| outdated_peer_url(view, host).is_some())
    {
        electing.clear();
    }
    let may_run = electing.len() + undecided.len();
    if may_run + strangers.len() < quorum(seen.voters.max(1)) {
        return holds(count(seen));
    }
    let names = |hosts: &[&HostName]| {
        let names: Vec<_> = hosts.iter().map(|h| format!("`{h}`")).collect();
        names.join(", ")
    };
    // For these causes, the text says more than that the member may be running.
    let reason = |host: &HostName| match probe(host) {
        Some(MemberProbe::Silent {
            cause:
                SilentCause::Elsewhere
                | SilentCause::NoRoute
                | SilentCause::NoForward
                | SilentCause::Refused,
            detail,
        }) => Some(format!("`{host}`: {detail}")),
        _ => None,
    };
    let mut reasons: Vec<_> = undecided.iter().filter_map(|host| reason(host)).collect();
    reasons.extend(strangers.iter().map(|m| format!("{m} is on none of the given hosts")));
    let undecided: Vec<_> = undecided.into_iter().filter(|host| reason(host).is_none()).collect();
    let mut why = count(seen);
    if !reasons.is_empty() {
        why += &format!("; {}", list(&reasons));
    }
    if !undecided.is_empty() {
        let hosts = names(&undecided);
        why += &format!(", but {hosts} may still be running (partitioned or hung)");
    }
    if !electing.is_empty() {
        let hosts = names(&electing);
        let joiner = if undecided.is_empty() { ", but" } else { "; and" };
        why += &format!("{joiner} {hosts} may elect a leader as soon as they reach each other");
    }
    unknown_help(why, voters::query_help(view))
}

/// The names of the voters that the inventory lacks, and that may be running.
fn running_strangers(ignores_unlisted: bool, view: &View) -> Vec<String> {
    if !ignores_unlisted && view.member_list().is_none() {
        return voters_elsewhere(view);
    }
    // No peer port is tried from a pod, so a list that a pod reports always counts.
    let is_reported_by_pod = !view.platform().has_own_host() && view.cluster.membership().is_some();
    let strangers = voters::strangers(view).into_iter();
    strangers
        .filter(|voter| !ignores_unlisted || is_reported_by_pod || view.accepts_peers(voter))
        .map(|voter| member_text(voter, None))
        .collect()
}

pub(super) fn healthy(members: &[HostName], view: &View) -> Verdict {
    let ids = cluster_ids(members, view);
    if ids.len() > 1
        && let Some(verdict) = membership::several_clusters(view)
    {
        return verdict;
    }
    let leaders: BTreeSet<_> =
        members.iter().filter_map(|h| serving(h, view)).map(|s| s.leader).collect();
    // A host that isn't a member isn't down.
    let unlisted = membership::unlisted(members, view);
    let mut help = unlisted.as_ref().map(|_| hints::MISSING_MEMBERS.to_owned());
    let results = members
        .iter()
        .map(|host| {
            let result = match (serving(host, view), &unlisted) {
                (None, Some(why)) if listed_member(host, view).is_none() => {
                    CheckResult::Failed(why.clone())
                }
                (None, _) => silent(host, view),
                (Some(status), _) => {
                    member_healthy(host, status, members, unlisted.as_deref(), view)
                }
            };
            if matches!(result, CheckResult::Failed(_)) {
                help = help.take().or_else(|| member_help(host, view));
            }
            result
        })
        .collect();
    match combine(results, "members healthy") {
        Verdict::Violated { observed, .. } => Verdict::Violated { observed, help },
        Verdict::Holds { .. } if leaders.len() > 1 => {
            unknown("the members don't agree on a leader yet")
        }
        Verdict::Holds { observed } => holds(format!(
            "{observed}, one leader, cluster {:x}",
            ids.first().copied().unwrap_or(0)
        )),
        other => other,
    }
}

/// How to fix an unhealthy member, if there is one clear fix.
fn member_help(host: &HostName, view: &View) -> Option<String> {
    let Some(status) = serving(host, view) else {
        return Some(hints::REPAIR.to_owned());
    };
    if status.leader == 0 {
        return Some(hints::REPAIR.to_owned());
    }
    if let Some(alarm) = status.alarms.first() {
        return Some(hints::alarm(&alarm.kind).to_owned());
    }
    let mut listed = status.members.iter().flatten();
    let problem = listed.find_map(|m| membership::unexpected_member(m, view))?;
    Some(problem.help)
}

fn member_healthy(
    host: &HostName,
    status: &MemberStatus,
    members: &[HostName],
    unlisted: Option<&str>,
    view: &View,
) -> CheckResult {
    if status.leader == 0 {
        return CheckResult::Failed(format!("`{host}` has no leader"));
    }
    if let Some(alarm) = status.alarms.first() {
        return CheckResult::Failed(alarm_text(alarm, view));
    }
    if let Some(error) = status.errors.first() {
        return CheckResult::Failed(format!("`{host}` reports `{error}`"));
    }
    // etcd doesn't let a learner report the list, so the voters' list counts.
    let of_voters = || view.cluster.membership().filter(|_| view.is_permanent_learner(host));
    let Some(listed) = status.members.as_deref().or_else(of_voters) else {
        return incomplete(&format!("`{host}` doesn't report its member list"), status);
    };
    if let Some(own) = listed.iter().find(|m| m.id == status.member_id)
        && expected_name(host, listed, view).is_some_and(|name| name != own.name)
    {
        return CheckResult::Failed(format!("the member on `{host}` is named `{}`", own.name));
    }
    let known: BTreeSet<_> =
        members.iter().filter_map(|host| expected_name(host, listed, view)).collect();

    match listed.iter().find(|m| !known.contains(m.name.as_str())) {
        Some(member) if member.name.is_empty() => {
            match membership::unexpected_member(member, view) {
                Some(problem) => CheckResult::Failed(problem.what),
                None => CheckResult::Passed,
            }
        }
        Some(member) => CheckResult::Failed(format!(
            "the cluster has a member `{}` that is on none of the given hosts",
            member.name
        )),
        None if listed.len() < known.len() => {
            let count = || {
                format!(
                    "`{host}` lists {} members, but {} hosts are given",
                    listed.len(),
                    known.len()
                )
            };
            CheckResult::Failed(unlisted.map_or_else(count, str::to_owned))
        }
        None => CheckResult::Passed,
    }
}

/// A name that was read from a container's definition gives way to the name that its member reports:
/// a script may have changed it.
fn expected_name<'a>(host: &HostName, listed: &'a [Member], view: &'a View) -> Option<&'a str> {
    let spec = view.specs.get(host)?;
    let is_assumed = spec.has_assumed_name();
    let id = serving(host, view).map(|status| status.member_id);
    let own = listed.iter().find(|m| is_assumed && Some(m.id) == id);
    Some(own.map_or(&spec.name, |member| &member.name))
}

pub(super) fn same_hash(members: &[HostName], view: &View) -> Verdict {
    let mut hashes = Vec::new();
    let mut results = Vec::new();
    let refuses_hash = |host: &&HostName| {
        view.is_permanent_learner(host) && serving(host, view).is_some_and(|s| s.hash.is_none())
    };
    let (learners, others): (Vec<_>, Vec<_>) = members.iter().partition(refuses_hash);
    let unhashed: String = learners
        .iter()
        .flat_map(|host| ["; etcd doesn't hash the learner `", host.as_str(), "`"])
        .collect();
    for host in others {
        results.push(match serving(host, view).map(|s| (s, s.hash)) {
            None => silent(host, view),
            Some((status, None)) => incomplete(&format!("`{host}` returned no hash"), status),
            Some((_, Some(hash))) => {
                hashes.push((host, hash));
                CheckResult::Passed
            }
        });
    }
    let verdict = combine(results, "members hashed");
    let (Verdict::Holds { .. }, Some((_, first))) = (&verdict, hashes.first().copied()) else {
        return verdict;
    };
    if hashes
        .iter()
        .any(|(_, h)| (h.revision, h.compact_revision) != (first.revision, first.compact_revision))
    {
        return unknown("the hashes are from different revisions");
    }
    let by_host: Vec<_> =
        hashes.iter().map(|(host, h)| format!("`{host}` {:08x}", h.hash)).collect();
    if hashes.iter().all(|(_, h)| h.hash == first.hash) {
        holds(format!(
            "{} of {} members have hash {:08x} at revision {}{unhashed}",
            hashes.len(),
            members.len(),
            first.hash,
            first.revision
        ))
    } else {
        violated(format!("hashes differ at revision {}: {}", first.revision, by_host.join(", ")))
    }
}

pub(super) fn no_alarm(members: &[HostName], view: &View) -> Verdict {
    let statuses: Vec<_> = members.iter().filter_map(|h| serving(h, view)).collect();
    let alarms = statuses.iter().flat_map(|s| &s.alarms);
    // All members report the same alarms.
    let texts: BTreeSet<_> = alarms.clone().map(|a| alarm_text(a, view)).collect();
    let help = alarms.map(|a| hints::alarm(&a.kind)).next();
    match help {
        Some(help) => violated_help(texts.into_iter().collect::<Vec<_>>().join("; "), help),
        None if statuses.is_empty() => unknown_help("no member responds", voters::query_help(view)),
        None => holds("no alarm"),
    }
}

/// No CORRUPT alarm: that member's data differs, and only replacing it helps.
pub(super) fn no_corruption(members: &[HostName], view: &View) -> Verdict {
    let statuses: Vec<_> = members.iter().filter_map(|h| serving(h, view)).collect();
    let corrupt = statuses.iter().flat_map(|s| &s.alarms).find(|a| a.kind == "CORRUPT");
    match corrupt {
        Some(alarm) => violated_help(alarm_text(alarm, view), hints::alarm(&alarm.kind)),
        None if statuses.is_empty() => unknown_help("no member responds", voters::query_help(view)),
        None => holds("no CORRUPT alarm"),
    }
}

/// Every member answers and has a leader.
pub(super) fn all_serving(members: &[HostName], view: &View) -> Verdict {
    let unlisted = membership::unlisted(members, view);
    let mut help = unlisted.as_ref().map(|_| hints::MISSING_MEMBERS.to_owned());
    let results = members
        .iter()
        .map(|host| {
            let result = match (serving(host, view), &unlisted) {
                (Some(status), _) if status.leader != 0 => return CheckResult::Passed,
                (Some(_), _) => CheckResult::Failed(format!("`{host}` has no leader")),
                (None, Some(why)) if listed_member(host, view).is_none() => {
                    CheckResult::Failed(why.clone())
                }
                (None, _) => silent(host, view),
            };
            if matches!(result, CheckResult::Failed(_)) {
                help = help.take().or_else(|| member_help(host, view));
            }
            result
        })
        .collect();
    match combine(results, "members serve") {
        Verdict::Violated { observed, .. } => Verdict::Violated { observed, help },
        other => other,
    }
}

pub(super) fn formed(members: &[HostName], view: &View) -> Verdict {
    if let Some(listed) = view.cluster.membership() {
        let listed: BTreeSet<_> = listed.iter().map(|m| m.name.as_str()).collect();
        let missing: Vec<_> = members
            .iter()
            .filter_map(|h| view.specs.get(h))
            .filter(|spec| {
                !listed.contains(spec.name.as_str()) || is_blank_namesake(&spec.host, view)
            })
            .map(|spec| format!("`{}`", spec.name))
            .collect();
        return if missing.is_empty() {
            holds(format!("a cluster of {} members", listed.len()))
        } else {
            violated_help(
                format!("not in the cluster: {}", missing.join(", ")),
                hints::MISSING_MEMBERS,
            )
        };
    }
    let with_data: Vec<_> = members
        .iter()
        .filter(|h| {
            view.specs
                .get(h)
                .and_then(|spec| view.facts(h).and_then(|f| f.data_dirs.get(&spec.data_dir)))
                .is_some_and(|dir| dir.has_member)
        })
        .map(|h| format!("`{h}`"))
        .collect();
    let unreached: Vec<_> = members
        .iter()
        .filter(|h| view.facts(h).is_none() || view.data_dir(h).is_some_and(|d| d.is_unreadable))
        .map(|h| format!("`{h}`"))
        .collect();
    if !with_data.is_empty() {
        unknown_help(
            format!(
                "there is data on {}, but no member reports the member list",
                with_data.join(", ")
            ),
            voters::query_help(view),
        )
    } else if !unreached.is_empty() {
        unknown(format!("{} couldn't be checked", unreached.join(", ")))
    } else {
        violated("no member responds and no host has data")
    }
}

pub(super) fn any_serving(members: &[HostName], view: &View) -> Verdict {
    let up: Vec<_> =
        members.iter().filter(|h| serving(h, view).is_some()).map(|h| format!("`{h}`")).collect();
    if up.is_empty() {
        let results = members.iter().map(|h| silent(h, view)).collect();
        match combine(results, "members serve") {
            Verdict::Holds { .. } => violated("there are no members"),
            other => other,
        }
    } else {
        holds(format!("{} of {} answer: {}", up.len(), members.len(), up.join(", ")))
    }
}

pub(super) fn revision_at_least(members: &[HostName], revision: i64, view: &View) -> Verdict {
    let mut least = i64::MAX;
    let results = members
        .iter()
        .map(|host| match serving(host, view) {
            None => silent(host, view),
            Some(status) if status.revision < revision => CheckResult::Failed(format!(
                "`{host}` is at revision {}, below {revision}",
                status.revision
            )),
            Some(status) => {
                least = least.min(status.revision);
                CheckResult::Passed
            }
        })
        .collect();
    match combine(results, "members") {
        Verdict::Holds { .. } => {
            holds(format!("revision {least} or later on all, {revision} required"))
        }
        other => other,
    }
}
