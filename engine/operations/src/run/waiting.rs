//! Diagnoses the members that a run has been waiting for. It only reads, and the run keeps waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use runbook_diagnosis::{Cause, Finding, QUESTIONS, obstacles};
use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::event::{Event, Record};
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_run::{gather_logs, observe};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, needs};

/// A member usually starts or stops well within this time.
const PATIENCE: Duration = Duration::from_secs(20);

/// A host's order that has been sent, and hasn't ended.
#[derive(Clone, Copy)]
enum Order {
    Forward { step: usize, action: usize },
    Undo { step: usize },
}

/// What the run is waiting for, according to its events.
#[derive(Default)]
struct Wait {
    plan: Option<Arc<Plan>>,
    orders: BTreeMap<HostName, Order>,
    /// The run checks the members, or repeats a guard that doesn't hold yet.
    is_checking: bool,
}

impl Wait {
    /// Returns whether the event shows progress, so that any wait begins again.
    fn apply(&mut self, event: &Event) -> bool {
        match event {
            Event::RunStarted { plan, .. } => self.plan = Some(Arc::new((**plan).clone())),
            Event::WorkIntended {
                step, host, undo, ..
            } => {
                let step = *step;
                let order = if *undo {
                    Order::Undo { step }
                } else {
                    Order::Forward { step, action: 0 }
                };
                self.orders.insert(host.clone(), order);
            }
            Event::ActionStarted { host, action, .. } => {
                if let Some(Order::Forward { action: own, .. }) = self.orders.get_mut(host) {
                    *own = *action;
                }
            }
            Event::WorkEnded { host, .. } => {
                self.orders.remove(host);
                self.is_checking = true;
            }
            Event::GuardChecked {
                step,
                verdict,
                overridden,
                ..
            } => {
                if !verdict.holds() && overridden.is_none() {
                    return !std::mem::replace(&mut self.is_checking, true);
                }
                // In a step, the checks of its members follow its guards.
                self.is_checking &= step.is_some();
            }
            Event::StepStarted { .. }
            | Event::StepEnded { .. }
            | Event::Continued { .. }
            | Event::Confirmed { .. }
            | Event::RollbackStarted { .. }
            | Event::RunEnded { .. } => self.is_checking = false,
            Event::Locked { .. }
            | Event::MembersInspected { .. }
            | Event::Output { .. }
            | Event::Warning { .. }
            | Event::KeysWritten { .. }
            | Event::ProgramPrinted { .. }
            | Event::DataKept { .. }
            | Event::HostSkipped { .. }
            | Event::StepsReopened { .. }
            | Event::QuorumSeen { .. }
            | Event::IrreversiblePassed
            | Event::StopRequested
            | Event::Unlocked { .. } => return false,
        }
        true
    }

    /// Empty while the run does something that takes long by itself, such as an upload or a reboot.
    fn awaited(&self) -> BTreeSet<HostName> {
        let Some(plan) = &self.plan else {
            return BTreeSet::new();
        };
        let mut awaited = BTreeSet::new();
        let mut needs_all = self.orders.is_empty() && self.is_checking;
        for (host, order) in &self.orders {
            for action in current_actions(plan, host, *order) {
                needs_all |= matches!(
                    action,
                    Action::ChangeCluster {
                        change: ClusterChange::AddMember { .. }
                            | ClusterChange::PromoteMember { .. },
                        ..
                    }
                );
                if action.service_state().is_some() {
                    awaited.insert(host);
                }
            }
        }
        let members = plan.members.keys();
        members
            .filter(|host| needs_all || awaited.contains(host))
            .cloned()
            .collect()
    }
}

/// The action that a host is carrying out. For an undo, all actions that it reverts.
fn current_actions<'p>(plan: &'p Plan, host: &HostName, order: Order) -> Vec<&'p Action> {
    let (Order::Forward { step: number, .. } | Order::Undo { step: number }) = order;
    let step = plan.all_steps().find(|step| step.number == number);
    let work = step.and_then(|step| step.work.iter().find(|work| work.host == *host));
    let mut actions = work
        .into_iter()
        .flat_map(|work| &work.actions)
        .map(|planned| &planned.action);
    match order {
        Order::Forward { action, .. } => actions.nth(action).into_iter().collect(),
        Order::Undo { .. } => actions.collect(),
    }
}

/// Stops querying when it is dropped.
pub(super) struct WaitWatch {
    world: Arc<RealWorld>,
    forks: usize,
    wait: Wait,
    next_look: Instant,
    /// At most one diagnosis.
    running: JoinSet<Vec<Finding>>,
    /// What this wait has already reported.
    shown: BTreeSet<(Option<HostName>, Cause, Option<String>)>,
}

impl WaitWatch {
    /// `earlier` has the records of a run that is resumed or rolled back.
    pub fn new(world: Arc<RealWorld>, forks: usize, earlier: &[Record]) -> Self {
        let mut wait = Wait::default();
        for record in earlier {
            wait.apply(&record.event);
        }
        Self {
            world,
            forks,
            wait,
            next_look: Instant::now() + PATIENCE,
            running: JoinSet::new(),
            shown: BTreeSet::new(),
        }
    }

    pub fn apply(&mut self, event: &Event) {
        if self.wait.apply(event) {
            self.next_look = Instant::now() + PATIENCE;
            self.running = JoinSet::new();
            self.shown.clear();
        }
    }

    /// Returns once there are new findings. It may be canceled and called again.
    pub async fn new_findings(&mut self) -> Vec<Finding> {
        loop {
            if self.running.is_empty() {
                sleep_until(self.next_look).await;
                self.start_diagnosis();
            }
            let joined = self.running.join_next().await;
            self.next_look = Instant::now() + PATIENCE;
            // A diagnosis that panics has printed that, and must not end the run.
            let mut findings = joined.and_then(Result::ok).unwrap_or_default();
            findings.retain(|found| {
                self.shown
                    .insert((found.host.clone(), found.cause, found.task.clone()))
            });
            if !findings.is_empty() {
                return findings;
            }
        }
    }

    fn start_diagnosis(&mut self) {
        let awaited = self.wait.awaited();
        let Some(plan) = self.wait.plan.clone() else {
            return;
        };
        if awaited.is_empty() {
            return;
        }
        let world = Arc::clone(&self.world);
        let forks = self.forks;
        self.running.spawn(async move {
            let needs = needs(&plan.members, Inquiry::default());
            let mut view = Box::pin(observe(&world, &needs, &plan.members, forks)).await;
            Box::pin(gather_logs(&world, &mut view, QUESTIONS)).await;
            obstacles(&view, &awaited)
        });
    }
}
