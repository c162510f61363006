//! Plans hooks, `finally`, and the lines that have a `when`.

use std::collections::BTreeSet;
use std::ops::Range;

use runbook_dsl::checked::{BlockKind, GuardUse, Item};
use runbook_dsl::span::Span;
use runbook_model::action::Action;
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::plan::{PlanItem, PlanStep, PlannedGuard};
use runbook_model::reasons::SkipReason;
use runbook_model::step_role::WITHOUT_HOOKS;

use super::PlanBuilder;
use super::tally::Tally;
use crate::error::PlanResult;
use crate::targets::join_names;

impl PlanBuilder<'_> {
    pub(super) fn plan_block(
        &mut self,
        kind: &BlockKind,
        items: &[Item],
        span: Span,
    ) -> PlanResult<()> {
        match kind {
            BlockKind::Runbook(called) => self.plan_called_runbook(called, items, span),
            BlockKind::Protected { hook } => self.plan_protected(hook.as_deref(), items),
            BlockKind::Round { host } => self.plan_round(host, items, span),
            BlockKind::When(guards) => self.plan_if(guards, items),
            BlockKind::SetUp | BlockKind::Cleanup => self.plan_items(items),
            BlockKind::Declaration => self.pass_declaration(span),
            BlockKind::LoopValues(list) => self.check_early_value(list),
        }
    }

    /// Like that of a step, the condition is about the state that the earlier steps leave.
    fn plan_if(&mut self, when: &[GuardUse], items: &[Item]) -> PlanResult<()> {
        let planned = self.decide_guards(when, &self.prediction.view)?;
        let is_violated =
            |guard: &&PlannedGuard| matches!(*guard.verdict, Verdict::Violated { .. });
        if let Some(guard) = planned.iter().find(is_violated) {
            if let [Item::Block { kind: BlockKind::Runbook(called), .. }] = items {
                self.warn_of_skipped_runbook(&called.name, guard);
            }
            return Ok(());
        }

        // Neither running nor skipping the line would be right, so these refuse the run.
        let unknown = planned.into_iter().filter(|guard| !guard.verdict.holds());
        self.undecided.extend(unknown);
        self.plan_items(items)
    }

    pub(super) fn warn_of_skipped_runbook(&mut self, name: &str, when: &PlannedGuard) {
        let text = &when.text;
        let observed = when.verdict.headline();
        self.warn(format!("`{name}` is skipped, because `{text}` doesn't hold: {observed}"));
    }

    fn plan_protected(&mut self, hook: Option<&str>, items: &[Item]) -> PlanResult<()> {
        let has_set_up = matches!(items.first(), Some(Item::Block { kind: BlockKind::SetUp, .. }));
        let (set_up, rest) = items.split_at(usize::from(has_set_up));
        let (work, cleanup) = rest.split_at(rest.len().saturating_sub(1));
        if hook.is_some() && self.prepared.request.overrides.contains_key(WITHOUT_HOOKS) {
            return self.plan_items(work);
        }
        let mut missing = BTreeSet::new();
        let set_up = self.plan_beside_work(set_up, hook, &mut missing)?;
        for step in self.steps_in(set_up.clone()) {
            step.role.hook = hook.map(str::to_owned);
        }
        self.plan_items(work)?;
        let cleanup = self.plan_beside_work(cleanup, hook, &mut missing)?;

        let is_needed = match hook {
            Some(_) => self.steps_in(set_up.end..cleanup.start).any(|step| changes_cluster(step)),
            None => self.steps_in(set_up.start..cleanup.start).any(|step| step.skipped.is_none()),
        };
        // A setup is repeated without its guards. With a computed name, it may control a member.
        let controls_member = self
            .earlier_steps()
            .filter(|step| set_up.contains(&step.number))
            .flat_map(|step| &step.work)
            .any(|work| self.change_of_member_unit(&work.host, &work.actions).is_some());
        for step in self.steps_in(set_up.start..cleanup.end) {
            if cleanup.contains(&step.number) {
                step.role.cleans_up_from = Some(set_up.start);
                let actions = step.work.iter_mut().flat_map(|work| &mut work.actions);
                actions.for_each(|action| action.undo.clear());
            } else if set_up.contains(&step.number) && (hook.is_some() || !controls_member) {
                step.role.taken_back_by = cleanup.clone().next();
            } else {
                continue;
            }
            step.role.hook = hook.map(str::to_owned);
            if !is_needed {
                let why = "the steps that it accompanies have nothing to do".to_owned();
                step.skipped.get_or_insert(SkipReason::NotNeeded(why));
                (step.work, step.requires, step.ensures) = Default::default();
            }
        }
        if !is_needed {
            self.tally = Tally::new(self.earlier_steps());
        }
        if is_needed && !missing.is_empty() {
            if let Some(hook) = hook {
                let hosts = join_names(&Vec::from_iter(missing.iter().cloned()));
                self.warn(format!("the hook `{hook}` needs {hosts}; to continue without hooks, add `--override {WITHOUT_HOOKS} --reason TEXT`"));
            }
            self.required_hosts.append(&mut missing);
        }
        Ok(())
    }

    /// Returns the steps' numbers, and adds the unreachable hosts that they need to `missing`.
    fn plan_beside_work(
        &mut self,
        items: &[Item],
        hook: Option<&str>,
        missing: &mut BTreeSet<HostName>,
    ) -> PlanResult<Range<usize>> {
        let first = self.step_count + 1;
        let known = (self.is_opaque, self.has_own_program);
        let was_beside = self.is_beside_work;
        self.is_beside_work |=
            hook.is_some() || matches!(items, [Item::Block { kind: BlockKind::Cleanup, .. }]);
        let outdated = hook.map(|_| self.outdated.clone());
        std::mem::swap(&mut self.required_hosts, missing);
        let planned = self.plan_items(items);
        std::mem::swap(&mut self.required_hosts, missing);
        self.is_beside_work = was_beside;
        if let Some(outdated) = outdated {
            // Otherwise a site's programs would switch off the predictions for every runbook.
            self.outdated = outdated;
            (self.is_opaque, self.has_own_program) = known;
        }
        planned.map(|()| first..self.step_count + 1)
    }

    fn steps_in(&mut self, numbers: Range<usize>) -> impl Iterator<Item = &mut PlanStep> {
        self.items.iter_mut().filter_map(move |item| match item {
            PlanItem::Step(step) if numbers.contains(&step.number) => Some(step.as_mut()),
            _ => None,
        })
    }
}

fn changes_cluster(step: &PlanStep) -> bool {
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    step.changing_hosts().next().is_some()
        && !actions.all(|planned| matches!(planned.action, Action::SaveSnapshot { .. }))
}
