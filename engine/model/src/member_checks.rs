//! Which members a run has to check after a step, and how healthy the cluster has to be at its end.
//! Both follow from the plan, so no runbook can leave them out.

use crate::action::{DataDirChange, Resource};
use crate::forecast::Reach;
use crate::guard::Guard;
use crate::host::HostName;
use crate::plan::{Plan, PlanItem, PlanStep, PlannedGuard, Strategy};
use crate::quorum::quorum;

/// How much of a plan's prediction still holds after its programs, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    /// A program may have stopped members on purpose.
    Nothing,
    /// A program may have stopped a member, but nothing in the plan announces an outage.
    Quorum,
    EveryMember,
}

impl PlannedGuard {
    /// The members that this guard waits for, if it's a check for delayed stops.
    pub fn awaited_members(&self) -> Vec<HostName> {
        match &self.guard {
            Guard::Succeeds { programs } if self.is_pending_check() => {
                programs.keys().cloned().collect()
            }
            _ => Vec::new(),
        }
    }
}

impl PlanStep {
    /// Whether its author has asked that the step keeps quorum.
    pub fn asks_for_quorum(&self) -> bool {
        let is_quorum_safe = |planned: &PlannedGuard| {
            matches!(planned.guard, Guard::QuorumSafe { .. }) && !planned.negated
        };
        self.strategy == Strategy::RollingQuorumSafe || self.requires.iter().any(is_quorum_safe)
    }
}

impl Plan {
    /// Whether the step restarts the host's member, starts it after the run has stopped it, or may
    /// have harmed it. A member with new data doesn't count: its runbook says when it has to serve.
    pub fn disturbs_member(&self, step: &PlanStep, host: &HostName) -> bool {
        let is_awaited = step.pending_check();
        if is_awaited.is_some_and(|check| check.awaited_members().contains(host)) {
            return true;
        }
        if let Some(reach) = self.side_effect(step, host) {
            return reach == Reach::Affects && !step.ensures.is_empty();
        }
        let mut work = step.work.iter().filter(|work| work.host == *host);
        let starts = work.any(|work| {
            self.planned_member_change(work)
                .is_some_and(|change| change.runs_afterwards)
        });
        if !starts || self.forecast.not_voting.contains(host) {
            return false;
        }
        let steps = self.steps().take_while(|other| other.number <= step.number);
        let works = steps.flat_map(|step| &step.work);
        let so_far: Vec<_> = works.filter(|work| work.host == *host).collect();
        let actions = so_far.iter().flat_map(|work| &work.actions);
        let has_new_data = actions.flat_map(|one| one.action.resources()).any(|resource| {
            matches!(resource, Resource::DataDir { change, .. } if !matches!(change, DataDirChange::MovedTo(_)))
        });
        !has_new_data
            && so_far.iter().any(|work| {
                self.planned_member_change(work)
                    .is_some_and(|change| change.stops_at.is_some())
            })
    }

    pub fn is_in_outage(&self, step: &PlanStep) -> bool {
        let is_later =
            |item: &&PlanItem| !matches!(item, PlanItem::Step(one) if one.number == step.number);
        let marks =
            self.items.iter().take_while(is_later).filter(|item| {
                matches!(item, PlanItem::OutageBegins { .. } | PlanItem::OutageEnds)
            });
        matches!(marks.last(), Some(PlanItem::OutageBegins { .. }))
    }

    /// How many voters the plan says are healthy after the run. Zero if it says nothing: because it
    /// leaves hosts and cluster alone, or its programs may be meant to stop the cluster.
    pub fn promised_voters(&self) -> usize {
        let changes = self.actions().filter(|planned| planned.may_change());
        let resources = changes.flat_map(|planned| planned.action.resources());
        let at_stake = resources.map(|resource| match resource {
            Resource::LocalFile { .. } | Resource::Scratch { .. } => Promise::Nothing,
            // These reach all members alike, so undoing them doesn't bring a single member back.
            Resource::Auth(_) | Resource::Keys { .. } => Promise::Quorum,
            Resource::File { .. }
            | Resource::Service { .. }
            | Resource::DataDir { .. }
            | Resource::System(_)
            | Resource::Cluster(_)
            | Resource::Unknown => Promise::EveryMember,
        });
        let at_stake = at_stake.max().unwrap_or(Promise::Nothing);
        let last = self.steps().last().filter(|_| !self.is_rehearsal());
        let Some(after) = last.map(|step| step.quorum_after) else {
            return 0;
        };
        // A restart doesn't let this machine query a member that it couldn't query before.
        let healthy = after.healthy.saturating_sub(self.quorum_before.unknown);
        match self.promise().min(at_stake) {
            Promise::EveryMember => healthy,
            Promise::Quorum => healthy.min(quorum(after.voters)),
            Promise::Nothing => 0,
        }
    }

    /// People turn clusters off on purpose, such as with a cloud's tool. Only a guard of that step or
    /// of a later one shows that the cluster is meant to stay up.
    fn may_turn_cluster_off(&self) -> bool {
        self.steps().fold(false, |may_be_off, step| {
            let local = step.work.iter().filter(|work| work.host.is_here());
            let mut actions = local.flat_map(|work| &work.actions);
            let has_program = !step.role.is_beside_work()
                && actions.any(|one| self.is_unpredictable(one) && !self.leaves_etcd(one));
            (may_be_off || has_program) && !step.asks_for_quorum()
        })
    }

    fn promise(&self) -> Promise {
        if self.may_turn_cluster_off() {
            return Promise::Nothing;
        }
        let (mut promise, mut in_outage) = (Promise::EveryMember, false);
        let expects_stop = |planned: &PlannedGuard| {
            let says_stopped = matches!(planned.guard, Guard::AllStopped { .. });
            (says_stopped && !planned.negated) || planned.is_reason_for_loss()
        };
        for item in &self.items {
            let ensures = match item {
                PlanItem::OutageBegins { .. } | PlanItem::OutageEnds => {
                    in_outage = !in_outage;
                    continue;
                }
                PlanItem::Step(step) => {
                    promise = self.promise_after(step, promise, in_outage);
                    step.ensures.as_slice()
                }
                PlanItem::Ensure(guard) => std::slice::from_ref(&**guard),
                PlanItem::Confirm { .. } | PlanItem::Irreversible { .. } => continue,
            };
            if promise == Promise::Quorum && ensures.iter().any(expects_stop) {
                promise = Promise::Nothing;
            }
        }
        promise
    }

    fn promise_after(&self, step: &PlanStep, mut promise: Promise, in_outage: bool) -> Promise {
        for work in step.work.iter().filter(|_| step.pending_check().is_none()) {
            let actions = work.actions.iter();
            for program in
                actions.filter(|one| self.is_unpredictable(one) && !self.leaves_etcd(one))
            {
                let says_stop =
                    self.members.contains_key(&work.host) && program.action.mentions_stop();
                promise = promise.min(if in_outage || says_stop {
                    Promise::Nothing
                } else {
                    Promise::Quorum
                });
            }
        }
        let mut changes = step
            .work
            .iter()
            .filter_map(|work| self.planned_member_change(work));
        if in_outage && changes.any(|change| change.runs_afterwards) {
            return Promise::EveryMember;
        }
        promise
    }
}
