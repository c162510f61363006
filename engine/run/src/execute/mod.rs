//! Carries out a plan. [`crate::next()`], [`crate::choose`] and [`crate::after_failure`] decide
//! what to do; this module does it, and records each event before it acts on it.

mod check_ahead;
mod cleanup;
mod copies;
mod dead_hosts;
mod deliver;
mod first_starts;
mod fresh_view;
mod gate;
mod guards;
mod held_leases;
mod inspections;
mod last_check;
mod last_view;
mod locks;
mod member_checks;
mod messages;
mod orders;
mod programs;
mod prompts;
mod quorum_watch;
mod reconcile;
mod restarts;
mod rollback;
mod rounds;
mod secret_inputs;
mod set_aside;
mod snapshot_origin;
mod step;
mod undo;
mod undo_gate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::{Event, Record, RunEnd, StepEnd};
use runbook_model::host::HostName;
use runbook_model::last_check::Initiator;
use runbook_model::plan::{Plan, PlanItem, PlanStep};
use runbook_model::quorum::Quorum;
use runbook_model::reasons::StopReason;
use runbook_model::saved_plan::RunConnections;
use runbook_model::view::{Needs, SnapshotFacts};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use crate::continuation::{check_resume, check_rollback};
use crate::failure::{Policy, RunFailure, after_failure};
use crate::journal::{JournalError, Ledger};
use crate::local_lock::{LocalLock, LocalLockError, describe_holder};
use crate::next::{Next, next};
use crate::runs_dir::RunsDir;
use crate::state::RunState;
use crate::stop::{Stop, StopSignal};
use crate::world::World;

use copies::HostCopies;
use gate::Gate;
pub(crate) use guards::evaluate_planned;
use last_view::LastView;
pub use locks::lock_hosts;

/// Asks the operator a yes-or-no question. May block: it is called on its own thread.
pub type Confirm = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Asks the operator whether a step may start (`--step`). May block, like [`Confirm`].
pub type AskStep = Arc<dyn Fn(&PlanStep) -> bool + Send + Sync>;

/// How to carry out a run.
#[derive(Clone)]
pub struct RunOptions {
    /// `user@host` of the operator.
    pub operator: String,
    pub initiator: Initiator,
    /// How many hosts are worked on or queried at the same time.
    pub forks: usize,
    /// Answers [`runbook_model::plan::PlanItem::Confirm`].
    pub confirm: Confirm,
    /// Asks whether a loop continues without a member that it has stopped. None: it fails.
    pub ask_to_continue: Option<Confirm>,
    /// Everything that happens, with its time in milliseconds since the epoch, including events
    /// that the journal doesn't keep.
    pub events: UnboundedSender<(i64, Event)>,
    /// The operator's request to stop.
    pub stop: StopSignal,
    /// Where this machine's cluster lock is; none: not taken (simulations).
    pub local_lock: Option<RunsDir>,
    /// Also repeat shell commands whose outcome is still unknown after asking the host. The operator
    /// must request this.
    pub repeat_unknown: bool,
    /// SHA-256 of the plan file, for the journal; none: planned on the spot.
    pub plan_digest: Option<String>,
    /// How its hosts are reached, for the journal.
    pub connections: Option<Box<RunConnections>>,
    /// Asked before each step; none: don't ask.
    pub ask_step: Option<AskStep>,
    /// The index of the question at which the run pauses instead of asking. See
    /// [`Plan::questions_about_ca`].
    pub pause_at: Option<usize>,
    /// The overrides given to `resume` or `rollback`: reasons by name. The journal records them.
    pub overrides: BTreeMap<String, String>,
}

/// A run that ended, at least for now.
#[derive(Clone, Debug, PartialEq)]
pub struct FinishedRun {
    pub end: RunEnd,
    /// What was done and what wasn't, and which locks are still held.
    pub state: RunState,
}

/// Why a run stopped without a regular end.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Events can't be recorded anywhere, so nothing new was started. Running work continues on its hosts;
    /// `resume` asks them.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// This machine's lock can't be created.
    #[error(transparent)]
    LocalLock(LocalLockError),
    /// There is nothing to resume or roll back.
    #[error("run `{run}` has already ended: nothing to {verb}")]
    AlreadyEnded {
        run: String,
        /// `resume` or `roll back`.
        verb: &'static str,
        /// How it ended.
        end: RunEnd,
    },
    /// There is nothing to undo.
    #[error("run `{run}` has changed nothing: nothing to roll back")]
    Unchanged { run: String },
    /// The run has passed a point of no return.
    #[error("run `{run}` can't be rolled back past this point: {reason}")]
    Irreversible { run: String, reason: String, has_succeeded: bool },
    /// The journal has no plan.
    #[error("the journal has no plan: the run never started")]
    Empty,
}

/// Carries out a plan from the start.
///
/// # Errors
/// The journal or this machine's lock can't be written. Everything else is a [`RunEnd`].
pub async fn execute(
    world: Arc<dyn World>,
    ledger: Box<dyn Ledger>,
    plan: Plan,
    options: RunOptions,
) -> Result<FinishedRun, RunError> {
    let started = Event::RunStarted {
        plan: Box::new(plan.clone()),
        operator: options.operator.clone(),
        saved: options.plan_digest.clone(),
        reached: options.connections.clone(),
    };
    let mut executor = Executor::new(world, ledger, plan, RunState::default(), options);
    executor.record(vec![started])?;
    executor.run(None).await
}

/// Resumes a run that stopped or crashed: first asks the hosts about unfinished work, then
/// continues with the same plan.
///
/// # Errors
/// Like [`execute`]; also if the run has ended or never started.
pub async fn resume(
    world: Arc<dyn World>,
    ledger: Box<dyn Ledger>,
    records: &[Record],
    options: RunOptions,
) -> Result<FinishedRun, RunError> {
    let state = RunState::fold(records);
    let plan = *state.plan.clone().ok_or(RunError::Empty)?;
    check_resume(&plan, &state)?;
    Executor::new(world, ledger, plan, state, options).after(records).run(None).await
}

/// Undoes a run: first asks the hosts about unfinished work, then undoes all changes, last step
/// first.
///
/// # Errors
/// Like [`resume`]; also if the run did something that can't be undone.
pub async fn rollback(
    world: Arc<dyn World>,
    ledger: Box<dyn Ledger>,
    records: &[Record],
    options: RunOptions,
) -> Result<FinishedRun, RunError> {
    let state = RunState::fold(records);
    let plan = *state.plan.clone().ok_or(RunError::Empty)?;
    check_rollback(&plan, &state)?;
    let operator = options.operator.clone();
    Executor::new(world, ledger, plan, state, options)
        .after(records)
        .run(Some(StopReason::Requested { operator }))
        .await
}

/// Releases the locks of a crashed run that won't be resumed, and returns the hosts that did. The
/// caller must name the run: a lock is never broken because of its age.
pub async fn unlock(world: Arc<dyn World>, plan: &Plan) -> Vec<HostName> {
    let answers = locks::release_locks(&world, plan, lock_hosts(plan), u32::MAX).await;
    let released = answers.into_iter().filter(|(_, answer)| answer.is_ok());
    released.map(|(host, _)| host).collect()
}

/// How the run continues after one item.
enum Flow {
    Continue,
    Failed(RunFailure),
    End(RunEnd),
}

impl From<Option<RunFailure>> for Flow {
    fn from(failure: Option<RunFailure>) -> Self {
        failure.map_or(Flow::Continue, Flow::Failed)
    }
}

/// Failed attempts of this process at one host's part of a step.
#[derive(Clone, Copy, Debug, Default)]
struct RetryState {
    failed: u32,
    unreachable_since: Option<Instant>,
}

struct Executor {
    world: Arc<dyn World>,
    ledger: Box<dyn Ledger>,
    plan: Arc<Plan>,
    state: RunState,
    options: RunOptions,
    /// When this process started or resumed the run, milliseconds since the epoch.
    since_ms: i64,
    /// When the run's first process started it; none: this is the first.
    started_ms: Option<i64>,
    copies: HostCopies,
    /// The hosts where this process has claimed its turn.
    claimed: BTreeSet<HostName>,
    /// The hosts must have the latest records before the next order is sent.
    has_urgent_records: bool,
    /// By step, host, and whether it is the undo.
    retries: BTreeMap<(usize, HostName, bool), RetryState>,
    /// The attempts that no longer run, as their hosts have told this process: by step, host, and
    /// whether it is the undo.
    ended_attempts: BTreeMap<(usize, HostName, bool), u32>,
    /// Snapshots that the run itself took, by path on this machine: read before they are restored.
    new_snapshots: BTreeMap<String, SnapshotFacts>,
    /// The quorum as this process last saw it: an earlier process's view may be outdated.
    quorum: Option<Quorum>,
    /// None once the run has sent an order or has waited.
    last_view: Option<LastView>,
    gate: Gate,
    ahead: check_ahead::ChecksAhead,
    checks: member_checks::MemberChecks,
    undone_rounds: rounds::UndoneRounds,
    /// The steps that have failed in this process. Only after a rollback does it try such a cleanup
    /// a second time.
    failed_steps: BTreeSet<usize>,
    secret_outputs: secret_inputs::SecretOutputs,
    /// By step: how many voters were healthy when this process began to undo it.
    healthy_before_undo: BTreeMap<usize, usize>,
    /// The operator has answered a `confirm` with Ctrl-C.
    is_prompt_interrupted: bool,
    /// Why only the hosts get the journal's records.
    journal_fault: Option<JournalError>,
}

impl Executor {
    fn new(
        world: Arc<dyn World>,
        ledger: Box<dyn Ledger>,
        plan: Plan,
        state: RunState,
        options: RunOptions,
    ) -> Self {
        Self {
            since_ms: world.now_ms(),
            started_ms: None,
            copies: HostCopies::new(world.clone(), &plan, ledger.text()),
            claimed: BTreeSet::new(),
            has_urgent_records: false,
            secret_outputs: BTreeMap::new(),
            healthy_before_undo: BTreeMap::new(),
            is_prompt_interrupted: false,
            journal_fault: None,
            world,
            ledger,
            plan: Arc::new(plan),
            state,
            options,
            retries: BTreeMap::new(),
            ended_attempts: BTreeMap::new(),
            new_snapshots: BTreeMap::new(),
            quorum: None,
            last_view: None,
            gate: Gate::default(),
            ahead: Default::default(),
            checks: Default::default(),
            undone_rounds: Default::default(),
            failed_steps: BTreeSet::new(),
        }
    }

    /// Makes this a later process of the run with these records.
    fn after(mut self, records: &[Record]) -> Self {
        self.started_ms = records.first().map(|record| record.at_ms);
        self
    }

    /// Records events, then applies them.
    fn record(&mut self, events: Vec<Event>) -> Result<(), RunError> {
        let at_ms = self.world.now_ms();
        if let Err(error) = self.ledger.append(&events, at_ms) {
            // The hosts' copies are enough for any control node to continue the run.
            if !self.copies.has_any() || !self.ledger.continue_in_memory() {
                return Err(error.into());
            }
            self.journal_fault = Some(error);
            self.ledger.append(&events, at_ms)?;
        }
        self.copies.follow(self.ledger.text());
        for event in events {
            self.has_urgent_records |=
                matches!(event, Event::IrreversiblePassed | Event::RollbackStarted { .. });
            self.state.apply(&event);
            // The run continues even if no one listens.
            let _ = self.options.events.send((at_ms, event));
        }
        Ok(())
    }

    /// A journal that can't be written fails the run, but not in the middle of an outage or a rollback.
    fn journal_failure(&self, next: &Next<'_>) -> Option<RunFailure> {
        let error = self.journal_fault.as_ref()?;
        let must_go_on = self.state.rollback.is_some()
            || self.state.is_in_outage()
            || matches!(next, Next::End(_));
        (!must_go_on).then(|| RunFailure::Failed(error.with_cure()))
    }

    async fn run(mut self, undo: Option<StopReason>) -> Result<FinishedRun, RunError> {
        if self.plan.converged.is_some() {
            // Its guards are for changes that aren't needed.
            return self.finish(RunEnd::Done { changed: false }).await;
        }
        let (_local_locks, holder) = match self.take_local_locks() {
            Ok(locks) => (locks, None),
            Err(LocalLockError::Held(holder)) => (Vec::new(), Some(describe_holder(&holder))),
            Err(error) => return Err(RunError::LocalLock(error)),
        };
        let mut refusal = holder.map(|holder| RunEnd::Locked { holder });
        if refusal.is_none() && undo.is_some() {
            refusal = Box::pin(self.refuse_rollback()).await;
        }
        if refusal.is_none() {
            let needs_locks = !self.needs_no_locks(undo.as_ref());
            refusal = self.begin_turn(needs_locks, undo.is_some()).await?;
        }
        let end = match refusal {
            // The journal still belongs to an earlier turn, which may be going on elsewhere.
            Some(end) if self.started_ms.is_some() => return Ok(self.end_unrecorded(end)),
            Some(end) => end,
            None => self.proceed(undo).await?,
        };
        Box::pin(self.clean_up_after(&end)).await?;
        if self.is_prompt_interrupted && end.is_declined() {
            return Box::pin(self.finish_after_interrupted_prompt(end)).await;
        }
        self.run_failure_steps(&end).await?;
        Box::pin(self.delete_set_aside(&end)).await?;
        self.finish(end).await
    }

    /// Runs the steps in `on failure` if the run has failed. It ends the same way if they fail, too.
    async fn run_failure_steps(&mut self, end: &RunEnd) -> Result<(), RunError> {
        let has_failed = !matches!(
            end,
            RunEnd::Done { .. }
                | RunEnd::Refused { .. }
                | RunEnd::Locked { .. }
                | RunEnd::LockLost { .. }
                | RunEnd::Interrupted
        );
        let is_requested = matches!(self.state.rollback, Some(StopReason::Requested { .. }));
        if !has_failed || is_requested {
            return Ok(());
        }
        let plan = self.plan.clone();
        for step in &plan.failure_steps {
            let end = self.state.steps.get(&step.number).and_then(|s| s.end);
            let is_done = matches!(end, Some(StepEnd::Changed | StepEnd::Unchanged));
            if !is_done && !self.stop_requested()? && self.confirm_step(step).await? {
                Box::pin(self.run_step(step)).await?;
            }
        }
        Ok(())
    }

    /// This machine's locks of all clusters that the run locks.
    fn take_local_locks(&self) -> Result<Vec<LocalLock>, LocalLockError> {
        let Some(runs) = &self.options.local_lock else {
            return Ok(Vec::new());
        };
        // StatefulSets in different namespaces share a name. Their Leases tell them apart.
        let members = &self.plan.members;
        if !members.is_empty()
            && members.values().all(|member| member.platform().uses_kubernetes_api())
        {
            return Ok(Vec::new());
        }
        let mut clusters: BTreeSet<&str> =
            self.plan.locks_by_host().into_values().flatten().collect();
        clusters.insert(&self.plan.cluster);
        let facts = self.lock_facts();
        let locks = clusters.into_iter().map(|name| runs.lock(name, &facts));
        locks.collect()
    }

    /// Whether the run neither changes anything nor has changed anything: no host gets an order, so
    /// none is locked. (If one did get an order, its host would be locked first, like any other.)
    fn needs_no_locks(&self, undo: Option<&StopReason>) -> bool {
        let read_only = !self.plan.has_changes() && undo.is_none() && self.state.rollback.is_none();
        let fresh = self.state.locked.is_empty() && self.state.unresolved().is_empty();
        let is_idle = read_only && fresh && !self.state.touched_anything();
        // A killed backup must not block the next one, or a restore.
        let reads_claims = self.plan.members.values().any(|m| m.has_maintenance_pod);
        (is_idle || self.plan.is_backup()) && !self.has_write_test() && !reads_claims
    }

    /// Whether a guard tests writes to the cluster. That must not happen while another run works on
    /// it.
    fn has_write_test(&self) -> bool {
        let steps = self.plan.steps();
        let guards = steps.flat_map(|s| s.requires.iter().chain(&s.ensures));
        let items = self.plan.items.iter().filter_map(|item| match item {
            PlanItem::Ensure(guard) => Some(&**guard),
            _ => None,
        });
        let mut all = guards.chain(items).chain(&self.plan.requires);
        all.any(|g| g.guard.writes())
    }

    async fn proceed(&mut self, undo: Option<StopReason>) -> Result<RunEnd, RunError> {
        if let Some(reason) = undo.filter(|_| self.state.rollback.is_none()) {
            self.record(vec![Event::RollbackStarted { reason }])?;
        }
        Box::pin(self.leave_dead_hosts_behind()).await?;
        self.reconcile().await?;
        Box::pin(self.reopen_cleanups()).await?;
        self.reopen_steps()?;
        if self.state.rollback.is_some()
            && let Some(failure) = self.finish_started_work().await?
        {
            return Ok(self.end_of(failure));
        }
        let plan = self.plan.clone();
        loop {
            if self.stop_requested()? {
                return Ok(RunEnd::Interrupted);
            }
            let next = next(&plan, &self.state);
            if !matches!(next, Next::Requires | Next::End(_)) {
                Box::pin(self.take_baseline()).await?;
            }
            let flow = match next {
                _ if let Some(failure) = self.journal_failure(&next) => Flow::Failed(failure),
                Next::Requires => self.check_requirements().await?,
                Next::Confirm(prompt) => self.confirm(prompt).await?,
                Next::Irreversible => self.pass_point_of_no_return().await?.into(),
                Next::Step(step) if !self.confirm_step(step).await? => {
                    return Ok(RunEnd::Interrupted);
                }
                Next::Step(step) => self.run_step(step).await?.into(),
                Next::Ensure(guard) if guard.begins_optional_wait() => {
                    Box::pin(self.wait_between_rounds(guard)).await?.into()
                }
                Next::Ensure(guard) => match Box::pin(self.check_round()).await? {
                    Some(failure) => Flow::Failed(failure),
                    None => {
                        let ahead = self.needs_ahead(self.next_ensures(self.state.cursor));
                        self.wait_for_guard(None, guard, &ahead).await?.into()
                    }
                },
                Next::Undo(step, hosts) => match Box::pin(self.check_undone_round(step)).await? {
                    Some(failure) => Flow::Failed(failure),
                    None => Box::pin(self.roll_back_step(step, hosts)).await?.into(),
                },
                Next::End(end @ RunEnd::Done { .. }) => {
                    let failure = Box::pin(self.check_end()).await?;
                    failure.map_or(Flow::End(end), Flow::Failed)
                }
                Next::End(end) => Flow::End(end),
            };
            match flow {
                Flow::Continue => {}
                Flow::End(end) => return Ok(end),
                Flow::Failed(failure) => match after_failure(&plan, &self.state, failure) {
                    Policy::Rollback(reason) => {
                        self.record(vec![Event::RollbackStarted { reason }])?;
                    }
                    Policy::End(end) => return Ok(end),
                },
            }
        }
    }

    /// The run's end for a failure, if nothing is undone.
    fn end_of(&self, failure: RunFailure) -> RunEnd {
        match after_failure(&self.plan, &self.state, failure) {
            Policy::End(end) => end,
            Policy::Rollback(reason) => RunEnd::Failed { reason },
        }
    }

    async fn check_requirements(&mut self) -> Result<Flow, RunError> {
        let plan = self.plan.clone();
        let guards: Vec<_> = plan.requires.iter().collect();
        let more = Needs { backups: plan.replay_bases(), ..self.baseline_needs() };
        let Some(view) = self.fresh_view(&guards, more).await? else {
            return Ok(Flow::Failed(RunFailure::Interrupted));
        };
        match self.check_guards(None, &guards, &[], &view)? {
            Some(failure) => Ok(Flow::Failed(failure)),
            None => Ok(Box::pin(self.compare_unread_disks()).await?.into()),
        }
    }

    /// Whether the operator wants to stop; recorded once.
    fn stop_requested(&mut self) -> Result<bool, RunError> {
        let requested = self.options.stop.current() > Stop::No;
        if requested && !self.state.stop_requested {
            self.record(vec![Event::StopRequested])?;
        }
        Ok(requested)
    }

    /// Waits; false: the operator wants to stop.
    async fn pause(&mut self, ms: u64) -> Result<bool, RunError> {
        self.last_view = None;
        let mut stop = self.options.stop.clone();
        tokio::select! {
            () = self.world.sleep(ms) => {}
            () = stop.at_least(Stop::Finish) => {}
        }
        Ok(!self.stop_requested()?)
    }

    async fn finish(mut self, end: RunEnd) -> Result<FinishedRun, RunError> {
        self.record_final_quorum().await?;
        let end = self.release_after(end).await?;
        if let (Some(error), RunEnd::Done { .. } | RunEnd::RolledBack { .. }) =
            (&self.journal_fault, &end)
        {
            let text = format!("only the hosts have the run's last records: {error}");
            self.record(vec![Event::Warning { step: 0, host: HostName::here(), text }])?;
        }
        self.record(vec![Event::RunEnded { end: end.clone() }])?;
        self.copies.flush(&self.summary_line()).await;
        Ok(FinishedRun { end, state: self.state })
    }

    fn end_unrecorded(self, end: RunEnd) -> FinishedRun {
        let event = Event::RunEnded { end: end.clone() };
        let _ = self.options.events.send((self.world.now_ms(), event));
        FinishedRun { end, state: self.state }
    }

    /// The run as it stands, for the hosts' histories.
    fn summary_line(&self) -> String {
        let summary = self.state.summary(self.started_ms.unwrap_or(self.since_ms));
        serde_json::to_string(&summary).unwrap_or_default()
    }
}
