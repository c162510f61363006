//! `runbook plan --fleet`: an ordinary plan for each cluster, and their order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::Args;
use jiff::Timestamp;
use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_fleet::{ClusterEntry, FleetPlan, LeftOut, Waves, write_fleet_plan};
use runbook_model::facts::sha256;
use runbook_model::plan::PlanItem;
use runbook_model::units::duration;
use runbook_plan::write_plan_file;
use runbook_report::review::{Footer, Outline};
use runbook_report::text::escape;

use super::{PlanArgs, save};
use crate::args::RunbookArgs;
use crate::command::CommandResult;
use crate::command_line::{exec_saved, quoted};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{
    ClusterIdentity, DistinctClusters, Fleet, FleetArgs, FleetCluster, PlannedFleet, SkipArgs,
    has_outage, only_saves_snapshots, placement, seconds, summary_of,
};
use crate::planning::{Inputs, unreachable_failure};
use crate::real_hosts::{PlannedRun, exit_code, make_plan};
use crate::{runbooks, runner};

const DEFAULT_PARALLEL: usize = 10;

/// How a fleet's plan is rolled out.
#[derive(Args, Clone, Debug, Default)]
pub struct WaveArgs {
    /// Sizes of the waves, as numbers or percentages; the last is repeated [default: 1,10%,rest]
    #[arg(long, value_name = "SIZES", hide_short_help = true)]
    pub waves: Option<Waves>,
    /// How long the clusters of a wave must stay healthy before the next wave [default: 0s]
    #[arg(long, value_name = "DURATION", hide_short_help = true, value_parser = seconds)]
    pub bake: Option<u64>,
    /// Shell command that must succeed for each cluster once its wave has baked
    #[arg(long, value_name = "PROGRAM", hide_short_help = true)]
    pub bake_check: Option<String>,
    #[command(flatten)]
    pub skip: SkipArgs,
}

impl WaveArgs {
    pub(super) fn given(&self) -> [(&str, bool); 4] {
        [
            ("--waves", self.waves.is_some()),
            ("--bake", self.bake.is_some()),
            ("--bake-check", self.bake_check.is_some()),
            ("--skip", !self.skip.skip.is_empty()),
        ]
    }
}

pub(super) fn run(
    args: &PlanArgs,
    runbook: &RunbookArgs,
    environment: &Environment,
) -> CommandResult {
    let valid_ms = save::valid_ms(&args.valid_for)?;
    let request = FleetRequest {
        runbook,
        fleet: &args.fleet,
        waves: &args.waves,
        valid_ms: args.out.is_some().then_some(valid_ms),
    };
    let mut planned = request.plan(environment)?;
    let file = args.out.as_deref().filter(|_| planned.refused.is_empty());
    let footer = file
        .map(|file| write(file, &planned, runbook))
        .transpose()?;
    if footer.is_none() {
        planned.plan.expires_s = 0;
    }
    planned.print_review(args.format, runbook.diff, footer.as_ref(), environment)?;
    let planned = planned.check_not_refused()?;
    if let (Some(file), Some(footer)) = (file, footer) {
        let saved = save::SavedFile {
            file: file.to_owned(),
            digest: footer.digest.unwrap_or_default(),
            expires_s: planned.plan.expires_s,
            command: footer.command,
        };
        saved.print_summary(&[], environment);
    }
    let would_change = planned.plan.clusters.iter().any(|cluster| cluster.changes);
    Ok(match args.detailed_exitcode && would_change {
        true => exit::WOULD_CHANGE,
        false => exit::OK,
    })
}

fn write(file: &Path, planned: &PlannedFleet, args: &RunbookArgs) -> Result<Footer, Failure> {
    let plan = &planned.plan;
    let baking_s = plan
        .bake_s
        .saturating_mul(plan.wave_count().saturating_sub(1) as u64);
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
    Ok(Footer {
        command: exec_saved(&name, &digest, &planned.secrets()?, args),
        digest: Some(digest),
        origin: Vec::new(),
    })
}

pub struct FleetRequest<'a> {
    pub runbook: &'a RunbookArgs,
    pub fleet: &'a FleetArgs,
    pub waves: &'a WaveArgs,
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
        needs_confirmation: bool,
    },
}

impl FleetRequest<'_> {
    pub fn plan(&self, environment: &Environment) -> Result<PlannedFleet, Failure> {
        // Under the name that the clusters use, so that each warning is only shown once.
        let absolute = save::with_absolute_paths(self.runbook, environment)?;
        let checked = runbooks::read(&absolute.runbook, environment)?;
        self.check_runbook(&checked)?;
        // `--parallel` is for the rollout: planning only looks.
        let selection = FleetArgs {
            parallel: None,
            ..self.fleet.clone()
        };
        let mut fleet = Fleet::for_runbook(&selection, self.runbook, environment)?;
        let mut planned = PlannedFleet::new(self.empty_plan(&checked, environment));
        planned.plan.skipped = self.take_skipped(&mut fleet)?;
        let outcomes = fleet.each(|cluster, environment| self.plan_cluster(cluster, environment));
        let (mut runs, mut seen) = (BTreeMap::new(), DistinctClusters::default());
        for outcome in outcomes {
            outcome.print_stderr();
            let name = outcome.name;
            match outcome.result {
                Ok((id, plan)) => {
                    seen.add(&name, id)?;
                    match plan {
                        ClusterPlan::NothingToDo(reason) => {
                            planned.plan.nothing_to_do.push(LeftOut { name, reason });
                        }
                        ClusterPlan::Run {
                            entry,
                            line,
                            outline,
                            needs_confirmation,
                        } => {
                            planned.plan.needs_confirmation |= needs_confirmation;
                            planned.plan.clusters.push(*entry);
                            runs.insert(name, (line, outline));
                        }
                    }
                }
                Err(failure) => planned.refuse(name, failure),
            }
        }
        let waves = self.waves.waves.clone().unwrap_or_default();
        waves.assign(&mut planned.plan.clusters);
        let in_order = planned
            .plan
            .clusters
            .iter()
            .filter_map(|c| runs.remove(&c.name));
        (planned.saved_plans, planned.outlines) = in_order.unzip();
        Ok(planned)
    }

    fn empty_plan(&self, checked: &CheckedRunbook, environment: &Environment) -> FleetPlan {
        let made_s = Timestamp::now().as_second();
        let expires_s = self
            .valid_ms
            .map(|ms| made_s.saturating_add_unsigned(ms / 1000));
        FleetPlan {
            made_s,
            expires_s: expires_s.unwrap_or(0),
            operator: environment.operator.clone(),
            runbook: checked.name().to_owned(),
            bake_s: self.waves.bake.unwrap_or(0),
            check: self.waves.bake_check.clone(),
            parallel: self.fleet.parallel.map_or(DEFAULT_PARALLEL, usize::from),
            ..FleetPlan::default()
        }
    }

    fn take_skipped(&self, fleet: &mut Fleet) -> Result<Vec<LeftOut>, Failure> {
        let names: Vec<_> = fleet.clusters.iter().map(|c| c.name.as_str()).collect();
        let reason = self.runbook.reason.as_deref();
        let skipped = self.waves.skip.positions(&names)?;
        let left_out = skipped.iter().map(|at| LeftOut {
            name: names[*at].to_owned(),
            reason: reason.unwrap_or_default().to_owned(),
        });
        let left_out: Vec<_> = left_out.collect();
        fleet
            .clusters
            .retain(|c| left_out.iter().all(|out| out.name != c.name));
        Ok(left_out)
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
                    "take them with `runbook exec {} --fleet PATTERN`",
                    quoted(&self.runbook.runbook)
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
        environment: &Environment,
    ) -> Result<(Option<ClusterIdentity>, ClusterPlan), Failure> {
        let args = save::with_absolute_paths(&cluster.runbook_args(self.runbook), environment)?;
        let inputs = Inputs::read(&args, self.valid_ms.is_none(), environment)?;
        // They may also come from a file.
        if let Some(name) = host_parameter(&inputs.checked, |n| inputs.arguments.contains_key(n)) {
            return Err(one_by_one(host_parameter_message(name)));
        }
        let (stage, failure_domains) = placement(&inputs.inventory, &cluster.args.group)?;
        let (planned, unfinished) = runner::block_on(async {
            let planned = make_plan(&args.connection, &inputs, environment).await?;
            let unfinished = planned.unfinished_run(&args).await;
            Ok((planned, unfinished))
        })?;
        let (plan, id) = (&planned.plan, ClusterIdentity::of(&planned.view));
        check_ready(&planned, cluster, &inputs)?;
        if plan.converged.is_some() || !plan.has_changes() {
            let reason = plan
                .converged
                .as_deref()
                .unwrap_or("no step would change anything");
            return Ok((id, ClusterPlan::NothingToDo(reason.to_owned())));
        }
        let saved = save::saved_plan(
            self.valid_ms.unwrap_or(0),
            &args,
            &inputs,
            &planned,
            environment,
        );
        let (text, _) = write_plan_file(&saved).map_err(std::io::Error::from)?;
        // JSON has line breaks only between its values.
        let line: String = text.lines().map(str::trim_start).collect();
        let mut outline = Outline::of(&saved);
        unfinished.inspect(|run| outline.warn(run.describe()));
        let entry = Box::new(ClusterEntry {
            name: cluster.name.clone(),
            stage,
            wave: 0,
            changes: plan
                .steps()
                .any(|step| step.changing_hosts().next().is_some()),
            failure_domains,
            occupies: occupied(&planned),
            sha256: sha256(line.as_bytes()),
        });
        let needs_confirmation = plan
            .items
            .iter()
            .any(|i| matches!(i, PlanItem::Confirm { .. }));
        Ok((
            id,
            ClusterPlan::Run {
                entry,
                line,
                outline,
                needs_confirmation,
            },
        ))
    }
}

fn host_parameter(checked: &CheckedRunbook, is_given: impl Fn(&str) -> bool) -> Option<&str> {
    let parameters = checked.parameters().iter();
    let hosts = parameters.filter(|p| matches!(p.ty.item(), Type::Host | Type::HostOf(_)));
    hosts
        .map(|p| p.name.value.as_str())
        .find(|name| is_given(name))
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
            let refusing = plan.requires.iter().filter(|guard| guard.refuses());
            let seen = refusing.map(|g| format!("{}: {}", g.text, g.verdict.headline()));
            return Err(Failure::with_message(
                code,
                Vec::from_iter(seen).join("; "),
                None,
            ));
        }
    }
    // Only the members' hosts are asked how far a cluster is.
    let members = inputs
        .inventory
        .hosts_of(&cluster.args.group)
        .unwrap_or_default();
    let is_recorded = runbook_run::keepers(plan)
        .iter()
        .any(|host| members.contains(host));
    match is_recorded || plan.converged.is_some() || !plan.has_changes() {
        true => Ok(()),
        false => Err(one_by_one(format!(
            "`{}` doesn't work on any host of the group `{}`",
            plan.runbook,
            escape(&cluster.args.group)
        ))),
    }
}

/// The machines that a run locks, and the names of its locks on this machine.
fn occupied(planned: &PlannedRun) -> BTreeSet<String> {
    let mut all = BTreeSet::from([format!("lock {}", planned.plan.cluster)]);
    for (host, locks) in planned.plan.locks_by_host() {
        all.extend(
            planned
                .access
                .connections
                .get(host)
                .map(FleetCluster::machine),
        );
        all.extend(locks.into_iter().map(|name| format!("lock {name}")));
    }
    all
}
