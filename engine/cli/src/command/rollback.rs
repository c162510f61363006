//! `runbook rollback`.

use clap::Args;
use runbook_operations::context::{Context, exit};
use runbook_operations::run::resume::roll_back;
use runbook_operations::run::way_back::instead_of_rollback;
use runbook_report::screen::Screen;

use super::CommandResult;
use crate::args::RunArgs;
use crate::ui::output::{print_failure, stderr_style};

#[derive(Args, Clone, Debug)]
pub struct RollbackArgs {
    #[command(flatten)]
    pub run: RunArgs,
    /// Show what would be undone, without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
}

pub fn run(args: &RollbackArgs, context: &Context) -> CommandResult {
    let failure = match roll_back_or_preview(args, context) {
        Err(failure) if failure.code == exit::REFUSED => failure,
        result => return result,
    };
    let Some(steps) = instead_of_rollback(&args.run.request(context)?, context) else {
        return Err(failure);
    };

    let code = print_failure(&failure);
    let mut screen = Screen::new(stderr_style(), false);
    *screen.steps_mut() = steps;
    eprint!("\n{}", screen.advice());
    Ok(code)
}

fn roll_back_or_preview(args: &RollbackArgs, context: &Context) -> CommandResult {
    if args.dry_run {
        return super::resume::dry_run(&args.run, true, context);
    }
    let request = args.run.request(context)?;
    let end = roll_back(&request, context)?;
    Ok(end.exit_code())
}
