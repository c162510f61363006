//! Runs a fleet's plan: starts the tasks that the rollout hands out, and shows how far it is.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use runbook_fleet::{
    End, FleetPlan, Part, Phase, Progress, Report, Rollout, RolloutOptions, Scope, Task, TaskKind,
};
use runbook_model::advice::command::STATUS;
use runbook_report::fleet::{count_clusters, name_list};
use runbook_report::text::escape;

use super::selection::{FleetSelection, matching};
use super::tasks::Tasks;
use crate::cluster::passwords::ask_in_advance;
use crate::context::{Context, Failure, Notice, Outcome, RolloutUi, exit, threads};
use crate::inputs::command_line::quoted;
use crate::inputs::plan_file::parse;
use crate::inputs::request::RunbookRequest;
use crate::run::consent::{Consent, ask};
use crate::run::later_runs::leave_command;
use crate::run::saved_plan::PlanOrigin;
use crate::run::start::dry_run_result;

const TICK: Duration = Duration::from_millis(200);

/// A fleet's plan, and the part of it that this process works on.
pub struct RolloutRequest<'a> {
    pub plan: &'a FleetPlan,
    /// One for each cluster, in the plan's order.
    pub saved_plans: &'a [String],
    pub origin: PlanOrigin,
    /// The secrets and ways to log in that are given for all clusters.
    pub given: RunbookRequest,
    pub selection: FleetSelection,
    pub wave: Option<u16>,
    /// Patterns of the clusters to leave out.
    pub skip: Vec<String>,
    /// Patterns of the clusters that all processes together work on, if they are known.
    pub workers: Vec<String>,
    /// Ends instead of waiting while a wave bakes.
    pub no_wait: bool,
    /// The operator has confirmed the rollout.
    pub yes: bool,
}

impl<'a> RolloutRequest<'a> {
    /// For the whole plan. Each cluster's plan names its inventory, so none is taken from `given`.
    pub fn new(plan: &'a FleetPlan, saved_plans: &'a [String], mut given: RunbookRequest) -> Self {
        given.inventory.inventory.clear();
        Self {
            plan,
            saved_plans,
            origin: PlanOrigin::Fleet,
            given,
            selection: FleetSelection::default(),
            wave: None,
            skip: Vec::new(),
            workers: Vec::new(),
            no_wait: false,
            yes: false,
        }
    }

    fn tasks(&self, context: &Context) -> Result<Tasks<'_>, Failure> {
        ask_in_advance(&self.given.connection, context)?;
        Tasks::new(self.plan, self.saved_plans, &self.given, self.origin, context)
    }
}

pub struct EndedRollout {
    pub progress: Vec<Progress>,
    pub end: RolloutEnd,
}

pub enum RolloutEnd {
    Done,
    /// This wave isn't finished. `again` says how to go on.
    Waiting {
        wave: usize,
        again: String,
    },
    Stopped(Failure),
}

/// The clusters of the waves, then those with nothing to do, and then those that were skipped.
fn all_names(plan: &FleetPlan) -> Vec<&str> {
    let left_out = plan.nothing_to_do.iter().chain(&plan.skipped);
    let in_waves = plan.clusters.iter().map(|cluster| cluster.name.as_str());
    in_waves.chain(left_out.map(|cluster| cluster.name.as_str())).collect()
}

/// What the request selects of a plan.
fn part(plan: &FleetPlan, request: &RolloutRequest<'_>) -> Result<Part, Failure> {
    // A worker's pattern may match only clusters that have nothing to do.
    let names = all_names(plan);
    let is_selected = request.selection.select(&names)?;
    let mut skipped = matching("--skip", &request.skip, &names)?;
    skipped.retain(|at| *at < plan.clusters.len());
    if !request.workers.is_empty() {
        let covered = matching("--workers", &request.workers, &names)?;
        let missed =
            (0..plan.clusters.len()).filter(|at| !covered.contains(at) && !skipped.contains(at));
        check_none_missed(&missed.map(|at| names[at]).collect::<Vec<_>>())?;
    }
    Ok(Part {
        clusters: Some((0..plan.clusters.len()).filter(|at| is_selected[*at]).collect()),
        wave: request.wave.map(usize::from),
        skipped,
    })
}

/// Workers don't check each other's clusters, so no one would notice that even the canary never ran.
fn check_none_missed(missed: &[&str]) -> Result<(), Failure> {
    if missed.is_empty() {
        return Ok(());
    }
    Err(Failure::input(
        escape(&format!("no worker runs {}; nothing was changed", runbook_report::fleet::name_list(missed, 10))),
        "give each cluster a worker, and add its pattern to --workers; or use `--skip NAME --reason TEXT`".to_owned(),
    ))
}

fn new_rollout(tasks: &Tasks<'_>, request: &RolloutRequest<'_>) -> Result<Rollout, Failure> {
    let parallel = tasks.plan.parallel;
    if request.selection.parallel.is_some_and(|wanted| usize::from(wanted) > parallel) {
        return Err(Failure::usage(
            format!("the plan was made for {} at once", count_clusters(parallel)),
            "`--parallel` can lower that number; to raise it, make a new plan",
        ));
    }
    let options = RolloutOptions {
        parallel: request.selection.parallel.map_or(parallel, usize::from),
        max_tasks: tasks.workers.count,
        waits: !request.no_wait,
    };
    Ok(Rollout::new(tasks.plan, &part(tasks.plan, request)?, options))
}

/// None if no selected cluster has to change.
pub fn roll_out(
    request: &RolloutRequest<'_>,
    context: &Context,
) -> Result<Option<EndedRollout>, Failure> {
    let tasks = &request.tasks(context)?;
    let plan = tasks.plan;
    let mut rollout = new_rollout(tasks, request)?;
    let own =
        Vec::from_iter((0..plan.clusters.len()).filter(|at| rollout.scope(*at) == Scope::Own));
    let (Some(first), Some(last)) = (own.first(), own.last()) else {
        let why = match request.wave {
            Some(wave) => {
                format!("none of the selected clusters is in wave {wave} of {}", plan.wave_count())
            }
            None => "none of the selected clusters has to change".to_owned(),
        };
        context.ui.notify(Notice::NothingToDo(&why));
        leave_clusters_without_run(request, context)?;
        return Ok(None);
    };
    tasks.check(*first, context)?;
    warn_about_others(&rollout, plan, plan.clusters[*last].wave, request, context);
    confirm(plan, own.len(), request, context)?;
    if context.ui.can_ask_secret() {
        // The live view would draw over questions. A look asks the ones that all clusters share.
        let cluster = *first;
        let kind = TaskKind::Look;
        tasks.carry_out(Task { cluster, kind }, &context.ui.for_cluster());
        let is_contacted = |at: &usize| rollout.scope(*at) != Scope::Unchecked;
        (0..plan.clusters.len()).filter(is_contacted).for_each(|at| tasks.ask_for_password(at));
    }
    context.watch_interrupt()?;
    let progress = drive(
        tasks,
        &mut rollout,
        Some(context.ui.follow_rollout()),
        Rollout::next,
        |r| r.end().is_some(),
        context,
    );
    let end = end_of(&rollout, plan, &progress, request);
    if matches!(end, RolloutEnd::Done) {
        own.iter().try_for_each(|at| tasks.leave_later_runs(*at))?;
        leave_clusters_without_run(request, context)?;
    }
    Ok(Some(EndedRollout { progress, end }))
}

/// A cluster whose only work is in `then run` lines is in no wave, so it counts toward the last one.
fn leave_clusters_without_run(
    request: &RolloutRequest<'_>,
    context: &Context,
) -> Result<(), Failure> {
    let plan = request.plan;
    if request.wave.is_some_and(|wave| usize::from(wave) < plan.wave_count()) {
        return Ok(());
    }
    let names = all_names(plan);
    let is_selected = request.selection.select(&names)?;
    let skipped = matching("--skip", &request.skip, &names)?;
    for (at, cluster) in (plan.clusters.len()..).zip(&plan.nothing_to_do) {
        if let Some(command) = cluster.command_left()
            && is_selected[at]
            && !skipped.contains(&at)
        {
            leave_command(command, context);
        }
    }
    Ok(())
}

/// Asks the hosts where each cluster stands. Changes nothing.
pub fn rollout_progress(
    request: &RolloutRequest<'_>,
    context: &Context,
) -> Result<Vec<Progress>, Failure> {
    let tasks = request.tasks(context)?;
    Ok(look(&tasks, &mut new_rollout(&tasks, request)?, context))
}

/// What a dry run has found out about a cluster.
pub enum Comparison {
    /// It hasn't started, and its plan is still the same. The exit code is 0 unless a guard refuses.
    AsPlanned(u8),
    /// It has started, or its hosts can't say.
    NotCompared(Progress),
}

/// Compares the clusters that haven't started with their plans. Changes nothing.
pub fn compare_rollout(
    request: &RolloutRequest<'_>,
    context: &Context,
) -> Result<Vec<Outcome<Comparison>>, Failure> {
    let tasks = request.tasks(context)?;
    let mut rollout = new_rollout(&tasks, request)?;
    let mut progress: Vec<_> =
        look(&tasks, &mut rollout, context).into_iter().enumerate().collect();
    progress.retain(|(at, _)| rollout.scope(*at) == Scope::Own);
    Ok(tasks.workers.map(&progress, |(at, cluster)| {
        let _turn = tasks.workers.wait_for(&tasks.plan.clusters[*at].occupies);
        tasks.workers.run(&cluster.name, |context| {
            if cluster.phase != Phase::Waiting {
                return Ok(Comparison::NotCompared(cluster.clone()));
            }
            let planned = tasks.open(*at, context)?.plan(context)?;
            context.ui.notify(Notice::Planned(&planned.plan));
            dry_run_result(&planned, None, context).map(Comparison::AsPlanned)
        })
    }))
}

/// Looks at each cluster once.
fn look(tasks: &Tasks<'_>, rollout: &mut Rollout, context: &Context) -> Vec<Progress> {
    let next = |rollout: &mut Rollout, _| rollout.next_looks();
    drive(tasks, rollout, None, next, |r| !r.is_busy(), context)
}

/// Returns where the clusters stand in the end.
fn drive(
    tasks: &Tasks<'_>,
    rollout: &mut Rollout,
    mut display: Option<Box<dyn RolloutUi>>,
    next: impl Fn(&mut Rollout, u64) -> Vec<Task>,
    is_over: impl Fn(&Rollout) -> bool,
    context: &Context,
) -> Vec<Progress> {
    let started = Instant::now();
    let (sender, receiver) = channel();
    let mut busy = BTreeMap::new();
    let crashed = |why: String| runbook_fleet::Failure { exit_code: exit::INTERNAL, why };
    std::thread::scope(|scope| {
        loop {
            let now_s = started.elapsed().as_secs();
            if context.is_interrupted() {
                rollout.interrupt();
            }
            for task in next(rollout, now_s) {
                let sender = sender.clone();
                let ui = context.ui.for_cluster();
                busy.insert(task.cluster, ui.clone());
                let work = move || {
                    let ended = catch_unwind(AssertUnwindSafe(|| tasks.carry_out(task, &ui)));
                    let _ = sender.send((task, ended.ok()));
                };
                if let Err(error) = threads::spawn(scope, work) {
                    let failure =
                        crashed(format!("the control node can't start a thread: {error}"));
                    rollout.report(task.cluster, Report::Failed(failure), now_s);
                }
            }
            let progress = rollout.progress(tasks.plan, now_s);
            if let Some(display) = &mut display {
                display.show(&progress, &busy);
            }
            if is_over(rollout) {
                return progress;
            }
            let first = receiver.recv_timeout(TICK).ok();
            for (task, ended) in first.into_iter().chain(receiver.try_iter()) {
                busy.remove(&task.cluster);
                let report = ended.map(|(report, outcome)| {
                    if task.kind != TaskKind::Look
                        && let Some(display) = &mut display
                    {
                        display.task_ended(task.cluster, outcome);
                    }
                    report
                });
                let bug =
                    || Report::Failed(crashed("a bug in runbook: please report it".to_owned()));
                rollout.report(
                    task.cluster,
                    report.unwrap_or_else(bug),
                    started.elapsed().as_secs(),
                );
            }
        }
    })
}

fn warn_about_others(
    rollout: &Rollout,
    plan: &FleetPlan,
    last_wave: usize,
    request: &RolloutRequest<'_>,
    context: &Context,
) {
    let names = |scope, before_wave| {
        let all = plan.clusters.iter().enumerate();
        let all = all.filter(|(at, c)| rollout.scope(*at) == scope && c.wave < before_wave);
        name_list(&Vec::from_iter(all.map(|(_, cluster)| &cluster.name)), 10)
    };
    let unchecked = names(Scope::Unchecked, last_wave);
    let skipped = names(Scope::Skipped, usize::MAX);
    if !unchecked.is_empty() {
        context.warn(format!(
            "these clusters of earlier waves aren't selected, so they aren't checked: {unchecked}"
        ));
    }
    if !skipped.is_empty() {
        context.warn(format!(
            "skipping {skipped}: {}",
            request.given.reason.as_deref().unwrap_or_default()
        ));
    }
}

/// One question for all clusters.
fn confirm(
    plan: &FleetPlan,
    count: usize,
    request: &RolloutRequest<'_>,
    context: &Context,
) -> Result<(), Failure> {
    if request.yes {
        return Ok(());
    }
    if !context.ui.can_confirm() {
        if !plan.needs_confirmation {
            return Ok(());
        }
        return Err(Failure::usage(
            "this run needs confirmation, but there is no terminal to ask on",
            "read the plan, then pass --yes",
        ));
    }
    if consent_of(plan, request.saved_plans)? == Consent::NotNeeded {
        return Ok(());
    }
    let question = format!(
        "Run {} on {}, without further questions?",
        escape(&plan.runbook),
        count_clusters(count)
    );
    ask(question, context)
}

/// What the most demanding of the clusters' plans needs.
pub fn consent_of(plan: &FleetPlan, saved_plans: &[String]) -> Result<Consent, Failure> {
    let mut consent = Consent::NotNeeded;
    for (cluster, line) in plan.clusters.iter().zip(saved_plans) {
        let plan = parse(&cluster.name, line)?.saved.plan;
        consent = consent.max(Consent::for_start(&plan, false));
    }
    Ok(consent)
}

fn end_of(
    rollout: &Rollout,
    plan: &FleetPlan,
    progress: &[Progress],
    request: &RolloutRequest<'_>,
) -> RolloutEnd {
    let again = match request.origin == PlanOrigin::UnsavedFleet {
        true => {
            format!(
                "{status} shows unfinished runs; once those are resumed, the same command plans the rest",
                status = STATUS.with("--fleet PATTERN")
            )
        }
        false => "the same command continues, from any machine".to_owned(),
    };
    let (code, message, help) = match rollout.end() {
        Some(End::Done) => return RolloutEnd::Done,
        Some(End::Failed) => {
            let names: Vec<_> =
                rollout.failures().map(|(at, _)| plan.clusters[at].name.as_str()).collect();
            let mut skip = request.skip.clone();
            skip.extend(names.iter().map(|name| (*name).to_owned()));
            (
                exit::worst(rollout.failures().map(|(_, failure)| failure.exit_code)),
                format!("stopped by {}; nothing new was started after that", name_list(&names, 10)),
                format!(
                    "once that is fixed, {again}. To continue without it, add `--skip {} --reason TEXT`",
                    quoted(&skip.join(","))
                ),
            )
        }
        Some(End::Interrupted) => (exit::INTERRUPTED, "interrupted".to_owned(), again),
        Some(End::Waiting) | None => {
            let open = progress.iter().filter(|cluster| cluster.phase < Phase::Done);
            let wave = open.map(|cluster| cluster.wave).min().unwrap_or(1);
            return RolloutEnd::Waiting { wave, again };
        }
    };
    RolloutEnd::Stopped(Failure::with_message(code, escape(&message), escape(&help)))
}
