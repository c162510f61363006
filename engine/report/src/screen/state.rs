//! The first sentence about a cluster: whether clients can write, and how many members serve.

use runbook_diagnosis::{Cause, Finding, Health, pending_rollout};
use runbook_model::advice::command::{EXEC, STATUS};
use runbook_model::cluster::{DEFAULT_QUOTA, MemberProbe};
use runbook_model::quorum::{MAX_VOTERS, Quorum, quorum};
use runbook_model::sight::why_cluster_is_unseen;
use runbook_model::units::{age, bytes};
use runbook_model::view::View;
use runbook_model::vitals::ClientTrial;

use crate::impact::counted;
use crate::plan::host_list;
use crate::review::Tone;
use crate::style::Style;
use crate::text::paragraph;

/// A cluster younger than this may have begun empty without anyone noticing yet.
const NEW_CLUSTER_S: i64 = 24 * 3600;

const UNKNOWN: &str = "Whether writes work is unknown";

pub(super) struct State {
    pub tone: Tone,
    pub text: String,
    /// The findings with these causes would only repeat the sentence.
    pub includes: &'static [Cause],
}

impl State {
    pub fn new(view: &View, findings: &[Finding]) -> Self {
        let has = |cause| findings.iter().any(|found| found.cause == cause);
        let bad = |text, includes| Self { tone: Tone::Bad, text, includes };
        if let Some(text) = without_quorum(view) {
            return bad(text, &[]);
        }
        if has(Cause::Corrupt) {
            let text = "Reads and writes fail until the alarm CORRUPT is cleared.";
            return bad(text.to_owned(), &[Cause::Corrupt]);
        }
        if has(Cause::Nospace) {
            return bad(out_of_space(view), &[Cause::Nospace, Cause::NearQuota]);
        }
        if let Some(text) = at_quota(view) {
            return bad(text, &[]);
        }
        if Health::new(view, findings) == Health::DataInDoubt {
            let members = serving(view);
            let text = format!("Writes work, but the data may be wrong or incomplete ({members}).");
            return bad(text, &[]);
        }
        let (tone, text) = with_quorum(view, findings);
        Self { tone, text, includes: &[] }
    }
}

/// Every pod of a StatefulSet is meant to be a member, even while the cluster doesn't list it.
fn serving(view: &View) -> String {
    let Quorum { healthy, voters, .. } = view.working_quorum();
    if view.platform().is_orchestrated() && view.specs.len() > voters {
        format!("{healthy} of {} pods serve", view.specs.len())
    } else {
        format!("{healthy} of {voters} members serve")
    }
}

/// None if the cluster is known to have a quorum that answers requests.
fn without_quorum(view: &View) -> Option<String> {
    let now = view.working_quorum();
    let needed = format!("{} needed", quorum(now.voters));
    Some(if view.cluster.is_split() {
        format!(
            "Where a write goes depends on the member, because they belong to DIFFERENT clusters: {}.",
            view.cluster.hosts_by_cluster()
        )
    } else if let Some(text) = leaderless(view).filter(|_| !now.holds() && !now.is_lost()) {
        text
    } else if view.lacks_voters() {
        format!("{UNKNOWN}: no member reports the member list; ask the other members, too.")
    } else if let Some(why) = why_cluster_is_unseen(view) {
        format!("{UNKNOWN}: {why}.")
    } else if view.has_stale_leader() {
        format!("{UNKNOWN}: too few members are left, but one still reports a leader; ask again.")
    } else if view.quorum().holds() && !now.holds() {
        format!("Writes fail: there is a leader, but requests time out ({}).", serving(view))
    } else if now.voters == 0 {
        "Writes fail: the cluster has no members.".to_owned()
    } else if now.is_lost() {
        format!("Writes fail: NO QUORUM ({}, {needed}).", serving(view))
    } else if !now.holds() {
        format!("{UNKNOWN}: {} of {} members couldn't be checked.", now.unknown, now.voters)
    } else {
        return None;
    })
}

/// The members that couldn't be checked may have a quorum of their own, so this only speaks of the others.
fn leaderless(view: &View) -> Option<String> {
    let probes = view.cluster.members.iter();
    let hosts: Vec<_> = probes
        .filter(|(_, probe)| MemberProbe::has_no_leader(probe))
        .map(|(host, _)| host)
        .collect();
    let now = view.working_quorum();
    if now.healthy > 0 || view.lacks_voters() {
        return None;
    }
    let subject = match hosts.len() {
        0 => return None,
        1 => "takes no writes: it has",
        _ => "take no writes: they have",
    };
    Some(format!(
        "{} {subject} no leader, and {} of {} members are needed.",
        host_list(&hosts),
        quorum(now.voters),
        now.voters
    ))
}

/// etcd only raises NOSPACE when it refuses a write, so a full database may have no alarm yet.
fn at_quota(view: &View) -> Option<String> {
    view.cluster.serving().find_map(|(host, status)| {
        let size = status.db_size.unsigned_abs();
        let quota = view.quota(host).filter(|quota| size >= *quota)?;
        Some(format!(
            "The next write will fail: {host} has reached its quota ({} of {}).",
            bytes(size),
            bytes(quota)
        ))
    })
}

fn out_of_space(view: &View) -> String {
    let sizes = view.cluster.serving().map(|(host, status)| {
        let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
        (status.db_size.unsigned_abs(), quota)
    });
    let fullest = sizes.max_by_key(|(size, quota)| size.saturating_mul(100) / quota.max(&1));
    let Some((size, quota)) = fullest else {
        return "Writes fail until the alarm NOSPACE is cleared.".to_owned();
    };
    let used = format!("{} of {}", bytes(size), bytes(quota));
    if size >= quota {
        format!("Writes fail: the quota is reached ({used}; alarm NOSPACE).")
    } else {
        format!("Writes fail until the alarm NOSPACE is cleared; the database uses {used}.")
    }
}

fn with_quorum(view: &View, findings: &[Finding]) -> (Tone, String) {
    let now = view.working_quorum();
    let mut count = format!("{} of {} members healthy", now.healthy, now.voters);
    if now.unknown > 0 {
        count += &format!(", {} unknown", now.unknown);
    }
    if !view.votes.voteless.is_empty() {
        count += &format!(", {} more without a vote", view.votes.voteless.len());
    } else if now.healthy == now.voters {
        let size = match now.voters {
            _ if !findings.is_empty() => "",
            n if n > MAX_VOTERS => " More than seven members make writes slower, but not safer.",
            n if n.is_multiple_of(2) => " One fewer member would tolerate just as many failures.",
            _ => "",
        };
        let text = format!("Writes work ({count}, {} may fail).{size}", now.can_lose());
        return (Tone::Good, text);
    }
    let text = match (now.can_lose(), now.unknown) {
        (0, 0) => format!("Writes work, but no more members may fail ({count})."),
        (0, _) => format!("Writes work ({count})."),
        (more, _) => format!("Writes work ({count}, {more} more may fail)."),
    };
    (Tone::Warn, text)
}

/// The last word of `repair` about a cluster whose members all serve. `voters_before` is None if no
/// run was needed, and there is nothing else to do.
pub fn result_text(
    view: &View,
    trial: ClientTrial,
    voters_before: Option<usize>,
    style: Style,
) -> String {
    let writes = match trial.takes_writes {
        Some(true) => "writes work",
        Some(false) => "a write has just FAILED",
        None => "writes weren't tried",
    };
    let count = trial.keys.map_or_else(
        || "; the keys couldn't be counted".to_owned(),
        |count| format!(", with {}", counted(count, "key")),
    );
    let is_untouched = voters_before.is_none();
    let is_restored =
        view.specs.keys().any(|host| view.data_dir(host).is_some_and(|dir| dir.origin.is_some()));
    let age_s = view
        .age_of_new_cluster()
        .filter(|age_s| is_untouched && !is_restored && *age_s < NEW_CLUSTER_S);
    let now = view.working_quorum();
    let verdict = match age_s {
        _ if trial.takes_writes == Some(false) => {
            format!("no cause was found; {STATUS} looks again")
        }
        _ if pending_rollout(view).is_some() => {
            "the members serve now, but the rollout isn't finished".to_owned()
        }
        _ if view.is_empty_cluster() => {
            "the cluster is healthy, but empty: it has no keys".to_owned()
        }
        Some(age_s) => format!(
            "the cluster is healthy, but was created only {} ago: if you expect that, there is nothing to do; otherwise it has started without its data",
            age(age_s)
        ),
        None if is_untouched => "the cluster is healthy; nothing to do".to_owned(),
        None if voters_before > Some(now.voters) && now.can_lose() == 0 => format!(
            "the cluster is healthy, but with {}, it survives no failure; {} adds members",
            counted(now.voters as u64, "member"),
            EXEC.with("scale-up.etcdrb")
        ),
        None => "the cluster is healthy".to_owned(),
    };
    let first = format!("{writes}: {}{count}", serving(view));
    [first, verdict].map(|text| paragraph("", &text, style) + "\n").concat()
}
