//! The command that returns to the data from before a restore or a recovery.

use runbook_model::action::Action;
use runbook_model::advice::command::EXEC;
use runbook_model::advice::{Job, Suggestion};
use runbook_model::data::NamedMember;

use super::kept_data::kept_data_dir;
use super::tracker::Tracker;

const EFFECT: &str = "only if the wrong data was restored: goes back to the old data, and loses the writes since this run, which its plan counts";

/// None if the run has replaced no data, or none that could be read. `cluster` are the options that
/// reach its cluster.
pub fn way_back(tracker: &Tracker, cluster: &str) -> Option<Suggestion> {
    let plan = tracker.plan.as_deref()?;
    // Most pods have no shell that could read a directory while their members serve.
    if plan.members.values().any(|spec| spec.platform().is_orchestrated()) {
        return None;
    }
    let given_up = plan.actions().find_map(|planned| match &planned.action {
        Action::RestoreDataDir { origin, .. } => origin.given_up.as_deref(),
        _ => None,
    })?;

    // The restore compares the hosts' directories again, so the plan's best member is good enough.
    let kept = |member: &NamedMember| {
        let path = kept_data_dir(tracker, &member.host)?;
        Some((member.entry, member.revision, format!("{}:{path}", member.host)))
    };
    let candidates = given_up.members.iter().rev().filter_map(kept);
    let (.., source) = candidates.max_by_key(|(entry, revision, _)| (*entry, *revision))?;

    let command = EXEC
        .on(cluster)
        .operand(Job::RESTORE)
        .variables([format!("snapshot={source}")])
        .overrides(["restore-over-live"]);
    Some(Suggestion::new(command, EFFECT))
}
