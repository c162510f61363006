//! `runbook runs`.

use clap::Args;
use runbook_report::text::escape;
use runbook_run::RunState;
use serde_json::json;

use super::CommandResult;
use crate::args::Format;
use crate::environment::Environment;
use crate::exit;
use crate::output::{print, print_json};
use crate::stored_runs::{runs_dir, unreadable};

#[derive(Args, Clone, Debug)]
pub struct RunsArgs {
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    pub format: Format,
}

/// Lists the runs stored on this machine, oldest first.
pub fn run(args: &RunsArgs, environment: &Environment) -> CommandResult {
    let runs = runs_dir(environment);
    let mut rows = Vec::new();
    for run in runs.list().map_err(unreadable)? {
        // Corrupt journals are listed too: someone has to look at them.
        let row = match runs.read(&run) {
            Ok(records) => {
                let state = RunState::fold(&records);
                let plan = state.plan.as_deref();
                json!({
                    "run": run, "runbook": plan.map(|p| &p.runbook), "cluster": plan.map(|p| &p.cluster), "end": state.ended,
                    "operator": state.operator,
                })
            }
            Err(error) => json!({ "run": run, "error": error.to_string() }),
        };
        rows.push(row);
    }
    match args.format {
        Format::Json => print_json(&json!(rows))?,
        Format::Table => {
            for row in &rows {
                let text = |key: &str| row[key].as_str().unwrap_or("").to_owned();
                let end = row["end"]["end"]
                    .as_str()
                    .map_or_else(|| "not finished".to_owned(), str::to_owned);
                let end = if row["error"].is_null() {
                    end
                } else {
                    text("error")
                };
                print(&format!(
                    "{:<40} {:<14} {:<20} {end}\n",
                    text("run"),
                    text("cluster"),
                    escape(&text("operator"))
                ))?;
            }
        }
    }
    Ok(exit::OK)
}
