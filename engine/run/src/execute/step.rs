//! One step: batches in order, each after its guards; then its `ensure` conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::{Event, StepEnd};
use runbook_model::facts::HostError;
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::host::HostName;
use runbook_model::plan::{
    Change, HostWork, OnUnreachable, PlanStep, PlannedAction, PlannedGuard, Strategy,
};
use runbook_model::view::Needs;
use tokio::time::Instant;

use super::deliver::{Mode, OrderEnd};
use super::guards::{evaluate_planned, exclude_own_changes};
use super::locks::LockFailure;
use super::{Executor, RunError};
use crate::batch::{Batch, choose, needs_members};
use crate::failure::RunFailure;
use crate::local_lock::describe_holder;
use crate::state::WorkPhase;

/// Milliseconds between checks of a quorum that can't spare a member, and between attempts to reach
/// a host.
const WAIT_MS: u64 = 1_000;

/// What to do next with the hosts that are left.
pub(super) enum BatchDecision {
    Start(Vec<HostName>),
    /// Look again: nothing can start yet.
    Retry,
    Failed(RunFailure),
}

/// The state of a step's latest batch.
#[derive(Clone, Copy)]
enum BatchState {
    /// The step has had no batch yet.
    NotStarted,
    /// It has run, and the step's `ensure` conditions haven't been checked since.
    Unchecked,
    Checked,
}

impl Executor {
    pub(super) async fn run_step(
        &mut self,
        step: &PlanStep,
    ) -> Result<Option<RunFailure>, RunError> {
        let number = step.number;
        self.record(vec![Event::StepStarted { step: number }])?;
        let failure = match self.is_left_out(step) {
            true => None,
            false => self.run_batches(step).await?,
        };
        let failure = match failure {
            Some(failure) if step.undo_on_failure => Some(self.undo_failed(step, failure).await?),
            failure => failure,
        };
        let end = match &failure {
            Some(failure) => failure.step_end(),
            None if self.is_left_out(step) => StepEnd::Skipped,
            None if self.step_changed(number) => StepEnd::Changed,
            None => StepEnd::Unchanged,
        };
        self.record(vec![Event::StepEnded { step: number, end }])?;
        failure.map_or(Ok(None), |failure| self.weigh_failure(step, failure))
    }

    fn step_changed(&self, number: usize) -> bool {
        self.state.steps.get(&number).is_some_and(|step| {
            step.hosts
                .values()
                .any(|h| h.is_done() && h.forward.phase() == WorkPhase::Done { changed: true })
        })
    }

    async fn run_batches(&mut self, step: &PlanStep) -> Result<Option<RunFailure>, RunError> {
        self.skip_dead_hosts(step)?;
        if let Some(failure) = self.check_inputs(step)? {
            return Ok(Some(failure));
        }
        // Left by a run that was killed after the failure.
        if step.undo_on_failure
            && let Some(failure) = self.undo_hosts(step, &self.failed_hosts(step)).await?
        {
            return Ok(Some(failure));
        }

        // An earlier process of this run may have ended between a batch and its check.
        let mut state = if self.has_started_work(step.number) {
            BatchState::Unchecked
        } else {
            BatchState::NotStarted
        };
        let mut checked_hosts = Vec::new();
        let mut waiting_since = None;

        loop {
            let pending = self.pending(step);
            let is_finished = pending.is_empty();

            // A step that already ended is complete, even if the operator wants to stop now.
            let is_complete = is_finished && step.ensures.is_empty();
            if self.stop_requested()? && !is_complete {
                return Ok(Some(RunFailure::Interrupted));
            }

            if step.work.is_empty()
                && let Some(failure) = self.check_step_guards(step).await?
            {
                return Ok(Some(failure));
            }

            if self.is_check_due(step, state, &pending) {
                let mut done = self.done_hosts(step);
                done.retain(|host| !checked_hosts.contains(host));
                if let Some(failure) = self.check_results(step, &done, is_finished).await? {
                    return Ok(Some(failure));
                }
                checked_hosts.extend(done);
                state = BatchState::Checked;
            }
            if is_finished {
                return Ok(None);
            }

            match self.next_batch(step, &pending, &mut waiting_since).await? {
                BatchDecision::Start(hosts) => {
                    state = BatchState::Unchecked;
                    if let Some(failure) = self.run_batch(step, hosts, false).await? {
                        return Ok(Some(failure));
                    }
                }
                BatchDecision::Retry => {}
                BatchDecision::Failed(failure) => return Ok(Some(failure)),
            }
        }
    }

    /// Whether the step's results have to be checked now. `pending` are the hosts with work left.
    fn is_check_due(&self, step: &PlanStep, state: BatchState, pending: &[HostName]) -> bool {
        match state {
            BatchState::Checked => false,
            // The conditions must hold at the end, even if no host had anything to do.
            BatchState::NotStarted => pending.is_empty(),
            BatchState::Unchecked if pending.is_empty() => true,
            BatchState::Unchecked if step.strategy == Strategy::Parallel => false,
            // In a rolling step, each batch must be healthy before the next one starts.
            BatchState::Unchecked => !pending.iter().any(|host| self.must_finish_first(step, host)),
        }
    }

    /// Checks the step's `ensure` conditions, and the members that it has started or disturbed on the
    /// hosts in `done`.
    async fn check_results(
        &mut self,
        step: &PlanStep,
        done: &[HostName],
        is_last_batch: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let mut ensures = step.ensures.clone();
        for guard in &mut ensures {
            guard.guard.skip_programs_on(&self.unfinished(step));
        }
        let next = self.next_ensures(self.state.cursor + 1);
        let mut ahead = self.needs_ahead(ensures.iter().chain(next.filter(|_| is_last_batch)));
        ahead.merge(self.start_needs(step, done));
        for guard in &ensures {
            let failure = self.wait_for_guard(Some(step.number), guard, &ahead);
            if let Some(failure) = failure.await? {
                return Ok(Some(failure));
            }
        }
        match self.check_starts(step, done, &ahead).await? {
            None => Box::pin(self.check_disturbed(step, done, is_last_batch)).await,
            failure => Ok(failure),
        }
    }

    /// Whether a host failed, was cut off, or may be rebooting: its member may be the reason why an
    /// `ensure` isn't true.
    fn must_finish_first(&self, step: &PlanStep, host: &HostName) -> bool {
        let state = self.state.steps.get(&step.number);
        let forward = state.map(|s| s.host(host).forward).unwrap_or_default();
        let work = step.work.iter().filter(|work| work.host == *host);
        let reboots = work.flat_map(|w| &w.actions).any(|a| a.action.is_reboot());
        forward.phase() == WorkPhase::Failed
            || self.repeats_cut_off(step, host, false)
            || (reboots && forward.may_have_changed())
    }

    /// A step without verbs only checks: its guards are evaluated once, since there is no work to
    /// do that.
    async fn check_step_guards(&mut self, step: &PlanStep) -> Result<Option<RunFailure>, RunError> {
        let guards = self.step_guards(step);
        if guards.is_empty() {
            return Ok(None);
        }
        let guards: Vec<_> = guards.iter().collect();
        match self.fresh_view(&guards, Needs::default()).await? {
            Some(view) => self.check_guards(Some(step.number), &guards, &[], &view),
            None => Ok(Some(RunFailure::Interrupted)),
        }
    }

    fn has_started_work(&self, number: usize) -> bool {
        self.state.steps.get(&number).is_some_and(|step| {
            step.hosts.values().any(|h| h.forward.phase() != WorkPhase::NotStarted)
        })
    }

    /// Hosts of the step with work left. In a rolling step, a host that failed or may be running
    /// comes before new ones.
    fn pending(&self, step: &PlanStep) -> Vec<HostName> {
        let Some(state) = self.state.steps.get(&step.number) else {
            return Vec::new();
        };
        let left: Vec<_> = step
            .work
            .iter()
            .filter(|work| {
                let host = state.host(&work.host);
                let idle = host.forward.outcomes.is_empty() && self.nothing_to_do(work);
                !host.is_done() && !idle && host.skipped.is_none()
            })
            .map(|work| work.host.clone())
            .collect();
        if step.strategy == Strategy::Parallel {
            return left;
        }
        let (started, fresh): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|h| !state.host(h).forward.outcomes.is_empty());
        if started.is_empty() { fresh } else { started }
    }

    /// Hosts whose work in the step has succeeded.
    fn done_hosts(&self, step: &PlanStep) -> Vec<HostName> {
        let hosts = self.state.steps.get(&step.number).map(|s| &s.hosts);
        let done = hosts.into_iter().flatten().filter(|(_, h)| h.is_done());
        done.map(|(host, _)| host.clone()).collect()
    }

    /// Hosts that were skipped, or whose turn hasn't ended.
    fn unfinished(&self, step: &PlanStep) -> Vec<HostName> {
        let state = self.state.steps.get(&step.number);
        let is_done = |work: &HostWork| {
            state.is_some_and(|s| s.host(&work.host).is_done()) || self.nothing_to_do(work)
        };
        step.work.iter().filter(|work| !is_done(work)).map(|work| work.host.clone()).collect()
    }

    /// Hosts of the step where an order may be running: it is followed before anything else.
    fn in_flight(&self, step: &PlanStep) -> Vec<HostName> {
        let unresolved = self.state.unresolved().into_iter();
        unresolved
            .filter(|work| work.step == step.number && !work.undo)
            .map(|work| work.host)
            .filter(|host| !self.repeats_cut_off(step, host, false))
            .collect()
    }

    /// The plan found nothing to change, and this run hasn't touched the host since.
    pub(super) fn nothing_to_do(&self, work: &HostWork) -> bool {
        let unchanged = |a: &PlannedAction| matches!(a.change, Change::None { .. });
        work.actions.iter().all(unchanged) && !self.state.touched_host(&work.host)
    }

    /// Chooses the next batch and checks its guards, both on one fresh view.
    async fn next_batch(
        &mut self,
        step: &PlanStep,
        pending: &[HostName],
        waiting: &mut Option<Instant>,
    ) -> Result<BatchDecision, RunError> {
        let in_flight = self.in_flight(step);
        let fresh: Vec<_> = pending.iter().filter(|h| !in_flight.contains(h)).cloned().collect();
        if fresh.is_empty() {
            return Ok(BatchDecision::Start(in_flight));
        }
        if Box::pin(self.skip_unreachable_hosts(step, &fresh)).await? {
            return Ok(BatchDecision::Retry);
        }
        if let Some(failure) = self.gate_work(step, &fresh).await? {
            return Ok(BatchDecision::Failed(failure));
        }
        let guards = self.step_guards(step);
        let guards: Vec<_> = guards.iter().collect();
        let mut needs = self.stop_needs(step, &fresh);
        if needs_members(step, &fresh) {
            needs.members = self.plan.members.clone();
            needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
        }
        let view = if guards.is_empty() && needs == Needs::default() {
            Arc::default()
        } else {
            match self.fresh_view(&guards, needs).await? {
                Some(view) => view,
                None => return Ok(BatchDecision::Failed(RunFailure::Interrupted)),
            }
        };
        let mut hosts = match choose(step, &fresh, &view) {
            Batch::Hosts(hosts) => hosts,
            Batch::Done => return Ok(BatchDecision::Retry),
            Batch::Wait(why) => return self.wait_for_quorum(step, why, waiting).await,
        };
        *waiting = None;
        // A guard can't hold without its host, so the step's wait comes first.
        let mut silent = hosts.iter().filter_map(|h| Some((h, view.hosts.get(h)?.as_ref().err()?)));
        let holds = |guard: &&PlannedGuard| guard.passes(&evaluate_planned(guard, &hosts, &view));
        if !guards.iter().all(holds)
            && silent.any(|(host, error)| self.can_wait_for(step, host, error, false))
        {
            self.pause(WAIT_MS).await?;
            return Ok(BatchDecision::Retry);
        }
        let refused = self.check_guards(Some(step.number), &guards, &hosts, &view)?;
        let mut refused = refused.or_else(|| self.refuse_stops(step, &hosts, &view));
        if refused.is_none() {
            refused = Box::pin(self.last_check_of_batch(step)).await?;
        }
        hosts.extend(in_flight);
        Ok(refused.map_or(BatchDecision::Start(hosts), BatchDecision::Failed))
    }

    pub(super) async fn wait_for_quorum(
        &mut self,
        step: &PlanStep,
        why: String,
        waiting: &mut Option<Instant>,
    ) -> Result<BatchDecision, RunError> {
        let since = *waiting.get_or_insert_with(Instant::now);
        if since.elapsed().as_millis() >= u128::from(step.timeout_ms) {
            let reason = format!("`rolling quorum-safe`: {why}");
            return Ok(BatchDecision::Failed(RunFailure::Refused(reason)));
        }
        self.pause(WAIT_MS).await?;
        Ok(BatchDecision::Retry)
    }

    /// The step's guards for its next hosts. Changes that the step itself made on other hosts are
    /// no reason to refuse the rest: a member that it started isn't a foreign one.
    fn step_guards(&self, step: &PlanStep) -> Vec<PlannedGuard> {
        let hosts = self.state.steps.get(&step.number).map(|s| &s.hosts);
        let started = hosts.into_iter().flatten().filter(|(_, h)| h.forward.may_have_changed());
        let unfinished = started.clone().filter(|(_, h)| !h.is_done());
        let started: Vec<_> = started.map(|(host, _)| host.clone()).collect();
        let unfinished: Vec<_> = unfinished.map(|(host, _)| host.clone()).collect();
        let guards = step.requires.iter();
        guards
            .map(|guard| self.for_living_hosts(guard))
            .map(|guard| exclude_own_changes(guard, &started, &unfinished))
            .collect()
    }

    /// Sends a batch its orders and evaluates the outcomes.
    pub(super) async fn run_batch(
        &mut self,
        step: &PlanStep,
        mut hosts: Vec<HostName>,
        undo: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let mut unreachable_hosts = BTreeMap::new();
        for (host, failure) in self.lock_missing(&hosts).await? {
            hosts.retain(|h| h != &host);
            match failure {
                LockFailure::Held(holder) => {
                    let reason = format!("`{host}` is locked by {}", describe_holder(&holder));
                    return Ok(Some(RunFailure::Locked(reason)));
                }
                LockFailure::Unreachable(error) => unreachable_hosts.insert(host, error),
            };
        }
        self.read_new_snapshots(step, &hosts).await;
        if let Some(failure) = Box::pin(self.regain_for_batch(step, &hosts, undo)).await? {
            return Ok(Some(failure));
        }
        let tasks = hosts.iter().filter_map(|h| self.task(step, h, undo));
        let tasks: Vec<_> = tasks.collect();
        let followed: BTreeSet<_> = tasks
            .iter()
            .filter(|task| task.mode == Mode::Follow)
            .map(|task| task.host.clone())
            .collect();
        let mut answered = Vec::new();
        let mut lost = None;
        let mut unknown = None;
        for (host, end) in self.send(tasks).await? {
            match end {
                OrderEnd::Reported(_) => answered.push(host),
                // Now it is known that the order never ran: it is sent in the next round, after the
                // guards are checked again.
                OrderEnd::NeverStarted if followed.contains(&host) => {}
                OrderEnd::NeverStarted => {
                    let why = format!("nothing that was sent to `{host}` reached it");
                    lost = Some(RunFailure::Unreachable(why));
                }
                OrderEnd::Unreachable(error) => {
                    unreachable_hosts.insert(host, error);
                }
                OrderEnd::Unanswered(error) => {
                    let why = format!("can't tell what was started on `{host}`: {error}");
                    unknown = unknown.or(Some(why));
                }
            }
        }
        // A host that was still booting when the run was resumed may only now have its answer.
        if unknown.is_none() && answered.iter().any(|host| followed.contains(host)) {
            Box::pin(self.reconcile()).await?;
            answered.retain(|host| !self.repeats_cut_off(step, host, undo));
        }
        if let Some(why) = unknown.or_else(|| self.unknown_outcome(step, undo)) {
            return Ok(Some(RunFailure::Unknown(why)));
        }
        // These orders didn't start, so the next batch sends them again.
        let lacks_lock = |error: &HostError| matches!(error, HostError::Fenced { lock: None, .. });
        if unreachable_hosts.values().any(lacks_lock)
            && Box::pin(self.lock_reinstalled_hosts()).await?
        {
            unreachable_hosts.retain(|_, error| !lacks_lock(error));
        }
        let failure = self.evaluate_batch(step, &answered, unreachable_hosts, undo).await?;
        Ok(failure.or(lost))
    }

    /// An outcome of the step that its host doesn't know.
    fn unknown_outcome(&self, step: &PlanStep, undo: bool) -> Option<String> {
        let state = self.state.steps.get(&step.number)?;
        state.hosts.iter().find_map(|(host, state)| {
            let work = if undo { &state.undo } else { &state.forward };
            let unknown = work.phase() == WorkPhase::Unknown
                && !self.state.is_given_up(host, state)
                && !self.repeats_cut_off(step, host, undo);
            unknown.then(|| {
                let why = work.reason();
                let why = why.as_deref().unwrap_or("no result was reported");
                format!("the outcome on `{host}` is unknown: {why}")
            })
        })
    }

    async fn evaluate_batch(
        &mut self,
        step: &PlanStep,
        answered: &[HostName],
        unreachable_hosts: BTreeMap<HostName, HostError>,
        undo: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let mut failed = None;
        let mut unreachable = None;
        let mut pause = 0;
        for host in answered {
            match self.retry_delay_ms(step, host, undo) {
                Ok(ms) => pause = pause.max(ms),
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
        for (host, error) in unreachable_hosts {
            if !undo && is_temporary(&error) && step.on_unreachable == OnUnreachable::Skip {
                self.record(vec![Event::HostSkipped {
                    step: step.number,
                    host,
                    reason: error.to_string(),
                }])?;
            } else if self.can_wait_for(step, &host, &error, undo) {
                pause = pause.max(WAIT_MS);
            } else {
                unreachable = unreachable.or(Some(unreachable_failure(&error)));
            }
        }
        let failure = failed.or(unreachable);
        if failure.is_none() && pause > 0 {
            self.pause(pause).await?;
        }
        Ok(failure)
    }

    /// How long to wait before the next attempt (zero: none is needed), or the failure if no
    /// attempts are left.
    fn retry_delay_ms(
        &mut self,
        step: &PlanStep,
        host: &HostName,
        undo: bool,
    ) -> Result<u64, RunFailure> {
        let state = self.state.steps.get(&step.number).map(|s| s.host(host));
        let state = state.unwrap_or_default();
        let work = if undo { &state.undo } else { &state.forward };
        let key = (step.number, host.clone(), undo);
        let retries = self.retries.entry(key).or_default();
        match work.phase() {
            WorkPhase::Done { .. } => Ok(0),
            // A failure, or an action that wasn't started because of one.
            _ if retries.failed < step.retries => {
                retries.failed += 1;
                Ok(step.retry_pause_ms.max(1))
            }
            _ => {
                let why = work.reason();
                let why = why.as_deref().unwrap_or("it failed");
                Err(RunFailure::Failed(format!("`{host}`: {why}")))
            }
        }
    }

    fn can_wait_for(
        &mut self,
        step: &PlanStep,
        host: &HostName,
        error: &HostError,
        undo: bool,
    ) -> bool {
        let OnUnreachable::Wait { limit_ms } = step.on_unreachable else {
            return false;
        };
        let key = (step.number, host.clone(), undo);
        let since = &mut self.retries.entry(key).or_default().unreachable_since;
        let since = *since.get_or_insert_with(Instant::now);
        is_temporary(error) && since.elapsed().as_millis() < u128::from(limit_ms)
    }
}

/// A host that refuses this run's orders was locked by another run. Any other error means that it
/// couldn't be reached.
fn unreachable_failure(error: &HostError) -> RunFailure {
    match error {
        HostError::Fenced { .. } => RunFailure::Locked(error.to_string()),
        _ => RunFailure::Unreachable(error.to_string()),
    }
}

/// Whether waiting may help: a wrong host key or a refused login won't go away.
fn is_temporary(error: &HostError) -> bool {
    matches!(
        error,
        HostError::Unreachable { .. } | HostError::Timeout { .. } | HostError::Garbled { .. }
    )
}
