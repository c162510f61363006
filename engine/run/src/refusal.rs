//! Why a plan can't be carried out now, before anything has started.

use runbook_model::event::RunEnd;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::reasons::StopReason;
use runbook_model::view::View;

/// How a run of this plan would end before it sends anything to a host, judging by the view that it
/// was planned on; none: it would start.
///
/// An unreachable host is the reason only if a guard needs it, or is unknown without it: if an
/// alarm prevents the removal of a failed member, the failed member isn't the reason.
pub fn refusal(plan: &Plan, view: &View) -> Option<RunEnd> {
    let blocking: Vec<&PlannedGuard> = plan.requires.iter().filter(|g| g.refuses()).collect();
    if plan.converged.is_some() || blocking.is_empty() {
        return None;
    }
    let names: Vec<&str> = blocking.iter().map(|g| g.text.as_str()).collect();
    let reason = names.join(", ");
    let any_unreachable = view.hosts.values().any(Result::is_err);
    let needs_unreachable_host = |g: &&PlannedGuard| match (&g.guard, &*g.verdict) {
        (Guard::Reachable { .. }, _) => true,
        (_, Verdict::Unknown { .. }) => any_unreachable,
        _ => false,
    };
    Some(if blocking.iter().any(needs_unreachable_host) {
        RunEnd::Unreachable { reason }
    } else {
        RunEnd::Refused { reason: StopReason::Failure(reason) }
    })
}
