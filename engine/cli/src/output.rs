//! Printing to standard output, and warnings to standard error.

use std::collections::BTreeSet;
use std::io::Write;

use runbook_model::history::UnfinishedRun;
use runbook_model::plan::Plan;
use runbook_report::plan::{html, human, json, markdown};
use runbook_report::review::Footer;
use runbook_report::style::Style;
use runbook_report::text::escape;

use crate::args::PlanFormat;
use crate::environment::Environment;
use crate::exit;
use crate::failure::{self, Failure};

/// Prints to standard output. A closed pipe (`| head`) isn't an error.
pub fn print(text: &str) -> Result<(), Failure> {
    if let Some(capture) = crate::capture::current() {
        capture.state().stdout += text;
        return Ok(());
    }
    crate::ticker::erase_line();
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

pub fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(&format!("{value:#}\n"))
}

/// Prints those that weren't printed before.
pub fn print_warnings<'a>(
    warnings: impl IntoIterator<Item = &'a (dyn miette::Diagnostic + 'a)>,
    environment: &Environment,
) {
    for warning in warnings {
        let text = failure::render(warning, environment.stderr);
        let is_new = |printed: &mut BTreeSet<String>| printed.insert(text.clone());
        if environment
            .printed
            .lock()
            .is_ok_and(|mut printed| is_new(&mut printed))
        {
            eprint!("{text}");
        }
    }
}

/// What the run is, and what to do about it.
pub fn describe_unfinished(run: &UnfinishedRun, style: Style) -> String {
    let (what, advice) = (escape(&run.describe()), escape(&run.advice()));
    format!("{}\n  {advice}\n", style.warn(what))
}

pub fn print_unfinished(run: &UnfinishedRun, environment: &Environment) {
    eprint!("{}", describe_unfinished(run, environment.stderr));
}

pub fn print_plan(
    plan: &Plan,
    format: PlanFormat,
    diff: bool,
    footer: &Footer,
    environment: &Environment,
) -> Result<(), Failure> {
    let internal =
        |error: &dyn std::fmt::Display| Failure::with_message(exit::INTERNAL, error, None);
    let text = match format {
        PlanFormat::Human => human(plan, environment.stdout, diff),
        PlanFormat::Markdown => markdown(plan, Some(footer)),
        PlanFormat::Html => html(plan, Some(footer)).map_err(|e| internal(&e))?,
        PlanFormat::Json => json(plan).map_err(|e| internal(&e))? + "\n",
    };
    print(&text)
}
