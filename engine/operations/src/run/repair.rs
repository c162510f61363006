//! Repairs a cluster, one advised run at a time. It has no way of its own to change hosts.

use std::time::{Duration, Instant};

use runbook_diagnosis::{Cause, Finding, Health, Remedy, is_starting, prevent_any_run, warnings};
use runbook_model::advice::Job;
use runbook_model::event::RunEnd;
use runbook_model::final_changes::removals_in;
use runbook_model::host::HostName;
use runbook_model::pod::START_TIME_S;
use runbook_report::status::{Advice, Answer};
use serde::Serialize;

use super::start::execute_plan;
use super::supervise::Questions;
use crate::cluster::observe::denial;
use crate::context::{Context, Failure, exit};
use crate::health::advice::{Allowed, first_problem, plan_choice, plan_remedy};
use crate::health::examination::{Depth, Examination, examine};
use crate::health::kubernetes::{self, KubernetesState};
use crate::health::next_step::missing_ca;
use crate::inputs::inventories::is_list;
use crate::inputs::request::ClusterRequest;
use crate::plan::real_hosts::{PlannedRun, exit_code};

const START_POLL: Duration = Duration::from_secs(3);

/// What a run has to change to be of any use.
type State = Vec<(Cause, Option<HostName>)>;

fn state_of(findings: &[Finding]) -> State {
    findings.iter().map(|f| (f.cause, f.host.clone())).collect()
}

/// A run that may start.
pub struct NextRun {
    pub planned: PlannedRun,
    remedy: Remedy,
    state: State,
}

impl NextRun {
    /// For a rebuild: exactly which data it uses. The summary of its plan only names the host or the
    /// backup's time.
    pub fn source(&self) -> Option<&str> {
        let Remedy { job, action, .. } = &self.remedy;
        job.is_rebuild().then_some(action)
    }
}

/// A run that a repair has started.
#[derive(Serialize)]
pub struct RepairRun {
    pub run: String,
    pub runbook: String,
    pub exit_code: u8,
    #[serde(skip)]
    remedy: Remedy,
    /// Before the run.
    #[serde(skip)]
    state: State,
}

pub struct Repair<'a> {
    /// With all hosts that were found so far: a run may drop a host from the member list.
    cluster: ClusterRequest,
    /// The hosts that the operator has listed. None if an inventory names all hosts.
    listed: Option<String>,
    allowed: Allowed,
    context: &'a Context,
    /// The operator's answers, for the journal of the next run.
    answers: Vec<String>,
    pub runs: Vec<RepairRun>,
    /// How many voters the first examination has found.
    pub voters_before: Option<usize>,
}

impl<'a> Repair<'a> {
    pub fn new(cluster: ClusterRequest, allowed: Allowed, context: &'a Context) -> Self {
        Self {
            listed: is_list(&cluster.inventory, context)
                .then(|| cluster.inventory.sources(context).join(",")),
            cluster,
            allowed,
            context,
            answers: Vec::new(),
            runs: Vec::new(),
            voters_before: None,
        }
    }

    pub fn examine(&mut self) -> Result<Examination, Failure> {
        let depth = if self.runs.is_empty() { Depth::ForStart } else { Depth::ForRepair };
        let examination = examine(&self.cluster, depth, self.context)?;
        self.cluster = examination.request();
        self.voters_before.get_or_insert(examination.view.quorum().voters);
        Ok(examination)
    }

    /// Gives pods their time to start, so that the result doesn't depend on the moment.
    pub fn examine_once_started(&mut self) -> Result<Examination, Failure> {
        let deadline = Instant::now() + Duration::from_secs(START_TIME_S.unsigned_abs());
        let mut is_announced = false;
        loop {
            let is_last = Instant::now() > deadline;
            let examination = self.examine()?;
            let view = &examination.view;
            let starting = view.specs.keys().find(|host| is_starting(host, view));
            let (Some(host), false) = (starting, is_last) else {
                return Ok(examination);
            };
            if !is_announced {
                if self.is_locked_out(&examination) {
                    return Ok(examination);
                }
                self.context.inform(format!(
                    "{host} may still be starting: waiting up to {START_TIME_S} s"
                ));
                is_announced = true;
            }
            std::thread::sleep(START_POLL);
        }
    }

    /// Whether the repair can't begin, and etcd denies access. No pod's start would change that.
    fn is_locked_out(&self, examination: &Examination) -> bool {
        self.runs.is_empty()
            && denial(&examination.view).is_some()
            && self.advise(examination).1.is_err()
    }

    /// The examination's warnings, without the crash loops that this repair has ended.
    pub fn warnings(&self, examination: &Examination) -> Vec<Finding> {
        let was_repaired = |host: &Option<HostName>| {
            let mut before = self.runs.iter().flat_map(|run| &run.state);
            before.any(|(_, subject)| subject.is_none() || subject == host)
        };
        let mut all = warnings(&examination.view, &examination.findings);
        all.retain(|found| {
            found.cause != Cause::Restarted || found.task.is_some() || !was_repaired(&found.host)
        });
        all
    }

    /// Whether all members serve, and only hosts are left that the operator never named.
    pub fn has_only_outsiders(&self, examination: &Examination) -> bool {
        let is_outsider = |host: &HostName| {
            let is_named = |listed: &String| listed.split(',').any(|name| name == host.as_str());
            !self.listed.as_ref().is_none_or(is_named)
                && examination.view.entry_of(host).is_none()
                && !self.was_member_with_live_host(host, examination)
        };
        Health::new(&examination.view, &examination.findings) == Health::Works
            && self.runs.last().is_some_and(|run| run.exit_code == exit::OK)
            && examination.findings.iter().all(|found| found.host.as_ref().is_some_and(is_outsider))
    }

    /// The repair isn't finished while it could still add a member again that it has removed.
    fn was_member_with_live_host(&self, host: &HostName, examination: &Examination) -> bool {
        let view = &examination.view;
        let spec = view.specs.get(host);
        view.facts(host).is_some()
            && spec.is_some_and(|spec| self.allowed.removed.contains(&spec.name))
    }

    /// The advice for a cluster with findings, and its run or why that may not start.
    pub fn advise(&self, examination: &Examination) -> (Advice, Result<NextRun, Failure>) {
        let state = state_of(&examination.findings);
        let in_vain =
            self.runs.iter().filter(|run| run.exit_code != exit::OK || run.state == state);
        let tried: Vec<_> = in_vain.map(|run| run.remedy.clone()).collect();
        let (advice, planned) = plan_remedy(examination, &self.allowed, &tried, self.context);
        let next = match advice.run.as_ref().zip(planned) {
            None if advice.procedure.is_some() => Err(Failure::with_message(
                exit::REFUSED,
                "run these commands yourself, and with care: they were only tested on an imitation of the distribution",
                None,
            )),
            None => Err(self.without_run(examination, &state)),
            Some((run, planned))
                if exit_code(&planned) == exit::OK && self.allowed.covers(&run.overrides) =>
            {
                let remedy = run.remedy.clone();
                Ok(NextRun { planned, remedy, state })
            }
            Some(_) => Err(Failure::with_message(
                exit::REFUSED,
                "this run needs an override, so it wasn't started",
                None,
            )),
        };
        (advice, next)
    }

    /// Whether Kubernetes works, once no further run would change etcd. None while etcd doesn't work, or
    /// its data is in doubt: no API server should be started on that.
    pub fn check_kubernetes(
        &self,
        examination: &Examination,
        may_wait: bool,
    ) -> Result<Option<KubernetesState>, Failure> {
        let Examination { view, findings, .. } = examination;
        if !findings.is_empty() && Health::new(view, findings) != Health::Works {
            return Ok(None);
        }
        let earlier: Vec<_> = self.runs.iter().map(|run| &run.remedy.job).collect();
        kubernetes::check(examination, &earlier, may_wait, self.context)
    }

    /// The run that starts the control plane's pods, so that Kubernetes needn't wait for the kubelets.
    pub fn start_of_control_plane(
        &self,
        examination: &Examination,
        kubernetes: &KubernetesState,
    ) -> Option<NextRun> {
        if self.has_failed() || prevent_any_run(&examination.findings) {
            return None;
        }
        let remedy = kubernetes.start.clone()?;
        match plan_choice(examination, &remedy, &self.allowed, self.context) {
            Ok(planned) => Some(NextRun { planned, remedy, state: State::new() }),
            Err(failure) => {
                let why = first_problem(failure);
                self.context.warn_once(&format!("the control plane can't be started: {why}"));
                None
            }
        }
    }

    /// Reads the CA's key from a host if the advice needs it. Returns whether it did.
    pub fn borrow_ca(
        &self,
        advice: &Advice,
        examination: &Examination,
        is_confirmed: bool,
    ) -> Result<bool, Failure> {
        missing_ca(advice, examination, self.context)
            .map_or(Ok(false), |ca| ca.borrow(is_confirmed, self.context))
    }

    fn without_run(&self, examination: &Examination, state: &State) -> Failure {
        const IN_VAIN: &str = "the last run didn't change what is wrong: manual work is needed";
        let (code, why) = match self.runs.last() {
            Some(run) if self.has_failed() => {
                (run.exit_code, "the repair ends, because its last run failed")
            }
            Some(run) if run.exit_code == exit::ROLLED_BACK => (run.exit_code, IN_VAIN),
            Some(run) if run.state == *state && run.exit_code != exit::OK => {
                (run.exit_code, IN_VAIN)
            }
            Some(run) if run.state == *state => (exit::REFUSED, IN_VAIN),
            _ if examination.view.has_working_quorum() == Some(true) => {
                (exit::REFUSED, "the cluster serves, but the findings above need manual work")
            }
            _ => (exit::REFUSED, "no run can start yet: manual work is needed"),
        };
        Failure::with_message(code, why, None)
    }

    /// Follows the operator's answer. Its overrides only count for this one run. None if the cluster
    /// has to be examined again, with the copy that the answer names.
    pub fn choose(
        &mut self,
        examination: &Examination,
        answer: Answer,
        reason: String,
    ) -> Result<Option<NextRun>, Failure> {
        self.answers.push(format!(
            "the operator chose the answer that {}; reason: {reason}",
            answer.effect()
        ));
        match answer {
            Answer::Copy { argument, .. } => {
                self.cluster = examination.request_with(&argument);
                Ok(None)
            }
            Answer::Run(choice) => {
                let overrides = [choice.overrides, self.allowed.overrides.clone()].concat();
                let allowed = Allowed { overrides, reason: Some(reason), ..self.allowed.clone() };
                Ok(Some(NextRun {
                    planned: plan_choice(examination, &choice.remedy, &allowed, self.context)?,
                    remedy: choice.remedy,
                    state: state_of(&examination.findings),
                }))
            }
        }
    }

    /// Whether a run has failed, so that the repair only reports from now on.
    pub const fn has_failed(&self) -> bool {
        self.allowed.has_failed
    }

    /// Returns the run's end if the repair ends with it. A run that failed may have shown the real
    /// cause, so the cluster is examined again after a failure.
    pub fn start(&mut self, next: NextRun, is_confirmed: bool) -> Result<Option<RunEnd>, Failure> {
        let NextRun { mut planned, remedy, state } = next;
        // A run that fails after Ctrl-C must not be followed by the next one.
        if self.runs.is_empty() {
            self.context.watch_interrupt()?;
        }
        self.context.check_not_interrupted()?;

        let removals = planned.plan.steps().flat_map(removals_in);
        self.allowed.removed.extend(removals.map(|removal| removal.name.to_owned()));
        planned.plan.warnings.append(&mut self.answers);
        let run = planned.plan.run.clone();
        let runbook = planned.plan.runbook.clone();
        let questions = Questions { before_changes: !is_confirmed, ..Questions::NONE };
        let end = execute_plan(planned, None, questions, self.context)?;
        let exit_code = end.exit_code();
        // A start is a test, and its failure is the evidence for the next run.
        let is_test = matches!(remedy.job, Job::Start { .. });
        self.allowed.has_failed = exit_code != exit::OK && !is_test;
        self.runs.push(RepairRun { run, runbook, exit_code, remedy, state });
        // A run that asks by itself is also rolled back if the operator says no.
        let goes_on = [exit::OK, exit::FAILED].contains(&exit_code)
            || exit_code == exit::ROLLED_BACK && is_confirmed;
        Ok((!goes_on).then_some(end))
    }
}
