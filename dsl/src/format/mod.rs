//! Formats runbooks. There is one layout and no options; comments and blank lines are kept.

mod comments;
mod expr;
mod items;
mod printer;
mod steps;
mod test;
mod top_level;

use crate::ast::ParsedFile;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::parse::{StepCache, parse_source};
use crate::span::Span;
use printer::Printer;

/// Formats a runbook. Fails if it doesn't parse.
pub fn format(text: &str) -> Result<String, Vec<Diagnostic>> {
    format_cached(text, &mut StepCache::default())
}

/// The same for an editor, which has parsed most of the text before.
pub fn format_cached(text: &str, cache: &mut StepCache) -> Result<String, Vec<Diagnostic>> {
    let file = parse_source(text, 0, Some(cache))?;
    let out = Printer::new(text, &file).file(&file);
    if out == text {
        return Ok(out);
    }
    match parse_source(&out, 0, Some(cache)) {
        Ok(again) if is_equivalent(&file, &again) => Ok(out),
        // A bug in the formatter. Report it rather than change a runbook silently.
        _ => Err(vec![
            Diagnostic::new(
                Code::FormatDiffers,
                "formatting would have changed this runbook's meaning",
                Span::default(),
            )
            .label("left unchanged")
            .help("this is a bug in runbook; please report it and attach the file"),
        ]),
    }
}

/// Whether two files have the same meaning and the same comments.
fn is_equivalent(a: &ParsedFile, b: &ParsedFile) -> bool {
    let comments = |f: &ParsedFile| {
        let mut texts: Vec<String> = f.comments.iter().map(|c| c.text.clone()).collect();
        // The formatter moves a comment in the middle of a statement above it.
        texts.sort();
        texts
    };
    a.lines == b.lines && comments(a) == comments(b)
}
