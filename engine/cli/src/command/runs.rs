//! `runbook runs`.

use clap::Args;
use runbook_model::history::RunSummary;
use runbook_model::units::time;
use runbook_report::text::escape;
use runbook_run::summarize;
use serde_json::{Value as Json, json};

use super::CommandResult;
use crate::args::{Format, RunHostsArgs};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::host_runs::history;
use crate::output::{print, print_json};
use crate::runner;
use crate::stored_runs::{runs_dir, unreadable};

#[derive(Args, Clone, Debug)]
pub struct RunsArgs {
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

enum Row {
    Run(Box<RunSummary>),
    /// Listed too: someone has to look at its journal.
    Unreadable {
        run: String,
        error: String,
    },
}

/// Lists the runs of the inventory's cluster, or else those stored on this machine; oldest first.
pub fn run(args: &RunsArgs, environment: &Environment) -> CommandResult {
    let rows = match args.hosts.inventory.is_empty() {
        true => stored_here(environment)?,
        false => {
            let runs = runner::block_on(Box::pin(history(&args.hosts, environment)))?;
            runs.into_iter().map(|run| Row::Run(run.into())).collect()
        }
    };
    match args.format {
        Format::Json => print_json(&rows.iter().map(Row::json).collect())?,
        Format::Table => print(&rows.iter().map(Row::text).collect::<String>())?,
    }
    Ok(exit::OK)
}

fn stored_here(environment: &Environment) -> Result<Vec<Row>, Failure> {
    let runs = runs_dir(environment);
    let row = |run: String| match runs.read(&run) {
        Ok(records) => Row::Run(Box::new(summarize(&records).unwrap_or(RunSummary {
            run,
            ..RunSummary::default()
        }))),
        Err(error) => Row::Unreadable {
            run,
            error: error.to_string(),
        },
    };
    Ok(runs
        .list()
        .map_err(unreadable)?
        .into_iter()
        .map(row)
        .collect())
}

impl Row {
    fn json(&self) -> Json {
        match self {
            Self::Run(summary) => json!(summary),
            Self::Unreadable { run, error } => json!({ "run": run, "error": error }),
        }
    }

    fn text(&self) -> String {
        let summary = match self {
            Self::Run(summary) => summary,
            Self::Unreadable { run, error } => return format!("{run:<40} {}\n", escape(error)),
        };
        let end = json!(summary.end);
        let mut lines = vec![format!(
            "{:<40} {:<14} {:<20} {}  {}",
            summary.run,
            summary.cluster,
            summary.operator,
            time(summary.started_ms / 1_000),
            end["end"].as_str().unwrap_or("not finished")
        )];
        let overrides = summary.overrides.iter();
        lines.extend(overrides.map(|(name, reason)| format!("  override {name}: {reason}")));
        let later = summary.continued_by.iter();
        lines.extend(later.map(|operator| format!("  continued by {operator}")));
        let unlocked_by = summary.unlocked_by.iter();
        lines.extend(unlocked_by.map(|operator| format!("  unlocked by {operator}")));
        // A line break in a reason must not pass for another run.
        let escaped = lines
            .iter()
            .map(|line| escape(&line.replace('\n', " ")) + "\n");
        escaped.collect()
    }
}
