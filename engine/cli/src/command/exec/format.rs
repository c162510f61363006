//! `--format` of `exec`, which shows a plan with `--dry-run`, and else the progress of a run.

use clap::ValueEnum;
use runbook_model::advice::command::SHOW;
use runbook_operations::context::{Failure, exit};

use super::ExecArgs;
use crate::ui::{PlanFormat, ProgressFormat};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ExecFormat {
    /// The plan, then a live view on a terminal
    #[value(alias = "table")]
    Human,
    /// One line per finished step, then the result
    Quiet,
    /// One timestamped line per event
    Plain,
    /// One JSON object per event, on standard output
    Jsonl,
    /// The plan as Markdown, for a pull request or ticket
    Markdown,
    /// The plan as JSON
    Json,
    /// The plan as a self-contained HTML page
    Html,
}

impl ExecArgs {
    pub fn progress_format(&self) -> ProgressFormat {
        if self.quiet {
            return ProgressFormat::Quiet;
        }
        match self.format {
            ExecFormat::Quiet => ProgressFormat::Quiet,
            ExecFormat::Plain => ProgressFormat::Plain,
            ExecFormat::Jsonl => ProgressFormat::Jsonl,
            _ => ProgressFormat::Human,
        }
    }

    pub(super) const fn plan_format(&self) -> PlanFormat {
        match self.format {
            ExecFormat::Markdown => PlanFormat::Markdown,
            ExecFormat::Json => PlanFormat::Json,
            ExecFormat::Html => PlanFormat::Html,
            _ => PlanFormat::Human,
        }
    }

    /// Refuses a format that the command wouldn't print, so that no script reads another one.
    pub(super) fn check_format(&self) -> Result<(), Failure> {
        let (message, help) = match self.format {
            ExecFormat::Markdown | ExecFormat::Json | ExecFormat::Html if !self.dry_run => (
                "markdown, json and html are formats of a plan, so they need --dry-run",
                &*format!(
                    "`--format jsonl` prints the events of a run, and {show} its result",
                    show = SHOW.with("last --format json")
                ),
            ),
            ExecFormat::Jsonl if self.dry_run => (
                "jsonl is the format of a run's events, and a dry run has no events",
                "`--format json` prints the plan",
            ),
            ExecFormat::Quiet | ExecFormat::Plain | ExecFormat::Jsonl if self.quiet => {
                ("the output format is given twice", "use either --format or -q")
            }
            _ => return Ok(()),
        };
        Err(Failure::with_message(exit::USAGE, message, help.to_owned()))
    }
}
