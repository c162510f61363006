//! Sends orders to hosts, at most `forks` at a time: record the intent, send the order, record the
//! outcome.

use std::collections::{BTreeMap, VecDeque};

use runbook_model::action::{Action, Outcome, ServiceState};
use runbook_model::event::Event;
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use tokio::task::{JoinError, JoinSet};

use super::deliver::{Mode, OrderEnd, OrderResult, deliver, unknown_outcomes};
use super::messages::Messages;
use super::{Executor, RunError};
use crate::preconditions::empties_listed_member;
use crate::state::{Impact, WorkPhase};
use crate::stop::Stop;
use crate::trials::verified_next;
use crate::undo::undo_actions;
use crate::world::{JournalUpdate, Order};

/// An order for a host, and whether to send it.
pub(super) struct Task {
    pub(super) host: HostName,
    pub(super) order: Order,
    pub(super) mode: Mode,
}

impl Executor {
    /// A host's part of a step. If it may already have been sent, the host is asked about it, with
    /// the same attempt number.
    pub(super) fn task(&self, step: &PlanStep, host: &HostName, undo: bool) -> Option<Task> {
        let work = step.work.iter().find(|w| &w.host == host)?;
        let step_state = self.state.steps.get(&step.number);
        let state = step_state.map(|s| s.host(host)).unwrap_or_default();
        let sent = if undo { &state.undo } else { &state.forward };
        let mode = match sent.phase() {
            WorkPhase::InFlight => Mode::Follow,
            WorkPhase::Unknown if self.repeats_cut_off(step, host, undo) => Mode::Send,
            WorkPhase::Unknown if !self.repeats_unknown(step, work) => Mode::Follow,
            _ => Mode::Send,
        };
        let mut actions = if undo {
            self.keeping_alive(step, host, undo_actions(&self.plan, step, host, &self.state))
        } else {
            let actions = self.forward_actions(work).into_iter().enumerate();
            actions.map(|(index, action)| state.with_written_keys(index, &action)).collect()
        };
        for (index, action) in actions.iter_mut().enumerate() {
            self.add_inputs(action);
            if let Action::Shell { late, .. } = action {
                // This attempt won't change again what an earlier one has changed.
                let has_changed =
                    |earlier| state.forward.impact_after(state.undone, earlier) != Impact::None;
                late.follows_change = late.if_changed && (0..index).any(has_changed);
            }
        }
        let load_ms = self.plan.load_ms;
        let mut timeout_ms = step.timeout_ms.saturating_add(load_ms);
        for action in &mut actions {
            if let Some((_, wait_s)) = action.service_state_mut()
                && *wait_s > 0
            {
                *wait_s += load_ms / 1_000;
            }
            if let Action::Reboot { wait_s } = action {
                timeout_ms = timeout_ms.saturating_add(wait_s.saturating_mul(1_000));
            }
        }
        let order = Order {
            run: self.plan.run.clone(),
            cluster: self.plan.cluster.clone(),
            step: step.number,
            attempt: match mode {
                Mode::Follow => sent.last(),
                Mode::Send => sent.next_attempt(),
            },
            undo,
            actions,
            timeout_ms,
            verified_next: verified_next(&self.plan, step, host).map(str::to_owned),
            empties_listed_member: !undo && empties_listed_member(&self.plan, step, work),
            journal: JournalUpdate::default(),
        };
        Some(Task { host: host.clone(), order, mode })
    }

    /// Sends orders and waits until they end. The operator's first stop lets running orders finish
    /// and sends no more; the second leaves them as unknown. Hosts that got no order aren't in the
    /// result.
    pub(super) async fn send(
        &mut self,
        tasks: Vec<Task>,
    ) -> Result<BTreeMap<HostName, OrderEnd>, RunError> {
        self.last_view = None;
        let mut watch = self.watch_quorum(&tasks);
        let mut waiting: VecDeque<_> = tasks.into();
        let mut running = JoinSet::new();
        let mut in_flight: BTreeMap<HostName, Order> = BTreeMap::new();
        let mut ends = BTreeMap::new();
        loop {
            self.start_tasks(&mut waiting, &mut running, &mut in_flight).await?;
            if running.is_empty() {
                return Ok(ends);
            }
            let mut stop = self.options.stop.clone();
            let next = if self.state.stop_requested { Stop::Now } else { Stop::Finish };
            tokio::select! {
                joined = running.join_next() => {
                    let Some(result) = joined.map(unwrap_panic) else { continue };
                    if let Some(order) = in_flight.remove(&result.host) {
                        if let OrderEnd::Unreachable(error) | OrderEnd::Unanswered(error) = &result.end
                            && error.is_unreachable()
                        {
                            self.copies.note_silence(&result.host);
                        }
                        self.record_result(&order, &result)?;
                        ends.insert(result.host, result.end);
                    }
                }
                Some(quorum) = watch.changed() => self.record_quorum(quorum)?,
                () = stop.at_least(next) => {
                    self.stop_requested()?;
                    if self.options.stop.current() == Stop::Now {
                        running.abort_all();
                        self.abandon(in_flight, &mut ends)?;
                        return Ok(ends);
                    }
                }
            }
        }
    }

    /// Starts as many orders as allowed, after recording their intents together.
    async fn start_tasks(
        &mut self,
        waiting: &mut VecDeque<Task>,
        running: &mut JoinSet<OrderResult>,
        in_flight: &mut BTreeMap<HostName, Order>,
    ) -> Result<(), RunError> {
        if self.stop_requested()? {
            return Ok(());
        }
        let room = self.options.forks.max(1).saturating_sub(running.len());
        // Members that start at the same moment wait for each other's answer to the initial
        // corruption check, which kubeadm enables: 7 s for each peer.
        let mut pod_starts =
            in_flight.iter().any(|(host, order)| self.starts_member_pod(host, order));
        let mut starting = Vec::new();
        for task in std::mem::take(waiting) {
            let is_pod = self.starts_member_pod(&task.host, &task.order);
            if starting.len() == room || is_pod && pod_starts {
                waiting.push_back(task);
            } else {
                pod_starts |= is_pod;
                starting.push(task);
            }
        }
        let sent = starting.iter().filter(|task| task.mode == Mode::Send);
        let intents: Vec<_> = sent.map(|task| intent(&task.host, &task.order)).collect();
        let mut refusal = None;
        if !intents.is_empty() {
            self.record(intents)?;
            refusal = self.share_intents(&starting).await;
        }
        for Task { host, mut order, mode } in starting {
            order.journal = self.copies.update_for(&host);
            let messages = Messages::take_from(&mut order, &self.plan.members);
            in_flight.insert(host.clone(), order.clone());
            let world = self.world.clone();
            let events = self.options.events.clone();
            match refusal.clone().filter(|_| mode == Mode::Send) {
                None => running.spawn(deliver(world, host, order, mode, messages, events)),
                Some(refusal) => running.spawn(std::future::ready(OrderResult {
                    host,
                    end: OrderEnd::Unreachable(refusal),
                    took_ms: 0,
                    records: Vec::new(),
                    messages: Vec::new(),
                })),
            };
        }
        Ok(())
    }

    /// Makes sure that whoever takes the run over will know of these orders. Usually each order takes
    /// the records to its own host, so no one has to wait. Returns a host's refusal.
    async fn share_intents(&mut self, tasks: &[Task]) -> Option<HostError> {
        let carries_records = |task: &Task| {
            self.copies.is_keeper(&task.host) && task.order.actions.iter().all(Action::is_on_host)
        };
        if !tasks.iter().all(carries_records) || self.has_urgent_records {
            self.has_urgent_records = false;
            return self.copies.flush("").await;
        }
        let hosts: Vec<_> = tasks.iter().map(|task| &task.host).collect();
        self.copies.send_to_others(&hosts);
        None
    }

    /// Whether the order starts a member in a static pod. Unlike a unit, that doesn't wait for quorum.
    fn starts_member_pod(&self, host: &HostName, order: &Order) -> bool {
        let unit = self.plan.members.get(host).map(|member| &member.unit);
        order.actions.iter().any(|action| {
            matches!(action, Action::StaticPod { name, state: ServiceState::Running, .. } if Some(name) == unit)
        })
    }

    /// Records how an order ended, unless that is already recorded.
    fn record_result(&mut self, order: &Order, result: &OrderResult) -> Result<(), RunError> {
        let outcomes = match &result.end {
            OrderEnd::Reported(outcomes) => outcomes.clone(),
            OrderEnd::NeverStarted | OrderEnd::Unreachable(_) => {
                vec![Outcome::NotStarted; order.actions.len().max(1)]
            }
            OrderEnd::Unanswered(error) => unknown_outcomes(order, &error.to_string()),
        };
        let step_state = self.state.steps.get(&order.step);
        let state = step_state.map(|s| s.host(&result.host)).unwrap_or_default();
        let work = if order.undo { state.undo } else { state.forward };
        if work.outcomes.get(&order.attempt) == Some(&Some(outcomes.clone())) {
            return Ok(());
        }
        let ended = Event::WorkEnded {
            step: order.step,
            host: result.host.clone(),
            attempt: order.attempt,
            undo: order.undo,
            outcomes,
            took_ms: result.took_ms,
        };
        let printed = self.program_records(&result.host, order, &result.messages);
        self.record([result.records.clone(), printed, vec![ended]].concat())
    }

    /// The operator doesn't wait any longer: work in progress continues on its hosts, and its
    /// outcome is unknown here.
    fn abandon(
        &mut self,
        in_flight: BTreeMap<HostName, Order>,
        ends: &mut BTreeMap<HostName, OrderEnd>,
    ) -> Result<(), RunError> {
        for (host, order) in in_flight {
            let result = OrderResult {
                end: OrderEnd::Reported(unknown_outcomes(
                    &order,
                    "the operator didn't wait for it to finish",
                )),
                host,
                took_ms: 0,
                records: Vec::new(),
                messages: Vec::new(),
            };
            self.record_result(&order, &result)?;
            ends.insert(result.host, result.end);
        }
        Ok(())
    }
}

/// A panic in a task is a bug in runbook: don't hide it.
fn unwrap_panic(joined: Result<OrderResult, JoinError>) -> OrderResult {
    match joined {
        Ok(result) => result,
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}

fn intent(host: &HostName, order: &Order) -> Event {
    Event::WorkIntended {
        step: order.step,
        host: host.clone(),
        attempt: order.attempt,
        undo: order.undo,
    }
}
