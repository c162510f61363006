//! Checks that the members which a run has disturbed still work, and that the run leaves the cluster
//! as healthy as its plan said. A status alone shows neither: a member reports it without Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use runbook_model::cluster::{MemberProbe, MemberStatus};
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use runbook_model::quorum::Quorum;
use runbook_model::view::{Needs, View};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::world::WriteError;

/// How long members may take to serve at the end of a run, besides the time to load their databases.
pub(super) const END_LIMIT_MS: u64 = 30_000;
const POLL_MS: u64 = 500;

/// What this process has checked so far.
#[derive(Default)]
pub(super) struct MemberChecks {
    /// The kinds of alarms that were active before the run's first change. None if that is unknown.
    alarms_before: Option<BTreeSet<String>>,
    /// By member: the last step after which it has worked.
    passed: BTreeMap<HostName, usize>,
    /// The members that failed the last check, although they may report a leader.
    pub(super) failed: Vec<HostName>,
    /// Set if the check at the end has passed with all voters.
    pub(super) at_end: Option<Quorum>,
}

impl Executor {
    pub(super) fn note_alarms(&mut self, view: &View) {
        let mut statuses = view.cluster.serving().map(|(_, status)| status).peekable();
        if statuses.peek().is_some() && !self.state.touched_anything() {
            let alarms = statuses.flat_map(|status| &status.alarms);
            self.checks.alarms_before = Some(alarms.map(|alarm| alarm.kind.clone()).collect());
        }
    }

    /// Checks the members that a step has disturbed on these hosts. In an outage, they may have to
    /// wait for each other, or for a later step.
    pub(super) async fn check_disturbed(
        &mut self,
        step: &PlanStep,
        done: &[HostName],
        is_last_batch: bool,
    ) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let mut hosts = done.to_vec();
        hosts.retain(|host| step.quorum_after.holds() && plan.disturbs_member(step, host));
        if !hosts.is_empty() && plan.is_in_outage(step) {
            let is_restarted = |host: &HostName| {
                let mut work = step.work.iter().filter(|work| work.host == *host);
                work.any(|work| {
                    plan.planned_member_change(work).is_some_and(|c| c.stops_at.is_some())
                })
            };
            hosts.retain(|host| is_last_batch && is_restarted(host));
        }
        // A member that wasn't restarted has nothing to load.
        let may_restart = step.pending_check().is_some()
            || step.work.iter().any(|work| plan.planned_member_change(work).is_some());
        let limit_ms =
            if may_restart { step.timeout_ms } else { step.timeout_ms.min(END_LIMIT_MS) };
        let failure = match self.check_members(&hosts, limit_ms).await? {
            None => self.inspect_disturbed(step, &hosts).await?,
            failure => failure,
        };
        let passed = hosts.into_iter().filter(|_| failure.is_none());
        self.checks.passed.extend(passed.map(|host| (host, step.number)));
        Ok(failure)
    }

    /// Decides whether a run that has done its work has succeeded. It fails if quorum is lost, if fewer
    /// members are healthy than the plan said, or if a disturbed one takes no write.
    pub(super) async fn check_end(&mut self) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let steps = self.state.steps.values().flat_map(|step| &step.hosts);
        let skipped = steps
            .filter(|(host, state)| state.skipped.is_some() && plan.members.contains_key(*host));
        let skipped: BTreeSet<_> = skipped.map(|(host, _)| host).collect();
        let promised = plan.promised_voters().saturating_sub(skipped.len());
        let must_keep_quorum = plan.must_keep_quorum();
        let has_promise = promised > 0 || must_keep_quorum;
        if !self.state.changed() || (!has_promise && self.inspected_hosts().is_empty()) {
            return Ok(None);
        }
        let all: Vec<_> = plan.members.keys().cloned().collect();
        let since = Instant::now();
        let limit = self.with_load_time(END_LIMIT_MS);
        let view = loop {
            let Some(view) = self.current_view(self.member_needs(&all)).await? else {
                return Ok(Some(RunFailure::Interrupted));
            };
            let (seen, stuck) = self.proven_quorum(&view).await;
            // If this machine has never had an answer, silence may be its own lack of access.
            let unasked = if plan.quorum_before.healthy == 0 { seen.unknown } else { 0 };
            // Members on hosts that were turned off are only unknown, but the others have no leader.
            let has_cost_quorum = must_keep_quorum && (seen.is_lost() || seen.healthy == 0);
            if seen.healthy + unasked >= promised && !has_cost_quorum {
                self.checks.at_end = Some(seen).filter(|seen| seen.healthy == seen.voters);
                break view;
            }
            if since.elapsed() >= limit {
                let why = all.iter().find_map(|host| unhealthy(&view, host)).or(stuck);
                let why = why.map_or(String::new(), |why| format!(": {why}"));
                let left =
                    format!("the run leaves {} of {} members healthy", seen.healthy, seen.voters);
                return Ok(Some(RunFailure::NotEnsured(if has_cost_quorum {
                    format!("{left}, so quorum is lost outside an `outage`{why}")
                } else {
                    format!("{left}, but its plan said at least {promised}{why}")
                })));
            }
            if !self.pause(POLL_MS).await? {
                return Ok(Some(RunFailure::Interrupted));
            }
        };

        // A runbook's own program may fill the database without touching any member.
        let mut statuses = view.cluster.serving();
        if has_promise
            && plan.actions().any(|planned| plan.is_unpredictable(planned))
            && let Some(why) = statuses.find_map(|(host, status)| self.new_alarm(host, status))
        {
            return Ok(Some(RunFailure::NotEnsured(why)));
        }

        let serving: Vec<_> = all.into_iter().filter(|host| view.is_led(host)).collect();
        let is_unchecked = |host: &&HostName| {
            let passed = self.checks.passed.get(*host).copied().unwrap_or(0);
            let mut later = plan.steps().filter(|step| step.number > passed);
            promised > 0 && later.any(|step| plan.disturbs_member(step, host))
        };
        let unchecked: Vec<_> = serving.iter().filter(is_unchecked).cloned().collect();
        let failure = match self.check_members(&unchecked, END_LIMIT_MS).await? {
            None => self.inspect_at_end(&serving, promised > 0).await?,
            failure => failure,
        };
        self.checks.at_end.take_if(|_| failure.is_some());
        Ok(failure)
    }

    /// The quorum without the voters that report a leader but commit nothing, and the error of one of
    /// them. A member that the run has cut off remembers its leader for an election timeout.
    pub(super) async fn proven_quorum(&self, view: &View) -> (Quorum, Option<String>) {
        let mut quorum = view.quorum();
        let mut work = self.plan.steps().flat_map(|step| &step.work);
        if self.plan.is_backup()
            || self.plan.is_rehearsal()
            || !work.any(|work| work.may_affect_member() && self.state.touched_host(&work.host))
        {
            return (quorum, None);
        }
        let led = self.plan.members.keys().filter(|host| view.is_led(host));
        let errors = self.write_errors(&led.cloned().collect::<Vec<_>>(), view).await;
        let mut stuck = None;
        for error in errors.into_values() {
            if let WriteError::Unanswered(why) = error {
                quorum.healthy = quorum.healthy.saturating_sub(1);
                stuck.get_or_insert(why);
            }
        }
        (quorum, stuck)
    }

    /// Waits until each of these members has a leader, and has committed a write.
    pub(super) async fn check_members(
        &mut self,
        hosts: &[HostName],
        limit_ms: u64,
    ) -> Result<Option<RunFailure>, RunError> {
        let since = Instant::now();
        let limit = self.with_load_time(limit_ms);
        self.checks.failed.clear();
        let mut hosts = hosts.to_vec();
        while !hosts.is_empty() {
            let Some(view) = self.current_view(self.member_needs(&hosts)).await? else {
                return Ok(Some(RunFailure::Interrupted));
            };
            let errors = self.write_errors(&hosts, &view).await;
            hosts.retain(|host| errors.contains_key(host));
            let is_late = since.elapsed() >= limit;
            let failure = errors.into_values().find_map(|error| match error {
                WriteError::Refused(why) => Some(why),
                WriteError::Unanswered(why) => {
                    is_late.then(|| format!("{why}, still after {} s", limit.as_secs()))
                }
            });
            if let Some(why) = failure {
                self.checks.failed = hosts;
                return Ok(Some(RunFailure::NotEnsured(why)));
            }
            if !hosts.is_empty() && !self.pause(POLL_MS).await? {
                return Ok(Some(RunFailure::Interrupted));
            }
        }
        Ok(None)
    }

    async fn write_errors(
        &self,
        hosts: &[HostName],
        view: &View,
    ) -> BTreeMap<HostName, WriteError> {
        let mut errors = BTreeMap::new();
        let mut writes = JoinSet::new();
        for (host, spec) in self.plan.members.iter().filter(|(host, _)| hosts.contains(host)) {
            let status = view.cluster.status(host).filter(|status| status.leader != 0);
            let Some(status) = status else {
                errors.extend(
                    unhealthy(view, host).map(|why| (host.clone(), WriteError::Unanswered(why))),
                );
                continue;
            };
            if let Some(why) = self.new_alarm(host, status) {
                errors.insert(host.clone(), WriteError::Refused(why));
            } else if !status.is_learner && !status.has_alarm("CORRUPT") {
                let world = self.world.clone();
                let spec = spec.clone();
                writes.spawn(async move { (Box::pin(world.empty_write(&spec)).await, spec.host) });
            }
        }
        for (result, host) in writes.join_all().await {
            let error = match result {
                Ok(()) => continue,
                Err(WriteError::Refused(why)) => {
                    WriteError::Refused(format!("`{host}` refuses writes: {why}"))
                }
                Err(WriteError::Unanswered(why)) => {
                    WriteError::Unanswered(format!("`{host}` commits no write: {why}"))
                }
            };
            errors.insert(host, error);
        }
        errors
    }

    /// Describes an alarm that wasn't active before the run's first change.
    fn new_alarm(&self, host: &HostName, status: &MemberStatus) -> Option<String> {
        let before = self.checks.alarms_before.as_ref()?;
        let mut kinds = status.alarms.iter().map(|alarm| &alarm.kind);
        let kind = kinds.find(|kind| !before.contains(*kind))?;
        Some(format!("`{host}` reports the alarm {kind}, which wasn't active before the run"))
    }

    pub(super) fn member_needs(&self, hosts: &[HostName]) -> Needs {
        let mut needs = Needs { members: self.plan.members.clone(), ..Needs::default() };
        needs.members.retain(|host, _| hosts.contains(host));
        needs.query.timeout_ms = MEMBER_TIMEOUT_MS;
        needs
    }

    fn with_load_time(&self, limit_ms: u64) -> Duration {
        Duration::from_millis(limit_ms.saturating_add(self.plan.load_ms))
    }
}

/// None if the member answers and has a leader.
fn unhealthy(view: &View, host: &HostName) -> Option<String> {
    match view.cluster.members.get(host) {
        Some(MemberProbe::Serving(status)) if status.leader != 0 => None,
        Some(MemberProbe::Serving(_)) => Some(format!("`{host}` has no leader")),
        Some(MemberProbe::Silent { detail, .. }) => {
            Some(format!("`{host}` doesn't respond: {detail}"))
        }
        None => Some(format!("`{host}` wasn't queried")),
    }
}
