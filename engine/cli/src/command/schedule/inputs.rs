//! Refuses a command that would fail at each of its times, where nobody watches.

use runbook_operations::cluster::job_access::try_timer_credentials;
use runbook_operations::context::{Context, Failure};
use runbook_operations::health::stored_backups::keep_rules;
use runbook_operations::inputs::backups::of_cluster;
use runbook_operations::inputs::inventories::{self, parameters_of};
use runbook_operations::inputs::request::InventoryRequest;
use runbook_operations::inputs::runbooks;
use runbook_plan::saves_routine_backup;

use crate::args::RunbookArgs;
use crate::command::Command;
use crate::command::backups::BackupsCommand;

/// A fleet's inventories come and go, and its runs report the broken ones.
pub fn check(command: &Command, context: &Context) -> Result<(), Failure> {
    match command {
        Command::Exec(exec) => {
            let is_fleet = exec.fleet.clusters.names_a_fleet();
            check_run(&exec.common, is_fleet, context)?;
            let request = exec.common.request();
            if is_fleet || !saves_routine_backup(&runbooks::read(&request.runbook, context)?) {
                return Ok(());
            }
            if exec.yes {
                context.allow_host_certificate();
            }
            try_timer_credentials(&request.cluster(), context)
        }
        Command::Rehearse(rehearse) => {
            check_run(&rehearse.common, rehearse.fleet.names_a_fleet(), context)
        }
        Command::Status(status) if !status.fleet.names_a_fleet() => {
            check_named_inventory(&status.cluster.request().inventory, context)
        }
        Command::Backups(backups) => match &backups.command {
            Some(BackupsCommand::Prune(prune))
                if !prune.fleet.names_a_fleet() && prune.timelines.is_empty() =>
            {
                let (_, settings) = of_cluster(&prune.cluster.request(), context)?;
                keep_rules(&settings).map(drop)
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

fn check_run(args: &RunbookArgs, is_fleet: bool, context: &Context) -> Result<(), Failure> {
    let request = args.request();
    let runbook = runbooks::read(&request.runbook, context)?;
    let needs_inventory = !request.inventory.inventory.is_empty() || saves_routine_backup(&runbook);
    if !is_fleet && needs_inventory {
        inventories::read_with(&request.inventory, Some(&parameters_of(&runbook)), context)?;
    }
    Ok(())
}

/// Without `-i`, the command finds its cluster when it runs.
fn check_named_inventory(request: &InventoryRequest, context: &Context) -> Result<(), Failure> {
    if request.inventory.is_empty() {
        return Ok(());
    }
    inventories::read(request, context).map(drop)
}
