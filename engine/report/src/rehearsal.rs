//! Shows the times of a rehearsal, and estimates how long a real restore takes.

use std::collections::BTreeMap;

use runbook_model::action::{Action, Outcome, Rehearsal};
use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::forecast::RehearsedOutage;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep, Strategy};
use runbook_model::units::duration;
use serde::Serialize;

use crate::impact::counted;
use crate::run::Tracker;
use crate::style::Style;
use crate::text::{escape, pad, wrap};

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RehearsalTimes {
    pub run: String,
    /// `rehearse restore`.
    pub runbook: String,
    /// The cluster's name in a rehearsal.
    pub cluster: String,
    /// Whether the rehearsal finished and its data was verified.
    pub done: bool,
    /// What the data was compared with: revision and keys.
    pub compared: Option<String>,
    /// Milliseconds before the first step: checks of hosts and snapshot.
    pub checks_ms: u64,
    pub phases: Vec<RehearsalPhase>,
    /// Steps that can't be rehearsed while the cluster is running.
    pub not_measured: Vec<UnmeasuredStep>,
    /// Estimated milliseconds of a real run, for the measured steps.
    pub estimate_ms: Option<u64>,
    /// Why there is no estimate.
    pub no_estimate: Option<String>,
    /// The part of the estimate during which a real cluster is down.
    #[serde(skip)]
    pub outage: Option<RehearsedOutage>,
}

impl RehearsalTimes {
    pub fn has_measurements(&self) -> bool {
        self.phases.iter().any(|p| !p.hosts_ms.is_empty())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PhaseKind {
    /// Upload of the snapshot, including its SHA-256 check.
    Push,
    /// Restore into a scratch directory.
    TrialRestore,
    /// Restore into the copy's data directory.
    Restore,
    /// From starting etcd until it answers.
    Start,
    /// Comparing cluster ID, revision and keys.
    ReadBack,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RehearsalPhase {
    pub kind: PhaseKind,
    pub title: String,
    pub hosts_ms: BTreeMap<HostName, u64>,
    /// Its part of the estimate: the slowest host, or the sum if hosts run one by one.
    pub counts_ms: u64,
    /// Whether hosts run one by one.
    pub one_by_one: bool,
}

/// A step that can't be rehearsed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnmeasuredStep {
    pub title: String,
    /// What it does in a real run.
    pub does: String,
}

/// None if the run isn't a rehearsal.
pub fn rehearsal_times(records: &[Record]) -> Option<RehearsalTimes> {
    let tracker = Tracker::fold(records);
    let plan = tracker.plan.clone().filter(|plan| plan.is_rehearsal())?;
    let phases: Vec<_> = plan.steps().filter_map(|s| phase(s, &tracker)).collect();
    let done = matches!(tracker.end, Some(RunEnd::Done { .. }));
    let checks_ms = checks_ms(records);
    let sum = phases.iter().map(|p| p.counts_ms).sum::<u64>() + checks_ms;
    // For a resumed run, the time of the interrupted step is unknown.
    let sessions = records.iter().filter(|r| matches!(r.event, Event::Locked { .. }));
    let no_estimate = if !done {
        Some("the rehearsal didn't finish".to_owned())
    } else if sessions.count() > 1 {
        Some("it was interrupted and resumed; rehearse again to get times".to_owned())
    } else {
        None
    };
    Some(RehearsalTimes {
        run: plan.run.clone(),
        runbook: plan.runbook.clone(),
        cluster: plan.cluster.clone(),
        done,
        compared: describe_comparison(&plan),
        outage: rehearsed_outage(&plan, &phases, records).filter(|_| no_estimate.is_none()),
        checks_ms,
        phases,
        not_measured: plan.steps().filter_map(unmeasured_step).collect(),
        estimate_ms: no_estimate.is_none().then_some(sum),
        no_estimate,
    })
}

fn rehearsed_outage(
    plan: &Plan,
    phases: &[RehearsalPhase],
    records: &[Record],
) -> Option<RehearsedOutage> {
    let down =
        phases.iter().filter(|phase| matches!(phase.kind, PhaseKind::Restore | PhaseKind::Start));
    let sizes = plan.actions().filter_map(|planned| match planned.action {
        Action::Upload { size, .. } => size,
        _ => None,
    });
    Some(RehearsedOutage {
        at_s: records.last()?.at_ms / 1_000,
        took_ms: down.map(|phase| phase.counts_ms).sum(),
        size: sizes.max()?,
    })
}

/// Time from the start of the run to its first step.
fn checks_ms(records: &[Record]) -> u64 {
    let first = |matches: fn(&Event) -> bool| {
        let record = records.iter().find(|r| matches(&r.event));
        record.map(|r| r.at_ms)
    };
    let run = first(|e| matches!(e, Event::RunStarted { .. }));
    let step = first(|e| matches!(e, Event::StepStarted { .. }));
    match (run, step) {
        (Some(start), Some(end)) => u64::try_from(end.saturating_sub(start)).unwrap_or(0),
        _ => 0,
    }
}

/// Determined by the step's actions, not by its title.
fn phase_kind(step: &PlanStep) -> Option<PhaseKind> {
    let mut actions = step.work.iter().flat_map(|w| &w.actions);
    actions.find_map(|planned| match &planned.action {
        Action::Upload { .. } => Some(PhaseKind::Push),
        Action::TrialRestore { .. } => Some(PhaseKind::TrialRestore),
        Action::RestoreDataDir { .. } => Some(PhaseKind::Restore),
        Action::RehearseMember { part, .. } => match part {
            Rehearsal::Start { .. } => Some(PhaseKind::Start),
            Rehearsal::ReadBack { .. } => Some(PhaseKind::ReadBack),
            Rehearsal::Prepare { .. } | Rehearsal::Remove => None,
        },
        _ => None,
    })
}

fn phase(step: &PlanStep, tracker: &Tracker) -> Option<RehearsalPhase> {
    let kind = phase_kind(step)?;
    let view = tracker.steps.get(&step.number);
    let all_done = |outcomes: &Option<Vec<Outcome>>| {
        outcomes
            .as_ref()
            .is_some_and(|outcomes| outcomes.iter().all(|o| matches!(o, Outcome::Done { .. })))
    };
    let hosts_ms: BTreeMap<_, _> = view
        .into_iter()
        .flat_map(|s| &s.hosts)
        .filter(|(_, view)| all_done(&view.outcomes) && view.undo.is_none())
        .map(|(host, view)| (host.clone(), view.took_ms))
        .collect();
    let one_by_one = step.strategy != Strategy::Parallel && hosts_ms.len() > 1;
    let counts_ms = if one_by_one {
        hosts_ms.values().sum()
    } else {
        hosts_ms.values().copied().max().unwrap_or(0)
    };
    Some(RehearsalPhase { kind, title: step.title.clone(), hosts_ms, counts_ms, one_by_one })
}

fn unmeasured_step(step: &PlanStep) -> Option<UnmeasuredStep> {
    let does = step.not_rehearsed()?;
    Some(UnmeasuredStep { title: step.title.clone(), does: does.to_owned() })
}

fn describe_comparison(plan: &Plan) -> Option<String> {
    let mut actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    actions.find_map(|planned| match &planned.action {
        Action::RehearseMember { part: Rehearsal::ReadBack { revision, keys, .. }, .. } => {
            Some(match keys {
                Some(keys) => format!("revision {revision}, {}", counted(*keys, "key")),
                None => format!("revision {revision} (keys can't be counted without a password)"),
            })
        }
        _ => None,
    })
}

/// Maximum number of hosts in the table. JSON has all of them.
const MAX_HOSTS: usize = 7;

/// A table of phases and hosts, then the estimate and what it doesn't include.
pub fn table(times: &RehearsalTimes, style: Style) -> String {
    let mut out = phase_table(times, style);
    out.push('\n');
    if times.done
        && let Some(compared) = &times.compared
    {
        let text = format!("Every copy started and matches the snapshot: {compared}.");
        out += &(wrap(&style.good(text), style.width, "  ") + "\n");
    }
    out += &recovery_time(times, style);
    if times.estimate_ms.is_none() {
        return out;
    }
    if !times.not_measured.is_empty() {
        out += "\nNot measured; add the time for:\n";
        for step in &times.not_measured {
            let text = format!("  {}: {}", escape(&step.title), escape(&step.does));
            out += &(wrap(&text, style.width, "    ") + "\n");
        }
    }
    let members = times.phases.iter().map(|p| p.hosts_ms.len()).max().unwrap_or(0);
    if members > 1 {
        let text = format!(
            "  Not included: electing a leader among {members} members, and the time applications need to recover."
        );
        out += &(wrap(&text, style.width, "  ") + "\n");
    }
    let text = "  The copies ran at the lowest priority next to the running members; a real restore can be faster.";
    out + &wrap(text, style.width, "  ") + "\n"
}

fn phase_table(times: &RehearsalTimes, style: Style) -> String {
    let mut hosts: Vec<&HostName> = Vec::new();
    for host in times.phases.iter().flat_map(|p| p.hosts_ms.keys()) {
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    hosts.sort();
    hosts.truncate(MAX_HOSTS);
    let mut header = vec!["PHASE".to_owned()];
    header.extend(hosts.iter().map(|host| pad(&escape(host.as_str()), 6)));
    header.push("COUNTS".to_owned());
    let mut checks = vec![CHECKS.to_owned()];
    checks.extend(hosts.iter().map(|_| "-".to_owned()));
    checks.push(rounded_duration(times.checks_ms));
    let mut rows = vec![header, checks];
    for phase in &times.phases {
        let mut row = vec![escape(&phase.title)];
        for host in &hosts {
            let took = phase.hosts_ms.get(*host);
            row.push(took.map_or_else(|| "-".to_owned(), |ms| rounded_duration(*ms)));
        }
        let how = if phase.one_by_one { " (one by one)" } else { "" };
        let counts = if phase.hosts_ms.is_empty() {
            "-".to_owned()
        } else {
            rounded_duration(phase.counts_ms)
        };
        row.push(counts + how);
        rows.push(row);
    }
    let mut lines = runbook_text::table::lines(&rows);
    lines[0] = style.bold(&lines[0]);
    lines.join("\n") + "\n"
}

/// To tenths of a second.
fn round(ms: u64) -> u64 {
    ms.saturating_add(50) / 100 * 100
}

fn rounded_duration(ms: u64) -> String {
    duration(round(ms))
}

/// Title of the time before the first step.
const CHECKS: &str = "Check hosts and snapshot";

fn recovery_time(times: &RehearsalTimes, style: Style) -> String {
    if times.estimate_ms.is_none() {
        let why = times.no_estimate.as_deref().unwrap_or_default();
        return format!("No recovery time: {}\n", escape(why));
    }
    let phases = times.phases.iter().map(|p| p.counts_ms);
    let summands: Vec<_> = std::iter::once(times.checks_ms).chain(phases).collect();
    let shown: Vec<_> = summands.iter().map(|ms| rounded_duration(*ms)).collect();
    // Add the rounded values, so that the sum shown is correct.
    let sum = summands.iter().map(|ms| round(*ms)).sum();
    let text = format!(
        "{} {} = {}",
        style.bold("Measured recovery time:"),
        style.bold(rounded_duration(sum)),
        shown.join(" + ")
    );
    let reason = "  Each step takes as long as its slowest host. Times include round trips from the control node.";
    wrap(&text, style.width, "  ") + "\n" + &wrap(reason, style.width, "  ") + "\n"
}
