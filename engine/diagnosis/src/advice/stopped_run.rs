//! A run that has stopped halfway, beside the repair of what it has left.

use std::collections::BTreeSet;

use runbook_model::advice::{NextSteps, Suggestion};
use runbook_model::event::RunEnd;
use runbook_model::history::UnfinishedRun;
use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::Finding;
use crate::remedy::names;

/// The run, if no other run is in the way of continuing it.
pub fn stopped_run(view: &View) -> Option<&UnfinishedRun> {
    view.unfinished.as_ref().filter(|run| run.lock.is_none())
}

/// Why a run can't finish, if one of its `awaited` members can't run with the data that it has.
pub fn why_run_is_futile(awaited: &BTreeSet<HostName>, findings: &[Finding]) -> Option<String> {
    let lost = findings.iter().filter(|found| found.cause.needs_new_data());
    let mut lost: Vec<_> = lost.filter_map(|found| found.host.as_ref()).collect();
    lost.retain(|host| awaited.contains(*host));
    lost.dedup();
    if lost.is_empty() {
        return None;
    }
    Some(format!(
        "the run would wait in vain for {}, which can't serve without new data",
        names(&lost)
    ))
}

pub(super) fn steps_for_run(run: &UnfinishedRun, findings: &[Finding]) -> NextSteps {
    match why_run_is_futile(&run.awaited, findings) {
        Some(why) => run.steps_to_end(&why),
        None => run.next_steps(),
    }
}

/// An interrupted run knows best what is left to do. One that has failed may fail again, so then the
/// repair comes first. `repair` has the steps for the cluster's findings.
pub fn with_stopped_run(
    run: &UnfinishedRun,
    findings: &[Finding],
    mut repair: NextSteps,
) -> NextSteps {
    if let Some(why) = why_run_is_futile(&run.awaited, findings) {
        repair.rejected.push(format!("resume: {why}"));
        return repair;
    }

    let own = run.next_steps();
    let end = run.summary.as_ref().and_then(|summary| summary.end.as_ref());
    let is_by_operator = end.is_some_and(|end| *end == RunEnd::Interrupted || end.is_declined());
    if !is_by_operator || run.is_needless || own.next.is_none() {
        repair.alternatives.extend(own.next);
        return repair;
    }

    let instead = repair.next.or(repair.alternatives.pop()).map(|next| {
        let effect = match &next.effect {
            Some(effect) => format!("without that run: {effect}"),
            None => "repairs the cluster without that run".to_owned(),
        };
        Suggestion { effect: Some(effect), ..next }
    });
    NextSteps { choices: repair.choices, alternatives: instead.into_iter().collect(), ..own }
}
