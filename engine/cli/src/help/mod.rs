//! What `-h`, `--help` and `runbook help` print.
//!
//! `-h` leaves out the options with `hide_short_help`. No option is hidden from `--help`.

mod exec;
mod overview;
mod runbook;
mod suggestions;

use std::ffi::OsString;

use clap::{Arg, ArgAction, Args, Command, CommandFactory as _};
use runbook_operations::context::Environment;
use runbook_operations::inputs::library;
use runbook_report::text::wrap;

use crate::args::fleet::WaveArgs;
use crate::args::{ConnectionArgs, InventoryArgs};
use crate::command::{Cli, ExecFleetArgs};
pub use overview::shipped_names;
pub use suggestions::suggest;

const WIDTH: usize = 100;
/// Other commands show these in `-h`, but `exec` has too many options for one screen.
const RARE_IN_EXEC: [&str; 9] =
    ["statefulset", "namespace", "offline", "format", "step", "digest", "quiet", "limit", "fleet"];

/// All commands, with their options under headings.
pub fn commands() -> Command {
    arranged(Cli::command())
}

/// Puts the options of a command and its subcommands under headings.
pub fn arranged(command: Command) -> Command {
    let command = if command.get_name() == "exec" { on_one_screen(command) } else { command };
    with_headings(command, &shared_headings())
}

fn shared_headings() -> [(&'static str, Command); 4] {
    fn options_of<T: Args>() -> Command {
        T::augment_args(Command::new(""))
    }
    [
        ("Inventory options", options_of::<InventoryArgs>()),
        ("Connection options", options_of::<ConnectionArgs>()),
        ("Fleet options", options_of::<ExecFleetArgs>()),
        ("Fleet options", options_of::<WaveArgs>()),
    ]
}

/// Leaves the rare options and examples of `exec` to `--help`.
fn on_one_screen(exec: Command) -> Command {
    const SHORT_EXAMPLES: usize = 4;
    let complete = exec.get_after_help().cloned().unwrap_or_default();
    let text = complete.to_string();
    let short: Vec<_> = text.lines().take(1 + SHORT_EXAMPLES).collect();
    let is_rare = |option: &Arg| option.get_long().is_some_and(|name| RARE_IN_EXEC.contains(&name));
    exec.after_help(short.join("\n")).after_long_help(complete).mut_args(|option| {
        let is_hidden = option.is_hide_short_help_set() || is_rare(&option);
        option.hide_short_help(is_hidden)
    })
}

// clap's `next_help_heading` on a flattened struct would also apply to the options after it.
fn with_headings(command: Command, headings: &[(&'static str, Command)]) -> Command {
    let arrange = |option: Arg| {
        let is_same = |other: &Arg| {
            other.get_id() == option.get_id() && other.get_long() == option.get_long()
        };
        let mut all = headings.iter();
        let found = all.find(|(_, group)| group.get_arguments().any(is_same));
        // Without a long text, man pages don't describe an option that `-h` leaves out.
        let text = option.get_long_help().or(option.get_help()).cloned();
        let option = match text.filter(|_| option.is_hide_short_help_set()) {
            Some(text) => option.long_help(text),
            None => option,
        };
        option.help_heading(found.map(|(heading, _)| *heading))
    };
    command.mut_args(arrange).mut_subcommands(|inner| with_headings(inner, headings))
}

/// The list of all commands, if the command line is `runbook help`.
pub fn all_commands(words: &[OsString]) -> Option<String> {
    let is_only_help = words.len() > 1 && words[1..].iter().all(|word| word == "help");
    is_only_help.then(|| overview::complete(&commands()))
}

/// Rewrites a command line with the word `help` into the one that answers it.
pub fn resolve(
    mut words: Vec<OsString>,
    commands: &Command,
    environment: &Environment,
) -> Vec<OsString> {
    let word = |at: usize| words.get(at).and_then(|word| word.to_str());
    // After any other command, `help` may be the name of a file or a host.
    let is_group = |name| {
        let found = commands.find_subcommand(name);
        found.is_some_and(|c| c.has_subcommands() && c.get_positionals().next().is_none())
    };
    let is_command = |name: &str| name.starts_with('-') || commands.find_subcommand(name).is_some();
    match (word(1), word(2)) {
        (Some("help"), Some(name)) if !is_command(name) => {
            if library::find(name, &environment.runbook_path).is_err() {
                words[1] = "explain".into();
                return words;
            }
            words[1] = "exec".into();
        }
        (Some("help"), _) => drop(words.remove(1)),
        (Some(group), Some("help")) if is_group(group) => drop(words.remove(2)),
        _ => return words,
    }
    words.push("--help".into());
    words
}

/// The answer to a command line that asks for help. None if clap's text is the answer.
pub fn own_text(words: &[OsString], environment: &Environment) -> Option<String> {
    let command = words.get(1)?.to_str()?;
    if matches!(command, "-h" | "--help") {
        return Some(overview::MAIN_JOBS.to_owned());
    }

    let text = named_runbook(words).and_then(|name| runbook::describe(command, &name, environment));
    let wants_all = words.iter().any(|word| word == "--help");
    if text.is_none() && command == "exec" && wants_all {
        return exec::all_options();
    }
    text
}

fn named_runbook(words: &[OsString]) -> Option<String> {
    let help = Arg::new("help").short('h').long("help").global(true);
    let lenient = Cli::command()
        .ignore_errors(true)
        .disable_help_flag(true)
        .arg(help.action(ArgAction::Count));
    let matches = lenient.try_get_matches_from(words).ok()?;
    let (_, matches) = matches.subcommand()?;
    matches.try_get_one::<String>("runbook").ok()?.filter(|name| !name.is_empty()).cloned()
}

/// A heading, and names with their descriptions. Empty if there are no names.
fn section(heading: &str, rows: &[(String, String)]) -> String {
    const NARROWEST: usize = 16;
    let Some(width) = rows.iter().map(|(name, _)| name.len().max(NARROWEST)).max() else {
        return String::new();
    };
    let row = |(name, text): &(String, String)| {
        let line = format!("  {name:<width$}  {text}");
        wrap(line.trim_end(), WIDTH, &" ".repeat(width + 4)) + "\n"
    };
    format!("{heading}:\n{}\n", rows.iter().map(row).collect::<String>())
}

#[cfg(test)]
mod tests {
    /// A hidden option is in no output, so a test from outside couldn't find it.
    #[test]
    fn every_option_is_shown_and_described() {
        let all = super::commands();
        let mut commands = vec![&all];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands());
            for option in command.get_arguments() {
                let name = format!("{command} {}", option.get_id());
                let is_hidden = option.is_hide_set() || option.is_hide_long_help_set();
                assert!(!is_hidden, "{name}: use `hide_short_help`");
                assert!(option.get_help().is_some(), "{name} isn't described");
            }
        }
    }
}
