//! `runbook lsp`.

use std::collections::BTreeMap;

use clap::Args;
use runbook_lsp::{Connection, Settings, serve};
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::inventories;
use runbook_operations::inputs::library::RUNBOOKS;
use runbook_operations::inputs::request::InventoryRequest;
use runbook_operations::inputs::runbooks::FileLoader;

use super::CommandResult;

#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Your editor starts this command; docs/guides/editors.md has the settings.\n\nExamples:\n  runbook lsp\n  runbook lsp -i prod.inv"
)]
pub struct LspArgs {
    /// Inventory for names of groups, the size of the cluster, and plans
    #[arg(short, long, value_name = "INV", env = "RUNBOOK_INVENTORY")]
    pub inventory: Vec<String>,
}

pub fn run(args: &LspArgs, context: &Context) -> CommandResult {
    let inventory = InventoryRequest::new(args.inventory.clone(), &Default::default());
    let settings = Settings {
        loader: |dir, search| Box::new(FileLoader::new(dir, search)),
        search: context.environment.runbook_path.clone(),
        shipped: RUNBOOKS.iter().map(|file| file.name.to_owned()).collect(),
        program: std::env::current_exe()?,
        inventories: inventory.sources(context),
        groups: groups(&inventory, context)?,
    };
    let (connection, threads) = Connection::stdio();
    serve(&connection, settings).map_err(|error| {
        let help = "this command is for editors; to check a file, use `runbook check`";
        Failure::with_message(exit::USAGE, error, help.to_owned())
    })?;
    drop(connection);
    threads.join()?;
    Ok(exit::OK)
}

fn groups(
    args: &InventoryRequest,
    context: &Context,
) -> Result<BTreeMap<String, Vec<String>>, Failure> {
    if args.sources(context).is_empty() {
        return Ok(BTreeMap::new());
    }
    let inventory = match inventories::read(args, context) {
        // An editor must work in any Ansible repository.
        Err(_) if args.inventory.is_empty() => return Ok(BTreeMap::new()),
        inventory => inventory?,
    };
    let with_hosts = |group: &str| {
        let hosts = inventory.hosts_of(group).unwrap_or_default();
        (group.to_owned(), hosts.iter().map(ToString::to_string).collect())
    };
    Ok(inventory.groups().map(with_hosts).collect())
}
