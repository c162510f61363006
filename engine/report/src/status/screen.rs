//! What `repair` shows before its question and at its end: only what the operator decides on.

use runbook_diagnosis::{Cause, Finding, pending_rollout};
use runbook_model::advice::command::STATUS;
use runbook_model::quorum::Quorum;
use runbook_model::sight::why_cluster_is_unseen;
use runbook_model::units::age;
use runbook_model::view::View;
use runbook_model::vitals::ClientTrial;

use super::quorum_text;
use crate::style::Style;
use crate::text::paragraph;

/// A cluster younger than this may have begun empty without anyone noticing yet.
const NEW_CLUSTER_S: i64 = 24 * 3600;
/// Of a finding that a person has to act on.
const MOST_EVIDENCE: usize = 4;
/// Of a finding that names no cause, so that the evidence is all that a person has.
const MOST_CLUES: usize = 8;

fn keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

/// Every pod of a StatefulSet is meant to be a member, even while the cluster doesn't list it.
fn serving(view: &View) -> String {
    let Quorum {
        healthy, voters, ..
    } = view.working_quorum();
    if view.platform().is_orchestrated() && view.specs.len() > voters {
        format!("{healthy} of {} pods serve", view.specs.len())
    } else {
        format!("{healthy} of {voters} members serve")
    }
}

fn headline(view: &View, findings: &[Finding], style: Style) -> String {
    let now = view.working_quorum();
    let has_alarm = findings
        .iter()
        .any(|found| matches!(found.cause, Cause::Nospace | Cause::Corrupt));
    let is_down = view.quorum().is_lost()
        && !view.cluster.is_split()
        && why_cluster_is_unseen(view).is_none();
    let state = match view.has_working_quorum() {
        Some(true) if has_alarm => "etcd runs, but writes fail",
        Some(true) => "etcd has quorum",
        Some(false) if is_down => "etcd is down: writes fail",
        Some(false) | None => return quorum_text(view, style),
    };
    let line = format!("{state} ({})", serving(view));
    (if now.holds() && !has_alarm {
        style.warn(line)
    } else {
        style.bad(line)
    }) + "\n"
}

/// Only a host's first finding speaks of its salvage.
fn summary(finding: &Finding, is_first: bool, view: &View) -> String {
    let stored = finding
        .host
        .as_ref()
        .filter(|_| is_first)
        .and_then(|host| view.stored_data(host));
    match stored.and_then(|stored| stored.salvaged.as_ref()) {
        Some(Ok(salvaged)) => {
            return format!("{}; salvage saves {}", finding.summary, salvaged.saved);
        }
        Some(Err(why)) => return format!("{}; it can't be salvaged: {why}", finding.summary),
        None => {}
    }
    let host = finding
        .host
        .as_ref()
        .filter(|_| matches!(finding.cause, Cause::Stopped | Cause::Crashes));
    let data = host
        .and_then(|host| view.usable_data(host))
        .filter(|data| data.base.is_none() && !data.is_blank());
    match data.and_then(|data| Some((data.database.keys?, data.position()))) {
        Some((count, position)) => format!(
            "{}; data intact: {} at {position}",
            finding.summary,
            keys(count)
        ),
        None => finding.summary.clone(),
    }
}

/// The state and the causes. If no run follows, a person needs more of the evidence.
pub fn state_text(view: &View, findings: &[Finding], has_run: bool, style: Style) -> String {
    let mut groups: Vec<(Vec<&str>, String, &[String])> = Vec::new();
    for (at, finding) in findings.iter().enumerate() {
        let is_first = findings[..at]
            .iter()
            .all(|other| other.host != finding.host);
        let shown = match (&finding.task, &finding.host) {
            (Some(_), _) if !has_run && finding.cause.is_only_symptom() => MOST_CLUES,
            (Some(_), _) if !has_run => MOST_EVIDENCE,
            (_, None) => MOST_EVIDENCE,
            (Some(_), Some(_)) => 1,
            (None, Some(_)) => usize::from(!has_run && finding.cause != Cause::WaitsForQuorum),
        };
        let (text, evidence) = (
            summary(finding, is_first, view),
            &finding.evidence[..shown.min(finding.evidence.len())],
        );
        let host = finding.host.as_ref().map(|host| host.as_str());
        match groups
            .iter_mut()
            .find(|known| known.1 == text && known.2 == evidence)
        {
            Some((hosts, ..)) => hosts.extend(host),
            None => groups.push((host.into_iter().collect(), text, evidence)),
        }
    }
    let mut out = headline(view, findings, style);
    for (hosts, text, evidence) in groups {
        let subject = if hosts.is_empty() {
            text
        } else {
            format!("{}: {text}", hosts.join(", "))
        };
        out += &(paragraph("  ", &subject, style) + "\n");
        out.extend(
            evidence
                .iter()
                .map(|line| style.dim(paragraph("      ", line, style)) + "\n"),
        );
    }
    out
}

/// The last word about a cluster whose members all serve. `is_untouched` if no run was needed.
pub fn result_text(view: &View, trial: ClientTrial, is_untouched: bool, style: Style) -> String {
    let writes = match trial.takes_writes {
        Some(true) => "writes work",
        Some(false) => "a write has just FAILED",
        None => "writes weren't tried",
    };
    let count = trial.keys.map_or_else(
        || "; the keys couldn't be counted".to_owned(),
        |count| format!(", with {}", keys(count)),
    );
    let is_restored = view
        .specs
        .keys()
        .any(|host| view.data_dir(host).is_some_and(|dir| dir.origin.is_some()));
    let age_s = view
        .age_of_new_cluster()
        .filter(|age_s| is_untouched && !is_restored && *age_s < NEW_CLUSTER_S);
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
        None => "the cluster is healthy".to_owned(),
    };
    let first = format!("{writes}: {}{count}", serving(view));
    [first, verdict]
        .map(|text| paragraph("", &text, style) + "\n")
        .concat()
}
