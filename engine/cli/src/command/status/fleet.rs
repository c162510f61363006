//! `runbook status --fleet`.

use runbook_diagnosis::Health;
use runbook_model::advice::command::STATUS;
use runbook_monitor::StatusSamples;
use runbook_operations::context::{Context, Failure, exit, summary_of};
use runbook_operations::fleet::clusters::{Fleet, FleetCluster};
use runbook_operations::fleet::identity::{ClusterIdentity, DistinctClusters};
use runbook_operations::health::leftovers;
use runbook_report::fleet::{Concern, StatusRow, status_table};
use runbook_report::text::escape;
use serde_json::{Value as Json, json};

use super::{BackupLines, LEFTOVERS, StatusArgs, StatusFormat, backup_jobs, samples};
use crate::command::CommandResult;
use crate::ui::outcomes::print_transcript;
use crate::ui::output::{print, print_json, stdout_style};

/// What is kept of a cluster: whole views would need too much memory.
struct ClusterStatus {
    row: StatusRow,
    health: Health,
    id: Option<ClusterIdentity>,
    json: Option<Json>,
    samples: Option<StatusSamples>,
}

/// Exits with the worst of the clusters' codes.
pub fn run(args: &StatusArgs, context: &Context) -> CommandResult {
    let fleet = Fleet::read(&args.fleet.selection(), &args.cluster.request(), context)?;
    let outcomes = fleet.each(|cluster, context| status_of(cluster, args, context));
    let mut all = Vec::new();
    for (cluster, outcome) in fleet.clusters.iter().zip(outcomes) {
        print_transcript(&outcome);
        let status = outcome.result.unwrap_or_else(|failure| ClusterStatus {
            row: StatusRow::unexamined(&cluster.name, summary_of(&failure)),
            health: Health::Unknown,
            id: None,
            json: None,
            samples: None,
        });
        all.push((cluster, status));
    }
    all.sort_by_key(|(_, status)| status.row.concern);
    let mut seen = DistinctClusters::default();
    let distinct =
        all.iter_mut().try_for_each(|(cluster, status)| seen.add(&cluster.name, status.id.take()));
    let code = exit::worst(all.iter().map(|(_, status)| exit::of_health(status.health)));
    // Even then, the other clusters must not go unwatched.
    show(args.format, all, context)?;
    distinct.map(|()| code)
}

fn status_of(
    cluster: &FleetCluster,
    args: &StatusArgs,
    context: &Context,
) -> Result<ClusterStatus, Failure> {
    let examination = super::examine_with_timers(&cluster.request, args.depth(), context)?;
    let view = &examination.view;
    let mut row = StatusRow::new(&cluster.name, view, &examination.findings);
    let jobs = backup_jobs::find(&examination, context)?;
    let store = examination.backups.as_ref();
    let by_job = jobs.newest_elsewhere();
    row.set_backup(store.and_then(|b| b.newest_at).max(by_job), view.now);
    for problem in BackupLines::new(store, &jobs, view.now).problems {
        row.warn(&problem);
    }
    let leftovers = match args.format {
        StatusFormat::Table | StatusFormat::Json => leftovers::find(&examination, context)?,
        StatusFormat::Prometheus => Vec::new(),
    };
    if !leftovers.is_empty() {
        row.warn(LEFTOVERS);
    }
    let json = match args.format {
        StatusFormat::Json => Some(super::json(&examination, &leftovers, &jobs, context)),
        _ => None,
    };
    Ok(ClusterStatus {
        row,
        health: Health::new(view, &examination.findings),
        id: ClusterIdentity::of(view),
        json,
        samples: (args.format == StatusFormat::Prometheus)
            .then(|| samples(&examination, &jobs, context)),
    })
}

fn show(
    format: StatusFormat,
    all: Vec<(&FleetCluster, ClusterStatus)>,
    context: &Context,
) -> Result<(), Failure> {
    match format {
        StatusFormat::Table => {
            let worst = all.first().filter(|(_, s)| s.row.concern != Concern::Fine);
            let hint = worst.map(|(cluster, _)| {
                let flags = cluster.request.flags(context);
                let name = &cluster.name;
                escape(&format!("  `{status}` says more about {name}", status = STATUS.on(&flags)))
                    + "\n"
            });
            let rows: Vec<_> = all.into_iter().map(|(_, status)| status.row).collect();
            print(&(status_table(&rows, stdout_style()) + &hint.unwrap_or_default()))
        }
        StatusFormat::Json => {
            let clusters = all.into_iter().map(|(cluster, status)| {
                json!({
                    "name": cluster.name, "inventory": cluster.request.inventory.sources(context),
                    "group": cluster.request.group, "state": status.row.concern,
                    "notes": status.row.notes, "status": status.json,
                })
            });
            print_json(&json!({ "clusters": Vec::from_iter(clusters) }))
        }
        StatusFormat::Prometheus => {
            let mut samples = StatusSamples::default();
            for (cluster, status) in all {
                samples.add_cluster(&cluster.name, status.samples);
            }
            print(&samples.text())
        }
    }
}
