//! Which members a run has to check after a step, and how healthy the cluster has to be at its end.
//! Both follow from the plan, so no runbook can leave them out.
//!
//! At the end, as many members must serve as the plan predicted, even if the run didn't cause their
//! failure. Some plans promise less:
//!
//! - If a plan changes only keys, users and roles, or if a shell command may stop members, the
//!   cluster only needs quorum.
//! - If such a command runs in an `outage`, or the operator has overridden `quorum-safe` for it,
//!   nothing is required, unless `ensure cluster-healthy` follows.
//! - Nothing is required of a runbook that ends by ensuring that the cluster is down.
//!
//! A shell command on the control node may stop members through a cloud's API. It counts if one of
//! the runbook's targets has a member's host, or if all steps are `on here` and the inventory has
//! one cluster. `leaves etcd` exempts a command.

use std::collections::BTreeSet;

use crate::action::{DataDirChange, Resource};
use crate::data::DataEffect;
use crate::forecast::Reach;
use crate::guard::Guard;
use crate::host::HostName;
use crate::plan::{HostWork, Plan, PlanItem, PlanStep, PlannedGuard, Strategy};
use crate::quorum::{Quorum, fault_tolerance, quorum};
use crate::view::View;

/// How much of a plan's prediction still holds after its programs, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    /// A program may have stopped members on purpose, and the plan says so.
    Nothing,
    /// A program may have stopped a member, but nothing in the plan announces an outage.
    Quorum,
    EveryMember,
}

impl Plan {
    /// The members that have to serve with the data that they have: a guard waits for them, and no step
    /// replaces their data.
    pub fn awaited_with_own_data(&self) -> BTreeSet<HostName> {
        let binding = self.guards().filter(|planned| planned.is_binding());
        let mut hosts = BTreeSet::new();
        for guard in binding.flat_map(PlannedGuard::demanded) {
            if let Guard::ClusterHealthy { members } | Guard::AllServing { members } = guard {
                hosts.extend(members.iter().cloned());
            }
        }

        // A member that joins gets new data, which an undo would move away.
        for work in self.all_steps().flat_map(|step| &step.work) {
            let with_undos = work
                .actions
                .iter()
                .flat_map(|planned| std::iter::once(&planned.action).chain(&planned.undo));
            let member = self.members.get(&work.host);
            let mut effects = with_undos.filter_map(|action| action.data_effect(member));
            if effects.any(|effect| effect == DataEffect::Moves) {
                hosts.remove(&work.host);
            }
        }
        hosts
    }
}

impl PlannedGuard {
    /// Whether it begins the wait for a loop's member that the operator may choose to continue without.
    /// The plan's next item is then the guard that this member serves.
    pub fn begins_optional_wait(&self) -> bool {
        self.is_pending_check() && self.warn_only
    }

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
            planned.demands(|guard| matches!(guard, Guard::QuorumSafe { .. }))
        };
        self.strategy == Strategy::RollingQuorumSafe || self.requires.iter().any(is_quorum_safe)
    }
}

impl HostWork {
    fn changed_resources(&self) -> impl Iterator<Item = Resource<'_>> {
        let changes = self.actions.iter().filter(|planned| planned.changes_host());
        changes.flat_map(|planned| planned.action.resources())
    }

    /// Whether it changes anything on its host that a member there could depend on.
    pub fn may_affect_member(&self) -> bool {
        self.changed_resources().any(|resource| match resource {
            Resource::File { .. }
            | Resource::Service { .. }
            | Resource::DataDir { .. }
            | Resource::System(_)
            | Resource::Unknown => true,
            Resource::LocalFile { .. }
            | Resource::Scratch { .. }
            | Resource::Auth(_)
            | Resource::Keys { .. }
            | Resource::Cluster(_) => false,
        })
    }
}

impl Plan {
    /// Whether the run inspects the members before its first change and at its end.
    pub fn inspects_members(&self) -> bool {
        let mut work = self.steps().flat_map(|step| &step.work);
        let changes_hosts =
            work.any(|work| self.members.contains_key(&work.host) && work.may_affect_member());
        let has_guard = self
            .guards()
            .flat_map(|planned| planned.guard.built_ins())
            .any(|guard| matches!(guard, Guard::Restartable { .. }));
        has_guard || changes_hosts && !self.is_rehearsal() && !self.is_backup()
    }

    /// The hosts where a change may harm a running etcd, whether or not the plan has members.
    pub fn hosts_with_concerned_etcd<'p>(
        &'p self,
        view: &'p View,
    ) -> impl Iterator<Item = &'p HostName> {
        let work = self.all_steps().flat_map(|step| &step.work);
        work.filter_map(|work| {
            let facts = view.facts(&work.host)?;
            work.changed_resources()
                .any(|resource| facts.concerns_etcd(resource))
                .then_some(&work.host)
        })
    }

    /// Says so if a member is already down, and a step may harm another one that quorum needs.
    pub fn risk_without_spare_member(&self) -> Option<String> {
        let is_tight = |now: Quorum| now.holds() && now.can_lose() == 0 && now.healthy < now.voters;
        let is_risky = |step: &&PlanStep| {
            let has_side_effect = step
                .work
                .iter()
                .any(|work| self.side_effect(step, &work.host) > Some(Reach::Starts));
            is_tight(step.quorum_after)
                && !self.is_in_outage(step)
                && (has_side_effect
                    || step.pending_check().is_some()
                    || self.has_local_program(step))
        };
        let step = self.steps().find(is_risky).filter(|_| is_tight(self.quorum_before))?;
        Some(format!(
            "only {} of {} members are healthy, so writes stop if the step \"{}\" harms one of them",
            self.quorum_before.healthy, self.quorum_before.voters, step.title
        ))
    }

    /// Whether a program `on here` may stop members, such as through a cloud's API.
    pub fn has_local_program(&self, step: &PlanStep) -> bool {
        let local = step.work.iter().filter(|work| work.host.is_here());
        let mut actions = local.flat_map(|work| &work.actions);
        !step.role.is_beside_work()
            && actions.any(|one| self.is_unpredictable(one) && !self.leaves_etcd(one))
    }

    /// Whether a later step works on the host, so that a change there may only be half done.
    pub fn goes_on_after(&self, step: &PlanStep, host: &HostName) -> bool {
        let later = self.steps().filter(|later| later.number > step.number);
        later
            .flat_map(|later| &later.work)
            .any(|work| work.host == *host && work.may_affect_member())
    }

    /// Whether the step runs a program or changes another service next to a running member, and then
    /// asks whether members are healthy. A member that was just cut off still says that it is.
    fn needs_proof_of_health(&self, step: &PlanStep, host: &HostName) -> bool {
        let asks = step.ensures.iter().any(|planned| {
            planned.demands(|guard| matches!(guard, Guard::ClusterHealthy { members } if members.contains(host)))
                && planned.is_binding()
        });
        let work = step
            .work
            .iter()
            .filter(|work| work.host == *host && self.planned_member_change(work).is_none());
        asks && work
            .flat_map(HostWork::changed_resources)
            .any(|resource| matches!(resource, Resource::Unknown | Resource::Service { .. }))
    }

    /// Whether the step restarts the host's member, starts it after the run has stopped it, or may
    /// have harmed it. A member with new data doesn't count: its runbook says when it has to serve.
    pub fn disturbs_member(&self, step: &PlanStep, host: &HostName) -> bool {
        let is_awaited = step.pending_check();
        if is_awaited.is_some_and(|check| check.awaited_members().contains(host))
            || self.needs_proof_of_health(step, host)
        {
            return true;
        }
        if let Some(reach) = self.side_effect(step, host) {
            return reach == Reach::Affects && !step.ensures.is_empty();
        }
        let mut work = step.work.iter().filter(|work| work.host == *host);
        let starts = work.any(|work| {
            self.planned_member_change(work).is_some_and(|change| change.runs_afterwards)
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
                self.planned_member_change(work).is_some_and(|change| change.stops_at.is_some())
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
    /// leaves hosts and cluster alone, or announces that its programs may stop the cluster.
    pub fn promised_voters(&self) -> usize {
        let Some(after) = self.steps().last().map(|step| step.quorum_after) else {
            return 0;
        };
        // A restart doesn't let this machine query a member that it couldn't query before.
        let healthy = after.healthy.saturating_sub(self.quorum_before.unknown);
        match self.promise().min(self.at_stake()) {
            Promise::EveryMember => healthy,
            Promise::Quorum => healthy.min(quorum(after.voters)),
            Promise::Nothing => 0,
        }
    }

    /// Whether the run fails if it ends without quorum. Only an `outage` or an override excuses that:
    /// a mere prediction of it doesn't.
    pub fn must_keep_quorum(&self) -> bool {
        let ends_without_quorum =
            self.steps().last().is_some_and(|step| !step.quorum_after.holds());
        let is_excused = self.items.contains(&PlanItem::OutageEnds) || self.accepts_lost_quorum();
        self.quorum_before.holds()
            && self.promise().min(self.at_stake()) > Promise::Nothing
            && !(ends_without_quorum && is_excused)
    }

    /// Whether the operator has overridden a guard that protects quorum.
    fn accepts_lost_quorum(&self) -> bool {
        self.guards().any(|planned| {
            let mut guards = planned.guard.built_ins().into_iter();
            planned.overridden.is_some()
                && guards.any(|guard| matches!(guard, Guard::QuorumSafe { .. }))
        })
    }

    /// The most that the run's changes could break.
    fn at_stake(&self) -> Promise {
        if self.is_rehearsal() {
            return Promise::Nothing;
        }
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
        at_stake.max().unwrap_or(Promise::Nothing)
    }

    fn promise(&self) -> Promise {
        let mut promise = Promise::EveryMember;
        let mut in_outage = false;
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
            for planned in ensures {
                promise = match promise {
                    Promise::Quorum if self.expects_lost_quorum(planned) => Promise::Nothing,
                    Promise::Nothing if expects_health(planned) => Promise::Quorum,
                    unchanged => unchanged,
                };
            }
        }
        promise
    }

    fn expects_lost_quorum(&self, planned: &PlannedGuard) -> bool {
        let spare = fault_tolerance(self.quorum_before.voters);
        let says_lost = |(guard, holds): (&Guard, bool)| match guard {
            Guard::AllStopped { members } => holds && members.len() > spare,
            Guard::QuorumLost { .. } => holds,
            Guard::AnyServing { .. } => !holds,
            _ => false,
        };
        planned.is_binding() && planned.implied().into_iter().any(says_lost)
    }

    fn promise_after(&self, step: &PlanStep, mut promise: Promise, in_outage: bool) -> Promise {
        for work in step.work.iter().filter(|_| step.pending_check().is_none()) {
            let actions = work.actions.iter();
            for program in
                actions.filter(|one| self.is_unpredictable(one) && !self.leaves_etcd(one))
            {
                let says_stop =
                    self.members.contains_key(&work.host) && program.action.mentions_stop();
                let is_accepted = (says_stop || work.host.is_here()) && self.accepts_lost_quorum();
                promise = promise.min(if in_outage || is_accepted {
                    Promise::Nothing
                } else {
                    Promise::Quorum
                });
            }
        }
        let mut changes = step.work.iter().filter_map(|work| self.planned_member_change(work));
        if in_outage && changes.any(|change| change.runs_afterwards) {
            return Promise::EveryMember;
        }
        promise
    }
}

/// Whether the guard waits for the cluster to work, which ends whatever a program has interrupted.
fn expects_health(planned: &PlannedGuard) -> bool {
    planned.is_binding() && planned.demands(|guard| matches!(guard, Guard::ClusterHealthy { .. }))
}
