//! `runbook man`: man pages, generated from the help texts.

use std::path::PathBuf;

use clap::Args;
use clap_mangen::Man;
use runbook_operations::context::{Failure, exit};

use super::CommandResult;
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
pub struct ManArgs {
    /// Command, such as `exec` or `plan diff` [default: `runbook` itself]
    #[arg(value_name = "COMMAND", conflicts_with = "out")]
    pub command: Vec<String>,
    /// Write one page per command to this directory
    #[arg(short = 'o', long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}

/// Prints one page, or writes all of them.
pub fn run(args: &ManArgs) -> CommandResult {
    let mut all = crate::help::commands();
    all.build();
    if let Some(dir) = &args.out {
        std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(all, dir)).map_err(
            |error| Failure::input(format!("cannot write into `{}`: {error}", dir.display()), None),
        )?;
        return Ok(exit::OK);
    }
    let mut command = &all;
    for name in &args.command {
        command = command.find_subcommand(name).ok_or_else(|| {
            Failure::with_message(
                exit::USAGE,
                format!("there is no command `{}`", args.command.join(" ")),
                "`runbook help` lists all commands".to_owned(),
            )
        })?;
    }
    let mut page = Vec::new();
    Man::new(command.clone()).render(&mut page)?;
    print(&String::from_utf8_lossy(&page))?;
    Ok(exit::OK)
}
