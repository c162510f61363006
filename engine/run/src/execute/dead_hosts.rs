//! Lets a run continue without hosts: those that a step may skip, and those that the operator has
//! attested as dead. A member's host is only left behind once the run has removed that member: until
//! then, steps and guards count on it.

use std::collections::BTreeMap;

use runbook_model::advice::command::UNLOCK;
use runbook_model::event::Event;
use runbook_model::facts::{HostError, ProbeRequest};
use runbook_model::host::{ATTESTED_DEAD, HostName};
use runbook_model::plan::{OnUnreachable, PlanStep, PlannedGuard, Strategy};
use tokio::task::JoinSet;

use super::locks::lock_hosts;
use super::{Executor, RunError};

impl Executor {
    pub(super) async fn leave_dead_hosts_behind(&mut self) -> Result<(), RunError> {
        if self.started_ms.is_none() || !self.options.overrides.contains_key(ATTESTED_DEAD) {
            return Ok(());
        }

        let passed = self.state.steps.keys().copied().rfind(|step| self.state.is_passed(*step));
        let mut hosts = lock_hosts(&self.plan);
        hosts.retain(|host| {
            !self.claimed.contains(host) && !self.plan.counts_on_member(host, passed.unwrap_or(0))
        });
        self.state.left_behind = self.unreachable_among(hosts).await.into_keys().collect();
        if self.state.left_behind.is_empty() {
            return Ok(());
        }

        let warnings = self.state.left_behind.iter().map(|host| Event::Warning {
            step: 0,
            host: host.clone(),
            text: format!(
                "the run left `{host}` behind, because it was attested as dead: its work there may be half done. If the host comes back, `{}` releases its lock",
                UNLOCK.with(&self.plan.run)
            ),
        });
        self.record(warnings.collect())
    }

    /// A host that only refuses the login is alive, so it isn't among them.
    async fn unreachable_among(
        &self,
        hosts: impl IntoIterator<Item = HostName>,
    ) -> BTreeMap<HostName, HostError> {
        let mut probes = JoinSet::new();
        for host in hosts {
            let world = self.world.clone();
            probes.spawn(async move {
                let error = world.probe(&host, &ProbeRequest::default()).await.err()?;
                error.is_unreachable().then_some((host, error))
            });
        }
        probes.join_all().await.into_iter().flatten().collect()
    }

    /// A guard can't hold without its host, so `on unreachable skip` comes first. Returns whether any
    /// host was skipped.
    pub(super) async fn skip_unreachable_hosts(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<bool, RunError> {
        // In a rolling step, a host that is off now may be back when its turn comes.
        let is_guarded = !step.requires.is_empty() && step.strategy == Strategy::Parallel;
        if step.on_unreachable != OnUnreachable::Skip || !is_guarded {
            return Ok(false);
        }
        let unreachable = self.unreachable_among(hosts.to_vec()).await;
        let skip = |(host, error): (_, HostError)| Event::HostSkipped {
            step: step.number,
            host,
            reason: error.to_string(),
        };
        let events: Vec<_> = unreachable.into_iter().map(skip).collect();
        if events.is_empty() {
            return Ok(false);
        }
        self.record(events).map(|()| true)
    }

    pub(super) fn skip_dead_hosts(&mut self, step: &PlanStep) -> Result<(), RunError> {
        let is_open = |host: &HostName| {
            let progress = self.state.steps.get(&step.number).map(|s| s.host(host));
            progress.is_none_or(|progress| !progress.is_done() && progress.skipped.is_none())
        };
        let hosts = step.work.iter().map(|work| &work.host);
        let dead = hosts.filter(|host| self.state.left_behind.contains(host) && is_open(host));
        let events: Vec<_> = dead
            .map(|host| Event::HostSkipped {
                step: step.number,
                host: host.clone(),
                reason: "it was attested as dead".to_owned(),
            })
            .collect();
        if events.is_empty() {
            return Ok(());
        }
        self.record(events)
    }

    /// The guard without the hosts that the run has left behind.
    pub(super) fn for_living_hosts(&self, planned: &PlannedGuard) -> PlannedGuard {
        let mut planned = planned.clone();
        let dead: Vec<_> = self.state.left_behind.iter().cloned().collect();
        if dead.is_empty() {
            return planned;
        }
        planned.guard.skip_dead_hosts(&dead);
        planned
    }
}
