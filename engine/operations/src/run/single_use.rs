//! A saved plan can run only once.

use std::sync::Arc;

use jiff::Timestamp;
use runbook_model::advice::command::SHOW;
use runbook_model::plan::Plan;
use runbook_run::{PlanUse, PlanUseError, RunsDir, started_hosts};

use crate::cluster::RealWorld;
use crate::context::{Context, Failure, exit};
use crate::inputs::plan_file::timestamp;

/// Refuses a plan that this machine has marked as used.
pub(super) fn check_unused(runs: &RunsDir, digest: &str) -> Result<(), Failure> {
    match runs.plan_use(digest).map_err(use_failure)? {
        None => Ok(()),
        Some(before) => Err(use_failure(PlanUseError::AlreadyUsed(before))),
    }
}

/// Refuses a plan that was used from another machine, which left receipts on the hosts.
pub(super) async fn check_not_started(
    plan: &Plan,
    world: &Arc<RealWorld>,
    forks: usize,
) -> Result<(), Failure> {
    let hosts = started_hosts(world, plan, forks).await;
    if !hosts.is_empty() {
        let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
        return Err(Failure::with_message(
            exit::STALE,
            format!(
                "the plan was already used: its run `{}` was started on {}, from another machine",
                plan.run,
                hosts.join(", ")
            ),
            format!(
                "a plan can run only once: `{}` shows the result; make a new plan for the remaining changes",
                SHOW.on(" -i INV").operand(&plan.run)
            ),
        ));
    }
    Ok(())
}

/// Marks a plan as used. Refuses if it already was on this machine.
pub(super) fn mark_used(
    runs: &RunsDir,
    digest: &str,
    plan: &Plan,
    context: &Context,
) -> Result<(), Failure> {
    let by = PlanUse {
        run: plan.run.clone(),
        operator: context.environment.operator.clone(),
        at_s: Timestamp::now().as_second(),
    };
    runs.mark_plan_used(digest, &by).map_err(use_failure)
}

fn use_failure(error: PlanUseError) -> Failure {
    match &error {
        PlanUseError::AlreadyUsed(before) => Failure::with_message(
            exit::STALE,
            format!("{error} at {}", timestamp(before.at_s)),
            format!(
                "a plan can run only once: {} shows the result; make a new plan for the remaining changes",
                SHOW.with(&before.run)
            ),
        ),
        PlanUseError::Io { .. } => Failure::unwritable_state(error),
    }
}
