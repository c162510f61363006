//! Inspects the members before the run's first change, before a restart, between members, and at the
//! end. Only a defect that is new can fail a run.
//!
//! A member that can't write to its data directory, read its private keys or connect to its peers
//! fails the run. A defect that only its next start would meet is a warning, unless the runbook has
//! `ensure restartable`: a unit that systemd rejects, a binary that rejects its flags, or a
//! certificate that etcd or a peer wouldn't accept. What can't be tested, such as a pod's start or
//! a wrapper script, is reported as untested, and fails nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use runbook_model::action::{Action, ServiceState};
use runbook_model::event::Event;
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::host::HostName;
use runbook_model::inspection::{Defect, Inspection, Subject, describe};
use runbook_model::plan::{HostWork, PlanStep, PlannedGuard};
use runbook_model::view::{Needs, View};

use super::{Executor, RunError};
use crate::failure::RunFailure;

/// A firewall that is being reloaded may drop connections for a moment.
const PAUSES_MS: [u64; 2] = [1_000, 3_000];

fn defects(view: &View) -> impl Iterator<Item = Defect<'_>> {
    view.inspection.iter().flat_map(Inspection::defects)
}

impl Executor {
    /// A host that the run couldn't lock would only make it wait again.
    pub(super) fn inspected_hosts(&self) -> BTreeSet<HostName> {
        if !self.world.can_test_members() || !self.plan.inspects_members() {
            return BTreeSet::new();
        }
        let hosts = self.plan.members.keys().cloned();
        hosts
            .filter(|host| self.state.locked.is_empty() || self.state.locked.contains(host))
            .collect()
    }

    /// What the first view of a run has to show for [`Self::take_baseline`].
    pub(super) fn baseline_needs(&self) -> Needs {
        let mut needs = Needs::default();
        if self.state.baseline.is_none() && !self.state.touched_anything() {
            needs.inspected = self.inspected_hosts();
        }
        needs
    }

    pub(super) async fn take_baseline(&mut self) -> Result<(), RunError> {
        let needs = self.baseline_needs();
        if needs.inspected.is_empty() {
            return Ok(());
        }
        let view = self.current_view(needs).await?;
        let Some(baseline) =
            view.and_then(|view| view.inspection.as_ref().map(Inspection::baseline))
        else {
            return Ok(());
        };
        self.record(vec![Event::MembersInspected { baseline }])
    }

    fn is_new(&self, defect: &Defect<'_>) -> bool {
        self.state.baseline.as_ref().is_some_and(|before| before.is_new(defect))
    }

    /// The verdict of an `ensure` condition.
    pub(super) fn evaluate_outcome(&self, planned: &PlannedGuard, view: &View) -> Verdict {
        planned.evaluate_by(view, &|guard| match (guard, &view.inspection) {
            (Guard::Restartable { members }, Some(inspection))
                if planned.demands(|demanded| demanded == guard) =>
            {
                inspection.verdict(members, self.state.baseline.as_ref())
            }
            _ => evaluate(guard, view),
        })
    }

    /// Whether the step restarts the host's member before it changes anything else there.
    pub(super) fn restarts_as_it_is(&self, step: &PlanStep, host: &HostName) -> bool {
        let work = step.work.iter().filter(|work| work.host == *host);
        let first = work.flat_map(|work| &work.actions).find(|planned| planned.changes_host());
        first.zip(self.plan.members.get(host)).is_some_and(|(planned, spec)| {
            planned.action.is_reboot()
                || planned.action.service_state() == Some((&spec.unit, ServiceState::Restarted))
        })
    }

    /// Refuses to restart a member that wouldn't come back.
    pub(super) fn refuse_restart(
        &self,
        step: &PlanStep,
        host: &HostName,
        view: &View,
    ) -> Option<RunFailure> {
        let is_fatal = |defect: &Defect<'_>| match defect.subject {
            Subject::Program => true,
            Subject::Unit | Subject::Keys => self.is_new(defect),
            // In an outage, the peers restart as well.
            Subject::HandshakeWith(_) => self.is_new(defect) && !self.plan.is_in_outage(step),
            // A unit may mend files and firewalls before it starts etcd, and the rest isn't decided yet.
            Subject::Host
            | Subject::Data
            | Subject::Credentials
            | Subject::PathTo(_)
            | Subject::Settings
            | Subject::StartFiles
            | Subject::ClientUrl
            | Subject::TrustedBy(_) => false,
        };
        let own = defects(view)
            .filter(|defect| defect.host == host && self.restarts_as_it_is(step, host));
        let why = describe(own.filter(is_fatal))?;
        Some(RunFailure::Refused(format!(
            "`{host}` wasn't restarted, because it wouldn't come back: {why}"
        )))
    }

    /// Checks the members that a step has disturbed without a restart. etcd exits within seconds if
    /// it can't use its data, but a later step may still complete any other change.
    pub(super) async fn inspect_disturbed(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let work = step.work.iter().filter(|work| hosts.contains(&work.host));
        let is_only_restarted = |work: &HostWork| {
            plan.planned_member_change(work).is_some() && step.pending_check().is_none()
        };
        let hosts: Vec<_> =
            work.filter(|work| !is_only_restarted(work)).map(|work| work.host.clone()).collect();
        if hosts.is_empty() || plan.is_in_outage(step) || self.inspected_hosts().is_empty() {
            return Ok(None);
        }
        let is_finished = |host: &HostName| hosts.contains(host) && !plan.goes_on_after(step, host);
        let counts = |defect: &Defect<'_>| {
            *defect.subject == Subject::Data && hosts.contains(defect.host)
                || is_finished(defect.host)
                || defect.subject.peer().is_some_and(is_finished)
        };
        let needs = Needs { inspected: self.inspected_hosts(), ..self.member_needs(&hosts) };
        Ok(self.inspect(needs, counts).await?.err())
    }

    fn has_started_pod(&self, host: &HostName) -> bool {
        let is_done = |step: &&PlanStep| {
            let state = self.state.steps.get(&step.number);
            state.is_some_and(|state| state.host(host).is_done())
        };
        let work = self.plan.steps().filter(is_done).flat_map(|step| &step.work);
        work.filter(|work| work.host == *host)
            .flat_map(|work| &work.actions)
            .filter(|planned| planned.changes_host())
            .any(|planned| matches!(planned.action, Action::Pod { state, .. } if state != ServiceState::Stopped))
    }

    /// Inspects the members that serve at the end. Unless the plan has promised that they do, all
    /// defects are only warnings.
    pub(super) async fn inspect_at_end(
        &mut self,
        serving: &[HostName],
        is_promised: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let mut needs = self.member_needs(serving);
        needs.inspected = self.inspected_hosts();
        needs.inspected.retain(|host| serving.contains(host));
        let Some(host) = needs.inspected.first().cloned() else {
            return Ok(None);
        };
        let is_of_serving = |defect: &Defect<'_>| {
            serving.contains(defect.host)
                && defect.subject.peer().is_none_or(|peer| serving.contains(peer))
        };
        let view = match self.inspect(needs, |defect| is_promised && is_of_serving(defect)).await? {
            Ok(view) => view,
            Err(failure) => return Ok(Some(failure)),
        };
        let found = describe(defects(&view).filter(is_of_serving));
        let found =
            found.map(|why| format!("etcd runs, but may not serve after its next start: {why}"));
        let mut inspection = view.inspection.clone().unwrap_or_default();
        for host in serving.iter().filter(|host| self.has_started_pod(host)) {
            inspection.add_pod_start(host);
        }
        let unchecked = inspection.unchecked().into_iter();
        let texts = found.into_iter().chain(unchecked.map(|what| format!("not checked: {what}")));
        let step = self.plan.steps().last().map_or(0, |step| step.number);
        self.record(texts.map(|text| Event::Warning { step, host: host.clone(), text }).collect())?;
        Ok(None)
    }

    /// Fails if a running member has newly lost something that it needs, and that defect `counts`.
    async fn inspect(
        &mut self,
        needs: Needs,
        counts: impl Fn(&Defect<'_>) -> bool,
    ) -> Result<Result<Arc<View>, RunFailure>, RunError> {
        let mut pauses = PAUSES_MS.into_iter();
        loop {
            let Some(view) = self.current_view(needs.clone()).await? else {
                return Ok(Err(RunFailure::Interrupted));
            };
            let found = defects(&view).filter(|defect| {
                defect.subject.is_needed_now() && self.is_new(defect) && counts(defect)
            });
            let Some(why) = describe(found) else {
                return Ok(Ok(view));
            };
            let Some(pause_ms) = pauses.next() else {
                let why = format!(
                    "etcd only works through files and connections that it still has open: {why}"
                );
                return Ok(Err(RunFailure::NotEnsured(why)));
            };
            self.pause(pause_ms).await?;
        }
    }
}
