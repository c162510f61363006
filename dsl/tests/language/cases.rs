//! Every diagnostic as an operator sees it, compared with golden files.
//!
//! Running these tests with `UPDATE=1` rewrites them. Review the changes before you commit them.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::common;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use common::{DirectoryLoader, diagnostics_as};
use miette::{GraphicalReportHandler, GraphicalTheme};
use runbook_dsl::checked::SourceText;
use runbook_dsl::codes::{CODES, Code};
use runbook_dsl::{Diagnostic, check};

/// A runbook and its expected diagnostics: a directory in `tests/cases`, or a `.etcdrb` file with a
/// `.txt` file next to it in `tests/breaks` and `tests/seed`.
struct Case {
    runbook: PathBuf,
    expected: PathBuf,
}

impl Case {
    fn name(&self) -> String {
        self.runbook.display().to_string()
    }
}

fn cases() -> Vec<Case> {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let entries = |folder: &str| std::fs::read_dir(tests.join(folder)).unwrap();
    let mut paths: Vec<PathBuf> = ["cases", "breaks", "seed"]
        .into_iter()
        .flat_map(entries)
        .map(|e| e.unwrap().path())
        .collect();
    paths.sort();
    let cases = paths.into_iter().filter_map(|path| {
        if path.is_dir() {
            return Some(Case {
                runbook: path.join("runbook.etcdrb"),
                expected: path.join("expected.txt"),
            });
        }
        let is_runbook = path.extension().is_some_and(|e| e == "etcdrb");
        is_runbook.then(|| Case { expected: path.with_extension("txt"), runbook: path })
    });
    cases.collect()
}

fn diagnostics(case: &Case) -> Vec<Diagnostic> {
    let name = case.runbook.file_name().unwrap().to_str().unwrap();
    diagnostics_as(name, &case.runbook)
}

fn render(diagnostics: &[Diagnostic]) -> String {
    let handler = GraphicalReportHandler::new_themed(GraphicalTheme::unicode_nocolor())
        .with_width(100)
        .with_links(false);
    let mut out = String::new();
    for diagnostic in diagnostics {
        let mut one = String::new();
        handler.render_report(&mut one, diagnostic).unwrap();
        let trimmed: Vec<&str> = one.lines().map(str::trim_end).collect();
        writeln!(out, "{}", trimmed.join("\n")).unwrap();
    }
    out
}

#[test]
fn diagnostics_match_the_golden_files() {
    let mut wrong = Vec::new();
    for case in cases() {
        let expected = &case.expected;
        let found = render(&diagnostics(&case));
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(expected, &found).unwrap();
        } else if std::fs::read_to_string(expected).unwrap_or_default() != found {
            wrong.push(format!("{}\n{found}", case.name()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_code_has_a_case() {
    let found: Vec<Code> = cases().iter().flat_map(diagnostics).map(|d| d.code()).collect();
    let missing: Vec<&str> = CODES
        .iter()
        // The first needs a huge file, the second a bug in the formatter.
        .filter(|entry| !matches!(entry.code, Code::TooLarge | Code::FormatDiffers))
        .filter(|entry| !found.contains(&entry.code))
        .map(|entry| entry.name)
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn messages_start_in_lower_case_and_have_no_period() {
    for case in cases() {
        let found = diagnostics(&case);
        assert!(!found.is_empty(), "{}", case.name());
        for diagnostic in found {
            let message = diagnostic.message();
            assert!(!message.ends_with('.'), "{}: {message}", case.name());
            let first = message.chars().next().unwrap();
            assert!(!first.is_uppercase(), "{}: {message}", case.name());
        }
    }
}

#[test]
fn refuses_a_file_that_is_too_large() {
    let source = SourceText { name: "large".to_owned(), text: "#".repeat(5 << 20) };
    let found = check(source, &DirectoryLoader(PathBuf::new())).unwrap_err();
    assert_eq!(found[0].code(), Code::TooLarge);
}
