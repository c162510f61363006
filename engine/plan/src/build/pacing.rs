//! Keeps quorum through work that may harm members as a side effect: a runbook's own programs, and
//! changes of what members depend on. Such a step gets the order and the guards of a rolling restart.
//!
//! A guess may slow a step down or warn. Only a change that plainly stops a member is refused.
//!
//! A running etcd doesn't notice changes to its binary, unit or configuration file. Those files are
//! therefore changed on all hosts at once, and tested at the end of the run.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::checked::Step;
use runbook_model::action::{Action, ServiceState};
use runbook_model::advice::command::STATUS;
use runbook_model::forecast::{Forecast, Reach, SideEffect};
use runbook_model::guard::hints::REPAIR;
use runbook_model::guard::{Guard, PlannedVerdict, evaluate};
use runbook_model::host::HostName;
use runbook_model::plan::{Place, PlanStep, PlannedGuard, Strategy};
use runbook_model::program::{
    LIKELY_STOP_VARIABLE, LOSE_QUORUM, NOTHING_PENDING, NOTHING_PENDING_SCRIPT, Program,
};
use runbook_model::quorum::{Quorum, fault_tolerance};
use runbook_model::view::View;

use super::PlanBuilder;
use super::exposure::{Exposure, MembersBefore, changes, seems_to_start};
use super::lockouts::ChangedPaths;
use super::rounds::Round;
use super::step::DEFAULT_TIMEOUT_MS;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::targets::join_names;

const IF_HARMLESS: &str = "if a shell command stops no member, write `leaves etcd` after it";
/// How long a member may take to serve after a change that doesn't restart it.
const WITHOUT_RESTART_MS: u64 = 30_000;

/// What the steps so far may have done to members as a side effect.
#[derive(Default)]
pub(super) struct Pacing {
    /// Whether the run has to watch the members, even if its runbook doesn't name them.
    pub needs_members: bool,
    /// The members that the runbook's own programs seem to have left stopped by now.
    pub stopped_by_programs: BTreeSet<HostName>,
    /// Whether the operator has allowed those programs to stop more members than quorum can spare.
    has_outage_by_programs: bool,
    /// The members that have stopped together with another service, and its name.
    stopped_with: BTreeMap<HostName, String>,
    /// The rounds of loops over members that the current step is in, the innermost last.
    pub rounds: Vec<Round>,
    pub changed_paths: BTreeMap<HostName, ChangedPaths>,
    pub forecast: Forecast,
}

impl PlanBuilder<'_> {
    /// Changes the order and the guards of a step whose work is planned.
    pub(super) fn pace(
        &mut self,
        step: &Step,
        planned: &mut PlanStep,
        before: &MembersBefore,
    ) -> PlanResult<()> {
        for work in &planned.work {
            if seems_to_start(work) {
                self.pacing.stopped_by_programs.remove(&work.host);
            }
            let claims =
                changes(step, work).filter(|(call, _)| call.arguments.contains_key("leaves"));
            for (_, claimed) in claims {
                if !self.pacing.forecast.leave_etcd.contains(&claimed.place) {
                    self.pacing.forecast.leave_etcd.push(claimed.place);
                }
            }
        }
        self.refuse_lockouts(planned);
        let exposure = self.exposure(step, planned, before);
        self.count_in_round(step, planned, &exposure, before);
        let quorum = if exposure.has_program || before.quorum.holds() {
            self.members_view().quorum()
        } else {
            before.quorum
        };
        if !exposure.hosts.is_empty() && !self.in_outage && !quorum.is_lost() {
            self.protect(step, planned, &exposure, quorum)?;
        }
        self.predict_side_effects(planned, &exposure);
        Ok(())
    }

    /// A member stops with a service that it requires, and is expected back when that starts again.
    fn predict_side_effects(&mut self, planned: &mut PlanStep, exposure: &Exposure) {
        for work in &planned.work {
            let host = &work.host;
            let starts_again = self.pacing.stopped_with.get(host).is_some_and(|service| {
                let mut states = work.actions.iter().filter_map(|one| one.action.service_state());
                states.any(|(name, state)| name == service && state != ServiceState::Stopped)
            });
            let reach = match exposure.dependencies.get(host) {
                Some(found) if found.reach == Reach::Stops => {
                    self.pacing.stopped_with.insert(host.clone(), found.name.clone());
                    self.predict_member(host, ServiceState::Stopped);
                    found.reach
                }
                Some(found) => found.reach,
                None if starts_again => {
                    self.pacing.stopped_with.remove(host);
                    self.predict_member(host, ServiceState::Running);
                    Reach::Starts
                }
                None => continue,
            };
            let step = planned.number;
            let host = host.clone();
            let effect = SideEffect { step, host, reach };
            self.pacing.forecast.side_effects.push(effect);
            self.pacing.needs_members = true;
        }
        self.prediction.elect_leaders();
        planned.quorum_after = self.prediction.view.quorum();
    }

    fn predict_member(&mut self, host: &HostName, state: ServiceState) {
        if let Some(spec) = self.prediction.view.specs.get(host) {
            let action = Action::Service {
                unit: spec.unit.clone(),
                manager: spec.manager,
                process: None,
                state,
                enabled: None,
                wait_s: 0,
            };
            self.prediction.apply(host, &action);
        }
    }

    fn protect(
        &mut self,
        step: &Step,
        planned: &mut PlanStep,
        exposure: &Exposure,
        quorum: Quorum,
    ) -> PlanResult<()> {
        let spare = quorum.can_lose().saturating_sub(self.pacing.stopped_by_programs.len());
        self.pacing.stopped_by_programs.extend(exposure.left_stopped.iter().cloned());
        let at_once = match planned.strategy {
            Strategy::Parallel => exposure.hosts.len(),
            Strategy::Rolling { batch } => batch.min(exposure.hosts.len()),
            Strategy::RollingQuorumSafe => 1,
        };
        let is_too_many = at_once > spare.max(1);
        let is_likely = exposure.is_likely();
        let is_allowed = exposure.stop.is_some() && self.quorum_override().is_some();
        let number = self.shown_number(planned.number);
        let hosts = join_names(&exposure.hosts);
        // After a failure, a message mustn't wait for the cluster.
        let is_urgent = self.is_beside_work && exposure.stop.is_none();
        if !is_urgent && !quorum.holds() {
            let why = format!(
                "step {number} may stop etcd on {hosts}, and the cluster's health can't be checked"
            );
            if exposure.stop.is_some() && is_too_many && !is_allowed {
                let help = format!(
                    "{REPAIR}; to continue without the check, make the step `rolling 1`, or add `--override {LOSE_QUORUM} --reason TEXT`"
                );
                return Err(SpannedError::from(PlanErrorKind::Fault { why, help }).at(step.span));
            }
            self.warn(format!("{why}: {STATUS} shows why"));
        }
        if is_urgent || !quorum.holds() {
            if is_likely && is_too_many {
                self.take_turns(planned, exposure, false);
            }
            return Ok(());
        }
        if step.says_parallel && !is_likely {
            if is_too_many {
                self.warn(match exposure.dependency().filter(|_| !exposure.has_program) {
                    Some(found) => format!("step {number} changes {} on {hosts} at once, so the plan can't know whether the cluster stays up: remove `parallel`", found.name),
                    None => format!("step {number} runs a shell command on {hosts} at once, so the plan can't know whether the cluster stays up: remove `parallel`, or, {IF_HARMLESS}"),
                });
            }
            return Ok(());
        }
        self.pacing.needs_members = true;
        // Members that start after an outage wait for each other, so they can't take turns.
        if self.pacing.has_outage_by_programs {
            self.pacing.has_outage_by_programs = !self.pacing.stopped_by_programs.is_empty();
            return Ok(());
        }
        if is_too_many {
            self.take_turns(planned, exposure, spare > 0 && !is_allowed);
        }
        // One or two members have none to spare, so the guard could only refuse. With the override,
        // it records that the run may end without quorum.
        if let Some(stop) = &exposure.stop
            && (fault_tolerance(quorum.voters) > 0 || is_allowed)
        {
            self.require_spare_member(planned, exposure, stop);
        } else if spare == 0 && exposure.has_program && quorum.healthy == quorum.voters {
            self.warn(format!(
                "if step {number} stops a member, the cluster is down until it is back"
            ));
        }
        let stays_down =
            !exposure.left_stopped.is_empty() && (exposure.hosts.len() == 1 || is_allowed);
        self.pacing.has_outage_by_programs =
            stays_down && is_allowed && exposure.left_stopped.len() > spare;
        let stops = exposure.dependency().is_some_and(|one| one.reach == Reach::Stops);
        if !stays_down && !stops {
            self.pacing.stopped_by_programs.retain(|host| !exposure.hosts.contains(host));
            self.ensure_members_return(planned, exposure);
        }
        Ok(())
    }

    /// The reason for which the operator accepts a loss of quorum.
    pub(super) fn quorum_override(&self) -> Option<&String> {
        self.prepared.request.overrides.get(LOSE_QUORUM)
    }

    fn take_turns(&mut self, planned: &mut PlanStep, exposure: &Exposure, waits_for_quorum: bool) {
        planned.strategy = if waits_for_quorum {
            Strategy::RollingQuorumSafe
        } else {
            Strategy::Rolling { batch: 1 }
        };
        let why = match (&exposure.named, exposure.dependency()) {
            (Some(word), _) => format!("it names {}; {IF_HARMLESS}", quoted(word)),
            (None, Some(found)) if found.reach == Reach::Surroundings => {
                format!("they depend on {}", found.name)
            }
            (None, Some(found)) => format!("they depend on {}", quoted(&found.name)),
            (None, None) => format!("its shell command may stop them; {IF_HARMLESS}"),
        };
        let number = self.shown_number(planned.number);
        self.explain(format!("step {number} works on the members in turn, because {why}"));
    }

    /// The members' state by now. A runbook that names no member doesn't change it.
    pub(super) fn members_view(&self) -> &View {
        match self.observed.specs.is_empty() {
            true => self.with_members,
            false => &self.prediction.view,
        }
    }

    fn require_spare_member(&mut self, planned: &mut PlanStep, exposure: &Exposure, stop: &str) {
        let view = self.members_view();
        let is_written = |g: &PlannedGuard| {
            g.implied().iter().any(|(guard, _)| matches!(guard, Guard::QuorumSafe { .. }))
        };
        if planned.strategy == Strategy::RollingQuorumSafe
            || planned.requires.iter().any(is_written)
        {
            return;
        }
        let members: Vec<_> = view.specs.keys().cloned().collect();
        let text = format!("quorum-safe({})", join_names(&members));
        let stopping = exposure.hosts.iter().take(1).cloned().collect();
        let guard = Guard::QuorumSafe { members, stopping };
        let guard = PlannedGuard {
            text,
            verdict: PlannedVerdict::observed(evaluate(&guard, view)),
            otherwise: Some(format!(
                "Step {} stops a member through {}. Repair the cluster first.",
                self.shown_number(planned.number),
                quoted(stop)
            )),
            override_name: Some(LOSE_QUORUM.to_owned()),
            overridden: self.quorum_override().cloned(),
            ..self.implied_guard(guard, planned.place)
        };
        self.record_refusals(std::slice::from_ref(&guard));
        planned.requires.push(guard);
    }

    /// After each batch, waits for stops that come with a delay, and then for the members.
    fn ensure_members_return(&self, planned: &mut PlanStep, exposure: &Exposure) {
        let within_ms = if exposure.may_restart() {
            planned.timeout_ms.max(DEFAULT_TIMEOUT_MS)
        } else {
            WITHOUT_RESTART_MS
        };
        let is_likely = exposure.named.is_some() || exposure.stop.is_some();
        let [pending, serving] =
            self.return_checks(&exposure.hosts, is_likely, planned.place, within_ms);
        if exposure.may_restart() {
            planned.ensures.insert(0, pending);
        }
        let is_written = |g: &PlannedGuard| {
            g.implied().iter().any(|(guard, _)| {
                matches!(
                    guard,
                    Guard::ClusterHealthy { .. }
                        | Guard::AllServing { .. }
                        | Guard::AllStopped { .. }
                )
            })
        };
        if !planned.ensures.iter().any(is_written) {
            planned.ensures.push(serving);
        }
    }

    /// The guards that no stop of these members is pending, and that they serve.
    pub(super) fn return_checks(
        &self,
        hosts: &[HostName],
        is_stop_likely: bool,
        place: Place,
        within_ms: u64,
    ) -> [PlannedGuard; 2] {
        let ensure = |name: &str, guard| PlannedGuard {
            text: format!("{name}({})", join_names(hosts)),
            verdict: PlannedVerdict::left_to_run(),
            within_ms: Some(within_ms),
            ..self.implied_guard(guard, place)
        };
        let run = if is_stop_likely { self.prepared.request.run } else { "" };
        let programs = hosts.iter().filter_map(|host| {
            let installation = self.members_view().installation_on_host(host)?;
            let env = [
                ("UNIT", installation.spec.unit.as_str()),
                ("MANIFEST", installation.manifest().unwrap_or_default()),
                (LIKELY_STOP_VARIABLE, run),
            ];
            let program = Program {
                script: NOTHING_PENDING_SCRIPT.to_owned(),
                env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            };
            Some((host.clone(), program))
        });
        let programs = programs.collect();
        let members = hosts.to_vec();
        [
            ensure(NOTHING_PENDING, Guard::Succeeds { programs }),
            ensure("all-serving", Guard::AllServing { members }),
        ]
    }
}
