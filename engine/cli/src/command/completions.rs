//! `runbook completions`.

use clap::Args;
use clap_complete::Shell;
use runbook_operations::context::exit;

use super::CommandResult;
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
pub struct CompletionsArgs {
    /// Shell to print the script for
    pub shell: Shell,
}

pub fn run(args: &CompletionsArgs) -> CommandResult {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut crate::help::commands(), "runbook", &mut script);
    print(&String::from_utf8_lossy(&script))?;
    Ok(exit::OK)
}
