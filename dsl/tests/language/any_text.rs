//! What must hold for any text. The fuzz target `runbook` includes this file.

#![allow(clippy::unwrap_used)]

use runbook_dsl::checked::SourceText;
use runbook_dsl::{Loader, LoaderError, check, format};

/// Returns this text for every template and import.
pub struct SameText(pub String);

impl Loader for SameText {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText { name: name.to_owned(), text: self.0.clone() })
    }

    fn import(&self, path: &str, _: &str) -> Result<SourceText, LoaderError> {
        self.template(path)
    }
}

/// Parses, checks, formats and renders a text.
pub fn exercise(text: &str) {
    let source = SourceText { name: "any.etcdrb".to_owned(), text: text.to_owned() };
    if let Err(problems) = check(source, &SameText(text.to_owned())) {
        assert!(!problems.is_empty());
        let handler = miette::NarratableReportHandler::new();
        for problem in &problems {
            let mut out = String::new();
            handler.render_report(&mut out, problem).unwrap();
            let span = problem.span();
            assert!(span.start <= span.end, "{problem:?}");
        }
    }
    if let Ok(out) = format(text) {
        assert_eq!(format(&out).unwrap(), out, "not idempotent:\n{text}");
    }
}
