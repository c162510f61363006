//! Finds the first guard of a step that earlier steps make fail, and that nothing can save.
//!
//! Some runbooks stop on purpose, or leave a change to a shell command or to the operator. Their
//! plans only warn.
//!
//! A dry run exits with 3 for such a guard. A real run is only refused at its start if the guard
//! comes after the point of no return, because it can otherwise be rolled back. The plan only warns
//! if:
//!
//! - the author has given the guard an `else`. The text of a shipped runbook or library doesn't
//!   count.
//! - an earlier shell command may have changed something.
//! - the run waits while the guard is failing: at the author's `confirm`, for a shell command that
//!   only reads, or for an `ensure ... within` that the plan doesn't fulfill itself.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Call, GuardUse, MESSAGE, Step};
use runbook_dsl::expr::Expr;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::plan::{Change, HostWork, Plan, PlanItem, PlanStep, PlannedGuard, Strategy};
use runbook_model::view::View;

use super::PlanBuilder;
use crate::error::to_place;

#[derive(Default)]
pub(super) struct Foresight {
    /// Whether a shell command on the control node may have changed anything.
    has_local_program: bool,
    /// Whether to copy the predicted state at each wait. It grows with the runbook, and few plans need it.
    pub keeps_waits: bool,
    /// Whether this plan would have needed it, and has to be made again.
    pub lacks_wait: bool,
    /// Whether the run has waited for something that the plan doesn't do.
    has_wait: bool,
    /// The predicted state at the last such wait.
    last_wait: Option<View>,
    stop: Option<ForeseenStop>,
    warnings: Vec<String>,
}

struct ForeseenStop {
    guard: PlannedGuard,
    /// The step's number and title, for messages.
    step: String,
    is_past_return: bool,
}

impl Foresight {
    pub(super) fn add_to(mut self, plan: &mut Plan) {
        // Another refusal is the more direct reason.
        if plan.requires.iter().any(PlannedGuard::refuses) {
            return;
        }
        plan.warnings.append(&mut self.warnings);
        if let Some(stop) = self.stop {
            stop.add_to(plan);
        }
    }
}

impl ForeseenStop {
    /// A run that stops before a point of no return can be rolled back, so it may still start.
    fn add_to(self, plan: &mut Plan) {
        if !self.is_past_return {
            plan.forecast.is_certain_to_stop = true;
            return;
        }
        let advice = format!(
            "The run would stop at {}, past its point of no return. Correct the steps before it.",
            self.step
        );
        let otherwise = self.guard.otherwise.iter().cloned().chain([advice]);
        plan.requires.push(PlannedGuard {
            otherwise: Some(otherwise.collect::<Vec<_>>().join(" ")),
            ..self.guard
        });
    }
}

impl PlanBuilder<'_> {
    /// Judges the guards of a planned step, and notes what the step may change for later guards.
    /// `follows_program` says whether a shell command on a host comes before the step.
    pub(super) fn foresee(&mut self, step: &Step, planned: &PlanStep, follows_program: bool) {
        if planned.skipped.is_some() {
            return;
        }
        let follows_program = follows_program || self.foresight.has_local_program;
        if self.checks_guards(step, planned) {
            for guard in planned.requires.iter().filter(|g| stops(planned, g)) {
                self.foresee_stop(step, planned, guard, follows_program);
            }
        }

        if self.is_beside_work {
            return;
        }
        let changes_here = planned.changing_hosts().any(|host| host.is_here());
        self.foresight.has_local_program |= changes_here;
        if step.calls.iter().any(|call| self.may_wait(call)) {
            self.note_wait();
        }
        for used in &step.ensures {
            let place = to_place(used.span);
            if let Some(guard) = planned.ensures.iter().find(|guard| guard.place == place) {
                self.note_ensure(used, guard);
            }
        }
    }

    /// Whether this is a shell command of the author's. Even one that only reads may sleep or poll.
    pub(super) fn may_wait(&self, call: &Call) -> bool {
        call.verb == Verb::Shell
            && !call.arguments.contains_key(MESSAGE)
            && !self.is_shipped(call.span)
    }

    /// An author's `ensure ... within` waits for the outside, unless the plan itself makes it hold.
    pub(super) fn note_ensure(&mut self, used: &GuardUse, planned: &PlannedGuard) {
        if planned.within_ms.is_some() && !planned.verdict.holds() && !self.is_shipped(used.span) {
            self.note_wait();
        }
    }

    pub(super) fn note_wait(&mut self) {
        self.foresight.has_wait = true;
        if self.foresight.keeps_waits {
            self.foresight.last_wait = Some(self.prediction.view.clone());
        }
    }

    /// The run doesn't check the guards of a step that has nothing to do. It waits for a host first.
    fn checks_guards(&self, step: &Step, planned: &PlanStep) -> bool {
        let has_work = |work: &HostWork| {
            let mut changes = work.actions.iter().map(|planned| &planned.change);
            changes.any(|change| !matches!(change, Change::None { .. }))
                || self.tally.changed_hosts.contains(&work.host)
        };
        let hosts: Vec<_> = planned.work.iter().map(|work| work.host.clone()).collect();
        (planned.work.is_empty() || planned.work.iter().any(has_work))
            && !self.waits_for_host(step, &hosts)
    }

    fn foresee_stop(
        &mut self,
        step: &Step,
        planned: &PlanStep,
        guard: &PlannedGuard,
        follows_program: bool,
    ) {
        let has_own_else = step.requires.iter().any(|used| {
            let of_guards = used.condition.parts().filter_map(|part| match &part.value {
                Expr::Named(named) => named.otherwise.as_ref(),
                _ => None,
            });
            let mut texts = used.otherwise.iter().chain(of_guards);
            to_place(used.span) == guard.place && texts.any(|text| !self.is_shipped(text.span))
        });
        // A wait can't repair what only a later step breaks.
        self.foresight.lacks_wait |=
            self.foresight.has_wait && !self.foresight.keeps_waits && !follows_program;
        let last_wait = self.foresight.last_wait.as_ref();
        let follows_wait = last_wait.is_some_and(|view| !guard.evaluate(view).holds());
        let unless = if follows_program {
            ", unless an earlier shell command changes that"
        } else if follows_wait {
            ", unless that changes while the run waits"
        } else {
            ""
        };

        let step = format!("step {} `{}`", self.shown_number(planned.number), planned.title);
        if has_own_else || follows_program || follows_wait {
            self.foresight
                .warnings
                .push(format!("`{}` is expected to stop the run at {step}{unless}", guard.text));
            return;
        }
        let is_past_return =
            self.items.iter().any(|item| matches!(item, PlanItem::Irreversible { .. }));
        self.foresight.stop.get_or_insert(ForeseenStop {
            guard: guard.clone(),
            step,
            is_past_return,
        });
    }
}

/// With `rolling quorum-safe`, the run waits until a member can be spared.
fn stops(step: &PlanStep, guard: &PlannedGuard) -> bool {
    let waits = step.strategy == Strategy::RollingQuorumSafe
        && guard.demands(|guard| matches!(guard, Guard::QuorumSafe { .. }));
    guard.is_binding() && matches!(*guard.verdict, Verdict::Violated { .. }) && !waits
}
