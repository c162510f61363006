//! The document for a runbook that can't be planned.
//!
//! A job that posts standard output as the review would otherwise post an empty file.

use runbook_operations::context::Failure;
use runbook_report::diagnostic::render;
use runbook_report::review::{failure_html, failure_markdown};
use runbook_report::style::Style;
use runbook_text::url::mask_passwords;

use crate::ui::PlanFormat;
use crate::ui::output::print;

#[derive(Clone, Copy)]
pub struct FailurePage<'a> {
    pub runbook: &'a str,
    pub format: PlanFormat,
}

impl FailurePage<'_> {
    /// Prints the page if `result` is a failure. The caller still reports it on standard error.
    pub fn unless_ok<T>(self, result: Result<T, Failure>) -> Result<T, Failure> {
        if let Some(page) = result.as_ref().err().and_then(|failure| self.text(failure)) {
            // The first failure decides the exit code.
            let _ = print(&page);
        }
        result
    }

    fn text(self, failure: &Failure) -> Option<String> {
        let errors = || {
            let reports = failure.reports.iter();
            let texts = reports.map(|report| render(report.as_ref(), Style::PLAIN));
            mask_passwords(&texts.collect::<String>())
        };
        let runbook = mask_passwords(self.runbook);
        match self.format {
            PlanFormat::Markdown => Some(failure_markdown(&runbook, &errors())),
            PlanFormat::Html => failure_html(&runbook, &errors()).ok(),
            PlanFormat::Human | PlanFormat::Json => None,
        }
    }
}
