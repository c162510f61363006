//! `runbook plan diff`.

use std::path::{Path, PathBuf};

use clap::Args;
use runbook_operations::context::{Failure, exit};
use runbook_operations::inputs::plan_file::{read, timestamp};
use runbook_plan::{PlanFile, diff_plans, source_text_diff};
use runbook_report::text::{escape, escape_lines};

use crate::command::CommandResult;
use crate::ui::notices::format_drift;
use crate::ui::output::{print, stdout_style};

#[derive(Args, Clone, Debug)]
pub struct DiffArgs {
    /// First saved plan
    #[arg(value_name = "A")]
    pub first: PathBuf,
    /// Second saved plan
    #[arg(value_name = "B")]
    pub second: PathBuf,
}

/// Ignores times and run IDs.
pub fn run(args: &DiffArgs) -> CommandResult {
    let first = read(&args.first)?;
    let second = read(&args.second)?;
    let found = diff_plans(&first.saved, &second.saved)
        .map_err(|error| Failure::with_message(exit::INTERNAL, error, None))?;
    if found.is_empty() {
        eprintln!("the plans are the same, made {} and {}", origin(&first), origin(&second));
        return Ok(exit::OK);
    }
    let head = |sign: &str, file: &Path, plan: &PlanFile| {
        let name = file.display().to_string();
        format!("{sign} {}  {}\n", escape(&name), origin(plan))
    };
    let mut out = head("---", &args.first, &first) + &head("+++", &args.second, &second);
    out += &format_drift(&found, stdout_style());
    let texts = source_text_diff(&first.saved.plan.sources, &second.saved.plan.sources);
    if !texts.is_empty() {
        out += &format!("\n{}", escape_lines(&texts));
    }
    print(&out)?;
    Ok(exit::WOULD_CHANGE)
}

fn origin(plan: &PlanFile) -> String {
    let by = escape(&plan.saved.operator);
    format!("{} by {by}, digest {}", timestamp(plan.saved.made_s), plan.digest)
}
