//! How far a step has come, as a whole and on each host.

use runbook_model::action::Outcome;
use runbook_model::event::StepEnd;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;

use super::tracker::{HostView, StepView, Tracker};
use crate::plan::host_list;
use crate::review::Tone;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepStatus {
    NotRun,
    Skipped,
    Done,
    Partly,
    Undone,
    Refused,
    Failed,
    Unknown,
    Stuck,
}

impl StepStatus {
    pub(crate) fn new(step: &PlanStep, tracker: &Tracker) -> Self {
        let Some(view) = tracker.steps.get(&step.number) else {
            return step.skipped.as_ref().map_or(Self::NotRun, |_| Self::Skipped);
        };
        let hosts = || view.hosts.values();
        let is_undone = hosts().any(|host| host.undo.is_some());
        if hosts().any(|host| host.undo_failure().is_some()) {
            return Self::Stuck;
        }
        match view.end {
            _ if is_undone && hosts().any(|h| h.undo.is_none() && h.has_changed()) => Self::Partly,
            _ if is_undone => Self::Undone,
            Some(StepEnd::Unchanged | StepEnd::Changed) => Self::Done,
            Some(StepEnd::Skipped) => Self::Skipped,
            Some(StepEnd::Refused) => Self::Refused,
            Some(StepEnd::Failed | StepEnd::Unreachable | StepEnd::NotEnsured) => Self::Failed,
            Some(StepEnd::Unknown) => Self::Unknown,
            Some(StepEnd::Interrupted) | None => Self::Partly,
        }
    }

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::NotRun => "not run",
            Self::Skipped => "skipped",
            Self::Done => "done",
            Self::Partly => "partly",
            Self::Undone => "undone",
            Self::Refused => "refused",
            Self::Failed => "FAILED",
            Self::Unknown => "UNKNOWN",
            Self::Stuck => "STUCK",
        }
    }

    pub(crate) const fn tone(self) -> Tone {
        match self {
            Self::Done => Tone::Good,
            Self::NotRun | Self::Skipped => Tone::Plain,
            Self::Partly | Self::Undone => Tone::Warn,
            Self::Refused | Self::Failed | Self::Unknown | Self::Stuck => Tone::Bad,
        }
    }
}

/// `changed on all 3 hosts`, or `failed on etcd2; changed on etcd1, etcd3`.
pub(crate) fn host_results(step: &StepView, reads: bool) -> String {
    let mut groups: Vec<(&str, Vec<&HostName>)> = Vec::new();
    for (host, view) in &step.hosts {
        let status = host_status(view, reads);
        match groups.iter_mut().find(|(known, _)| *known == status) {
            Some((_, names)) => names.push(host),
            None => groups.push((status, vec![host])),
        }
    }
    match &groups[..] {
        [(status, all)] if all.len() == 2 => format!("{status} on both hosts"),
        [(status, all)] if all.len() > 2 => format!("{status} on all {} hosts", all.len()),
        _ => groups
            .iter()
            .map(|(status, names)| format!("{status} on {}", host_list(names)))
            .collect::<Vec<_>>()
            .join("; "),
    }
}

/// The status of a host's part of a step. A step that only `reads` is done, never unchanged.
pub(crate) fn host_status(view: &HostView, reads: bool) -> &'static str {
    if view.skipped.is_some() {
        return "skipped";
    }
    match (view.failure(), view.undo_failure()) {
        (_, Some(_)) => "undo FAILED",
        (Some(_), None) if view.undo.is_some() => "failed, undone",
        (Some((_, Outcome::Unknown { .. })), None) => "unknown",
        (Some(_), None) => "failed",
        (None, None) if view.outcomes.is_none() => "not finished",
        (None, None) if view.undo.is_some() => "undone",
        (None, None) if view.has_changed() => "changed",
        (None, None) if reads => "done",
        (None, None) => "unchanged",
    }
}
