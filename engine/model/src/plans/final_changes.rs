//! Which changes of a plan need the [last check](crate::last_check). That follows from its actions,
//! so no runbook can leave the check out.

use crate::action::{Action, ServiceState};
use crate::change::ClusterChange;
use crate::cluster::{Member, MemberProbe};
use crate::data::DataEffect;
use crate::guard::{Guard, member_text};
use crate::host::{HostName, MemberSpec};
use crate::hostless::{Contact, contact_with, is_accounted_for};
use crate::identity::{Tie, home_of};
use crate::last_check::{FinalChange, Initiator, Objection, objection};
use crate::old_voters::{Kinship, Sign, left_behind};
use crate::plan::{Plan, PlanStep};
use crate::view::View;
use crate::witnesses::{FurtherAnswers, witnesses};

/// The changes that a run has yet to make, as far as the members can judge them now.
pub struct ChangesAhead<'p> {
    /// The members that make way for a new cluster. Empty if the run starts none.
    pub stopped: Vec<&'p MemberSpec>,
    pub removals: Vec<Removal<'p>>,
    /// Whether the run may already have stopped the members that it removes. Its check before the
    /// first stop has then shown that they are on the hosts that it took for theirs.
    pub is_after_stop: bool,
}

/// The fields of a [`ClusterChange::RemoveMember`].
pub struct Removal<'p> {
    pub name: &'p str,
    id: Option<&'p str>,
    peer_urls: &'p [String],
}

impl<'p> ChangesAhead<'p> {
    /// `next` is the number of the run's next step.
    pub fn new(plan: &'p Plan, next: usize) -> Self {
        let mut removals = Vec::new();
        for step in plan.steps().filter(|step| step.number >= next) {
            removals.extend(removals_in(step));
            // A member that starts may bring the majority that a later removal needs.
            if starts_member(plan, step) {
                break;
            }
        }

        let mut after_restore =
            plan.steps().skip_while(|step| !restores_member(plan, step)).peekable();
        let is_restore_ahead = after_restore.peek().is_some()
            && after_restore.all(|step| step.number >= next || !starts_member(plan, step));
        let mut stopped = Vec::new();
        if is_restore_ahead {
            stopped.extend(plan.members.values().filter(|spec| leaves_old_cluster(plan, spec)));
        }
        Self { stopped, removals, is_after_stop: false }
    }

    pub fn objection(
        &self,
        initiator: Initiator,
        view: &View,
        further: &FurtherAnswers,
    ) -> Option<Objection> {
        let stopped: Vec<_> = self.stopped.iter().map(|spec| spec.host.clone()).collect();
        objection_to_new_cluster(&stopped, view, further)
            .or_else(|| objection(&self.removal(view)?, initiator, &witnesses(view, further)))
            .or_else(|| {
                let listed = view.cluster.membership()?.iter();
                let mut leaving = listed.filter(|member| self.removes(member));
                leaving.find_map(|member| self.contact_objection(member, initiator, view))
            })
    }

    fn removes(&self, member: &Member) -> bool {
        self.removals.iter().any(|removal| match removal.id {
            Some(id) => id == format!("{:x}", member.id),
            None => removal.peer_urls == member.peer_urls,
        })
    }

    /// A member that hasn't responded may well serve: on a host that the inventory lacks, that was
    /// only rebooting, or that has been mistaken for another. Its peers know.
    fn contact_objection(
        &self,
        member: &Member,
        initiator: Initiator,
        view: &View,
    ) -> Option<Objection> {
        let contact = contact_with(member, view);
        let is_planned_without_host = self
            .removals
            .iter()
            .any(|removal| HostName::new(removal.name).hostless_id() == Some(member.id));
        let Some((spec, tie)) = home_of(member, view).filter(|_| !is_planned_without_host) else {
            let obstacle = contact.obstacle(member)?;
            return Some(Objection::InContact { obstacle });
        };
        if is_accounted_for(member, view) {
            return None;
        }

        // The member may only be stopped, on a host that the inventory lacks.
        let is_down = (view.cluster.members.get(&spec.host)).is_some_and(MemberProbe::is_down);
        if initiator == Initiator::Repair && tie == Tie::Name && is_down && !self.is_after_stop {
            return Some(Objection::OnlySameName {
                member: member_text(member, None),
                host: spec.host.clone(),
            });
        }

        // An operator may remove a member that runs out of reach, but not another one by mistake.
        let needs_proof = initiator == Initiator::Repair || tie < Tie::Settings;
        let why = match contact {
            Contact::Connected(peer) if needs_proof || is_down => {
                format!("`{peer}` is connected to it")
            }
            Contact::Unknown(why) if needs_proof && !self.is_after_stop => why.to_string(),
            Contact::Lost | Contact::Connected(_) | Contact::Unknown(_) => return None,
        };
        Some(Objection::MayRunElsewhere {
            member: member_text(member, None),
            host: spec.host.clone(),
            why,
        })
    }

    /// None if no member lists any of those that are to leave: nothing can be removed then.
    fn removal(&self, view: &View) -> Option<FinalChange> {
        let source = view.cluster.source_of_membership()?;
        let listed = view.cluster.serving().flat_map(|(_, status)| status.members.iter().flatten());
        let leaving = listed.filter(|member| self.removes(member));
        let leaving: Vec<_> = leaving.map(|member| member.id).collect();
        if leaving.is_empty() {
            return None;
        }
        Some(FinalChange::Removal {
            cluster_id: source.cluster_id,
            list: source.members.clone()?,
            leaving,
        })
    }
}

/// The last check for a plan that hasn't started, on the view that it was made from.
pub fn objection_to_plan(plan: &Plan, initiator: Initiator, view: &View) -> Option<Objection> {
    ChangesAhead::new(plan, 0).objection(initiator, view, &view.further_answers)
}

/// The members that make way for a new cluster in a plan that hasn't started, be it restored or empty.
pub fn hosts_of_new_cluster(plan: &Plan) -> Vec<HostName> {
    let stopped = ChangesAhead::new(plan, 0).stopped;
    let mut hosts: Vec<_> = stopped.iter().map(|spec| spec.host.clone()).collect();

    let steps = plan.steps().filter(|step| step.skipped.is_none());
    let starts = steps.filter(|step| starts_member(plan, step));
    let guards = starts.flat_map(|step| &step.requires).chain(&plan.requires);
    for guard in guards.flat_map(|planned| planned.demanded()) {
        if let Guard::ClusterAbsent { members } = guard {
            hosts.extend_from_slice(members);
        }
    }
    hosts.sort();
    hosts.dedup();
    hosts
}

/// The last check for a new cluster that replaces the members on these hosts.
pub fn objection_to_new_cluster(
    hosts: &[HostName],
    view: &View,
    further: &FurtherAnswers,
) -> Option<Objection> {
    let specs = hosts.iter().filter_map(|host| view.specs.get(host));
    let change =
        FinalChange::NewCluster { stopped: specs.flat_map(MemberSpec::peer_urls).collect() };
    objection(&change, Initiator::Operator, &witnesses(view, further)).or_else(|| {
        // Members that want a password report no list, but they have shown that they have a leader.
        let lists = left_behind(hosts, view, further);
        let mut own = lists.iter().filter(|list| list.kinship == Kinship::Certain);
        let list = own.find(|list| list.has_quorum_that(Sign::HasLeader))?;
        let voters = list.showing(Sign::HasLeader);
        let names: Vec<_> = voters.map(|voter| member_text(voter, None)).collect();
        let outside = names.join(", ");
        Some(Objection::WouldSplit { outside })
    })
}

pub fn removals_in(step: &PlanStep) -> impl Iterator<Item = Removal<'_>> {
    let actions = step.work.iter().flat_map(|work| &work.actions);
    actions.filter_map(|planned| match &planned.action {
        Action::ChangeCluster {
            change: ClusterChange::RemoveMember { name, id, peer_urls },
            ..
        } => Some(Removal { name, id: id.as_deref(), peer_urls }),
        _ => None,
    })
}

fn actions_on<'s>(step: &'s PlanStep, spec: &MemberSpec) -> impl Iterator<Item = &'s Action> {
    let work = step.work.iter().filter(|work| work.host == spec.host);
    work.flat_map(|work| &work.actions).map(|planned| &planned.action)
}

fn starts_member(plan: &Plan, step: &PlanStep) -> bool {
    plan.members.values().any(|spec| {
        actions_on(step, spec)
            .any(|action| action.data_effect(Some(spec)) == Some(DataEffect::Starts))
    })
}

fn restores_member(plan: &Plan, step: &PlanStep) -> bool {
    plan.members.values().any(|spec| actions_on(step, spec).any(|action| restores(action, spec)))
}

/// A rehearsal restores into a directory of its own.
fn restores(action: &Action, spec: &MemberSpec) -> bool {
    matches!(action, Action::RestoreDataDir { data_dir, .. } if *data_dir == spec.data_dir)
}

/// Whether the member loses its data in this run, or is stopped at its end.
fn leaves_old_cluster(plan: &Plan, spec: &MemberSpec) -> bool {
    let actions = || plan.steps().flat_map(|step| actions_on(step, spec));
    let states = actions().filter_map(Action::service_state);
    let last_state = states.filter(|(unit, _)| *unit == spec.unit).last();
    matches!(last_state, Some((_, ServiceState::Stopped)))
        || actions().any(|action| {
            restores(action, spec) || action.data_effect(Some(spec)) == Some(DataEffect::Moves)
        })
}
