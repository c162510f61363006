//! `runbook vars`.

use clap::Args;
use runbook_inventory::vars;
use runbook_model::host::HostName;
use runbook_report::text::escape;

use super::CommandResult;
use super::inventory::secrets;
use crate::args::InventoryArgs;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{failure, print_notes, read};
use crate::output::print;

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

pub fn run(args: &VarsArgs, environment: &Environment) -> CommandResult {
    let inventory = read(&args.inventory)?;
    let host = HostName::new(&args.host);
    if !inventory.has_host(&host) {
        let help = format!(
            "`runbook inventory hosts` lists its {} hosts",
            inventory.hosts().len()
        );
        return Err(Failure::input(
            format!("the inventory has no host `{}`", escape(&args.host)),
            help,
        ));
    }
    let hosts = std::slice::from_ref(&host);
    inventory.check_files(hosts).map_err(failure)?;
    print_notes(&inventory.warnings_for(hosts, &Default::default()));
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
            environment.stdout.dim(escape(&(line.origin + &problem)))
        ))?;
    }
    Ok(exit::OK)
}
