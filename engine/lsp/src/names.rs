//! Definitions, references and renaming. The checker says which words mean which name: in
//! `bump bump`, only the second one is the parameter.

use runbook_dsl::check::is_ordinary_name;
use runbook_dsl::codes::Severity;
use runbook_dsl::span::Span;
use runbook_dsl::{Analysis, Diagnostic};
use serde_json::{Value, json};

use crate::document::Document;
use crate::run_lines::reference_at;
use crate::tokens::is_word_char;
use crate::workspace::Workspace;

/// Where the name at an offset is declared.
pub fn declaration_at(analysis: &Analysis, document: &Document, offset: usize) -> Option<Span> {
    let text = &document.text;
    let syntax = document.syntax();
    let word = syntax.word_at(offset)?;
    let mut uses = analysis.names.uses.iter();
    if let Some(found) = uses.find(|u| u.span.source == 0 && u.span.bytes().contains(&word.start)) {
        return Some(found.declaration);
    }
    // The checker doesn't get to every name in a file with errors.
    let may_guess = first_error(analysis).is_some();
    let declared = syntax.declarations(text.as_str()).into_iter().rfind(|declared| {
        let is_same = text.slice(declared.name.clone()) == text.slice(word.clone());
        declared.name == word || (may_guess && is_same && declared.is_visible_at(offset))
    })?;
    Some(Span { source: 0, start: declared.name.start, end: declared.name.end })
}

pub fn definition(workspace: &Workspace, document: &Document, offset: usize) -> Option<Value> {
    if let Some(found) = reference_at(workspace, document, offset) {
        return workspace.location_in(&found.callee.source, found.declaration);
    }
    workspace.location(document, declaration_at(workspace.analysis(document), document, offset)?)
}

pub fn references(
    workspace: &Workspace,
    document: &Document,
    offset: usize,
    with_declaration: bool,
) -> Option<Value> {
    let analysis = workspace.analysis(document);
    let declaration = declaration_at(analysis, document, offset)?;
    let spans = occurrences(analysis, declaration).into_iter();
    let spans = spans.filter(|span| with_declaration || *span != declaration);
    Some(spans.filter_map(|span| workspace.location(document, span)).collect())
}

/// The word to rename. Editors would otherwise end it at a `-`.
pub fn prepare_rename(
    workspace: &Workspace,
    document: &Document,
    offset: usize,
) -> Result<Value, String> {
    renamable(workspace.analysis(document), document, offset)?;
    Ok(json!(document.syntax().word_at(offset).map(|word| document.text.range(word))))
}

/// Renames only if the result is valid.
pub fn rename(
    workspace: &Workspace,
    document: &Document,
    offset: usize,
    new: &str,
) -> Result<Value, String> {
    if new.is_empty() || !new.chars().all(is_word_char) {
        return Err(format!("`{new}` isn't a name: use letters, digits, `_` and `-`"));
    }
    let analysis = workspace.analysis(document);
    let declaration = renamable(analysis, document, offset)?;
    let old = document.text.slice(declaration.bytes());
    // The span of a use includes parentheses around the name.
    let edit = |span: Span| (span.bytes(), document.text.slice(span.bytes()).replace(old, new));
    let edits: Vec<_> = occurrences(analysis, declaration).into_iter().map(edit).collect();
    // Such a name can't collide with another one, which saves checking the whole file again.
    if is_ordinary_name(new) && !analysis.sources.iter().any(|file| file.text.contains(new)) {
        return Ok(document.workspace_edit(edits));
    }
    let renamed = Document::new(document.uri.clone(), document.text.edited(&edits), None);
    match first_error(workspace.analysis(&renamed)) {
        Some(error) => Err(format!("cannot rename `{old}` to `{new}`: {error}")),
        None => Ok(document.workspace_edit(edits)),
    }
}

/// The declaration of the name at an offset, if all of its uses are known and in this document.
fn renamable(analysis: &Analysis, document: &Document, offset: usize) -> Result<Span, String> {
    let declaration = declaration_at(analysis, document, offset)
        .ok_or("only parameters, targets, lets, procedures and guards can be renamed")?;
    if let Some(error) = first_error(analysis) {
        return Err(format!("fix this first, since it may hide a use of the name: {error}"));
    }
    let is_procedure = !analysis.names.types.contains_key(&declaration);
    if is_procedure && (declaration.source != 0 || analysis.is_library) {
        return Err("rename a library's procedure or guard by hand: any file may use it".to_owned());
    }
    let elsewhere = occurrences(analysis, declaration).into_iter().find(|span| span.source != 0);
    match elsewhere.and_then(|span| analysis.sources.get(span.source)) {
        Some(template) => Err(format!(
            "rename it by hand: {} uses it, and other runbooks may share that template",
            template.name
        )),
        None => Ok(declaration),
    }
}

/// A declaration and its uses, in order.
fn occurrences(analysis: &Analysis, declaration: Span) -> Vec<Span> {
    let uses = analysis.names.uses.iter().filter(|u| u.declaration == declaration);
    let mut spans: Vec<Span> = uses.map(|u| u.span).chain([declaration]).collect();
    spans.sort();
    spans.dedup();
    spans
}

fn first_error(analysis: &Analysis) -> Option<&Diagnostic> {
    analysis.diagnostics.iter().find(|d| d.severity() == Severity::Error)
}
