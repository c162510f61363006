//! Backs up a fleet. Backups change nothing, so there are no waves, and a failure stops nothing.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use runbook_model::action::Action;
use runbook_model::backup_name::PendingBackup;
use runbook_model::plan::Plan;
use sha2::{Digest as _, Sha256};

use super::usage;
use crate::args::ProgressFormat;
use crate::command::CommandResult;
use crate::command::exec::{ExecArgs, plan_and_run};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::{ClusterIdentity, DistinctClusters, Fleet, FleetCluster, Interrupt, Outcomes};
use crate::real_hosts::PlannedRun;

/// Each backup needs a core, and room for a snapshot on this machine.
const DEFAULT_PARALLEL: usize = 10;

pub fn run(args: &ExecArgs, environment: &Environment) -> CommandResult {
    let mut fleet = Fleet::for_runbook(&args.fleet.clusters, &args.common, environment)?;
    if args.fleet.clusters.parallel.is_none() {
        fleet.workers.count = fleet.workers.count.min(DEFAULT_PARALLEL);
    }
    let names: Vec<_> = fleet.clusters.iter().map(|c| c.name.as_str()).collect();
    let skipped = args.fleet.skip.positions(&names)?;
    skipped
        .into_iter()
        .rev()
        .for_each(|at| drop(fleet.clusters.remove(at)));
    let spread_s = args.fleet.spread.unwrap_or(0);
    fleet.clusters.sort_by_key(|c| delay(&c.name, spread_s));
    Interrupt::watch()?;
    let (started, ids) = (Instant::now(), Mutex::default());
    let outcomes = Outcomes(fleet.workers.map(&fleet.clusters, |cluster| {
        while started.elapsed() < delay(&cluster.name, spread_s) && !Interrupt::has_happened() {
            std::thread::sleep(Duration::from_millis(100));
        }
        fleet.work_on(cluster, |environment| {
            back_up(cluster, args, &ids, environment)
        })
    }));
    match args.progress_format() {
        ProgressFormat::Jsonl => outcomes.print_lines(),
        _ => outcomes.print_table(&["NOTE"], environment),
    }
}

/// It depends only on the name, so the time between a cluster's backups stays the same.
fn delay(cluster: &str, spread_s: u64) -> Duration {
    let hash = Sha256::digest(cluster);
    let share = f64::from(u16::from_be_bytes([hash[0], hash[1]])) / 65_536.0;
    Duration::from_secs(spread_s).mul_f64(share)
}

/// `ids` are those of the clusters that were planned so far.
fn back_up(
    cluster: &FleetCluster,
    args: &ExecArgs,
    ids: &Mutex<DistinctClusters>,
    environment: &Environment,
) -> Result<(u8, String), Failure> {
    Interrupt::check()?;
    let args = ExecArgs {
        common: cluster.runbook_args(&args.common),
        quiet: true,
        ..args.clone()
    };
    let mut note = String::new();
    let code = plan_and_run(&args, environment, |PlannedRun { plan, view, .. }| {
        note = format!("saved in {}", stores(plan)?.join(", "));
        let mut seen = ids.lock().unwrap_or_else(PoisonError::into_inner);
        seen.add(&cluster.name, ClusterIdentity::of(view))
    })?;
    if code != exit::OK {
        "no backup was saved".clone_into(&mut note);
    }
    Ok((code, note))
}

fn stores(plan: &Plan) -> Result<Vec<String>, Failure> {
    let files = plan.actions().filter_map(|planned| match &planned.action {
        Action::SaveSnapshot { dest, .. } => Some(dest),
        _ => None,
    });
    let store = |dest: &String| match PendingBackup::parse(dest.as_ref()) {
        Some(pending) => Ok(pending.store.display().to_string()),
        None => Err(usage(
            "the clusters of a fleet can't save their snapshots in one file",
            "omit `-e to=FILE`; `backup_store` in each inventory says where its backups go",
        )),
    };
    files.map(store).collect()
}

#[cfg(test)]
mod tests {
    use super::delay;

    #[test]
    fn spreads_clusters_evenly() {
        let mut by_minute = [0; 10];
        for number in 0..1000 {
            by_minute[delay(&format!("eu-{number}"), 600).as_secs() as usize / 60] += 1;
        }
        assert!(
            by_minute.iter().all(|count| (70..130).contains(count)),
            "{by_minute:?}"
        );
        assert!(delay("eu-1", 0).is_zero());
    }
}
