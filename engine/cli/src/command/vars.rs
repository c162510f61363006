//! `runbook vars`.

use clap::Args;
use runbook_inventory::vars;
use runbook_model::advice::command::INVENTORY;
use runbook_model::host::HostName;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::inventories::{failure, read, warn_in_lines};
use runbook_report::text::escape;

use super::CommandResult;
use super::inventory::secrets;
use crate::args::InventoryArgs;
use crate::ui::output::{print, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct VarsArgs {
    /// Host name
    pub host: String,
    #[command(flatten)]
    pub inventory: InventoryArgs,
    /// Show passwords and values from vaults instead of masking them
    #[arg(long)]
    pub show_secrets: bool,
}

pub fn run(args: &VarsArgs, context: &Context) -> CommandResult {
    let inventory = read(&args.inventory.request(), context)?;
    let host = HostName::new(&args.host);
    if !inventory.has_host(&host) {
        let help = format!("{inventory} lists its hosts", inventory = INVENTORY.with("hosts"));
        return Err(Failure::input(
            format!("the inventory has no host `{}`", escape(&args.host)),
            help,
        ));
    }
    let hosts = std::slice::from_ref(&host);
    inventory.check_files(hosts).map_err(failure)?;
    warn_in_lines(&inventory.warnings_for(hosts, &Default::default()), context);
    let lines = vars(&inventory, &host, secrets(args.show_secrets));
    if lines.is_empty() {
        eprintln!("`{}` has no variables", escape(&args.host));
    }
    for line in lines {
        let problem = String::from_iter(line.problem.map(|problem| format!("; {problem}")));
        print(&format!(
            "{} = {}  {}\n",
            escape(&line.name),
            line.value,
            stdout_style().dim(escape(&(line.origin + &problem)))
        ))?;
    }
    Ok(exit::OK)
}
