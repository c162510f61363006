//! Runs a scenario. The run's journal triggers the events, so that they happen exactly at their
//! step.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_run::{FinishedRun, JournalError, Ledger, RunError, execute, resume, rollback};
use tokio::time::sleep;

use super::HostEvent;
use crate::faults::{Fault, OrderRef, Trigger};
use crate::journal::MemoryJournal;
use crate::run_options::run_options;
use crate::world::SimWorld;

/// Seconds until the operator notices that the run has stopped.
const REACTION_S: u64 = 5;
/// Seconds until all orders that are still running have ended.
const SETTLE_S: u64 = 150;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScenarioEvent {
    /// Something happens to hosts.
    HostsChange {
        hosts: Vec<HostName>,
        event: HostEvent,
        /// None: after the run has stopped.
        at: Option<StepTrigger>,
    },
    /// A client writes a key.
    Put {
        key: String,
        value: String,
        /// None: after the run has stopped.
        at: Option<StepTrigger>,
    },
    /// A fault is injected into an order.
    OrderFault { host: HostName, step: usize, fault: Fault },
    /// The process of the run is killed.
    Kill(StepTrigger),
    /// The operator resumes an interrupted run.
    Resume,
    /// The operator rolls the run back.
    RollBack,
}

/// A point in time during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepTrigger {
    pub timing: Timing,
    pub step: usize,
}

/// Before, during or after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    /// When the step starts.
    Before,
    /// When the affected host starts its part, or the first host if none is affected.
    During,
    /// When the step ends.
    After,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ScenarioEnd {
    Run(RunEnd),
    /// The process was killed, and the run wasn't resumed.
    Killed,
    /// The operator's command was refused.
    Refused(String),
}

#[derive(Clone, Debug)]
pub struct ScenarioResult {
    pub end: ScenarioEnd,
    pub records: Vec<Record>,
    /// For each event: whether it happened.
    pub happened: Vec<bool>,
}

/// Runs a plan while the events happen. Must be called in [`run`](crate::run), whose clock the
/// world shares.
pub async fn play(world: &SimWorld, plan: &Plan, events: &[ScenarioEvent]) -> ScenarioResult {
    let player = Arc::new(Player {
        world: world.clone(),
        events: events.to_vec(),
        state: Mutex::new(PlayerState { waiting: Vec::new(), happened: vec![false; events.len()] }),
    });
    let journal = MemoryJournal::new();
    let mut next = attempt_end(events, 0);
    player.arm(0..next);
    let first = &ScenarioEvent::Resume;
    let mut end = player.attempt(plan, &journal, first, false).await;
    let mut resumed = false;
    while next < events.len() {
        sleep(Duration::from_secs(REACTION_S)).await;
        player.apply_until_next_attempt(next);
        let Some(index) = (next..events.len()).find(|i| starts_attempt(&events[*i])) else {
            break;
        };
        let command = &events[index];
        let until = attempt_end(events, index + 1);
        player.arm(next..until);
        player.mark_happened(index);
        // A second `resume` in a row stands for `--repeat-unknown`, which the first may not have needed.
        let is_needless = resumed
            && *command == ScenarioEvent::Resume
            && matches!(end, ScenarioEnd::Run(RunEnd::Done { .. }));
        if !is_needless {
            end = player.attempt(plan, &journal, command, resumed).await;
        }
        resumed = *command == ScenarioEvent::Resume;
        next = until;
    }
    sleep(Duration::from_secs(SETTLE_S)).await;
    let injected = world.triggered_faults();
    world.clear_faults();
    let mut happened = player.lock().happened.clone();
    for (happened, event) in happened.iter_mut().zip(events) {
        if let Some(fault) = order_fault(event) {
            *happened |= injected.contains(&fault);
        }
    }
    ScenarioResult { end, records: journal.records(), happened }
}

fn starts_attempt(event: &ScenarioEvent) -> bool {
    matches!(event, ScenarioEvent::Resume | ScenarioEvent::RollBack)
}

/// Index after the last event of the attempt that starts at `from`. What happens after the run has
/// stopped doesn't belong to it.
fn attempt_end(events: &[ScenarioEvent], from: usize) -> usize {
    let is_after_stop = |event: &ScenarioEvent| {
        starts_attempt(event)
            || matches!(
                event,
                ScenarioEvent::HostsChange { at: None, .. } | ScenarioEvent::Put { at: None, .. }
            )
    };
    (from..events.len()).find(|index| is_after_stop(&events[*index])).unwrap_or(events.len())
}

/// The fault of an event that affects an order, and that order.
fn order_fault(event: &ScenarioEvent) -> Option<(OrderRef, Fault)> {
    match event {
        ScenarioEvent::OrderFault { host, step, fault } => {
            Some((order_ref(host, *step), fault.clone()))
        }
        // The host loses power while it works on the order.
        ScenarioEvent::HostsChange {
            hosts,
            event: HostEvent::PowerLoss,
            at: Some(StepTrigger { timing: Timing::During, step }),
        } => Some((order_ref(hosts.first()?, *step), Fault::PowerOff { action: 0 })),
        _ => None,
    }
}

fn order_ref(host: &HostName, step: usize) -> OrderRef {
    OrderRef { host: host.clone(), step, undo: false }
}

struct Player {
    world: SimWorld,
    events: Vec<ScenarioEvent>,
    state: Mutex<PlayerState>,
}

struct PlayerState {
    /// Indexes of the events that wait for their trigger.
    waiting: Vec<usize>,
    happened: Vec<bool>,
}

impl Player {
    fn lock(&self) -> MutexGuard<'_, PlayerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn mark_happened(&self, index: usize) {
        if let Some(happened) = self.lock().happened.get_mut(index) {
            *happened = true;
        }
    }

    /// Prepares events to happen at their triggers.
    fn arm(self: &Arc<Self>, indexes: Range<usize>) {
        for index in indexes {
            let Some(event) = self.events.get(index) else {
                continue;
            };
            match event {
                ScenarioEvent::OrderFault { .. } => {
                    if let Some((order, fault)) = order_fault(event) {
                        self.world.inject(order, fault);
                    }
                }
                ScenarioEvent::HostsChange { hosts, event, at: Some(trigger) }
                    if trigger.timing == Timing::During =>
                {
                    for host in hosts {
                        self.arm_host_event(index, host, *event, trigger.step);
                    }
                }
                _ => self.lock().waiting.push(index),
            }
        }
    }

    /// Prepares an event that happens to a host while it works on a step.
    fn arm_host_event(
        self: &Arc<Self>,
        index: usize,
        host: &HostName,
        event: HostEvent,
        step: usize,
    ) {
        let order = order_ref(host, step);
        if event == HostEvent::PowerLoss {
            self.world.inject(order, Fault::PowerOff { action: 0 });
            return;
        }
        // Weak, because the world owns the callback, and the player owns the world.
        let player = Arc::downgrade(self);
        let host = host.clone();
        self.world.on(Trigger::OrderStarts(order), move |model| {
            model.apply_event(&host, event);
            if let Some(player) = player.upgrade() {
                player.mark_happened(index);
            }
        });
    }

    /// Applies the events that wait for a trigger. Returns whether one of them kills the process.
    fn fire(&self, trigger: StepTrigger) -> bool {
        let due: Vec<usize> = {
            let mut state = self.lock();
            let (due, waiting) = state.waiting.iter().partition(|index| {
                self.events.get(**index).is_some_and(|event| match event {
                    ScenarioEvent::HostsChange { at, .. } | ScenarioEvent::Put { at, .. } => {
                        *at == Some(trigger)
                    }
                    ScenarioEvent::Kill(at) => *at == trigger,
                    _ => false,
                })
            });
            state.waiting = waiting;
            due
        };
        let mut killed = false;
        for index in due {
            self.apply(index);
            killed |= matches!(self.events.get(index), Some(ScenarioEvent::Kill(_)));
        }
        killed
    }

    /// Applies the events that happen after the run has stopped, until the operator continues it.
    fn apply_until_next_attempt(&self, from: usize) {
        let events = self.events.iter().enumerate().skip(from);
        for (index, event) in events.take_while(|(_, event)| !starts_attempt(event)) {
            if let ScenarioEvent::HostsChange { at: None, .. }
            | ScenarioEvent::Put { at: None, .. } = event
            {
                self.apply(index);
            }
        }
    }

    fn apply(&self, index: usize) {
        let mut has_happened = true;
        self.world.edit(|model| match self.events.get(index) {
            Some(ScenarioEvent::HostsChange { hosts, event, .. }) => {
                for host in hosts {
                    model.apply_event(host, *event);
                }
            }
            Some(ScenarioEvent::Put { key, value, .. }) => {
                has_happened = model.put_through_any(key, value)
            }
            _ => {}
        });
        if has_happened {
            self.mark_happened(index);
        }
    }

    /// Starts the run, or continues it with the operator's command.
    async fn attempt(
        self: &Arc<Self>,
        plan: &Plan,
        journal: &MemoryJournal,
        command: &ScenarioEvent,
        resumed_before: bool,
    ) -> ScenarioEnd {
        let ledger = Box::new(TriggeringJournal {
            journal: journal.reopen(),
            player: self.clone(),
            killed: false,
        });
        let world = Arc::new(self.world.clone());
        let records = journal.records();
        // An operator who resumes again has seen that asking the hosts doesn't help.
        let options = run_options(resumed_before && *command == ScenarioEvent::Resume);
        let result = if records.is_empty() {
            execute(world, ledger, plan.clone(), options).await
        } else if *command == ScenarioEvent::RollBack {
            rollback(world, ledger, &records, options).await
        } else {
            resume(world, ledger, &records, options).await
        };
        match result {
            Ok(FinishedRun { end, .. }) => ScenarioEnd::Run(end),
            Err(RunError::Journal(_)) => ScenarioEnd::Killed,
            Err(error) => ScenarioEnd::Refused(error.to_string()),
        }
    }
}

/// A journal that triggers the events of the scenario.
struct TriggeringJournal {
    journal: MemoryJournal,
    player: Arc<Player>,
    killed: bool,
}

impl Ledger for TriggeringJournal {
    fn append(&mut self, events: &[Event], at_ms: i64) -> Result<(), JournalError> {
        for event in events {
            if self.killed {
                return Err(MemoryJournal::killed_error());
            }
            self.journal.append(std::slice::from_ref(event), at_ms)?;
            if let Some(trigger) = step_trigger(event) {
                self.killed = self.player.fire(trigger);
            }
        }
        if self.killed {
            return Err(MemoryJournal::killed_error());
        }
        Ok(())
    }
}

fn step_trigger(event: &Event) -> Option<StepTrigger> {
    let (timing, step) = match event {
        Event::StepStarted { step } => (Timing::Before, *step),
        Event::WorkIntended { step, undo: false, .. } => (Timing::During, *step),
        Event::StepEnded { step, .. } => (Timing::After, *step),
        _ => return None,
    };
    Some(StepTrigger { timing, step })
}
