//! `runbook show`.

mod fleet;
mod saved_plan;

use clap::{Args, ValueEnum};
use runbook_model::advice::command::SHOW;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::command_line::{connection_flags, continuation_flags};
use runbook_operations::inputs::plan_file::{read_if_fleet_plan, read_if_plan};
use runbook_operations::inputs::stored_runs::no_plan;
use runbook_operations::run::history::{RecordedRun, read_run};
use runbook_report::impact::Impact;
use runbook_report::review::{Footer, html, markdown, review_run};
use runbook_report::run::{Tracker, journal_json, replay};

use super::CommandResult;
use crate::args::RunHostsArgs;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct ShowArgs {
    /// Run ID, `last`, or the file of a saved plan
    #[arg(value_name = "RUN")]
    pub run: String,
    #[command(flatten)]
    pub hosts: RunHostsArgs,
    /// Only ask the clusters of a fleet's plan whose names match
    #[arg(long, value_name = "PATTERN")]
    pub cluster: Vec<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = ShowFormat::Table)]
    pub format: ShowFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ShowFormat {
    /// One timestamped line per event
    #[value(alias = "human")]
    Table,
    /// Journal records as JSON
    Json,
    /// Markdown for a ticket
    Markdown,
    /// Self-contained HTML page
    Html,
}

pub fn run(args: &ShowArgs, context: &Context) -> CommandResult {
    if let Some(file) = read_if_fleet_plan(&args.run)? {
        return fleet::show(args, file, context).map(|()| exit::OK);
    }
    if !args.cluster.is_empty() {
        let message = "`--cluster` is for the saved plan of a fleet, not for a run";
        return Err(Failure::with_message(exit::USAGE, message, None));
    }
    if let Some(file) = read_if_plan(&args.run)? {
        return saved_plan::show(args, file, context).map(|()| exit::OK);
    }
    let hosts = args.hosts.request(context)?;
    let RecordedRun { run, records, overtaken } = read_run(&args.run, &hosts, context)?;
    let page = || {
        let reach = connection_flags(&hosts.inventory, &hosts.variables, &hosts.connection);
        let plan = Tracker::fold(&records).plan.ok_or_else(no_plan)?;
        let flags = continuation_flags(reach.clone(), &hosts.variables, &plan, context);
        let mut review =
            review_run(&records, args.hosts.connection.detail(), &flags).ok_or_else(no_plan)?;
        if let Some(why) = &overtaken {
            review.mark_overtaken(why);
        }
        let command = SHOW.on(reach).operand(&run).option("--format", "json").to_string();
        let footer = Footer { origin: Vec::new(), command, digest: None };
        Ok::<_, Failure>((review, footer))
    };
    let mut impact = Impact::of_journal(&records);
    if let Some(impact) = impact.as_mut().filter(|_| overtaken.is_some()) {
        impact.mark_overtaken();
    }
    match args.format {
        ShowFormat::Json => print_json(&journal_json(&records, impact.as_ref()))?,
        ShowFormat::Table => {
            let lines = impact.map(|impact| impact.text(stdout_style()));
            print(&format!("{}\n{}", replay(&records), lines.unwrap_or_default()))?;
        }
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
