//! The second half of planning: goes through the runbook on a prediction of the cluster's state.

mod awaited_hosts;
mod blocks;
mod calls;
mod changed_steps;
mod closing_guards;
mod conditions;
mod cut_off;
mod destinations;
mod earlier_changes;
mod exposure;
mod file_faults;
mod forecast;
mod foreseen;
mod harms;
mod hazard_check;
mod held_backups;
mod host_values;
pub(crate) mod implied_guards;
mod last_check;
mod later_backups;
mod later_programs;
mod later_runs;
mod later_values;
mod limited_members;
mod lockouts;
mod losses;
mod messages;
mod pacing;
mod peer_trust;
mod pod_joins;
mod pod_restarts;
mod pods;
mod privileges;
mod questions;
mod reinstalled_hosts;
mod repeated_restore;
mod room;
mod rounds;
mod service_names;
mod single_member;
mod snapshot_warnings;
mod step;
mod tally;
mod unknowns;
mod warnings;

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;
use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{GuardUse, Item, OnFailure};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::{Node, Span};
use runbook_model::action::Action;
use runbook_model::advice::command::STATUS;
use runbook_model::change::ClusterChange;
use runbook_model::client_path::{client_port_warning, listener_warnings};
use runbook_model::format::Format;
use runbook_model::guard::{Guard, PlannedVerdict, Verdict};
use runbook_model::host::HostName;
use runbook_model::installation::Hazard;
use runbook_model::plan::{self, Change, Place, Plan, PlanItem, PlanStep, PlannedGuard, Source};
use runbook_model::step_role::WITHOUT_HOOKS;
use runbook_model::view::View;

use self::warnings::SizeRemark;
use crate::error::{PlanError, PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval};
use crate::freshness;
use crate::limits::load_ms;
use crate::outdated::Outdated;
use crate::predict::Prediction;
use crate::prepare::{PreparedRequest, eval_lets};
use crate::value::Value;
use crate::{guards, host_files, targets, walk};

/// Plans the run on the observed state.
pub fn plan(prepared: &PreparedRequest<'_>, view: &View) -> Result<Plan, Vec<PlanError>> {
    // `plan_cluster` has looked up each name that it could, and a plan must not leave out the others.
    if let Err(problem) = prepared.parameters.find_members(&prepared.request, view) {
        return Err(vec![PlanError::new(problem, prepared.request.checked)]);
    }
    let mut observed = view.clone();
    pods::add_own_paths(&mut observed, prepared.needs(), prepared.request.run);
    for member in prepared.members() {
        observed.specs.entry(member.host.clone()).or_insert_with(|| member.clone());
    }
    if walk::all_steps(prepared.request.checked).iter().any(|step| step.is_here()) {
        observed.hosts.entry(HostName::here()).or_insert_with(|| Ok(Default::default()));
    }
    if prepared.members.is_empty() {
        let plan = plan_for_hosts(prepared, &observed)?;
        unknowns::check_changed_files(&plan, &observed).map_err(|found| errors(prepared, found))?;
        return Ok(plan);
    }
    unknowns::check(&prepared.request, &observed).map_err(|found| errors(prepared, found))?;
    Ok(plan_on(prepared, &observed, &observed)?.0)
}

/// A runbook that isn't about etcd only gets the members if it has to watch them.
fn plan_for_hosts(prepared: &PreparedRequest<'_>, observed: &View) -> Result<Plan, Vec<PlanError>> {
    if !prepared.members().is_empty() {
        let hosts_only =
            View { specs: BTreeMap::new(), cluster: Default::default(), ..observed.clone() };
        if let (mut plan, false) = plan_on(prepared, &hosts_only, observed)? {
            let is_member = |host| observed.specs.contains_key(host);
            if !plan.hosts_with_concerned_etcd(observed).any(is_member) {
                return Ok(plan);
            }
            if !observed.quorum().holds() {
                plan.warnings.push(format!("etcd won't be checked after the run, because too few members respond now: {STATUS} shows why"));
                return Ok(plan);
            }
        }
    }
    Ok(plan_on(prepared, observed, observed)?.0)
}

/// Also returns whether a step may harm members as a side effect.
fn plan_on(
    prepared: &PreparedRequest<'_>,
    observed: &View,
    with_members: &View,
) -> Result<(Plan, bool), Vec<PlanError>> {
    let mut problems = Vec::new();
    // The first attempt leaves out what is costly, and what few plans need.
    let mut attempt = |is_complete| -> PlanResult<_> {
        problems.clear();
        let mut builder = PlanBuilder::new(prepared, observed, &mut problems)?;
        builder.with_members = with_members;
        builder.foresight.keeps_waits = is_complete;
        builder.large_texts.keeps_files = is_complete;
        let plan = builder.finish();
        let is_too_large = plan.is_err() && builder.large_texts.is_exceeded();
        let is_incomplete = builder.foresight.lacks_wait || builder.large_texts.has_empty_file();
        if is_incomplete && !is_too_large {
            return Ok(None);
        }
        Ok(Some((plan?, builder.pacing.needs_members, builder.foresight, builder.prediction.view)))
    };
    let mut is_complete = false;
    let plan = loop {
        if let Some(plan) = attempt(is_complete).transpose() {
            break plan;
        }
        is_complete = true;
    };
    match plan {
        Ok((mut plan, needs_members, foresight, after)) if problems.is_empty() => {
            crate::restore_once::connect(&mut plan);
            crate::restore_once::keep_own_pages(&mut plan, observed);
            crate::restore_once::name_old_trials(&mut plan, observed);
            crate::patches::add_other_bases(&mut plan, observed);
            pods::add(&mut plan, observed, prepared.request.overrides);
            losses::add(&mut plan, observed, prepared.request.overrides);
            forecast::add(&mut plan, observed, &prepared.request);
            harms::add(&mut plan, observed, &after, &prepared.request);
            foresight.add_to(&mut plan);
            last_check::add(&mut plan, observed, prepared.request.overrides);
            plan.ask_about_ca();
            plan.warnings.extend(plan.risk_without_spare_member());
            Ok((plan, needs_members))
        }
        Ok(_) => Err(errors(prepared, problems)),
        Err(problem) => {
            problems.push(problem);
            Err(errors(prepared, problems))
        }
    }
}

/// Evaluates guards on a view, in the context of a run. Used to judge how a run ended.
///
/// # Errors
/// A guard can't be evaluated: for instance, a parameter has no value, or a host doesn't exist.
pub fn evaluate_guards(
    prepared: &PreparedRequest<'_>,
    view: &View,
    used: &[GuardUse],
) -> Result<Vec<PlannedGuard>, Vec<PlanError>> {
    let mut problems = Vec::new();
    let builder = PlanBuilder::new(prepared, view, &mut problems);
    builder
        .and_then(|builder| builder.plan_guards(used, view))
        .map_err(|problem| errors(prepared, vec![problem]))
}

fn errors(prepared: &PreparedRequest<'_>, problems: Vec<SpannedError>) -> Vec<PlanError> {
    problems.into_iter().map(|p| PlanError::new(p, prepared.request.checked)).collect()
}

/// What is known and decided at this point of the runbook.
struct PlanBuilder<'a> {
    prepared: &'a PreparedRequest<'a>,
    observed: &'a View,
    /// The observed state with the members, even if the plan leaves them out.
    with_members: &'a View,
    pacing: pacing::Pacing,
    in_outage: bool,
    /// Whether the current step has no other verb than `print`.
    step_only_prints: bool,
    givers: crate::program::Givers,
    calls: calls::Calls,
    foresight: foreseen::Foresight,
    reinstalls: reinstalled_hosts::Reinstalls,
    /// Whether the current steps only accompany the run's work, such as those after a failure.
    is_beside_work: bool,
    package_lists: BTreeMap<HostName, crate::verbs::PackageLists>,
    /// Parameters, targets and lets, from the observed state.
    values: BTreeMap<String, Value>,
    prediction: Prediction,
    outdated: Outdated,
    /// The `run` lines and procedure calls around the current line, the outermost first.
    calling_lines: Vec<Span>,
    step_count: usize,
    tally: tally::Tally,
    large_texts: crate::budget::LargeTexts,
    edited_files: crate::excerpts::EditedFiles,
    /// Guards that verbs add, and the verbs' places.
    implied: Vec<(Guard, Place)>,
    /// `when` conditions that are unknown: neither running nor skipping the step would be right.
    undecided: Vec<PlannedGuard>,
    /// Guards of steps that don't hold now, and that no earlier step fixes. It is better to refuse
    /// before the first step than halfway.
    certain_refusals: Vec<PlannedGuard>,
    /// The hosts that a step would add as members, but for `--limit`.
    kept_from_joining: Vec<HostName>,
    /// What would go wrong where the run stops or starts a member.
    hazards: Vec<Hazard>,
    /// Whether members were found that would refuse each other.
    has_distrust: bool,
    /// Whether a program from the runbook may have changed anything: its effect is unknown.
    is_opaque: bool,
    /// Whether that program is a `shell` of the runbook, and not part of another verb.
    has_own_program: bool,
    /// Whether a `shell` or an `ensure` of the author's has run. Either may wait for a file to appear.
    has_waited: bool,
    /// The paths that programs on this machine have created or mentioned so far.
    named_here: Vec<String>,
    /// The paths on each host that only this run uses, and that it has uploaded a file to so far.
    uploads: BTreeMap<HostName, Vec<String>>,
    /// Unreachable hosts that steps work on.
    unreachable: BTreeSet<HostName>,
    /// Unreachable hosts that a step has waited for by now.
    awaited: BTreeSet<HostName>,
    /// Unreachable hosts that a step can't skip.
    required_hosts: BTreeSet<HostName>,
    warnings: Vec<String>,
    details: IndexSet<String>,
    items: Vec<PlanItem>,
    failure_steps: Vec<PlanStep>,
}

impl<'a> PlanBuilder<'a> {
    fn new(
        prepared: &'a PreparedRequest<'a>,
        observed: &'a View,
        problems: &mut Vec<SpannedError>,
    ) -> PlanResult<Self> {
        let request = &prepared.request;
        let mut values = prepared.parameters.common.clone();
        let nothing = BTreeMap::new();
        let scope = EvalScope {
            cluster: &prepared.cluster,
            view: Some(observed),
            limit: prepared.limit.as_ref(),
            parameters: Some(&prepared.parameters),
            ..EvalScope::new(request, prepared.group(), &nothing)
        };
        let runbook = request.checked;
        let is_own = |name: &str| !runbook.is_of_called_runbook(name);
        let mut warnings = targets::resolve_some(runbook, is_own, &scope, &mut values, problems);
        eval_lets(request, is_own, &scope, &mut values, problems);
        // Called runbooks get their values when they begin. These are for hooks, tests and failures.
        let is_other = |name: &str| !is_own(name) && !runbook.depends_on_loop(name);
        let ignored = &mut Vec::new();
        warnings.extend(targets::resolve_some(runbook, is_other, &scope, &mut values, ignored));
        eval_lets(request, is_other, &scope, &mut values, ignored);
        Ok(Self {
            prepared,
            observed,
            values,
            prediction: Prediction::new(observed),
            outdated: Outdated::default(),
            calling_lines: Vec::new(),
            with_members: observed,
            pacing: pacing::Pacing::default(),
            in_outage: false,
            step_only_prints: false,
            givers: BTreeMap::new(),
            calls: calls::Calls::default(),
            foresight: foreseen::Foresight::default(),
            reinstalls: reinstalled_hosts::Reinstalls::default(),
            is_beside_work: false,
            package_lists: BTreeMap::new(),
            step_count: 0,
            tally: tally::Tally::default(),
            large_texts: Default::default(),
            edited_files: Default::default(),
            implied: Vec::new(),
            undecided: Vec::new(),
            certain_refusals: Vec::new(),
            kept_from_joining: Vec::new(),
            hazards: Vec::new(),
            has_distrust: false,
            is_opaque: false,
            has_own_program: false,
            has_waited: false,
            named_here: Vec::new(),
            uploads: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            awaited: BTreeSet::new(),
            required_hosts: BTreeSet::new(),
            warnings,
            details: IndexSet::new(),
            items: Vec::new(),
            failure_steps: Vec::new(),
        })
    }

    fn finish(&mut self) -> PlanResult<Plan> {
        let request = &self.prepared.request;
        let converged = self.converged(request.checked.done_when())?;
        if let Some(reason) = request.overrides.get(WITHOUT_HOOKS) {
            self.warn(format!("all hooks are left out: {reason}"));
        }
        let mut requires = Vec::new();
        let mut then = Vec::new();
        if converged.is_none() {
            crate::inputs::misspelled::check(self.prepared)?;
            self.plan_own_requires()?;
            self.plan_items_or_refuse(&mut requires)?;
            self.confirm_opaque_programs();
            self.confirm_hostless_removals();
            self.add_implied_guards(&mut requires);
            then = match self.plan_later_runs() {
                // Without steps there are no outputs, and the guards say more.
                Err(_) if requires.iter().any(PlannedGuard::refuses) => Vec::new(),
                planned => planned?,
            };
        }
        match warnings::size(self.observed, &self.prediction.view) {
            Some(SizeRemark::Chosen(text)) => self.warn(text),
            Some(SizeRemark::Unchanged(text)) => self.explain(text),
            None => {}
        }
        let mut warnings =
            warnings::collect(self.prepared, self.observed, &self.prediction.view, &self.values);
        warnings.extend(warnings::settings(self.observed, &self.items, &self.hazards));
        let needs_root = |planned: &PlannedGuard| matches!(planned.guard, Guard::RunsAsRoot { .. });
        if !requires.iter().any(needs_root) {
            warnings.extend(warnings::services_without_root(self.observed, &self.items));
        }
        warnings.extend(warnings::futile_starts(self.observed, &self.items));
        warnings.extend(warnings::other_datastores(self.observed));
        warnings.extend(client_port_warning(self.observed));
        warnings.extend(listener_warnings(self.observed));
        warnings.extend(warnings::unreachable(&self.unreachable));
        warnings.append(&mut self.warnings);
        Ok(Plan {
            version: Format::PLAN.newest,
            tool: request.tool.to_owned(),
            run: request.run.to_owned(),
            runbook: request.checked.name().to_owned(),
            about: request.checked.about().to_owned(),
            sources: self.sources(),
            cluster: self.prepared.cluster.clone(),
            parameters: self.listed_values(),
            programs_run: self.programs_run(),
            targets: self.targets(),
            members: self.observed.specs.clone(),
            locks: self.prepared.locks.clone(),
            quorum_before: self.observed.quorum(),
            converged,
            requires,
            items: std::mem::take(&mut self.items),
            failure_steps: std::mem::take(&mut self.failure_steps),
            on_failure: match request.checked.on_failure() {
                OnFailure::Pause => plan::OnFailure::Pause,
                OnFailure::Rollback => plan::OnFailure::Rollback,
                OnFailure::RollbackBeforeIrreversible => {
                    plan::OnFailure::RollbackBeforeIrreversible
                }
            },
            then,
            load_ms: load_ms(self.observed),
            losses: Vec::new(),
            forecast: std::mem::take(&mut self.pacing.forecast),
            warnings,
            details: self.details.drain(..).collect(),
        })
    }

    fn sources(&self) -> Vec<Source> {
        self.prepared
            .request
            .checked
            .sources()
            .iter()
            .map(|s| host_files::source_file(&s.name, &s.text))
            .collect()
    }

    fn targets(&self) -> BTreeMap<String, Vec<HostName>> {
        let declared = self.prepared.request.checked.targets().iter();
        let runbook = self.prepared.request.checked;
        let of_calls = self.calls.targets.clone().into_iter();
        declared
            .filter_map(|t| match self.values.get(&t.name.value) {
                Some(Value::Hosts(hosts)) => Some((t.name.value.clone(), hosts.clone())),
                _ => None,
            })
            .chain(of_calls.filter(|(name, _)| runbook.is_of_called_runbook(name)))
            .collect()
    }

    /// The scope outside any host's context.
    fn scope<'s>(&'s self, view: &'s View) -> EvalScope<'s> {
        EvalScope {
            cluster: &self.prepared.cluster,
            view: Some(view),
            limit: self.prepared.limit.as_ref(),
            observed: Some(self.observed),
            outdated: Some(&self.outdated),
            large_texts: Some(&self.large_texts),
            parameters: Some(&self.prepared.parameters),
            ..EvalScope::new(&self.prepared.request, self.prepared.group(), &self.values)
        }
    }

    fn plan_guards(&self, used: &[GuardUse], view: &View) -> PlanResult<Vec<PlannedGuard>> {
        used.iter()
            .filter(|g| self.is_in_force(g))
            .map(|g| guards::plan_guard(&self.prepared.request, &self.scope(view), g, &[], view))
            .collect()
    }

    /// The same for conditions that the run doesn't check again.
    fn decide_guards(&self, used: &[GuardUse], view: &View) -> PlanResult<Vec<PlannedGuard>> {
        let scope = self.scope(view);
        used.iter()
            .filter(|g| self.is_in_force(g))
            .map(|g| self.decide_guard(&scope, g, &[]))
            .collect()
    }

    fn decide_guard(
        &self,
        scope: &EvalScope<'_>,
        used: &GuardUse,
        batch: &[HostName],
    ) -> PlanResult<PlannedGuard> {
        let view = scope.view.unwrap_or(self.observed);
        let planned = guards::plan_guard(&self.prepared.request, scope, used, batch, view)?;
        freshness::check_condition(scope, &planned.guard, &used.condition)?;
        Ok(planned)
    }

    /// False for a hook's policy if the hooks are left out.
    fn is_in_force(&self, used: &GuardUse) -> bool {
        !(used.is_of_hook && self.prepared.request.overrides.contains_key(WITHOUT_HOOKS))
    }

    /// Why there is nothing to do, if all guards of `done when` hold where their runbook begins.
    fn converged(&self, used: &[GuardUse]) -> PlanResult<Option<String>> {
        let planned = self.decide_guards(used, self.start_view())?;
        if planned.is_empty() || !planned.iter().all(|g| g.verdict.holds()) {
            return Ok(None);
        }

        let mut reasons = Vec::new();
        for (used, planned) in used.iter().zip(&planned) {
            if self.forcing_parameter(used).is_none() {
                reasons.push(planned.verdict.headline().to_owned());
            }
        }
        let forcing = used.iter().filter_map(|used| self.forcing_parameter(used));
        if self.repeats_restore(&planned, forcing.clone().next())? {
            return Ok(None);
        }
        reasons.extend(forcing.map(|name| format!("to run it anyway, add `-e {name}=true`")));
        Ok(Some(reasons.join("; ")))
    }

    /// The parameter in `not PARAMETER` or `not chosen(PARAMETER)`.
    fn forcing_parameter<'g>(&self, used: &'g GuardUse) -> Option<&'g str> {
        let value = match (&used.condition.value, used.as_built_in()) {
            (_, Some((chosen, true))) => chosen.arguments.get("value")?,
            (Expr::Not(value), None) => value,
            _ => return None,
        };
        let Expr::Name(name) = &value.value else {
            return None;
        };
        let mut parameters = self.prepared.request.checked.parameters().iter();
        parameters.any(|parameter| parameter.name.value == *name).then_some(name)
    }

    fn plan_items(&mut self, items: &[Item]) -> PlanResult<()> {
        for item in items {
            match item {
                Item::Step(step) => self.add_step(step)?,
                Item::Outage { reason, items, .. } => {
                    let reason = self.eval_text(reason)?;
                    self.items.push(PlanItem::OutageBegins { reason });
                    self.in_outage = true;
                    self.plan_items(items)?;
                    self.items.push(PlanItem::OutageEnds);
                    self.in_outage = false;
                }
                Item::Confirm { prompt, span } => {
                    let prompt = self.eval_text(prompt)?;
                    self.add_question(prompt, *span);
                }
                Item::Irreversible { prompt, .. } => {
                    let prompt = self.eval_text(prompt)?;
                    self.items.push(PlanItem::Irreversible { prompt });
                }
                Item::Ensure(used) if !self.is_in_force(used) => {}
                Item::Ensure(used) => {
                    let guard = self.plan_ensure(used, &[])?;
                    self.foresee_closing_guard(&guard);
                    self.note_ensure(used, &guard);
                    self.items.push(PlanItem::Ensure(Box::new(guard)));
                }
                Item::Block { kind, items, span } => self.plan_block(kind, items, *span)?,
                // Loops are unrolled before.
                Item::For { items, .. } => self.plan_items(items)?,
                Item::ProcedureCall { items, span, .. } => {
                    self.outdated.pass(*span);
                    self.calling_lines.push(*span);
                    self.plan_items(items)?;
                    self.calling_lines.pop();
                }
            }
        }
        Ok(())
    }

    fn plan_body(&mut self) -> PlanResult<()> {
        let runbook = self.prepared.request.checked;
        self.pass_declarations(|name| !runbook.is_of_called_runbook(name));
        self.plan_lines(runbook.body())?;
        self.store_remaining_backups();
        self.check_final_trust();
        self.warn_of_remaining_alarm();
        // A failure can come at any point, so its steps can't count on what the others do.
        let after_run = std::mem::replace(&mut self.prediction, Prediction::new(self.observed));
        self.is_beside_work = true;
        let steps = runbook.failure_steps().iter().map(|step| self.plan_step(step));
        self.failure_steps = steps.collect::<PlanResult<_>>()?;
        self.prediction = after_run;
        Ok(())
    }

    /// The members count as healthy in spite of this alarm, so nothing else would mention it.
    fn warn_of_remaining_alarm(&mut self) {
        let has_alarm = |view: &View| view.cluster.serving().any(|(_, s)| s.has_alarm("NOSPACE"));
        if has_alarm(self.observed) && has_alarm(&self.prediction.view) {
            self.warn(
                "writes fail because of a NOSPACE alarm, which this run doesn't clear".to_owned(),
            );
        }
    }

    /// Plans all items. If that fails but guards refuse the cluster anyway, the plan only reports
    /// the guards.
    fn plan_items_or_refuse(&mut self, requires: &mut Vec<PlannedGuard>) -> PlanResult<()> {
        let planned = self.plan_body();
        let of_runbooks = std::mem::take(&mut self.calls.requires);
        requires.extend(of_runbooks.into_values().flatten());
        self.defer_program_guards(requires);
        // On a blank host, such a guard only fails because the error has prevented the installation.
        let mut hosts = self.observed.specs.keys();
        let has_blank = hosts
            .any(|host| self.observed.installation(host).is_some_and(|found| found.is_blank()));
        let sets_up = has_blank && walk::uses(self.prepared.request.checked, Verb::Install);
        let is_own_reason =
            |g: &PlannedGuard| g.refuses() && !(sets_up && later_programs::is_about_programs(g));
        if planned.is_err() || requires.iter().any(PlannedGuard::refuses) {
            requires.splice(0..0, self.installation_mismatch());
        }
        match planned {
            Err(problem) if requires.iter().any(is_own_reason) => {
                self.warn(match &*problem.kind {
                    PlanErrorKind::Verb { why, help } | PlanErrorKind::Fault { why, help } => {
                        format!("no step is planned: {why}; {help}")
                    }
                    other => format!("no step is planned: {other}"),
                });
                self.items.clear();
                self.tally = tally::Tally::default();
                self.implied.clear();
                Ok(())
            }
            other => other,
        }
    }

    /// A member that the inventory lacks is only removed after a prompt that names it.
    fn confirm_hostless_removals(&mut self) {
        let work = self.earlier_steps().flat_map(|step| &step.work);
        let removed =
            work.flat_map(|work| &work.actions).filter_map(|planned| match &planned.action {
                Action::ChangeCluster {
                    change: ClusterChange::RemoveMember { name, peer_urls, .. },
                    ..
                } if HostName::new(name).is_hostless() => {
                    Some(format!("{name} at {}", peer_urls.join(",").escape_debug()))
                }
                _ => None,
            });
        let removed: Vec<_> = removed.collect();
        let prompt = match removed.as_slice() {
            [] => return,
            [one] => format!(
                "Remove the member {one} for good? The inventory lacks it, and the cluster has lost contact with it."
            ),
            all => format!(
                "Remove the members {} for good? The inventory lacks them, and the cluster has lost contact with them.",
                all.join(" and ")
            ),
        };
        self.items.insert(0, PlanItem::Confirm { prompt });
    }

    /// Lets the operator confirm programs with unknown effects before anything starts.
    fn confirm_opaque_programs(&mut self) {
        let is_opaque = |step: &&PlanStep| {
            let mut actions = step.work.iter().flat_map(|work| &work.actions);
            actions.any(|action| action.change == Change::Opaque)
        };
        let steps = self.items.iter().filter_map(|item| match item {
            PlanItem::Step(step) => Some(step.as_ref()),
            _ => None,
        });
        let numbers: Vec<_> = steps
            .chain(&self.failure_steps)
            .filter(is_opaque)
            .map(|s| self.shown_number(s.number).to_string())
            .collect();
        let prompt = match numbers.as_slice() {
            [] => return,
            [one] => format!("Run the shell command of step {one}? What it changes isn't known."),
            all => format!(
                "Run the shell commands of steps {}? What they change isn't known.",
                all.join(", ")
            ),
        };
        self.items.insert(0, PlanItem::Confirm { prompt });
    }

    fn plan_ensure(&mut self, used: &GuardUse, batch: &[HostName]) -> PlanResult<PlannedGuard> {
        let view = &self.prediction.view;
        let request = &self.prepared.request;
        let scope = EvalScope {
            step_hosts: (!batch.is_empty() && guards::lone_built_in(used).is_none())
                .then_some(batch),
            ..self.scope(view)
        };
        let guard = guards::plan_guard(request, &scope, used, batch, view)?;
        self.note_awaited_values(used, &guard);
        self.has_waited |= guard.guard.runs_programs() || guard.guard.readings().next().is_some();
        let verdict = if guard.guard.is_constant() {
            guard.verdict
        } else if guards::is_left_to_run(&guard.guard) || guard.guard.readings().next().is_some() {
            PlannedVerdict::left_to_run()
        } else {
            guard.verdict.expected()
        };
        Ok(PlannedGuard { verdict, ..guard })
    }

    /// Evaluates a text for people. Unknown values are marked in it instead of failing the plan.
    fn eval_text(&self, node: &Node<Expr>) -> PlanResult<String> {
        let view = &self.prediction.view;
        Ok(match eval(&self.scope(view), node)? {
            Value::Unknown(why) => format!("(unknown: {why})"),
            value => value.text().unwrap_or_default(),
        })
    }

    /// Whether a line is in a shipped runbook or library.
    fn is_shipped(&self, line: Span) -> bool {
        let source = self.prepared.request.checked.sources().get(line.source);
        source.is_some_and(|source| source.name.starts_with(plan::EMBEDDED))
    }

    fn shown_number(&self, number: usize) -> usize {
        let skipped = self.tally.skipped_before(number);
        plan::shown_number(self.failure_steps.iter(), number).saturating_sub(skipped)
    }

    /// For what only explains the plan. It is shown with `-v`.
    fn explain(&mut self, text: String) {
        if !text.is_empty() {
            self.details.insert(text);
        }
    }

    /// For what may change the reviewer's decision. A harm that nobody has asked for is refused
    /// instead, because `--yes` reads no warning.
    fn warn(&mut self, text: String) {
        if !text.is_empty() && !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }
}

/// Describes the first guard that doesn't hold.
fn first_failure(planned: &[PlannedGuard]) -> Option<String> {
    planned.iter().find(|g| !g.verdict.holds()).map(|g| {
        let what = match *g.verdict {
            Verdict::Unknown { .. } => "is unknown",
            _ => "does not hold",
        };
        format!("`{}` {what}: {}", g.text, g.verdict.headline())
    })
}
