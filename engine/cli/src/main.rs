//! The `runbook` command: parses the arguments, calls an operation, and shows its result.
//!
//! - `command` has a file for each command, and `args` the arguments that several share.
//! - `ui` prints and asks, also for the operations in `engine/operations`.
//! - `help` arranges the help texts, and `topics` describes variables and exit codes.
//! - `bug_reports` starts the debug log, and explains a panic.

// The standard macros panic if the stream is closed, as after `2>&1 | head`. That would end a run
// halfway, so these replace them in all modules.
macro_rules! eprint {
    ($($format:tt)*) => { $crate::ui::output::write_stderr(&format!($($format)*)) };
}
macro_rules! eprintln {
    () => { eprint!("\n") };
    ($($format:tt)*) => { eprint!("{}\n", format_args!($($format)*)) };
}

mod args;
mod bug_reports;
mod command;
mod help;
mod topics;
mod ui;
mod version;

use std::ffi::{OsStr, OsString};
use std::process::ExitCode;
use std::sync::Arc;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _};
use runbook_operations::context::{Context, Environment, exit};
use runbook_operations::run::later_runs::commands_left;
use runbook_report::screen;
use runbook_world::{ASKPASS_VARIABLE, relay_question};

use crate::args::ansible::with_home_paths;
use crate::command::Cli;
use crate::ui::output::{print, print_failure, stderr_style};
use crate::ui::{Terminal, exit_line};

/// `check` and `simulate` spend much of their time allocating. glibc's allocator is slower, and with
/// musl's, all threads share one lock.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What `runbook` prints without arguments.
const FIRST_STEPS: &str = "\
Start with the address of any member of your etcd cluster:

  runbook status -i 10.0.0.11,              show the cluster's health
  runbook adopt 10.0.0.11 -o prod.inv       write its inventory
  runbook exec backup.etcdrb -i prod.inv    back it up
  runbook repair -i 10.0.0.11,              bring it back if it is down

Add `-u USER --become` to log in as another user, with sudo.
`runbook help` lists all commands.
";

fn main() -> ExitCode {
    if let Some(socket) = std::env::var_os(ASKPASS_VARIABLE) {
        return answer_ssh(socket.as_ref());
    }
    if std::env::args_os().len() == 1 {
        eprint!("{FIRST_STEPS}");
        return ExitCode::from(exit::USAGE);
    }
    bug_reports::explain_panics();
    bug_reports::start_log();
    let environment = Environment::read(version::TOOL);
    let code = match parse(&environment) {
        Ok(cli) => run(&cli, environment),
        Err(code) => code,
    };
    exit_line::finish(code);
    tracing::debug!(code, "exit");
    ExitCode::from(code)
}

fn run(cli: &Cli, environment: Environment) -> u8 {
    if cli.command.prints_json_lines() {
        exit_line::enable();
    }
    let context = Context::new(environment, Arc::new(Terminal::start(cli.command.view())));
    let code =
        command::run(&cli.command, &context).unwrap_or_else(|failure| print_failure(&failure));

    let left = commands_left(&context);
    eprint!("{}", screen::later_runs(&left, stderr_style()));
    let code = exit::of_command(code, !left.is_empty());
    exit_line::note_later_runs(left);
    code
}

/// Parses the command line. If there is nothing to run, prints why and returns the exit code.
fn parse(environment: &Environment) -> Result<Cli, u8> {
    let words: Vec<_> = std::env::args_os().collect();
    if let Some(text) = help::all_commands(&words) {
        return Err(print(&text).map_or_else(|failure| failure.code, |()| exit::OK));
    }

    let (commands, words) = prepare_parser(words, environment);
    let matches = commands.try_get_matches_from(&words);
    if let Ok(matches) = &matches {
        tracing::debug!(name = matches.subcommand_name(), "command");
    }
    matches.and_then(|matches| Cli::from_arg_matches(&matches)).map_err(|error| {
        if error.kind() == ErrorKind::DisplayHelp
            && let Some(text) = help::own_text(&words, environment)
        {
            return print(&text).map_or_else(|failure| failure.code, |()| exit::OK);
        }
        let tip = help::suggest(&error, &words, environment);
        if error.use_stderr() && asks_for_json_lines(&words) {
            let text = error.to_string();
            // The first paragraph may go on with the names of the missing arguments.
            let lines = text.lines().take_while(|line| !line.is_empty());
            let message = lines.map(str::trim).collect::<Vec<_>>().join(" ");
            exit_line::enable();
            exit_line::note_error(message.replacen("error: ", "", 1), tip.clone());
        }
        match tip {
            Some(tip) => eprintln!("error: {}", runbook_text::url::mask_passwords(&tip)),
            None => drop(error.print()),
        }
        if error.use_stderr() { exit::USAGE } else { exit::OK }
    })
}

/// The parser for this command line, and its words with all short forms written out.
fn prepare_parser(
    words: Vec<OsString>,
    environment: &Environment,
) -> (clap::Command, Vec<OsString>) {
    let commands = Cli::command();
    let mut words = help::resolve(words, &commands, environment);
    // These list without a subcommand, but `keys list` and `backups list` suggest that they need one.
    if matches!(&words[..], [_, command, word, ..] if (command == "runs" || command == "schedule") && word == "list")
    {
        words.remove(2);
    }
    if let Some(name) = words.get(1).and_then(|word| word.to_str())
        && commands.find_subcommand(name).is_none()
        && help::shipped_names().any(|shipped| shipped == name)
    {
        let file = format!("{name}.etcdrb");
        words.splice(1..2, ["exec".into(), file.into()]);
    }
    // Preparing the options of all commands would add a third to the start.
    let is_named =
        |command: &clap::Command| words.get(1).is_some_and(|word| word == command.get_name());
    let commands = commands.mut_subcommands(|command| match is_named(&command) {
        true => with_home_paths(help::arranged(command)),
        false => command,
    });
    (commands, words)
}

/// For a command line that can't be parsed.
fn asks_for_json_lines(words: &[OsString]) -> bool {
    // Joined like this, `--format jsonl` and `--format=jsonl` look the same.
    let line = words.join(OsStr::new("="));
    let line = line.to_string_lossy();
    line.contains("=--format=jsonl")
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

#[cfg(test)]
mod tests {
    mod released_names;
}
