//! The changes on each host.

use runbook_model::action::Outcome;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlanStep, PlannedAction};
use runbook_model::units::duration;
use serde::Serialize;

use super::Tone;
use super::entries::{change_tone, diff_size};
use crate::plan::{change_effect, change_sign, without_made_up_id};
use crate::run::{HostView, Tracker, host_status};

#[derive(Clone, Debug, Serialize)]
pub struct HostRow {
    pub host: String,
    pub changes: usize,
    /// Actions whose effect is unknown until the run, including shell commands.
    pub unknown: usize,
    /// Numbers of the steps with changes on this host.
    pub at: String,
    pub steps: Vec<HostStep>,
}

#[derive(Clone, Debug, Serialize)]
pub struct HostStep {
    pub number: usize,
    pub title: String,
    /// Result and duration, for a run.
    pub ended: Option<String>,
    pub actions: Vec<HostAction>,
}

#[derive(Clone, Debug, Serialize)]
pub struct HostAction {
    pub sign: &'static str,
    pub tone: Tone,
    pub what: String,
    pub effect: String,
    /// The outcome, for a run.
    pub outcome: Option<String>,
    /// `+3 -1`, for a changed file.
    pub size: Option<String>,
    /// Unified diff, for a changed file.
    pub diff: Option<String>,
}

/// Hosts in the order of their first step. `tracker` is None for a plan.
pub(super) fn host_rows(plan: &Plan, tracker: Option<&Tracker>) -> Vec<HostRow> {
    let mut names: Vec<&HostName> = Vec::new();
    for work in plan.steps().flat_map(|s| &s.work) {
        if !names.contains(&&work.host) {
            names.push(&work.host);
        }
    }
    names.iter().map(|host| host_row(plan, host, tracker)).collect()
}

fn host_row(plan: &Plan, host: &HostName, tracker: Option<&Tracker>) -> HostRow {
    let mut row = HostRow {
        host: host.to_string(),
        changes: 0,
        unknown: 0,
        at: String::new(),
        steps: Vec::new(),
    };
    let mut numbers = Vec::new();
    for step in plan.steps() {
        let Some(work) = step.work.iter().find(|w| &w.host == host) else {
            continue;
        };
        let mut changes = 0;
        let mut unknown = 0;
        for action in &work.actions {
            match action.change {
                Change::Changes { .. } => changes += 1,
                Change::Unknown { .. } | Change::Opaque => unknown += 1,
                Change::None { .. } | Change::Reads => {}
            }
        }
        let number = plan.shown_number(step.number);
        if changes + unknown > 0 {
            numbers.push(number.to_string());
        }
        row.changes += changes;
        row.unknown += unknown;
        row.steps.push(host_step(plan, step, number, host, &work.actions, tracker));
    }
    row.at = numbers.join(", ");
    row
}

fn host_step(
    plan: &Plan,
    step: &PlanStep,
    number: usize,
    host: &HostName,
    actions: &[PlannedAction],
    tracker: Option<&Tracker>,
) -> HostStep {
    let view = tracker.map(|t| t.steps.get(&step.number).and_then(|s| s.hosts.get(host)));
    let reads = tracker.is_some_and(|t| t.is_read_only(step.number));
    HostStep {
        number,
        title: step.title.clone(),
        ended: view.map(|view| describe_result(view, reads)),
        actions: actions
            .iter()
            .enumerate()
            .map(|(index, action)| HostAction {
                outcome: view.flatten().and_then(|v| describe_outcome(v, index)),
                ..host_action(plan, action)
            })
            .collect(),
    }
}

/// `view` is None if the host's work never started.
fn describe_result(view: Option<&HostView>, reads: bool) -> String {
    let Some(view) = view else {
        return "not run".to_owned();
    };
    let status = host_status(view, reads);
    match &view.skipped {
        Some(reason) => format!("{status}: {reason}"),
        None if view.outcomes.is_some() => format!("{status} in {}", duration(view.took_ms)),
        None => status.to_owned(),
    }
}

fn describe_outcome(view: &HostView, index: usize) -> Option<String> {
    Some(match view.outcomes.as_ref()?.get(index)? {
        Outcome::Done { changed: true } => "changed".to_owned(),
        Outcome::Done { changed: false } => "unchanged".to_owned(),
        Outcome::Failed { reason, .. } => format!("FAILED: {reason}"),
        Outcome::Unknown { reason } => format!("UNKNOWN: {reason}"),
        Outcome::NotStarted => "not run".to_owned(),
    })
}

fn host_action(plan: &Plan, action: &PlannedAction) -> HostAction {
    let shown = |text: &str| without_made_up_id(plan, text);
    let diff = match &action.change {
        Change::Changes { diff, .. } => diff.as_deref().map(shown),
        _ => None,
    };
    HostAction {
        sign: change_sign(&action.change),
        tone: change_tone(&action.change),
        what: shown(&action.summary),
        effect: shown(change_effect(&action.change)),
        outcome: None,
        size: diff.as_deref().map(diff_size),
        diff,
    }
}
