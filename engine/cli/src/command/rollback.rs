//! `runbook rollback`.

use clap::Args;
use runbook_operations::context::Context;
use runbook_operations::run::history::with_earlier_run;
use runbook_operations::run::resume::roll_back;

use super::CommandResult;
use crate::args::RunArgs;

#[derive(Args, Clone, Debug)]
pub struct RollbackArgs {
    #[command(flatten)]
    pub run: RunArgs,
    /// Show what would be undone, without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
}

pub fn run(args: &RollbackArgs, context: &Context) -> CommandResult {
    if args.dry_run {
        return super::resume::dry_run(&args.run, true, context);
    }
    let request = args.run.request(context)?;
    let end = roll_back(&request, context)
        .map_err(|failure| with_earlier_run(failure, &request, true, context))?;
    Ok(end.exit_code())
}
