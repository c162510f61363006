//! `runbook inventory`.

use clap::{Args, Subcommand};
use runbook_inventory::{Secrets, graph, list_json};
use runbook_model::host::HostName;
use runbook_operations::context::{Context, exit};
use runbook_operations::inputs::inventories::{failure, matching_hosts, read, warn_about_hosts};
use runbook_report::text::{escape, escape_lines};
use serde_json::json;

use super::CommandResult;
use crate::args::{Format, InventoryArgs};
use crate::ui::output::{print, print_json};

#[derive(Debug, Subcommand)]
pub enum InventoryCommand {
    /// List groups, hosts and variables, like `ansible-inventory --list`
    List(InventoryShow),
    /// Show groups and hosts as a tree
    Graph(InventoryShow),
    /// List host names, one per line
    Hosts(InventoryShow),
}

#[derive(Args, Clone, Debug)]
pub struct InventoryShow {
    #[command(flatten)]
    pub inventory: InventoryArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
    /// Show passwords and values from vaults instead of masking them
    #[arg(long)]
    pub show_secrets: bool,
}

pub fn run(command: &InventoryCommand, context: &Context) -> CommandResult {
    let (InventoryCommand::List(args)
    | InventoryCommand::Graph(args)
    | InventoryCommand::Hosts(args)) = command;
    let inventory = read(&args.inventory.request(), context)?;
    let chosen = matching_hosts(&inventory, args.inventory.limit.as_deref())?;
    inventory.check_files(&chosen).map_err(failure)?;
    warn_about_hosts(&inventory, &chosen, &Default::default(), context);
    let names: Vec<&str> = chosen.iter().map(HostName::as_str).collect();
    match (command, args.format) {
        (InventoryCommand::Hosts(InventoryShow { .. }), Format::Table) => {
            print(&names.iter().map(|name| format!("{}\n", escape(name))).collect::<String>())?;
        }
        (InventoryCommand::Hosts(_), Format::Json) => print_json(&json!(names))?,
        (InventoryCommand::Graph(_), Format::Table) => {
            print(&escape_lines(&graph(&inventory, "all").unwrap_or_default()))?
        }
        // `list` is always JSON, as other tools expect.
        (InventoryCommand::List(_), _) | (InventoryCommand::Graph(_), Format::Json) => {
            let limit = args.inventory.limit.is_some().then_some(chosen.as_slice());
            print_json(&list_json(&inventory, limit, secrets(args.show_secrets)))?;
        }
    }
    Ok(exit::OK)
}

pub(super) const fn secrets(shown: bool) -> Secrets {
    if shown { Secrets::Shown } else { Secrets::Masked }
}
