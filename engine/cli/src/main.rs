//! The `runbook` command: parses the arguments, runs a command, and exits with its code.
//!
//! Read `command/mod.rs` first: it lists the commands, and each has a file of its own. The other
//! modules are what several commands share:
//!
//! - `library`, `runbooks` and `inventories` find and read the inputs. `cluster_name` and `places`
//!   say what a cluster is called and where its files are, if the inventory doesn't. `ansible`,
//!   `host_facts` and `passwords` add what an Ansible repository keeps outside of it.
//! - `planning` gathers them for the planner, which asks `real_hosts` or `observation` about hosts
//!   and `local_files` about files; `plan_file` reads saved plans.
//! - `runner` connects to the hosts and runs a plan; `progress` and `ticker` show it,
//!   `operator` asks questions.
//! - `examination` finds out what is wrong with a cluster, and `advice` plans what would help.
//! - `stored_runs` and `host_runs` find an earlier run, here or on the hosts. `takeover` prepares to
//!   continue it, with its hosts from `reconnect` and its files from `run_files`.
//! - `fleet` does a command's work for many clusters at once, and `capture` keeps their output apart.
//! - `failure` and `exit` are the errors and exit codes that users see.
//! - `help` arranges the help texts, and `this_machine` knows how Linux and macOS differ.
//! - `topics` describes variables and exit codes, for `explain` and the manual.

// The standard macros panic if the stream is closed, as after `2>&1 | head`. That would end a run
// halfway, so these replace them in all modules.
macro_rules! eprint {
    ($($format:tt)*) => { $crate::capture::write_stderr(format_args!($($format)*)) };
}
macro_rules! eprintln {
    () => { eprint!("\n") };
    ($($format:tt)*) => { eprint!("{}\n", format_args!($($format)*)) };
}

mod advice;
mod ansible;
mod args;
mod backup_status;
mod backups;
mod capture;
mod cluster_name;
mod command;
mod command_line;
mod discovery;
mod environment;
mod examination;
mod exit;
mod failure;
mod fleet;
mod help;
mod host_facts;
mod host_runs;
mod inventories;
mod last_run;
mod library;
mod local_files;
mod observation;
mod operator;
mod output;
mod overtaken;
mod passwords;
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
mod secret_variables;
mod stored_runs;
mod takeover;
mod terminal;
mod this_machine;
mod ticker;
mod topics;
mod version;

use std::process::ExitCode;

use clap::FromArgMatches as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use runbook_world::{ASKPASS_VARIABLE, relay_question};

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

/// Errors that are shown of one failure. The others usually have the same cause.
const MAX_REPORTS: usize = 20;

fn main() -> ExitCode {
    if let Some(socket) = std::env::var_os(ASKPASS_VARIABLE) {
        return answer_ssh(socket.as_ref());
    }
    if std::env::args_os().len() == 1 {
        eprint!("{FIRST_STEPS}");
        return ExitCode::from(exit::USAGE);
    }
    let environment = Environment::read();
    let cli = match parse(&environment) {
        Ok(cli) => cli,
        Err(code) => return ExitCode::from(code),
    };
    ticker::start(environment.stderr_is_terminal);
    match command::run(&cli.command, &environment) {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            for report in failure.reports.iter().take(MAX_REPORTS) {
                eprint!("{}", failure::render(report.as_ref(), environment.stderr));
            }
            if let more @ 1.. = failure.reports.len().saturating_sub(MAX_REPORTS) {
                eprintln!("errors that aren't shown: {more}");
            }
            ExitCode::from(failure.code)
        }
    }
}

/// Parses the command line. If there is nothing to run, prints why and returns the exit code.
fn parse(environment: &Environment) -> Result<Cli, u8> {
    let commands = ansible::with_home_paths(help::commands());
    let mut words = help::resolve(std::env::args_os().collect(), &commands, environment);
    // These list without a subcommand, but `keys list` and `backups list` suggest that they need one.
    if matches!(&words[..], [_, command, word, ..] if (command == "runs" || command == "schedule") && word == "list")
    {
        words.remove(2);
    }
    let matches = commands.try_get_matches_from(&words);
    matches
        .and_then(|matches| Cli::from_arg_matches(&matches))
        .map_err(|error| {
            if error.kind() == ErrorKind::DisplayHelp
                && let Some(text) = help::own_text(&words, environment)
            {
                return output::print(&text).map_or_else(|failure| failure.code, |()| exit::OK);
            }
            let tip = suggest_exec(&error).or_else(|| suggest_option(&error));
            match tip.or_else(|| suggest_quotes(&error)) {
                Some(tip) => eprintln!("error: {tip}"),
                None => drop(error.print()),
            }
            if error.use_stderr() {
                exit::USAGE
            } else {
                exit::OK
            }
        })
}

/// ssh has started this process to ask for a password.
fn answer_ssh(socket: &std::path::Path) -> ExitCode {
    let question = std::env::args_os().nth(1).unwrap_or_default();
    let answer = relay_question(socket, &question.to_string_lossy());
    match answer.and_then(|answer| std::io::Write::write_all(&mut std::io::stdout(), &answer)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// A suggestion for an option that only Ansible or another command has.
fn suggest_option(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let option = option.split('=').next()?;
    let is_plan = std::env::args_os()
        .nth(1)
        .is_some_and(|word| word == "plan");
    match option {
        "--waves" | "--bake" | "--bake-check" => {
            return Some(format!(
                "`{option}` is part of a fleet's plan: pass it to `runbook plan RUNBOOK --fleet PATTERN -o FILE`"
            ));
        }
        "--check" if is_plan => {
            let tip = "a plan changes nothing, so it needs no `--check`; `--bake-check PROGRAM` tests the waves of a fleet";
            return Some(tip.to_owned());
        }
        _ => {}
    }
    Some(format!(
        "there is no `{option}`: {}",
        ansible::instead_of(option)?
    ))
}

/// A suggestion for a pattern that the shell has replaced by its matches.
fn suggest_quotes(error: &clap::Error) -> Option<String> {
    let kinds = [ContextKind::InvalidArg, ContextKind::InvalidSubcommand];
    let Some(ContextValue::String(word)) = kinds.iter().find_map(|kind| error.get(*kind)) else {
        return None;
    };
    let has_fleet = std::env::args_os().any(|word| word == "--fleet");
    (has_fleet && std::path::Path::new(word).exists()).then(|| {
        format!(
            "unexpected argument `{}`: put the pattern in quotes, as in `--fleet 'inventory/*'`",
            runbook_report::text::escape(word)
        )
    })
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
