//! Turns remedies into advice. A command is only suggested after it was planned, and no guard refused.

use runbook_model::diagnosis::{Override, Remedy, remedies};
use runbook_report::status::{Advice, AdvisedRun, Choice, NotChosen};

use crate::args::RunbookArgs;
use crate::command_line::quoted;
use crate::environment::Environment;
use crate::examination::{Examination, ExaminedCluster};
use crate::failure::Failure;
use crate::inventories::is_list;
use crate::library::{EMBEDDED, find};
use crate::planning::Inputs;
use crate::real_hosts::{PlannedRun, make_plan};

/// The overrides that the operator has given, and why.
#[derive(Clone, Debug, Default)]
pub struct Allowed {
    pub overrides: Vec<String>,
    pub reason: Option<String>,
}

/// The advised run, as it was planned.
pub struct PlannedRemedy {
    pub args: RunbookArgs,
    pub planned: PlannedRun,
}

pub async fn advise(
    cluster: &ExaminedCluster,
    examination: &Examination,
    environment: &Environment,
) -> Advice {
    plan_remedy(cluster, examination, &Allowed::default(), environment)
        .await
        .0
}

/// Plans the remedies in order, until one is allowed. If none is, plans the choices that a person has.
pub async fn plan_remedy(
    cluster: &ExaminedCluster,
    examination: &Examination,
    allowed: &Allowed,
    environment: &Environment,
) -> (Advice, Option<PlannedRemedy>) {
    let mut advice = Advice::default();
    if examination.findings.is_empty() {
        return (advice, None);
    }
    if is_list(&cluster.inventory) || cluster.inventory.limit.is_some() {
        let task = "to see which run would repair this, use an inventory with all members, without `--limit`";
        advice.task = Some(task.to_owned());
        return (advice, None);
    }
    let found = remedies(&examination.view, &examination.findings);
    let mut not_chosen = found.not_chosen;
    let mut first_of = async |candidates: Vec<Remedy>| {
        for remedy in candidates {
            let args = run_args(cluster, &remedy, allowed);
            match Box::pin(try_remedy(&args, &remedy, environment)).await {
                Ok((planned, needed)) => {
                    let run = advised(cluster, remedy, &needed, environment);
                    return Some((run, PlannedRemedy { args, planned }));
                }
                Err(reason) => not_chosen.push((remedy.runbook, reason)),
            }
        }
        None
    };
    let (run, chosen) = first_of(found.candidates).await.unzip();
    let has_choices = !found.choices.is_empty();
    for candidates in found.choices.into_iter().filter(|_| run.is_none()) {
        let choice = first_of(candidates).await.map(|(run, _)| Choice::from(run));
        advice.choices.extend(choice);
    }
    let not_chosen = not_chosen.into_iter();
    advice.not_chosen = not_chosen
        .map(|(runbook, reason)| NotChosen { runbook, reason })
        .collect();
    advice.task = found.task.filter(|_| run.is_none() || !has_choices);
    advice.run = run;
    (advice, chosen)
}

fn run_args(cluster: &ExaminedCluster, remedy: &Remedy, allowed: &Allowed) -> RunbookArgs {
    let names = remedy
        .may_override
        .iter()
        .map(|(name, _)| (*name).to_owned());
    let mut inventory = cluster.inventory.clone();
    inventory.variables.extra.extend(remedy.arguments.clone());
    RunbookArgs {
        runbook: format!("{EMBEDDED}{}", remedy.runbook),
        inventory,
        group: Some(cluster.group.clone()).filter(|group| group != "etcd"),
        connection: cluster.connection.clone(),
        overrides: names
            .filter(|name| allowed.overrides.contains(name))
            .collect(),
        reason: allowed.reason.clone(),
        diff: false,
    }
}

/// Returns the plan and the overrides that it needs, or why it can't run.
async fn try_remedy(
    args: &RunbookArgs,
    remedy: &Remedy,
    environment: &Environment,
) -> Result<(PlannedRun, Vec<Override>), String> {
    let inputs = Inputs::read(args, false, environment).map_err(first_problem)?;
    let planned = make_plan(&args.connection, &inputs, environment)
        .await
        .map_err(first_problem)?;
    let needed = remedy.overrides_for(&planned.plan)?;
    Ok((planned, needed))
}

fn first_problem(failure: Failure) -> String {
    let Some(report) = failure.reports.into_iter().next() else {
        return "it can't be planned".to_owned();
    };
    report
        .help()
        .map_or_else(|| report.to_string(), |help| format!("{report}; {help}"))
}

fn advised(
    cluster: &ExaminedCluster,
    remedy: Remedy,
    needed: &[Override],
    environment: &Environment,
) -> AdvisedRun {
    let mut overrides: String = needed
        .iter()
        .map(|(name, _)| format!(" --override {name}"))
        .collect();
    if !needed.is_empty() {
        overrides += " --reason TEXT";
    }
    // A file of the same name would be run instead of the shipped runbook.
    let found = find(&remedy.runbook, &environment.runbook_path);
    let is_shadowed = found.is_ok_and(|found| !found.name.starts_with(EMBEDDED));
    let prefix = if is_shadowed { EMBEDDED } else { "" };
    let arguments: String = remedy
        .arguments
        .iter()
        .map(|text| format!(" -e {}", quoted(text)))
        .collect();
    let flags = cluster.flags();
    AdvisedRun {
        overrides: needed.iter().map(|(name, _)| (*name).to_owned()).collect(),
        gives_up: needed.iter().map(|(_, loss)| (*loss).to_owned()).collect(),
        repair_command: format!("runbook repair{flags}{overrides}"),
        exec_command: format!(
            "runbook exec {prefix}{}{flags}{arguments}{overrides}",
            remedy.runbook
        ),
        remedy,
    }
}
