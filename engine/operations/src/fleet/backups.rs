//! Backs up a fleet. Backups change nothing, so there are no waves, and a failure stops nothing.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use runbook_model::action::Action;
use runbook_model::backup_name::PendingBackup;
use runbook_model::event::RunEnd;
use runbook_model::plan::Plan;
use sha2::{Digest as _, Sha256};

use super::clusters::{Fleet, FleetCluster};
use super::identity::{ClusterIdentity, DistinctClusters};
use super::selection::FleetSelection;
use crate::context::threads::lock;
use crate::context::{Context, Failure, Outcome};
use crate::inputs::request::RunbookRequest;
use crate::plan::real_hosts::PlannedRun;
use crate::run::later_runs::{Origin, leave_to_operator};
use crate::run::start::{StartOptions, run_checked};

/// Each backup needs a core, and room for a snapshot on this machine.
const DEFAULT_PARALLEL: usize = 10;

pub struct FleetBackups<'a> {
    pub runbook: &'a RunbookRequest,
    pub selection: &'a FleetSelection,
    /// Patterns of the clusters to leave out.
    pub skip: &'a [String],
    /// The backups start at different times within this many seconds.
    pub spread_s: u64,
    pub options: StartOptions<'a>,
}

pub struct ClusterBackup {
    pub end: RunEnd,
    /// Where it was to be saved.
    pub stores: Vec<String>,
}

pub fn back_up_fleet(
    request: &FleetBackups<'_>,
    context: &Context,
) -> Result<Vec<Outcome<ClusterBackup>>, Failure> {
    let mut fleet = Fleet::for_runbook(request.selection, request.runbook, context)?;
    if request.selection.parallel.is_none() {
        fleet.workers.count = fleet.workers.count.min(DEFAULT_PARALLEL);
    }
    fleet.skip(request.skip)?;
    let spread_s = request.spread_s;
    fleet.clusters.sort_by_key(|c| delay(&c.name, spread_s));
    context.watch_interrupt()?;
    let started = Instant::now();
    let ids = Mutex::default();
    Ok(fleet.workers.map(&fleet.clusters, |cluster| {
        while started.elapsed() < delay(&cluster.name, spread_s) && !context.is_interrupted() {
            std::thread::sleep(Duration::from_millis(100));
        }
        fleet.work_on(cluster, |context| back_up(cluster, request, &ids, context))
    }))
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
    request: &FleetBackups<'_>,
    ids: &Mutex<DistinctClusters>,
    context: &Context,
) -> Result<ClusterBackup, Failure> {
    context.check_not_interrupted()?;
    let mut planned_stores = Vec::new();
    let mut origin = None;
    let mut check = |planned: &mut PlannedRun| {
        origin = Origin::from_planned(planned, context);
        planned_stores = stores(&planned.plan)?;
        lock(ids).add(&cluster.name, ClusterIdentity::of(&planned.view))
    };
    let end = run_checked(
        &cluster.runbook_request(request.runbook),
        request.options,
        &mut check,
        context,
    )?;
    leave_to_operator(origin, &end)?;
    Ok(ClusterBackup { end, stores: planned_stores })
}

fn stores(plan: &Plan) -> Result<Vec<String>, Failure> {
    let files = plan.actions().filter_map(|planned| match &planned.action {
        Action::SaveSnapshot { dest, .. } => Some(dest),
        _ => None,
    });
    let store = |dest: &String| match PendingBackup::parse(dest.as_ref()) {
        Some(pending) => Ok(pending.store.display().to_string()),
        None => Err(Failure::usage(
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
        assert!(by_minute.iter().all(|count| (70..130).contains(count)), "{by_minute:?}");
        assert!(delay("eu-1", 0).is_zero());
    }
}
