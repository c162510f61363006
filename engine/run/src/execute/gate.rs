//! The gate that every run passes before it gives up data, however it was started or continued.
//!
//! It looks before the first stop, and again before the data moves, when nothing can write anymore.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use runbook_model::action::{Action, ServiceState};
use runbook_model::cluster::MemberProbe;
use runbook_model::data::loss::is_contained_in;
use runbook_model::data::{DISCARD_DATA, DataEffect, Gap, Kept, Stage, Stake};
use runbook_model::event::Event;
use runbook_model::guard::{Verdict, verdict_on_gaps};
use runbook_model::host::HostName;
use runbook_model::plan::{PlanItem, PlanStep, PlannedGuard};
use runbook_model::stored::DiskReading;
use runbook_model::view::{Needs, View};

use super::guards::{evaluate_planned, refusal_reason};
use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::state::{Impact, WorkPhase};

/// What this process knows from its last look. After a question, it knows nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Look {
    #[default]
    None,
    /// No member was stopped since.
    Current,
    /// Members may have taken writes until they stopped.
    Outdated,
    /// Only replicas leave, so the other members have their later writes, too.
    Final,
}

#[derive(Debug, Default)]
pub(super) struct Gate {
    pub(super) forward: Look,
    /// The first step of the stage that `forward` is about.
    stage: usize,
    pub(super) undo: Look,
    pub(super) last_check: Look,
    /// The members that a look has found running.
    running: BTreeSet<HostName>,
    has_checked_leases: bool,
}

impl Look {
    pub(super) fn is_due(self, effects: &[DataEffect]) -> bool {
        match self {
            Self::None => !effects.is_empty(),
            Self::Outdated => effects.contains(&DataEffect::Moves),
            Self::Current | Self::Final => false,
        }
    }

    /// The look on which a stake has passed.
    pub(super) fn on(view: &View, stake: &Stake) -> Self {
        let is_replica = |host: &HostName| view.is_replica(host);
        let mut staying = view.specs.keys().filter(|host| !stake.hosts.contains(host));
        if stake.kept == Kept::Others
            && stake.hosts.iter().all(is_replica)
            && staying.any(is_replica)
        {
            Self::Final
        } else if unreachable(stake, view).is_some() {
            Self::Outdated
        } else {
            Self::Current
        }
    }

    pub(super) fn after(self, effects: &[DataEffect]) -> Self {
        match self {
            Self::Current if effects.contains(&DataEffect::Stops) => Self::Outdated,
            other => other,
        }
    }
}

/// Why a host whose data is at stake couldn't be asked.
pub(super) fn unreachable(stake: &Stake, view: &View) -> Option<String> {
    let mut hosts = stake.hosts.iter();
    hosts.find_map(|host| Some(view.hosts.get(host)?.as_ref().err()?.to_string()))
}

impl Executor {
    /// Checks the work of these hosts before it is sent.
    pub(super) async fn gate_work(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<Option<RunFailure>, RunError> {
        // The setups and cleanups around an undo don't lead to what the plan would give up.
        if self.state.rollback.is_some() {
            return Ok(None);
        }
        let work = step.work.iter().filter(|work| hosts.contains(&work.host));
        let effects = work.flat_map(|work| {
            let member = self.plan.members.get(&work.host);
            work.actions.iter().filter_map(move |planned| planned.action.data_effect(member))
        });
        let effects: Vec<_> = effects.collect();
        if let Some(failure) = Box::pin(self.check_before_step(step, &effects)).await? {
            return Ok(Some(failure));
        }
        self.pass_gate(Some(step.number), &effects).await
    }

    /// Does first what the plan couldn't do, so that a refusal has nothing to undo.
    pub(super) async fn compare_unread_disks(&mut self) -> Result<Option<RunFailure>, RunError> {
        if !self.plan.losses.iter().any(|loss| loss.is_read_in_run) {
            return Ok(None);
        }
        self.pass_gate(None, &[DataEffect::Starts]).await
    }

    /// After a point of no return, a refusal couldn't leave the cluster as it was.
    pub(super) async fn pass_point_of_no_return(&mut self) -> Result<Option<RunFailure>, RunError> {
        if let Some(failure) = Box::pin(self.test_first_starts()).await? {
            return Ok(Some(failure));
        }
        if let Some(failure) = Box::pin(self.check_before_point_of_no_return()).await? {
            return Ok(Some(failure));
        }
        let failure = self.pass_gate(None, &[DataEffect::Moves]).await?;
        if failure.is_none() {
            self.record(vec![Event::IrreversiblePassed])?;
        }
        Ok(failure)
    }

    async fn pass_gate(
        &mut self,
        step: Option<usize>,
        effects: &[DataEffect],
    ) -> Result<Option<RunFailure>, RunError> {
        let number = step.unwrap_or_else(|| self.next_step_number());
        let mut stages = Stage::all(&self.plan).into_iter();
        let stage = stages.find(|stage| stage.steps.contains(&number));
        let first = stage.as_ref().map_or(0, |stage| stage.steps.start);
        if std::mem::replace(&mut self.gate.stage, first) != first {
            self.gate.forward = Look::None;
            self.gate.last_check = Look::None;
        }
        if self.gate.forward.is_due(effects)
            && let Some(stake) = stage.and_then(|stage| self.open_stake(stage))
            && let Some(failure) = Box::pin(self.look_at(&stake, step, effects)).await?
        {
            return Ok(Some(failure));
        }
        if let Some(failure) = Box::pin(self.last_check_ahead(number, effects)).await? {
            return Ok(Some(failure));
        }
        if effects.contains(&DataEffect::Stops) && !self.gate.has_checked_leases {
            if !self.plan.members.keys().any(|host| self.has_moved(host))
                && let Some(failure) =
                    Box::pin(super::held_leases::check(&*self.world, &self.plan)).await
            {
                return Ok(Some(failure));
            }
            self.gate.has_checked_leases = true;
        }
        self.gate.forward = self.gate.forward.after(effects);
        Ok(None)
    }

    /// If no step is left, a number after all others.
    pub(super) fn next_step_number(&self) -> usize {
        let mut left = self.plan.items.iter().skip(self.state.cursor);
        let next = left.find_map(|item| match item {
            PlanItem::Step(step) => Some(step.number),
            _ => None,
        });
        next.unwrap_or(usize::MAX - 1)
    }

    /// A stage's stake, without the data that has been moved, or that may go whatever it has.
    fn open_stake(&self, Stage { steps, mut stake }: Stage) -> Option<Stake> {
        let is_bounded = |host: &HostName| {
            let mut losses = self.plan.losses.iter();
            !losses.any(|loss| loss.host == *host && loss.until.is_none())
        };
        stake.hosts.retain(|host| is_bounded(host) && !self.has_moved_in(&steps, host));
        let is_over_live = stake.is_chosen() && self.reasons().any(|guard| self.is_waived(guard));
        stake.hosts.retain(|host| !is_over_live || self.is_read_in_run(host));
        (!stake.hosts.is_empty()).then_some(stake)
    }

    fn is_read_in_run(&self, host: &HostName) -> bool {
        let mut losses = self.plan.losses.iter();
        losses.any(|loss| loss.host == *host && loss.is_read_in_run)
    }

    /// Whether the run has moved the host's data away, or has sent the order to.
    fn has_moved(&self, host: &HostName) -> bool {
        self.has_moved_in(&(0..usize::MAX), host)
    }

    fn has_moved_in(&self, steps: &Range<usize>, host: &HostName) -> bool {
        let mut all = self.plan.all_steps().filter(|s| steps.contains(&s.number));
        all.any(|step| {
            let work = step.work.iter().filter(|work| work.host == *host);
            let mut effects =
                work.flat_map(|work| &work.actions).map(|a| a.action.data_effect(None));
            let index = effects.position(|effect| effect == Some(DataEffect::Moves));
            let progress = self.state.steps.get(&step.number).map(|state| state.host(host));
            index.zip(progress).is_some_and(|(index, progress)| {
                progress.is_done()
                    || progress.skipped.is_some()
                    || progress.forward.phase() == WorkPhase::InFlight
                    || progress.forward.impact_after(progress.undone, index) == Impact::Certain
            })
        })
    }

    /// The guards that say why the data may go at all.
    fn reasons(&self) -> impl Iterator<Item = &PlannedGuard> {
        self.plan.requires.iter().filter(|guard| guard.is_reason_for_loss())
    }

    pub(super) fn is_waived(&self, guard: &PlannedGuard) -> bool {
        let name = guard.override_name.as_ref();
        guard.overridden.is_some()
            || name.is_some_and(|name| self.options.overrides.contains_key(name))
    }

    async fn look_at(
        &mut self,
        stake: &Stake,
        step: Option<usize>,
        effects: &[DataEffect],
    ) -> Result<Option<RunFailure>, RunError> {
        // The last check comes next, and can use this look if it has these answers, too.
        let also =
            Needs { further_answers: self.gate.last_check.is_due(effects), ..Needs::default() };
        let Some(mut view) = self.view_of(stake, None, also).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        if let Some(failure) = self.lost_reason(stake, &view) {
            return Ok(Some(failure));
        }
        // The snapshot is only read if a member has changed since the plan.
        if stake.snapshot().is_some() && !self.unaccepted(stake, &view).hosts.is_empty() {
            match self.view_of(stake, stake.snapshot(), Needs::default()).await? {
                Some(again) => view = again,
                None => return Ok(Some(RunFailure::Interrupted)),
            }
        }
        let moves = step.is_some() && effects.contains(&DataEffect::Moves);
        if let Some(why) = unreachable(stake, &view).filter(|_| moves) {
            return Ok(Some(RunFailure::Unreachable(why)));
        }
        let mut gaps = self.unaccepted(stake, &view).gaps(&view);
        gaps.retain(|gap| {
            !gap.host.as_ref().is_some_and(|host| self.is_accepted(host, stake, &view))
        });
        self.gate.forward = Look::on(&view, stake);
        let mut hosts = gaps.iter().filter_map(|gap| gap.host.as_ref());
        let help = hosts.find(|host| self.is_read_in_run(host)).map(|host| {
            format!("to keep that data, run `recover-majority.etcdrb -e survivor={host}`; to give it up, add `--override {DISCARD_DATA}`")
        });
        Ok(self.judge_with(step, &gaps, help)?.map(|why| {
            RunFailure::WouldLoseData(format!("this isn't the loss that the plan showed: {why}"))
        }))
    }

    /// None if the operator wants to stop.
    pub(super) async fn view_of(
        &mut self,
        stake: &Stake,
        snapshot: Option<&str>,
        also: Needs,
    ) -> Result<Option<Arc<View>>, RunError> {
        let mut needs = stake.needs(&self.plan.members);
        if stake.snapshot() != snapshot {
            // This look only asks whether the members are as the plan saw them.
            needs.compared_bytes = 0;
        } else if stake.kept == Kept::Others && self.plan.quorum_before.holds() {
            // The plan has compared large databases, and a working cluster only moves on.
            needs.compared_bytes = DiskReading::QUICK_BYTES;
        }
        let saved = snapshot.filter(|path| !self.has_yet_to_save(path));
        needs.snapshots.extend(saved.map(|path| (path.into(), None)));
        needs.merge(also);
        let view = self.fresh_view(&[], needs).await?;
        for (host, probe) in view.iter().flat_map(|view| &view.cluster.members) {
            if matches!(probe, MemberProbe::Serving(_)) || probe.has_no_leader() {
                self.gate.running.insert(host.clone());
            }
        }
        Ok(view)
    }

    /// Until a survivor's snapshot is saved, its own data is what the run keeps.
    fn has_yet_to_save(&self, path: &str) -> bool {
        let saves =
            |action: &Action| matches!(action, Action::SaveSnapshot { dest, .. } if dest == path);
        let left = self.plan.items.iter().skip(self.state.cursor);
        let steps = left.filter_map(|item| match item {
            PlanItem::Step(step) if step.skipped.is_none() => Some(step),
            _ => None,
        });
        let mut actions = steps.flat_map(|step| &step.work).flat_map(|work| &work.actions);
        actions.any(|planned| saves(&planned.action))
    }

    fn lost_reason(&self, stake: &Stake, view: &View) -> Option<RunFailure> {
        // The reasons describe the cluster before the run, which an earlier stage has changed.
        let is_later = self.gate.forward != Look::None || self.gate.stage > 0;
        if is_later || stake.kept == Kept::Elected {
            return None;
        }
        self.reasons().filter(|guard| !self.is_waived(guard)).find_map(|guard| {
            let verdict = evaluate_planned(guard, &[], view);
            let why = refusal_reason(guard, &verdict);
            match verdict {
                Verdict::Holds { .. } => None,
                Verdict::Violated { .. } => Some(RunFailure::WouldLoseData(why)),
                Verdict::Unknown { .. } => Some(RunFailure::Refused(why)),
            }
        })
    }

    /// The stake without the hosts whose loss is as the plan showed it.
    fn unaccepted(&self, stake: &Stake, view: &View) -> Stake {
        let mut rest = stake.clone();
        if matches!(stake.kept, Kept::Snapshot { .. } | Kept::Survivor { .. }) {
            rest.hosts.retain(|host| !self.is_accepted(host, stake, view));
        }
        rest
    }

    fn is_accepted(&self, host: &HostName, stake: &Stake, view: &View) -> bool {
        let loss_of = |host: &HostName| self.plan.losses.iter().find(|loss| loss.host == *host);
        let is_kept_as_planned = match &stake.kept {
            Kept::Survivor { host, .. } => {
                self.has_moved(host) || loss_of(host).is_some_and(|loss| loss.is_unchanged(view))
            }
            _ => true,
        };
        // Plans before format 3 don't record what the operator has accepted.
        let is_unrecorded = stake.is_chosen() && self.plan.losses.is_empty();
        let shown = self.plan.losses.iter();
        let shown = shown.filter(|loss| !loss.is_read_in_run && loss.still_holds(view));
        let was_shown_elsewhere = stake.is_chosen()
            && self.is_read_in_run(host)
            && is_contained_in(view, host, shown.map(|loss| &loss.host));
        is_unrecorded
            || was_shown_elsewhere
            || is_kept_as_planned && loss_of(host).is_some_and(|loss| loss.still_holds(view))
    }

    /// Records gaps that need consent, and returns them as text unless this process has that consent.
    pub(super) fn judge(
        &mut self,
        step: Option<usize>,
        gaps: &[Gap],
    ) -> Result<Option<String>, RunError> {
        self.judge_with(step, gaps, None)
    }

    fn judge_with(
        &mut self,
        step: Option<usize>,
        gaps: &[Gap],
        help: Option<String>,
    ) -> Result<Option<String>, RunError> {
        let verdict = verdict_on_gaps(gaps);
        if verdict.holds() {
            return Ok(None);
        }
        let overridden = self.options.overrides.get(DISCARD_DATA).cloned();
        let why = format!(
            "{}; {}",
            verdict.headline(),
            help.as_deref().or(verdict.help()).unwrap_or_default()
        );
        let refusal = overridden.is_none().then_some(why);
        let host = None;
        let text = "data-kept".to_owned();
        self.record(vec![Event::GuardChecked { step, host, text, verdict, overridden }])?;
        Ok(refusal)
    }

    /// The undo of a stop returns to the state at the time of the plan. A member that has come back
    /// since then has to run.
    pub(super) fn keeping_alive(
        &self,
        step: &PlanStep,
        host: &HostName,
        mut undo: Vec<Action>,
    ) -> Vec<Action> {
        if !self.gate.running.contains(host) || !self.stops_member(step, host) {
            return undo;
        }
        for action in &mut undo {
            if let Some((state @ ServiceState::Stopped, wait_s)) = action.service_state_mut() {
                (*state, *wait_s) = (ServiceState::Running, 0);
            }
        }
        undo
    }

    pub(super) fn stops_member(&self, step: &PlanStep, host: &HostName) -> bool {
        let stop =
            self.plan.members.get(host).map(|spec| (spec.unit.as_str(), ServiceState::Stopped));
        let work = step.work.iter().filter(|work| work.host == *host);
        let mut states =
            work.flat_map(|work| &work.actions).filter_map(|a| a.action.service_state());
        stop.is_some() && states.next() == stop && states.next().is_none()
    }
}
