//! Guards that compare the member list with the inventory.

use std::collections::BTreeSet;

use super::Verdict;
use super::check::{CheckResult, combine, holds, list, unknown, unknown_help, violated_help};
use super::data::quota_use;
use super::hints;
use super::members::{alarm_text, serving, silent};
use super::voters::{self, MemberHealth, health};
use crate::agreement::Agreement;
use crate::cluster::{Alarm, Member};
use crate::host::{HostName, MemberSpec};
use crate::hostless::{ADD_ITS_HOST, Contact, contact_with};
use crate::identity::{host_of, listed_member};
use crate::quorum::Quorum;
use crate::view::View;

/// Raft entries that a healthy member may be behind while clients write.
pub const SETTLED_LAG: u64 = 5_000;

/// A member by its name; if it has none yet, by host or id, and peer URLs.
pub fn member_text(member: &Member, host: Option<&MemberSpec>) -> String {
    match (member.name.as_str(), host) {
        ("", Some(spec)) => format!("`{}` ({})", spec.host, list(&member.peer_urls)),
        ("", None) => format!("{:x} ({})", member.id, list(&member.peer_urls)),
        (name, _) => format!("`{name}`"),
    }
}

impl View {
    /// Whether the host's member is a learner, and the inventory wants it to stay one.
    pub fn is_permanent_learner(&self, host: &HostName) -> bool {
        let is_learner = || match self.cluster.status(host) {
            Some(status) => status.is_learner,
            None => listed_member(host, self).is_some_and(|member| member.is_learner),
        };
        self.specs.get(host).is_some_and(|spec| spec.is_learner) && is_learner()
    }
}

/// Whether the whole cluster was queried: every listed member, or every host of the inventory if
/// there is no member list.
pub fn all_queried(view: &View) -> bool {
    let is_queried = |host: &HostName| view.cluster.members.contains_key(host);
    match view.cluster.membership() {
        Some(members) => {
            let mut hosts = members.iter().map(|m| host_of(m, view));
            hosts.all(|spec| spec.is_some_and(|s| is_queried(&s.host)))
        }
        None => !view.specs.is_empty() && view.specs.keys().all(is_queried),
    }
}

/// What is wrong with a listed member, and what to do about it.
pub(super) struct MemberProblem {
    pub(super) what: String,
    pub(super) help: String,
}

/// For a member that was added but never promoted or started.
fn unfinished_member(member: &Member, view: &View) -> Option<MemberProblem> {
    let host = host_of(member, view);
    let text = member_text(member, host);
    let what = if member.is_learner && !host.is_some_and(|spec| spec.is_learner) {
        format!("{text} is a learner that was never promoted")
    } else if member.name.is_empty() {
        format!("member {text} never started")
    } else {
        return None;
    };
    Some(MemberProblem { what, help: hints::REPAIR.to_owned() })
}

/// For a member that isn't in the inventory.
fn foreign_member(member: &Member) -> MemberProblem {
    MemberProblem {
        what: format!(
            "the cluster has a member {} that is on none of the given hosts",
            member_text(member, None)
        ),
        help: hints::foreign_member(member).to_owned(),
    }
}

/// For a member that isn't in the inventory or never started.
pub(super) fn unexpected_member(member: &Member, view: &View) -> Option<MemberProblem> {
    if host_of(member, view).is_none() {
        return Some(foreign_member(member));
    }
    unfinished_member(member, view).filter(|_| member.name.is_empty())
}

/// Hosts that aren't in the member list; none: all are, or there is no list.
pub(super) fn unlisted(members: &[HostName], view: &View) -> Option<String> {
    view.cluster.membership()?;
    let missing: Vec<_> = members
        .iter()
        .filter(|h| listed_member(h, view).is_none())
        .map(|h| format!("`{h}`"))
        .collect();
    (!missing.is_empty()).then(|| format!("not in the cluster: {}", missing.join(", ")))
}

pub(super) fn no_member_list(view: &View) -> Verdict {
    unknown_help("no member reports the member list", voters::query_help(view))
}

/// Violated if the members belong to different clusters: some may be left over from an old one, as
/// after a restore without them. Then it is unknown whose member list is the right one.
pub(super) fn several_clusters(view: &View) -> Option<Verdict> {
    if let Some(spec) =
        view.cluster.default_instances().first().and_then(|host| view.specs.get(*host))
    {
        return Some(violated_help(
            format!(
                "the members belong to different clusters: `{}` runs an empty etcd of its own, on localhost",
                spec.host
            ),
            spec.default_instance_help(),
        ));
    }
    view.cluster.is_split().then(|| {
        violated_help(
            format!(
                "the members belong to different clusters: {}",
                view.cluster.hosts_by_cluster()
            ),
            "if they should be separate clusters, give each its own inventory group; otherwise, repair the cluster first",
        )
    })
}

/// Every listed member is a healthy voter or permanent learner that is up to date, except for those that are just
/// joining.
pub(super) fn settled(joining: &[HostName], view: &View) -> Verdict {
    let Some(members) = view.cluster.membership() else {
        return no_member_list(view);
    };
    if let Some(several) = several_clusters(view) {
        return several;
    }
    let agreement = view.cluster.agreement(joining);
    let is_corrupt = view.cluster.serving().any(|(_, s)| s.has_alarm("CORRUPT"));
    // A leader with bad data blames a sound follower, so the hashes decide who has to leave.
    if is_corrupt && matches!(agreement, Agreement::Minority(_) | Agreement::NoMajority) {
        let hashes = view.cluster.hashes_text();
        let what = format!("the members that stay don't have the same data; {hashes}");
        return violated_help(what, hints::alarm("CORRUPT"));
    }
    let newest = view.cluster.serving().map(|(_, s)| s.raft_index).max();
    let is_joining = |m: &Member| match host_of(m, view) {
        Some(spec) => joining.contains(&spec.host),
        None => joining.iter().any(|host| host.hostless_id() == Some(m.id)),
    };
    let others = members.iter().filter(|m| !is_joining(m));
    let leaving = joining.iter().filter_map(|host| listed_member(host, view));
    let leaving: Vec<u64> = leaving.map(|m| m.id).collect();
    let ends_corruption = !leaving.is_empty() && agreement == Agreement::Same;
    let goes_away =
        |alarm: &Alarm| leaves(alarm, &leaving, view) || ends_corruption && alarm.kind == "CORRUPT";
    let mut first_help = None;
    let results = others
        .map(|m| {
            let (result, help) = check_settled(m, newest.unwrap_or(0), &goes_away, view);
            if matches!(result, CheckResult::Failed(_)) {
                first_help = first_help.take().or(help);
            }
            result
        })
        .collect();
    let leaders: BTreeSet<_> = view
        .cluster
        .serving()
        .filter(|(host, _)| !joining.contains(host))
        .map(|(_, s)| s.leader)
        .collect();
    match combine(results, "listed members settled") {
        Verdict::Holds { .. } if leaders.len() > 1 => {
            unknown("the members don't agree on a leader yet")
        }
        Verdict::Violated { observed, .. } => Verdict::Violated { observed, help: first_help },
        other => other,
    }
}

/// Checks a listed member; also returns what to do if it fails. `newest` is the highest raft index,
/// and `goes_away` says which alarms end when members leave.
fn check_settled(
    member: &Member,
    newest: u64,
    goes_away: &impl Fn(&Alarm) -> bool,
    view: &View,
) -> (CheckResult, Option<String>) {
    let failed = |what, help: &str| (CheckResult::Failed(what), Some(help.to_owned()));
    let Some(spec) = host_of(member, view) else {
        let problem = foreign_member(member);
        return failed(problem.what, &problem.help);
    };
    if let Some(problem) = unfinished_member(member, view) {
        return failed(problem.what, &problem.help);
    }
    let host = &spec.host;
    let Some(status) = serving(host, view) else {
        return (silent(host, view), Some(hints::REPAIR.to_owned()));
    };
    if status.leader == 0 {
        return failed(format!("`{host}` has no leader"), hints::REPAIR);
    }
    let mut alarms = status.alarms.iter();
    if let Some(alarm) = alarms.find(|alarm| !goes_away(alarm)) {
        return failed(alarm_text(alarm, view), hints::alarm(&alarm.kind));
    }
    let behind = newest.saturating_sub(status.raft_applied_index);
    if behind > SETTLED_LAG {
        let what = format!("`{host}` is {behind} entries behind");
        return failed(what, hints::LAGGING);
    }
    (CheckResult::Passed, None)
}

/// Whether an alarm goes away with a member that leaves. NOSPACE only does if that member is down and
/// the others have room. Otherwise, the next write would raise it again.
fn leaves(alarm: &Alarm, leaving: &[u64], view: &View) -> bool {
    let may_be_full = view.cluster.serving().any(|(host, status)| {
        status.member_id == alarm.member_id || quota_use(host, view).is_some()
    });
    leaving.contains(&alarm.member_id) && (alarm.kind != "NOSPACE" || !may_be_full)
}

/// Quorum survives removing these members one after the other.
pub(super) fn removal_safe(leaving: &[HostName], view: &View) -> Verdict {
    if view.cluster.membership().is_none() {
        return no_member_list(view);
    }
    if let Some(several) = several_clusters(view) {
        return several;
    }
    let count = |seen| voters::count(seen, "voters are healthy");
    let mut seen = view.quorum();
    if seen.is_lost() {
        return violated_help(format!("quorum is already lost: {}", count(seen)), hints::REPAIR);
    }
    for host in leaving.iter().filter(|host| host.is_hostless()) {
        let Some(member) = listed_member(host, view) else {
            continue;
        };
        let contact = contact_with(member, view);
        match (contact.obstacle(member), contact) {
            (None, _) => {}
            (Some(what), Contact::Connected(_)) => return violated_help(what, ADD_ITS_HOST),
            (Some(what), _) => return unknown_help(what, Some(ADD_ITS_HOST)),
        }
    }

    // Each removal needs quorum at that moment.
    let mut has_quorum = seen.holds();
    for (host, health) in removal_order(leaving, view) {
        seen = Quorum {
            voters: seen.voters - 1,
            healthy: seen.healthy - usize::from(health == MemberHealth::Healthy),
            unknown: seen.unknown.saturating_sub(usize::from(health == MemberHealth::Unknown)),
        };
        if seen.voters == 0 {
            return violated_help(
                format!("`{host}` is the last member"),
                "at least one member must stay: to shut the cluster down, stop its members instead",
            );
        }
        if seen.is_lost() {
            return violated_help(
                format!("without `{host}`, {}", count(seen)),
                "remove fewer healthy members, or bring the others back first",
            );
        }
        has_quorum &= seen.holds();
    }
    let what = format!("afterwards {}", count(seen));
    if has_quorum { holds(what) } else { unknown_help(what, voters::query_help(view)) }
}

/// The voters among those that leave, unhealthy ones first: removing them costs no healthy voter.
fn removal_order<'a>(leaving: &'a [HostName], view: &View) -> Vec<(&'a HostName, MemberHealth)> {
    let is_voter =
        |host: &&HostName| listed_member(host, view).is_some_and(|m| view.votes.is_voter(m));
    // A set, because a host may be given twice.
    let voters: BTreeSet<_> = leaving.iter().filter(is_voter).collect();
    let mut order: Vec<_> = voters.into_iter().map(|h| (h, health(h, view))).collect();
    order.sort_by_key(|(_, health)| *health);
    order
}

pub(super) fn all_unlisted(joining: &[HostName], view: &View) -> Verdict {
    if view.cluster.membership().is_none() {
        return no_member_list(view);
    }
    if let Some(several) = several_clusters(view).filter(|_| !joining.is_empty()) {
        return several;
    }
    let known: Vec<_> =
        joining.iter().filter_map(|host| Some((host, listed_member(host, view)?))).collect();
    if known.is_empty() {
        return holds("none of them is a member yet");
    }
    let unfinished = known.iter().find_map(|(_, m)| unfinished_member(m, view));
    let help = unfinished.map_or_else(|| hints::ALREADY_MEMBER.to_owned(), |p| p.help);
    let names: Vec<_> = known.iter().map(|(host, _)| format!("`{host}`")).collect();
    let are_members = match names.len() {
        1 => "is already a member",
        _ => "are already members",
    };
    violated_help(format!("{} {are_members} of the cluster", names.join(", ")), help)
}

/// The cluster has exactly the inventory's members, and all of them vote, except for permanent learners.
pub(super) fn inventory_matches(members: &[HostName], view: &View) -> Verdict {
    let Some(listed) = view.cluster.membership() else {
        return no_member_list(view);
    };
    if let Some(several) = several_clusters(view) {
        return several;
    }
    let foreign = listed.iter().find(|m| {
        let host = host_of(m, view).map(|s| &s.host);
        host.is_none_or(|h| !members.contains(h))
    });
    let problem = foreign
        .map(foreign_member)
        .or_else(|| listed.iter().find_map(|m| unfinished_member(m, view)));
    if let Some(problem) = problem {
        return violated_help(problem.what, problem.help);
    }
    if let Some(missing) = unlisted(members, view) {
        return violated_help(missing, hints::MISSING_MEMBERS);
    }
    let count = listed.len();
    match with_other_urls(members, view).as_slice() {
        [] => holds(format!("{count} members, as in the inventory")),
        others => holds(format!(
            "{count} members, as in the inventory; {} with different peer URLs, which `member-update.etcdrb` fixes",
            others.join(", ")
        )),
    }
}

/// Members with other peer URLs than in the inventory: `update-member` changes them.
fn with_other_urls(members: &[HostName], view: &View) -> Vec<String> {
    let has_other_url = |host: &&HostName| {
        let expected = view.specs.get(*host).map(MemberSpec::peer_url);
        let found = listed_member(host, view);
        expected.is_some_and(|url| found.is_some_and(|m| !m.peer_urls.contains(&url)))
    };
    let hosts = members.iter().filter(has_other_url);
    hosts.map(|h| format!("`{h}`")).collect()
}
