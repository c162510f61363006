//! Keeps quorum through work that may stop members as a side effect, such as a runbook's own
//! programs. Such a step gets the order and the guards that a rolling restart has.
//!
//! A guess may slow a step down or warn. Only a command that plainly stops a member is refused.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Call, Step};
use runbook_dsl::shell::invocations;
use runbook_model::action::{Action, ServiceState};
use runbook_model::guard::{CHECKED_LATER, Guard, Verdict, evaluate};
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, PlanStep, PlannedAction, PlannedGuard, Strategy};
use runbook_model::program::{
    LIKELY_STOP_VARIABLE, LOSE_QUORUM, NOTHING_PENDING, NOTHING_PENDING_SCRIPT, Program,
};
use runbook_model::quorum::fault_tolerance;
use runbook_model::view::View;

use super::PlanBuilder;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted, to_place};
use crate::targets::join_names;
use crate::walk::may_disturb_member;

const IF_HARMLESS: &str = "if a program stops no member, write `leaves etcd` after it";

/// The running members that a step may stop.
#[derive(Default)]
struct Exposure {
    hosts: Vec<HostName>,
    /// The first word that makes a stop likely, such as the member's unit.
    named: Option<String>,
    /// The first command that plainly stops a member.
    stop: Option<String>,
    /// The members that the step seems to leave stopped on purpose.
    left_stopped: Vec<HostName>,
}

impl PlanBuilder<'_> {
    /// Changes the order and the guards of a step whose work is planned.
    pub(super) fn pace(&mut self, step: &Step, planned: &mut PlanStep) -> PlanResult<()> {
        for work in planned.work.iter().filter(|work| seems_to_start(work)) {
            self.stopped_by_programs.remove(&work.host);
        }
        let exposure = self.exposure(step, planned);
        let quorum = self.members_view().quorum();
        if exposure.hosts.is_empty() || self.in_outage || quorum.is_lost() {
            return Ok(());
        }
        let spare = quorum
            .can_lose()
            .saturating_sub(self.stopped_by_programs.len());
        self.stopped_by_programs
            .extend(exposure.left_stopped.iter().cloned());
        let at_once = match planned.strategy {
            Strategy::Parallel => exposure.hosts.len(),
            Strategy::Rolling { batch } => batch.min(exposure.hosts.len()),
            Strategy::RollingQuorumSafe => 1,
        };
        let is_too_many = at_once > spare.max(1);
        let is_likely = exposure.named.is_some();
        let is_allowed = exposure.stop.is_some() && self.quorum_override().is_some();
        let (number, hosts) = (
            self.shown_number(planned.number),
            join_names(&exposure.hosts),
        );
        // After a failure, a message mustn't wait for the cluster.
        let is_urgent = self.is_beside_work && exposure.stop.is_none();
        if !is_urgent && !quorum.holds() {
            let why = format!(
                "step {number} may stop etcd on {hosts}, and the cluster's health can't be checked"
            );
            if exposure.stop.is_some() && is_too_many && !is_allowed {
                let help = format!(
                    "`runbook status` shows why; to go on without the check, make the step `rolling 1`, or add `--override {LOSE_QUORUM} --reason TEXT`"
                );
                return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(step.span));
            }
            self.warn(format!("{why}: `runbook status` shows why"));
        }
        if is_urgent || !quorum.holds() {
            if is_likely && is_too_many {
                self.take_turns(planned, &exposure, false);
            }
            return Ok(());
        }
        if step.says_parallel && !is_likely {
            if is_too_many {
                self.warn(format!("step {number} runs a program on {hosts} at once, so the plan can't know whether the cluster stays up: remove `parallel`, or, {IF_HARMLESS}"));
            }
            return Ok(());
        }
        self.has_paced = true;
        // Members that start after an outage wait for each other, so they can't take turns.
        if self.has_outage_by_programs {
            self.has_outage_by_programs = !self.stopped_by_programs.is_empty();
            return Ok(());
        }
        if is_too_many {
            self.take_turns(planned, &exposure, spare > 0 && !is_allowed);
        }
        if let Some(stop) = &exposure.stop
            && fault_tolerance(quorum.voters) > 0
        {
            self.require_spare_member(planned, &exposure, stop);
        } else if spare == 0 {
            self.warn(format!(
                "if step {number} stops a member, the cluster is down until it is back"
            ));
        }
        let stays_down =
            !exposure.left_stopped.is_empty() && (exposure.hosts.len() == 1 || is_allowed);
        self.has_outage_by_programs =
            stays_down && is_allowed && exposure.left_stopped.len() > spare;
        if !stays_down {
            self.stopped_by_programs
                .retain(|host| !exposure.hosts.contains(host));
            self.ensure_members_return(planned, &exposure);
        }
        Ok(())
    }

    /// The reason for which the operator accepts a loss of quorum.
    fn quorum_override(&self) -> Option<&String> {
        self.prepared.request.overrides.get(LOSE_QUORUM)
    }

    fn take_turns(&mut self, planned: &mut PlanStep, exposure: &Exposure, waits_for_quorum: bool) {
        planned.strategy = if waits_for_quorum {
            Strategy::RollingQuorumSafe
        } else {
            Strategy::Rolling { batch: 1 }
        };
        let why = match &exposure.named {
            Some(word) => format!("it names {}", quoted(word)),
            None => "its program may stop them".to_owned(),
        };
        let number = self.shown_number(planned.number);
        self.warn(format!(
            "step {number} works on the members in turn, because {why}; {IF_HARMLESS}"
        ));
    }

    /// The members' state by now. A runbook that names no member doesn't change it.
    fn members_view(&self) -> &View {
        match self.observed.specs.is_empty() {
            true => self.with_members,
            false => &self.prediction.view,
        }
    }

    fn exposure(&self, step: &Step, planned: &PlanStep) -> Exposure {
        let (view, mut exposure) = (self.members_view(), Exposure::default());
        for work in &planned.work {
            let Some(installation) = view.installation(&work.host) else {
                continue;
            };
            let is_unseen = installation.process.is_some() && !view.quorum().holds();
            if !view.cluster.serving().any(|(host, _)| *host == work.host) && !is_unseen {
                continue;
            }
            for (call, planned) in side_effects(step, work) {
                let named = installation.named_by(&planned.action);
                let commands = match &planned.action {
                    Action::Shell { script, env, .. } => invocations(script, env),
                    _ => Vec::new(),
                };
                let stop = installation.stopped_by(&planned.action, &commands);
                let named = named.map(str::to_owned).or_else(|| stop.clone());
                if named.is_none() && call.verb != Verb::Shell {
                    continue;
                }
                // A member that an earlier step has left stopped can't be expected to serve.
                let is_restart = stop.is_some() && planned.action.mentions_stop();
                if self.stopped_by_programs.contains(&work.host) && !is_restart {
                    continue;
                }
                if !exposure.hosts.contains(&work.host) {
                    exposure.hosts.push(work.host.clone());
                }
                let says_stop = commands.iter().flatten().any(|word| word == "stop");
                if named.is_some()
                    && says_stop
                    && !seems_to_start(work)
                    && !exposure.left_stopped.contains(&work.host)
                {
                    exposure.left_stopped.push(work.host.clone());
                }
                exposure.named = exposure.named.or(named);
                exposure.stop = exposure.stop.or(stop);
            }
        }
        exposure
    }

    fn require_spare_member(&mut self, planned: &mut PlanStep, exposure: &Exposure, stop: &str) {
        let view = self.members_view();
        let is_written = |g: &PlannedGuard| matches!(g.guard, Guard::QuorumSafe { .. });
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
            verdict: evaluate(&guard, view),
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
        let view = self.members_view();
        let (place, within_ms) = (
            planned.place,
            Some(planned.timeout_ms.max(super::step::DEFAULT_TIMEOUT_MS)),
        );
        let ensure = |name: &str, guard| PlannedGuard {
            text: format!("{name}({})", join_names(&exposure.hosts)),
            verdict: Verdict::unknown(CHECKED_LATER),
            within_ms,
            ..self.implied_guard(guard, place)
        };
        let run = exposure
            .named
            .as_ref()
            .map_or("", |_| self.prepared.request.run);
        let programs = exposure.hosts.iter().filter_map(|host| {
            let installation = view.installation(host)?;
            let env = [
                ("UNIT", installation.spec.unit.as_str()),
                ("MANIFEST", installation.manifest().unwrap_or_default()),
                (LIKELY_STOP_VARIABLE, run),
            ];
            let program = Program {
                script: NOTHING_PENDING_SCRIPT.to_owned(),
                env: env
                    .map(|(name, value)| (name.to_owned(), value.to_owned()))
                    .into(),
            };
            Some((host.clone(), program))
        });
        let programs = programs.collect();
        planned
            .ensures
            .insert(0, ensure(NOTHING_PENDING, Guard::Succeeds { programs }));
        let is_written = |g: &PlannedGuard| {
            matches!(
                g.guard,
                Guard::ClusterHealthy { .. } | Guard::AllServing { .. } | Guard::AllStopped { .. }
            )
        };
        if !planned.ensures.iter().any(is_written) {
            let members = exposure.hosts.clone();
            planned
                .ensures
                .push(ensure("all-serving", Guard::AllServing { members }));
        }
    }
}

fn seems_to_start(work: &HostWork) -> bool {
    work.actions.iter().any(|PlannedAction { action, .. }| {
        action.is_reboot()
            || matches!(
                action.service_state(),
                Some((_, ServiceState::Running | ServiceState::Restarted))
            )
            || action
                .program_words()
                .any(|word| ["start", "restart"].contains(&word))
    })
}

/// A host's changes that no other rule about quorum covers, each with its line.
fn side_effects<'a>(
    step: &'a Step,
    work: &'a HostWork,
) -> impl Iterator<Item = (&'a Call, &'a PlannedAction)> {
    let changes = work.actions.iter().filter(|planned| planned.changes_host());
    changes.filter_map(|planned| {
        let call = step
            .calls
            .iter()
            .find(|call| to_place(call.span) == planned.place)?;
        may_disturb_member(call).then_some((call, planned))
    })
}
