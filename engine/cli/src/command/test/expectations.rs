//! Compares a test's expectations with what happened. Each failure is reported at its line.

use std::fmt;

use miette::{LabeledSpan, NamedSource, SourceCode};
use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::diagnostic::line_column;
use runbook_dsl::span::Span;
use runbook_dsl::test_spec::{Expectation, HostFile, ProgramPattern, RunOutcome, Test};
use runbook_model::host::HostName;

use super::simulated_run::{GuardRefusal, SimulatedRun};
use crate::command::simulated::files::is_new_backup;

/// Number of events shown with a failure.
const MAX_EVENTS: usize = 6;
/// Number of unexpected changes that are named.
const MAX_CHANGES: usize = 3;

/// A failed expectation, or a `when` line that never happened.
#[derive(Debug)]
pub(super) struct FailedExpectation {
    message: String,
    label: String,
    help: Option<String>,
    span: Span,
    source: NamedSource<String>,
    line: usize,
}

/// A failure at a place in a runbook.
pub(super) fn failure_at(
    runbook: &CheckedRunbook,
    span: Span,
    message: String,
    label: impl Into<String>,
) -> FailedExpectation {
    let source = runbook.sources().get(span.source);
    let (name, text) = source.map_or(("", ""), |s| (s.name.as_str(), s.text.as_str()));
    FailedExpectation {
        message,
        label: label.into(),
        help: None,
        span,
        line: line_column(text, span.start).0,
        source: NamedSource::new(name, text.to_owned()),
    }
}

impl FailedExpectation {
    pub(super) fn help(mut self, help: impl Into<Option<String>>) -> Self {
        self.help = help.into();
        self
    }

    pub(super) fn message(&self) -> &str {
        &self.message
    }

    pub(super) fn seen(&self) -> &str {
        &self.label
    }

    /// From 1.
    pub(super) const fn line(&self) -> usize {
        self.line
    }

    pub(super) fn last_events(&self) -> Option<&str> {
        self.help.as_deref()
    }
}

impl fmt::Display for FailedExpectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for FailedExpectation {}

impl miette::Diagnostic for FailedExpectation {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new("runbook::test::unmet"))
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        let help = self.help.as_ref()?;
        Some(Box::new(help))
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.source)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let Span { start, end, .. } = self.span;
        let range = (start, end.saturating_sub(start));
        let label = LabeledSpan::new_primary_with_span(Some(self.label.clone()), range);
        Some(Box::new(std::iter::once(label)))
    }
}

/// The failed expectations of a test, and its `when` lines that never happened.
pub(super) fn failures(
    runbook: &CheckedRunbook,
    test: &Test,
    run: &SimulatedRun,
) -> Vec<FailedExpectation> {
    let mut failures = Vec::new();
    for (line, _) in test.when.iter().zip(&run.happened).filter(|(_, happened)| !**happened) {
        let failure = failure_at(
            runbook,
            line.span,
            format!("`{}`: this never happened", test.name.value),
            format!("the run ended first: {}", run.description),
        );
        failures.push(failure);
    }
    let mut guards = run.guards.as_ref().map(|guards| guards.iter());
    for expectation in &test.expect {
        let seen = match &expectation.value {
            Expectation::Outcome(end, guard) => check_outcome(*end, guard.as_deref(), run),
            Expectation::NothingChanged => check_unchanged(run),
            Expectation::File(file) => check_file(file, run),
            Expectation::ProgramRan(pattern, ran) => check_program(pattern, *ran, run),
            Expectation::Guard(_) => match &mut guards {
                Ok(guards) => guards.next().and_then(|(text, verdict)| {
                    (!verdict.holds()).then(|| format!("{text}: {}", verdict.headline()))
                }),
                Err(why) => Some((*why).clone()),
            },
        };
        if let Some(mut seen) = seen {
            if seen.contains("key(") && runbook.has_shell_commands() {
                seen += "; no shell command runs in a test, so describe what one writes, as in `when key \"/a\" = \"b\" after \"STEP\"`";
            }
            let message = format!("`{}`: not true at the end", test.name.value);
            failures.push(failure_at(runbook, expectation.span, message, seen));
        }
    }
    // Shown once: all failures are from the same run.
    if let Some(first) = failures.first_mut() {
        first.help = last_events(&run.log);
    }
    failures
}

/// How the run ended, if not as expected.
fn check_outcome(end: RunOutcome, guard: Option<&str>, run: &SimulatedRun) -> Option<String> {
    let Some(guard) = guard else {
        return (run.end != end).then(|| format!("the run is {}", run.description));
    };
    // An unreachable host has its own exit code, whichever guard reports it.
    let refused = matches!(run.end, RunOutcome::Refused | RunOutcome::Unreachable);
    let by_guard = |refusal: &GuardRefusal| refusal.is_by(guard);
    if refused && run.refusals.iter().any(by_guard) {
        return None;
    }
    let names: Vec<&str> = run.refusals.iter().map(|r| r.name.as_str()).collect();
    Some(match (refused, names.as_slice()) {
        (true, names) if names.len() > 1 => format!("the run is refused by {}", names.join(", ")),
        _ => format!("the run is {}", run.description),
    })
}

fn check_file(file: &HostFile, run: &SimulatedRun) -> Option<String> {
    file.hosts.iter().find_map(|name| {
        let host = run.model.hosts.get(&HostName::new(name));
        match host.and_then(|host| host.files.get(&file.path)?.content.as_ref()) {
            Some(text) => (*text != file.text).then(|| format!("on {name} it has {text:?}")),
            None => Some(format!("{name} has no such text file")),
        }
    })
}

fn check_program(pattern: &ProgramPattern, expected: bool, run: &SimulatedRun) -> Option<String> {
    let ran_on = pattern.hosts.iter().find(|name| {
        let host = run.model.hosts.get(&HostName::new(*name));
        host.is_some_and(|host| host.programs.started.iter().any(|s| s.contains(&pattern.text)))
    });
    match ran_on {
        Some(name) => (!expected).then(|| format!("it ran on {name}")),
        None => expected.then(|| "no `shell` with this text ran".to_owned()),
    }
}

fn check_unchanged(run: &SimulatedRun) -> Option<String> {
    let others = run.changes.len().saturating_sub(MAX_CHANGES);
    let named: Vec<&str> = run
        .changes
        .iter()
        .take(MAX_CHANGES)
        .map(|change| {
            let is_backup = change.split(' ').any(is_new_backup);
            if is_backup { "a backup was saved, which counts as a change" } else { change }
        })
        .collect();
    match (named.as_slice(), others) {
        ([], _) => None,
        (named, 0) => Some(named.join("; ")),
        (named, more) => Some(format!("{}; and {more} more", named.join("; "))),
    }
}

fn last_events(log: &[String]) -> Option<String> {
    let from = log.len().saturating_sub(MAX_EVENTS);
    let lines = log.get(from..).unwrap_or_default();
    let before = match from {
        0 => String::new(),
        n => format!("... {n} earlier lines\n"),
    };
    if lines.is_empty() {
        return None;
    }
    let lines: Vec<&str> = lines.iter().map(|line| without_date(line)).collect();
    Some(format!("the run's last events:\n{before}{}", lines.join("\n")))
}

/// Drops the date: a test runs within one simulated day.
fn without_date(line: &str) -> &str {
    match line.split_once('T') {
        Some((day, rest)) if day.len() == 10 => rest,
        _ => line,
    }
}
