//! `runbook show`.

mod fleet;

use clap::{Args, ValueEnum};
use runbook_model::event::Record;
use runbook_model::history::Overtaken;
use runbook_report::review::{Footer, html, markdown, review_run};
use runbook_report::run::replay;
use runbook_run::RunState;
use serde_json::json;

use super::CommandResult;
use crate::args::RunHostsArgs;
use crate::command_line::connection_flags;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::host_runs::{InventoryHosts, copy_failure, no_journal};
use crate::last_run::resolve_run;
use crate::output::{print, print_json};
use crate::overtaken::{overtaken_here, overtaken_on};
use crate::plan_file::read_if_fleet_plan;
use crate::runner;
use crate::stored_runs::{no_plan, runs_dir};

#[derive(Args, Clone, Debug)]
pub struct ShowArgs {
    /// Run ID, `last`, or the saved plan of a fleet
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

pub fn run(args: &ShowArgs, environment: &Environment) -> CommandResult {
    if let Some(file) = read_if_fleet_plan(&args.run)? {
        return fleet::show(args, file, environment).map(|()| exit::OK);
    }
    if !args.cluster.is_empty() {
        let message = "`--cluster` is for the saved plan of a fleet, not for a run";
        return Err(Failure::with_message(exit::USAGE, message, None));
    }
    let (run, records, overtaken) = runner::block_on(Box::pin(read(args, environment)))?;
    let page = || {
        let mut review = review_run(&records).ok_or_else(no_plan)?;
        if let Some(why) = &overtaken {
            review.mark_overtaken(why);
        }
        let command = format!(
            "runbook show {run}{} --format json",
            connection_flags(
                &args.hosts.inventory,
                &args.hosts.variables,
                &args.hosts.connection
            )
        );
        let footer = Footer {
            origin: Vec::new(),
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

/// The run's ID and records, and whether it's unfinished and overtaken. With `-i`, or if the run isn't
/// stored here, the hosts are asked, too.
async fn read(
    args: &ShowArgs,
    environment: &Environment,
) -> Result<(String, Vec<Record>, Option<Overtaken>), Failure> {
    let runs = runs_dir(environment);
    let (run, is_stored) = resolve_run(&args.run, &args.hosts, &runs, environment).await?;
    let local = is_stored.then(|| runs.read(&run)).transpose();
    let local = local.map_err(|e| Failure::journal(&e))?;
    if let Some(records) = local.clone().filter(|_| args.hosts.inventory.is_empty()) {
        let state = Some(RunState::fold(&records)).filter(|state| state.can_be_overtaken(false));
        let overtaken = state.and_then(|state| overtaken_here(&state, &runs));
        return Ok((run, records, overtaken));
    }
    let (hosts, survey) = InventoryHosts::of_run(&run, &args.hosts, environment).await?;
    let of_hosts = survey.newest(None).map_err(|error| copy_failure(&error))?;
    let copies = of_hosts.map(|copy| copy.records).into_iter().chain(local);
    let newest = copies.max_by_key(|records| (RunState::fold(records).turn, records.len()));
    let records = newest.ok_or_else(|| no_journal(&survey, &args.hosts))?;
    for error in survey.errors() {
        let warning = environment.stderr.warn("warning:");
        eprintln!("{warning} the latest records may be missing: {error}");
    }
    let state = RunState::fold(&records);
    let Some(plan) = state
        .plan
        .as_ref()
        .filter(|_| state.can_be_overtaken(false))
    else {
        return Ok((run, records, None));
    };
    let involved = survey.involved(Some(plan));
    let overtaken = overtaken_on(&involved, &hosts.world, plan, &runs).await;
    Ok((run, records, overtaken))
}
