//! Runs a plan under a fault schedule, with a simulated operator.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::host::HostName;
use runbook_run::{FinishedRun, RunError, RunState, execute, resume, rollback, unlock};
use tokio::time::sleep;

use super::client::{self, ClientWrites};
use super::judge;
use super::schedule::Schedule;
use super::scheduled_fault::{HostFault, ScheduledFault, describe_step};
use super::{Start, Transcript};
use crate::faults::Trigger;
use crate::journal::MemoryJournal;
use crate::model::Model;
use crate::run_options::run_options;
use crate::world::{SimWorld, run};

/// How often the operator resumes a run before it counts as never finishing.
const MAX_ATTEMPTS: usize = 14;
/// Number of pauses after which an operator who resumes gives up and rolls back.
const MAX_PAUSES: usize = 5;
/// Milliseconds until repaired hosts have settled, and running orders have ended.
const SETTLE_MS: u64 = 150_000;

/// How a run ended, after all of the operator's attempts.
#[derive(Clone, Debug, PartialEq)]
pub enum ScheduleEnd {
    Run(RunEnd),
    /// It never finished, however often it was resumed. With its last end, if any.
    NeverFinished(Option<RunEnd>),
    /// It failed with an error instead of a [`RunEnd`].
    Error(String),
}

/// The result of a schedule.
#[derive(Debug)]
pub(super) struct ScheduleRun {
    pub(super) end: ScheduleEnd,
    pub(super) state: RunState,
    /// The operator confirmed a prompt of the plan.
    pub(super) confirmed: bool,
    /// The final state, after all repairs.
    pub(super) model: Model,
    pub(super) client_writes: ClientWrites,
    /// For each fault of the schedule: whether it took effect.
    pub(super) happened: Vec<bool>,
    pub(super) transcript: Vec<String>,
    /// How often the run was resumed.
    pub(super) resumes: usize,
    pub(super) records: usize,
    pub(super) member_queries: u64,
    /// Conditions of the plan that don't hold at the end.
    pub(super) failed_conditions: Vec<String>,
    /// Hosts that are still locked, although the run doesn't report it.
    pub(super) unreported_locks: Vec<HostName>,
}

pub(super) fn run_schedule(start: &Start, schedule: &Schedule) -> ScheduleRun {
    run(async {
        let operator = SimulatedOperator::new(start, schedule);
        let client_writes = client::start(&operator.world, schedule.id);
        operator.inject_faults();
        let (end, resumes) = operator.run_to_end().await;
        operator.world.clear_faults();
        repair(&operator.world, &operator.transcript);
        sleep(Duration::from_millis(SETTLE_MS)).await;
        repair(&operator.world, &operator.transcript);
        operator.result(end, resumes, &client_writes).await
    })
}

/// An operator who repairs hosts, and resumes or rolls back the run until it is finished.
struct SimulatedOperator<'a> {
    start: &'a Start,
    schedule: &'a Schedule,
    world: SimWorld,
    journal: MemoryJournal,
    transcript: Transcript,
    happened: Arc<Mutex<Vec<bool>>>,
}

/// The process of the run is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kill {
    /// While it writes this record, from 0.
    record: usize,
    /// Index of the fault in the schedule.
    index: usize,
    /// Right after writing the record; otherwise right before.
    written: bool,
}

impl<'a> SimulatedOperator<'a> {
    fn new(start: &'a Start, schedule: &'a Schedule) -> Self {
        Self {
            start,
            schedule,
            world: SimWorld::new(start.model.clone()),
            journal: MemoryJournal::new(),
            transcript: Transcript::default(),
            happened: Arc::new(Mutex::new(vec![false; schedule.faults.len()])),
        }
    }

    /// Injects the faults of the schedule into the world.
    fn inject_faults(&self) {
        for (index, fault) in self.schedule.faults.iter().enumerate() {
            match fault {
                ScheduledFault::Order { order, fault } => {
                    self.world.inject(order.clone(), fault.clone());
                }
                ScheduledFault::Host { at, host, fault } => {
                    self.inject_host_fault(index, at, host, fault);
                }
                ScheduledFault::Kill { .. } => {}
            }
        }
    }

    fn inject_host_fault(&self, index: usize, at: &Trigger, host: &HostName, fault: &HostFault) {
        let host = host.clone();
        let fault = fault.clone();
        let happened = self.happened.clone();
        let world = self.world.clone();
        let transcript = self.transcript.clone();
        let journal = self.journal.clone();
        let plan = self.start.plan.clone();
        self.world.on(at.clone(), move |model| {
            if let Some(happened) =
                happened.lock().unwrap_or_else(PoisonError::into_inner).get_mut(index)
            {
                *happened = true;
            }
            let during = last_started_step(&journal.records());
            let during =
                during.map_or_else(String::new, |n| format!(" in {}", describe_step(n, &plan)));
            transcript.add(format!("{}{during}", fault.describe(&host)));
            apply_host_fault(&world, model, &host, &fault);
        });
    }

    /// The kills of the schedule, in the order of their records.
    fn kills(&self) -> Vec<Kill> {
        let kills = self.schedule.faults.iter().enumerate();
        let mut kills: Vec<_> = kills
            .filter_map(|(index, fault)| match fault {
                ScheduledFault::Kill { record, written } => {
                    Some(Kill { record: *record, index, written: *written })
                }
                _ => None,
            })
            .collect();
        kills.sort_unstable();
        kills
    }

    async fn run_to_end(&self) -> (ScheduleEnd, usize) {
        let mut kills = self.kills().into_iter();
        let mut operator_state = OperatorState::default();
        let mut last = None;
        for attempt in 0..=MAX_ATTEMPTS {
            let kill = kills.next();
            let ledger = match &kill {
                Some(kill) => self.journal.killed_at(kill.record, kill.written),
                None => self.journal.reopen(),
            };
            let ended = self.attempt(ledger, &operator_state).await;
            let end = match ended {
                Ok(finished) => {
                    let end = finished.end.clone();
                    self.transcript.add(format!("the run ended: {}", describe_end(&end)));
                    if self.is_finished(&finished, &mut operator_state) {
                        return (ScheduleEnd::Run(end), attempt);
                    }
                    Some(end)
                }
                Err(RunError::Journal(_)) => {
                    self.record_kill(kill);
                    None
                }
                Err(RunError::AlreadyEnded { end, .. }) => return (ScheduleEnd::Run(end), attempt),
                Err(RunError::Irreversible { .. }) => {
                    self.transcript
                        .add("the rollback is refused: the run is past its point of no return");
                    operator_state.undo = false;
                    operator_state.can_undo = false;
                    None
                }
                Err(other) => return (ScheduleEnd::Error(other.to_string()), attempt),
            };
            last = end.or(last);
            repair(&self.world, &self.transcript);
            sleep(Duration::from_secs(5)).await;
        }
        (ScheduleEnd::NeverFinished(last), MAX_ATTEMPTS)
    }

    async fn attempt(
        &self,
        ledger: MemoryJournal,
        operator_state: &OperatorState,
    ) -> Result<FinishedRun, RunError> {
        let world = Arc::new(self.world.clone());
        let ledger = Box::new(ledger);
        let records = self.journal.records();
        let options = run_options(operator_state.repeats_unknown());
        if records.is_empty() {
            return execute(world, ledger, (*self.start.plan).clone(), options).await;
        }
        let again = if operator_state.repeats_unknown() { " --repeat-unknown" } else { "" };
        if operator_state.undo {
            self.transcript.add("the operator types `runbook rollback`");
            rollback(world, ledger, &records, options).await
        } else {
            self.transcript.add(format!("the operator types `runbook resume{again}`"));
            resume(world, ledger, &records, options).await
        }
    }

    /// Whether the operator is done with the run. If not, decides how to continue.
    fn is_finished(&self, finished: &FinishedRun, operator_state: &mut OperatorState) -> bool {
        match &finished.end {
            RunEnd::Done { .. } | RunEnd::RolledBack { .. } => true,
            RunEnd::Refused { .. } | RunEnd::Failed { .. } | RunEnd::Unreachable { .. }
                if !finished.state.touched_anything() =>
            {
                operator_state.unchanged_ends += 1;
                self.schedule.gives_up || operator_state.unchanged_ends > 2
            }
            // A refused rollback leaves the run as it was, so it can still be finished.
            RunEnd::Refused { .. } if operator_state.undo => {
                operator_state.undo = false;
                operator_state.can_undo = false;
                false
            }
            _ => {
                operator_state.pauses += 1;
                operator_state.undo = operator_state.can_undo
                    && (operator_state.undo
                        || self.schedule.rolls_back
                        || operator_state.pauses >= MAX_PAUSES);
                false
            }
        }
    }

    fn record_kill(&self, kill: Option<Kill>) {
        if let Some(Kill { index, .. }) = kill {
            let mut happened = self.happened.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(happened) = happened.get_mut(index) {
                *happened = true;
            }
        }
        let records = self.journal.records();
        self.transcript.add(match last_started_step(&records) {
            Some(number) => {
                format!("`runbook` is killed in {}", describe_step(number, &self.start.plan))
            }
            None => format!("`runbook` is killed after record {}", records.len()),
        });
    }

    async fn result(
        &self,
        end: ScheduleEnd,
        resumes: usize,
        client_writes: &Mutex<ClientWrites>,
    ) -> ScheduleRun {
        let records = self.journal.records();
        let state = RunState::fold(&records);
        let plan = &self.start.plan;
        let unreported_locks = self.release_locks(&state).await;
        let done = matches!(end, ScheduleEnd::Run(RunEnd::Done { .. }));
        let model = self.world.model();
        let failed_conditions = if done {
            judge::failed_conditions(&self.world, plan, &model).await
        } else {
            Vec::new()
        };
        let mut happened = self.happened.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let injected = self.world.triggered_faults();
        for (happened, fault) in happened.iter_mut().zip(&self.schedule.faults) {
            if let ScheduledFault::Order { order, fault } = fault {
                *happened = injected.iter().any(|(o, f)| o == order && f == fault);
            }
        }
        let confirmed = |r: &Record| matches!(r.event, Event::Confirmed { .. });
        ScheduleRun {
            end,
            state,
            confirmed: records.iter().any(confirmed),
            model,
            client_writes: client_writes.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            happened,
            transcript: self.transcript.lines(),
            resumes,
            records: records.len(),
            member_queries: self.world.member_queries(),
            failed_conditions,
            unreported_locks,
        }
    }

    /// Releases the locks that the run reported. Returns the hosts with other locks of the run.
    async fn release_locks(&self, state: &RunState) -> Vec<HostName> {
        let plan = &self.start.plan;
        let model = self.world.model();
        let held = model.hosts.iter().filter(|(_, host)| {
            let lock = host.locks.get(&plan.cluster);
            lock.is_some_and(|l| l.run == plan.run)
        });
        let unreported = held.filter(|(name, _)| !state.locked.contains(*name));
        let unreported = unreported.map(|(name, _)| name.clone()).collect();
        if !state.locked.is_empty() && is_final(state) {
            self.transcript.add("the operator types `runbook unlock`");
            unlock(Arc::new(self.world.clone()), plan).await;
        }
        unreported
    }
}

/// Whether the run has ended and won't be resumed.
fn is_final(state: &RunState) -> bool {
    !matches!(state.ended, None | Some(RunEnd::Unknown { .. } | RunEnd::Stuck { .. }))
}

/// How the operator continues, depending on how the run went so far.
#[derive(Debug)]
struct OperatorState {
    /// How often the run paused.
    pauses: usize,
    /// How often the run ended before it changed anything.
    unchanged_ends: usize,
    /// The operator now rolls back instead of resuming.
    undo: bool,
    can_undo: bool,
}

impl Default for OperatorState {
    fn default() -> Self {
        Self { pauses: 0, unchanged_ends: 0, undo: false, can_undo: true }
    }
}

impl OperatorState {
    /// Whether to repeat work with an unknown outcome: the hosts were already asked, without
    /// success.
    const fn repeats_unknown(&self) -> bool {
        self.pauses > 1
    }
}

fn apply_host_fault(world: &SimWorld, model: &mut Model, host: &HostName, fault: &HostFault) {
    match fault {
        HostFault::PowerLoss { back_ms } => {
            model.power_off(host);
            schedule_change(world, *back_ms, host, Model::power_on);
        }
        HostFault::Restart => {
            model.power_off(host);
            model.power_on(host);
        }
        HostFault::Partition { from_control, back_ms } => {
            model.disconnect(host, *from_control);
            schedule_change(world, *back_ms, host, Model::reconnect);
        }
        HostFault::SlowNetwork { ms } => {
            if let Some(host) = model.hosts.get_mut(host) {
                host.latency_ms = *ms;
            }
        }
        HostFault::CorruptFile { path } => model.corrupt_file(host, path),
        HostFault::CorruptSnapshot { path } => model.corrupt_control_file(path),
        HostFault::BecomesLeader => model.move_leader(host),
    }
}

fn schedule_change(
    world: &SimWorld,
    ms: Option<u64>,
    host: &HostName,
    change: fn(&mut Model, &HostName),
) {
    let Some(ms) = ms else { return };
    let world = world.clone();
    let host = host.clone();
    tokio::spawn(async move {
        sleep(Duration::from_millis(ms)).await;
        world.edit(|model| change(model, &host));
    });
}

/// Turns hosts on, fixes the network, and lets systemd restart failed units.
fn repair(world: &SimWorld, transcript: &Transcript) {
    world.edit(|model| {
        for name in model.hosts.keys().cloned().collect::<Vec<_>>() {
            let Some(host) = model.hosts.get_mut(&name) else {
                continue;
            };
            host.latency_ms = 1;
            let powered = host.powered;
            let disconnected = host.isolated || !host.reachable;
            if !powered {
                transcript.add(format!("the operator turns {name} on"));
            } else if disconnected {
                transcript.add(format!("the operator fixes the network of {name}"));
            }
            model.power_on(&name);
            model.reconnect(&name);
            model.restart_failed_units(&name);
        }
    });
}

/// The last step in the journal that was started.
fn last_started_step(records: &[Record]) -> Option<usize> {
    records.iter().rev().find_map(|r| match &r.event {
        Event::StepStarted { step } => Some(*step),
        _ => None,
    })
}

pub(super) fn describe_end(end: &RunEnd) -> String {
    match end {
        RunEnd::Done { changed: true } => "done".to_owned(),
        RunEnd::Done { changed: false } => "done, nothing changed".to_owned(),
        RunEnd::Refused { reason } => format!("refused: {reason}"),
        RunEnd::Failed { reason } => format!("failed: {reason}"),
        RunEnd::Unreachable { reason } => format!("unreachable: {reason}"),
        RunEnd::RolledBack { reason, .. } => format!("rolled back: {reason}"),
        RunEnd::Unknown { reason } => format!("outcome unknown: {reason}"),
        RunEnd::Locked { holder } => format!("locked: {holder}"),
        RunEnd::LockLost { reason } => format!("stopped: {reason}"),
        RunEnd::Stuck { reason } => format!("stuck: {reason}"),
        RunEnd::Interrupted => "interrupted".to_owned(),
    }
}
