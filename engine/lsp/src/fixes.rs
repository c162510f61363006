//! Quick fixes. None of them promises something in the author's name, such as `changes nothing`.

use std::ops::Range;

use runbook_dsl::checked::Strategy;
use runbook_dsl::codes::Code;
use runbook_dsl::{Analysis, Diagnostic};
use serde_json::{Value, json};

use crate::diagnostics;
use crate::document::Document;
use crate::syntax::Statement;
use crate::text::Edit;
use crate::workspace::Workspace;

/// A title, and the edits.
type Fix = (String, Vec<Edit>);

/// The fixes for all problems on the selected lines.
pub fn quick_fixes(
    workspace: &Workspace,
    document: &Document,
    selected: &Range<usize>,
) -> Vec<Value> {
    let analysis = workspace.analysis(document);
    let lines = document.text.line(selected.start).start..document.text.line(selected.end).end;
    let is_selected = |diagnostic: &&Diagnostic| {
        let span = diagnostic.span();
        span.source == 0 && span.start < lines.end && span.end >= lines.start
    };
    let to_action = |diagnostic| {
        let (title, edits) = fix(document, analysis, diagnostic)?;
        Some(json!({
            "title": title,
            "kind": "quickfix",
            "diagnostics": [diagnostics::to_json(workspace, document, diagnostic)],
            "edit": document.workspace_edit(edits),
        }))
    };
    analysis.diagnostics.iter().filter(is_selected).filter_map(to_action).collect()
}

fn fix(document: &Document, analysis: &Analysis, diagnostic: &Diagnostic) -> Option<Fix> {
    let bytes = diagnostic.span().bytes();
    let written = document.text.slice(bytes.clone());
    if let Some(new) = diagnostic.replacement() {
        return Some((format!("Change to `{new}`"), vec![(bytes, new.to_owned())]));
    }
    let statement = document.syntax().statement_at(bytes.start)?;
    let add =
        |line: &str| Some((format!("Add `{line}`"), vec![first_line(document, statement, line)?]));
    match diagnostic.code() {
        Code::MissingEdition => add("edition 1"),
        Code::MissingAbout => add(&format!("about \"{written}\"")),
        Code::UnusedParameter | Code::UnusedTarget | Code::UnusedLet | Code::UnusedImport => {
            Some((format!("Remove `{written}`"), vec![removal(document, statement)?]))
        }
        Code::StopsVoters => protect_quorum(document, analysis, diagnostic),
        _ => None,
    }
}

/// Inserts a line at the top of a statement's block.
fn first_line(document: &Document, statement: &Statement, line: &str) -> Option<Edit> {
    let text = &document.text;
    let tokens = &document.syntax().tokens;
    let [brace, next, ..] = tokens.get(statement.tokens.end..)? else {
        return None;
    };
    if text.slice(brace.bytes()) != "{" {
        return None;
    }
    let indent = " ".repeat(tokens[statement.tokens.start].indent.unwrap_or(0) + 2);
    Some(if next.indent.is_some() {
        let below = text.line(brace.start).end;
        (below..below, format!("{indent}{line}\n"))
    } else {
        (brace.end..next.start, format!("\n{indent}{line}\n{indent}"))
    })
}

/// Removes the lines of a statement, if it has no block and shares them with no other.
fn removal(document: &Document, statement: &Statement) -> Option<Edit> {
    let text = &document.text;
    let syntax = document.syntax();
    let starts_line =
        |index: usize| syntax.tokens.get(index).is_none_or(|token| token.indent.is_some());
    let is_alone = starts_line(statement.tokens.start) && starts_line(statement.tokens.end);
    let lines = text.line(statement.bytes.start).start..text.line(statement.bytes.end).end;
    (is_alone && syntax.head(statement) == statement.bytes).then(|| (lines, String::new()))
}

fn protect_quorum(
    document: &Document,
    analysis: &Analysis,
    diagnostic: &Diagnostic,
) -> Option<Fix> {
    let text = &document.text;
    let syntax = document.syntax();
    let head = diagnostic.labels().get(1)?.span;
    let stop = analysis.stops.iter().find(|stop| stop.step == head)?;
    // In a procedure, the hosts may be an argument of its call.
    if stop.hosts.source != 0 || !head.bytes().contains(&stop.hosts.start) {
        return None;
    }
    let step = syntax.statement_at(head.start)?;
    let mut edits = Vec::new();
    if stop.strategy == Strategy::Parallel {
        let mut tokens = syntax.tokens_of(step).iter();
        edits.push(match tokens.rfind(|token| text.slice(token.bytes()) == "parallel") {
            Some(parallel) => (parallel.bytes(), "rolling 1".to_owned()),
            None => (head.end..head.end, " rolling 1".to_owned()),
        });
    }
    if !stop.is_guarded {
        edits.push(first_line(
            document,
            step,
            &format!("require quorum-safe({})", text.slice(stop.hosts.bytes())),
        )?);
    }
    Some(("Stop members only while quorum is safe".to_owned(), edits))
}
