//! The cluster's quorum during a run, and how long it was lost.
//!
//! A run only looks at the cluster between its changes. In between, a member counts as down from the
//! order that stops it until the first check after its start.
//!
//! So an outage begins with the stop that breaks quorum, which is accurate to about a second, and
//! ends when the run sees quorum again. If the run was resumed in between, only an upper bound is
//! known. A leader change doesn't count as downtime.

use std::collections::BTreeSet;

use runbook_model::action::Outcome;
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::quorum::Quorum;
use runbook_model::step_quorum::MemberChange;

/// An order examines its service before it stops it, so the member serves until almost the order's
/// end. An order that takes longer than this is waiting for a member that no longer serves.
const MAX_STOP_DELAY_MS: i64 = 1_000;

#[derive(Clone, Debug, Default)]
pub struct Availability {
    observed: Quorum,
    /// Members whose stop would cost no vote.
    down: BTreeSet<HostName>,
    /// Members that were stopped after the last observation.
    stopped: BTreeSet<HostName>,
    /// Members that were started again, and not checked yet.
    started: BTreeSet<HostName>,
    lost_since_ms: Option<i64>,
    /// The host whose order loses quorum, until that order has ended.
    losing: Option<HostName>,
    /// The sum of the outages that have ended.
    ended_ms: Option<u64>,
    last_ms: i64,
    pub(crate) lowest: Option<Quorum>,
    /// The journal doesn't show exactly when an outage began or ended.
    pub(crate) is_upper_bound: bool,
}

impl Availability {
    pub(crate) fn current(&self) -> Quorum {
        Quorum {
            healthy: self.observed.healthy.saturating_sub(self.stopped.len()),
            ..self.observed
        }
    }

    pub(crate) const fn is_down(&self) -> bool {
        self.lost_since_ms.is_some()
    }

    /// Milliseconds without quorum up to the last event. None if it was never lost.
    pub(crate) fn outage_ms(&self) -> Option<u64> {
        let open = self.lost_since_ms.map(|since| u64::try_from(self.last_ms - since).unwrap_or(0));
        open.into_iter().chain(self.ended_ms).reduce(u64::saturating_add)
    }

    pub(crate) fn apply(&mut self, plan: &Plan, at_ms: i64, event: &Event) {
        match event {
            Event::RunStarted { .. } => {
                self.observed = plan.quorum_before;
                self.down.clone_from(&plan.forecast.not_voting);
            }
            Event::QuorumSeen { quorum } => {
                self.observed = *quorum;
                self.stopped.clear();
            }
            Event::WorkIntended { step, host, undo, .. } => {
                self.count_started();
                let stops_at =
                    member_change(plan, *step, host, *undo).and_then(|change| change.stops_at);
                if stops_at.is_some() && self.down.insert(host.clone()) {
                    self.stopped.insert(host.clone());
                    let begins = !self.is_down() && self.current().is_lost();
                    self.is_upper_bound |= begins && stops_at != Some(0);
                    if begins && stops_at == Some(0) {
                        self.losing = Some(host.clone());
                    }
                }
            }
            Event::WorkEnded { step, host, undo, outcomes, .. } => {
                if let Some(change) = member_change(plan, *step, host, *undo) {
                    if self.losing.take_if(|losing| losing == host).is_some()
                        && !change.runs_afterwards
                    {
                        self.lost_since_ms = self
                            .lost_since_ms
                            .map(|sent_ms| at_ms.min(sent_ms + MAX_STOP_DELAY_MS));
                    }
                    self.end_work(host, change, outcomes);
                }
            }
            Event::GuardChecked { verdict, .. } if verdict.holds() => self.count_started(),
            Event::StepEnded { .. } => self.count_started(),
            Event::Continued { .. } => self.is_upper_bound |= self.is_down(),
            // A run looks at the cluster before it ends, and only records a difference.
            Event::RunEnded { .. } => self.stopped.clear(),
            _ => {}
        }
        self.last_ms = at_ms;
        self.measure();
    }

    fn end_work(&mut self, host: &HostName, change: MemberChange, outcomes: &[Outcome]) {
        let is_done = outcomes.iter().all(|outcome| matches!(outcome, Outcome::Done { .. }));
        let never_stopped = change
            .stops_at
            .is_some_and(|at| matches!(outcomes.get(at), None | Some(Outcome::NotStarted)));
        if is_done && change.runs_afterwards || never_stopped && self.stopped.contains(host) {
            self.started.insert(host.clone());
        }
    }

    fn count_started(&mut self) {
        for host in std::mem::take(&mut self.started) {
            self.down.remove(&host);
            self.stopped.remove(&host);
        }
    }

    fn measure(&mut self) {
        let now = self.current();
        if now.holds() {
            self.ended_ms = self.outage_ms();
            self.lost_since_ms = None;
        } else if now.voters > 0 && now.is_lost() {
            self.lost_since_ms.get_or_insert(self.last_ms);
        } else {
            return;
        }
        let states = self.lowest.into_iter().chain([now]);
        self.lowest = states.min_by_key(|state| (state.holds(), state.healthy));
    }
}

fn member_change(plan: &Plan, step: usize, host: &HostName, undo: bool) -> Option<MemberChange> {
    plan.members.get(host)?;
    let step = plan.all_steps().find(|one| one.number == step)?;
    let work = step.work.iter().find(|work| work.host == *host)?;
    let actions = work.actions.iter();
    if undo {
        if plan.starts_as_new_learner(step.number, host) {
            return None;
        }
        return plan.member_change(host, actions.rev().flat_map(|planned| &planned.undo));
    }
    if plan.stops_without_vote(step.number, host) {
        return None;
    }
    plan.planned_member_change(work)?;
    plan.member_change(host, actions.map(|planned| &planned.action))
}
