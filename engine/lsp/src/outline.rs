//! The outline of a file.

use serde_json::{Value, json};

use crate::document::Document;
use crate::syntax::Statement;
use crate::tokens::TokenKind;

// The protocol's kinds of symbols.
const MODULE: u8 = 2;
const NAMESPACE: u8 = 3;
const METHOD: u8 = 6;
const FUNCTION: u8 = 12;
const VARIABLE: u8 = 13;

/// Deeper blocks are left out: the JSON is written recursively.
const MAX_DEPTH: usize = 8;

pub fn outline(document: &Document) -> Vec<Value> {
    symbols(document, &document.syntax().statements, 0)
}

fn symbols(document: &Document, mut statements: &[Statement], depth: usize) -> Vec<Value> {
    let mut found = Vec::new();
    while let [statement, rest @ ..] = statements
        && depth < MAX_DEPTH
    {
        let (inside, after) =
            rest.split_at(rest.partition_point(|s| s.bytes.start < statement.bytes.end));
        if let Some(mut symbol) = symbol(document, statement) {
            symbol["children"] = symbols(document, inside, depth + 1).into();
            found.push(symbol);
        }
        statements = after;
    }
    found
}

fn symbol(document: &Document, statement: &Statement) -> Option<Value> {
    let text = &document.text;
    let (keyword, rest) = document.syntax().tokens_of(statement).split_first()?;
    let first = rest.first().or((text.slice(keyword.bytes()) == "finally").then_some(keyword))?;
    let keyword = text.slice(keyword.bytes());
    let kind = match keyword {
        "runbook" => MODULE,
        "outage" | "for" | "run" | "finally" | "on" => NAMESPACE,
        "step" => METHOD,
        "procedure" | "guard" | "test" => FUNCTION,
        "param" | "target" | "let" => VARIABLE,
        _ => return None,
    };

    let last = match first.kind {
        TokenKind::Text => rest.iter().find(|token| text.slice(token.bytes()).ends_with('"'))?,
        _ => first,
    };
    let name = text.slice(first.start..last.end).trim_matches('"').trim();
    Some(json!({
        "name": if name.is_empty() { keyword } else { name },
        "detail": keyword,
        "kind": kind,
        "range": text.range(statement.bytes.clone()),
        "selectionRange": text.range(first.start..last.end),
    }))
}
