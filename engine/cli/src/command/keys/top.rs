//! `runbook keys top`.

use clap::{Args, ValueEnum};
use runbook_keys::{Grouping, Measure, Usage, largest};
use runbook_kubernetes::to_json;
use runbook_model::units::bytes;
use runbook_operations::context::Context;
use serde_json::{Value, json};

use super::source::SourceArgs;
use super::{SelectionArgs, name};
use crate::args::Format;
use crate::command::CommandResult;
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
pub struct TopArgs {
    #[command(flatten)]
    keys: SelectionArgs,
    /// What each line counts
    #[arg(long, value_enum, default_value_t = By::Prefix)]
    by: By,
    /// What comes first
    #[arg(long, value_enum, default_value_t = Sort::Size)]
    sort: Sort,
    /// Number of lines
    #[arg(long, value_name = "N", default_value_t = 20)]
    lines: usize,
    #[command(flatten)]
    source: SourceArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum By {
    Prefix,
    Namespace,
    Key,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Sort {
    Size,
    Keys,
    Writes,
}

pub fn run(args: &TopArgs, context: &Context) -> CommandResult {
    let (grouping, title) = match args.by {
        By::Prefix => (Grouping::Prefix, "PREFIX"),
        By::Namespace => (Grouping::Namespace, "NAMESPACE"),
        By::Key => (Grouping::Key, "KEY"),
    };
    let measure = match args.sort {
        Sort::Size => Measure::Size,
        Sort::Keys => Measure::Keys,
        Sort::Writes => Measure::Writes,
    };
    args.source.read(context, |_, keyspace| {
        let selection = args.keys.selection();
        let (groups, total) = largest(keyspace, &selection, (grouping, measure), args.lines)?;
        let oldest = keyspace.history.oldest_revision();
        let last = keyspace.revision;
        if args.format == Format::Json {
            let json = json!({
                "oldest_revision": oldest,
                "revision": last,
                "total": usage_json(&total),
                "groups": groups.iter().map(usage_json).collect::<Value>(),
            });
            return print(&(to_json(&json, true) + "\n"));
        }
        let mut text = format!("      KEYS        LIVE     HISTORY      WRITES  {title}\n");
        for group in &groups {
            let name = if group.name.is_empty() { "(none)".to_owned() } else { name(&group.name) };
            text += &line(group, &name);
        }
        print(&(text + &line(&total, &format!("(all, revisions {oldest} to {last})"))))
    })
}

fn line(usage: &Usage, name: &str) -> String {
    let live = bytes(usage.live_bytes);
    let history = bytes(usage.history_bytes);
    format!("{:>10}  {live:>10}  {history:>10}  {:>10}  {name}\n", usage.keys, usage.writes)
}

fn usage_json(usage: &Usage) -> Value {
    json!({
        "name": (!usage.name.is_empty()).then(|| name(&usage.name)),
        "keys": usage.keys,
        "live_bytes": usage.live_bytes,
        "history_bytes": usage.history_bytes,
        "writes": usage.writes,
    })
}
