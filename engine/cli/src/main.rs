//! The `runbook` command: parses the arguments, runs a command, and exits with its code.
//!
//! Read `command/mod.rs` first: it lists the commands, and each has a file of its own. The other
//! modules are what several commands share:
//!
//! - `library`, `runbooks` and `inventories` find and read the inputs. `cluster_name` and `places`
//!   say what a cluster is called and where its files are, if the inventory doesn't.
//! - `planning` gathers them for the planner, which asks `real_hosts` or `observation` about hosts
//!   and `local_files` about files; `plan_file` reads saved plans.
//! - `runner` connects to the hosts and runs a plan; `progress` shows it, `operator` asks
//!   questions.
//! - `examination` finds out what is wrong with a cluster, and `advice` plans what would help.
//! - `stored_runs` and `host_runs` find an earlier run, here or on the hosts. `takeover` prepares to
//!   continue it, with its hosts from `reconnect` and its files from `run_files`.
//! - `failure` and `exit` are the errors and exit codes that users see.
//! - `topics` describes variables and exit codes, for `explain` and the manual.

mod advice;
mod args;
mod backup_status;
mod backups;
mod cluster_name;
mod command;
mod command_line;
mod discovery;
mod environment;
mod examination;
mod exit;
mod failure;
mod host_runs;
mod inventories;
mod library;
mod local_files;
mod observation;
mod operator;
mod output;
mod places;
mod plan_file;
mod planning;
mod progress;
mod real_hosts;
mod reconnect;
mod rehearsals;
mod run_files;
mod runbooks;
mod runner;
mod stored_runs;
mod takeover;
mod terminal;
mod topics;
mod version;

use std::process::ExitCode;

use clap::Parser as _;
use clap::error::{ContextKind, ContextValue};

use crate::command::Cli;
use crate::environment::Environment;
use crate::library::{EmbeddedFile, RUNBOOKS};

/// musl's own allocator is slow, and all threads share its lock.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What `runbook` prints without arguments.
const FIRST_STEPS: &str = "\
Start with the address of any member of your etcd cluster:

  runbook status -i 10.0.0.11,              show the cluster's health
  runbook adopt 10.0.0.11 -o prod.inv       write its inventory
  runbook exec backup.etcdrb -i prod.inv    back it up

Add `-u USER --become` to log in as another user, with sudo.
`runbook --help` lists all commands.
";

fn main() -> ExitCode {
    if std::env::args_os().len() == 1 {
        eprint!("{FIRST_STEPS}");
        return ExitCode::from(exit::USAGE);
    }
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            match suggest_exec(&error) {
                Some(tip) => eprintln!("error: {tip}"),
                None => drop(error.print()),
            }
            return ExitCode::from(if error.use_stderr() {
                exit::USAGE
            } else {
                exit::OK
            });
        }
    };
    let environment = Environment::read();
    match command::run(&cli.command, &environment) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            for report in &failure.reports {
                eprint!("{}", failure::render(report.as_ref(), environment.stderr));
            }
            ExitCode::from(failure.code)
        }
    }
}

/// A suggestion for an unknown command. Often it's the name of a runbook.
fn suggest_exec(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let name = word.trim_end_matches(".etcdrb");
    let is_named = |runbook: &&EmbeddedFile| runbook.name.trim_end_matches(".etcdrb") == name;
    let found = RUNBOOKS.iter().find(is_named)?;
    Some(format!(
        "`{name}` is a runbook, not a command; run it with `runbook exec {} -i INV`",
        found.name
    ))
}
