//! Runs a fleet's plan: starts the tasks that the rollout hands out, and shows how far it is.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use runbook_fleet::{
    End, FleetPlan, Part, Phase, Progress, Report, Rollout, RolloutOptions, Scope, Task, TaskKind,
};
use runbook_report::fleet::{count_clusters, name_list, progress_table};
use runbook_report::text::escape;

use super::display::Display;
use super::tasks::Tasks;
use crate::capture::Capture;
use crate::command::CommandResult;
use crate::command::exec::ExecArgs;
use crate::command_line::quoted;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{Interrupt, Workers, matching};
use crate::operator::read_yes;
use crate::output::print;

const TICK: Duration = Duration::from_millis(200);

/// What the command line selects of a plan.
pub fn part(plan: &FleetPlan, args: &ExecArgs) -> Result<Part, Failure> {
    // A worker's pattern may match only clusters that have nothing to do.
    let left_out = plan.nothing_to_do.iter().chain(&plan.skipped);
    let mut names: Vec<_> = plan.clusters.iter().map(|c| c.name.as_str()).collect();
    names.extend(left_out.map(|cluster| cluster.name.as_str()));
    let is_selected = args.fleet.clusters.select(&names)?;
    let mut skipped = args.fleet.skip.positions(&names)?;
    skipped.retain(|at| *at < plan.clusters.len());
    if !args.fleet.workers.is_empty() {
        let covered = matching("--workers", &args.fleet.workers, &names)?;
        let missed =
            (0..plan.clusters.len()).filter(|at| !covered.contains(at) && !skipped.contains(at));
        check_none_missed(&missed.map(|at| names[at]).collect::<Vec<_>>())?;
    }
    Ok(Part {
        clusters: Some(
            (0..plan.clusters.len())
                .filter(|at| is_selected[*at])
                .collect(),
        ),
        wave: args.fleet.wave.map(usize::from),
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

pub fn new_rollout(tasks: &Tasks<'_>, args: &ExecArgs) -> Result<Rollout, Failure> {
    let parallel = tasks.plan.parallel;
    if args
        .fleet
        .clusters
        .parallel
        .is_some_and(|wanted| usize::from(wanted) > parallel)
    {
        return Err(super::usage(
            format!("the plan was made for {} at once", count_clusters(parallel)),
            "`--parallel` can lower that number; to raise it, make a new plan",
        ));
    }
    let options = RolloutOptions {
        parallel: args.fleet.clusters.parallel.map_or(parallel, usize::from),
        max_tasks: tasks.workers.count,
        waits: !args.fleet.no_wait,
    };
    Ok(Rollout::new(tasks.plan, &part(tasks.plan, args)?, options))
}

pub fn roll_out(tasks: &Tasks<'_>, args: &ExecArgs, environment: &Environment) -> CommandResult {
    let plan = tasks.plan;
    let mut rollout = new_rollout(tasks, args)?;
    let own =
        Vec::from_iter((0..plan.clusters.len()).filter(|at| rollout.scope(*at) == Scope::Own));
    let (Some(first), Some(last)) = (own.first(), own.last()) else {
        let why = match args.fleet.wave {
            Some(wave) => format!(
                "none of the selected clusters is in wave {wave} of {}",
                plan.wave_count()
            ),
            None => "none of the selected clusters has to change".to_owned(),
        };
        eprintln!("{} {why}", environment.stderr.good("Nothing to do:"));
        return Ok(exit::OK);
    };
    tasks.check(*first, environment)?;
    warn_about_others(&rollout, plan, plan.clusters[*last].wave, args, environment);
    confirm(plan, own.len(), args, environment)?;
    if environment.can_ask {
        // It may ask for a password, and the live view would draw over that question.
        let (cluster, kind) = (*first, TaskKind::Look);
        tasks.carry_out(Task { cluster, kind }, &Capture::default());
    }
    Interrupt::watch()?;
    let mut display = Display::new(args, environment);
    let progress = drive(tasks, &mut rollout, &mut display, Rollout::next, |r| {
        r.end().is_some()
    });
    if display.finish() {
        print(&progress_table(&progress, environment.stdout))?;
    }
    result(&rollout, plan, &progress, args)
}

/// Looks at each cluster once.
pub fn look(tasks: &Tasks<'_>, rollout: &mut Rollout) -> Vec<Progress> {
    let next = |rollout: &mut Rollout, _| rollout.next_looks();
    drive(tasks, rollout, &mut Display::none(), next, |r| !r.is_busy())
}

/// Returns where the clusters stand in the end.
fn drive(
    tasks: &Tasks<'_>,
    rollout: &mut Rollout,
    display: &mut Display,
    next: impl Fn(&mut Rollout, u64) -> Vec<Task>,
    is_over: impl Fn(&Rollout) -> bool,
) -> Vec<Progress> {
    let (started, (sender, receiver)) = (Instant::now(), channel());
    let mut captures: BTreeMap<usize, Capture> = BTreeMap::new();
    let crashed = |why: String| runbook_fleet::Failure {
        exit_code: exit::INTERNAL,
        why,
    };
    std::thread::scope(|scope| {
        loop {
            let now_s = started.elapsed().as_secs();
            if Interrupt::has_happened() {
                rollout.interrupt();
            }
            for task in next(rollout, now_s) {
                let (sender, capture) = (sender.clone(), Capture::default());
                captures.insert(task.cluster, capture.clone());
                let work = move || {
                    let ended = catch_unwind(AssertUnwindSafe(|| tasks.carry_out(task, &capture)));
                    let _ = sender.send((task, ended.ok()));
                };
                if let Err(error) = Workers::spawn(scope, work) {
                    let failure = crashed(format!("this machine can't start a thread: {error}"));
                    rollout.report(task.cluster, Report::Failed(failure), now_s);
                }
            }
            let progress = rollout.progress(tasks.plan, now_s);
            display.show(&progress, &captures);
            if is_over(rollout) {
                return progress;
            }
            let first = receiver.recv_timeout(TICK).ok();
            for (task, ended) in first.into_iter().chain(receiver.try_iter()) {
                captures.remove(&task.cluster);
                let report = ended.map(|(report, outcome)| {
                    if task.kind != TaskKind::Look {
                        display.keep(task.cluster, outcome);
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
    args: &ExecArgs,
    environment: &Environment,
) {
    let names = |scope, before_wave| {
        let all = plan.clusters.iter().enumerate();
        let all = all.filter(|(at, c)| rollout.scope(*at) == scope && c.wave < before_wave);
        name_list(&Vec::from_iter(all.map(|(_, cluster)| &cluster.name)), 10)
    };
    let warn =
        |text: String| eprintln!("{} {}", environment.stderr.warn("warning:"), escape(&text));
    let (unchecked, skipped) = (
        names(Scope::Unchecked, last_wave),
        names(Scope::Skipped, usize::MAX),
    );
    if !unchecked.is_empty() {
        warn(format!(
            "these clusters of earlier waves aren't selected, so they aren't checked: {unchecked}"
        ));
    }
    if !skipped.is_empty() {
        warn(format!(
            "skipping {skipped}: {}",
            args.common.reason.as_deref().unwrap_or_default()
        ));
    }
}

/// One question for all clusters.
fn confirm(
    plan: &FleetPlan,
    count: usize,
    args: &ExecArgs,
    environment: &Environment,
) -> Result<(), Failure> {
    if args.yes || !plan.needs_confirmation {
        return Ok(());
    }
    if !environment.can_ask {
        return Err(super::usage(
            "this run needs confirmation, but there is no terminal to ask on",
            "read the plan, then pass --yes",
        ));
    }
    eprint!(
        "Run {} on {}, without further questions? (y/N) ",
        escape(&plan.runbook),
        count_clusters(count)
    );
    match read_yes() {
        true => Ok(()),
        false => Err(Failure::with_message(
            exit::REFUSED,
            "it wasn't confirmed; nothing was changed",
            None,
        )),
    }
}

fn result(
    rollout: &Rollout,
    plan: &FleetPlan,
    progress: &[Progress],
    args: &ExecArgs,
) -> CommandResult {
    let again = match args.fleet.is_unsaved {
        true => {
            "`runbook status --fleet PATTERN` shows unfinished runs; once those are resumed, the same command plans the rest"
        }
        false => "the same command continues, from any machine",
    };
    let (code, message, help) = match rollout.end() {
        Some(End::Done) => return Ok(exit::OK),
        Some(End::Failed) => {
            let names: Vec<_> = rollout
                .failures()
                .map(|(at, _)| plan.clusters[at].name.as_str())
                .collect();
            let mut skip = args.fleet.skip.skip.clone();
            skip.extend(names.iter().map(|name| (*name).to_owned()));
            (
                exit::worst(rollout.failures().map(|(_, failure)| failure.exit_code)),
                format!(
                    "stopped by {}; nothing new was started after that",
                    name_list(&names, 10)
                ),
                format!(
                    "once that is fixed, {again}. To go on without it, add `--skip {} --reason TEXT`",
                    quoted(&skip.join(","))
                ),
            )
        }
        Some(End::Interrupted) => (
            exit::INTERRUPTED,
            "interrupted".to_owned(),
            again.to_owned(),
        ),
        Some(End::Waiting) | None => {
            let open = progress
                .iter()
                .filter(|cluster| cluster.phase < Phase::Done);
            let wave = open.map(|cluster| cluster.wave).min().unwrap_or(1);
            eprintln!("wave {wave} isn't finished yet; {again}");
            return Ok(exit::WAITING);
        }
    };
    Err(Failure::with_message(code, escape(&message), escape(&help)))
}
