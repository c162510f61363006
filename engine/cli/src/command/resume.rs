//! `runbook resume`.

use clap::Args;
use runbook_model::advice::command::EXEC;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::run::resume::{ResumeOptions, preview, resume_run};
use runbook_report::rehearsal::table;

use super::CommandResult;
use super::refusal::Refusals;
use crate::args::RunArgs;
use crate::ui::ProgressFormat;
use crate::ui::input::check_can_ask_steps;
use crate::ui::output::{print, stdout_style};
use crate::ui::remaining_work::describe_dry_run;

#[derive(Args, Clone, Debug)]
pub struct ResumeArgs {
    #[command(flatten)]
    pub run: RunArgs,
    /// Show the steps that are left, without changing anything
    #[arg(short = 'C', long, visible_alias = "check")]
    pub dry_run: bool,
    /// Repeat shell commands whose outcome is unknown, or whose secret output is needed
    #[arg(long)]
    pub repeat_unknown: bool,
    /// Ask before each step; answering no stops the run again
    #[arg(long)]
    pub step: bool,
}

pub fn run(args: &ResumeArgs, context: &Context) -> CommandResult {
    if args.dry_run {
        return dry_run(&args.run, false, context);
    }
    check_can_ask_steps(args.step)?;
    let options =
        ResumeOptions { repeat_unknown: args.repeat_unknown, asks_before_each_step: args.step };
    let request = args.run.request(context)?;
    let resumed = resume_run(&request, options, context)?;
    if let Some(times) = &resumed.times {
        print(&table(times, stdout_style()))?;
    }
    let Some(last) = resumed.last else {
        return Ok(resumed.end.exit_code());
    };

    // Advice repeats the command of the later run that was refused.
    let command = EXEC.on("");
    let refusals = Refusals {
        request: &last.request,
        command: if args.step { command.flag("--step") } else { command },
        context: &last.context,
    };
    refusals.advise_on(|| Ok(last.result?.exit_code()))
}

pub(super) fn dry_run(args: &RunArgs, is_rollback: bool, context: &Context) -> CommandResult {
    if args.format == ProgressFormat::Jsonl {
        let help = "omit `--format jsonl`".to_owned();
        return Err(Failure::with_message(exit::USAGE, "a dry run has no events to print", help));
    }
    let request = args.request(context)?;
    let (plan, state, consent) = preview(&request, is_rollback, context)?;
    print(&describe_dry_run(&plan, &state, is_rollback, stdout_style()))?;
    print(&format!("{}\n", consent.describe()))?;
    Ok(exit::OK)
}
