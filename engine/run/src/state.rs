//! What is known about a run: a fold over its events, the same for a live, a resumed and a replayed
//! run.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{Action, Outcome};
use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::impasse::Headway;
use runbook_model::inspection::Baseline;
use runbook_model::key_restore::WrittenKeys;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep};
use runbook_model::quorum::Quorum;
use runbook_model::reasons::StopReason;
use runbook_model::saved_plan::RunConnections;

use runbook_model::etcd_log::last_words;

/// The state of a run, according to its events.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RunState {
    /// The plan, once the run started.
    pub plan: Option<Box<Plan>>,
    /// `user@host` of who started it.
    pub operator: String,
    /// The turn of the process that wrote the last record.
    pub turn: u32,
    /// Who resumed it or rolled it back, in order.
    pub continued_by: Vec<String>,
    /// The overrides that they gave: reasons by name.
    pub later_overrides: BTreeMap<String, String>,
    /// SHA-256 of the plan file; none: planned on the spot.
    pub plan_digest: Option<String>,
    /// How its hosts were reached when it started, if recorded.
    pub connections: Option<Box<RunConnections>>,
    /// Index of the plan's first unfinished item.
    pub cursor: usize,
    /// Number of the plan's `requires` that passed since the lock was taken, before the first step.
    pub required: usize,
    /// Hosts whose lock this run holds.
    pub locked: BTreeSet<HostName>,
    /// Steps that have started, by number.
    pub steps: BTreeMap<usize, StepState>,
    /// How many points of no return the run has passed.
    pub points_of_no_return: usize,
    /// The operator asked to stop.
    pub stop_requested: bool,
    /// Set if the run is being rolled back: why.
    pub rollback: Option<StopReason>,
    /// The members before the first change. None if they weren't inspected.
    pub baseline: Option<Baseline>,
    /// The hosts that this process continues without, because the operator has attested them as dead.
    /// Unlike the other fields, it isn't in the journal: they may be back for the next process.
    pub left_behind: BTreeSet<HostName>,
    /// As last seen.
    pub quorum: Option<Quorum>,
    pub headway: Headway,
    /// How the run ended; none: it is running or crashed.
    pub ended: Option<RunEnd>,
}

/// A step that has started.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StepState {
    /// How it last ended; none: it is running.
    pub end: Option<StepEnd>,
    /// Hosts where work was intended, or that were skipped.
    pub hosts: BTreeMap<HostName, HostProgress>,
    /// Hosts that were worked on since the step's `ensure` conditions last held.
    pub unconfirmed: BTreeSet<HostName>,
    /// The run can go on after it: it succeeded, was skipped, or may fail.
    pub is_passed: bool,
    /// It has to run again, and hasn't begun to.
    pub is_reopened: bool,
}

/// The progress of one host in a step.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HostProgress {
    /// Why it was skipped.
    pub skipped: Option<String>,
    /// The step's own actions.
    pub forward: Attempts,
    /// Undoing them.
    pub undo: Attempts,
    /// The last attempt that was undone; zero: none. After an `on failure undo`, a resumed run
    /// tries again.
    pub undone: u32,
    /// The last attempt whose undo has started; zero: none.
    pub undo_started: u32,
    /// The last attempt that no longer counts because its step was reopened; zero: none.
    pub outdated: u32,
    /// What its programs gave, by name.
    pub given: BTreeMap<String, String>,
    /// The names of the secret values that its programs gave.
    pub withheld: BTreeSet<String>,
    /// What each `restore-keys` has written, by the index of its action.
    pub written_keys: BTreeMap<usize, WrittenKeys>,
}

impl HostProgress {
    /// A later attempt replaces the value of an earlier one.
    fn note_output(&mut self, gave: &Option<(String, String)>, withheld: &Option<String>) {
        if let Some((name, value)) = gave {
            self.withheld.remove(name);
            self.given.insert(name.clone(), value.clone());
        }
        self.withheld.extend(withheld.clone());
    }

    /// The action with this index, or its undo, with what the journal knows of earlier attempts.
    pub fn with_written_keys(&self, index: usize, action: &Action) -> Action {
        let mut action = action.clone();
        if let Action::RestoreKeys { restore, undo } = &mut action {
            let recorded = self.written_keys.get(&index);
            let recorded = recorded.filter(|_| *undo || !self.is_reverted());
            restore.written = match self.forward.impact_after(self.undone, index) {
                Impact::None => WrittenKeys::none_of(restore.keys.len()),
                Impact::Possible | Impact::Certain => recorded.cloned().unwrap_or_default(),
            };
        }
        action
    }

    /// A new attempt may be killed before it records what it has written.
    fn forget_unwritten_keys(&mut self) {
        if self.is_reverted() {
            self.written_keys.clear();
        }
        self.written_keys.values_mut().for_each(WrittenKeys::forget_unwritten);
    }

    /// Whether everything that was done is undone.
    pub fn is_undone(&self) -> bool {
        self.undone > 0 && self.undone == self.forward.last()
    }

    /// Whether an undo of the last attempt has started, and perhaps ended.
    pub fn is_reverted(&self) -> bool {
        self.undo_started > 0 && self.undo_started == self.forward.last()
    }

    /// Whether the step is complete on this host.
    pub fn is_done(&self) -> bool {
        matches!(self.forward.phase(), WorkPhase::Done { .. })
            && !self.is_reverted()
            && self.forward.last() > self.outdated
    }
}

/// The attempts of one host to carry out (or undo) its part of a step.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Attempts {
    /// Outcomes by attempt, from 1. None: intended, but no result yet.
    pub outcomes: BTreeMap<u32, Option<Vec<Outcome>>>,
}

/// The progress of some work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkPhase {
    /// No attempt yet, or nothing of the last one was started.
    NotStarted,
    /// Intended; no outcome is recorded.
    InFlight,
    /// All actions done.
    Done {
        /// Whether anything changed in any attempt.
        changed: bool,
    },
    /// An action failed.
    Failed,
    /// At least one outcome is unknown.
    Unknown,
}

/// Whether an action changed its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Impact {
    /// It didn't.
    #[default]
    None,
    /// It may have: it failed, or its outcome is unknown.
    Possible,
    /// It did.
    Certain,
}

/// Work that was started, but whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnresolvedWork {
    pub step: usize,
    pub host: HostName,
    /// It is the undo of the step.
    pub undo: bool,
}

impl Attempts {
    /// Number of the last attempt; zero: none.
    pub fn last(&self) -> u32 {
        self.outcomes.keys().next_back().copied().unwrap_or(0)
    }

    pub fn phase(&self) -> WorkPhase {
        let Some(last) = self.outcomes.values().next_back() else {
            return WorkPhase::NotStarted;
        };
        let Some(outcomes) = last else {
            return WorkPhase::InFlight;
        };
        if outcomes.iter().any(|o| matches!(o, Outcome::Unknown { .. })) {
            WorkPhase::Unknown
        } else if outcomes.iter().any(|o| matches!(o, Outcome::Failed { .. })) {
            WorkPhase::Failed
        } else if outcomes.iter().any(|o| matches!(o, Outcome::NotStarted)) {
            WorkPhase::NotStarted
        } else {
            WorkPhase::Done { changed: self.changed() }
        }
    }

    /// Number of the next attempt: one that was never started keeps its number.
    pub fn next_attempt(&self) -> u32 {
        match self.phase() {
            WorkPhase::NotStarted => self.last().max(1),
            _ => self.last() + 1,
        }
    }

    /// Whether action `index` changed the host, over all attempts.
    pub fn impact(&self, index: usize) -> Impact {
        self.impact_after(0, index)
    }

    /// Whether action `index` changed the host after this attempt.
    pub fn impact_after(&self, attempt: u32, index: usize) -> Impact {
        let mut impact = Impact::None;
        for (_, outcomes) in self.outcomes.range(attempt + 1..) {
            impact = match outcomes.as_ref().map(|o| o.get(index)) {
                Some(Some(Outcome::Done { changed: true })) => return Impact::Certain,
                Some(Some(Outcome::Failed { .. } | Outcome::Unknown { .. })) | None => {
                    Impact::Possible
                }
                Some(Some(Outcome::Done { changed: false } | Outcome::NotStarted) | None) => impact,
            };
        }
        impact
    }

    fn changed(&self) -> bool {
        self.outcomes
            .values()
            .flatten()
            .flatten()
            .any(|o| matches!(o, Outcome::Done { changed: true }))
    }

    /// Whether anything was changed, or may have been.
    pub fn may_have_changed(&self) -> bool {
        self.outcomes.values().any(|outcomes| match outcomes {
            None => true,
            Some(outcomes) => outcomes.iter().any(|o| {
                matches!(
                    o,
                    Outcome::Done { changed: true }
                        | Outcome::Failed { .. }
                        | Outcome::Unknown { .. }
                )
            }),
        })
    }

    /// The reason of the first failure or unknown outcome in the last attempt.
    pub fn reason(&self) -> Option<String> {
        let last = self.outcomes.values().next_back()?;
        last.iter().flatten().find_map(|outcome| match outcome {
            Outcome::Failed { reason, output, .. } => Some(match last_words(output) {
                Some(words) => format!("{reason}: {words}"),
                None => reason.clone(),
            }),
            Outcome::Unknown { reason } => Some(reason.clone()),
            _ => None,
        })
    }
}

impl StepState {
    const fn start(&mut self) {
        (self.end, self.is_passed, self.is_reopened) = (None, false, false);
    }

    /// Unlike [`Self::is_passed`], this is false after a failure that only warns.
    pub const fn has_succeeded(&self) -> bool {
        matches!(self.end, Some(StepEnd::Unchanged | StepEnd::Changed | StepEnd::Skipped))
    }

    fn reopen(&mut self) {
        (self.end, self.is_passed, self.is_reopened) = (None, false, true);
        for host in self.hosts.values_mut() {
            host.skipped = None;
            host.given.clear();
            host.withheld.clear();
            if host.is_done() {
                host.outdated = host.forward.last();
            }
        }
    }

    /// A host's part, empty if nothing is known.
    pub fn host(&self, host: &HostName) -> HostProgress {
        self.hosts.get(host).cloned().unwrap_or_default()
    }
}

impl RunState {
    /// The state according to records.
    pub fn fold<'r>(records: impl IntoIterator<Item = &'r Record>) -> Self {
        let mut state = Self::default();
        for record in records {
            state.apply(&record.event);
        }
        state
    }

    /// Applies one event.
    pub fn apply(&mut self, event: &Event) {
        self.headway.apply(event);
        match event {
            Event::RunStarted { plan, operator, saved, reached } => {
                self.plan = Some(plan.clone());
                self.plan_digest.clone_from(saved);
                self.connections.clone_from(reached);
                self.operator.clone_from(operator);
                self.skip_outage_marks();
            }
            Event::Continued { turn, operator, overrides } => {
                (self.turn, self.ended) = (*turn, None);
                self.continued_by.push(operator.clone());
                self.later_overrides.extend(overrides.clone());
            }
            Event::Locked { hosts } => self.apply_locks(hosts),
            Event::Unlocked { hosts } => self.locked.retain(|host| !hosts.contains(host)),
            Event::GuardChecked { step, text, verdict, .. } => match step {
                None => self.apply_guard(text, verdict),
                Some(step) => self.apply_step_guard(*step, text, verdict),
            },
            Event::StepStarted { step } => self.steps.entry(*step).or_default().start(),
            Event::StepsReopened { steps } => self.reopen(steps),
            Event::StepEnded { step, end } => self.apply_step_end(*step, *end),
            Event::HostSkipped { step, host, reason } => {
                self.host_mut(*step, host).skipped = Some(reason.clone());
            }
            Event::WorkIntended { .. } | Event::WorkEnded { .. } => self.apply_work(event),
            Event::KeysWritten { step, host, action, revisions } => {
                let written = &mut self.host_mut(*step, host).written_keys;
                written.insert(*action, revisions.clone());
            }
            Event::ProgramPrinted { step, host, gave, withheld, .. } => {
                self.host_mut(*step, host).note_output(gave, withheld)
            }
            Event::MembersInspected { baseline } => self.baseline = Some(baseline.clone()),
            Event::QuorumSeen { quorum } => self.quorum = Some(*quorum),
            Event::Confirmed { .. } => {
                if matches!(self.current_item(), Some(PlanItem::Confirm { .. })) {
                    self.advance();
                }
            }
            Event::IrreversiblePassed => {
                self.points_of_no_return += 1;
                if matches!(self.current_item(), Some(PlanItem::Irreversible { .. })) {
                    self.advance();
                }
            }
            Event::StopRequested => self.stop_requested = true,
            Event::RollbackStarted { reason } => self.rollback = Some(reason.clone()),
            Event::RunEnded { end } => self.ended = Some(end.clone()),
            Event::ActionStarted { .. }
            | Event::Output { .. }
            | Event::Warning { .. }
            | Event::DataKept { .. } => {}
        }
    }

    pub fn current_item(&self) -> Option<&PlanItem> {
        self.plan.as_ref()?.items.get(self.cursor)
    }

    /// Whether a step of an outage has begun, and that outage hasn't ended.
    pub(crate) fn is_in_outage(&self) -> bool {
        let items = self.plan.as_ref().map_or(&[][..], |plan| &plan.items).iter();
        let mut has_begun = false;
        for item in items.take(self.cursor + 1).rev() {
            match item {
                PlanItem::OutageBegins { .. } => return has_begun,
                PlanItem::OutageEnds => return false,
                PlanItem::Step(step) => has_begun |= self.steps.contains_key(&step.number),
                PlanItem::Confirm { .. } | PlanItem::Irreversible { .. } | PlanItem::Ensure(_) => {}
            }
        }
        false
    }

    /// Whether it is done or undone, so that nothing is left to continue.
    pub const fn is_over(&self) -> bool {
        matches!(self.ended, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }))
    }

    /// Whether anything was changed, or may have been, on any host.
    pub fn touched_anything(&self) -> bool {
        // What a hook did is no reason for a rollback, unless it has an undo.
        let counts = |step: &PlanStep| {
            let mut actions = step.work.iter().flat_map(|work| &work.actions);
            !step.role.is_beside_work() || actions.any(|action| !action.undo.is_empty())
        };
        self.regular_steps()
            .filter(|(number, _)| self.planned_step(**number).is_none_or(counts))
            .map(|(_, step)| step)
            .flat_map(|s| s.hosts.values())
            .any(|h| h.forward.may_have_changed())
    }

    /// Whether anything is known to have been changed.
    pub fn changed(&self) -> bool {
        self.regular_steps()
            .map(|(_, step)| step)
            .flat_map(|s| s.hosts.values())
            .any(|h| h.forward.changed())
    }

    /// Whether this run changed a host, or may have.
    pub fn touched_host(&self, host: &HostName) -> bool {
        self.regular_steps()
            .map(|(_, step)| step)
            .filter_map(|s| s.hosts.get(host))
            .any(|h| h.forward.may_have_changed())
    }

    /// Whether no one waits for the outcome of this work anymore, because its host is dead. A rollback
    /// that finds the host alive asks it again.
    pub(crate) fn is_given_up(&self, host: &HostName, progress: &HostProgress) -> bool {
        self.left_behind.contains(host) || (progress.skipped.is_some() && self.rollback.is_none())
    }

    /// Work with an unknown outcome.
    pub fn unresolved(&self) -> Vec<UnresolvedWork> {
        let mut found = Vec::new();
        let is_passed_over = |step: &StepState| {
            step.is_passed
                && step.end != Some(StepEnd::Changed)
                && step.end != Some(StepEnd::Unchanged)
        };
        for (number, step) in self.regular_steps().filter(|(_, step)| !is_passed_over(step)) {
            for (host, state) in &step.hosts {
                if self.is_given_up(host, state) {
                    continue;
                }
                let undone = state.is_undone();
                for (work, undo) in [(&state.forward, false), (&state.undo, true)] {
                    if matches!(work.phase(), WorkPhase::InFlight | WorkPhase::Unknown) && !undone {
                        found.push(UnresolvedWork { step: *number, host: host.clone(), undo });
                    }
                }
            }
        }
        found
    }

    /// Changes that were made, or may have been, and have no undo, with their hosts: `install
    /// packages etcd-server on etcd1, etcd2`.
    pub fn permanent_changes(&self) -> Vec<String> {
        let mut found: Vec<(&str, Vec<&str>)> = Vec::new();
        let steps = self.plan.iter().flat_map(|p| p.steps());
        for step in steps.filter(|step| !step.role.is_beside_work()) {
            for work in &step.work {
                let state = self.steps.get(&step.number);
                let state = state.and_then(|s| s.hosts.get(&work.host));
                let changed =
                    |index| state.is_some_and(|s| s.forward.impact(index) != Impact::None);
                for (index, action) in work.actions.iter().enumerate() {
                    let is_undone = state.is_some_and(HostProgress::is_undone);
                    let lacks_undo = action.undo.is_empty()
                        || (self.left_behind.contains(&work.host) && !is_undone);
                    let stays = (lacks_undo && !action.action.needs_no_undo())
                        || self.holds_new_password(&action.action);
                    if action.change == Change::Reads || !stays || !changed(index) {
                        continue;
                    }
                    let host = work.host.as_str();
                    match found.iter_mut().find(|(what, _)| *what == action.summary) {
                        Some((_, hosts)) => hosts.push(host),
                        None => found.push((&action.summary, vec![host])),
                    }
                }
            }
        }
        let found = found.into_iter();
        found.map(|(what, hosts)| format!("{what} on {}", hosts.join(", "))).collect()
    }

    /// Without the steps in `on failure`: they have no say in how a run ends or continues.
    fn regular_steps(&self) -> impl Iterator<Item = (&usize, &StepState)> {
        let is_regular = |number| self.plan.iter().all(|plan| !plan.is_failure_step(number));
        self.steps.iter().filter(move |(number, _)| is_regular(**number))
    }

    pub fn is_passed(&self, step: usize) -> bool {
        self.steps.get(&step).is_some_and(|step| step.is_passed)
    }

    fn planned_step(&self, number: usize) -> Option<&PlanStep> {
        self.plan.as_ref()?.all_steps().find(|step| step.number == number)
    }

    fn reopen(&mut self, steps: &[usize]) {
        for number in steps {
            self.steps.entry(*number).and_modify(StepState::reopen);
        }
    }

    fn host_mut(&mut self, step: usize, host: &HostName) -> &mut HostProgress {
        let step = self.steps.entry(step).or_default();
        step.hosts.entry(host.clone()).or_default()
    }

    fn apply_work(&mut self, event: &Event) {
        let (step, host, attempt, undo, outcomes) = match event {
            Event::WorkIntended { step, host, attempt, undo } => (step, host, attempt, undo, None),
            Event::WorkEnded { step, host, attempt, undo, outcomes, .. } => {
                (step, host, attempt, undo, Some(outcomes.clone()))
            }
            _ => return,
        };
        if !undo && outcomes.is_none() {
            self.host_mut(*step, host).forget_unwritten_keys();
            let step = self.steps.entry(*step).or_default();
            step.unconfirmed.insert(host.clone());
        }
        let host = self.host_mut(*step, host);
        if *undo {
            host.undo.outcomes.insert(*attempt, outcomes);
            host.undo_started = match host.undo.phase() {
                WorkPhase::NotStarted => 0,
                _ => host.forward.last(),
            };
            if matches!(host.undo.phase(), WorkPhase::Done { .. }) {
                host.undone = host.forward.last();
            }
        } else {
            host.forward.outcomes.insert(*attempt, outcomes);
            // An attempt that never started keeps its number.
            let before = attempt.saturating_sub(1);
            host.undone = host.undone.min(before);
            host.undo_started = host.undo_started.min(before);
        }
    }

    /// The last `ensure` of a step confirms its work so far: they are checked in order.
    fn apply_step_guard(&mut self, number: usize, text: &str, verdict: &Verdict) {
        let Some(plan) = &self.plan else { return };
        let last = plan.steps().find(|step| step.number == number);
        let last = last.and_then(|step| step.ensures.last());
        if last.is_some_and(|guard| guard.text == text && guard.passes(verdict))
            && let Some(step) = self.steps.get_mut(&number)
        {
            step.unconfirmed.clear();
        }
    }

    /// Locks are taken when a run starts or resumes, and later for hosts that come back.
    fn apply_locks(&mut self, hosts: &[HostName]) {
        self.locked.extend(hosts.iter().cloned());
        self.ended = None;
        self.stop_requested = false;
        if self.steps.is_empty() {
            self.required = 0;
        }
    }

    fn apply_guard(&mut self, text: &str, verdict: &Verdict) {
        let Some(plan) = &self.plan else { return };
        let before_steps = self.steps.is_empty() && self.required < plan.requires.len();
        if before_steps {
            if plan.requires[self.required].passes(verdict) {
                self.required += 1;
            }
        } else if let Some(PlanItem::Ensure(guard)) = plan.items.get(self.cursor)
            && guard.text == text
            && guard.passes(verdict)
        {
            self.advance();
        }
    }

    fn apply_step_end(&mut self, number: usize, end: StepEnd) {
        let may_fail = self.planned_step(number).is_some_and(|step| step.role.may_fail);
        let over = matches!(end, StepEnd::Unchanged | StepEnd::Changed | StepEnd::Skipped)
            || may_fail && matches!(end, StepEnd::Failed | StepEnd::Unreachable | StepEnd::Unknown);
        let step = self.steps.entry(number).or_default();
        (step.end, step.is_passed) = (Some(end), over);
        if over
            && matches!(self.current_item(), Some(PlanItem::Step(step)) if step.number == number)
        {
            self.advance();
        }
    }

    fn advance(&mut self) {
        self.cursor += 1;
        self.skip_outage_marks();
    }

    /// Outage marks are only for readers: there is nothing to do.
    fn skip_outage_marks(&mut self) {
        while matches!(
            self.current_item(),
            Some(PlanItem::OutageBegins { .. } | PlanItem::OutageEnds)
        ) {
            self.cursor += 1;
        }
    }
}
