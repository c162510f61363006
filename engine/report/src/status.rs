//! The health of a cluster: a table for people, and JSON with etcdctl's names for programs.

mod advice;
mod bundle;
mod certificates;
mod found;
mod key_outcome;
mod pods;
mod question;
mod screen;
mod versions;

use std::collections::BTreeMap;

use runbook_diagnosis::{Finding, not_checked, warnings};
use runbook_model::cluster::{DEFAULT_QUOTA, MemberProbe, MemberStatus, SilentCause};
use runbook_model::host::HostName;
use runbook_model::quorum::{MAX_VOTERS, Quorum, quorum};
use runbook_model::sight::why_cluster_is_unseen;
use runbook_model::units::bytes;
use runbook_model::view::View;
use serde_json::{Value, json};

pub use self::advice::{Advice, AdvisedRun, Choice, findings_text, warnings_text};
pub use self::bundle::members_for_bundle;
pub(crate) use self::certificates::SOON_S;
pub use self::found::FoundCopy;
pub use self::key_outcome::{KeyOutcome, sort_by_loss};
pub use self::question::{Answer, Question};
pub use self::screen::{result_text, state_text};
use crate::plan::host_list;
use crate::style::Style;
use crate::text::{escape, wrap};

/// A table of members, followed by the quorum, the findings and other notes. The caller prints
/// the `advice` afterward.
pub fn table(view: &View, findings: &[Finding], advice: &Advice, style: Style) -> String {
    let newest_index = newest_applied_index(view);
    let rows: Vec<Vec<String>> = view
        .cluster
        .members
        .iter()
        .map(|(host, probe)| row(host, probe, view, newest_index))
        .collect();
    let mut hidden: Vec<usize> = Vec::new();
    let mut out = draw_table(&rows, &hidden);
    for column in HIDDEN_FIRST {
        if out
            .lines()
            .all(|line| console::measure_text_width(line) <= style.width)
        {
            break;
        }
        hidden.push(column);
        out = draw_table(&rows, &hidden);
    }
    out += &quorum_text(view, style);
    out.extend(
        view.is_empty_cluster()
            .then_some("the cluster is empty: it has no keys\n"),
    );
    out.extend(pods::states(view).iter().map(|line| line.text(style)));
    out += &findings_text(findings, advice, style);
    out += &warnings_text(view, &warnings(view, findings), style);
    let notes = [
        certificates::explanations(view),
        reported_errors(view),
        versions::explanations(view),
    ];
    out.extend(notes.into_iter().flatten().map(|line| line.text(style)));
    out
}

/// The index of the most up-to-date member. The others lag behind it.
fn newest_applied_index(view: &View) -> u64 {
    let members = view.cluster.serving();
    let indexes = members.map(|(_, status)| status.raft_applied_index);
    indexes.max().unwrap_or(0)
}

const COLUMNS: [&str; 11] = [
    "MEMBER", "ID", "STATE", "ROLE", "VERSION", "DB", "IN USE", "QUOTA", "REVISION", "LAG", "CERT",
];
/// Columns to hide in a narrow window, in this order: in use, ID, version.
const HIDDEN_FIRST: [usize; 3] = [6, 1, 4];

/// The columns that aren't hidden, aligned.
fn draw_table(rows: &[Vec<String>], hidden: &[usize]) -> String {
    let header = COLUMNS.map(str::to_owned).to_vec();
    let shown = |row: &Vec<String>| -> Vec<String> {
        let columns = (0..COLUMNS.len()).filter(|column| !hidden.contains(column));
        columns.map(|column| row[column].clone()).collect()
    };
    let rows: Vec<_> = std::iter::once(&header).chain(rows).map(shown).collect();
    runbook_text::table::text(&rows)
}

fn quota(host: &HostName, view: &View) -> u64 {
    view.quota(host).unwrap_or(DEFAULT_QUOTA)
}

fn row(host: &HostName, probe: &MemberProbe, view: &View, newest_index: u64) -> Vec<String> {
    match probe {
        MemberProbe::Serving(s) => vec![
            escape(host.as_str()),
            format!("{:x}", s.member_id),
            if s.leader == 0 {
                "no leader".into()
            } else if view.is_stalled(host) {
                "times out".into()
            } else {
                "serving".into()
            },
            if view.votes.voteless.contains(&s.member_id) {
                "no vote".into()
            } else {
                role(s).into()
            },
            escape(&s.version),
            bytes(s.db_size.unsigned_abs()),
            bytes(s.db_size_in_use.unsigned_abs()),
            format!(
                "{}%",
                s.db_size.unsigned_abs().saturating_mul(100) / quota(host, view).max(1)
            ),
            s.revision.to_string(),
            newest_index
                .saturating_sub(s.raft_applied_index)
                .to_string(),
            certificates::cell(host, view),
        ],
        MemberProbe::Silent { cause, .. } => {
            let mut cells = vec![
                escape(host.as_str()),
                "-".into(),
                silent_state(shown_cause(*cause, host, view)).into(),
            ];
            cells.extend(std::iter::repeat_n("-".to_owned(), 7));
            cells.push(certificates::cell(host, view));
            cells
        }
    }
}

fn role(status: &MemberStatus) -> &'static str {
    status.role().unwrap_or("-")
}

/// A missing client certificate is noticed before any connection, and the host may well have one.
fn shown_cause(cause: SilentCause, host: &HostName, view: &View) -> SilentCause {
    match view.hosts.get(host) {
        Some(Err(error)) if cause == SilentCause::NoCertificate && error.is_unreachable() => {
            SilentCause::HostUnreachable
        }
        Some(Err(_)) if cause == SilentCause::NoCertificate => SilentCause::NotAsked,
        _ => cause,
    }
}

const fn silent_state(cause: SilentCause) -> &'static str {
    match cause {
        SilentCause::Down => "down",
        SilentCause::Elsewhere
        | SilentCause::Refused
        | SilentCause::NoRoute
        | SilentCause::NoForward => "unknown",
        SilentCause::HostUnreachable => "host unreachable",
        SilentCause::Timeout => "no answer",
        SilentCause::NoCertificate => "no certificate",
        SilentCause::CertificateRefused => "certificate refused",
        SilentCause::CertificateExpired => "certificate expired",
        SilentCause::CertificateUntrusted => "certificate untrusted",
        SilentCause::Scheme => "wrong scheme",
        SilentCause::Denied => "access denied",
        SilentCause::NoLeader => "no leader",
        SilentCause::Tls => "TLS failed",
        SilentCause::Error => "error",
        SilentCause::NotAsked => "not asked",
    }
}

/// A line below the table.
enum StatusLine {
    Good(String),
    Note(String),
    Bad(String),
}

impl StatusLine {
    fn text(&self, style: Style) -> String {
        let wrapped = |text: &str| wrap(text, style.width, "  ");
        match self {
            Self::Good(text) => format!("{}\n", style.good(wrapped(text))),
            Self::Note(text) => format!("{}\n", wrapped(text)),
            Self::Bad(text) => format!("{}\n", style.bad(wrapped(text))),
        }
    }
}

/// One line that says whether the cluster has quorum.
pub fn quorum_text(view: &View, style: Style) -> String {
    let line = if view.cluster.is_split() {
        StatusLine::Bad(format!(
            "members belong to DIFFERENT clusters: {}; quorum can't be determined",
            escape(&view.cluster.hosts_by_cluster())
        ))
    } else if view.lacks_voters() {
        StatusLine::Bad(
            "quorum unknown: no member reports the member list; ask the other members, too"
                .to_owned(),
        )
    } else if let Some(why) = why_cluster_is_unseen(view) {
        StatusLine::Bad(escape(&why))
    } else if view.has_stale_leader() {
        StatusLine::Bad(
            "quorum unknown: too few members are left, but one still reports a leader; ask again"
                .to_owned(),
        )
    } else if view.quorum().holds() && !view.working_quorum().holds() {
        let Quorum {
            healthy, voters, ..
        } = view.working_quorum();
        StatusLine::Bad(format!(
            "{healthy} of {voters} members healthy: there is a leader, but REQUESTS TIME OUT"
        ))
    } else if view.quorum().holds() && !view.votes.voteless.is_empty() {
        let current = view.working_quorum();
        StatusLine::Bad(format!(
            "{} of {} voters healthy, and {} more listed WITHOUT A VOTE: quorum needs {}, {} may fail",
            current.healthy,
            current.voters,
            view.votes.voteless.len(),
            quorum(current.voters),
            current.can_lose()
        ))
    } else {
        quorum_line(view.working_quorum())
    };
    line.text(style)
}

/// Errors that members report of themselves, each once. Alarms and a missing leader are findings.
fn reported_errors(view: &View) -> Vec<StatusLine> {
    let mut lines = Vec::new();
    let mut errors: BTreeMap<&str, Vec<&HostName>> = BTreeMap::new();
    for (host, status) in view.cluster.serving() {
        let is_alarm = |e: &str| status.alarms.iter().any(|a| e.contains(&a.kind));
        let is_finding = |e: &str| is_alarm(e) || e.contains("no leader");
        for error in status.errors.iter().filter(|e| !is_finding(e)) {
            errors.entry(error).or_default().push(host);
        }
    }
    for (error, names) in errors {
        lines.push(StatusLine::Bad(format!(
            "{} reports: {}",
            host_list(&names),
            escape(error)
        )));
    }
    lines
}

fn quorum_line(current: Quorum) -> StatusLine {
    let needed = quorum(current.voters);
    let unknown = match current.unknown {
        0 => String::new(),
        n => format!(", {n} unknown"),
    };
    let of = format!(
        "{} of {} members healthy{unknown}",
        current.healthy, current.voters
    );
    if current.voters == 0 {
        StatusLine::Bad("no members".to_owned())
    } else if current.is_lost() {
        StatusLine::Bad(format!("{of}: NO QUORUM, {needed} needed; writes fail"))
    } else if !current.holds() {
        StatusLine::Bad(format!(
            "{of}: quorum unknown ({needed} needed), too few members could be checked"
        ))
    } else if current.healthy == current.voters {
        StatusLine::Good(format!(
            "{of}: quorum needs {needed}, {} may fail{}",
            current.can_lose(),
            match current.voters {
                n if n > MAX_VOTERS =>
                    "; more than seven members make writes slower, not the cluster safer",
                n if n.is_multiple_of(2) =>
                    "; one fewer member would tolerate just as many failures",
                _ => "",
            }
        ))
    } else {
        let more = match (current.can_lose(), current.unknown) {
            (0, 0) => ", but no more members may fail".to_owned(),
            (0, _) => String::new(),
            (n, _) => format!(", {n} more may fail"),
        };
        StatusLine::Note(format!("{of}: has quorum ({needed} needed){more}"))
    }
}

/// IDs are shown both as numbers, as in etcdctl, and as hex strings, which JSON parsers don't
/// round.
pub fn to_json(view: &View, findings: &[Finding]) -> Value {
    let current = view.working_quorum();
    let holds = view.has_working_quorum();
    let newest_index = newest_applied_index(view);
    let members: Vec<Value> = view
        .cluster
        .members
        .iter()
        .map(|(host, probe)| match probe {
            MemberProbe::Serving(s) => json!({
                "host": host, "state": "serving", "role": role(s),
                "member_id": s.member_id, "member_id_hex": format!("{:x}", s.member_id),
                "cluster_id": s.cluster_id, "cluster_id_hex": format!("{:x}", s.cluster_id),
                "endpoint": view.specs.get(host).map(runbook_model::host::MemberSpec::client_url),
                "version": s.version, "leader_hex": format!("{:x}", s.leader), "dbSize": s.db_size,
                "dbSizeInUse": s.db_size_in_use, "revision": s.revision, "raftTerm": s.raft_term,
                "raftIndex": s.raft_index, "raftAppliedIndex": s.raft_applied_index,
                "raftLag": newest_index.saturating_sub(s.raft_applied_index), "isLearner": s.is_learner,
                "errors": s.errors, "alarms": s.alarms, "certificate_not_after": s.certificate_not_after,
                "quota_bytes": quota(host, view),
                "storage_version": s.storage_version, "downgrade_to": s.downgrade_to,
                "read": view.vitals.get(host).map(|vitals| &vitals.latest().read),
            }),
            MemberProbe::Silent { cause, detail } => {
                json!({ "host": host, "state": "silent", "cause": cause, "detail": detail })
            }
        }).zip(view.cluster.members.keys()).map(|(member, host)| pods::with_pod(member, host, view)).collect();
    json!({
        "quorum": { "voters": current.voters, "healthy": current.healthy, "unknown": current.unknown, "needed": quorum(current.voters),
                    "holds": holds, "can_lose": current.can_lose() },
        "members": members,
        "membership": view.member_list(),
        "findings": findings,
        "warnings": warnings(view, findings),
        "not_checked": not_checked(view),
    })
}
