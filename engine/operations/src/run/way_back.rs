//! What is left instead of a rollback, once a restore or a recovery has passed its point of no return.

use runbook_model::advice::NextSteps;
use runbook_model::advice::command::UNLOCK;
use runbook_model::event::RunEnd;
use runbook_report::run::{Tracker, way_back};
use runbook_run::RunState;

use super::history::newest_records;
use super::last_run::Last;
use super::reconnect::reconnect;
use crate::context::Context;
use crate::inputs::request::RunRequest;

/// None for any other run. A refused rollback has its own message, so this reports no error.
pub fn instead_of_rollback(request: &RunRequest, context: &Context) -> Option<NextSteps> {
    let context = &context.without_output();
    let reading = newest_records(&request.run, Last::Unfinished, &request.hosts, context);
    let records = context.block_on(reading).ok()?.records;
    let state = RunState::fold(&records);
    let plan = state.plan.as_deref()?;
    plan.point_of_no_return(state.points_of_no_return)?;

    // Without `-i`, the journal is this control node's, and says which inventory it was.
    let cluster = if request.hosts.inventory.is_empty() {
        let hosts = reconnect(plan, &state, &request.hosts, false, context).ok()?;
        hosts.cluster_request()
    } else {
        request.hosts.cluster()
    };
    let flags = cluster.flags(context);
    let mut way = way_back(&Tracker::fold(&records), &flags)?;

    // A run that hasn't finished still holds the cluster's lock.
    if !matches!(state.ended, Some(RunEnd::Done { .. })) {
        way.shell = Some(UNLOCK.on(flags).operand(&plan.run).to_string());
    }
    Some(NextSteps { choices: vec![way], ..NextSteps::default() })
}
