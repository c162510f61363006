//! The health of a fleet.

use std::collections::BTreeSet;

use runbook_diagnosis::{Cause, Finding, Health, warnings};
use runbook_model::cluster::DEFAULT_QUOTA;
use runbook_model::guard::{certificates, expiry};
use runbook_model::units::age;
use runbook_model::view::View;
use serde::Serialize;

use super::{Row, count_line, table};
use crate::review::Tone;
use crate::status::SOON_S;
use crate::style::Style;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Concern {
    NoQuorum,
    DataInDoubt,
    WritesBlocked,
    /// Too few members could be checked, or the inventory can't be used.
    Unknown,
    NeedsAttention,
    Fine,
}

#[derive(Clone, Debug)]
pub struct StatusRow {
    name: String,
    pub concern: Concern,
    /// Healthy members, versions, quota, certificates and backups.
    columns: [Option<String>; 5],
    /// What is wrong, the most important first.
    pub notes: Vec<String>,
}

impl StatusRow {
    pub fn unexamined(name: &str, why: String) -> Self {
        Self {
            name: name.to_owned(),
            concern: Concern::Unknown,
            columns: Default::default(),
            notes: vec![why],
        }
    }

    pub fn new(name: &str, view: &View, findings: &[Finding]) -> Self {
        let quorum = view.working_quorum();
        let healthy = match quorum.unknown {
            unknown if unknown == quorum.voters => format!("?/{unknown}"),
            _ => format!("{}/{}", quorum.healthy, quorum.voters),
        };
        let versions: BTreeSet<_> = view.cluster.serving().map(|(_, s)| &*s.version).collect();
        let versions = Some(Vec::from_iter(versions).join(",")).filter(|text| !text.is_empty());
        let used = view.cluster.serving().map(|(host, status)| {
            let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA).max(1);
            status.db_size.unsigned_abs().saturating_mul(100) / quota
        });
        let mut due = certificates(view.cluster.members.keys(), view);
        let first_end = due.iter().map(|c| c.not_after - view.now).min();
        let first_end = first_end.map(|left_s| match left_s {
            ..=0 => "expired".to_owned(),
            _ => format!("{} d", left_s / 86_400),
        });
        let used = used.max().map(|percent| format!("{percent}%"));
        let mut row = Self {
            name: name.to_owned(),
            concern: match Health::new(view, findings) {
                Health::NoQuorum => Concern::NoQuorum,
                Health::DataInDoubt => Concern::DataInDoubt,
                Health::WritesBlocked => Concern::WritesBlocked,
                Health::Unknown => Concern::Unknown,
                Health::Works => Concern::Fine,
            },
            columns: [Some(healthy), versions, used, first_end, None],
            notes: Vec::new(),
        };
        let warnings = warnings(view, findings);
        // A member that only waits for the others isn't the cause.
        let mut findings: Vec<_> = findings.iter().chain(&warnings).collect();
        findings.sort_by_key(|finding| finding.cause == Cause::WaitsForQuorum);
        for Finding { host, summary, .. } in findings {
            let host = host.as_ref().map(|host| format!("{host}: "));
            row.warn(&(host.unwrap_or_default() + summary));
        }
        // A lock, and a certificate that has expired, are among the findings.
        if let Some(run) = view.unfinished.as_ref().filter(|run| run.lock.is_none()) {
            row.warn(&run.describe());
        }
        due.retain(|c| c.not_after > view.now && c.not_after <= view.now + SOON_S);
        for text in expiry(&due, view.now) {
            row.warn(&text);
        }
        row
    }

    /// `newest_at` is 0 if there is no backup, and None if that is unknown.
    pub fn set_backup(&mut self, newest_at: Option<i64>, now: i64) {
        self.columns[4] = newest_at.map(|at| match at {
            0 => "none".to_owned(),
            at => age(now - at),
        });
    }

    pub fn warn(&mut self, note: &str) {
        self.concern = self.concern.min(Concern::NeedsAttention);
        self.notes.push(note.to_owned());
    }

    fn row(&self) -> Row {
        let (tone, verdict) = match self.concern {
            Concern::NoQuorum => (Tone::Bad, Some("NO QUORUM".to_owned())),
            Concern::DataInDoubt => (Tone::Bad, Some("DATA IN DOUBT".to_owned())),
            Concern::WritesBlocked => (Tone::Bad, Some("WRITES FAIL".to_owned())),
            Concern::Unknown => (Tone::Bad, Some("UNKNOWN".to_owned())),
            Concern::NeedsAttention => (Tone::Warn, None),
            Concern::Fine => (Tone::Good, None),
        };
        let cause = self.notes.first().map(|first| match self.notes.len() - 1 {
            0 => first.clone(),
            more => format!("{first} (and {more} more)"),
        });
        let mut cells = vec![self.name.clone()];
        let columns = self.columns.iter().cloned();
        cells.extend(columns.map(|cell| cell.unwrap_or_else(|| "-".to_owned())));
        cells.push(Vec::from_iter(verdict.into_iter().chain(cause)).join("; "));
        Row { tone, cells }
    }
}

/// The rows in their order, and how many clusters are in each state.
pub fn status_table(rows: &[StatusRow], style: Style) -> String {
    let headers = ["CLUSTER", "HEALTHY", "VERSION", "QUOTA", "CERT", "BACKUP", "NOTE"];
    let words = [
        (Concern::Fine, "fine", "fine"),
        (Concern::NeedsAttention, "needs attention", "need attention"),
        (Concern::Unknown, "unknown", "unknown"),
        (Concern::WritesBlocked, "takes no writes", "take no writes"),
        (Concern::DataInDoubt, "may have wrong data", "may have wrong data"),
        (Concern::NoQuorum, "has no quorum", "have no quorum"),
    ];
    let counts = words.map(|(concern, one, many)| {
        let count = rows.iter().filter(|row| row.concern == concern).count();
        (count, if count == 1 { one } else { many })
    });
    let rows: Vec<_> = rows.iter().map(StatusRow::row).collect();
    table(&headers, &rows, style) + &count_line(&counts)
}
