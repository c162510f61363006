//! Turns remedies into advice. A command is only suggested after it was planned, and no guard refused.

use runbook_diagnosis::advice::{NotChosen, select, stopped_run, with_stopped_run};
use runbook_diagnosis::distribution::{Recovery, recovery};
use runbook_diagnosis::{Override, Remedies, Remedy, Unfit, remedies};
use runbook_model::advice::command::{EXEC, REPAIR};
use runbook_model::advice::{NextSteps, Suggestion, Task};

use runbook_model::data::copy_list::copy_list;
use runbook_model::final_changes::objection_to_plan;
use runbook_model::installation::missing::hosts_without_etcd;
use runbook_model::kubernetes_keys::how_to_set_up_nodes;
use runbook_model::last_check::Initiator;
use runbook_model::member_list::moved_hosts;
use runbook_model::sight::{Sight, has_data, is_set_up};
use runbook_model::step_role::WITHOUT_HOOKS;
use runbook_model::view::View;
use runbook_report::status::{Advice, AdvisedRun, FoundCopy, KeyOutcome};
use runbook_report::text::escape;

use super::examination::{DATA_COPY, Examination, activity_on_pods};
use super::{distribution, next_step};
use crate::context::{Context, Failure, exit};
use crate::plan::attempts::{Purpose, plan_request};

use crate::inputs::inventories::hook_files;
use crate::inputs::library::EMBEDDED;
use crate::inputs::request::RunbookRequest;
use crate::inputs::runbooks::{modified_copy, shipped_name};
use crate::plan::planning::Inputs;
use crate::plan::real_hosts::PlannedRun;

/// What limits the next run of a repair.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    /// The overrides that the operator has given.
    pub overrides: Vec<String>,
    pub reason: Option<String>,
    /// The names of the members that earlier runs of this repair were to remove.
    pub removed: Vec<String>,
    /// A run of this repair has failed, so the repair starts no further one.
    pub has_failed: bool,
}

impl Allowed {
    pub fn covers(&self, needed: &[String]) -> bool {
        needed.iter().all(|name| self.overrides.contains(name))
    }
}

pub fn advise(examination: &Examination, context: &Context) -> Advice {
    let (mut advice, _) = plan_remedy(examination, &Allowed::default(), &[], context);
    if let Some(run) = stopped_run(&examination.view)
        && !examination.findings.is_empty()
    {
        advice.steps = with_stopped_run(run, &examination.findings, advice.steps);
    }
    advice
}

/// Plans the remedies in order, until one is allowed. If none is, plans the choices that a person has.
pub fn plan_remedy(
    examination: &Examination,
    allowed: &Allowed,
    tried: &[Remedy],
    context: &Context,
) -> (Advice, Option<PlannedRun>) {
    let Examination { view, findings, .. } = examination;
    let mut found = match (blind_spot(examination), recovery(view, findings)) {
        (Some(_), _) if findings.is_empty() => return (Advice::default(), None),
        (None, Some(recovery)) | (_, Some(recovery @ Recovery::Nothing)) => {
            if let Some(advice) = distribution::advise(recovery, examination, context) {
                return (advice, None);
            }
            // All other runs would stop or change a member.
            let mut candidates = remedies(view, findings, tried).candidates;
            candidates.retain(|remedy| remedy.job.is_online());
            Remedies { candidates, ..Remedies::default() }
        }
        (Some(task), _) => Remedies { task: Some(task), ..Remedies::default() },
        (None, None) => remedies(view, findings, tried),
    };
    if allowed.has_failed {
        found.leave_to_operator();
    }
    plan_remedies(found, examination, allowed, context)
}

fn plan_remedies(
    mut found: Remedies,
    examination: &Examination,
    allowed: &Allowed,
    context: &Context,
) -> (Advice, Option<PlannedRun>) {
    let Examination { view, findings, .. } = examination;
    let options = examination.flags(context);
    let task_command = found.task_command.take();
    let _activity = activity_on_pods("planning the repair", view);
    let mut last_plan = None;
    let selection = select(found, &allowed.overrides, |remedy| {
        let (planned, needed) = try_remedy(examination, &remedy, allowed, context)
            .map_err(|why| NotChosen::new(remedy.job.runbook(), why))?;
        let run = advised(examination, remedy, &planned, &needed, context);
        last_plan = Some(planned);
        Ok(run)
    });
    // Once there is a run, nothing else is planned.
    let planned = selection.run.as_ref().and(last_plan);

    let rival = selection.rival.clone();
    let found = copy_list(view).into_iter().map(|copy| {
        let usable = copy.argument.iter().find(|argument| is_usable(argument, view));
        let command = usable.map(|argument| examination.repair_with(argument, context).to_string());
        FoundCopy::new(copy, command, view.now)
    });
    let mut advice =
        Advice { found: found.collect(), ..Advice::new(selection, view, findings, &options) };
    if let Some(shell) = task_command {
        advice.steps = NextSteps {
            tasks: advice.task.iter().map(Task::from).collect(),
            choices: advice.steps.choices,
            ..NextSteps::run(Suggestion::shell(shell, Some(REPAIR.on(options))))
        };
    }
    next_step::complete(&mut advice, rival, examination, context);
    (advice, planned)
}

/// Plans a choice again, now with the overrides that the operator has accepted by choosing it.
pub(crate) fn plan_choice(
    examination: &Examination,
    remedy: &Remedy,
    allowed: &Allowed,
    context: &Context,
) -> Result<PlannedRun, Failure> {
    let why = match try_remedy(examination, remedy, allowed, context) {
        Ok((planned, needed))
            if needed.iter().all(|(name, _)| allowed.overrides.iter().any(|own| own == name)) =>
        {
            return Ok(planned);
        }
        Ok(_) => "it would now lose more".to_owned(),
        Err(why) => escape(&why.on_screen),
    };
    Err(Failure::with_message(
        exit::REFUSED,
        format!("the cluster has changed since the question: {why}"),
        "run the same command again".to_owned(),
    ))
}

/// Only a run that starts etcd on a known installation can use a data directory.
fn is_usable(argument: &str, view: &View) -> bool {
    let is_known =
        |host| is_set_up(view, host) == Sight::Yes && has_data(view, host).blindness().is_none();
    !argument.starts_with(DATA_COPY) || !view.lacks_voters() || view.specs.keys().any(is_known)
}

/// What to do if the examination may have missed members. A run would then split the cluster.
fn blind_spot(examination: &Examination) -> Option<String> {
    let view = &examination.view;
    if examination.cluster.inventory.limit.is_some() {
        return Some("to see which run would repair this, leave out `--limit`".to_owned());
    }
    if let Some(hosts) = moved_hosts(view) {
        return Some(format!(
            "name all hosts at their new addresses; the settings have {}",
            hosts.join(", ")
        ));
    }
    (view.lacks_voters() && hosts_without_etcd(view).len() == view.specs.len()).then(|| {
        if let Some(task) = how_to_set_up_nodes(view) {
            return format!(
                "no etcd was found here. If any other control plane node is left, pass its address with `-i`. If none is, {task}"
            );
        }
        let restore = EXEC.with("restore.etcdrb");
        format!(
            "no etcd was found here. If something other than `etcd.service` starts it, start it \
             that way, or set `etcd_unit` and `etcd_data_dir`. Otherwise, pass another member's \
             address with `-i`, because a host that is set up alone starts a second cluster. Only if all hosts were reinstalled or reset, \
             {restore} sets up blank hosts, and with kubeadm, run `kubeadm init` first"
        )
    })
}

fn request_for(examination: &Examination, remedy: &Remedy, allowed: &Allowed) -> RunbookRequest {
    let names = remedy.may_override.iter().map(|(name, _)| (*name).to_owned());
    let mut request =
        examination.cluster.with_runbook(format!("{EMBEDDED}{}", remedy.job.runbook()));
    request.inventory.variables.extra.extend(examination.arguments_for(remedy));
    request.overrides = names
        .chain([WITHOUT_HOOKS.to_owned()])
        .filter(|name| allowed.overrides.contains(name))
        .collect();
    request.reason.clone_from(&allowed.reason);
    request
}

/// Returns the plan and the overrides that it needs, or why it can't run.
fn try_remedy(
    examination: &Examination,
    remedy: &Remedy,
    allowed: &Allowed,
    context: &Context,
) -> Result<(PlannedRun, Vec<Override>), Unfit> {
    let request = request_for(examination, remedy, allowed);
    let (mut planned, needed) = plan_with_or_without_hooks(&request, remedy, context)?;

    // The last check allows a repair less than it allows an operator.
    planned.initiator = Initiator::Repair;
    match objection_to_plan(&planned.plan, planned.initiator, &planned.view) {
        Some(objection) => Err(format!("{objection}; {}", objection.help()).into()),
        None => Ok((planned, needed)),
    }
}

fn plan_with_or_without_hooks(
    request: &RunbookRequest,
    remedy: &Remedy,
    context: &Context,
) -> Result<(PlannedRun, Vec<Override>), Unfit> {
    let why = match plan_as_requested(request, remedy, context) {
        Err(why) if !hook_files(request, context).is_ok_and(|(files, _)| files.is_empty()) => why,
        result => return result,
    };
    // A broken hook mustn't lead to another remedy, which may lose more.
    let mut request = request.clone();
    request.overrides.push(WITHOUT_HOOKS.to_owned());
    let (planned, mut needed) = plan_as_requested(&request, remedy, context)?;
    context.warn_once(&format!(
        "{} can't run with the inventory's hooks: {}",
        remedy.job.runbook(),
        why.on_screen
    ));
    needed.push((WITHOUT_HOOKS, "the steps of the inventory's hooks"));
    Ok((planned, needed))
}

fn plan_as_requested(
    request: &RunbookRequest,
    remedy: &Remedy,
    context: &Context,
) -> Result<(PlannedRun, Vec<Override>), Unfit> {
    let mut inputs = Inputs::read(request, false, context).map_err(first_problem)?;
    // A missing hash would end the planning, and hide the other overrides that the run needs.
    inputs.may_lack_hash = true;
    let planned =
        plan_request(request, &inputs, Purpose::Survey, context).map_err(first_problem)?;
    let needed = remedy.overrides_for(&planned.plan)?;
    Ok((planned, needed))
}

pub(crate) fn first_problem(failure: Failure) -> String {
    let Some(report) = failure.reports.into_iter().next() else {
        return "it can't be planned".to_owned();
    };
    report.help().map_or_else(|| report.to_string(), |help| format!("{report}; {help}"))
}

fn advised(
    examination: &Examination,
    remedy: Remedy,
    planned: &PlannedRun,
    needed: &[Override],
    context: &Context,
) -> AdvisedRun {
    let overrides: Vec<_> = needed.iter().map(|(name, _)| (*name).to_owned()).collect();
    let own = modified_copy(remedy.job.runbook(), &context.environment.runbook_path);
    if let Some(own) = &own {
        context.warn_once(&format!("`repair` uses the shipped {}, not {}; to add your own steps to it, name hooks in `etcd_hooks`", remedy.job.runbook(), own.name));
    }
    let repair = REPAIR.on(examination.flags(context)).overrides(&overrides);
    let exec_command = EXEC
        .on(examination.named_cluster().flags(context))
        .operand(shipped_name(remedy.job.runbook(), context))
        .variables(examination.arguments_for(&remedy))
        .overrides(&overrides);
    AdvisedRun {
        overrides,
        gives_up: needed.iter().map(|(_, loss)| (*loss).to_owned()).collect(),
        repair_command: repair.to_string(),
        exec_command,
        keys: KeyOutcome::new(&remedy, &planned.plan, &planned.view, &examination.view),
        remedy,
    }
}
