//! `quorum-safe(HOSTS, unless-single)`: the only member of a cluster restarts in an outage, which the
//! operator confirms before the run begins.

use runbook_dsl::checked::{GuardUse, Step, UNLESS_SINGLE};
use runbook_dsl::expr::Expr;
use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::installation::stops_service;
use runbook_model::plan::{PlanItem, PlanStep};

use super::PlanBuilder;
use crate::error::PlanResult;

impl PlanBuilder<'_> {
    /// Plans a step of the runbook's body, and adds it to the plan.
    pub(super) fn add_step(&mut self, step: &Step) -> PlanResult<()> {
        let quorum = self.prediction.view.quorum();
        let is_single = quorum.voters == 1 && quorum.holds();
        // An operator who overrides the guard has already answered the question.
        let asks = |guard: &GuardUse| {
            let overrides = &self.prepared.request.overrides;
            guard.spares_single_member()
                && !guard
                    .override_name
                    .as_ref()
                    .is_some_and(|name| overrides.contains_key(&name.value))
        };
        let is_spared = is_single && step.requires.iter().any(asks);
        let mut step = step.clone();
        step.requires.retain(|guard| {
            !(is_spared && guard.spares_single_member() && guard.as_built_in().is_some())
        });
        for guard in &mut step.requires {
            settle_exception(&mut guard.condition.value, is_spared);
        }
        let in_outage = self.in_outage;
        self.in_outage |= is_spared;
        let follows_program = self.is_opaque;
        let planned = self.plan_step_with_backup(&step);
        self.in_outage = in_outage;
        let mut planned = planned?;
        planned.role.reacts_to = self.cause_of(&step, &planned)?;
        self.foresee(&step, &planned, follows_program);
        self.note_reinstalls(&planned);
        let interruption = self.interruption(&planned).filter(|_| is_spared && !in_outage);
        self.tally.add(&planned);
        let planned = PlanItem::Step(Box::new(planned));
        if let Some((verb, happens)) = interruption {
            self.ask_for_outage(verb);
            let reason = format!("the only member {happens}");
            self.items.extend([PlanItem::OutageBegins { reason }, planned, PlanItem::OutageEnds]);
        } else {
            self.items.push(planned);
        }
        self.store_backups_once_serving();
        Ok(())
    }

    /// What keeps the member from serving, as an order and as a statement.
    fn interruption(&self, step: &PlanStep) -> Option<(&'static str, &'static str)> {
        step.work.iter().find_map(|work| {
            let member = self.prepared.member(&work.host);
            let mut changes = work.actions.iter().filter(|planned| planned.may_change());
            changes.find_map(|planned| match planned.action {
                Action::ChangeCluster { change: ClusterChange::Defragment { .. }, .. } => {
                    Some(("Defragment", "is defragmented"))
                }
                _ => stops_service(planned, member).then_some(("Restart", "restarts")),
            })
        })
    }

    fn ask_for_outage(&mut self, verb: &str) {
        let cluster = &self.prepared.cluster;
        let prompt = format!(
            "{verb} the only member of {cluster}? The cluster is down until that member is back."
        );
        let question = PlanItem::Confirm { prompt };
        if !self.items.contains(&question) {
            self.items.insert(0, question);
        }
    }
}

/// Removes each `unless-single`. If it applies, its guard holds.
fn settle_exception(condition: &mut Expr, applies: bool) {
    if let Expr::BuiltIn(guard) = condition
        && guard.arguments.remove(UNLESS_SINGLE).is_some()
        && applies
    {
        *condition = Expr::Bool(true);
    }
    for child in condition.children_mut() {
        settle_exception(&mut child.value, applies);
    }
}
