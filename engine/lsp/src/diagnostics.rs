//! The checker's errors and warnings, in the protocol's form.

use runbook_dsl::Diagnostic;
use runbook_dsl::codes::Severity;
use serde_json::{Value, json};

use crate::document::Document;
use crate::tokens::{Token, TokenKind};
use crate::workspace::Workspace;

pub fn all(workspace: &Workspace, document: &Document) -> Vec<Value> {
    let diagnostics = workspace.analysis(document).diagnostics.iter();
    diagnostics.map(|diagnostic| to_json(workspace, document, diagnostic)).collect()
}

pub fn to_json(workspace: &Workspace, document: &Document, diagnostic: &Diagnostic) -> Value {
    let labels = diagnostic.labels();
    let other_file = labels.first().filter(|label| label.span.source != 0);
    let other_file = other_file.and_then(|label| diagnostic.file_of(label));
    // A problem in another file is shown at the call that leads to it, or where the file is named.
    let here = labels.iter().find(|label| label.span.source == 0);
    let bytes = here
        .map(|label| label.span.bytes())
        .or_else(|| mention(document, other_file?).map(Token::bytes));
    let mut message = other_file.map_or_else(String::new, |file| format!("{file}: "));
    message += diagnostic.message();
    if let Some(help) = diagnostic.help_text() {
        message += &format!("\nhelp: {help}");
    }
    let related = labels.iter().filter(|label| Some(*label) != here).filter_map(|label| {
        Some(json!({"location": workspace.location(document, label.span)?, "message": label.text}))
    });
    json!({
        "range": document.text.range(bytes.unwrap_or_default()),
        "severity": match diagnostic.severity() {
            Severity::Error => 1,
            Severity::Warning => 2,
        },
        "code": diagnostic.code().as_str(),
        "source": "runbook",
        "message": message,
        "relatedInformation": related.collect::<Value>(),
    })
}

/// The quoted text that names a file.
fn mention<'a>(document: &'a Document, file: &str) -> Option<&'a Token> {
    let mut texts = document.syntax().tokens.iter().filter(|token| token.kind == TokenKind::Text);
    texts.find(|token| {
        let name = document.text.slice(token.bytes()).trim_matches('"');
        file.strip_suffix(name).is_some_and(|rest| rest.ends_with(['/', ':']))
    })
}
