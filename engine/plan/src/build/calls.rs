//! Plans the runbook of a `run` line like a call: it finds the cluster as the earlier steps leave it.
//!
//! The called runbook's targets, lets, loops and guards are evaluated against the view that is
//! predicted for that line. Verbs find that view in `at_start`. In a loop, the called runbook is
//! inlined once, and its names that depend on the loop are evaluated for each call
//! (`check/run_in_loop.rs` in `dsl`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{CalledRunbook, GuardUse, Item};
use runbook_dsl::span::Span;
use runbook_model::action::Action;
use runbook_model::backup_name::PendingBackup;
use runbook_model::guard::Verdict;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::next_settings;
use runbook_model::plan::{PlanItem, PlanStep, PlannedGuard};
use runbook_model::view::View;

use super::PlanBuilder;
use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval};
use crate::prepare::eval_lets;
use crate::value::Value;
use crate::{loops, targets, walk};

/// How long the cluster may take to settle before the guards of a later runbook have to hold.
const SETTLING_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct Calls {
    /// The guards to check before the run begins, by their index in the runbook's `requires`. A call
    /// in a loop may have several for one index.
    pub(super) requires: BTreeMap<usize, Vec<PlannedGuard>>,
    /// The hosts that each target had in the first runbook that has it.
    pub(super) targets: BTreeMap<String, Vec<HostName>>,
    /// The hosts on which earlier steps uninstall etcd.
    pub(super) uninstalled: BTreeSet<HostName>,
    /// The number of the current runbook's first step. None in the outermost runbook.
    pub(super) first_step: Option<usize>,
    /// The questions of the called runbooks, which the run asks as one.
    pub(super) questions: Vec<String>,
    /// The same as their runbooks have them, without the time that the plan adds.
    pub(super) written_questions: std::collections::BTreeSet<String>,
    /// The predicted state in which the current runbook begins. None if that is the observed one.
    start: Option<View>,
}

impl PlanBuilder<'_> {
    /// The state in which the current runbook begins.
    pub(super) fn start_view(&self) -> &View {
        self.calls.start.as_ref().unwrap_or(self.observed)
    }

    /// Plans the guards at the top of the outermost runbook.
    pub(super) fn plan_own_requires(&mut self) -> PlanResult<()> {
        let runbook = self.prepared.request.checked;
        let mut own = runbook.own_requires();
        own.try_for_each(|(index, _)| self.plan_require(index, None))
    }

    /// Plans the lines of one runbook. Its loops are unrolled for the state in which it begins.
    pub(super) fn plan_lines(&mut self, items: &[Item]) -> PlanResult<()> {
        let scope = self.scope(self.start_view());
        let is_allowed = |host: &HostName| self.prepared.is_allowed(host);
        let (items, unknown) = loops::unroll_own(items, &scope, is_allowed)?;
        self.values.extend(unknown);
        self.plan_items(&items)
    }

    /// `line` is the `run` line.
    pub(super) fn plan_called_runbook(
        &mut self,
        called: &CalledRunbook,
        items: &[Item],
        line: Span,
    ) -> PlanResult<()> {
        let is_later = self
            .earlier_steps()
            .any(|step| step.role.hook.is_none() && step.changing_hosts().next().is_some());
        let start = is_later.then(|| self.prediction.view.clone());
        let outer_start = std::mem::replace(&mut self.calls.start, start);
        let names = called.names.iter();
        let outer_values: Vec<_> =
            names.filter_map(|name| Some((name.clone(), self.values.get(name)?.clone()))).collect();
        let outer_first_step = self.calls.first_step.replace(self.step_count + 1);
        self.pass_declarations(|name| called.names.contains(name));
        self.calling_lines.push(line);
        let planned = self.plan_call_at_start(called, items, line);
        self.calling_lines.pop();
        self.calls.first_step = outer_first_step;
        self.values.extend(outer_values);
        self.calls.start = outer_start;
        planned
    }

    fn plan_call_at_start(
        &mut self,
        called: &CalledRunbook,
        items: &[Item],
        line: Span,
    ) -> PlanResult<()> {
        self.resolve_names(called, line)?;
        if let Some(why) = self.converged(&called.done_when)? {
            self.explain(format!("`{}` has nothing to do: {why}", called.name));
            return Ok(());
        }
        self.refuse_retired_cluster(called, items).map_err(|problem| problem.at(line))?;
        let later_line = self.calls.start.as_ref().map(|_| line);
        for index in called.requires.clone() {
            self.refuse_stale_guard(called, index).map_err(|problem| problem.at(line))?;
            self.plan_require(index, later_line)?;
        }
        let first = self.step_count + 1;
        self.plan_lines(items)
            .map_err(|problem| self.explain_early_tls(called, items, problem, line))?;
        self.refuse_conflicts(called, first).map_err(|problem| problem.at(line))?;
        self.warn_about_earlier_backup(called, first);
        Ok(())
    }

    /// Chooses the runbook's hosts and evaluates its lets.
    fn resolve_names(&mut self, called: &CalledRunbook, line: Span) -> PlanResult<()> {
        let request = &self.prepared.request;
        let nothing = BTreeMap::new();
        let scope = EvalScope {
            cluster: &self.prepared.cluster,
            view: Some(self.start_view()),
            outdated: Some(&self.outdated),
            parameters: Some(&self.prepared.parameters),
            ..EvalScope::new(request, self.prepared.group(), &nothing)
        };
        let mut values = self.values.clone();
        let mut problems = Vec::new();
        for (name, value) in &called.loop_values {
            values.insert(name.clone(), eval(&self.scope(self.start_view()), value)?);
        }
        let is_own = |name: &str| called.names.contains(name);
        // A target that uses a let must not find its value from before this call.
        let lets = request.checked.lets().iter();
        for binding in lets.filter(|binding| is_own(&binding.name.value)) {
            values.remove(&binding.name.value);
        }
        targets::resolve_some(request.checked, is_own, &scope, &mut values, &mut problems);
        eval_lets(request, is_own, &scope, &mut values, &mut problems);
        if let Some(problem) = problems.into_iter().next() {
            let is_outdated = matches!(*problem.kind, PlanErrorKind::Outdated { .. });
            return Err(if self.calls.start.is_some() && !is_outdated {
                cannot_follow(called, &problem.kind.to_string()).at(line)
            } else {
                problem
            });
        }
        for name in &called.names {
            if let Some(Value::Hosts(hosts)) = values.get(name) {
                let known = self.calls.targets.entry(name.clone());
                known.or_insert_with(|| hosts.clone());
            }
        }
        self.values = values;
        Ok(())
    }

    /// `later_line` is the `run` line of the guard's runbook, if steps before it change something.
    /// The run then checks the guard when it gets there, and at its start if it holds already.
    fn plan_require(&mut self, index: usize, later_line: Option<Span>) -> PlanResult<()> {
        let used = &self.prepared.request.checked.requires()[index..=index];
        for guard in self.plan_guards(used, self.start_view())? {
            let guard = super::pods::defer(guard, self.observed);
            let at_start = match later_line {
                Some(line) => self.plan_later_require(&used[0], guard, line),
                None => Some(guard),
            };
            let known = self.calls.requires.entry(index).or_default();
            if let Some(guard) = at_start.filter(|guard| !known.contains(guard)) {
                known.push(guard);
            }
        }
        Ok(())
    }

    /// Returns the guard for the start of the run, if it belongs there.
    fn plan_later_require(
        &mut self,
        used: &GuardUse,
        then: PlannedGuard,
        line: Span,
    ) -> Option<PlannedGuard> {
        let now = then.verdict_on(self.observed);
        // Otherwise an argument has no value before the run, so the run can't check it either.
        let has_arguments =
            then.missing_value().is_none() && then.verdict == then.verdict_on(self.start_view());
        let is_open = match (&*then.verdict, &then.guard) {
            (Verdict::Holds { .. }, _) => true,
            // The earlier steps may be what makes the cluster accept writes.
            (Verdict::Unknown { .. }, guard) if guard.writes() && !used.warn_only => true,
            (_, guard)
                if (has_arguments && guard.runs_programs()) || self.may_change_values(guard) =>
            {
                let text = &then.text;
                self.warn(format!(
                    "`{text}` doesn't hold now: the run checks it after the earlier steps"
                ));
                true
            }
            _ if !has_arguments => false,
            (Verdict::Unknown { .. }, _) => self.mark_predicted(then.clone()).verdict != now,
            (Verdict::Violated { .. }, _) => self.is_opaque && now.holds(),
        };
        if !is_open {
            let is_same = then.verdict == now || !has_arguments;
            return Some(if is_same { then } else { self.as_refusal(then, line) });
        }
        if !used.warn_only {
            self.items.push(PlanItem::Ensure(Box::new(PlannedGuard {
                verdict: then.verdict.clone().expected(),
                within_ms: then.is_binding().then_some(SETTLING_MS),
                ..then.clone()
            })));
        }
        now.holds().then_some(PlannedGuard { verdict: now, ..then })
    }

    /// A guard that doesn't hold in the predicted state, with the reason why that state counts.
    fn as_refusal(&self, guard: PlannedGuard, line: Span) -> PlannedGuard {
        let place = self.prepared.request.checked.line_of(line);
        let advice = format!(
            "This is the cluster as the steps before {place} leave it. Change their order, or plan that runbook afterward: write `then run` instead of `run`, at the end."
        );
        let otherwise = guard.otherwise.iter().cloned().chain([advice]);
        PlannedGuard {
            otherwise: Some(otherwise.collect::<Vec<_>>().join(" ")),
            verdict: guard.verdict.predicted(),
            ..guard
        }
    }

    /// The run looks for the members' data where it is before the run, so it would see a guard about
    /// moved data fail.
    fn refuse_stale_guard(&self, called: &CalledRunbook, index: usize) -> PlanResult<()> {
        let start = self.start_view();
        if start.specs == self.observed.specs {
            return Ok(());
        }
        let as_seen_by_run = View { specs: self.observed.specs.clone(), ..start.clone() };
        let used = &self.prepared.request.checked.requires()[index..=index];
        for guard in self.plan_guards(used, start)? {
            if guard.verdict.holds() && !guard.passes(&guard.evaluate(&as_seen_by_run)) {
                let why = format!(
                    "one of them moves the members' data, so the run can't check `{}`",
                    guard.text
                );
                return Err(cannot_follow(called, &why));
            }
        }
        Ok(())
    }

    /// The members' version and settings were read from their installation before the run, so a later
    /// runbook would still take them from the one that is removed.
    fn refuse_retired_cluster(&self, called: &CalledRunbook, items: &[Item]) -> PlanResult<()> {
        let uninstalled = &self.calls.uninstalled;
        let mut members = self.observed.specs.keys();
        let is_retired = !uninstalled.is_empty() && members.all(|host| uninstalled.contains(host));
        let mut calls = Item::steps(items).into_iter().flat_map(|step| &step.calls);
        if is_retired && calls.any(walk::works_on_member) {
            return Err(cannot_follow(called, "they uninstall etcd on all members"));
        }
        Ok(())
    }

    /// A run that turns TLS on describes its members with https from the start. That is the cause if
    /// a runbook before that point can't configure a member.
    fn explain_early_tls(
        &self,
        called: &CalledRunbook,
        items: &[Item],
        problem: SpannedError,
        line: Span,
    ) -> SpannedError {
        let calls = || Item::steps(items).into_iter().flat_map(|step| &step.calls);
        let view = self.start_view();
        let lacks_tls = |spec: &MemberSpec| {
            let settings = view.facts(&spec.host).map(|facts| next_settings(facts, spec));
            spec.switches_to_tls && settings.is_some_and(|s| !s.is_empty() && !s.is_on("cert-file"))
        };
        let failed = calls().find(|call| problem.span == Some(call.span));
        if !failed.is_some_and(|call| {
            matches!(call.verb, Verb::Configure | Verb::AddMember | Verb::Service)
        }) || calls().any(|call| call.verb == Verb::ServeTls)
            || !view.specs.values().any(lacks_tls)
        {
            return problem;
        }
        let error = PlanErrorKind::Verb {
            why: format!(
                "`{}` can't configure members before a runbook that turns TLS on",
                called.name
            ),
            help:
                "turn TLS on first, or afterward: write `then run \"enable-tls.etcdrb\"` at the end"
                    .to_owned(),
        };
        SpannedError::from(error).at(line)
    }

    /// Refuses steps from number `first` on that can't be in one run with the steps before.
    fn refuse_conflicts(&self, called: &CalledRunbook, first: usize) -> PlanResult<()> {
        let (mut earlier, own): (Vec<_>, Vec<_>) =
            self.earlier_steps().flat_map(placed_actions).partition(|placed| placed.step < first);
        earlier.retain(|placed| placed.may_change);
        let pairs = own.iter().flat_map(|own| earlier.iter().map(move |earlier| (earlier, own)));
        for (earlier, own) in pairs {
            if let Some(why) = conflict(earlier, own) {
                let step = self.shown_number(earlier.step);
                return Err(cannot_follow(called, &format!("step {step} {why}")));
            }
        }
        Ok(())
    }

    /// `latest` is chosen before the run, so it's never a backup that an earlier step saves.
    fn warn_about_earlier_backup(&mut self, called: &CalledRunbook, first: usize) {
        let files = self.prepared.request.files;
        let all: Vec<_> = self.earlier_steps().flat_map(placed_actions).collect();
        let is_pending = |path: &str| PendingBackup::parse(Path::new(path)).is_some();
        let saved = all.iter().find(|change| {
            matches!(change.action, Action::SaveSnapshot { dest, .. } if is_pending(dest))
                && change.step < first
        });
        let mut own = all.iter().filter(|change| change.step >= first);
        let read = own.find_map(|change| {
            let path = match change.action {
                Action::Upload { source, .. } => source.as_str(),
                Action::RestoreKeys { restore, .. } => &restore.source,
                _ => return None,
            };
            (files.is_chosen_backup(path) && !is_pending(path)).then_some(path)
        });
        if let Some((saved, path)) = saved.zip(read) {
            let name = &called.name;
            let step = self.shown_number(saved.step);
            self.warn(format!("`{name}` reads {path}, which was chosen before the run, and not the backup of step {step}"));
        }
    }
}

struct PlacedAction<'p> {
    step: usize,
    host: &'p HostName,
    action: &'p Action,
    may_change: bool,
}

fn placed_actions(step: &PlanStep) -> impl Iterator<Item = PlacedAction<'_>> {
    step.work.iter().flat_map(move |work| {
        work.actions.iter().map(move |planned| PlacedAction {
            step: step.number,
            host: &work.host,
            action: &planned.action,
            may_change: planned.may_change(),
        })
    })
}

/// What the earlier step does that rules out the later action.
fn conflict(earlier: &PlacedAction<'_>, later: &PlacedAction<'_>) -> Option<String> {
    let host = later.host;
    match (earlier.action, later.action) {
        (Action::ArchiveDataDir { aside, .. }, Action::ArchiveDataDir { aside: same, .. })
            if earlier.host == host && aside == same && later.may_change =>
        {
            Some(format!(
                "moves the data of `{host}` away, and a run keeps only one old copy on a host"
            ))
        }
        (Action::RestoreKeys { restore, .. }, Action::RestoreKeys { restore: next, .. }) => {
            let written: BTreeSet<_> = restore.keys.iter().map(|key| &key.key).collect();
            let mut keys = next.keys.iter();
            keys.any(|key| written.contains(&key.key))
                .then(|| "writes the same keys, so the plan can't compare them".to_owned())
        }
        _ => None,
    }
}

fn cannot_follow(called: &CalledRunbook, why: &str) -> SpannedError {
    PlanErrorKind::Verb {
        why: format!("`{}` can't follow the steps before it: {why}", called.name),
        help: format!(
            "change their order, or plan it after them: write `then run \"{}\"` at the end of the runbook",
            called.path
        ),
    }
    .into()
}
