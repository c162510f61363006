//! The gate for an undo. It moves away the data of members that the run has created or restored, and
//! clients may have written to them since.

use runbook_model::action::Action;
use runbook_model::advice::command::{RESUME, ROLLBACK};
use runbook_model::data::{DISCARD_DATA, DataEffect, Gap, Kept, Stake};
use runbook_model::event::RunEnd;
use runbook_model::guard::verdict_on_gaps;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use runbook_model::reasons::StopReason;
use runbook_model::view::{Needs, View};

use super::gate::{Look, unreachable};
use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::observe::observe;
use crate::undo::undo_actions;

impl Executor {
    /// Refuses a rollback before it is recorded, so that the run stays as it has ended.
    pub(super) async fn refuse_rollback(&mut self) -> Option<RunEnd> {
        let stake = self.undo_stake();
        let started = Stake::of(&self.plan).filter(|stake| stake.kept == Kept::Elected);
        if stake.hosts.is_empty() && started.is_none()
            || self.options.overrides.contains_key(DISCARD_DATA)
        {
            return None;
        }
        let specs = &self.plan.members;
        let view = observe(&self.world, &stake.needs(specs), specs, self.options.forks).await;
        let verdict = verdict_on_gaps(&self.undo_gaps(stake, &view));
        let reason = match verdict.holds() {
            true => self.outage_of_undo(&started?.hosts, &view)?,
            false => Self::undo_refusal(verdict.headline()),
        };
        Some(RunEnd::Refused { reason: StopReason::Failure(reason) })
    }

    /// The undo of a start is a stop, and the cluster may need these members by now.
    fn outage_of_undo(&self, started: &[HostName], view: &View) -> Option<String> {
        let stopping =
            started.iter().filter(|host| view.is_in_step(host) && self.state.touched_host(host));
        let stopping: Vec<_> = stopping.map(HostName::as_str).collect();
        (view.quorum().holds() && !view.quorum().survives_stop(stopping.len())).then(|| {
            format!(
                "the undo would stop {}, and the cluster would lose quorum; {RESUME} finishes the run instead",
                stopping.join(", "))
        })
    }

    /// Checks the undo of these hosts before it is sent.
    pub(super) async fn gate_undo(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<Option<RunFailure>, RunError> {
        let actions =
            hosts.iter().flat_map(|host| undo_actions(&self.plan, step, host, &self.state));
        let effects: Vec<_> = actions.filter_map(|action| action.data_effect(None)).collect();
        let stake = self.undo_stake();
        let may_stop_again = hosts.iter().any(|host| self.stops_member(step, host));
        if self.gate.undo.is_due(&effects) && (may_stop_again || !stake.hosts.is_empty()) {
            let Some(view) = self.view_of(&stake, None, Needs::default()).await? else {
                return Ok(Some(RunFailure::Interrupted));
            };
            let hosts = hosts.to_vec();
            let kept = Kept::Others;
            let why = unreachable(&Stake { hosts, kept }, &view);
            if let Some(why) = why.filter(|_| effects.contains(&DataEffect::Moves)) {
                return Ok(Some(RunFailure::Unreachable(why)));
            }
            let look = Look::on(&view, &stake);
            let gaps = self.undo_gaps(stake, &view);
            if self.judge(Some(step.number), &gaps)?.is_some() {
                let why = Self::undo_refusal(verdict_on_gaps(&gaps).headline());
                return Ok(Some(RunFailure::UndoWouldLoseData(why)));
            }
            self.gate.undo = look;
        }
        self.gate.undo = self.gate.undo.after(&effects);
        Ok(None)
    }

    fn undo_refusal(loss: &str) -> String {
        format!(
            "the undo would discard data: {loss}; to accept that, add `--override {DISCARD_DATA} --reason TEXT` to {ROLLBACK}"
        )
    }

    /// The undo actions that are still to move a host's data.
    fn moves_of_undo(&self, host: &HostName) -> Vec<Action> {
        let steps = self.plan.steps();
        let actions = steps.flat_map(|step| undo_actions(&self.plan, step, host, &self.state));
        actions.filter(|action| action.data_effect(None) == Some(DataEffect::Moves)).collect()
    }

    fn undo_stake(&self) -> Stake {
        let hosts = self.plan.members.keys().filter(|host| !self.moves_of_undo(host).is_empty());
        let hosts = hosts.cloned().collect();
        let kept = Kept::Others;
        Stake { hosts, kept }
    }

    fn undo_gaps(&self, stake: Stake, view: &View) -> Vec<Gap> {
        let is_at_risk = |host: &HostName| {
            let moves = self.moves_of_undo(host);
            moves.iter().any(|action| takes_effect(action, host, view))
                && view.stranded_dir(host).is_none()
                && !self.is_as_restored(host, view)
        };
        let mut gaps = stake.gaps(view);
        gaps.retain(|gap| gap.host.as_ref().is_some_and(is_at_risk));
        gaps
    }

    /// Whether the host has only what this run has restored there. The snapshot still has that.
    fn is_as_restored(&self, host: &HostName, view: &View) -> bool {
        view.held_data(host).is_some_and(|copy| {
            let last = copy.database.last_revision();
            let is_own =
                copy.receipt().is_some_and(|r| r.run == self.plan.run && last <= r.revision);
            let has_never_run =
                copy.log.is_some_and(|log| log.last_term == 1 && log.writes.is_empty());
            has_never_run || is_own && copy.pending_writes.is_empty()
        })
    }
}

/// Putting old data back does nothing if that data was never moved away.
fn takes_effect(action: &Action, host: &HostName, view: &View) -> bool {
    let Action::ReinstateDataDir { data_dir, aside, .. } = action else {
        return true;
    };
    let name = aside.rsplit('/').next().unwrap_or(aside);
    let dir = view.facts(host).and_then(|facts| facts.data_dirs.get(data_dir));
    dir.is_none_or(|dir| dir.aside.iter().any(|found| found.ends_with(name)))
}
