//! The failed actions of a run. The same failure on several hosts is reported once.

use runbook_model::action::Outcome;
use runbook_model::host::HostName;
use runbook_model::plan::Place;

use super::tracker::Tracker;
use crate::plan::with_host_placeholder;
use crate::text::escape;

/// The same failure on one or more hosts.
pub(crate) struct ActionFailure<'a> {
    /// The action, in backticks.
    pub(crate) what: String,
    /// Its place in the runbook.
    pub(crate) place: Option<Place>,
    /// The outcome on the first host.
    pub(crate) outcome: &'a Outcome,
    pub(crate) hosts: Vec<FailedHost<'a>>,
}

pub(crate) struct FailedHost<'a> {
    pub(crate) name: &'a HostName,
    /// The end of the action's output.
    pub(crate) output: &'a str,
}

impl<'a> ActionFailure<'a> {
    pub(crate) fn host_names(&self) -> Vec<&'a HostName> {
        self.hosts.iter().map(|host| host.name).collect()
    }

    pub(crate) fn hosts_with_output(&self) -> impl Iterator<Item = &FailedHost<'a>> {
        self.hosts.iter().filter(|host| !host.output.is_empty())
    }

    /// How it failed, in words.
    pub(crate) fn verb(&self) -> &'static str {
        match self.outcome {
            Outcome::Unknown { .. } => "may or may not have happened",
            _ => "failed",
        }
    }

    pub(crate) fn reason(&self) -> &'a str {
        reason(self.outcome)
    }
}

pub(crate) fn failures(tracker: &Tracker) -> Vec<ActionFailure<'_>> {
    let mut all: Vec<ActionFailure<'_>> = Vec::new();
    for (number, step) in &tracker.steps {
        for (host, view) in &step.hosts {
            if let Some((index, outcome)) = view.failure() {
                let action = tracker
                    .planned_step(*number)
                    .and_then(|step| step.work.iter().find(|w| &w.host == host))
                    .and_then(|work| work.actions.get(index));
                let what =
                    action.map_or_else(|| tracker.step_title(*number), |a| a.summary.clone());
                let what = format!("`{}`", escape(&what));
                add(&mut all, what, action.map(|a| a.place), host, outcome);
            }
            if let Some((_, outcome)) = view.undo_failure() {
                let what = format!("undo of `{}`", escape(&tracker.step_title(*number)));
                let place = tracker.planned_step(*number).map(|s| s.place);
                add(&mut all, what, place, host, outcome);
            }
        }
    }
    all
}

fn add<'a>(
    all: &mut Vec<ActionFailure<'a>>,
    what: String,
    place: Option<Place>,
    name: &'a HostName,
    outcome: &'a Outcome,
) {
    let output = match outcome {
        Outcome::Failed { output, .. } => output.trim(),
        _ => "",
    };
    let host = FailedHost { name, output };
    let is_same = |known: &&mut ActionFailure<'a>| {
        let first = known.hosts[0].name;
        known.place == place
            && with_host_placeholder(&known.what, first) == with_host_placeholder(&what, name)
            && with_host_placeholder(known.reason(), first)
                == with_host_placeholder(reason(outcome), name)
    };
    match all.iter_mut().find(is_same) {
        Some(same) => same.hosts.push(host),
        None => all.push(ActionFailure { what, place, outcome, hosts: vec![host] }),
    }
}

/// Empty for other outcomes.
fn reason(outcome: &Outcome) -> &str {
    match outcome {
        Outcome::Failed { reason, .. } | Outcome::Unknown { reason } => reason,
        Outcome::Done { .. } | Outcome::NotStarted => "",
    }
}
