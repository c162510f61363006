//! `runbook rehearse --fleet`.

use runbook_model::units::duration;

use super::{RehearseArgs, RehearseFormat, clean, nothing_to_rehearse};
use crate::command::CommandResult;
use crate::environment::Environment;
use crate::fleet::{Fleet, FleetArgs, Interrupt, Outcomes};
use crate::{capture, exit, runbooks};

/// Each rehearsal sends a whole snapshot to every member.
const DEFAULT_PARALLEL: usize = 5;

/// A rehearsal changes nothing of its cluster, so one that fails doesn't stop the others.
pub fn run(args: &RehearseArgs, environment: &Environment) -> CommandResult {
    if !args.clean {
        let checked = runbooks::read(&args.common.runbook, environment)?;
        if !runbook_plan::restores_data(&checked) {
            return Err(nothing_to_rehearse(checked.name(), &args.common));
        }
    }
    let mut fleet = Fleet::for_runbook(&args.fleet, &args.common, environment)?;
    if args.fleet.parallel.is_none() {
        fleet.workers.count = fleet.workers.count.min(DEFAULT_PARALLEL);
    }
    // Two rehearsals on one host would distort each other's times.
    fleet.workers.per_machine = 1;
    Interrupt::watch()?;
    let outcomes = Outcomes(fleet.each(|cluster, environment| {
        Interrupt::check()?;
        let args = RehearseArgs {
            common: cluster.runbook_args(&args.common),
            fleet: FleetArgs::default(),
            format: RehearseFormat::Json,
            ..args.clone()
        };
        let code = match args.clean {
            true => clean(&args, Some(&cluster.name), environment)?,
            false => super::run(&args, environment)?,
        };
        Ok(match code {
            exit::OK if args.dry_run => (code, "no guard refuses it".to_owned()),
            code => (code, note(code)),
        })
    }));
    match args.format {
        RehearseFormat::Json => outcomes.print_json("rehearsal"),
        _ => outcomes.print_table(&["NOTE"], environment),
    }
}

/// From the times that this cluster's rehearsal has printed.
fn note(code: u8) -> String {
    if code != exit::OK {
        return "the restore isn't proven".to_owned();
    }
    let printed = capture::current().map(|capture| capture.state().stdout.clone());
    let times: serde_json::Value =
        serde_json::from_str(&printed.unwrap_or_default()).unwrap_or_default();
    match times["estimate_ms"].as_u64() {
        Some(ms) => format!("the rehearsed steps of a restore take {}", duration(ms)),
        None => times["no_estimate"].as_str().unwrap_or_default().to_owned(),
    }
}
