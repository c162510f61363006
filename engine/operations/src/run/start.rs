//! Starts the run of a plan.

use std::collections::BTreeMap;

use runbook_model::event::RunEnd;
use runbook_model::plan::Plan;
use runbook_report::plan::summarize;
use runbook_report::text::escape;

use super::consent::{ask, no_terminal, question_before_start};
use super::supervise::{Questions, Supervision, Work};
use super::{ca_key, new_backups, results, start_at};
use crate::cluster::job_member;
use crate::context::{Context, Failure, Notice, RunStart, exit};
use crate::health::backup_attempts::record_attempt;
use crate::health::examination::DATA_COPY;
use crate::inputs::backups::{of_cluster, try_bucket};
use crate::inputs::command_line::continuation_flags;
use crate::inputs::command_line::unstored_flags;
use crate::inputs::request::{ClusterRequest, RunbookRequest};
use crate::inputs::stored_runs::runs_dir;
use crate::plan::attempts::{Purpose, plan_request};
use crate::plan::planning::Inputs;
use crate::plan::real_hosts::{HostAccess, PlannedRun, dry_run_exit_code, exit_code};
use crate::plan::saved_login::connection_record;
use crate::plan::unreachable::unreachable_failure;

#[derive(Clone, Copy, Debug)]
pub struct StartOptions<'a> {
    pub questions: Questions,
    /// The title or number of a step. The run is refused if it would change anything before it.
    pub first_step: Option<&'a str>,
}

impl StartOptions<'_> {
    pub const UNATTENDED: Self = Self { questions: Questions::NONE, first_step: None };
}

/// Plans a runbook, and runs it unless `check` refuses the plan.
pub(crate) fn run_checked(
    request: &RunbookRequest,
    options: StartOptions<'_>,
    check: &mut dyn FnMut(&mut PlannedRun) -> Result<(), Failure>,
    context: &Context,
) -> Result<RunEnd, Failure> {
    let of_job = with_member_of_job(request, context)?;
    let request = of_job.as_ref().unwrap_or(request);
    let inputs = Inputs::read(request, false, context)?;
    let mut does_more = false;
    let mut data_differs = None;
    let is_confirmed = !options.questions.before_changes;
    let planned = plan_request(request, &inputs, Purpose::Run { is_confirmed }, context);
    let result = planned.and_then(|mut planned| {
        does_more = !planned.plan.is_backup();
        data_differs = new_backups::data_differs(&planned.view);
        check(&mut planned)?;
        start_plan(planned, options, context)
    });
    // Other runbooks that save a backup can fail for reasons that have nothing to do with it.
    if runbook_plan::saves_routine_backup(&inputs.checked)
        && let Some(store) = inputs.files.store_of_new_backup()
    {
        let is_saved = matches!(result, Ok(RunEnd::Done { .. }))
            || does_more && result.is_ok() && inputs.files.has_saved_backup();
        new_backups::record(store, is_saved, &result, data_differs, context);
    }
    result
}

/// None, unless this is the backup of a CronJob on a control plane node.
fn with_member_of_job(
    request: &RunbookRequest,
    context: &Context,
) -> Result<Option<RunbookRequest>, Failure> {
    if context.environment.job_file.is_none() {
        return Ok(None);
    }
    let (backups, _) = of_cluster(&request.cluster(), context)?;
    let Some(job) = &backups.keys().node_job else {
        return Ok(None);
    };
    job_member::choose(request, job, &backups, context)
        .inspect_err(|_| record_attempt(&backups, false, context))
        .map(Some)
}

pub(super) fn start_plan(
    planned: PlannedRun,
    options: StartOptions<'_>,
    context: &Context,
) -> Result<RunEnd, Failure> {
    match admit(&planned, options, context)? {
        Some(end) => Ok(end),
        None => execute_plan(planned, None, options.questions, context),
    }
}

/// Shows the plan, and fails if it may not start. Returns the run's end if there is nothing to do.
pub(super) fn admit(
    planned: &PlannedRun,
    options: StartOptions<'_>,
    context: &Context,
) -> Result<Option<RunEnd>, Failure> {
    let PlannedRun { plan, view, .. } = planned;
    if let Some(run) = planned.unfinished_run(context)? {
        context.ui.notify(Notice::Unfinished(&run));
    }
    planned.check_reached()?;
    let code = exit_code(planned);
    if code != exit::OK {
        context.ui.notify(Notice::Refused(plan));
        return Err(Failure { obstacles: planned.obstacles(), ..refusal_failure(planned, code) });
    }
    if let Some(reason) = &plan.converged {
        context.ui.notify(Notice::NothingToDo(reason));
        return Ok(Some(RunEnd::Done { changed: false }));
    }
    start_at::check(plan, options.first_step, context)?;

    let question = question_before_start(plan, options.questions, context);
    context.ui.notify(Notice::Starting { plan, view, is_asked: question.is_some() });
    if plan.has_prompt_from(0) && options.questions.before_changes && !context.ui.can_confirm() {
        return Err(no_terminal("this run"));
    }
    if let Some(question) = question {
        ask(question, context)?;
    }
    Ok(None)
}

/// `digest` is given if the plan was saved.
pub(super) fn execute_plan(
    planned: PlannedRun,
    digest: Option<String>,
    questions: Questions,
    context: &Context,
) -> Result<RunEnd, Failure> {
    let PlannedRun { plan, view, access, request, initiator, .. } = planned;
    try_bucket(&plan, access.cluster.world.backup_keys())?;
    let variables = &request.inventory.variables;
    let connections = Box::new(connection_record(&request, &access, context));
    let supervision = Supervision {
        world: access.cluster.world.clone(),
        journal: runs_dir(context).create(&plan.run).map_err(|error| Failure::journal(&error))?,
        start: RunStart {
            earlier: &[],
            // The journal records the rest of how to reach the same hosts.
            flags: continuation_flags(
                unstored_flags(variables, &request.connection),
                variables,
                &plan,
                context,
            ),
            cluster_flags: whole_cluster(&request, &plan, &access).flags(context),
            is_cleanup: false,
        },
        cluster: plan.cluster.clone(),
        forks: request.connection.forks,
        questions,
        overrides: BTreeMap::new(),
    };
    ca_key::remember_permission(&plan, context);
    let work = Work::Start { plan: Box::new(plan.clone()), digest, connections, initiator };
    let end = supervision.run(work, context)?;
    results::show_kubernetes_keys(&plan, context);
    results::warn_of_held_backups(&plan, &end, &access.cluster.world, context);
    if matches!(end, RunEnd::Done { .. }) {
        let world = &access.cluster.world;
        results::show_sizes(&plan, &view, world, context);
        results::show(&plan, world, &access.host_lines, context);
        results::show_members_left_behind(&plan, &view, context);
        results::show_closed_ports(&plan, &view, world, context);
    }
    Ok(end)
}

/// Other commands don't know the runbook's parameters, and mustn't use the data that it was given.
fn whole_cluster(request: &RunbookRequest, plan: &Plan, access: &HostAccess) -> ClusterRequest {
    let given = access.extra.parameters.keys();
    let planned = plan.parameters.iter().map(|parameter| &parameter.name);
    let mut names: Vec<_> = given.chain(planned).map(String::as_str).collect();
    names.push(DATA_COPY);

    let mut cluster = request.cluster();
    cluster.inventory.variables.remove(&names);
    cluster
}

/// The exit code of a dry run: 0 if the run would start, and no guard is certain to stop it.
pub fn dry_run_result(
    planned: &PlannedRun,
    first_step: Option<&str>,
    context: &Context,
) -> Result<u8, Failure> {
    start_at::check(&planned.plan, first_step, context)?;
    let code = dry_run_exit_code(planned);
    let Some(run) = planned.unfinished_run(context)? else {
        return Ok(code);
    };
    if run.lock.is_none() || planned.plan.converged.is_some() {
        context.ui.notify(Notice::Unfinished(&run));
        return Ok(code);
    }
    Err(Failure::with_message(
        if code == exit::OK { exit::LOCKED } else { code },
        escape(&format!("the cluster is {}", run.describe())),
        escape(&run.next_steps().sentence()),
    ))
}

fn refusal_failure(planned: &PlannedRun, code: u8) -> Failure {
    if code == exit::UNREACHABLE && planned.view.hosts.values().any(Result::is_err) {
        return unreachable_failure(&planned.view);
    }
    let refusing = summarize(&planned.plan).refusing.join(", ");
    Failure::with_message(
        code,
        format!("refused by {refusing}; nothing was changed"),
        "--dry-run shows the whole plan".to_owned(),
    )
}
