//! Plans a step on the predicted state: its hosts, its guards, and the work on each host.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{self, Call, GuardUse, Limit, Step};
use runbook_model::action::Action;
use runbook_model::cluster::MemberProbe;
use runbook_model::guard::hints::REPAIR;
use runbook_model::guard::{Decided, Guard, PlannedVerdict, ReplacedFile, Verdict, needs};
use runbook_model::host::HostName;
use runbook_model::installation::{hazards_of_work, is_program};
use runbook_model::plan::{
    Change, HostWork, OnUnreachable, Place, PlanStep, PlannedAction, PlannedGuard, Strategy,
};
use runbook_model::reasons::SkipReason;
use runbook_model::step_role::StepRole;
use runbook_model::view::View;

use super::hazard_check::HazardCheck;
use super::implied_guards::implied_guard;
use super::limited_members::{is_for_cluster, refuse_dropped_work};
use super::messages::{PlannedLine, choose_moments, is_print};
use super::{PlanBuilder, first_failure};
use crate::error::{PlanErrorKind, PlanResult, SpannedError, to_place};
use crate::eval::{EvalScope, eval_hosts};
use crate::limits::{limit_ms, with_numbers};
use crate::outdated::Subject;
use crate::prepare::eval_arguments;
use crate::program;
use crate::value::Value;
use crate::verbs::{self, PackageLists, VerbContext, Work};
use crate::{guards, targets, template, walk};

/// Default time limit for one host's part of a step, in milliseconds: every wait has a limit.
pub(super) const DEFAULT_TIMEOUT_MS: u64 = 300_000;

/// Default pause between attempts, in milliseconds.
const DEFAULT_RETRY_PAUSE_MS: u64 = 1_000;

const NO_HOST: &str = "there is no host to work on";

impl<'a> PlanBuilder<'a> {
    /// Plans a step, and applies it to the prediction.
    pub(super) fn plan_step(&mut self, step: &Step) -> PlanResult<PlanStep> {
        self.step_count += 1;
        self.step_only_prints = step.calls.iter().all(is_print);
        self.outdated.position = (self.step_count, step.span);
        let planned = self.plan_numbered_step(step);
        self.outdated.position = (usize::MAX, step.span);
        planned
    }

    fn plan_numbered_step(&mut self, step: &Step) -> PlanResult<PlanStep> {
        let step = &*with_numbers(&self.scope(self.observed), step)?;
        let scope = EvalScope {
            is_best_limited: step.calls.iter().any(|call| is_for_cluster(call.verb)),
            ..self.scope(&self.prediction.view)
        };
        let mut hosts = eval_hosts(&scope, &step.on)?;
        if let Some(member) = hosts.iter().find(|host| host.is_hostless()) {
            let why = format!("the member {member} has no host that a step could work on");
            let help = "leave it out with `except gone(...)`; a step on another member can `remove-member of` it".to_owned();
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(step.on.span));
        }
        self.check_limit_on_members(step, &hosts)?;
        let is_outside_limit =
            !hosts.is_empty() && !hosts.iter().any(|host| self.prepared.is_allowed(host));
        let unlimited = hosts.clone();
        hosts.retain(|host| self.prepared.is_allowed(host));
        let (left_out, why) = self.leave_out_hosts(step, &mut hosts)?;
        let before = self.members_before();
        let mut planned = self.plan_step_on(step, &hosts)?;
        self.pace(step, &mut planned, &before)?;
        for name in step.calls.iter().filter_map(program::gives) {
            self.givers.insert(name.to_owned(), (planned.number, hosts.clone()));
        }
        for guard in planned.requires.iter_mut().chain(&mut planned.ensures) {
            guard.guard.skip_programs_on(&left_out);
        }
        if is_outside_limit {
            // Any other reason is a `when` that doesn't hold.
            if planned.skipped == Some(SkipReason::NotNeeded(NO_HOST.to_owned())) {
                refuse_dropped_work(step, &unlimited)?;
            }
            let why = "`--limit` leaves out its hosts".to_owned();
            planned.skipped = Some(SkipReason::NotNeeded(why));
        } else if !left_out.is_empty() && hosts.is_empty() {
            planned.skipped = Some(SkipReason::NotNeeded(why));
        } else if !left_out.is_empty() && planned.skipped.is_none() {
            let number = self.shown_number(planned.number);
            self.explain(format!("step {number} leaves out hosts: {why}"));
        }
        Ok(planned)
    }

    fn plan_step_on(&mut self, step: &Step, hosts: &[HostName]) -> PlanResult<PlanStep> {
        let view = &self.prediction.view;
        let batch = &first_batch(step, hosts, view);
        let request = &self.prepared.request;
        let changed_steps = self.decide_changed(step)?;
        let scope = EvalScope {
            step_hosts: Some(hosts),
            changed_steps: Some(&changed_steps),
            ..self.scope(view)
        };
        let when = step
            .when
            .iter()
            .filter(|g| !self.chooses_hosts(g))
            .map(|g| self.decide_guard(&scope, g, batch))
            .collect::<PlanResult<Vec<_>>>()?;
        // A step without verbs has no batches: its conditions are checked once, for all hosts.
        let next_hosts = |guard: &GuardUse| {
            if step.calls.is_empty() && guards::lone_built_in(guard).is_none() {
                hosts
            } else {
                batch
            }
        };
        let requires = step
            .requires
            .iter()
            .filter(|g| self.is_in_force(g))
            .map(|g| guards::plan_guard(request, &scope, g, next_hosts(g), view))
            .map(|g| g.map(|g| self.mark_predicted(g)))
            .collect::<PlanResult<Vec<_>>>()?;
        if first_failure(&when).is_none() {
            refuse_handover_without_leader(&scope, step)?;
        }
        // An unknown condition must neither run nor skip the step.
        let is_unknown = |g: &&PlannedGuard| matches!(*g.verdict, Verdict::Unknown { .. });
        let undecided = when.iter().filter(is_unknown).cloned();
        self.undecided.extend(undecided);
        let without_hosts = hosts.is_empty().then_some(NO_HOST);
        let skipped = first_failure(&when).or(without_hosts.map(str::to_owned));
        let (retries, retry_pause_ms) = step.retry.unwrap_or((0, DEFAULT_RETRY_PAUSE_MS));
        let mut planned = PlanStep {
            number: self.step_count,
            title: self.eval_text(&step.title)?,
            place: to_place(step.span),
            strategy: planned_strategy(step),
            leader_last: step.leader_last,
            timeout_ms: self.timeout_ms(step)?,
            retries,
            retry_pause_ms,
            on_unreachable: planned_on_unreachable(step),
            undo_on_failure: step.undo_on_failure,
            role: StepRole { may_fail: step.warn_on_failure, ..StepRole::default() },
            requires,
            ensures: Vec::new(),
            work: Vec::new(),
            quorum_after: self.prediction.view.quorum(),
            skipped: skipped.map(SkipReason::NotNeeded),
        };
        if planned.skipped.is_some() {
            return Ok(planned);
        }
        // The run decides how many members may stop at once, and checks a host once it's back.
        if step.strategy != checked::Strategy::RollingQuorumSafe
            && !self.waits_for_host(step, hosts)
        {
            self.record_refusals(&planned.requires);
        }
        self.warn_about_values(&planned);
        self.plan_work_with_awaited_hosts(step, hosts, &mut planned)?;
        self.check_started_members();
        self.prediction.elect_leaders();
        planned.quorum_after = self.prediction.view.quorum();
        planned.ensures = step
            .ensures
            .iter()
            .map(|g| self.plan_ensure(g, hosts))
            .collect::<PlanResult<Vec<_>>>()?;
        Ok(planned)
    }

    fn timeout_ms(&self, step: &Step) -> PlanResult<u64> {
        let default = Limit::Fixed(DEFAULT_TIMEOUT_MS);
        let limit = step.timeout.as_ref().unwrap_or(&default);
        limit_ms(&self.scope(self.observed), limit)
    }

    /// Records guards that are certain to refuse this step, so that the run doesn't even start.
    pub(super) fn record_refusals(&mut self, requires: &[PlannedGuard]) {
        let refuses = |g: &&PlannedGuard| {
            let is_violated = matches!(*g.verdict, Verdict::Violated { .. });
            // The steps of earlier runbooks count as done: a command of its own would refuse, too.
            let at_start = g.verdict_on(self.start_view()).predicted();
            let is_certain = is_unaffected(g, self.observed) || g.verdict == at_start;
            g.is_binding() && is_violated && is_certain
        };
        if !self.is_opaque {
            let refusing: Vec<_> = requires.iter().filter(refuses).cloned().collect();
            self.certain_refusals.extend(refusing);
        }
    }

    /// Records what would go wrong in a host's work.
    fn record_hazards(&mut self, host: &HostName, from: HazardCheck, actions: &[PlannedAction]) {
        let HazardCheck::From(first, facts) = from else {
            return;
        };
        let (earlier, actions) = actions.split_at(first);
        if earlier.iter().any(is_program) {
            return;
        }
        let installation = self.observed.installation_on_host(host);
        let observed = installation.map(|found| found.hazards()).unwrap_or_default();
        for hazard in hazards_of_work(&self.prediction.view, host, *facts, actions) {
            // The operator needs the line as it is now, not after the run has rewritten the file.
            let now = observed.iter().find(|now| now.help == hazard.help);
            let hazard = now.cloned().unwrap_or(hazard);
            if !self.hazards.contains(&hazard) {
                self.hazards.push(hazard);
            }
        }
    }

    /// Marks a verdict as predicted if earlier steps affect it.
    pub(super) fn mark_predicted(&self, guard: PlannedGuard) -> PlannedGuard {
        let view = &self.prediction.view;
        let mut snapshots = needs(&guard.guard, &view.specs).snapshots.into_keys();
        let is_unsaved = snapshots.any(|path| view.created_files.contains(path.as_str()));
        let awaits_measurement = |part: &&Guard| part.rules().decided == Decided::AfterMeasuring;
        let verdict = match guard.guard {
            _ if guards::is_left_to_run(&guard.guard) => PlannedVerdict::left_to_run(),
            _ if self.may_change_values(&guard.guard) => guard.verdict.expected(),
            _ if guard.guard.built_ins().iter().any(awaits_measurement) => guard.verdict.expected(),
            _ if is_unsaved && matches!(*guard.verdict, Verdict::Unknown { .. }) => {
                guard.verdict.expected()
            }
            _ if is_unaffected(&guard, self.observed) => return guard,
            _ => guard.verdict.predicted(),
        };
        PlannedGuard { verdict, ..guard }
    }

    pub(super) fn plan_work(
        &mut self,
        step: &Step,
        hosts: &[HostName],
        planned: &mut PlanStep,
    ) -> PlanResult<()> {
        let mut notes = StepNotes::default();
        let mut details = StepNotes::default();
        let mut unreachable = Vec::new();
        let mut defragmented = Vec::new();
        // The order matters for leaders: they must not hand over to a member whose turn comes
        // later.
        for host in &in_run_order(step, hosts, &self.prediction.view) {
            if self.prediction.view.facts(host).is_none() {
                unreachable.push(host.clone());
                continue;
            }
            let mut hazards = if self.is_opaque { HazardCheck::Off } else { HazardCheck::NotYet };
            let mut actions: Vec<PlannedAction> = Vec::new();
            let mut lines = Vec::new();
            let mut turn = HostTurn {
                host,
                step_hosts: hosts,
                changed: false,
                surely_changed: false,
                needs_restart: false,
            };
            for call in &step.calls {
                let work = self.plan_call(step, call, turn, (&mut hazards, actions.len()))?;
                turn.add(&work);
                self.check_computed_unit(step, planned, call, host, &work.actions)?;
                if call.verb == Verb::Uninstall && !work.actions.is_empty() {
                    self.calls.uninstalled.insert(host.clone());
                }
                for guard in work.requires {
                    match guard {
                        Guard::RoomToDefragment { members } => defragmented.extend(members),
                        guard => self.add_implied_guard(guard, to_place(call.span)),
                    }
                }
                notes.add(host, work.notes);
                details.add(host, work.details);
                lines.push(PlannedLine::new(call, &work.actions, work.changes));
                actions.extend(work.actions);
            }
            choose_moments(&mut actions, &lines)?;
            self.record_hazards(host, hazards, &actions);
            if step.strategy == checked::Strategy::Rolling(1) {
                self.check_started_members();
            }
            if !actions.is_empty() {
                planned.work.push(HostWork { host: host.clone(), actions });
            }
        }
        if !defragmented.is_empty() {
            planned.requires.push(self.room_to_defragment(defragmented, planned.place));
        }
        let position = |host: &HostName| hosts.iter().position(|h| h == host);
        planned.work.sort_by_key(|work| position(&work.host));
        unreachable.sort_by_key(position);
        let all_reachable = unreachable.is_empty();
        if planned.on_unreachable != OnUnreachable::Skip && !step.warn_on_failure {
            self.required_hosts.extend(unreachable.iter().cloned());
        }
        self.unreachable.extend(unreachable);
        let notes = notes.texts(hosts);
        let details = details.texts(hosts);
        if planned.work.is_empty() && step.ensures.is_empty() && all_reachable {
            let why = Some([notes, details].concat().join("; ")).filter(|why| !why.is_empty());
            planned.skipped = why.map(SkipReason::NotNeeded);
        } else {
            notes.into_iter().for_each(|note| self.warn(note));
            details.into_iter().for_each(|text| self.explain(text));
        }
        Ok(())
    }

    /// Requires space for defragmentation. How much is known only when the step starts: an earlier
    /// compaction may free most of the database.
    fn room_to_defragment(&mut self, members: Vec<HostName>, at: Place) -> PlannedGuard {
        let guard = Guard::RoomToDefragment { members };
        let guard = implied_guard(guard, self.observed, at, self.prepared.request.overrides);
        let verdict = guard.verdict_on(&self.prediction.view);
        let guard = if matches!(*verdict, Verdict::Unknown { .. }) {
            PlannedGuard { verdict: PlannedVerdict::left_to_run(), ..guard }
        } else {
            self.mark_predicted(PlannedGuard { verdict, ..guard })
        };
        self.record_refusals(std::slice::from_ref(&guard));
        guard
    }

    /// Adds a guard of a verb, which is checked before the run starts. Guards that differ only in
    /// their hosts are merged.
    fn add_implied_guard(&mut self, guard: Guard, at: Place) {
        if let Guard::ToolsPresent { members, tools } = &guard {
            let same = self.implied.iter_mut().find_map(|(known, _)| match known {
                Guard::ToolsPresent { members, tools: others } if others == tools => Some(members),
                _ => None,
            });
            if let Some(known) = same {
                for host in members {
                    if !known.contains(host) {
                        known.push(host.clone());
                    }
                }
                return;
            }
        }
        if let Guard::ForeignFilesKept { files } = &guard {
            let known = self.implied.iter_mut().find_map(|(known, _)| match known {
                Guard::ForeignFilesKept { files } => Some(files),
                _ => None,
            });
            if let Some(known) = known {
                let same =
                    |a: &ReplacedFile, b: &ReplacedFile| (&a.host, &a.path) == (&b.host, &b.path);
                let new = files.iter().filter(|f| !known.iter().any(|k| same(k, f)));
                let new: Vec<_> = new.cloned().collect();
                known.extend(new);
                return;
            }
        }
        if let Guard::DiskFree { hosts, bytes, path } = &guard {
            // What a step uploads is removed before the next one.
            let own = self.implied.iter_mut().find_map(|(known, _)| match known {
                Guard::DiskFree { hosts: known, bytes: room, path: at }
                    if at == path && hosts.iter().all(|host| known.contains(host)) =>
                {
                    Some(room)
                }
                _ => None,
            });
            if let Some(room) = own {
                *room = (*room).max(*bytes);
                return;
            }
            let same = self.implied.iter_mut().find_map(|(known, _)| match known {
                Guard::DiskFree { hosts, bytes: room, path: at }
                    if (&*room, &*at) == (bytes, path) =>
                {
                    Some(hosts)
                }
                _ => None,
            });
            if let Some(known) = same {
                known.extend(hosts.iter().cloned());
                return;
            }
        }
        if !self.implied.iter().any(|(known, _)| *known == guard) {
            self.implied.push((guard, at));
        }
    }

    /// Plans a verb on a host, and applies its actions to the prediction. `earlier` is the number of the
    /// step's actions on that host so far.
    fn plan_call(
        &mut self,
        step: &Step,
        call: &Call,
        turn: HostTurn<'_>,
        (hazards, earlier): (&mut HazardCheck, usize),
    ) -> PlanResult<PlannedCall> {
        self.outdated.position.1 = call.span;
        self.forget_old_data(turn.host, call.verb);
        let mut work = self.verb_work(step, call, turn)?;
        self.suit_blank_host(turn.host, call.verb, &mut work);
        self.has_waited |= self.may_wait(call);
        let own_undo = match &call.undo {
            None => None,
            Some(_) if work.actions.iter().all(|d| changes_nothing(&d.change)) => Some(Vec::new()),
            Some(undo) => Some(self.plan_undo(step, undo, turn)?),
        };
        let mut actions: Vec<PlannedAction> = work
            .actions
            .into_iter()
            .map(|draft| PlannedAction {
                action: draft.action,
                summary: draft.summary,
                change: draft.change,
                undo: draft.undo,
                place: to_place(call.span),
            })
            .collect();
        if let Some(undo) = own_undo {
            replace_undo(&mut actions, undo);
        }
        hazards.note(&self.prediction.view, turn.host, earlier, &actions);
        for planned in actions.iter().filter(|one| turn.host.is_here() && one.may_change()) {
            if let Action::Shell { creates, .. } = &planned.action {
                self.named_here.extend(planned.action.program_words().chain(creates.clone()));
            }
        }
        for action in actions.iter_mut().filter(|_| !turn.host.is_here()) {
            self.check_paths(step, turn.host, &action.action, turn.changed)
                .and_then(|()| self.refuse_replacing_open_data(turn.host, action))
                .map_err(|problem| problem.at(call.span))?;
            self.predict_room(turn.host, call.verb, action);
            if let Action::Upload { dest, .. } = &action.action
                && dest.contains(self.prepared.request.run)
            {
                let uploads = self.uploads.entry(turn.host.clone()).or_default();
                uploads.push(dest.clone());
            }
            let is_shell = matches!(action.action, Action::Shell { .. });
            self.is_opaque |= is_shell && !changes_nothing(&action.change);
            self.has_own_program |= call.verb == Verb::Shell && !changes_nothing(&action.change);
            if call.verb == Verb::Shell {
                let lists = self.package_lists.entry(turn.host.clone()).or_default();
                *lists = PackageLists::after(action).max(*lists);
            }
            let prediction = &mut self.prediction;
            prediction.trust.apply(
                turn.host,
                &action.action,
                &prediction.view,
                self.prepared.request.files,
            );
            prediction.apply(turn.host, &action.action);
            if !is_shell || !changes_nothing(&action.change) {
                let files = self.prepared.request.files;
                prediction.note_settings_edit(turn.host, call.verb, &action.action, files);
            }
        }
        let changes = actions.iter().flat_map(|planned| self.note_change(call, turn.host, planned));
        Ok(PlannedCall {
            changes: changes.collect(),
            actions,
            requires: work.requires,
            notes: work.notes,
            details: work.details,
            only_lists_members: work.only_lists_members,
        })
    }

    /// Plans the runbook's own undo, on the same facts as the call that it undoes.
    fn plan_undo(
        &self,
        step: &Step,
        calls: &[Call],
        turn: HostTurn<'_>,
    ) -> PlanResult<Vec<Action>> {
        let mut out = Vec::new();
        let turn = HostTurn { changed: true, surely_changed: true, needs_restart: true, ..turn };
        for call in calls {
            let work = self.verb_work(step, call, turn)?;
            out.extend(work.actions.into_iter().map(|d| d.action));
        }
        Ok(out)
    }

    fn verb_work(&self, step: &Step, call: &Call, turn: HostTurn<'_>) -> PlanResult<Work> {
        let host = turn.host;
        let Some(facts) = self.prediction.view.facts(host) else {
            return Ok(Work::default());
        };
        let member = self.prediction.moved_member(host).or(self.prepared.member_for(call, host));
        let scope = EvalScope { host: Some(host), member, ..self.scope(&self.prediction.view) };
        let arguments: BTreeMap<&'static str, Value> = eval_arguments(&scope, call)?;
        let script = match call.arguments.get("script") {
            Some(node) if call.verb == Verb::Shell => Some(self.script(&scope, call, node)?),
            _ => None,
        };
        let context = VerbContext {
            call: verbs::VerbCall {
                run: self.prepared.run_context(),
                host,
                member,
                arguments: &arguments,
                locals: &template::locals(&scope, call)?,
            },
            facts,
            line: call,
            view: &self.prediction.view,
            observed: self.observed,
            at_start: self.start_view(),
            scope,
            step_hosts: turn.step_hosts,
            changed: turn.changed,
            surely_changed: turn.surely_changed,
            needs_restart: turn.needs_restart,
            follows_program: self.has_own_program,
            follows_wait: self.has_waited,
            settings_edits: self.prediction.settings_edits(host),
            follows_changes: call.verb == Verb::MoveLeader && !self.tally.changed_hosts.is_empty(),
            follows_uninstall: self.calls.uninstalled.contains(host),
            may_be_blank: self.reinstalls.may_be_blank(host),
            named_here: &self.named_here,
            uploads: self.uploads.get(host).map_or(&[], Vec::as_slice),
            finds_restart: &|| walk::restarts_after(step, call),
            edited_files: &self.edited_files,
            timeout_ms: self.timeout_ms(step)?,
            script: script.as_ref(),
            package_lists: self.package_lists.get(host).copied().unwrap_or_default(),
        };
        let work = verbs::runtime::instead_of(call.verb, &context).transpose();
        let work = work.unwrap_or_else(|| (verbs::definition(call.verb).work)(&context));
        let mut work = work.map_err(|p| p.at(call.span))?;
        if matches!(call.verb, Verb::Configure | Verb::InstallCertificates) {
            verbs::neighbors::check(&context, &work).map_err(|p| p.at(call.span))?;
        }
        // A program of the runbook may have installed anything.
        if !self.has_own_program {
            work.requires.extend(verbs::programs::require(&context, &work));
        }
        if call.verb == Verb::Install && self.prepared.member(host).is_none() {
            verbs::programs::settle_without_member(&context, &mut work)
                .map_err(|p| p.at(call.span))?;
        }
        Ok(work)
    }
}

/// A host of a step, at the point where a verb is planned.
#[derive(Clone, Copy)]
struct HostTurn<'t> {
    host: &'t HostName,
    /// All hosts of the step.
    step_hosts: &'t [HostName],
    /// As in [`VerbContext`].
    changed: bool,
    surely_changed: bool,
    needs_restart: bool,
}

impl HostTurn<'_> {
    fn add(&mut self, work: &PlannedCall) {
        for PlannedAction { change, .. } in &work.actions {
            self.changed |= !changes_nothing(change);
            self.surely_changed |= matches!(change, Change::Changes { .. });
            self.needs_restart |= !work.only_lists_members && !changes_nothing(change);
        }
    }
}

/// Notes of verbs, and the hosts that they are about.
#[derive(Default)]
struct StepNotes(Vec<(String, Vec<HostName>)>);

impl StepNotes {
    fn add(&mut self, host: &HostName, notes: Vec<String>) {
        for note in notes {
            match self.0.iter_mut().find(|(known, _)| *known == note) {
                Some((_, hosts)) => hosts.push(host.clone()),
                None => self.0.push((note, vec![host.clone()])),
            }
        }
    }

    /// One text per note. It names its hosts unless it is about all hosts of the step.
    fn texts(self, all: &[HostName]) -> Vec<String> {
        self.0
            .into_iter()
            .map(|(note, hosts)| {
                let named = hosts.iter().all(|h| note.contains(&format!("`{h}`")));
                if named || hosts.len() == all.len() {
                    note
                } else {
                    format!("{note} ({})", targets::join_names(&hosts))
                }
            })
            .collect()
    }
}

struct PlannedCall {
    actions: Vec<PlannedAction>,
    /// The values that the actions may change.
    changes: Vec<Subject>,
    requires: Vec<Guard>,
    notes: Vec<String>,
    details: Vec<String>,
    only_lists_members: bool,
}

const fn planned_on_unreachable(step: &Step) -> OnUnreachable {
    match step.on_unreachable {
        checked::OnUnreachable::Fail => OnUnreachable::Fail,
        checked::OnUnreachable::Wait(limit_ms) => OnUnreachable::Wait { limit_ms },
        checked::OnUnreachable::Skip => OnUnreachable::Skip,
    }
}

/// Whether a guard's verdict is the same on the observed state.
fn is_unaffected(guard: &PlannedGuard, observed: &View) -> bool {
    guard.verdict == guard.verdict_on(observed)
}

const fn changes_nothing(change: &Change) -> bool {
    matches!(change, Change::None { .. } | Change::Reads)
}

/// Replaces the verb's undo by the runbook's own, on the first action that changes anything.
fn replace_undo(actions: &mut [PlannedAction], undo: Vec<Action>) {
    for action in actions.iter_mut() {
        action.undo.clear();
    }
    if let Some(first) = actions.iter_mut().find(|a| !changes_nothing(&a.change)) {
        first.undo = undo;
    }
}

const fn planned_strategy(step: &Step) -> Strategy {
    match step.strategy {
        checked::Strategy::Parallel => Strategy::Parallel,
        checked::Strategy::Rolling(batch) => Strategy::Rolling { batch },
        checked::Strategy::RollingQuorumSafe => Strategy::RollingQuorumSafe,
    }
}

fn first_batch(step: &Step, hosts: &[HostName], view: &View) -> Vec<HostName> {
    let mut hosts = in_run_order(step, hosts, view);
    let size = match step.strategy {
        checked::Strategy::Parallel => hosts.len(),
        checked::Strategy::Rolling(batch) => batch.min(hosts.len()),
        checked::Strategy::RollingQuorumSafe => hosts.len().min(1),
    };
    hosts.truncate(size);
    hosts
}

/// The hosts in the order in which the run works on them.
fn in_run_order(step: &Step, hosts: &[HostName], view: &View) -> Vec<HostName> {
    let mut hosts = hosts.to_vec();
    if step.leader_last {
        let rank = |host: &HostName| match view.cluster.members.get(host) {
            Some(MemberProbe::Serving(s)) if !view.votes.is_healthy_voter(s) => 0,
            Some(MemberProbe::Serving(s)) if s.leader == s.member_id => 2,
            Some(MemberProbe::Serving(_)) => 1,
            _ => 0,
        };
        hosts.sort_by_key(rank);
    }
    hosts
}

/// `check` lets a step with `move-leader to` work on `leader(...)`, which may be empty.
fn refuse_handover_without_leader(scope: &EvalScope<'_>, step: &Step) -> PlanResult<()> {
    let is_handover = |call: &Call| call.verb == Verb::MoveLeader && !call.arguments.is_empty();
    let hands_over = step.on.value.calls("leader") && step.calls.iter().any(is_handover);
    if !hands_over || !eval_hosts(scope, &step.on)?.is_empty() {
        return Ok(());
    }
    let why = "none of these hosts is the leader, so none can hand over".to_owned();
    let help = format!(
        "{REPAIR}; to skip the step instead, declare its hosts as a target with `expect any`"
    );
    Err(SpannedError::from(PlanErrorKind::Fault { why, help }).at(step.on.span))
}
