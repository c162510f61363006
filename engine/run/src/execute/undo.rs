//! Undoes steps on hosts: in a rollback, or where a step with `on failure undo` failed.

use std::sync::Arc;
use std::time::Duration;

use runbook_model::action::{Action, ServiceState};
use runbook_model::cluster::MemberProbe;
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::host::HostName;
use runbook_model::plan::{PlanStep, Strategy};
use runbook_model::view::{Needs, View};
use tokio::time::Instant;

use super::step::BatchDecision;
use super::{Executor, RunError};
use crate::batch::{Batch, choose, is_serving_voter};
use crate::failure::RunFailure;
use crate::state::WorkPhase;
use crate::undo::{
    hosts_to_undo, is_restart, repeats_failed_restart, undo_actions, undo_with_restarts,
};

/// How long the undo of a program waits for a spare member, if nothing shows that it stops one.
const GUESS_WAIT_MS: u64 = 30_000;

/// How long a member may take to serve again after its undo, besides the time to load its database.
const RESTART_TIMEOUT: Duration = Duration::from_secs(30);
const RESTART_POLL_MS: u64 = 200;

impl Executor {
    /// Undoes the hosts where a step failed, and returns the failure with what became of them. If an
    /// `ensure` didn't become true, those are the hosts that were worked on since it last was. But a
    /// member that serves and takes writes isn't the cause, so it is left alone.
    pub(super) async fn undo_failed(
        &mut self,
        step: &PlanStep,
        failure: RunFailure,
    ) -> Result<RunFailure, RunError> {
        let mut hosts = self.failed_hosts(step);
        let why = match &failure {
            RunFailure::Failed(why) => self.failure_reason(step, &hosts).unwrap_or(why.clone()),
            RunFailure::NotEnsured(why) => {
                let Some(view) = self.member_view().await? else {
                    return Ok(RunFailure::Interrupted);
                };
                let state = self.state.steps.get(&step.number);
                hosts.extend(state.into_iter().flat_map(|s| s.unconfirmed.iter().cloned()));
                hosts.retain(|host| !is_serving_voter(host, &view));
                hosts.append(&mut self.checks.failed);
                hosts.sort();
                hosts.dedup();
                why.clone()
            }
            _ => return Ok(failure),
        };
        let undoable = hosts_to_undo(&self.plan, step, &self.state);
        hosts.retain(|host| undoable.contains(host));
        if hosts.is_empty() {
            return Ok(failure);
        }
        let names: Vec<_> = hosts.iter().map(|host| format!("`{host}`")).collect();
        let names = names.join(", ");
        Ok(match self.undo_hosts(step, &hosts).await? {
            None => {
                let were = if hosts.len() == 1 { "was" } else { "were" };
                RunFailure::Failed(format!("{names} failed and {were} rolled back: {why}"))
            }
            Some(RunFailure::Stuck(undo)) => {
                RunFailure::Stuck(format!("{names} failed: {why}; {undo}"))
            }
            Some(other) => other,
        })
    }

    /// Hosts where the step failed or its undo has started, unless they are undone or can't be.
    pub(super) fn failed_hosts(&self, step: &PlanStep) -> Vec<HostName> {
        let state = self.state.steps.get(&step.number);
        let hosts = state.into_iter().flat_map(|state| &state.hosts);
        hosts
            .filter(|(_, host)| !host.is_undone())
            .filter(|(_, host)| match host.is_reverted() {
                true => host.undo.phase() != WorkPhase::Failed,
                false => host.forward.phase() == WorkPhase::Failed,
            })
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn failure_reason(&self, step: &PlanStep, hosts: &[HostName]) -> Option<String> {
        let state = self.state.steps.get(&step.number)?;
        hosts.iter().find_map(|host| state.host(host).forward.reason())
    }

    /// Undoes a step on these hosts, and waits until their members serve again.
    pub(super) async fn undo_hosts(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<Option<RunFailure>, RunError> {
        let restarted: Vec<_> = hosts.iter().filter(|h| self.undo_starts_member(step, h)).collect();
        loop {
            let mut left = hosts_to_undo(&self.plan, step, &self.state);
            left.retain(|host| hosts.contains(host));
            if left.is_empty() {
                break;
            }
            if self.stop_requested()? {
                return Ok(Some(RunFailure::Interrupted));
            }
            let failure = match self.next_undo_batch(step, left).await? {
                Ok(batch) => self.undo_batch(step, batch).await?,
                Err(failure) => Some(failure),
            };
            if failure.is_some() {
                return Ok(failure);
            }
        }
        let limit = RESTART_TIMEOUT + Duration::from_millis(self.plan.load_ms);
        let since = Instant::now();
        while !restarted.is_empty() {
            let Some(view) = self.member_view().await? else {
                return Ok(Some(RunFailure::Interrupted));
            };
            let has_leader = |host: &HostName| {
                let probe = view.cluster.members.get(host);
                matches!(probe, Some(MemberProbe::Serving(status)) if status.leader != 0)
            };
            let Some(down) = restarted.iter().find(|host| !has_leader(host)) else {
                break;
            };
            if since.elapsed() >= limit {
                let why = format!("`{down}` still isn't healthy after {} s", limit.as_secs());
                return Ok(Some(stuck(step, RunFailure::Failed(why))));
            }
            self.pause(RESTART_POLL_MS).await?;
        }
        Ok(None)
    }

    /// Whether the undo starts the host's member, and the member had a leader before.
    fn undo_starts_member(&self, step: &PlanStep, host: &HostName) -> bool {
        let Some(member) = self.plan.members.get(host) else {
            return false;
        };
        let starts = |action: &Action| {
            let is_start = |(unit, state)| unit == member.unit && state != ServiceState::Stopped;
            action.is_reboot()
                || (action.waits_for_service() && action.service_state().is_some_and(is_start))
        };
        undo_actions(&self.plan, step, host, &self.state).iter().any(starts)
    }

    /// What the members report now; none: the operator wants to stop.
    async fn member_view(&mut self) -> Result<Option<Arc<View>>, RunError> {
        let mut needs = Needs { members: self.plan.members.clone(), ..Needs::default() };
        needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
        self.fresh_view(&[], needs).await
    }

    /// The hosts to undo next: as many at a time as the step itself worked on.
    pub(super) async fn next_undo_batch(
        &mut self,
        step: &PlanStep,
        mut hosts: Vec<HostName>,
    ) -> Result<Result<Vec<HostName>, RunFailure>, RunError> {
        let mut restarts_member = false;
        let mut restarts_any = false;
        let mut runs_program = false;
        let mut mentions_stop = false;
        for host in &hosts {
            let actions = undo_with_restarts(&self.plan, step, host, &self.state);
            let change = self.plan.member_change(host, actions.iter());
            restarts_member |=
                change.is_some_and(|change| change.stops_at.is_some() && change.runs_afterwards);
            mentions_stop |= actions.iter().any(Action::mentions_stop);
            restarts_any |= actions.iter().any(is_restart);
            runs_program |= actions.iter().any(|action| matches!(action, Action::Shell { .. }));
        }
        if restarts_member && let Some(failed) = self.failed_together(step, &hosts).await? {
            return Ok(Ok(failed));
        }
        // The undo of a program may stop a member just as the program itself may.
        let is_paced = step.pending_check().is_some()
            && step.quorum_after.can_lose() > 0
            && (runs_program || !step.is_paced_in_case());
        if is_paced && let Some(failure) = Box::pin(self.wait_for_undone(step)).await? {
            return Ok(Err(stuck(step, failure)));
        }
        let is_guess = !restarts_member
            && (step.is_paced_in_case() || runs_program && !restarts_any && !mentions_stop);
        if is_paced && step.work.len() > 1 || restarts_member {
            match self.next_to_restart(step, hosts, is_guess).await? {
                Ok(one) => hosts = one,
                Err(failure) => return Ok(Err(stuck(step, failure))),
            }
        } else if restarts_any {
            hosts.truncate(1);
        }
        hosts.truncate(match step.strategy {
            Strategy::Parallel => hosts.len(),
            Strategy::Rolling { batch } => batch.max(1),
            Strategy::RollingQuorumSafe => 1,
        });
        Ok(Ok(hosts))
    }

    /// The members whose restarts have failed, if that has cost the quorum. On its own, each of them
    /// would wait for the others in vain.
    async fn failed_together(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<Option<Vec<HostName>>, RunError> {
        let mut failed = hosts.to_vec();
        failed.retain(|host| repeats_failed_restart(&self.plan, step, host, &self.state));
        if failed.len() < 2 {
            return Ok(None);
        }
        let view = self.member_view().await?;
        Ok(view.is_some_and(|view| !view.quorum().holds()).then_some(failed))
    }

    pub(super) async fn undo_batch(
        &mut self,
        step: &PlanStep,
        hosts: Vec<HostName>,
    ) -> Result<Option<RunFailure>, RunError> {
        let failure = match Box::pin(self.gate_undo(step, &hosts)).await? {
            None => self.run_batch(step, hosts, true).await?,
            refusal => refusal,
        };
        Ok(failure.map(|failure| stuck(step, failure)))
    }

    /// Waits until no reboot or restart is pending where the step has been undone.
    async fn wait_for_undone(&mut self, step: &PlanStep) -> Result<Option<RunFailure>, RunError> {
        let (Some(check), Some(state)) = (step.pending_check(), self.state.steps.get(&step.number))
        else {
            return Ok(None);
        };
        let hosts = step.work.iter().map(|work| work.host.clone());
        let others: Vec<_> = hosts.filter(|host| !state.host(host).is_undone()).collect();
        if others.len() == step.work.len() {
            return Ok(None);
        }
        let mut check = check.clone();
        check.guard.skip_programs_on(&others);
        self.wait_for_guard(Some(step.number), &check, &Needs::default()).await
    }

    /// The next member to restart: one at a time, and only while the others have quorum, whatever
    /// the step's order. A member that is down comes first. If the restart is only a guess, the
    /// undo goes on after a while, unless the cluster has lost a member since the step's undo began.
    async fn next_to_restart(
        &mut self,
        step: &PlanStep,
        mut hosts: Vec<HostName>,
        is_guess: bool,
    ) -> Result<Result<Vec<HostName>, RunFailure>, RunError> {
        let state = self.state.steps.get(&step.number);
        let in_flight = |host: &&HostName| {
            let undo = state.map(|state| state.host(host).undo.phase());
            matches!(undo, Some(WorkPhase::InFlight | WorkPhase::Unknown))
        };
        let first = hosts.iter().find(in_flight).cloned();
        // A single member has no others to wait for.
        if first.is_some() || self.plan.members.len() == 1 {
            return Ok(Ok(first.map_or(hosts, |host| vec![host])));
        }
        let rolling =
            PlanStep { strategy: Strategy::RollingQuorumSafe, leader_last: true, ..step.clone() };
        let patience =
            Instant::now() + Duration::from_millis(GUESS_WAIT_MS.min(step.timeout_ms / 2));
        let mut waiting = None;
        loop {
            let Some(view) = self.member_view().await? else {
                return Ok(Err(RunFailure::Interrupted));
            };
            let healthy = view.quorum().healthy;
            let is_unharmed =
                healthy >= *self.healthy_before_undo.entry(step.number).or_insert(healthy);
            let why = match choose(&rolling, &hosts, &view) {
                Batch::Hosts(mut batch) => {
                    batch.truncate(1);
                    return Ok(Ok(batch));
                }
                Batch::Done => return Ok(Ok(hosts)),
                Batch::Wait(_) if is_guess && is_unharmed && Instant::now() >= patience => {
                    hosts.truncate(1);
                    return Ok(Ok(hosts));
                }
                Batch::Wait(why) => why,
            };
            if let BatchDecision::Failed(failure) =
                self.wait_for_quorum(step, why, &mut waiting).await?
            {
                return Ok(Err(failure));
            }
        }
    }
}

/// A failed undo needs manual intervention.
fn stuck(step: &PlanStep, failure: RunFailure) -> RunFailure {
    match failure {
        RunFailure::Failed(why)
        | RunFailure::Unreachable(why)
        | RunFailure::Refused(why)
        | RunFailure::NotEnsured(why) => {
            RunFailure::Stuck(format!("undo of step `{}` failed: {why}", step.title))
        }
        other => other,
    }
}
