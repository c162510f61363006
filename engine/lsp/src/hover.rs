//! Describes the word under the cursor.

use std::ops::Range;

use runbook_dsl::catalogue::{Place, Verb};
use runbook_dsl::explain;
use runbook_dsl::span::Span;
use serde_json::{Value, json};

use crate::document::Document;
use crate::names::declaration_at;
use crate::run_lines::reference_at;
use crate::syntax::Syntax;
use crate::tokens::is_word_char;
use crate::workspace::Workspace;

pub fn hover(workspace: &Workspace, document: &Document, offset: usize) -> Option<Value> {
    let (word, text) = match reference_at(workspace, document, offset) {
        Some(found) => (found.bytes, found.description),
        None => {
            let word = document.syntax().word_at(offset)?;
            let text = match declaration_at(workspace.analysis(document), document, offset) {
                Some(declaration) => describe_name(workspace, document, declaration),
                None => describe_word(workspace, document, &word),
            }?;
            (word, text)
        }
    };
    Some(json!({
        "contents": {"kind": "markdown", "value": format!("```text\n{}\n```", text.trim_end())},
        "range": document.text.range(word),
    }))
}

/// The declaration, the type that the checker inferred, and the hosts of the groups in it.
fn describe_name(workspace: &Workspace, document: &Document, name: Span) -> Option<String> {
    let analysis = workspace.analysis(document);
    let text = &analysis.sources.get(name.source)?.text;
    let declarations = match name.source {
        0 => document.syntax().declarations(text),
        _ => Syntax::new(text).declarations(text),
    };
    let declared = declarations.into_iter().find(|d| d.name == name.bytes())?;
    let source = text.get(declared.source)?;
    let mut lines = vec![source.to_owned(), String::new()];
    lines.extend(analysis.names.types.get(&name).map(|ty| format!("type: {ty}")));
    let groups = source.split("group(").skip(1).filter_map(|rest| rest.split(')').next());
    lines.extend(groups.filter_map(|group| describe_group(workspace, group)));
    Some(lines.join("\n"))
}

fn describe_group(workspace: &Workspace, group: &str) -> Option<String> {
    let hosts = workspace.settings.groups.get(group)?;
    Some(format!("group {group}: {}", hosts.join(", ")))
}

fn describe_word(
    workspace: &Workspace,
    document: &Document,
    word: &Range<usize>,
) -> Option<String> {
    let text = document.text.as_str();
    let syntax = document.syntax();
    let in_path = |c| is_word_char(c) || c == '.';
    let before = text[..word.start].trim_end_matches(in_path);
    let after = text[word.end..].trim_start_matches(in_path);
    let path = &text[before.len()..text.len() - after.len()];
    if before.ends_with("group(") {
        return describe_group(workspace, path);
    }
    let statement = syntax.statement_at(word.start)?;
    let first = syntax.first_word(statement, text);
    // The line says what a plain word means: `mode` is an argument here, and a type elsewhere.
    let is_plain = !path.contains('.') && !after.starts_with('(');
    match Verb::parse(first) {
        Some(verb) if verb.entry().words().any(|known| known == path) => explain(first),
        _ if first == "run" && matches!(path, "with" | "on") => explain(first),
        _ if is_plain && statement.place == Place::Test => explain("test"),
        _ => explain(path),
    }
}
