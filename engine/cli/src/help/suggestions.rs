//! Says how to correct a command line that clap has refused.

use std::ffi::OsString;

use clap::CommandFactory as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use runbook_model::advice::command::PLAN;
use runbook_operations::context::Environment;
use runbook_operations::inputs::command_line::quoted;
use runbook_operations::inputs::library::jobs_named;
use runbook_report::text::escape;
use runbook_text::suggest::{nearest, question};

use super::runbook::parameter_names;
use super::{named_runbook, shipped_names};
use crate::args::ansible::instead_of;
use crate::command::Cli;

/// None if clap's message says all that is known.
pub fn suggest(
    error: &clap::Error,
    words: &[OsString],
    environment: &Environment,
) -> Option<String> {
    suggest_exec(error)
        .or_else(|| suggest_shipped(error, words))
        .or_else(|| suggest_plan(error, words))
        .or_else(|| suggest_option(error))
        .or_else(|| suggest_quotes(error))
        .or_else(|| suggest_parameter(error, words, environment))
}

/// A suggestion for the mistyped name of a shipped runbook. clap only knows the commands.
fn suggest_shipped(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    if words.get(1)? != word.as_str() {
        return None;
    }
    let commands = Cli::command();
    let mut known: Vec<&str> = shipped_names().collect();
    known.extend(commands.get_subcommands().map(clap::Command::get_name));
    let name = nearest(word, known)?;
    commands
        .find_subcommand(name)
        .is_none()
        .then(|| format!("`{}` isn't a command; {}", escape(word), question(name)))
}

/// Says why `exec --offline` requires `--dry-run`.
fn suggest_plan(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let is_offline = words.iter().any(|word| word == "--offline");
    if error.kind() != ErrorKind::MissingRequiredArgument
        || missing != &["--dry-run"]
        || !is_offline
    {
        return None;
    }
    let runbook = escape(&quoted(&named_runbook(words)?));
    Some(format!(
        "`--offline` plans for a simulated cluster, so there is nothing to run: add `--dry-run`, or use {}",
        PLAN.with(&format!("{runbook} ... --offline"))
    ))
}

/// A suggestion for an argument that may be meant for the runbook, as in `runbook restore FILE`.
fn suggest_parameter(
    error: &clap::Error,
    words: &[OsString],
    environment: &Environment,
) -> Option<String> {
    let (ErrorKind::UnknownArgument, Some(ContextValue::String(word))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    else {
        return None;
    };
    let runbook = named_runbook(words)?;
    let commands = Cli::command();
    let backups = commands.find_subcommand("backups")?;
    if runbook == "backup.etcdrb" && backups.find_subcommand(word).is_some() {
        return Some(format!(
            "`{word}` is a command of `runbook backups`, with an s; `runbook backup` saves a new backup"
        ));
    }
    let names = parameter_names(&runbook, environment)?;
    let runbook = escape(&quoted(&runbook));
    // The value may be a secret.
    let word = word.split('=').next()?;
    let name = word.trim_start_matches("--").replace('-', "_");
    if names.contains(&name) {
        return Some(format!("`{name}` is a parameter of {runbook}: pass it as `-e {name}=VALUE`"));
    }
    let parameters = if names.is_empty() {
        format!("; {runbook} has no parameters")
    } else {
        let names = names.join("`, `");
        format!(", and a parameter as `-e NAME=VALUE`; the parameters of {runbook} are `{names}`")
    };
    // clap suggests similar options.
    (!word.starts_with('-')).then(|| {
        format!(
            "unexpected argument `{}`: pass the inventory as `-i FILE`{parameters}",
            escape(word)
        )
    })
}

/// A suggestion for an option that only Ansible or another command has.
fn suggest_option(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else {
        return None;
    };
    let option = option.split('=').next()?;
    let is_plan = std::env::args_os().nth(1).is_some_and(|word| word == "plan");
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
    Some(format!("there is no `{option}`: {}", instead_of(option)?))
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
            escape(word)
        )
    })
}

/// A suggestion for an unknown command. Often it's the file of a shipped runbook.
fn suggest_exec(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    match jobs_named(word).as_slice() {
        [] => None,
        [job] => Some(format!(
            "`{}` is a runbook, not a command; run it with `{}`",
            job.file,
            job.command()
        )),
        jobs => {
            let commands: Vec<_> = jobs.iter().map(|job| format!("`{}`", job.command())).collect();
            Some(format!("`{}` isn't a command; run {}", escape(word), commands.join(" or ")))
        }
    }
}
