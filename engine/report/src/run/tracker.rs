//! The state of a run, computed from its events.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::Outcome;
use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::impasse::Headway;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard};
use runbook_model::quorum::Quorum;

use super::Availability;
use crate::plan::{NO_CLUSTER, absence, creates_cluster, describe_quorum, starts_without_cluster};
use crate::style::Style;

#[derive(Clone, Debug, Default)]
pub struct Tracker {
    /// Leaves out what `repair` says itself before and after the run.
    pub is_brief: bool,
    /// Gives each step its own lines, even if the plan has nothing to change in it, and shows the
    /// whole output of a failed action.
    pub is_verbose: bool,
    /// The options with which another command reaches the run's cluster. A journal doesn't have them.
    pub cluster_flags: Option<String>,
    pub(super) idle_series: Vec<Vec<usize>>,
    /// Set once the run has started.
    pub plan: Option<Box<Plan>>,
    /// Milliseconds since the epoch.
    pub started_ms: i64,
    pub steps: BTreeMap<usize, StepView>,
    /// As last observed.
    pub quorum: Option<Quorum>,
    pub availability: Availability,
    /// The step in progress, and the time of its last event.
    running: Option<(usize, i64)>,
    /// The cluster has had quorum during this run.
    pub has_had_quorum: bool,
    /// The last guard that stopped the run.
    pub failed_guard: Option<FailedGuard>,
    /// The last table of each guard, oldest first.
    pub tables: Vec<GuardTable>,
    /// What work has left out.
    pub warnings: Vec<Warning>,
    /// A rollback is in progress.
    pub rolling_back: bool,
    /// How many points of no return have been passed.
    pub points_of_no_return: usize,
    /// The hosts whose lock the run holds.
    pub locked: BTreeSet<HostName>,
    /// Its last process has tried to release them.
    pub has_unlocked: bool,
    /// Those that its last process has locked, and so has reached.
    pub reached: BTreeSet<HostName>,
    /// Its last process is a `resume` or a `rollback`.
    pub(super) is_continued: bool,
    pub end: Option<RunEnd>,
    pub(super) headway: Headway,
    /// Set if a diagnosis after its failure shows that it can't finish.
    pub why_not_resume: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Warning {
    pub text: String,
    /// Set if it is about a step as a whole, such as that it still has to run.
    about_step: Option<usize>,
}

#[derive(Clone, Debug)]
pub struct FailedGuard {
    /// None for a guard outside steps.
    pub step: Option<usize>,
    pub text: String,
    pub verdict: Verdict,
}

/// The table that a guard showed with its verdict.
#[derive(Clone, Debug)]
pub struct GuardTable {
    /// The guard's text.
    pub guard: String,
    pub table: String,
}

#[derive(Clone, Debug, Default)]
pub struct StepView {
    /// Milliseconds since the epoch.
    pub started_ms: i64,
    /// Milliseconds for all its batches and checks, without the time between a stop and a resume.
    pub took_ms: u64,
    pub end: Option<StepEnd>,
    pub hosts: BTreeMap<HostName, HostView>,
}

/// A host's part of a step.
#[derive(Clone, Debug, Default)]
pub struct HostView {
    /// Milliseconds since the epoch.
    pub started_ms: i64,
    /// Index of the running action.
    pub action: usize,
    /// The last line of output.
    pub output: String,
    /// Bytes transferred, and in total.
    pub transfer: Option<(u64, u64)>,
    /// When the transfer was first reported, in milliseconds since the epoch.
    pub transfer_since_ms: i64,
    /// When the last output arrived, in milliseconds since the epoch.
    pub output_ms: i64,
    /// Outcome of each action. Set when all have finished.
    pub outcomes: Option<Vec<Outcome>>,
    /// Outcome of each undo action. Set when all have finished.
    pub undo: Option<Vec<Outcome>>,
    /// Where the host has kept old data, by the index of the action.
    pub kept: BTreeMap<usize, String>,
    /// Duration in milliseconds.
    pub took_ms: u64,
    /// Why it was skipped.
    pub skipped: Option<String>,
}

impl Tracker {
    pub fn fold(records: &[Record]) -> Self {
        let mut tracker = Self::default();
        for record in records {
            tracker.apply(record.at_ms, &record.event);
        }
        tracker
    }

    /// As last observed, without the members that the run has stopped since.
    pub fn current_quorum(&self) -> Option<Quorum> {
        self.quorum.map(|_| self.availability.current())
    }

    /// [`Self::current_quorum`] in words.
    pub fn health(&self) -> Option<String> {
        let quorum = self.current_quorum()?;
        if let Some(plan) = self.plan.as_deref()
            && self.is_forming(quorum)
            && !creates_cluster(plan)
        {
            return Some(absence(plan).to_owned());
        }
        Some(if self.is_forming(quorum) {
            let Quorum { healthy, voters, .. } = quorum;
            format!("{NO_CLUSTER}, {healthy}/{voters} members healthy")
        } else {
            describe_quorum(quorum)
        })
    }

    /// [`Self::health`] in color.
    pub fn styled_health(&self, style: Style) -> Option<String> {
        let quorum = self.current_quorum()?;
        let health = self.health()?;
        Some(if quorum.holds() {
            style.good(health)
        } else if self.is_forming(quorum) {
            health
        } else {
            style.bad(health)
        })
    }

    /// Members of a first deploy aren't a cluster without quorum: they have never had one.
    fn is_forming(&self, quorum: Quorum) -> bool {
        !self.has_had_quorum
            && quorum.is_lost()
            && self.plan.as_deref().is_some_and(starts_without_cluster)
    }

    fn start_step(&mut self, step: usize, at_ms: i64) {
        self.step(step).started_ms = at_ms;
        self.warnings.retain(|one| one.about_step != Some(step));
    }

    /// A warning during a step is about its work, unless its host was left out.
    fn add_warning(&mut self, step: usize, host: &HostName, text: &str) {
        let view = self.steps.get(&step).and_then(|view| view.hosts.get(host));
        let is_about_work = self.running.is_some_and(|(running, _)| running == step)
            && view.is_none_or(|view| view.skipped.is_none());
        self.warnings
            .push(Warning { text: text.to_owned(), about_step: (!is_about_work).then_some(step) });
    }

    fn keep_table(&mut self, guard: &str, verdict: &Verdict) {
        if let Some(table) = verdict.table() {
            self.tables.retain(|known| known.guard != guard);
            self.tables.push(GuardTable { guard: guard.to_owned(), table: table.to_owned() });
        }
    }

    pub fn apply(&mut self, at_ms: i64, event: &Event) {
        self.record(at_ms, event);
        self.time_step(at_ms, event);
        self.headway.apply(event);
        if let Some(plan) = &self.plan {
            self.availability.apply(plan, at_ms, event);
        }
    }

    fn time_step(&mut self, at_ms: i64, event: &Event) {
        match (event, self.running.take()) {
            (Event::StepStarted { step }, _) => self.running = Some((*step, at_ms)),
            (Event::Continued { .. }, _) => self.end = None,
            (_, Some((step, since_ms))) => {
                self.step(step).took_ms += u64::try_from(at_ms - since_ms).unwrap_or(0);
                let has_ended = matches!(event, Event::StepEnded { .. } | Event::RunEnded { .. });
                self.running = (!has_ended).then_some((step, at_ms.max(since_ms)));
            }
            (_, None) => {}
        }
    }

    fn record(&mut self, at_ms: i64, event: &Event) {
        match event {
            Event::RunStarted { plan, .. } => {
                self.plan = Some(plan.clone());
                self.idle_series = super::idle_steps::idle_series(plan);
                self.started_ms = at_ms;
            }
            Event::GuardChecked { step, text, verdict, overridden, .. } => {
                self.keep_table(text, verdict);
                if !self.planned_guard(*step, text).is_some_and(|g| g.warn_only) {
                    let stops_run = !verdict.holds() && overridden.is_none();
                    self.failed_guard = stops_run.then(|| FailedGuard {
                        step: *step,
                        text: text.clone(),
                        verdict: verdict.clone(),
                    });
                }
            }
            Event::StepStarted { step } => self.start_step(*step, at_ms),
            Event::WorkIntended { step, host, undo, .. } => {
                self.host(*step, host).start(at_ms, *undo)
            }
            Event::ActionStarted { step, host, action } => {
                let host = self.host(*step, host);
                host.action = *action;
                host.transfer = None;
            }
            Event::Output { step, host, line, transfer } => {
                self.host(*step, host).add_output(at_ms, line, *transfer)
            }
            Event::WorkEnded { step, host, outcomes, took_ms, undo, .. } => {
                self.host(*step, host).finish(outcomes, *took_ms, *undo);
            }
            Event::HostSkipped { step, host, reason } => {
                self.host(*step, host).skipped = Some(reason.clone())
            }
            Event::DataKept { step, host, action, path } => {
                drop(self.host(*step, host).kept.insert(*action, path.clone()))
            }
            Event::StepEnded { step, end } => self.step(*step).end = Some(*end),
            Event::QuorumSeen { quorum } => {
                self.quorum = Some(*quorum);
                self.has_had_quorum |= quorum.holds();
            }
            Event::StepsReopened { steps } => self.steps.retain(|step, _| !steps.contains(step)),
            Event::Warning { step, host, text } => self.add_warning(*step, host, text),
            Event::RollbackStarted { .. } => self.rolling_back = true,
            Event::IrreversiblePassed => self.points_of_no_return += 1,
            Event::RunEnded { end } => self.end = Some(end.clone()),
            Event::Locked { hosts } => {
                self.locked.extend(hosts.iter().cloned());
                self.reached.extend(hosts.iter().cloned());
            }
            Event::Unlocked { hosts } => {
                self.locked.retain(|host| !hosts.contains(host));
                self.has_unlocked = true;
            }
            Event::Continued { .. } => {
                self.reached.clear();
                self.is_continued = true;
            }
            Event::Confirmed { .. }
            | Event::MembersInspected { .. }
            | Event::KeysWritten { .. }
            | Event::ProgramPrinted { .. }
            | Event::StopRequested => {}
        }
    }

    /// Resets what no longer applies when a run is resumed: its quorum and its end.
    pub fn prepare_for_resume(&mut self) {
        self.quorum = None;
        self.end = None;
        self.has_unlocked = false;
    }

    fn step(&mut self, number: usize) -> &mut StepView {
        self.steps.entry(number).or_default()
    }

    fn host(&mut self, step: usize, host: &HostName) -> &mut HostView {
        self.step(step).hosts.entry(host.clone()).or_default()
    }

    pub fn planned_step(&self, number: usize) -> Option<&PlanStep> {
        self.plan.as_ref()?.all_steps().find(|step| step.number == number)
    }

    /// Finds a guard by its text, in this step or outside steps.
    pub fn planned_guard(&self, step: Option<usize>, text: &str) -> Option<&PlannedGuard> {
        let plan = self.plan.as_ref()?;
        let outside = plan.items.iter().filter_map(|item| match item {
            PlanItem::Ensure(guard) => Some(guard.as_ref()),
            _ => None,
        });
        match step.and_then(|number| self.planned_step(number)) {
            Some(step) => step.requires.iter().chain(&step.ensures).find(|g| g.text == text),
            None => plan.requires.iter().chain(outside).find(|g| g.text == text),
        }
    }

    /// A read-only step is `done`, never `unchanged`.
    pub fn is_read_only(&self, number: usize) -> bool {
        let reads = |action: &PlannedAction| matches!(action.change, Change::Reads);
        self.planned_step(number)
            .is_some_and(|step| step.work.iter().flat_map(|w| &w.actions).all(reads))
    }

    /// Includes the steps for a failure from the first of them on.
    pub fn step_count(&self, current: usize) -> usize {
        match &self.plan {
            Some(plan) if plan.is_failure_step(current) => {
                plan.all_steps().filter(|step| step.skipped.is_none()).count()
            }
            Some(plan) => plan.shown_count(),
            None => 0,
        }
    }

    /// See [`Plan::shown_number`].
    pub fn shown_number(&self, number: usize) -> usize {
        self.plan.as_ref().map_or(number, |plan| plan.shown_number(number))
    }

    pub fn is_skipped(&self, number: usize) -> bool {
        self.planned_step(number).is_some_and(|step| step.skipped.is_some())
    }

    /// The step's title, or its number without a plan.
    pub fn step_title(&self, number: usize) -> String {
        self.planned_step(number)
            .map_or_else(|| format!("step {number}"), |step| step.title.clone())
    }
}

impl HostView {
    fn start(&mut self, at_ms: i64, is_undo: bool) {
        // Keep the outcomes during the undo.
        let outcomes = is_undo.then(|| self.outcomes.take()).flatten();
        // A later attempt finds the old data already moved, unless it was undone.
        let mut kept = std::mem::take(&mut self.kept);
        kept.retain(|_, _| self.undo.is_none());
        *self = Self { started_ms: at_ms, outcomes, kept, ..Self::default() };
    }

    fn add_output(&mut self, at_ms: i64, line: &str, transfer: Option<(u64, u64)>) {
        line.clone_into(&mut self.output);
        if self.transfer.is_none() {
            self.transfer_since_ms = at_ms;
        }
        self.transfer = transfer;
        self.output_ms = at_ms;
    }

    fn finish(&mut self, outcomes: &[Outcome], took_ms: u64, undo: bool) {
        let outcomes = Some(outcomes.to_vec());
        if undo {
            self.undo = outcomes;
        } else {
            self.outcomes = outcomes;
        }
        self.took_ms = took_ms;
        self.transfer = None;
    }

    /// Index and outcome of the action that failed.
    pub fn failure(&self) -> Option<(usize, &Outcome)> {
        first_failure(self.outcomes.as_deref())
    }

    /// Index and outcome of the undo action that failed.
    pub fn undo_failure(&self) -> Option<(usize, &Outcome)> {
        first_failure(self.undo.as_deref())
    }

    pub fn has_changed(&self) -> bool {
        self.outcomes
            .iter()
            .flatten()
            .any(|outcome| matches!(outcome, Outcome::Done { changed: true }))
    }
}

fn first_failure(outcomes: Option<&[Outcome]>) -> Option<(usize, &Outcome)> {
    outcomes?
        .iter()
        .enumerate()
        .find(|(_, outcome)| matches!(outcome, Outcome::Failed { .. } | Outcome::Unknown { .. }))
}
