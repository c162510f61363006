//! Verbs that use etcd's own API: they change members, leadership, history, database files and
//! alarms.
//!
//! A new member joins as a learner, because a voter counts toward quorum from the moment that it is
//! added. If two voters are added to three, quorum rises to three at once. Until they start, one
//! failure stops all writes.

use runbook_model::action::Action;
use runbook_model::advice::{Job, Offer};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{Member, MemberStatus};
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{Guard, full_size, listed_member};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::hostless::{ADD_ITS_HOST, contact_with};
use runbook_model::installation::next_settings;
use runbook_model::plan::Change;
use runbook_model::units;
use runbook_model::view::View;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged};
use crate::error::{PlanErrorKind, PlanResult, SpannedError, refuse_with_offer};
use crate::eval::to_hosts;
use crate::predict::known_id;
use crate::targets::join_names;
use crate::value::Value;

/// How many Raft entries a learner may be behind when it is promoted: less than a second of a busy
/// cluster. etcd's own limit is a tenth of all entries, which grows with the log.
const DEFAULT_LAG: i64 = 1_000;

/// Revisions that `compact` keeps without a `keep`, if there is room for them.
const DEFAULT_KEEP: i64 = 1_000;

const NO_MEMBER_LIST: &str = "no member reports the member list";

/// Plans a change of the cluster, which can't be made through `excluded` members.
pub(super) fn draft(
    context: &VerbContext<'_>,
    change: ClusterChange,
    excluded: &[HostName],
    planned: Change,
    summary: String,
) -> ActionDraft {
    ActionDraft {
        action: action(context, change, excluded),
        summary,
        change: planned,
        undo: Vec::new(),
    }
}

fn action(context: &VerbContext<'_>, change: ClusterChange, excluded: &[HostName]) -> Action {
    Action::ChangeCluster {
        change,
        cluster_id: cluster_id(context),
        through: members_to_call(context, excluded),
    }
}

pub(super) fn cluster_id(context: &VerbContext<'_>) -> Option<String> {
    let id = context.view.cluster.main_cluster_id();
    id.map(|id| format!("{id:x}"))
}

pub(super) fn members_to_call(context: &VerbContext<'_>, excluded: &[HostName]) -> Vec<HostName> {
    let others = |m: &&MemberSpec| !excluded.contains(&m.host);
    let serves = |m: &MemberSpec| {
        status(context, &m.host)
            .is_some_and(|s| !s.is_learner && !context.view.cluster.has_wrong_list(s))
    };
    // Members that answer now come first. Which ones will answer then is unknown.
    let (serving, silent): (Vec<_>, Vec<_>) =
        context.call.run.members.iter().filter(others).partition(|m| serves(m));
    let endpoints = serving.into_iter().chain(silent);
    endpoints.map(|m| m.host.clone()).collect()
}

pub(super) fn status<'a>(context: &VerbContext<'a>, host: &HostName) -> Option<&'a MemberStatus> {
    context.view.cluster.status(host)
}

fn unknown(why: &str) -> Change {
    Change::Unknown { why: why.to_owned() }
}

fn has_member_list(context: &VerbContext<'_>) -> bool {
    context.view.cluster.membership().is_some()
}

fn kind(member: &Member) -> &'static str {
    if member.is_learner { "learner" } else { "voter" }
}

pub(super) fn add(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let learner = context.call.required_text("kind")? != "voter";
    let wanted = if learner { "learner" } else { "voter" };
    if spec.is_learner && !learner {
        return refuse(
            format!("the inventory declares `{}` as a learner", spec.host),
            "write `add-member as learner`, or remove its `etcd_learner`",
        );
    }
    let planned = match listed_member(&spec.host, context.view) {
        Some(member) => unchanged(kind(member)),
        None if has_member_list(context) => changes(format!("not listed -> {wanted}")),
        None => unknown(NO_MEMBER_LIST),
    };
    let mut notes = Vec::new();
    if let Change::Changes { .. } = planned {
        notes.extend(super::joining_version::check(context, spec)?);
        super::member::loopback::check(context)?;
        check_peer_schemes(context, spec)?;
        if learner {
            check_room_for_learner(context, spec)?;
        }
    }
    let own = [spec.host.clone()];
    let peer_urls = spec.peer_urls();
    let undo = match planned {
        Change::None { .. } => Vec::new(),
        _ => vec![removal(context, spec)],
    };
    let add = ClusterChange::AddMember { name: spec.name.clone(), peer_urls, learner };
    let summary = format!("add {} to the cluster as a {wanted}", spec.name);
    let draft = draft(context, add, &own, planned, summary);
    Ok(Work { notes, ..vec![ActionDraft { undo, ..draft }].into() })
}

/// Each new member is a learner at first, and a permanent learner never frees its place.
fn check_room_for_learner(context: &VerbContext<'_>, new: &MemberSpec) -> PlanResult<()> {
    let view = context.view;
    let learners: Vec<_> =
        view.specs.keys().filter(|host| view.is_permanent_learner(host)).cloned().collect();
    // A new member that allows fewer learners than the cluster has doesn't start.
    let limit_of = |spec: &MemberSpec| {
        let facts = view.facts(&spec.host)?;
        let settings = next_settings(facts, spec);
        let of_inventory = || {
            spec.extra
                .iter()
                .find(|(name, _)| name.ends_with("_MAX_LEARNERS"))
                .map(|(_, limit)| limit.as_str())
        };
        let limit = settings.get("max-learners").or(settings.get("experimental-max-learners"));
        let limit = if spec.host == new.host { of_inventory().or(limit) } else { limit };
        Some(limit.and_then(|limit| limit.parse().ok()).unwrap_or(1))
    };
    let involved = view
        .specs
        .values()
        .filter(|spec| spec.host == new.host || status(context, &spec.host).is_some());
    match involved.filter_map(|spec| Some((limit_of(spec)?, &spec.host))).min() {
        Some((limit, host)) if learners.len() >= limit => refuse(
            format!(
                "`{}` has to join as a learner, but `{host}` allows only {limit}, and there is already {}",
                new.host,
                join_names(&learners)
            ),
            format!(
                "from etcd 3.6 on, set `ETCD_MAX_LEARNERS={}` in `etcd_extra`, and run `configure.etcdrb`; or remove the learner with `scale-down.etcdrb`, and add it again last",
                learners.len() + 1
            ),
        ),
        _ => Ok(()),
    }
}

/// Members that were started without peer certificates can't send data to a new member over https.
fn check_peer_schemes(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    if spec.peer_scheme() == Scheme::Http {
        return Ok(());
    }
    let over_http = context.call.run.members.iter().find(|other| {
        other.peer_scheme() == Scheme::Https
            && listed_member(&other.host, context.view)
                .is_some_and(|m| m.peer_urls.iter().all(|url| url.starts_with("http://")))
    });
    let Some(other) = over_http else {
        return Ok(());
    };

    let why = format!(
        "`{}` would join over https, but the peers of `{}` still reach it over http: move the current members to https first",
        spec.name, other.name
    );
    let update = Offer::Job(Job::MemberUpdate { members: Vec::new() });
    Err(SpannedError::from(PlanErrorKind::Expression { why }).offering(update))
}

/// Undoes the addition of a member.
fn removal(context: &VerbContext<'_>, spec: &MemberSpec) -> Action {
    let remove = ClusterChange::RemoveMember {
        name: spec.name.clone(),
        id: None,
        peer_urls: spec.peer_urls(),
    };
    action(context, remove, std::slice::from_ref(&spec.host))
}

/// Whether this runbook adds the member.
fn is_added(context: &VerbContext<'_>, host: &HostName) -> bool {
    context.at_start.cluster.membership().is_some()
        && listed_member(host, context.at_start).is_none()
}

pub(super) fn promote(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let lag = context.call.int("lag").unwrap_or(DEFAULT_LAG);
    let lag = u64::try_from(lag).map_err(|_| PlanErrorKind::Expression {
        why: format!("`lag {lag}`: the number of entries can't be negative"),
    })?;
    if spec.is_learner {
        return Ok(Work::skipped(format!(
            "`{}` isn't promoted, because it has `etcd_learner`",
            spec.host
        )));
    }
    let planned = match listed_member(&spec.host, context.view) {
        Some(member) if member.is_learner => changes("learner -> voter"),
        Some(_) => unchanged("voter"),
        None if has_member_list(context) => {
            return Err(PlanErrorKind::Expression {
                why: format!(
                    "`{}` isn't a member of the cluster, and no earlier step adds it",
                    spec.name
                ),
            }
            .into());
        }
        None => unknown(NO_MEMBER_LIST),
    };
    let promote = ClusterChange::PromoteMember {
        member: spec.host.clone(),
        peer_urls: spec.peer_urls(),
        lag,
    };
    let summary = format!("promote {} once it is at most {lag} entries behind", spec.name);
    let own = [spec.host.clone()];
    // A promotion can only be undone by removing the member. That must happen before its process
    // stops: if one of two voters is stopped, no member can be removed.
    let undo = match planned {
        Change::Changes { .. } if is_added(context, &spec.host) => vec![removal(context, spec)],
        _ => Vec::new(),
    };
    let draft = draft(context, promote, &own, planned, summary);
    Ok(vec![ActionDraft { undo, ..draft }].into())
}

pub(super) fn remove(context: &VerbContext<'_>) -> PlanResult<Work> {
    let mut leaving = match context.call.arguments.get("of") {
        Some(hosts) => to_hosts(&context.scope, hosts.clone())?,
        None => vec![context.call.member()?.host.clone()],
    };
    if leaving.is_empty() {
        return Ok(Work::skipped("there is no member to remove".to_owned()));
    }
    // Members that don't answer first: removing one of those never costs quorum. The guard
    // `removal-safe` uses the same order.
    leaving.sort_by_key(|host| status(context, host).is_some_and(|s| s.leader != 0));
    let mut actions = Vec::new();
    let mut notes = Vec::new();
    for host in &leaving {
        if host.is_hostless() {
            actions.extend(remove_hostless(context, host, &leaving)?);
            continue;
        }
        let spec = context.view.specs.get(host).ok_or_else(|| PlanErrorKind::Expression {
            why: format!("`{host}` has no etcd member here"),
        })?;
        let found = listed_member(host, context.view);
        let id = found.and_then(known_id);
        let planned = match found {
            Some(member) => {
                let id = id.iter().map(|id| format!(" {id}")).collect::<String>();
                changes(format!("{}{id} -> removed", kind(member)))
            }
            // It was already removed, or the wrong host was named.
            None if has_member_list(context) => {
                notes.push(format!("`{host}` isn't a member of the cluster: nothing to remove"));
                unchanged("not listed")
            }
            None => unknown(NO_MEMBER_LIST),
        };
        let remove = ClusterChange::RemoveMember {
            name: spec.name.clone(),
            id,
            peer_urls: found.map_or_else(|| spec.peer_urls(), |m| m.peer_urls.clone()),
        };
        let summary = format!("remove {} from the cluster", spec.name);
        actions.push(draft(context, remove, &leaving, planned, summary));
    }
    Ok(Work { actions, notes, ..Work::default() })
}

/// The last check would refuse a member that is in contact, too, but maybe only after other steps.
fn remove_hostless(
    context: &VerbContext<'_>,
    host: &HostName,
    leaving: &[HostName],
) -> PlanResult<Option<ActionDraft>> {
    let Some(member) = listed_member(host, context.view) else {
        return Ok(None);
    };
    if let Some(why) = contact_with(member, context.observed).obstacle(member) {
        return refuse(why, ADD_ITS_HOST);
    }

    let remove = ClusterChange::RemoveMember {
        name: host.to_string(),
        id: known_id(member),
        peer_urls: member.peer_urls.clone(),
    };
    let planned = changes(format!("{} -> removed", kind(member)));
    let summary = format!("remove {host} from the cluster");
    Ok(Some(draft(context, remove, leaving, planned, summary)))
}

/// etcd sorts a member's URLs.
fn is_same_set(a: &[String], b: &[String]) -> bool {
    a.len() == b.len() && a.iter().all(|url| b.contains(url))
}

pub(super) fn update(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let wanted = spec.peer_urls();
    let Some(member) = listed_member(&spec.host, context.view) else {
        let why = if has_member_list(context) {
            format!("`{}` isn't a member of the cluster", spec.name)
        } else {
            NO_MEMBER_LIST.to_owned()
        };
        return Err(PlanErrorKind::Expression { why }.into());
    };
    let Some(id) = known_id(member) else {
        if is_same_set(&member.peer_urls, &wanted) {
            return Ok(Work::default());
        }
        return refuse(
            format!("an earlier step adds `{}`, so its id isn't known yet", spec.name),
            "update it in a run of its own afterwards",
        );
    };
    let to = |peer_urls| ClusterChange::UpdateMember {
        name: spec.name.clone(),
        id: id.clone(),
        peer_urls,
    };
    let (planned, undo) = if is_same_set(&member.peer_urls, &wanted) {
        (unchanged(wanted.join(",")), Vec::new())
    } else if member.is_learner {
        // The run refuses this too, but only after it has moved other members.
        return refuse_with_offer(
            format!(
                "`{}` is a learner: after a change of its peer URL, some versions of etcd list it as a voter without giving it a vote",
                spec.name
            ),
            "it has to join again, with the new URL",
            Offer::Job(Job::Replace { member: spec.host.clone(), also: Vec::new() }),
        );
    } else {
        let back = action(context, to(member.peer_urls.clone()), &[]);
        let text = format!("{} -> {}", member.peer_urls.join(","), wanted.join(","));
        (changes(text), vec![back])
    };
    let summary = format!("list {} as {}", spec.name, wanted.join(","));
    let draft = draft(context, to(wanted), &[], planned, summary);
    let notes = super::member::moves::check(context, spec)?;
    Ok(Work { notes, ..vec![ActionDraft { undo, ..draft }].into() })
}

pub(super) fn move_leader(context: &VerbContext<'_>) -> PlanResult<Work> {
    if let Some(wanted) = context.call.arguments.get("successors") {
        return move_leader_to(context, to_hosts(&context.scope, wanted.clone())?);
    }
    let spec = context.call.member()?;
    let voters = context.view.quorum().voters;
    let planned = match status(context, &spec.host) {
        Some(_) if voters == 1 => unchanged("the only voter"),
        Some(s) if is_leader(s) => changes("leader -> follower"),
        Some(_) => unchanged("not the leader"),
        None => unchanged("doesn't respond"),
    };
    let from = spec.host.clone();
    let summary = format!("move leadership away from {}", spec.name);
    let change = ClusterChange::MoveLeader { from };
    Ok(vec![draft(context, change, &[], planned, summary)].into())
}

fn move_leader_to(context: &VerbContext<'_>, members: Vec<HostName>) -> PlanResult<Work> {
    if members.is_empty() {
        return refuse(
            "`move-leader to` selects no member".to_owned(),
            "check its `where`, and the hosts' variables",
        );
    }
    let names = join_names(&members);
    let statuses = || members.iter().filter_map(|host| status(context, host));
    let leader = context.view.cluster.serving().find(|(_, s)| is_leader(s));
    let planned = match leader {
        // A restart causes an election, whose winner the plan can only guess.
        _ if context.follows_changes => unknown("the leader may change in earlier steps"),
        Some((host, _)) if members.contains(host) => unchanged(format!("{host} is the leader")),
        Some((host, leader)) => match context.view.votes.successor(leader, statuses()) {
            Some(_) => changes(format!("{host}: leader -> follower")),
            None => unknown("none of them is a voter that has caught up"),
        },
        None => unknown("no member is the leader"),
    };
    let summary = format!("move leadership to {}", names.replace(", ", " or "));
    let change = ClusterChange::MoveLeaderTo { members };
    Ok(vec![draft(context, change, &[], planned, summary)].into())
}

fn is_leader(status: &MemberStatus) -> bool {
    status.leader != 0 && status.leader == status.member_id
}

/// Whether leadership moves away from a member: it is the leader, and there is another voter.
fn moves_leadership(context: &VerbContext<'_>, host: &HostName) -> bool {
    let voters = context.view.quorum().voters;
    voters > 1 && status(context, host).is_some_and(is_leader)
}

/// The size above which `compact` also drops the newest revisions. A history that has raised the alarm
/// must leave real room: etcd refuses a large write well below the quota, and would soon do so again.
fn room_for_history(host: &HostName, status: &MemberStatus, view: &View) -> u64 {
    let full = full_size(host, view);
    if status.alarms.iter().any(|alarm| alarm.kind == "NOSPACE") {
        view.quota(host).unwrap_or(full) / 2
    } else {
        full
    }
}

pub(super) fn compact(context: &VerbContext<'_>) -> PlanResult<Work> {
    let asked = context.call.int("keep");
    let keep =
        u64::try_from(asked.unwrap_or(DEFAULT_KEEP)).map_err(|_| PlanErrorKind::Expression {
            why: "the number of revisions after `keep` can't be negative".to_owned(),
        })?;
    let all_above = match asked {
        Some(_) => None,
        None => context
            .view
            .cluster
            .serving()
            .map(|(host, status)| room_for_history(host, status, context.view))
            .min(),
    };
    let revision = context.view.cluster.serving().map(|(_, s)| s.revision).max();
    let planned = match revision {
        None => unknown("no member reports its revision"),
        Some(revision) => match revision.checked_sub_unsigned(keep).filter(|to| *to > 1) {
            Some(to) => changes(format!("drops history before revision {to}, as of now")),
            None if all_above.is_some() => unknown("it depends on the size of the history"),
            None => unchanged(format!("revision {revision}: nothing is older")),
        },
    };
    let summary = match (keep, all_above) {
        (0, _) => "compact to the present".to_owned(),
        (_, None) => format!("compact all but the newest {keep} revisions"),
        (_, Some(limit)) => format!(
            "compact all but the newest {keep} revisions, or to the present if more than {} stays in use",
            units::bytes(limit)
        ),
    };
    let change = ClusterChange::Compact { keep, all_above };
    let note = (keep == 0).then(|| {
        "compacting to the present cancels every watch that is a moment behind".to_owned()
    });
    Ok(Work {
        notes: note.into_iter().collect(),
        ..vec![draft(context, change, &[], planned, summary)].into()
    })
}

pub(super) fn defragment_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { disks: vec![call.member()?.data_dir.clone()], ..ProbeRequest::default() })
}

pub(super) fn defragment(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let above = match context.call.arguments.get("above") {
        Some(Value::Bytes(bytes)) => *bytes,
        _ => 0,
    };
    if context.view.is_permanent_learner(&spec.host) {
        return Ok(Work::left_undone(format!(
            "`{}` is a learner, and isn't defragmented; `replace.etcdrb` gives it a fresh copy",
            spec.host
        )));
    }
    let planned = match status(context, &spec.host) {
        None => unknown("the member doesn't report its size"),
        Some(s) if s.db_size_in_use < 0 => unknown("free space is known only after compaction"),
        Some(s) => {
            let free = u64::try_from(s.db_size - s.db_size_in_use).unwrap_or(0);
            let size = units::bytes(u64::try_from(s.db_size).unwrap_or(0));
            let free_text = units::bytes(free);
            if free == 0 || free < above {
                let than = match above {
                    0 => String::new(),
                    _ => format!(", less than {}", units::bytes(above)),
                };
                unchanged(format!("{free_text} of {size} is free{than}"))
            } else {
                changes(format!("{size}, of which {free_text} is free"))
            }
        }
    };
    let mut summary = match above {
        0 => format!("defragment {}", spec.name),
        _ => format!("defragment {} if {} or more is free", spec.name, units::bytes(above)),
    };
    if !matches!(planned, Change::None { .. }) && moves_leadership(context, &spec.host) {
        summary.push_str("; it is the leader, so leadership moves away first");
    }
    let member = spec.host.clone();
    let mut notes = Vec::new();
    let requires = match planned {
        Change::None { .. } => Vec::new(),
        _ if !spec.platform().has_own_host() => {
            notes.push("the free space on the pods' volumes is unknown; to defragment, each needs room for a second copy of its data".to_owned());
            Vec::new()
        }
        _ => vec![Guard::RoomToDefragment { members: vec![member.clone()] }],
    };
    let change = ClusterChange::Defragment { member, above };
    Ok(Work { requires, notes, ..vec![draft(context, change, &[], planned, summary)].into() })
}

pub(super) fn disarm(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    if context.call.text("alarm")?.as_deref() == Some("corrupt") {
        return Ok(disarm_corrupt(context));
    }
    // Any member's alarm blocks all writes. Every voter reports it, but a learner doesn't.
    let is_raised = |view: &View| view.cluster.serving().any(|(_, s)| s.has_alarm("NOSPACE"));
    let begins_step = context.step_hosts.first() == Some(&spec.host);
    let planned = if status(context, &spec.host).is_none() {
        unknown("the member doesn't report its alarms")
    } else if is_raised(context.view) {
        changes("NOSPACE -> no alarm")
    } else if is_raised(context.observed) && begins_step {
        // As in a loop that defragments one member in each round.
        unknown("a member that was still full may have raised the alarm again")
    } else {
        unchanged("no NOSPACE alarm")
    };
    let summary = "clear the NOSPACE alarms of all members".to_owned();
    let member = spec.host.clone();
    let change = ClusterChange::DisarmNospace { member };
    Ok(vec![draft(context, change, &[], planned, summary)].into())
}

fn disarm_corrupt(context: &VerbContext<'_>) -> Work {
    if !context.view.cluster.serving().any(|(_, s)| s.has_alarm("CORRUPT")) {
        return Work::default();
    }
    let summary = "clear the CORRUPT alarm, if the members have the same hash".to_owned();
    let planned = changes("CORRUPT -> no alarm");
    vec![draft(context, ClusterChange::DisarmCorrupt, &[], planned, summary)].into()
}

/// The value of `--initial-cluster` for a joining member. It must match the member list at that
/// time, or etcd refuses to start.
pub(super) fn initial_cluster(context: &VerbContext<'_>) -> Option<String> {
    let members = context.view.cluster.membership()?;
    let entries = |member: &Member, name: &str| {
        let urls = member.peer_urls.iter();
        urls.map(|url| format!("{name}={url}")).collect::<Vec<_>>()
    };
    let mut known = Vec::new();
    let mut parts = Vec::new();
    for spec in context.call.run.members {
        if let Some(member) = listed_member(&spec.host, context.view) {
            known.push(member.id);
            parts.extend(entries(member, &spec.name));
        }
    }
    for member in members.iter().filter(|m| !known.contains(&m.id)) {
        // A member that never started has no name yet.
        match member.name.as_str() {
            "" => parts.extend(entries(member, &format!("{:x}", member.id))),
            name => parts.extend(entries(member, name)),
        }
    }
    Some(parts.join(","))
}
