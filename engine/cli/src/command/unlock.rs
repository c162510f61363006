//! `runbook unlock`.

use runbook_operations::context::{Context, exit};
use runbook_operations::run::unlock::unlock;

use super::CommandResult;
use crate::args::RunArgs;
use crate::ui::exit_line;

pub fn run(args: &RunArgs, context: &Context) -> CommandResult {
    unlock(&args.request(context)?, context)?;
    exit_line::note_change();
    Ok(exit::OK)
}
