//! `runbook explain`.

mod encoding;
mod log;
mod piped;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use clap::Args;
use runbook_diagnosis::explain::{finding, log_line};
use runbook_dsl::explain;
use runbook_dsl::explain::{did_you_mean, explain_own_guard, overview};
use runbook_dsl::jobs::Job;
use runbook_model::shell::quote;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::library::jobs_named;
use runbook_report::text::{escape, wrap_lines};
use runbook_text::limited;
use runbook_text::suggest;

use super::CommandResult;
use crate::topics;
use crate::ui::output::{print, stdout_style};

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook explain 'database space exceeded'
  journalctl -u etcd | runbook explain -    # each distinct error once, the fatal ones first")]
pub struct ExplainArgs {
    /// An error message or a log of etcd in quotes, `-` for a log on standard input, a finding, a shipped runbook, a word of the language or of Ansible, a variable, or an error code
    pub word: Vec<String>,
}

pub fn run(args: &ExplainArgs, context: &Context) -> CommandResult {
    if args.word.is_empty() {
        if piped::is_log() {
            return log::explain(&log::read_stdin()?);
        }
        print(&(overview() + &topics::overview()))?;
        return Ok(exit::OK);
    }
    let word = args.word.join(" ");
    if word == "-" {
        return log::explain(&log::read_stdin()?);
    }
    if let Some(summary) = log::read_pasted(&word) {
        return log::explain(&summary);
    }
    let mut text = built_in(&word);
    if text.is_empty() {
        text = own_guards(&word, &context.environment.runbook_path);
    }
    if text.is_empty() {
        return Err(unknown(&word));
    }
    if std::io::stdout().is_terminal() {
        text = wrap_lines(&text, stdout_style().width);
    }
    print(&text)?;
    Ok(exit::OK)
}

/// The explanation of a word that runbook itself defines. Empty if there is none.
pub fn built_in(word: &str) -> String {
    // `restore` is both a runbook and a verb.
    let mut entries: Vec<_> = jobs_named(word).iter().map(Job::explain).collect();
    entries.extend(explain(word).or_else(|| topics::explain(word)));
    let mut text = entries.join("\n");
    // `other-cluster` is both an override and a finding.
    let mut found = finding(word);
    if text.is_empty() && found.is_empty() {
        found = log_line(word);
    }
    text.extend(found.iter().map(|(heading, meaning)| topics::entry(heading, meaning)));
    text
}

/// The guards with this name in the runbooks and libraries of the working directory and RUNBOOK_PATH.
fn own_guards(name: &str, runbook_path: &[PathBuf]) -> String {
    let roots = runbook_path.iter().map(PathBuf::as_path);
    let dirs =
        [Path::new(".")].into_iter().chain(roots).flat_map(|dir| [dir.to_owned(), dir.join("lib")]);
    let entries = dirs.flat_map(std::fs::read_dir).flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    files
        .retain(|path| path.extension().is_some_and(|ending| ending == "etcdrb") && path.is_file());
    files.sort();
    let explanations = files.iter().filter_map(|path| {
        let text = limited::read_text(path, limited::SMALL_FILE).ok()?;
        let file = path.strip_prefix(".").unwrap_or(path).to_string_lossy();
        explain_own_guard(name, &escape(&file), &text)
    });
    explanations.collect::<Vec<_>>().join("\n")
}

fn unknown(word: &str) -> Failure {
    if word.contains(char::is_whitespace) {
        return Failure::input("this line has no known error message", log::HELP.to_owned());
    }
    if Path::new(word).is_file() {
        let help = format!("to explain a log, run `runbook explain - < {}`", quote(word));
        return Failure::input(format!("nothing is named `{word}`"), help);
    }
    if word.starts_with("runbook::") && !word.starts_with("runbook::check::") {
        let help =
            "`explain` covers the errors of `runbook check`; for this one, see its `help` line";
        return Failure::input(format!("there is no explanation of `{word}`"), help.to_owned());
    }
    let help = did_you_mean(word)
        .map_or_else(|| "`runbook explain` lists all words".to_owned(), suggest::question);
    Failure::input(format!("nothing is named `{word}`"), help)
}
