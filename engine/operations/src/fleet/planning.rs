//! Plans for a fleet: an ordinary plan for each cluster, and their order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jiff::Timestamp;
use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_fleet::{ClusterEntry, FleetPlan, LeftOut, Waves, write_fleet_plan};
use runbook_model::advice::command::EXEC;
use runbook_model::facts::sha256;
use runbook_model::units::duration;
use runbook_model::unstored_diffs::UnstoredDiffs;
use runbook_plan::write_plan_file;
use runbook_report::review::Outline;
use runbook_report::text::escape;

use super::clusters::{Fleet, FleetCluster};
use super::identity::{ClusterIdentity, DistinctClusters};
use super::placement::placement;
use super::planned::PlannedFleet;
use super::runbook_kind::{has_outage, only_saves_snapshots};
use super::selection::FleetSelection;
use crate::context::{Context, Failure, Notice, exit, summary_of};
use crate::inputs::command_line::{exec_saved, is_secret, with_request};
use crate::inputs::request::RunbookRequest;
use crate::inputs::runbooks;
use crate::plan::attempts::{Purpose, plan_request};
use crate::plan::planning::Inputs;
use crate::plan::real_hosts::{PlannedRun, exit_code};
use crate::plan::save;
use crate::plan::save::SavedFile;
use crate::plan::unreachable::unreachable_failure;
use crate::run::later_runs::Origin;

const DEFAULT_PARALLEL: usize = 10;

pub fn save_fleet_plan(
    file: &Path,
    planned: &PlannedFleet,
    request: &RunbookRequest,
    context: &Context,
) -> Result<SavedFile, Failure> {
    let plan = &planned.plan;
    let baking_s = plan.bake_s.saturating_mul(plan.wave_count().saturating_sub(1) as u64);
    if baking_s >= plan.expires_s.abs_diff(plan.made_s) {
        return Err(Failure::with_message(
            exit::USAGE,
            format!(
                "the plan would expire before its last wave: the earlier ones bake for {}",
                duration(baking_s.saturating_mul(1000))
            ),
            "raise --valid-for, or use fewer waves".to_owned(),
        ));
    }
    let lines: Vec<_> = planned.saved_plans.iter().map(String::as_str).collect();
    let (text, digest) = write_fleet_plan(plan, &lines).map_err(std::io::Error::from)?;
    save::write(file, &text)?;
    let name = file.display().to_string();
    Ok(SavedFile {
        file: file.to_owned(),
        expires_s: plan.expires_s,
        command: exec_saved(&name, &digest, &planned.secrets()?, request, context),
        digest,
    })
}

/// How a fleet's plan is rolled out.
#[derive(Clone, Debug, Default)]
pub struct WaveOptions {
    pub waves: Waves,
    /// Seconds that the clusters of a wave must stay healthy before the next wave.
    pub bake_s: u64,
    /// A shell command that must succeed for each cluster once its wave has baked.
    pub bake_check: Option<String>,
    /// Patterns of the clusters to leave out.
    pub skip: Vec<String>,
}

pub struct FleetRequest<'a> {
    pub runbook: &'a RunbookRequest,
    pub fleet: &'a FleetSelection,
    pub waves: &'a WaveOptions,
    /// None if the plan won't be run.
    pub valid_ms: Option<u64>,
}

enum ClusterPlan {
    NothingToDo(String),
    Run {
        entry: Box<ClusterEntry>,
        /// Its saved plan.
        line: String,
        outline: Outline,
        diffs: UnstoredDiffs,
        needs_confirmation: bool,
    },
}

impl FleetRequest<'_> {
    pub fn plan(&self, context: &Context) -> Result<PlannedFleet, Failure> {
        // Under the name that the clusters use, so that each warning is only shown once.
        let absolute = save::with_absolute_paths(self.runbook, context)?;
        let checked = runbooks::read(&absolute.runbook, context)?;
        self.check_runbook(&checked)?;
        // `--parallel` is for the rollout: planning only looks.
        let selection = FleetSelection { parallel: None, ..self.fleet.clone() };
        let mut fleet = Fleet::for_runbook(&selection, self.runbook, context)?;
        let mut planned = PlannedFleet::new(self.empty_plan(&checked, context));
        planned.plan.skipped = self.take_skipped(&mut fleet)?;
        let outcomes = fleet.each(|cluster, context| self.plan_cluster(cluster, context));
        let mut runs = BTreeMap::new();
        let mut seen = DistinctClusters::default();
        for outcome in outcomes {
            context
                .ui
                .notify(Notice::Transcript { cluster: &outcome.name, text: &outcome.transcript });
            let name = outcome.name;
            match outcome.result {
                Ok((id, plan)) => {
                    seen.add(&name, id)?;
                    match plan {
                        ClusterPlan::NothingToDo(reason) => {
                            planned.plan.nothing_to_do.push(LeftOut { name, reason });
                        }
                        ClusterPlan::Run { entry, line, outline, diffs, needs_confirmation } => {
                            planned.plan.needs_confirmation |= needs_confirmation;
                            planned.plan.clusters.push(*entry);
                            planned.diffs.insert(name.clone(), diffs);
                            runs.insert(name, (line, outline));
                        }
                    }
                }
                Err(failure) => planned.refuse(name, failure),
            }
        }
        self.waves.waves.assign(&mut planned.plan.clusters);
        let in_order = planned.plan.clusters.iter().filter_map(|c| runs.remove(&c.name));
        (planned.saved_plans, planned.outlines) = in_order.unzip();
        Ok(planned)
    }

    fn empty_plan(&self, checked: &CheckedRunbook, context: &Context) -> FleetPlan {
        let made_s = Timestamp::now().as_second();
        let expires_s = self.valid_ms.map(|ms| made_s.saturating_add_unsigned(ms / 1000));
        FleetPlan {
            made_s,
            expires_s: expires_s.unwrap_or(0),
            operator: context.environment.operator.clone(),
            runbook: checked.name().to_owned(),
            bake_s: self.waves.bake_s,
            check: self.waves.bake_check.clone(),
            parallel: self.fleet.parallel.map_or(DEFAULT_PARALLEL, usize::from),
            ..FleetPlan::default()
        }
    }

    fn take_skipped(&self, fleet: &mut Fleet) -> Result<Vec<LeftOut>, Failure> {
        let reason = self.runbook.reason.clone().unwrap_or_default();
        let left_out = |name| LeftOut { name, reason: reason.clone() };
        Ok(fleet.skip(&self.waves.skip)?.into_iter().map(left_out).collect())
    }

    /// Refuses what needs a decision for each single cluster.
    fn check_runbook(&self, checked: &CheckedRunbook) -> Result<(), Failure> {
        let name = checked.name();
        let extra = self.runbook.inventory.variables.extra.iter();
        let given: BTreeSet<_> = extra
            .flat_map(|text| runbook_inventory::inline_pairs(text))
            .map(|(name, _)| name)
            .collect();
        let message = if has_outage(checked) {
            format!("`{name}` has an outage, so it can't be run on a fleet")
        } else if !self.runbook.overrides.is_empty() {
            "`--override` is for one cluster, not for a fleet".to_owned()
        } else if let Some(parameter) = host_parameter(checked, |name| given.contains(name)) {
            host_parameter_message(parameter)
        } else if only_saves_snapshots(checked) && self.valid_ms.is_some() {
            return Err(Failure::with_message(
                exit::USAGE,
                "backups need no waves, so a fleet's can't be saved as a plan",
                format!(
                    "take them with `{}`",
                    EXEC.on(" --fleet PATTERN").operand(&self.runbook.runbook)
                ),
            ));
        } else {
            return Ok(());
        };
        Err(one_by_one(message))
    }

    /// Also returns the cluster's ID.
    fn plan_cluster(
        &self,
        cluster: &FleetCluster,
        context: &Context,
    ) -> Result<(Option<ClusterIdentity>, ClusterPlan), Failure> {
        let request = save::with_absolute_paths(&cluster.runbook_request(self.runbook), context)?;
        let inputs = Inputs::read(&request, self.valid_ms.is_none(), context)?;
        // They may also come from a file.
        if let Some(name) = host_parameter(&inputs.checked, |n| inputs.arguments.contains_key(n)) {
            return Err(one_by_one(host_parameter_message(name)));
        }
        let (stage, failure_domains) = placement(&inputs.inventory, &cluster.request.group)?;
        let planned = plan_request(&request, &inputs, Purpose::Survey, context)?;
        let unfinished = planned.unfinished_run(context)?;
        let plan = &planned.plan;
        let id = ClusterIdentity::of(&planned.view);
        check_ready(&planned, cluster, &inputs, context)?;
        if self.valid_ms.is_none() && plan.forecast.is_certain_to_stop {
            let why = "a guard would stop the run halfway; this cluster's own plan shows where";
            return Err(Failure::with_message(exit::REFUSED, why, None));
        }
        if plan.converged.is_none()
            && !plan.has_changes()
            && let Some(origin) = Origin::from_planned(&planned, context)
            && origin.has_due_line()?
        {
            let request = cluster.runbook_request(self.runbook);
            let command =
                with_request(EXEC.on(""), &request, &|name| is_secret(name, plan), context);
            let reason = format!("{}{command}", LeftOut::ONLY_LATER_RUNS);
            return Ok((id, ClusterPlan::NothingToDo(reason)));
        }
        if plan.converged.is_some() || !plan.has_changes() {
            let reason = plan.converged.as_deref().unwrap_or("no step would change anything");
            return Ok((id, ClusterPlan::NothingToDo(reason.to_owned())));
        }
        let mut saved = save::saved_plan(self.valid_ms.unwrap_or(0), &inputs, &planned, context);
        let (text, _) = write_plan_file(&saved).map_err(std::io::Error::from)?;
        // JSON has line breaks only between its values.
        let line: String = text.lines().map(str::trim_start).collect();
        let mut outline = Outline::of(&saved);
        unfinished.inspect(|run| outline.warn(run.describe()));
        let entry = Box::new(ClusterEntry {
            name: cluster.name.clone(),
            stage,
            wave: 0,
            changes: plan.steps().any(|step| step.changing_hosts().next().is_some()),
            failure_domains,
            occupies: occupied(&planned),
            sha256: sha256(line.as_bytes()),
        });
        let needs_confirmation = planned.plan.has_prompt_from(0);
        Ok((
            id,
            ClusterPlan::Run {
                entry,
                line,
                outline,
                diffs: UnstoredDiffs::take_from(&mut saved.plan),
                needs_confirmation,
            },
        ))
    }
}

fn host_parameter(checked: &CheckedRunbook, is_given: impl Fn(&str) -> bool) -> Option<&str> {
    let parameters = checked.settable_parameters().into_iter();
    let hosts = parameters.filter(|p| matches!(p.ty.item(), Type::Host | Type::HostOf(_)));
    hosts.map(|p| p.name.value.as_str()).find(|name| is_given(name))
}

fn host_parameter_message(name: &str) -> String {
    format!("the parameter `{name}` names a host, so it can't apply to a fleet")
}

fn one_by_one(message: String) -> Failure {
    let help = "run such changes for one cluster at a time, with `-i INV`";
    Failure::with_message(exit::USAGE, message, help.to_owned())
}

fn check_ready(
    planned: &PlannedRun,
    cluster: &FleetCluster,
    inputs: &Inputs,
    context: &Context,
) -> Result<(), Failure> {
    let plan = &planned.plan;
    match exit_code(planned) {
        exit::OK => {}
        exit::UNREACHABLE => {
            let why = summary_of(&unreachable_failure(&planned.view));
            let why = why.trim_end_matches("; nothing was changed");
            return Err(Failure::with_message(exit::UNREACHABLE, why, None));
        }
        code => {
            context.ui.notify(Notice::RefusedInFleet(plan));
            let refusing = plan.requires.iter().filter(|guard| guard.refuses());
            let seen = refusing.map(|g| format!("{}: {}", g.text, g.verdict.headline()));
            return Err(Failure::with_message(code, Vec::from_iter(seen).join("; "), None));
        }
    }
    // Only the members' hosts are asked how far a cluster is.
    let members = inputs.inventory.hosts_of(&cluster.request.group).unwrap_or_default();
    let is_recorded = runbook_run::keepers(plan).iter().any(|host| members.contains(host));
    match is_recorded || plan.converged.is_some() || !plan.has_changes() {
        true => Ok(()),
        false => Err(one_by_one(format!(
            "`{}` doesn't work on any host of the group `{}`",
            plan.runbook,
            escape(&cluster.request.group)
        ))),
    }
}

/// The machines that a run locks, and the names of its locks on this machine.
fn occupied(planned: &PlannedRun) -> BTreeSet<String> {
    let mut all = BTreeSet::from([format!("lock {}", planned.plan.cluster)]);
    for (host, locks) in planned.plan.locks_by_host() {
        all.extend(planned.access.cluster.connections.get(host).map(FleetCluster::machine));
        all.extend(locks.into_iter().map(|name| format!("lock {name}")));
    }
    all
}
