//! Waits for the member of a loop's round before the next round begins, also in a rollback.

use std::collections::BTreeSet;

use runbook_model::event::Event;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::host::HostName;
use runbook_model::plan::{PlanItem, PlanStep, PlannedGuard};
use runbook_model::view::Needs;
use tokio::time::Instant;

use super::guards::guard_event;
use super::member_checks::END_LIMIT_MS;
use super::{Executor, RunError};
use crate::failure::RunFailure;

/// What this process has checked in a rollback.
#[derive(Default)]
pub(super) struct UndoneRounds {
    /// The ends of the rounds whose members have come back, by their index among the plan's items.
    checked: BTreeSet<usize>,
    /// How many optional waits precede the round that is being undone.
    waits_before: usize,
    /// The members that served when the undo of that round began.
    serving: Vec<HostName>,
}

impl Executor {
    /// Checks the member of a loop's round, if the run has just passed the check for delayed stops at
    /// the round's end.
    pub(super) async fn check_round(&mut self) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        match self.state.cursor.checked_sub(1).and_then(|at| plan.items.get(at)) {
            Some(PlanItem::Ensure(guard)) => self.check_awaited(guard).await,
            _ => Ok(None),
        }
    }

    /// The undo of a round may stop its member as the round itself may. So before the undo of an
    /// earlier round begins, that member has to be back.
    pub(super) async fn check_undone_round(
        &mut self,
        step: &PlanStep,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let is_earlier = |(_, item): &(usize, &PlanItem)| !matches!(item, PlanItem::Step(other) if other.number == step.number);
        let mut has_left_own_round = false;
        let mut is_undone = false;
        for (at, item) in plan.items.iter().enumerate().skip_while(is_earlier) {
            match item {
                PlanItem::Step(later) if has_left_own_round => {
                    let state = self.state.steps.get(&later.number);
                    is_undone |=
                        state.is_some_and(|s| s.hosts.values().any(|host| host.is_undone()));
                }
                PlanItem::Ensure(guard) if guard.begins_optional_wait() => {}
                PlanItem::Ensure(guard) if guard.is_pending_check() && is_undone => {
                    if !self.undone_rounds.checked.insert(at) {
                        break;
                    }
                    return Ok(self.check_awaited(guard).await?.map(|failure| match failure {
                        RunFailure::NotEnsured(why) => {
                            RunFailure::Stuck(format!("after the undo of its round, {why}"))
                        }
                        other => other,
                    }));
                }
                PlanItem::Ensure(guard) => has_left_own_round |= guard.is_pending_check(),
                _ => {}
            }
        }
        self.wait_between_undone_rounds(step).await
    }

    async fn check_awaited(
        &mut self,
        guard: &PlannedGuard,
    ) -> Result<Option<RunFailure>, RunError> {
        let limit_ms = guard.within_ms.unwrap_or(END_LIMIT_MS);
        self.check_members(&guard.awaited_members(), limit_ms).await
    }

    /// Waits for a member that its round may have turned off on purpose. Both guards of the
    /// wait are only recorded once the run continues, so that `resume` waits again.
    pub(super) async fn wait_between_rounds(
        &mut self,
        pending: &PlannedGuard,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let cursor = self.state.cursor;
        let nothing = Needs::default();
        let Some(PlanItem::Ensure(serving)) = plan.items.get(cursor + 1) else {
            return self.wait_for_guard(None, pending, &nothing).await;
        };
        let Guard::AllServing { members } = &serving.guard else {
            return self.wait_for_guard(None, pending, &nothing).await;
        };
        let started = Instant::now();
        let Some(is_settled) = self.poll_guard(None, pending, &nothing).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        let limit_ms = pending.within_ms.unwrap_or(END_LIMIT_MS);
        let waited_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let problem = if is_settled.holds() {
            match self.check_members(members, limit_ms.saturating_sub(waited_ms)).await? {
                Some(RunFailure::NotEnsured(why)) => Some(why),
                Some(other) => return Ok(Some(other)),
                None => None,
            }
        } else {
            Some(is_settled.headline().to_owned())
        };
        if let Some(why) = &problem {
            let step = self.state.steps.keys().last().copied().unwrap_or(0);
            if let Some(failure) = self.continue_without(members, step, why).await? {
                return Ok(Some(failure));
            }
        }
        let serves = match problem {
            Some(why) => Verdict::unknown(why),
            None => Verdict::Holds { observed: "it has committed a write".to_owned() },
        };
        self.record(vec![
            guard_event(None, pending, &[], is_settled),
            guard_event(None, serving, &[], serves),
        ])?;
        Ok(None)
    }

    /// The same wait in a rollback. It only concerns the members that the undo itself has stopped: after
    /// a loop that turned hosts off, the first member to return has no quorum yet.
    async fn wait_between_undone_rounds(
        &mut self,
        step: &PlanStep,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let mut limits_ms = Vec::new();
        let mut waits_before = 0;
        for item in &plan.items {
            if let PlanItem::Ensure(guard) = item
                && guard.begins_optional_wait()
            {
                limits_ms.push(guard.within_ms.unwrap_or(END_LIMIT_MS));
            } else if matches!(item, PlanItem::Step(other) if other.number == step.number) {
                waits_before = limits_ms.len();
            }
        }
        if waits_before == self.undone_rounds.waits_before {
            return Ok(None);
        }
        let serving = std::mem::take(&mut self.undone_rounds.serving);
        let limit_ms = limits_ms.get(waits_before).copied().unwrap_or(END_LIMIT_MS);
        let failure = match self.check_members(&serving, limit_ms).await? {
            Some(RunFailure::NotEnsured(why)) => {
                let missing = self.checks.failed.clone();
                self.continue_without(&missing, step.number, &why).await?
            }
            other => other,
        };
        if failure.is_some() {
            return Ok(failure);
        }
        let mut members: Vec<_> = plan.members.keys().cloned().collect();
        let Some(view) = self.current_view(self.member_needs(&members)).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        members.retain(|host| view.is_led(host));
        self.undone_rounds.waits_before = waits_before;
        self.undone_rounds.serving = members;
        Ok(None)
    }

    /// Only a person may let the run continue. If the operator declines, it stops as after Ctrl-C.
    async fn continue_without(
        &mut self,
        members: &[HostName],
        step: usize,
        why: &str,
    ) -> Result<Option<RunFailure>, RunError> {
        let names: Vec<_> = members.iter().map(HostName::as_str).collect();
        let names = names.join(", ");
        let Some(ask) = self.options.ask_to_continue.clone() else {
            return Ok(Some(RunFailure::MemberMissing(format!(
                "{names} didn't return in time: {why}. A loop that is meant to turn members off belongs in an `outage`"
            ))));
        };
        let question = format!(
            "{names} didn't return in time: {why}. A later step may stop another member. Continue?"
        );
        let answer = self.ask(move || ask(&question)).await?;
        if answer == Some(false) {
            self.record(vec![Event::StopRequested])?;
        }
        if answer != Some(true) {
            return Ok(Some(RunFailure::Interrupted));
        }

        self.checks.failed.clear();
        self.record(vec![Event::Warning {
            step,
            host: HostName::here(),
            text: format!("the loop continued although {names} didn't return in time: {why}"),
        }])?;
        Ok(None)
    }
}
