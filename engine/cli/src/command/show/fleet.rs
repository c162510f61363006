//! `runbook show FILE`, for the plan of a fleet.

use runbook_fleet::FleetFile;
use runbook_report::fleet::progress_table;
use serde_json::json;

use super::{ShowArgs, ShowFormat};
use crate::args::{InventoryArgs, PlanFormat, RunbookArgs};
use crate::command::exec::{ExecArgs, fleet_progress, print_fleet_review};
use crate::environment::Environment;
use crate::failure::Failure;
use crate::output::{print, print_json};

pub fn show(args: &ShowArgs, file: FleetFile, environment: &Environment) -> Result<(), Failure> {
    let mut exec = ExecArgs::new(RunbookArgs {
        runbook: args.run.clone(),
        inventory: InventoryArgs::new(args.hosts.inventory.clone(), &args.hosts.variables),
        group: args.hosts.group.clone(),
        connection: args.hosts.connection.clone(),
        overrides: Vec::new(),
        reason: None,
        diff: false,
    });
    exec.fleet.clusters.clusters.clone_from(&args.cluster);
    match args.format {
        ShowFormat::Markdown => print_fleet_review(&exec, file, PlanFormat::Markdown, environment),
        ShowFormat::Html => print_fleet_review(&exec, file, PlanFormat::Html, environment),
        ShowFormat::Table => {
            let progress = fleet_progress(&exec, &file, environment)?;
            print(&progress_table(&progress, environment.stdout))
        }
        ShowFormat::Json => print_json(&json!({
            "digest": file.digest,
            "clusters": fleet_progress(&exec, &file, environment)?,
            "skipped": file.plan.skipped,
            "nothing_to_do": file.plan.nothing_to_do,
        })),
    }
}
