//! The health of a cluster: a table for people, and JSON with etcdctl's names for programs.

mod advice;
mod bundle;
mod certificates;
mod found;
mod key_outcome;
mod pods;
mod question;
mod versions;

use std::collections::BTreeMap;

use runbook_diagnosis::{Finding, not_checked, warnings};
use runbook_model::cluster::{DEFAULT_QUOTA, MemberProbe, MemberStatus, SilentCause};
use runbook_model::data::kept;
use runbook_model::host::HostName;
use runbook_model::quorum::quorum;
use runbook_model::units::bytes;
use runbook_model::view::View;
use serde_json::{Value, json};

pub use self::advice::{Advice, AdvisedRun, Choice};
pub use self::bundle::members_for_bundle;
pub(crate) use self::certificates::SOON_S;
pub use self::found::FoundCopy;
pub use self::key_outcome::KeyOutcome;
pub use self::question::{Answer, Question};
use crate::plan::host_list;
use crate::review::Tone;
use crate::screen::Entry;
use crate::style::Style;
use crate::text::escape;

/// The table of members.
pub fn table(view: &View, style: Style) -> String {
    let rows: Vec<Vec<String>> =
        view.cluster.members.iter().map(|(host, probe)| row(host, probe, view)).collect();
    let mut hidden: Vec<usize> = Vec::new();
    let mut out = draw_table(&rows, &hidden);
    for column in HIDDEN_FIRST {
        if out.lines().all(|line| console::measure_text_width(line) <= style.width) {
            break;
        }
        hidden.push(column);
        out = draw_table(&rows, &hidden);
    }
    out
}

/// What `status` says besides the findings and warnings. Without room, only the notes that may matter
/// for a repair.
pub(crate) fn side_notes(view: &View, has_room: bool) -> Vec<Entry> {
    let mut notes = Vec::new();
    if view.is_empty_cluster() {
        notes.push(Entry::new(Tone::Plain, "the cluster is empty: it has no keys"));
    }
    if has_room {
        notes.extend(pods::states(view));
        notes.extend(certificates::explanations(view));
    }
    notes.extend(reported_errors(view));
    notes.extend(versions::unfinished_changes(view));
    if has_room {
        notes.extend(versions::faults(view));
    }
    notes
}

/// The old data directories, where space is short.
pub(crate) fn old_data(view: &View) -> Option<Entry> {
    let hosts = kept::crowded_hosts(view);
    let disk_of = |host| Some((host, view.facts(host)?.disks.get(&view.specs[host].data_dir)?));
    let disks: Vec<_> = hosts.iter().copied().filter_map(disk_of).collect();
    let least = disks.iter().map(|(_, disk)| disk.available).min()?;
    let mounts: Vec<_> = disks.iter().map(|(host, disk)| (*host, &*disk.mount)).collect();
    let text = format!(
        "warning: space is short on {} ({} free)",
        crate::plan::host_list(&hosts),
        runbook_model::units::bytes(least)
    );
    Some(Entry {
        details: vec![kept::DELETE_HELP.to_owned()],
        quoted: kept::size_table(&mounts, view)? + "\n",
        ..Entry::new(Tone::Warn, text)
    })
}

/// The index of the most up-to-date member. The others lag behind it.
fn newest_applied_index<'a>(
    members: impl Iterator<Item = (&'a HostName, &'a MemberStatus)>,
) -> u64 {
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

/// The indexes of two clusters can't be compared, even if both have the same ID.
fn lag(status: &MemberStatus, view: &View) -> u64 {
    let is_peer = |other: &MemberStatus| {
        other.cluster_id == status.cluster_id
            && (!view.cluster.is_split() || other.leader == status.leader)
    };
    let peers = view.cluster.serving().filter(|(_, other)| is_peer(other));
    newest_applied_index(peers).saturating_sub(status.raft_applied_index)
}

fn row(host: &HostName, probe: &MemberProbe, view: &View) -> Vec<String> {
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
            format!("{}%", s.db_size.unsigned_abs().saturating_mul(100) / quota(host, view).max(1)),
            s.revision.to_string(),
            lag(s, view).to_string(),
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
        // Without the member's container, it is unknown whether it uses TLS at all.
        Some(Ok(facts))
            if cause == SilentCause::NoCertificate
                && facts.container.is_none()
                && facts.container_doubt().is_some() =>
        {
            SilentCause::NotAsked
        }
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

/// Errors that members report of themselves, each once. Alarms and a missing leader are findings.
fn reported_errors(view: &View) -> Vec<Entry> {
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
        let text = format!("{} reports: {error}", host_list(&names));
        lines.push(Entry::new(Tone::Bad, text));
    }
    lines
}

/// IDs are shown both as numbers, as in etcdctl, and as hex strings, which JSON parsers don't
/// round.
pub fn to_json(view: &View, findings: &[Finding]) -> Value {
    let current = view.working_quorum();
    let holds = view.has_working_quorum();
    let newest_index = newest_applied_index(view.cluster.serving());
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
