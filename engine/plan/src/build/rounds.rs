//! A round of a loop over members counts as work on its member, wherever its steps run. A program on
//! this machine may reboot the member's host through a cloud's tool, for example.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Item, Step};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::{Node, Span};
use runbook_model::advice::command::STATUS;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, PlanItem, PlanStep, PlannedGuard};

use super::PlanBuilder;
use super::exposure::{Exposure, MembersBefore, changes};
use super::step::DEFAULT_TIMEOUT_MS;
use crate::error::{PlanResult, to_place};
use crate::eval::eval_hosts;
use crate::guards::is_left_to_run;
use crate::walk::may_disturb_member;

pub(super) struct Round {
    member: HostName,
    /// Set once a step may have stopped the member without checking that it is back: how many
    /// milliseconds that may take.
    limit_ms: Option<u64>,
    /// Not set by programs on the control node alone, which may be meant to turn the member off. The
    /// operator is then asked whether the run continues without it.
    expects_return: bool,
}

impl PlanBuilder<'_> {
    /// The member only has to be back at the round's end, because one step may stop what another starts.
    pub(super) fn plan_round(
        &mut self,
        host: &Node<Expr>,
        items: &[Item],
        loop_span: Span,
    ) -> PlanResult<()> {
        let member = eval_hosts(&self.scope(self.observed), host)?.pop();
        let Some(member) = member.filter(|host| !self.in_outage && self.may_serve(host)) else {
            return self.plan_items(items);
        };
        let quorum = self.members_view().quorum();
        let limit_ms = None;
        self.pacing.rounds.push(Round { member, limit_ms, expects_return: false });
        let planned = self.plan_items(items);
        let round = self.pacing.rounds.pop();
        planned?;
        let Some(Round { member, limit_ms: Some(limit_ms), expects_return }) = round else {
            return Ok(());
        };
        let stays_down = !self.may_serve(&member)
            || self.pacing.stopped_by_programs.contains(&member)
            || self.quorum_override().is_some();
        if stays_down || quorum.is_lost() {
            return Ok(());
        }
        if !quorum.holds() {
            self.warn(format!("a loop over members runs programs that may stop them, and the cluster's health can't be checked between its rounds: {STATUS} shows why"));
            return Ok(());
        }
        if expects_return && quorum.can_lose() == 0 {
            self.warn(
                "if a round of the loop stops its member, the cluster is down until it is back"
                    .to_owned(),
            );
        }
        self.pacing.needs_members = true;
        let place = to_place(if expects_return { host.span } else { loop_span });
        for mut guard in self.return_checks(&[member], false, place, limit_ms) {
            guard.warn_only = !expects_return;
            self.items.push(PlanItem::Ensure(Box::new(guard)));
        }
        Ok(())
    }

    /// Notes what a step means for the member of its round. On hosts without a member, the step's
    /// `quorum-safe` is about that member. Outside of a loop, a program on this machine may stop any.
    pub(super) fn count_in_round(
        &mut self,
        step: &Step,
        planned: &mut PlanStep,
        exposure: &Exposure,
        before: &MembersBefore,
    ) {
        let may_disturb = |work: &&HostWork| {
            changes(step, work)
                .any(|(call, _)| call.verb == Verb::Shell && may_disturb_member(call))
        };
        let programs = planned.work.iter().filter(may_disturb);
        let (local, remote): (Vec<_>, Vec<_>) =
            programs.map(|work| work.host.clone()).partition(HostName::is_here);
        // The run's last check shows whether such a program has cost the quorum.
        let is_ordinary_work = !self.in_outage && !self.is_beside_work;
        if !local.is_empty() && is_ordinary_work && self.members_view().quorum().holds() {
            self.pacing.needs_members = true;
        }

        let of_round = self.pacing.rounds.last().map(|round| &round.member);
        let Some(member) = of_round.or(local.first()).cloned() else {
            return;
        };
        let mut may_stop = remote.iter().any(|host| *host != member)
            || exposure.stop.is_some() && exposure.dependencies.contains_key(&member);
        let has_changes = planned
            .work
            .iter()
            .flat_map(|work| changes(step, work))
            .any(|(call, _)| call.verb != Verb::Shell || may_disturb_member(call));
        for guard in planned.requires.iter_mut().filter(|_| has_changes) {
            may_stop |= self.count_as_stopping(guard, &member, before);
        }
        let limit_ms =
            (may_stop || !local.is_empty()).then(|| planned.timeout_ms.max(DEFAULT_TIMEOUT_MS));
        for round in &mut self.pacing.rounds {
            round.limit_ms = round.limit_ms.max(limit_ms);
            round.expects_return |= may_stop || planned.asks_for_quorum();
        }
    }

    /// Returns whether it is a `quorum-safe` that counted no member as stopping so far.
    fn count_as_stopping(
        &mut self,
        planned: &mut PlannedGuard,
        member: &HostName,
        before: &MembersBefore,
    ) -> bool {
        let counts_none = |guard: &Guard| matches!(guard, Guard::QuorumSafe { members, stopping } if !stopping.iter().any(|host| members.contains(host)));
        let is_demanded = planned.demands(counts_none);
        if planned.negated || !planned.guard.built_ins().into_iter().any(counts_none) {
            return false;
        }
        planned.guard.edit_built_ins(|guard, _| {
            if counts_none(guard)
                && let Guard::QuorumSafe { stopping, .. } = guard
            {
                *stopping = vec![member.clone()];
            }
        });
        if is_left_to_run(&planned.guard) || planned.guard.readings().next().is_some() {
            return is_demanded;
        }
        planned.verdict = planned.verdict_on(&self.prediction.view);
        let is_violated = matches!(*planned.verdict, Verdict::Violated { .. });
        if is_violated && planned.is_binding() && !before.is_opaque {
            self.certain_refusals.push(planned.clone());
        }
        is_demanded
    }
}
