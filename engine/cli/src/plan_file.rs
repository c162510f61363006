//! Plan files: saved by `runbook plan -o`, run by `runbook exec FILE`, compared by `runbook plan
//! diff`.
//!
//! The run ID is chosen when the plan is saved. It's part of paths on the hosts and of the token of
//! a new cluster, so with a later ID, the run would differ from what was reviewed. Receipts on the
//! hosts are stored under it too, which shows any machine that the plan was already used.

use std::io::Read as _;
use std::path::Path;

use jiff::Timestamp;
use runbook_model::format::Newer;
use runbook_plan::{Drift, DriftLocation, PlanFile, PlanFileError, is_plan_file, read_plan_file};
use runbook_report::style::Style;
use runbook_report::text::{escape, escape_lines, wrap};
use runbook_text::limited;

use crate::args::RunbookArgs;
use crate::exit;
use crate::failure::Failure;

/// Reads a plan file; none if the file is something else, such as a runbook.
pub fn read_if_plan(name: &str) -> Result<Option<PlanFile>, Failure> {
    if looks_like_plan(Path::new(name)) {
        read(Path::new(name)).map(Some)
    } else {
        Ok(None)
    }
}

/// Looks at the content, not the extension.
pub fn looks_like_plan(path: &Path) -> bool {
    let mut start = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(64).read_to_end(&mut start))
        .is_ok()
        && is_plan_file(&start)
}

pub fn read(path: &Path) -> Result<PlanFile, Failure> {
    let shown = path.display();
    let text = limited::read_text(path, limited::PLAN)
        .map_err(|error| Failure::input(format!("cannot read `{shown}`: {error}"), None))?;
    read_plan_file(&text).map_err(|error| unreadable(&shown.to_string(), &error))
}

pub fn refuse_plan(args: &RunbookArgs) -> Result<(), Failure> {
    if !looks_like_plan(Path::new(&args.runbook)) {
        return Ok(());
    }
    Err(Failure::with_message(
        exit::USAGE,
        format!("`{}` is a saved plan, not a runbook", args.runbook),
        "check it with `runbook exec FILE -C`, run it with `runbook exec FILE`".to_owned(),
    ))
}

/// An unreadable plan file is bad input. An edited one isn't the plan that was approved.
fn unreadable(file: &str, error: &PlanFileError) -> Failure {
    let (code, help) = match error {
        PlanFileError::Form { .. } => (
            exit::BAD_INPUT,
            "save a plan with `runbook plan ... -o FILE`; a runbook doesn't start with `{`",
        ),
        PlanFileError::Newer(_) => (exit::BAD_INPUT, Newer::HELP),
        PlanFileError::Edited { .. } => (
            exit::STALE,
            "saved plans can't be edited: make a new one and have it approved",
        ),
    };
    Failure::with_message(code, format!("`{file}`: {error}"), help.to_owned())
}

/// Differences, grouped by place.
pub fn format_drift(drifts: &[Drift], style: Style) -> String {
    let mut out = String::new();
    let mut place: Option<&DriftLocation> = None;
    for drift in drifts {
        if place != Some(&drift.location) {
            out += &format!("{}\n", style.bold(escape(&drift.location.to_string())));
            place = Some(&drift.location);
        }
        // Text from a host must stay on one line.
        let text = escape_lines(&drift.to_string()).replace('\n', " ");
        out += &(wrap(&format!("  {text}"), style.width, "    ") + "\n");
    }
    out
}

pub fn timestamp(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |at| at.to_string())
}
