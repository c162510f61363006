//! Asks the members before a change that can't be undone. [`runbook_model::last_check`] decides.

use runbook_model::data::DataEffect;
use runbook_model::facts::ProbeRequest;
use runbook_model::final_changes::{ChangesAhead, removals_in};
use runbook_model::guard::{self, Guard, MEMBER_TIMEOUT_MS, Verdict, running_probe};
use runbook_model::last_check::Objection;
use runbook_model::plan::{PlanStep, PlannedGuard};
use runbook_model::quorum::quorum;
use runbook_model::stored::DiskReading;
use runbook_model::view::{Needs, View};

use super::gate::Look;
use super::guards::refusal_reason;
use super::{Executor, RunError};
use crate::failure::RunFailure;

/// Members apply a change of the list at different moments, may be silent during an election, and
/// take a moment to notice that a peer has stopped.
const AGREEMENT_POLLS: usize = 10;
const AGREEMENT_POLL_MS: u64 = 500;

impl Executor {
    /// Checks before the first stop, so that a refusal leaves the cluster running.
    pub(super) async fn last_check_ahead(
        &mut self,
        next_step: usize,
        effects: &[DataEffect],
    ) -> Result<Option<RunFailure>, RunError> {
        if self.gate.last_check.is_due(effects) {
            let plan = self.plan.clone();
            let ahead = ChangesAhead::new(&plan, next_step);
            if let Some(failure) = self.last_check(&ahead).await? {
                return Ok(Some(failure));
            }
            // Members outside the run may come back until the data moves, if they are enough to matter.
            let may_split = (1..quorum(plan.quorum_before.voters)).contains(&ahead.stopped.len())
                || self.old_voters_guard(&ahead).is_some();
            self.gate.last_check = if may_split { Look::Current } else { Look::Final };
        }
        self.gate.last_check = self.gate.last_check.after(effects);
        Ok(None)
    }

    /// Checks again right before each batch that removes a member.
    pub(super) async fn last_check_of_batch(
        &mut self,
        step: &PlanStep,
    ) -> Result<Option<RunFailure>, RunError> {
        let removals = removals_in(step).collect();
        self.last_check(&ChangesAhead { stopped: Vec::new(), removals, is_after_stop: true }).await
    }

    async fn last_check(
        &mut self,
        ahead: &ChangesAhead<'_>,
    ) -> Result<Option<RunFailure>, RunError> {
        if ahead.stopped.is_empty() && ahead.removals.is_empty() {
            return Ok(None);
        }

        let mut needs = self.last_check_needs(ahead);
        let mut polls = 0;
        loop {
            let Some(view) = self.current_view(needs.clone()).await? else {
                return Ok(Some(RunFailure::Interrupted));
            };
            match ahead.objection(self.options.initiator, &view, &view.further_answers) {
                None => return Ok(self.returned_voters(ahead, &view)),
                Some(Objection::UnconfirmedList { .. } | Objection::MayRunElsewhere { .. })
                    if polls < AGREEMENT_POLLS =>
                {
                    polls += 1;
                    self.pause(AGREEMENT_POLL_MS).await?;
                }
                // A member with the wrong data may go, but hashing takes too long to do it every time.
                Some(Objection::Serves { .. }) if needs.query.hash_at.is_none() => {
                    needs.query.hash_at = Some(0);
                }
                Some(objection) => {
                    let why = format!("{objection}; {}", objection.help());
                    return Ok(Some(RunFailure::WouldLoseData(why)));
                }
            }
        }
    }

    /// The plan's guard for the voters that its new cluster leaves behind, if there are any.
    fn old_voters_guard(&self, ahead: &ChangesAhead<'_>) -> Option<&PlannedGuard> {
        if ahead.stopped.is_empty() {
            return None;
        }
        let mut guards = self.plan.requires.iter();
        guards.find(|planned| matches!(planned.guard, Guard::OldVotersStopped { .. }))
    }

    /// Silence was judged before the run. Once it has moved data, only outdated lists may be left, so
    /// nothing but a quorum that listens stops it.
    fn returned_voters(&self, ahead: &ChangesAhead<'_>, view: &View) -> Option<RunFailure> {
        let guard = self.old_voters_guard(ahead)?;
        let verdict = guard.evaluate(view);
        let has_returned = matches!(verdict, Verdict::Violated { .. }) && !self.is_waived(guard);
        has_returned.then(|| RunFailure::WouldLoseData(refusal_reason(guard, &verdict)))
    }

    fn last_check_needs(&self, ahead: &ChangesAhead<'_>) -> Needs {
        let mut needs = Needs {
            members: self.plan.members.clone(),
            peer_reports: !ahead.removals.is_empty(),
            further_answers: true,
            ..Needs::default()
        };
        needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
        if self.plan.quorum_before.holds() {
            return needs;
        }

        // If no member responds, only their disks and settings say who else could be asked.
        for spec in &ahead.stopped {
            let request = ProbeRequest { data_dirs: spec.data_dirs(), ..running_probe(spec) };
            needs.hosts.insert(spec.host.clone(), request);
            needs.disks = DiskReading::Headers;
        }
        // On blank hosts, only the snapshot does.
        if self.old_voters_guard(ahead).is_some() {
            for planned in &self.plan.requires {
                let of_guard = guard::needs(&planned.guard, &self.plan.members);
                needs.snapshots.extend(of_guard.snapshots);
            }
        }
        needs
    }
}
