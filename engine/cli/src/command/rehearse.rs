//! `runbook rehearse`.

use clap::builder::ArgPredicate;
use clap::{Arg, Args, ValueEnum};
use runbook_model::units::duration;
use runbook_operations::context::{Context, exit};
use runbook_operations::fleet::rehearsals::FleetRehearsals;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::run::rehearsal::{
    Rehearsal, clean_rehearsals, plan_rehearsal, run_rehearsal,
};
use runbook_operations::run::start::dry_run_result;
use runbook_report::plan::human;
use runbook_report::rehearsal::{RehearsalTimes, table};
use serde_json::json;

use super::CommandResult;
use crate::args::RunbookArgs;
use crate::args::fleet::FleetArgs;
use crate::ui::outcomes::{ClusterRow, Outcomes};
use crate::ui::output::{print, print_json, stdout_style};
use crate::ui::{ProgressFormat, ViewOptions};

#[derive(Args, Clone, Debug)]
#[command(
    mut_arg("runbook", optional_with_clean),
    after_help = "\
Examples:
  runbook rehearse restore.etcdrb -i prod.inv -e snapshot=backup.db
  runbook rehearse restore.etcdrb -i prod.inv -e snapshot=backup.db --format json > times.json
  runbook rehearse --clean -i prod.inv       # clean up after a killed rehearsal

Uploads the snapshot to every host, restores it next to the real data directory, starts the copy
as a cluster of its own, reads the data back, then removes everything. Nothing of the running
cluster is touched: no service, configuration, data or port. The times are printed at the end."
)]
pub struct RehearseArgs {
    #[command(flatten)]
    pub common: RunbookArgs,
    #[command(flatten)]
    pub fleet: FleetArgs,
    /// Show the plan without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Remove files left on the hosts by killed rehearsals from this control node; takes no runbook
    #[arg(long, conflicts_with_all = ["runbook", "extra", "overrides", "dry_run"])]
    pub clean: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = RehearseFormat::Human)]
    pub format: RehearseFormat,
    /// Same as `--format quiet`
    #[arg(short, long, conflicts_with = "format")]
    pub quiet: bool,
    /// Use a client certificate from a member's host without asking
    #[arg(short, long, overrides_with = "yes")]
    pub yes: bool,
}

/// `--clean` conflicts with the runbook, so clap doesn't require one. Its name is empty then.
fn optional_with_clean(runbook: Arg) -> Arg {
    runbook.default_value_if("clean", ArgPredicate::IsPresent, "")
}

/// The times come last, on standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RehearseFormat {
    /// The plan, a live view on a terminal, then a table of times
    #[value(alias = "table")]
    Human,
    /// One line per finished step, then a table of times
    Quiet,
    /// One timestamped line per event, then a table of times
    Plain,
    /// One line per finished step, then the times as JSON
    Json,
}

impl RehearseArgs {
    pub const fn view(&self) -> ViewOptions {
        self.common.view(match self.format {
            RehearseFormat::Human if !self.quiet => ProgressFormat::Human,
            RehearseFormat::Plain => ProgressFormat::Plain,
            _ => ProgressFormat::Quiet,
        })
    }
}

pub fn run(args: &RehearseArgs, context: &Context) -> CommandResult {
    if args.yes {
        context.allow_host_certificate();
    }
    let request = args.common.request();
    if args.fleet.is_used()? {
        return run_on_fleet(args, &request, context);
    }
    if args.clean {
        if clean_rehearsals(&request, None, context)? == 0 {
            eprintln!("no rehearsal from this control node left anything on these hosts");
        }
        return Ok(exit::OK);
    }
    if args.dry_run {
        let planned = plan_rehearsal(&request, context)?;
        print(&human(&planned.plan, stdout_style(), args.common.detail()))?;
        return dry_run_result(&planned, None, context);
    }
    let Rehearsal { end, times } = run_rehearsal(&request, context)?;
    match times {
        Some(times) if args.format == RehearseFormat::Json => print_json(&json!(times))?,
        Some(times) if times.has_measurements() => {
            print(&format!("\n{}", table(&times, stdout_style())))?
        }
        _ => {}
    }
    Ok(end.exit_code())
}

fn run_on_fleet(args: &RehearseArgs, runbook: &RunbookRequest, context: &Context) -> CommandResult {
    let fleet = FleetRehearsals { runbook, selection: &args.fleet.selection(), context };
    let row = |code, note: &str| match code {
        exit::OK => ClusterRow::new(code, note),
        _ => ClusterRow::new(code, "the restore isn't proven"),
    };
    let outcomes = if args.clean {
        Outcomes::new(fleet.clean()?, |_| row(exit::OK, ""))
    } else if args.dry_run {
        Outcomes::new(fleet.dry_run()?, |code| row(code, "no guard refuses it"))
    } else {
        Outcomes::new(fleet.run()?, |Rehearsal { end, times }| ClusterRow {
            json: json!(times),
            ..row(end.exit_code(), &times.as_ref().map(estimate).unwrap_or_default())
        })
    };
    match args.format {
        RehearseFormat::Json => outcomes.print_json("rehearsal"),
        _ => outcomes.print_table(&[]),
    }
}

fn estimate(times: &RehearsalTimes) -> String {
    match times.estimate_ms {
        Some(ms) => format!("the rehearsed steps of a restore take {}", duration(ms)),
        None => times.no_estimate.clone().unwrap_or_default(),
    }
}
