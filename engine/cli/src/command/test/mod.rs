//! `runbook test`: runs tests with the real planner and executor in a simulated world.

mod ca;
mod cluster;
mod expectations;
mod files;
mod inventory;
mod report;
mod simulated_run;

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use rayon::prelude::*;
use runbook_dsl::checked::{CheckedFile, CheckedRunbook};
use runbook_dsl::test_spec::Test;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::inputs::library::find;
use runbook_operations::inputs::runbooks::check_source;

use self::expectations::FailedExpectation;
use self::report::TestReport;
use super::CommandResult;
use crate::ui::output::{print, print_json, stdout_style};

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook test my-own.etcdrb
  runbook test my-own.etcdrb --name corrupt
  runbook test playbooks/*.etcdrb --format junit > tests.xml

Uses the real planner and executor with simulated hosts: needs no inventory, reads and writes no
other files. `runbook explain test` shows how to write one. Exit codes: 0 passed, 2 failed,
10 bad input.")]
pub struct TestArgs {
    /// Paths of runbooks, or names of shipped ones
    #[arg(value_name = "FILES", required = true)]
    pub files: Vec<String>,
    /// Run only tests whose name contains this
    #[arg(long, value_name = "PATTERN")]
    pub name: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = TestFormat::Human)]
    pub format: TestFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TestFormat {
    /// Text for a terminal
    #[value(alias = "table")]
    Human,
    /// JUnit XML for CI
    Junit,
    /// JSON for scripts
    Json,
}

struct TestFile {
    name: String,
    /// None for a library.
    runbook: Option<CheckedRunbook>,
}

/// The result of a test.
pub(super) struct TestResult {
    test: String,
    duration: Duration,
    failures: Vec<FailedExpectation>,
}

/// Exits with 0 if all tests pass, 2 if one fails, 10 if a file can't be read or checked.
pub fn run(args: &TestArgs, context: &Context) -> CommandResult {
    let files = read(args, context)?;
    let chosen: Vec<(usize, &CheckedRunbook, &Test)> = files
        .iter()
        .enumerate()
        .filter_map(|(index, file)| Some((index, file.runbook.as_ref()?)))
        .flat_map(|(index, runbook)| runbook.tests().iter().map(move |test| (index, runbook, test)))
        .filter(|(_, _, test)| is_selected(args, &test.name.value))
        .collect();
    if let Some(pattern) = args.name.as_ref().filter(|_| chosen.is_empty()) {
        return Err(Failure::input(
            format!("no test name contains `{pattern}`"),
            list_tests(&files),
        ));
    }
    let results: Vec<(usize, Result<TestResult, Failure>)> =
        chosen.par_iter().map(|(index, runbook, test)| (*index, run_test(runbook, test))).collect();
    let mut report = TestReport::new(files.iter().map(|file| file.name.clone()));
    for (index, result) in results {
        report.add(index, result?);
    }
    match args.format {
        TestFormat::Human => {
            print(&report.human(stdout_style()))?;
            context.warn_about(report.diagnostics());
            print(&report.summary(stdout_style()))?;
        }
        TestFormat::Junit => print(&report.junit())?,
        TestFormat::Json => print_json(&report.json())?,
    }
    Ok(if report.failed() == 0 { exit::OK } else { exit::TEST_FAILED })
}

fn is_selected(args: &TestArgs, name: &str) -> bool {
    let pattern = args.name.as_ref();
    pattern.is_none_or(|pattern| name.to_lowercase().contains(&pattern.to_lowercase()))
}

fn list_tests(files: &[TestFile]) -> String {
    let runbooks = files.iter().filter_map(|file| file.runbook.as_ref());
    let names: Vec<_> = runbooks
        .flat_map(|runbook| runbook.tests())
        .map(|test| format!("`{}`", test.name.value))
        .collect();
    if names.is_empty() {
        "these files have no tests; `runbook explain test` shows how to write one".to_owned()
    } else {
        format!("the tests are {}", names.join(", "))
    }
}

/// Reads and checks all files, and reports the errors of all of them.
fn read(args: &TestArgs, context: &Context) -> Result<Vec<TestFile>, Failure> {
    let mut files = Vec::new();
    let mut errors = Vec::new();
    for file in &args.files {
        let found = find(file, &context.environment.runbook_path)?;
        match check_source(&found, &context.environment.runbook_path) {
            Ok((checked, warnings)) => {
                context.warn_about(warnings.iter().map(|w| w as &dyn miette::Diagnostic));
                let runbook = match checked {
                    CheckedFile::Runbook(runbook) => Some(*runbook),
                    CheckedFile::Library(_) => None,
                };
                files.push(TestFile { name: found.name, runbook });
            }
            Err(diagnostics) => errors.extend(diagnostics),
        }
    }
    if errors.is_empty() { Ok(files) } else { Err(Failure::all(exit::BAD_INPUT, errors)) }
}

fn run_test(runbook: &CheckedRunbook, test: &Test) -> Result<TestResult, Failure> {
    let start = Instant::now();
    let run = simulated_run::run(runbook, test)?;
    Ok(TestResult {
        test: test.name.value.clone(),
        failures: expectations::failures(runbook, test, &run),
        duration: start.elapsed(),
    })
}
