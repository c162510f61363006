//! Tries the ways past a refusal on the real hosts.

use runbook_diagnosis::advice::{Diagnosis, Outcome, Trials, WayForward, after_refusal};
use runbook_model::advice::Job;
use runbook_model::advice::command::{Command, EXEC, REPAIR};
use runbook_report::screen;

pub use runbook_diagnosis::advice::Obstacle;

use super::advice::advise;
use super::examination::{Depth, KEPT_BY_REPAIR, as_extra, examine};
use super::next_step::{is_unattended, missing_flags};
use crate::context::Context;
use crate::inputs::command_line::request_command;
use crate::inputs::request::{ClusterRequest, RunbookRequest};
use crate::inputs::runbooks::{read_with_hooks, shipped_name};
use crate::plan::attempts::{Purpose, plan_request};
use crate::plan::obstacles;
use crate::plan::planning::Inputs;

/// `command` is the operator's own, such as `exec` with `--dry-run`, without the request.
pub fn way_forward(
    obstacles: &[Obstacle],
    request: &RunbookRequest,
    command: Command,
    context: &Context,
) -> WayForward {
    let Ok(runbook) = read_with_hooks(request, context) else {
        return WayForward::default();
    };

    // Other commands don't know this runbook's parameters, and look at the whole cluster.
    let mut cluster = request.cluster();
    cluster.inventory.limit = None;
    let restores = runbook.restores_data();
    let parameters = runbook.settable_parameters().into_iter();
    let (kept, dropped): (Vec<_>, Vec<_>) = parameters
        .map(|parameter| parameter.name.value.as_str())
        .partition(|name| restores && KEPT_BY_REPAIR.contains(name));
    cluster.inventory.variables.remove(&dropped);

    let mut trials = RealTrials {
        command: request_command(command, request, &runbook, context),
        request,
        cluster,
        kept,
        context: context.without_output(),
    };
    let mut way = after_refusal(obstacles, &mut trials);
    if is_unattended(context) {
        way.steps.confirm();
    }
    way
}

struct RealTrials<'a> {
    command: Command,
    request: &'a RunbookRequest,
    cluster: ClusterRequest,
    /// The runbook's parameters that `cluster` still has.
    kept: Vec<&'a str>,
    context: Context,
}

impl RealTrials<'_> {
    fn outcome(&self, request: &RunbookRequest) -> Outcome {
        let inputs = Inputs::read(request, true, &self.context);
        match inputs
            .and_then(|inputs| plan_request(request, &inputs, Purpose::Survey, &self.context))
        {
            Ok(planned) if planned.plan.converged.is_some() => Outcome::DoesNothing,
            Ok(planned) => match planned.obstacles() {
                none if none.is_empty() => Outcome::Runs(screen::cost(&planned.plan)),
                obstacles => Outcome::Refused(obstacles),
            },
            Err(failure) => Outcome::Refused(obstacles::from_failure(failure)),
        }
    }
}

impl Trials for RealTrials<'_> {
    fn request(&self) -> Command {
        self.command.clone()
    }

    fn plan_again(&mut self, variables: &[String], overrides: &[String]) -> Outcome {
        let mut request = self.request.clone();
        request.inventory.variables.extra.extend_from_slice(variables);
        request.overrides.extend_from_slice(overrides);
        request.reason.get_or_insert_with(|| "a trial".to_owned());
        self.outcome(&request)
    }

    fn plan_job(&mut self, job: &Job) -> (Command, Outcome) {
        let mut cluster = self.cluster.clone();
        cluster.inventory.variables.remove(&self.kept);
        let name = shipped_name(job.runbook(), &self.context);
        let arguments: Vec<_> = job.arguments().iter().map(|pair| as_extra(pair)).collect();
        let command = EXEC.on(cluster.flags(&self.context)).operand(&name);

        let mut request = cluster.with_runbook(name);
        request.inventory.variables.extra.extend_from_slice(&arguments);
        (command.variables(arguments), self.outcome(&request))
    }

    fn diagnose(&mut self) -> Option<Diagnosis> {
        // A job's pod has neither the member's data nor its processes, so it would blame the host.
        if self.context.environment.job_file.is_some() {
            return None;
        }
        // The refusal has its own message, which a failed diagnosis would only bury.
        let examination = examine(&self.cluster, Depth::Quick, &self.context).ok()?;
        let advice = advise(&examination, &self.context);
        Some(Diagnosis {
            needs_own_screen: advice.lists_commands(),
            steps: advice.steps,
            doubt: advice.doubt,
            missing_flags: missing_flags(&examination, &self.context),
            repair: REPAIR.on(examination.flags(&self.context)),
            findings: examination.findings,
            view: examination.view,
        })
    }
}
