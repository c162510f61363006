//! Finds the running members that a step may harm although it isn't meant for them.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Call, Step};
use runbook_model::action::{Action, ServiceState};
use runbook_model::forecast::Reach;
use runbook_model::host::HostName;
use runbook_model::installation::{Dependency, Installation};
use runbook_model::plan::{HostWork, Place, PlanStep, PlannedAction};
use runbook_model::quorum::Quorum;
use runbook_text::shell::invocations;

use super::PlanBuilder;
use crate::error::to_place;
use crate::walk::may_disturb_member;

#[derive(Default)]
pub(super) struct Exposure {
    pub hosts: Vec<HostName>,
    /// Whether the runbook's own programs run on any of them.
    pub has_program: bool,
    /// For each member, the most serious change of something that it depends on.
    pub dependencies: BTreeMap<HostName, Dependency>,
    /// The first word in a program that makes a stop likely, such as the member's unit.
    pub named: Option<String>,
    /// The first command or change that plainly stops a member.
    pub stop: Option<String>,
    /// The members that programs seem to leave stopped on purpose.
    pub left_stopped: Vec<HostName>,
}

impl Exposure {
    /// The most serious of the dependencies.
    pub fn dependency(&self) -> Option<&Dependency> {
        self.dependencies.values().max_by_key(|found| found.reach)
    }

    /// Whether there is more than a precaution.
    pub fn is_likely(&self) -> bool {
        self.named.is_some() || self.dependency().is_some_and(|one| one.reach >= Reach::Affects)
    }

    /// Whether a member may restart, now or with a delay.
    pub fn may_restart(&self) -> bool {
        let mut all = self.dependencies.values();
        self.has_program || all.any(|found| found.reach != Reach::Affects)
    }
}

/// The members before a step. One that only works afterwards had nothing to lose in it.
pub(super) struct MembersBefore {
    pub quorum: Quorum,
    /// Whether an earlier program may have changed them.
    pub is_opaque: bool,
    running: BTreeSet<HostName>,
}

impl PlanBuilder<'_> {
    pub(super) fn members_before(&self) -> MembersBefore {
        let view = self.members_view();
        let running = view.specs.keys().filter(|host| self.may_serve(host));
        MembersBefore {
            quorum: view.quorum(),
            is_opaque: self.is_opaque,
            running: running.cloned().collect(),
        }
    }

    /// Whether a member answers by now, or runs while the cluster can't be checked.
    pub(super) fn may_serve(&self, host: &HostName) -> bool {
        let view = self.members_view();
        view.installation_on_host(host).is_some_and(|installation| {
            view.cluster.status(host).is_some()
                || installation.process.is_some() && !view.quorum().holds()
        })
    }

    pub(super) fn exposure(
        &self,
        step: &Step,
        planned: &PlanStep,
        before: &MembersBefore,
    ) -> Exposure {
        let mut exposure = Exposure::default();
        for work in planned.work.iter().filter(|work| self.may_serve(&work.host)) {
            let Some(installation) = self.members_view().installation_on_host(&work.host) else {
                continue;
            };
            let mut is_exposed = self.add_programs(step, work, &installation, &mut exposure);
            if before.running.contains(&work.host)
                && !before.quorum.is_lost()
                && let Some(found) = self.dependency(step, work, &installation)
            {
                if found.reach >= Reach::Restarts {
                    exposure.stop.get_or_insert_with(|| found.name.clone());
                }
                exposure.dependencies.insert(work.host.clone(), found);
                is_exposed = true;
            }
            exposure.hosts.extend(is_exposed.then(|| work.host.clone()));
        }
        exposure
    }

    /// Returns whether a program on this host may stop its member.
    fn add_programs(
        &self,
        step: &Step,
        work: &HostWork,
        installation: &Installation<'_>,
        exposure: &mut Exposure,
    ) -> bool {
        let mut is_exposed = false;
        let starts = seems_to_start(work);
        for (call, planned) in changes(step, work) {
            let Action::Shell { script, env, .. } = &planned.action else {
                continue;
            };
            if call.verb != Verb::Shell || !may_disturb_member(call) {
                continue;
            }
            let commands = invocations(script, env);
            let stop = installation.stopped_by(&commands);
            let named = installation.named_by(&planned.action);
            let named = named.or_else(|| stop.clone());
            // A member that an earlier step has left stopped can't be expected to serve.
            let is_restart = stop.is_some() && planned.action.mentions_stop();
            if self.pacing.stopped_by_programs.contains(&work.host) && !is_restart {
                continue;
            }
            let says_stop = commands.iter().flatten().any(|word| word == "stop");
            if named.is_some()
                && says_stop
                && !starts
                && !exposure.left_stopped.contains(&work.host)
            {
                exposure.left_stopped.push(work.host.clone());
            }
            exposure.named = exposure.named.take().or(named);
            exposure.stop = exposure.stop.take().or(stop);
            (exposure.has_program, is_exposed) = (true, true);
        }
        is_exposed
    }

    /// None if the work stops the member openly: the checker's rules about quorum cover that.
    fn dependency(
        &self,
        step: &Step,
        work: &HostWork,
        installation: &Installation<'_>,
    ) -> Option<Dependency> {
        let stops_openly = |(call, planned): (&Call, &PlannedAction)| {
            let stops = planned.action.service_state().is_some_and(|(name, state)| {
                name == installation.spec.unit && state != ServiceState::Running
            });
            (stops || planned.action.is_reboot()) && !may_disturb_member(call)
        };
        if changes(step, work).any(stops_openly)
            || self.pacing.stopped_by_programs.contains(&work.host)
        {
            return None;
        }
        let actions = changes(step, work).map(|(_, planned)| &planned.action);
        let lasting = actions.filter(|action| !action.is_scratch_work(self.prepared.request.run));
        let resources = lasting.flat_map(Action::resources);
        let mut found = resources
            .filter_map(|resource| installation.dependency_on(resource))
            .max_by_key(|found| found.reach)?;
        if seems_to_start(work) && found.reach == Reach::Stops && !is_conflict(work, &found) {
            found.reach = Reach::Restarts;
        }
        Some(found)
    }
}

/// Whether it's the start of the service that stops the member.
fn is_conflict(work: &HostWork, found: &Dependency) -> bool {
    let actions = work.actions.iter().map(|planned| &planned.action);
    let mut states = actions.filter_map(Action::service_state);
    states.all(|(name, state)| name == found.name && state != ServiceState::Stopped)
}

pub(super) fn seems_to_start(work: &HostWork) -> bool {
    work.actions.iter().any(|PlannedAction { action, .. }| {
        action.is_reboot()
            || matches!(
                action.service_state(),
                Some((_, ServiceState::Running | ServiceState::Restarted))
            )
            || action.program_words().any(|word| ["start", "restart"].contains(&word.as_str()))
    })
}

/// A host's changes, each with its line.
pub(super) fn changes<'a>(
    step: &'a Step,
    work: &'a HostWork,
) -> impl Iterator<Item = (&'a Call, &'a PlannedAction)> {
    let position = |place: Place| (place.source, place.start, place.end);
    // The first round of a loop stands for all of them.
    let calls = step.calls.iter().rev();
    let calls: BTreeMap<_, _> = calls.map(|call| (position(to_place(call.span)), call)).collect();
    let changes = work.actions.iter().filter(|planned| planned.changes_host());
    changes.filter_map(move |planned| Some((*calls.get(&position(planned.place))?, planned)))
}
