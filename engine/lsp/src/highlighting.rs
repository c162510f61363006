//! Semantic tokens: editors color a runbook without a grammar of their own.

use std::collections::HashSet;
use std::ops::Range;

use runbook_dsl::catalogue::{KEYWORDS, KeywordEntry, Place, Verb};
use serde_json::Value;

use crate::document::Document;
use crate::text::{Position, utf16_len};
use crate::tokens::TokenKind;

/// In the order of [`LEGEND`].
#[derive(Clone, Copy)]
enum Color {
    Keyword,
    Function,
    Type,
    Property,
    Variable,
    String,
    Number,
    Comment,
}

pub const LEGEND: [&str; 8] =
    ["keyword", "function", "type", "property", "variable", "string", "number", "comment"];

pub fn highlight(document: &Document, bytes: &Range<usize>) -> Value {
    let colored = colors(document, bytes);
    let mut data: Vec<Value> = Vec::with_capacity(5 * colored.len());
    let mut previous = Position::default();
    for (token, color) in colored {
        let start = document.text.position(token.start);
        let lines = start.line - previous.line;
        let columns = start.character - if lines == 0 { previous.character } else { 0 };
        let length = utf16_len(document.text.slice(token));
        data.extend([lines, columns, length, color as usize, 0].map(Value::from));
        previous = start;
    }
    Value::from_iter([("data", Value::Array(data))])
}

/// The tokens of all statements that touch these bytes, in order.
fn colors(document: &Document, bytes: &Range<usize>) -> Vec<(Range<usize>, Color)> {
    let text = document.text.as_str();
    let syntax = document.syntax();
    let keywords: HashSet<&str> = KEYWORDS.iter().flat_map(KeywordEntry::words).collect();
    let is_wanted = |other: Range<usize>| other.start < bytes.end && other.end > bytes.start;
    let comments = syntax.comments.iter().filter(|comment| is_wanted(comment.bytes()));
    let mut colored: Vec<_> = comments.map(|comment| (comment.bytes(), Color::Comment)).collect();
    for statement in syntax.statements.iter().filter(|s| is_wanted(syntax.head(s))) {
        let verb = Verb::parse(syntax.first_word(statement, text))
            .filter(|_| statement.place == Place::Step);
        let mut previous = "";
        for token in syntax.tokens_of(statement) {
            let word = &text[token.bytes()];
            let color = match (token.kind, std::mem::replace(&mut previous, word)) {
                (TokenKind::Punctuation | TokenKind::Comment, _) => continue,
                (TokenKind::Text, _) => Color::String,
                (TokenKind::Number, _) => Color::Number,
                (_, ":") => Color::Type,
                (_, "") if verb.is_some() => Color::Function,
                _ if text[token.end..].starts_with('(') => Color::Function,
                (_, ".") => Color::Property,
                _ if text[token.end..].starts_with('.') => Color::Variable,
                _ if keywords.contains(word) => Color::Keyword,
                _ if verb.is_some_and(|v| v.entry().words().any(|known| known == word)) => {
                    Color::Keyword
                }
                _ => Color::Variable,
            };
            colored.push((token.bytes(), color));
        }
    }
    colored.sort_by_key(|(token, _)| token.start);
    colored
}
