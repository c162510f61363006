//! Findings as the lines of a screen. Hosts with the same finding share a line.

use runbook_diagnosis::{Cause, Finding};
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::view::View;

use super::{Entry, Screen};
use crate::impact::counted;
use crate::review::Tone;

/// A finding of one or more hosts, or of the cluster.
pub(super) struct Group<'a> {
    pub findings: Vec<&'a Finding>,
    summary: String,
}

impl Group<'_> {
    pub fn line(&self) -> String {
        let hosts = self.findings.iter().filter_map(|found| found.host.as_ref());
        let hosts: Vec<_> = hosts.map(HostName::as_str).collect();
        let mut words = self.summary.split([' ', ',', ';', ':']);
        let is_singular = words.any(|word| word == "it" || word == "its");
        match hosts.len() {
            0 => self.summary.clone(),
            2.. if is_singular => format!("each of {}: {}", hosts.join(", "), self.summary),
            _ => format!("{}: {}", hosts.join(", "), self.summary),
        }
    }

    /// Lines that differ only in numbers, such as those of two hosts, are shown once.
    pub fn evidence(&self, is_verbose: bool) -> Vec<String> {
        let mut known = Vec::new();
        let mut lines = Vec::new();
        for finding in &self.findings {
            for line in evidence(finding, is_verbose) {
                let is_shared = |other: &&Finding| evidence(other, is_verbose).contains(&line);
                let kind = if is_verbose || self.findings.len() == 1 {
                    line.clone()
                } else {
                    // The `s` is that of "2 seconds".
                    line.replace(|c: char| c.is_ascii_digit() || c == 's', "")
                };
                if known.contains(&kind) {
                    continue;
                }
                known.push(kind);
                lines.push(match &finding.host {
                    Some(host) if !self.findings.iter().all(is_shared) => format!("{host}: {line}"),
                    Some(_) | None => line.clone(),
                });
            }
        }
        lines
    }
}

fn evidence(finding: &Finding, is_verbose: bool) -> Vec<&String> {
    match finding.cause {
        _ if is_verbose => finding.all_evidence(),
        // The summary has the reason.
        Cause::HostUnreachable => Vec::new(),
        _ => finding.main_evidence(),
    }
}

/// The members that only wait for the others come last.
pub(super) fn grouped<'a>(
    findings: impl IntoIterator<Item = &'a Finding>,
    summary: impl Fn(&Finding) -> String,
) -> Vec<Group<'a>> {
    let mut groups: Vec<Group<'a>> = Vec::new();
    for finding in findings {
        let summary = summary(finding);
        match groups.iter_mut().find(|known| known.summary == summary) {
            Some(known) => known.findings.push(finding),
            None => groups.push(Group { findings: vec![finding], summary }),
        }
    }
    groups.sort_by_key(|group| group.findings[0].cause == Cause::WaitsForQuorum);
    groups
}

impl Screen {
    /// Without a view, the summaries don't say what is left of a member's data.
    pub(crate) fn add_findings(&mut self, findings: &[&Finding], view: Option<&View>) {
        let summary = |finding: &Finding| {
            let first = findings.iter().find(|other| other.host == finding.host);
            let is_first = first.is_some_and(|first| *first == finding);
            let brief = match (view, &finding.host) {
                (Some(view), Some(host)) if is_first && !self.is_verbose => {
                    brief(finding, host, view)
                }
                _ => None,
            };
            brief.unwrap_or_else(|| finding.summary.clone())
        };
        let groups = grouped(findings.iter().copied(), summary);
        for group in groups {
            self.add_cause(Entry {
                details: group.evidence(self.is_verbose),
                ..Entry::new(Tone::Plain, group.line())
            });
        }
    }
}

/// A summary that includes the one fact of its evidence that matters. None if there is no such fact.
fn brief(finding: &Finding, host: &HostName, view: &View) -> Option<String> {
    let summary = &finding.summary;
    if finding.cause == Cause::HostUnreachable {
        let why = match view.hosts.get(host) {
            // ssh ends its message with the reason, after the address.
            Some(Err(HostError::Unreachable { detail, .. })) => detail.rsplit(": ").next()?,
            Some(_) | None => finding.evidence.first()?,
        };
        return Some(format!("host unreachable ({why})"));
    }

    let stored = view.stored_data(host);
    match stored.and_then(|stored| stored.salvaged.as_ref()) {
        _ if !matches!(finding.cause, Cause::DamagedDatabase | Cause::DamagedLog) => {}
        Some(Ok(salvaged)) => return Some(format!("{summary}; salvage saves {}", salvaged.saved)),
        Some(Err(why)) => return Some(format!("{summary}; it can't be salvaged: {why}")),
        None => {}
    }

    let state = match finding.cause {
        Cause::WaitsForQuorum => "waiting",
        Cause::Stopped | Cause::Crashes if !finding.doubts_data() => summary,
        _ => return None,
    };
    let data = view.usable_data(host)?;
    let is_intact = data.base.is_none()
        && view.log_damage(host).is_none()
        && stored.is_none_or(|stored| !stored.is_partial);
    if !is_intact || data.is_blank() {
        return None;
    }
    Some(format!(
        "{state}; its data is intact ({} at {})",
        counted(data.database.keys?, "key"),
        data.position()
    ))
}
