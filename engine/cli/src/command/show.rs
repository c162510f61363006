//! `runbook show`.

use clap::{Args, ValueEnum};
use runbook_report::review::{Footer, html, markdown, review_run};
use runbook_report::run::replay;
use serde_json::json;

use super::CommandResult;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::output::{print, print_json};
use crate::stored_runs::{find_run, no_plan, runs_dir};

#[derive(Args, Clone, Debug)]
pub struct ShowArgs {
    /// Run ID, or `last`
    #[arg(value_name = "RUN")]
    pub run: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = ShowFormat::Table)]
    pub format: ShowFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ShowFormat {
    /// One timestamped line per event
    Table,
    /// Journal records as JSON
    Json,
    /// Markdown for a ticket
    Markdown,
    /// Self-contained HTML page
    Html,
}

pub fn run(args: &ShowArgs, environment: &Environment) -> CommandResult {
    let runs = runs_dir(environment);
    let run = find_run(&args.run, &runs)?;
    let records = runs.read(&run).map_err(|e| Failure::journal(&e))?;
    let page = || {
        let review = review_run(&records).ok_or_else(no_plan)?;
        let command = format!("runbook show {run} --format json");
        let footer = Footer {
            command,
            digest: None,
        };
        Ok::<_, Failure>((review, footer))
    };
    match args.format {
        ShowFormat::Json => print_json(&json!(records))?,
        ShowFormat::Table => print(&replay(&records))?,
        ShowFormat::Markdown => {
            let (review, footer) = page()?;
            print(&markdown(&review, Some(&footer)))?;
        }
        ShowFormat::Html => {
            let (review, footer) = page()?;
            let page = html(&review, Some(&footer));
            print(&page.map_err(|e| Failure::with_message(exit::INTERNAL, e, None))?)?;
        }
    }
    Ok(exit::OK)
}
