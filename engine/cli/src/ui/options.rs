//! How the command line asks for plans and runs to be shown.

use clap::ValueEnum;
use runbook_report::plan::Detail;

#[derive(Clone, Copy, Debug, Default)]
pub struct ViewOptions {
    pub format: ProgressFormat,
    /// How often `-v` was given.
    pub verbose: u8,
    /// Whether plans show the diffs of files.
    pub diff: bool,
}

impl ViewOptions {
    pub const fn detail(self) -> Detail {
        Detail { verbose: self.verbose > 0, diff: self.diff }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PlanFormat {
    /// Text for a terminal
    #[value(alias = "table")]
    Human,
    /// Markdown for a pull request or ticket
    Markdown,
    /// JSON; the schema is docs/plan.schema.json
    Json,
    /// Self-contained HTML page
    Html,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ProgressFormat {
    /// The plan, then a live view on a terminal
    #[default]
    #[value(alias = "table")]
    Human,
    /// One line per finished step, then the result
    Quiet,
    /// For `repair`: only the steps that do something, and a live view if it is set.
    #[value(skip)]
    Brief { is_live: bool },
    /// One timestamped line per event
    Plain,
    /// One JSON object per event, on standard output
    Jsonl,
}
