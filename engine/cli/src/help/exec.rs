//! `runbook exec --help`: all options, by purpose.
//!
//! clap's long help takes three lines for each option, which is over 200 for `exec`. So this is the
//! layout of `-h`, with nothing left out.

use clap::{Arg, CommandFactory as _};

use super::{WIDTH, shared_headings, with_headings};
use crate::command::Cli;

/// Headings for the options that `exec` doesn't share with `status`.
const GROUPS: [(&str, &[&str]); 4] = [
    ("Preview options", &["dry-run", "diff", "offline", "given", "list-hosts", "syntax-check"]),
    ("Override options", &["override", "reason"]),
    ("Output options", &["format", "quiet"]),
    ("StatefulSet options", &["statefulset", "namespace", "context", "kubeconfig", "container"]),
];

pub fn all_options() -> Option<String> {
    let exec = Cli::command().find_subcommand("exec")?.clone();
    let exec = exec.mut_args(|option| option.hide_short_help(false));
    let mut exec = with_headings(exec, &shared_headings())
        .mut_args(in_group)
        .mut_arg("format", with_described_values)
        .bin_name("runbook exec")
        .max_term_width(WIDTH);
    Some(exec.render_help().to_string())
}

fn in_group(option: Arg) -> Arg {
    let name = option.get_long().unwrap_or_default();
    let group = GROUPS.iter().find(|(_, names)| names.contains(&name));
    match group.map(|(heading, _)| *heading) {
        Some(heading) => option.help_heading(heading),
        None => option,
    }
}

/// In this layout, clap would only list the names of the values.
fn with_described_values(option: Arg) -> Arg {
    let mut lines = vec![option.get_help().cloned().unwrap_or_default().to_string()];
    for value in option.get_possible_values() {
        let meaning = value.get_help().cloned().unwrap_or_default();
        lines.push(format!("- {}: {meaning}", value.get_name()));
    }
    let text = lines.join("\n") + "\n";
    option.help(text).hide_possible_values(true)
}
