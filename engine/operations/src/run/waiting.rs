//! Diagnoses the members that a run has been waiting for. It only reads, and the run keeps waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use runbook_diagnosis::advice::why_run_is_futile;
use runbook_diagnosis::{Cause, Finding, QUESTIONS, diagnose, obstacles};
use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::event::{Event, Record};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::view::View;
use runbook_run::{gather_logs, observe};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, needs};

/// A member usually starts or stops well within this time.
const PATIENCE: Duration = Duration::from_secs(20);

/// Whom an action may wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaits {
    /// It takes long by itself, as an upload or a reboot does.
    Nobody,
    OwnMember,
    Cluster,
}

impl From<&Action> for Awaits {
    fn from(action: &Action) -> Self {
        match action {
            Action::ChangeCluster {
                change: ClusterChange::AddMember { .. } | ClusterChange::PromoteMember { .. },
                ..
            } => Self::Cluster,
            _ if action.service_state().is_some() => Self::OwnMember,
            _ => Self::Nobody,
        }
    }
}

/// A host's part of a step.
struct Work {
    actions: Vec<Awaits>,
    /// Whether the host's member runs afterward. None if the work doesn't start or stop it.
    leaves_running: Option<bool>,
}

/// A host's work that has been sent, and hasn't ended.
struct Order {
    step: usize,
    /// The index of the running action. None in an undo, whose actions aren't in the plan.
    action: Option<usize>,
}

/// What the run is waiting for, according to its events.
#[derive(Default)]
struct Wait {
    members: BTreeMap<HostName, MemberSpec>,
    work: BTreeMap<(usize, HostName), Work>,
    /// The members that should run now. The run is replacing the others, or has given them up.
    running: BTreeSet<HostName>,
    orders: BTreeMap<HostName, Order>,
    /// The run checks the members, or repeats a guard that doesn't hold yet.
    is_checking: bool,
    /// See [`Plan::awaited_with_own_data`].
    awaited_with_own_data: BTreeSet<HostName>,
}

impl Wait {
    fn begin(&mut self, plan: &Plan) {
        self.members.clone_from(&plan.members);
        self.awaited_with_own_data = plan.awaited_with_own_data();
        if plan.quorum_before.healthy == plan.quorum_before.voters {
            self.running = plan.members.keys().cloned().collect();
        }
        for step in plan.all_steps() {
            for work in &step.work {
                let actions = || work.actions.iter().map(|planned| &planned.action);
                let change = plan.member_change(&work.host, actions());
                let outline = Work {
                    actions: actions().map(Awaits::from).collect(),
                    leaves_running: change.map(|change| change.runs_afterwards),
                };
                self.work.insert((step.number, work.host.clone()), outline);
            }
        }
    }

    fn end_work(&mut self, step: usize, host: &HostName, is_undo: bool) {
        self.orders.remove(host);
        self.is_checking = true;
        let work = self.work.get(&(step, host.clone()));
        let Some(leaves_running) = work.and_then(|work| work.leaves_running) else {
            return;
        };
        // An undo may return a member to the broken state that the run has found.
        if leaves_running && !is_undo {
            self.running.insert(host.clone());
        } else {
            self.running.remove(host);
        }
    }

    /// Returns whether the event shows progress, so that any wait begins again.
    fn apply(&mut self, event: &Event) -> bool {
        match event {
            Event::RunStarted { plan, .. } => self.begin(plan),
            Event::WorkIntended { step, host, undo, .. } => {
                let order = Order { step: *step, action: (!undo).then_some(0) };
                self.orders.insert(host.clone(), order);
            }
            Event::ActionStarted { host, action, .. } => {
                let order = self.orders.get_mut(host);
                if let Some(index) = order.and_then(|order| order.action.as_mut()) {
                    *index = *action;
                }
            }
            Event::WorkEnded { step, host, undo, .. } => self.end_work(*step, host, *undo),
            Event::GuardChecked { step, verdict, overridden, .. } => {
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

    fn awaited(&self) -> BTreeSet<HostName> {
        let mut awaited = BTreeSet::new();
        let mut needs_cluster = self.orders.is_empty() && self.is_checking;
        for (host, order) in &self.orders {
            let work = self.work.get(&(order.step, host.clone()));
            let actions = work.iter().flat_map(|work| work.actions.iter().enumerate());
            let current = actions.filter(|(at, _)| order.action.is_none_or(|own| own == *at));
            for (_, awaits) in current {
                needs_cluster |= *awaits == Awaits::Cluster;
                if *awaits != Awaits::Nobody {
                    awaited.insert(host.clone());
                }
            }
        }
        if needs_cluster {
            awaited.extend(self.running.iter().cloned());
        }
        awaited.retain(|host| self.members.contains_key(host));
        awaited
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
                self.shown.insert((found.host.clone(), found.cause, found.task.clone()))
            });
            if !findings.is_empty() {
                return findings;
            }
        }
    }

    fn start_diagnosis(&mut self) {
        let awaited = self.wait.awaited();
        if awaited.is_empty() {
            return;
        }
        let view = self.observe();
        self.running.spawn(async move { obstacles(&view.await, &awaited) });
    }

    /// For a run that has failed: why resuming it can't work, if the members show that.
    pub async fn why_resume_is_futile(&self) -> Option<String> {
        if self.wait.awaited_with_own_data.is_empty() {
            return None;
        }
        let findings = diagnose(&self.observe().await);
        why_run_is_futile(&self.wait.awaited_with_own_data, &findings)
    }

    fn observe(&self) -> impl Future<Output = View> + use<> {
        let world = Arc::clone(&self.world);
        let members = self.wait.members.clone();
        let forks = self.forks;
        async move {
            let needs = needs(&members, Inquiry::default());
            let mut view = Box::pin(observe(&world, &needs, &members, forks)).await;
            Box::pin(gather_logs(&world, &mut view, QUESTIONS)).await;
            view
        }
    }
}

#[cfg(test)]
mod tests {
    use runbook_model::event::StepEnd;

    use super::*;

    /// Step 1 stops `a`. Step 2 uploads a file to it, and starts it. `c` was given up.
    fn wait() -> Wait {
        let [a, b, c] = ["a", "b", "c"].map(HostName::new);
        let stop = Work { actions: vec![Awaits::OwnMember], leaves_running: Some(false) };
        let start =
            Work { actions: vec![Awaits::Nobody, Awaits::OwnMember], leaves_running: Some(true) };
        Wait {
            running: [a.clone(), b.clone()].into(),
            work: [((1, a.clone()), stop), ((2, a.clone()), start)].into(),
            members: [a, b, c].map(|host| (host, MemberSpec::default())).into(),
            ..Wait::default()
        }
    }

    #[test]
    fn a_run_only_waits_for_the_members_that_should_run() {
        let host = || HostName::new("a");
        let sent = |step| Event::WorkIntended { step, host: host(), attempt: 1, undo: false };
        let ended = |step| Event::WorkEnded {
            step,
            host: host(),
            attempt: 1,
            undo: false,
            outcomes: Vec::new(),
            took_ms: 0,
        };
        let starts_member = Event::ActionStarted { step: 2, host: host(), action: 1 };
        let step_ended = Event::StepEnded { step: 2, end: StepEnd::Changed };
        let mut wait = wait();
        for (event, expected) in [
            (sent(1), "a"),
            (ended(1), "b"),
            (sent(2), ""),
            (starts_member, "a"),
            (ended(2), "ab"),
            (step_ended, ""),
        ] {
            assert!(wait.apply(&event), "{event:?} is progress");
            let awaited: String = wait.awaited().iter().map(HostName::as_str).collect();
            assert_eq!(awaited, expected, "after {event:?}");
        }
    }
}
