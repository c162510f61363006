//! Repairs a cluster, one advised run at a time. It has no way of its own to change hosts.

use runbook_model::diagnosis::{Cause, Finding};
use runbook_model::event::RunEnd;
use runbook_model::host::HostName;
use runbook_report::status::Advice;
use runbook_report::text::escape;
use serde::Serialize;

use super::start::execute_plan;
use super::supervise::Questions;
use crate::context::{Context, Failure, exit};
use crate::health::advice::{Allowed, plan_remedy};
use crate::health::examination::{Depth, Examination, examine};
use crate::inputs::request::ClusterRequest;
use crate::plan::real_hosts::{PlannedRun, exit_code};

/// What a run has to change to be of any use.
type State = Vec<(Cause, Option<HostName>)>;

fn state_of(findings: &[Finding]) -> State {
    findings.iter().map(|f| (f.cause, f.host.clone())).collect()
}

/// A run that a repair has started.
#[derive(Serialize)]
pub struct RepairRun {
    pub run: String,
    pub runbook: String,
    pub exit_code: u8,
}

pub struct Repair<'a> {
    /// With all hosts that were found so far: a run may drop a host from the member list.
    cluster: ClusterRequest,
    allowed: Allowed,
    context: &'a Context,
    tried: Vec<State>,
    pub runs: Vec<RepairRun>,
}

impl<'a> Repair<'a> {
    pub const fn new(cluster: ClusterRequest, allowed: Allowed, context: &'a Context) -> Self {
        Self {
            cluster,
            allowed,
            context,
            tried: Vec::new(),
            runs: Vec::new(),
        }
    }

    pub fn examine(&mut self) -> Result<Examination, Failure> {
        let examination = examine(&self.cluster, Depth::ForRepair, self.context)?;
        self.cluster = examination.request();
        Ok(examination)
    }

    /// The advice for a cluster with findings, and its run or why that may not start. Fails if the
    /// cluster was in the same state before.
    pub fn advise(
        &mut self,
        examination: &Examination,
    ) -> Result<(Advice, Result<PlannedRun, Failure>), Failure> {
        let state = state_of(&examination.findings);
        if self.tried.contains(&state) {
            let code = self
                .runs
                .last()
                .map(|run| run.exit_code)
                .filter(|code| *code != exit::OK);
            return Err(stopped(
                code.unwrap_or(exit::REFUSED),
                "the last run didn't change what is wrong",
            ));
        }
        self.tried.push(state);
        let (advice, planned) = plan_remedy(examination, &self.allowed, self.context);
        let is_allowed = |name| self.allowed.overrides.contains(name);
        let planned = match advice.run.as_ref().zip(planned) {
            None if examination.view.has_working_quorum() == Some(true) => {
                Err(Failure::with_message(
                    exit::REFUSED,
                    "the cluster serves, but the findings above need a person",
                    None,
                ))
            }
            None => Err(Failure::with_message(
                exit::REFUSED,
                "no run can start yet: a person has to go on",
                None,
            )),
            Some((run, planned))
                if exit_code(&planned) == exit::OK && run.overrides.iter().all(is_allowed) =>
            {
                Ok(planned)
            }
            Some((run, _)) => Err(Failure::with_message(
                exit::REFUSED,
                "this run needs an override, so it wasn't started",
                format!(
                    "to accept that, add `--override {} --reason TEXT`",
                    run.overrides.join(" --override ")
                ),
            )),
        };
        Ok((advice, planned))
    }

    /// Returns the run's end if the repair can't go on after it. A run that failed may have shown the
    /// real cause, so the repair goes on after a failure.
    pub fn start(
        &mut self,
        planned: PlannedRun,
        is_confirmed: bool,
    ) -> Result<Option<RunEnd>, Failure> {
        if !is_confirmed {
            self.confirm(&planned)?;
        }
        let (run, runbook) = (planned.plan.run.clone(), planned.plan.runbook.clone());
        let questions = Questions {
            before_irreversible: !is_confirmed,
            ..Questions::NONE
        };
        let end = execute_plan(planned, None, questions, self.context)?;
        let exit_code = end.exit_code();
        self.runs.push(RepairRun {
            run,
            runbook,
            exit_code,
        });
        Ok((![exit::OK, exit::FAILED].contains(&exit_code)).then_some(end))
    }

    fn confirm(&self, planned: &PlannedRun) -> Result<(), Failure> {
        let (ui, plan) = (&self.context.ui, &planned.plan);
        if !ui.can_confirm() {
            return Err(Failure::usage(
                "a repair needs confirmation, but there is no terminal to ask on",
                "read the plan, then pass --yes",
            ));
        }
        let question = format!("Run {} on {}?", plan.runbook, escape(&plan.cluster));
        // A run with a `confirm` line asks by itself.
        if planned.needs_confirmation() || ui.confirm(&question) {
            return Ok(());
        }
        Err(Failure::with_message(
            exit::REFUSED,
            "the run wasn't started",
            None,
        ))
    }
}

fn stopped(code: u8, why: &str) -> Failure {
    let help = "do what is shown above, then run the same command again";
    Failure::with_message(
        code,
        format!("{why}: a person has to go on"),
        help.to_owned(),
    )
}
