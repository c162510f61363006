//! Checks a member right before it stops, and again once it has started.

use runbook_model::facts::{FileQuery, ProbeRequest, ServiceQuery};
use runbook_model::guard::{MEMBER_TIMEOUT_MS, installation_probe};
use runbook_model::host::{HostName, ServiceManager};
use runbook_model::installation::{Hazard, PlannedStart, hazards_of_work, stops_service};
use runbook_model::plan::{HostWork, PlanStep};
use runbook_model::view::{Needs, View};

use super::{Executor, RunError};
use crate::failure::RunFailure;

impl Executor {
    /// The work of these hosts that stops a member or a static pod. Work that was begun before isn't
    /// checked again: it has to end.
    fn stopping<'s>(&self, step: &'s PlanStep, hosts: &[HostName]) -> Vec<&'s HostWork> {
        let state = self.state.steps.get(&step.number);
        let stops = |work: &&HostWork| {
            let member = self.plan.members.get(&work.host);
            hosts.contains(&work.host)
                && state.is_none_or(|s| !s.host(&work.host).forward.may_have_changed())
                && work.actions.iter().any(|a| stops_service(a, member))
        };
        step.work.iter().filter(stops).collect()
    }

    /// What [`Self::refuse_stops`] has to know about these hosts.
    pub(super) fn stop_needs(&self, step: &PlanStep, hosts: &[HostName]) -> Needs {
        let mut needs = Needs::default();
        for work in self.stopping(step, hosts) {
            let member = self.plan.members.get(&work.host);
            let mut request = member.map(installation_probe).unwrap_or_default();
            let pods = work.actions.iter().filter_map(|a| a.action.static_pod());
            let pods = pods.map(|name| ServiceQuery {
                unit: name.to_owned(),
                manager: ServiceManager::Systemd,
                run_dir: None,
            });
            // A stored patch only shows the new settings together with its file.
            let patched = work.actions.iter().filter_map(|a| a.action.patch());
            let files = patched.map(|(path, _)| FileQuery {
                path: path.to_owned(),
                content_limit: runbook_model::patch::SIZE_LIMIT,
            });
            request.merge(&ProbeRequest {
                files: files.collect(),
                services: pods.collect(),
                ..ProbeRequest::default()
            });
            needs.hosts.insert(work.host.clone(), request);
            if self.restarts_as_it_is(step, &work.host) {
                needs.inspected = self.inspected_hosts();
            }
        }
        needs
    }

    /// Refuses a stop that has become unsafe since the plan was made.
    pub(super) fn refuse_stops(
        &self,
        step: &PlanStep,
        hosts: &[HostName],
        view: &View,
    ) -> Option<RunFailure> {
        let stopping = self.stopping(step, hosts);
        let hazards = stopping.iter().filter_map(|work| {
            let facts = view.facts(&work.host)?.clone();
            Some(hazards_of_work(view, &work.host, facts, &work.actions))
        });
        let Some(verdict) = Hazard::verdict(&hazards.flatten().collect::<Vec<_>>()) else {
            return stopping.iter().find_map(|work| self.refuse_restart(step, &work.host, view));
        };
        let why = verdict.headline();
        let help = verdict.help().unwrap_or_default();
        Some(RunFailure::Refused(format!("{why}; {help}")))
    }

    /// The members on these hosts that the step starts.
    fn starts<'h>(
        &self,
        step: &PlanStep,
        hosts: &'h [HostName],
    ) -> Vec<(&'h HostName, PlannedStart)> {
        let planned = |host| Some((host, PlannedStart::of(&self.plan, step.number, host)?));
        hosts.iter().filter_map(planned).collect()
    }

    /// What [`Self::check_starts`] has to know about these hosts.
    pub(super) fn start_needs(&self, step: &PlanStep, hosts: &[HostName]) -> Needs {
        let mut needs = Needs::default();
        for (host, _) in self.starts(step, hosts) {
            if let Some(spec) = self.plan.members.get(host) {
                needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
                needs.hosts.insert(host.clone(), installation_probe(spec));
                needs.members.insert(host.clone(), spec.clone());
            }
        }
        needs
    }

    /// Checks that the members on these hosts run with the binary and the settings that the run gave
    /// them, if the step has started them. See [`Self::needs_ahead`] for `ahead`.
    pub(super) async fn check_starts(
        &mut self,
        step: &PlanStep,
        hosts: &[HostName],
        ahead: &Needs,
    ) -> Result<Option<RunFailure>, RunError> {
        let starts = self.starts(step, hosts);
        let mut needs = self.start_needs(step, hosts);
        let difference = |view: &View| {
            let mut starts = starts.iter();
            starts.find_map(|(host, start)| start.difference(view, host))
        };
        let last = self.last_view(&needs);
        if starts.is_empty() || last.is_some_and(|view| difference(&view).is_none()) {
            return Ok(None);
        }
        needs.merge(ahead.clone());
        Ok(match self.fresh_view(&[], needs).await? {
            Some(view) => difference(&view).map(RunFailure::NotEnsured),
            None => Some(RunFailure::Interrupted),
        })
    }
}
