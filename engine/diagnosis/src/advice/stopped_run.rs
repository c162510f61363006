//! A run that has stopped halfway without its lock, beside the repair of what it has left.

use runbook_model::advice::{NextSteps, Suggestion};
use runbook_model::event::RunEnd;
use runbook_model::history::UnfinishedRun;
use runbook_model::view::View;

/// The run, if no other run is in the way of continuing it.
pub fn stopped_run(view: &View) -> Option<&UnfinishedRun> {
    view.unfinished.as_ref().filter(|run| run.lock.is_none())
}

/// An interrupted run knows best what is left to do. One that has failed may fail again, so then the
/// repair comes first. `repair` has the steps for the cluster's findings.
pub fn with_stopped_run(run: &UnfinishedRun, mut repair: NextSteps) -> NextSteps {
    let own = run.next_steps();
    let end = run
        .summary
        .as_ref()
        .and_then(|summary| summary.end.as_ref());
    let is_by_operator = end.is_some_and(|end| *end == RunEnd::Interrupted || end.is_declined());
    if !is_by_operator || run.is_needless || own.next.is_none() {
        repair.alternatives.extend(own.next);
        return repair;
    }

    let instead = repair
        .next
        .or(repair.alternatives.pop())
        .map(|next| Suggestion {
            effect: Some("repairs the cluster without that run".to_owned()),
            ..next
        });
    NextSteps {
        alternatives: instead.into_iter().collect(),
        ..own
    }
}
