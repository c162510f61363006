//! `runbook exec` for many clusters.

mod backups;

use clap::Args;
use runbook_text::literal::duration;

use super::ExecArgs;
use crate::command::CommandResult;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::FleetArgs;
use crate::runbooks;

pub use backups::only_saves_snapshots;

#[derive(Args, Clone, Debug, Default)]
pub struct ExecFleetArgs {
    #[command(flatten)]
    pub clusters: FleetArgs,
    /// Start the backups of a fleet at different times within this duration
    #[arg(long, value_name = "DURATION", hide = true, value_parser = seconds)]
    pub spread: Option<u64>,
}

pub fn seconds(text: &str) -> Result<u64, &'static str> {
    let ms = if text == "0" { Some(0) } else { duration(text) };
    ms.map(|ms| ms / 1000)
        .ok_or("use a duration such as `90s`, `30m` or `2h`")
}

impl ExecFleetArgs {
    pub fn is_used(&self) -> Result<bool, Failure> {
        self.clusters
            .is_used_with(&[("--spread", self.spread.is_some())])?;
        self.clusters.is_used()
    }
}

fn usage(message: impl std::fmt::Display, help: &str) -> Failure {
    Failure::with_message(exit::USAGE, message, help.to_owned())
}

fn check_options(args: &ExecArgs) -> Result<(), Failure> {
    let for_one = [
        ("--step", args.step),
        ("--start-at-step", args.start_at_step.is_some()),
        ("--list-hosts", args.list_hosts),
        ("--override", !args.common.overrides.is_empty()),
    ];
    match for_one.iter().find(|(_, is_given)| *is_given) {
        Some((option, _)) => Err(usage(
            format!("`{option}` is for one cluster, not for a fleet"),
            "run that cluster on its own, with `-i INV`",
        )),
        None => Ok(()),
    }
}

/// Runs a runbook on the clusters that the command line names.
pub fn run(args: &ExecArgs, environment: &Environment) -> CommandResult {
    check_options(args)?;
    let checked = runbooks::read(&args.common.runbook, environment)?;
    if only_saves_snapshots(&checked) && !args.dry_run {
        return backups::run(args, environment);
    }
    Err(usage(
        "only backups can be run on a fleet",
        "run this on each cluster, with `-i INV`",
    ))
}
