//! Warnings for verbs that shipped runbooks only use behind a guard, in runbooks that lack the guard.

use runbook_dsl::catalogue::GuardName;
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::host::HostName;
use runbook_model::quorum::Quorum;

use super::VerbContext;
use crate::walk;

pub(super) fn of_addition(context: &VerbContext<'_>, is_learner: bool) -> Vec<String> {
    let host = context.call.host;
    let mut notes = Vec::new();

    let now = context.view.quorum();
    let afterward = Quorum {
        voters: now.voters + 1,
        ..now
    };
    if !is_learner && now.holds() && afterward.is_lost() {
        notes.push(format!("adding `{host}` as a voter costs quorum until it has started, and can't be undone if it doesn't start: write `add-member as learner`, and `promote-member` after the start"));
    }

    // The runbook may move the data away between this line and the start.
    let members = vec![host.clone()];
    notes.extend(violation(context, GuardName::DataDirEmpty, &Guard::DataDirEmpty { members }).map(|why| {
        format!("a new member can't join with old data ({why}): empty its data directory before it starts")
    }));
    notes
}

pub(super) fn of_removal(context: &VerbContext<'_>, leaving: &[HostName]) -> Option<String> {
    let guard = Guard::RemovalSafe {
        members: context.member_hosts(),
        leaving: leaving.to_vec(),
    };
    let why = violation(context, GuardName::RemovalSafe, &guard)?;
    Some(format!(
        "`remove-member` isn't safe here ({why}): add `require removal-safe` to its step"
    ))
}

pub(super) fn of_defragmentation(context: &VerbContext<'_>) -> Option<String> {
    let stopping = if context.is_parallel {
        context.step_hosts.to_vec()
    } else {
        vec![context.call.host.clone()]
    };
    let guard = Guard::QuorumSafe {
        members: context.member_hosts(),
        stopping,
    };
    violation(context, GuardName::QuorumSafe, &guard)?;
    Some("a member doesn't respond while it is defragmented, and too few others are left to serve: `rolling 1` and `require quorum-safe` in that step prevent such a pause".to_owned())
}

fn violation(context: &VerbContext<'_>, name: GuardName, guard: &Guard) -> Option<String> {
    if walk::has_guard(context.call.run.checked, name) {
        return None;
    }
    let verdict = evaluate(guard, context.view);
    matches!(verdict, Verdict::Violated { .. }).then(|| verdict.headline().to_owned())
}
