//! Guards about hardware. The first line of a verdict is a summary; a table of required and found
//! values follows.

use super::Verdict;
use super::check::{holds, list, table, unknown, violated, violated_help, why_unknown};
use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec};
use crate::sizing::{Fit, SizeClass, SizingRow, rows};
use crate::view::View;

pub(super) fn fits(members: &[HostName], size: SizeClass, view: &View) -> Verdict {
    let rows = rows_of_each(members, view, |spec, facts| rows(spec, facts, size));
    let all = format!("{} of {} hosts fit `{}`", members.len(), members.len(), size.as_str());
    match verdict(&rows, &all) {
        Verdict::Violated { observed, .. } => {
            violated_help(observed, "give these hosts what they lack, or choose a smaller size")
        }
        other => other,
    }
}

pub(super) fn fsync_within(members: &[HostName], limit_ms: u64, view: &View) -> Verdict {
    let limit_us = limit_ms.saturating_mul(1_000);
    let rows = rows_of_each(members, view, |spec, facts| {
        let row = |found: String, fit| SizingRow {
            host: spec.host.to_string(),
            what: "fsync",
            required: format!("p99 {}", ms(limit_us)),
            found,
            note: None,
            fit,
        };
        vec![match &facts.fsync {
            None => row("not measured".to_owned(), Fit::Unknown),
            Some(fsync) => SizingRow {
                note: Some(format!("{} writes on {}", fsync.count, fsync.dir)),
                ..row(
                    format!("p99 {}, longest {}", ms(fsync.p99_us), ms(fsync.max_us)),
                    Fit::of(fsync.p99_us <= limit_us),
                )
            },
        }]
    });
    let is_measured = members.iter().any(|h| view.facts(h).is_some_and(|f| f.fsync.is_some()));
    if !is_measured {
        return unknown("no disk was measured yet: `measure-disk` does that during the run");
    }
    verdict(&rows, &format!("{} of {} disks are fast enough", members.len(), members.len()))
}

/// The rows of every host; an unreachable host has one with the reason.
fn rows_of_each(
    members: &[HostName],
    view: &View,
    rows: impl Fn(&MemberSpec, &HostFacts) -> Vec<SizingRow>,
) -> Vec<SizingRow> {
    let of_host = |host: &HostName| match (view.specs.get(host), view.facts(host)) {
        (Some(spec), Some(facts)) => rows(spec, facts),
        _ => vec![SizingRow {
            host: host.to_string(),
            what: "host",
            required: "answers".to_owned(),
            found: why_unknown(host, view),
            note: None,
            fit: Fit::Unknown,
        }],
    };
    members.iter().flat_map(of_host).collect()
}

/// Values that are too small win over unknown ones. `all` is the summary if there are neither.
fn verdict(rows: &[SizingRow], all: &str) -> Verdict {
    let with_fit = |fit: Fit| -> Vec<String> {
        let rows = rows.iter().filter(|row| row.fit == fit);
        rows.map(|row| {
            format!("`{}`: {} {}, {} required", row.host, row.what, row.found, row.required)
        })
        .collect()
    };
    let short = with_fit(Fit::Short);
    let unknowns = with_fit(Fit::Unknown);
    let cells: Vec<[String; 5]> = rows.iter().flat_map(cells).collect();
    let table = table(["host", "", "required", "found", "verdict"], &cells);
    if !short.is_empty() {
        violated(format!("{}\n{table}", list(&short)))
    } else if !unknowns.is_empty() {
        unknown(format!("unknown: {}\n{table}", list(&unknowns)))
    } else {
        holds(format!("{all}\n{table}"))
    }
}

fn cells(row: &SizingRow) -> Vec<[String; 5]> {
    let verdict = match row.fit {
        Fit::Enough => "ok",
        Fit::Short => "TOO SMALL",
        Fit::Unknown => "UNKNOWN",
    };
    let mut lines = vec![[
        row.host.clone(),
        row.what.to_owned(),
        row.required.clone(),
        row.found.clone(),
        verdict.to_owned(),
    ]];
    lines.extend(row.note.iter().map(|note| ["", "", "", note, ""].map(str::to_owned)));
    lines
}

/// Microseconds as milliseconds with two decimals.
fn ms(us: u64) -> String {
    format!("{}.{:02} ms", us / 1_000, us % 1_000 / 10)
}
