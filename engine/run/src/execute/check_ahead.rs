//! Tries what later actions need: before the run's first stop, before it first sets up a new member's
//! service, and before each point of no return.
//!
//! For a new or restored member, the host also starts its own etcd once: as the member's user, on
//! loopback, with a scratch directory on the data's disk. That trial has limits:
//!
//! - It runs the binary, not the unit, so it misses a failing `ExecStartPre` and the unit's own
//!   restrictions. It leaves out a script or a snap that wraps etcd, which might start the real
//!   member.
//! - A power failure can leave a `.runbook-start-*` directory, which the next trial removes.
//! - `scale-up` has no trial if it still has to write the unit. It has no point of no return, and
//!   rolls back if the member doesn't start.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use runbook_model::data::DataEffect;
use runbook_model::event::Event;
use runbook_model::facts::HostError;
use runbook_model::final_changes::removals_in;
use runbook_model::guard::member_probe;
use runbook_model::host::HostName;
use runbook_model::inspection::Answer;
use runbook_model::plan::{PlanItem, PlanStep, Strategy};
use runbook_model::precondition::Precondition;
use runbook_model::view::{Needs, View};
use tokio::task::JoinSet;

use super::guards::{evaluate_planned, refusal_reason};
use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::preconditions::{LaterAction, later_actions, sets_up_service};

/// What this process has checked so far.
#[derive(Default)]
pub(super) struct ChecksAhead {
    has_begun: bool,
    has_reached_a_stop: bool,
    /// The hosts where etcd was tried.
    tried: BTreeSet<HostName>,
}

/// A host's preconditions, each with the first action that has it.
type Questions<'a> = Vec<(Precondition, &'a LaterAction<'a>)>;

impl Executor {
    /// Once a member is stopped, a refusal would keep it down. So a resumed run isn't checked again.
    pub(super) async fn check_before_step(
        &mut self,
        step: &PlanStep,
        effects: &[DataEffect],
    ) -> Result<Option<RunFailure>, RunError> {
        let is_next = matches!(self.state.current_item(), Some(PlanItem::Step(next)) if next.number == step.number);
        if !is_next {
            return Ok(None);
        }

        let is_due = if effects.contains(&DataEffect::Stops) {
            !std::mem::replace(&mut self.ahead.has_reached_a_stop, true)
        } else {
            // Without a service manager, not even the undo of this step would work.
            !self.ahead.has_begun
                && self.state.points_of_no_return == 0
                && sets_up_service(&self.plan, step)
        };
        if !is_due || self.has_stopped_anything() {
            return Ok(None);
        }
        self.check_preconditions().await
    }

    pub(super) async fn check_before_point_of_no_return(
        &mut self,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let Some(next) = plan
            .steps()
            .find(|step| step.number >= self.next_step_number() && step.skipped.is_none())
        else {
            return Ok(None);
        };

        // In an outage, every round trip is downtime. Only a start that couldn't be tried yet is worth it.
        let is_repetition = plan.is_in_outage(next)
            && self.ahead.has_begun
            && later_actions(&plan, &self.state)
                .iter()
                .all(|later| !later.is_first_start(&plan) || self.ahead.tried.contains(later.host));
        if !is_repetition && let Some(failure) = self.check_preconditions().await? {
            return Ok(Some(failure));
        }
        self.check_removal(next).await
    }

    /// A removal that its own guards refuse must leave a run that can be rolled back.
    async fn check_removal(&mut self, step: &PlanStep) -> Result<Option<RunFailure>, RunError> {
        // The guards of a rolling step depend on its batch, which isn't chosen yet.
        if step.strategy != Strategy::Parallel || removals_in(step).next().is_none() {
            return Ok(None);
        }
        let guards = step.requires.iter();
        let guards: Vec<_> = guards
            .filter(|guard| guard.is_binding() && self.passive_needs(guard).is_some())
            .collect();
        let Some(view) = self.fresh_view(&guards, Needs::default()).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        let hosts: Vec<_> = step.work.iter().map(|work| work.host.clone()).collect();
        for guard in guards {
            let verdict = evaluate_planned(guard, &hosts, &view);
            if !verdict.holds() {
                return Ok(Some(RunFailure::Refused(refusal_reason(guard, &verdict))));
            }
        }
        self.last_check_of_batch(step).await
    }

    fn has_stopped_anything(&self) -> bool {
        self.plan.steps().any(|step| {
            step.work.iter().any(|work| {
                let progress = self.state.steps.get(&step.number);
                let mut effects = work.actions.iter().map(|a| a.action.data_effect(None));
                progress
                    .is_some_and(|progress| progress.host(&work.host).forward.may_have_changed())
                    && effects.any(|effect| effect == Some(DataEffect::Stops))
            })
        })
    }

    async fn check_preconditions(&mut self) -> Result<Option<RunFailure>, RunError> {
        self.ahead.has_begun = true;
        if !self.world.can_check_preconditions() {
            return Ok(None);
        }
        let plan = self.plan.clone();
        let mut actions = later_actions(&plan, &self.state);
        // A host that couldn't be locked would only make the run wait again. Its step reports it.
        actions.retain(|later| self.claimed.contains(later.host));
        let Some(view) = self.view_of_first_starts(&actions).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };

        let mut questions: BTreeMap<&HostName, Questions<'_>> = BTreeMap::new();
        for later in &actions {
            for precondition in later.preconditions(&plan, &view) {
                if matches!(precondition, Precondition::Trial(_))
                    && !self.ahead.tried.insert(later.host.clone())
                {
                    continue;
                }
                let own = questions.entry(later.host).or_default();
                if own.iter().all(|(known, _)| *known != precondition) {
                    own.push((precondition, later));
                }
            }
        }
        let answers = self.put_questions(&questions).await;
        self.weigh_answers(&questions, answers)
    }

    /// None if the operator wants to stop.
    async fn view_of_first_starts(
        &mut self,
        actions: &[LaterAction<'_>],
    ) -> Result<Option<Arc<View>>, RunError> {
        let mut needs = Needs::default();
        for later in actions {
            if later.is_first_start(&self.plan)
                && let Some(spec) = self.plan.members.get(later.host)
            {
                needs.hosts.insert(spec.host.clone(), member_probe(spec));
            }
        }
        if needs.hosts.is_empty() {
            return Ok(Some(Arc::default()));
        }
        self.current_view(needs).await
    }

    async fn put_questions(
        &self,
        questions: &BTreeMap<&HostName, Questions<'_>>,
    ) -> BTreeMap<HostName, Result<Vec<Answer>, HostError>> {
        let mut waiting: VecDeque<_> = questions.iter().collect();
        let mut running = JoinSet::new();
        let mut answers = BTreeMap::new();
        loop {
            while running.len() < self.options.forks.max(1)
                && let Some((host, own)) = waiting.pop_front()
            {
                let asked: Vec<_> = own.iter().map(|(one, _)| one.clone()).collect();
                let host = (*host).clone();
                let world = self.world.clone();
                let plan = self.plan.clone();
                running.spawn(async move {
                    let answer = world.check_preconditions(&host, &plan.cluster, &plan.run, &asked);
                    let answer = answer.await;
                    (host, answer)
                });
            }
            match running.join_next().await {
                Some(Ok((host, answer))) => answers.insert(host, answer),
                Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
                None => return answers,
            };
        }
    }

    /// Refuses with the first obstacle of each host, and warns about what a host couldn't try.
    fn weigh_answers(
        &mut self,
        questions: &BTreeMap<&HostName, Questions<'_>>,
        answers: BTreeMap<HostName, Result<Vec<Answer>, HostError>>,
    ) -> Result<Option<RunFailure>, RunError> {
        // By step and reason, because many hosts often have the same obstacle.
        let mut obstacles: BTreeMap<(usize, &str, String), Vec<String>> = BTreeMap::new();
        let mut warnings = Vec::new();
        for (host, answer) in answers {
            let mut warn = |text| {
                // A warning about a step is dropped when that step starts, and no step has this number.
                let host = host.clone();
                warnings.push(Event::Warning { step: 0, host, text });
            };
            let answers = answer.unwrap_or_else(|error| {
                warn(format!("not checked: the later steps on `{host}`: {error}"));
                Vec::new()
            });
            for ((_, later), answer) in questions[&host].iter().zip(answers) {
                let number = self.plan.shown_number(later.step.number);
                let title = later.step.title.as_str();
                match answer {
                    // No precondition is about a pod's start.
                    Answer::Good | Answer::AwaitsPodStart => {}
                    Answer::Unchecked(why) => warn(format!(
                        "not checked before step {number} \"{title}\" on `{host}`: {why}"
                    )),
                    Answer::Bad(why) if later.follows_recovery => {
                        warn(format!(
                            "step {number} \"{title}\" can't succeed on `{host}`: {why}; the run brings the cluster back first"
                        ));
                        break;
                    }
                    Answer::Bad(why) => {
                        let hosts = obstacles.entry((number, title, why)).or_default();
                        hosts.push(format!("`{host}`"));
                        break;
                    }
                }
            }
        }
        self.record(warnings)?;

        let reasons = obstacles.iter().map(|((number, title, why), hosts)| {
            let hosts = hosts.join(", ");
            format!("step {number} \"{title}\" would fail on {hosts}: {why}")
        });
        let reasons: Vec<_> = reasons.collect();
        if reasons.is_empty() {
            return Ok(None);
        }
        let reason = format!("{}; correct that first", reasons.join("; "));
        Ok(Some(RunFailure::Refused(reason)))
    }
}
