//! Test reports.

use std::fmt::Write as _;

use runbook_report::style::Style;
use runbook_report::text::{escape, escape_lines};
use serde_json::{Value as Json, json};

use super::TestResult;
use super::expectations::FailedExpectation;

/// The results of all tests, by file.
pub(super) struct TestReport {
    files: Vec<(String, Vec<TestResult>)>,
}

impl TestReport {
    pub(super) fn new(files: impl Iterator<Item = String>) -> Self {
        Self { files: files.map(|file| (file, Vec::new())).collect() }
    }

    pub(super) fn add(&mut self, file: usize, result: TestResult) {
        if let Some((_, results)) = self.files.get_mut(file) {
            results.push(result);
        }
    }

    fn all(&self) -> impl Iterator<Item = &TestResult> {
        self.files.iter().flat_map(|(_, results)| results)
    }

    pub(super) fn failed(&self) -> usize {
        self.all().filter(|v| !v.failures.is_empty()).count()
    }

    /// One line per test.
    pub(super) fn human(&self, style: Style) -> String {
        let mut out = String::new();
        for (file, results) in &self.files {
            if results.is_empty() {
                let _ = writeln!(out, "{}: no tests", escape(file));
                continue;
            }
            let _ = writeln!(out, "{}", style.name(escape(file)));
            for result in results {
                let word = if result.failures.is_empty() {
                    style.good("ok    ")
                } else {
                    style.bad("FAILED")
                };
                let duration = style.dim(format!("{} ms", result.duration.as_millis()));
                let _ = writeln!(out, "  {word}  {}  {duration}", escape(&result.test));
            }
        }
        out
    }

    /// The failed expectations, in order.
    pub(super) fn diagnostics(&self) -> impl Iterator<Item = &dyn miette::Diagnostic> {
        let failures = self.all().flat_map(|result| &result.failures);
        failures.map(|failure: &FailedExpectation| failure as &dyn miette::Diagnostic)
    }

    pub(super) fn summary(&self, style: Style) -> String {
        let all = self.all().count();
        let failed = self.failed();
        match (all, failed) {
            (0, _) => "No tests were run.\n".to_owned(),
            (1, 0) => format!("{}\n", style.good("1 test passed.")),
            (all, 0) => format!("{}\n", style.good(format!("{all} tests passed."))),
            (all, failed) => format!("{}\n", style.bad(format!("{failed} of {all} tests failed."))),
        }
    }

    pub(super) fn json(&self) -> Json {
        let failure = |u: &FailedExpectation| {
            json!({
                "line": u.line(),
                "message": u.message(),
                "seen": u.seen(),
                "events": u.last_events(),
            })
        };
        let test = |result: &TestResult| {
            json!({
                "name": result.test,
                "passed": result.failures.is_empty(),
                "took_ms": u64::try_from(result.duration.as_millis()).unwrap_or(u64::MAX),
                "unmet": result.failures.iter().map(failure).collect::<Vec<_>>(),
            })
        };
        let files = self.files.iter().map(|(file, results)| {
            json!({
                "file": file,
                "tests": results.iter().map(test).collect::<Vec<_>>(),
            })
        });
        json!({
            "files": files.collect::<Vec<_>>(),
            "tests": self.all().count(),
            "failed": self.failed(),
        })
    }

    /// `JUnit` XML.
    pub(super) fn junit(&self) -> String {
        let mut out = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites tests=\"{}\" failures=\"{}\">\n",
            self.all().count(),
            self.failed()
        );
        for (file, results) in &self.files {
            let failed = results.iter().filter(|v| !v.failures.is_empty()).count();
            let _ = writeln!(
                out,
                "  <testsuite name=\"{}\" tests=\"{}\" failures=\"{failed}\">",
                escape_xml(file),
                results.len()
            );
            for result in results {
                write_test_case(&mut out, file, result);
            }
            out.push_str("  </testsuite>\n");
        }
        out.push_str("</testsuites>\n");
        out
    }
}

fn write_test_case(out: &mut String, file: &str, result: &TestResult) {
    let _ = write!(
        out,
        "    <testcase classname=\"{}\" name=\"{}\" time=\"{:.3}\"",
        escape_xml(file),
        escape_xml(&result.test),
        result.duration.as_secs_f64()
    );
    if result.failures.is_empty() {
        out.push_str("/>\n");
        return;
    }
    out.push_str(">\n");
    for failure in &result.failures {
        let events = failure.last_events().unwrap_or_default();
        let _ = writeln!(
            out,
            "      <failure message=\"{}\">{}:{}: {}\n{}</failure>",
            escape_xml(failure.message()),
            escape_xml(file),
            failure.line(),
            escape_xml(failure.seen()),
            xml_lines(events)
        );
    }
    out.push_str("    </testcase>\n");
}

/// Escapes each line: XML allows no control characters.
fn xml_lines(text: &str) -> String {
    let lines: Vec<String> = text.lines().map(escape_xml).collect();
    lines.join("\n")
}

fn escape_xml(text: &str) -> String {
    quick_xml::escape::escape(escape_lines(text)).into_owned()
}
