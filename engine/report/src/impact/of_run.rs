//! The four lines of a run, from what its journal shows.

use std::collections::BTreeMap;

use runbook_model::action::{Outcome, ServiceState};
use runbook_model::event::{Record, RunEnd};
use runbook_model::plan::{HostWork, PlanStep};
use runbook_model::units::duration;

use super::{Impact, NOT_AT_ALL, Naming, Statement, Work, does, down, loses, undo};
use crate::plan::{absence, creates_cluster, starts_without_cluster};
use crate::review::Tone;
use crate::run::{Tracker, way_back};

impl Impact {
    /// None if the journal has no plan.
    pub fn of_journal(records: &[Record]) -> Option<Self> {
        Self::of_run(&Tracker::fold(records))
    }

    /// The run's own journal doesn't show that a later run has changed the cluster.
    pub fn mark_overtaken(&mut self) {
        self.undo = Statement::new(Tone::Bad, "not possible: the run was overtaken");
    }

    /// None if the run hasn't started.
    pub fn of_run(tracker: &Tracker) -> Option<Self> {
        let plan = tracker.plan.as_deref()?;
        let view = |step: &PlanStep, work: &HostWork| {
            tracker.steps.get(&step.number)?.hosts.get(&work.host)
        };
        let has_run = |step: &PlanStep, work: &HostWork, at: usize| {
            view(step, work).is_some_and(|view| {
                let outcome = view.outcomes.as_ref().and_then(|all| all.get(at));
                view.skipped.is_none()
                    && !matches!(
                        outcome,
                        Some(Outcome::NotStarted | Outcome::Done { changed: false })
                    )
            })
        };
        let started = Work::select(plan, has_run);
        let in_effect = Work::select(plan, |step, work, at| {
            let is_undone = view(step, work)
                .is_some_and(|view| view.undo.is_some() && view.undo_failure().is_none());
            let is_rolled_back = matches!(tracker.end, Some(RunEnd::RolledBack { .. }));
            has_run(step, work, at)
                && (!(is_undone || is_rolled_back) || work.actions[at].is_permanent())
        });
        let planned = || does::describe(&Work::select(plan, |_, _, _| true), Naming::Named);
        let does = match &tracker.end {
            Some(RunEnd::Done { .. }) => {
                Statement::new(Tone::Plain, does::describe(&started, Naming::Named))
            }
            Some(RunEnd::RolledBack { .. }) => {
                Statement::new(Tone::Warn, format!("rolled back: {}", planned()))
            }
            _ => Statement::new(Tone::Warn, format!("not finished: {}", planned())),
        };
        let (down, outage_ms) = measured_outage(tracker, &started);
        let (mut loses, mut lost_keys) = loses::describe(&in_effect);
        let has_ended =
            matches!(tracker.end, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }));
        if loses.tone == Tone::Bad && !has_ended {
            if tracker.points_of_no_return == 0 {
                loses.text.insert_str(0, "once it is finished: ");
            }
            lost_keys = None;
        } else if loses.tone == Tone::Bad && !tracker.warnings.is_empty() {
            loses.text += " (as planned; the warnings say what the run left out)";
            lost_keys = None;
        }
        Some(Self {
            does,
            down,
            loses,
            undo: undo_now(tracker, &in_effect),
            lowest_quorum: tracker.availability.lowest,
            outage_ms,
            lost_keys,
        })
    }
}

fn measured_outage(tracker: &Tracker, work: &Work<'_>) -> (Statement, Option<u64>) {
    let seen = &tracker.availability;
    if starts_without_cluster(work.plan) {
        let why = if creates_cluster(work.plan) {
            "there was no cluster before"
        } else {
            absence(work.plan)
        };
        let text = format!("{NOT_AT_ALL}: {why}");
        return (Statement::new(Tone::Good, text), Some(0));
    }
    // The journal can't show when such an outage began.
    if down::rebuilds_unseen_cluster(work.plan) && seen.outage_ms().is_none() {
        let unless = down::unless_unseen_serve(work.plan.quorum_before);
        let text = format!("already before the run, {unless}");
        return (Statement::new(Tone::Warn, text), None);
    }
    let Some(outage_ms) = seen.outage_ms().filter(|_| !down::is_down_anyway(work)) else {
        return down::without_outage(work, seen.lowest);
    };
    let start = match work.plan.quorum_before.is_lost() {
        true => "already before the run, and then",
        false => "completely:",
    };
    let (bound, end) = match seen.is_down() {
        true => ("", ", and still down when last seen"),
        false if seen.is_upper_bound => ("at most ", ""),
        false => ("", ""),
    };
    let mut text = format!("{start} without quorum for {bound}{}{end}", duration(outage_ms));
    if let Some(stopped_ms) = time_without_api_server(tracker, work) {
        text += &format!("; the API servers were stopped for {}", duration(stopped_ms));
    }
    (Statement::new(Tone::Bad, text), (!seen.is_down()).then_some(outage_ms))
}

/// Milliseconds from the stop of the last API server until the first one had started again.
fn time_without_api_server(tracker: &Tracker, work: &Work<'_>) -> Option<u64> {
    let mut stops = BTreeMap::new();
    let mut starts = Vec::new();
    for one in work.actions.iter().filter(|one| down::is_of_api_server(one.planned)) {
        let seen = tracker.steps.get(&one.step.number)?.hosts.get(&one.work.host)?;
        let is_done = |outcome: &Outcome| matches!(outcome, Outcome::Done { .. });
        if one.planned.action.service_state()?.1 == ServiceState::Stopped {
            stops.entry(&one.work.host).or_insert(seen.started_ms);
        } else if seen.outcomes.as_ref().is_some_and(|all| all.iter().all(is_done)) {
            starts.push(seen.started_ms.saturating_add_unsigned(seen.took_ms));
        }
    }
    u64::try_from(starts.into_iter().min()? - stops.into_values().max()?).ok()
}

fn undo_now(tracker: &Tracker, work: &Work<'_>) -> Statement {
    match &tracker.end {
        Some(RunEnd::RolledBack { except, .. }) if except.is_empty() => {
            Statement::new(Tone::Good, "done")
        }
        Some(RunEnd::RolledBack { .. }) => {
            Statement::new(Tone::Warn, "done, except for what has no undo")
        }
        Some(RunEnd::Stuck { .. }) => Statement::new(Tone::Bad, "failed"),
        Some(RunEnd::Done { .. }) if way_back(tracker, "").is_some() => {
            Statement::new(Tone::Warn, "only by another restore, from the old data")
        }
        _ => undo::describe(work, (tracker.points_of_no_return > 0).then_some(0), "", ""),
    }
}
