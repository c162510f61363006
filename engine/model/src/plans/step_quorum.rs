//! The lowest quorum during each step of a plan.

use std::collections::BTreeSet;

use crate::action::{Action, ServiceState};
use crate::change::ClusterChange;
use crate::forecast::Reach;
use crate::host::HostName;
use crate::plan::{HostWork, Plan, PlanItem, PlanStep, Strategy};
use crate::pod::JoinMethod;
use crate::quorum::{Quorum, quorum};

/// What some actions do to the member on their host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChange {
    /// The index of the first action that stops it, even for a moment.
    pub stops_at: Option<usize>,
    pub runs_afterwards: bool,
}

/// A step that isn't skipped, with the quorum that is predicted for it.
#[derive(Clone, Copy, Debug)]
pub struct StepQuorum<'p> {
    pub step: &'p PlanStep,
    pub before: Quorum,
    pub lowest: Quorum,
    /// Whether it stops or restarts a healthy voter.
    pub stops_voter: bool,
    pub in_outage: bool,
}

impl StepQuorum<'_> {
    /// Whether this step takes the cluster down.
    pub const fn loses_quorum(&self) -> bool {
        self.before.holds() && self.lowest.is_lost()
    }
}

impl Plan {
    /// None if the actions neither stop nor start the host's member.
    pub fn member_change<'a>(
        &self,
        host: &HostName,
        actions: impl Iterator<Item = &'a Action>,
    ) -> Option<MemberChange> {
        let member = self.members.get(host)?;
        let mut stops_at = None;
        let mut last = None;
        for (index, action) in actions.enumerate() {
            let state = match action.service_state() {
                Some((unit, state)) if unit == member.unit => state,
                None if action.is_reboot() => ServiceState::Restarted,
                _ => continue,
            };
            if matches!(state, ServiceState::Stopped | ServiceState::Restarted) {
                stops_at.get_or_insert(index);
            }
            last = Some(state);
        }
        Some(MemberChange { stops_at, runs_afterwards: last? != ServiceState::Stopped })
    }

    /// The same for the actions that are expected to change something.
    pub fn planned_member_change(&self, work: &HostWork) -> Option<MemberChange> {
        let changing = work.actions.iter().filter(|planned| planned.may_change());
        self.member_change(&work.host, changing.map(|planned| &planned.action))
    }

    /// What a step does to the member on a host by changing something that the member depends on.
    pub fn side_effect(&self, step: &PlanStep, host: &HostName) -> Option<Reach> {
        let mut all = self.forecast.side_effects.iter();
        let found = all.find(|effect| effect.step == step.number && effect.host == *host);
        found.map(|effect| effect.reach)
    }

    /// Like [`Self::planned_member_change`], but also for a member that stops as a side effect.
    pub fn member_change_in(&self, step: &PlanStep, work: &HostWork) -> Option<MemberChange> {
        let own = self.planned_member_change(work);
        let (stops_at, runs_afterwards) = match self.side_effect(step, &work.host) {
            None | Some(Reach::Surroundings | Reach::Affects) => return own,
            Some(Reach::Starts) => (None, true),
            Some(Reach::Restarts) => (Some(0), true),
            Some(Reach::Stops) => (Some(0), false),
        };
        Some(MemberChange { stops_at, runs_afterwards })
    }

    /// Whether the host's member has no vote to lose when this step stops it: it is a learner, or the run
    /// has removed it by then.
    pub fn stops_without_vote(&self, number: usize, host: &HostName) -> bool {
        let Some(member) = self.members.get(host) else {
            return false;
        };
        let mut is_removed = false;
        for step in self.steps().take_while(|step| step.number <= number) {
            let works = step.work.iter().filter(|work| step.number < number || work.host == *host);
            for planned in works.flat_map(|work| &work.actions) {
                let is_stop = self.member_change(host, [&planned.action].into_iter()).is_some();
                if step.number == number && is_stop {
                    break;
                }
                if planned.action.removed_member() == Some(&member.name) {
                    is_removed = true;
                } else if planned.action.added_member() == Some(&member.name) {
                    is_removed = false;
                }
            }
        }
        is_removed || (member.is_learner && self.forecast.not_voting.contains(host))
    }

    /// Whether the run has added the host's member as a learner, and not promoted it, when this step
    /// starts it. A rollback stops it in the same state, because it undoes the promotion first.
    pub fn starts_as_new_learner(&self, number: usize, host: &HostName) -> bool {
        let Some(member) = self.members.get(host) else {
            return false;
        };
        let mut is_learner = false;
        for step in self.steps().take_while(|step| step.number <= number) {
            let works = step.work.iter();
            let works = works.filter(|work| step.number < number || work.host == *host);
            for planned in works.flat_map(|work| &work.actions) {
                let change = self.member_change(host, [&planned.action].into_iter());
                if step.number == number && change.is_some() {
                    return is_learner;
                }
                let Action::ChangeCluster { change, .. } = &planned.action else {
                    continue;
                };
                if let ClusterChange::AddMember { name, learner, .. } = change
                    && *name == member.name
                {
                    is_learner = *learner;
                } else if matches!(change, ClusterChange::PromoteMember { member, .. } if member == host)
                {
                    is_learner = false;
                }
            }
        }
        false
    }

    pub fn step_quorums(&self) -> Vec<StepQuorum<'_>> {
        let mut down = BTreeSet::from_iter(&self.forecast.not_voting);
        let mut all = Vec::new();
        let mut before = self.quorum_before;
        let mut in_outage = false;
        for item in &self.items {
            match item {
                PlanItem::Step(step) if step.skipped.is_none() => {
                    let dip = self.lowest_at_stops(step, before, &mut down);
                    // The number of voters may differ, so each state is judged by its own quorum.
                    let states = [
                        Some(before),
                        dip,
                        while_promoted_pod_starts(step, before),
                        Some(step.quorum_after),
                    ];
                    let lowest = states.into_iter().flatten().min_by_key(|state| {
                        let spare =
                            state.healthy.cast_signed() - quorum(state.voters).cast_signed();
                        (spare, state.healthy)
                    });
                    all.push(StepQuorum {
                        step,
                        before,
                        lowest: lowest.unwrap_or(before),
                        stops_voter: dip.is_some(),
                        in_outage,
                    });
                    before = step.quorum_after;
                }
                PlanItem::OutageBegins { .. } => in_outage = true,
                PlanItem::OutageEnds => in_outage = false,
                _ => {}
            }
        }
        all
    }

    /// Goes through the step's batches, and updates `down`. None if no healthy voter stops.
    fn lowest_at_stops<'p>(
        &self,
        step: &'p PlanStep,
        before: Quorum,
        down: &mut BTreeSet<&'p HostName>,
    ) -> Option<Quorum> {
        let change = |work: &'p HostWork| Some((&work.host, self.member_change_in(step, work)?));
        let mut changes = Vec::from_iter(step.work.iter().filter_map(change));
        changes.retain(|(host, _)| !self.stops_without_vote(step.number, host));
        if step.leader_last || step.strategy == Strategy::RollingQuorumSafe {
            changes.sort_by_key(|(host, _)| !down.contains(host));
        }
        let size = match step.strategy {
            Strategy::Parallel => changes.len(),
            Strategy::Rolling { batch } => batch,
            Strategy::RollingQuorumSafe => before.can_lose(),
        };
        let mut healthy = before.healthy;
        let mut dips = Vec::new();
        for batch in changes.chunks(size.max(1)) {
            for (host, change) in batch {
                if change.stops_at.is_some() && down.insert(host) && healthy > 0 {
                    healthy -= 1;
                    dips.push(healthy);
                }
            }
            for (host, change) in batch {
                if change.runs_afterwards && down.remove(host) {
                    healthy = (healthy + 1).min(before.voters);
                }
            }
        }
        let healthy = dips.into_iter().min()?;
        Some(Quorum { healthy, ..before })
    }
}

/// A member that is promoted in its maintenance pod counts as a voter before its own pod runs.
fn while_promoted_pod_starts(step: &PlanStep, before: Quorum) -> Option<Quorum> {
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    let promotes_first =
        actions.any(|planned| planned.action.join_method() == Some(JoinMethod::PromoteFirst));
    promotes_first.then_some(Quorum { voters: before.voters + 1, ..before })
}

impl Action {
    /// The name of the member that it adds to the cluster.
    pub const fn added_member(&self) -> Option<&String> {
        match self {
            Self::ChangeCluster { change: ClusterChange::AddMember { name, .. }, .. } => Some(name),
            _ => None,
        }
    }

    /// The name of the member that it removes from the cluster.
    pub const fn removed_member(&self) -> Option<&String> {
        match self {
            Self::ChangeCluster { change: ClusterChange::RemoveMember { name, .. }, .. } => {
                Some(name)
            }
            _ => None,
        }
    }
}
