//! What guards share: the results of single checks, and the verdict that they add up to.

use super::Verdict;
use crate::host::HostName;
use crate::view::View;

/// The result of one of a guard's checks: of a host, a member, a path between two hosts.
pub(super) enum CheckResult {
    Passed,
    /// Violated: why.
    Failed(String),
    Unknown {
        why: String,
        /// How to find out, if there is one clear fix.
        help: Option<&'static str>,
    },
}

impl CheckResult {
    /// Unknown, without a clear fix.
    pub(super) fn unknown(why: impl Into<String>) -> Self {
        CheckResult::Unknown { why: why.into(), help: None }
    }
}

/// The verdict of several checks: failures win over unknown results. `all` follows the count if all
/// passed: `members healthy`.
pub(super) fn combine(results: Vec<CheckResult>, all: &str) -> Verdict {
    let mut failures = Vec::new();
    let mut unknowns = Vec::new();
    let mut first_help = None;
    let count = results.len();
    for result in results {
        match result {
            CheckResult::Passed => {}
            // All members report the same alarm.
            CheckResult::Failed(why) if failures.contains(&why) => {}
            CheckResult::Failed(why) => failures.push(why),
            CheckResult::Unknown { why, help } => {
                unknowns.push(why);
                first_help = first_help.or(help);
            }
        }
    }
    if !failures.is_empty() {
        violated(list(&failures))
    } else if !unknowns.is_empty() {
        unknown_help(list(&unknowns), first_help)
    } else {
        holds(format!("{count} of {count} {all}"))
    }
}

pub(super) fn holds(observed: impl Into<String>) -> Verdict {
    Verdict::Holds { observed: observed.into() }
}

pub(super) fn violated(observed: impl Into<String>) -> Verdict {
    Verdict::Violated { observed: observed.into(), help: None }
}

pub(super) fn violated_help(observed: impl Into<String>, help: impl Into<String>) -> Verdict {
    Verdict::Violated { observed: observed.into(), help: Some(help.into()) }
}

pub(super) fn unknown(why: impl Into<String>) -> Verdict {
    Verdict::unknown(why)
}

pub(super) fn unknown_help(why: impl Into<String>, help: Option<&str>) -> Verdict {
    Verdict::Unknown { why: why.into(), help: help.map(str::to_owned) }
}

/// Why there are no facts about a host.
pub(crate) fn why_unknown(host: &HostName, view: &View) -> String {
    match view.hosts.get(host) {
        Some(Err(error)) => error.to_string(),
        _ if view.is_read_in_run(host) => format!("`{host}` has no maintenance pod to ask"),
        _ => format!("`{host}` wasn't queried"),
    }
}

/// The first five items, and how many more there are.
pub(crate) fn list(items: &[String]) -> String {
    const SHOWN: usize = 5;
    if items.len() > SHOWN {
        format!("{}; and {} more", items[..SHOWN].join("; "), items.len() - SHOWN)
    } else {
        items.join("; ")
    }
}

/// Rows under a header, with aligned columns.
pub(super) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let header = [header.map(str::to_owned)];
    runbook_text::table::lines(&[&header, rows].concat()).join("\n")
}
